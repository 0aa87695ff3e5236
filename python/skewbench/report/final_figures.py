"""Figures of the last evaluation, against skew, the number of workers and the number of ranks."""

from __future__ import annotations

from collections import defaultdict

import numpy as np

from skewbench.names import counted
from skewbench.report import curves, figure_style, speed_up, tuning
from skewbench.report.curves import Curve, Quantity
from skewbench.report.figure_style import QUIET, Drawing, LineEnd, patches, plt, transforms
from skewbench.report.progress_figures import accuracy_quantity, time_caption, time_quantity
from skewbench.report.result_table import Grid, count_range
from skewbench.report.skew_names import skew_name

MARKER: dict = {"markersize": 4.5}  # of a last value
CROSS: dict = {"marker": "x", "markersize": 6, "markeredgewidth": 1.8, "linestyle": "none", "zorder": 4}  # diverged
CROSS_SPACING = 0.11  # inches
TICK_CHARACTER = 0.065  # inches
LOSS_COLOUR = "#e5484d"
LARGE_LOSS = 10  # points; smaller losses never get the full colour, so that noise stays pale


def _ended_curves(grid: Grid) -> list[Curve]:
    """Returns the curves with a finished or a diverged seed."""
    return [curve for curve in curves.all_curves(grid) if curve.cell.finished or curve.cell.diverged]


def _last_values(curve: Curve, quantity: Quantity) -> list[float]:
    """Returns a value for each finished seed, or only NaN if there is none."""
    return [quantity.values(run)[-1] for run in curve.cell.finished] or [np.nan]


def _last_mean(curve: Curve, quantity: Quantity) -> float:
    return float(np.mean(_last_values(curve, quantity)))


def _draw_last_values(panel: plt.Axes, quantity: Quantity, points: list[tuple[int, Curve]], ticks: list[int]) -> None:
    """Draws a line for each method through `points`, each an x and its curve. A tick without a value leaves a gap."""
    by_name: dict[str, dict[int, list[float]]] = defaultdict(dict)
    styles = {curve.name: curve.style for _, curve in points}
    diverged = defaultdict(list)
    for x, curve in points:
        by_name[curve.name][x] = _last_values(curve, quantity)
        if curve.cell.diverged:
            diverged[x].append(curve.style["color"])
    for name, values in by_name.items():
        seeds = [values.get(x, [np.nan]) for x in ticks]
        panel.plot(ticks, list(map(np.mean, seeds)), **styles[name] | MARKER)
        panel.vlines(ticks, list(map(min, seeds)), list(map(max, seeds)), color=styles[name]["color"], linewidth=0.9)
    assert isinstance(panel.figure, plt.Figure)
    for x, colours in diverged.items():
        for place, colour in enumerate(colours):
            inches = CROSS_SPACING * (place - (len(colours) - 1) / 2)
            shift = transforms.ScaledTranslation(inches, 0, panel.figure.dpi_scale_trans)
            panel.plot(x, 0, **CROSS, color=colour, transform=panel.get_xaxis_transform() + shift, clip_on=False)


def _line_ends(lines: list[Curve], quantity: Quantity) -> list[LineEnd]:
    """Returns each method at its most workers and strongest skew, the highest first. Diverged ones come last."""
    ends = {}
    for curve in lines:
        height = np.nan_to_num(_last_mean(curve, quantity), nan=-np.inf)
        ends[curve.name] = LineEnd(height, curve.name, curve.style | MARKER)
    return sorted(ends.values(), key=lambda end: -end.height)


def _name_last_values(panel: plt.Axes, lines: list[Curve], quantity: Quantity) -> None:
    ends = _line_ends(lines, quantity)
    if any(curve.cell.diverged for curve in lines):
        ends.append(LineEnd(-np.inf, "diverged", CROSS | {"color": figure_style.INK}))
    figure_style.name_lines(panel, ends)


def _last_values_caption(grid: Grid, lines: list[Curve]) -> str:
    seeds = count_range(len(curve.cell.finished) for curve in lines if curve.cell.finished)
    text = "One seed." if seeds == "1" else f"Means over {seeds} seeds. Whiskers span the lowest to the highest seed."
    if any(curve.cell.diverged for curve in lines):
        text += " A cross on the axis means that a seed diverged."
    if any(not cell.finished and not cell.diverged for cell in grid.cells):
        text += " Unfinished runs are not drawn."
    if grid.stops_at_target:
        text += " Some runs stop at a target, so these values do not rank the methods."
    return text


