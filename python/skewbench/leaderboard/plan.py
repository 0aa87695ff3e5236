"""Chooses the entries, workloads and networks that the options of `skewbench leaderboard` ask for."""

from __future__ import annotations

import itertools
import re
from dataclasses import dataclass, replace
from pathlib import Path

from skewbench import Error
from skewbench.data.graphs import programs
from skewbench.leaderboard import replay, rules_file, training
from skewbench.leaderboard.rules_file import COMMUNICATION, Entry, Rules, Workload
from skewbench.leaderboard.training import LeaderboardRuns
from skewbench.names import in_lower_case
from skewbench.report.result_table import number

RESERVED_OPTIONS = ("network", "latency", "bandwidth", "mean-route", "seed", "epochs", "stop-at", "eval-every", "ranks")


@dataclass(frozen=True)
class Request:
    """The options of the command. Raises Error if they conflict."""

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
    html: Path | None
    format: str
    brief: bool
    no_notes: bool

    def __post_init__(self) -> None:
        if self.figure and not self.draws_map:
            raise Error(f"--figure {self.figure} requires --map")
        if self.network and self.draws_map:
            raise Error(f"--map has its own networks, so omit --network {self.network}")
        if self.html and (self.network or self.draws_map or self.find_target or self.format != "text"):
            raise Error("--html cannot be combined with --network, --map, --find-target or --format")
        if self.brief and (self.html or self.draws_map or self.find_target or self.format == "csv"):
            raise Error("--brief cannot be combined with --html, --map, --find-target or --format csv")
        if self.topology and not self.algorithm:
            raise Error(f"--topology {self.topology} requires --algorithm")


@dataclass
class Plan:
    """The entries, workloads and networks to compare."""

    rules: Rules
    workloads: list[Workload]
    entries: list[Entry]
    networks: list[str]
    route: str
    changes: dict  # the options of a custom workload; empty for the standard ones
    notes: list[str]

    def scored_runs(self) -> list[LeaderboardRuns]:
        return [LeaderboardRuns.for_entries(each, self.entries, self.rules) for each in self.workloads]

    def target_runs(self) -> list[LeaderboardRuns]:
        return [
            LeaderboardRuns.for_target(each, _reference(self.entries, self.rules), self.rules)
            for each in self.workloads
        ]


def make_plan(request: Request, rules: Rules) -> Plan:
    """Returns what to compare. It trains nothing. Raises Error if an entry or workload is invalid."""
    baselines = _baselines(rules, request.only, request.division)
    user_entries = _user_entries(request, rules, baselines)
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
    workloads = _supported_workloads(workloads, networks, notes)
    if request.network:
        notes += _network_warnings(workloads, networks)
    entries = _runnable(baselines, user_entries, workloads, rules, notes)

    if not any(_is_custom(each, _reference(entries, rules), rules) for each in workloads):
        return Plan(rules, workloads, entries, networks, route, {}, notes)
    notes.append("the baselines' settings were not tuned for this custom workload")
    workloads = [replace(each, stop_at=None) for each in workloads]
    return Plan(rules, workloads, entries, networks, route, changes | {"samples": request.samples}, notes)


def _reference(entries: list[Entry], rules: Rules) -> Entry:
    return next(entry for entry in entries if entry.name == rules.reference)


def _baselines(rules: Rules, only: str, division: str | None) -> list[Entry]:
    """Returns the leaderboard's entries that the options select, and always the reference."""
    listed = rules_file.leaderboard_entries(rules)
    in_division = [entry.name for entry in listed if division in (None, entry.division)]
    matching = [name for name in in_division if re.search(only, name, re.IGNORECASE)]
    if not matching:
        raise Error(f"--only '{only}' matches none of {', '.join(in_division)}")
    return [entry for entry in listed if entry.name in (*matching, rules.reference)]


