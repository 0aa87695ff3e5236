"""Judges the runs of a race, and makes its tables. jobs/race/rules.toml has the rules."""

from __future__ import annotations

import itertools
import math
import statistics
from dataclasses import dataclass

import numpy as np

from skewbench import Error
from skewbench.analysis.report import layout
from skewbench.analysis.runs.results_file import Run
from skewbench.analysis.sweeps.race_rules import Rules, Target, Workload, setting_text


def scores(run: Run, is_loss: bool) -> np.ndarray:
    """Returns the averaged model's loss, or its accuracy in %, at each evaluation."""
    return run.rows["loss_of_average"] if is_loss else run.accuracy_percent("average")


def arrival(run: Run, target: Target) -> int | None:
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
        raise Error(f"all-reduce gets no further than {target}, so the race has no target; pass --target or --samples")
    return target


@dataclass
class Attempt:
    """The run of one setting with one seed."""

    setting: dict
    seed: int
    run: Run
    arrival: int | None  # as from arrival()
    seconds: dict[str, float]  # to the target, with the closing mean, by network; infinite for a miss


@dataclass
class Entrant:
    """An entry's runs on one workload."""

    name: str
    attempts: list[Attempt]

    def by_seed(self) -> list[list[Attempt]]:
        seeds = dict.fromkeys(attempt.seed for attempt in self.attempts)
        return [[attempt for attempt in self.attempts if attempt.seed == seed] for seed in seeds]

    def fastest_by_seed(self, network: str) -> list[Attempt]:
        return [min(attempts, key=lambda attempt: attempt.seconds[network]) for attempts in self.by_seed()]

    def counted(self, network: str) -> Attempt:
        """Returns the fastest run of the median seed."""
        ranked = sorted(self.fastest_by_seed(network), key=lambda attempt: attempt.seconds[network])
        return ranked[len(ranked) // 2]

    def seconds(self, network: str) -> float:
        return self.counted(network).seconds[network]


@dataclass
class Race:
    """All entrants on one workload, timed on some networks."""

    workload: Workload
    networks: list[str]
    entrants: list[Entrant]
    rules: Rules

    def entrant(self, name: str) -> Entrant | None:
        return next((entrant for entrant in self.entrants if entrant.name == name), None)

    @property
    def reference(self) -> Entrant:
        reference = self.entrant(self.rules.reference)
        assert reference, "every race has the reference"
        return reference

    @property
    def can_be_scored(self) -> bool:
        """Whether the reference arrives, which does not depend on the network."""
        return math.isfinite(self.reference.seconds(self.networks[0]))

    def winner(self, network: str) -> Entrant | None:
        first = min(self.entrants, key=lambda entrant: entrant.seconds(network))
        return first if math.isfinite(first.seconds(network)) else None

    def speed_up(self, seconds: float, network: str) -> float:
        """Returns how many times sooner than the reference that is. To arrive late is no worse than to miss."""
        return max(self.rules.miss, self.reference.seconds(network) / seconds)

    def speed_ups(self, name: str) -> list[float]:
        """Returns those of an entry on each network. If it has not entered this workload, they count as misses."""
        entrant = self.entrant(name)
        return [self.speed_up(entrant.seconds(each) if entrant else math.inf, each) for each in self.networks]

    def speed_ups_of_seed(self, name: str, position: int) -> list[float]:
        """The same, if only the seed at this position in the rules counted for the entry."""
        entrant = self.entrant(name)
        if not entrant:
            return self.speed_ups(name)
        return [self.speed_up(entrant.fastest_by_seed(each)[position].seconds[each], each) for each in self.networks]


def score(name: str, races: list[Race]) -> float:
    """Returns the geometric mean of an entry's speed-ups over all workloads and networks."""
    return statistics.geometric_mean([factor for race in races for factor in race.speed_ups(name)])


def board(races: list[Race], title: str) -> layout.Block:
    """Returns the entries by their scores. The reference must have arrived in all the races."""
    rules = races[0].rules
    names = dict.fromkeys(entrant.name for race in races for entrant in race.entrants)
    winners = [race.winner(network) for race in races for network in race.networks]
    rows = []
    for name in sorted(names, key=lambda name: -score(name, races)):
        of_seeds = [_score_of_seed(name, races, position) for position in range(len(rules.seeds))]
        of_workloads = [f"{score(name, [race]):.2f}" if race.entrant(name) else "-" for race in races]
        wins = sum(winner is not None and winner.name == name for winner in winners)
        seeds = f"{min(of_seeds):.2f}-{max(of_seeds):.2f}"
        rows.append([name, f"{score(name, races):.2f}", seeds, wins, *of_workloads])
    notes = [
        f"score: how many times sooner than {rules.reference.lower()}, as the geometric mean over the workloads and "
        f"networks; a miss counts as {rules.miss:g}",
        "by seed: the lowest and the highest score that a single seed gives",
        f"wins: of the {len(winners)} pairs of a workload and a network",
    ]
    header = ["entry", "score", "by seed", "wins", *(race.workload.name for race in races)]
    return layout.Block(title, header, rows, notes=notes)


def times(race: Race) -> layout.Block:
    """Returns each entrant's seconds on each network. The notes name the settings that win."""
    rows = []
    for entrant in sorted(race.entrants, key=lambda entrant: _rank(entrant, race)):
        cells = []
        for network in race.networks:
            mark = "→ " if entrant is race.winner(network) else ""
            cells.append(mark + _seconds_text(entrant.seconds(network)))
        rows.append([entrant.name, *cells, _own_text(entrant, race)])
    notes = [
        f"own: the accuracy of the workers' own models on arrival, from {race.workload.options['eval-workers']} "
        "workers of each seed; in brackets, the best score of a miss"
    ]
    for network in race.networks:
        winner = race.winner(network)
        if winner:
            notes.append(f"first on {network}: {setting_text(winner.counted(network).setting)}")
    title = f"{race.workload.name}: simulated seconds to {race.workload.target}"
    return layout.Block(title, ["entry", *race.networks, "own"], rows, notes=notes)


def listing(races: list[Race]) -> layout.Block:
    """Returns a row for each workload, network and entrant, with the run that counts. A miss has only its names."""
    rows = []
    for race in races:
        for network, entrant in itertools.product(race.networks, race.entrants):
            attempt = entrant.counted(network)
            of_run: list = [""] * 4
            if attempt.arrival is not None:
                step = int(attempt.run.rows["step"][attempt.arrival])
                of_run = [f"{attempt.seconds[network]:.6g}", step, attempt.run.id, setting_text(attempt.setting)]
            rows.append([race.workload.name, network, entrant.name, *of_run])
    return layout.Block("", ["workload", "network", "entry", "seconds", "steps", "run", "setting"], rows)


def _score_of_seed(name: str, races: list[Race], position: int) -> float:
    return statistics.geometric_mean([factor for race in races for factor in race.speed_ups_of_seed(name, position)])


def _best_of_median_seed(entrant: Entrant, is_loss: bool) -> float:
    best_of = min if is_loss else max
    return statistics.median(best_of(best_score(each.run, is_loss) for each in seed) for seed in entrant.by_seed())


def _rank(entrant: Entrant, race: Race) -> tuple[float, float]:
    """Orders by the product of the times, and misses by how close they came."""
    is_loss = race.workload.target.is_loss
    best = _best_of_median_seed(entrant, is_loss)
    return math.prod(entrant.seconds(network) for network in race.networks), best if is_loss else -best


def _own_text(entrant: Entrant, race: Race) -> str:
    """The accuracy is a mean over each seed's fastest run on each network."""
    is_loss = race.workload.target.is_loss
    if math.isinf(entrant.seconds(race.networks[0])):
        best = _best_of_median_seed(entrant, is_loss)
        return f"({best:.3g})" if is_loss else f"({best:.1f} %)"
    fastest = [attempt for network in race.networks for attempt in entrant.fastest_by_seed(network)]
    percent = statistics.fmean(
        each.run.accuracy_percent()[each.arrival] for each in fastest if each.arrival is not None
    )
    return "-" if math.isnan(percent) else f"{percent:.0f} %"


def _seconds_text(seconds: float) -> str:
    if math.isinf(seconds):
        return "missed"
    return f"{seconds:.3g}" if seconds < 999.5 else f"{seconds:.0f}"
