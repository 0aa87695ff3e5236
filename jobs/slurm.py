"""Turns a sweep file into a Slurm job array: one task a case, on nodes as a cluster file describes them (jobs/clusters/).

    build/venv/bin/python jobs/slurm.py SWEEP.toml CLUSTER.toml [--build build] [--dry-run]

The N-th submission of a sweep is results/runs/NAME/slurm/N.sh, beside N.txt with the command line of each of its cases. Both work by
hand, too. Cases with a result, running ones and queued ones are left out, so the same command continues a sweep. --dry-run prints the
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

ROOT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT))  # started by its path, Python looks into jobs/ alone

from jobs import grid, launch, states
from jobs.grid import relative

OPTIONS = {"partition": "", "account": "", "nodes": 1, "ranks-per-node": 1, "threads-per-rank": 1, "gpus-per-rank": 0, "binding": "core",
           "modules": [], "time": "", "launcher": "mpirun", "at-once": 0, "march": "", "sbatch": []}
KINDS = {str: "a text", int: "a whole number", list: "a list of texts"}
LONGEST_ARRAY = 1000  # Slurm takes no higher number of a task, unless its administrator has raised MaxArraySize
# Variables of an enclosing allocation or of the shell that would override the job's own in srun and mpirun, or make sbatch block.
NOT_INHERITED = re.compile(r"SRUN_|SLURM_(?!CONF|CLUSTERS$|JWT$|MPI_TYPE$|PMIX_)|SBATCH_WAIT$")

SCRIPT = """\
#!/bin/bash{login}
#SBATCH --job-name={name} --array=1-{count}{at_once}
#SBATCH --requeue --open-mode=append --signal=B:USR1@120
#SBATCH --chdir={root} --output={folder}/%A_%a.out
{resources}

# Runs the cases of this file, each line the command of one: `sbatch` as an array of jobs; `bash` here, one after the other, or those
# whose lines it is given.
cases={cases} asked=
{modules}cd {root} || exit

here="$HOSTNAME in $(cat /proc/sys/kernel/random/boot_id)-$(stat -Lc %i /proc/self/ns/pid)"  # as pid_space() of jobs/states.py
mark() {{ echo "# $(date -u +%FT%TZ) $*" >>"$log"; }}
trap 'signalled=yes asked=yes; kill -USR1 $launcher' USR1  # 2 minutes before the time limit: the program saves its state and exits with 42

