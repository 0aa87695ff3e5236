"""Scores the leaderboard's runs, and builds its tables. jobs/leaderboard/rules.toml has the rules."""

from __future__ import annotations

import functools
import itertools
import math
import statistics
from dataclasses import dataclass, field

import numpy as np

from skewbench import Error
from skewbench.leaderboard.rules_file import COMMUNICATION, DIVISIONS, OPEN, Rules, Target, Workload, setting_text
from skewbench.report import layout
from skewbench.report.cost_range import Range
from skewbench.report.result_table import driver_warnings
from skewbench.results.run import Run


def scores(run: Run, is_loss: bool) -> np.ndarray:
    """Returns the averaged model's loss, or its accuracy in %, at each evaluation."""
    return run.rows["loss_of_average"] if is_loss else run.accuracy_percent("average")


def target_index(run: Run, target: Target) -> int | None:
    """Returns the index of the first evaluation that meets the target. None is a miss."""
    indices = np.flatnonzero(target.is_met_by(scores(run, target.is_loss)))
    return int(indices[0]) if len(indices) else None


def best_score(run: Run, is_loss: bool, samples: float = math.inf) -> float:
    """Returns the best of scores() within that many samples of all workers."""
    early = scores(run, is_loss)[run.rows["samples"] <= samples]
    return float(np.nanmin(early) if is_loss else np.nanmax(early))


def reached(runs: list[Run], is_loss: bool, samples: float) -> float:
    """Returns the best score that the median run has within that many samples."""
    return statistics.median(best_score(run, is_loss, samples) for run in runs)


def target_from(runs: list[Run], workload: Workload) -> Target:
    """Returns what the reference's runs reach midway between a quarter and a half of the budget, to three digits.

    It is a loss if the workload's present target is one, or if the runs have no accuracy. Raises Error if they do not
    improve on the initial model.
    """
    is_loss = workload.target.is_loss or math.isnan(runs[0].accuracy_percent("average")[0])
    value = reached(runs, is_loss, workload.samples * 3 / 8)
    target = Target(float(f"{value:.3g}"), is_loss)
    if value <= 0 or value == reached(runs, is_loss, samples=0):
        raise Error(f"all-reduce gets no further than {target}, so it cannot set a target; pass --target or --samples")
    return target


@dataclass
class TimedRun:
    """The run of one setting with one seed."""

    setting: dict
    seed: int
    run: Run
    target_index: int | None  # as from target_index()
    seconds: dict[str, float]  # to the target, with the final all-reduce, by network; infinite for a miss
    earliest: dict[str, float] = field(default_factory=dict)  # the same to the previous evaluation; empty for a miss

    def time_range(self, network: str) -> Range:
        return Range(self.earliest.get(network, self.seconds[network]), self.seconds[network])


