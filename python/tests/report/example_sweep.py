"""A folder of example results, for the tests of tables, figures and the report."""

from __future__ import annotations

from pathlib import Path

from skewbench.report import layout, table
from skewbench.report.result_table import Cell, Grid
from skewbench.report.sweep_results import SweepResults
from skewbench.sweep import sweep_cases
from skewbench.sweep.case import Case
from tests.results.example_results import BUILD, DEFAULTS, case_string, write_example

NAN = float("nan")
GOOD = [[0.1, 0.1], [0.9, 0.9]]  # the accuracies of two workers, before and after training


class ExampleSweep:
    """Writes runs of two workers, unless their options say otherwise, and loads them."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def write(self, accuracy: list = GOOD, options: dict | None = None, **more: object) -> Path:
        """Takes the arguments of write_example()."""
        return write_example(self.folder, {"workers": "2", **(options or {})}, accuracy=accuracy, **more)

    def load(self, *expected: dict) -> SweepResults:
        """Returns the folder as a sweep that expects the cases with these options."""
        configs = [{**DEFAULTS, "workers": "2", **options} for options in expected]
        cases = [Case(case_string(config), config, config, BUILD) for config in configs]
        return sweep_cases.collect("s", self.folder, cases)

    def grid(self, metric: str = "mean", clock: str | None = None) -> Grid:
        return Grid(self.load().cases, metric, clock)

    def cell(self) -> Cell:
        """Returns the only cell."""
        (cell,) = self.grid().cells
        return cell

    def text(self, *expected: dict, target: float | None = None, **view: str) -> str:
        """Returns all tables as terminal text."""
        sweep = self.load(*expected)
        blocks = table.all_blocks(sweep, Grid(sweep.cases, **view), target)
        return "\n".join(layout.as_text(block) for block in blocks.values())
