"""Reads the suite's TOML files: sweeps, published tables, clusters and GPUs."""

from __future__ import annotations

import difflib
from collections.abc import Collection
from pathlib import Path

from skewbench import Error

try:
    import tomllib
except ImportError:  # before Python 3.11
    import tomli as tomllib


def read_toml(path: Path | str) -> dict:
    """Returns the contents of a TOML file. Raises Error if it is unreadable or invalid."""
    try:
        return tomllib.loads(Path(path).read_bytes().decode("utf-8-sig"))
    except OSError as error:
        raise Error(f"{path} cannot be read: {error.strerror}") from None
    except ValueError as error:  # not UTF-8, or not TOML
        raise Error(f"{path} is not valid TOML: {error}") from None


def unknown(what: str, name: str, known: Collection[str]) -> Error:
    """Returns the Error for a misspelt name, with the nearest known one."""
    nearest = "".join(difflib.get_close_matches(name, known, n=1, cutoff=0))
    return Error(f"unknown {what} '{name}'; did you mean '{nearest}'? Known: {', '.join(sorted(known))}")


def as_list(value: object) -> list:
    """Returns a value of a TOML file that may be one item or a list, as a list."""
    return value if isinstance(value, list) else [value]
