"""Reads and writes NAME.rates.toml: the tuned learning rates, each with the case that it was tuned for."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import re
from pathlib import Path
from typing import NamedTuple

from skewbench import Error, atomic_file, file_checksum, paths, user_sources
from skewbench.option_values import same_value
from skewbench.toml_file import read_toml

MAX_BYTES = 100_000_000  # tuning only appends to the file
HEADER = """# Chosen by `skewbench sweep tune`. Each comment lists the learning rates that were tried.
# Each is valid for the options in its key, with the `case`, the `trials` and the driver's `defaults` above it.
"""
FILE_IN_OPTION = re.compile(r"(?:spanning_tree:)?file:(.+)|(.+\.csv)$|(.+?\.py)(?=:|$)")


class Rate(NamedTuple):
    """A tuned learning rate, and the configuration that it was tuned for."""

    key: str
    value: float
    case: dict[str, str]  # the options that the key does not state
    trials: dict[str, str]  # the [tune] table
    defaults: dict[str, str]  # the driver's values of the options and parameters that the case does not state
    sources: list[user_sources.Source]  # the user's modules and task, as the trials found them


def read(path: Path | None) -> list[Rate]:
    """Returns the learning rates in a file, which need not exist. Raises Error."""
    if not path or not path.exists():
        return []
    content = read_toml(path, MAX_BYTES)
    rates = []
    try:
        for section in content.get("tuned", []):
            sources = user_sources.parse(" ".join(section.get("sources", [])))
            case = {name: str(value) for name, value in section["case"].items()}
            trials = {name: str(value) for name, value in section["trials"].items()}
            defaults = dict(word.partition("=")[::2] for word in section.get("defaults", "").split())
            rates += [Rate(key, value, case, trials, defaults, sources) for key, value in section["rates"].items()]
    except (AttributeError, KeyError, TypeError):
        raise Error(f"{path}: each [[tuned]] needs the tables 'case', 'trials' and 'rates'") from None
    return rates


def append(path: Path, rate: Rate, comment: str) -> None:
    """Appends a learning rate, to the last section of the file if that has the same configuration."""
    heading = _heading(rate)
    line = f"{_quoted(rate.key)} = "
    with open(path, "a+", encoding="utf-8", errors="replace") as file:
        with contextlib.suppress(OSError):  # some shared file systems have no locks
            fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        text = file.read()
        added = "" if text else HEADER
        if text and not text.endswith("\n"):
            added += "\n"
        last_section = text.rpartition("[[tuned]]\n")[2]
        if not last_section.startswith(heading) or f"\n{line}" in last_section:
            added += f"\n[[tuned]]\n{heading}"
        atomic_file.append_text(path, f"{added}{line}{rate.value:g}  # {comment}\n")


def option_text(value: object, data: str = "") -> str:
    """Returns an option's value as text. A file in it becomes NAME@CHECKSUM, so that only its content counts.

    Like the driver, it looks for the file in the folder `data` first.
    """
    text = str(value)
    found = FILE_IN_OPTION.match(text)
    if not found:
        return text
    file = found[1] or found[2] or found[3]
    in_data = os.path.join(data, file)
    checksum = file_checksum.checksum(in_data if data and os.path.isfile(in_data) else str(paths.find(file)))
    before = found[0].removesuffix(file)
    return f"{before}{os.path.basename(file)}@{checksum}{text[found.end() :]}"


def differences(old: dict[str, str], new: dict[str, str]) -> dict[str, str]:
    """Returns {option: a phrase with both values} for the options that differ."""
    return {
        name: f"{name} was {old.get(name, 'not set')} and is {new.get(name, 'not set')}"
        for name in old | new
        if not same_value(old.get(name), new.get(name))
    }


def _heading(rate: Rate) -> str:
    lines = [f"case.{name} = {_quoted(value)}" for name, value in rate.case.items()] or ["case = {}"]
    lines += [f"trials.{name} = {_quoted(value)}" for name, value in rate.trials.items()]
    if rate.defaults:
        lines.append("defaults = " + _quoted(" ".join(f"{name}={value}" for name, value in rate.defaults.items())))
    if rate.sources:
        lines += ["sources = [", *(f"  {_quoted(source.word())}," for source in rate.sources), "]"]
    return "\n".join([*lines, "[tuned.rates]\n"])


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)
