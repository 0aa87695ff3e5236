"""`skewbench race`: the leaderboard, on the rules' networks or on the user's, and with the user's entries."""

from __future__ import annotations

import itertools
import re
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

import click

from skewbench import Error, paths
from skewbench.analysis.names import in_lower_case
from skewbench.analysis.report import layout
from skewbench.analysis.report import race as report
from skewbench.analysis.sweeps import race_rules
from skewbench.analysis.sweeps.race_rules import Entry, Rules, Target, Workload
from skewbench.analysis.waiting import Waiting
from skewbench.jobs.cases import sweep_cases
from skewbench.jobs.commands import shared
from skewbench.jobs.run import launch, race, replay
from skewbench.jobs.run.progress import duration, say
from skewbench.jobs.run.race import Field
from skewbench.jobs.run.runner import Runner, Settings

LATENCIES = (1e-5, 1e-4, 1e-3, 1e-2, 3e-2, 1e-1, 3e-1)  # of the map, in seconds
BANDWIDTHS = (1e6, 1e7, 1e8, 1e9, 1e10, 1e11)  # in bit/s
SET_BY_THE_RACE = ("network", "latency", "bandwidth", "mean-route", "seed", "epochs", "stop-at", "eval-every", "ranks")
SAME_WORKLOAD = {"data", "threads", "device"}  # these options keep a workload's target


@click.command()
@click.option("--network", metavar="NAME|FILE.csv", help="Links, with commas between several. [those of the rules]")
@click.option("--mean-route", metavar="ROUTE", help="Of exact means: direct, ring, tree, hub or fastest. [direct]")
@click.option("--workload", metavar="NAME", help="mlp16, mlp64, lenet5 or gpt, with commas. [all that are stored]")
@click.option("--algorithm", multiple=True, metavar="FILE.py[:KEY=VALUE,...]", help="Enter it with five rates.")
@click.option("--topology", metavar="GRAPH", help="The graph of --algorithm. [its own]")
@click.option("--entry", "entry_file", metavar="FILE.toml", help="Enter your own settings.")
@click.option("--only", default="", metavar="REGEX", callback=shared.check_pattern, help="Take only these rivals.")
@click.option("--skew", metavar="SKEW", help="Race off the board, with another split of the data.")
@click.option("--model", metavar="NAME", help="Likewise, with another model.")
@click.option("--task", metavar="FILE.py[:KEY=VALUE,...]", help="Likewise, with your PyTorch task.")
@shared.overrides
@click.option("--samples", type=shared.POSITIVE, metavar="N", help="Another budget, of all workers together.")
@click.option("--target", metavar="87%|2.2", help="Another accuracy or loss. [off the board: set by all-reduce]")
@click.option("--find-target", is_flag=True, help="Show what all-reduce reaches on the target's seed, and stop.")
@shared.jobs_on_all_cores
@click.option("--dry-run", is_flag=True, help="Say how long the training would take, and stop.")
@shared.store
@click.option("--map", "draws_map", is_flag=True, help="Draw who wins over latency and bandwidth.")
@shared.figure
@click.option("--format", type=click.Choice(layout.FORMATS), default="text", help="Of the tables. [text]")
def command(
    network: str | None,
    mean_route: str | None,
    workload: str | None,
    algorithm: tuple[str, ...],
    topology: str | None,
    entry_file: str | None,
    only: str,
    skew: str | None,
    model: str | None,
    task: str | None,
    overrides: list[str],
    samples: int | None,
    target: str | None,
    find_target: bool,
    jobs: int | None,
    dry_run: bool,
    store: bool,
    draws_map: bool,
    figure: Path | None,
    format: str,
) -> None:
    """Rank the methods by their time to a target on a network.

    \b
        skewbench race                        the board, from stored runs
        skewbench race --network links.csv    who wins on my links
        skewbench race --algorithm mine.py    my entry beside the others

    A run is trained once, and timed on a simulated clock. `regions:100x` is a network with messages 100 times as large.
    Whatever is not stored is trained, after an estimate of the time. results/summaries/race.md has the rules.
    """
    if figure and not draws_map:
        raise Error(f"--figure {figure} is the file of --map, which is missing")
    if network and draws_map:
        raise Error(f"--map has its own networks, so omit --network {network}")
    rules = race_rules.read_rules()
    rivals = _rivals(rules, only)
    entries = _with_guests(rivals, _guests(rules, algorithm, topology, entry_file))
    networks = list(dict.fromkeys(map(in_lower_case, network.split(",")))) if network else rules.networks
    route = in_lower_case(mean_route or rules.mean_route)

    changes = _changes(rules, overrides, {"skew": skew, "model": model, "task": task})
    needs_target = not target and bool(samples or set(changes) - SAME_WORKLOAD)
    is_off_the_board = bool(target) or needs_target
    with Waiting("Preparing the race"):
        workloads, left_out = _workloads(rules, workload, rivals, is_off_the_board)
        workloads = [_changed(each, changes, samples, target) for each in workloads]
        for each, name in itertools.product(workloads, networks):
            replay.seconds_to_averaged_model([], name, each.workers, route)  # so that a wrong name costs no training
    runner = Runner(Settings(jobs or launch.cores(), again="", store=store))

    if find_target or needs_target:
        reference = next(entry for entry in entries if entry.name == rules.reference)
        fields = [Field.for_target(each, reference, rules) for each in workloads]
        later = [] if find_target else [Field.of_entries(each, entries, rules) for each in workloads]
        if not _train(runner, fields, dry_run, later):
            return
        if find_target:
            layout.show(_reached(fields, rules), format=format)
            return
        workloads = [
            replace(field.workload, target=report.target_from(field.runs(), field.workload)) for field in fields
        ]
        for each in workloads:
            say(f"All-reduce has set the target of {each.name}: {each.target}.")

    fields = [Field.of_entries(each, entries, rules) for each in workloads]
    if not _train(runner, fields, dry_run):
        return
    if dry_run:
        click.echo("Nothing needs training.")
    elif draws_map:
        _draw_map(fields, route, rules, figure or sweep_cases.RUNS / "race-map.svg")
    else:
        title = (
            "A race off the board" if is_off_the_board else f"The leaderboard, by version {rules.version} of the rules"
        )
        _show([race.timed(field, networks, route, rules) for field in fields], title, left_out, format)