@dataclass
class EntryResult:
    """An entry's runs on one workload."""

    name: str
    division: str
    timed_runs: list[TimedRun]

    @functools.cached_property
    def by_setting(self) -> list[list[TimedRun]]:
        """The runs of each setting, one for each seed."""
        groups: dict[frozenset, dict[int, TimedRun]] = {}
        for timed in self.timed_runs:
            groups.setdefault(frozenset(timed.setting.items()), {})[timed.seed] = timed
        return [list(group.values()) for group in groups.values()]

    def chosen(self, network: str) -> list[TimedRun]:
        """Returns the runs of the setting with the lowest median time. Among equals, the fastest seed decides."""

        def median_then_all(timed_runs: list[TimedRun]) -> list[float]:
            seconds = sorted(timed.seconds[network] for timed in timed_runs)
            return [statistics.median_high(seconds), *seconds]

        return min(self.by_setting, key=median_then_all)

    def median_run(self, network: str) -> TimedRun:
        """Returns the chosen setting's run with the median time."""
        ranked = sorted(self.chosen(network), key=lambda timed: timed.seconds[network])
        return ranked[len(ranked) // 2]

    def seconds(self, network: str, seed: int | None = None) -> float:
        """Returns the chosen setting's time with that seed, or else its median time. A miss is infinite."""
        if seed is None:
            return self.median_run(network).seconds[network]
        return next(timed.seconds[network] for timed in self.chosen(network) if timed.seed == seed)


@dataclass
class WorkloadResult:
    """All entries on one workload, simulated on some networks."""

    workload: Workload
    networks: list[str]
    entries: list[EntryResult]
    rules: Rules

    def entry(self, name: str) -> EntryResult | None:
        return next((entry for entry in self.entries if entry.name == name), None)

    @property
    def reference(self) -> EntryResult:
        reference = self.entry(self.rules.reference)
        assert reference, "the reference runs on every workload"
        return reference

    @property
    def can_be_scored(self) -> bool:
        """Whether the reference reaches the target, which does not depend on the network."""
        return math.isfinite(self.reference.seconds(self.networks[0]))

    def winner(self, network: str, division: str = OPEN) -> EntryResult | None:
        """Returns the fastest entry that the division admits, or None if all miss. The open one admits all."""
        admitted = [entry for entry in self.entries if division in (OPEN, entry.division)]
        first = min(admitted, key=lambda entry: entry.seconds(network))
        return first if math.isfinite(first.seconds(network)) else None

    def fastest(self, network: str, division: str = OPEN) -> list[EntryResult]:
        """Returns the winner(), and the entries that may have reached the target before it, between two evaluations."""
        winner = self.winner(network, division)
        if not winner:
            return []
        others = [entry for entry in self.entries if division in (OPEN, entry.division) and entry is not winner]
        limit = winner.seconds(network)
        return [winner, *(entry for entry in others if entry.median_run(network).time_range(network).low < limit)]

    def speed_up(self, name: str, network: str, seed: int | None = None) -> float:
        """Returns the reference's time over an entry's: both with that seed, or else both medians.

        It is at least the rules' `miss`, also for an entry without runs. A miss of the reference alone gives 1 / miss.
        """
        entry = self.entry(name)
        if not entry:
            return self.rules.miss
        seconds, baseline = entry.seconds(network, seed), self.reference.seconds(network, seed)
        if math.isinf(baseline):
            return 1 if math.isinf(seconds) else 1 / self.rules.miss
        return max(self.rules.miss, baseline / seconds)


def score(name: str, results: list[WorkloadResult], seed: int | None = None) -> float:
    """Returns the geometric mean of WorkloadResult.speed_up() over all workloads and networks."""
    return statistics.geometric_mean(
        result.speed_up(name, network, seed) for result in results for network in result.networks
    )


def paired_range(name: str, results: list[WorkloadResult]) -> tuple[float, float]:
    """Returns an entry's lowest and highest score with a single seed."""
    paired = [score(name, results, seed) for seed in results[0].rules.seeds]
    return min(paired), max(paired)


def score_tables(results: list[WorkloadResult], title: str) -> list[layout.Block]:
    """Returns a table of scores for each division that has entries. Each result must satisfy can_be_scored."""
    rules = results[0].rules
    divisions = {entry.name: entry.division for result in results for entry in result.entries}
    ranked = sorted(divisions, key=lambda name: -score(name, results))
    communication = [name for name in ranked if divisions[name] == COMMUNICATION]
    blocks = [_score_table(communication, results, f"{title}: communication division")]
    if OPEN in divisions.values():
        shown = [name for name in ranked if divisions[name] == OPEN or name == communication[0]]
        blocks.append(_score_table(shown, results, "Open division, with the top entry of the table above"))
    blocks[-1].notes = [
        f"score: speed-up over {rules.reference.lower()} in median time, as the geometric mean over workloads and "
        f"networks; a miss counts as {rules.miss:g}",
        f"paired range: the lowest and highest score of one seed, against {rules.reference.lower()} with that seed; "
        "the score compares medians, so it can lie outside",
        "rank: best and worst possible; entries tie if their paired ranges overlap",
    ]
    return blocks


def _score_table(names: list[str], results: list[WorkloadResult], title: str) -> layout.Block:
    ranges = [paired_range(name, results) for name in names]
    rows = []
    for name, (low, high) in zip(names, ranges):
        best_rank = 1 + sum(other_low > high for other_low, _ in ranges)
        worst_rank = len(names) - sum(other_high < low for _, other_high in ranges)
        rank = str(best_rank) if best_rank == worst_rank else f"{best_rank}-{worst_rank}"
        workload_scores = [f"{score(name, [result]):.2f}" if result.entry(name) else "-" for result in results]
        rows.append([name, f"{score(name, results):.2f}", f"{low:.2f}-{high:.2f}", rank, *workload_scores])
    header = ["entry", "score", "paired range", "rank", *(result.workload.name for result in results)]
    block = layout.Block(title, header, rows)
    for column in (1, *range(4, len(header))):
        scores = {index: float(row[column]) for index, row in enumerate(rows) if row[column] != "-"}
        block.best |= {(index, column) for index in scores if scores[index] == max(scores.values())}
    return block


def times(result: WorkloadResult) -> layout.Block:
    """Returns each entry's median seconds on each network. The notes name the fastest settings."""
    rows: list[list] = []
    best = set()
    notes = [
        "→: the fastest in this table, overall and in the communication division; several are marked if the "
        "times since their previous evaluations overlap",
        f"own: the accuracy of the workers' own models at the target, from {result.workload.options['eval-workers']} "
        "workers of each seed; in brackets, the best score of a miss",
    ]
    winners = {
        (network, division): result.fastest(network, division) for network in result.networks for division in DIVISIONS
    }
    for entry in sorted(result.entries, key=lambda entry: _rank(entry, result)):
        cells = []
        networks_won: dict[str, list[str]] = {}  # by setting
        for network in result.networks:
            is_winner = any(entry is other for other in winners[network, entry.division])
            text = entry.median_run(network).time_range(network).text(_seconds_text)
            cells.append(("→ " if is_winner else "") + text)
            if [other.name for other in winners[network, OPEN]] == [entry.name]:
                best.add((len(rows), len(cells)))
            if is_winner:
                networks_won.setdefault(setting_text(entry.median_run(network).setting), []).append(network)
        rows.append([entry.name, *cells, _own_text(entry, result)])
        notes += [f"{entry.name} on {', '.join(networks)}: {setting}" for setting, networks in networks_won.items()]
    title = f"{result.workload.name}: simulated seconds to {result.workload.target}"
    return layout.Block(title, ["entry", *result.networks, "own"], rows, notes=notes, best=best)


def listing(results: list[WorkloadResult]) -> layout.Block:
    """Returns a row for each workload, network and entry, with the median run. A miss has only its names."""
    rows: list[list] = []
    warnings = {}
    for result in results:
        for network, entry in itertools.product(result.networks, result.entries):
            timed = entry.median_run(network)
            run_cells: list = [""] * 4
            texts = driver_warnings([timed.run])
            if timed.target_index is not None:
                step = int(timed.run.rows["step"][timed.target_index])
                run_cells = [f"{timed.seconds[network]:.6g}", step, timed.run.id, setting_text(timed.setting)]
                if timed.time_range(network).is_wide:
                    texts.append(f"the target was reached after {timed.time_range(network).text(_seconds_text)} s")
            if texts:
                warnings[len(rows)] = texts
            rows.append([result.workload.name, network, entry.name, *run_cells, entry.division])
    header = ["workload", "network", "entry", "seconds", "steps", "run", "setting", "division"]
    return layout.Block("", header, rows, warnings=warnings)


def _best_of_median_seed(entry: EntryResult, is_loss: bool) -> float:
    best = min if is_loss else max
    return best(reached([each.run for each in timed_runs], is_loss, math.inf) for timed_runs in entry.by_setting)


def _rank(entry: EntryResult, result: WorkloadResult) -> tuple[float, float]:
    """Orders by the product of the times, and misses by how close they came."""
    is_loss = result.workload.target.is_loss
    best = _best_of_median_seed(entry, is_loss)
    return math.prod(entry.seconds(network) for network in result.networks), best if is_loss else -best


def _own_text(entry: EntryResult, result: WorkloadResult) -> str:
    """The accuracy is a mean over the chosen setting's runs on each network."""
    is_loss = result.workload.target.is_loss
    if math.isinf(entry.seconds(result.networks[0])):
        best = _best_of_median_seed(entry, is_loss)
        return f"({best:.3g})" if is_loss else f"({best:.1f} %)"
    chosen = [timed for network in result.networks for timed in entry.chosen(network)]
    percent = statistics.fmean(
        each.run.accuracy_percent()[each.target_index] for each in chosen if each.target_index is not None
    )
    return "-" if math.isnan(percent) else f"{percent:.0f} %"


def _seconds_text(seconds: float) -> str:
    if math.isinf(seconds):
        return "missed"
    return f"{seconds:.3g}" if seconds < 999.5 else f"{seconds:.0f}"
