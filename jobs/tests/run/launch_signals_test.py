"""Tests signals to the commands that start "bin/train": SIGUSR1 saves a checkpoint, nohup works, and no ranks are left behind."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path

from skewbench.analysis.tests.fixture import ROOT, FolderTest, wait_for, write_file
from skewbench.jobs.tests.train.train_run_test import SECONDS, SMALL, TRAIN, words

ENDLESS = {**SMALL, "epochs": "1000000", "eval-every": "100000"}
SWEEP = 'name = "endless"\nreason = "A test."\n{}[defaults]\n' + "".join(
    f'{name} = "{value}"\n' for name, value in ENDLESS.items()
)


class Signals(FolderTest):
    prefix = "with blanks "

    def processes(self):
        """The state letters of all processes that descend from start()."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if f"SIGNALS_TEST={self.folder}\0".encode() in (process / "environ").read_bytes():
                    found.append((process / "stat").read_text().rpartition(") ")[2][0])
        return found

    def start(self, *command, until=None):
        """Starts a command and waits until it trains, or for another condition."""
        process = subprocess.Popen(
            command,
            env={**os.environ, "SIGNALS_TEST": str(self.folder)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        until = until or (lambda: any(self.folder.rglob("*.running.*")))
        wait_for(lambda: until() or self.assertIsNone(process.poll()))
        return process

    def job(self, name, *arguments):
        return [sys.executable, ROOT / "jobs" / name, *arguments, "--build", TRAIN.parents[1]]

    def train(self):
        return self.job("train", "--ranks", "2", *words(ENDLESS), "--out", self.folder / "x.h5")

    def sweep_file(self, head="", tail=""):
        (self.folder / "endless.toml").write_text(SWEEP.format(head) + "[[grid]]\nseed = [1, 2, 3, 4, 5]\n" + tail)
        return self.folder / "endless.toml"

    def assert_ends(self, process, number, code=None):
        process.send_signal(number)
        self.assertEqual(process.wait(SECONDS), code or -number)
        wait_for(lambda: not self.processes())
        if code == 42:
            self.assertTrue(any(self.folder.rglob("*checkpoint*")), list(self.folder.iterdir()))

    def test_sigusr1_saves_a_checkpoint_and_nohup_ignores_sighup(self):
        process = self.start("nohup", *self.train())
        process.send_signal(signal.SIGHUP)
        self.assert_ends(process, signal.SIGUSR1, 42)

    def test_sigusr1_waits_for_ranks_that_have_not_started(self):
        self.assert_ends(self.start(*self.train(), until=lambda: len(self.processes()) > 1), signal.SIGUSR1, 42)

    def test_sigterm_ends_the_ranks(self):
        self.assert_ends(self.start(*self.train()), signal.SIGTERM, 128 + signal.SIGTERM)

    def test_ctrl_z_stops_the_ranks_and_sigkill_ends_them(self):
        process = self.start(*self.train())
        for number, stopped in ((signal.SIGTSTP, {True}), (signal.SIGCONT, {False}), (signal.SIGTSTP, {True})):
            process.send_signal(number)
            wait_for(lambda: {state == "T" for state in self.processes()} == stopped)
        self.assert_ends(process, signal.SIGKILL)

    def test_a_killed_sweep_leaves_nothing(self):
        self.assert_ends(
            self.start(*self.job("sweep.py", "run", self.sweep_file(), "--results", self.folder)), signal.SIGKILL
        )

    def test_killed_claims_leave_nothing(self):
        self.sweep_file(
            'source = "a paper"\n', '[[finding]]\nsentence = "good"\nmetric = "accuracy"\nof = {}\nabove = 84\n'
        )
        self.assert_ends(
            self.start(*self.job("claims.py", "--files", self.folder, "--results", self.folder)), signal.SIGKILL
        )

    def test_every_command_ends_a_launcher_that_hangs_after_a_timeout(self):
        hangs = '[ "$1" = --version ] && exit\necho "train: rank 0, step 1: waits in MPI_Bcast, for 600 s: timed out" >&2\nexec sleep 1000'
        mpirun = shlex.quote(str(write_file(self.folder / "mpirun", f"#!/bin/sh\n{hangs}\n", executable=True)))
        cluster = write_file(
            self.folder / "cluster.toml", f'time = "10:00"\nranks-per-node = 3\nlauncher = "{mpirun}"\n'
        )
        sweep = write_file(self.folder / "endless.toml", SWEEP.format("") + "[[grid]]\nseed = [1]\n")
        subprocess.check_output(self.job("slurm.py", sweep, cluster, "--results", self.folder / "job", "--dry-run"))
        commands = [
            self.train(),
            self.job("bench_comm.py"),
            self.job("sweep.py", "run", sweep, "--results", self.folder / "sweep"),
            ["bash", self.folder / "job/endless/slurm/1.sh"],
        ]
        for process in [self.start("env", f"MPIRUN={mpirun}", *command, until=lambda: True) for command in commands]:
            self.assertNotEqual(process.wait(60), 0, process.args)
        logs = [log.read_text() for log in self.folder.rglob("*.log")]
        self.assertEqual(["the launcher was still waiting" in log for log in logs], [True, True], logs)
        wait_for(lambda: not self.processes())

    def test_a_killed_job_script_leaves_nothing(self):
        (cluster := self.folder / "cluster.toml").write_text('time = "10:00"\nranks-per-node = 3\n')
        subprocess.check_output(self.job("slurm.py", self.sweep_file(), cluster, "--results", self.folder, "--dry-run"))
        self.assert_ends(self.start("bash", self.folder / "endless/slurm/1.sh"), signal.SIGKILL)
