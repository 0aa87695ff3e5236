"""Tests the test runner on fake test programs (shell scripts). Every kind of problem must count as a failure."""

import os
import re
import signal
import subprocess
import sys
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from skewbench.launch import mpi_launcher
from skewbench.paths import BUILD, ROOT
from tests.fixture import capture, wait_for, write_file
from tools import gtest_programs, run_tests, slower_tests
from tools.counts import count_gtest

RUN = "[ RUN      ] {}".format
OK = "[       OK ] {} (1 ms)".format
FAIL = "[  FAILED  ] {} (1 ms)".format
SKIP = "[  SKIPPED ] {} (0 ms)".format
RAN = "[==========] {} tests from 1 test suite ran. (3 ms total)".format

MPIRUN = """#!/bin/bash
[ $1 = --version ] && { echo 'mpirun (Open MPI) 4.1.4'; exit; }
[ $1 = -np ] || exit 1
export RANKS=$2
exec "${!#}"
"""


def echo(*lines):
    return "".join(f"echo '{line}'\n" for line in lines)


PASSES = echo(OK("A.a"), RAN(1))


def is_alive(pid_file):
    """A zombie counts as dead."""
    try:
        status = Path(f"/proc/{pid_file.read_text().strip()}/stat").read_text()
    except FileNotFoundError:
        return False
    return status.rpartition(")")[2].split()[0] != "Z"


class Project:
    """A repository with fake test programs. `output` and `code` are those of the last run."""

    def __init__(self, root):
        self.root = root
        self.build = root / "build"
        self.command = [sys.executable, "-m", "tools.run_tests", "--root", root]
        mpirun = write_file(root / "mpirun", MPIRUN, executable=True)
        self.environment = {**os.environ, "MPIRUN": str(mpirun), "SKEWBENCH_BUILD": str(self.build)}
        self.environment.pop("SKEWBENCH_PYTHON", None)

    def add(self, name, script=PASSES, source=""):
        folder = "cuda_on_cpu/tests" if "_cuda_" in name else "tests"
        write_file(self.build / folder / name, "#!/bin/bash\n" + script, executable=True)
        write_file(self.root / f"{name}.cc", source)

    def run(self, *options):
        """Returns the last line."""
        self.code, self.output = capture([*self.command, *options], env=self.environment)
        return self.output.strip().rpartition("\n")[2]

    def read(self, name):
        return (self.root / name).read_text()


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


@pytest.mark.parametrize(
    "lines, exit_code, expected",
    [
        ([OK("A.a"), OK("A.b"), RAN(2)], 0, (2, 0, "")),
        ([OK("A.a"), FAIL("A.b"), RAN(2), "[  FAILED  ] A.b"], 1, (1, 1, "")),
        ([FAIL("P/A.b/3, where GetParam() = (4, 0x1 (odd))"), RAN(1)], 1, (0, 1, "")),
        (["no newline before" + OK("A.a"), RAN(1)], 0, (1, 0, "")),
        ([OK("A.a"), RUN("A.b")], -signal.SIGSEGV, (1, 1, "killed by SIGSEGV")),
        ([OK("A.a")], 1, (1, 1, "ended before its last test, exit code 1")),
        ([OK("A.a")], 0, (1, 1, "ended before its last test, exit code 0")),
        ([OK("A.a"), RAN(1)], 3, (1, 1, "exit code 3 although no test failed")),
        ([RAN(0)], 0, (0, 1, "has no tests")),
        ([OK("A.a"), RAN(2)], 0, (1, 1, "ran 2 tests but reported 1")),
    ],
)
def test_googletest_output_is_counted(lines, exit_code, expected):
    counts = count_gtest("\n".join(lines), exit_code)
    assert (counts.passed, counts.failures, counts.problem) == expected


def test_a_finding_of_the_sanitizers_fails_the_run(project, tmp_path):
    project.add("kernels/a_test")
    write_file(tmp_path / "other/tests/kernels/a_test", "#!/bin/bash\necho $ASAN_OPTIONS; exit 1", executable=True)
    assert project.run("--sanitized", tmp_path / "other") == "1 passed, 1 failed, 0 skipped"
    assert "failed: kernels/a_test, sanitized" in project.output and "detect_leaks=0" in project.output


def test_skips_carry_their_reason():
    lines = [RUN("A.a"), "a_test.cc:3: Skipped", "no CUDA", "device", "", SKIP("A.a"), RUN("A.b"), SKIP("A.b"), RAN(2)]
    counts = count_gtest("\n".join([*lines, "  YOU HAVE 1 DISABLED TEST"]), 0)
    assert counts.skips == ["A.a: no CUDA device", "A.b: no reason given", "a disabled test: disabled in its source"]
    assert (counts.passed, counts.failures) == (0, 0)


