"""Estimates the effect of each finding of a claim file. jobs/claims/README.md has the rules."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np

from skewbench import Error
from skewbench.names import choose, unknown
from skewbench.option_values import same_value
from skewbench.papers import metrics
from skewbench.papers.verdict import Interval, mean_interval
from skewbench.paths import ROOT
from skewbench.results import stored
from skewbench.results.outcome import Outcome
from skewbench.results.results_file import CLOCK, OLD_CLOCK, Run
from skewbench.sweep import sweep_file
from skewbench.toml_file import as_list, read_toml

CLAIMS = ROOT / "jobs/claims"
SUPPORTED, INCONCLUSIVE, NOT_SUPPORTED = "supported", "inconclusive", "not supported"
BEST_FIRST = (SUPPORTED, INCONCLUSIVE, NOT_SUPPORTED)
FINDING_KEYS = ("statement", "metric", "target", "of", "minus", "over", "each", "above", "below")
MIN_SEEDS, MAX_SEEDS = 3, 20


@dataclass(eq=False)
class StatedCase:
    """A case that a sweep file states. If it has run, `options` also has those that the file leaves to the driver."""

    options: dict[str, str]
    run: Run | None = None
    outdated: bool = False  # the run is the user's own, and was produced by different sources


@dataclass
class Effect:
    """The verdict on a finding, and the numbers behind it."""

    verdict: str
    seeds: int  # how many have run
    means: Sequence[float] = ()  # of each term, in the order of the file
    interval: Interval = field(default_factory=Interval)
    reason: str = ""  # why there is no interval
    variant: dict = field(default_factory=dict)  # the options of the baseline, if it has several variants


def stated_cases(file: sweep_file.SweepFile, own: list[Outcome]) -> list[StatedCase]:
    """Pairs each case of a sweep with its stored run, or the user's `own`. It needs no driver and no dataset."""
    stated, settled = file.stated_cases(), file.settled_cases()
    algorithms = {options.get("algorithm") for options in stated}
    known = stored.outcomes_by_case(run for run in stored.runs() if run.config["algorithm"] in algorithms)
    similar = defaultdict(list)
    for outcome in stored.merge(own, known):
        similar[outcome.options["algorithm"], outcome.options["seed"]].append(outcome)
    cases = []
    for options in stated:
        texts = {option: str(value) for option, value in options.items()}
        candidates = similar[texts.get("algorithm"), texts.get("seed")]
        found = next((one for one in candidates if one.is_stated_by(options)), None)
        if found and options in settled:
            cases.append(StatedCase(found.options | texts, found.run, found.outdated))
        else:
            cases.append(StatedCase(texts))
    return cases


def _matching(cases: list[StatedCase], wanted: dict) -> list[StatedCase]:
    """Returns the cases that have, for every option, the wanted value or one of the listed ones."""
    for option, value in wanted.items():
        values = [str(item) for item in as_list(value)]
        cases = [case for case in cases if any(same_value(case.options.get(option), item) for item in values)]
    return cases


class Finding:
    """One [[finding]] of a claim file, and the cases that it compares. Raises Error if it is invalid.

    Its effect is a sum of terms with signs, or their product and quotient. A term is {seed: cases}, and its value for
    a seed is the smallest metric of those cases.
    """

    def __init__(self, keys: dict, cases: list[StatedCase], where: str) -> None:
        _check_keys(keys, where)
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
        for variant in sweep_file.combinations(keys.get("each", {})):
            selections = own + [baseline | variant for baseline in baselines]
            self.variants.append((variant, [_term(cases, selection, where) for selection in selections]))

        terms = [term for _, its_terms in self.variants for term in its_terms]
        if any(term.keys() != terms[0].keys() for term in terms):
            raise Error(f"{where}: its cases do not have the same seeds, and cannot be paired")
        self.cases_by_seed = {seed: [case for term in terms for case in term[seed]] for seed in terms[0]}
        self.seeds = len(self.cases_by_seed)
        if not MIN_SEEDS <= self.seeds <= MAX_SEEDS:
            raise Error(f"{where} has {self.seeds} seeds; a finding needs {MIN_SEEDS} to {MAX_SEEDS}")
        self.cases = [case for its_cases in self.cases_by_seed.values() for case in its_cases]
        self.effect = self._judge()

    @property
    def lacks_seeds(self) -> bool:
        return self.effect.seeds < self.seeds

    def _judge(self) -> Effect:
        """Returns the least favourable Effect of the variants, over the seeds whose cases have all run."""
        seeds = [seed for seed, cases in self.cases_by_seed.items() if all(case.run for case in cases)]
        if len(seeds) < 2:
            return Effect(INCONCLUSIVE, len(seeds), reason="too few seeds have run")
        if self.metric == CLOCK and any(case.run and case.run.has_old_clock for case in self.cases):
            return Effect(INCONCLUSIVE, len(seeds), reason=f"some runs were {OLD_CLOCK}")
        name = self.metric if self.target is None else f"{self.metric}@{self.target:g}"
        effects = []
        for variant, terms in self.variants:
            effect = self._effect(_values(terms, seeds, name), _values(terms, seeds, self.metric))
            effects.append(replace(effect, variant=variant))
        worst = max(effects, key=self._worst_case_key)
        if len(seeds) < self.seeds:
            return replace(worst, verdict=INCONCLUSIVE)
        return worst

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


