"""The leaderboard's top scores under other rules, from the same stored runs."""

from __future__ import annotations

import statistics
from dataclasses import replace

import click

from skewbench.report import layout
from skewbench.report.race import Attempt, Race, score
from skewbench.run.race import Field, timed
from skewbench.sweeps import leaderboard_rules
from skewbench.sweeps.leaderboard_rules import Entry, Rules, Target

LEADERS = 6
EASIER_TARGETS = {"mlp16": "86%", "mlp64": "85%", "lenet5": "58%", "gpt": "2.2"}


def replayed(entries: list[Entry], rules: Rules) -> list[Race]:
    """Returns the entries' times on each workload of the rules."""
    fields = [Field.of_entries(workload, entries, rules) for workload in rules.workloads.values()]
    return [timed(field, rules.networks, rules.mean_route, rules) for field in fields]


def held_out_seconds(settings: list[list[Attempt]], network: str, seed: int) -> float:
    """Returns a seed's time with the setting that is fastest on the other seeds."""

    def speed_on_others(attempts: list[Attempt]) -> float:
        return sum(1 / attempt.seconds[network] for attempt in attempts if attempt.seed != seed)

    return next(attempt.seconds[network] for attempt in max(settings, key=speed_on_others) if attempt.seed == seed)


def cross_validated(race: Race) -> Race:
    """Returns it with one run for each entrant and seed, whose times are held_out_seconds()."""
    entrants = []
    for entrant in race.entrants:
        settings = entrant.by_setting()
        attempts = []
        for attempt in settings[0]:
            seconds = {network: held_out_seconds(settings, network, attempt.seed) for network in race.networks}
            attempts.append(replace(attempt, seconds=seconds))
        entrants.append(replace(entrant, attempts=attempts))
    return replace(race, entrants=entrants)


@click.command()
def main() -> None:
    """Print the scores as Markdown."""
    rules = leaderboard_rules.read_rules()
    entries = leaderboard_rules.leaderboard_entries(rules)
    races = replayed(entries, rules)
    others = [entry.name for entry in entries if entry.name != rules.reference]
    names = sorted(others, key=lambda name: -score(name, races))[:LEADERS]
    entries = [entry for entry in entries if entry.name in (*names, rules.reference)]
    easier = {name: rules.workloads[name].with_target(Target.parse(text)) for name, text in EASIER_TARGETS.items()}
    variants = {
        "none": races,
        f"easier targets: {', '.join(EASIER_TARGETS.values())}": replayed(entries, replace(rules, workloads=easier)),
        "only the first placement": replayed(entries, replace(rules, placements=1)),
        "only the driver's all-reduce route": replayed(entries, replace(rules, mean_route="direct")),
        "setting chosen on the other two seeds": [cross_validated(race) for race in races],
    }
    rows = [[change, *(f"{score(name, variant):.2f}" for name in names)] for change, variant in variants.items()]
    paired = [statistics.geometric_mean(score(name, races, seed) for seed in rules.seeds) for name in names]
    rows.append(["geometric mean of the paired scores", *(f"{value:.2f}" for value in paired)])
    layout.show(layout.Block("", ["change to the rules", *names], rows), format="markdown")


if __name__ == "__main__":
    main()
