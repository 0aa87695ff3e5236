"""Judges our runs of one published cell. analysis/tables/README.md explains the rule."""

import math
import re
from dataclasses import dataclass, field

import numpy as np

from analysis import result_table, samples
from analysis.samples import AGREES, OFF, UNDECIDED, Sample

NOT_COMPARABLE, NOT_RUN, NO_METHOD = "NOT COMPARABLE", "NOT RUN", "no such method"
MORE_SEEDS, TOO_WIDE, AT_MARGIN, ALL_PAIRED = "more", "none: wide", "none: margin", "none: paired"
RUNS_FAIL, MISSED = "none: runs fail", "none: missed"
REASONS = {  # why a cell is UNDECIDED, the gravest last
    MORE_SEEDS: "more seeds of ours should decide",
    TOO_WIDE: "the paper's own 95 % interval is wider than the margin",
    AT_MARGIN: "the difference is too close to the margin for the paper's few seeds",
    ALL_PAIRED: "the paper has no more seeds to pair ours with",
    RUNS_FAIL: "some of our runs end at chance level, which the paper's few seeds may have missed",
    MISSED: "some of our runs never reach the target loss",
}


@dataclass
class Outcome:
    """Our result for a published.Cell. Differences are ours minus published, in points of accuracy or else in % of the published value."""

    verdict: str
    ours: str = "-"
    values: dict = field(default_factory=dict)  # {seed: our number}
    difference: tuple = ()  # (middle, low, high)
    reason: str = ""  # a key of REASONS
    seeds_needed: int = None
    is_paired: bool = False
    of_survivors: bool = False  # the difference leaves out our runs at chance level
    simpler: tuple = ()  # the verdicts by Welch's interval of all runs, and with the published mean taken as exact

    @property
    def side(self):
        """The word "lower" or "higher" if the interval of the difference excludes zero, else empty."""
        _, low, high = self.difference or (0, 0, 0)
        return "lower" if high < 0 else "higher" if low > 0 else ""

    def texts(self):
        """Returns the columns ours, verdict, difference and seeds needed."""
        form = "" if not self.difference else "{:+.2f} [{:+.2f}, {:+.2f}]" if len(self.values) > 1 else "{:+.2f}"
        return [self.ours, self.verdict + (f", {self.side}" if self.side and self.verdict == UNDECIDED else ""),
                "paired " * self.is_paired + "survivors " * self.of_survivors + form.format(*self.difference),
                str(self.seeds_needed or self.reason)]


def published_values(cell):
    """Returns the published number of each seed, if the CSV lists them."""
    listed = re.search(r"by seed=([\d.|]+)", cell.published.get("hyperparams", ""))
    return [float(text) for text in listed[1].split("|")] if listed else []


def published_sample(cell):
    """Returns the Sample behind a numeric published value. It counts as exact if its spread or its number of seeds is unknown."""
    row = cell.published
    if values := published_values(cell):
        return Sample.of(values)
    if not row["std"] or not (seeds := re.search(r"(\d+) seeds", row["metric"])):
        return Sample(float(row["value"]))
    count, deviation = int(seeds[1]), float(row["std"])
    if f"with divisor {count}" in row["hyperparams"]:
        deviation *= math.sqrt(count / (count - 1))
    elif "half of the 95 % interval" in row["hyperparams"]:
        deviation *= math.sqrt(count) / samples.t_quantile(count - 1)
    return Sample(float(row["value"]), deviation, count)


def summary(values, is_ratio):
    """Formats our numbers as mean ± standard deviation, or ratios as their geometric mean."""
    if not np.isfinite(values).all():
        return f"missed {np.isinf(values).sum()}/{len(values)}" if np.isinf(values).any() else "nan"
    mean, deviation, count = Sample.of(np.log(values) if is_ratio else values)
    spread = "" if is_ratio or count == 1 else f" ± {deviation:.{2 if deviation < 10 else 0}f}"
    mean = math.exp(mean) if is_ratio else mean
    return f"{mean:.{1 if abs(mean) < 100 else 0}f}{spread} n={count}"


