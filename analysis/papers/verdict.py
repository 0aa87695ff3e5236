"""Judges our runs of one published cell. analysis/tables/README.md explains the rule."""

import math
from dataclasses import dataclass, field

import numpy as np

from skewbench.analysis.papers import samples
from skewbench.analysis.papers.samples import AGREES, OFF, UNDECIDED, Sample
from skewbench.analysis.report import result_table

NOT_COMPARABLE, NOT_RUN, NO_VERDICT, UNPUBLISHED = "NOT COMPARABLE", "NOT RUN", "NO VERDICT", "unpublished"
MORE_SEEDS, TOO_WIDE, AT_MARGIN, MISSED = "more", "none: wide", "none: margin", "none: missed"
REASONS = {  # why a cell is UNDECIDED, the gravest last
    MORE_SEEDS: "more seeds of ours should decide",
    TOO_WIDE: "the paper's own 95 % interval is wider than the margin",
    AT_MARGIN: "the difference is too close to the margin for the paper's few seeds",
    MISSED: "some of our runs never reach the target loss",
}


@dataclass
class Outcome:
    """Our result for a published.Cell. Differences are ours minus published, in points of accuracy or else in % of the published value."""

    verdict: str
    ours: str = "-"
    values: dict = field(default_factory=dict)  # {seed: our number}
    failed: int = 0  # how many of these runs diverged or ended at chance level
    difference: tuple = ()  # (middle, low, high)
    reason: str = ""  # a key of REASONS
    seeds_needed: int = None

    @property
    def side(self):
        """The word "lower" or "higher" if the interval of the difference excludes zero, else empty."""
        _, low, high = self.difference or (0, 0, 0)
        if high < 0:
            return "lower"
        if low > 0:
            return "higher"
        return ""

    @property
    def failures(self):
        """A text such as "7 of 40", or empty if no run failed."""
        return f"{self.failed} of {len(self.values)}" if self.failed else ""

    def texts(self):
        """Returns the columns ours, verdict, difference, failed and seeds needed."""
        word = self.verdict
        if word == UNDECIDED and self.side:
            word += f", {self.side}"
        return [self.ours, word, self._difference_text(), self.failures, str(self.seeds_needed or self.reason)]

    def _difference_text(self):
        if not self.difference:
            return ""
        middle, low, high = self.difference
        if len(self.values) == 1:
            return f"{middle:+.2f}"
        return f"{middle:+.2f} [{low:+.2f}, {high:+.2f}]"


def published_sample(cell):
    """Returns the Sample behind a numeric published value. It counts as exact if its spread or its number of seeds is unknown."""
    row = cell.published
    if not row["std"] or not row["seeds"]:
        return Sample(float(row["value"]))
    count, deviation = int(row["seeds"]), float(row["std"])
    if row["std_kind"] == "population":
        deviation *= math.sqrt(count / (count - 1))
    elif row["std_kind"] == "interval":
        deviation *= math.sqrt(count) / samples.t_quantile(count - 1)
    return Sample(float(row["value"]), deviation, count)


def summary(values, is_ratio):
    """Formats our numbers as mean ± standard deviation, or ratios as their geometric mean."""
    if np.isinf(values).any():
        return f"missed {np.isinf(values).sum()}/{len(values)}"
    if np.isnan(values).any():
        return "nan"
    mean, deviation, count = Sample.of(np.log(values) if is_ratio else values)
    spread = "" if is_ratio or count == 1 else f" ± {deviation:.{2 if deviation < 10 else 0}f}"
    mean = math.exp(mean) if is_ratio else mean
    return f"{mean:.{1 if abs(mean) < 100 else 0}f}{spread} n={count}"


def without_runs(cell):
    """Returns the Outcome of a cell that has no run."""
    return Outcome(NO_VERDICT if cell.no_verdict else NOT_RUN)


def judge(cell, values, failed=0, is_ratio=False):
    """Returns the Outcome of {seed: number} from runs in the paper's set-up. `failed` of them failed, and count like the others."""
    numbers = list(values.values())
    outcome = Outcome(UNDECIDED, summary(numbers, is_ratio), values, failed)
    if not cell.published:
        outcome.verdict = UNPUBLISHED
    elif cell.no_verdict:
        outcome.verdict = NO_VERDICT
    elif result_table.number(cell.published["value"]) is None:
        outcome.verdict = _against_diverged(failed, len(numbers))
    elif np.isinf(numbers).any():
        outcome.reason = MISSED
    elif not np.isnan(numbers).any():
        ours, theirs, margins = _samples_and_margins(cell, numbers, is_ratio)
        outcome.verdict = samples.judge(ours, theirs, margins)
        outcome.difference = tuple(_as_shown(cell, end, is_ratio) for end in samples.difference(ours, theirs))
        if outcome.verdict == UNDECIDED:
            outcome.reason, outcome.seeds_needed = _forecast(ours, theirs, margins)
    return outcome


def _against_diverged(failed, runs):
    """Returns the verdict for a cell in which the paper reports divergence instead of a number."""
    if runs == 1 or 0 < failed < runs:
        return UNDECIDED
    return AGREES if failed else OFF


def _unit(cell):
    """Returns the unit of the cell's margin: a point of accuracy, or 1 % of the published value."""
    return 1 if cell.counts_points else abs(float(cell.published["value"])) / 100


def _samples_and_margins(cell, numbers, is_ratio):
    """Returns our Sample, the paper's, and the (lowest, highest) difference that agrees. Ratios are compared by their logarithms."""
    theirs = published_sample(cell)
    margin = cell.margin * _unit(cell)
    if not is_ratio:
        return Sample.of(numbers), theirs, (-margin, margin)
    share = margin / theirs.mean
    exact = Sample(math.log(theirs.mean))  # no paper gives the spread of a ratio
    return Sample.of(np.log(numbers)), exact, (math.log1p(-share), math.log1p(share))


def _as_shown(cell, difference, is_ratio):
    """Converts a difference of those Samples to the unit of the margin."""
    if is_ratio:
        return 100 * math.expm1(difference)
    return difference / _unit(cell)


def _forecast(ours, theirs, margins):
    """Returns the reason for UNDECIDED, and the number of seeds that should decide or None."""
    if ours.count == 1:
        return MORE_SEEDS, None
    needed = samples.seeds_needed(ours, theirs, margins)
    if needed:
        return MORE_SEEDS, needed
    perfect = Sample(theirs.mean)
    if samples.judge(perfect, theirs, margins) == AGREES:
        return AT_MARGIN, None
    return TOO_WIDE, None
