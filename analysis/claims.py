"""Judges findings as HOLDS, FAILS or UNDECIDED, using a 95 % t interval over seeds.

A claim file, jobs/claims/NAME.toml, is a sweep file with one table per finding:

    [[finding]]
    sentence = "d_psgd loses more accuracy at dirichlet:0.1 than at dirichlet:1"
    metric = "accuracy"                                        # one of METRICS, or a value that the run recorded
    of = { algorithm = "d_psgd", skew = "dirichlet:1" }        # selects one case per seed; a list of tables gives their sum
    minus = { algorithm = "d_psgd", skew = "dirichlet:0.1" }   # optional: a difference, or `over` for a ratio (on a log scale)
    above = 2                                                  # the margin; or `below`

`target = 80` takes the metric at the first evaluation with a mean accuracy of 80 %. On tasks with a known minimum loss, the target is
the distance to that minimum. If an option has a list of values, the run with the smallest metric counts for each seed.

A finding HOLDS if the whole interval of the mean, paired by seed, is beyond the margin. It FAILS if the whole interval falls short.
- A diverged run has chance accuracy and reaches no target.
- A missed target counts as the cost of the whole run if the miss supports the finding. Otherwise the finding FAILS, or is UNDECIDED if
  the other side also missed the target on that seed.
- A missing or NaN value leaves the finding UNDECIDED.
"""

import csv
import itertools
import math
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from analysis import layout, result_table, sweep_file
from analysis.published import ACCURACIES

HOLDS, FAILS, UNDECIDED = "HOLDS", "FAILS", "UNDECIDED"
METRICS = {  # metric: (label, function that returns one value per evaluation of a run)
    "accuracy": ("accuracy in %", lambda run: run.accuracy_percent("mean")),  # of the mean worker
    "worst": ("worst worker's accuracy in %", lambda run: run.accuracy_percent("worst")),
    "average": ("averaged model's accuracy in %", lambda run: run.accuracy_percent("average")),
    "top5": ("top-5 accuracy in %", lambda run: run.accuracy_percent("top5")),
    "after_gossip": ("accuracy in % after the closing rounds of averaging",
                     lambda run: 100 * run.recorded["accuracy_after_gossip"].mean(axis=1)),
    "payload": ("bytes per worker", lambda run: run.payload_per_worker()),
    "payload_up": ("upload bytes per worker", lambda run: run.payload_up_and_down()[:, 0]),
    "virtual_seconds": ("virtual seconds", lambda run: run.seconds("virtual")),
    "buffered_seconds": ("seconds of stream in a buffer",
                         lambda run: (run.recorded["buffered_samples"] / run.recorded["stream_rate"]).mean(axis=1)),
    "steps": ("steps", lambda run: run.rows["step"]),
}
FEWEST_SEEDS = 5
# 97.5 % quantiles of Student's t distribution, starting at 1 degree of freedom.
QUANTILES = (12.7062, 4.3027, 3.1824, 2.7764, 2.5706, 2.4469, 2.3646, 2.3060, 2.2622, 2.2281, 2.2010, 2.1788, 2.1604, 2.1448, 2.1314,
             2.1199, 2.1098, 2.1009, 2.0930)
MOST_SEEDS = len(QUANTILES) + 1
COLUMNS = ["case", "build", "verdict", "seconds", "numbers"]


@dataclass
class Row:
    """A line of claims.csv with the metrics of one run. `seconds` are core-seconds."""

    case: str
    build: str
    verdict: str
    seconds: float
    numbers: dict


def read_rows(path):
    """Returns {case string: its latest Row}. Metrics from earlier lines of the same build are merged in."""
    rows = {}
    if path.exists():
        with open(path, newline="", encoding="utf-8-sig") as file:
            for line in csv.DictReader(file):
                numbers = {name: float(value) for name, _, value in (text.partition("=") for text in line["numbers"].split())}
                if line["case"] in rows and rows[line["case"]].build == line["build"]:
                    numbers = {**rows[line["case"]].numbers, **numbers}
                rows[line["case"]] = Row(line["case"], line["build"], line["verdict"], float(line["seconds"]), numbers)
    return rows


def append_row(path, row):
    is_first = not path.exists()
    with open(path, "a", newline="", encoding="utf-8") as file:
        writer = csv.writer(file, lineterminator="\n")
        if is_first:
            writer.writerow(COLUMNS)
        numbers = " ".join(f"{name}={value:.9g}" for name, value in sorted(row.numbers.items()))
        writer.writerow([row.case, row.build, row.verdict, f"{row.seconds:.1f}", numbers])


