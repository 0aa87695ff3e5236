"""Tests a submitted sweep and a submitted benchmark under a real Slurm on this host."""

import contextlib
import os
import re
import shlex
import signal
import sys
from pathlib import Path

import pytest

from skewbench.bench import comm_results
from skewbench.launch import mpi_launcher, processors, signals
from tests.fixture import processes, write_file
from tests.sweep.fake_driver import Workspace, stem
from tests.sweep.slurm_helpers import PREEMPTION, WHY_NOT, queue, skewbench
from tests.train.helpers import BITS, ENDLESS, TRAIN, contents, words
from tools.slurm_on_host import LocalSlurm

pytestmark = pytest.mark.skipif(bool(WHY_NOT), reason=WHY_NOT)

SWEEP = """\
name = "small"
reason = "a test"
[defaults]
dataset = "synthetic:8x8x1,4,84,40"
model = "mlp"
norm = "none"
workers = 5
batch = 3
lr = 0.1
eval-samples = 20
eval-every = 40
epochs = 400
[[grid]]
seed = [1, 2, 3, 4, 5]
"""
# Slurm checks time limits every 30 s. The test lowers this one to a minute, so the signal comes after 20 to 50 s.
TWO_NODES = """\
nodes = 2
ranks-per-node = 1
threads-per-rank = 2
binding = "none"
time = "00:03:00"
warning-seconds = 10
"""


@pytest.fixture
def folder(tmp_path_factory):
    """A short path, as the daemons' sockets need."""
    return tmp_path_factory.mktemp("slurm")


def bits(results):
    found = {}
    for path in results.glob("results/runs/small/seed?-????????.h5"):
        datasets, _ = contents(path)
        found[path.name] = {name: datasets[name].tobytes() for name in BITS}
    return found


class SubmittedCase:
    """The case with this seed, which is also its task index in the first job array."""

    def __init__(self, folder, seed):
        self.folder, self.seed = folder, seed

    def log(self):
        return "".join(path.read_text() for path in self.folder.glob(f"submitted/*/*/small/seed{self.seed}-*.log"))

    def starts(self):
        """Returns the nodes on which its job started, in chronological order."""
        return re.findall(r"# \S+ start pid \d+ on (\w+)", self.log())

    def ranks(self):
        wanted = {f"SLURM_CONF={self.folder}/slurm.conf".encode(), f"SLURM_ARRAY_TASK_ID={self.seed}".encode()}
        found = []
        for pid, name in processes().items():
            with contextlib.suppress(OSError):  # it ended meanwhile
                if name == "train" and wanted <= set(Path(f"/proc/{pid}/environ").read_bytes().split(b"\0")):
                    found.append(pid)
        return found

    def hold(self):
        """Suspends its ranks if it is under way, and returns whether it is."""
        if " 40.00 " not in self.log():
            return False
        signals.send_signal(signal.SIGSTOP, self.ranks())
        return True

    def is_warned(self):
        """Returns whether SIGUSR1 is pending for a suspended rank."""
        masks = [re.search(r"ShdPnd:\s*(\w+)", Path(f"/proc/{pid}/status").read_text())[1] for pid in self.ranks()]
        return any(int(mask, 16) >> (signal.SIGUSR1 - 1) & 1 for mask in masks)


