"""Tests bench_train --device cuda on the emulator, and the comparison with PyTorch on programs that answer with fixed times."""

import os
import subprocess
import sys
import unittest

from skewbench.analysis.tests.fixture import BUILD, ROOT, FolderTest, write_file
from skewbench.jobs.gpu import cuda_build

SMALL = ("--device", "cuda", "--model", "logistic", "--batch", "2", "--workers", "3")

FAKE_BENCH = """#!/bin/sh
case "$*" in --list) exec echo lenet;; *tf32*) time=0.001;; *) time=0.002;; esac
printf '# Some GPU\\n{"norm": "group", "parameters": 7}\\n'
while read -r steps; do echo $time; done
"""
FAKE_PYTHON = """#!/bin/sh
[ "$3" != -c ] || exec echo 2.0
read -r network; echo 7
while read -r steps variant; do
  case $variant in con*eager?fp32) echo 0.008;; cha*eager?tf32) echo 0.005;; cha*graph*) echo 0.001;; *) echo 0.1;; esac
done
"""


def run(*command, **variables):
    return subprocess.run(command, env=os.environ | variables, input="", text=True, capture_output=True, timeout=120)


@unittest.skipUnless(cuda_build.HAS_KERNELS, cuda_build.WHY_NONE)
class Emulated(unittest.TestCase):
    def bench(self, *options, **variables):
        return run(BUILD / "cuda_on_cpu/bin/bench_train", *options, SKEWBENCH_CUDA_CHECKS="0", **variables)

    def test_steps_follow_the_options_and_are_not_timed(self):
        for options, counts in (
            ("", "streams: 3; graph launches: [1-9]"),
            ("--precision tf32 --cuda-graph off --cuda-streams 2", "streams: 2; graph launches: 0"),
        ):
            done = self.bench(*SMALL, *options.split())
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertRegex(done.stdout, f"PASSED logistic/none 28x28x1: not timed\n# +{counts}")
            self.assertNotRegex(done.stdout, r"\bms\b|/s\b")

    def test_errors_are_one_sentence(self):
        for sentence, done in (
            ("there is no CUDA device", self.bench(*SMALL, SKEWBENCH_CUDA_DEVICES="0")),
            ("the CUDA device is emulated", self.bench(*SMALL, "--turns")),
            ("--layers requires --device host", self.bench(*SMALL, "--layers")),
            ("--precision requires --device cuda", self.bench("--precision", "tf32")),
        ):
            self.assertEqual((done.returncode, done.stdout), (1, ""))
            self.assertRegex(done.stderr, f"^bench_train: {sentence}.*\n$")


class BesidePyTorch(FolderTest):
    def test_each_ratio_is_to_the_better_layout_at_the_same_precision(self):
        write_file(self.folder / "bin" / "bench_train", FAKE_BENCH, executable=True)
        write_file(self.folder / "bin" / "python", FAKE_PYTHON, executable=True)
        done = run(
            sys.executable,
            "-S",
            ROOT / "jobs/measure/bench_pytorch.py",
            "--build",
            self.folder,
            "--device",
            "cuda",
            PIP="no",
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(
            [" ".join(line.split()) for line in done.stdout.splitlines() if not line.startswith("#")],
            ["lenet/group fp32 16000 4000 4.00 32000 0.50", "lenet/group tf32 32000 6400 5.00 32000 1.00"],
        )
