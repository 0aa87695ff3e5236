"""Reads the log of a run: how far it is, and why it has failed."""

from __future__ import annotations

import json
import re
import signal
from collections.abc import Iterable
from typing import NamedTuple

_RECORD = " # progress "  # with --json, bench/train/io/progress.cc ends a line with this and a JSON object
_PERCENTAGE = re.compile(r" *\d+% +[\d(]")  # a line of progress for people, which explains no failure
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


class Progress(NamedTuple):
    """How far a run is. The driver reports it when training begins, at each evaluation, and during a long silence."""

    step: int
    steps: int
    first_step: int  # that of the checkpoint from which it has resumed
    evaluated_at: float | None = None  # seconds, with those before a restart; the result has this evaluation's row

    @property
    def fraction_done(self) -> float:
        return self.step / self.steps


def split_progress(line: str) -> tuple[str, Progress | None]:
    """Returns the part of a line that is meant for people, and its record of progress if it has one."""
    text, found, record = line.rpartition(_RECORD)
    try:
        return (text, Progress(**json.loads(record))) if found else (line, None)
    except (ValueError, TypeError):  # a killed run has left half a line, or the text is the user's
        return line, None


def unwrapped(log: str) -> str:
    """Joins the lines that the driver has broken to stay within 80 columns."""
    return log.replace("\\\n", "").replace("\n    ", " ")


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
    text = "\n".join(split_progress(line)[0].rstrip() for line in lines)
    text = re.sub(rf"^{rule}\n(.*?)\n{rule}$", _box_summary, text, flags=re.MULTILINE | re.DOTALL)
    return [line for line in text.splitlines() if re.search(r"\w", line) and not _PERCENTAGE.match(line)]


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
