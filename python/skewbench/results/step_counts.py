"""Counts the steps of a run on quadratics as the RelaySum paper does.

Source: epfml/relaysgd, paper-figures/tuning.py. The authors check the averaged model's error only at 1,000 points,
which are spaced geometrically from step 1 to `max_steps`. Their error is twice ours, so the thresholds are halved.
"""

from __future__ import annotations

import functools
import math

import numpy as np

from skewbench.results.run import SUBOPTIMALITY, Run

MAX_STEPS = (10_000, 20_000, 70_000)  # the values in the authors' notebooks; a stored run supports only these
CHECKS = 1000
PLATEAU_CHECKS = 3
PLATEAU_TOLERANCE = SUBOPTIMALITY / 100


def count(run: Run, max_steps: int, to_plateau: bool) -> float:
    """Returns the first checked step with an error below SUBOPTIMALITY, or infinity if there is none.

    With `to_plateau`, the mean of the last three checks must be below it, and each within PLATEAU_TOLERANCE of that
    mean. A step without an evaluation never qualifies.
    """
    return float(max(_deciding_checks(run, max_steps, to_plateau), default=math.inf))


def steps_to_store(run: Run) -> list[int]:
    """Returns the steps whose evaluations are enough for count() to give the same results as on the whole run."""
    steps = []
    for max_steps in MAX_STEPS:
        steps += _deciding_checks(run, max_steps, to_plateau=False)
        steps += _deciding_checks(run, max_steps, to_plateau=True)
    return steps


@functools.cache
def _checked_steps(max_steps: int) -> list[int]:
    return sorted({round(step) for step in np.geomspace(1, max_steps, CHECKS)})


def _deciding_checks(run: Run, max_steps: int, to_plateau: bool) -> list[int]:
    """Returns the steps of the first window of checks that meets the rule, or an empty list."""
    error_at = dict(zip(run.rows["step"].tolist(), run.rows["loss_of_average"] - run.lowest_loss))
    checked = _checked_steps(max_steps)
    width = PLATEAU_CHECKS if to_plateau else 1
    for first in range(len(checked) - width + 1):
        if checked[first] not in error_at:
            continue
        window = checked[first : first + width]
        errors = [error_at.get(step, math.nan) for step in window]
        mean = sum(errors) / width
        if mean < SUBOPTIMALITY and all(abs(error - mean) < PLATEAU_TOLERANCE for error in errors):
            return window
    return []
