"""Tests sweeps and the campaign with "bin/train" under a real Slurm on this host."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from skewbench.analysis.runs import stored
from skewbench.jobs.dev import slurm_on_host
from skewbench.jobs.run import launch
from skewbench.jobs.tests.run.campaign_fixture import InARepository
from skewbench.jobs.tests.run.sweep_test import FakeDriver, stem
from skewbench.jobs.tests.train.train_run_test import BITS, TRAIN, contents
from skewbench.paths import ROOT

needs_slurm = unittest.skipIf(why := slurm_on_host.missing(), why)
JOBS = ROOT / "jobs"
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
# Slurm checks time limits every 30 s. With 10 s of warning instead of 120, the signal arrives 20 to 50 s after the start.
CLUSTER = """\
nodes = 2
ranks-per-node = 1
threads-per-rank = 2
binding = "none"
time = "00:01:00"
sbatch = ["--signal=B:USR1@10"]
"""


@needs_slurm
class SlurmCluster(unittest.TestCase):
    """Each case runs on two of four nodes. One job is killed, a node is drained, and one job hits its time limit."""

    def setUp(self):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.cluster = stack.enter_context(slurm_on_host.Cluster(self.folder))
        for name, text in (("sweep.toml", SWEEP), ("cluster.toml", CLUSTER)):
            (self.folder / name).write_text(text)

    def do(self, program, *arguments, results="slurm"):
        """Runs a program in jobs/ and returns its output."""
        done = subprocess.run(
            [
                sys.executable,
                JOBS / program,
                *arguments,
                "--build",
                TRAIN.parent.parent,
                "--results",
                self.folder / results,
            ],
            env=self.cluster.environment,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=100,
        )
        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def submit(self):
        return self.do("slurm.py", self.folder / "sweep.toml", self.folder / "cluster.toml")

    def queue(self):
        return self.cluster.ask("squeue", "--array", "--noheader", "--format=%F_%K").split()

    def log(self, seed):
        return "".join(path.read_text() for path in self.folder.glob(f"slurm/small/seed{seed}-*.log"))

    def starts(self, seed):
        """Returns the nodes on which a case's job started, in chronological order."""
        return re.findall(r"# \S+ start pid \d+ on (\w+)", self.log(seed))

    def ranks(self, seed):
        """Returns /proc/PID for each rank of a case. The case number is its task index in the first array."""
        wanted, found = {f"SLURM_CONF={self.folder}/slurm.conf".encode(), f"SLURM_ARRAY_TASK_ID={seed}".encode()}, []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):  # it ended meanwhile
                if (process / "comm").read_text() == "train\n" and wanted <= {
                    *(process / "environ").read_bytes().split(b"\0")
                }:
                    found.append(process)
        return found

    def signal(self, number, seed):
        for process in self.ranks(seed):
            os.kill(int(process.name), number)

    def hold(self, seed):
        """Suspends the ranks of a case if it is running, and returns whether it was."""
        if under_way := "epoch 40.00 " in self.log(seed):
            self.signal(signal.SIGSTOP, seed)
        return under_way

    def is_warned(self, seed):
        """Returns whether SIGUSR1 is pending for a suspended rank."""
        pending = [
            int(re.search(r"ShdPnd:\s*(\w+)", (process / "status").read_text())[1], 16) for process in self.ranks(seed)
        ]
        return any(signals >> (signal.SIGUSR1 - 1) & 1 for signals in pending)

    def bits(self, results):
        return {
            path.name: {name: contents(path)[0][name].tobytes() for name in BITS}
            for path in self.folder.glob(f"{results}/small/seed?-????????.h5")
        }

    def test_every_case_ends_once_with_the_bits_of_a_local_run(self):
        self.submit()
        self.cluster.wait(
            "cases 1 and 2 under way", lambda: all([self.hold(1), self.hold(2)])
        )  # until all faults are injected
        drained = self.starts(1)[0]
        self.cluster.ask("scontrol", "update", f"nodename={drained}", "state=drain", "reason=test")
        self.cluster.ask("scancel", "--signal=KILL", "--full", "1_2")
        self.cluster.wait("the end of the killed job", lambda: "1_2" not in self.queue())
        self.submit()
        self.assertEqual(
            len((self.folder / "slurm/small/slurm/2.txt").read_text().splitlines()),
            1,
            "what has a result, runs or waits was submitted again",
        )

        self.do("sweep.py", "run", self.folder / "sweep.toml", results="local")
        self.cluster.wait("the warning before the time limit", lambda: self.is_warned(1))
        self.signal(signal.SIGCONT, 1)
        self.cluster.wait("an empty queue", lambda: not self.queue(), seconds=100)

        self.assertEqual({seed: len(self.starts(seed)) for seed in range(1, 6)}, {1: 2, 2: 2, 3: 1, 4: 1, 5: 1})
        self.assertIn("\npreflight: 2 ranks on 2 hosts, ", self.log(1))
        self.assertIn("\nresuming after step ", self.log(1))
        self.assertIn("; 2 ranks of 2 threads", self.log(1))
        self.assertNotEqual(self.starts(1)[1], drained)
        self.assertEqual(len(self.bits("local")), 5)
        self.assertEqual(self.bits("slurm"), self.bits("local"))


