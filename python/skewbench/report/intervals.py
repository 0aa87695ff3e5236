"""95 % confidence intervals of a mean over seeds, and of the difference of two means."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np


class Interval(NamedTuple):
    """An estimate, and the ends of its 95 % confidence interval."""

    middle: float = math.nan
    low: float = math.nan
    high: float = math.nan


@dataclass(frozen=True)
class Sample:
    """The mean and the sample standard deviation of some seeds. Sample(value) is an exact number."""

    mean: float
    deviation: float = 0.0
    count: float = math.inf

    @classmethod
    def from_values(cls, values: Sequence[float]) -> Sample:
        """Returns the Sample of one or more values."""
        deviation = float(np.std(values, ddof=1)) if len(values) > 1 else math.nan
        return cls(float(np.mean(values)), deviation, len(values))


def t_quantile(freedom: float) -> float:
    """Returns the half-width of a 95 % interval in standard errors, for these degrees of freedom."""
    from scipy import special  # it is slow to load, and scipy.stats is slower still

    return float(special.stdtrit(freedom, 0.975))


def mean_interval(values: Sequence[float]) -> Interval:
    """Returns Student's interval for the mean. It is NaN for fewer than two values."""
    if len(values) < 2:
        return Interval()
    return difference(Sample.from_values(values), Sample(0))


def difference(ours: Sample, theirs: Sample) -> Interval:
    """Returns Welch's interval for the difference of two means (Biometrika 34, 1947). One seed leaves it unbounded.

    scipy.stats.ttest_ind gives this interval only from single values, which few papers publish.
    """
    middle = ours.mean - theirs.mean
    if min(ours.count, theirs.count) < 2:
        return Interval(middle, -math.inf, math.inf)
    our_variance = ours.deviation**2 / ours.count
    their_variance = theirs.deviation**2 / theirs.count
    variance = our_variance + their_variance
    if variance == 0:
        return Interval(middle, middle, middle)
    freedom = variance**2 / (our_variance**2 / (ours.count - 1) + their_variance**2 / (theirs.count - 1))
    half = t_quantile(freedom) * math.sqrt(variance)
    return Interval(middle, middle - half, middle + half)
