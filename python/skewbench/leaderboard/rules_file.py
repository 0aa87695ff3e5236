"""Reads the rules and the entries of the leaderboard. jobs/leaderboard/rules.toml explains them."""

from __future__ import annotations

import itertools
import math
import shlex
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np

from skewbench import Error, paths
from skewbench.limits import MAX_CASES, require_at_most
from skewbench.names import in_lower_case, unknown
from skewbench.toml_file import read_toml

RULES = paths.ROOT / "jobs/leaderboard/rules.toml"
ENTRIES = paths.ROOT / "jobs/leaderboard/entries.toml"
COMMUNICATION, OPEN = DIVISIONS = ("communication", "open")


@dataclass(frozen=True)
class Target:
    """An accuracy in %, or a loss, that the averaged model must reach."""

    value: float
    is_loss: bool = False

    @staticmethod
    def parse(text: str) -> Target:
        """Reads "87%" or "2.2", as --stop-at does. Raises Error for anything else."""
        is_loss = not text.endswith("%")
        try:
            value = float(text.removesuffix("%"))
        except ValueError:
            value = math.nan
        if not 0 < value < math.inf or (value > 100 and not is_loss):
            raise Error(f"a target is an accuracy such as 87%, or a positive loss such as 2.2, not '{text}'")
        return Target(value, is_loss)

    def __str__(self) -> str:
        return f"a loss of {self.value:g}" if self.is_loss else f"{self.value:g} %"

    @property
    def option(self) -> str:
        """The value of --stop-at."""
        return f"{self.value:g}" if self.is_loss else f"{self.value:g}%"

    def is_met_by(self, scores: np.ndarray) -> np.ndarray:
        """`scores` are in the target's unit. NaN meets no target."""
        if self.is_loss:
            return scores <= self.value
        return scores >= self.value - 1e-5  # stored accuracies have 8 digits


