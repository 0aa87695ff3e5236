"""Determines the state of each case from file names, log marks and the Slurm queue, without opening result files.

COMPLETE     CASE.h5 exists; sweep_cases.find_case() reads its verdict
RUNNING      its process is alive, or Slurm reports it as running
QUEUED       it is waiting in the Slurm queue
FAILED       the log gives the reason
INTERRUPTED  it started but did not finish: it was killed or reached its time limit
MISSING      it has never started
"""

from __future__ import annotations

import collections
import functools
import os
import re
import statistics
import subprocess
from pathlib import Path
from typing import NamedTuple

from skewbench import file_names, paths
from skewbench.results import liveness
from skewbench.sweep import driver_log
from skewbench.sweep.case import Case

# The runner and slurm_job.sh write these marks. A killed process may have left a partial line in front of one.
LOG_MARK = re.compile(
    r".*?# (?P<at>\S+) (?:"
    r"start pid (?P<pid>\d+) on (?P<host>[^\s:,]+)(?: in (?P<pid_space>[\w-]*))?(?:, job (?P<job>\w+))?: .*"
    r"|failed: (?P<failed>.*)"
    r"|interrupted"
    r"|exit (?P<exit>\d+)\b.*"
    r")$"
)
DUE = ("MISSING", "FAILED", "INTERRUPTED")  # a runner starts the cases in these states
CHECKPOINT = 42  # exit code of a program that was asked to save its state and end


class Status(NamedTuple):
    state: str  # one of those in the module's docstring
    reason: str


class SlurmJob(NamedTuple):
    id: str  # ARRAY_TASK, or JOB at a site without arrays
    state: str  # as squeue prints it


def named_clusters(script: str) -> str:
    """Returns the value of --clusters in the #SBATCH lines of a job script, or "" for the local cluster."""
    options = " ".join(re.findall(r"^#SBATCH (.*)", script, re.MULTILINE))
    names = re.findall(r"(?<!\S)(?:--clusters?[= ]|-M)[ '\"]*([^\s'\"]+)", options)
    return names[-1] if names else ""


def ask_slurm(program: str, clusters: str, *arguments: str) -> str | None:
    """Returns the output of squeue or scontrol for named_clusters(), or None if it fails."""
    hide_jobs = ("SQUEUE_", "SLURM_CLUSTERS")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(hide_jobs)}
    command = [program, f"--clusters={clusters}", *arguments] if clusters else [program, *arguments]
    try:
        return os.fsdecode(subprocess.check_output(command, stderr=subprocess.DEVNULL, timeout=60, env=environment))
    except (OSError, subprocess.SubprocessError):
        return None


def squeue(clusters: str) -> list[str] | None:
    """Returns a line JOB|STATE|SCRIPT for each of the user's jobs, also in hidden partitions, or None on failure."""
    listing = ask_slurm("squeue", clusters, "--me", "--all", "--array", "--noheader", "--format=%F_%K|%T|%o")
    if listing is None:
        return None
    return [line for line in listing.splitlines() if line.count("|") >= 2]  # not headings such as "CLUSTER: name"


def slurm_queue(folder: Path) -> dict[str, SlurmJob] | None:
    """Returns {stem: SlurmJob} for the queued and running cases of a results folder, or None if squeue fails."""
    scripts = Path(folder, "slurm").resolve()
    if not scripts.is_dir():
        return {}
    listing = []
    for clusters in {named_clusters(_text(script)) for script in scripts.glob("*.sh")} or {""}:
        lines = squeue(clusters)
        if lines is None:
            return None
        listing += lines
    queue = {}
    for line in listing:
        job, state, script = line.split("|", 2)
        if Path(os.path.realpath(script)).parent != scripts:
            continue
        job = job.removesuffix("_N/A")  # not an array
        failed = _text(scripts / f"{job}.failed").split()  # a job goes on after a failed case
        task = job.partition("_")[2] or "1"
        for number, stem in submitted(Path(script)).get(task, {}).items():
            if str(number) not in failed:
                queue[stem] = SlurmJob(job, state)
    return queue


