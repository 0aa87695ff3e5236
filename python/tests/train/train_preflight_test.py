"""Tests --preflight: its report, its memory, and that it leaves the results unchanged."""

import os
import re
import subprocess

import h5py

from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch
from tests.train.helpers import (
    SMALL,
    TRAIN,
    RunTest,
    contents,
    words,
)


class Preflight(RunTest):
    def test_its_report_is_stored_and_results_are_unchanged(self):
        path = self.folder / "preflight.h5"
        seen = re.search(r"^preflight: (.*)$", self.run_train({**SMALL, "preflight": ""}, 2, path), re.MULTILINE)[1]
        self.assertRegex(
            seen,
            r"^2 ranks on 1 host, same program and data; ring: [\d.]+ KB a message, [\d.]+ \ws a round, [\d.]+ .B/s; "
            r"[\d.]+ .B free$",
        )
        with h5py.File(path, "r") as file:
            self.assertEqual(read_attributes(file["environment"])["preflight"], seen)
        arrays, _ = contents(path)
        want, _ = contents(self.result(2))
        self.assert_bit_identical(arrays, want)
        for name in ("wire_bytes", "edge_bytes"):
            self.assertEqual(arrays[name].tolist(), want[name].tolist())

    def test_it_needs_no_memory_for_each_edge(self):
        many = {"dataset": "synthetic:2x2x1,2,1000,8", "model": "logistic", "workers": "1000", "batch": "1"}
        options = words({**many, "topology": "complete", "epochs": "1steps"})

        def peak_bytes(name, *more):
            command = [TRAIN, *options, *more, "--out", self.folder / name]
            with subprocess.Popen(command, env=launch.environment()) as process:
                _, status, usage = os.wait4(process.pid, 0)
            self.assertEqual(status, 0)
            return 1024 * usage.ru_maxrss

        self.assertLess(peak_bytes("checked.h5", "--preflight") - peak_bytes("unchecked.h5"), 20 * 1000**2)
