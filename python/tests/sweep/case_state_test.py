"""Tests the states derived from file names and logs. Result files are empty here, since they are never opened."""

import json
import os
import socket
import time

import pytest

from skewbench.results import liveness
from skewbench.sweep import case_state
from tests.fixture import write_file

LONG_AGO = "2001-01-01T00:00:00Z"
NO_PROCESS = 2**30


def mark(text, at=LONG_AGO):
    return f"# {at} {text}"


def start(pid=None, host="n1", where=None, at=LONG_AGO):
    """By default, this process has started the case."""
    where = where or f" in {liveness.pid_space()}"
    return mark(f"start pid {pid or os.getpid()} on {host}{where}: a command", at)


@pytest.fixture
def state_of_log(tmp_path):
    def state(*lines):
        (tmp_path / "case.log").write_text("\n".join(lines))
        return case_state.Folder(tmp_path).state("case")

    return state


def test_a_case_without_a_mark_is_missing(state_of_log):
    assert state_of_log() == ("MISSING", "no result file")


@pytest.mark.parametrize(
    ("lines", "state", "reason"),
    [
        ([], "INTERRUPTED", "log: "),  # this process started later, so the pid was reused
        (["epoch 1", "train: no data", "train: rank 1 waits", mark("exit 1")], "FAILED", "train: no data; log: "),
        (["Killed", "-----", mark("exit 137")], "FAILED", "killed by SIGKILL: Killed; log: "),
        ([mark("exit 3")], "FAILED", "exit code 3; log: "),
        ([mark("exit 0")], "FAILED", "exit code 0, but no result file; log: "),
        ([mark("failed: still running after 4 s, killed")], "FAILED", "still running after 4 s, killed; log: "),
        (["its state is saved", mark("exit 42")], "INTERRUPTED", "log: "),
        ([mark("interrupted")], "INTERRUPTED", "log: "),
    ],
)
def test_the_last_attempt_in_the_log_determines_the_state(state_of_log, lines, state, reason):
    earlier_attempt = ["train: an older message", mark("exit 1")]
    found = state_of_log(*earlier_attempt, "a torn li" + start(), *lines)
    assert found.state == state
    assert found.reason.startswith(reason)


def test_a_living_process_is_running(state_of_log):
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    assert state_of_log(start(at=now)) == ("RUNNING", f"process {os.getpid()} on n1 since {now}")


def test_the_pid_space_decides_and_not_the_host_name(state_of_log, tmp_path):
    running = write_file(tmp_path / "case.running.txt", "")
    assert state_of_log(start(NO_PROCESS, "renamed")).state == "INTERRUPTED"
    other_container = start(NO_PROCESS, socket.gethostname(), f" in {liveness.pid_space()}0")
    assert state_of_log(other_container).state == "RUNNING"
    os.utime(running, (0, 0))
    assert state_of_log(other_container).state == "INTERRUPTED"


def test_the_slurm_message_is_the_reason_for_an_interruption(state_of_log, tmp_path):
    message = "slurmstepd: error: *** JOB 9 ON n1 CANCELLED DUE TO TIME LIMIT ***"
    write_file(tmp_path / "slurm/7_3.out", f"{message}\n")
    assert state_of_log(start(where=", job 7_3")) == ("INTERRUPTED", message)


@pytest.mark.parametrize(("squeue", "state"), [("exit 1", "RUNNING"), ("exit 0", "INTERRUPTED")])
def test_a_job_that_left_the_queue_is_over_despite_a_heartbeat(state_of_log, tmp_path, monkeypatch, squeue, state):
    (tmp_path / "slurm").mkdir()
    (tmp_path / "case.running.txt").touch()
    write_file(tmp_path / "squeue", f"#!/bin/sh\n{squeue}\n", executable=True)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    assert state_of_log(start(where=", job 7_3")).state == state


def test_ten_thousand_results_are_classified_by_name(tmp_path):
    for number in range(10000):
        (tmp_path / f"case{number}.h5").touch()
    now = case_state.Folder(tmp_path)
    assert {now.state(f"case{number}") for number in range(10000)} == {("COMPLETE", "")}


def row(percent, seconds=None):
    return "text # progress " + json.dumps({"step": percent, "steps": 100, "first_step": 0, "evaluated_at": seconds})


@pytest.fixture
def seconds_left(tmp_path):
    """Estimates a sweep with one result, whose latest attempt took 100 s, and with cases of {state: log}."""

    def estimate(log_of_result, **others):
        end = liveness.unix_time(LONG_AGO) + 100
        os.utime(write_file(tmp_path / "COMPLETE.h5", ""), (end, end))
        logs = {"COMPLETE": log_of_result} | others
        for state, lines in logs.items():
            write_file(tmp_path / f"{state}.log", "\n".join(lines))
        return case_state.Folder(tmp_path).seconds_left({state: state for state in logs})

    return estimate


@pytest.mark.parametrize(
    ("log", "seconds"),
    [
        ([], None),
        ([start(), row(100, 90)], 100),
        ([start(), row(50, 300), start(), row(100, 601)], 601),
    ],
    ids=["no log", "at once", "resumed"],
)
def test_a_waiting_case_takes_as_long_as_all_the_work_in_a_result(seconds_left, log, seconds):
    assert seconds_left(log, MISSING=[]) == seconds


def test_work_that_is_done_is_not_left(seconds_left, tmp_path):
    write_file(tmp_path / "INTERRUPTED.step-900.checkpoint", "")
    running = [row(10, 10), row(25)]
    left = seconds_left([start()], RUNNING=running, INTERRUPTED=[row(90, 90)], FAILED=[])
    assert left == pytest.approx(75 + 10)


def test_running_cases_share_the_work_of_the_queue(tmp_path, seconds_left):
    assert seconds_left([start()], QUEUED=[]) == 100
    states = {"COMPLETE": "COMPLETE", "first": "RUNNING", "second": "RUNNING", "third": "QUEUED"}
    assert case_state.Folder(tmp_path).seconds_left(states) == 150


def test_a_case_without_a_checkpoint_starts_over(seconds_left):
    assert seconds_left([start()], INTERRUPTED=[row(90, 90)]) == 100


@pytest.mark.parametrize("advice", ["specify its folder with", "pass its folder as"])
def test_the_advice_of_a_failed_job_names_options_of_the_sweep(state_of_log, advice):
    status = state_of_log(start(), f"train: a.gz is missing: {advice} --data", mark("exit 1"))
    assert f"{advice} --set data=FOLDER; log: " in status.reason
