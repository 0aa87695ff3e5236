"""Plots each published accuracy that we ran at full scale against ours."""

from __future__ import annotations

import math
import statistics
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from skewbench import Error
from skewbench.papers import verdict
from skewbench.papers.comparison import CellResult
from skewbench.papers.published import PublishedTable

if TYPE_CHECKING:
    from matplotlib.axes import Axes

AT_FULL_SCALE = (verdict.AGREES, verdict.DIFFERS, verdict.UNDECIDED, verdict.NO_VERDICT)
FAR = 5  # points of accuracy, from which the figure names a cell
NUMBER: dict = {"ha": "center", "va": "center_baseline", "fontsize": 8}  # the style of the number beside such a cell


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


def accuracy_points(table: PublishedTable, results: list[CellResult]) -> list[Point]:
    """Returns a point for each accuracy run at full scale. Of two learning rates it takes the first, the paper's."""
    points = {}
    for result in results:
        cell, judgement = result.cell, result.judgement
        if judgement.verdict not in AT_FULL_SCALE or not cell.is_accuracy or table.against:
            continue
        if not cell.published or cell.published["value"] == "diverged" or cell in points:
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


def by_paper(points: list[Point]) -> dict[str, list[Point]]:
    """Groups the points. A median over all papers would mostly reflect those with many cheap cells."""
    papers = defaultdict(list)
    for point in points:
        papers[point.paper].append(point)
    return papers


def summary(points: list[Point]) -> str:
    """Returns the number of points, which must not be 0, and their median distance from the diagonal."""
    median = statistics.median(point.distance for point in points)
    if len(points) == 1:
        return f"1 accuracy, distance {median:.1f} points"
    return f"{len(points)} accuracies, median distance {median:.1f} points"


def draw(points: list[Point], path: Path) -> None:
    """Writes the figure as SVG, PDF or PNG. Raises Error if there is no point."""
    from skewbench.report import figure_style  # Matplotlib is slow to load

    if not points:
        raise Error("no published accuracy has stored runs at full scale, so there is nothing to draw")
    papers = by_paper(points)
    values = [value for point in points for value in (point.published, point.ours)]
    ends = (min(values) - 5, max(values) + 2)  # with room for the number of an outlier
    with figure_style.plt.rc_context(figure_style.STYLE):
        figure, (axis,), _ = figure_style.panels(1, "published accuracy (%)", width=3.6, height=3.6)
        axis.plot(ends, ends, color=figure_style.QUIET, linewidth=1)
        for (paper, own), style in zip(papers.items(), figure_style.distinct_styles(len(papers))):
            published, ours = [point.published for point in own], [point.ours for point in own]
            label = f"{paper}\n{summary(own)}"
            axis.scatter(published, ours, s=26, color=style["color"], marker=style["marker"], alpha=0.75, label=label)
        axis.set(xlim=ends, ylim=ends, ylabel="ours (%), mean of the seeds", title="Published accuracies and ours")
        axis.legend(loc="upper left", bbox_to_anchor=(1.04, 1), handlelength=1, borderaxespad=0, borderpad=0)
        _name_far_points(axis, points)
        figure_style.save(figure, path)


def _name_far_points(axis: Axes, points: list[Point]) -> None:
    """Numbers the points that are far from the diagonal, the farthest first, and lists them below the legend."""
    far = sorted((point for point in points if point.distance >= FAR), key=lambda point: -point.distance)
    lines = [f"{FAR} or more points apart (ours − published):"] if far else []
    for number, point in enumerate(far, 1):
        offset = _free_side(point, points)
        axis.annotate(str(number), (point.published, point.ours), offset, textcoords="offset points", **NUMBER)
        lines.append(f"{number}   {_label(point)} ({point.ours - point.published:+.0f})".replace("(-", "(−"))
    legend = axis.get_legend()
    assert legend
    axis.annotate("\n".join(lines), (0, -0.15), xycoords=legend, va="top", fontsize=8.5, linespacing=1.7)


def _free_side(point: Point, points: list[Point]) -> tuple[float, float]:
    """Returns the offset of a marker's number, in typographic points: away from the nearest other marker."""
    steps = [(point.published - other.published, point.ours - other.ours) for other in points if other is not point]
    across, up = min(steps, key=lambda step: math.hypot(*step), default=(1, 0))
    angle = math.atan2(up, across)
    return 8 * math.cos(angle), 8 * math.sin(angle)


def _label(point: Point) -> str:
    if point.failed:
        return f"{point.name}: {point.failed} of {point.runs} runs fail"
    return point.name
