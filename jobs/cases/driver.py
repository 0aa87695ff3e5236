"""Asks the driver for its options and for the names of cases, and reads its log. Only the driver knows the defaults."""

from __future__ import annotations

import collections
import re
import subprocess
from dataclasses import dataclass

from skewbench import Error, paths

TIMEOUT = 300  # seconds
# Lines of the log (bench/train/results/progress.cc). The driver prints a row after it has written it to the result.
EVALUATION_ROW = re.compile(r"\d+%( +\S+){5} +\S+ \w?B +((?P<hours>\d+):)?(?P<minutes>\d+):(?P<seconds>\d+)")
# A row, or the step that a long silence has reached.
PROGRESS_LINE = re.compile(r" *(?P<percent>\d+)% +(\d|\(step (?P<step>\d+) of (?P<steps>\d+))")


@dataclass
class Resolved:
    """What the driver makes of some options."""

    case: str  # the case string
    build_hash: str  # of the sources that affect this case
    config: dict[str, str]  # every option as text, as in a result file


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


def option_names() -> set[str]:
    """Returns the driver's options, without their dashes. Raises Error if it is not built."""
    entries = [line.split("\t") for line in _ask("--list").splitlines()]
    return {entry[1] for entry in entries if entry[0] == "option"}


def parameter_defaults() -> dict[str, dict[str, str]]:
    """Returns {algorithm, codec or dataset: {parameter: default}}, such as {"gaia": {"threshold": "0.2"}}."""
    defaults: dict[str, dict[str, str]] = collections.defaultdict(dict)
    for line in _ask("--list").splitlines():
        kind, name, text = line.split("\t")[:3]
        owner, _, parameter = name.partition(":")
        if kind == "parameter":
            defaults[owner][parameter] = text.rpartition("(default: ")[2].partition(", in ")[0]
        elif kind == "dataset":
            defaults[owner].update(re.findall(r"; (\w+)=(\S+) in ", text))
    return defaults


def resolve(option_tables: list[dict]) -> list[Resolved | Error]:
    """Returns the case that each table of options describes, or the Error with which the driver rejects it."""
    request = ""
    for options in option_tables:
        words = [word.replace("\t", " ").replace("\n", " ") for word in arguments(options)]
        request += "\t".join(words) + "\n"
    answers = _ask("--show-configs", request).split("\n\n")[:-1]
    if len(answers) != len(option_tables):
        raise Error(f"train --show-configs gave {len(answers)} answers for {len(option_tables)} cases")
    return [_parse(answer) for answer in answers]


def unwrapped(log: str) -> str:
    """Joins the lines that the driver has broken to stay within 80 columns."""
    return log.replace("\\\n", "").replace("\n    ", " ")


def fraction_done(progress: re.Match[str]) -> float:
    """Returns how far a match of PROGRESS_LINE says the run is, from 0 to 1. A row rounds down to whole percent."""
    if progress["step"]:
        return int(progress["step"]) / int(progress["steps"])
    return int(progress["percent"]) / 100


def seconds_so_far(row: re.Match[str]) -> int:
    """Returns the time in a match of EVALUATION_ROW. It includes the time before a restart."""
    return 3600 * int(row["hours"] or 0) + 60 * int(row["minutes"]) + int(row["seconds"])


def failure_reason(lines: list[str]) -> str:
    """Picks the reason for a failure from a program's output: the driver's first message, else the last text."""
    for line in lines:
        if line.startswith("train: "):
            return line
    for line in reversed(lines):
        if any(character.isalnum() for character in line):
            return line
    return ""


def with_sweep_options(message: str) -> str:
    """Rewrites the driver's advice for a sweep or a race, which take the driver's options through --set."""
    message = message.replace("--if-changed ", "--set if-changed=")
    return re.sub(r"\b(with|as) --data\b", r"\1 --set data=FOLDER", message)


def _parse(answer: str) -> Resolved | Error:
    config = dict(line.split("\t", 1) for line in answer.splitlines())
    if "error" in config:
        return Error(f"train: {config['error']}")
    return Resolved(config.pop("case"), config.pop("build"), config)


def _ask(flag: str, request: str = "") -> str:
    train = paths.program("train")
    try:
        done = subprocess.run(
            [train, flag],
            input=request,
            capture_output=True,
            encoding="utf-8",
            errors="surrogateescape",
            timeout=None if "file:" in request else TIMEOUT,  # the first checksum of a large file may take hours
        )
    except OSError as error:
        raise Error(f"{train} cannot be started: {error.strerror}") from None
    except subprocess.TimeoutExpired:
        raise Error(f"{train} {flag} did not answer within {TIMEOUT} s") from None
    if done.returncode:
        raise Error(failure_reason(done.stderr.splitlines()) or f"{train} ended with exit code {done.returncode}")
    return done.stdout
