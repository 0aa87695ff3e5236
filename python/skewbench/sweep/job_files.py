"""Saves what a queued job needs, so that later edits and builds do not change what it runs.

The files are named by their content, so repeated submissions share the drivers and the script.
"""

from __future__ import annotations

import dataclasses
import hashlib
import json
import os
import sys
import tempfile
import time
from pathlib import Path

from skewbench import paths, user_sources
from skewbench.launch import repository
from skewbench.launch.progress import say
from skewbench.sweep.case import Case


class JobFiles:
    """The copies of the drivers, the body of the job script, and the versions of the user's files, in `folder`."""

    def __init__(self, cases: list[Case], folder: Path):
        self._folder = folder
        self._texts: dict[Path, str] = {}
        self._revisions = {train: _revision(train) for train in {case.train for case in cases}}
        self._builds = {train: self._build_folder(train) for train in self._revisions}
        self.body = self._add("job", ".bash", (paths.ROOT / "jobs/slurm_job.sh").read_text())
        self._variables = {}
        searched: set[str] = set()
        for case in cases:
            for folders in case.search_folders.values():
                searched.update(folders)
        if searched:
            versions = json.dumps(user_sources.snapshot(searched), indent=0, sort_keys=True)
            # Each submission has its own file, whose modification time the jobs need.
            snapshot = self._add(f"sources-{time.time_ns()}", ".json", versions)
            self._variables[user_sources.SUBMITTED_FILE] = paths.relative(snapshot)

    def apply(self, case: Case) -> Case:
        """Returns a case that uses these files."""
        return dataclasses.replace(case, build=self._builds[case.train], environment=case.environment | self._variables)

    def write(self) -> None:
        """Writes the missing files, each atomically. Raises OSError."""
        self._folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self._folder) as scratch:
            partial = Path(scratch, "partial")
            for path, text in self._texts.items():
                if not path.exists():
                    partial.write_text(text)
                    partial.rename(path)
            for train, build in self._builds.items():
                if not build.exists():
                    repository.copy_build(train, partial)
                    (partial / "bin/revision").write_text(self._revisions[train])
                    partial.rename(build)

    def _add(self, name: str, suffix: str, text: str) -> Path:
        path = self._folder / f"{name}-{_digest(text.encode())}{suffix}"
        self._texts[path] = text
        return path

    def _build_folder(self, train: Path) -> Path:
        build = train.parents[1]
        if not train.exists():  # only in a dry run
            return build
        if not _allows_exec(self._folder):
            say(f"note: {self._folder} is mounted with noexec, so do not rebuild {train} while jobs wait", sys.stderr)
            return build
        content = train.read_bytes() + os.fsencode(f"{build} {self._revisions[train]}")
        return self._folder / f"{build.name}-{_digest(content)}"


def _allows_exec(folder: Path) -> bool:
    existing = next(path for path in folder.parents if path.exists())
    return not os.statvfs(existing).f_flag & os.ST_NOEXEC


def _revision(train: Path) -> str:
    """Returns the content of bin/revision, which a driver reads instead of asking git."""
    paths.require_current(train)
    installed = train.with_name("revision")
    return installed.read_text() if installed.exists() else " ".join(repository.state()) + "\n"


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:8]