def _skew_panels(
    skews: list[str], counts: list[int], min_width: float, height: float
) -> tuple[plt.Figure, list[plt.Axes], int]:
    """Returns figure_style.panels() with a panel for each number of workers, and the skews at x = 0, 1, ..."""
    labels = [figure_style.wrapped(skew_name(skew), 12) for skew in skews]
    longest = max(len(line) for label in labels for line in label.splitlines())
    width = max(len(skews) * longest * TICK_CHARACTER, min_width)
    columns = len(counts) if len(counts) <= 4 else 3
    figure, panels, _ = figure_style.panels(len(counts), "", columns, width, height, gap=0.2, sharey=True)
    for panel, count in zip(panels, counts):
        panel.set(title=counted(count, "worker"), xlim=(-0.5, len(skews) - 0.5))
        panel.set_xticks(range(len(skews)), labels, fontsize=8.5)
        panel.grid(axis="x", visible=False)
    return figure, panels, columns


def by_skew(grid: Grid) -> Drawing | None:
    """The last accuracy against skew, with a line for each method and a panel for each number of workers."""
    accuracy = accuracy_quantity(grid)
    lines = [curve for curve in _ended_curves(grid) if curve.cell.diverged or np.isfinite(_last_mean(curve, accuracy))]
    skews = [skew for skew in grid.skews if any(curve.skew == skew for curve in lines)]
    if len(skews) < 2 or not any(curve.cell.finished for curve in lines):
        return None

    counts = sorted({curve.workers for curve in lines})
    figure, panels, columns = _skew_panels(skews, counts, min_width=3.2 if len(counts) == 1 else 1.6, height=2.8)
    for panel, count in zip(panels, counts):
        points = [(skews.index(curve.skew), curve) for curve in lines if curve.workers == count]
        _draw_last_values(panel, accuracy, points, list(range(len(skews))))
    for panel in panels[::columns]:
        panel.set_ylabel(accuracy.label)
    for panel in panels[-columns:]:
        panel.set_xlabel("skew, mild to strong")
    _name_last_values(panels[columns - 1], lines, accuracy)

    caption = f"Test accuracy ({grid.metric_name()}) at the last evaluation. {_last_values_caption(grid, lines)}"
    distances = [
        f"{distance:.2f} for {skew_name(skew)}" for skew in skews if (distance := grid.label_skew(skew)) is not None
    ]
    if distances:
        caption += f" The mean total variation distance of a worker's classes from all data is {', '.join(distances)}."
    return Drawing(figure, "Accuracy against skew", caption)


def points_lost(grid: Grid) -> Drawing | None:
    """A heat map of the accuracy that each method loses against its own runs on IID data."""
    accuracy = accuracy_quantity(grid)
    ended = _ended_curves(grid)
    on_iid = {(curve.name, curve.workers): _last_mean(curve, accuracy) for curve in ended if curve.skew == "iid"}
    lines, losses = [], []
    for curve in ended:
        baseline = on_iid.get((curve.name, curve.workers), np.nan)
        if curve.skew != "iid" and np.isfinite(baseline):
            lines.append(curve)
            losses.append(baseline - _last_mean(curve, accuracy))
    if not np.isfinite(losses).any():
        return None

    names = [end.name for end in _line_ends(lines, accuracy)]
    if grid.stops_at_target or not tuning.is_ranked(grid):
        names.sort()
    skews = [skew for skew in grid.skews if any(curve.skew == skew for curve in lines)]
    counts = sorted({curve.workers for curve in lines})
    figure, panels, _ = _skew_panels(skews, counts, min_width=1, height=0.28 * len(names))
    full_colour = max(np.nanmax(losses), LARGE_LOSS)
    for curve, loss in zip(lines, losses):
        panel, x, y = panels[counts.index(curve.workers)], skews.index(curve.skew), names.index(curve.name)
        if curve.cell.diverged:
            panel.plot(x, y, **CROSS, color=figure_style.INK)
        elif np.isfinite(loss):
            opacity = 0.05 + 0.8 * max(loss, 0) / full_colour  # not a pale colour, so that it suits a dark page too
            panel.add_artist(patches.Rectangle((x - 0.49, y - 0.47), 0.98, 0.94, facecolor=LOSS_COLOUR, alpha=opacity))
            panel.text(x, y, f"{round(loss, 1) + 0.0:.1f}", ha="center", va="center_baseline")  # -0.0 + 0.0 is 0.0
    for panel in panels:
        panel.set_yticks(range(len(names)), list(map(figure_style.drawable, names)))
        panel.set(ylim=(len(names) - 0.5, -0.5), frame_on=False)
        panel.tick_params(length=0)
        panel.grid(visible=False)
    figure.suptitle(
        "points of accuracy lost against IID data",
        x=0,
        y=1 + 0.5 / figure.get_figheight(),
        ha="left",
        fontsize="medium",
    )

    caption = (
        f"Test accuracy ({grid.metric_name()}) on IID data minus that at each skew, in percentage points. "
        "Both are means over the finished seeds of the same method and number of workers. A negative number is a gain."
    )
    if any(curve.cell.diverged for curve in lines):
        caption += " A cross means that a seed diverged."
    if len(lines) < len(names) * len(skews) * len(counts):
        caption += " An empty cell lacks one of the two accuracies."
    if len(names) < len({curve.name for curve in ended}):
        caption += " Only methods with both IID and skewed runs are shown."
    return Drawing(figure, "Accuracy lost against IID data", caption)


