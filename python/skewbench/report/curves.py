"""Draws one quantity against another over the course of training, with a band over the seeds."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np

from skewbench.report import figure_style, methods
from skewbench.report.figure_style import plt, ticker
from skewbench.report.result_table import Cell, Grid, count_range
from skewbench.report.skew_names import skew_name
from skewbench.results.run import Run

PANEL_WIDTHS = {1: 3.6, 2: 2.7, 4: 2.7}  # inches, by the number of panels; two fill the text width of a paper
MAX_MARKERS = 12  # on one curve


@dataclass
class Quantity:
    """What an axis shows. `values` gives one number for each evaluation of a run."""

    label: str
    values: Callable[[Run], np.ndarray]
    log: bool = False

    def over_seeds(self, runs: list[Run]) -> np.ndarray:
        """Returns [seeds, evaluations], as far as the shortest run goes. Values that cannot be drawn are NaN.

        Runs that evaluate by simulated time may differ in that number. The last point then has the end of each.
        """
        length = min(run.evaluations for run in runs)
        values = np.array([self.values(run)[:length] for run in runs], dtype=float)
        if all(map(_has_full_length, runs)):
            values[:, -1] = [self.values(run)[-1] for run in runs]
        values[np.isinf(values)] = np.nan
        if self.log:
            values[values <= 0] = np.nan
        return values


def _has_full_length(run: Run) -> bool:
    return run.verdict == "PASSED" and run.config.get("stop-at", "none") == "none"


@dataclass
class Curve:
    """One method at one skew and one number of workers."""

    name: str
    style: dict
    skew: str
    workers: int
    cell: Cell


def all_curves(grid: Grid) -> list[Curve]:
    """Returns a curve for each cell that has an evaluation, ordered by workers, then skew, then row."""
    names = [methods.label(grid, row) for row in grid.rows]
    algorithms = {name: row.options["algorithm"] for name, row in zip(names, grid.rows)}
    styles = dict(zip(algorithms, figure_style.algorithm_styles(list(algorithms.values()))))
    curves = []
    for name, row in zip(names, grid.rows):
        for skew, cell in row.cells.items():
            if cell.runs:
                curves.append(Curve(name, styles[name], skew, int(cell.runs[0].config["workers"]), cell))
    return sorted(curves, key=lambda curve: (curve.workers, grid.skews.index(curve.skew)))


def draw(
    curves: list[Curve], x_axis: Quantity, y_axis: Quantity, levels: Sequence[Curve] = ()
) -> tuple[plt.Figure, str] | None:
    """Draws a panel for each skew and number of workers. Returns the figure and its caption, or None if it is empty.

    Curves that are also in `levels` become horizontal lines at their last value.
    """
    if not any(_points(curve, x_axis, y_axis)[0].size for curve in curves):
        return None
    curves = [curve for curve in curves if curve in levels or _points(curve, x_axis, y_axis)[0].size]
    has_several_sizes = len({curve.workers for curve in curves}) > 1
    by_title = defaultdict(list)
    for curve in curves:
        title = skew_name(curve.skew)
        if has_several_sizes:
            title += f", {curve.workers} workers"
        by_title[title].append(curve)

    width = PANEL_WIDTHS.get(len(by_title), 2)
    skews = len({curve.skew for curve in curves})
    has_row_per_size = has_several_sizes and skews in (3, 4)
    columns = skews if has_row_per_size else None
    figure, panels, columns = figure_style.panels(len(by_title), x_axis.label, columns, width, height=2.2, sharey=True)
    for panel, (title, members) in zip(panels, by_title.items()):
        panel.set_title(figure_style.panel_title(title, width))
        for curve in members:
            if curve in levels:
                panel.axhline(np.mean([y_axis.values(run)[-1] for run in curve.cell.finished]), **curve.style)
            else:
                _draw_curve(panel, curve, *_points(curve, x_axis, y_axis))
    for panel in panels[::columns]:
        panel.set_ylabel(y_axis.label)

    shared = panels[0]
    if x_axis.log:
        shared.set_xscale("log")
        figure_style.log_ticks(shared.xaxis)
    else:
        shared.set_xlim(left=0)
        shared.xaxis.set_major_locator(ticker.MaxNLocator(5, steps=[1, 2, 5, 10]))
    if y_axis.log:
        shared.set_yscale("log")
        figure_style.log_ticks(shared.yaxis)
    elif all(panel.dataLim.y0 >= 0 for panel in panels):
        shared.set_ylim(bottom=0)
    shared.minorticks_off()  # they have no labels, and are slow to draw
    figure_style.legend_below(figure, {curve.name: curve.style for curve in curves})
    return figure, _caption(curves)


def _points(curve: Curve, x_axis: Quantity, y_axis: Quantity) -> tuple[np.ndarray, np.ndarray]:
    """Returns x [points] as the mean over seeds, and y [seeds, points]."""
    x = x_axis.over_seeds(curve.cell.drawn).mean(axis=0)
    y = y_axis.over_seeds(curve.cell.drawn)
    is_drawn = np.isfinite(x) & np.isfinite(y).all(axis=0)
    return x[is_drawn], y[:, is_drawn]


def _draw_curve(panel: plt.Axes, curve: Curve, x: np.ndarray, y: np.ndarray) -> None:
    colour = curve.style["color"]
    mean = y.mean(axis=0)
    if len(y) > 1:
        panel.fill_between(x, y.min(axis=0), y.max(axis=0), color=colour, alpha=0.2, linewidth=0)
    panel.plot(x, mean, markevery=1 + len(x) // MAX_MARKERS, **curve.style)
    if curve.cell.diverged:
        panel.plot(x[-1], mean[-1], marker="x", markersize=9, markeredgewidth=2, color=colour)


def _caption(curves: list[Curve]) -> str:
    """Says which seeds the curves show, and explains the bands and crosses."""
    cells = [curve.cell for curve in curves]
    seeds = count_range(len(cell.drawn) for cell in cells)
    text = "One seed."
    if seeds != "1":
        text = f"Lines are means over {seeds} seeds; bands span the lowest to the highest seed."
    if any(len(cell.drawn) < len(cell.runs) for cell in cells):
        text += " Unfinished seeds are left out where another seed has finished."
    unfinished = dict.fromkeys(curve.name for curve in curves if curve.cell.drawn[0].state != "complete")
    if unfinished:
        text += f" No seed has finished for some curves of: {'; '.join(unfinished)}."
    uneven = [cell.drawn for cell in cells if len({run.evaluations for run in cell.drawn}) > 1]
    if not all(_has_full_length(run) for runs in uneven for run in runs):
        text += " A curve ends with its shortest seed."
    if any(cell.diverged for cell in cells):
        text += " A cross marks the last finite point of a curve of which a seed diverged."
    return text
