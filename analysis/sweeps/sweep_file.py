"""Reads and validates a sweep file and expands it into cases, which `train --show-configs` names. jobs/sweeps.md has the format."""

import collections
import concurrent.futures
import difflib
import functools
import itertools
import os
import re
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from skewbench import Error
from skewbench.analysis.papers import published
from skewbench.analysis.sweeps import file_names
from skewbench.analysis.sweeps.toml_file import read_toml
from skewbench.paths import WORK

TOP = {
    "name": str,
    "reason": str,
    "ranks": int,
    "timeout": (int, float),
    "defaults": dict,
    "grid": list,
    "tune": dict,
    "target": dict,
    "mpi": dict,
    "source": str,
    "finding": list,
    "table": str,
    "brief": str,
    "next": str,
    "like": str,
}

LAUNCH = ("ranks", "nodes", "mpi")  # keys of a [[grid]] that are not driver options
from skewbench.paths import ROOT

# Options that the runner sets itself, or that keep the driver from training.
RESERVED = {"out", "case", "list", "show-case", "show-config", "show-configs", "help"}


def relative(text):
    """Makes the paths in a text relative to WORK, so that they are short and the same on every machine."""
    return str(text).replace(f"{WORK}/", "")


def variant(config):
    """Returns the launch settings of a run, such as "ranks=4,mpi=tcp", or an empty string."""
    return ",".join(f"{name}={config[name]}" for name in LAUNCH if name in config)


def full_name(case_string, config):
    """Returns a run's unique name within its sweep."""
    return f"{case_string} {variant(config)}".rstrip()


def stated_skew(config):
    """Returns a case's skew as a sweep file states it: split:NAME in place of the split file of the case's own seed."""
    return re.sub(rf"^file:(.+)-seed{config.get('seed')}\.h5@\w+$", r"split:\1", config["skew"])


def split_file(options, build):
    """Returns the driver's --skew for options with `skew = "split:NAME"`, and writes the file if it is missing."""
    from skewbench.partitions.tools import published_splits  # other sweeps need neither NumPy nor h5py

    name = options["skew"].removeprefix("split:")
    if not {"dataset", "seed", "workers"} <= set(options):
        raise Error(f"the skew split:{name} needs a sweep file that states 'dataset', 'seed' and 'workers'")
    try:
        dataset, workers, seed = options["dataset"], int(options["workers"]), int(options["seed"])
        path = WORK / f"results/splits/{dataset}/n{workers}/{name}-seed{seed}.h5"
        if not path.exists():
            labels = published_splits.read_labels(dataset, options.get("data"), build)
            published_splits.write(path, name, dataset, labels, workers, seed)
    except (ValueError, OSError) as error:
        raise Error(f"split:{name} cannot be made: {error}") from None
    return f"file:{path}"


@dataclass
class Case:
    text: str  # the case string
    options: dict  # driver options as written in the sweep file
    config: dict = field(default_factory=dict)  # every option as text, as in a result file, plus any LAUNCH keys
    build_hash: str = ""  # hash of the sources that affect this case
    label: str = ""  # the parts of the name that differ within the sweep
    build: Path = ROOT / "build"  # the build folder of its driver
    environment: dict = field(default_factory=dict)  # variables that its MPI setting gives every rank
    launcher: str = ""  # the launcher that its MPI setting requires under Slurm
    stem: str = ""  # file name without suffix; case_state.Folder.find() replaces it with that of existing files
    shares_digits: bool = (
        False  # another case of the sweep has the same digits by chance, so only the whole stem identifies it
    )

    def __post_init__(self):
        self.stem = self.stem or file_names.stem(self.name, self.config)

    @property
    def on_device(self):
        return self.config.get("device") == "cuda"

    @property
    def ranks(self):
        """The rank count, or None if the sweep does not set it. The same goes for `nodes`."""
        return int(self.config["ranks"]) if "ranks" in self.config else None

    @property
    def nodes(self):
        return int(self.config["nodes"]) if "nodes" in self.config else None

    @functools.cached_property
    def name(self):
        return full_name(self.text, self.config)

    @property
    def train(self):
        return self.build / "bin/train"

    def program(self, folder):
        """Returns the command line of a rank. It sets variables with `env`, because launchers differ in which ones they forward."""
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        options = arguments({**self.options, "variant": variant(self.config) or False})
        options = [
            os.fsdecode(word.encode(errors="surrogateescape")) for word in options
        ]  # the same bytes in every locale
        return [
            *(["env", *variables] if variables else []),
            relative(self.train),
            *options,
            "--out",
            relative(folder / f"{self.stem}.h5"),
        ]


