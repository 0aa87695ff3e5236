"""Tests the list of tests that CTest gets, and the counts that end `make test`."""

import json
import os
import re
import subprocess
import sys

import pytest

from skewbench.paths import BUILD, ROOT
from tests.fixture import capture, write_file

CPP = """#include <gtest/gtest.h>
TEST(Some, Passes) {}
TEST(Some, Skips) { GTEST_SKIP() << "no disk"; }
TEST(Some, Fails) { FAIL(); }
TEST(Some, DISABLED_Waits) {}
TEST(Ends, Early) { exit(0); }
TEST(Ends, ByCrash) { abort(); }
TEST(Ends, Badly) { atexit([] { _exit(1); }); }
"""
PYTHON = """import pytest
def test_good(): pass
def test_error(): raise KeyError("gone")
def test_skip(): pytest.skip("no browser")
"""


def ctest(build, *options, only="", full=""):
    environment = os.environ | {"SKEWBENCH_TEST_ONLY": only, "SKEWBENCH_TEST_FULL": full}
    return subprocess.run(["ctest", "--test-dir", build, *options], env=environment, capture_output=True, text=True)


def listed(build, **choice):
    """Returns {name: {property: value}}."""
    tests = json.loads(ctest(build, "--show-only=json-v1", **choice).stdout)["tests"]
    return {test["name"]: {each["name"]: each["value"] for each in test["properties"]} for test in tests}


def describe_build(build, source, **settings):
    """Writes what CTest needs to list the tests of `source`, with the settings of the real build as defaults."""
    text = (BUILD / "stamps/ctest_settings.cmake").read_text().rpartition("include(")[0]
    text += "".join(f'set({name} "{value}")\n' for name, value in dict(settings, source=source, build=build).items())
    write_file(build / "CTestTestfile.cmake", f'{text}include("{ROOT}/tools/ctest/list_tests.cmake")')
    return build


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    source = tmp_path_factory.mktemp("project")
    write_file(source / "python/tests/some_test.py", PYTHON)
    write_file(source / "python/tests/absent_test.py", 'import pytest\npytest.importorskip("absent", reason="no such")')
    write_file(source / "kernels/some_cuda_test.cc", "")
    write_file(source / "build/venv/bin/python", f'#!/bin/sh\nexec "{sys.executable}" "$@"', executable=True)
    build = describe_build(source / "build", source, with_cuda="OFF")
    write_file(
        source / "CMakeLists.txt",
        "cmake_minimum_required(VERSION 4.4)\nproject(some CXX)\nfind_package(GTest)\n"
        "add_executable(some_test base/some_test.cc)\ntarget_link_libraries(some_test GTest::gtest_main)",
    )
    write_file(source / "base/some_test.cc", CPP)
    found = re.findall(r"(?m)^(?:GTest_DIR|CMAKE_CXX_COMPILER):.*", (BUILD / "CMakeCache.txt").read_text())
    subprocess.run(["cmake", "-S", source, "-B", build / "tests/base", *(f"-D{line}" for line in found)], check=True)
    subprocess.run(["cmake", "--build", build / "tests/base"], check=True)
    return build


@pytest.mark.parametrize(
    "only, counts, said",
    [
        ("Some.Passes|test_good", (2, 0, 0), "2 runs in"),
        (r"Some\.", (1, 1, 2), "failed: base/some_test"),
        ("Some.Passes|Some.Skips", (1, 0, 1), "skipped 1 of base/some_test: no disk"),
        ("Ends.Early", (0, 1, 0), "failed: base/some_test"),
        ("Ends.ByCrash", (0, 1, 0), "failed: base/some_test"),
        ("Ends.Badly", (1, 1, 0), "failed: base/some_test"),
        ("some_test.py", (1, 1, 1), "skipped 1 of python/tests/some_test.py: no browser"),
        ("absent", (0, 0, 1), "skipped 1 of python/tests/absent_test.py: no such\n"),
        ("cuda", (0, 0, 1), "skipped 1 of kernels/some_cuda_test: no nvcc"),
        ("nothing", (0, 0, 0), "no test"),
    ],
)
def test_the_last_line_counts_single_tests_and_every_bad_end(project, only, counts, said):
    reports = project / "Testing/junit"
    for report in reports.glob("*"):
        report.unlink()
    ctest(project, "--output-junit", reports / "ctest.xml", only=only)
    code, output = capture([sys.executable, ROOT / "tools/ctest/summary.py", reports])
    assert output.splitlines()[-1] == "{} passed, {} failed, {} skipped".format(*counts)
    assert said in output
    assert (code == 0) == (counts[0] > 0 and counts[1] == 0)


def test_comments_choose_the_ranks_and_the_environment(tmp_path):
    comments = "// ranks: 1 2\n// full ranks: 2 3\n// environment: A=0\n// full environment: A=1\n"
    write_file(tmp_path / "comm/a_cuda_mpi_test.cc", comments)
    build = describe_build(tmp_path / "build", tmp_path, with_cuda="ON")
    usual, full = listed(build), listed(build, full="1")
    assert list(usual) == [f"comm/a_cuda_mpi_test on {ranks}, forward" for ranks in ("1 rank", "2 ranks")]
    assert len(full) == 9
    variables = dict(pair.split("=") for pair in full["comm/a_cuda_mpi_test on 3 ranks, reversed"]["ENVIRONMENT"])
    assert (variables["A"], variables["SKEWBENCH_CUDA_ORDER"]) == ("1", "reversed")


def test_a_test_leaves_no_temporary_file(tmp_path):
    start = [sys.executable, ROOT / "tools/ctest/start.py", "0", "sh", "-c", "mktemp; exit 3"]
    code, output = capture(start)
    assert code == 3 and output.startswith("/") and not os.path.exists(output.strip())


@pytest.fixture
def our_tests(tmp_path):
    return listed(describe_build(tmp_path, ROOT, with_cuda="ON"))


def test_make_test_has_no_file_that_needs_what_only_test_more_sets_up(our_tests):
    """Such a file would skip its tests in CI, or try an old program."""
    needs_more = re.compile(r"mark\.cuda|cuda_on_cpu/bin|bin/python|import torch|pandas|browser_page|[rR]e[fF]rame")
    for name, properties in our_tests.items():
        if name.endswith(".py") and needs_more.search((ROOT / name).read_text(encoding="utf-8")):
            assert "more" in properties["LABELS"], name


def test_every_pattern_of_the_slower_tests_matches_a_test(our_tests):
    """Otherwise a renamed test would move into `make test`."""
    patterns = re.findall(r'(?m)^  "(.*)"$', (ROOT / "tools/ctest/slower.cmake").read_text())
    assert patterns and [each for each in patterns if not any(re.search(each, name) for name in our_tests)] == []


def test_the_files_of_a_shared_program_have_each_of_its_tests_once():
    def listed_tests(program):
        listing = subprocess.run([program, "--gtest_list_tests"], capture_output=True, text=True, check=True).stdout
        return re.findall(r"^  (\S+)", listing, re.MULTILINE)

    links = [BUILD / "tests" / path.relative_to(ROOT).with_suffix("") for path in ROOT.glob("partitions/**/*_test.cc")]
    by_file = [test for link in links for test in listed_tests(link)]
    by_program = [test for program in {link.resolve() for link in links} for test in listed_tests(program)]
    assert by_file and sorted(by_file) == sorted(by_program)


def echo(*lines):
    return "".join(f"echo '{line}'\n" for line in lines)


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
