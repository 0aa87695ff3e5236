"""A sweep file (TOML): what it may hold, and the cases that it spans.

    name   = "first"                 # results go to results/runs/first
    reason = "what the sweep is to show"
    ranks   = 2                      # where no [[grid]] says it; default: the cores, at most the workers
    timeout = 600                    # seconds a case may take; default: none
    brief = "a caption"              # print only a line for each case, and in `make report` one table below this text
    next  = "make claims"            # a command that `make report` suggests at its end
    [defaults]                       # options of the driver for every case
    epochs = 3
    [[grid]]                         # a list is an axis: all combinations
    algorithm = "d_psgd"
    skew = ["iid", "split:dpa-0.1"]  # split:NAME is a file of partitions/published_splits.py for each seed, made in results/splits
    ranks = [1, 2, 4]                # with `nodes` and `mpi` what a case is started with: no part of its string, since the bits are the
    mpi = ["shared", "tcp"]          # same, but results are named and grouped by what is stated here
    [mpi.tcp]                        # of each name the environment variables that every rank gets
    OMPI_MCA_btl = "self,tcp"
    [mpi.mpich]                      # another library has its own
    build = "build-mpich"            # build folder, from `make build MPICXX=mpicxx.mpich BUILD=build-mpich`, and for `make slurm` its own
    launcher = "mpirun.mpich"        # launcher, instead of the cluster file's
    [tune]                           # each case takes its learning rate from FILE.rates.toml, which `make tune` fills: the best
    lr = [0.05, 0.1, 0.2]            # of this grid, which goes on at both ends, in runs with
    holdout = 10000                  # these options above the others
    seed = 100
    [target]                         # accuracy in % to which bytes and seconds are counted, by skew; 80 where nothing is said
    "label:100" = 60
    source = "a paper"               # of a file in jobs/claims, with a [[finding]] for each sentence to be judged (analysis/claims.py)
    table = "relaysum-table2"        # instead of [[grid]]: the cases that fill a published table, as analysis/tables says; [defaults] are
                                     # above what it says. With [tune] each cell that has a published rate may have one of its own, too

Options are those of `train --list`, by their names without dashes; `train --show-configs` names the cases. The runner and
the analysis read sweep files here.
"""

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

from analysis import file_names, published
from analysis.toml_file import SweepError, read_toml

TOP = {"name": str, "reason": str, "ranks": int, "timeout": (int, float), "defaults": dict, "grid": list, "tune": dict, "target": dict,
       "mpi": dict, "source": str, "finding": list, "table": str, "brief": str, "next": str}

LAUNCH = ("ranks", "nodes", "mpi")  # what a [[grid]] may state besides options of the driver
ROOT = Path(__file__).resolve().parent.parent
# Cases run in this folder, and results go below it: the clone, or the current folder for an installed suite.
WORK = ROOT if (ROOT / "Makefile").exists() else Path.cwd()

# Options that the runner sets itself, or that do something else than train.
RESERVED = {"out", "case", "list", "show-case", "show-config", "show-configs", "help"}


def relative(text):
    """A path, or a text with paths, below WORK as seen from there, where the cases run: short, and the same everywhere."""
    return str(text).replace(f"{WORK}/", "")


def variant(config):
    """What tells a run from others of its case: "ranks=4,mpi=tcp", or nothing."""
    return ",".join(f"{name}={config[name]}" for name in LAUNCH if name in config)


def full_name(case_string, config):
    """Of a run: no other run of a sweep has it."""
    return f"{case_string} {variant(config)}".rstrip()


def stated_skew(config):
    """Returns a case's skew as a sweep file states it: split:NAME in place of the split file of the case's own seed."""
    return re.sub(rf"^file:(.+)-seed{config.get('seed')}\.h5@\w+$", r"split:\1", config["skew"])


