"""Submits sweeps to Slurm. docs/slurm.md is the guide.

The N-th submission of a sweep is the job array results/runs/NAME/slurm/N.sh. N.txt has one command per case.
"""

from __future__ import annotations

import dataclasses
import math
import os
import re
import shlex
import shutil
import subprocess
import textwrap
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from skewbench import Error, atomic_file
from skewbench.launch.progress import WIDTH, note, say
from skewbench.names import counted
from skewbench.paths import BUILD, relative
from skewbench.results import liveness
from skewbench.sweep import case_state, sweep_cases, sweeps
from skewbench.sweep.case import Case
from skewbench.sweep.cluster_file import (
    Allocation,
    Cluster,
    check_warning,
    oversubscription_comment,
    read_cluster,
    script_text,
)
from skewbench.sweep.expansion import Sweep
from skewbench.sweep.job_files import JobFiles
from skewbench.sweep.runner import note_named_builds

DEFAULT_ARRAY_SIZE = 1001  # Slurm's MaxArraySize; the highest task index is one less
# sbatch prints this at the site's MaxJobCount, and would then try for two minutes.
QUEUE_IS_FULL = re.compile("job queue full|temporarily unable to accept job")
# Errors that an array of fewer jobs may avoid. "job submit limit" counts only if no line before it is more exact.
TOO_MANY_JOBS = re.compile(rf"{QUEUE_IS_FULL.pattern}|(Max|Grp)Submit|^[^;]*job submit limit|Invalid job array spec")
# Variables of an enclosing allocation or of the shell that would override the job's own, or make sbatch block.
NOT_INHERITED = re.compile(r"SRUN_|SLURM_(?!CONF|CLUSTERS$|JWT$|MPI_TYPE$|PMIX_)|SBATCH_WAIT$")


class TooManyJobs(Error):
    """Slurm has rejected a job array because of a limit of the site."""


def require_slurm() -> None:
    """Raises Error unless this machine can submit jobs. Notes the variables that will affect them."""
    if not shutil.which("sbatch"):
        raise Error("this machine has no Slurm (no sbatch); --dry-run prints the job")
    for name in sorted(os.environ):
        if name.startswith("SBATCH_") and not NOT_INHERITED.match(name):
            note(f"{name} is set, and applies unless the job script sets that option")


def output_option(folder: Path, pattern: str) -> str:
    """Returns the sbatch option that sends a job's output to a file in `folder`, named by Slurm's `pattern`."""
    return f"--output={shlex.quote(relative(folder).replace('%', '%%'))}/{pattern}"


