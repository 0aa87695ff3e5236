"""Reads the suite's TOML files: sweeps, published tables, clusters and GPUs."""

from __future__ import annotations

import itertools
import re
import sys
from pathlib import Path

from skewbench import Error

if sys.version_info >= (3, 11):
    import tomllib
else:
    import tomli as tomllib

CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
PROSE = ("reason", "brief", "source", "statement")  # keys whose text may have several lines, which are joined


def read_toml(path: Path | str) -> dict:
    """Returns the contents of a TOML file. Raises Error if it is unreadable or invalid."""
    try:
        content = tomllib.loads(Path(path).read_bytes().decode("utf-8-sig"))
    except OSError as error:
        raise Error(f"{path} cannot be read: {error.strerror}") from None
    except ValueError as error:  # not UTF-8, or not TOML
        raise Error(f"{path} is not valid TOML: {error}") from None
    _join_lines_of_prose(content)
    reject_control_characters(content, path)
    return content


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


def combinations(grid: dict) -> list[dict]:
    """Returns every combination of the lists in one [[grid]], each as a table of options."""
    axes = [as_list(value) for value in grid.values()]
    return [dict(zip(grid, values)) for values in itertools.product(*axes)]