def _split_file(options, build):
    """Returns the driver's --skew for options with `skew = "split:NAME"`, and writes the file if it is missing."""
    from partitions import published_splits  # other sweeps need neither NumPy nor h5py

    name, dataset = options["skew"].removeprefix("split:"), published_splits.DATASET
    if options.get("dataset") != dataset or not {"seed", "workers"} <= set(options):
        raise SweepError(f"the skew split:{name} needs a sweep file that states 'seed', 'workers' and the dataset {dataset}")
    try:
        workers, seed = int(options["workers"]), int(options["seed"])
        path = WORK / f"results/splits/n{workers}/{name}-seed{seed}.h5"
        if not path.exists():
            published_splits.write(path, name, published_splits.read_labels(options.get("data"), build), workers, seed)
    except (ValueError, OSError) as error:
        raise SweepError(f"split:{name} cannot be made: {error}") from None
    return f"file:{path}"


@dataclass
class Case:
    text: str  # the case string
    options: dict  # of the driver, as the sweep file states them
    config: dict = field(default_factory=dict)  # every option as text, as in a result file; what is stated of LAUNCH, too
    build_hash: str = ""  # of what the program is built from, as far as this case goes
    label: str = ""  # what tells it from the sweep's other cases
    build: Path = ROOT / "build"  # the folder of the program that runs it
    environment: dict = field(default_factory=dict)  # what its MPI setting adds, on every rank
    launcher: str = ""  # what its MPI setting wants in a job
    stem: str = ""  # the name of its files without a suffix; states.Folder.find() replaces it by that of existing files
    shares_digits: bool = False  # another case of the sweep has the same digits by chance, so only the whole stem identifies it

    def __post_init__(self):
        self.stem = self.stem or file_names.stem(self.name, self.config)

    @property
    def ranks(self):
        """None where the sweep does not say it; so are `nodes`."""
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
        """What each rank is started with, whoever launches it: its variables first, since launchers differ in which they take along."""
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        options = arguments({**self.options, "variant": variant(self.config) or False})
        options = [os.fsdecode(word.encode(errors="surrogateescape")) for word in options]  # the same bytes in every locale
        return [*(["env", *variables] if variables else []), relative(self.train), *options, "--out", relative(folder / f"{self.stem}.h5")]


@dataclass
class Sweep:
    name: str
    ranks: int = None
    timeout: float = None
    cases: list = field(default_factory=list)
    merged: int = 0  # combinations that named a case a second time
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


def _ask(train, *line, told=""):
    try:
        done = subprocess.run([str(train), *line], input=told, capture_output=True, encoding="utf-8", errors="surrogateescape", timeout=60)
    except OSError as error:
        raise SweepError(f"{train} cannot be started ({error.strerror}); make build") from None
    except subprocess.TimeoutExpired:
        raise SweepError(f"{train} {' '.join(line)} did not answer within 60 s") from None
    if done.returncode:
        said = done.stderr.strip().splitlines() or [f"exit code {done.returncode}"]
        raise SweepError(next((text for text in said if text.startswith("train: ")), said[-1]))
    return done.stdout


def option_names(train):
    """The names in `train --list`, whose lines are "kind<TAB>name<TAB>sentence"."""
    lines = [line.split("\t") for line in _ask(train, "--list").splitlines()]
    names = {line[1] for line in lines if len(line) == 3 and line[0] == "option"}
    if not names:
        raise SweepError(f"{train} --list names no options")
    return names


def show_configs(train, lines):
    """(case string, build, {option: text}) of each command line of the driver, or the SweepError with what is wrong with it: one process
    answers for up to 2,500."""
    if len(lines) > 2500:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            parts = pool.map(lambda start: show_configs(train, lines[start : start + 2500]), range(0, len(lines), 2500))
            return [answer for part in parts for answer in part]
    told = "".join("\t".join(word.translate({9: 32, 10: 32}) for word in line) + "\n" for line in lines)
    answers = [dict(text.split("\t", 1) for text in answer.splitlines())
               for answer in _ask(train, "--show-configs", told=told).split("\n\n")[:-1]]
    if len(answers) != len(lines):
        raise SweepError(f"{train} --show-configs has {len(answers)} answers for {len(lines)} cases")
    return [SweepError(f"train: {config['error']}") if "error" in config else (config.pop("case"), config.pop("build"), config)
            for config in answers]


def unknown(what, name, known):
    near = difflib.get_close_matches(name, known, n=1, cutoff=0)
    return SweepError(f"unknown {what} '{name}'; did you mean '{near[0] if near else ''}'? Known: {', '.join(sorted(known))}")


