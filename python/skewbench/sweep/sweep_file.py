"""Reads and validates a sweep file. docs/sweeps.md has the format."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path

from skewbench import Error, paths, user_sources
from skewbench.file_names import LAUNCH
from skewbench.limits import MAX_CASES, MAX_RANKS, require_at_most
from skewbench.names import unknown
from skewbench.option_values import KEEP_THE_RATE, same_value
from skewbench.report import findings
from skewbench.sweep import rates_file
from skewbench.toml_file import as_list, combinations, read_toml, reject_control_characters, with_lower_keys

KEYS: dict[str, type | tuple[type, ...]] = {
    "name": str,
    "reason": str,
    "ranks": int,
    "timeout": (int, float),
    "defaults": dict,
    "grid": list,
    "tune": dict,
    "target": dict,
    "mpi": dict,
    "brief": str,
    "source": str,  # the paper whose claim the findings test
    "finding": list,
}
FOLDER_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*")
DATA_CHECKSUM = "dataset:checksum"  # among the defaults of a learning rate, unless its dataset is the published one
DEFAULT_HOLDOUT = "default"  # among the trials of a learning rate: tune.py has chosen the size


class SweepFile:
    """The contents of a sweep file. python/skewbench/sweep/expansion.py makes cases of them.

    A choice is one combination of the values of a [[grid]]. Its options override [defaults].

    Args:
        content: the keys and tables of docs/sweeps.md.
        rates_path: the file of its tuned learning rates, which need not exist yet.
        overrides: strings "OPTION=VALUE", which override everything else.
        path: the file that messages name; by default they name the sweep.

    Raises:
        Error: if the contents are malformed.
    """

    def __init__(
        self, content: dict, rates_path: Path | None = None, overrides: Iterable[str] = (), path: Path | str = ""
    ):
        content = with_lower_keys(content)
        self.content = content
        self.rates_path = rates_path
        # expansion.check_tasks() asks the driver for these, by the keys of the rates.
        self.current_configs: dict[str, dict[str, str]] = {}  # all options of the case, in their normal form
        self.current_defaults: dict[str, dict[str, str]] = {}  # the values of all that the case leaves unstated
        self.current_tasks: dict[str, str] = {}  # the checksum of the user's task, or "" if it cannot be built
        self.table_values: dict[str, str] = {}  # by option
        self.path = path or content.get("name", "the sweep")
        reject_control_characters(content, self.path)  # it need not come from a file
        _check_structure(content, self.path)
        self.name = content["name"]
        self.overrides = dict(_parse_override(text) for text in overrides)
        self.defaults = with_lower_keys(content.get("defaults", {}))
        self.tune = with_lower_keys(content.get("tune", {}))  # the options of tuning runs
        self.rates = self.tune.pop("lr", [])  # the learning rates that tuning tries
        self.borrowed = as_list(self.tune.pop("borrow", []))  # options in which the tuned case may differ
        self.grids = [with_lower_keys(grid) for grid in content["grid"]]
        self.choices = combinations(self.grids, self.path)
        if "tune" in content:
            self._check_tune()

    def with_overrides(self, overrides: Iterable[str]) -> SweepFile:
        """Returns a copy with more strings "OPTION=VALUE"."""
        copy = SweepFile(self.content, self.rates_path, overrides, self.path)
        copy.overrides = self.overrides | copy.overrides
        return copy

    def with_content(self, content: dict) -> SweepFile:
        """Returns a copy in which these keys and tables are added or replaced."""
        copy = SweepFile(self.content | content, self.rates_path, path=self.path)
        copy.overrides = dict(self.overrides)
        return copy

    def on_gpus(self) -> SweepFile:
        """Returns a copy in which the cases that name no device run on GPUs."""
        return self.with_content({"defaults": {"device": "cuda"} | self.defaults})

    def rate_key(self, choice: dict) -> str | None:
        """Returns a choice's key in the rates file, such as "algorithm=d2 skew=iid", or None if it states lr."""
        if "tune" not in self.content or "lr" in choice or "lr" in self.overrides:
            return None
        names = set(choice) - set(LAUNCH)
        if "seed" in self.tune:  # all seeds share the learning rate of the tuning seed
            names.discard("seed")
        return " ".join(f"{name}={choice[name]}" for name in sorted(names))

    def rate_keys(self) -> dict[str, dict]:
        """Returns {key in the rates file: a choice with that key}, in the order of the cases."""
        choices = {self.rate_key(choice): choice for choice in self.choices}
        return {key: choice for key, choice in choices.items() if key is not None}

    def recorded_rates(self) -> list[rates_file.Rate]:
        """Returns all learning rates of the sweep, whatever case they were tuned for."""
        return rates_file.read(self.rates_path)

    def tuned(self) -> dict[str, float]:
        """Returns {key: learning rate} for those that were tuned for the current cases."""
        choices = self.rate_keys()
        own = [rate for rate in self.recorded_rates() if rate.key in choices]
        return {rate.key: rate.value for rate in own if not self._changes(rate, choices[rate.key])}

    def why_untuned(self, key: str) -> str:
        """Explains why a key of untuned() has no learning rate, by its differences from the closest tuned case."""
        choice = self.rate_keys()[key]
        changes = [self._changes(rate, choice) for rate in reversed(self.recorded_rates()) if rate.key == key]
        if not changes:
            return f"no learning rate has been chosen for {key}"
        fewest = min(changes, key=len)
        return f"the learning rate of {key} was not tuned for this case ({', '.join(fewest)})"

    def save_rate(self, key: str, value: float, comment: str = "", sources: Iterable[user_sources.Source] = ()) -> None:
        """Adds the learning rate of one of rate_keys() to the rates file, with its current case."""
        assert self.rates_path, "a sweep that is tuned has a rates file"
        choice = self.rate_keys()[key]
        self.current_tasks.pop(key, None)  # the trials have built it since
        in_key = self._options_in_key(choice)
        case = {name: text for name, text in self._tuned_case(choice).items() if in_key.get(name) != text}
        defaults = self.current_defaults.get(key, {})
        rate = rates_file.Rate(key, value, case, self._trials(choice), defaults, sorted(sources))
        rates_file.append(self.rates_path, rate, comment)

    def for_trials(self) -> SweepFile:
        """Returns a copy for the trials of a search. They keep the seed of [tune], whichever seed is to be run."""
        copy = self.with_overrides([])
        if "seed" in self.tune:
            copy.overrides.pop("seed", None)
        return copy

    def needs_holdout(self, choice: dict) -> bool:
        """Returns whether the trials of a choice would be scored on the test set, though nobody has asked for that."""
        options = self.defaults | choice | self.overrides
        if "holdout" in self.tune | self.overrides or not same_value(str(options.get("holdout", 0)), "0"):
            return False
        trial = options | self.tune | self.overrides
        names = {str(trial.get(name)).lower().partition(":")[0] for name in ("dataset", "model")}
        return "quadratics" not in names  # they have no test set

    def untuned(self) -> dict[str, dict]:
        """Returns those of rate_keys() that have no learning rate for their current case."""
        tuned = self.tuned()
        return {key: choice for key, choice in self.rate_keys().items() if key not in tuned}

    def stated_cases(self) -> list[dict]:
        """Returns the options that the file states for each case, with the learning rates tuned so far."""
        return [self.defaults | choice | self.overrides for choice in self.tuned_choices()]

    def tuned_choices(self) -> Iterable[dict]:
        """Yields the choices, with the learning rates tuned so far."""
        tuned = self.tuned()
        for choice in self.choices:
            key = self.rate_key(choice)
            if key in tuned:
                yield choice | {"lr": tuned[key]}
            else:
                yield choice

    def _options_in_key(self, choice: dict) -> dict[str, str]:
        return {name: str(choice[name]) for name in self._tuned_case(choice) if name in choice}

    def _tuned_case(self, choice: dict) -> dict[str, str]:
        options = self.defaults | choice | self.overrides
        ignored = KEEP_THE_RATE | {"lr"}
        if "seed" in self.tune:
            ignored.add("seed")
        if "task" in options:  # DATA_CHECKSUM covers only the suite's datasets
            ignored.remove("data")
        data = str(options.get("data", ""))
        return {name: rates_file.option_text(value, data) for name, value in options.items() if name not in ignored}

    def _trials(self, choice: dict) -> dict[str, str]:
        options = {name: value for name, value in self.tune.items() if name not in KEEP_THE_RATE}
        options |= {name: value for name, value in self.overrides.items() if name in options and name != "seed"}
        if self.needs_holdout(choice):
            options["holdout"] = DEFAULT_HOLDOUT
        options["lr"] = " ".join(f"{rate:g}" for rate in self.rates)
        return {name: rates_file.option_text(value) for name, value in options.items()}

    def _changes(self, rate: rates_file.Rate, choice: dict) -> list[str]:
        """Returns a phrase for each difference between a choice and the case that a learning rate was tuned for."""
        inherited = {"holdout": self._tuned_case(choice).get("holdout", "0")}
        trial_changes = rates_file.differences(inherited | rate.trials, inherited | self._trials(choice))
        phrases = {name: f"in the trials {phrase}" for name, phrase in trial_changes.items()}
        if trial_changes.get("holdout") == f"holdout was 0 and is {DEFAULT_HOLDOUT}":
            phrases["holdout"] = "it was chosen on the test set, which needs holdout = 0 in [tune]"
        phrases |= self._option_changes(rate, choice)
        current = self.current_defaults.get(rate.key, {})
        if current and not rate.defaults:
            phrases["defaults"] = "the rates file does not name the driver's defaults"
        if current and rate.defaults.get(DATA_CHECKSUM) != current.get(DATA_CHECKSUM):
            phrases.setdefault("dataset", "the dataset's files have changed")
        changes = [phrase for name, phrase in phrases.items() if name not in self.borrowed]
        if changes or not rate.sources:
            return changes
        folders = user_sources.search_folders(self.defaults | choice | self.tune | self.overrides)
        sources = [source for source in rate.sources if source.role not in self.borrowed]
        edited = user_sources.changed(sources, folders)
        tasks = {source.checksum for source in sources if source.name == user_sources.TASK}
        if tasks and rate.key in self.current_tasks and self.current_tasks[rate.key] not in tasks:
            edited.append(user_sources.TASK)
        return [f"{name} has changed" for name in edited]

    def _option_changes(self, rate: rates_file.Rate, choice: dict) -> dict[str, str]:
        """Returns {option or parameter: a phrase} for those with another value, whether it is stated or a default."""
        stated_then, stated = self._options_in_key(choice) | rate.case, self._tuned_case(choice)
        if not rate.defaults:
            return rates_file.differences(stated_then, stated)
        # An option that the entry does not name is newer than the entry, and had the table's value.
        then = self.table_values | rate.defaults | stated_then
        defaults = self.current_defaults.get(rate.key, {})
        config = self.current_configs.get(rate.key, {})
        phrases: dict[str, str] = {}
        for name in stated_then | stated | defaults:
            now = (defaults | stated if name in stated_then else defaults | stated | config).get(name)
            is_known = name in then or name in ("task", "data")  # these have no value in the table
            if not is_known or name == DATA_CHECKSUM or same_value(then.get(name), now):
                continue
            if name.endswith(":checksum"):
                option = name.partition(":")[0]
                phrases.setdefault(option, f"the sources of the {option} have changed")
            else:
                whose = "" if name in stated_then | stated else "the driver's default of "
                phrases[name] = f"{whose}{name} was {then.get(name, 'not set')} and is {now or 'not set'}"
        return phrases

    def _check_tune(self) -> None:
        rates = self.rates
        are_positive = isinstance(rates, list) and all(isinstance(rate, (int, float)) and rate > 0 for rate in rates)
        if not are_positive or len(rates) < 2 or rates != sorted(set(rates)):
            raise Error(
                f"{self.path} [tune]: 'lr' must be a grid of two or more increasing learning rates, not {rates}"
            )
        require_at_most(MAX_CASES, len(rates), "learning rates", f"{self.path} [tune]")
        if "seed" not in self.tune:
            return
        seeds = [(self.defaults | choice).get("seed") for choice in self.choices]
        if None in seeds or self.tune["seed"] in seeds:
            raise Error(
                f"{self.path} [tune]: the cases must state their seeds, "
                f"and none may be the tuning seed {self.tune['seed']}"
            )