def survivors(numbers, chance):
    """Returns the accuracies that are more than a point above `chance`, if only some are. Otherwise, and for NaN, returns none."""
    learned = [number for number in numbers if number > chance + 1]
    return learned if len(learned) < len(numbers) else []


def judge(cell, values, diverged, is_ratio=False, at_published_rates=False, chance=math.nan):
    """Returns the Outcome of {seed: number} from runs in the paper's set-up. `diverged` has a flag for each run.
    `chance` is the accuracy of guessing in %, if the numbers are accuracies."""
    numbers = list(values.values())
    text = summary(numbers, is_ratio)
    if not cell.published:
        return Outcome("DIVERGED" if any(diverged) else "unpublished", text, values)
    if not np.isfinite(numbers).all():
        return Outcome(UNDECIDED, text, values, reason=MISSED if np.isinf(numbers).any() else "")
    if result_table.number(cell.published["value"]) is None:  # the published run diverged
        return Outcome(UNDECIDED if len(diverged) == 1 or any(diverged) != all(diverged) else AGREES if diverged[0] else OFF, text, values)

    ours, theirs = Sample.of(numbers), published_sample(cell)
    unit = 1 if cell.counts_points else abs(theirs.mean) / 100
    margins = [-cell.margin * unit, cell.margin * unit]
    if is_ratio:  # no paper gives the spread of a ratio
        ours, theirs, margins = Sample.of(np.log(numbers)), Sample(math.log(theirs.mean)), np.log1p(np.divide(margins, theirs.mean))
    simpler = tuple(samples.judge(ours, other, margins) for other in (theirs, Sample(theirs.mean)))
    # Where only our runs fail, the paper's spread lacks the failures. Welch's interval would find a method OFF from itself.
    if (learned := survivors(numbers, chance)) and theirs.lowest > chance + 1:
        word, reason, needed = _judge_with_failures(Sample.of(learned), len(numbers), theirs, margins)
        return Outcome(word, text, values, samples.difference(Sample.of(learned), theirs), reason, needed, of_survivors=True,
                       simpler=simpler)
    # A seed that takes its learning rate from one published seed is not independent of that seed.
    partners = dict(zip(cell.rates, published_values(cell)))
    if is_paired := at_published_rates and values.keys() <= partners.keys():
        ours, theirs = Sample.of([value - partners[seed] for seed, value in values.items()]), Sample(0)
    difference = tuple(100 * math.expm1(end) if is_ratio else end / unit for end in samples.difference(ours, theirs))
    outcome = Outcome(samples.judge(ours, theirs, margins), text, values, difference, is_paired=is_paired, simpler=simpler)
    if outcome.verdict == UNDECIDED:
        outcome.reason, outcome.seeds_needed = _forecast(ours, theirs, margins, len(partners) if is_paired else math.inf)
    return outcome


def _judge_with_failures(learned, runs, theirs, margins):
    """Returns (verdict, reason, seeds needed) if only the Sample `learned` of our `runs` survived, and all of the paper's did.
    The verdict is OFF if the survivors are, or if too many runs fail. It is never AGREES."""
    def is_off(count):
        ours = learned._replace(count=learned.count * count / runs)
        return samples.judge(ours, theirs, margins) == OFF or samples.fails_more_often(ours.count, count, theirs.count)

    if is_off(runs):
        return OFF, "", None
    needed = next((count for count in samples.SEED_COUNTS if count > runs and is_off(count)), None)
    return UNDECIDED, MORE_SEEDS if needed else RUNS_FAIL, needed


def _forecast(ours, theirs, margins, most_seeds):
    """Returns the reason for UNDECIDED, and the number of seeds that should decide or None."""
    if ours.count == 1:
        return MORE_SEEDS, None
    if (needed := samples.seeds_needed(ours, theirs, margins)) and needed <= most_seeds:
        return MORE_SEEDS, needed
    if most_seeds < math.inf:
        return ALL_PAIRED, None
    return AT_MARGIN if samples.judge(Sample(theirs.mean), theirs, margins) == AGREES else TOO_WIDE, None