@needs_slurm
class SharedJob(FakeDriver):
    def test_cases_of_one_job_end_fail_and_stop_independently(self):
        self.write('ranks = 1\n[[grid]]\nskew = ["iid", "fail", "hang"]\n')
        (file := self.root / "cluster.toml").write_text(
            'time = "10:00"\nranks-per-node = 3\nlauncher = "srun"\nsbatch = ["--exclusive"]\n'
        )
        with slurm_on_host.Cluster(self.root, nodes=1, cpus=3) as cluster:
            cluster.environment = self.environment | cluster.environment | {"PYTHONPATH": str(JOBS.parent)}
            submit = self.command("", file, program="slurm.py")

            def expect(counts):
                cluster.wait(counts, lambda: f"trial: 1 COMPLETE, {counts}" in cluster.ask(*self.command("status")))

            self.assertIn("3 cases, 3 side by side", cluster.ask(*submit))
            cluster.wait("the endless case", (self.bin / "hangs").exists)
            expect("1 RUNNING, 1 FAILED")
            cluster.ask(*submit)
            self.assertRegex((self.results / "trial/slurm/2.txt").read_text(), f"^.*{stem('fail')}.h5$")
            expect("1 RUNNING, 1 QUEUED")
            cluster.ask("scancel", "--batch", "--signal=USR1", "1")
            cluster.wait("the requeued job", lambda: self.starts().count("hang") == self.starts().count("fail") == 2)
            cluster.ask("scancel", "1")
            expect("1 INTERRUPTED, 1 FAILED")
        self.assertEqual(sorted(self.starts()), ["fail", "fail", "hang", "hang", "iid"])


@needs_slurm
class Campaign(InARepository):
    def test_the_queue_runs_side_by_side_once_and_with_the_digits_of_local_runs(self):
        # In a job, every rank records its CPUs and waits for the file "go".
        self.revise('[ -z "$SLURM_ARRAY_TASK_ID" ] || { taskset -p $$ >>masks; until [ -e go ]; do sleep 0.1; done; }')
        self.queue("seed = 1", "seed = 2")
        self.write("cluster.toml", 'time = "10:00"\nranks-per-node = 4\nsbatch = ["--exclusive"]\n')
        self.write("masks", "")
        self.commit()
        masks = self.root / "masks"
        with (
            tempfile.TemporaryDirectory() as folder,
            slurm_on_host.Cluster(folder, nodes=1, cpus=max(4, os.cpu_count())) as cluster,
        ):
            self.environment |= cluster.environment.items() - os.environ.items()
            # The driver is a script here, so slurm.py cannot tell that it should pass --oversubscribe.
            self.environment.update(
                OMPI_MCA_rmaps_base_oversubscribe="1", PRTE_MCA_rmaps_default_mapping_policy=":oversubscribe"
            )
            self.assertIn("2 cases, 2 side by side", self.campaign("--cluster=cluster.toml"))
            cluster.wait("two ranks of each case", lambda: masks.read_text().count("\n") == 4)
            self.campaign("--cluster=cluster.toml")
            self.campaign()  # a local campaign leaves these cases to Slurm
            self.assertEqual(self.lines(), [])
            self.write("go", "")
            cluster.wait("an empty queue", lambda: not cluster.ask("squeue", "--noheader"))
            self.campaign("--cluster=cluster.toml")
            self.assertEqual(cluster.ask("squeue", "--noheader", "--states=all", "--format=%T"), "COMPLETED\n")
        if launch.cores() > 1:
            one, other = {int(line.split()[-1], 16) for line in masks.read_text().splitlines()}
            self.assertFalse(one & other)
        collected = {line["case"]: line for line in self.lines()}
        self.assertEqual(len(self.lines()), 2)
        shutil.rmtree(self.root / "results")
        self.campaign()
        self.assertEqual([stored.same_digits(line, collected[line["case"]]) for line in self.lines()], [True, True])
