"""Estimates the effect of each [[finding]] of a sweep file. jobs/claims/README.md has the rules."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from skewbench import Error
from skewbench.limits import MAX_CASES, require_at_most
from skewbench.names import unknown
from skewbench.option_values import as_text, same_value
from skewbench.report import metrics
from skewbench.report.intervals import Interval, mean_interval
from skewbench.results import user_code
from skewbench.results.outcome import UNSTATED, Outcome
from skewbench.results.run import CLOCK, OLD_CLOCK, SUBOPTIMALITY, Run
from skewbench.results.stored import StoredRun
from skewbench.toml_file import as_list, combinations, count_combinations

SUPPORTED, INCONCLUSIVE, NOT_SUPPORTED = "supported", "inconclusive", "not supported"
BEST_FIRST = (SUPPORTED, INCONCLUSIVE, NOT_SUPPORTED)
SELECTIONS = ("of", "minus", "over")  # keys that hold a table of options, or a list of such tables
KEYS: dict[str, type | tuple[type, ...]] = {
    **dict.fromkeys(("statement", "metric"), str),
    **dict.fromkeys(("target", "above", "below"), (int, float)),
    **dict.fromkeys((*SELECTIONS, "each"), dict),
}
MIN_SEEDS = 3


@dataclass
class Effect:
    """The verdict on a finding, and the numbers behind it."""

    verdict: str
    seeds: int  # how many have run
    means: Sequence[float] = ()  # of each term, in the order of the file
    interval: Interval = field(default_factory=Interval)
    reason: str = ""  # why there is no interval
    variant: dict = field(default_factory=dict)  # the options of the baseline, if it has several variants


def is_usable(case: Outcome) -> bool:
    """Returns whether a case has a finished run of the user's current files."""
    return case.finished and not case.edited


def _matching(cases: list[Outcome], wanted: dict) -> list[Outcome]:
    """Returns the cases that have, for every option, the wanted value or one of the listed ones."""
    for option, value in wanted.items():
        values = [as_text(item) for item in as_list(value)]
        cases = [case for case in cases if any(same_value(case.options.get(option), item) for item in values)]
    return cases


class Finding:
    """One [[finding]] that has passed check_keys(), and the cases that it compares. Raises Error if they do not fit.

    Its effect is a sum of terms with signs, or their product and quotient. A term is {seed: cases}, and its value for
    a seed is the smallest metric of those cases.
    """

    def __init__(self, keys: dict, cases: list[Outcome], where: str) -> None:
        self.statement = keys["statement"]
        self.metric = keys["metric"]
        self.target = keys.get("target")
        self.is_ratio = "over" in keys
        self.is_above = "above" in keys
        self.margin = float(keys["above"] if self.is_above else keys["below"])

        own = as_list(keys["of"])
        baselines = as_list(keys.get("over", keys.get("minus", [])))
        self.signs = np.array([1] * len(own) + [-1] * len(baselines))
        self.variants = []  # (the options of a variant of the baselines, the terms)
        for variant in combinations([keys.get("each", {})], where):
            selections = own + [baseline | variant for baseline in baselines]
            self.variants.append((variant, [_term(cases, selection, where) for selection in selections]))

        terms = [term for _, its_terms in self.variants for term in its_terms]
        if any(term.keys() != terms[0].keys() for term in terms):
            raise Error(f"{where}: its cases do not have the same seeds, and cannot be paired")
        self.cases_by_seed = {seed: [case for term in terms for case in term[seed]] for seed in terms[0]}
        self.seeds = len(self.cases_by_seed)
        if self.seeds < MIN_SEEDS:
            raise Error(f"{where} has {self.seeds} seeds; a finding needs at least {MIN_SEEDS}")
        self.cases = [case for its_cases in self.cases_by_seed.values() for case in its_cases]
        self.effect = self._judge()

    @property
    def lacks_seeds(self) -> bool:
        return self.effect.seeds < self.seeds

    def _judge(self) -> Effect:
        """Returns the least favourable Effect of the variants, over the seeds whose cases have all run."""
        seeds = [seed for seed, cases in self.cases_by_seed.items() if all(map(is_usable, cases))]
        if len(seeds) < 2:
            return Effect(INCONCLUSIVE, len(seeds), reason="too few seeds have run")
        runs = [case.required_run for seed in seeds for case in self.cases_by_seed[seed]]
        files = {version for run in runs for version in user_code.file_versions(run.case)}
        names = {user_code.without_versions(file) for file in files}
        if len(names) < len(files):  # without the driver, every version of a file matches its cases
            return Effect(INCONCLUSIVE, len(seeds), reason="the runs differ in the version of your file")
        ambiguous = user_code.ambiguous_versions(runs)
        if ambiguous:
            what = "their build" if all(user_code.BUILD in key for key in ambiguous) else "your modules or data"
            return Effect(INCONCLUSIVE, len(seeds), reason=f"the runs differ in {what}")
        if self.metric == CLOCK and any(run.has_old_clock for run in runs):
            return Effect(INCONCLUSIVE, len(seeds), reason=f"some runs were {OLD_CLOCK}")
        is_thinned = any(isinstance(run, StoredRun) and not math.isnan(run.lowest_loss) for run in runs)
        if is_thinned and self.target not in (None, SUBOPTIMALITY):
            return Effect(INCONCLUSIVE, len(seeds), reason=f"stored runs have only the target {SUBOPTIMALITY:g}")
        name = self.metric if self.target is None else f"{self.metric}@{self.target:g}"
        effects = []
        for variant, terms in self.variants:
            effect = self._effect_within_ranges(terms, seeds, name)
            effects.append(replace(effect, variant=variant))
        worst = max(effects, key=self._worst_case_key)
        if len(seeds) < self.seeds:
            return replace(worst, verdict=INCONCLUSIVE)
        return worst

    def _effect_within_ranges(self, terms: list[dict], seeds: list[str], name: str) -> Effect:
        """A cost to a target is a range. A verdict must hold wherever in their ranges the terms lie."""
        at_the_end = _values(terms, seeds, self.metric, metrics.metric_value)
        high = _values(terms, seeds, name, metrics.metric_value)
        effect = self._effect(high, at_the_end)
        if self.target is None or effect.reason or effect.verdict == INCONCLUSIVE:
            return effect
        low = _values(terms, seeds, name, metrics.lowest_value)
        smaller_weakens = ((self.signs > 0) == self.is_above) == (effect.verdict == SUPPORTED)
        weakest = self._effect(np.where(smaller_weakens[:, None], low, high), at_the_end)
        if weakest.verdict == effect.verdict:
            return effect
        return Effect(INCONCLUSIVE, len(seeds), reason="the evaluations are too far apart; lower eval-every")

    def _worst_case_key(self, effect: Effect) -> tuple[int, float]:
        middle = effect.interval.middle
        return BEST_FIRST.index(effect.verdict), -middle if self.is_above else middle

    def _effect(self, values: np.ndarray, at_the_end: np.ndarray) -> Effect:
        """Judges the values [term, seed] of the metric, which are infinite where a run misses its target."""
        seeds = values.shape[1]
        missed = np.isinf(values)
        # The cost of the whole run is a lower bound for a miss. It can support a finding, but not refute it.
        larger_supports = (self.signs > 0) == self.is_above
        values = np.where(missed & larger_supports[:, None], at_the_end, values)
        if np.isnan(values).any():
            return Effect(INCONCLUSIVE, seeds, reason="a number is NaN")
        seeds_against = np.isinf(values).any(axis=0).sum()
        if seeds_against:
            all_terms_miss = missed.all(axis=0).any()
            reason = f"the target is not reached on {seeds_against} of {seeds} seeds"
            return Effect(INCONCLUSIVE if all_terms_miss else NOT_SUPPORTED, seeds, reason=reason)

        if self.is_ratio and (values <= 0).any():
            return Effect(INCONCLUSIVE, seeds, reason="a number in the ratio is not positive")
        if self.is_ratio:
            means = np.exp(np.log(values).mean(axis=1))
            interval = Interval(*map(math.exp, mean_interval(self.signs @ np.log(values))))
        else:
            means = values.mean(axis=1)
            interval = mean_interval(self.signs @ values)
        verdict = self._verdict(interval)
        if verdict == NOT_SUPPORTED and missed.any():
            verdict = INCONCLUSIVE
        return Effect(verdict, seeds, means, interval)

    def _verdict(self, interval: Interval) -> str:
        if interval.low > self.margin:
            return SUPPORTED if self.is_above else NOT_SUPPORTED
        if interval.high < self.margin:
            return NOT_SUPPORTED if self.is_above else SUPPORTED
        return INCONCLUSIVE