def test_the_last_line_and_the_exit_code(project):
    project.add("kernels/a_test", echo("nobody asked", OK("A.a"), OK("A.b"), RAN(2)))
    assert (project.run(), project.code) == ("2 passed, 0 failed, 0 skipped", 0)
    assert "nobody asked" not in project.output

    project.add("kernels/b_test", echo("why it failed", FAIL("B.b"), RAN(1)) + "exit 1")
    assert (project.run(), project.code) == ("2 passed, 1 failed, 0 skipped", 1)
    assert "why it failed" in project.output
    assert "failed: kernels/b_test" in project.output

    assert (project.run("--only", "a_test"), project.code) == ("2 passed, 0 failed, 0 skipped", 0)
    assert (project.run("--only", "nothing"), project.code) == ("0 passed, 0 failed, 0 skipped", 1)
    assert "no program and no test has a name that matches 'nothing'" in project.output


def test_single_tests_can_be_selected(project):
    source = "TEST(Sum, IsExact) {\nTEST_P(Sum,\n       OfNothing) {\nTEST(Mean, IsExact) {\n"
    project.add("kernels/a_test", 'echo "$*" > arguments\n' + PASSES, source)
    project.add("kernels/b_test", source="TEST(Other, Test) {\n")
    write_file(project.root / "python/tests/c_test.py", "def test_good(): pass\ndef test_bad(): assert False\n")
    assert project.run("--only", "Sum.*OfNothing|Mean") == "1 passed, 0 failed, 0 skipped"
    assert project.read("arguments") == "--gtest_filter=*Sum.OfNothing*:*Mean.IsExact*\n"
    assert project.run("--only", "good") == "1 passed, 0 failed, 0 skipped"

    assert project.run("--only", "Sum", "--targets") == "tests/kernels/a_test"
    project.run("--only", "Sum|c_test", "--targets")
    assert project.output.split() == ["programs", "tests/kernels/a_test"]
    write_file(project.root / "python/tests/tools/c_test.py", "")
    assert project.run("--only", "Sum|c_test", "--targets") == "", "a slower Python test may need any program"


@pytest.mark.parametrize(
    "pasted, selected",
    [
        (FAIL("All/Sum.A/d2, where GetParam() = (1"), "--gtest_filter=All/Sum.A/d2:"),
        ("Mean/0.B:", "--gtest_filter=Mean/0.B:"),
        ("Made.C/v1", "--gtest_filter=Made.C/v1:"),
        ("failed: kernels/b_test", "kernels/b_test"),
        ("FAILED python/tests/c_test.py::Group::test_a[(] - assert 1 == 2", "c_test.py -k test_a"),
        ("All/Sum.Unknown/0", None),
    ],
)
def test_names_can_be_pasted_from_the_log(project, pasted, selected):
    project.add("kernels/a_test", source='TEST_P(Sum, A) {\nTYPED_TEST(Mean, B) {\nadd_tests("Made", v);\n')
    project.add("kernels/b_test", source="TEST(Other, Test) {\n")
    write_file(
        project.root / "python/tests/c_test.py",
        "class Group:\n    def test_a(self): pass\n    def test_b(self): pass\n",
    )
    only = run_tests.parse_only(pasted)
    invocations = [
        *run_tests.gtest_invocations(project.root, only, full=False, cuda="none"),
        *run_tests.pytest_invocations(project.root, only),
    ]
    assert [selected in " ".join(each.command) for each in invocations] == ([True] if selected else [])


def test_nothing_is_left_in_the_temporary_folder(project):
    project.add("kernels/a_test", "mktemp -d > left\nkill -9 $$\n")
    assert project.run() == "0 passed, 1 failed, 0 skipped"
    left = Path(project.read("left").strip())
    wait_for(lambda: not left.exists())


def test_skipping_every_test_is_a_failure(project):
    project.add("kernels/a_test", echo("a.cc:1: Skipped", "no GPU", "", SKIP("A.a"), RAN(1)))
    assert (project.run(), project.code) == ("0 passed, 0 failed, 1 skipped", 1)
    assert "SKIPPED A.a: no GPU" in project.output


def test_a_crash_a_hang_and_an_unbuilt_test_fail(project):
    project.add("kernels/crash_test", "kill -SEGV $$\n")
    project.add("kernels/empty_test", "exit 0\n")
    project.add("kernels/hang_test", "trap '' TERM\n(echo $BASHPID > pid; sleep 1000) &\nwait; sleep 1000\n")
    write_file(project.root / "comm/unbuilt_test.cc", "")
    assert (project.run("--timeout", "1"), project.code) == ("0 passed, 4 failed, 0 skipped", 1)
    for words in ("killed by SIGSEGV", "ended before its last test", "still running after", "is not built"):
        assert words in project.output
    assert not is_alive(project.root / "pid"), "the children of a test are killed too"


