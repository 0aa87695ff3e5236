"""Expands a sweep file into cases, which the driver has checked and named."""

from __future__ import annotations

import collections
import contextlib
import os
import re
import shlex
import sys
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

from skewbench import Error, file_names, paths, user_sources
from skewbench.file_names import LAUNCH
from skewbench.launch.progress import say
from skewbench.names import unknown
from skewbench.option_values import KEEP_THE_RATE, as_texts
from skewbench.sweep import current_task, driver, inputs
from skewbench.sweep.case import Case
from skewbench.sweep.sweep_file import DATA_CHECKSUM, SweepFile

# Options that the runner sets itself, or that keep the driver from training.
RESERVED = {"out", "case", "list", "show-case", "show-config", "show-configs", "help"}


@dataclass
class Sweep:
    """The distinct cases of a sweep file, ready to run."""

    name: str
    ranks: int | None = None
    timeout: float | None = None  # seconds per case
    cases: list[Case] = field(default_factory=list)
    merged: int = 0  # combinations that repeat an earlier case
    brief: bool = False  # whether the runner leaves the table to the report


def cases_of(file: SweepFile, choices: Iterable[dict], skip_invalid: bool = False) -> list[Case]:
    """Returns a Case for each choice, which may be any table of options.

    Raises Error if one is invalid. With `skip_invalid`, it leaves that one out instead.
    """
    _check_option_names(file)
    on_error = contextlib.suppress(Error) if skip_invalid else contextlib.nullcontext()
    stated, option_tables = [], []
    for choice in choices:
        all_options = file.defaults | choice | file.overrides
        with on_error:
            option_tables.append(inputs.driver_options(all_options))
            stated.append(all_options)
    cases = []
    for all_options, options, resolved in zip(stated, option_tables, driver.resolve(option_tables)):
        with on_error:
            if isinstance(resolved, Error):
                raise Error(f"{resolved} (in {' '.join(driver.arguments(options))})")
            launch = {name: all_options[name] for name in LAUNCH if name in all_options}
            cases.append(replace(_case(file, options, launch, resolved), stated=as_texts(all_options)))
    return cases


def ask_defaults(file: SweepFile, choices: dict[str, dict]) -> None:
    """Stores in the file the driver's defaults for the cases {learning-rate key: choice}."""
    parameters = driver.parameter_defaults()
    file.table_values = driver.table_values()
    for key, case in zip(choices, cases_of(file, choices.values())):
        not_defaults = {*case.options, *KEEP_THE_RATE, "lr"}
        if "task" in case.options:  # its file becomes the model
            not_defaults.add("model")
        defaults = {name: value for name, value in case.config.items() if name not in not_defaults}
        for option in ("algorithm", "codec", "dataset"):
            chosen = case.config.get(option, "").partition(":")[0]
            stated = dict(re.findall(r"(\w+)=([^,]*)", str(case.options.get(option))))
            nested = (parameters[chosen] | stated).get("over", "")  # the algorithm that skewscout runs
            for owner in (chosen, nested):
                defaults |= {f"{owner}:{name}": text for name, text in parameters[owner].items() if name not in stated}
        dataset, _, checksum = case.config.get("dataset", "").rpartition("@")
        if dataset and not dataset.startswith("file:"):  # the stated options cover a file's checksum
            defaults[DATA_CHECKSUM] = checksum
        file.current_defaults[key] = defaults | case.checksums
        file.current_configs[key] = case.config


def check_defaults(file: SweepFile) -> None:
    """Makes the file discard the learning rates that were tuned with other defaults of the driver."""
    keys = {rate.key for rate in file.recorded_rates()}
    recorded = {key: choice for key, choice in file.rate_keys().items() if key in keys}
    if recorded:
        ask_defaults(file, recorded)


def check_tasks(file: SweepFile, build: bool = True) -> None:
    """Does check_defaults(), and runs the user's task() to discard the learning rates that were tuned with another.

    Without `build`, it says that it has not done the latter.
    """
    check_defaults(file)
    with_task = {rate.key for rate in file.recorded_rates() for one in rate.sources if one.path == user_sources.TASK}
    keys = with_task.intersection(file.tuned())
    if keys and not build:
        say("not checked, because it would run your code: whether the tuned tasks still are the same", sys.stderr)
        return
    choices = file.rate_keys()
    for key in keys:
        (trial,) = cases_of(file.for_trials(), [choices[key] | file.tune])
        file.current_tasks[key] = current_task.checksum(trial)


def untuned_error(file: SweepFile, key: str) -> Error:
    """Returns the error for a case whose learning rate `key` has not been tuned."""
    settings = "".join(f" --set {name}={shlex.quote(value)}" for name, value in file.overrides.items())
    why = file.why_untuned(key)
    keep = "state the former values in [defaults], or " if "the driver's default of" in why else ""
    return Error(f"{file.path}: {why}; {keep}run `skewbench sweep tune {file.path}{settings}`")


