"""Runs in which one rank or the launcher is killed, hangs or is terminated.

Every other rank must report what it is waiting for, the exit code must be non-zero, and no process may remain.
"""

import os
import random
import re
import signal
import subprocess
import time
from pathlib import Path

from skewbench.launch import launch, mpi_launcher, signals
from skewbench.results.results_file import read_run
from tests.fixture import wait_for
from tests.train.helpers import COMMAND, ENDLESS, SMALL, RunTest, is_evaluation, rank_of, words

RANKS = 3
WORKERS_OF = ({0, 1, 2}, {3, 4}, {5, 6})  # by rank; on a ring, every rank is a neighbour of both others
EDGE = re.compile(
    r"worker (\d) (?:waits|may wait) for worker (\d) (?:\(edge \2 -> \1|to take its message \(edge \1 -> \2), "
    r"\d+ bytes missing\)"
)


class Termination(RunTest):
    def end(self, how, *more, delay=None):
        """Starts a run, calls how(launcher pid, {rank: pid}) to end it, and returns its output.

        The call comes `delay` seconds after the ranks start or, by default, during training.
        """
        out = self.folder / f"{time.monotonic_ns()}.h5"
        process = self.start({**ENDLESS, **dict(more)}, RANKS, out)
        while delay is None and not is_evaluation(process.stdout.readline()):
            self.assertIsNone(process.poll())
        ranks = {}
        while not set(range(RANKS)) <= set(ranks):
            self.assertIsNone(process.poll())
            ranks = {rank_of(member): member for member in signals.session_members(process.pid)}
        time.sleep(random.random() / 5 if delay is None else delay)
        how(process.pid, ranks)
        try:
            output, _ = process.communicate(timeout=60)
        except subprocess.TimeoutExpired:
            self.assertEqual(signals.session_members(process.pid), [process.pid], "ranks are still running")
            process.kill()  # Open MPI 4.1's mpirun deadlocks after 1 in 60 kills during start-up, with all ranks gone
            output, _ = process.communicate()
        finally:
            deadline = time.monotonic() + 10
            while (left := signals.session_members(process.pid)) and time.monotonic() < deadline:
                time.sleep(0.05)
            signals.end(process)
        self.assertEqual(left, [], output)
        if self.launcher.kind != mpi_launcher.MPICH:  # its mpirun exits with 0 in about 1 of 15 runs with a killed rank
            self.assertNotEqual(process.returncode, 0, output)
        if delay is None:
            self.assertEqual(read_run(out.with_suffix(".running.txt")).evaluations, 1, "its rows stay readable")
        return output

    def reports(self, output):
        return {
            int(rank): text for rank, text in re.findall(r"^train: rank (\d), step \d+: (.*)$", output, re.MULTILINE)
        }

    def assert_named(self, output, culprit):
        """Checks that all others wait for the culprit, directly or not. Returns how many wait for messages."""
        if self.launcher.kind == mpi_launcher.MPICH:  # MPICH kills the other ranks before they can report
            return RANKS - 1
        reports, waits = self.reports(output), {}
        self.assertEqual(set(reports) | {culprit}, set(range(RANKS)), output)
        for rank in set(range(RANKS)) - {culprit}:
            edges = EDGE.findall(reports[rank])
            self.assertLessEqual({int(own) for own, _ in edges}, WORKERS_OF[rank], output)
            waits[rank] = {other for other in range(RANKS) for _, worker in edges if int(worker) in WORKERS_OF[other]}
            has_resumed = culprit in reports and "is computing" in reports[rank]  # the launcher wakes a stopped rank
            if not edges and not has_resumed:  # it waits for a poll for signals or divergence
                self.assertRegex(reports[rank], "^waits in MPI_(All|Wait)", output)
        blocked = {culprit}
        for _ in waits:
            blocked |= {rank for rank, others in waits.items() if not others or others & blocked}
        self.assertEqual(blocked, set(range(RANKS)), output)
        return sum(map(bool, waits.values()))

    def test_a_killed_rank_is_named_by_all_others_and_no_process_remains(self):
        named = kills = 0
        while kills < 3 or named == 0:  # they may all wait for a poll
            self.assertLess(kills, 20, "no rank ever waited for a message")
            culprit, kills = random.randrange(RANKS), kills + 1
            output = self.end(lambda _, ranks, victim=culprit: os.kill(ranks[victim], signal.SIGKILL))
            named += self.assert_named(output, culprit)

    def test_a_rank_that_is_killed_while_it_starts(self):
        def kill(_, ranks):
            os.kill(ranks[1], signal.SIGKILL)

        self.end(kill, delay=random.random() / 2)

    def test_a_rank_that_hangs_is_named_after_the_timeout(self):
        for _ in range(20):
            output = self.end(lambda _, ranks: os.kill(ranks[2], signal.SIGSTOP), ("timeout", "1"))
            self.assertIn("timed out", output)
            if self.assert_named(output, 2) == 2:
                return
        self.fail(output)

    def test_sigterm_or_sigint_to_one_rank_saves_a_checkpoint(self):
        for number in (signal.SIGTERM, signal.SIGINT):
            output = self.end(lambda _, ranks, number=number: os.kill(ranks[1], number))
            self.assertIn("stopped on request", output)

    def test_sigterm_ends_a_hung_run_that_has_no_timeout(self):
        def hang_and_terminate(launcher, ranks):
            signals.send_signal(signal.SIGSTOP, [ranks[1], ranks[2]])
            signals.send_signal(signal.SIGTERM, signals.local_ranks(launcher))

        self.assertRegex(self.reports(self.end(hang_and_terminate, ("timeout", "0")))[0], "wait.*: timed out")


class Killed(RunTest):
    LONG = {**SMALL, "eval-every": "0.25", "epochs": "500", "eval-samples": "8"}  # 2001 evaluations, one a step

    def test_no_shared_memory_is_left_when_the_launcher_is_killed(self):
        unset = {name: value for name, value in os.environ.items() if name not in launch.PLACES}
        with subprocess.Popen(
            [
                *COMMAND,
                "--ranks",
                "2",
                *words(self.LONG),
                "--out",
                self.folder / "left.h5",
            ],
            env=unset,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        ) as process:
            while not is_evaluation(process.stdout.readline()):
                self.assertIsNone(process.poll())
            launcher = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().strip()
            place = re.search(rf"{launch.PLACES[0]}=([^\0]+)", Path(f"/proc/{launcher}/environ").read_text())[1]
            if self.launcher.kind == mpi_launcher.OPENMPI:
                self.assertEqual(len(list(Path(place).glob("*_segment.*"))), 2)
            os.kill(int(launcher), signal.SIGKILL)
        self.assertEqual(process.returncode, 128 + signal.SIGKILL)
        wait_for(lambda: not Path(place).exists())
