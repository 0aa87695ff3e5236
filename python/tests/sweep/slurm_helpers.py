"""Helpers for the tests under a real Slurm."""

import sys

from tests.fixture import capture
from tools import slurm_on_host

WHY_NOT = slurm_on_host.missing()
PREEMPTION = "PreemptType=preempt/partition_prio\nPreemptMode=REQUEUE\nPartitionName=urgent Nodes=ALL PriorityTier=9\n"


def skewbench(cluster, *arguments, work="submitted"):
    """Runs the command in the subfolder `work` of the cluster's folder, and returns its output."""
    (cluster.folder / work).mkdir(exist_ok=True)
    words = [cluster.folder / word if str(word).endswith(".toml") else word for word in arguments]
    command = [sys.executable, "-m", "skewbench", *words]
    code, output = capture(command, env=cluster.environment, cwd=cluster.folder / work)
    assert code == 0, output
    return output


def queue(cluster):
    return cluster.ask("squeue", "--array", "--noheader", "--format=%F_%K").split()