def test_an_mpi_test_runs_at_each_number_of_ranks(project):
    project.add("comm/x_mpi_test", "echo $RANKS >> ranks\n" + PASSES, "int a;\n// ranks: 1 2 5\n// full ranks: 1 8\n")
    assert project.run() == "3 passed, 0 failed, 0 skipped"
    assert sorted(project.read("ranks").split()) == ["1", "2", "5"]
    project.run("--full")
    assert sorted(re.findall(r"on (\d) rank", project.output)) == ["1", "8"]

    project.add("comm/x_mpi_test")
    assert project.run() == "0 passed, 1 failed, 0 skipped"
    assert 'has no line "// ranks' in project.output


def test_a_cuda_test_runs_once_for_each_order(project):
    project.add("kernels/a_cuda_test")
    project.add("comm/b_cuda_mpi_test", source="// ranks: 1 2\n")
    assert project.run("--cuda", "on_cpu") == "5 passed, 0 failed, 0 skipped"
    for name in ("a_cuda_test, reversed", "a_cuda_test, random:1", "b_cuda_mpi_test on 2 ranks, forward"):
        assert name in project.output
    assert project.run("--cuda", "on_cpu", "--full") == "9 passed, 0 failed, 0 skipped"

    project.add("kernels/a_cuda_test", "[ $SKEWBENCH_CUDA_ORDER != reversed ] || exit 1\n" + PASSES)
    assert project.run("--cuda", "on_cpu", "--only", "a_cuda") == "2 passed, 1 failed, 0 skipped"


def test_a_cuda_test_gets_its_declared_environment(project):
    source = "int a;\n// environment: CHECKS=0 OTHER=x=y\n// full environment: CHECKS=1\n"
    project.add("kernels/a_cuda_test", '[ "$CHECKS,$OTHER" = 0,x=y ] || exit 1\n' + PASSES, source)
    assert project.run("--cuda", "on_cpu") == "3 passed, 0 failed, 0 skipped"
    assert project.run("--cuda", "on_cpu", "--full") == "0 passed, 3 failed, 0 skipped"


def test_without_nvcc_cuda_tests_are_skipped_by_name(project):
    project.add("kernels/a_test")
    write_file(project.root / "kernels/a_cuda_test.cc", "")
    write_file(project.root / "tools/emulator/b_test.cc", "")
    assert (project.run("--cuda", "none"), project.code) == ("1 passed, 0 failed, 2 skipped", 0)
    assert "SKIPPED kernels/a_cuda_test: no nvcc" in project.output
    assert project.run("--cuda", "on_cpu") == "1 passed, 4 failed, 0 skipped", "with nvcc they must be built"


PYTHON_TESTS = """
import unittest
import pytest

def test_good(): pass
def test_error(): raise KeyError("gone")
def test_skip(): pytest.skip("no browser")

@pytest.fixture
def disk(): raise OSError("no disk")
def test_without_fixture(disk): pass

class Subtests(unittest.TestCase):
    def test_only_the_second_fails(self):
        for i in range(3):
            with self.subTest(i=i): self.assertNotEqual(i, 1)
"""


def test_python_tests_are_counted_the_same_way(project):
    write_file(project.root / "python/tests/a_test.py", PYTHON_TESTS)
    write_file(project.root / "python/tests/broken_test.py", "import no_such_module\n")
    write_file(project.root / "python/tests/empty_test.py", "")
    write_file(project.root / "python/tests/exit_test.py", "import os\ndef test_exit(): os._exit(0)\n")
    write_file(project.root / "python/tests/skipped_test.py", "import pytest\npytest.importorskip('a_printer')\n")
    write_file(project.root / "python/tests/pytorch/task_test.py", "def test_good(): pass\n")
    assert (project.run(), project.code) == ("1 passed, 6 failed, 3 skipped", 1)
    failures = ("KeyError: 'gone'", "no disk", "1 == 1", "no_such_module", "has no tests", "ended before its last test")
    for words in failures:
        assert words in project.output
    for reason in ("no browser", "a_printer", "PyTorch is not set up"):
        assert re.search(f"\n      SKIPPED .*{reason}", project.output)
    assert "skipped_test: could not import 'a_printer'" in project.output