def expand(file: SweepFile, untuned: str = "error") -> Sweep:
    """Returns the distinct cases, with their tuned learning rates. It starts nothing that the file names.

    Args:
        untuned: what becomes of a case without a tuned learning rate. "error" raises Error, and "skip" omits it.
    """
    check_defaults(file)
    choices = []
    for choice in file.tuned_choices():
        key = file.rate_key(choice)
        if key is None:
            choices.append(choice)
        elif untuned == "error":
            raise untuned_error(file, key)
    distinct: dict[str, Case] = {}
    for case in cases_of(file, choices):
        first = distinct.setdefault(case.name, case)
        if first.search_folders != case.search_folders:
            raise Error(f"{file.path}: equal files in two folders give {case.text}, but may import others; rename one")
    cases = list(distinct.values())
    name_cases(cases)
    return Sweep(
        name=file.name,
        ranks=file.content.get("ranks"),
        timeout=file.content.get("timeout"),
        cases=cases,
        merged=len(choices) - len(cases),
        brief=bool(file.content.get("brief")),
    )


def untuned_choices(file: SweepFile) -> list[tuple[str, dict]]:
    """Returns the choices that lack a learning rate, each after its key. They have a placeholder for `lr`."""
    untuned = file.untuned()
    return [
        (key, choice | {"lr": file.rates[0]}) for choice in file.choices if (key := file.rate_key(choice)) in untuned
    ]


def unnamed_cases(file: SweepFile) -> list[Case]:
    """Returns a Case for each choice, without asking the driver. It has only the stated options, and no case string."""
    cases = []
    for choice in file.tuned_choices():
        options = file.defaults | choice | file.overrides
        if file.rate_key(choice):
            options["lr"] = "untuned"  # so that no run at the default learning rate stands in
        cases.append(Case("", options, as_texts(options), stated=as_texts(options)))
    return cases


def _case(file: SweepFile, options: dict, launch: dict, resolved: driver.Resolved) -> Case:
    _check_launch(file, launch, int(resolved.config["workers"]))
    for name in inputs.PYTHON_FILES:
        if ".py" in str(options.get(name)):
            # Given the file's hash, the driver rejects a file that is edited while its case waits.
            source = re.split(r"\.py[@:]", options[name])[0]
            options[name] = os.path.join(os.path.dirname(source), resolved.config[name])
    config = resolved.config | as_texts(launch)
    case = Case(resolved.case, options, config, resolved.build_hash, resolved.checksums)
    if "mpi" in launch:
        case.environment = dict(file.content["mpi"][launch["mpi"]])
        case.launcher = case.environment.pop("launcher", "")
        case.names_build = "build" in case.environment
        case.build = paths.WORK / case.environment.pop("build", case.build)
    return case


def _check_launch(file: SweepFile, launch: dict, workers: int) -> None:
    for name, limit in (("ranks", workers), ("nodes", launch.get("ranks", workers))):
        count = launch.get(name, 1)
        if type(count) is not int or not 1 <= count <= limit:
            raise Error(f"{file.path}: '{name}' must be from 1 to {limit} for {workers} workers, not {count}")
    settings = file.content.get("mpi", {})
    name = launch.get("mpi", "")
    if not isinstance(name, str):
        raise Error(f"{file.path}: 'mpi' must be the name of an [mpi.NAME] table, in quotes, not {name}")
    if "mpi" in launch and name not in settings:
        raise unknown(f"[mpi.NAME] table in {file.path}:", name, settings)


def _check_option_names(file: SweepFile) -> None:
    known = driver.option_names()
    _check_options(file.overrides, "--set", known)
    _check_options(file.tune, f"{file.path} [tune]", known)
    _check_options(dict.fromkeys(map(str, file.borrowed), True), f"{file.path} [tune] borrow", known)
    _check_options(file.defaults, f"{file.path} [defaults]", known | set(LAUNCH))
    for number, grid in enumerate(file.grids, 1):
        _check_options(grid, f"{file.path} [[grid]] number {number}", known | set(LAUNCH), allow_lists=True)


def _check_options(options: dict, where: str, known: set[str], allow_lists: bool = False) -> None:
    for name, value in options.items():
        if name in RESERVED:
            raise Error(f"{where}: '{name}' cannot be set in a sweep file")
        if name not in known:
            raise unknown(f"option in {where}", name, known)
        values = value if allow_lists and isinstance(value, list) else [value]
        if not values or not all(isinstance(item, (str, int, float)) for item in values):
            ending = ", or a list of them" if allow_lists else "; lists belong in [[grid]]"
            raise Error(f"{where}: '{name}' must be a string, a number, true or false{ending}")


def name_cases(cases: Sequence[Case]) -> None:
    """Gives each of a sweep's distinct cases a label and a file name."""
    _label(cases)
    _name_files(cases)


def _label(cases: Sequence[Case]) -> None:
    """Labels each case with the parts of its name that not all cases share. A single case gets its whole name.

    Options such as lr=0.1 are left out if the other parts distinguish all cases.
    """
    parts = [re.split("[/ ,]", case.name) for case in cases]
    counts = collections.Counter(part for own in parts for part in set(own))
    varied = [tuple(part for part in own if counts[part] < len(cases)) for own in parts]
    short = [tuple(part for part in own if not re.match(r"[\w-]+=", part)) for own in varied]
    if all(short) and len(set(short)) == len(cases):
        varied = short
    for case, own in zip(cases, varied):
        case.label = "/".join(own) or case.name


def _name_files(cases: Sequence[Case]) -> None:
    """Names the files of each case after the options in which the cases differ."""
    varied: set[str] = set()
    for case in cases:
        varied.update(name for name, _ in case.config.items() ^ cases[0].config.items())
    counts = collections.Counter(case.id for case in cases)
    for case in cases:
        case.stem = file_names.stem(case.name, case.config, varied)
        case.shares_id = counts[case.id] > 1
