"""Judges the findings of a claim file as SEEN, NOT SEEN or UNDECIDED. jobs/claims/format.md has the format and the rules."""

import math
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np

from skewbench import Error
from skewbench.analysis.papers.published import ACCURACIES
from skewbench.analysis.papers.samples import t_quantile
from skewbench.analysis.report import layout, result_table
from skewbench.analysis.runs import stored
from skewbench.analysis.sweeps import sweep_file

VERDICTS = SEEN, UNDECIDED, NOT_SEEN = "SEEN", "UNDECIDED", "NOT SEEN"
METRICS = {  # metric: (label, function that returns one value per evaluation of a run)
    "accuracy": ("accuracy in %", lambda run: run.accuracy_percent("mean")),  # of the mean worker
    "worst": ("worst worker's accuracy in %", lambda run: run.accuracy_percent("worst")),
    "average": ("averaged model's accuracy in %", lambda run: run.accuracy_percent("average")),
    "top5": ("top-5 accuracy in %", lambda run: run.accuracy_percent("top5")),
    "after_gossip": (
        "accuracy in % after the closing rounds of averaging",
        lambda run: 100 * run.recorded["accuracy_after_gossip"].mean(axis=1),
    ),
    "payload": ("bytes per worker", lambda run: run.payload_per_worker()),
    "payload_up": ("upload bytes per worker", lambda run: run.payload_up_and_down()[:, 0]),
    "virtual_seconds": ("virtual seconds", lambda run: run.seconds("virtual")),
    "steps": ("steps", lambda run: run.rows["step"]),
}
CSV = "summaries/claims.csv"  # below the results folder
FEWEST_SEEDS = 3
MOST_SEEDS = 20


def chance_level(run, metric):
    """Returns the accuracy of guessing in %, or NaN if the metric is no accuracy."""
    return 100 * ACCURACIES.get(metric, math.nan) / run.class_histogram.shape[1]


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
        return chance_level(run, metric)
    return run.at_the_end(values, last)


@dataclass
class Effect:
    """A verdict, the number of seeds behind it, the mean of each term in file order, and the effect's mean and confidence interval."""

    verdict: str
    seeds: int
    means: list
    middle: float = math.nan
    low: float = math.nan
    high: float = math.nan
    reason: str = ""
    variant: str = ""  # names the variant of the rival, if there are several


def interval(values):
    """Returns (mean, low, high) for the 95 % t interval of the mean of 2 or more values."""
    mean, half = np.mean(values), t_quantile(len(values) - 1) * np.std(values, ddof=1) / math.sqrt(len(values))
    return float(mean), float(mean - half), float(mean + half)


def _matching(options, cases):
    """Returns the cases that have the given value, or one of the listed values, for every option."""
    for name, value in options.items():
        wanted = list(map(str, _as_list(value)))
        cases = [
            case
            for case in cases
            if any(result_table.same(str(case.options.get(name, case.config.get(name))), item) for item in wanted)
        ]
    return cases


def _as_list(value):
    return value if isinstance(value, list) else [value]