def check_keys(keys: dict, where: str) -> None:
    """Raises Error if a [[finding]] is malformed. `where` names it."""
    for key, value in keys.items():
        if key not in KEYS:
            raise unknown(f"key in {where}:", key, KEYS)
        for item in as_list(value) if key in SELECTIONS else [value]:
            if not isinstance(item, KEYS[key]) or isinstance(item, bool):
                raise Error(f"{where}: '{key}' has the wrong type: {value}")
            if isinstance(item, dict) and [] in item.values():
                raise Error(f"{where}: '{key}' has an empty list: {value}")
            if isinstance(item, dict):
                require_at_most(MAX_CASES, count_combinations(item), "cases", f"{where}: '{key}'")
    if not {"statement", "metric", "of"} <= keys.keys() or keys["of"] == []:
        raise Error(f"{where} needs 'statement', 'metric' and 'of'")
    if "minus" in keys and "over" in keys:
        raise Error(f"{where} has both 'minus' and 'over'")
    if ("above" in keys) == ("below" in keys):
        raise Error(f"{where} needs either 'above' or 'below'")
    if "@" in keys["metric"]:
        raise Error(f"{where}: state the target of '{keys['metric']}' with the key 'target'")
    margin = keys["above"] if "above" in keys else keys["below"]
    if not math.isfinite(margin) or ("over" in keys and margin <= 0):
        raise Error(f"{where}: the margin must be finite, and positive for a ratio, not {margin}")


def _term(cases: list[Outcome], selection: dict, where: str) -> dict[str, list[Outcome]]:
    by_seed = defaultdict(list)
    for case in _matching(cases, selection):
        by_seed[case.options.get("seed", UNSTATED["seed"])].append(case)
    expected = count_combinations(selection)
    counts = [len(found) for found in by_seed.values()]
    for count in counts or [0]:
        if count != expected:
            raise Error(f"{where}: {selection} matches {count} cases per seed, not {expected}")
    return by_seed


def _values(terms: list[dict], seeds: list[str], metric: str, value: Callable[[Run, str], float]) -> np.ndarray:
    values = np.empty((len(terms), len(seeds)))
    for row, term in enumerate(terms):
        for column, seed in enumerate(seeds):
            values[row, column] = np.min([value(case.required_run, metric) for case in term[seed]])
    return values


@dataclass
class Claim:
    """The findings of a sweep file."""

    path: str  # of the file
    statement: str  # its `reason`, or ""
    source: str  # the paper that makes the claim, or ""
    findings: list[Finding]