def number_of(run, name, last=1, epoch=None):
    """Returns a metric of a run. METRIC is the mean of the `last` evaluations, or the value at `epoch` (NaN if not evaluated).
    METRIC@TARGET is the value on reaching the target; 95:top5 is a target for the top-5 accuracy."""
    metric, _, target = name.partition("@")
    values = METRICS[metric][1](run) if metric in METRICS else run.recorded[metric].mean(axis=1)
    if target:
        lowest = float(run.model.get("lowest_loss", "nan"))
        goal, _, kind = target.partition(":")
        distance = run.rows["loss_of_average"] - lowest
        reached = run.accuracy_percent(kind or "mean") >= float(goal) if math.isnan(lowest) else distance <= float(goal)
        return float(next(iter(values[reached]), math.inf)) if not run.diverged else math.inf
    if epoch is not None:
        distance = np.abs(run.rows["epoch"] - epoch)  # evaluations fall on whole steps
        if distance.min() < 0.5 or not run.diverged:
            return float(values[distance.argmin()]) if distance.min() < 0.5 else math.nan
    if run.diverged:
        return 100 * ACCURACIES.get(metric, math.nan) / run.class_histogram.shape[1]
    return run.at_the_end(values, last)


@dataclass
class Effect:
    """A verdict, the mean of each term in file order, and the effect's mean and confidence interval."""

    verdict: str
    means: list
    middle: float = math.nan
    low: float = math.nan
    high: float = math.nan
    reason: str = ""


def interval(values):
    """Returns (mean, low, high) for the 95 % t interval of the mean of 2 or more values; slightly too wide beyond 20."""
    mean, half = np.mean(values), QUANTILES[min(len(values), MOST_SEEDS) - 2] * np.std(values, ddof=1) / math.sqrt(len(values))
    return float(mean), float(mean - half), float(mean + half)


class Finding:
    """One [[finding]] of a claim file and the cases that it compares. Raises sweep_file.SweepError if it is invalid."""

    KEYS = {"sentence", "metric", "target", "of", "minus", "over", "above", "below"}

    def __init__(self, table, cases, where):
        self.table, self.where = table, where
        if unknown := set(table) - self.KEYS:
            raise sweep_file.SweepError(f"{where}: unknown key '{min(unknown)}'; known: {', '.join(sorted(self.KEYS))}")
        if not {"sentence", "metric", "of"} <= set(table) or {"minus", "over"} <= set(table) or ("above" in table) == ("below" in table):
            raise sweep_file.SweepError(f"{where} needs 'sentence', 'metric', 'of', at most one of 'minus' and 'over', "
                                        "and either 'above' or 'below'")
        self.sentence, self.is_ratio = table["sentence"], "over" in table
        self.margin, self.is_above = float(table.get("above", table.get("below"))), "above" in table
        self.name = f"{table['metric']}@{table['target']:g}" if "target" in table else table["metric"]
        self.terms = []  # (sign, {seed: cases whose minimum counts})
        for sign, key in ((1, "of"), (-1, "over" if self.is_ratio else "minus")):
            options = table.get(key, [])
            options = options if isinstance(options, list) else [options]
            self.terms += [(sign, self._choose(chosen, cases)) for chosen in options]
        if len({frozenset(chosen) for _, chosen in self.terms}) > 1:
            raise sweep_file.SweepError(f"{where}: its cases do not have the same seeds, and cannot be paired")
        self.seeds = sorted(self.terms[0][1], key=float)
        if not FEWEST_SEEDS <= len(self.seeds) <= MOST_SEEDS:
            raise sweep_file.SweepError(f"{where} has {len(self.seeds)} seeds; a finding needs {FEWEST_SEEDS} to {MOST_SEEDS}")

    def _choose(self, options, cases):
        values = {name: [str(item) for item in value] if isinstance(value, list) else [str(value)] for name, value in options.items()}
        chosen = {}
        for case in cases:
            stated = {**case.config, **{name: str(value) for name, value in case.options.items()}}
            if all(any(result_table.same(stated.get(name), item) for item in wanted) for name, wanted in values.items()):
                chosen.setdefault(stated["seed"], []).append(case.text)
        count = math.prod(map(len, values.values()))
        if not chosen or any(len(found) != count for found in chosen.values()):
            found = next((len(found) for found in chosen.values() if len(found) != count), 0)
            raise sweep_file.SweepError(f"{self.where}: {options} matches {found} cases per seed, not {count}")
        return chosen

    @property
    def unit(self):
        """The unit of the effect, for an axis label."""
        metric = self.table["metric"]
        return "ratio" if self.is_ratio else "points of accuracy" if metric in ACCURACIES else METRICS.get(metric, (metric,))[0]

    def numbers_needed(self):
        """Returns {case string: required metrics}."""
        names = {self.name, self.name.partition("@")[0]}
        return {case: names for _, chosen in self.terms for found in chosen.values() for case in found}

    def _numbers(self, rows, name):
        """Returns a [terms, seeds] array, with NaN for missing runs or metrics."""
        def least(cases):
            found = [rows[case].numbers.get(name, math.nan) if case in rows else math.nan for case in cases]
            return math.nan if any(map(math.isnan, found)) else min(found)

        return np.array([[least(chosen[seed]) for seed in self.seeds] for _, chosen in self.terms])

    def judge(self, rows):
        """Returns the Effect measured in `rows`."""
        numbers, signs = self._numbers(rows, self.name), np.array([sign for sign, _ in self.terms])
        never = np.isinf(numbers)
        supports = ((signs > 0) == self.is_above)[:, None]
        numbers = np.where(never & supports, self._numbers(rows, self.name.partition("@")[0]), numbers)
        scaled = np.log(numbers) if self.is_ratio else numbers
        means = np.exp(scaled.mean(axis=1)) if self.is_ratio else numbers.mean(axis=1)
        if np.isnan(numbers).any():
            missing = sum(case not in rows for case in self.numbers_needed())
            return Effect(UNDECIDED, means,
                          reason=f"{missing} of {len(self.numbers_needed())} runs are missing" if missing else "a number is NaN")
        if np.isinf(numbers).any():
            reason = f"the target is not reached on {np.isinf(numbers).any(axis=0).sum()} of {len(self.seeds)} seeds"
            return Effect(UNDECIDED if never.all(axis=0).any() else FAILS, means, reason=reason)
        found = interval(signs @ scaled)
        middle, low, high = map(math.exp, found) if self.is_ratio else found
        beyond, short = (low > self.margin, high < self.margin) if self.is_above else (high < self.margin, low > self.margin)
        return Effect(HOLDS if beyond else FAILS if short else UNDECIDED, means, middle, low, high)

    def text(self, effect):
        """Formats an effect, such as "accuracy in %: 81.2 - 75.1 = 6.1 (4.9 to 7.3), claimed above 2"."""
        metric, _, target = self.name.partition("@")
        write = result_table.bytes_text if metric.startswith("payload") else ("{:.1f}" if metric in ACCURACIES else "{:.3g}").format
        effects = [("{:.3g}" if self.is_ratio or metric not in ACCURACIES else "{:.1f}").format(value)
                   for value in (effect.middle, effect.low, effect.high)]
        signs = {1: "*", -1: "/"} if self.is_ratio else {1: "+", -1: "-"}
        parts = [f"{signs[sign]} {write(mean)}" for (sign, _), mean in zip(self.terms, effect.means)]
        until = f" until {target}{' %' if float(target) >= 1 else ''}" if target else ""
        what = METRICS.get(metric, (metric.replace("_", " "),))[0] + until
        shown = effect.reason or f"{' '.join(parts)[2:] + ' = ' if parts[1:] else ''}{effects[0]} ({effects[1]} to {effects[2]})"
        return f"{what}: {shown}, claimed {'above' if self.is_above else 'below'} {self.margin:g}"