for line in ${{SLURM_ARRAY_TASK_ID:-${{*:-$(seq {count})}}}}; do
  eval "set -- $(sed -n "${{line}}p" "$cases")"
  result=${{!#}}
  log=${{result%.h5}}.log
  [ -e "$result" ] && continue
  {{ mark "start pid $BASHPID on $here${{SLURM_ARRAY_JOB_ID:+, job ${{SLURM_ARRAY_JOB_ID}}_$line}}: $*"; exec "$@"; }} >>"$log" 2>&1 &
  launcher=$!
  exec 9> >(trap "" USR1; read -r _ || kill $launcher)  # ends the ranks if this script is killed
  until signalled=; wait $launcher; code=$?; [ -z "$signalled" ]; do :; done  # a signal ends `wait`, not what it waits for
  (echo >&9)
  [ "$code$asked" = 0yes ] && [ ! -e "$result" ] && code=42  # mpirun of MPICH 4.0 may forget the code once it has passed on a signal
  mark "exit $code"
  [ -z "$asked" ] || break
done
if [ "$code" = 42 ] && [ -n "$SLURM_ARRAY_JOB_ID" ]; then scontrol requeue "${{SLURM_ARRAY_JOB_ID}}_$line"; fi
exit $code
"""


def read_cluster(path):
    """The options of a cluster file, with defaults for those that it leaves out. Raises grid.SweepError."""
    table = grid.read_toml(path)
    for name, value in table.items():
        if name not in OPTIONS:
            raise grid.unknown(f"option in {path}", name, list(OPTIONS))
        kind = type(OPTIONS[name])
        if type(value) is not kind or (kind is int and value < 0) or (kind is list and not all(isinstance(item, str) for item in value)):
            raise grid.SweepError(f"{path}: '{name}' must be {KINDS[kind]}, not {value!r}")
    if not table.get("time"):
        raise grid.SweepError(f"{path} needs 'time', how long a case may take, as in time = \"04:00:00\"")
    return OPTIONS | table


def resources(cluster, nodes, ranks_per_node):
    """The #SBATCH lines of what a case gets."""
    gpus = ranks_per_node * cluster["gpus-per-rank"]
    # Slurm counts hardware threads as CPUs, and would put two ranks on a core.
    whole_cores = not re.search(r"--hint|-per-core|--extra-node-info", " ".join(cluster["sbatch"]))
    lines = [[f"--{name}={cluster[name]}" for name in ("partition", "account") if cluster[name]],
             [f"--nodes={nodes} --ntasks-per-node={ranks_per_node} --time={cluster['time']}"],
             [f"--cpus-per-task={cluster['threads-per-rank']}"] if cluster["threads-per-rank"] > 1 else [],
             [f"--gres=gpu:{gpus}"] if gpus else [], ["--threads-per-core=1"] if whole_cores else [],
             *([line] for line in cluster["sbatch"])]
    return "\n".join(f"#SBATCH {' '.join(line)}" for line in lines if line)


def shape(case, cluster, ranks):
    """(ranks, nodes, ranks on each node) of a case: what it states, else at most `ranks`, on no more nodes than they fill."""
    full = cluster["ranks-per-node"]
    ranks = case.ranks or min(ranks or (case.nodes or cluster["nodes"]) * full, int(case.config["workers"]))
    nodes = case.nodes or math.ceil(ranks / full)
    return ranks, nodes, math.ceil(ranks / nodes)


def command(case, cluster, ranks, folder):
    """The command line of a case in its job, which looks first whether it can end well."""
    launcher, binding, threads = shlex.split(case.launcher or cluster["launcher"]), cluster["binding"], cluster["threads-per-rank"]
    if Path(launcher[0]).name == "srun":
        launcher += [f"--ntasks={ranks}", "--cpu-bind=" + {"core": "cores", "socket": "sockets"}.get(binding, binding)]
        launcher += [f"--cpus-per-task={threads}"] if threads > 1 else []
    else:
        library = launch.mpi_library(case.train)
        if library and launcher == ["mpirun"] and not cluster["modules"]:  # the job inherits PATH, which may begin with another MPI
            with contextlib.suppress(launch.LaunchError):  # only the nodes may have one
                launcher = launch.find_launcher(case.train).command
        launcher += ["-np", str(ranks), "--bind-to", binding]
        if library == launch.OPENMPI:  # more ranks than cores run, and the result says so
            launcher[-1] += "" if binding == "none" else ":overload-allowed"
            launcher += [] if "--oversubscribe" in launcher else ["--oversubscribe"]
        launcher += ["--map-by", f"slot:PE={threads}"] if threads > 1 and binding == "core" else []
    *program, out, result = case.program(folder)
    own = ["--threads", str(threads)] if threads > 1 else []
    return shlex.join([*launcher, *program, *own, "--preflight", out, result])


def write(folder, text, lines):
    """Writes N.sh and N.txt with the first N that is free or has the same content, as after --dry-run. N.sh."""
    folder.mkdir(parents=True, exist_ok=True)
    for number in itertools.count(1):
        script, cases = folder / f"{number}.sh", folder / f"{number}.txt"
        content = {cases: "".join(f"{line}\n" for line in lines), script: text(cases)}
        if not script.exists() or all(path.exists() and path.read_text() == wanted for path, wanted in content.items()):
            for path, wanted in content.items():
                path.write_text(wanted)
            return script


def prepare(sweep, due, cluster, folder):
    """Writes the job scripts of the cases that are `due`, whose jobs are alike within a script. Their paths."""
    alike = {}
    for case in due:
        ranks, *nodes = shape(case, cluster, sweep.ranks)
        alike.setdefault(tuple(nodes), []).append(command(case, cluster, ranks, folder))
    scripts = []
    arrays = [(nodes, lines[start : start + LONGEST_ARRAY]) for nodes, lines in alike.items()
              for start in range(0, len(lines), LONGEST_ARRAY)]
    for nodes, part in arrays:
        def text(cases):
            return SCRIPT.format(login=" -l" if cluster["modules"] else "", name=sweep.name, count=len(part),
                                 at_once=f"%{cluster['at-once']}" if cluster["at-once"] else "", resources=resources(cluster, *nodes),
                                 root=shlex.quote(str(grid.WORK)), folder=shlex.quote(relative(folder / "slurm").replace("%", "%%")),
                                 cases=shlex.quote(relative(cases)),
                                 modules=f"module load {shlex.join(cluster['modules'])}\n" if cluster["modules"] else "")
        scripts.append(write(folder / "slurm", text, part))
    return scripts


def submit(script, after):
    """Hands a script to Slurm, to begin when the job `after` has ended. The job's number."""
    wait = [f"--dependency=afterany:{after}"] if after else []
    # SBATCH_ variables override a script's options, but not the command line.
    options = shlex.split("\n".join(re.findall(r"^#SBATCH (.*)", script.read_text(), re.MULTILINE)), comments=True)
    environment = {name: value for name, value in os.environ.items() if not NOT_INHERITED.match(name)}
    try:
        done = subprocess.run(["sbatch", "--parsable", *options, *wait, str(script)], env=environment, capture_output=True, text=True)
    except OSError as error:
        raise grid.SweepError(f"sbatch cannot be started ({error.strerror}): is this a login node of the cluster?") from None
    if done.returncode:
        raise grid.SweepError(f"sbatch refused {relative(script)}: {done.stderr.strip().splitlines()[-1]}")
    return done.stdout.split(";")[0].strip()


def main(arguments):
    parser = argparse.ArgumentParser(description="submit a sweep to Slurm")
    parser.add_argument("sweep", help="sweep file (TOML), see jobs/sweeps/")
    parser.add_argument("cluster", help="cluster file (TOML), see jobs/clusters/")
    parser.add_argument("--build", default="build", help="the build folder [build]")
    parser.add_argument("--set", action="append", default=[], metavar="OPTION=VALUE", help="above the sweep file's options")
    parser.add_argument("--results", default=str(grid.WORK / "results/runs"), help="where sweeps go [results/runs]")
    parser.add_argument("--dry-run", action="store_true", help="print the scripts, submit nothing")
    options = parser.parse_args(arguments)
    try:
        cluster = read_cluster(options.cluster)
        train = (Path(options.build) / "bin/train").resolve()
        sweep = grid.read(options.sweep, train, options.set)
        folder = Path(options.results).resolve() / sweep.name
        now = states.Folder(folder)
        due = [case for case in sweep.cases if now.state(now.find(case))[0] in states.DUE]
        for case in due:
            # This node's program names the cases, and one built for `march` runs them. An installed suite has only one program.
            if cluster["march"] and case.train == train and grid.WORK == ROOT:
                case.build = case.build.with_name(f"{case.build.name}-{cluster['march']}")
            if not case.train.exists():
                raise grid.SweepError(f"{relative(case.train)} is not there: make build BUILD={relative(case.build)}")
        scripts = prepare(sweep, due, cluster, folder)
        if not scripts:
            print(f"{sweep.name}: nothing to submit, {len(sweep.cases)} cases are done, running or queued; make status "
                  f"SWEEP={options.sweep}")
        elif names := sorted(name for name in os.environ if name.startswith("SBATCH_") and not NOT_INHERITED.match(name)):
            print(f"slurm: the shell sets {', '.join(names)}, used only where the job script does not set the option", file=sys.stderr)
        # At most N at once, whoever submitted them.
        job = max((job.partition("_")[0] for job, _ in now.queue.values()), key=int, default="")
        for script in scripts:
            if options.dry_run:
                print(f"# {relative(script)}\n{script.read_text()}")
            else:
                job = submit(script, job if cluster["at-once"] else "")
                print(f"{sweep.name}: job {job}, {relative(script)}")
    except grid.SweepError as error:
        print(f"slurm: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