def _check_options(table, where, known, lists):
    for name, value in table.items():
        if name in RESERVED:
            raise SweepError(f"{where}: '{name}' cannot be set in a sweep file")
        if name not in known:
            raise unknown(f"option in {where}", name, known)
        values = value if isinstance(value, list) and lists else [value]
        if not values or not all(isinstance(item, (str, int, float, bool)) for item in values):
            raise SweepError(f"{where}: '{name}' must be a string, a number, true or false" + (", or a list of them" if lists else ""))


def load(path):
    """The checked tables of a sweep file; options are not looked at yet."""
    table = read_toml(path)
    for name, value in table.items():
        if name not in TOP:
            raise unknown(f"key in {path}", name, list(TOP))
        if name == "grid" and not (isinstance(value, list) and all(isinstance(grid, dict) for grid in value)):
            raise SweepError(f"{path}: 'grid' must be tables, [[grid]]")
        if not isinstance(value, TOP[name]) or isinstance(value, bool):
            raise SweepError(f"{path}: '{name}' has the wrong type")
    if "table" in table and "grid" not in table:
        table["defaults"], table["grid"] = published.as_sweep(table["table"], table.get("defaults", {}), "tune" in table)
    for name in ("name", "reason", "grid"):
        if not table.get(name):
            raise SweepError(f"{path} needs '{name}'")
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]*", table["name"]):
        raise SweepError(f"{path}: the name '{table['name']}' cannot be a folder's name")
    for name in ("ranks", "timeout"):
        if name in table and table[name] <= 0:
            raise SweepError(f"{path}: '{name}' must be positive, not {table[name]}")
    for name, setting in table.get("mpi", {}).items():
        is_table = isinstance(setting, dict) and all(isinstance(value, str) for value in setting.values())
        if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_.-]*", name) or not is_table:
            raise SweepError(f"{path} [mpi]: '{name}' must be a table of texts, [mpi.{name}], named by letters, digits and _.-")
    for skew, percent in table.get("target", {}).items():
        if not isinstance(percent, (int, float)) or not 0 < percent <= 100:
            raise SweepError(f"{path} [target]: '{skew}' must be an accuracy in %, not {percent}")
    return table


def combinations(grid):
    """Returns every combination of the lists in one [[grid]], each as a table of options."""
    axes = [value if isinstance(value, list) else [value] for value in grid.values()]
    return [dict(zip(grid, values)) for values in itertools.product(*axes)]


def _owner(choice, tune):
    return " ".join(f"{name}={choice[name]}" for name in sorted(choice) if name not in LAUNCH and (name != "seed" or "seed" not in tune))


def stated_cases(path):
    """Returns the options that a sweep file states for each case, with the rates tuned so far. It needs no driver and no data."""
    table, rates = load(path), Path(path).with_suffix(".rates.toml")
    tuned = {owner: {"lr": rate} for owner, rate in read_toml(rates).items()} if "tune" in table and rates.exists() else {}
    return [{**table.get("defaults", {}), **choice, **tuned.get(_owner(choice, table.get("tune", {})), {})}
            for grid in table["grid"] for choice in combinations(grid)]