class Claim:
    """A claim file and its cases (sweep_file.Case)."""

    def __init__(self, path, table, cases):
        self.name, self.sentence, self.source = path.stem, table["reason"], table.get("source", "")
        self.cases = {case.text: case for case in cases}
        self.findings = [Finding(found, cases, f"{path} [[finding]] number {number}")
                         for number, found in enumerate(table.get("finding", []), 1)]
        if not self.findings or not self.source:
            raise sweep_file.SweepError(f"{path} needs 'source', the paper, and at least one [[finding]]")

    def numbers_needed(self):
        needed = {}
        for case, names in itertools.chain.from_iterable(finding.numbers_needed().items() for finding in self.findings):
            needed.setdefault(case, {"accuracy", "payload"}).update(names)
        return needed

    def judge(self, rows):
        """Returns (overall verdict, Effects). A claim fails if any finding fails, and holds if all hold."""
        effects = [finding.judge(rows) for finding in self.findings]
        return next((verdict for verdict in (FAILS, UNDECIDED) if any(effect.verdict == verdict for effect in effects)), HOLDS), effects

    def block(self, rows):
        """Returns the verdicts as lines of at most 80 columns."""
        verdict, effects = self.judge(rows)
        lines = layout.hanging(f"{verdict:<10} ", f"{self.name}: {self.sentence} ({self.source})")
        for finding, effect in zip(self.findings, effects):
            lines += layout.hanging(f"  {effect.verdict:<10} ", finding.sentence) + layout.hanging(" " * 13, finding.text(effect))
        configs = [case.config for case in self.cases.values() if "eval-workers" in case.config]
        for note in result_table.sampling_notes((int(config["eval-workers"]), int(config["workers"])) for config in configs):
            lines += layout.hanging("  - ", note)
        return lines


def files(folder):
    """Returns {name: path} for the claim files in a folder, without their rates files."""
    return {path.stem: path for path in sorted(Path(folder).glob("*.toml")) if not path.name.endswith(".rates.toml")}
