"""A small sweep of "bin/train" through a whole Slurm on this host, each case on two of four nodes. One job is killed, a node is drained,
and one job meets its time limit. At the end each case has its result once, with the bits of a local run."""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import slurm_on_host
from train_run_test import BITS, TRAIN, contents

JOBS = Path(__file__).resolve().parent
SWEEP = """\
name = "small"
reason = "a test"
[defaults]
dataset = "synthetic:8x8x1,4,84,40"
model = "mlp"
norm = "none"
workers = 5
batch = 3
lr = 0.1
eval-samples = 20
eval-every = 40
epochs = 400
[[grid]]
seed = [1, 2, 3, 4, 5]
"""
# Slurm looks every 30 s which jobs are near their end: with 10 s of warning instead of 120 a signal comes 20 to 50 s after the start.
CLUSTER = """\
nodes = 2
ranks-per-node = 1
threads-per-rank = 2
binding = "none"
time = "00:01:00"
sbatch = ["--signal=B:USR1@10"]
"""


class SlurmCluster(unittest.TestCase):
    def setUp(self):
        if why := slurm_on_host.missing():
            self.skipTest(why)
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.cluster = stack.enter_context(slurm_on_host.Cluster(self.folder))
        for name, text in (("sweep.toml", SWEEP), ("cluster.toml", CLUSTER)):
            (self.folder / name).write_text(text)

    def do(self, program, *arguments, results="slurm"):
        """What a program of jobs/ prints."""
        done = subprocess.run([sys.executable, JOBS / program, *arguments, "--build", TRAIN.parent.parent, "--results",
                               self.folder / results],
                              env=self.cluster.environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=100)
        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def submit(self):
        return self.do("slurm.py", self.folder / "sweep.toml", self.folder / "cluster.toml")

    def queue(self):
        return self.cluster.ask("squeue", "--array", "--noheader", "--format=%F_%K").split()

    def log(self, seed):
        return "".join(path.read_text() for path in self.folder.glob(f"slurm/small/seed{seed}-*.log"))

    def starts(self, seed):
        """The nodes where the job of a case began, in the order of its starts."""
        return re.findall(r"# \S+ start pid \d+ on (\w+)", self.log(seed))

    def ranks(self, seed):
        """/proc/PID of the ranks of a case, whose task in the first array has the same number."""
        wanted, found = {f"SLURM_CONF={self.folder}/slurm.conf".encode(), f"SLURM_ARRAY_TASK_ID={seed}".encode()}, []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):  # it ended meanwhile
                if (process / "comm").read_text() == "train\n" and wanted <= {*(process / "environ").read_bytes().split(b"\0")}:
                    found.append(process)
        return found

    def signal(self, number, seed):
        for process in self.ranks(seed):
            os.kill(int(process.name), number)

    def hold(self, seed):
        """Stops the ranks of a case that is under way. Whether it is."""
        if under_way := "epoch 40.00 " in self.log(seed):
            self.signal(signal.SIGSTOP, seed)
        return under_way

    def is_warned(self, seed):
        """Whether SIGUSR1 waits for a rank that is stopped."""
        pending = [int(re.search(r"ShdPnd:\s*(\w+)", (process / "status").read_text())[1], 16) for process in self.ranks(seed)]
        return any(signals >> (signal.SIGUSR1 - 1) & 1 for signals in pending)

    def bits(self, results):
        return {path.name: {name: contents(path)[0][name].tobytes() for name in BITS}
                for path in self.folder.glob(f"{results}/small/seed?-????????.h5")}

    def test_every_case_ends_once_with_the_bits_of_a_local_run(self):
        self.submit()
        self.cluster.wait("cases 1 and 2 under way", lambda: all([self.hold(1), self.hold(2)]))  # until all has happened to them
        drained = self.starts(1)[0]
        self.cluster.ask("scontrol", "update", f"nodename={drained}", "state=drain", "reason=test")
        self.cluster.ask("scancel", "--signal=KILL", "--full", "1_2")
        self.cluster.wait("the end of the killed job", lambda: "1_2" not in self.queue())
        self.submit()
        self.assertEqual(len((self.folder / "slurm/small/slurm/2.txt").read_text().splitlines()), 1,
                         "what has a result, runs or waits was submitted again")

        self.do("sweep.py", "run", self.folder / "sweep.toml", results="local")
        self.cluster.wait("the warning before the time limit", lambda: self.is_warned(1))
        self.signal(signal.SIGCONT, 1)
        self.cluster.wait("an empty queue", lambda: not self.queue(), seconds=100)

        self.assertEqual({seed: len(self.starts(seed)) for seed in range(1, 6)}, {1: 2, 2: 2, 3: 1, 4: 1, 5: 1})
        self.assertIn("\npreflight: 2 ranks on 2 hosts, ", self.log(1))
        self.assertIn("\ngoes on after step ", self.log(1))
        self.assertIn("; 2 ranks of 2 threads", self.log(1))
        self.assertNotEqual(self.starts(1)[1], drained)
        self.assertEqual(len(self.bits("local")), 5)
        self.assertEqual(self.bits("slurm"), self.bits("local"))


if __name__ == "__main__":
    unittest.main()