def _rivals(rules: Rules, only: str) -> list[Entry]:
    """The reference always takes part."""
    standing = race_rules.read_entries(race_rules.ENTRIES, rules)
    matching = [entry.name for entry in standing if re.search(only, entry.name, re.IGNORECASE)]
    if not matching:
        raise Error(f"--only '{only}' matches none of {', '.join(entry.name for entry in standing)}")
    return [entry for entry in standing if entry.name in (*matching, rules.reference)]


def _guests(rules: Rules, algorithms: tuple[str, ...], topology: str | None, entry_file: str | None) -> list[Entry]:
    if topology and not algorithms:
        raise Error(f"--topology {topology} is the graph of --algorithm, which is missing")
    guests = race_rules.read_entries(entry_file, rules) if entry_file else []
    for text in map(in_lower_case, algorithms):
        options = {"algorithm": text} | ({"topology": in_lower_case(topology)} if topology else {})
        file, colon, arguments = text.partition(":")
        guests.append(race_rules.entry_with_rates(Path(file).name + colon + arguments, options, rules))
    return guests


def _with_guests(rivals: list[Entry], guests: list[Entry]) -> list[Entry]:
    names = [entry.name for entry in rivals + guests]
    for guest in guests:
        if names.count(guest.name) > 1:
            raise Error(f"two entries are called {guest.name}; rename one")
    return rivals + guests


def _changes(rules: Rules, overrides: list[str], named: dict[str, str | None]) -> dict[str, str]:
    """Returns the driver's options in which the user's workloads differ from those of the rules."""
    changes = dict(text.split("=", 1) for text in overrides)
    for name in changes:
        if name in SET_BY_THE_RACE or name in rules.free_options:
            raise Error(f"--set cannot change '{name}', which the race or its entries set; see --help")
    if not re.fullmatch("[1-9][0-9]*", changes.get("workers", "1")):
        raise Error(f"--set workers needs a positive whole number, not '{changes['workers']}'")
    return changes | {name: in_lower_case(value) for name, value in named.items() if value}


