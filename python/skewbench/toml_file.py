"""Reads the suite's TOML files: sweeps, published tables, clusters and GPUs."""

from __future__ import annotations

import itertools
import math
import re
import sys
from collections.abc import Iterable
from pathlib import Path

from skewbench import Error
from skewbench.limits import MAX_CASES, MAX_NESTING, MAX_TOML_BYTES, require_at_most

if sys.version_info >= (3, 11):
    import tomllib
else:
    import tomli as tomllib

CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
PROSE = ("reason", "brief", "source", "statement")  # keys whose text may have several lines, which are joined
# The parser's time and memory grow with the square of the parts of a dotted key.
LONG_DOTTED_KEY = re.compile(r"""(?:\.[ \t]*(?:[\w-]+|"(?:[^"\\\n]|\\.)*"|'[^'\n]*')[ \t]*)""" + f"{{{MAX_NESTING}}}")


def read_toml(path: Path | str, max_bytes: int = MAX_TOML_BYTES) -> dict:
    """Returns the contents of a TOML file. Raises Error if it is unreadable, invalid or beyond a limit."""
    try:
        with open(path, "rb") as file:
            data = file.read(max_bytes + 1)
        if len(data) > max_bytes:
            raise Error(f"{path} is larger than the limit of {max_bytes / 1e6:g} MB")
        text = data.decode("utf-8-sig")
        if LONG_DOTTED_KEY.search(text):
            raise RecursionError
        content = tomllib.loads(text)
        _check_values(content)
    except OSError as error:
        raise Error(f"{path} cannot be read: {error.strerror}") from None
    except RecursionError:
        raise Error(f"{path} nests lists or tables deeper than the limit of {MAX_NESTING} levels") from None
    except ValueError as error:  # not UTF-8, or not TOML
        raise Error(f"{path} is not valid TOML: {error}") from None
    _join_lines_of_prose(content)
    reject_control_characters(content, path)
    return content


def _check_values(container: dict | list, depth: int = 0) -> None:
    """Raises RecursionError if it is nested too deeply, and ValueError for an integer that TOML does not allow."""
    if depth > MAX_NESTING:
        raise RecursionError
    for value in container.values() if isinstance(container, dict) else container:
        if isinstance(value, (dict, list)):
            _check_values(value, depth + 1)
        elif isinstance(value, int) and value.bit_length() > 64:
            raise ValueError("an integer has more than 64 bits")


def _join_lines_of_prose(table: dict) -> None:
    for key, value in table.items():
        if key.lower() in PROSE and isinstance(value, str):
            table[key] = " ".join(value.split())
        for item in as_list(value):
            if isinstance(item, dict):
                _join_lines_of_prose(item)


def reject_control_characters(value: object, where: Path | str) -> None:
    """Raises Error if any key or string within `value` has one. In a job script, a newline would start a command."""
    if isinstance(value, dict):
        value = list(value.items())
    if isinstance(value, (list, tuple)):
        for item in value:
            reject_control_characters(item, where)
    elif isinstance(value, str) and CONTROL_CHARACTER.search(value):
        raise Error(f"{where}: {value!r} contains a control character, such as a newline or tab")


def with_lower_keys(table: dict) -> dict:
    """Returns a table whose keys are in lower case, as all known keys are. Raises Error if two become equal."""
    lowered = {}
    for key, value in table.items():
        if key.lower() in lowered:
            raise Error(f"the key '{key.lower()}' is given twice, in different letter case")
        lowered[key.lower()] = value
    return lowered


def as_list(value: object) -> list:
    """Returns a value of a TOML file that may be one item or a list, as a list."""
    return value if isinstance(value, list) else [value]


def count_combinations(grid: dict) -> int:
    return math.prod(len(as_list(value)) for value in grid.values())


def combinations(grids: Iterable[dict], where: object) -> list[dict]:
    """Returns every combination of the lists in each [[grid]], as tables of options. Raises Error if too many."""
    grids = list(grids)
    require_at_most(MAX_CASES, sum(map(count_combinations, grids)), "cases", where)
    return [dict(zip(grid, values)) for grid in grids for values in itertools.product(*map(as_list, grid.values()))]