def test_every_case_ends_once_with_the_bits_of_a_local_run(folder):
    """Each case runs on two of four nodes. One job is killed, a node is drained, and one job hits its time limit."""
    write_file(folder / "sweep.toml", SWEEP)
    write_file(folder / "cluster.toml", TWO_NODES)
    cases = [SubmittedCase(folder, seed) for seed in range(1, 6)]
    first, second = cases[:2]
    submit = ("sweep", "submit", "sweep.toml", "--cluster", "cluster.toml")
    with LocalSlurm(folder) as cluster:
        skewbench(cluster, *submit)
        cluster.ask("scontrol", "update", "jobid=1", "timelimit=1")
        cluster.wait("cases 1 and 2 under way", lambda: all([first.hold(), second.hold()]))
        drained = first.starts()[0]
        cluster.ask("scontrol", "update", f"nodename={drained}", "state=drain", "reason=test")
        cluster.ask("scancel", "--signal=KILL", "--full", "1_2")
        cluster.wait("the end of the killed job", lambda: "1_2" not in queue(cluster))
        skewbench(cluster, *submit)
        again = (folder / "submitted/results/runs/small/slurm/2.txt").read_text().splitlines()
        assert len(again) == 1, "what has a result, runs or waits was submitted again"

        cluster.wait("the warning before the time limit", first.is_warned)
        signals.send_signal(signal.SIGCONT, first.ranks())
        cluster.wait("an empty queue", lambda: not queue(cluster), seconds=100)
        skewbench(cluster, "sweep", "run", "sweep.toml", work="local")

    assert [len(case.starts()) for case in cases] == [2, 2, 1, 1, 1]
    for text in ("\npreflight: 2 ranks on 2 hosts, ", "\nresuming after step ", "; 2 ranks of 2 threads"):
        assert text in first.log()
    assert first.starts()[1] != drained
    assert len(bits(folder / "local")) == 5
    assert bits(folder / "submitted") == bits(folder / "local")


def test_a_site_without_job_arrays_gets_plain_jobs(folder):
    write_file(folder / "sweep.toml", SWEEP.replace("400", "2").replace(", 3, 4, 5", ""))
    write_file(folder / "cluster.toml", 'time = "30:00"\nbinding = "none"\nat-once = 1\nsbatch = ["--hold"]\n')
    submit = ("sweep", "submit", "sweep.toml", "--cluster", "cluster.toml")
    cluster = LocalSlurm(folder, nodes=2)
    with open(folder / "slurm.conf", "a") as settings:
        settings.write("MaxArraySize=0\n")
    with cluster:
        skewbench(cluster, *submit)
        assert "nothing to submit; 2 queued" in skewbench(cluster, *submit)
        assert "Dependency=afterany:1" in cluster.ask("scontrol", "show", "job", "2")
        cluster.ask("scontrol", "release", "1,2")
        cluster.wait("an empty queue", lambda: not queue(cluster))
    assert len(bits(folder / "submitted")) == 2
    assert ", job 2: " in SubmittedCase(folder, 2).log()


@pytest.mark.parametrize("grace_seconds", [0, 600])
def test_a_preempted_job_on_two_nodes_saves_a_checkpoint_and_is_requeued(folder, grace_seconds):
    write_file(folder / "sweep.toml", SWEEP.replace("400", "1000000").replace(", 2, 3, 4, 5", ""))
    write_file(folder / "cluster.toml", 'time = "30:00"\nnodes = 2\nbinding = "none"\npartition = "spare"\n')

    def log():
        return "".join(path.read_text() for path in folder.glob("submitted/results/runs/small/*.log"))

    cluster = LocalSlurm(folder, nodes=2)
    with open(folder / "slurm.conf", "a") as settings:
        settings.write(f"{PREEMPTION}PartitionName=spare Nodes=ALL GraceTime={grace_seconds}\n")
    with cluster:
        skewbench(cluster, "sweep", "submit", "sweep.toml", "--cluster", "cluster.toml")
        cluster.wait("the case under way", lambda: " 40.00 " in log())
        cluster.ask("sbatch", "--partition=urgent", "--exclusive", "--output=/dev/null", "--wrap=sleep 1000")
        cluster.wait("the requeued job", lambda: "PENDING" in cluster.ask("squeue", "--partition=spare", "--format=%T"))
    assert "stopped on request" in log()


