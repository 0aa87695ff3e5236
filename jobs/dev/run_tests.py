"""Runs all C++ and Python tests and counts the outcomes. jobs/testing.md describes the conventions.

The last line is "N passed, N failed, N skipped". The exit code is 0 only if some tests passed and none failed.
"""

import argparse
import collections
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path

from skewbench import Error
from skewbench.jobs.run import launch
from skewbench.paths import ROOT

_OUTCOME = re.compile(r"\[(       OK |  FAILED  |  SKIPPED )\] (\S+?)(?:, where .*)? \(\d+ ms\)$")
_RAN = re.compile(r"^\[==========\] (\d+) tests? (?:from \d+ test suites? )?ran\.")
_DISABLED = re.compile(r"YOU HAVE (\d+) DISABLED TEST")
_CUDA_TEST = re.compile(r"_cuda(_mpi)?_test$")
ORDERS = ("forward", "reversed", "random:1")  # thread orders within a block, for kernels that run on the CPU


@dataclass
class Run:
    """One invocation of a test program. If it cannot start, `command` is None and `problem` gives the reason."""

    name: str
    command: list = None
    ranks: int = 1
    problem: str = ""
    skip: str = ""
    environment: dict = field(default_factory=dict)
    source: Path = None
    program: Path = None  # None: a Python module


@dataclass
class Report:
    passed: int = 0
    failed: int = 0
    skips: list = field(default_factory=list)  # (test, reason)
    problem: str = ""  # a failure of the whole program, such as a crash
    output: str = ""
    seconds: float = 0.0


def count(output, exit_code):
    """Parses a program's output into a Report. A problem that GoogleTest's lines do not explain counts as one more failure."""
    report, ran, disabled, reason = Report(output=output), None, 0, []
    for line in output.splitlines():
        if line.startswith("[ RUN      ]"):
            reason = []
        elif outcome := _OUTCOME.search(line):
            mark, test = outcome[1].strip(), outcome[2]
            if mark == "OK":
                report.passed += 1
            elif mark == "FAILED":
                report.failed += 1
            else:
                marker = next((i for i, text in enumerate(reason) if text.endswith("Skipped")), None)
                words = " ".join(" ".join(reason[marker + 1 :]).split()) if marker is not None else ""
                report.skips.append((test, words or "no reason given"))
            reason = []
        elif found := _RAN.match(line):
            ran = int(found[1])
        elif found := _DISABLED.search(line):
            disabled = int(found[1])
        else:
            reason.append(line)
    report.skips += [("a disabled test", "disabled in its source")] * disabled
    counted = report.passed + report.failed + len(report.skips) - disabled
    if exit_code < 0:
        report.problem = f"killed by {signal.Signals(-exit_code).name}"
    elif ran is None:
        report.problem = f"ended before its last test, exit code {exit_code}"
    elif ran + disabled == 0:
        report.problem = "has no tests"
    elif ran != counted:
        report.problem = f"ran {ran} tests but reported {counted}"
    elif exit_code != 0 and report.failed == 0:
        report.problem = f"exit code {exit_code} although no test failed"
    report.failed += bool(report.problem)
    return report


def ranks_line(source, full):
    """Returns the rank counts that a *_mpi_test.cc declares, or an empty list."""
    text = source.read_text(encoding="utf-8")
    for label in (["full ranks"] if full else []) + ["ranks"]:
        if found := re.search(rf"^// {label}: *(\d[\d ]*)$", text, re.MULTILINE):
            return [int(number) for number in found[1].split()]
    return []


def environment_line(source, full):
    """Returns the variables of a test's "// environment: NAME=VALUE ..." line, and with `full` of "// full environment:" too."""
    values, text = {}, source.read_text(encoding="utf-8")
    for label in ["environment"] + (["full environment"] if full else []):
        if found := re.search(rf"^// {label}: *(\w+=\S+(?: +\w+=\S+)*)$", text, re.MULTILINE):
            values |= dict(pair.split("=", 1) for pair in found[1].split())
    return values


