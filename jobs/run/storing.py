"""Stores finished runs with their revision, and makes the copy of the driver that keeps this revision true."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from pathlib import Path

from skewbench import Error
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.results_file import Run
from skewbench.jobs.run import launch
from skewbench.paths import BUILD, ROOT, program

# What the driver is made of. Changes elsewhere, such as newly stored runs and rates, leave it the revision's driver.
SOURCES = ["Makefile", "jobs/setup/build.mk", "bench", "comm", "kernels", "partitions", ":!*.md"]


def _git(*arguments: str) -> str | None:
    """Returns the output of a git command in the suite's own clone, or None if there is no such clone."""
    if not shutil.which("git") or not (ROOT / ".git").exists():
        return None
    done = subprocess.run(["git", "--no-optional-locks", "-C", ROOT, *arguments], capture_output=True, text=True)
    return done.stdout.strip() if done.returncode == 0 else None


def _revision() -> str:
    """Returns the driver's revision. Raises Error if it has none, or if its sources differ from it."""
    packed = BUILD / "bin/revision"  # of a bundle or an installed suite
    if packed.exists():
        revision, dirty = packed.read_text().split()
        is_clean = dirty == "no"
    else:
        revision = _git("rev-parse", "--verify", "HEAD")
        is_clean = _git("status", "--porcelain", "--", *SOURCES) == ""
    if revision in (None, "unknown"):
        raise Error("a stored run names its revision, but this driver has none; build it in a git clone")
    if not is_clean:
        raise Error("a stored run names its revision, but the driver's sources have changes; commit them and build")
    return revision


def copy_driver() -> Path:
    """Returns a build folder that lasts as long as this process, and that neither a rebuild nor a commit changes."""
    revision = _revision()
    build = Path(tempfile.mkdtemp(dir=launch.process_folder()))
    (build / "bin").mkdir()
    shutil.copy(program("train"), build / "bin")
    (build / "bin/revision").write_text(f"{revision} no\n")  # the driver reads this instead of asking git
    for name in ("share", "bin/python"):  # where it looks for datasets and for PyTorch
        (build / name).symlink_to(BUILD / name)
    return build


def store(sweep: str, run: Run, core_seconds: float | None) -> None:
    """Adds a finished run to the stored runs of a sweep. Raises Error if it does not name a clean revision."""
    if run.environment.get("git_dirty") != "no":
        raise Error(f"not stored: {run.path} has no revision, or its tree had changes; remove it to run it again")
    stored.add(sweep, run, core_seconds)
