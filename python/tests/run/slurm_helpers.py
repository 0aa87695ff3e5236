"""Helpers for the tests under a real Slurm."""

import sys

from tests.fixture import capture
from tools import slurm_on_host

WHY_NOT = slurm_on_host.missing()
PREEMPTION = "PreemptType=preempt/partition_prio\nPreemptMode=REQUEUE\nPartitionName=urgent Nodes=ALL PriorityTier=9\n"


def skewbench(cluster, *arguments, work="submitted"):
    """Runs the command with its results in a subfolder of the cluster's, and returns its output."""
    (cluster.folder / work).mkdir(exist_ok=True)
    environment = cluster.environment | {"SKEWBENCH_WORK": str(cluster.folder / work)}
    code, output = capture([sys.executable, "-m", "skewbench", *arguments], env=environment, cwd=cluster.folder)
    assert code == 0, output
    return output


def queue(cluster):
    return cluster.ask("squeue", "--array", "--noheader", "--format=%F_%K").split()
