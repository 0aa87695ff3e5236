"""Turns a sweep file into Slurm job arrays. Each job runs as many cases in parallel as fit on a node (jobs/clusters/).

    build/venv/bin/python jobs/run/slurm.py SWEEP.toml CLUSTER.toml [--build build] [--dry-run]

The N-th submission of a sweep is results/runs/NAME/slurm/N.sh, and N.txt has one command line per case. Both can also be used by
hand. Finished, running and queued cases are skipped, so the same command resumes a sweep. --dry-run prints the
script instead of submitting it.
"""

import argparse
import contextlib
import itertools
import math
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from skewbench import Error
from skewbench.analysis.sweeps import case_state, sweep_file
from skewbench.analysis.sweeps.sweep_file import relative
from skewbench.jobs.run import launch
from skewbench.paths import ROOT, WORK

OPTIONS = {
    "partition": "",
    "account": "",
    "nodes": 1,
    "ranks-per-node": 1,
    "threads-per-rank": 1,
    "gpus-per-rank": 0,
    "binding": "core",
    "modules": [],
    "time": "",
    "launcher": "mpirun",
    "at-once": 0,
    "march": "",
    "sbatch": [],
    "cases-per-node": 0,
    "gb-per-case": 0,
    "gb-per-node": 0,
}
KINDS = {str: "a text", int: "a whole number", list: "a list of texts"}
LONGEST_ARRAY = 1000  # Slurm's highest task index, unless the administrator has raised MaxArraySize
# Variables of an enclosing allocation or of the shell that would override the job's own in srun and mpirun, or make sbatch block.
NOT_INHERITED = re.compile(r"SRUN_|SLURM_(?!CONF|CLUSTERS$|JWT$|MPI_TYPE$|PMIX_)|SBATCH_WAIT$")
# Options of sbatch that do not grow with the number of ranks, so they are enough for only one case.
FIXED_AMOUNT = re.compile(r"(?<!\S)(--(mem|gres|gpus|gpus-per-\w+|nodes|ntasks|ntasks-per-node)[= ]|-[GNn] ?)[^0\s]\S*")

HEADER = """\
#!/bin/bash{login}
#SBATCH --job-name={name} --array=1-{jobs}{at_once}
#SBATCH --requeue --open-mode=append --signal=B:USR1@120
#SBATCH --chdir={root} --output={folder}/%A_%a.out
{resources}

cases={cases}
per_job={per_job} ranks={ranks} gpus={gpus}
{modules}cd {root} || exit

"""


def read_cluster(path):
    """The options of a cluster file, with defaults for those that it leaves out. Raises Error."""
    table = sweep_file.read_toml(path)
    for name, value in table.items():
        if name not in OPTIONS:
            raise sweep_file.unknown(f"option in {path}", name, list(OPTIONS))
        kind = type(OPTIONS[name])
        if (
            type(value) is not kind
            or (kind is int and value < 0)
            or (kind is list and not all(isinstance(item, str) for item in value))
        ):
            raise Error(f"{path}: '{name}' must be {KINDS[kind]}, not {value!r}")
    if not table.get("time"):
        raise Error(f"{path} needs 'time', how long a case may take, as in time = \"04:00:00\"")
    cluster = OPTIONS | table
    for name in ("nodes", "ranks-per-node", "threads-per-rank"):
        if not cluster[name]:
            raise Error(f"{path}: '{name}' must be at least 1, not 0")
    needed, present = cluster["gb-per-case"], cluster["gb-per-node"]
    if (needed or present) and not 0 < needed <= present:
        raise Error(f"{path}: 'gb-per-case' ({needed}) must be from 1 to 'gb-per-node' ({present})")
    if needed and (option := re.search(r"--mem(?!-bind)\S*", " ".join(cluster["sbatch"]))):
        raise Error(f"{path}: 'gb-per-case' and {option[0]} both set a job's memory; remove one")
    return cluster


def resources(cluster, nodes, ranks, per_job):
    """The #SBATCH lines for `per_job` cases, each with `ranks` ranks on each of `nodes` nodes."""
    ranks_per_node = ranks * per_job
    gpus = ranks_per_node * cluster["gpus-per-rank"]
    # Slurm counts hardware threads as CPUs, and would put two ranks on a core.
    whole_cores = not re.search(r"--hint|-per-core|--extra-node-info", " ".join(cluster["sbatch"]))
    lines = [
        [f"--{name}={cluster[name]}" for name in ("partition", "account") if cluster[name]],
        [f"--nodes={nodes} --ntasks-per-node={ranks_per_node} --time={cluster['time']}"],
        [f"--cpus-per-task={cluster['threads-per-rank']}"] if cluster["threads-per-rank"] > 1 else [],
        [f"--gres=gpu:{gpus}"] if gpus else [],
        ["--threads-per-core=1"] if whole_cores else [],
        [f"--mem={cluster['gb-per-case'] * per_job}G"] if cluster["gb-per-case"] else [],
        *([line] for line in cluster["sbatch"]),
    ]
    return "\n".join(f"#SBATCH {' '.join(line)}" for line in lines if line)


