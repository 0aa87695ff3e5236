"""Stores finished runs with their revision, and makes the copy of the driver that keeps this revision true."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import tempfile
from pathlib import Path

from skewbench import Error
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.results_file import Run
from skewbench.jobs.run import launch
from skewbench.paths import BUILD, ROOT, program

# jobs/setup/build.mk puts the output of sha256sum for all the driver's sources into the program, as one string.
FIRST_SOURCE = b"  bench/train/train_main.cc\n"
HASH_LENGTH = 64


def _git(*arguments: str) -> str | None:
    """Returns the output of a git command in the suite's own clone, or None if there is no such clone."""
    if not shutil.which("git") or not (ROOT / ".git").exists():
        return None
    done = subprocess.run(["git", "--no-optional-locks", "-C", ROOT, *arguments], capture_output=True, text=True)
    return done.stdout.strip() if done.returncode == 0 else None


def _sources(train: Path) -> dict[str, str]:
    """Returns {path: SHA-256} for the files that a driver was built from."""
    content = train.read_bytes()
    start = content.index(FIRST_SOURCE) - HASH_LENGTH
    listing = content[start : content.index(b"\0", start)].decode()
    return {line[HASH_LENGTH + 2 :]: line[:HASH_LENGTH] for line in listing.splitlines()}


def _is_built_from_head(train: Path) -> bool:
    """Only the driver's sources count, so newly stored runs and rates leave it the driver of its revision."""
    sources = _sources(train)
    for name, checksum in sources.items():
        path = ROOT / name
        if not path.exists() or hashlib.sha256(path.read_bytes()).hexdigest() != checksum:
            return False
    return _git("status", "--porcelain", "--", *sources) == ""


def _revision(train: Path) -> str:
    """Returns the driver's revision. Raises Error if it has none, or was built from other sources."""
    packed = BUILD / "bin/revision"  # of a bundle or an installed suite
    if packed.exists():
        revision, dirty = packed.read_text().split()
        is_clean = dirty == "no"
    else:
        revision = _git("rev-parse", "--verify", "HEAD")
        is_clean = revision and _is_built_from_head(train)
    if revision in (None, "unknown"):
        raise Error("a stored run names its revision, but the driver has none.\nBuild it in a git clone.")
    if not is_clean:
        raise Error(
            f"a stored run names its revision, but the driver is not that of {revision[:7]}.\n"
            "Commit your changes to its sources, and run `make build`."
        )
    return revision


def copy_driver() -> Path:
    """Returns a build folder that lasts as long as this process, and that neither a rebuild nor a commit changes."""
    build = Path(tempfile.mkdtemp(dir=launch.process_folder()))
    (build / "bin").mkdir()
    revision = _revision(Path(shutil.copy(program("train"), build / "bin")))
    (build / "bin/revision").write_text(f"{revision} no\n")  # the driver reads this instead of asking git
    for name in ("share", "bin/python"):  # where it looks for datasets and for PyTorch
        (build / name).symlink_to(BUILD / name)
    return build


def store(sweep: str, run: Run, core_seconds: float | None) -> None:
    """Adds a finished run to the stored runs of a sweep. Raises Error if it does not name a clean revision."""
    if run.environment.get("git_dirty") != "no":
        raise Error(f"not stored: {run.path} has no revision, or its tree had changes; remove it to run it again")
    stored.add(sweep, run, core_seconds)