def _user_entries(request: Request, rules: Rules, baselines: list[Entry]) -> list[Entry]:
    user_entries = rules_file.read_entries(request.entry_file, rules) if request.entry_file else []
    division = request.division or COMMUNICATION
    for text in map(in_lower_case, request.algorithm):
        options = {"algorithm": text} | ({"topology": in_lower_case(request.topology)} if request.topology else {})
        file, colon, arguments = text.partition(":")
        user_entries.append(
            rules_file.entry_with_learning_rates(Path(file).name + colon + arguments, options, division, rules)
        )
    names = [entry.name for entry in baselines + user_entries]
    for user_entry in user_entries:
        if names.count(user_entry.name) > 1:
            raise Error(f"two entries are called {user_entry.name}; rename one")
    return user_entries


def _changes(request: Request, rules: Rules) -> dict[str, str]:
    """Returns the driver's options in which the user's workloads differ from those of the rules."""
    changes = dict(text.split("=", 1) for text in request.overrides)
    for name in changes:
        if name in RESERVED_OPTIONS or name in rules.free_options:
            raise Error(f"--set cannot change '{name}', which the leaderboard or its entries set; see --help")
    if not re.fullmatch("[1-9][0-9]*", changes.get("workers", "1")):
        raise Error(f"--set workers needs a positive integer, not '{changes['workers']}'")
    if request.html and number(changes.get("sample-time", "1")) is None:
        raise Error(f"--html shows one step time, so sample-time must be a number, not '{changes['sample-time']}'")
    named = {"skew": request.skew, "model": request.model, "task": request.task}
    return changes | {name: in_lower_case(value) for name, value in named.items() if value}


def _supported_workloads(workloads: list[Workload], networks: list[str], notes: list[str]) -> list[Workload]:
    """Returns the workloads whose workers the networks can connect. Raises Error if there is none."""
    supported, errors = [], []
    for workload in workloads:
        try:
            for network in networks:
                replay.links_text(network, workload.workers)
        except Error as error:
            errors.append(error)
            notes.append(f"{workload.name} is left out: {error}")
        else:
            supported.append(workload)
    if not supported:
        raise errors[0]
    return supported


def _network_warnings(workloads: list[Workload], networks: list[str]) -> list[str]:
    warnings = []
    for workload, network in itertools.product(workloads, networks):
        name, _ = replay.name_and_factor(network)
        warnings += programs.network_warnings(name, workload.workers)
    return list(dict.fromkeys(warnings))


def _runnable(
    baselines: list[Entry], user_entries: list[Entry], workloads: list[Workload], rules: Rules, notes: list[str]
) -> list[Entry]:
    """Returns all entries, without the settings that do not fit the workloads.

    Raises Error if such a setting belongs to the reference or to the user.
    """
    for user_entry in user_entries:
        if not any(workload.name in user_entry.settings for workload in workloads):
            raise Error(f"{user_entry.name} has no settings for {', '.join(workload.name for workload in workloads)}")
    runnable = []
    for entry in baselines + user_entries:
        must_fit = entry in user_entries or entry.name == rules.reference
        for workload in workloads:
            if entry in baselines and workload == rules.workloads[workload.name]:
                continue  # known to fit, and asking the driver is slow
            entry, reasons = training.without_invalid_settings(entry, workload, rules)
            if reasons and must_fit:
                raise Error(reasons[0])
            if reasons:
                notes.append(f"{reasons[0]}; settings left out: {len(reasons)}")
        runnable.append(entry)
    return runnable


def _is_custom(workload: Workload, reference: Entry, rules: Rules) -> bool:
    """Returns whether a workload's cases differ from the standard ones. Some options do not change a case."""
    if workload == rules.workloads[workload.name]:
        return False
    custom = LeaderboardRuns.for_target(workload, reference, rules)
    standard = LeaderboardRuns.for_target(rules.workloads[workload.name], reference, rules)
    return [trial.case.name for trial in custom.trials] != [trial.case.name for trial in standard.trials]
