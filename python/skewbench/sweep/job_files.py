"""Saves what a queued job needs, so that later edits and builds do not change what it runs.

The files are named by their content, so repeated submissions share the drivers and the script.
"""

from __future__ import annotations

import dataclasses
import hashlib
import os
import sys
import tempfile
from pathlib import Path

from skewbench import paths
from skewbench.launch import repository
from skewbench.launch.progress import say
from skewbench.sweep.case import Case


class JobFiles:
    """The copies of the drivers and the body of the job script, in `folder`."""

    def __init__(self, cases: list[Case], folder: Path):
        self._folder = folder
        self._revisions = {train: _revision(train) for train in {case.train for case in cases}}
        self._builds = {train: self._build_folder(train) for train in self._revisions}
        self._body_text = (paths.ROOT / "jobs/slurm_job.sh").read_text()
        self.body = folder / f"job-{_digest(self._body_text.encode())}.bash"
        self._package_checksum = paths.package_checksum()

    def apply(self, case: Case) -> Case:
        """Returns a case that uses these files."""
        environment = dict(case.environment)
        if case.runs_user_code:
            environment[paths.SUBMITTED_PACKAGE] = self._package_checksum
        return dataclasses.replace(case, build=self._builds[case.train], environment=environment)

    def write(self) -> None:
        """Writes the missing files, each atomically. Raises OSError."""
        self._folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self._folder) as scratch:
            partial = Path(scratch, "partial")
            if not self.body.exists():
                partial.write_text(self._body_text)
                partial.rename(self.body)
            for train, build in self._builds.items():
                if not build.exists():
                    repository.copy_build(train, partial)
                    (partial / "bin/revision").write_text(self._revisions[train])
                    partial.rename(build)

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