def sbatch(script: Path, after: Sequence[str] = ()) -> str:
    """Submits a script, to start once the jobs `after` have ended. Returns the job's ID. Raises Error."""
    # SBATCH_ variables override a script's options, but not the command line.
    stated = re.findall(r"^#SBATCH (.*)", script.read_text(), re.MULTILINE)
    command = ["sbatch", "--parsable", *shlex.split("\n".join(stated), comments=True)]
    if after:
        command.append(f"--dependency=afterany:{':'.join(after)}")
    environment = {name: value for name, value in os.environ.items() if not NOT_INHERITED.match(name)}
    try:
        process = subprocess.Popen(
            [*command, str(script)], env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
    except OSError as error:
        raise Error(f"sbatch cannot be started ({error.strerror}): is this a login node of the cluster?") from None
    lines = _read_sbatch(process)
    if process.returncode:
        reason = "; ".join(lines)
        if TOO_MANY_JOBS.search(reason):
            raise TooManyJobs(f"Slurm accepts no more jobs: {reason}")
        raise Error(f"sbatch rejected {relative(script)}: {reason}")
    jobs = [line.partition(";")[0] for line in lines if re.fullmatch(r"\d+(;\S+)?", line)]  # a site may print more
    return jobs[-1] if jobs else ""


def _read_sbatch(process: subprocess.Popen) -> list[str]:
    """Returns the messages of sbatch once it has ended. Ends it if it begins to wait for room in the queue."""
    lines = []
    with process:
        assert process.stdout
        for line in process.stdout:
            lines.append(line.strip().removeprefix("sbatch: error: ").partition(", sleeping and retrying")[0])
            if QUEUE_IS_FULL.search(line):
                process.terminate()
                break
    return lines


def _max_array_size(cluster: Cluster) -> int:
    """Returns how many jobs an array may have at this site, or 0 if it has no arrays. Falls back to Slurm's default."""
    config = case_state.ask_slurm("scontrol", cluster.clusters, "show", "config") or ""
    stated = re.search(r"^MaxArraySize\s*= (\d+)", config, re.MULTILINE)
    size = int(stated[1]) if stated else DEFAULT_ARRAY_SIZE
    if size < 2:
        return 0
    tasks = re.search(r"max_array_tasks=([1-9]\d*)", config)
    return min(size - 1, int(tasks[1])) if tasks else size - 1


@dataclass
class JobArray:
    """Jobs of one size, and the launch commands of their cases."""

    allocation: Allocation
    lines: list[str]
    body: Path  # the copy of slurm_job.sh
    is_plain_job: bool = False  # for a site without job arrays

    @property
    def jobs(self) -> int:
        """The number of tasks in the array."""
        return math.ceil(len(self.lines) / self.allocation.cases)

    def split(self, jobs: int) -> list[JobArray]:
        """Returns the same cases in arrays of at most `jobs` jobs."""
        length = jobs * self.allocation.cases
        starts = range(0, len(self.lines), length)
        return [dataclasses.replace(self, lines=self.lines[start : start + length]) for start in starts]

    def script(self, name: str, cluster: Cluster, path: Path) -> str:
        """Returns the text of the job script, which will be written to `path`."""
        per_job, ranks = self.allocation.cases, self.allocation.ranks_per_node
        tasks = f"1-{self.jobs}"
        if cluster.at_once:
            tasks += f"%{cluster.at_once // per_job}"
        options = [
            f"--job-name={name}" if self.is_plain_job else f"--job-name={name} --array={tasks}",
            f"--requeue --open-mode=append --signal=B:USR1@{cluster.warning_seconds}",
            output_option(path.parent, "%j.out" if self.is_plain_job else "%A_%a.out"),
        ]
        return (
            cluster.header(self.allocation, options, without_modules="modules_failed=yes")
            + oversubscription_comment(self.lines)
            + f"cases={shlex.quote(relative(path.with_suffix('.txt')))}\n"
            + f"per_job={per_job} ranks={ranks} gpus={ranks * cluster.gpus_per_rank}\n"
            + f"source {shlex.quote(relative(self.body))}\n"
        )

    def size_text(self) -> str:
        """Returns a text such as "24 cases, 8 in parallel"."""
        text = counted(len(self.lines), "case")
        if self.allocation.cases > 1:
            text += f", {self.allocation.cases} in parallel"
        return text


def _capacity(case: Case, cluster: Cluster, allocation: Allocation) -> int:
    """Returns how many cases like this one a job can run in parallel."""
    measures_time = case.variant
    unknown_gpus = case.on_device and not cluster.gpus_per_rank
    if allocation.nodes > 1 or measures_time or unknown_gpus or cluster.fixed_amount():
        return 1
    by_cores = cluster.ranks_per_node // allocation.ranks_per_node
    by_memory = cluster.gb_per_node // (cluster.gb_per_case or 1)
    by_gpus = cluster.cases_per_listed_gpus(allocation)
    return min(limit for limit in (by_cores, by_memory, by_gpus, cluster.cases_per_node, cluster.at_once) if limit)


def _launch_line(case: Case, cluster: Cluster, ranks: int, command: list[str], shares_job: bool, dry_run: bool) -> str:
    if case.launcher:
        cluster = dataclasses.replace(cluster, launcher=case.launcher)
    launcher = cluster.launch_prefix(case.train_for_launcher(dry_run), ranks, shares_job, case.nodes)
    prefix = list(map(shlex.quote, launcher))
    if shares_job:
        prefix.append("$confine")
    *program, out, result = command  # slurm_job.sh expects the result file last
    if cluster.threads_per_rank > 1 and not case.on_device and "threads" not in case.options:
        program += ["--threads", str(cluster.threads_per_rank)]
    return " ".join([*prefix, shlex.join([*program, "--preflight", out, result])])


def _job_arrays(
    cases: list[Case], cluster: Cluster, folder: Path, max_ranks: int | None, files: JobFiles, dry_run: bool
) -> list[JobArray]:
    """Puts the cases that need the same resources into one array, or several if the site limits their size."""
    groups: dict[Allocation, list[tuple[Case, int]]] = {}
    for case in cases:
        available = max_ranks or cluster.default_ranks(case)
        ranks = case.ranks or min(available, int(case.config["workers"]))
        alone = cluster.allocation(ranks, case.nodes)
        full = dataclasses.replace(alone, cases=_capacity(case, cluster, alone))
        groups.setdefault(full, []).append((case, ranks))

    arrays = []
    max_jobs = _max_array_size(cluster)
    for full, group in groups.items():
        jobs = math.ceil(len(group) / full.cases)
        per_job = math.ceil(len(group) / jobs)  # all jobs have one size: 5 + 4 cases reserve less than 8 + 1
        lines = []
        for case, ranks in group:
            lines.append(_launch_line(case, cluster, ranks, files.apply(case).program(folder), per_job > 1, dry_run))
        array = JobArray(dataclasses.replace(full, cases=per_job), lines, files.body, is_plain_job=max_jobs == 0)
        arrays += array.split(max(max_jobs, 1))
    return arrays


def _use_cluster_build(case: Case, cluster: Cluster) -> None:
    """Switches a case from the login node's build to that for the compute nodes."""
    if case.build != BUILD or cluster.build == BUILD:
        return
    case.build = cluster.build
    python = BUILD / "bin/python"
    if ".py@" in case.name and python.exists() and "SKEWBENCH_PYTHON" not in os.environ:
        case.environment = {"SKEWBENCH_PYTHON": str(python), **case.environment}


def submit_sweep(sweep: Sweep, cluster_path: str | Path, dry_run: bool = False, folder: Path | None = None) -> None:
    """Submits the cases that are not complete, running or queued. Builds nothing. Raises Error.

    Results go to `folder`, by default results/runs/NAME. A dry run prints a summary and one job, and writes nothing.
    """
    cluster = read_cluster(cluster_path)
    check_warning(cluster, cluster_path)
    shell_clusters = os.environ.get("SLURM_CLUSTERS") or os.environ.get("SBATCH_CLUSTERS")
    if shell_clusters and not cluster.clusters:  # the job script tells later commands where its jobs are
        cluster.sbatch.append(f"--clusters={shell_clusters}")
    folder = Path(folder or sweep_cases.RUNS / sweep.name).resolve()
    if dry_run:
        _submit_due(sweep, cluster, folder, dry_run)
        return
    require_slurm()
    if cluster.clusters and case_state.squeue(cluster.clusters) is None:
        raise Error(f"`squeue --clusters={cluster.clusters}` fails, so jobs there could not be found again")
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with liveness.exclusive_lock(folder / ".submit.lock"):  # a concurrent submission must see this one's jobs
            _submit_due(sweep, cluster, folder, dry_run)
    except OSError as error:
        raise Error(f"the jobs cannot be written to {relative(folder)}: {error.strerror}") from None


def _due_cases(sweep: Sweep, snapshot: case_state.Folder, dry_run: bool) -> list[Case]:
    """Returns the cases to submit, and reports on the others."""
    outcomes = sweeps.read_outcomes(sweep, snapshot, build_tasks=not dry_run)
    due = [case for case, outcome in zip(sweep.cases, outcomes) if outcome.state in case_state.DUE]
    skipped = [outcome for outcome in outcomes if outcome.state not in case_state.DUE]
    sweeps.print_cases(sweep, outcomes, ("UNREADABLE",))
    if skipped:
        action = "skipping" if due else "nothing to submit;"
        say(f"{sweep.name}: {action} {sweeps.count_states(skipped)}")
    sweeps.explain_kept_results(outcomes)
    if dry_run:
        sweeps.explain_unchecked(outcomes)
    for message in sweep_cases.missing_models(snapshot.folder, sweep.cases):
        note(message)
    return due


def _submit_due(sweep: Sweep, cluster: Cluster, folder: Path, dry_run: bool) -> None:
    snapshot = case_state.Folder(folder)
    due = _due_cases(sweep, snapshot, dry_run)
    if not due:
        return
    for case in due:
        _use_cluster_build(case, cluster)
    for program in sorted({case.train for case in due}):
        cluster.require(program, dry_run, needs_cuda=any(case.on_device for case in due if case.train == program))
    if not snapshot.knows_jobs and not dry_run:
        raise Error(
            "squeue does not answer, so cases might be submitted twice. Is this a login node? If a script in "
            f"{relative(folder)}/slurm names a cluster that no longer exists, delete that script."
        )
    if cluster.fixed_amount():
        note(f"{cluster.fixed_amount()} limits each job to one case; see docs/slurm.md")
    on_cpus = sum(not case.on_device for case in due)
    if on_cpus and cluster.reserves_gpus:
        note(f"{counted(on_cpus, 'case')} with device=cpu will leave the reserved GPUs idle")
    if on_cpus < len(due):
        cluster.note_missing_gpus()

    files = JobFiles(due, folder / "slurm")
    arrays = _job_arrays(due, cluster, folder, sweep.ranks, files, dry_run)
    script_text([line for array in arrays for line in array.lines])  # refuses before any array is submitted
    if dry_run:
        _print_job(sweep.name, cluster, arrays[0], _next_script(folder))
        _print_summary(sweep.name, arrays)
        note_named_builds(due)
    else:
        files.write()
        _submit_arrays(sweep.name, cluster, arrays, snapshot)


def _next_script(folder: Path) -> Path:
    earlier = [int(path.stem) for path in folder.glob("slurm/*.sh") if path.stem.isdigit()]
    return folder / f"slurm/{max(earlier, default=0) + 1}.sh"


def _submit_arrays(name: str, cluster: Cluster, arrays: list[JobArray], snapshot: case_state.Folder) -> None:
    """Submits as many jobs as the site accepts. An array that exceeds a limit is tried again in halves."""
    # A wave of jobs runs at most at-once cases at a time, and waits for the wave before or for earlier submissions.
    wave = sorted({queued.id.partition("_")[0] for queued in snapshot.queue.values()}, key=int)
    previous_wave: list[str] = []
    free_slots = 0
    waiting = list(arrays)
    while waiting:
        array = waiting.pop(0)
        concurrent_cases = min(len(array.lines), cluster.at_once)  # 0 without a limit
        if concurrent_cases > free_slots:
            previous_wave = wave[-cluster.at_once :]
            wave = []
            free_slots = cluster.at_once
        try:
            wave.append(_submit_array(name, cluster, array, _next_script(snapshot.folder), after=previous_wave))
            free_slots -= concurrent_cases
        except TooManyJobs as error:
            if array.jobs > 1:
                waiting[:0] = array.split(math.ceil(array.jobs / 2))
                continue
            left = counted(sum(len(each.lines) for each in [array, *waiting]), "case")
            message = f"{error}. Not submitted: {left}. Repeat this command when some jobs have ended."
            if not wave and not previous_wave:  # none of this sweep is in the queue
                raise Error(message) from None
            say(f"{name}: {message}")
            return


def _submit_array(name: str, cluster: Cluster, array: JobArray, script: Path, after: Sequence[str]) -> str:
    cases = script.with_suffix(".txt")
    text = array.script(name, cluster, script)
    atomic_file.write_text(cases, script_text(array.lines), overwrite=True)
    atomic_file.write_text(script, text, overwrite=False)
    try:
        job = sbatch(script, after)
    except TooManyJobs:  # after other errors, such as a timeout, the job may exist and need its files
        script.unlink()
        cases.unlink()
        raise
    print(f"{name}: job {job}, {relative(script)}\n  {array.size_text()}")
    return job


def _print_job(name: str, cluster: Cluster, array: JobArray, script: Path) -> None:
    print(array.script(name, cluster, script))
    print(f"# The first case in {relative(script.with_suffix('.txt'))}:")
    indent = "#   "
    for line in textwrap.wrap(array.lines[0], WIDTH - len(indent), break_on_hyphens=False, break_long_words=False):
        print(indent + line)


def _print_summary(name: str, arrays: list[JobArray]) -> None:
    kind = "job" if arrays[0].is_plain_job else "job array"
    print(f"\n# {name}: {counted(len(arrays), kind)}. The first script is shown above.")
    for size in dict.fromkeys(array.allocation for array in arrays):
        same_size = [array for array in arrays if array.allocation == size]
        cases = counted(sum(len(array.lines) for array in same_size), "case")
        jobs = counted(sum(array.jobs for array in same_size), "job")
        nodes, ranks = counted(size.nodes, "node"), counted(size.ranks_per_node * size.cases, "rank")
        shape = f"{size.total_ranks} ranks on {nodes}" if size.total_ranks else f"{nodes} x {ranks}"
        print(f"#   {cases} in {jobs} of {shape}")
    print("# Nothing was written or submitted.")