def _check_keys(keys: dict, where: str) -> None:
    for key in keys:
        if key not in FINDING_KEYS:
            raise unknown(f"key in {where}:", key, FINDING_KEYS)
    if not {"statement", "metric", "of"} <= keys.keys():
        raise Error(f"{where} needs 'statement', 'metric' and 'of'")
    if "minus" in keys and "over" in keys:
        raise Error(f"{where} has both 'minus' and 'over'")
    if ("above" in keys) == ("below" in keys):
        raise Error(f"{where} needs either 'above' or 'below'")


def _term(cases: list[StatedCase], selection: dict, where: str) -> dict[str, list[StatedCase]]:
    by_seed = defaultdict(list)
    for case in _matching(cases, selection):
        by_seed[case.options["seed"]].append(case)
    expected = len(sweep_file.combinations(selection))
    counts = [len(found) for found in by_seed.values()]
    for count in counts or [0]:
        if count != expected:
            raise Error(f"{where}: {selection} matches {count} cases per seed, not {expected}")
    return by_seed


def _values(terms: list[dict], seeds: list[str], metric: str) -> np.ndarray:
    values = np.empty((len(terms), len(seeds)))
    for row, term in enumerate(terms):
        for column, seed in enumerate(seeds):
            values[row, column] = np.min([metrics.metric_value(case.run, metric) for case in term[seed]])
    return values


@dataclass
class Claim:
    """A claim file, with its findings judged."""

    name: str
    statement: str
    source: str
    findings: list[Finding]


def files(names: Sequence[str] = (), folder: Path = CLAIMS) -> list[Path]:
    """Returns the paths of the named claim files, or of all. Raises Error."""
    known = {path.stem: path for path in sorted(folder.glob("*.toml")) if not path.stem.endswith(".rates")}
    chosen = [choose("claim", name, known) for name in names]
    return [known[name] for name in dict.fromkeys(chosen or known)]


def load_claim_sweep(path: Path) -> sweep_file.SweepFile:
    """Returns the sweep of a claim file: the one that its [cases] names, or else the file itself. Raises Error."""
    table = read_toml(path).get("cases", {"sweep": path.name})
    if not isinstance(table, dict) or "sweep" not in table:
        raise Error(f"{path}: [cases] needs 'sweep', the path of a sweep file")
    return sweep_file.load(path.parent / table["sweep"])


def load(path: Path, own: list[Outcome]) -> Claim:
    """Reads a claim file, and judges it from the stored runs and the user's `own`. Raises Error."""
    content = read_toml(path)
    if not all(content.get(key) for key in ("reason", "source", "finding")):
        raise Error(f"{path} needs 'reason', 'source' and at least one [[finding]]")
    file = load_claim_sweep(path)
    shared = {option: value for option, value in content.get("cases", {}).items() if option != "sweep"}
    distinct = {frozenset(case.options.items()): case for case in stated_cases(file, own)}
    cases = _matching(list(distinct.values()), shared)
    findings = []
    for number, keys in enumerate(content["finding"], 1):
        findings.append(Finding(keys, cases, f"{path} [[finding]] number {number}"))
    return Claim(path.stem, content["reason"], content["source"], findings)