@dataclass
class Sweep:
    name: str
    ranks: int = None
    timeout: float = None
    cases: list = field(default_factory=list)
    merged: int = 0  # number of duplicate combinations
    brief: bool = False  # whether the runner leaves the table to the report


def arguments(options):
    """{"lr": 0.1, "trajectory": True} -> ["--lr", "0.1", "--trajectory"]"""
    line = []
    for name, value in options.items():
        if value is True:
            line.append(f"--{name}")
        elif value is not False:
            line += [f"--{name}", str(value)]
    return line


def _query(train, *line, stdin=""):
    try:
        done = subprocess.run(
            [str(train), *line],
            input=stdin,
            capture_output=True,
            encoding="utf-8",
            errors="surrogateescape",
            timeout=60,
        )
    except OSError as error:
        raise Error(f"{train} cannot be started ({error.strerror}); run make build") from None
    except subprocess.TimeoutExpired:
        raise Error(f"{train} {' '.join(line)} did not answer within 60 s") from None
    if done.returncode:
        errors = done.stderr.strip().splitlines() or [f"exit code {done.returncode}"]
        raise Error(next((text for text in errors if text.startswith("train: ")), errors[-1]))
    return done.stdout


def option_names(train):
    """Returns the option names in `train --list`, whose lines are "kind<TAB>name<TAB>sentence"."""
    lines = [line.split("\t") for line in _query(train, "--list").splitlines()]
    names = {line[1] for line in lines if len(line) == 3 and line[0] == "option"}
    if not names:
        raise Error(f"{train} --list names no options")
    return names


def show_configs(train, lines):
    """Returns (case string, build hash, {option: text}) or a Error for each command line. One process handles up to 2,500."""
    if len(lines) > 2500:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            parts = pool.map(lambda start: show_configs(train, lines[start : start + 2500]), range(0, len(lines), 2500))
            return [answer for part in parts for answer in part]
    stdin = "".join("\t".join(word.translate({9: 32, 10: 32}) for word in line) + "\n" for line in lines)
    answers = [
        dict(text.split("\t", 1) for text in answer.splitlines())
        for answer in _query(train, "--show-configs", stdin=stdin).split("\n\n")[:-1]
    ]
    if len(answers) != len(lines):
        raise Error(f"{train} --show-configs gave {len(answers)} answers for {len(lines)} cases")
    return [
        Error(f"train: {config['error']}") if "error" in config else (config.pop("case"), config.pop("build"), config)
        for config in answers
    ]


def unknown(what, name, known):
    near = difflib.get_close_matches(name, known, n=1, cutoff=0)
    return Error(
        f"unknown {what} '{name}'; did you mean '{near[0] if near else ''}'? Known: {', '.join(sorted(known))}"
    )


def _check_options(table, where, known, lists):
    for name, value in table.items():
        if name in RESERVED:
            raise Error(f"{where}: '{name}' cannot be set in a sweep file")
        if name not in known:
            raise unknown(f"option in {where}", name, known)
        values = value if isinstance(value, list) and lists else [value]
        if not values or not all(isinstance(item, (str, int, float, bool)) for item in values):
            raise Error(
                f"{where}: '{name}' must be a string, a number, true or false"
                + (", or a list of them" if lists else "")
            )


def load(path):
    """Reads a sweep file and validates its structure, but not the driver options."""
    table = published.read_sweep(path)
    for name, value in table.items():
        if name not in TOP:
            raise unknown(f"key in {path}", name, list(TOP))
        if name == "grid" and not (isinstance(value, list) and all(isinstance(grid, dict) for grid in value)):
            raise Error(f"{path}: 'grid' must be tables, [[grid]]")
        if not isinstance(value, TOP[name]) or isinstance(value, bool):
            raise Error(f"{path}: '{name}' has the wrong type")
    if "table" in table and "grid" not in table:
        table["defaults"], table["grid"] = published.as_sweep(
            table["table"], table.get("defaults", {}), "tune" in table
        )
    for name in ("name", "reason", "grid"):
        if not table.get(name):
            raise Error(f"{path} needs '{name}'")
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]*", table["name"]):
        raise Error(f"{path}: the name '{table['name']}' is not a valid folder name")
    for name in ("ranks", "timeout"):
        if name in table and table[name] <= 0:
            raise Error(f"{path}: '{name}' must be positive, not {table[name]}")
    for name, setting in table.get("mpi", {}).items():
        is_table = isinstance(setting, dict) and all(isinstance(value, str) for value in setting.values())
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]*", name) or not is_table:
            raise Error(
                f"{path} [mpi]: '{name}' must be a table of strings, [mpi.{name}], with a name of letters, digits and _.-"
            )
    for skew, percent in table.get("target", {}).items():
        if not isinstance(percent, (int, float)) or not 0 < percent <= 100:
            raise Error(f"{path} [target]: '{skew}' must be an accuracy in %, not {percent}")
    return table


