"""When a run reaches a target accuracy, and whether --stop-at has ended it."""

from __future__ import annotations

import math

import numpy as np

from skewbench.results.run import Run

ROUNDING = 1e-10  # in %, as in the driver: 100 * 0.57 is below 57


def accuracy(run: Run) -> float | None:
    """Returns the accuracy of --stop-at in %, or None if it has a loss or nothing."""
    text = run.config.get("stop-at", "none")
    return float(text.removesuffix("%")) if text.endswith("%") else None


def stopped_at(run: Run) -> str:
    """Returns the target of --stop-at in words if the last evaluation meets it, or else an empty string."""
    percent = accuracy(run)
    if percent is not None:
        return f"{percent:g} %" if run.accuracy_percent("average")[-1] >= percent - ROUNDING else ""
    loss = run.config.get("stop-at", "none")
    lowest = 0 if math.isnan(run.lowest_loss) else run.lowest_loss
    return f"loss {loss}" if loss != "none" and run.rows["loss_of_average"][-1] - lowest <= float(loss) else ""


def reaching(run: Run, target: float, metric: str) -> int | None:
    """Returns the evaluation at which the accuracy `metric` reaches `target` percent, or None.

    A run that stopped at this target or a lower one is judged at its end, since it may have had to finish a round.
    """
    reached = run.accuracy_percent(metric) >= target - (ROUNDING if metric == "average" else 0)
    if metric == "average" and target >= (accuracy(run) or math.inf) and stopped_at(run):
        return run.evaluations - 1 if reached[-1] else None
    return int(np.argmax(reached)) if reached.any() else None
