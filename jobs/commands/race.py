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
from skewbench.analysis.runs import stored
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


@click.command()
@click.option("--network", metavar="NAME|FILE.csv", help="Links, with commas between several. [those of the rules]")
@click.option("--mean-route", type=click.Choice(replay.ROUTES), help="The way of exact means. [direct]")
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
    guests = _guests(rules, algorithm, topology, entry_file, rivals)
    changes = _changes(rules, overrides, {"skew": skew, "model": model, "task": task})
    networks = list(dict.fromkeys(map(in_lower_case, network.split(",")))) if network else rules.networks
    route = mean_route or rules.mean_route
    notes: list[str] = []

    with Waiting("Preparing the race"):
        if workload or changes or samples:
            names = workload.lower().split(",") if workload else list(rules.workloads)[:1]
            workloads = [rules.workload(name) for name in dict.fromkeys(names)]
        else:
            workloads = _stored_workloads(rules, rivals, notes)
        workloads = [replace(each.with_options(changes), samples=samples or each.samples) for each in workloads]
        workloads = _fitting(workloads, networks, route, notes)
        rivals = _runnable(rivals, guests, workloads, rules, notes)
        reference = next(entry for entry in rivals if entry.name == rules.reference)
        is_changed = any(_differs(each, reference, rules) for each in workloads)
    runner = Runner(Settings(jobs or launch.cores(), again="", store=store))

    if is_changed:
        workloads = [replace(each, stop_at=None) for each in workloads]
        notes.append("the rivals have the board's settings, which were not tuned for this race")
    if find_target or (is_changed and not target):
        fields = [Field.for_target(each, reference, rules) for each in workloads]
        later = [] if find_target else [Field.of_entries(each, rivals + guests, rules) for each in workloads]
        if not _train(runner, fields, dry_run, later):
            return
        if find_target:
            layout.show(_reached(fields, rules), format=format)
            return
        workloads = [_with_found_target(field) for field in fields]
    elif target:
        workloads = [each.with_target(Target.parse(target)) for each in workloads]

    fields = [Field.of_entries(each, rivals + guests, rules) for each in workloads]
    if not _train(runner, fields, dry_run):
        return
    if dry_run:
        click.echo("Nothing needs training.")
    elif draws_map:
        _draw_map(fields, route, rules, figure or sweep_cases.RUNS / "race-map.svg")
    else:
        departures = (changes | {"samples": samples}) if is_changed else {}
        departures |= {"target": target, "mean-route": mean_route}
        notes += stored.notes(outcome for field in fields for outcome in field.stored_outcomes())
        _show([race.timed(field, networks, route, rules) for field in fields], _title(rules, departures), notes, format)


def _rivals(rules: Rules, only: str) -> list[Entry]:
    """The reference always takes part."""
    standing = race_rules.read_entries(race_rules.ENTRIES, rules)
    matching = [entry.name for entry in standing if re.search(only, entry.name, re.IGNORECASE)]
    if not matching:
        raise Error(f"--only '{only}' matches none of {', '.join(entry.name for entry in standing)}")
    return [entry for entry in standing if entry.name in (*matching, rules.reference)]


def _guests(
    rules: Rules, algorithms: tuple[str, ...], topology: str | None, entry_file: str | None, rivals: list[Entry]
) -> list[Entry]:
    if topology and not algorithms:
        raise Error(f"--topology {topology} is the graph of --algorithm, which is missing")
    guests = race_rules.read_entries(entry_file, rules) if entry_file else []
    for text in map(in_lower_case, algorithms):
        options = {"algorithm": text} | ({"topology": in_lower_case(topology)} if topology else {})
        file, colon, arguments = text.partition(":")
        guests.append(race_rules.entry_with_rates(Path(file).name + colon + arguments, options, rules))
    names = [entry.name for entry in rivals + guests]
    for guest in guests:
        if names.count(guest.name) > 1:
            raise Error(f"two entries are called {guest.name}; rename one")
    return guests


def _changes(rules: Rules, overrides: list[str], named: dict[str, str | None]) -> dict[str, str]:
    """Returns the driver's options in which the user's workloads differ from those of the rules."""
    changes = dict(text.split("=", 1) for text in overrides)
    for name in changes:
        if name in SET_BY_THE_RACE or name in rules.free_options:
            raise Error(f"--set cannot change '{name}', which the race or its entries set; see --help")
    if not re.fullmatch("[1-9][0-9]*", changes.get("workers", "1")):
        raise Error(f"--set workers needs a positive whole number, not '{changes['workers']}'")
    return changes | {name: in_lower_case(value) for name, value in named.items() if value}