class Finding:
    """One [[finding]] of a claim file and the cases that it compares. Raises Error if it is invalid."""

    KEYS = {"sentence", "metric", "target", "of", "minus", "over", "each", "above", "below"}

    def __init__(self, table, cases, where):
        self.table, self.where = table, where
        if unknown := set(table) - self.KEYS:
            raise Error(f"{where}: unknown key '{min(unknown)}'; known: {', '.join(sorted(self.KEYS))}")
        if (
            not {"sentence", "metric", "of"} <= set(table)
            or {"minus", "over"} <= set(table)
            or ("above" in table) == ("below" in table)
        ):
            raise Error(
                f"{where} needs 'sentence', 'metric', 'of', at most one of 'minus' and 'over', "
                "and either 'above' or 'below'"
            )
        self.sentence, self.is_ratio = table["sentence"], "over" in table
        self.margin, self.is_above = float(table.get("above", table.get("below"))), "above" in table
        self.name = f"{table['metric']}@{table['target']:g}" if "target" in table else table["metric"]
        own, rivals = _as_list(table["of"]), _as_list(table.get("over", table.get("minus", [])))
        self.signs = np.array([1] * len(own) + [-1] * len(rivals))
        # One comparison per variant of the rival. It is a list of terms, and a term is {seed: cases whose minimum counts}.
        self.comparisons = {
            "".join(f", rival's {name} {value}" for name, value in variant.items()): [
                self._choose(options, cases) for options in own + [rival | variant for rival in rivals]
            ]
            for variant in sweep_file.combinations(table.get("each", {}))
        }
        terms = [term for comparison in self.comparisons.values() for term in comparison]
        if len(set(map(frozenset, terms))) > 1:
            raise Error(f"{where}: its cases do not have the same seeds, and cannot be paired")
        self.seeds = {seed: [case for term in terms for case in term[seed]] for seed in terms[0]}
        self.cases = {case.text: case for found in self.seeds.values() for case in found}
        if not FEWEST_SEEDS <= len(self.seeds) <= MOST_SEEDS:
            raise Error(f"{where} has {len(self.seeds)} seeds; a finding needs {FEWEST_SEEDS} to {MOST_SEEDS}")

    def _choose(self, options, cases):
        chosen, count = {}, len(sweep_file.combinations(options))
        for case in _matching(options, cases):
            chosen.setdefault(case.config["seed"], []).append(case)
        if not chosen or any(len(found) != count for found in chosen.values()):
            found = next((len(found) for found in chosen.values() if len(found) != count), 0)
            raise Error(f"{self.where}: {options} matches {found} cases per seed, not {count}")
        return chosen

    @property
    def unit(self):
        """The unit of the effect, for an axis label."""
        metric = self.table["metric"]
        return (
            "ratio"
            if self.is_ratio
            else "points of accuracy"
            if metric in ACCURACIES
            else METRICS.get(metric, (metric,))[0]
        )

    def judge(self, runs):
        """Returns the least favourable Effect of the comparisons, over the seeds whose runs are all in `runs`, {case string: Run}."""
        seeds = [seed for seed, cases in self.seeds.items() if all(case.text in runs for case in cases)]
        if len(seeds) < 2:
            return Effect(UNDECIDED, len(seeds), [], reason="too few seeds have run")

        def numbers(terms, name):
            return np.array(
                [
                    [np.min([number_of(runs[case.text], name) for case in term[seed]]) for seed in seeds]
                    for term in terms
                ]
            )

        effects = [
            replace(self._effect(numbers(terms, self.name), numbers(terms, self.table["metric"])), variant=variant)
            for variant, terms in self.comparisons.items()
        ]
        worst = max(
            effects,
            key=lambda effect: (VERDICTS.index(effect.verdict), -effect.middle if self.is_above else effect.middle),
        )
        return worst if len(seeds) == len(self.seeds) else replace(worst, verdict=UNDECIDED)

    def _effect(self, numbers, at_the_end):
        """Judges [terms, seeds] values of the metric, which are infinite where a run misses its target."""
        never, seeds = np.isinf(numbers), numbers.shape[1]
        supports = ((self.signs > 0) == self.is_above)[:, None]
        numbers = np.where(never & supports, at_the_end, numbers)
        scaled = np.log(numbers) if self.is_ratio else numbers
        means = np.exp(scaled.mean(axis=1)) if self.is_ratio else numbers.mean(axis=1)
        if np.isnan(numbers).any():
            return Effect(UNDECIDED, seeds, means, reason="a number is NaN")
        if np.isinf(numbers).any():
            reason = f"the target is not reached on {np.isinf(numbers).any(axis=0).sum()} of {seeds} seeds"
            return Effect(UNDECIDED if never.all(axis=0).any() else NOT_SEEN, seeds, means, reason=reason)
        found = interval(self.signs @ scaled)
        middle, low, high = map(math.exp, found) if self.is_ratio else found
        beyond, short = (
            (low > self.margin, high < self.margin) if self.is_above else (high < self.margin, low > self.margin)
        )
        # The cost of a run that missed its target is a lower bound, which can support a finding but not refute it.
        return Effect(
            SEEN if beyond else NOT_SEEN if short and not never.any() else UNDECIDED, seeds, means, middle, low, high
        )

    def text(self, effect):
        """Formats an effect, such as "accuracy in %: 81.20 - 75.10 = 6.10 (4.90 to 7.30), claimed above 2"."""
        metric, _, target = self.name.partition("@")
        write = (
            result_table.bytes_text
            if metric.startswith("payload")
            else "{:.2f}".format
            if metric in ACCURACIES
            else _three_digits
        )
        middle, low, high = map(_three_digits if self.is_ratio else write, (effect.middle, effect.low, effect.high))
        signs = {1: "*", -1: "/"} if self.is_ratio else {1: "+", -1: "-"}
        parts = [f"{signs[sign]} {write(mean)}" for sign, mean in zip(self.signs, effect.means)]
        until = f" until {target}{' %' if float(target) >= 1 else ''}" if target else ""
        what = METRICS.get(metric, (metric.replace("_", " "),))[0] + until
        shown = effect.reason or f"{' '.join(parts)[2:] + ' = ' if parts[1:] else ''}{middle} ({low} to {high})"
        return f"{what}{effect.variant}: {shown}, claimed {'above' if self.is_above else 'below'} {self.margin:g}"

    def scope(self, effect):
        """Returns the runs behind a verdict, such as "fashion_mnist, mlp, 16 workers, 1200 steps, only 4 of 10 seeds"."""

        def values(option):
            return " and ".join(
                dict.fromkeys(case.config.get(option, "").partition(":")[0] for case in self.cases.values())
            )

        epochs = values("epochs")
        length = (
            epochs.replace("steps", " steps") if "steps" in epochs else f"{epochs} epoch{'' if epochs == '1' else 's'}"
        )
        seeds = f"{f'only {effect.seeds} of ' if effect.seeds < len(self.seeds) else ''}{len(self.seeds)} seeds"
        return ", ".join(
            filter(
                None, dict.fromkeys([values("dataset"), values("model"), f"{values('workers')} workers", length, seeds])
            )
        )


