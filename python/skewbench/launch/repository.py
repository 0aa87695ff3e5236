"""Git queries about the clone: its files, its revision, and whether a driver was built from that revision.

It needs only the standard library, because the build imports it.
"""

from __future__ import annotations

import contextlib
import hashlib
import shutil
from pathlib import Path

from skewbench import Error
from skewbench.launch import launch
from skewbench.paths import BUILD, IN_CLONE, ROOT, sources_checksum

# tools/cmake/record_sources.sh puts the output of sha256sum for the driver's sources into the program, as one string.
FIRST_SOURCE = b"  bench/train/train_main.cc\n"
HASH_LENGTH = 64


def _git(root: Path, *arguments: str) -> str:
    """Returns the output of a git command. Raises Error if git is missing, or `root` is not the top of a clone."""
    # With --git-dir, git accepts a clone of another user, such as one that is mounted into a container.
    return launch.output("git", "--no-optional-locks", "--git-dir=.git", *arguments, cwd=root, encoding="utf-8").strip()


def files(root: Path, suffix: str | tuple[str, ...] = "") -> list[str]:
    """Returns the files that git does not ignore and whose names end with `suffix`, relative to `root`."""
    listing = _git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    return sorted({path for path in listing.split("\0") if path.endswith(suffix) and (root / path).is_file()})


def state() -> tuple[str, str]:
    """Returns the commit, and "yes" or "no" for whether files differ from it. Without git both are "unknown"."""
    if not IN_CLONE:
        commit, changed = (ROOT / "build/bin/revision").read_text().split()
        return commit, changed
    with contextlib.suppress(Error):
        # Stored runs are output and do not count, as in bench/harness/environment.cc.
        changes = _git(ROOT, "status", "--porcelain", "--", ":/", ":(top,exclude)results/stored")
        return _git(ROOT, "rev-parse", "--verify", "HEAD"), "yes" if changes else "no"
    return "unknown", "unknown"


def state_for_drivers() -> dict[str, str]:
    """Returns the variable that spares a driver from asking git, as long as it is built from today's sources."""
    return {"SKEWBENCH_REVISION": " ".join([sources_checksum(), *state()])} if IN_CLONE else {}


def _sources(train: Path) -> dict[str, str]:
    """Returns {path: SHA-256} for the files that a driver was built from."""
    content = train.read_bytes()
    start = content.index(FIRST_SOURCE) - HASH_LENGTH
    listing = content[start : content.index(b"\0", start)].decode()
    return {line[HASH_LENGTH + 2 :]: line[:HASH_LENGTH] for line in listing.splitlines()}


def _is_built_from_head(train: Path) -> bool:
    """Checks the driver's sources against HEAD. Other changes, such as newly stored runs, are ignored."""
    sources = _sources(train)
    for name, checksum in sources.items():
        path = ROOT / name
        if not path.exists() or hashlib.sha256(path.read_bytes()).hexdigest() != checksum:
            return False
    return not _git(ROOT, "status", "--porcelain", "--", *sources)


def driver_revision(train: Path) -> str:
    """Returns the driver's revision. Raises Error if it has none, or was built from other sources."""
    packed = BUILD / "bin/revision"  # of a bundle or an installed suite
    if packed.exists():
        revision, dirty = packed.read_text().split()
        is_clean = dirty == "no"
    else:
        revision, _ = state()
        is_clean = revision != "unknown" and _is_built_from_head(train)
    if revision == "unknown":
        raise Error("--store records the git revision, but the driver has none.\nBuild it in a git clone.")
    if not is_clean:
        raise Error(
            f"--store records the git revision, but the driver was not built from {revision[:7]}.\n"
            "Commit your changes to its sources, and run `make build`."
        )
    return revision


def copy_build(train: Path, target: Path) -> Path:
    """Makes `target` a build folder with a copy of the driver `train`, and returns the copy."""
    (target / "bin").mkdir(parents=True)
    for name in ("share", "bin/python"):  # where it looks for datasets and for PyTorch
        (target / name).symlink_to(train.parents[1] / name)
    return Path(shutil.copy(train, target / "bin"))
