"""Computes speed-up and efficiency for sweeps that vary the number of ranks or nodes.

Both KINDS of scaling compare throughput with the series' smallest rank count, so perfect scaling is 100 % efficiency in both.
"""

from dataclasses import dataclass

import numpy as np

from skewbench.analysis.comm.comm_results import time_text
from skewbench.analysis.report import layout

KINDS = {"strong": "fixed number of workers", "weak": "fixed workers per rank"}
DEFINITION = "Speed-up is throughput (excluding evaluation) relative to the smallest rank count. Efficiency is its share of the ideal."


@dataclass
class Point:
    """The means over the seeds of one cell."""

    options: dict  # the options that identify the cell
    workers: int
    ranks: int
    rate: float  # samples per second, excluding evaluation
    step_seconds: float
    oversubscribed: bool


@dataclass
class Series:
    kind: str
    name: str
    points: list  # by increasing rank count

    def speed_up(self, point):
        return point.rate / self.points[0].rate

    def efficiency(self, point):
        """Returns the efficiency in percent."""
        return 100 * self.speed_up(point) * self.points[0].ranks / point.ranks


def series_of(grid):
    """Returns all Series of a result_table.Grid."""
    points = [
        point
        for (row, skew), cell in grid.cells.items()
        if (point := _point({**dict(zip(grid.row_options, row)), "skew": skew}, cell))
    ]
    found = []
    for kind in KINDS:
        groups = {}
        for point in points:
            size = (
                f"{point.workers} workers" if kind == "strong" else f"{point.workers / point.ranks:g} workers per rank"
            )
            same = {name: value for name, value in point.options.items() if name not in ("ranks", "nodes", "workers")}
            groups.setdefault((size, *same.items()), []).append(point)
        for key, group in list(groups.items()):
            if len({point.ranks for point in group}) < len(group):  # the same rank count on different node counts
                for point in groups.pop(key):
                    groups.setdefault((*key, ("nodes", point.options["nodes"])), []).append(point)
        groups = {key: sorted(group, key=lambda point: point.ranks) for key, group in groups.items() if len(group) > 1}
        shared = set.intersection(*map(set, groups)) if groups else set()
        for (size, *same), group in groups.items():
            apart = [
                value if name in ("algorithm", "norm", "topology", "skew", "mpi") else f"{name} {value}"
                for name, value in same
                if (name, value) not in shared
            ]
            found.append(Series(kind, ", ".join([size, *apart]), group))
    return found


def _point(options, cell):
    """Returns a Point, or None if no case has finished or the sweep sets neither ranks nor nodes."""
    runs = [
        case.run
        for case in cell.cases
        if case.finished and case.state != "DIVERGED" and {"ranks", "nodes"} & set(case.options)
    ]
    if not runs or not all(run.seconds()[-1] > 0 for run in runs):
        return None
    return Point(
        options,
        int(runs[0].config["workers"]),
        int(runs[0].environment["ranks"]),
        np.mean([run.rows["samples"][-1] / run.seconds()[-1] for run in runs]),
        np.mean([run.seconds()[-1] / run.rows["step"][-1] for run in runs]),
        any(run.oversubscribed for run in runs),
    )


def block(grid):
    """Returns the table, or None if there is no series."""
    rows, marked = [], False
    for series in series_of(grid):
        for point in series.points:
            mark = "*" if point.oversubscribed else ""
            marked = marked or point.oversubscribed
            rows.append(
                [
                    f"{series.kind}, {series.name}",
                    str(point.ranks),
                    f"{time_text(point.step_seconds)}{mark}",
                    f"{point.rate:.0f}{mark}",
                    f"{series.speed_up(point):.2f}{mark}",
                    f"{series.efficiency(point):.0f} %{mark}",
                ]
            )
    if not rows:
        return None
    notes = [f"{kind} scaling: {what}" for kind, what in KINDS.items() if any(row[0].startswith(kind) for row in rows)]
    notes.append(DEFINITION)
    if any(series.efficiency(point) > 105 for series in series_of(grid) for point in series.points):
        notes.append("above 100 %: the run on the fewest ranks was disturbed or outgrew a cache; repeat the runs")
    if marked:
        notes.append("*: more ranks than cores, so these times are unreliable")
    return layout.Block(
        "Speed-up by ranks", ["scaling", "ranks", "step", "samples/s", "speed-up", "efficiency"], rows, 1, notes
    )
