"""The numbers of a run that published tables and findings compare, named METRIC or METRIC@TARGET."""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import TYPE_CHECKING

import numpy as np

from skewbench import Error
from skewbench.names import unknown
from skewbench.report import cost_range
from skewbench.report.result_table import sample_size
from skewbench.results.stored import StoredRun

if TYPE_CHECKING:
    from skewbench.results.run import Run

# The metrics that are accuracies.
TOP_K = {"accuracy": 1, "worst": 1, "average": 1, "worst_class": 1, "after_gossip": 1, "top5": 5}
LABELS = {
    "accuracy": "accuracy in %",  # the mean over workers
    "worst": "worst worker's accuracy in %",
    "average": "averaged model's accuracy in %",
    "worst_class": "averaged model's accuracy in % on its worst class",
    "top5": "top-5 accuracy in %",
    "after_gossip": "accuracy in % after the closing rounds of averaging",
    "loss": "averaged model's loss",
    "payload": "bytes per worker",
    "payload_up": "upload bytes per worker",
    "virtual_seconds": "simulated seconds",
    "steps": "steps",
}
COSTS = ("payload", "payload_up", "virtual_seconds", "steps")


def label(name: str, runs: Iterable[Run] = ()) -> str:
    """Returns a metric of these runs in words, without its target."""
    metric = name.partition("@")[0]
    if metric == "worst" and (size := sample_size(runs)):
        return f"accuracy in % of the worst of {size} workers"
    return LABELS.get(metric, metric.replace("_", " "))


def curve(run: Run, metric: str) -> np.ndarray:
    """Returns a metric at each evaluation. A name that is not in LABELS is one that the run records, or an Error."""
    if metric == "accuracy":
        return run.accuracy_percent("mean")
    if metric in ("worst", "average", "worst_class", "top5"):
        return run.accuracy_percent(metric)
    if metric == "after_gossip":
        return 100 * curve(run, "accuracy_after_gossip")
    if metric == "loss":
        return run.rows["loss_of_average"]
    if metric == "payload":
        return run.payload_per_worker()
    if metric == "payload_up":
        up_and_down = run.payload_up_and_down()
        if up_and_down is None:
            raise Error(f"the metric payload_up needs the topology star, not {run.config['topology']}")
        return up_and_down[:, 0]
    if metric == "virtual_seconds":
        return run.seconds("simulated")
    if metric == "steps":
        return run.rows["step"]
    recorded = run.recorded_means()
    if metric not in recorded:
        raise unknown("metric", metric, {*LABELS, *recorded})
    return recorded[metric]


def chance_level(run: Run, metric: str) -> float:
    """Returns chance accuracy in %, or NaN if the metric is no accuracy or the classes are unknown."""
    if metric not in TOP_K or run.class_histogram is None:
        return math.nan
    classes = run.class_histogram.shape[1]
    return 100 * TOP_K[metric] / classes


def metric_value(run: Run, name: str, last: int = 1, epoch: float | None = None) -> float:
    """Returns one number of a run. A diverged run has chance accuracy, and reaches no target.

    METRIC is the mean of the `last` evaluations, or the value at `epoch` (NaN if it has no evaluation).
    "worst" takes that mean for each worker first, as RelaySum's Table 2 does.
    With `last` > 1, it raises Error for a run stored by version 2.0.0 or earlier.
    METRIC@TARGET is the value on reaching the target, or infinity. The target is an accuracy in %, such as 80 or
    95:top5. On quadratics it is a distance from the lowest loss.
    """
    metric, _, target = name.partition("@")
    values = curve(run, metric)
    if target:
        reached = _has_reached(run, target)
        if run.diverged or not reached.any():
            return math.inf
        return float(values[reached][0])
    if epoch is not None:
        distance = np.abs(run.rows["epoch"] - epoch)
        if distance.min() < 0.5:  # evaluations fall on whole steps
            return float(values[distance.argmin()])
    if run.diverged:
        return chance_level(run, metric)
    if epoch is not None:
        return math.nan
    after_training = int(np.count_nonzero(run.rows["step"]))
    count = min(last, max(1, after_training))  # step 0 counts only if it is alone
    if metric == "worst" and count > 1:
        return float(run.worst_to_end()[-count])
    return float(np.mean(values[-count:]))


def lowest_value(run: Run, name: str) -> float:
    """Returns the lower end of the range of one of COSTS at a target. Any other name gives metric_value()."""
    metric, _, target = name.partition("@")
    value = metric_value(run, name)
    is_thinned = isinstance(run, StoredRun) and not math.isnan(run.lowest_loss)  # it lacks the previous evaluation
    if not target or metric not in COSTS or math.isinf(value) or is_thinned:
        return value
    previous, _ = cost_range.ends(run.rows["step"], int(np.argmax(_has_reached(run, target))))
    return float(curve(run, metric)[previous])


def _has_reached(run: Run, target: str) -> np.ndarray:
    goal, _, kind = target.partition(":")
    if math.isnan(run.lowest_loss):
        return run.accuracy_percent(kind or "mean") >= float(goal)
    return run.rows["loss_of_average"] - run.lowest_loss <= float(goal)
