"""Computes the checksums of files as the driver does, and shares its cache for large ones."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import zlib
from pathlib import Path

LARGE_FILE = 10**9  # bytes from which a checksum is cached on disk
_SMALL_FILE = 1 << 20  # bytes up to which a checksum is not cached, because two edits may get the same time
_CHECKSUM_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "skewbench/checksums")


def checksum(path: str) -> str:
    """Returns the CRC-32 of a file in hex, or "" for anything that cannot be read."""
    try:
        if not os.path.isfile(path):
            return ""
        status = os.stat(path)
        version = f"{status.st_ino}-{status.st_size}-{status.st_mtime_ns}-{status.st_ctime_ns}"
        if status.st_size >= LARGE_FILE:
            return _checksum_through_disk_cache(path, version)
        if status.st_size > _SMALL_FILE:
            return _cached_checksum(path, version)
        return f"{zlib.crc32(Path(path).read_bytes()):08x}"
    except OSError:
        return ""


@functools.cache
def _cached_checksum(path: str, _version: str) -> str:
    crc = 0
    with open(path, "rb") as file:
        while block := file.read(1 << 20):
            crc = zlib.crc32(block, crc)
    return f"{crc:08x}"


def _checksum_through_disk_cache(path: str, version: str) -> str:
    """A cache that is damaged or cannot be written only costs time."""
    entry = Path(_CHECKSUM_CACHE, version)
    with contextlib.suppress(OSError):
        crc_hex = entry.read_text(errors="replace")
        if re.fullmatch("[0-9a-f]{8}", crc_hex):
            return crc_hex
    crc_hex = _cached_checksum(path, version)
    with contextlib.suppress(OSError):
        entry.parent.mkdir(parents=True, exist_ok=True)
        entry.write_text(crc_hex)
    return crc_hex
