"""Builds a user's task again, to see whether it still has the samples and the model that a result was made from."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from skewbench import paths, user_sources
from skewbench.results import liveness, user_code
from skewbench.results.results_file import Run
from skewbench.sweep import driver
from skewbench.sweep.case import Case

_LAUNCH_OPTIONS = ("ranks", "out", "trace", "save-model")
_MTIME_RESOLUTION = 1.0  # seconds, as on Lustre


class TaskChecksums:
    """Caches the checksums of tasks for the duration of one command."""

    def __init__(self) -> None:
        self.start(paths.WORK, {})

    def start(self, folder: Path, environment: dict[str, str]) -> None:
        """Begins a command whose runs start in this folder, with these additional environment variables."""
        self._folder = folder
        self._environment = environment
        self._start_time = time.monotonic()
        self._checksums: dict[tuple, str] = {}

    def differs(self, case: Case, run: Run) -> bool:
        """Returns whether the case's task is no longer that of its finished run, or cannot be built to show it."""
        recorded = user_code.task_checksums(run)
        if not recorded or run.state != "complete":
            return False
        if liveness.file_age(run.path) + _MTIME_RESOLUTION < time.monotonic() - self._start_time:
            return False  # this command made it
        return self.checksum(case) not in recorded

    def checksum(self, case: Case) -> str:
        """Returns the checksum of the case's task as it is now, or "" if the task cannot be built."""
        key = case.options.get("task"), case.options.get("data"), user_code.task_key(case.config)
        if key not in self._checksums:
            self._checksums[key] = self._build(case)
        return self._checksums[key]

    def _build(self, case: Case) -> str:
        """Goes through the driver, because a task may ask it for --dataset. Returns "" after a warning if it fails.

        It never starts the `build` that a sweep file names, because status and dry runs come here too.
        """
        if not case.runs_user_code:  # the driver would train it
            return ""
        options = {name: value for name, value in case.options.items() if name not in _LAUNCH_OPTIONS}
        with tempfile.TemporaryDirectory() as scratch:
            answer = Path(scratch, "checksum")
            process = subprocess.run(
                [str(paths.program("train")), *driver.arguments(options), f"--out={scratch}/unused.h5"],
                cwd=self._folder,
                env={**os.environ, **self._environment, user_sources.ANSWER_FILE: str(answer)},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                errors="replace",
            )
            if answer.exists():
                return answer.read_text()
        reason = process.stderr.rpartition("train: ")[2].partition("\n")[0]
        print(f"skewbench: task() of {case.stem} cannot be built, so it counts as changed: {reason}", file=sys.stderr)
        return ""


TASKS = TaskChecksums()
