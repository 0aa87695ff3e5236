"""Tests bench_train --device cuda on the emulator."""

import os
import subprocess
import unittest

import pytest

from tests.fixture import BUILD

SMALL = ("--device", "cuda", "--model", "logistic", "--batch", "2", "--workers", "3")


def run(*command, **variables):
    return subprocess.run(command, env=os.environ | variables, input="", text=True, capture_output=True, timeout=120)


@pytest.mark.cuda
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

    def test_errors_are_one_line(self):
        for expected_message, done in (
            ("there is no CUDA device", self.bench(*SMALL, SKEWBENCH_CUDA_DEVICES="0")),
            ("the CUDA device is emulated", self.bench(*SMALL, "--turns")),
            ("--layers requires --device host", self.bench(*SMALL, "--layers")),
            ("--precision requires --device cuda", self.bench("--precision", "tf32")),
        ):
            self.assertEqual((done.returncode, done.stdout), (1, ""))
            self.assertRegex(done.stderr, f"^bench_train: {expected_message}.*\n$")
