"""Finds our runs for each cell of a published table, and has verdict.py judge them."""

from __future__ import annotations

import math
import re
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from skewbench.option_values import NOT_PART_OF_A_CASE, same_value
from skewbench.papers import verdict
from skewbench.papers.published import PublishedCell, PublishedTable, sweep_names
from skewbench.papers.published_steps import PublishedSteps
from skewbench.papers.verdict import Judgement
from skewbench.report import metrics
from skewbench.report.cost_range import Range
from skewbench.report.result_table import sample_size
from skewbench.results import step_counts, stored, user_code
from skewbench.results.outcome import Outcome

SAME, TUNED, ASSUMED = "paper", "ours", "assumed"
RATES = {  # in the order of precedence
    SAME: "the paper's learning rates",
    TUNED: "our own learning rates",
    ASSUMED: "assumed learning rates",
}
SEED_IN_CASE = re.compile(r"/seed\d+|/file:[^/]+-seed\d+\.(?:h5|txt)@\w+")
PER_SEED_OPTIONS = re.compile(r"/(?:lr|epochs)=[^/ ]+")  # in an exact table
# A run may set these although its table does not. Any other option changes what is trained or measured.
FREE_OPTIONS = {
    *("lr", "seed", "trajectory"),
    *("device", "kernels", "precision", "exchange", "all-reduce"),
    *("eval-every", "eval-samples", "eval-full", "eval-workers", "eval-gossip", "eval-own"),
    *("sample-time", "network", "mean-route", "latency", "bandwidth"),
}


class Departure(NamedTuple):
    """An option in which our runs differ from the paper's."""

    option: str
    published: str
    ours: str


@dataclass
class CellResult:
    """Our runs of one cell at one learning rate, and their verdict."""

    cell: PublishedCell
    rate: str  # a key of RATES
    runs: dict[int, Outcome]  # by seed
    departures: list[Departure]
    judgement: Judgement
    left_out: int = 0  # seeds that only another version of the code has run


def stored_runs() -> dict[str, Outcome]:
    """Returns the stored runs of all tables and their variants, since two tables may share a case."""
    return stored.outcomes_by_case(run for name in sweep_names() for run in stored.runs(name))


def stored_for(table: PublishedTable, outcomes: dict[str, Outcome]) -> dict[str, Outcome]:
    """Returns those of stored_runs() that have the dataset and model of one of a table's cells."""
    tasks = set()
    for cell in table.cells:
        options = table.setup | cell.own_options
        tasks.add(frozenset((key, options[key]) for key in ("dataset", "model") if key in options))
    return {name: one for name, one in outcomes.items() if any(task <= one.options.items() for task in tasks)}


def compare(table: PublishedTable, outcomes: list[Outcome]) -> list[CellResult]:
    """Returns a result for each cell and learning rate that has a run among the finished `outcomes`."""
    results = []
    for cell in table.cells:
        setups = _runs_by_setup(table, cell, outcomes)
        for rate in RATES:
            if setups[rate]:
                seeds = _closest_setup(table, cell, setups[rate].values())
                runs = {int(one.options["seed"]): one for one in user_code.one_version(seeds.values())}
                results.append(replace(_judge(table, cell, rate, runs, outcomes), left_out=len(seeds) - len(runs)))
    return results


def main_results(results: list[CellResult]) -> dict[PublishedCell, CellResult]:
    """Returns one result for each cell that ran. It prefers the paper's set-up, and then follows RATES."""
    chosen: dict[PublishedCell, CellResult] = {}
    for result in sorted(results, key=lambda result: (bool(result.departures), list(RATES).index(result.rate))):
        chosen.setdefault(result.cell, result)
    return chosen