@pytest.mark.parametrize("uses_srun", [False, True])
def test_train_saves_a_checkpoint_in_a_users_own_job_script(folder, uses_srun):
    """Slurm signals the launcher's daemons and the ranks on two nodes, or only the command above srun."""
    train = shlex.join([sys.executable, "-m", "skewbench", "train", "--ranks=2", *words(ENDLESS), "--out=x.h5"])
    nodes = 1 if uses_srun else 2
    with LocalSlurm(folder, nodes=nodes) as cluster:
        if uses_srun:
            plugin = "pmix" if mpi_launcher.mpi_library(TRAIN) == mpi_launcher.OPENMPI else "pmi2"
            if plugin not in cluster.ask("srun", "--mpi=list"):
                pytest.skip(f"srun lacks {plugin}")
            cluster.environment["MPIRUN"] = f"srun --mpi={plugin}"
        cluster.ask("sbatch", f"--nodes={nodes}", "--ntasks=2", f"--chdir={folder}", f"--wrap=exec {train}")
        cluster.wait("the case under way", (folder / "x.running.txt").exists)
        cluster.ask("scancel", "--signal=TERM", *(["--batch"] if uses_srun else []), "1")
        cluster.wait("an empty queue", lambda: not queue(cluster))
        if not uses_srun:  # a launcher that has lost its daemons has another code
            assert "ExitCode=42:0" in cluster.ask("scontrol", "show", "job", "1")
    assert any(folder.glob("*.checkpoint")), (folder / "slurm-1.out").read_text()


def test_cases_in_parallel_have_their_own_cores_and_the_bits_of_local_runs(folder):
    write_file(folder / "sweep.toml", "ranks = 2\n" + SWEEP.replace("400", "4").replace("2, 3, 4, 5", "2"))
    write_file(folder / "cluster.toml", 'time = "10:00"\nranks-per-node = 4\nsbatch = ["--exclusive"]\n')
    with LocalSlurm(folder, nodes=1, cpus=max(4, os.cpu_count())) as cluster:
        output = skewbench(cluster, "sweep", "submit", "sweep.toml", "--cluster", "cluster.toml")
        assert "2 cases, 2 in parallel" in output
        cluster.wait("an empty queue", lambda: not queue(cluster))
        skewbench(cluster, "sweep", "run", "sweep.toml", work="local")
    if processors.cores() > 1:
        one, other = (re.search(r"taskset -c (\S+)", SubmittedCase(folder, seed).log())[1] for seed in (1, 2))
        assert not set(one.split(",")) & set(other.split(","))
    assert len(bits(folder / "local")) == 2
    assert bits(folder / "submitted") == bits(folder / "local")


def test_one_rank_needs_no_launcher_in_a_job_or_in_a_task_of_srun(folder):
    write_file(folder / "sweep.toml", "ranks = 1\n" + SWEEP.replace("400", "4").replace("2, 3, 4, 5", "2"))
    write_file(folder / "cluster.toml", 'time = "10:00"\nranks-per-node = 2\n')
    with LocalSlurm(folder, nodes=1) as cluster:
        skewbench(cluster, "sweep", "submit", "sweep.toml", "--cluster", "cluster.toml")
        cluster.wait("an empty queue", lambda: not queue(cluster))
        (folder / "local").mkdir()
        run = [sys.executable, "-m", "skewbench", "sweep", "run", folder / "sweep.toml"]
        output = cluster.ask("srun", "--mpi=pmi2", f"--chdir={folder}/local", *run)
    assert len(bits(folder / "local")) == 2, output
    assert bits(folder / "submitted") == bits(folder / "local")
    assert not any("mpirun" in log.read_text() for log in folder.glob("*/results/runs/small/*.log"))


