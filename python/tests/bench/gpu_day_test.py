"""Tests gpu_day with stand-ins for the programs, and its command lines with the real programs."""

import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from skewbench.launch import launch, mpi_launcher
from skewbench.paths import ROOT
from tests.fixture import BUILD, FolderTest, capture, processes, wait_for, write_file

TEST = "../gpu/tests/kernels/conv2d/conv2d_cuda_test"
HANG = 'echo last words; setsid sleep 100 & echo $! >"$GPU_DAY_BUILD/child"; wait'


class GpuDayTest(FolderTest):
    prefix = "a day "

    def setUp(self):
        super().setUp()
        for name in (
            "train",
            "bench_train",
            "bench_kernels",
            "mpirun",
            "ncu",
            "compute-sanitizer",
            "nvidia-smi",
            "python",
        ):
            self.program(name, "")
        self.program(TEST, "")
        write_file(self.folder / "gpu/tests.txt", "kernels/conv2d/conv2d_cuda_test\ncomm/a_cuda_mpi_test 2\n")
        self.out = self.folder / "out"
        self.command = [ROOT / "jobs/gpu/gpu_day", "--out", self.out, "--python", "python"]
        self.environment = {
            "PATH": f"{self.folder}/bin:{os.environ['PATH']}",
            "GPU_DAY_BUILD": self.folder,
            "GPU_DAY_MPIRUN": "mpirun",
        }

    def program(self, name, body):
        write_file(self.folder / "bin" / name, f"#!/bin/sh\n{body}\n", executable=True)

    def day(self, code, *options):
        done = capture([*self.command, *options], env=self.environment)
        self.assertEqual(done[0], code, done[1])
        return done[1]

    def child(self):
        return int(wait_for(lambda: (self.folder / "child").read_text()))

    def test_a_skip_for_lack_of_a_device_fails_and_a_rerun_replaces_only_its_row(self):
        self.program(TEST, "echo there is no CUDA device")
        self.program("compute-sanitizer", '[ "$2" != racecheck ]')
        self.program("ncu", "echo ERR_NVGPUCTRPERM; exit 1")
        first = self.day(1).splitlines()[-8:]
        self.assertEqual(
            [row.split()[1] for row in first],
            ["PASSED", "PASSED", "FAILED", "PASSED", "PASSED", "PASSED", "FAILED", "SKIPPED"],
        )
        self.program(TEST, "echo fixed")
        second = self.day(0, "--phases", "tests").splitlines()[-8:]
        self.assertRegex(second[2], "tests +PASSED .* 2 passed")
        self.assertEqual(first[3:], second[3:])
        self.assertIn("\n".join(second), (self.out / "README.md").read_text())
        self.assertRegex((self.out / "tests.txt").read_text(), "(?s)no CUDA device.*fixed")
        self.assertEqual(len(list(self.out.rglob("*"))), 9)

    def test_a_hung_command_is_killed_with_its_children_and_the_next_phase_runs(self):
        self.program("mpirun", HANG)
        text = self.day(1, "--seconds", "8", "--only", "mpirun.*a_cuda|bench_kernels|bench_train.*lenet$")
        self.assertRegex(text, r"\ntests +TIMEOUT .*\nkernels +PASSED")
        self.assertIn("last words", (self.out / "tests.txt").read_text())
        self.assertNotIn(self.child(), processes())

    def test_only_unfinished_commands_get_the_time_that_is_left_over(self):
        self.program("mpirun", f'[ ! -e "$GPU_DAY_BUILD/child" ] || exit 0; {HANG}')
        self.program("train", "echo trained")
        self.assertRegex(
            self.day(0, "--seconds", "24", "--phases", "train,tests"), r"\ntrain +PASSED .* 6 passed \(second try\)\n"
        )
        self.assertEqual((self.out / "train.txt").read_text().count("trained"), 2)

    def test_a_crash_shows_its_last_lines_and_is_not_repeated(self):
        self.program(TEST, "echo last words; kill -KILL $$")
        self.assertRegex(self.day(1, "--phases", "tests"), r"(?s)last words.*\ntests +FAILED .* 1 failed, 1 passed\n")

    def test_a_signal_keeps_the_log_and_leaves_no_process(self):
        self.program(TEST, HANG)
        with subprocess.Popen(
            [*self.command, "--phases=tests"], env=self.environment, stdout=subprocess.PIPE, text=True
        ) as process:
            child = self.child()
            self.assertIn("another gpu_day", self.day(2))
            process.send_signal(signal.SIGTERM)
            self.assertRegex(process.communicate()[0], "tests +STOPPED")
        self.assertIn("last words", (self.out / "tests.txt").read_text())
        self.assertNotIn(child, processes())

    def test_no_device_is_a_failure_only_on_a_machine_with_a_gpu(self):
        self.program("bench_kernels", "echo there is no CUDA device >&2; exit 1")
        self.assertIn("FAILED", self.day(1))
        self.program("nvidia-smi", "exit 9")
        self.day(int(any(Path("/dev").glob("nvidia[0-9]*"))))

    def test_a_broken_cudnn_does_not_stop_the_other_phases(self):
        self.program("bench_kernels", "echo Unable to load libcudnn_graph.so.9 >&2; exit 134")
        self.assertRegex(self.day(1, "--phases", "tests,kernels"), r"\ntests +PASSED .*\nkernels +FAILED")

    def test_mistakes_give_one_line_and_overwrite_nothing(self):
        write_file(self.out / "README.md", "mine")
        for options, word in (
            (["--minutes", "x"], "'x'"),
            (["--phases", "tets"], "tets"),
            (["--only", "zz"], "zz"),
            ([], "README"),
        ):
            self.assertRegex(self.day(2, *options), rf"\Agpu_day: .*{word}.*\n\Z")
        self.assertEqual((self.out / "README.md").read_text(), "mine")


