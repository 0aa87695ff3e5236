"""Tests that a failure is explained by its cause, and not by what the other ranks print afterwards."""

import pytest

from skewbench.sweep import driver_log
from tests.fixture import write_file


def box(text):
    return f"{'-' * 74}\n{text}\n{'-' * 74}"


WAITS = "train: rank 1, step 102: worker 3 waits for worker 0 (edge 0 -> 3, 35440 bytes missing)"
TIMED_OUT = f"{WAITS}, for 600 s: timed out"
ABORTED = box("Primary job  terminated normally, but 1 process returned\na non-zero exit code.")
KILLED = box("prterun noticed that process rank 0 with PID 7 on node n1 exited on\nsignal 9 (Killed).")
KILL_REASON = "rank 0 on n1 was killed by SIGKILL, possibly for lack of memory"


@pytest.mark.parametrize(
    ("output", "reason"),
    [
        ([ABORTED, WAITS, KILLED], KILL_REASON),
        (["train: rank 1: MPI_Wait(&request) failed at a.cc:1: reset", KILLED], KILL_REASON),
        (["srun: error: n2: task 3: Out Of Memory", TIMED_OUT], "rank 3 on n2 was killed: Out Of Memory"),
        (["YOUR APPLICATION TERMINATED WITH THE EXIT STRING: Bus error (signal 7)", "FAQ"], "a rank was killed: Bus"),
        ([WAITS, "train: rank 2: the disk is full", KILLED], "train: rank 2: the disk is full"),
        ([TIMED_OUT, KILLED], TIMED_OUT),
        ([WAITS, "srun: error: Node failure on n2"], "srun: error: Node failure on n2"),
        (["train: rank 0: waits in MPI_Comm_split_type, for 5 s: timed out"], "OMPI_MCA_btl_tcp_if_include"),
        (["connect() to 172.17.0.1 failed: No route to host (113)", WAITS], "OMPI_MCA_btl_tcp_if_include"),
        (["bin/train: error while loading shared libraries", ABORTED], "exit code 1: bin/train: error while loading"),
        ([box("There are not enough\nslots:\n\n  train\n\nAdvice")], "exit code 1: There are not enough slots: train"),
    ],
)
def test_the_reason_is_the_first_cause(output, reason):
    assert reason in driver_log.failure_reason("\n".join(output).splitlines(), exit_code=1)


@pytest.mark.parametrize("command", ["train --dataset quadratics", "sweep run sweep.toml"])
def test_commands_name_a_killed_rank(cli, tmp_path, command):
    script = f"#!/bin/sh\n[ $1 = --version ] && exit\necho '{WAITS}\n{KILLED}' >&2\nexit 137\n"
    mpirun = write_file(tmp_path / "mpirun", script, executable=True)
    write_file(tmp_path / "sweep.toml", 'name = "s"\nreason = "a test"\n[[grid]]\ndataset = "quadratics"\n')
    done = cli(*command.split(), code=137 if command.startswith("train") else 1, MPIRUN=str(mpirun))
    assert KILL_REASON in done.stdout + done.stderr
