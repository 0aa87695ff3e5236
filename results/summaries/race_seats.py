"""The leaderboard's first three entries, if the workers take other sites of the same networks."""

from __future__ import annotations

import statistics
import tempfile
from pathlib import Path

import click

from skewbench.analysis.report import layout
from skewbench.analysis.report import race as report
from skewbench.analysis.sweeps import race_rules
from skewbench.analysis.sweeps.race_rules import Rules
from skewbench.jobs.graphs import programs
from skewbench.jobs.run import race, replay

SHIFTS = 16  # as many as `regions` has sites; a workload of 8 workers takes each seating twice
LEADERS = 3


def shifted(network: str, workers: int, shift: int, folder: Path) -> str:
    """Writes a file into `folder` in which worker k has the site of worker k + shift. Returns it as a network.

    An ending of `network` such as ":100x" is kept.
    """
    name, colon, factor = network.partition(":")
    path = folder / f"{name}.csv"
    path.write_text(programs.output("topology", "--network", name, "--workers", workers, "--links"))
    replay.reseat(path, [(worker + shift) % workers for worker in range(workers)])
    return f"{path}{colon}{factor}"


def races(fields: list[race.Field], shift: int, rules: Rules) -> list[report.Race]:
    """Returns each field's race on the rules' networks, with all workers moved on by `shift` sites."""
    found = []
    for field in fields:
        with tempfile.TemporaryDirectory() as folder:
            networks = [shifted(each, field.workload.workers, shift, Path(folder)) for each in rules.networks]
            found.append(race.timed(field, networks, rules.mean_route, rules))
    return found


@click.command()
def main() -> None:
    """Print their scores over all shifts, as Markdown."""
    rules = race_rules.read_rules()
    entries = race_rules.read_entries(race_rules.ENTRIES, rules)
    board = races([race.Field.of_entries(each, entries, rules) for each in rules.workloads.values()], 0, rules)
    ranked = sorted(entries, key=lambda entry: -report.score(entry.name, board))
    leaders = ranked[:LEADERS]
    timed = [entry for entry in entries if entry in leaders or entry.name == rules.reference]
    fields = [race.Field.of_entries(each, timed, rules) for each in rules.workloads.values()]
    boards = [board] + [races(fields, shift, rules) for shift in range(1, SHIFTS)]
    rows = []
    for entry in leaders:
        scores = [report.score(entry.name, each) for each in boards]
        cells = [scores[0], min(scores[1:]), max(scores[1:]), statistics.geometric_mean(scores)]
        rows.append([entry.name, *(f"{cell:.2f}" for cell in cells)])
    header = ["entry", "on the board", "moved: lowest", "moved: highest", f"geometric mean of all {SHIFTS}"]
    layout.show(layout.Block("Scores with the workers on other sites", header, rows), format="markdown")


if __name__ == "__main__":
    main()
