"""Builds a sweep from the arguments of skewbench.train."""

from __future__ import annotations

import itertools
import math
import os
import re
from collections.abc import Iterable, Sized
from dataclasses import dataclass
from pathlib import Path

from skewbench import Error, toml_file
from skewbench.limits import MAX_CASES, require_at_most
from skewbench.sweep import expansion, sweep_file
from skewbench.sweep.case import Case

FUNCTIONS = ("task", "algorithm")  # the options that may be objects of this interpreter
# These are off unless they are given.
SWITCHES = ("as_published", "eval_own", "preflight", "trajectory", "save_model", "comm_trace", "trace")


@dataclass
class Request(Case):
    """A case of skewbench.train."""

    requested_ranks: int | None = None  # unlike `ranks` in a [[grid]], not part of its name


def expand(options: dict, cases: Iterable[dict] | None, scratch: Path) -> list[Request]:
    """Returns the distinct cases of a grid, in its order. Functions are pickled below `scratch`.

    Raises:
        Error: if the driver rejects any combination.
    """
    tables = _tables(options, cases)
    count = sum(math.prod(map(_count, table.values())) for table in tables)
    require_at_most(MAX_CASES, count, "cases", "skewbench.train")
    grids = [{name: _values(name, value) for name, value in table.items()} for table in tables]
    combinations = toml_file.combinations(grids, "skewbench.train")
    files: dict[tuple[str, int], str] = {}
    choices = [_driver_options(combination, scratch, files) for combination in combinations]
    file = sweep_file.SweepFile({"name": "skewbench.train", "grid": [{}]})
    try:
        resolved = expansion.cases_of(file, choices)
    except Error as error:
        advice = "; cases=[dict(...), ...] pairs values instead of crossing them" if len(choices) > len(grids) else ""
        raise Error(shorten(str(error).removeprefix("train: "), scratch) + advice) from None

    distinct: dict[str, Request] = {}
    for request in map(_request, resolved, combinations):
        first = distinct.setdefault(request.name, request)
        if _unnamed_settings(first) != _unnamed_settings(request):
            raise Error(
                f"two different combinations have the same case string {request.name}; "
                "train them in two calls with different out="
            )
    requests = list(distinct.values())
    expansion.name_cases(requests)
    return requests


def _request(case: Case, combination: dict) -> Request:
    request = Request(**vars(case))
    request.working_folder = Path.cwd()
    request.config.update(re.findall(r"([^,=]+)=?([^,]*)", str(case.options.get("variant", ""))))
    ranks, workers = combination.get("ranks"), int(case.config["workers"])
    if ranks is not None:
        if not str(ranks).isdecimal() or not 1 <= int(ranks) <= workers:
            raise Error(f"ranks= must be from 1 to {workers} for {workers} workers, not {ranks}")
        request.requested_ranks = int(ranks)
    return request


def shorten(text: str, scratch: Path) -> str:
    """Excludes the folders of pickled functions."""
    return re.sub(rf"({re.escape(str(Path.cwd()))}/)?{re.escape(str(scratch))}/\w+/", "", text)


def _unnamed_settings(request: Request) -> tuple:
    """Returns the settings that the case string does not cover."""
    options = {name: value for name, value in request.options.items() if name not in (*request.config, "task")}
    return request.search_folders, request.requested_ranks, options


def _tables(options: dict, cases: Iterable[dict] | None) -> list[dict]:
    if cases is None:
        return [options]
    tables = list(itertools.islice(cases, MAX_CASES + 1))
    if len(tables) > MAX_CASES:
        raise Error(f"cases= has more than the limit of {MAX_CASES:,} cases")
    if not tables or not all(isinstance(table, dict) for table in tables):
        raise Error("cases= must be a list of dicts, such as [dict(algorithm='relaysgd', topology='chain')]")
    if any("out" in table for table in tables):
        raise Error("out= holds for all cases, so call train once for each folder")
    return [options | {name.replace("-", "_"): value for name, value in table.items()} for table in tables]


def _count(value: object) -> int:
    """Returns the length of _values(), at least 1, without listing them."""
    if isinstance(value, range):  # len() overflows
        return max(1, -((value.start - value.stop) // value.step))
    is_sequence = isinstance(value, (list, tuple)) or getattr(value, "ndim", 0) > 0
    return max(1, len(value)) if is_sequence and isinstance(value, Sized) else 1


def _values(name: str, value: object) -> list:
    if hasattr(value, "tolist"):  # of NumPy, pandas or PyTorch
        value = value.tolist()
    values = list(value) if isinstance(value, (list, tuple, range)) else [value]
    if not values:
        raise Error(f"{name}= is an empty list, so there is no case to train")
    return values


def _is_object(value: object) -> bool:
    return value is not None and not isinstance(value, (str, os.PathLike))


def _driver_options(combination: dict, scratch: Path, files: dict[tuple[str, int], str]) -> dict:
    """Returns options for the driver. `files` remembers what is pickled already."""
    options = {}
    for name, value in combination.items():
        if name in FUNCTIONS and _is_object(value):
            from skewbench.pytorch import pickled_task  # imports PyTorch

            if (name, id(value)) not in files:
                files[name, id(value)] = pickled_task.write(value, scratch, name)
            value = files[name, id(value)]
        if value is False and name not in SWITCHES:
            raise Error(f"{name}= needs a value, not False; None leaves it at its default")
        if value is not None and value is not False and name != "ranks":
            options[name.replace("_", "-")] = value if value is True else str(value)
    return options
