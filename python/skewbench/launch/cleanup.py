"""Removes temporary folders and child processes when this process exits, even after SIGKILL."""

from __future__ import annotations

import atexit
import contextlib
import fcntl
import functools
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Callable
from pathlib import Path

from skewbench import Error

# The guard reads folder names until the process that started it is gone.
# It then ends all processes that carry its token, and removes the folders.
_GUARD = """trap "" TERM; exec 3<&0; (
while IFS= read -r folder <&3; do set -- "$@" "$folder"; done
for signal in TERM CONT 0 0 0 0 0 0 KILL KILL; do
  left=$(grep -lszxF "SKEWBENCH_OWNER=$0" /proc/[0-9]*/environ | cut -d/ -f3)
  [ -n "$left" ] || break
  kill -$signal $left
  sleep 0.2
done
rm -rf "$@") &"""


@functools.cache
def guard() -> tuple[str, int]:
    """Starts the shell that cleans up after this process, even after SIGKILL. Returns its token and the pipe to it."""
    token = uuid.uuid4().hex
    reader, writer = os.pipe()
    subprocess.run(
        ["sh", "-c", _GUARD, token],
        check=True,
        start_new_session=True,
        cwd="/",
        stdin=reader,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env={"PATH": f"{os.defpath}:{os.environ.get('PATH', '')}"},
    )
    os.close(reader)
    return token, writer


def temporary_base(*preferred: str) -> str:
    """Returns the first of `preferred`, TMPDIR, /tmp and /var/tmp with 1 GiB free, else the emptiest. Raises Error.

    Open MPI maps up to 16 MiB per rank there, and hangs if they do not fit. Its sockets need a short, plain path.
    """
    bases = dict.fromkeys(filter(None, [*preferred, os.environ.get("TMPDIR"), "/tmp", "/var/tmp"]))
    free = {}
    for base in bases:
        if re.fullmatch(r"/[\w./-]{1,40}", base, re.ASCII) and os.access(f"{base}/.", os.W_OK):
            free[base] = min(shutil.disk_usage(base).free, 1 << 30)
    if max(free.values(), default=0) < 32 << 20:
        tried = ", ".join(bases)
        raise Error(f"none of {tried} can take 32 MiB of temporary files: set TMPDIR to a short path without blanks")
    return max(free, key=lambda base: free[base])


def _lock_name() -> str:
    """Returns the name of a process folder's lock file. It names this boot, since other hosts may not see the lock."""
    return ".owner-" + Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def _lock(folder: str) -> None:
    """Marks a process folder as in use until this process ends. The file gets its name only once it is locked."""
    descriptor, path = tempfile.mkstemp(dir=folder)
    with contextlib.suppress(OSError):  # a file system without locks
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        os.rename(path, Path(folder, _lock_name()))


def _remove_abandoned_folders(base: str) -> None:
    """Removes this user's process folders whose process has ended."""
    for folder in Path(base).glob("skewbench-*"):
        with contextlib.suppress(OSError):  # it is in use, or no process folder
            if folder.lstat().st_uid == os.geteuid():
                with open(folder / _lock_name(), "r+b") as lock:
                    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    shutil.rmtree(folder)


@functools.cache
def process_folder(*preferred: str) -> str:
    """Returns a folder in temporary_base(*preferred) that is removed when this process ends, even if it is killed.

    If the guard is killed too, as at the end of a container, the next process that makes a folder there removes it.
    """
    _, pipe = guard()
    base = temporary_base(*preferred)
    _remove_abandoned_folders(base)
    folder = f"{base}/skewbench-{uuid.uuid4().hex[:8]}"  # mkdtemp's names can have a _, which Markdown escapes
    os.mkdir(folder, 0o700)
    _lock(folder)
    os.write(pipe, f"{folder}\n".encode())
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder


def _exit_on_signal(number: int, _frame: object) -> None:
    sys.exit(128 + number)


def catch_signals(handler: Callable | signal.Handlers = _exit_on_signal) -> None:
    """Installs `handler` for the signals that ask a job to stop. SIGHUP stays ignored under nohup."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1):
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, handler)
