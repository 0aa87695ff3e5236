"""Remembers which versions of the user's tasks are outdated, for the commands that may not run a task to find out.

Each is an empty file in outdated-tasks/ beside the results. sweep/current_task.py writes and removes them.
"""

from __future__ import annotations

import contextlib
import json
import zlib
from pathlib import Path

from skewbench import user_sources
from skewbench.results import user_code
from skewbench.results.run import Run

CALLS = ".calls"  # skewbench.train links each result as CALLS/ID/NAME.h5 in the result's folder


def edits(run: Run) -> list[str]:
    """Returns [TASK] if the run's task had other samples or another model when it was last built, or else []."""
    return [user_sources.TASK] if user_code.task_checksums(run) and _mark(run).exists() else []


def record(run: Run, is_outdated: bool) -> None:
    """Records it for all results in the run's folder that have the same task."""
    mark = _mark(run)
    with contextlib.suppress(OSError):  # the folder may be read-only
        if is_outdated:
            mark.parent.mkdir(exist_ok=True)
            mark.touch()
        else:
            mark.unlink()


def _mark(run: Run) -> Path:
    version = json.dumps([user_code.task_key(run.config), sorted(user_code.task_checksums(run))])
    folder = run.path.parent
    if folder.parent.name == CALLS:
        folder = folder.parent.parent
    return folder / "outdated-tasks" / f"{zlib.crc32(version.encode()):08x}"
