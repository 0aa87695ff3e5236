"""Finds files by name in folders, archives and compressed files, however these are nested. Nothing is written."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import os
import re
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator
from pathlib import Path

from skewbench import Error

MAX_DEPTH = 6  # levels of folders, and of nested archives
MAX_ARCHIVE_BYTES = 1 << 30  # larger files in a folder are unrelated to these datasets
ARCHIVE_NAME = re.compile(r"\.(tar|tgz|tbz2?|txz|zip|deb|gz|bz2|xz)$", re.IGNORECASE)
# By their first bytes, because browsers unpack a download and keep its name.
DECOMPRESSORS: dict[bytes, Callable[[bytes], bytes]] = {
    b"\x1f\x8b\x08": gzip.decompress,
    b"BZh": bz2.decompress,
    b"\xfd7zXZ": lzma.decompress,
}
UNPACK_ERRORS = (
    OSError,
    EOFError,
    ValueError,
    RuntimeError,
    zlib.error,
    lzma.LZMAError,
    tarfile.TarError,
    zipfile.BadZipFile,
)

IsWanted = Callable[[Path], object]
Files = Iterator[tuple[Path, "bytes | Error"]]  # an Error stands for the content of a damaged file


def files_in_folder(folder: Path, is_wanted: IsWanted) -> Files:
    """Yields the wanted files below a folder, and then those in its archives."""
    files = []
    for parent, subfolders, names in os.walk(folder, followlinks=True):
        files += [Path(parent, name) for name in sorted(names) if Path(parent, name).is_file()]
        is_deepest = len(Path(parent).relative_to(folder).parts) >= MAX_DEPTH
        subfolders[:] = [] if is_deepest else sorted(subfolders)
    loose = [path for path in files if is_wanted(path)]
    archives = [path for path in files if ARCHIVE_NAME.search(path.name) and not is_wanted(path)]
    for path in loose + archives:
        if path.stat().st_size <= MAX_ARCHIVE_BYTES:
            yield from files_in(path, path.read_bytes(), is_wanted)


def files_in(path: Path, content: bytes, is_wanted: IsWanted, depth: int = 0) -> Files:
    """Yields the wanted files in the content of `path`, uncompressed. That may be the file itself."""
    try:
        is_archive = False
        for inner_path, inner in _unpack(path, content, is_wanted) if depth < MAX_DEPTH else ():
            is_archive = True
            yield from files_in(inner_path, inner, is_wanted, depth + 1)
        if not is_archive and is_wanted(path):
            yield path, content
    except UNPACK_ERRORS as error:
        yield path, Error(f"{path} is damaged: {error}")


def _unpack(path: Path, content: bytes, is_wanted: IsWanted) -> Iterator[tuple[Path, bytes]]:
    """Unpacks one level. Yields nothing for a plain file."""

    def matters(name: str) -> bool:
        return bool(is_wanted(Path(name)) or ARCHIVE_NAME.search(name))

    for start, decompress in DECOMPRESSORS.items():
        if content.startswith(start):
            yield path, decompress(content)
    if content.startswith(b"!<arch>"):  # a Debian package ends with the tar file, whose header has 60 bytes
        header = content.index(b"data.tar")
        size = int(content[header + 48 : header + 58])
        yield path, content[header + 60 : header + 60 + size]
    elif content.startswith(b"PK\x03\x04"):
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            for member in archive.infolist():
                if not member.is_dir() and matters(member.filename):
                    yield Path(f"{path}/{member.filename}"), archive.read(member)
    elif _is_tar(content):
        with tarfile.open(fileobj=io.BytesIO(content), mode="r:") as tar:
            for entry in tar:
                file = tar.extractfile(entry) if entry.isfile() else None
                if file and matters(entry.name):
                    yield Path(f"{path}/{entry.name}"), file.read()


def _is_tar(content: bytes) -> bool:
    try:
        tarfile.TarInfo.frombuf(content[: tarfile.BLOCKSIZE], "utf-8", "surrogateescape")
    except tarfile.HeaderError:
        return False
    return True
