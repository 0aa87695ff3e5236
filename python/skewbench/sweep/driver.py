"""Asks the driver for its options and for the names of cases. Only the driver knows the defaults."""

from __future__ import annotations

import collections
import json
import subprocess
from dataclasses import dataclass
from typing import NamedTuple

from skewbench import Error, paths
from skewbench.launch import launch
from skewbench.sweep.driver_log import failure_reason

TIMEOUT = 300  # seconds


@dataclass
class Resolved:
    """A case as the driver has resolved it."""

    case: str  # the case string
    build_hash: str  # of the sources that affect this case
    config: dict[str, str]  # every option as text, as in a result file
    checksums: dict[str, str]  # of the C++ sources of an option's value, such as {"algorithm:checksum": ...}


def is_built() -> bool:
    return (paths.BUILD / "bin/train").exists()


def arguments(options: dict) -> list[str]:
    """{"lr": 0.1, "trajectory": True} -> ["--lr", "0.1", "--trajectory"]"""
    words = []
    for name, value in options.items():
        if value is True:
            words.append(f"--{name}")
        elif value is not False:
            words += [f"--{name}", str(value)]
    return words


class Listed(NamedTuple):
    """A line of `train --list --json`: an algorithm, a parameter, an option, and so on."""

    kind: str
    name: str  # OWNER:KEY for a parameter
    description: str
    owner: str = ""  # the name that a parameter, a paper or a method belongs to
    default: str = ""
    range: str = ""


def listed() -> list[Listed]:
    """Returns every name that the driver knows. Raises Error if it is not built."""
    return [Listed(**json.loads(line)) for line in _query("--list --json").splitlines()]


def option_names() -> set[str]:
    """Returns the driver's options, without their dashes. Raises Error if it is not built."""
    return {entry.name for entry in listed() if entry.kind == "option"}


def table_values() -> dict[str, str]:
    """Returns {option: its value in the option table}, which is what a case string means by omitting it."""
    return {entry.name: entry.default for entry in listed() if entry.kind == "option" and entry.default}


def parameter_defaults() -> dict[str, dict[str, str]]:
    """Returns {algorithm, codec or dataset: {parameter: default}}, such as {"gaia": {"threshold": "0.2"}}."""
    defaults: dict[str, dict[str, str]] = collections.defaultdict(dict)
    for entry in listed():
        if entry.kind == "parameter":
            defaults[entry.owner][entry.name.partition(":")[2]] = entry.default
    return defaults


def resolve(option_tables: list[dict]) -> list[Resolved | Error]:
    """Returns the case that each table of options describes, or the Error with which the driver rejects it."""
    if not option_tables:
        return []
    request = ""
    for options in option_tables:
        words = [word.replace("\t", " ").replace("\n", " ") for word in arguments(options)]
        request += "\t".join(words) + "\n"
    answers = _query("--show-configs", request).split("\n\n")[:-1]
    if len(answers) != len(option_tables):
        raise Error(f"train --show-configs gave {len(answers)} answers for {len(option_tables)} cases")
    return [_parse(answer) for answer in answers]


def _parse(answer: str) -> Resolved | Error:
    config = dict(line.split("\t", 1) for line in answer.splitlines())
    if "error" in config:
        return Error(f"train: {config['error']}")
    checksums = {name: config.pop(name) for name in list(config) if name.endswith(":checksum")}
    return Resolved(config.pop("case"), config.pop("build"), config, checksums)


def _query(flags: str, request: str = "") -> str:
    train = paths.program("train")
    try:
        done = subprocess.run(
            [train, *flags.split()],
            input=request,
            env=launch.query_environment(),
            capture_output=True,
            encoding="utf-8",
            errors="surrogateescape",
            timeout=None if "file:" in request else TIMEOUT,  # the first checksum of a large file may take hours
        )
    except OSError as error:
        raise Error(f"{train} cannot be started: {error.strerror}") from None
    except subprocess.TimeoutExpired:
        raise Error(f"{train} {flags} did not answer within {TIMEOUT} s") from None
    if done.returncode:
        raise Error(failure_reason(done.stderr.splitlines()) or f"{train} ended with exit code {done.returncode}")
    return done.stdout