def program_runs(name, program, source, full):
    """Returns the Runs of a test program: one, or one per rank count for an MPI test."""
    if not name.endswith("_mpi_test"):
        return [Run(name, [str(program)], source=source, program=program)]
    ranks = ranks_line(source, full)
    if not ranks:
        return [Run(name, problem=f'{source} has no line "// ranks: 1 2 3"')]
    try:
        launcher = launch.find_launcher(program)
    except Error as error:
        return [Run(name, problem=str(error))]
    runs = []
    for number in ranks:
        run = Run(
            f"{name} on {number} rank{'s' * (number != 1)}",
            launcher.start([program], number, bind=False),
            number,
            source=source,
            program=program,
        )
        if launcher.kind == launch.MPICH and number > launch.cores() and not full:
            run.skip = (
                f"MPICH busy-waits, so more ranks than the {launch.cores()} cores take minutes (--full runs them)"
            )
        runs.append(run)
    return runs


def sources(root):
    """Returns the paths of all *_test.cc files without the suffix."""
    return sorted(
        str(path.relative_to(root).with_suffix(""))
        for top in ("kernels", "comm", "partitions", "bench")
        for path in (root / top).rglob("*_test.cc")
    )


def cuda_runs(root, build, full, cuda):
    runs = []
    for name in filter(_CUDA_TEST.search, sources(root)):
        program, source = build / ("gpu" if cuda == "gpu" else "cuda_on_cpu") / "tests" / name, root / f"{name}.cc"
        if cuda == "gpu" and name.startswith("kernels/cuda_on_cpu/"):
            continue
        usual = environment_line(source, full).get("SKEWBENCH_CUDA_ORDER", ORDERS[0])
        for order in ORDERS if cuda == "on_cpu" and (full or name.startswith("kernels/")) else [usual]:
            for run in program_runs(name, program, source, full):
                run.name += f", {order}" if cuda == "on_cpu" else " on the GPU"
                run.environment = environment_line(source, full) | (
                    {"SKEWBENCH_CUDA_ORDER": order} if cuda == "on_cpu" else {}
                )
                runs.append(run)
    return runs


def find_runs(root, build, full, cuda):
    if cuda == "gpu":
        return cuda_runs(root, build, full, cuda)
    runs = []
    for name in sources(root):
        if cuda == "none" and (_CUDA_TEST.search(name) or name.startswith("kernels/cuda_on_cpu/")):
            runs.append(Run(name, skip="no nvcc: CUDA kernels are not built"))
        elif not _CUDA_TEST.search(name):
            runs += program_runs(name, build / "tests" / name, root / f"{name}.cc", full)
    if cuda == "on_cpu":
        runs += cuda_runs(root, build, full, cuda)
    for source in sorted(
        path for folder in ("jobs", "analysis", "partitions") for path in (root / folder).rglob("*_test.py")
    ):
        module = ".".join(source.relative_to(root).with_suffix("").parts)
        runs.append(
            Run(
                str(source.relative_to(root)),
                [sys.executable, str(ROOT / "jobs/dev/unittest_lines.py"), module],
                source=source,
            )
        )
    return runs + pytorch_runs(root, build)


def pytorch_runs(root, build):
    """Returns the Runs of bench/python. They use the interpreter that the driver starts for a task."""
    python, folder, runs = os.environ.get("SKEWBENCH_PYTHON") or str(build / "bin/python"), root / "bench/python", []
    skip = "" if shutil.which(python) else "PyTorch is not set up; `make python` installs it or says why it cannot"
    for source in sorted(folder.rglob("*_test.py")):
        module = ".".join(source.relative_to(folder).with_suffix("").parts)
        runs.append(
            Run(
                str(source.relative_to(root)),
                [python, str(ROOT / "jobs/dev/unittest_lines.py"), module],
                skip=skip,
                source=source,
                environment={"SKEWBENCH_PYTHON": python, "PYTHONPATH": f"{folder}:{root}", "OMP_NUM_THREADS": "1"},
            )
        )
    return runs


def test_names(source):
    """Yields Suite.Name for every test in a C++ or Python file."""
    suite, text = "", source.read_text(encoding="utf-8")
    for found in re.finditer(
        r"^(?:[A-Z_]*TEST[A-Z_]*\(\s*(\w+),\s*(\w+)\)|class (\w+)|    def (test_\w+))", text, re.MULTILINE
    ):
        suite = found[1] or found[3] or suite
        if test := found[2] or found[4]:
            yield f"{suite}.{test}"