def test_cases_of_one_job_end_fail_and_stop_independently(folder):
    work = Workspace(folder)
    work.write('ranks = 1\n[[grid]]\nskew = ["iid", "fail", "hang"]\n')
    settings = 'time = "10:00"\nranks-per-node = 3\nlauncher = "srun"\nsbatch = ["--exclusive"]\n'
    submit = ("submit", "--cluster", str(write_file(folder / "cluster.toml", settings)))
    with LocalSlurm(folder, nodes=1, cpus=3) as cluster:
        work.environment |= cluster.environment.items() - os.environ.items()

        def expect(*states):
            wanted = {f"1 {state}" for state in ("finished", *states)}
            cluster.wait(
                str(wanted), lambda: wanted == set(re.findall(r"(?<=[:,] )\d [a-z]{6,}", work.sweep("status")))
            )

        assert "3 cases, 3 in parallel" in work.sweep(*submit)
        work.hanging()
        expect("running", "failed")
        work.sweep(*submit)
        assert re.fullmatch(rf".*{stem('fail')}\.h5\n", (work.results / "slurm/2.txt").read_text())
        expect("running", "queued")
        cluster.ask("scancel", "--batch", "--signal=USR1", "1")
        cluster.wait("the requeued job", lambda: work.starts().count("hang") == work.starts().count("fail") == 2)
        cluster.ask("scancel", "1")
        expect("interrupted", "failed")
    assert sorted(work.starts()) == ["fail", "fail", "hang", "hang", "iid"]


def test_every_reserved_node_gets_a_rank_and_the_variables(folder):
    work = Workspace(folder)
    work.write('[[grid]]\nskew = "iid"\nranks = 4\nnodes = 3\n')
    driver = work.bin / "train"
    start, rest = driver.read_text().split("\n", 1)
    driver.write_text(f'{start}\n[ -z "$SLURMD_NODENAME" ] || exec echo "$NCCL_DEBUG on $SLURMD_NODENAME"\n{rest}')
    mpirun = shlex.join(mpi_launcher.find_launcher(TRAIN).command)
    settings = f'time = "10:00"\nranks-per-node = 4\nlauncher = "{mpirun}"\nbinding = "none"\nsbatch = ["--exclusive"]'
    settings += '\n[environment]\nNCCL_DEBUG = "WARN"'
    with LocalSlurm(folder, nodes=3, cpus=4) as cluster:
        work.environment |= cluster.environment.items() - os.environ.items()
        work.sweep("submit", "--cluster", str(write_file(folder / "cluster.toml", settings)))
        cluster.wait("an empty queue", lambda: not queue(cluster))
    (log,) = work.results.glob("*.log")
    assert sorted(re.findall(r"WARN on (\w+)", log.read_text())) == ["n1", "n1", "n2", "n3"], log.read_text()


def test_one_job_times_gossip_on_one_and_two_nodes_and_leaves_the_drawing_to_the_user(folder):
    write_file(folder / "cluster.toml", 'time = "10:00"\nbinding = "none"\n')
    rows = ("--operations", "gossip", "--transports", "neighbours", "--sizes", "4,4KB", "--seconds", "0.01")
    with LocalSlurm(folder, nodes=2, cpus=1) as cluster:
        output = skewbench(cluster, "bench", "comm", "--cluster", "cluster.toml", "--nodes", "1,2", *rows)
        cluster.wait("an empty queue", lambda: not queue(cluster))
        states = cluster.ask("squeue", "--noheader", "--states=all", "--format=%T")
    log = folder / "submitted" / re.search(r"will write (\S+)", output)[1]
    assert states == "COMPLETED\n", log.read_text()
    assert log.read_text().count("# gossip on ring") == 2
    result = comm_results.read(log.with_suffix(".h5"))
    assert (result.facts["ranks"], result.facts["node_list"]) == ("2", "n[1-2]")
    assert [row["ranks"] for row in result.rows] == [1, 1, 2, 2]
    assert log.with_suffix(".network.csv").exists()
    figure = log.with_name(f"{log.stem}-report") / "figures/ranks.svg"
    assert not figure.exists()
    skewbench(cluster, *output.split()[-2:])
    assert figure.exists()
