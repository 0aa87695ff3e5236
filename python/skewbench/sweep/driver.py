"""Asks the driver for its options and for the names of cases, and reads its log. Only the driver knows the defaults."""

from __future__ import annotations

import collections
import re
import signal
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass

from skewbench import Error, paths

TIMEOUT = 300  # seconds
# Lines of the log (bench/train/io/progress.cc). The driver prints a row after it has written it to the result.
EVALUATION_ROW = re.compile(r"\d+%( +\S+){5} +\S+ \w?B +((?P<hours>\d+):)?(?P<minutes>\d+):(?P<seconds>\d+)")
# A row, or the step that a long silence has reached. NAME.running.txt has neither that step nor the total.
PROGRESS_LINE = re.compile(r" *(?P<percent>\d+)% +(\d|\(step (?P<step>\d+) of (?P<steps>\d+))")
KEPT_LINES = 10_000  # the end of a run's output, in which the cause of a failure is searched
# Output of a rank after another one has ended: its position (comm/exchange/watchdog.cc), or a failed MPI call.
_SECONDARY_ERROR = re.compile(
    r"train: (a )?rank [^:]*: (waits |worker \d+ (waits|may wait) |is computing|MPI_.* failed at )(?!.*: timed out$)"
)
# How Open MPI, MPICH and srun report a killed rank.
_KILLED_RANK = (
    re.compile(r"noticed that process rank (?P<rank>\d+) .* node (?P<host>\S+) exited on signal \d+ \((?P<how>.*?)\)"),
    re.compile(r"TERMINATED WITH THE EXIT STRING: (?P<how>.*) \(signal \d+\)"),
    re.compile(r"srun: error: (?P<host>\S+): tasks? (?P<rank>[\d,-]+): (?!Exited|Terminated)(?P<how>.*)"),
)
_LOST_HOST = re.compile(r"lost communication with a remote daemon|srun: error: Node failure")
_NO_CONNECTION = re.compile(r"received unexpected process identifier|connect\(\) to \S+ failed|failed to TCP connect")
_START_TIMEOUT = re.compile(r"train: (a )?rank [^:,]*: waits in (?P<call>MPI_(Init|Comm)\w*).*: timed out$")
_CHOOSE_INTERFACE = (
    "Between hosts, MPI may be using an unreachable network interface, such as docker0. "
    "Choose one, as in OMPI_MCA_btl_tcp_if_include=eth0"
)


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


def option_names() -> set[str]:
    """Returns the driver's options, without their dashes. Raises Error if it is not built."""
    entries = [line.split("\t") for line in _query("--list").splitlines()]
    return {entry[1] for entry in entries if entry[0] == "option"}


def table_values() -> dict[str, str]:
    """Returns {option: its value in the option table}, which is what a case string means by omitting it."""
    return dict(re.findall(r"^option\t(\S+)\t.* \(default: (\S+)\)$", _query("--list"), re.MULTILINE))


def parameter_defaults() -> dict[str, dict[str, str]]:
    """Returns {algorithm, codec or dataset: {parameter: default}}, such as {"gaia": {"threshold": "0.2"}}."""
    defaults: dict[str, dict[str, str]] = collections.defaultdict(dict)
    for line in _query("--list").splitlines():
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
    answers = _query("--show-configs", request).split("\n\n")[:-1]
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


def failure_reason(lines: Iterable[str], exit_code: int | None = None) -> str:
    """Says why a run left no result: the first cause in its output, or else its exit code and last message."""
    messages = _messages(lines)
    cause = first_cause(messages)
    if cause:
        return cause
    if exit_code == 0:
        return "exit code 0, but no result file"
    positions = [message for message in messages if message.startswith("train: ")]
    parts = positions[:1] or messages[-1:]
    if exit_code is not None:
        parts.insert(0, _exit_text(exit_code))
    return ": ".join(parts)


def first_cause(lines: Iterable[str]) -> str:
    """Returns the first error of the driver or the launcher that does not merely follow from another, or ""."""
    messages = _messages(lines)
    for message in messages:
        timeout = _START_TIMEOUT.match(message)
        if timeout:
            return f"start-up timed out in {timeout['call']}. {_CHOOSE_INTERFACE}"
        if _LOST_HOST.search(message) or (message.startswith("train: ") and not _SECONDARY_ERROR.match(message)):
            return message
        for pattern in _KILLED_RANK:
            killed = pattern.search(message)
            if killed:
                return _killed_text(**killed.groupdict())
    if any(map(_NO_CONNECTION.search, messages)):  # last, because a killed rank refuses connections too
        return f"the ranks cannot connect. {_CHOOSE_INTERFACE}"
    return ""


def _messages(lines: Iterable[str]) -> list[str]:
    """Returns the lines with text, except progress. Each of Open MPI's boxes becomes one line."""
    rule = "-" * 74
    text = "\n".join(line.rstrip() for line in lines)
    text = re.sub(rf"^{rule}\n(.*?)\n{rule}$", _box_summary, text, flags=re.MULTILINE | re.DOTALL)
    return [line for line in text.splitlines() if re.search(r"\w", line) and not PROGRESS_LINE.match(line)]


def _box_summary(box: re.Match[str]) -> str:
    """Returns the first two paragraphs, or "" if the box only says that a rank has failed."""
    if re.search("^train: ", box[1], re.MULTILINE):  # the output of a rank has come in between
        return box[1]
    summary = " ".join(" ".join(box[1].split("\n\n")[:2]).split())
    return "" if re.search(r"non-zero (exit code|status)", summary) else summary


def _killed_text(how: str, rank: str = "", host: str = "") -> str:
    who = f"rank {rank} on {host}" if rank else "a rank"
    if how == "Killed":
        return f"{who} was killed by SIGKILL, possibly for lack of memory"
    return f"{who} was killed: {how}"


def _exit_text(code: int) -> str:
    for number in signal.Signals:
        if code in (-number, 128 + number):  # as Python and the shell report it
            return f"killed by {number.name}"
    return f"exit code {code}"


def with_sweep_options(message: str) -> str:
    """Rewrites the driver's advice for a sweep or the leaderboard, which take the driver's options through --set."""
    message = message.replace("--if-changed ", "--set if-changed=")
    return re.sub(r"\b(with|as) --data\b", r"\1 --set data=FOLDER", message)


def _parse(answer: str) -> Resolved | Error:
    config = dict(line.split("\t", 1) for line in answer.splitlines())
    if "error" in config:
        return Error(f"train: {config['error']}")
    checksums = {name: config.pop(name) for name in list(config) if name.endswith(":checksum")}
    return Resolved(config.pop("case"), config.pop("build"), config, checksums)


def _query(flag: str, request: str = "") -> str:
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