@pytest.mark.cuda
class CommandsTest(FolderTest):
    def setUp(self):
        super().setUp()
        listing = ["bench", "gpu", "--list", "--phases", "train,kernels,steps,pytorch,ncu"]
        self.commands = capture([sys.executable, "-m", "skewbench", *listing])[1]

    def test_the_programs_object_only_to_the_missing_device(self):
        commands = set(re.findall(r'^"\$python".*|"\$build"/bin/.*', self.commands, re.M))
        self.assertGreater(len(commands), 10)
        environment = {
            **launch.environment(),
            "CUDA_VISIBLE_DEVICES": "",
            "OMPI_MCA_ess_singleton_isolated": "1",
            "build": BUILD,
            "python": sys.executable,
            "result": self.folder / "result",
        }
        for command in commands:
            self.assertIn("no CUDA device", capture(["sh", "-c", command], env=environment, cwd=ROOT)[1], command)

    def test_the_communication_phase_skips_nccl_on_one_gpu_and_flags_the_other_rows(self):
        build = BUILD / "cuda_on_cpu"
        launcher = mpi_launcher.find_launcher(build / "bin/comm_bench")
        environment = launch.environment() | {
            "GPU_DAY_BUILD": build,
            "GPU_DAY_MPIRUN": shlex.join(launcher.shared_prefix()),
            "SKEWBENCH_CUDA_CHECKS": "0",
            "SKEWBENCH_CUDA_SHARED_DEVICE": "1",
        }
        options = ["--phases=comm", "--only=staged|nccl", "--out", self.folder / "out"]
        _, text = capture([ROOT / "jobs/gpu/gpu_day", *options], env=environment)
        self.assertRegex(text, r"\ncomm +PASSED .* 1 passed, 1 skipped")
        self.assertEqual((self.folder / "out/comm.txt").read_text().count('"ranks share a GPU"'), 6)

    def test_the_profiled_kernels_exist(self):
        names, driver = re.findall(r"regex:(\w+?)(?:_kernel)? ", self.commands), (BUILD / "bin/train").read_bytes()
        self.assertEqual(len(names), 15)
        self.assertEqual([name for name in names if not re.search(rf"{name}\w*_kernel".encode(), driver)], [])


@pytest.mark.cuda
def test_the_list_of_tests_begins_with_kernels_and_gives_mpi_tests_their_ranks():
    lines = (BUILD / "gpu/tests.txt").read_text().splitlines()
    assert lines[0].startswith("kernels/")
    assert {len(line.split()) for line in lines if "_mpi_test" in line} == {2}
    assert not [line for line in lines if "emulator" in line]