def printed_filters(run, name):
    """Returns the filters that select a test of `run` by its name in the log, which says more than the source does."""
    if not run.program:  # module.Class.test, or setUpClass(module.Class)
        found = re.fullmatch(rf"(?:\w+ ?\()?({re.escape(run.command[-1])}(?:\.\w+)*)\)?(?: [(\[].*)?", name)
        return [found[1], f"{found[1]}.*"] if found else []
    found = re.fullmatch(r"(?:\w+/)?([A-Za-z]\w*)(?:/\d+)?\.(\w+)(?:/\w+)?", name)  # Instance/Suite/Type.Name/Parameter
    if found and (
        f"{found[1]}.{found[2]}" in test_names(run.source)
        or f'("{found[1]}",' in run.source.read_text(encoding="utf-8")
    ):
        return [name, f"*/{name}", f"{name}/*"]  # a quoted suite is registered at run time
    return []


def choose(runs, only):
    """Yields the runs whose name matches `only`, and other runs filtered to their matching tests.

    `only` is a regular expression, or names from the log joined by "|".
    """
    only = re.sub(r"^\[ [A-Z ]+ \] |^failed: |, where .*| \(\d+ ms\)$|:$", "", only.strip())
    try:
        pattern = re.compile(only)
    except re.error:
        pattern = re.compile(re.escape(only))
    for run in runs:
        if pattern.search(run.name):
            yield run
        elif run.source:
            filters = [f"*{name}*" for name in test_names(run.source) if pattern.search(name)]
            filters += [each for name in only.split("|") for each in printed_filters(run, name)]
            if filters:
                yield replace(run, command=[*run.command, "--gtest_filter=" + ":".join(filters)])


def targets(run, build, cuda):
    """Returns the make targets of a run: its program, or the programs that a Python test names in quotes."""
    if run.program:
        return [run.program.relative_to(build)]
    text = run.source.read_text(encoding="utf-8") if run.source else ""
    driver = ["bin/train"] if re.search(r"\bTRAIN\b|from jobs\.end_to_end\.", text) else []  # imported from a fixture
    driver += ["bin/python"] if "SKEWBENCH_PYTHON" in run.environment else []
    return [
        name
        for name in driver + re.findall(r'"((?:cuda_on_cpu/)?bin/\w+)"', text)
        if cuda != "none" or not name.startswith("cuda")
    ]


class Runner:
    """Runs test programs in parallel while their ranks fit the cores. A run with more ranks than cores runs alone.

    Runs start in order. Otherwise single-core runs would starve a larger one and block its thread, leaving half of the cores idle.
    """

    def __init__(self, root, build, timeout):
        self.root, self.timeout = root, timeout
        self.cores = self.free = launch.cores()
        self.changed = threading.Condition()
        self.waiting = collections.deque()
        self.processes, self.stopped = set(), False
        temporary = launch.process_folder()  # also removes the files of killed tests
        os.chmod(temporary, 0o711)  # under root, permission tests switch to another user
        self.environment = {
            **launch.environment(),
            "PYTHONPATH": str(root),
            "TMPDIR": temporary,
            "SKEWBENCH_BUILD": str(build),
            "SKEWBENCH_TEST_FULL": "",
            "GTEST_COLOR": "no",  # Open MPI gives ranks a terminal, and colours would hide the lines that are counted
        }

    def execute(self, run):
        if run.skip:
            return Report(skips=[(run.name, run.skip)])
        if run.problem or (run.program and not run.program.is_file()):
            return Report(failed=1, problem=run.problem or "is not built")
        share = min(run.ranks, self.cores)
        with self.changed:
            self.waiting.append(run)
            self.changed.wait_for(lambda: (self.waiting[0] is run and self.free >= share) or self.stopped)
            self.waiting.remove(run)
            self.free -= share
            self.changed.notify_all()
        try:
            return self.start(run)
        finally:
            with self.changed:
                self.free += share
                self.changed.notify_all()

    def start(self, run):
        begin = time.monotonic()
        with tempfile.TemporaryFile() as output:
            with self.changed:
                if self.stopped:
                    return Report(problem="not run")
                process = subprocess.Popen(
                    run.command,
                    cwd=self.root,
                    env={**self.environment, **run.environment},
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=subprocess.STDOUT,
                    start_new_session=True,
                )
                self.processes.add(process)
            try:
                exit_code, timed_out = process.wait(self.timeout), False
            except subprocess.TimeoutExpired:
                exit_code, timed_out = -signal.SIGKILL, True
            launch.end(process)  # a crashed program may have left children
            self.processes.discard(process)
            output.seek(0)
            report = count(output.read().decode(errors="replace"), exit_code)
        if timed_out:
            report.problem = f"still running after {self.timeout:g} s, killed"
        report.seconds = time.monotonic() - begin
        return report

    def stop(self):
        with self.changed:
            self.stopped = True
            self.changed.notify_all()
        for process in list(self.processes):
            launch.end(process)


