"""Tests of background processes: their priority, and pauses."""

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import unittest
from pathlib import Path
from unittest import mock

from skewbench.analysis.tests.fixture import wait_for
from skewbench.jobs.run import idle, launch
from skewbench.paths import ROOT


class Background(unittest.TestCase):
    def setUp(self):
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.folder = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        self.stack.enter_context(mock.patch.multiple(idle, LOCK=self.folder / "pause", BENCHMARKS=[self.folder.name]))
        running, done = (
            idle.Process(["sh", "-c", "sleep 600; :"], self.folder / "log", os.environ, self.folder),
            threading.Event(),
        )
        self.stack.callback(launch.end, running.process, 0)
        watcher = threading.Thread(target=running.watch, args=[done.is_set])
        watcher.start()
        self.stack.callback(watcher.join)
        self.stack.callback(done.set)
        wait_for(lambda: len(launch.session_members(running.process.pid)) == 2)
        self.members = launch.session_members(running.process.pid)
        self.wait_for_state("S")

    def wait_for_state(self, state):
        wait_for(lambda: all(f"State:\t{state}" in Path(f"/proc/{pid}/status").read_text() for pid in self.members))

    def start(self, *command):
        process = subprocess.Popen(command, cwd=ROOT, env=os.environ | {"SKEWBENCH_PAUSE_LOCK": str(idle.LOCK)})
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def test_processes_and_their_session_get_the_lowest_priority(self):
        wait_for(lambda: all(os.getpriority(os.PRIO_PROCESS, pid) == 19 for pid in self.members))
        if not os.access(group := Path(f"/proc/{self.members[0]}/autogroup"), os.W_OK):
            self.skipTest("this kernel does not group processes by session")
        wait_for(
            lambda: (
                group.read_text().endswith("nice 19\n")
                and set(map(os.sched_getscheduler, self.members)) == {os.SCHED_IDLE}
            )
        )

    def test_a_pause_lasts_until_its_last_holder_is_killed(self):
        holders = [self.start(sys.executable, "-m", "skewbench.jobs.run.idle", "sleep", "600") for _ in range(2)]
        wait_for(lambda: all(launch.processes()[holder.pid][0] == "sleep" for holder in holders))
        for holder in holders:
            self.assertTrue(idle.is_paused())
            self.wait_for_state("T")
            holder.kill()
            holder.wait()
        self.wait_for_state("S")

    def test_a_benchmark_started_by_hand_pauses_too(self):
        (program := self.folder / self.folder.name).symlink_to(shutil.which("sleep"))
        benchmark = self.start(program, "600")
        self.wait_for_state("T")
        benchmark.kill()
        self.wait_for_state("S")