def missing_runs(table: PublishedTable, cells: list[PublishedCell], results: list[CellResult]) -> list[dict]:
    """Returns the options of each run that these cells still lack in the paper's set-up, at one learning rate."""
    done: dict[PublishedCell, set[int]] = defaultdict(set)
    for result in results:
        if not result.departures:
            done[result.cell].update(result.judgement.values)
    missing: dict[frozenset, dict] = {}
    for cell in cells:
        if not cell.allowed:
            continue
        for seed in set(cell.seeds) - done[cell]:
            for baseline in ({}, table.against):
                own = cell.own_options | baseline | {"seed": seed}
                options = {"eval-full": cell.last} | table.setup | own | table.run.get("defaults", {})
                missing.setdefault(frozenset(own.items()), options)  # several cells may read one run
    return list(missing.values())


def _value(cell: PublishedCell, outcome: Outcome) -> float:
    if cell.exact:
        return step_counts.count(outcome.required_run, cell.exact.max_steps, cell.exact.to_plateau)
    return metrics.metric_value(outcome.required_run, cell.metric, cell.last, cell.epoch)


def _runs_by_setup(table: PublishedTable, cell: PublishedCell, outcomes: list[Outcome]) -> dict[str, dict]:
    """Returns {rate: {set-up: {seed: Outcome}}}."""
    setups: dict[str, dict[str, dict[int, Outcome]]] = {rate: defaultdict(dict) for rate in RATES}
    for outcome in outcomes:
        replaced = _replaced_options(table, outcome)
        if not _belongs_to(cell, outcome, replaced):
            continue
        seed = int(outcome.options["seed"])
        rate = TUNED
        if same_value(outcome.options["lr"], cell.learning_rate(seed)) and "lr" not in replaced:
            rate = ASSUMED if cell.is_rate_assumed else SAME
        setup = SEED_IN_CASE.sub("", outcome.name)
        if cell.exact:
            setup = PER_SEED_OPTIONS.sub("", setup)
        setups[rate][setup].setdefault(seed, outcome)
    return setups


def _replaced_options(table: PublishedTable, outcome: Outcome) -> dict:
    """Returns the options that the smoke test overrides, or none if the run is not part of the smoke test."""
    if outcome.required_run.path.parent.name == table.smoke_name:
        return table.smoke.get("defaults", {})
    return {}


def _belongs_to(cell: PublishedCell, outcome: Outcome, replaced: dict) -> bool:
    is_quadratics = not math.isnan(outcome.required_run.lowest_loss)
    if not cell.allowed or is_quadratics != bool(cell.exact):
        return False
    for option, values in cell.allowed.items():
        if option not in replaced and not any(same_value(outcome.options.get(option), value) for value in values):
            return False
    return not cell.exact or _repeats_a_published_run(cell.exact, outcome)


def _repeats_a_published_run(exact: PublishedSteps, outcome: Outcome) -> bool:
    seed = int(outcome.options["seed"])
    if seed not in exact.steps:
        return False
    return all(same_value(outcome.options[option], str(value)) for option, value in exact.options(seed).items())


def _closest_setup(
    table: PublishedTable, cell: PublishedCell, setups: Iterable[dict[int, Outcome]]
) -> dict[int, Outcome]:
    """Prefers the fewest departures from the paper, then the most seeds, and then the latest runs."""

    def sort_key(runs: dict[int, Outcome]) -> tuple:
        latest = max(outcome.required_run.started for outcome in runs.values())
        return -len(_departures(table, cell, runs)), len(runs), latest

    return max(setups, key=sort_key)


def _departures(table: PublishedTable, cell: PublishedCell, runs: dict[int, Outcome]) -> list[Departure]:
    first = next(iter(runs.values()))
    ours = first.options
    length_matters = cell.epoch is None
    found = []
    for option, value in cell.setup.items():
        if (option != "epochs" or length_matters) and not same_value(ours.get(option), value):
            found.append(Departure(option, value, ours.get(option) or "none"))
    expected = {*cell.setup, *cell.allowed, *table.setup, *FREE_OPTIONS}
    if cell.exact:
        expected.add("epochs")
    for option in first.named_options:
        if option not in expected:
            found.append(Departure(option, "not set", ours[option]))
    return found


