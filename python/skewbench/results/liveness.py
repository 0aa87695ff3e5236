"""Checks whether the writer of an unfinished run is alive, across hosts and containers."""

from __future__ import annotations

import contextlib
import datetime
import fcntl
import os
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import psutil

SILENCE = 60.0  # seconds without a heartbeat after which a writer on another host or in a container counts as dead
MAX_CLOCK_SKEW = 900.0  # seconds, as in bench/train/io/result_lock.h


def pid_space() -> str:
    """Returns the scope in which this process's pid is valid: "BOOT_ID-PID_NAMESPACE". Empty without /proc."""
    try:
        boot_id = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        return f"{boot_id}-{os.stat('/proc/self/ns/pid').st_ino}"
    except OSError:
        return ""


def writer_may_live(running: Path, space: str, pid: int, started: str) -> bool:
    """Returns whether a process that had started by `started` (ISO 8601) may still write the file `running`.

    The rule is that of base/liveness.h: in our own pid space the pid decides, elsewhere the file's age.
    """
    if space and space == pid_space() and pid > 0:
        return _process_may_live(running, pid, started)
    return _has_heartbeat(running)


def file_age(path: Path) -> float:
    """Returns the seconds since a file was modified. Raises OSError.

    A new file beside it gives the time of the file server. In a read-only folder, this host's clock has to do.
    """
    try:
        with tempfile.TemporaryFile(prefix=".clock-", dir=path.parent) as probe:
            now = os.fstat(probe.fileno()).st_mtime
    except OSError:
        now = time.time()
    return now - path.stat().st_mtime


@contextlib.contextmanager
def exclusive_lock(path: Path) -> Iterator[None]:
    """Excludes other processes, also on other hosts. The lock expires SILENCE after its owner is killed.

    The folder PATH.held is the lock, because flock() may be missing, or local to a host as with Lustre's localflock.
    """
    folder = Path(f"{path}.held")
    released = threading.Event()
    with open(path, "a") as file:
        with contextlib.suppress(OSError):
            fcntl.flock(file, fcntl.LOCK_EX)  # lets only one waiting process remove an expired folder
        _create_when_free(folder)
        try:
            threading.Thread(target=_send_heartbeats, args=(folder, released), daemon=True).start()
            yield
        finally:
            released.set()
            with contextlib.suppress(FileNotFoundError):  # it has expired while this process was suspended
                folder.rmdir()


def _send_heartbeats(path: Path, stop: threading.Event) -> None:
    while not stop.wait(SILENCE / 6):
        with contextlib.suppress(OSError):
            os.utime(path)


def _create_when_free(folder: Path) -> None:
    """Times the owner's heartbeat on this host's clock: on Lustre, the folder gets the time of the owner's."""
    heartbeat = None
    last_change = time.monotonic()
    is_announced = False
    while True:
        with contextlib.suppress(FileExistsError):
            folder.mkdir()
            return
        with contextlib.suppress(FileNotFoundError):
            latest = folder.stat().st_mtime
            if latest != heartbeat:
                heartbeat, last_change = latest, time.monotonic()
            silence = time.monotonic() - last_change
            if silence > SILENCE or file_age(folder) > MAX_CLOCK_SKEW:
                folder.rmdir()
            elif silence > SILENCE / 20 and not is_announced:
                is_announced = True
                print(f"waiting for {folder.name}, which expires {SILENCE:g} s after its owner dies", file=sys.stderr)
        time.sleep(0.05)


def _has_heartbeat(running: Path) -> bool:
    try:
        return file_age(Path(running)) <= SILENCE
    except OSError:
        return False


def _process_may_live(running: Path, pid: int, started: str) -> bool:
    try:
        with contextlib.suppress(PermissionError):  # another user's process, which /proc may hide
            os.kill(pid, 0)
        if os.readlink("/proc/self") != str(os.getpid()):  # the /proc of another namespace
            return True
        process = psutil.Process(pid)
        if process.status() in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD):
            return False
        began = process.create_time()
        claimed = unix_time(started)
    except (ProcessLookupError, OverflowError):
        return False
    except (OSError, ValueError, psutil.Error):
        return True
    # A younger process has reused the pid, unless the clock was set forward. Both times count whole seconds.
    return began <= claimed + 2 or _has_heartbeat(running)


def unix_time(text: str) -> float:
    """Returns the seconds since 1970 of a time in ISO 8601."""
    return datetime.datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()
