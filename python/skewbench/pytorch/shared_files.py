"""Notices if an algorithm keeps anything in a file. Logs are allowed: they are files that steps only write."""

from __future__ import annotations

import builtins
import collections
import contextlib
import functools
import inspect
import io
import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator

from skewbench import Error, user_sources
from skewbench.pytorch import contents

FILE_CLOCK_TICK = 0.01  # seconds by which the time of a file may lag


class SharedFiles:
    """The files that steps open or ask about. Their times show a write by any library, and on any rank.

    Attributes:
        is_in_step: the caller sets it while the algorithm runs.
        read: the paths of the user's files that steps have read.
    """

    def __init__(self) -> None:
        self.is_in_step = False
        self.read: set[str] = set()
        self._read_after_writing: list[str] = []
        self._appended: set[str] = set()
        self._existed: dict[str, set[bool]] = collections.defaultdict(set)  # by path, whenever a step has asked
        time.sleep(2 * FILE_CLOCK_TICK)  # so that what the top of the user's file has written is clearly older
        self._began = time.time() - FILE_CLOCK_TICK
        sys.addaudithook(self._hear)
        _watch_stat(self._note_question)

    def changed(self) -> list[str]:
        """Returns the files that steps have read, and that were written during the run."""
        return [*self._read_after_writing, *filter(self._is_written, self.read)]

    def require_no_flags(self) -> None:
        """Raises Error if steps have found a file both absent and present. A log may do that, to write its heading."""
        for path, answers in self._existed.items():
            if len(answers) > 1 and path not in self._appended:
                raise Error(
                    f"the algorithm asks whether {path} exists, which changes during the run and is the same for all "
                    "workers; keep a flag in w.state(), or decide by w.step and w.id"
                )

    @contextlib.contextmanager
    def without_logs(self, open_files: Iterable[io.IOBase]) -> Iterator[None]:
        """Discards what goes to `logging`, to the logs among these files, and to those that this thread opens."""
        plain_open, thread = io.open, threading.current_thread()

        def silent_open(file, mode="r", *arguments, **options):
            is_log = threading.current_thread() is thread and self._is_log(file, mode)
            return plain_open(os.devnull if is_log else file, mode, *arguments, **options)

        with contextlib.ExitStack() as undo, open(os.devnull, "w") as nowhere:
            for log in filter(_is_plain_log, open_files):
                log.flush()
                original = os.dup(log.fileno())
                undo.callback(os.close, original)
                undo.callback(os.dup2, original, log.fileno())
                undo.callback(log.flush)
                os.dup2(nowhere.fileno(), log.fileno())
            undo.callback(logging.disable, logging.root.manager.disable)
            logging.disable()
            for module in (builtins, io):
                undo.callback(setattr, module, "open", plain_open)
                vars(module)["open"] = silent_open
            yield

    def _is_log(self, file: str | bytes | os.PathLike | int, mode: str) -> bool:
        if "+" in mode:
            return False
        if "w" in mode and not isinstance(file, int):  # to write its heading again would empty it
            return os.path.abspath(os.fsdecode(file)) in self._appended
        return "a" in mode

    def _note_question(self, path: str) -> None:
        if self.is_in_step:
            self._existed[path].add(os.path.isfile(path))

    def _hear(self, event: str, arguments: tuple) -> None:
        """An audit hook (PEP 578). The arguments of "open" are the path, the mode and the flags."""
        if not self.is_in_step or event not in ("open", "sqlite3.connect") or isinstance(arguments[0], int):
            return
        path = os.path.abspath(os.fsdecode(arguments[0]))
        is_log = event == "open" and arguments[2] & os.O_ACCMODE == os.O_WRONLY
        if is_log and arguments[2] & os.O_APPEND:
            self._appended.add(path)
        if not is_log and user_sources.is_users(path, with_caches=True) and not path.endswith(".py"):
            self.read.add(path)
            if self._is_written(path):  # the step may go on to delete it
                self._read_after_writing.append(path)

    def _is_written(self, path: str) -> bool:
        return os.path.isfile(path) and self._began < os.path.getctime(path)


def _watch_stat(note: Callable[[str], None]) -> None:
    """Calls `note` for each path that the user's code asks about. No audit event tells of them."""
    plain_stat = inspect.unwrap(os.stat)

    @functools.wraps(plain_stat)
    def stat(path, **options):
        frame = sys._getframe(1)
        while frame.f_back and frame.f_globals.get("__name__", "").startswith(("genericpath", "pathlib")):
            frame = frame.f_back
        if not isinstance(path, int) and not contents.is_library(sys.modules.get(frame.f_globals.get("__name__", ""))):
            note(os.path.abspath(os.fsdecode(path)))
        return plain_stat(path, **options)

    os.stat = stat


def _is_plain_log(file: io.IOBase) -> bool:
    """A compressed log is none, because it would be unreadable without a part of its bytes."""
    binary = getattr(file, "buffer", file)
    return isinstance(getattr(binary, "raw", binary), io.FileIO) and not file.closed and not file.readable()
