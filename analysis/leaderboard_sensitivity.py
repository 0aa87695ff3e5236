"""The leaderboard's top scores under other rules, from the same stored runs."""

from __future__ import annotations

import statistics
from dataclasses import replace

import click

from skewbench.leaderboard import rules_file
from skewbench.leaderboard.rules_file import Entry, Rules, Target
from skewbench.leaderboard.scoring import TimedRun, WorkloadResult, score
from skewbench.leaderboard.training import LeaderboardRuns, drop_incomplete_entries, simulate
from skewbench.report import layout

LEADERS = 6
EASIER_TARGETS = {"mlp16": "86%", "mlp64": "85%", "lenet5": "58%", "gpt": "2.2"}


def replayed(entries: list[Entry], rules: Rules) -> list[WorkloadResult]:
    """Returns the entries' times on each workload of the rules."""
    groups = [LeaderboardRuns.for_entries(workload, entries, rules) for workload in rules.workloads.values()]
    drop_incomplete_entries(groups, rules)
    return [simulate(group, rules.networks, rules.mean_route, rules) for group in groups]


def held_out_seconds(settings: list[list[TimedRun]], network: str, seed: int) -> float:
    """Returns a seed's time with the setting that is fastest on the other seeds."""

    def speed_on_others(timed_runs: list[TimedRun]) -> float:
        return sum(1 / timed.seconds[network] for timed in timed_runs if timed.seed != seed)

    return next(timed.seconds[network] for timed in max(settings, key=speed_on_others) if timed.seed == seed)


def cross_validated(result: WorkloadResult) -> WorkloadResult:
    """Returns the result with one run for each entry and seed, whose times are held_out_seconds()."""
    entries = []
    for entry in result.entries:
        settings = entry.by_setting
        timed_runs = []
        for timed in settings[0]:
            seconds = {network: held_out_seconds(settings, network, timed.seed) for network in result.networks}
            timed_runs.append(replace(timed, seconds=seconds))
        entries.append(replace(entry, timed_runs=timed_runs))
    return replace(result, entries=entries)


@click.command()
def main() -> None:
    """Print the scores as Markdown."""
    rules = rules_file.read_rules()
    entries = rules_file.leaderboard_entries(rules)
    results = replayed(entries, rules)
    others = [entry.name for entry in results[0].entries if entry.name != rules.reference]
    names = sorted(others, key=lambda name: -score(name, results))[:LEADERS]
    entries = [entry for entry in entries if entry.name in (*names, rules.reference)]
    easier = {name: rules.workloads[name].with_target(Target.parse(text)) for name, text in EASIER_TARGETS.items()}
    variants = {
        "none": results,
        f"easier targets: {', '.join(EASIER_TARGETS.values())}": replayed(entries, replace(rules, workloads=easier)),
        "only the first placement": replayed(entries, replace(rules, placements=1)),
        "only the driver's all-reduce route": replayed(entries, replace(rules, mean_route="direct")),
        "setting chosen on the other two seeds": [cross_validated(result) for result in results],
    }
    rows = [[change, *(f"{score(name, variant):.2f}" for name in names)] for change, variant in variants.items()]
    paired = [statistics.geometric_mean(score(name, results, seed) for seed in rules.seeds) for name in names]
    rows.append(["geometric mean of the paired scores", *(f"{value:.2f}" for value in paired)])
    layout.show(layout.Block("", ["change to the rules", *names], rows), format="markdown")


if __name__ == "__main__":
    main()
