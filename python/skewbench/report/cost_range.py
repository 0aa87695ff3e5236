"""The cost of reaching a target. A run reached it at some time after the previous evaluation, so it is a range."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

import numpy as np

WIDE = 0.7  # a range is shown if its lower end is below this fraction of its upper end


class Range(NamedTuple):
    """A cost is above `low`, unless both ends are equal, and at most `high`."""

    low: float
    high: float

    @property
    def is_wide(self) -> bool:
        return self.low < WIDE * self.high

    def text(self, as_text: Callable[[float], str]) -> str:
        """Returns "3 s" for a narrow range, and "1 s to 3 s" or "≤ 3 s" for a wide one."""
        if not self.is_wide:
            return as_text(self.high)
        return f"{as_text(self.low)} to {as_text(self.high)}" if self.low > 0 else f"≤ {as_text(self.high)}"


def ends(steps: np.ndarray, first: int) -> list[int]:
    """Returns the evaluations at the two ends of the range, given the `first` that reaches the target.

    They are the same if no step lies between it and the previous one.
    """
    has_gap = first > 0 and steps[first] - steps[first - 1] > 1
    return [first - 1 if has_gap else first, first]


def lowest(ranges: Mapping[int, Range]) -> list[int]:
    """Returns the key of the range that lies below all others, or those of equal exact values. It may be empty."""
    best = min(ranges.values(), key=lambda cost: cost.high)
    keys = [key for key, cost in ranges.items() if cost.low < best.high or cost == best]
    is_tie = all(ranges[key] == (best.high, best.high) for key in keys)
    return keys if len(keys) == 1 or is_tie else []