def test_an_interruption_stops_running_tests(project):
    project.add("kernels/hang_test", "echo $$ > pid.part; mv pid.part pid; exec sleep 1000\n")
    process = subprocess.Popen(project.command, env=project.environment)
    wait_for((project.root / "pid").exists)
    process.terminate()
    assert process.wait(60) == 128 + signal.SIGTERM
    assert not is_alive(project.root / "pid")


def test_a_program_that_needs_all_cores_runs_first_and_alone(tmp_path):
    def invocation(name, ranks, script):
        return run_tests.Invocation(name, ["sh", "-c", f"echo {name} >> log; {script}; echo end >> log"], ranks)

    waits_for_other = "until [ $(grep -c small log) = 2 ]; do sleep 0.01; done"
    invocations = [
        invocation("small", 1, waits_for_other),
        invocation("large", 3, "sleep 0.2"),
        invocation("small", 1, waits_for_other),
    ]
    run_tests.run_all(invocations, tmp_path, cores=2, timeout=60)
    assert (tmp_path / "log").read_text().split() == ["large", "end", "small", "small", "end", "end"]


def test_the_two_parts_share_the_tests_between_them(project):
    project.add("kernels/a_test")
    project.add("bench/throughput/b_test", echo(OK("B.a"), OK("B.b"), RAN(2)))
    assert project.run("--part", "basic") == "1 passed, 0 failed, 0 skipped"
    assert "`make test-more`" in project.output.splitlines()[-2]
    assert project.run("--part", "more") == "2 passed, 0 failed, 0 skipped"
    assert project.run() == "3 passed, 0 failed, 0 skipped"
    assert re.findall(r"(\d/\d) ok", project.output) == ["1/2", "2/2"]


def test_a_long_test_is_named_while_it_runs(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(run_tests, "HEARTBEAT_SECONDS", 0)
    run_tests.run_all([run_tests.Invocation("long", ["sleep", "0.1"])], tmp_path, cores=1, timeout=60)
    assert re.search(r"running +\d+ s  long", capsys.readouterr().out)


def test_make_test_has_no_file_that_needs_what_only_test_more_sets_up():
    """Such a file would skip its tests in CI, or try an old program."""
    needs_more = re.compile(r"mark\.cuda|cuda_on_cpu/bin|bin/python|import torch|pandas|browser_page|[rR]e[fF]rame")
    for each in run_tests.pytest_invocations(ROOT, re.compile("")):
        if needs_more.search((ROOT / each.name).read_text(encoding="utf-8")):
            assert slower_tests.includes(each.name), each.name


def test_every_pattern_of_the_slower_tests_matches_a_test(monkeypatch):
    """Otherwise a renamed test would move into `make test`."""
    monkeypatch.setattr(
        mpi_launcher, "find_launcher", lambda _: mpi_launcher.Launcher(["mpirun"], mpi_launcher.OPENMPI)
    )
    everything = re.compile("")
    invocations = list(run_tests.pytest_invocations(ROOT, everything))
    invocations += run_tests.gtest_invocations(ROOT, everything, full=False, cuda="on_cpu")
    for pattern in slower_tests.PATTERNS:
        assert any(fnmatchcase(each.name, pattern) for each in invocations), pattern


def test_the_files_of_a_shared_program_have_each_of_its_tests_once():
    def listed_tests(program):
        listing = subprocess.run([program, "--gtest_list_tests"], capture_output=True, text=True, check=True).stdout
        return re.findall(r"^  (\S+)", listing, re.MULTILINE)

    links = [program.path(BUILD) for program in gtest_programs.find(ROOT) if program.name.startswith("partitions/")]
    by_file = [test for link in links for test in listed_tests(link)]
    by_program = [test for program in {link.resolve() for link in links} for test in listed_tests(program)]
    assert by_file and sorted(by_file) == sorted(by_program)


@pytest.mark.parametrize(
    "first, code, last_line",
    [
        (echo("1 runs in 1 s", "3 passed, 0 failed, 1 skipped"), 0, "7 passed, 0 failed, 3 skipped"),
        (echo("1 runs in 1 s", "3 passed, 2 failed, 0 skipped") + "exit 2", 1, "7 passed, 2 failed, 2 skipped"),
        ("exit 2", 1, "4 passed, 1 failed, 2 skipped"),
    ],
)
def test_ci_adds_up_both_parts(tmp_path, first, code, last_line):
    second = echo("1 runs in 1 s", "4 passed, 0 failed, 2 skipped")
    write_file(
        tmp_path / "make", f"#!/bin/sh\ncase $1 in test) {first};; test-more) {second};; esac\n", executable=True
    )
    got, output = capture([ROOT / ".ci/run"], env={"PATH": f"{tmp_path}:{os.environ['PATH']}"})
    assert (got, output.splitlines()[-1]) == (code, last_line)