@dataclass(frozen=True)
class Workload:
    """A model, its data and its workers."""

    name: str
    options: dict  # of the driver; a setting may override the free ones
    samples: int  # the budget, of all workers together
    target: Target
    stop_at: Target | None  # where its runs end; the target, or a harder one
    learning_rates: list[float]  # for an entry that states no settings

    @property
    def workers(self) -> int:
        return int(self.options["workers"])

    @property
    def sweep(self) -> str:
        """The name under which its runs are kept."""
        return f"leaderboard-{self.name}"

    def case(self, setting: dict, seed: int) -> dict:
        """Returns the driver's options for a run that ends at `stop_at`, or with the budget."""
        options = self._case(setting, seed, self.samples)
        return options | {"stop-at": self.stop_at.option} if self.stop_at else options

    def case_for_target(self, setting: dict, seed: int) -> dict:
        """Returns the driver's options for a run that takes half of the budget, whatever it reaches."""
        return self._case(setting, seed, self.samples // 2)

    def with_target(self, target: Target) -> Workload:
        """Returns the workload with another target. An easier target reuses the existing runs."""
        stop_at = self.stop_at
        is_easier = stop_at and stop_at.is_loss == target.is_loss and target.is_met_by(np.array(stop_at.value))
        return replace(self, target=target, stop_at=stop_at if is_easier else target)

    def with_options(self, options: dict) -> Workload:
        """Returns a changed workload. A task brings its own model and data, and a model replaces a task."""
        replaced: tuple[str, ...] = ()
        if "task" in options:
            replaced = ("model", "dataset")
        elif "model" in options:
            replaced = ("task",)
        kept = {name: value for name, value in self.options.items() if name not in replaced}
        return replace(self, options=kept | options)

    def _case(self, setting: dict, seed: int, samples: int) -> dict:
        options = self.options | setting
        if not str(options["batch"]).isdecimal() or int(options["batch"]) < 1:
            raise Error(f"--batch must be a positive integer, not '{options['batch']}'")
        steps = samples // (self.workers * int(options["batch"]))
        if steps < 1:
            raise Error(
                f"{samples} samples are less than one step of {self.workers} workers with batches of {options['batch']}"
            )
        return options | {"seed": seed, "epochs": f"{steps}steps"}


@dataclass(frozen=True)
class Entry:
    """A method with its settings, each of which is a table of the driver's options."""

    name: str
    settings: dict[str, list[dict]]  # by the name of the workload
    division: str = COMMUNICATION
    trials: dict[str, list[dict]] = field(default_factory=dict)  # the settings tried in tuning, by workload


@dataclass(frozen=True)
class Rules:
    """The contents of the rules file."""

    version: int
    free_options: list[str]
    barred: list[str]
    settings: int
    max_trials: int
    exempt_from_trials: list[str]
    seeds: list[int]
    target_seed: int
    networks: list[str]
    placements: int
    mean_route: str
    reference: str
    miss: float
    workloads: dict[str, Workload]

    def workload(self, name: str) -> Workload:
        """Raises Error for an unknown name."""
        if name not in self.workloads:
            raise unknown("workload", name, self.workloads)
        return self.workloads[name]


def read_rules(path: Path = RULES) -> Rules:
    """Returns the rules in one of the suite's own files."""
    content = read_toml(path)
    shared = content.pop("options")
    workloads = {}
    for name, table in content.pop("workloads").items():
        target = Target.parse(table["target"])
        workloads[name] = Workload(
            name, shared | table["options"], table["samples"], target, target, table["learning_rates"]
        )
    return Rules(**content, workloads=workloads)


def read_entries(path: Path | str, rules: Rules) -> list[Entry]:
    """Returns the entries of a file such as ENTRIES. Raises Error if one is malformed, or breaks the rules."""
    entries = [_parse_entry(name, table, f'{path} ["{name}"]', rules) for name, table in read_toml(path).items()]
    if not entries:
        raise Error(f"{path} has no entry")
    settings = sum(len(each) for entry in entries for each in entry.settings.values())
    require_at_most(MAX_CASES, settings * len(rules.seeds), "cases", path)
    return entries


def leaderboard_entries(rules: Rules) -> list[Entry]:
    """Returns the entries in ENTRIES. Raises Error as read_entries() does, or if one does not list its trials."""
    entries = read_entries(ENTRIES, rules)
    for entry in entries:
        for workload in entry.settings:
            if workload not in entry.trials and entry.name not in rules.exempt_from_trials:
                raise Error(f"{ENTRIES}: {entry.name} must list its tuning runs as trials.{workload}, or [] for none")
    return entries


def entry_with_learning_rates(name: str, options: dict, division: str, rules: Rules) -> Entry:
    """Returns an entry whose settings are these options, with each of the workload's learning rates."""
    settings = {}
    for workload in rules.workloads.values():
        settings[workload.name] = [options | {"lr": lr} for lr in workload.learning_rates]
    return Entry(name, settings, division)


def setting_text(setting: dict) -> str:
    """Returns a setting in the syntax of an entries file."""
    return " ".join(f"--{name} {shlex.quote(str(value))}" for name, value in setting.items())


def _parse_entry(name: str, table: object, where: str, rules: Rules) -> Entry:
    content = dict(table) if isinstance(table, dict) else {}
    division = str(content.pop("division", COMMUNICATION)).lower()
    if division not in DIVISIONS:
        raise unknown(f"division in {where}", division, DIVISIONS)
    trials = {}
    if "trials" in content:
        trials = _parse_workloads(content.pop("trials"), 0, rules.max_trials, f"{where} trials", rules)
    settings = _parse_workloads(content, 1, rules.settings, where, rules)
    algorithms = {_algorithm(setting) for setting in itertools.chain(*settings.values())}
    if len(algorithms) > 1:
        raise Error(f"{where}: an entry has one algorithm, not {' and '.join(sorted(algorithms))}")
    return Entry(name, settings, division, trials)


def _algorithm(setting: dict) -> str:
    """Returns the algorithm's name, or the absolute path of its file, without parameters."""
    name = in_lower_case(setting["algorithm"]).partition(":")[0]
    stem, suffix, _ = name.rpartition(".py")  # a hash may follow
    return str(paths.find(stem + suffix).resolve()) if suffix else name


def _parse_workloads(table: object, minimum: int, maximum: int, where: str, rules: Rules) -> dict[str, list[dict]]:
    """Returns {workload: its `minimum` to `maximum` settings}."""
    if not isinstance(table, dict) or not table:
        raise Error(f"{where} must be a table with a list of settings for each workload, as in {ENTRIES.name}")
    settings = {}
    for workload, lines in table.items():
        if workload not in rules.workloads:
            raise unknown(f"workload in {where}", workload, rules.workloads)
        if not isinstance(lines, list) or not all(isinstance(line, str) for line in lines):
            raise Error(f"{where}: {workload} must be a list of strings, each with options of `skewbench train`")
        if not minimum <= len(lines) <= maximum:
            raise Error(f"{where}: {workload} may have {minimum} to {maximum} settings, not {len(lines)}")
        settings[workload] = [_parse_setting(line, where, rules) for line in lines]
    return settings


def _parse_setting(line: str, where: str, rules: Rules) -> dict:
    malformed = Error(f"{where}: '{line}' must be pairs of --OPTION VALUE, with --algorithm, and no option twice")
    try:
        words = shlex.split(line) if set(line) & set("'\"\\") else line.split()  # shlex is slow
    except ValueError:
        raise malformed from None
    names, values = words[::2], words[1::2]
    are_options = all(name.startswith("--") for name in names)
    if not are_options or len(set(names)) != len(values) or len(names) != len(values) or "--algorithm" not in names:
        raise malformed
    setting = {name.removeprefix("--"): value for name, value in zip(names, values)}
    for name in setting:
        if name not in rules.free_options:
            raise Error(f"{where}: an entry cannot set --{name}; it may set {', '.join(rules.free_options)}")
    return setting
