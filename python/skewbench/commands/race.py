"""`skewbench race`: the leaderboard, on the rules' networks or on the user's, and with the user's entries."""

from __future__ import annotations

import contextlib
import itertools
import re
import sys
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import click

from skewbench import Error, paths
from skewbench.cases import sweep_cases
from skewbench.commands import shared
from skewbench.graphs import programs
from skewbench.names import in_lower_case
from skewbench.report import layout
from skewbench.report import race as report
from skewbench.results import stored
from skewbench.run import launch, race, replay
from skewbench.run.progress import duration, say
from skewbench.run.race import Field
from skewbench.run.runner import Runner, Settings
from skewbench.spinner import Spinner
from skewbench.sweeps import leaderboard_rules
from skewbench.sweeps.leaderboard_rules import COMMUNICATION, DIVISIONS, Entry, Rules, Target, Workload

LATENCIES = (1e-5, 1e-4, 1e-3, 1e-2, 3e-2, 1e-1, 3e-1)  # of the map, in seconds
BANDWIDTHS = (1e6, 1e7, 1e8, 1e9, 1e10, 1e11)  # in bit/s
SET_BY_THE_RACE = ("network", "latency", "bandwidth", "mean-route", "seed", "epochs", "stop-at", "eval-every", "ranks")


@dataclass(frozen=True)
class Request:
    """The options of the command. Raises Error if they do not go together."""

    network: str | None
    mean_route: str | None
    workload: str | None
    algorithm: tuple[str, ...]
    topology: str | None
    entry_file: str | None
    only: str
    division: str | None
    skew: str | None
    model: str | None
    task: str | None
    overrides: list[str]
    samples: int | None
    target: str | None
    find_target: bool
    jobs: int | None
    dry_run: bool
    store: bool
    draws_map: bool
    figure: Path | None
    format: str

    def __post_init__(self) -> None:
        if self.figure and not self.draws_map:
            raise Error(f"--figure {self.figure} is the file of --map, which is missing")
        if self.network and self.draws_map:
            raise Error(f"--map has its own networks, so omit --network {self.network}")
        if self.topology and not self.algorithm:
            raise Error(f"--topology {self.topology} is the graph of --algorithm, which is missing")


@dataclass
class Plan:
    """The entries of a race, with its workloads and networks."""

    rules: Rules
    workloads: list[Workload]
    entries: list[Entry]
    networks: list[str]
    route: str
    changes: dict  # the options that take the race off the board; empty if its cases are those of the rules
    notes: list[str]

    def fields(self) -> list[Field]:
        return [Field.of_entries(each, self.entries, self.rules) for each in self.workloads]

    def fields_for_targets(self) -> list[Field]:
        return [Field.for_target(each, _reference(self.entries, self.rules), self.rules) for each in self.workloads]


@click.command()
@click.option("--network", metavar="NAME|FILE.csv", help="Links, with commas between several. [those of the rules]")
@click.option("--mean-route", type=click.Choice(replay.ROUTES), help="All-reduce algorithm in the replay. [best]")
@click.option("--workload", metavar="NAME", help="mlp16, mlp64, lenet5 or gpt, with commas. [all]")
@click.option("--algorithm", multiple=True, metavar="FILE.py[:KEY=VALUE,...]", help="Enter it with five rates.")
@click.option("--topology", metavar="GRAPH", help="The graph of --algorithm. [its own]")
@click.option("--entry", "entry_file", metavar="FILE.toml", help="Enter your own settings.")
@click.option("--only", default="", metavar="REGEX", callback=shared.check_pattern, help="Take only these rivals.")
@click.option("--division", type=click.Choice(DIVISIONS), help="Show only this one, and enter --algorithm in it.")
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
def command(**options: Any) -> None:
    """Rank the methods by their time to a target on a network.

    \b
        skewbench race                        the board, from stored runs
        skewbench race --network links.csv    who wins on my links
        skewbench race --algorithm mine.py    my entry, on the whole board

    A run is trained once, and timed on a simulated clock. `regions:100x` is a network with messages 100 times as large.
    Whatever is not stored is trained, after an estimate of the time. results/summaries/leaderboard.md has the rules.
    """
    request = Request(**options)
    with Spinner("Preparing the race"):
        plan = _plan(request, leaderboard_rules.read_rules())
    progress = sys.stdout if request.format == "text" else sys.stderr  # other formats usually go into a file
    with contextlib.redirect_stdout(progress):
        fields = _trained_fields(plan, request)
    if fields is None:
        return
    if request.find_target:
        layout.show(_reached(fields, plan.rules), format=request.format)
    elif request.dry_run:
        click.echo("Nothing needs training.")
    elif request.draws_map:
        _draw_map(fields, plan, request.figure or sweep_cases.RUNS / "race-map.svg")
    else:
        _show(fields, plan, request)


