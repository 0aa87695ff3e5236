"""Tests gpu_run.py: its error without a GPU, and its logs with a mocked one."""

import shutil
import sys
from unittest import mock

from analysis.fixture import FolderTest, capture, write_file
from jobs.gpu import gpu_run


class GpuRunTest(FolderTest):
    def test_a_missing_gpu_gives_a_one_line_error(self):
        reason = gpu_run.why_no_gpu()
        if not reason:
            self.skipTest("a GPU is present")
        for what in ("check", "test", "bench"):
            done = capture([sys.executable, "-m", gpu_run.__name__, what, "--results", self.folder / "none"])
            self.assertEqual(done, (1, f"gpu_run: {reason}\n"))
        self.assertFalse((self.folder / "none").exists())

    def test_a_missing_driver_is_named(self):
        if shutil.which("nvcc"):
            self.assertEqual(gpu_run.why_no_gpu("libno_such_driver.so.1"), "no GPU found: no NVIDIA driver is installed")
        else:
            self.assertIn("no nvcc", gpu_run.why_no_gpu("libno_such_driver.so.1"))

    def script(self, name, body):
        return write_file(self.folder / name, "#!/bin/sh\n" + body, executable=True)

    def run_main(self, what, *more):
        with mock.patch.object(gpu_run, "why_no_gpu", return_value=""):
            code = gpu_run.main([what, "--build", str(self.folder / "build"), "--results", str(self.folder / "results"), *more])
        files = sorted((self.folder / "results").glob("*.txt"))
        return code, files[-1].read_text()

    def test_bench_logs_its_output(self):
        self.script("build/bin/bench_kernels", "echo row of $2, $6 $7; exit 3\n")
        code, text = self.run_main("bench", "--batches", "32")
        self.assertEqual(code, 3)
        self.assertIn("row of device, --batches 32", text)
        self.assertRegex(text, r"(?m)^# revision: [0-9a-f]{40}$|^# revision: ")
        self.assertIn("exit code 3", text)

    def test_a_sanitizer_finding_fails_the_run(self):
        self.script("build/gpu/tests/kernels/a/a_cuda_test", "exit 0\n")
        self.script("build/gpu/tests/kernels/gone/gone_cuda_test", "exit 0\n")  # stale: its source was removed
        tool = self.script("compute-sanitizer", "echo sanitizer $2; [ $2 != racecheck ]\n")
        which = shutil.which
        with mock.patch.object(gpu_run, "run_and_log", return_value=0), \
             mock.patch.object(gpu_run.run_tests, "sources", return_value=["kernels/a/a_cuda_test", "kernels/a/a_test"]), \
             mock.patch.object(gpu_run.shutil, "which", side_effect=lambda name: str(tool) if name == "compute-sanitizer" else which(name)):
            code, text = self.run_main("test")
        self.assertEqual(code, 1)
        self.assertIn("FAILED: 5 runs, 1 of them failed", text)
        self.assertNotIn("gone_cuda_test", text)
        self.assertRegex(text, r"(?m)^ok    initcheck +a_cuda_test .*  sanitizer initcheck$")
        self.assertRegex(text, r"(?m)^FAIL  racecheck +a_cuda_test .*exit code 1 .*\nsanitizer racecheck$")
