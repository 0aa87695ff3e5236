"""Figures of the course of training: accuracy against epochs, bytes and time, and the consensus distance."""

from __future__ import annotations

import numpy as np

from skewbench.report import curves, table
from skewbench.report.curves import Curve, Quantity
from skewbench.report.figure_style import Drawing
from skewbench.report.result_table import CLOCKS, Grid
from skewbench.results.run import Run

EPOCHS = Quantity("epochs", lambda run: run.rows["epoch"])
PAYLOAD = Quantity("sent per worker (MB)", lambda run: run.payload_per_worker() / 1e6, log=True)
# Identical models are up to this far from their computed mean. Neural models train in float, these tasks in double.
FLOAT_ROUNDING = 1e-4
DOUBLE_ROUNDING = 1e-12
DOUBLE_MODELS = ("quadratics", "pca")


def accuracy_quantity(grid: Grid) -> Quantity:
    label = "test accuracy (%)"
    if grid.metric != "mean":
        label += f"\n{grid.metric_name()}"
    return Quantity(label, lambda run: run.accuracy_percent(grid.metric))


def time_quantity(grid: Grid) -> Quantity:
    def seconds(run: Run) -> np.ndarray:
        return np.where(run.rows["step"] > 0, run.seconds(grid.clock), 0)  # a log axis leaves out the start

    return Quantity(f"{CLOCKS[grid.clock]} (s)", seconds, log=True)


def time_caption(grid: Grid) -> str:
    text = table.clock_description(grid)
    if grid.clock == "measured" and any(run.oversubscribed for run in grid.runs):
        text += " Some runs had more ranks than cores, so their times are unreliable."
    return text


def _has_sent_nothing(curve: Curve) -> bool:
    runs = curve.cell.finished
    return bool(runs) and not any(run.payload_per_worker().any() for run in runs)


def _progress(grid: Grid, across: Quantity, name: str, remark: str = "") -> Drawing | None:
    """Draws the accuracy, or the loss if the task has no classes."""
    if grid.has_accuracy:
        title, up, caption = "Accuracy", accuracy_quantity(grid), f"Test accuracy ({grid.metric_name()})."
    else:
        is_negative = any((run.rows["loss_of_average"] < 0).any() for run in grid.runs)  # as a log-likelihood may be
        up = Quantity("loss", lambda run: run.rows["loss_of_average"], log=not is_negative)
        title, caption = "Loss", "Loss of the averaged model."
    lines = curves.all_curves(grid)
    silent = [curve for curve in lines if across is PAYLOAD and _has_sent_nothing(curve)]
    if silent:
        remark += " A horizontal line is the final value of runs that sent nothing."
    drawn = curves.draw(lines, across, up, levels=silent)
    if drawn is None:
        return None
    figure, seeds = drawn
    return Drawing(figure, f"{title} against {name}", f"{caption} {seeds} {remark}".strip())


def by_epochs(grid: Grid) -> Drawing | None:
    """The learning curves. There are none if by_skew() shows the only evaluation after the start."""
    if grid.has_accuracy and len(grid.skews) > 1 and all(run.evaluations <= 2 for run in grid.runs):
        return None
    return _progress(grid, EPOCHS, "epochs")


def by_bytes(grid: Grid) -> Drawing | None:
    """The learning curves against the payload."""
    return _progress(grid, PAYLOAD, "bytes", "Bytes are the payload on a worker's edges, as the mean over workers.")


def by_time(grid: Grid) -> Drawing | None:
    """The learning curves against the grid's clock."""
    return _progress(grid, time_quantity(grid), "time", time_caption(grid))


def _distance_beyond_rounding(run: Run) -> np.ndarray:
    rounding = DOUBLE_ROUNDING if run.config["model"] in DOUBLE_MODELS else FLOAT_ROUNDING
    distance = run.rows["consensus_distance"]
    return np.where((distance > rounding) & (run.rows["step"] > 0), distance, 0)


def consensus(grid: Grid) -> Drawing | None:
    """How far the workers' models are apart. Mere rounding is left out, as it would stretch the axis over decades."""
    lines = curves.all_curves(grid)
    drawn = curves.draw(lines, EPOCHS, Quantity("consensus distance", _distance_beyond_rounding, log=True))
    if drawn is None:
        return None
    figure, seeds = drawn
    caption = f"Root mean square distance of the workers' parameters from their mean. {seeds}"
    apart = {curve.name for curve in lines if any(_distance_beyond_rounding(run).any() for run in curve.cell.drawn)}
    identical = sorted({curve.name for curve in lines if not curve.cell.diverged} - apart)
    if identical:
        caption += f" Not drawn, because the models agree up to rounding: {'; '.join(identical)}."
    return Drawing(figure, "Consensus distance", caption)
