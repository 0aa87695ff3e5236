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

import psutil

CHECKPOINT_TIMEOUT = 600  # seconds for a last checkpoint, which follows up to two steps and may have gigabytes
NOTICE_DELAY = 5  # seconds after which a command reports that it is waiting for checkpoints
WAIT_NOTICE = f"waiting up to {CHECKPOINT_TIMEOUT / 60:g} min for checkpoints; press Ctrl-C to stop without them"
_SECONDS_TO_START = 10  # until a launcher has started its ranks


# By leader: its session, and those that its launcher opened. They are kept, because orphans cannot be traced.
_sessions: dict[int, set[int]] = {}


def _in_sessions(sessions: set[int]) -> list[psutil.Process]:
    found = []
    for pid in psutil.pids():
        with contextlib.suppress(OSError, psutil.Error):  # it has just exited
            if os.getsid(pid) in sessions and psutil.Process(pid).status() != psutil.STATUS_ZOMBIE:
                found.append(psutil.Process(pid))
    return found


def _opened_sessions(members: list[psutil.Process]) -> set[int]:
    """Returns the sessions of the children of the launchers among `members`."""
    children = []
    for member in members:
        with contextlib.suppress(psutil.Error):
            if member.name().startswith(("mpi", "hydra")):
                children += member.children()
    sessions = set()
    for child in children:
        with contextlib.suppress(OSError):
            sessions.add(os.getsid(child.pid))
    return sessions


def session_members(leader: int) -> list[int]:
    """Returns the live processes in the session of `leader`, and in those that MPICH 4.2 opens for its ranks.

    Sessions that other programs open, such as the guard's, are meant to survive and are left out.
    """
    sessions = _sessions.setdefault(leader, {leader})
    while True:
        members = _in_sessions(sessions)
        opened = _opened_sessions(members)
        if opened <= sessions:
            return [member.pid for member in members]
        sessions |= opened


def _mask_has(pid: int, mask: str, number: int) -> bool:
    """Checks whether a process blocks (`mask` is "SigBlk") or catches ("SigCgt") a signal. Raises OSError."""
    status = Path(f"/proc/{pid}/status").read_text(errors="replace")  # psutil has no signal masks
    bit = 1 << (number - 1)
    return any(int(digits, 16) & bit for digits in re.findall(rf"{mask}:\s*(\w+)", status))


def _can_checkpoint(pid: int) -> bool:
    """Checks that a process is the driver, and that it blocks or catches SIGUSR1. Raises OSError or psutil.Error."""
    is_driver = psutil.Process(pid).name() == "train"
    return is_driver and any(_mask_has(pid, mask, signal.SIGUSR1) for mask in ("SigBlk", "SigCgt"))


def request_checkpoint(process: subprocess.Popen) -> None:
    """Sends SIGUSR1 to a rank under the launcher `process` as soon as one is ready: earlier it would be fatal.

    A launcher that has none after _SECONDS_TO_START is taken to have remote ranks, and forwards the signal to them.
    """
    deadline = time.monotonic() + _SECONDS_TO_START
    with contextlib.suppress(psutil.Error):
        deadline -= max(0, time.time() - psutil.Process(process.pid).create_time())
    while process.poll() is None:
        for member in sorted(session_members(process.pid)):
            with contextlib.suppress(OSError, psutil.Error):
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
    ranks = []
    for pid in session_members(leader):
        with contextlib.suppress(psutil.Error):
            member = psutil.Process(pid)
            if member.name() == "train" or (member.ppid() == leader and "OMPI_COMM_WORLD_RANK" in member.environ()):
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
