"""A temporary git repository for tests of the campaign. Its Makefile produces a script that starts the driver under test."""

import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from skewbench.analysis.runs import stored
from skewbench.jobs.run import launch
from skewbench.paths import ROOT

TRAIN = Path(os.environ.get("SKEWBENCH_BUILD", ROOT / "build")).resolve() / "bin/train"
MAKEFILE = 'build/bin/train: bench/train.sh\n\tmkdir -p $(@D)\n\techo "MARCH=$(MARCH) NVCC=$(NVCC)" >build/flags\n\tinstall $< $@\n'
SWEEP = 'name = "{}"\nreason = "test"\n[defaults]\ndataset = "quadratics"\nworkers = 4\nmomentum = 0\nepochs = 20\n[[grid]]\n{}\n'


class InARepository(unittest.TestCase):
    """`root` is the current clone. Its campaigns have a pause lock of their own, and normal priority."""

    def setUp(self):
        self.folder = Path(tempfile.mkdtemp(prefix="campaign ")).resolve()
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)
        self.root = self.folder / "first"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")} | {
            "GIT_CONFIG_GLOBAL": os.devnull,
            "SKEWBENCH_PAUSE_LOCK": str(self.folder / "pause"),
            "SKEWBENCH_PAUSE_FOR": "",
        }
        if not shutil.which("git"):
            self.skipTest("git is not installed")
        for name in ("jobs", "analysis"):
            shutil.copytree(
                ROOT / name, self.root / name, ignore=shutil.ignore_patterns("*_test*", "sweeps", "claims", "tables")
            )
        shutil.copy(ROOT / ".gitignore", self.root)
        self.write("Makefile", MAKEFILE)
        self.git("init")
        self.first = self.revise()

    def write(self, name, text):
        """Writes a file of the clone."""
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def git(self, *words):
        """Returns the output of a git command in the clone."""
        return subprocess.run(
            ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *words],
            cwd=self.root,
            check=True,
            env=self.environment,
            capture_output=True,
            text=True,
        ).stdout.strip()

    def commit(self):
        """Commits everything and returns the revision."""
        self.git("add", "-A")
        self.git("commit", "--allow-empty", "-m", "test")
        return self.git("rev-parse", "HEAD")

    def revise(self, script=""):
        """Commits a driver that runs `script` first, with the real driver in $train. Returns the revision."""
        self.write("bench/train.sh", f'#!/bin/bash\ntrain="{TRAIN}"\n{script}\nexec "$train" "$@"\n')
        return self.commit()

    def clone(self, *options):
        """Commits, and continues in a fresh clone as another machine would."""
        self.commit()
        other = Path(tempfile.mkdtemp(dir=self.folder))
        self.git("clone", *options, self.root.as_uri(), other)
        self.root = other

    def queue(self, *grids, one_in=10**9, part=""):
        """Writes a queue with one item per [[grid]] string."""
        text = f"repeat-one-in = {one_in}\nlong-hours = 3\ncheckpoint-minutes = 0.005\n"
        for item, options in enumerate(grids, 1):
            self.write(f"jobs/{item}.toml", SWEEP.format(item, options))
            text += f'[[part]]\nitem = {item}\nsweep = "jobs/{item}.toml"\n{part}\n'
        self.write("jobs/campaign.toml", text)

    def start(self, *options, cores=2):
        """Builds the clone's driver and starts a campaign on at most the given number of cores."""
        subprocess.run(["install", "-D", "bench/train.sh", "build/bin/train"], cwd=self.root, check=True)
        process = subprocess.Popen(
            [sys.executable, "jobs/run/campaign.py", "--priority=normal", *options],
            cwd=self.root,
            text=True,
            env=self.environment | {"SLURM_JOB_CPUS_PER_NODE": str(cores)},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        self.addCleanup(process.stdout.close)
        self.addCleanup(launch.end, process)
        return process

    def finish(self, process, code=0):
        """Waits for a campaign, checks its exit code and returns its output with whitespace collapsed."""
        output = process.communicate(timeout=240)[0]
        self.assertEqual(process.returncode, code, output)
        self.assertNotIn("Traceback", output)
        return " ".join(output.split())

    def campaign(self, *options, code=0, cores=2):
        """Runs a campaign to completion."""
        return self.finish(self.start(*options, cores=cores), code)

    def lines(self, column=None):
        """Returns the lines of the clone's CSV, or one column."""
        return [line[column] if column else line for line in stored.read(self.root / "results/campaign/runs.csv")]

    def rewrite(self, **columns):
        """Sets columns in all lines."""
        lines, path = self.lines(), self.root / "results/campaign/runs.csv"
        path.unlink()
        for line in lines:
            stored.append(path, line | columns)
