"""Counts single tests after a run of CTest, which counts only programs: summary.py FOLDER

FOLDER holds CTest's JUnit file, ctest.xml, and one of GoogleTest or pytest for each program.
The exit code is 0 only if some tests passed and none failed.
"""

from __future__ import annotations

import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree
from xml.etree.ElementTree import Element


def outcome(test: Element) -> tuple[str, str]:
    """Returns "passed", "failed" or "skipped" for a test of GoogleTest or pytest, and the reason for a skip."""
    skip = test.find("skipped")
    if test.find("failure") is not None or test.find("error") is not None:
        return "failed", ""
    if skip is not None:
        message = skip.get("message", "")
        reason = str(skip.text) if message == "collection skipped" else message
        return "skipped", " ".join(re.sub(r"^\S+:\d+\n|.*Skipped: |['\"]\)$", "", reason).split())
    return ("skipped", "disabled in its source") if test.get("status") == "notrun" else ("passed", "")


def outcomes(run: Element, folder: Path) -> Iterator[tuple[str, str]]:
    """Yields those of the tests in one run of a program. A crash, or an end without a report, is one more failure."""
    name = run.attrib["name"]
    output = run.findtext("system-out", "")
    report = folder / (re.sub(r"\W", "_", name) + ".xml")
    try:
        found = [outcome(test) for test in ElementTree.parse(report).iter("testcase")]
    except (OSError, ElementTree.ParseError):
        found = [("skipped", output.removeprefix("skipped: ").strip())] if output.startswith("skipped: ") else []
    yield from found
    is_build = name.startswith("make ")
    if (run.get("status") == "fail" or not (found or is_build)) and ("failed", "") not in found:
        yield "failed", ""


def main(folder: Path) -> int:
    """Prints the skipped tests, the failed runs and the counts, and returns the exit code."""
    suite = ElementTree.parse(folder / "ctest.xml").getroot()
    runs = {run.attrib["name"]: Counter(outcomes(run, folder)) for run in suite.iter("testcase")}
    totals: Counter[str] = Counter()
    for name, counts in runs.items():
        for (kind, reason), count in counts.items():
            totals[kind] += count
            if kind == "skipped":
                print(f"skipped {count} of {name}: {reason}")
    print(f"\n{len(runs)} runs in {suite.get('time')} s" if runs else "no test has such a name")
    for name, counts in runs.items():
        if counts["failed", ""]:
            print(f"failed: {name}")
    print(f"{totals['passed']} passed, {totals['failed']} failed, {totals['skipped']} skipped")
    return 1 if totals["failed"] or not totals["passed"] else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