def _stored_workloads(rules: Rules, rivals: list[Entry], notes: list[str]) -> list[Workload]:
    """Returns those for which all the rivals' runs are stored. The others get a note."""
    unstored = {name: Field.of_entries(each, rivals, rules).unstored() for name, each in rules.workloads.items()}
    if all(unstored.values()):
        entries = ", ".join(dict.fromkeys(start.entry for start in min(unstored.values(), key=len)))
        raise Error(f"no workload has stored runs of {entries} as it is now; --workload NAME trains them")
    if any(unstored.values()):
        notes.append(f"not run yet, and left out: {', '.join(name for name in unstored if unstored[name])}")
    return [each for name, each in rules.workloads.items() if not unstored[name]]


def _fitting(workloads: list[Workload], networks: list[str], route: str, notes: list[str]) -> list[Workload]:
    """Returns those for whose workers the networks have all links. Raises Error if there is none."""
    fitting, errors = [], []
    for workload in workloads:
        try:
            for network in networks:
                replay.seconds_to_averaged_model([], network, workload.workers, route)
        except Error as error:
            errors.append(error)
            notes.append(f"{workload.name} is left out: {error}")
        else:
            fitting.append(workload)
    if not fitting:
        raise errors[0]
    return fitting


def _runnable(
    rivals: list[Entry], guests: list[Entry], workloads: list[Workload], rules: Rules, notes: list[str]
) -> list[Entry]:
    """Returns the rivals without the settings that do not fit the workloads. The reference and the guests must fit."""
    for guest in guests:
        if not any(workload.name in guest.settings for workload in workloads):
            raise Error(f"{guest.name} has no settings for {', '.join(workload.name for workload in workloads)}")
    runnable = []
    for entry in rivals + guests:
        must_fit = entry in guests or entry.name == rules.reference
        for workload in workloads:
            entry, reasons = race.without_refused(entry, workload, rules)
            if reasons and must_fit:
                raise Error(reasons[0])
            if reasons:
                notes.append(f"{reasons[0]}; settings left out: {len(reasons)}")
        runnable.append(entry)
    return runnable[: len(rivals)]


def _differs(workload: Workload, reference: Entry, rules: Rules) -> bool:
    """Returns whether its cases are others than those of the rules. Options such as --data do not change a case."""
    fields = [Field.for_target(each, reference, rules) for each in (workload, rules.workloads[workload.name])]
    own, of_rules = ([start.case.name for start in field.starts] for field in fields)
    return own != of_rules


def _with_found_target(field: Field) -> Workload:
    target = report.target_from(field.runs(), field.workload)
    say(f"All-reduce has set the target of {field.workload.name}: {target}.")
    return field.workload.with_target(target)


def _train(runner: Runner, fields: list[Field], dry_run: bool, later: list[Field] | None = None) -> bool:
    """Says what the missing runs cost, with the `later` ones, and trains them. Returns whether all are there."""
    due = []
    for field in fields:
        own = field.due(runner)
        if own or "data" in field.workload.options:
            with Waiting(f"Trying {field.workload.name}"):
                field.check_start()
        due += own
    if due:
        _announce(due + [start for field in later or [] for start in field.starts], runner)
    if dry_run:
        return not due
    for field in fields:
        field.train(runner)
        if runner.failures:
            say("A run that fails has no time. Mend its cause, or choose other settings with --entry FILE.toml.")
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


def _title(rules: Rules, departures: dict) -> str:
    stated = [f"{name} {value}" for name, value in departures.items() if value]
    if stated:
        return f"A race off the board, with {', '.join(stated)}"
    return f"The leaderboard, by version {rules.version} of the rules"


def _show(races: list[report.Race], title: str, notes: list[str], format: str) -> None:
    if format == "csv":
        layout.show(report.listing(races), format=format)
        return
    blocks = [report.times(each) for each in races]
    for block, each in zip(blocks, races):
        if not each.can_be_scored:
            block.notes.append(f"{each.rules.reference} missed the target, so nobody gets a score here")
    scored = [each for each in races if each.can_be_scored]
    if scored:
        blocks.insert(0, report.board(scored, title))
    blocks[0].notes += notes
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
