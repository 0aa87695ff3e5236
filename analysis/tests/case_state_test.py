"""Tests the states derived from file names and logs. Result files are empty here, since they are never opened."""

import os
import socket
import time
from unittest import mock

from skewbench.analysis.sweeps import case_state
from skewbench.analysis.tests.fixture import FolderTest, write_file

START = "# 2026-01-01T00:00:00Z start pid {} on {}{}: a command"


class StatesTest(FolderTest):
    def state_of_log(self, *lines):
        (self.folder / "case.log").write_text("\n".join(lines))
        return case_state.Folder(self.folder).state("case")

    def test_the_log_determines_the_state(self):
        here = START.format(os.getpid(), socket.gethostname(), f" in {case_state.pid_space()}")
        before = ["train: an older sentence", "# 2026-01-01T00:00:00Z exit 1"]
        for lines, state, reason in (
            ([], "MISSING", "no result file"),
            ([*before, "epoch 4.00  lo" + here], "INTERRUPTED", "log: "),  # the previous run was killed mid-line
            ([here], "INTERRUPTED", "log: "),  # this process started later, so the pid was reused
            (
                [here.replace("2026-01-01T00:00:00Z", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()))],
                "RUNNING",
                f"process {os.getpid()} on ",
            ),
            (
                [
                    *before,
                    here,
                    "epoch 1",
                    "train: no such data",
                    "train: rank 1 waits",
                    "# 2026-01-01T00:01:00Z exit 1",
                ],
                "FAILED",
                "train: no such data; log: ",
            ),
            ([*before, here, "Killed", "# 2026-01-01T00:01:00Z exit 137"], "FAILED", "Killed; log: "),
            ([*before, here, "# 2026-01-01T00:01:00Z exit 137"], "FAILED", "exit code 137; log: "),
            ([here, "# 2026-01-01T00:01:00Z exit 0"], "FAILED", "exit code 0, but no result file; log: "),
            (
                [here, "# 2026-01-01T00:01:00Z failed: still running after 4 s, killed"],
                "FAILED",
                "still running after 4 s, killed; log: ",
            ),
            ([here, "its state is saved", "# 2026-01-01T00:01:00Z exit 42"], "INTERRUPTED", "log: "),
            ([here, "# 2026-01-01T00:01:00Z interrupted"], "INTERRUPTED", "log: "),
        ):
            with self.subTest(lines=lines):
                found = self.state_of_log(*lines)
                self.assertEqual((found[0], found[1][: len(reason)]), (state, reason))

    def test_the_pid_space_decides_and_not_the_host_name(self):
        running, own, no_process = self.folder / "case.running.txt", case_state.pid_space(), 2**30
        running.touch()
        self.assertEqual(self.state_of_log(START.format(no_process, "renamed", f" in {own}"))[0], "INTERRUPTED")
        other_container = START.format(no_process, socket.gethostname(), f" in {own}0")
        self.assertEqual(self.state_of_log(other_container)[0], "RUNNING")
        os.utime(running, (0, 0))
        self.assertEqual(self.state_of_log(other_container)[0], "INTERRUPTED")

    def test_the_slurm_message_is_the_reason_for_an_interruption(self):
        (self.folder / "slurm").mkdir()
        (self.folder / "slurm/7_3.out").write_text(
            "slurmstepd: error: *** JOB 9 ON n1 CANCELLED DUE TO TIME LIMIT ***\n"
        )
        self.assertEqual(
            self.state_of_log(START.format(1, "n1", ", job 7_3")),
            ("INTERRUPTED", "slurmstepd: error: *** JOB 9 ON n1 CANCELLED DUE TO TIME LIMIT ***"),
        )

    def test_a_job_that_left_the_queue_is_over_despite_a_recent_heartbeat(self):
        (self.folder / "slurm").mkdir()
        (self.folder / "case.running.h5").touch()  # the lock of an older driver
        squeue = self.folder / "squeue"
        for answer, state in (("exit 1", "RUNNING"), ("exit 0", "INTERRUPTED")):
            write_file(squeue, f"#!/bin/sh\n{answer}\n", executable=True)
            with mock.patch.dict(os.environ, PATH=f"{self.folder}:{os.environ['PATH']}"):
                self.assertEqual(self.state_of_log(START.format(1, "n1", ", job 7_3"))[0], state, answer)

    def test_ten_thousand_results_are_classified_by_name(self):
        for number in range(10000):
            (self.folder / f"case{number}.h5").touch()
        now = case_state.Folder(self.folder)
        self.assertEqual({now.state(f"case{number}") for number in range(10000)}, {("COMPLETE", "")})
