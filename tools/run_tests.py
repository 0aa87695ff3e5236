"""Runs the GoogleTest programs and one pytest per Python file on all cores: `make test`. See docs/contributing.md.

The last line is "N passed, N failed, N skipped". The exit code is 0 only if some tests passed and none failed.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import click

from skewbench import Error
from skewbench.launch import cleanup, launch, mpi_launcher, processors, signals
from skewbench.paths import BUILD, ROOT
from tools import gtest_programs, slower_tests
from tools.counts import Counts, count_gtest, count_pytest

HEARTBEAT_SECONDS = 5
# A rank that spins while it waits may keep the core from the rank that it waits for, if another program is running.
# NumPy's threads spin at each start of Python.
SHARED_CORES = {"OMPI_MCA_mpi_yield_when_idle": "1", "OPENBLAS_NUM_THREADS": "1"}
NO_LEAK_CHECK = {"ASAN_OPTIONS": "detect_leaks=0"}  # Open MPI leaks at start-up


@dataclass
class Invocation:
    """One start of a test program or of pytest. With `skip` or `problem` it is only counted."""

    name: str
    command: list[str] = field(default_factory=list)
    cores: int = 1  # that it needs for itself
    environment: dict[str, str] = field(default_factory=dict)
    program: Path | None = None  # of GoogleTest
    skip: str = ""
    problem: str = ""

    @property
    def is_pytest(self) -> bool:
        return self.name.endswith(".py")


def parse_only(only: str) -> re.Pattern:
    """Compiles --only, which is a regular expression or a name pasted from the log."""
    only = re.sub(r"^\[ [A-Z ]+ \] |^failed: |^FAILED |, where .*| \(\d+ ms\)$|:$", "", only.strip())
    only = re.sub(r"\S*\.py::(?:\w+::)?(\w+).*", r"\1", only)  # pytest's FILE::CLASS::TEST[PARAMETER]
    try:
        return re.compile(only)
    except re.error:
        return re.compile(re.escape(only))


def on_each_rank_count(single: Invocation, program: Path, rank_counts: list[int], full: bool) -> Iterator[Invocation]:
    """Yields the invocations of an MPI test."""
    if not rank_counts:
        yield replace(single, problem='has no line "// ranks: 1 2 3"')
        return
    try:
        launcher = mpi_launcher.find_launcher(program)
    except Error as error:
        yield replace(single, problem=str(error))
        return
    for ranks in rank_counts:
        name = f"{single.name} on {ranks} rank{'s' if ranks > 1 else ''}"
        invocation = replace(single, name=name, command=launcher.start(single.command, ranks, bind=False))
        if launcher.kind != mpi_launcher.OPENMPI:  # with Open MPI, the ranks of a test sleep while they wait
            invocation.cores = ranks
        if launcher.kind == mpi_launcher.MPICH and ranks > processors.cores() and not full:
            invocation.skip = "MPICH busy-waits, so more ranks than cores take minutes; `make test-full` runs them"
        yield invocation


def program_invocations(
    program: gtest_programs.Program, full: bool, cuda: str, build: Path = BUILD
) -> list[Invocation]:
    """Returns one invocation for each number of ranks and each thread order."""
    if cuda == "none" and (program.runs_cuda or program.tests_emulator):
        return [Invocation(program.name, skip="no nvcc: CUDA kernels are not built")]
    path = program.path(build)
    invocations = [Invocation(program.name, [str(path)], environment=program.environment(full), program=path)]
    if program.uses_mpi:
        invocations = list(on_each_rank_count(invocations[0], path, program.ranks(full), full))
    if not program.runs_cuda:
        return invocations
    ordered = []
    for order in program.thread_orders(full):
        environment = {**program.environment(full), "SKEWBENCH_CUDA_ORDER": order}
        ordered += [replace(each, name=f"{each.name}, {order}", environment=environment) for each in invocations]
    return ordered


def gtest_invocations(root: Path, only: re.Pattern, full: bool, cuda: str, build: Path = BUILD) -> Iterator[Invocation]:
    """Yields the programs whose name matches `only`, and the others narrowed to their matching tests."""
    for program in gtest_programs.find(root):
        filters = ":".join(program.filters(only))
        for invocation in program_invocations(program, full, cuda, build):
            if only.search(invocation.name):
                yield invocation
            elif filters:
                yield replace(invocation, command=[*invocation.command, f"--gtest_filter={filters}"])


def sanitized_invocations(root: Path, build: Path) -> Iterator[Invocation]:
    """Yields the C++ tests of a build with SANITIZE=1, apart from the long ones and those of CUDA."""
    variables = {"SKEWBENCH_BUILD": str(build), "SKEWBENCH_TEST_FULL": "", "SKEWBENCH_TEST_CUDA": "none"}
    for each in gtest_invocations(root, re.compile(""), False, "none", build):
        if each.program:
            yield replace(each, name=f"{each.name}, sanitized", environment=each.environment | variables)


def pytorch_invocation(name: str, arguments: list[str]) -> Invocation:
    """Runs a file of python/tests/pytorch in the interpreter that the driver starts for a task."""
    python = os.environ.get("SKEWBENCH_PYTHON") or str(BUILD / "bin/python")
    if not shutil.which(python):
        return Invocation(name, skip="PyTorch is not set up; `make python` installs it or says why it cannot")
    return Invocation(name, [python, *arguments], environment={"SKEWBENCH_PYTHON": python, "OMP_NUM_THREADS": "1"})


def pytest_invocations(root: Path, only: re.Pattern) -> Iterator[Invocation]:
    """Yields the Python files whose name matches `only`, and the others narrowed to their matching tests."""
    for path in sorted((root / "python/tests").rglob("*_test.py")):
        name = str(path.relative_to(root))
        arguments = ["-m", "pytest", "-q", "--tb=short", name]
        if not only.search(name):
            declared = re.findall(r"^ *(?:def|class) (test_\w+|\w*Test\w*)", path.read_text("utf-8"), re.MULTILINE)
            matching = [test for test in declared if only.search(test)]
            if not matching:
                continue
            arguments += ["-k", " or ".join(matching)]
        if path.parent.name == "pytorch":
            yield pytorch_invocation(name, arguments)
        else:
            yield Invocation(name, [sys.executable, *arguments])


def make_targets(invocations: list[Invocation]) -> list[str]:
    """Returns what make must build: test programs relative to BUILD, and the Makefile's target "programs".

    The list is empty if one of the slower Python tests is among them, since these may need everything.
    """
    python_files = [each.name for each in invocations if each.is_pytest]
    if any(map(slower_tests.includes, python_files)):
        return []
    test_programs = sorted({str(each.program.relative_to(BUILD)) for each in invocations if each.program})
    return ["programs", *test_programs] if python_files else test_programs


class RunningTest:
    """A started invocation. Its output and its temporary files go to `folder`."""

    def __init__(self, invocation: Invocation, root: Path, folder: str) -> None:
        self.invocation = invocation
        self.started = time.monotonic()
        descriptor, log = tempfile.mkstemp(dir=folder)
        self.log = Path(log)
        self.junit_file = self.log.with_suffix(".xml")
        command = list(invocation.command)
        if invocation.is_pytest:
            command.append(f"--junit-xml={self.junit_file}")
        # Open MPI gives its ranks a terminal, and colours would hide the lines that are counted.
        variables = {"TMPDIR": folder, "SKEWBENCH_BUILD": str(BUILD), "GTEST_COLOR": "no", **invocation.environment}
        with open(descriptor, "wb") as output:
            self.process = subprocess.Popen(
                command,
                cwd=root,
                env={**SHARED_CORES, **NO_LEAK_CHECK, **launch.environment(), **variables},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    @property
    def seconds(self) -> float:
        return time.monotonic() - self.started

    def finish(self) -> Counts:
        """Ends the process and whatever it left running, and counts its tests. Prints the output of a failure."""
        timed_out = self.process.poll() is None
        seconds = self.seconds
        signals.end(self.process)
        output = self.log.read_text(encoding="utf-8", errors="replace")
        if self.invocation.is_pytest:
            counts = count_pytest(self.junit_file, self.process.wait())
        else:
            counts = count_gtest(output, self.process.wait())
        if timed_out:
            counts.problem = f"still running after {seconds:.0f} s, killed"
        if counts.failures and output:
            click.echo(f"\n----- output of {self.invocation.name}\n{output.rstrip()}\n-----")
        return counts


class Progress:
    """Collects the counts of `total` invocations by name, and prints a line for each."""

    def __init__(self, total: int) -> None:
        self.total = total
        self.results: dict[str, Counts] = {}
        self.last_line = time.monotonic()

    def add(self, name: str, counts: Counts, seconds: float = 0.0) -> None:
        """Records the end of an invocation."""
        self.results[name] = counts
        status = "FAIL" if counts.failures else "ok"
        self._print(f"{len(self.results):3}/{self.total} {status:<4} {seconds:3.0f} s  {name}  {counts.problem}")
        for skip in counts.skips:
            self._print(f"      SKIPPED {skip}")

    def print_heartbeat(self, test: RunningTest) -> None:
        """Names a test that is still running, if nothing was printed for a while."""
        if time.monotonic() - self.last_line > HEARTBEAT_SECONDS:
            self._print(f"{'running':>12} {test.seconds:3.0f} s  {test.invocation.name}")

    def _print(self, line: str) -> None:
        click.echo(line.rstrip())
        self.last_line = time.monotonic()


def counts_if_not_runnable(invocation: Invocation) -> Counts | None:
    """Returns the counts of an invocation that cannot start, or None if it can."""
    if invocation.skip:
        return Counts(skips=[f"{invocation.name}: {invocation.skip}"])
    if invocation.problem:
        return Counts(problem=invocation.problem)
    if invocation.program and not invocation.program.is_file():
        return Counts(problem="is not built")
    return None


def run_all(invocations: list[Invocation], root: Path, cores: int, timeout: float) -> dict[str, Counts]:
    """Runs invocations in parallel while they fit the cores. One that needs more cores than there are runs alone."""
    folder = cleanup.process_folder()  # removed when this process ends, with the files of killed tests
    os.chmod(folder, 0o711)  # under root, tests of permissions switch to another user
    progress = Progress(len(invocations))
    waiting: deque[Invocation] = deque()
    for invocation in sorted(invocations, key=lambda each: -each.cores):
        counts = counts_if_not_runnable(invocation)
        if counts is None:
            waiting.append(invocation)
        else:
            progress.add(invocation.name, counts)

    running: list[RunningTest] = []
    try:
        while waiting or running:
            busy_cores = sum(test.invocation.cores for test in running)
            if waiting and (not running or busy_cores + waiting[0].cores <= cores):
                running.append(RunningTest(waiting.popleft(), root, folder))
                continue
            time.sleep(0.02)
            progress.print_heartbeat(running[0])
            for test in list(running):
                if test.process.poll() is not None or test.seconds > timeout:
                    progress.add(test.invocation.name, test.finish(), test.seconds)
                    running.remove(test)
    finally:
        for test in running:
            signals.end(test.process)
    return progress.results


@click.command()
@click.option("--cuda", type=click.Choice(["on_cpu", "none"]), default="none", help="Where CUDA kernels run.")
@click.option("--full", is_flag=True, help="Include the long tests.")
@click.option("--part", type=click.Choice(["basic", "more"]), help="Those of `make test`, or the others [both].")
@click.option("--only", default="", metavar="REGEX", help="Select programs, files or tests by name.")
@click.option("--sanitized", type=click.Path(path_type=Path), help="Also run the C++ tests of this SANITIZE=1 build.")
@click.option("--targets", is_flag=True, help="Print the programs to build, or nothing for all.")
@click.option("--timeout", type=float, help="Seconds per program or file [600; 3600 with --full].")
@click.option("--root", type=click.Path(path_type=Path), default=ROOT, hidden=True)
def main(
    cuda: str,
    full: bool,
    part: str | None,
    only: str,
    sanitized: Path | None,
    targets: bool,
    timeout: float | None,
    root: Path,
) -> None:
    """Run the C++ and Python tests, and count them."""
    pattern = parse_only(only)
    invocations = list(pytest_invocations(root, pattern))  # the longest start first
    invocations += gtest_invocations(root, pattern, full, cuda)
    if sanitized:
        invocations += [each for each in sanitized_invocations(root, sanitized.absolute()) if pattern.search(each.name)]
    if part == "basic":
        invocations = [each for each in invocations if not slower_tests.includes(each.name)]
    elif part == "more":
        invocations = [each for each in invocations if slower_tests.includes(each.name)]
    if targets:
        for target in make_targets(invocations):
            click.echo(target)
        return

    os.environ.update(SKEWBENCH_TEST_FULL="1" if full else "", SKEWBENCH_TEST_CUDA=cuda)
    cleanup.catch_signals()
    started = time.monotonic()
    results = run_all(invocations, root, processors.cores(), timeout or (3600 if full else 600))
    if results:
        click.echo(f"\n{len(results)} runs in {time.monotonic() - started:.0f} s")
    else:
        click.echo(f"no program and no test has a name that matches '{only}'")
    for name, counts in results.items():
        if counts.failures:
            click.echo(f"failed: {name}")
    if part == "basic":
        click.echo("`make test-more` runs the slower tests, also those that need PyTorch.")
    passed = sum(counts.passed for counts in results.values())
    failed = sum(counts.failures for counts in results.values())
    skipped = sum(len(counts.skips) for counts in results.values())
    click.echo(f"{passed} passed, {failed} failed, {skipped} skipped")
    sys.exit(1 if failed or not passed else 0)


if __name__ == "__main__":
    main()
