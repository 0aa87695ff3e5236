"""Figures of a single run: what its algorithm recorded, and how much each worker took part."""

from __future__ import annotations

import textwrap

import numpy as np

from skewbench.report import figure_style
from skewbench.report.curves import Curve
from skewbench.report.figure_style import QUIET, Drawing, plt, ticker
from skewbench.report.progress_figures import EPOCHS, time_quantity
from skewbench.report.result_table import Grid
from skewbench.report.skew_names import skew_name
from skewbench.results.run import CLOCK, METRIC_PREFIX, OWN_PREFIX, SHARE, STALENESS
from skewbench.results.stored import StoredRun

MAX_BARS = 50  # in a panel; more values are drawn as dots


def recorded_values(grid: Grid, curve: Curve) -> Drawing:
    """The first seed of a curve, with a panel for each value that its algorithm recorded and for the bytes sent."""
    run = curve.cell.drawn[0]
    shown = {run.descriptions[name]: values for name, values in run.recorded.items() if name != CLOCK}
    for name in run.metric_names:
        shown[run.descriptions[METRIC_PREFIX + name]] = run.metric_of_workers(name)
    for name in run.own_score_names:
        shown[run.descriptions[OWN_PREFIX + name]] = run.own_scores(name)
    up_and_down = run.payload_up_and_down()
    if up_and_down is None:
        shown["payload sent by a worker (MB)"] = run.rows["payload_bytes"] / 1e6
    else:
        up, down = np.hsplit(up_and_down / 1e6, 2)
        shown["payload up, from a worker to the centre (MB)"] = up
        shown["payload down, from the centre to a worker (MB)"] = down
    shown = {description: values for description, values in shown.items() if np.isfinite(values).any()}

    across = time_quantity(grid) if grid.clock == "simulated" and not run.has_old_clock else EPOCHS
    x = across.values(run)
    figure, panels, _ = figure_style.panels(len(shown), across.label, height=1.7, gap=0.65)
    for panel, (description, values) in zip(panels, shown.items()):
        if np.ptp(values, axis=1).any():
            panel.plot(x, values, color=curve.style["color"], linewidth=0.6, alpha=0.5)
        panel.plot(x, values.mean(axis=1), **curve.style)
        panel.set_title(textwrap.fill(description, 36), fontsize=9, fontweight="normal")
        panel.xaxis.set_major_locator(ticker.MaxNLocator(4))
        if not (values < 0).any():
            panel.set_ylim(bottom=0)
    caption = "What the run recorded. The thick line is the mean; thin lines show the workers if they differ."
    return Drawing(figure, f"{curve.name} at {skew_name(curve.skew)}, seed {run.config['seed']}", caption)


def participation(curve: Curve) -> Drawing | None:
    """The last evaluation of a curve's first seed: the workers' shares and staleness, and the accuracy by class."""
    run = curve.cell.drawn[0]
    if isinstance(run, StoredRun):  # it has only means
        return None
    shown = [("share of the updates (%)", "worker", 100 * run.recorded[SHARE][-1], 100 / curve.workers)]
    caption = f"After {run.rows['epoch'][-1]:.3g} epochs. Dashed lines: an equal share"
    if STALENESS in run.recorded:
        shown.append(("mean staleness", "worker", run.recorded[STALENESS][-1], run.recorded_means()[STALENESS][-1]))
        caption += "; the mean staleness, weighted by the shares"
    if run.accuracy_by_class is not None and np.isfinite(run.accuracy_percent("worst_class")[-1]):
        by_class, overall = 100 * run.accuracy_by_class[-1], run.accuracy_percent("average")[-1]
        shown.append(("averaged model's accuracy (%)", "class", by_class, overall))
        caption += "; the accuracy on all classes"

    figure, panels, _ = figure_style.panels(len(shown), height=1.7, gap=0.5, sharex=False)
    for panel, (title, across, values, level) in zip(panels, shown):
        _draw_by_number(panel, values, curve.style["color"])
        panel.axhline(level, color=figure_style.INK, linewidth=0.9, linestyle="--")
        panel.set_title(title, fontsize=9, fontweight="normal")
        panel.set(xlabel=across, ylim=(0, 100 if across == "class" else None))
    if any(np.isnan(values).any() for _, _, values, _ in shown):
        caption += ". A cross on the axis marks a worker without updates, or a class without test samples"
    title = (
        f"Participation in {curve.name} at {skew_name(curve.skew)}, {curve.workers} workers, seed {run.config['seed']}"
    )
    return Drawing(figure, title, caption + ".")


def _draw_by_number(panel: plt.Axes, values: np.ndarray, colour: str) -> None:
    """Draws a value for each worker or class. A cross distinguishes NaN from 0."""
    numbers = np.arange(len(values))
    is_known = ~np.isnan(values)
    if len(values) <= MAX_BARS:
        panel.bar(numbers[is_known], values[is_known], color=colour)
    else:
        panel.plot(numbers, values, ".", color=colour, markersize=2.5, clip_on=False)
    if not is_known.all():
        panel.plot(numbers[~is_known], 0 * numbers[~is_known], "x", color=QUIET, markersize=4, clip_on=False)
    panel.xaxis.set_major_locator(ticker.MaxNLocator(11 if len(values) <= 10 else 5, integer=True, steps=[1, 2, 5, 10]))
    panel.grid(axis="x", visible=False)