def combinations(grid):
    """Returns every combination of the lists in one [[grid]], each as a table of options."""
    axes = [value if isinstance(value, list) else [value] for value in grid.values()]
    return [dict(zip(grid, values)) for values in itertools.product(*axes)]


def owner_of(choice, tune):
    """Returns the key of a [[grid]] combination in the rates file."""
    return " ".join(
        f"{name}={choice[name]}"
        for name in sorted(choice)
        if name not in LAUNCH and (name != "seed" or "seed" not in tune)
    )


def stated_cases(path):
    """Returns the options that a sweep file states for each case, with the rates tuned so far. It needs no driver and no data."""
    table, rates = load(path), Path(path).with_suffix(".rates.toml")
    tuned = (
        {owner: {"lr": rate} for owner, rate in read_toml(rates).items()} if "tune" in table and rates.exists() else {}
    )
    return [
        {**table.get("defaults", {}), **choice, **tuned.get(owner_of(choice, table.get("tune", {})), {})}
        for grid in table["grid"]
        for choice in combinations(grid)
    ]


def _label(cases):
    """Labels each case with the parts of its name that not all cases share. A single case gets its whole name."""
    parts = [re.split("[/ ,]", case.name) for case in cases]
    shared = set.intersection(*map(set, parts)) if parts else set()
    for case, own in zip(cases, parts):
        case.label = "/".join(part for part in own if part not in shared) or case.name


def _name_files(cases):
    """Names the files of each case after the options in which the cases differ."""
    varied = {option for case in cases for option, _ in case.config.items() ^ cases[0].config.items()}
    counts = collections.Counter(file_names.digits(case.name) for case in cases)
    for case in cases:
        case.stem = file_names.stem(case.name, case.config, varied)
        case.shares_digits = counts[file_names.digits(case.name)] > 1