@functools.cache
def submitted(script: Path) -> dict[str, dict[int, str]]:
    """Returns the cases of a job script N.sh as {task of the array: {line number in N.txt: stem}}."""
    stated = re.search(r"^per_job=(\d+)", _text(script), re.MULTILINE)
    per_job = int(stated[1]) if stated else 1
    tasks: dict[str, dict[int, str]] = {}
    for index, command in enumerate(_text(script.with_suffix(".txt")).splitlines()):
        result_file = command.rstrip("'").rpartition("/")[2]
        task = str(index // per_job + 1)
        tasks.setdefault(task, {})[index + 1] = result_file.removesuffix(".h5")
    return tasks


class Folder:
    """A snapshot of a results folder. File names are read once, and logs only when needed.

    With `stem`, it has only that case's result, log and running file, and costs the same in a folder of any size.
    """

    def __init__(self, folder: Path, stem: str = ""):
        self.folder = Path(folder)
        queue = slurm_queue(folder)  # first, so that a case that leaves the queue meanwhile is seen with its result
        self.knows_jobs = queue is not None
        self.queue = queue or {}
        if stem:
            own_names = [f"{stem}.{kind}" for kind in ("running.txt", "log", "h5")]  # a run ends by creating the last
            self.names = {name for name in own_names if os.path.lexists(self.folder / name)}
            return
        try:
            self.names = set(os.listdir(folder))
        except OSError:  # nothing has run yet, or the path is a single file
            self.names = set()

    def find(self, case: Case) -> str:
        """Returns a case's stem. A case that has files or a job with its ID takes their stem."""
        stems = self._stems_by_id.get(case.id)
        if stems and not case.shares_id:
            case.stem = min(stems)[1]
        return case.stem

    def add_log(self, case: Case) -> None:
        """Lets find() know the stem of a case that has started after the snapshot."""
        self._stems_by_id[case.id].append((3, case.stem))

    def state(self, stem: str) -> Status:
        """Returns the state of the case with this stem, and the reason for it."""
        if f"{stem}.h5" in self.names:
            return Status("COMPLETE", "")
        job = self.queue.get(stem)
        if job is None:
            return self._state_in_log(stem)
        if job.state in ("RUNNING", "COMPLETING"):
            return Status("RUNNING", f"job {job.id}")
        return Status("QUEUED", f"job {job.id}")

    def result_files(self, stem: str) -> list[Path]:
        """Returns the files of a case's finished and unfinished runs."""
        return self._result_files.get(stem, [])

    def is_known_to_slurm(self, stem: str) -> bool:
        """Returns whether the queue shows if a case runs: it is in the queue, or a submitted job started it last."""
        start = self._last_start(stem)
        return stem in self.queue or bool(self.knows_jobs and start and start["job"])

    def failures(self) -> list[str]:
        """Returns the reason for each case that has FAILED, whatever sweep it belongs to."""
        stems = sorted(min(known)[1] for known in self._stems_by_id.values())
        return [status.reason for status in map(self.state, stems) if status.state == "FAILED"]

    def seconds_left(self, states: dict[str, str]) -> float | None:
        """Estimates the time that {stem: state} still needs, from the latest results. None before the first."""
        complete = [stem for stem, state in states.items() if state == "COMPLETE"]
        ends = sorted(((self.folder / f"{stem}.h5").stat().st_mtime, stem) for stem in complete)
        durations = [self._duration(stem, end) for end, stem in ends[-20:]]
        known = [seconds for seconds in durations if seconds > 0]
        if not known:
            return None
        running = [stem for stem, state in states.items() if state == "RUNNING"]
        waiting = [stem for stem, state in states.items() if state in ("QUEUED", "INTERRUPTED", "MISSING")]
        work_done = sum(map(self._fraction_done, running)) + sum(map(self.fraction_saved, waiting))
        cases_left = len(running) + len(waiting) - work_done
        return statistics.median(known) * cases_left / max(1, len(running))

    def fraction_saved(self, stem: str) -> float:
        """Estimates from its log where a case would resume, from 0 to 1. Without a checkpoint it starts over."""
        if stem not in self._stems_with_checkpoint:
            return 0.0
        return self._fraction_done(stem)

    @functools.cached_property
    def _result_files(self) -> dict[str, list[Path]]:
        by_stem = collections.defaultdict(list)
        for name in sorted(self.names):
            file = file_names.FILE.fullmatch(name)
            if file and name.endswith((".h5", ".txt")):
                by_stem[file["stem"]].append(self.folder / name)
        return by_stem

    @functools.cached_property
    def _stems_with_checkpoint(self) -> set[str]:
        files = map(file_names.FILE.fullmatch, self.names)
        return {file["stem"] for file in files if file and file["kind"].endswith("checkpoint")}

    @functools.cached_property
    def _stems_by_id(self) -> dict[str, list[tuple[int, str]]]:
        """{ID: [(priority, stem)]}. A result comes first, then a job in the queue, an unfinished run, and a log."""
        known = [(1, stem) for stem in self.queue]
        for name in self.names:
            file = file_names.FILE.fullmatch(name)
            if file:
                priority = {"h5": 0, "log": 3}.get(file["kind"], 2)
                known.append((priority, file["stem"]))
        stems = collections.defaultdict(list)
        for priority, stem in known:
            stems[stem.rpartition("-")[2]].append((priority, stem))
        return stems

    def _state_in_log(self, stem: str) -> Status:
        mark, output = self._last_mark(stem)
        if mark is None:
            return Status("MISSING", "no result file")
        see_log = f"log: {paths.relative(self.folder / stem)}.log"
        if mark["failed"]:
            return Status("FAILED", f"{mark['failed']}; {see_log}")
        if mark["exit"] and int(mark["exit"]) != CHECKPOINT:
            reason = driver_log.failure_reason(output, int(mark["exit"]))
            return Status("FAILED", f"{driver_log.with_sweep_options(reason)}; {see_log}")
        has_left_queue = mark["job"] and self.knows_jobs
        if mark["pid"] and not has_left_queue:
            running = self.folder / f"{stem}.running.txt"
            if liveness.writer_may_live(running, mark["pid_space"], int(mark["pid"]), mark["at"]):
                return Status("RUNNING", f"process {mark['pid']} on {mark['host']} since {mark['at']}")
        # Slurm's last message reports an exceeded time or memory limit.
        slurm_output = _text(self.folder / "slurm" / f"{mark['job']}.out")
        return Status("INTERRUPTED", slurm_output.strip().rpartition("\n")[2] or see_log)

    def _log(self, stem: str) -> list[str]:
        if f"{stem}.log" not in self.names:
            return []
        return _text(self.folder / f"{stem}.log").splitlines()

    def _last_mark(self, stem: str) -> tuple[re.Match | None, list[str]]:
        """Returns the last mark of a log, and the program's output between the mark before it and this one."""
        last = None
        output: list[str] = []
        pending: list[str] = []
        for line in self._log(stem):
            mark = LOG_MARK.match(line)
            if mark:
                last, output, pending = mark, pending, []
            else:
                pending.append(line)
        return last, output

    def _duration(self, stem: str, end: float) -> float:
        """Returns the seconds that a case took, which ended at the Unix time `end`. It is 0 if there is no log.

        The latest start misses the work before a restart, and the driver's clock misses the launch. The longer counts.
        """
        start = self._last_start(stem)
        started = liveness.unix_time(start["at"]) if start else end
        evaluations = [progress.evaluated_at for progress in self._progress(stem) if progress.evaluated_at]
        return max([end - started, *evaluations[-1:]])

    def _fraction_done(self, stem: str) -> float:
        reported = self._progress(stem)
        return reported[-1].fraction_done if reported else 0.0

    def _progress(self, stem: str) -> list[driver_log.Progress]:
        return [progress for _, progress in map(driver_log.split_progress, self._log(stem)) if progress]

    def _last_start(self, stem: str) -> re.Match[str] | None:
        """Returns the mark of a case's latest start, or None if it is not logged."""
        for line in reversed(self._log(stem)):
            mark = LOG_MARK.match(line)
            if mark and mark["pid"]:
                return mark
        return None


def _text(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
