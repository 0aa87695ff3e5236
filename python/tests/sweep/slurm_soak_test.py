"""A sweep under a real Slurm suffers pre-emptions, kills and node failures, and must give bit-identical results."""

import contextlib
import os
import random
import signal
import time
from pathlib import Path
from typing import NamedTuple

import pytest

from skewbench.launch import signals
from tests.fixture import processes, write_file
from tests.sweep.slurm_helpers import PREEMPTION, WHY_NOT, queue, skewbench
from tests.train.helpers import BITS, contents
from tools.slurm_on_host import LocalSlurm

pytestmark = [pytest.mark.full, pytest.mark.skipif(bool(WHY_NOT), reason=WHY_NOT)]

SWEEP = """\
name = "soak"
reason = "a test"
[defaults]
dataset = "synthetic:8x8x1,4,84,40"
model = "mlp"
norm = "none"
workers = 5
batch = 3
lr = 0.01
eval-samples = 20
eval-every = 40
epochs = 1200
checkpoint-every = 0.002
[[grid]]
algorithm = ["d_psgd", "relaysgd", "gradient_tracking", "qg_dsgdm_n"]
seed = [1, 2, 3, 4, 5]
"""
CASES = 20
CLUSTER = 'time = "30:00"\nranks-per-node = 2\nbinding = "none"\n'
SUBMIT = ("sweep", "submit", "sweep.toml", "--cluster", "cluster.toml")


class Victim(NamedTuple):
    job: str
    node: str
    rank: int  # a process ID


def job_variables(cluster, pid):
    """Returns the environment of a process of this cluster, and nothing for any other."""
    with contextlib.suppress(OSError):
        entries = os.fsdecode(Path(f"/proc/{pid}/environ").read_bytes()).split("\0")
        if f"SLURM_CONF={cluster.folder}/slurm.conf" in entries:
            return dict(entry.partition("=")[::2] for entry in entries)
    return {}


def suspend_a_training_rank(cluster, delay):
    """Returns a Victim or None. It is suspended so that its case cannot finish before the fault, on any machine."""
    for pid, name in processes().items():
        variables = job_variables(cluster, pid) if name == "train" else {}
        if not variables or not is_training(pid):
            continue
        time.sleep(delay)
        signals.send_signal(signal.SIGSTOP, [pid])
        if is_training(pid):
            return Victim(
                "{SLURM_ARRAY_JOB_ID}_{SLURM_ARRAY_TASK_ID}".format(**variables), variables["SLURMD_NODENAME"], pid
            )
        signals.send_signal(signal.SIGCONT, [pid])
    return None


def is_training(pid):
    """Checks that a rank has its result's text file open."""
    with contextlib.suppress(OSError):
        return any(os.readlink(link).endswith(".running.txt") for link in Path(f"/proc/{pid}/fd").iterdir())
    return False


def preempt(cluster, victim):
    cluster.ask("sbatch", "-p", "urgent", "-w", victim.node, "--exclusive", "--output=/dev/null", "--wrap=true")


def cancel(cluster, victim):
    cluster.ask("scancel", victim.job)


def kill_rank(_, victim):
    os.kill(victim.rank, signal.SIGKILL)


def kill_job(cluster, victim):
    cluster.ask("scancel", "--signal=KILL", "--full", victim.job)


def fail_node(cluster, victim):
    """The node's ranks die without a warning, and Slurm finds the node down."""
    for pid, name in processes().items():
        if name == "train" and job_variables(cluster, pid).get("SLURMD_NODENAME") == victim.node:
            signals.send_signal(signal.SIGKILL, [pid])
    cluster.ask("scontrol", "update", f"nodename={victim.node}", "state=down", "reason=test")
    cluster.ask("scontrol", "update", f"nodename={victim.node}", "state=resume")


def inject(cluster, fault, delay):
    victim = cluster.wait("a case under way", lambda: suspend_a_training_rank(cluster, delay), seconds=200)
    fault(cluster, victim)
    cluster.wait(f"the effect of {fault.__name__}", lambda: victim.rank not in processes(), seconds=200)


def results(folder):
    found = {}
    for path in folder.glob("results/runs/soak/*.h5"):
        datasets, attributes = contents(path)
        assert attributes["verdict"] == "PASSED"
        found[path.name] = {name: datasets[name].tobytes() for name in BITS}
    return found


def test_a_sweep_survives_30_faults(tmp_path_factory):
    folder = tmp_path_factory.mktemp("soak")
    write_file(folder / "sweep.toml", SWEEP)
    write_file(folder / "cluster.toml", CLUSTER + "at-once = 1\n")  # no case finishes while a fault is injected
    generator = random.Random(1)
    faults = 12 * [preempt] + 4 * [cancel, kill_rank, kill_job] + 6 * [fail_node]
    generator.shuffle(faults)
    cluster = LocalSlurm(folder, nodes=3)
    with open(folder / "slurm.conf", "a") as settings:
        settings.write(PREEMPTION)
    # mpirun starts the ranks itself, as on a node that has its host's name.
    cluster.environment |= {f"{mpi}_MCA_{part}": "^slurm" for mpi in ("OMPI", "PRTE") for part in ("ras", "plm")}
    with cluster:
        for number, fault in enumerate(faults):
            if number % 5 == 0:
                skewbench(cluster, *SUBMIT)
            inject(cluster, fault, delay=generator.uniform(0, 0.3))
        for _ in range(2):  # the last victim may still be in the queue at first
            skewbench(cluster, *SUBMIT)
            cluster.wait("an empty queue", lambda: not queue(cluster), seconds=600)
        skewbench(cluster, "sweep", "run", "sweep.toml", "--ranks=1", work="local")

    assert len(results(folder / "local")) == CASES
    assert results(folder / "submitted") == results(folder / "local")
    logs = "".join(path.read_text() for path in folder.glob("submitted/results/runs/soak/*.log"))
    assert "stopped on request" in logs
    assert "resuming after step" in logs