def _three_digits(value):
    return f"{float(f'{value:.3g}'):g}"


class Claim:
    """A claim file and the cases that its findings compare. Raises Error.

    `cases_of(path)` lists the sweep_file.Cases of a sweep file. `in_campaign` says that the campaign tunes and runs them.
    """

    def __init__(self, path, cases_of):
        table = sweep_file.read_toml(path)
        if not all(table.get(key) for key in ("reason", "source", "finding")):
            raise Error(f"{path} needs 'reason', 'source' and at least one [[finding]]")
        self.path, self.sentence, self.source, self.in_campaign = (
            path,
            table["reason"],
            table["source"],
            "campaign" in table,
        )
        shared = table.get("campaign", {"sweep": path.name})
        if not isinstance(shared, dict) or not isinstance(sweep := shared.pop("sweep", None), str):
            raise Error(f"{path}: [campaign] needs 'sweep', the path of a sweep file")
        cases = _matching(shared, cases_of(path.parent / sweep))
        self.findings = [
            Finding(found, cases, f"{path} [[finding]] number {number}")
            for number, found in enumerate(table["finding"], 1)
        ]
        self.cases = {text: case for finding in self.findings for text, case in finding.cases.items()}

    def judge(self, runs):
        """Returns (Finding, Effect) pairs."""
        return [(finding, finding.judge(runs)) for finding in self.findings]

    def _notes(self, runs):
        configs = [case.config for case in self.cases.values() if "eval-workers" in case.config]
        notes = result_table.sampling_notes((int(config["eval-workers"]), int(config["workers"])) for config in configs)
        if diverged := sum(runs[text].diverged for text in self.cases if text in runs):
            notes.append(f"{diverged} of {len(self.cases)} runs diverged, and count as guessing")
        if missing := len(self.cases.keys() - runs.keys()):
            notes.append(
                f"{missing} of {len(self.cases)} runs are missing: run `make {'campaign' if self.in_campaign else 'claims'}`"
            )
        return notes

    def as_text(self, runs):
        """Returns the verdicts as lines of at most 80 columns."""
        lines = layout.hanging("", f"{self.path.stem} ({self.source}): {self.sentence}")
        for finding, effect in self.judge(runs):
            for head, text in (
                (effect.verdict, finding.sentence),
                ("", finding.scope(effect)),
                ("", finding.text(effect)),
            ):
                lines += layout.hanging(f"  {head:<10} ", text)
        return lines + [line for note in self._notes(runs) for line in layout.hanging("  - ", note)]

    def as_markdown(self, runs):
        """Returns the claim and a table of its verdicts."""
        rows = [
            [finding.sentence, f"**{effect.verdict}**", finding.scope(effect), finding.text(effect)]
            for finding, effect in self.judge(runs)
        ]
        table = layout.Block("", ["finding", "verdict", "on", "mean (95 % interval)"], rows, 4, self._notes(runs))
        return f"**{self.source}** (`{self.path.stem}`). Claim: {self.sentence}\n\n{layout.as_markdown(table)}"


def tally(found, runs):
    """Counts the verdicts of a list of Claims, as in "Findings: 3 SEEN, 2 UNDECIDED (1 with seeds missing), 1 NOT SEEN."."""
    pairs = [pair for claim in found for pair in claim.judge(runs)]
    counts = {verdict: f"{sum(effect.verdict == verdict for _, effect in pairs)} {verdict}" for verdict in VERDICTS}
    if waiting := sum(effect.seeds < len(finding.seeds) for finding, effect in pairs):
        counts[UNDECIDED] += f" ({waiting} with seeds missing)"
    return f"Findings: {', '.join(counts.values())}."


def files(folder, names):
    """Returns the paths of the named claim files in a folder, or of all if `names` is empty. Raises Error."""
    known = {path.stem: path for path in sorted(Path(folder).glob("*.toml")) if not path.name.endswith(".rates.toml")}
    if not known:
        raise Error(f"there is no claim file in {folder}")
    if unknown := set(names) - set(known):
        raise Error(f"unknown claim '{min(unknown)}'; known: {', '.join(known)}")
    return [known[name] for name in dict.fromkeys(names or known)]


def load(paths, cases_of):
    """Returns a Claim for each path, grouped by paper."""
    return sorted((Claim(path, cases_of) for path in paths), key=lambda claim: claim.source)


def recorded(results, train=None):
    """Returns stored.cases() of the campaign and of claims.csv, in which a rerun replaces the earlier line."""
    return stored.outcomes()