def _trained_fields(plan: Plan, request: Request) -> list[Field] | None:
    """Sets the plan's targets, and trains the missing runs. Returns None if --dry-run leaves some missing."""
    runner = Runner(Settings(request.jobs or launch.cores(), again="", store=request.store))
    if request.find_target:
        fields = plan.fields_for_targets()
        return fields if _train(runner, fields, request.dry_run) else None
    if request.target:
        plan.workloads = [each.with_target(Target.parse(request.target)) for each in plan.workloads]
    elif plan.changes:
        fields = plan.fields_for_targets()
        if not _train(runner, fields, request.dry_run, later=plan.fields()):
            return None
        plan.workloads = [_with_found_target(field) for field in fields]
    fields = plan.fields()
    if not (request.workload or request.target or request.store or plan.changes):
        _require_stored(fields, plan.rules)
    return fields if _train(runner, fields, request.dry_run) else None


def _plan(request: Request, rules: Rules) -> Plan:
    rivals = _rivals(rules, request.only, request.division)
    guests = _guests(request, rules, rivals)
    changes = _changes(request, rules)
    networks = rules.networks
    if request.network:
        networks = list(dict.fromkeys(map(in_lower_case, request.network.split(","))))
    route = request.mean_route or rules.mean_route
    notes: list[str] = []

    if request.workload:
        workloads = [rules.workload(name) for name in dict.fromkeys(request.workload.lower().split(","))]
    elif changes or request.samples or request.target:  # none of these suits all workloads
        workloads = list(rules.workloads.values())[:1]
    else:
        workloads = list(rules.workloads.values())
    workloads = [replace(each.with_options(changes), samples=request.samples or each.samples) for each in workloads]
    workloads = _fitting(workloads, networks, notes)
    if request.network:
        notes += _network_warnings(workloads, networks)
    entries = _runnable(rivals, guests, workloads, rules, notes)

    if not any(_differs(each, _reference(entries, rules), rules) for each in workloads):
        return Plan(rules, workloads, entries, networks, route, {}, notes)
    notes.append("the rivals have the board's settings, which were not tuned for this race")
    workloads = [replace(each, stop_at=None) for each in workloads]
    return Plan(rules, workloads, entries, networks, route, changes | {"samples": request.samples}, notes)


def _reference(entries: list[Entry], rules: Rules) -> Entry:
    return next(entry for entry in entries if entry.name == rules.reference)


def _rivals(rules: Rules, only: str, division: str | None) -> list[Entry]:
    """The reference always takes part."""
    standing = leaderboard_rules.leaderboard_entries(rules)
    in_division = [entry.name for entry in standing if division in (None, entry.division)]
    matching = [name for name in in_division if re.search(only, name, re.IGNORECASE)]
    if not matching:
        raise Error(f"--only '{only}' matches none of {', '.join(in_division)}")
    return [entry for entry in standing if entry.name in (*matching, rules.reference)]


def _guests(request: Request, rules: Rules, rivals: list[Entry]) -> list[Entry]:
    guests = leaderboard_rules.read_entries(request.entry_file, rules) if request.entry_file else []
    division = request.division or COMMUNICATION
    for text in map(in_lower_case, request.algorithm):
        options = {"algorithm": text} | ({"topology": in_lower_case(request.topology)} if request.topology else {})
        file, colon, arguments = text.partition(":")
        guests.append(leaderboard_rules.entry_with_rates(Path(file).name + colon + arguments, options, division, rules))
    names = [entry.name for entry in rivals + guests]
    for guest in guests:
        if names.count(guest.name) > 1:
            raise Error(f"two entries are called {guest.name}; rename one")
    return guests


def _changes(request: Request, rules: Rules) -> dict[str, str]:
    """Returns the driver's options in which the user's workloads differ from those of the rules."""
    changes = dict(text.split("=", 1) for text in request.overrides)
    for name in changes:
        if name in SET_BY_THE_RACE or name in rules.free_options:
            raise Error(f"--set cannot change '{name}', which the race or its entries set; see --help")
    if not re.fullmatch("[1-9][0-9]*", changes.get("workers", "1")):
        raise Error(f"--set workers needs a positive whole number, not '{changes['workers']}'")
    named = {"skew": request.skew, "model": request.model, "task": request.task}
    return changes | {name: in_lower_case(value) for name, value in named.items() if value}


