"""Finds, signals and stops the processes under a launcher."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

CHECKPOINT_TIMEOUT = 600  # seconds for a last checkpoint, which follows up to two steps and may have gigabytes
NOTICE_DELAY = 5  # seconds after which a command reports that it is waiting for checkpoints
WAIT_NOTICE = f"waiting up to {CHECKPOINT_TIMEOUT / 60:g} min for checkpoints; press Ctrl-C to stop without them"
_SECONDS_TO_START = 10  # until a launcher has started its ranks


class ProcessEntry(NamedTuple):
    """The fields of /proc/PID/stat that identify a process tree."""

    name: str
    parent: int
    session: int


def processes() -> dict[int, ProcessEntry]:
    """Returns all live processes by their ids."""
    found = {}
    for path in Path("/proc").iterdir():
        if not path.name.isdigit():
            continue
        try:
            status = (path / "stat").read_text(errors="replace")
        except OSError:
            continue  # it has just exited
        name, _, fields = status.partition("(")[2].rpartition(")")
        state, parent, _, session = fields.split()[:4]
        if state != "Z":
            found[int(path.name)] = ProcessEntry(name, int(parent), int(session))
    return found


# By leader: its session, and those that its launcher opened. They are kept, because orphans cannot be traced.
_sessions: dict[int, set[int]] = {}


def session_members(leader: int) -> list[int]:
    """Returns the processes in the session of `leader`, and in those that MPICH 4.2 opens for its ranks.

    Sessions that other programs open, such as the guard's, are meant to survive and are left out.
    """
    table = processes()
    sessions = _sessions.setdefault(leader, {leader})
    while True:
        launchers = set()
        for pid, entry in table.items():
            if entry.session in sessions and entry.name.startswith(("mpi", "hydra")):
                launchers.add(pid)
        opened = {entry.session for entry in table.values() if entry.parent in launchers}
        if opened <= sessions:
            return [pid for pid, entry in table.items() if entry.session in sessions]
        sessions |= opened


def _mask_has(pid: int, mask: str, number: int) -> bool:
    """Checks whether a process blocks (`mask` is "SigBlk") or catches ("SigCgt") a signal. Raises OSError."""
    status = Path(f"/proc/{pid}/status").read_text(errors="replace")
    bit = 1 << (number - 1)
    return any(int(digits, 16) & bit for digits in re.findall(rf"{mask}:\s*(\w+)", status))


def _can_checkpoint(pid: int) -> bool:
    """Checks that a process is the driver, and that it blocks or catches SIGUSR1. Raises OSError."""
    is_driver = Path(f"/proc/{pid}/comm").read_bytes() == b"train\n"
    return is_driver and any(_mask_has(pid, mask, signal.SIGUSR1) for mask in ("SigBlk", "SigCgt"))


def _age_seconds(pid: int) -> float:
    """Returns the seconds since a process started, or 0 if it is gone."""
    try:
        start_ticks = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[19])
    except OSError:
        return 0.0
    return time.clock_gettime(time.CLOCK_BOOTTIME) - start_ticks / os.sysconf("SC_CLK_TCK")


def request_checkpoint(process: subprocess.Popen) -> None:
    """Sends SIGUSR1 to a rank under the launcher `process` as soon as one is ready: earlier it would be fatal.

    A launcher that has none after _SECONDS_TO_START is taken to have remote ranks, and forwards the signal to them.
    """
    deadline = time.monotonic() + _SECONDS_TO_START - _age_seconds(process.pid)
    while process.poll() is None:
        for member in sorted(session_members(process.pid)):
            with contextlib.suppress(OSError):
                if _can_checkpoint(member):
                    os.kill(member, signal.SIGUSR1)
                    return
        if time.monotonic() > deadline:
            process.send_signal(signal.SIGUSR1)
            return
        time.sleep(0.05)


def send_signal(number: int, targets: Iterable[int]) -> None:
    """Sends a signal to those of the processes that still exist."""
    for target in targets:
        with contextlib.suppress(ProcessLookupError):
            os.kill(target, number)


def suspend(process: subprocess.Popen) -> None:
    """Suspends `process`, its descendants and this process until SIGCONT. Ctrl-Z does not reach other sessions."""
    members = session_members(process.pid)
    send_signal(signal.SIGSTOP, [*members, os.getpid()])
    send_signal(signal.SIGCONT, members)


def local_ranks(leader: int) -> list[int]:
    """Returns the ranks on this host under the launcher `leader`: those of Open MPI, and the driver's with any MPI."""
    members = session_members(leader)
    ranks = []
    for pid, entry in processes().items():
        with contextlib.suppress(OSError):
            if pid in members and entry.name == "train":
                ranks.append(pid)
            elif entry.parent == leader and b"\0OMPI_COMM_WORLD_RANK=" in Path(f"/proc/{pid}/environ").read_bytes():
                ranks.append(pid)
    return ranks


def terminate_ranks(process: subprocess.Popen) -> list[int]:
    """Sends SIGTERM to local_ranks() and returns them. They report their state, and save a checkpoint unless they hang.

    A terminated launcher would kill them too early, and that of Open MPI 5 would drop their output.
    """
    ranks = local_ranks(process.pid)
    send_signal(signal.SIGTERM, ranks)
    return ranks


def _has_ended(process: subprocess.Popen, seconds: float) -> bool:
    """Waits up to `seconds` for a process and its descendants to end."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if process.poll() is not None and not session_members(process.pid):
            return True
        time.sleep(0.05)
    return False


def stop_with_checkpoint(process: subprocess.Popen) -> None:
    """Terminates the ranks and waits for them, until CHECKPOINT_TIMEOUT or a Ctrl-C that follows the notice."""
    if not local_ranks(process.pid):  # they are remote, or have yet to start
        request_checkpoint(process)
    ranks = terminate_ranks(process)
    if _has_ended(process, NOTICE_DELAY):
        return
    send_signal(signal.SIGCONT, ranks)  # a suspended rank can neither save nor report
    deadline = time.monotonic() + CHECKPOINT_TIMEOUT
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    with contextlib.suppress(KeyboardInterrupt):
        with contextlib.suppress(OSError):  # the first Ctrl-C may have ended a `tee`
            print(WAIT_NOTICE, file=sys.stderr)
        while not _has_ended(process, 1) and time.monotonic() < deadline:
            if ranks and not local_ranks(process.pid):
                break  # the launcher may wait for an unreachable host
    signal.signal(signal.SIGINT, handler)
    send_signal(signal.SIGKILL, local_ranks(process.pid))


def end(process: subprocess.Popen, grace: float = 5.0) -> None:
    """Stops a process that leads a session, and its descendants: SIGTERM, then SIGKILL after `grace` seconds."""
    if process.poll() is not None:
        send_signal(signal.SIGTERM, session_members(process.pid))
    elif not terminate_ranks(process):
        is_blocked = _mask_has(process.pid, "SigBlk", signal.SIGTERM)  # by start_training()
        process.send_signal(signal.SIGHUP if is_blocked else signal.SIGTERM)
    if not _has_ended(process, grace):
        send_signal(signal.SIGKILL, session_members(process.pid))
        _has_ended(process, 5.0)