def _label(cases):
    """Gives each case the parts of its name that not all cases share; the whole name to a single case."""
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
    """A checked sweep file beside the driver that knows its options. `overrides` are "OPTION=VALUE", put above the file.

    `choices`: what each case states in its [[grid]], above the defaults. Raises SweepError before anything runs.
    """

    def __init__(self, path, train, overrides=()):
        self.path, self.train, self.table = path, train, load(path)
        known = option_names(train)
        self.above = dict(os.fsencode(text).decode(errors="surrogateescape").split("=", 1) for text in overrides)
        _check_options(self.above, "--set", known, lists=False)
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
        numbers = [rate for rate in self.rates if isinstance(rate, (int, float)) and rate > 0] if isinstance(self.rates, list) else []
        if len(numbers) < 2 or numbers != sorted(set(self.rates)):
            raise SweepError(f"{self.path} [tune]: 'lr' must be a grid of two or more rising rates, not {self.rates}")
        reported = {{**self.defaults, **choice}.get("seed") for choice in self.choices}
        if "seed" in self.tune and reported & {None, self.tune["seed"]}:
            raise SweepError(f"{self.path} [tune]: seed {self.tune['seed']} must be another than those of the cases, which the file must "
                             "state")

    @property
    def tuned_path(self):
        return Path(self.path).with_suffix(".rates.toml")

    def tuned(self):
        """{what a rate belongs to: the rate} as jobs/tune.py has left it so far."""
        return read_toml(self.tuned_path) if self.tuned_path.exists() else {}

    def owner(self, choice):
        """What a tuned rate belongs to, None for a case with a rate of its own: all that the case states in its [[grid]], but for what it
        is started with, and for its seed, if rates are chosen with another one."""
        if "tune" not in self.table or "lr" in choice or "lr" in self.above:
            return None
        return _owner(choice, self.tune)

    def owners(self):
        """{what a tuned rate belongs to: a choice with it}, in the order of the cases."""
        return {owner: choice for choice in self.choices if (owner := self.owner(choice)) is not None}

    def untuned(self):
        """Those whose rate is still to be chosen."""
        tuned = self.tuned()
        return {owner: choice for owner, choice in self.owners().items() if owner not in tuned}

    def cases(self, choices):
        """The Case of each of them, a sequence of tables of options, later ones above earlier ones."""
        merged = [{name: value for table in (self.defaults, *tables, self.above) for name, value in table.items()} for tables in choices]
        launches = [{name: options.pop(name) for name in LAUNCH if name in options} for options in merged]
        found, home = [], ROOT / Path(self.train).parent.parent
        for options in merged:
            if str(options.get("skew")).startswith("split:"):
                options["skew"] = _split_file(options, home)
        for options, stated, answer in zip(merged, launches, show_configs(self.train, [arguments(options) for options in merged])):
            if isinstance(answer, SweepError):
                raise SweepError(f"{answer} (in {' '.join(arguments(options))})")
            text, build_hash, config = answer
            self._check_launch(stated, int(config["workers"]))
            setting = dict(self.table.get("mpi", {}).get(stated.get("mpi"), {}))
            build, launcher = WORK / setting.pop("build") if "build" in setting else home, setting.pop("launcher", "")
            found.append(Case(text, options, config | {name: str(value) for name, value in stated.items()}, build_hash, "", build, setting,
                              launcher))
        return found

    def _check_launch(self, stated, workers):
        for name, most in (("ranks", workers), ("nodes", stated.get("ranks", workers))):
            if type(stated.get(name, 1)) is not int or not 1 <= stated.get(name, 1) <= most:
                raise SweepError(f"{self.path}: '{name}' must be from 1 to {most} where there are {workers} workers, not {stated[name]}")
        if "mpi" in stated and stated["mpi"] not in self.table.get("mpi", {}):
            raise unknown(f"MPI setting in {self.path}, which needs a table [mpi.NAME] for each,", stated["mpi"], self.table.get("mpi", {}))


def read(path, train, overrides=(), guess=False):
    """The Sweep in a file, with the learning rates that were tuned for it; `guess`: the grid's first where none has been."""
    file = SweepFile(path, train, overrides)
    tuned = file.tuned()
    if not guess and (missing := file.untuned()):
        if "table" in file.table and any("lr" in choice for choice in file.choices):  # these runs are there, with or without tuned ones
            file.choices = [choice for choice in file.choices if file.owner(choice) not in missing]
        else:
            raise SweepError(f"{path}: no learning rate has been chosen for {next(iter(missing))}; make tune SWEEP={path}")
    rates = [{} if owner is None else {"lr": tuned.get(owner, file.rates[0])} for owner in map(file.owner, file.choices)]
    sweep = Sweep(file.table["name"], file.table.get("ranks"), file.table.get("timeout"), brief=bool(file.table.get("brief")))
    cases = file.cases(zip(file.choices, rates))
    first = {}
    for case in cases:
        first.setdefault(case.name, case)
    sweep.cases = list(first.values())
    sweep.merged = len(cases) - len(sweep.cases)
    _label(sweep.cases)
    _name_files(sweep.cases)
    return sweep
