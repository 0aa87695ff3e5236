"""Speed-up and efficiency, for sweeps that vary the number of ranks or nodes."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

import numpy as np

from skewbench.report import methods
from skewbench.report.layout import Block, time_text
from skewbench.report.result_table import Grid, driver_warnings

KINDS = {"strong": "fixed number of workers", "weak": "fixed workers per rank"}
DEFINITION = (
    "Speed-up is throughput without evaluation, relative to the fewest ranks. Efficiency is the fraction of ideal."
)
OVERSUBSCRIBED = "*: more ranks than cores, so this time is unreliable"
DISTURBED = "above 100 %: the run on the fewest ranks was disturbed or outgrew a cache; repeat it"


@dataclass
class Throughput:
    """The means over the seeds of one cell."""

    options: dict[str, str]
    workers: int
    ranks: int
    samples_per_second: float
    step_seconds: float
    oversubscribed: bool
    seed_mark: str


@dataclass
class Scaling:
    """Cells that differ only in their ranks, the fewest first. `kind` is a key of KINDS."""

    kind: str
    name: str
    points: list[Throughput]

    def speed_up(self, point: Throughput) -> float:
        return point.samples_per_second / self.points[0].samples_per_second

    def efficiency(self, point: Throughput) -> float:
        """In percent."""
        return 100 * self.speed_up(point) * self.points[0].ranks / point.ranks


def all_series(grid: Grid) -> list[Scaling]:
    """Returns the series of both kinds that have at least two points."""
    if not grid.values("ranks") and not grid.values("nodes"):
        return []
    points = _throughputs(grid)
    return [series for kind in KINDS for series in _series(points, kind)]


def _throughputs(grid: Grid) -> list[Throughput]:
    points = []
    for row in grid.rows:
        for skew, cell in row.cells.items():
            runs = cell.finished
            if not runs or not all(run.seconds()[-1] > 0 for run in runs):
                continue
            point = Throughput(
                options={**row.options, "skew": skew},
                workers=int(runs[0].config["workers"]),
                ranks=int(runs[0].environment["ranks"]),
                samples_per_second=np.mean([run.rows["samples"][-1] / run.seconds()[-1] for run in runs]),
                step_seconds=np.mean([run.seconds()[-1] / run.rows["step"][-1] for run in runs]),
                oversubscribed=any(run.oversubscribed for run in runs),
                seed_mark=grid.seed_mark(cell),
            )
            points.append(point)
    return sorted(points, key=lambda point: point.ranks)


def _series(points: list[Throughput], kind: str) -> list[Scaling]:
    alike = defaultdict(list)
    for point in points:
        alike[_description(point, kind)].append(point)

    groups: dict[tuple[str, ...], list[Throughput]] = defaultdict(list)
    for description, members in alike.items():
        repeats_ranks = len({point.ranks for point in members}) < len(members)  # on different numbers of nodes
        for point in members:
            nodes = (f"nodes {point.options.get('nodes')}",) if repeats_ranks else ()
            groups[description + nodes].append(point)
    groups = {description: members for description, members in groups.items() if len(members) > 1}

    series = []
    for (size, *details), members in groups.items():
        distinguishing = [detail for detail in details if not all(detail in other for other in groups)]
        series.append(Scaling(kind, ", ".join([size, *distinguishing]), members))
    return series


def _description(point: Throughput, kind: str) -> tuple[str, ...]:
    """Returns what the points of a series share: its size, then the other options."""
    size = f"{point.workers} workers" if kind == "strong" else f"{point.workers / point.ranks:g} workers per rank"
    others = [name for name in point.options if name not in ("algorithm", "ranks", "nodes", "workers")]
    return size, methods.name(point.options["algorithm"]), *(f"{name} {point.options[name]}" for name in others)


def block(grid: Grid) -> Block:
    """Returns the table of all series."""
    rows: list[list[str]] = []
    notes, disturbed = [], []
    for series in all_series(grid):
        notes.append(f"{series.kind} scaling: {KINDS[series.kind]}")
        for point in series.points:
            numbers = [
                time_text(point.step_seconds),
                f"{point.samples_per_second:.0f}",
                f"{series.speed_up(point):.2f}",
                f"{series.efficiency(point):.0f} %",
            ]
            if point.oversubscribed:
                numbers = [f"{text}*" for text in numbers]
                notes.append(OVERSUBSCRIBED)
            numbers = [text + point.seed_mark for text in numbers]
            if series.efficiency(point) > 105:
                notes.append(DISTURBED)
                disturbed.append(len(rows))
            rows.append([f"{series.kind}, {series.name}", str(point.ranks), *numbers])
    header = ["scaling", "ranks", "step", "samples/s", "speed-up", "efficiency"]
    table = Block("Speed-up by ranks", header, rows, notes=[DEFINITION, *dict.fromkeys(notes), *grid.seed_notes()])
    table.warn([OVERSUBSCRIBED], [index for index, row in enumerate(rows) if "*" in row[-1]])
    table.warn([DISTURBED], disturbed)
    table.warn(driver_warnings(grid.runs))
    return table
