"""Turns the arguments of skewbench.train into cases, which the driver has checked and named."""

from __future__ import annotations

import itertools
import os
import re
import sys
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from skewbench import Error, paths, user_sources
from skewbench.cases import driver
from skewbench.cases.case import Case
from skewbench.sweeps.sweep_file import EXAMPLES

FUNCTIONS = ("task", "algorithm")  # the options that may be objects of this interpreter
# These are off unless they are given.
SWITCHES = ("as_published", "eval_own", "preflight", "trajectory", "save_model", "comm_trace", "timetable", "trace")


@dataclass
class Request(Case):
    """A case of skewbench.train. Its paths start at the current folder, and its options may include `ranks`."""

    pickled: tuple[str, ...] = ()  # those of FUNCTIONS that were objects

    @property
    def search_folders(self) -> dict[str, list[str]]:
        folders = user_sources.search_folders(self.options)
        folders |= {role: user_sources.interpreter_folders() for role in self.pickled}
        libraries = [folder for folder in sys.path if not user_sources.is_users(folder)]  # whatever SKEWBENCH_PYTHON is
        return {role: own + libraries for role, own in folders.items()}


def expand(options: dict, cases: Iterable[dict] | None, scratch: Path) -> list[Request]:
    """Returns the distinct cases of a grid, in its order. Functions are pickled below `scratch`.

    Raises:
        Error: if the driver rejects any combination.
    """
    combinations = [one for table in _tables(options, cases) for one in _combinations(table)]
    files: dict[tuple[str, int], str] = {}
    tables = [_as_text(combination, scratch, files) for combination in combinations]
    answers = driver.resolve([{name: table[name] for name in table if name != "ranks"} for table in tables])
    labels = [shorten(label, scratch) for label in _labels(tables)]
    accepted = _require_accepted(answers, labels)

    distinct: dict[str, Request] = {}
    for combination, table, answer, label in zip(combinations, tables, accepted, labels):
        pickled = tuple(role for role in FUNCTIONS if _is_object(combination.get(role)))
        variant = dict(part.partition("=")[::2] for part in str(table.get("variant", "")).split(","))
        request = Request(answer.case, table, answer.config | variant, answer.build_hash, label, pickled=pickled)
        first = distinct.setdefault(request.name, request)
        if _outside_the_case(first) != _outside_the_case(request):
            raise Error(
                f"{first.label} and {label} have the same case string; train them in two calls with different out="
            )
    return list(distinct.values())


def shorten(text: str, scratch: Path) -> str:
    """Leaves out the folders of pickled functions."""
    return re.sub(rf"{re.escape(str(scratch))}/\w+/", "", text)


def _outside_the_case(request: Request) -> tuple:
    named = {*request.config, "task"}
    return request.search_folders, {name: value for name, value in request.options.items() if name not in named}


def _tables(options: dict, cases: Iterable[dict] | None) -> list[dict]:
    if cases is None:
        return [options]
    tables = list(cases)
    if not tables or not all(isinstance(table, dict) for table in tables):
        raise Error("cases= must be a list of dicts, such as [dict(algorithm='relaysgd', topology='chain')]")
    if any("out" in table for table in tables):
        raise Error("out= holds for all cases, so call train once for each folder")
    return [options | {name.replace("-", "_"): value for name, value in table.items()} for table in tables]


def _combinations(options: dict) -> list[dict]:
    axes = []
    for name, value in options.items():
        if hasattr(value, "tolist"):  # of NumPy, pandas or PyTorch
            value = value.tolist()
        values = list(value) if isinstance(value, (list, tuple, range)) else [value]
        if not values:
            raise Error(f"{name}= is an empty list, so there is no case to train")
        axes.append(values)
    return [dict(zip(options, values)) for values in itertools.product(*axes)]


def _is_object(value: object) -> bool:
    return value is not None and not isinstance(value, (str, os.PathLike))


def _as_text(combination: dict, scratch: Path, files: dict[tuple[str, int], str]) -> dict:
    """Returns options for the driver. `files` remembers what is pickled already."""
    options = {}
    for name, value in combination.items():
        if name in FUNCTIONS and _is_object(value):
            from skewbench.pytorch import pickled_task  # imports PyTorch

            if (name, id(value)) not in files:
                files[name, id(value)] = pickled_task.write(value, Path(tempfile.mkdtemp(dir=scratch)), name)
            value = files[name, id(value)]
        elif name in FUNCTIONS and str(value).startswith(EXAMPLES):
            file, colon, arguments = str(value).partition(":")
            value = f"{paths.find(file)}{colon}{arguments}"
        if value is False and name not in SWITCHES:
            raise Error(f"{name}= needs a value, not False; None leaves it at its default")
        if value is not None and value is not False:
            options[name.replace("_", "-")] = value
    return options


def _labels(tables: list[dict]) -> list[str]:
    """Names each table by the options that vary."""
    names = dict.fromkeys(name for table in tables for name in table)
    varied = [name for name in names if len({str(table.get(name)) for table in tables}) > 1]
    return [" ".join(f"{name}={table[name]}" for name in varied if name in table) for table in tables]


def _require_accepted(answers: list[driver.Resolved | Error], labels: list[str]) -> list[driver.Resolved]:
    rejected = [(label, answer) for label, answer in zip(labels, answers) if isinstance(answer, Error)]
    if not rejected:
        return [answer for answer in answers if isinstance(answer, driver.Resolved)]
    label, error = rejected[0]
    reason = str(error).removeprefix("train: ")
    if len(rejected) == len(answers):
        raise Error(reason)
    raise Error(
        f"nothing was trained, because {len(rejected)} of {len(answers)} combinations are rejected, first {label} "
        f"({reason}); cases=[dict(...), ...] pairs values instead of crossing them"
    )