class SweepFile:
    """A sweep file validated against the driver's options. Raises Error. `overrides` is a list of "OPTION=VALUE".

    `choices` holds the [[grid]] values of each case, which override the defaults.
    """

    def __init__(self, path, train, overrides=()):
        self.path, self.train, self.table = path, train, load(path)
        known = option_names(train)
        self.overrides = dict(os.fsencode(text).decode(errors="surrogateescape").split("=", 1) for text in overrides)
        _check_options(self.overrides, "--set", known, lists=False)
        self.defaults = self.table.get("defaults", {})
        _check_options(self.defaults, f"{path} [defaults]", known | set(LAUNCH), lists=False)
        self.tune = dict(self.table.get("tune", {}))
        self.rates = self.tune.pop("lr", [])
        _check_options(self.tune, f"{path} [tune]", known, lists=False)
        self.choices = []
        for number, grid in enumerate(self.table["grid"], 1):
            _check_options(grid, f"{path} [[grid]] number {number}", known | set(LAUNCH), lists=True)
            self.choices += combinations(grid)
        if "tune" in self.table:
            self._check_tune()

    def _check_tune(self):
        numbers = (
            [rate for rate in self.rates if isinstance(rate, (int, float)) and rate > 0]
            if isinstance(self.rates, list)
            else []
        )
        if len(numbers) < 2 or numbers != sorted(set(self.rates)):
            raise Error(f"{self.path} [tune]: 'lr' must be a grid of two or more increasing rates, not {self.rates}")
        reported = {{**self.defaults, **choice}.get("seed") for choice in self.choices}
        if "seed" in self.tune and reported & {None, self.tune["seed"]}:
            raise Error(
                f"{self.path} [tune]: the cases must state their seeds, and none may be the tuning seed {self.tune['seed']}"
            )

    @property
    def tuned_path(self):
        return Path(self.path).with_suffix(".rates.toml")

    def tuned(self):
        """Returns {key: learning rate} from the rates file that jobs/run/tune.py writes."""
        return read_toml(self.tuned_path) if self.tuned_path.exists() else {}

    def owner(self, choice):
        """Returns a case's key in the rates file, or None if its learning rate is fixed. The key lists the [[grid]] values except for
        LAUNCH, and except for the seed if tuning has its own."""
        if "tune" not in self.table or "lr" in choice or "lr" in self.overrides:
            return None
        return owner_of(choice, self.tune)

    def owners(self):
        """Returns {key: a choice with that key}, in the order of the cases."""
        return {owner: choice for choice in self.choices if (owner := self.owner(choice)) is not None}

    def untuned(self):
        """Returns {key: choice} for the rates that have not been tuned yet."""
        tuned = self.tuned()
        return {owner: choice for owner, choice in self.owners().items() if owner not in tuned}

    def cases(self, choices):
        """Returns a Case for each choice. A choice is a sequence of option tables, in which later ones override earlier ones."""
        merged = [
            {key: value for table in (self.defaults, *tables, self.overrides) for key, value in table.items()}
            for tables in choices
        ]
        launches = [{name: options.pop(name) for name in LAUNCH if name in options} for options in merged]
        found, home = [], ROOT / Path(self.train).parent.parent
        for options in merged:
            if str(options.get("skew")).startswith("split:"):
                options["skew"] = split_file(options, home)
            if (
                str(options.get("task")).startswith("bench/python/examples/") and Path.cwd() != ROOT
            ):  # as for an installed suite
                options["task"] = f"{ROOT}/{options['task']}"
        for options, stated, answer in zip(
            merged, launches, show_configs(self.train, [arguments(options) for options in merged])
        ):
            if isinstance(answer, Error):
                raise Error(f"{answer} (in {' '.join(arguments(options))})")
            text, build_hash, config = answer
            if "task" in config:  # with the digits, the driver rejects a file that is edited while its case waits
                name = "task" if options.get("task") else "model"
                options[name] = os.path.join(os.path.dirname(re.split(r"\.py[@:]", options[name])[0]), config["task"])
            self._check_launch(stated, int(config["workers"]))
            setting = dict(self.table.get("mpi", {}).get(stated.get("mpi"), {}))
            build, launcher = WORK / setting.pop("build") if "build" in setting else home, setting.pop("launcher", "")
            found.append(
                Case(
                    text,
                    options,
                    config | {name: str(value) for name, value in stated.items()},
                    build_hash,
                    "",
                    build,
                    setting,
                    launcher,
                )
            )
        return found

    def _check_launch(self, stated, workers):
        for name, most in (("ranks", workers), ("nodes", stated.get("ranks", workers))):
            if type(stated.get(name, 1)) is not int or not 1 <= stated.get(name, 1) <= most:
                raise Error(f"{self.path}: '{name}' must be from 1 to {most} for {workers} workers, not {stated[name]}")
        if "mpi" in stated and stated["mpi"] not in self.table.get("mpi", {}):
            raise unknown(f"[mpi.NAME] table in {self.path}:", stated["mpi"], self.table.get("mpi", {}))


def read(path, train, overrides=(), guess=False):
    """Returns the Sweep in a file, with its tuned learning rates. With `guess`, untuned cases take the first rate of the grid."""
    file = SweepFile(path, train, overrides)
    tuned = file.tuned()
    if not guess and (missing := file.untuned()):
        if "table" in file.table and any(
            "lr" in choice for choice in file.choices
        ):  # cases at published rates need no tuning
            file.choices = [choice for choice in file.choices if file.owner(choice) not in missing]
        else:
            raise Error(
                f"{path}: no learning rate has been chosen for {next(iter(missing))}; run make tune SWEEP={path}"
            )
    rates = [
        {} if owner is None else {"lr": tuned.get(owner, file.rates[0])} for owner in map(file.owner, file.choices)
    ]
    sweep = Sweep(
        file.table["name"], file.table.get("ranks"), file.table.get("timeout"), brief=bool(file.table.get("brief"))
    )
    cases = file.cases(zip(file.choices, rates))
    first = {}
    for case in cases:
        first.setdefault(case.name, case)
    sweep.cases = list(first.values())
    sweep.merged = len(cases) - len(sweep.cases)
    _label(sweep.cases)
    _name_files(sweep.cases)
    return sweep
