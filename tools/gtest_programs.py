"""Finds the GoogleTest programs, with the ranks, thread orders and variables that their sources ask for."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from skewbench.paths import BUILD, ROOT

FOLDERS = ("base", "kernels", "comm", "partitions", "bench", "tools/emulator")
THREAD_ORDERS = ("forward", "reversed", "random:1")  # within a block, for CUDA kernels that run on the CPU


@dataclass(frozen=True)
class Program:
    """The program of one *_test.cc. `name` is the path of that file below the repository, without the suffix."""

    name: str
    source: str

    @property
    def uses_mpi(self) -> bool:
        return self.name.endswith("_mpi_test")

    @property
    def runs_cuda(self) -> bool:
        return self.name.endswith(("_cuda_test", "_cuda_mpi_test"))

    @property
    def tests_emulator(self) -> bool:
        return self.name.startswith("tools/emulator/")

    def path(self, build: Path, on_gpu: bool = False) -> Path:
        """Returns where make puts the program."""
        if not self.runs_cuda:
            return build / "tests" / self.name
        return build / ("gpu" if on_gpu else "cuda_on_cpu") / "tests" / self.name

    def ranks(self, full: bool = False) -> list[int]:
        """Returns the numbers of the line "// ranks: 1 2 3". With `full`, "// full ranks:" replaces it."""
        counts = self._declared("ranks")
        if full:
            counts = self._declared("full ranks") or counts
        return [int(count) for count in counts]

    def environment(self, full: bool = False) -> dict[str, str]:
        """Returns the variables of "// environment: NAME=VALUE". With `full`, "// full environment:" adds to them."""
        pairs = self._declared("environment")
        if full:
            pairs += self._declared("full environment")
        return dict(pair.split("=", 1) for pair in pairs)

    def thread_orders(self, full: bool = False) -> tuple[str, ...]:
        """Returns the orders in which the emulator runs the program. Kernel tests always get all of them."""
        if full or self.name.startswith("kernels/"):
            return THREAD_ORDERS
        return (self.environment().get("SKEWBENCH_CUDA_ORDER", THREAD_ORDERS[0]),)

    def filters(self, pattern: re.Pattern) -> list[str]:
        """Returns the values of --gtest_filter for the tests that `pattern` matches, or names as the log does."""
        declared = re.findall(r"^[A-Z_]*TEST[A-Z_]*\(\s*(\w+),\s*(\w+)\)", self.source, re.MULTILINE)
        filters = [f"*{suite}.{test}*" for suite, test in declared if pattern.search(f"{suite}.{test}")]
        for name in pattern.pattern.split("|"):
            # The log has Instance/Suite/Type.Test/Parameter. A quoted suite is registered at run time.
            parts = re.fullmatch(r"(?:\w+/)?(?P<suite>[A-Za-z]\w*)(?:/\d+)?\.(?P<test>\w+)(?:/\w+)?", name)
            if parts and (parts.groups() in declared or f'("{parts["suite"]}",' in self.source):
                filters += [name, f"*/{name}", f"{name}/*"]
        return filters

    def _declared(self, label: str) -> list[str]:
        line = re.search(rf"^// {label}: *(.*)$", self.source, re.MULTILINE)
        return line[1].split() if line else []


def find(root: Path) -> list[Program]:
    """Returns all test programs of the repository, sorted by name."""
    programs = []
    for folder in FOLDERS:
        for path in (root / folder).rglob("*_test.cc"):
            name = str(path.relative_to(root).with_suffix(""))
            programs.append(Program(name, path.read_text(encoding="utf-8")))
    return sorted(programs, key=lambda program: program.name)


def write_gpu_list(build: Path) -> None:
    """Writes BUILD/gpu/tests.txt for gpu_day: one run per line, with the rank count of an MPI test."""
    lines = []
    for program in reversed(find(ROOT)):  # kernels first
        if not program.runs_cuda or program.tests_emulator:
            continue
        if program.ranks():
            lines += [f"{program.name} {ranks}\n" for ranks in program.ranks()]
        else:
            lines.append(f"{program.name}\n")
    (build / "gpu").mkdir(exist_ok=True)
    (build / "gpu/tests.txt").write_text("".join(lines))


if __name__ == "__main__":
    write_gpu_list(BUILD)
