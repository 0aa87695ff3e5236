"""Judges the runs of a race, and makes its tables. jobs/leaderboard/rules.toml has the rules."""

from __future__ import annotations

import itertools
import math
import statistics
from dataclasses import dataclass

import numpy as np

from skewbench import Error
from skewbench.report import layout
from skewbench.results.results_file import Run
from skewbench.sweeps.leaderboard_rules import COMMUNICATION, DIVISIONS, OPEN, Rules, Target, Workload, setting_text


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
    division: str
    attempts: list[Attempt]

    def by_setting(self) -> list[list[Attempt]]:
        """Returns the runs of each setting, one for each seed."""
        groups: dict[frozenset, dict[int, Attempt]] = {}
        for attempt in self.attempts:
            groups.setdefault(frozenset(attempt.setting.items()), {})[attempt.seed] = attempt
        return [list(group.values()) for group in groups.values()]

    def chosen(self, network: str) -> list[Attempt]:
        """Returns the runs of the setting with the lowest median time. Among equals, the fastest seed decides."""

        def median_then_all(attempts: list[Attempt]) -> list[float]:
            seconds = sorted(attempt.seconds[network] for attempt in attempts)
            return [statistics.median_high(seconds), *seconds]

        return min(self.by_setting(), key=median_then_all)

    def counted(self, network: str) -> Attempt:
        """Returns the chosen setting's run with the median time."""
        ranked = sorted(self.chosen(network), key=lambda attempt: attempt.seconds[network])
        return ranked[len(ranked) // 2]

    def seconds(self, network: str, seed: int | None = None) -> float:
        """Returns the chosen setting's time with that seed, or else its median time. A miss is infinite."""
        if seed is None:
            return self.counted(network).seconds[network]
        return next(attempt.seconds[network] for attempt in self.chosen(network) if attempt.seed == seed)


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

    def winner(self, network: str, division: str = OPEN) -> Entrant | None:
        """Returns the fastest entrant that the division admits, or None if all miss. The open one admits all."""
        admitted = [entrant for entrant in self.entrants if division in (OPEN, entrant.division)]
        first = min(admitted, key=lambda entrant: entrant.seconds(network))
        return first if math.isfinite(first.seconds(network)) else None

    def speed_up(self, name: str, network: str, seed: int | None = None) -> float:
        """Returns the reference's time over an entry's: both with that seed, or else both medians.

        It is at least the rules' `miss`, also for an entry without runs. A miss of the reference alone gives 1 / miss.
        """
        entrant = self.entrant(name)
        if not entrant:
            return self.rules.miss
        seconds, baseline = entrant.seconds(network, seed), self.reference.seconds(network, seed)
        if math.isinf(baseline):
            return 1 if math.isinf(seconds) else 1 / self.rules.miss
        return max(self.rules.miss, baseline / seconds)


def score(name: str, races: list[Race], seed: int | None = None) -> float:
    """Returns the geometric mean of Race.speed_up() over all workloads and networks."""
    return statistics.geometric_mean(race.speed_up(name, network, seed) for race in races for network in race.networks)


def paired_range(name: str, races: list[Race]) -> tuple[float, float]:
    """Returns an entry's lowest and highest score with a single seed."""
    paired = [score(name, races, seed) for seed in races[0].rules.seeds]
    return min(paired), max(paired)


def boards(races: list[Race], title: str) -> list[layout.Block]:
    """Returns a table of scores for each division that has entries. All races must be ones that can_be_scored."""
    rules = races[0].rules
    divisions = {entrant.name: entrant.division for race in races for entrant in race.entrants}
    ranked = sorted(divisions, key=lambda name: -score(name, races))
    communication = [name for name in ranked if divisions[name] == COMMUNICATION]
    blocks = [_board(communication, races, f"{title}: communication division")]
    if OPEN in divisions.values():
        shown = [name for name in ranked if divisions[name] == OPEN or name == communication[0]]
        blocks.append(_board(shown, races, "Open division, with the top entry of the table above"))
    blocks[-1].notes = [
        f"score: speed-up over {rules.reference.lower()} in median time, as the geometric mean over workloads and "
        f"networks; a miss counts as {rules.miss:g}",
        f"paired range: the lowest and highest score of one seed, against {rules.reference.lower()} with that seed; "
        "the score compares medians, so it can lie outside",
        "rank: best and worst possible; entries tie if their paired ranges overlap",
    ]
    return blocks


def _board(names: list[str], races: list[Race], title: str) -> layout.Block:
    ranges = [paired_range(name, races) for name in names]
    rows = []
    for name, (low, high) in zip(names, ranges):
        best_rank = 1 + sum(other_low > high for other_low, _ in ranges)
        worst_rank = len(names) - sum(other_high < low for _, other_high in ranges)
        rank = str(best_rank) if best_rank == worst_rank else f"{best_rank}-{worst_rank}"
        of_workloads = [f"{score(name, [race]):.2f}" if race.entrant(name) else "-" for race in races]
        rows.append([name, f"{score(name, races):.2f}", f"{low:.2f}-{high:.2f}", rank, *of_workloads])
    header = ["entry", "score", "paired range", "rank", *(race.workload.name for race in races)]
    return layout.Block(title, header, rows)


def times(race: Race) -> layout.Block:
    """Returns each entrant's median seconds on each network. The notes name the fastest settings."""
    rows = []
    notes = [
        "→: the fastest in this table, overall and in the communication division",
        f"own: the accuracy of the workers' own models at the target, from {race.workload.options['eval-workers']} "
        "workers of each seed; in brackets, the best score of a miss",
    ]
    winners = {
        (network, division): race.winner(network, division) for network in race.networks for division in DIVISIONS
    }
    for entrant in sorted(race.entrants, key=lambda entrant: _rank(entrant, race)):
        cells = []
        networks_won: dict[str, list[str]] = {}  # by setting
        for network in race.networks:
            is_winner = entrant is winners[network, entrant.division]
            cells.append(("→ " if is_winner else "") + _seconds_text(entrant.seconds(network)))
            if is_winner:
                networks_won.setdefault(setting_text(entrant.counted(network).setting), []).append(network)
        rows.append([entrant.name, *cells, _own_text(entrant, race)])
        notes += [f"{entrant.name} on {', '.join(networks)}: {setting}" for setting, networks in networks_won.items()]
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
            rows.append([race.workload.name, network, entrant.name, *of_run, entrant.division])
    return layout.Block("", ["workload", "network", "entry", "seconds", "steps", "run", "setting", "division"], rows)


def _best_of_median_seed(entrant: Entrant, is_loss: bool) -> float:
    best_of = min if is_loss else max
    return best_of(reached([each.run for each in attempts], is_loss, math.inf) for attempts in entrant.by_setting())


def _rank(entrant: Entrant, race: Race) -> tuple[float, float]:
    """Orders by the product of the times, and misses by how close they came."""
    is_loss = race.workload.target.is_loss
    best = _best_of_median_seed(entrant, is_loss)
    return math.prod(entrant.seconds(network) for network in race.networks), best if is_loss else -best


def _own_text(entrant: Entrant, race: Race) -> str:
    """The accuracy is a mean over the chosen setting's runs on each network."""
    is_loss = race.workload.target.is_loss
    if math.isinf(entrant.seconds(race.networks[0])):
        best = _best_of_median_seed(entrant, is_loss)
        return f"({best:.3g})" if is_loss else f"({best:.1f} %)"
    chosen = [attempt for network in race.networks for attempt in entrant.chosen(network)]
    percent = statistics.fmean(each.run.accuracy_percent()[each.arrival] for each in chosen if each.arrival is not None)
    return "-" if math.isnan(percent) else f"{percent:.0f} %"


def _seconds_text(seconds: float) -> str:
    if math.isinf(seconds):
        return "missed"
    return f"{seconds:.3g}" if seconds < 999.5 else f"{seconds:.0f}"
