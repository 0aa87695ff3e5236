"""Runs a program while the user waits, and passes on its output."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import IO

from skewbench.launch.launch import environment
from skewbench.launch.progress import spinner
from skewbench.launch.signals import end, send_signal, session_members

# The message of comm/exchange/watchdog.cc. slurm_job.sh looks for it too.
_TIMEOUT_REPORT = re.compile(r"(\w+): (a )?rank .*: timed out$")
_SECONDS_TO_EXIT = 10


def watch(process: subprocess.Popen, lines: Iterable[str]) -> Iterator[str]:
    """Yields `lines`, the error output of the launcher `process`, and kills it 10 s after a rank has timed out.

    Open MPI's launcher waits for all hosts to confirm the end of a run, even for one that is cut off.
    """
    killed = threading.Event()

    def kill() -> None:
        if process.poll() is None:
            killed.set()
            send_signal(signal.SIGKILL, session_members(process.pid))

    timer = threading.Timer(_SECONDS_TO_EXIT, kill)
    timer.daemon = True
    program = None  # that timed out
    for line in lines:
        report = _TIMEOUT_REPORT.match(line)
        if report and not program:
            program = report[1]
            timer.start()
        yield line
    if killed.is_set():
        waiting = f"the launcher was still waiting {_SECONDS_TO_EXIT} s after the timeout"
        yield f"{program}: {waiting}; a host may be cut off\n"


def run(
    command: Sequence, quiet: bool = False, on_device: bool = False, reader: Callable[[IO[str]], None] | None = None
) -> int:
    """Runs a program, stops any processes that it leaves behind, and returns its exit code as a shell would.

    A `reader` gets the program's standard output, in a thread, instead of the user.
    """
    sys.stdout.flush()
    stdout = subprocess.PIPE if reader or sys.stdout.isatty() else None  # a terminal shows a spinner between two lines
    process = subprocess.Popen(
        [str(part) for part in command],
        env=environment(on_device),
        stdin=subprocess.DEVNULL,
        text=True,
        errors="replace",
        stdout=subprocess.DEVNULL if quiet else stdout,
        stderr=subprocess.PIPE,
        start_new_session=True,
    )
    assert process.stderr
    errors = _without_exit_report(watch(process, process.stderr))
    forwarders = [threading.Thread(target=sys.stderr.writelines, args=[errors], daemon=True)]
    if process.stdout:
        forwarders.append(threading.Thread(target=reader or _print_lines, args=[process.stdout], daemon=True))
    for forwarder in forwarders:
        forwarder.start()
    try:
        code = process.wait()
    finally:
        end(process)
        for forwarder in forwarders:
            forwarder.join(5)
    return code if code >= 0 else 128 - code


def awaited_lines(output: IO[str]) -> Iterator[str]:
    """Yields a program's lines. A terminal shows a spinner between them."""
    while True:
        with spinner("Working"):
            line = output.readline()
        if not line:
            return
        yield line


def _print_lines(output: IO[str]) -> None:
    for line in awaited_lines(output):
        print(line, end="", flush=True)


def _without_exit_report(lines: Iterable[str]) -> Iterator[str]:
    """Drops the boxes in which Open MPI says that a rank's exit code is not 0. The rank has printed the error."""
    box: list[str] = []
    for line in lines:
        is_rule = line.startswith("-" * 20)
        if not box and not is_rule:
            yield line
            continue
        box.append(line)
        if is_rule and len(box) > 1:
            if not re.search(r"non-zero (exit code|status)", "".join(box)):
                yield from box
            box = []
    yield from box
