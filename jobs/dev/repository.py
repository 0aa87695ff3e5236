"""Lists the files of a clone."""

from __future__ import annotations

import subprocess
from pathlib import Path


def files(root: Path, suffix: str | tuple[str, ...] = "") -> list[str]:
    """Returns the files that git does not ignore and whose names end with `suffix`, relative to `root`."""
    # Without safe.directory, git refuses a clone of another user, such as one that is mounted into a container.
    command = ["git", "-c", "safe.directory=*", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listing = subprocess.check_output(command, cwd=root, encoding="utf-8")
    return sorted({path for path in listing.split("\0") if path.endswith(suffix) and (root / path).is_file()})