def _require_stored(fields: list[Field], rules: Rules) -> None:
    """Raises Error if an entry of the leaderboard lacks runs, so that printing it never starts hours of training."""
    standing = leaderboard_rules.leaderboard_entries(rules)
    for field in fields:
        for start in field.unstored():
            if start.entry in standing:
                name = field.workload.name
                raise Error(
                    f"{name} lacks stored runs of {start.entry.name} as it is now; --workload {name} trains them"
                )


def _fitting(workloads: list[Workload], networks: list[str], notes: list[str]) -> list[Workload]:
    """Returns those for whose workers the networks have all links. Raises Error if there is none."""
    fitting, errors = [], []
    for workload in workloads:
        try:
            for network in networks:
                replay.links_text(network, workload.workers)
        except Error as error:
            errors.append(error)
            notes.append(f"{workload.name} is left out: {error}")
        else:
            fitting.append(workload)
    if not fitting:
        raise errors[0]
    return fitting


def _network_warnings(workloads: list[Workload], networks: list[str]) -> list[str]:
    warnings = []
    for workload, network in itertools.product(workloads, networks):
        name, _ = replay.name_and_factor(network)
        warnings += programs.network_warnings(name, workload.workers)
    return list(dict.fromkeys(warnings))


def _runnable(
    rivals: list[Entry], guests: list[Entry], workloads: list[Workload], rules: Rules, notes: list[str]
) -> list[Entry]:
    """Returns all entries, without the settings that do not fit the workloads. The reference and guests must fit."""
    for guest in guests:
        if not any(workload.name in guest.settings for workload in workloads):
            raise Error(f"{guest.name} has no settings for {', '.join(workload.name for workload in workloads)}")
    runnable = []
    for entry in rivals + guests:
        must_fit = entry in guests or entry.name == rules.reference
        for workload in workloads:
            if entry in rivals and workload == rules.workloads[workload.name]:
                continue  # known to fit, and asking the driver is slow
            entry, reasons = race.without_refused(entry, workload, rules)
            if reasons and must_fit:
                raise Error(reasons[0])
            if reasons:
                notes.append(f"{reasons[0]}; settings left out: {len(reasons)}")
        runnable.append(entry)
    return runnable


def _differs(workload: Workload, reference: Entry, rules: Rules) -> bool:
    """Returns whether its cases are others than those of the rules. Options such as --data do not change a case."""
    if workload == rules.workloads[workload.name]:
        return False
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
            with Spinner(f"Trying {field.workload.name}"):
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
    say(f"Their whole budgets would take roughly {duration(seconds)}.")
    say("A run ends at its target, which often saves a quarter to a half of that.")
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


def _title(plan: Plan, request: Request) -> str:
    departures = plan.changes | {"target": request.target, "mean-route": request.mean_route}
    stated = [f"{name} {value}" for name, value in departures.items() if value]
    if stated:
        return f"A race off the board, with {', '.join(stated)}"
    return f"The leaderboard, rules version {plan.rules.version}"


def _show(fields: list[Field], plan: Plan, request: Request) -> None:
    races = [race.timed(field, plan.networks, plan.route, plan.rules) for field in fields]
    if request.format == "csv":
        layout.show(report.listing(races), format="csv")
        _print_notes(plan)
        return
    blocks = [report.times(each) for each in races]
    for block, each in zip(blocks, races):
        if not each.can_be_scored:
            block.notes.append(f"{each.rules.reference} missed the target, so nobody gets a score here")
    scored = [each for each in races if each.can_be_scored]
    boards = report.boards(scored, _title(plan, request)) if scored else []
    annotated = boards[-1] if boards else blocks[0]
    annotated.notes += plan.notes + stored.notes(outcome for field in fields for outcome in field.stored_outcomes())
    layout.show(*boards, *blocks, format=request.format)


def _draw_map(fields: list[Field], plan: Plan, figure: Path) -> None:
    from skewbench.figures import winner_map  # Matplotlib is slow to load

    points = {}
    with tempfile.TemporaryDirectory() as folder:
        for latency, bandwidth in itertools.product(LATENCIES, BANDWIDTHS):
            path = Path(folder) / f"{latency:g}-{bandwidth:g}.csv"
            path.write_text(f"from,to,latency,bandwidth\nsite,site,{latency}s,{bandwidth / 8:.0f}B/s\n")
            points[str(path)] = latency, bandwidth
        races = [race.timed(field, list(points), plan.route, plan.rules) for field in fields]
    figure.parent.mkdir(parents=True, exist_ok=True)
    with Spinner("Drawing the figure"):
        winner_map.draw(races, points, figure)
    click.echo(f"Who wins: {paths.relative(figure)}")
    _print_notes(plan)


def _print_notes(plan: Plan) -> None:
    """A CSV and the map have no place for them."""
    for note in plan.notes:
        click.echo(f"note: {note}", err=True)
