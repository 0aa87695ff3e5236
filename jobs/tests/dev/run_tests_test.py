"""Tests the test runner on fake test programs (shell scripts). Every kind of problem must count as a failure."""

import os
import re
import signal
import subprocess
import sys
import threading
import time
import unittest
from pathlib import Path

from skewbench.analysis.tests.fixture import FolderTest, capture, wait_for, write_file
from skewbench.jobs.dev import run_tests
from skewbench.paths import ROOT

JOBS = ROOT / "jobs"

RUN = "[ RUN      ] {0}"
OK, FAIL, SKIP = "[       OK ] {0} (1 ms)", "[  FAILED  ] {0} (1 ms)", "[  SKIPPED ] {0} (0 ms)"


def ran(number):
    return f"[==========] {number} tests from 1 test suite ran. (3 ms total)"


def alive(pid):
    """Returns whether the process in a pid file is running. A zombie counts as dead."""
    try:
        return Path(f"/proc/{pid.read_text().strip()}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError:
        return False


class CountTest(unittest.TestCase):
    def count(self, *lines, exit_code=0):
        report = run_tests.count("\n".join(lines), exit_code)
        return report.passed, report.failed, len(report.skips), report.problem

    def test_outcomes(self):
        self.assertEqual(self.count(OK.format("A.a"), OK.format("A.b"), ran(2)), (2, 0, 0, ""))
        self.assertEqual(
            self.count(OK.format("A.a"), FAIL.format("A.b"), ran(2), "[  FAILED  ] A.b", exit_code=1), (1, 1, 0, "")
        )
        failed = "[  FAILED  ] P/A.b/3, where GetParam() = (4, 0x1 (odd)) (12 ms)"
        self.assertEqual(self.count(failed, ran(1), exit_code=1), (0, 1, 0, ""))
        self.assertEqual(self.count("no newline before" + OK.format("A.a"), ran(1)), (1, 0, 0, ""))

    def test_a_crash_counts_as_one_more_failure(self):
        self.assertEqual(
            self.count(OK.format("A.a"), RUN.format("A.b"), exit_code=-signal.SIGSEGV), (1, 1, 0, "killed by SIGSEGV")
        )
        self.assertEqual(self.count(OK.format("A.a"), exit_code=1)[:2], (1, 1))
        self.assertEqual(self.count(OK.format("A.a"), exit_code=0)[:2], (1, 1), "an early exit(0) is a failure")
        self.assertEqual(self.count(OK.format("A.a"), ran(1), exit_code=3)[:2], (1, 1), "a rank that failed silently")

    def test_no_tests_and_lost_tests_count_as_failed(self):
        self.assertEqual(
            self.count("[==========] 0 tests from 0 test suites ran. (0 ms total)"), (0, 1, 0, "has no tests")
        )
        self.assertEqual(self.count(""), (0, 1, 0, "ended before its last test, exit code 0"))
        self.assertEqual(self.count(OK.format("A.a"), ran(2))[:2], (1, 1))

    def test_skips_carry_their_reason(self):
        report = run_tests.count(
            "\n".join(
                [
                    RUN.format("A.a"),
                    "a_test.cc:3: Skipped",
                    "no CUDA",
                    "device",
                    "",
                    SKIP.format("A.a"),
                    RUN.format("A.b"),
                    SKIP.format("A.b"),
                    ran(2),
                    "  YOU HAVE 1 DISABLED TEST",
                ]
            ),
            0,
        )
        self.assertEqual(
            report.skips,
            [("A.a", "no CUDA device"), ("A.b", "no reason given"), ("a disabled test", "disabled in its source")],
        )
        self.assertEqual((report.passed, report.failed), (0, 0))


class ProgramTest(FolderTest):
    def setUp(self):
        super().setUp()
        self.root = self.folder
        self.build = self.root / "build"
        mpirun = self.root / "mpirun"
        mpirun.write_text(
            "#!/bin/bash\n[ $1 = --version ] && { echo 'mpirun (Open MPI) 4.1.4'; exit; }\n"
            '[ $1 = -np ] || exit 1\nexport RANKS=$2; exec "${!#}"\n'
        )
        mpirun.chmod(0o755)

    def program(self, name, body, source="", tests="tests"):
        write_file(self.build / tests / name, "#!/bin/bash\n" + body, executable=True)
        write_file(self.root / f"{name}.cc", source)

    def passing(self, number=1):
        return "".join(f"echo '{OK.format(f'A.t{i}')}'\n" for i in range(number)) + f"echo '{ran(number)}'\n"

    def command(self, *more):
        return [sys.executable, str(JOBS / "run_tests.py"), "--build", str(self.build), "--root", str(self.root), *more]

    def run_all(self, *more):
        code, output = capture(self.command(*more), env={**os.environ, "MPIRUN": str(self.root / "mpirun")})
        return code, output, output.splitlines()[-1]

    def test_the_last_line_and_the_exit_code(self):
        self.program("kernels/a_test", "echo '| 3 tried'\necho 'nobody asked'\n" + self.passing(2))
        code, output, last = self.run_all()
        self.assertEqual((code, last), (0, "2 passed, 0 failed, 0 skipped"))
        self.assertIn("\n      | 3 tried\n", output)
        self.assertNotIn("nobody asked", output)
        self.program("kernels/b_test", f"echo 'why it failed'; echo '{FAIL.format('B.b')}'; echo '{ran(1)}'; exit 1\n")
        code, output, last = self.run_all()
        self.assertEqual((code, last), (1, "2 passed, 1 failed, 0 skipped"))
        self.assertIn("why it failed", output)
        self.assertIn("failed: kernels/b_test", output)
        self.assertEqual(self.run_all("--only", "a_test")[::2], (0, "2 passed, 0 failed, 0 skipped"))
        code, output, last = self.run_all("--only", "nothing")
        self.assertEqual((code, last), (1, "0 passed, 0 failed, 0 skipped"))
        self.assertIn("no program and no test has a name that matches 'nothing'", output)

    def test_single_tests_can_be_selected(self):
        self.program(
            "kernels/a_test",
            'echo "| $*"\n' + self.passing(),
            "TEST(Sum, IsExact) {\nTEST_P(Sum,\n       OfNothing) {\nTEST(Mean, IsExact) {\n",
        )
        self.program("kernels/b_test", self.passing(), "TEST(Other, Test) {\n")
        (self.root / "jobs").mkdir()
        (self.root / "jobs/c_test.py").write_text(
            "import unittest\nclass Sums(unittest.TestCase):\n    def test_a(self): pass\n"
            '    def test_b(self): self.fail("bin/train")\n'
        )
        code, output, last = self.run_all("--only", "Sum.*OfNothing|Mean")
        self.assertEqual((code, last), (0, "1 passed, 0 failed, 0 skipped"), output)
        self.assertIn("| --gtest_filter=*Sum.OfNothing*:*Mean.IsExact*\n", output)
        self.assertEqual(self.run_all("--only", "Sums.test_a")[2], "1 passed, 0 failed, 0 skipped")
        targets = self.run_all("--only", "Sum", "--targets")[1].split()
        self.assertEqual(targets, [f"{self.build}/{name}" for name in ("bin/train", "tests/kernels/a_test")])
        write_file(self.root / "jobs/d_test.py", "from fixture import TRAIN\n")
        self.assertEqual(self.run_all("--only", "d_test", "--targets")[1].split(), [f"{self.build}/bin/train"])

    def test_names_can_be_pasted_from_the_log(self):
        self.program(
            "kernels/a_test",
            'echo "| $*"\n' + self.passing(),
            'TEST_P(Sum, A) {\nTYPED_TEST(Mean, B) {\nadd_tests("Made", v);\n',
        )
        self.program("kernels/b_test", self.passing(), "TEST(Other, Test) {\n")
        write_file(
            self.root / "jobs/c_test.py",
            "import unittest\nclass C(unittest.TestCase):\n    def test_a(self): pass\n    def test_ab(self): pass\n",
        )
        for name, line in (
            ("All/Sum.A/d2", "[  FAILED  ] {}, where GetParam() = (1 (3 ms)"),
            ("Mean/0.B", "{}:"),
            ("Made.C/v1", "{}"),
        ):
            code, output, last = self.run_all("--only", line.format(name))
            self.assertEqual((code, last), (0, "1 passed, 0 failed, 0 skipped"), output)
            self.assertIn(f"| --gtest_filter={name}:", output)
        for name, passed in (
            ("jobs.c_test.C.test_a (text='(')", 1),
            ("setUpClass(jobs.c_test.C)", 2),
            ("failed: kernels/b_test|jobs.c_test.C.test_a", 2),
            ("All/Sum.Unknown/0", 0),
        ):
            self.assertEqual(self.run_all("--only", name)[2], f"{passed} passed, 0 failed, 0 skipped", name)

    def test_nothing_is_left_in_the_temporary_folder(self):
        self.program("kernels/a_test", "mktemp -d > left\nkill -9 $$\n")
        self.assertEqual(self.run_all()[2], "0 passed, 1 failed, 0 skipped")
        left = Path((self.root / "left").read_text().strip())
        wait_for(lambda: not left.exists())

    def test_skipping_every_test_is_a_failure(self):
        self.program(
            "kernels/a_test",
            f"echo 'a.cc:1: Skipped'; echo 'no GPU'; echo; echo '{SKIP.format('A.a')}'; echo '{ran(1)}'\n",
        )
        code, output, last = self.run_all()
        self.assertEqual((code, last), (1, "0 passed, 0 failed, 1 skipped"))
        self.assertIn("SKIPPED A.a: no GPU", output)

    def test_a_crash_a_hang_and_an_unbuilt_test_fail(self):
        self.program("kernels/crash_test", "kill -SEGV $$\n")
        self.program("kernels/empty_test", "exit 0\n")
        pid = self.root / "pid"
        self.program(
            "kernels/hang_test", f"trap '' TERM\n(trap '' TERM; echo $BASHPID > {pid}; sleep 100) &\nwait; sleep 100\n"
        )
        (self.root / "comm").mkdir()
        (self.root / "comm/unbuilt_test.cc").write_text("")
        begin = time.monotonic()
        code, output, last = self.run_all("--timeout", "1")
        self.assertEqual((code, last), (1, "0 passed, 4 failed, 0 skipped"))
        for words in ("killed by SIGSEGV", "ended before its last test", "still running after 1 s", "is not built"):
            self.assertIn(words, output)
        self.assertFalse(alive(pid), "the test's children are killed too")
        self.assertLess(time.monotonic() - begin, 30)

    def test_an_mpi_test_runs_at_each_number_of_ranks(self):
        self.program(
            "comm/x_mpi_test",
            'echo "on $RANKS ranks"\n' + self.passing(),
            "int a;\n// ranks: 1 2 5\n// full ranks: 1 8\n",
        )
        code, output, last = self.run_all()
        self.assertEqual((code, last), (0, "3 passed, 0 failed, 0 skipped"), output)
        self.assertEqual(re.findall(r"on (\d) rank", output), ["5", "2", "1"])
        self.assertEqual(re.findall(r"on (\d) rank", self.run_all("--full")[1]), ["8", "1"])
        self.program("comm/x_mpi_test", self.passing(), "int a;\n")
        self.assertRegex(self.run_all()[1], 'has no line "// ranks')

    def test_a_cuda_test_runs_once_for_each_order(self):
        say = 'echo "order $SKEWBENCH_CUDA_ORDER ranks $RANKS"\n' + self.passing()
        self.program("kernels/a_cuda_test", say, tests="cuda_on_cpu/tests")
        self.program("comm/b_cuda_mpi_test", say, "// ranks: 1 2\n", tests="cuda_on_cpu/tests")
        code, output, last = self.run_all("--cuda", "on_cpu")
        self.assertEqual((code, last), (0, "5 passed, 0 failed, 0 skipped"), output)
        for name in (
            "kernels/a_cuda_test, reversed",
            "kernels/a_cuda_test, random:1",
            "comm/b_cuda_mpi_test on 2 ranks, forward",
        ):
            self.assertIn(name, output)
        self.assertEqual(self.run_all("--cuda", "on_cpu", "--full")[2], "9 passed, 0 failed, 0 skipped")
        self.program(
            "kernels/a_cuda_test",
            f"[ $SKEWBENCH_CUDA_ORDER != reversed ] || exit 1\n{self.passing()}",
            tests="cuda_on_cpu/tests",
        )
        self.assertEqual(self.run_all("--cuda", "on_cpu", "--only", "a_cuda")[2], "2 passed, 1 failed, 0 skipped")

    def test_a_cuda_test_gets_its_declared_environment(self):
        self.program(
            "kernels/a_cuda_test",
            f'[ "$CHECKS,$OTHER" = 0,x=y ] || exit 1\n{self.passing()}',
            "int a;\n// environment: CHECKS=0 OTHER=x=y\n// full environment: CHECKS=1\n",
            tests="cuda_on_cpu/tests",
        )
        self.assertEqual(self.run_all("--cuda", "on_cpu")[2], "3 passed, 0 failed, 0 skipped")
        self.assertEqual(self.run_all("--cuda", "on_cpu", "--full")[2], "0 passed, 3 failed, 0 skipped")

    def test_without_nvcc_cuda_tests_are_skipped_by_name(self):
        self.program("kernels/a_test", self.passing())
        (self.root / "kernels/a_cuda_test.cc").write_text("")
        (self.root / "kernels/cuda_on_cpu").mkdir()
        (self.root / "kernels/cuda_on_cpu/b_test.cc").write_text("")
        code, output, last = self.run_all("--cuda", "none")
        self.assertEqual((code, last), (0, "1 passed, 0 failed, 2 skipped"), output)
        self.assertIn("SKIPPED kernels/a_cuda_test: no nvcc", output)
        self.assertEqual(
            self.run_all("--cuda", "on_cpu")[2], "1 passed, 4 failed, 0 skipped", "with nvcc they must be built"
        )
        self.assertEqual(self.run_all("--cuda", "gpu")[::2], (1, "0 passed, 1 failed, 0 skipped"))

    def test_python_tests_are_counted_the_same_way(self):
        (self.root / "analysis").mkdir()
        (self.root / "analysis/__init__.py").write_text("")
        (self.root / "analysis/a_test.py").write_text("""
import unittest
class T(unittest.TestCase):
    def test_good(self): pass
    def test_bad(self):
        for i in range(3):
            with self.subTest(i=i): self.assertEqual(i, 1)
    def test_error(self): raise KeyError("gone")
    def test_skip(self): self.skipTest("no browser")
    @unittest.skip("not today")
    def test_decorated(self): pass
    @unittest.expectedFailure
    def test_expected(self): self.fail()
class Broken(unittest.TestCase):
    @classmethod
    def setUpClass(cls): raise OSError("no disk")
    def test_never(self): pass
class Absent(unittest.TestCase):
    @classmethod
    def setUpClass(cls): raise unittest.SkipTest("no printer")
    def test_never(self): pass
""")
        (self.root / "analysis/b_test.py").write_text("import no_such_module\n")
        (self.root / "analysis/c_test.py").write_text("")
        code, output, last = self.run_all()
        # a: bad, error, Broken; b: cannot be imported; c: no tests.
        self.assertEqual((code, last), (1, "2 passed, 5 failed, 3 skipped"), output)
        for words in (
            "no browser",
            "not today",
            "no printer",
            "no disk",
            "no_such_module",
            "has no tests",
            "KeyError: 'gone'",
        ):
            self.assertIn(words, output)

    def test_an_interruption_stops_running_tests(self):
        pid = self.root / "pid"
        self.program("kernels/hang_test", f"echo $$ > {pid}.part; mv {pid}.part {pid}; exec sleep 100\n")
        process = subprocess.Popen(self.command(), stdout=subprocess.PIPE, text=True)
        wait_for(pid.exists)
        process.send_signal(signal.SIGTERM)
        output, _ = process.communicate(timeout=20)
        self.assertEqual(process.returncode, 143, output)
        self.assertFalse(alive(pid))


class OrderTest(FolderTest):
    def test_a_run_that_needs_all_cores_is_not_overtaken(self):
        log = self.folder / "log"
        log.touch()
        runner = run_tests.Runner(self.folder, self.folder, 20)
        runner.cores = runner.free = 2

        def start(name, ranks, seconds):
            run = run_tests.Run(name, ["sh", "-c", f"echo {name} >> {log}; sleep {seconds}"], ranks)
            thread = threading.Thread(target=runner.execute, args=(run,))
            thread.start()
            wait_for(lambda: run in runner.waiting or name in log.read_text())
            return thread

        for thread in [start("long", 1, 0.5), start("large", 2, 0), start("small", 1, 0)]:
            thread.join()
        self.assertEqual(log.read_text().split(), ["long", "large", "small"])
