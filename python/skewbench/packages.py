"""Finds the versions of installed packages, from the folders NAME-VERSION.dist-info that installers leave."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

_RECORD_FOLDER = re.compile(r"(?P<name>[^-]+)-.+\.(dist|egg)-info")


def installed(folders: Iterable[str]) -> dict[str, Path]:
    """Returns {package: the folder that names its version}. As in an import, the first of `folders` wins."""
    found: dict[str, Path] = {}
    for folder in folders:
        with contextlib.suppress(OSError):
            for entry in sorted(os.listdir(folder or ".")):
                match = _RECORD_FOLDER.fullmatch(entry)
                if match:
                    found.setdefault(match["name"].lower(), Path(folder, entry))
    return found


def imported() -> dict[str, Path]:
    """Returns those of installed() that this process has imported. The suite has the hash of its build."""
    modules = set(sys.modules)
    others = {name: record for name, record in installed(sys.path).items() if name != "skewbench"}
    return {name: record for name, record in others.items() if name in modules or _top_level_modules(record) & modules}


def rank_search_path() -> list[str]:
    """Returns where the interpreter of a run that starts now will look for packages."""
    python = os.environ.get("SKEWBENCH_PYTHON")
    return _search_path(python) if python and python != sys.executable else sys.path


@functools.cache
def _search_path(python: str) -> list[str]:
    command = [python, "-c", "import sys; print(*sys.path, sep='\\n')"]
    try:
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True).stdout.splitlines()
    except OSError:
        return []


@functools.cache
def _top_level_modules(record: Path) -> set[str]:
    names = set()
    for listing in ("RECORD", "top_level.txt"):
        with contextlib.suppress(OSError):
            names.update(re.findall(r"^\w+", (record / listing).read_text(errors="replace"), re.MULTILINE))
    return names