def load(path: Path | str, overrides: Iterable[str] = ()) -> SweepFile:
    """Reads a sweep file, which may be one of the suite's. Its rates file is NAME.rates.toml. Raises Error."""
    found = paths.find(path)
    return SweepFile(read_toml(found), found.with_suffix(".rates.toml"), overrides, path)


def _parse_override(text: str) -> tuple[str, str]:
    text = os.fsencode(text).decode(errors="surrogateescape")  # the same bytes in every locale
    reject_control_characters(text, "--set")
    name, equals, value = text.partition("=")
    if not equals:
        raise Error(f"--set needs OPTION=VALUE, not '{text}'")
    return name.lower(), value


def _check_structure(content: dict, path: Path | str) -> None:
    if "paper" in content:
        raise Error(f"{path} is a published table; use `skewbench paper run` or `show` with {Path(path).stem}")
    for key, value in content.items():
        if key not in KEYS:
            raise unknown(f"key in {path}", key, KEYS)
        if KEYS[key] is list and not (isinstance(value, list) and all(isinstance(item, dict) for item in value)):
            raise Error(f"{path}: '{key}' must be tables, [[{key}]]")
        if not isinstance(value, KEYS[key]) or isinstance(value, bool):
            raise Error(f"{path}: '{key}' has the wrong type")
        if key in ("ranks", "timeout") and not content[key] > 0:
            raise Error(f"{path}: '{key}' must be positive, not {value}")
    require_at_most(MAX_RANKS, content.get("ranks", 1), "ranks", path)
    for key in ("name", "grid"):
        if not content.get(key):
            raise Error(f"{path} needs '{key}'")
    if not FOLDER_NAME.fullmatch(content["name"]):
        raise Error(f"{path}: the name '{content['name']}' is not a valid folder name")
    for number, keys in enumerate(content.get("finding", []), 1):
        findings.check_keys(keys, f"{path} [[finding]] number {number}")
    for name, setting in content.get("mpi", {}).items():
        holds_strings = isinstance(setting, dict) and all(isinstance(value, str) for value in setting.values())
        if not holds_strings or not FOLDER_NAME.fullmatch(name):
            raise Error(
                f"{path} [mpi]: '{name}' must be a table of strings, [mpi.{name}], "
                "with a name of letters, digits and _.-"
            )
        for variable in setting:
            if not re.fullmatch(r"[A-Za-z_][\w.-]*", variable):  # `env` would take it for an option
                raise Error(f"{path} [mpi.{name}]: '{variable}' is not the name of an environment variable")
    for skew, percent in content.get("target", {}).items():
        if not isinstance(percent, (int, float)) or not 0 < percent <= 100:
            raise Error(f"{path} [target]: '{skew}' must be an accuracy in %, not {percent}")
