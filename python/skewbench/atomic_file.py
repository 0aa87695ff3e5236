"""Writes files that appear complete or not at all, even on a full disk or beside another command.

base/partial_file.h does the same in C++.
"""

from __future__ import annotations

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

from skewbench import Error


@contextlib.contextmanager
def writing(path: Path, *, overwrite: bool) -> Iterator[Path]:
    """Yields a temporary path with the same file name, and moves it to `path` if the block succeeds.

    It creates the folder. Raises OSError, which names `path`, or Error if `path` exists and may not be overwritten.
    """
    if overwrite and path.exists() and not path.is_file():  # a pipe or a device, such as /dev/stdout
        yield path
        return
    target = Path(os.path.realpath(path)) if overwrite else path  # a symbolic link stays one
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".partial-", dir=target.parent) as folder:
            partial = Path(folder, path.name)
            yield partial
            if not overwrite:
                _reserve(target)
            partial.replace(target)
    except OSError as error:
        if error.errno and (not error.filename or ".partial-" in str(error.filename)):
            raise OSError(error.errno, os.strerror(error.errno), str(path)) from None
        raise


def write_text(path: Path, text: str, *, overwrite: bool) -> None:
    """Writes UTF-8 through writing(). File names in the text keep their bytes."""
    with writing(path, overwrite=overwrite) as partial:
        partial.write_text(text, encoding="utf-8", errors="surrogateescape")


def append_text(path: Path, text: str) -> None:
    """Appends all of the text or, on a full disk, none: the start of a number is a number too. Raises OSError."""
    remaining = text.encode(errors="surrogateescape")
    with open(path, "ab", buffering=0) as file:
        size = file.tell()
        try:
            while remaining:
                remaining = remaining[file.write(remaining) :]
            os.fsync(file.fileno())
        except OSError as error:
            file.truncate(size)
            raise OSError(error.errno, error.strerror, str(path)) from None


def _reserve(path: Path) -> None:
    """Takes the name in one step. Unlike a hard link, this works on every file system."""
    try:
        path.touch(exist_ok=False)
    except FileExistsError:
        raise Error(f"{path} already exists and will not be overwritten") from None
