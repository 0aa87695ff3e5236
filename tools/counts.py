"""Counts the tests that passed, failed and were skipped, from the output of GoogleTest and pytest."""

from __future__ import annotations

import ast
import re
import signal
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

GTEST_RESULT = re.compile(r"\[ +(?P<mark>OK|FAILED|SKIPPED) +\] (?P<test>\S+?)(?:, where .*)? \(\d+ ms\)$", re.M)
GTEST_TOTAL = re.compile(r"^\[==========\] (\d+) tests? from \d+ test suites? ran\.", re.M)
GTEST_DISABLED = re.compile(r"YOU HAVE (\d+) DISABLED TEST")
PYTEST_FOUND_NO_TESTS = 5  # its exit code, also if the whole file was skipped


@dataclass
class Counts:
    """The counts of one process."""

    passed: int = 0
    failed: int = 0
    skips: list[str] = field(default_factory=list)  # each is "TEST: REASON"
    problem: str = ""  # of the whole process, such as a crash; it counts as one more failure

    @property
    def failures(self) -> int:
        return self.failed + bool(self.problem)

    @property
    def total(self) -> int:
        return self.passed + self.failed + len(self.skips)


def _process_problem(counts: Counts, finished: bool, exit_code: int) -> str:
    """Returns what went wrong beyond the failures of single tests, or ""."""
    if exit_code < 0:
        return f"killed by {signal.Signals(-exit_code).name}"
    if not finished:
        return f"ended before its last test, exit code {exit_code}"
    if counts.total == 0:
        return "has no tests"
    if exit_code != 0 and counts.failed == 0:
        return f"exit code {exit_code} although no test failed"
    return ""


def count_gtest(output: str, exit_code: int) -> Counts:
    """Counts the output of a GoogleTest program."""
    counts = Counts()
    for result in GTEST_RESULT.finditer(output):
        if result["mark"] == "OK":
            counts.passed += 1
        elif result["mark"] == "FAILED":
            counts.failed += 1
        else:
            printed_by_test = output[: result.start()].rpartition("[ RUN      ]")[2]
            reason = " ".join(printed_by_test.partition("Skipped\n")[2].split())
            counts.skips.append(f"{result['test']}: {reason or 'no reason given'}")

    reported = counts.total
    disabled = GTEST_DISABLED.search(output)
    if disabled:
        counts.skips += ["a disabled test: disabled in its source"] * int(disabled[1])
    total = GTEST_TOTAL.search(output)
    counts.problem = _process_problem(counts, total is not None, exit_code)
    if total and not counts.problem and int(total[1]) != reported:
        counts.problem = f"ran {total[1]} tests but reported {reported}"
    return counts


def count_pytest(junit_file: Path, exit_code: int) -> Counts:
    """Counts the file that pytest writes at its end, given --junit-xml. A collection error is a failed test."""
    counts = Counts()
    finished = junit_file.exists() and exit_code >= 0
    cases = ElementTree.parse(junit_file).iter("testcase") if finished else []
    for case in cases:
        skipped = case.find("skipped")
        if case.find("failure") is not None or case.find("error") is not None:
            counts.failed += 1
        elif skipped is None:
            counts.passed += 1
        elif skipped.get("message") == "collection skipped":
            _file, _line, reason = ast.literal_eval(str(skipped.text))
            counts.skips.append(f"{case.get('name')}: {reason.removeprefix('Skipped: ')}")
        else:
            counts.skips.append(f"{case.get('name')}: {skipped.get('message')}")
    if exit_code == PYTEST_FOUND_NO_TESTS:
        exit_code = 0
    counts.problem = _process_problem(counts, finished, exit_code)
    return counts