def show(run, report):
    if report.failed and report.output:
        print(f"\n----- output of {run.name}\n{report.output.rstrip()}\n-----", flush=True)
    counts = [
        f"{number} {word}"
        for number, word in ((report.passed, "passed"), (report.failed, "failed"), (len(report.skips), "skipped"))
        if number
    ]
    print(
        f"{'FAIL' if report.failed else 'ok  '}  {run.name:<60} {', '.join(counts):<22} {report.seconds:6.1f} s"
        + (f"  {report.problem}" if report.problem else "")
    )
    for test, reason in report.skips:
        print(f"      SKIPPED {test}: {reason}")
    if not report.failed:
        for line in report.output.splitlines():
            if line.startswith("| "):
                print(f"      {line}")
    sys.stdout.flush()


def main(arguments):
    parser = argparse.ArgumentParser(description="Run the tests and count the outcomes.")
    parser.add_argument("--build", default="build", help="build folder [build]")
    parser.add_argument("--cuda", default="none", choices=("on_cpu", "gpu", "none"), help="how CUDA kernels run [none]")
    parser.add_argument("--full", action="store_true", help="include the long matrices")
    parser.add_argument("--only", default="", metavar="REGEX", help="select programs or tests (Suite.Name) by name")
    parser.add_argument(
        "--targets", action="store_true", help="print the make targets that the selected tests need, and exit"
    )
    parser.add_argument(
        "--timeout", type=float, metavar="SECONDS", help="time limit per program [300; 1800 with --full]"
    )
    parser.add_argument("--root", default=str(ROOT), help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    root, build = Path(options.root).resolve(), Path(options.build).resolve()

    runs = list(choose(find_runs(root, build, options.full, options.cuda), options.only))
    if options.targets:
        print(
            "\n".join(sorted({f"{options.build}/{name}" for run in runs for name in targets(run, build, options.cuda)}))
        )
        return 0
    runs.sort(key=lambda run: -run.ranks)  # largest first
    runner = Runner(root, build, options.timeout or (1800 if options.full else 300))
    runner.environment["SKEWBENCH_TEST_FULL"] = "1" if options.full else ""
    runner.environment["SKEWBENCH_TEST_CUDA"] = options.cuda
    launch.catch_signals()
    passed = failed = skipped = 0
    failures, begin = [], time.monotonic()
    with ThreadPoolExecutor(max_workers=max(2, launch.cores())) as pool:
        try:
            for run, report in pool.map(lambda run: (run, runner.execute(run)), runs):
                show(run, report)
                passed, failed, skipped = passed + report.passed, failed + report.failed, skipped + len(report.skips)
                if report.failed:
                    failures.append(run.name)
        except SystemExit as reason:
            runner.stop()
            print("interrupted", flush=True)
            return reason.code
    print(
        f"\n{len(runs)} runs in {time.monotonic() - begin:.0f} s"
        if runs
        else f"no program and no test has a name that matches '{options.only}'"
    )
    for name in failures:
        print(f"failed: {name}")
    print(f"{passed} passed, {failed} failed, {skipped} skipped", flush=True)
    return 1 if failed or not passed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
