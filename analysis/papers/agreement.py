"""Sets each published accuracy that we ran at full scale against ours, as one figure."""

from __future__ import annotations

import math
import statistics
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

from skewbench import Error
from skewbench.analysis.papers import verdict
from skewbench.analysis.papers.comparison import CellResult
from skewbench.analysis.papers.published import PublishedTable

AT_FULL_SCALE = (verdict.AGREES, verdict.OFF, verdict.UNDECIDED, verdict.NO_VERDICT)
FAR = 5  # points of accuracy, from which the figure names a cell
LINE = 0.04  # the height of such a name, as a part of the axis
SLOPE = 0.35  # of the line from a marker down to its name, so that it misses other markers of the same height


@dataclass
class Point:
    """A published accuracy and the mean of our seeds, in %."""

    paper: str  # as in the legend, where cells without a verdict have a marker of their own
    name: str
    published: float
    ours: float
    failed: int  # runs that diverged or ended at chance level; they count in the mean
    runs: int

    @property
    def distance(self) -> float:
        return abs(self.ours - self.published)


def points_of(table: PublishedTable, results: list[CellResult]) -> list[Point]:
    """Returns a point for each accuracy run at full scale. Of two learning rates it takes the first, the paper's."""
    points = {}
    for result in results:
        cell, judgement = result.cell, result.judgement
        if judgement.verdict not in AT_FULL_SCALE or not cell.is_accuracy or table.against:
            continue
        if cell.published["value"] == "diverged" or cell in points:
            continue
        values = list(judgement.values.values())
        mean = statistics.fmean(values)
        if math.isnan(mean):  # a run has ended before the cell's epoch
            continue
        paper = table.paper
        if cell.no_verdict:
            paper += " (no verdict)"
        name = f"{cell.row}, {table.axis} {cell.column}"
        published = float(cell.published["value"])
        points[cell] = Point(paper, name, published, mean, judgement.failed, len(values))
    return list(points.values())


def summary(points: list[Point]) -> str:
    """Returns the number of points, which must not be 0, and their median distance from the diagonal."""
    median = statistics.median(point.distance for point in points)
    return f"{len(points)} published accuracies, median distance {median:.2f} points"


def draw(points: list[Point], path: Path) -> None:
    """Writes the figure as SVG, PDF or PNG. Raises Error if there is no point."""
    from skewbench.analysis.figures import figure_style  # Matplotlib is slow to load

    if not points:
        raise Error("no published accuracy has stored runs at full scale, so there is nothing to draw")
    by_paper = defaultdict(list)
    for point in points:
        by_paper[point.paper].append(point)
    values = [value for point in points for value in (point.published, point.ours)]
    ends = (min(values) - 2, max(values) + 2)
    with figure_style.plt.rc_context(figure_style.STYLE):
        figure, (axis,), _ = figure_style.panels(1, "published accuracy (%)", width=3.6, height=3.6)
        axis.plot(ends, ends, color=figure_style.QUIET, linewidth=1)
        for (paper, own), look in zip(by_paper.items(), figure_style.distinct_looks(len(by_paper))):
            published, ours = [point.published for point in own], [point.ours for point in own]
            axis.scatter(published, ours, s=26, color=look["color"], marker=look["marker"], alpha=0.75, label=paper)
        leader = {"arrowstyle": "-", "color": figure_style.QUIET, "linewidth": 0.6, "relpos": (0, 0.5)}
        for point, place in _places_of_labels(points, *ends):
            marker = (point.published, point.ours)
            axis.annotate(_label(point), marker, place, va="center", fontsize=8, arrowprops=leader)
        axis.set(xlim=ends, ylim=ends, ylabel="ours (%), mean of the seeds", title=summary(points))
        axis.legend(loc="upper left", frameon=True, handlelength=1)
        figure_style.save(figure, path)


def _places_of_labels(points: list[Point], low: float, high: float) -> list[tuple[Point, tuple[float, float]]]:
    """Places the names of far points in a column to the right of the axes, where they cover no marker."""

    def wanted_height(point: Point) -> float:
        return point.ours - SLOPE * (high - point.published)

    line = LINE * (high - low)
    far = [point for point in points if point.distance >= FAR]
    places, height = [], math.inf
    for point in sorted(far, key=wanted_height, reverse=True):
        height = min(wanted_height(point), height - line)
        places.append((point, (high + line, height)))
    return places


def _label(point: Point) -> str:
    if point.failed:
        return f"{point.name}: {point.failed} of {point.runs} runs fail"
    return point.name