def shape(case, cluster, ranks):
    """Returns (ranks, nodes, ranks per node): the case's own settings, or else at most `ranks` ranks on the fewest nodes."""
    full = cluster["ranks-per-node"]
    ranks = case.ranks or min(ranks or (case.nodes or cluster["nodes"]) * full, int(case.config["workers"]))
    nodes = case.nodes or math.ceil(ranks / full)
    return ranks, nodes, math.ceil(ranks / nodes)


def capacity(case, cluster, nodes, ranks):
    """The number of cases like this one, with `ranks` ranks on each of `nodes` nodes, that one job can run side by side."""
    measures_time = sweep_file.variant(case.config)
    unknown_gpus = case.on_device and not cluster["gpus-per-rank"]
    if nodes > 1 or measures_time or unknown_gpus or fixed_amount(cluster):
        return 1
    by_memory = cluster["gb-per-node"] // (cluster["gb-per-case"] or 1)
    return min(
        filter(None, [cluster["ranks-per-node"] // ranks, by_memory, cluster["cases-per-node"], cluster["at-once"]])
    )


def fixed_amount(cluster):
    """The option in the `sbatch` list that limits a job to one case, or None. With `cases-per-node`, such options are for all cases."""
    found = FIXED_AMOUNT.search(" ".join(cluster["sbatch"]))
    return found[0] if found and not cluster["cases-per-node"] else None


def command(case, cluster, ranks, folder, shared):
    """The command line of a case. In a `shared` job, the script's $confine selects cores and GPUs instead of the launcher."""
    launcher, threads = shlex.split(case.launcher or cluster["launcher"]), cluster["threads-per-rank"]
    binding, is_srun = "none" if shared else cluster["binding"], Path(launcher[0]).name == "srun"
    if is_srun and shared:  # without --overlap, the first step would hold all the job's memory and GPUs
        launcher += [f"--ntasks={ranks}", f"--ntasks-per-node={ranks}", "--overlap", "--cpu-bind=none"]
    elif is_srun:
        launcher += [f"--ntasks={ranks}", "--cpu-bind=" + {"core": "cores", "socket": "sockets"}.get(binding, binding)]
        launcher += [f"--cpus-per-task={threads}"] if threads > 1 else []
    else:
        library = launch.mpi_library(case.train)
        if (
            library and launcher == ["mpirun"] and not cluster["modules"]
        ):  # the job inherits PATH, which may begin with another MPI
            with contextlib.suppress(Error):  # it may be installed only on the compute nodes
                launcher = launch.find_launcher(case.train).command
        launcher += ["-np", str(ranks), "--bind-to", binding]
        if library == launch.OPENMPI:  # allow more ranks than cores; the result records it
            launcher[-1] += "" if binding == "none" else ":overload-allowed"
            launcher += [] if "--oversubscribe" in launcher else ["--oversubscribe"]
        launcher += ["--map-by", f"slot:PE={threads}"] if threads > 1 and binding == "core" else []
    *program, out, result = case.program(folder)
    own = ["--threads", str(threads)] if threads > 1 else []
    return (
        shlex.join(launcher)
        + (" $confine " if shared else " ")
        + shlex.join([*program, *own, "--preflight", out, result])
    )


def write(folder, text, lines):
    """Writes N.sh and N.txt for the first N that is unused or has the same content, as after --dry-run. Returns the path of N.sh."""
    folder.mkdir(parents=True, exist_ok=True)
    for number in itertools.count(1):
        script, cases = folder / f"{number}.sh", folder / f"{number}.txt"
        content = {cases: "".join(f"{line}\n" for line in lines), script: text(cases)}
        if not script.exists() or all(path.exists() and path.read_text() == wanted for path, wanted in content.items()):
            for path, wanted in content.items():
                path.write_text(wanted)
            return script


def prepare(name, cases, cluster, folder, most_ranks):
    """Writes a job script for each group of cases that need the same resources. Yields (script, cases in it, cases per job)."""
    alike = {}
    for case in cases:
        ranks, *layout = shape(case, cluster, most_ranks)
        alike.setdefault((*layout, capacity(case, cluster, *layout)), []).append((case, ranks))
    for (nodes, on_node, most), group in alike.items():
        for start in range(0, len(group), LONGEST_ARRAY * most):
            part = group[start : start + LONGEST_ARRAY * most]
            jobs = math.ceil(len(part) / most)
            per_job = math.ceil(
                len(part) / jobs
            )  # all jobs of an array have one size: 5 + 4 cases reserve less than 8 + 1

            def text(listed):
                header = HEADER.format(
                    login=" -l" if cluster["modules"] else "",
                    name=name,
                    jobs=jobs,
                    per_job=per_job,
                    ranks=on_node,
                    at_once=f"%{cluster['at-once'] // per_job}" if cluster["at-once"] else "",
                    resources=resources(cluster, nodes, on_node, per_job),
                    gpus=on_node * cluster["gpus-per-rank"],
                    root=shlex.quote(str(WORK)),
                    folder=shlex.quote(relative(folder / "slurm").replace("%", "%%")),
                    cases=shlex.quote(relative(listed)),
                    modules=f"module load {shlex.join(cluster['modules'])}\n" if cluster["modules"] else "",
                )
                return header + (ROOT / "jobs/run/slurm_job.sh").read_text()

            lines = [command(case, cluster, ranks, folder, per_job > 1) for case, ranks in part]
            yield write(folder / "slurm", text, lines), len(part), per_job


def submit(script, after):
    """Submits a script to start after the job `after` has ended. Returns the job ID."""
    wait = [f"--dependency=afterany:{after}"] if after else []
    # SBATCH_ variables override a script's options, but not the command line.
    options = shlex.split("\n".join(re.findall(r"^#SBATCH (.*)", script.read_text(), re.MULTILINE)), comments=True)
    environment = {name: value for name, value in os.environ.items() if not NOT_INHERITED.match(name)}
    try:
        done = subprocess.run(
            ["sbatch", "--parsable", *options, *wait, str(script)], env=environment, capture_output=True, text=True
        )
    except OSError as error:
        raise Error(f"sbatch cannot be started ({error.strerror}): is this a login node of the cluster?") from None
    if done.returncode:
        raise Error(f"sbatch refused {relative(script)}: {done.stderr.strip().splitlines()[-1]}")
    return done.stdout.split(";")[0].strip()


def submit_cases(name, cases, cluster, folder, ranks=None, dry_run=False):
    """Submits the grid.Cases that are not complete, running or queued in `folder`, and returns them. Raises Error.

    Each case runs the program in its `build` folder, on at most `ranks` ranks. `cluster` comes from read_cluster(). The jobs are
    called `name`. `dry_run` prints the scripts instead.
    """
    folder = Path(folder).resolve()
    now = case_state.Folder(folder)
    due = [case for case in cases if now.state(now.find(case))[0] in case_state.DUE]
    if not due:
        return []
    if absent := next((case for case in due if not case.train.exists()), None):
        raise Error(f"{relative(absent.train)} is not there: make build BUILD={relative(absent.build)}")
    if not now.knows_jobs and not dry_run:
        raise Error("squeue does not answer, so cases might be submitted twice: is this a login node of the cluster?")
    if names := sorted(name for name in os.environ if name.startswith("SBATCH_") and not NOT_INHERITED.match(name)):
        print(
            f"slurm: the shell sets {', '.join(names)}, used only where the job script does not set the option",
            file=sys.stderr,
        )
    if option := fixed_amount(cluster):
        print(f"slurm: {option} limits each job to one case; see jobs/clusters/README.md", file=sys.stderr)
    job = max(
        (job.partition("_")[0] for job, _ in now.queue.values()), key=int, default=""
    )  # at-once covers earlier submissions too
    for script, count, per_job in prepare(name, due, cluster, folder, ranks):
        if dry_run:
            print(f"# {relative(script)}\n{script.read_text()}")
        else:
            job = submit(script, job if cluster["at-once"] else "")
            print(
                f"{name}: job {job}, {relative(script)}"
                + (f"\n  {count} cases, {per_job} side by side" if per_job > 1 else "")
            )
    return due


def main(arguments):
    parser = argparse.ArgumentParser(description="submit a sweep to Slurm")
    parser.add_argument("sweep", help="sweep file (TOML), see jobs/sweeps/")
    parser.add_argument("cluster", help="cluster file (TOML), see jobs/clusters/")
    parser.add_argument("--build", default="build", help="the build folder [build]")
    parser.add_argument(
        "--set", action="append", default=[], metavar="OPTION=VALUE", help="override an option in every case"
    )
    parser.add_argument("--results", default=str(WORK / "results/runs"), help="output folder [results/runs]")
    parser.add_argument("--dry-run", action="store_true", help="print the scripts, submit nothing")
    options = parser.parse_args(arguments)
    try:
        cluster = read_cluster(options.cluster)
        train = (Path(options.build) / "bin/train").resolve()
        sweep = sweep_file.read(options.sweep, train, options.set)
        for case in sweep.cases:
            # This node's program names the cases, and one built for `march` runs them. An installed suite has only one program.
            if cluster["march"] and case.train == train and WORK == ROOT:
                case.build = case.build.with_name(f"{case.build.name}-{cluster['march']}")
        if not submit_cases(
            sweep.name, sweep.cases, cluster, Path(options.results) / sweep.name, sweep.ranks, options.dry_run
        ):
            print(
                f"{sweep.name}: nothing to submit, {len(sweep.cases)} cases are done, running or queued; make status "
                f"SWEEP={options.sweep}"
            )
    except Error as error:
        print(f"slurm: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
