"""Tests the kernel benchmark's command line: selecting rows by name, output files, errors and instruction counts."""

import json
import os
import subprocess
from pathlib import Path
from unittest import mock

import h5py
import pytest

from tests.fixture import BUILD, ROOT, FolderTest

ROW = "relu/forward/lenet.relu1/n:8/host/own/hot"


def run(program, *arguments):
    return subprocess.run([str(BUILD / program), *arguments], cwd=ROOT, text=True, capture_output=True, timeout=120)


class BenchKernelsTest(FolderTest):
    def refused(self, *arguments, program="bin/bench_kernels"):
        done = run(program, *arguments)
        self.assertNotEqual(done.returncode, 0)
        self.assertEqual(done.stdout, "")
        self.assertEqual(len(done.stderr.splitlines()), 1, done.stderr)
        return done.stderr

    def test_variables_of_google_benchmark_are_ignored(self):
        foreign = self.folder / "foreign.json"
        variables = {"FILTER": "BM_other", "LIST_TESTS": "true", "REPETITIONS": "3", "OUT": str(foreign), "FORMAT": "?"}
        with mock.patch.dict(os.environ, {f"BENCHMARK_{name}": value for name, value in variables.items()}):
            done = run("bin/bench_kernels", "--only", f"^{ROW}$", "--min-time", "0.001", "--out", self.folder / "rows")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(len((self.folder / "rows.csv").read_text().splitlines()), 2)
        self.assertFalse(foreign.exists())

    def test_a_row_can_be_selected_by_name(self):
        self.assertIn(ROW, run("bin/bench_kernels", "--list").stdout.splitlines())
        out = self.folder / "deeper" / "rows"
        done = run("bin/bench_kernels", "--only", f"^{ROW}$", "--min-time", "0.001", "--out", str(out))
        self.assertEqual(done.returncode, 0, done.stderr)
        heading, _, row = done.stdout.splitlines()[-3:]
        verdict = row.split()[0]
        self.assertIn(verdict, ("PASSED", "NOISY"), done.stdout)
        self.assertEqual(heading.split()[1] + "/" + row.split()[1], ROW)
        self.assertLessEqual(max(map(len, done.stdout.splitlines())), 80, done.stdout)
        header, row = map(json.loads, Path(f"{out}.jsonl").read_text().splitlines())
        self.assertEqual((header["schema"], row["case"], row["verdict"]), (1, ROW, verdict))
        self.assertLessEqual(row["t_min_s"], row["t_p50_s"])
        self.assertEqual(row["least_bytes_read"], 4 * 8 * 6272)
        with h5py.File(f"{out}.h5") as file:
            self.assertEqual(file["rows/case"][0].decode(), ROW)
            self.assertEqual(file["rows/t_p50_s"][0], row["t_p50_s"])

    def test_without_pytorch_group_norm_has_no_ratio(self):
        options = ("--models=lenet", "--batches=1", "--only", "group_norm/backward/lenet.norm3/.*host.*hot")
        with mock.patch.dict(os.environ, {"SKEWBENCH_PYTHON": str(self.folder / "none")}):
            done = run("bin/bench_kernels", *options, "--min-time=0.001", "--out", self.folder / "rows")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("# no PyTorch: cannot start the Python interpreter", done.stdout)
        self.assertRegex(done.stdout, "SKIPPED host/pytorch/hot +no PyTorch; run `make python`")
        own = json.loads((self.folder / "rows.jsonl").read_text().splitlines()[-1])
        self.assertEqual((own["back_end"], own["ratio"], own["ratio_to"]), ("own", 0, ""))

    def test_the_options_of_google_benchmark(self):
        def listed(pattern):
            options = ("--models=lenet", "--batches=8", "--benchmark_min_time=0.1s", "--benchmark_list_tests=true")
            return set(run("bin/bench_kernels", *options, f"--benchmark_filter={pattern}").stdout.splitlines())

        self.assertEqual(listed(f"^{ROW}$"), {ROW})
        self.assertEqual(listed("-relu|cold"), listed("all") - listed("relu|cold"))
        self.assertTrue(listed("-relu|cold"))
        self.assertIn("--benchmark_repetitions does not apply", self.refused("--benchmark_repetitions=3"))

    def test_refusals(self):
        self.assertIn("no row matches", self.refused("--only", "no such row"))
        self.assertIn("there is no folder", self.refused("--shapes", str(self.folder / "none")))
        self.assertIn("65536", run("bin/bench_kernels", "--batches", "1000000000").stderr)
        self.assertIn("cannot be written", self.refused("--only", ROW, "--out", "/proc/none/rows"))

    def test_everything_in_a_shape_file_is_measured_or_rejected(self):
        options = ("--shapes", str(self.folder), "--batches", "8", "--list")
        for line, message in {
            "fold x count3": "a.x: unknown operation fold",
            "conv2d x h4w4c2k2r3s3stride1pad1groups2": "groups2 is not supported",
            "int8 x count3messages0": "messages must be at least 1",
            "sgd x count3momentum1": "momentum1 is not supported",
            "batch_norm x pixels4c2relu2": "relu must be at most 1, not 2",
            "pooling x max1global1h4w4c2": "global pooling only averages",
        }.items():
            (self.folder / "a.txt").write_text(line)
            self.assertIn(message, self.refused(*options))
        (self.folder / "a.txt").write_text("sgd x count3")
        self.assertIn("a.x/n:1/", run("bin/bench_kernels", *options).stdout)

    @pytest.mark.cuda
    def test_translated_kernels_give_counts_but_no_timings(self):
        done = run(
            "cuda_on_cpu/bin/bench_kernels",
            "--place",
            "device",
            "--batches",
            "1",
            "--only",
            "relu/backward/lenet",
            "--out",
            str(self.folder / "counts"),
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        rows = [line for line in done.stdout.splitlines() if line.startswith("PASSED")]
        self.assertTrue(rows and all(row.endswith("not a GPU timing") for row in rows), done.stdout)
        _, *cases = map(json.loads, (self.folder / "counts.jsonl").read_text().splitlines())
        self.assertGreaterEqual(len(cases), 2)
        for case in cases:
            self.assertNotIn("t_p50_s", case)
            self.assertGreater(case["instructions"], 0)
            self.assertEqual(case["bytes_written"], case["least_bytes_written"])
        self.assertIn("there is no GPU here", self.refused("--needs-gpu", program="cuda_on_cpu/bin/bench_kernels"))

    @pytest.mark.cuda
    def test_large_rows_are_skipped_for_translated_kernels(self):
        done = run(
            "cuda_on_cpu/bin/bench_kernels",
            "--place",
            "device",
            "--batches",
            "8",
            "--only",
            "relu/forward/lenet",
            "--limit",
            "10",
        )
        self.assertEqual(done.returncode, 0)
        self.assertIn("too many for an emulated kernel", done.stdout)
        self.assertNotIn("PASSED", done.stdout)
