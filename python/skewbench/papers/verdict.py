"""Compares our runs with one published number. docs/papers.md explains the rule."""

from __future__ import annotations

import math
from dataclasses import dataclass, field, replace

import numpy as np

from skewbench.papers.published import PublishedCell
from skewbench.report.intervals import Interval, Sample, difference, t_quantile

AGREES, DIFFERS, UNDECIDED = "agrees", "differs", "undecided"
NOT_COMPARABLE, NOT_RUN, NO_VERDICT, UNPUBLISHED = "not comparable", "not run", "no verdict", "unpublished"
MORE_SEEDS, TOO_WIDE, AT_MARGIN, MISSED = "more", "n/a (paper's spread)", "n/a (near margin)", "n/a (target missed)"
REASONS = {  # why a cell is UNDECIDED
    MORE_SEEDS: "more seeds of ours should decide",
    TOO_WIDE: "the paper's own 95 % interval is wider than the margin",
    AT_MARGIN: "the difference is too close to the margin for the paper's few seeds",
    MISSED: "some of our runs never reach the target",
}
SEED_COUNTS = (*range(2, 11), 12, 15, 20, 25, 30, 40, 50, 100, 200, 500, 1000)  # a forecast is no more precise


def decide(ours: Sample, theirs: Sample, margins: tuple[float, float]) -> str:
    """Returns AGREES if all of the difference's interval lies between the margins, and DIFFERS if none of it does."""
    lowest, highest = margins
    interval = difference(ours, theirs)
    if lowest <= interval.low and interval.high <= highest:
        return AGREES
    if interval.high < lowest or interval.low > highest:
        return DIFFERS
    return UNDECIDED


def seeds_needed(ours: Sample, theirs: Sample, margins: tuple[float, float]) -> int | None:
    """Returns the number of our seeds that gives a verdict, if our mean and deviation stay as they are."""
    for count in SEED_COUNTS:
        if count > ours.count and decide(replace(ours, count=count), theirs, margins) != UNDECIDED:
            return count
    return None


@dataclass
class Judgement:
    """Our result for a cell at one learning rate."""

    verdict: str
    values: dict[int, float] = field(default_factory=dict)  # our number for each seed
    failed: int = 0  # how many of these runs diverged or ended at chance level
    is_ratio: bool = False
    difference: Interval | None = None  # ours minus published, in the unit of the cell's margin
    reason: str = ""  # a key of REASONS
    seeds_needed: int | None = None
    equal: int | None = None  # in an exact table: how many seeds have the published step count

    @property
    def side(self) -> str:
        """The word "lower" or "higher", if the interval of the difference excludes zero."""
        if self.difference and self.difference.high < 0:
            return "lower"
        if self.difference and self.difference.low > 0:
            return "higher"
        return ""


def without_runs(cell: PublishedCell) -> Judgement:
    """Returns the Judgement of a cell that has no run."""
    return Judgement(NO_VERDICT if cell.is_in_paper and not cell.can_get_verdict else NOT_RUN)


def published_sample(cell: PublishedCell) -> Sample:
    """Returns the Sample behind a published number. It counts as exact without a spread over several seeds."""
    number = cell.published
    if not number["std"] or int(number["seeds"] or 0) < 2:
        return Sample(float(number["value"]))
    count, deviation = int(number["seeds"]), float(number["std"])
    if number["std_kind"] == "population":
        deviation *= math.sqrt(count / (count - 1))
    elif number["std_kind"] == "interval":
        deviation *= math.sqrt(count) / t_quantile(count - 1)
    return Sample(float(number["value"]), deviation, count)


def judge(cell: PublishedCell, values: dict[int, float], failed: int = 0, is_ratio: bool = False) -> Judgement:
    """Judges our number for each seed, from runs in the paper's set-up. Failed runs count like the others."""
    numbers = list(values.values())
    judgement = Judgement(UNDECIDED, values, failed, is_ratio)
    if not cell.published:
        judgement.verdict = UNPUBLISHED
    elif cell.exact:
        _compare_by_seed(cell.exact.steps, judgement)
    elif cell.published["value"] == "diverged":
        judgement.verdict = _against_divergence(failed, len(numbers))
    elif np.isinf(numbers).any():
        judgement.reason = MISSED
    elif not np.isnan(numbers).any():
        _compare(cell, numbers, judgement)
    if cell.is_in_paper and not cell.can_get_verdict:
        return replace(judgement, verdict=NO_VERDICT, reason="", seeds_needed=None)
    return judgement


def _compare_by_seed(published: dict[int, int], judgement: Judgement) -> None:
    """Fills in the verdict on deterministic runs: all must equal the published ones."""
    judgement.equal = sum(steps == published[seed] for seed, steps in judgement.values.items())
    if judgement.equal < len(judgement.values):
        judgement.verdict = DIFFERS
    elif judgement.equal == len(published):
        judgement.verdict = AGREES
    else:
        judgement.reason = MORE_SEEDS


def _against_divergence(failed: int, runs: int) -> str:
    """Returns the verdict where the paper reports divergence instead of a number."""
    if runs == 1 or 0 < failed < runs:
        return UNDECIDED
    if failed == runs:
        return AGREES
    return DIFFERS


def _compare(cell: PublishedCell, numbers: list[float], judgement: Judgement) -> None:
    """Fills in the verdict, the difference and the forecast. Ratios are compared by their logarithms."""
    theirs = published_sample(cell)
    unit = 1 if cell.is_accuracy else abs(theirs.mean) / 100
    margin = cell.margin * unit
    if judgement.is_ratio:
        share = margin / theirs.mean
        margins = (math.log1p(-share), math.log1p(share))
        ours = Sample.from_values(list(np.log(numbers)))
        theirs = Sample(math.log(theirs.mean))  # no paper gives the spread of a ratio
        judgement.difference = Interval(*(100 * math.expm1(end) for end in difference(ours, theirs)))
    else:
        margins = (-margin, margin)
        ours = Sample.from_values(numbers)
        judgement.difference = Interval(*(end / unit for end in difference(ours, theirs)))
    judgement.verdict = decide(ours, theirs, margins)
    if judgement.verdict != UNDECIDED:
        return
    judgement.seeds_needed = seeds_needed(ours, theirs, margins)
    if judgement.seeds_needed or ours.count == 1:
        judgement.reason = MORE_SEEDS
    elif decide(Sample(theirs.mean), theirs, margins) == AGREES:  # a perfect result could agree
        judgement.reason = AT_MARGIN
    else:
        judgement.reason = TOO_WIDE
