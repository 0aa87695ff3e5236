"""Compares the means of two samples of seeds: Welch's 95 % interval, its verdict, and the number of seeds that a verdict needs."""

import functools
import math
from typing import NamedTuple

import numpy as np

AGREES, OFF, UNDECIDED = "AGREES", "OFF", "UNDECIDED"
SEED_COUNTS = (
    *range(2, 11),
    12,
    15,
    20,
    25,
    30,
    40,
    50,
    100,
    200,
    500,
    1000,
)  # a forecast is no more precise than this
_NODES, _WEIGHTS = np.polynomial.legendre.leggauss(32)


@functools.lru_cache(maxsize=None)
def t_quantile(freedom):
    """Returns the 97.5 % quantile of Student's t distribution, for any real number of degrees of freedom from 1."""
    # With t = sqrt(freedom) tan(angle), the density is a power of the cosine. Its integral is concave, so Newton's method converges.
    area = 0.475 * math.sqrt(math.pi) * math.exp(math.lgamma(freedom / 2) - math.lgamma((freedom + 1) / 2))
    angle = 0.0
    for _ in range(8):
        integral = angle / 2 * _WEIGHTS @ np.cos(angle / 2 * (_NODES + 1)) ** (freedom - 1)
        angle += (area - integral) / math.cos(angle) ** (freedom - 1)
    return math.sqrt(freedom) * math.tan(angle)


class Sample(NamedTuple):
    """The mean and the standard deviation (divisor count - 1) of some seeds. Sample(value) is an exact number."""

    mean: float
    deviation: float = 0.0
    count: float = math.inf

    @classmethod
    def of(cls, values):
        """Returns the Sample of one or more values."""
        return cls(float(np.mean(values)), float(np.std(values, ddof=1)) if len(values) > 1 else math.nan, len(values))


def difference(ours, theirs):
    """Returns (middle, low, high) of the 95 % interval for the difference of two means (Welch, 1947). One seed leaves it unbounded."""
    middle = ours.mean - theirs.mean
    if min(ours.count, theirs.count) < 2:
        return middle, -math.inf, math.inf
    parts = [(sample.deviation**2 / sample.count, sample.count - 1) for sample in (ours, theirs)]
    variance = sum(part for part, _ in parts)
    half = variance and math.sqrt(variance) * t_quantile(
        1 / sum((part / variance) ** 2 / freedom for part, freedom in parts)
    )
    return middle, middle - half, middle + half


def judge(ours, theirs, margins):
    """Returns AGREES if the whole interval of the difference lies within `margins` (lowest, highest), OFF if none of it does, and
    otherwise UNDECIDED, also for NaN."""
    _, low, high = difference(ours, theirs)
    if margins[0] <= low and high <= margins[1]:
        return AGREES
    return OFF if high < margins[0] or low > margins[1] else UNDECIDED


def seeds_needed(ours, theirs, margins):
    """Returns the first larger count of SEED_COUNTS that gives a verdict if our mean and deviation stay as they are, or None."""
    return next(
        (
            count
            for count in SEED_COUNTS
            if count > ours.count and judge(ours._replace(count=count), theirs, margins) != UNDECIDED
        ),
        None,
    )
