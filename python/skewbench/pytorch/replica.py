"""A forked process that repeats some of the user's computations, to detect hidden state.

The replica has a different history from the main process. State that affects results therefore gives a different
result there, and a cache or a log does not. README.md describes what is repeated.
"""

from __future__ import annotations

import atexit
import builtins
import ctypes
import faulthandler
import fcntl
import io
import logging
import os
import shutil
import signal
import sys
import tempfile
import traceback
from multiprocessing.connection import Connection, Pipe
from typing import Any

import skewbench
from skewbench import Error

PR_SET_PDEATHSIG = 1  # from sys/prctl.h
MAX_PRIVATE_COPY_BYTES = 64 << 20  # a larger file in read-write mode is assumed to be a dataset

_rewritten: dict[str, int] = {}  # by path, the descriptors of the private copies that the current call can read back


class Replica:
    """Forks, and calls methods of `server` in the child. The child prints nothing, and is killed with its parent.

    Create it before the user's file runs: PyTorch's thread pool and CUDA do not survive a fork.
    """

    def __init__(self, server: object) -> None:
        self._pipe, child_pipe = Pipe()
        self._exit_code: int | None = None
        sigterm_handler = signal.getsignal(signal.SIGTERM)
        self._pid = os.fork()
        if self._pid == 0:
            try:
                signal.signal(signal.SIGTERM, sigterm_handler)  # it must live until the checkpoint is written
                ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
                self._pipe.close()
                os.register_at_fork(after_in_child=child_pipe.close)  # so that its death closes the pipe
                skewbench.is_replica = True
                _disable_console()
                _serve(server, child_pipe)
            finally:
                os._exit(1)
        child_pipe.close()
        atexit.register(self.close)

    def call(self, method: str, *arguments: object) -> Any:
        """Returns server.method(*arguments). Raises Error if that raises an exception, or if the replica has died."""
        return self.call_each(method, [arguments])[0]

    def call_each(self, method: str, argument_lists: list[tuple]) -> list:
        """Like several calls of call(), in one message."""
        try:
            self._pipe.send((method, argument_lists))
            results, failure = self._pipe.recv()
        except (EOFError, OSError):
            code = self.close()
            cause = f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"
            raise Error(f"the replica process, which checks for hidden state, {cause}") from None
        if failure:
            raise Error(
                f"only the replica process raised {failure}; keep all state in w.state() or the model's state_dict(), "
                "and put side effects under `if not skewbench.is_replica:`"
            )
        return results

    def close(self) -> int:
        """Kills the replica, and returns its exit code. The user's exit handlers do not run there."""
        if self._exit_code is None:
            os.kill(self._pid, signal.SIGKILL)
            self._exit_code = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])
            self._pipe.close()
        return self._exit_code


def _serve(server: object, pipe: Connection) -> None:
    while True:
        method, argument_lists = pipe.recv()
        try:
            results = []
            for arguments in argument_lists:
                results.append(getattr(server, method)(*arguments))
                while _rewritten:
                    os.close(_rewritten.popitem()[1])
            reply: tuple[list | None, str] = results, ""
        except BaseException as error:  # includes a sys.exit() in the user's code
            frame = traceback.extract_tb(error.__traceback__)[-1]
            message = str(error).strip().partition("\n")[0]
            reply = None, f"{type(error).__name__} at {frame.filename}:{frame.lineno} ({message})"
        pipe.send(reply)


def _disable_console() -> None:
    faulthandler.disable()  # it writes to the rank's socket
    logging.disable()
    sys.breakpointhook = lambda *arguments, **options: None
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(null, descriptor)


def protect_files() -> None:
    """Redirects this process's further writes to temporary files, so that the user's logs stay intact.

    It covers the files that are open now, open(), torch.save() and atomic saves. New files can still be created,
    because compilers and caches read them back. Call it after the user's file has run, which may prepare data.
    """
    created: set[str] = set()  # the paths of this process's new files
    _redirect_open_files()
    _redirect_open(created)
    _redirect_rename(created)
    _redirect_torch_save()


def _needs_private_copy(path: str, flags: int) -> bool:
    if flags & (os.O_WRONLY | os.O_TRUNC | os.O_APPEND):
        return True
    return bool(flags & os.O_RDWR) and os.path.getsize(path) <= MAX_PRIVATE_COPY_BYTES


def _open_private_copy(path: str, flags: int) -> int:
    """Returns the descriptor of an unnamed temporary file. It has the content of `path` if `flags` allow reading it."""
    with tempfile.TemporaryFile() as temporary:
        descriptor = os.dup(temporary.fileno())
    if flags & os.O_RDWR and not flags & os.O_TRUNC and os.path.exists(path):
        with open(path, "rb") as source, open(descriptor, "wb", closefd=False) as copy:
            shutil.copyfileobj(source, copy)
            copy.seek(0)
    return descriptor


def _redirect_open_files() -> None:
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        path = f"/proc/self/fd/{descriptor}"
        if not os.path.isfile(path):
            continue
        flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
        if _needs_private_copy(path, flags):
            copy = _open_private_copy(path, flags)
            os.lseek(copy, os.lseek(descriptor, 0, os.SEEK_CUR), os.SEEK_SET)
            os.dup2(copy, descriptor)
            os.close(copy)


def _redirect_open(created: set[str]) -> None:
    original_open = io.open

    def record_temporary_file(event, arguments):
        if event == "tempfile.mkstemp":
            created.add(arguments[0])

    def opener(file, flags):
        path = os.path.abspath(os.fsdecode(file))
        if path in _rewritten:
            return os.open(f"/proc/self/fd/{_rewritten[path]}", flags)
        if flags & os.O_CREAT and not flags & os.O_APPEND and not os.path.exists(path):
            created.add(path)
        if path in created or not _needs_private_copy(path, flags):
            return os.open(file, flags, 0o666)
        descriptor = _open_private_copy(path, flags)
        if flags & os.O_TRUNC:
            _rewritten[path] = os.dup(descriptor)
        return descriptor

    def redirected_open(file, *arguments, **options):
        options["opener"] = options.get("opener") or opener
        return original_open(file, *arguments, **options)

    sys.addaudithook(record_temporary_file)
    builtins.open = io.open = redirected_open


def _redirect_rename(created: set[str]) -> None:
    """A new file that would replace an existing one becomes its private copy instead."""
    original_replace = os.replace

    def replace(src, dst, **options):
        source, target = (os.path.abspath(os.fsdecode(path)) for path in (src, dst))
        if source not in created or not os.path.isfile(target):
            return original_replace(src, dst, **options)
        if target in _rewritten:
            os.close(_rewritten.pop(target))
        _rewritten[target] = _open_private_copy(source, os.O_RDWR)
        os.unlink(source)

    os.rename = os.replace = replace


def _redirect_torch_save() -> None:
    """torch.save() opens a path in C++, which bypasses open()."""
    import torch

    original_save = torch.save

    def save(obj, f, *arguments, **options):
        if not isinstance(f, (str, os.PathLike)):
            return original_save(obj, f, *arguments, **options)
        with open(f, "wb") as file:
            return original_save(obj, file, *arguments, **options)

    torch.save = save
