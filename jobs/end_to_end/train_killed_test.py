"""How a run of "bin/train" on several ranks ends when one of them is killed, hangs or is told to end: each other rank says
for whom it waits, the exit code is not zero, and no process stays."""

import os
import random
import re
import signal
import subprocess
import time
import unittest
from pathlib import Path

from jobs import launch
from jobs.end_to_end.train_run_test import SMALL, RunTest, contents

RANKS = 3
WORKERS_OF = ({0, 1, 2}, {3, 4}, {5, 6})  # of each rank; on a ring every rank has the two others for neighbours
EDGE = re.compile(r"worker (\d) waits for worker (\d) (?:\(edge \2 -> \1|to take its message \(edge \1 -> \2), \d+ bytes missing\)")
ENDLESS = {**SMALL, "epochs": "1000000", "eval-every": "1000000"}


def rank_of(process):
    """The rank of a process by what its launcher told it; None for the launcher itself."""
    try:
        found = re.search(rb"\0(?:OMPI_COMM_WORLD_RANK|PMI_RANK)=(\d+)\0", Path(f"/proc/{process}/environ").read_bytes())
    except OSError:
        return None
    return int(found[1]) if found else None


class Ended(RunTest):
    def end(self, how, *more, delay=None):
        """What a run prints that `how`(launcher's process, {rank: process}) ends, `delay` seconds after the ranks are there; None: it
        trains."""
        out = self.folder / f"{time.monotonic_ns()}.h5"
        process = self.start({**ENDLESS, **dict(more)}, RANKS, out)
        while delay is None and not process.stdout.readline().startswith("epoch"):
            self.assertIsNone(process.poll())
        ranks = {}
        while not set(range(RANKS)) <= set(ranks):
            self.assertIsNone(process.poll())
            ranks = {rank_of(member): member for member in launch.session_members(process.pid)}
        time.sleep(random.random() / 5 if delay is None else delay)
        how(process.pid, ranks)
        try:
            output, _ = process.communicate(timeout=60)
        except subprocess.TimeoutExpired:
            self.assertEqual(launch.session_members(process.pid), [process.pid], "the run goes on")
            process.kill()  # after 1 of 60 kills at the start Open MPI 4.1's mpirun waits for a lock of its own, when all ranks have ended
            output, _ = process.communicate()
        finally:
            deadline = time.monotonic() + 10
            while (left := launch.session_members(process.pid)) and time.monotonic() < deadline:
                time.sleep(0.05)
            launch.end(process)
        self.assertEqual(left, [], output)
        if self.launcher.kind != launch.MPICH:  # its mpirun says 0 in one of some 15 runs of which a rank was killed
            self.assertNotEqual(process.returncode, 0, output)
        if delay is None:
            self.assertEqual(len(contents(out.with_suffix(".running.h5"), swmr=True)[0]["step"]), 1, "its rows stay readable")
        return output

    def reports(self, output):
        return {int(rank): text for rank, text in re.findall(r"^train: rank (\d), step \d+: (.*)$", output, re.MULTILINE)}

    def assert_named(self, output, culprit):
        """Every other rank reported, and if it waited for messages, for the culprit or for one who does. How many did."""
        if self.launcher.kind == launch.MPICH:  # which kills the others before they can speak
            return RANKS - 1
        reports, waits = self.reports(output), {}
        self.assertEqual(set(reports) | {culprit}, set(range(RANKS)), output)
        for rank in set(range(RANKS)) - {culprit}:
            edges = EDGE.findall(reports[rank])
            self.assertLessEqual({int(own) for own, _ in edges}, WORKERS_OF[rank], output)
            waits[rank] = {other for other in range(RANKS) for _, worker in edges if int(worker) in WORKERS_OF[other]}
            if not edges:  # every 25 steps all ranks ask each other whether a loss is finite
                self.assertRegex(reports[rank], "^waits in MPI_All", output)
        leads = {culprit}
        for _ in waits:
            leads |= {rank for rank, others in waits.items() if not others or others & leads}
        self.assertEqual(leads, set(range(RANKS)), output)
        return sum(map(bool, waits.values()))

    def test_a_killed_rank_is_named_by_all_others_and_nothing_stays(self):
        named = kills = 0
        while kills < 3 or named == 0:  # they may all be in MPI_Allreduce
            self.assertLess(kills, 20, "none waits for a message")
            culprit, kills = random.randrange(RANKS), kills + 1
            named += self.assert_named(self.end(lambda _, ranks: os.kill(ranks[culprit], signal.SIGKILL)), culprit)

    def test_a_rank_that_is_killed_while_it_starts(self):
        def kill(_, ranks):
            os.kill(ranks[1], signal.SIGKILL)

        self.end(kill, delay=random.random() / 2)

    def test_a_rank_that_hangs_is_named_when_patience_is_over(self):
        for _ in range(20):
            output = self.end(lambda _, ranks: os.kill(ranks[2], signal.SIGSTOP), ("patience", "1"))
            self.assertIn("timed out", output)
            if self.assert_named(output, 2) == 2:
                return
        self.fail(output)

    def test_sigterm_to_one_rank_or_to_who_passes_it_on(self):
        told = self.reports(self.end(lambda _, ranks: os.kill(ranks[1], signal.SIGTERM)))
        self.assertEqual(set(told), {1} if self.launcher.kind == launch.MPICH else {0, 1, 2})
        told = self.reports(self.end(lambda launcher, _: os.kill(launch.termination_target(launcher), signal.SIGTERM)))
        self.assertEqual(set(told), {0, 1, 2})


if __name__ == "__main__":
    unittest.main()