def by_workers(grid: Grid) -> Drawing | None:
    """The last accuracy and the total time against the number of workers, with a column of panels for each skew."""
    ended = _ended_curves(grid)
    finished = [curve for curve in ended if curve.cell.finished]
    skews = [skew for skew in grid.skews if any(curve.skew == skew for curve in finished)]
    lines = [curve for curve in ended if curve.skew in skews]
    counts = sorted({curve.workers for curve in lines})
    accuracy, time = accuracy_quantity(grid), time_quantity(grid)
    quantities = [quantity for quantity in (accuracy, time) if _is_known_at_each_skew(quantity, finished)]
    if len(counts) < 2 or not quantities:
        return None

    columns = len(skews)
    width = curves.PANEL_WIDTHS[1] if columns == 1 else 1.8
    figure, panels, _ = figure_style.panels(len(quantities) * columns, "", columns, width, 2.1, sharey="row")
    for row, quantity in enumerate(quantities):
        for panel, skew in zip(panels[row * columns :], skews):
            panel.set(title=figure_style.panel_title(skew_name(skew), width), xscale="log", xlabel="workers")
            panel.tick_params(labelbottom=True)
            points = [(curve.workers, curve) for curve in lines if curve.skew == skew]
            _draw_last_values(panel, quantity, points, counts)
        panels[row * columns].set(ylabel=quantity.label, ylim=(0 if quantity is time else None, None))
    panels[0].set_xlim(counts[0] / 1.2, counts[-1] * 1.2)
    figure_style.fixed_ticks(panels[0].xaxis, counts)
    _name_last_values(panels[columns - 1], lines, quantities[0])

    caption = f"Values at the last evaluation. {_last_values_caption(grid, lines)} "
    if grid.has_accuracy:
        caption += f"The accuracy is that of the {grid.metric_name()}. "
    return Drawing(figure, "Scaling with the number of workers", caption + time_caption(grid))


def _is_known_at_each_skew(quantity: Quantity, lines: list[Curve]) -> bool:
    known = [curve for curve in lines if np.isfinite(_last_mean(curve, quantity))]
    return {curve.skew for curve in known} == {curve.skew for curve in lines}


def by_ranks(grid: Grid) -> Drawing | None:
    """Speed-up and efficiency, with a row of panels for each kind of scaling."""
    kinds = defaultdict(list)
    for series in speed_up.all_series(grid):
        kinds[series.kind].append(series)
    if not kinds:
        return None
    points = [point for members in kinds.values() for series in members for point in series.points]
    counts = sorted({point.ranks for point in points})

    figure, panels, _ = figure_style.panels(2 * len(kinds), "ranks", columns=2, gap=0.7)
    for left, right, (kind, members) in zip(panels[::2], panels[1::2], kinds.items()):
        ends = []
        styles = figure_style.algorithm_styles([series.points[0].options["algorithm"] for series in members])
        for series, style in zip(members, styles):
            _draw_scaling(left, right, series, style)
            ends.append(LineEnd(series.efficiency(series.points[-1]), series.name, style))
        left.set(title=f"{kind} scaling", ylabel="speed-up", xscale="log", yscale="log")
        right.set(ylabel="efficiency (%)", ylim=(0, 1.05 * right.get_ylim()[1]))
        figure_style.fixed_ticks(left.xaxis, counts)
        figure_style.fixed_ticks(left.yaxis, [count / counts[0] for count in counts])
        figure_style.name_lines(right, ends)

    sentences = [speed_up.DEFINITION, "Thin grey lines show perfect scaling."]
    sentences += [f"{kind.capitalize()} scaling: {speed_up.KINDS[kind]}." for kind in kinds]
    if any(point.oversubscribed for point in points):
        sentences.append("Hollow markers: more ranks than cores, so the times are unreliable.")
    return Drawing(figure, "Speed-up by ranks", " ".join(sentences))


def _draw_scaling(left: plt.Axes, right: plt.Axes, series: speed_up.Scaling, style: dict) -> None:
    ranks = np.array([point.ranks for point in series.points])
    left.plot(ranks, ranks / ranks[0], color=QUIET, linewidth=0.7)
    right.axhline(100, color=QUIET, linewidth=0.7)
    for panel, value in ((left, series.speed_up), (right, series.efficiency)):
        panel.plot(ranks, [value(point) for point in series.points], **style)
        for point in series.points:
            if point.oversubscribed:
                panel.plot(point.ranks, value(point), **{**style, "markersize": 6, "markerfacecolor": "white"})