def _on_whole_test_set(cell: PublishedCell, outcome: Outcome) -> bool:
    rows = outcome.required_run.rows
    if outcome.required_run.diverged:
        return True
    if cell.epoch is None:
        return bool(rows["full"][-cell.last :].all())
    return rows["full"][np.abs(rows["epoch"] - cell.epoch).argmin()]


def _measurement_departures(cell: PublishedCell, outcomes: list[Outcome]) -> list[Departure]:
    """Returns the ways in which the evaluations of these runs are too coarse for the paper's number."""
    found = []
    runs = [outcome.required_run for outcome in outcomes]
    if cell.is_accuracy and not all(_on_whole_test_set(cell, outcome) for outcome in outcomes):
        found.append(Departure("test images", "all", "a subset"))
    if cell.metric == "worst" and sample_size(runs):
        found.append(Departure("worst of", "all workers", sample_size(runs)))
    if "@" in cell.metric and not cell.exact:
        costs = [Range(metrics.lowest_value(run, cell.metric), metrics.metric_value(run, cell.metric)) for run in runs]
        if any(cost.is_wide for cost in costs):
            found.append(Departure("cost to the target", "a number", "a wide range, for lack of evaluations"))
    return found


def _has_failed(cell: PublishedCell, outcome: Outcome) -> bool:
    """Returns whether a run diverged, or ended within a point of chance level."""
    if cell.is_accuracy:  # a diverged run scores at chance level
        at_the_end = metrics.metric_value(outcome.required_run, cell.metric, cell.last)
        return at_the_end <= metrics.chance_level(outcome.required_run, cell.metric) + 1
    return outcome.required_run.diverged


def _baseline(outcome: Outcome, against: dict[str, str], outcomes: list[Outcome]) -> Outcome | None:
    """Returns the run that has the options `against`, and all other options and the version of `outcome`."""

    def other_options(one: Outcome) -> dict:
        return {key: value for key, value in one.options.items() if key not in {*against, *NOT_PART_OF_A_CASE}}

    for other in outcomes:
        is_baseline = all(same_value(other.options.get(key), value) for key, value in against.items())
        if is_baseline and other_options(other) == other_options(outcome):
            return None if user_code.ambiguous_versions([outcome.required_run, other.required_run]) else other
    return None


def _values(table: PublishedTable, cell: PublishedCell, runs: dict, outcomes: list[Outcome]) -> dict[int, float]:
    """Returns our number for each seed. Against a baseline it is the accuracy gained, or the factor of cost saved."""
    if not table.against:
        return {seed: _value(cell, outcome) for seed, outcome in runs.items()}
    found = [_baseline(outcome, table.against, outcomes) for outcome in runs.values()]
    values = {}
    for baseline in user_code.one_version(filter(None, found)):
        seed = int(baseline.options["seed"])
        if cell.is_accuracy:
            values[seed] = _value(cell, runs[seed]) - _value(cell, baseline)
        else:
            values[seed] = _value(cell, baseline) / _value(cell, runs[seed])
    return values


def _judge(table: PublishedTable, cell: PublishedCell, rate: str, runs: dict, outcomes: list[Outcome]) -> CellResult:
    departures = _departures(table, cell, runs) + _measurement_departures(cell, list(runs.values()))
    values = _values(table, cell, runs, outcomes)
    failed = sum(_has_failed(cell, runs[seed]) for seed in values)
    is_ratio = bool(table.against) and not cell.is_accuracy
    if not values:
        judgement = Judgement("no baseline")
    elif departures:
        judgement = Judgement(verdict.NOT_COMPARABLE, values, failed, is_ratio)
    else:
        judgement = verdict.judge(cell, values, failed, is_ratio)
    return CellResult(cell, rate, runs, departures, judgement)
