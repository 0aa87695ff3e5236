"""Lists the files of a clone."""

from __future__ import annotations

import subprocess
from pathlib import Path


def files(root: Path, suffix: str = "") -> list[str]:
    """Returns the files that git does not ignore and whose names end with `suffix`, relative to `root`."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listing = subprocess.check_output(command, cwd=root, encoding="utf-8")
    return sorted({path for path in listing.split("\0") if path.endswith(suffix) and (root / path).is_file()})