def _workloads(
    rules: Rules, names: str | None, rivals: list[Entry], is_off_the_board: bool
) -> tuple[list[Workload], list[Workload]]:
    """Returns the workloads of the race, and those that are left out because they are not stored."""
    everything = list(rules.workloads.values())
    if names:
        return [rules.workload(name) for name in dict.fromkeys(names.lower().split(","))], []
    if is_off_the_board:
        return everything[:1], []
    unstored = [each for each in everything if Field.of_entries(each, rivals, rules).unstored()]
    if unstored == everything:
        raise Error("no workload has all its runs in results/stored; to train one, name it with --workload")
    return [each for each in everything if each not in unstored], unstored


def _changed(workload: Workload, changes: dict, samples: int | None, target: str | None) -> Workload:
    workload = replace(workload.with_options(changes), samples=samples or workload.samples)
    return replace(workload, target=Target.parse(target)) if target else workload


def _train(runner: Runner, fields: list[Field], dry_run: bool, later: list[Field] | None = None) -> bool:
    """Says what the missing runs cost, with the `later` ones, and trains them. Returns whether all are there."""
    due = [start for field in fields for start in field.due(runner)]
    if due:
        _announce(due + [start for field in later or [] for start in field.starts], runner)
    if dry_run:
        return not due
    for field in fields:
        field.train(runner)
        if runner.failures or runner.is_stopped:
            sys.exit(runner.finish())
    return True


def _announce(starts: list[race.Start], runner: Runner) -> None:
    at_once = min(len(starts), runner.settings.jobs, launch.cores())
    seconds = race.core_seconds(starts) / at_once
    say(f"Runs to train: {len(starts)}, {at_once} at a time.")
    say(f"That takes roughly {duration(seconds)}, or less if they reach the target early.")
    say("A training that Ctrl-C has stopped resumes with the same command.")


def _reached(fields: list[Field], rules: Rules) -> layout.Block:
    rows = []
    for field in fields:
        runs, samples = field.runs(), field.workload.samples
        is_loss = report.target_from(runs, field.workload).is_loss
        values = [report.reached(runs, is_loss, share * samples) for share in (1 / 4, 1 / 2)]
        rows.append([field.workload.name, samples, *(str(Target(round(value, 3), is_loss)) for value in values)])
    title = f"{rules.reference} on seed {rules.target_seed}: the best score so far, as the median of its settings"
    return layout.Block(title, ["workload", "budget in samples", "after a quarter", "after a half"], rows)


def _show(races: list[report.Race], title: str, left_out: list[Workload], format: str) -> None:
    blocks = [report.times(each) for each in races]
    for block, each in zip(blocks, races):
        if not each.can_be_scored:
            block.notes.append(f"{each.rules.reference} missed the target, so nobody gets a score here")
    scored = [each for each in races if each.can_be_scored]
    if scored:
        board = report.board(scored, title)
        if left_out:
            board.notes.append(f"not run yet, and left out: {', '.join(each.name for each in left_out)}")
        blocks.insert(0, board)
    layout.show(*blocks, format=format)


def _draw_map(fields: list[Field], route: str, rules: Rules, figure: Path) -> None:
    from skewbench.analysis.figures import race_map  # Matplotlib is slow to load

    points = {}
    with tempfile.TemporaryDirectory() as folder:
        for latency, bandwidth in itertools.product(LATENCIES, BANDWIDTHS):
            path = Path(folder) / f"{latency:g}-{bandwidth:g}.csv"
            path.write_text(f"from,to,latency,bandwidth\nsite,site,{latency}s,{bandwidth / 8:.0f}B/s\n")
            points[str(path)] = latency, bandwidth
        races = [race.timed(field, list(points), route, rules) for field in fields]
    figure.parent.mkdir(parents=True, exist_ok=True)
    with Waiting("Drawing the figure"):
        race_map.draw(races, points, figure)
    click.echo(f"Who wins: {paths.relative(figure)}")
