"""Records which of the user's modules and data files a run reads, and tells later whether they have changed.

A case string covers only the files that its options name. The others are in the result's `environment/user_sources`.
"""

from __future__ import annotations

import functools
import os
import re
import sys
import sysconfig
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, unquote

from skewbench import paths

MOST_DATA_FILES = 1000  # per rank; a folder of images may have millions
LARGE_FILE = 1 << 28  # bytes above which size and modification time stand for the content
_SMALL_FILE = 1 << 20  # bytes up to which a checksum is not cached, because two edits may get the same time
_NOT_THE_USERS = re.compile(r"/((site|dist)-packages|__pycache__|[^/]*\.(egg|dist)-info|torchinductor_\w+|\.triton)/")
_FOLDERS_OF_OTHERS = (
    *("/proc/", "/sys/", "/etc/", "/usr/lib/", "/usr/lib64/"),
    *(f"{sysconfig.get_path(name)}/" for name in ("stdlib", "platstdlib")),
    *(f"{paths.ROOT / name}/" for name in ("jobs", "analysis", "partitions")),
    f"{os.path.dirname(os.path.abspath(__file__))}/",
    os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), ""),
)


class Source(NamedTuple):
    """A file that a run has read, or a folder that it has listed."""

    checksum: str
    role: str  # who has read it: "task" or "algorithm"
    name: str  # relative to one of search_folders(), so that it is found again in a copy of the project
    path: str  # absolute, at the time of the run

    def word(self) -> str:
        """Returns CHECKSUM:ROLE:NAME:PATH, without blanks."""
        return ":".join(quote(part, errors="surrogateescape") for part in self)


def parse(text: str) -> list[Source]:
    """Reads the words of Source.word(), which blanks separate."""
    return [Source(*(unquote(part, errors="surrogateescape") for part in word.split(":"))) for word in text.split()]


def is_users(path: str) -> bool:
    """Returns whether an absolute path lies outside the system, its caches, installed libraries and this suite."""
    return not _NOT_THE_USERS.search(f"{path}/") and not f"{path}/".startswith(_FOLDERS_OF_OTHERS)


def search_folders(options: dict, working_folder: os.PathLike | str = ".") -> dict[str, list[str]]:
    """Returns where a run with these options of the driver looks for modules, by role."""
    common = ["", *os.environ.get("PYTHONPATH", "").split(os.pathsep)]
    folders = {}
    for option, role in (("model", "task"), ("task", "task"), ("algorithm", "algorithm")):
        file = re.match(r"(.*?\.py)([@:]|$)", str(options.get(option)))
        if file:
            entries = [os.path.dirname(file[1]), *common]
            folders[role] = [os.path.abspath(os.path.join(working_folder, entry)) for entry in entries]
    return folders


def interpreter_folders() -> list[str]:
    """Returns where a function of this interpreter looks for the user's modules and data."""
    folders = [os.path.abspath(entry) for entry in [*sys.path, ""]]
    return [folder for folder in folders if is_users(folder)]


def changed(sources: Iterable[Source], folders: dict[str, list[str]] | None = None) -> list[str]:
    """Returns the present paths of the sources that have another content now.

    `folders` are the search_folders() of a run that would start now. Without them, a file that is absent does not
    count, because the result may have come from another machine.
    """
    found = []
    for source in sources:
        path = _locate(source.name, (folders or {}).get(source.role, [])) or source.path
        present = checksum(path)
        if present != source.checksum and (present or folders):
            found.append(path)
    return list(dict.fromkeys(found))


def checksum(path: str) -> str:
    """Returns the CRC-32 of a file, or of the names in a folder. It is empty for anything that cannot be read."""
    try:
        if os.path.isdir(path):
            names = sorted(name for name in os.listdir(path) if name[0] != "." and name != "__pycache__")
            return _digits(os.fsencode("/".join(names)))
        if not os.path.isfile(path):
            return ""
        status = os.stat(path)
        if status.st_size > LARGE_FILE:
            return _digits(f"{status.st_size} {status.st_mtime_ns}".encode())
        if status.st_size > _SMALL_FILE:
            return _cached_checksum(path, (status.st_ino, status.st_size, status.st_ctime_ns))
        return _digits(Path(path).read_bytes())
    except OSError:
        return ""


@functools.cache
def _cached_checksum(path: str, _version: tuple) -> str:
    return _digits(Path(path).read_bytes())


def _digits(content: bytes) -> str:
    return f"{zlib.crc32(content):08x}"


def _locate(name: str, folders: list[str]) -> str | None:
    for folder in folders:
        path = os.path.normpath(os.path.join(folder, name))
        if os.path.exists(path):
            return path
    return None


class Recorder:
    """Sees what Python opens, as an audit hook (PEP 578). It misses what libraries open in C, and child processes."""

    def __init__(self) -> None:
        self.folders: list[str] = []  # the run's search_folders()
        self._role = ""
        self._seen: set[str] = set()
        self._checksums: dict[str, str] = {}  # by path, from the time of the first reading
        self._data_files = 0

    def start(self, role: str, file: str) -> None:
        """Records until the process ends. `file` defines the "task" or "algorithm", and the case string covers it."""
        self._role = role
        self.folders = search_folders({role: file})[role]
        self.ignore(file)
        sys.addaudithook(self._hear)

    def ignore(self, path: os.PathLike | str) -> None:
        """Leaves out a file that the case string covers. Call it before the file is read."""
        self._seen.add(os.path.abspath(path))

    def words(self, earlier: Iterable[Source] = ()) -> list[str]:
        """Returns the sources so far. A resumed run adds the `earlier` ones as they are now."""
        for source in earlier:
            if source.role == self._role:
                self._note(_locate(source.name, self.folders) or source.path)
        checksums = dict(self._checksums)  # another thread may add to it
        return [Source(digits, self._role, self._name(path), path).word() for path, digits in checksums.items()]

    def _hear(self, event: str, arguments: tuple) -> None:
        if event == "open":
            self._hear_open(arguments[0], arguments[2])
        elif event in ("os.listdir", "os.scandir"):
            # Folders of modules are listed by every import, and results may lie in them.
            folder = _absolute(arguments[0])
            is_import = sys._getframe(1).f_code.co_filename.startswith("<frozen importlib")
            if not is_import and folder not in map(_absolute, sys.path):
                self._note(folder)
        elif event in ("ctypes.dlopen", "sqlite3.connect"):
            self._note(_absolute(arguments[0]))
        elif event == "import":  # it names the file of a compiled module only
            self._note(_absolute(arguments[1]))

    def _hear_open(self, file: object, flags: int) -> None:
        path = _absolute(file)
        folder, is_cached, _ = path.rpartition("/__pycache__/")
        if flags & os.O_CREAT:  # the run's own output
            self._seen.add(path)
        elif is_cached and is_users(folder) and sys._getframe(2).f_code.co_name == "get_data":
            raise FileNotFoundError(path)  # the import then reads the source, which cached bytecode might not match
        elif not os.path.isdir(path):
            self._note(path)

    def _note(self, path: str) -> None:
        if not path or path in self._seen or not is_users(path) or not os.path.exists(path):
            return
        if not path.endswith((".py", ".so")):
            if self._data_files >= MOST_DATA_FILES:
                return
            self._data_files += 1
        self._seen.add(path)  # first, because the checksum opens it again
        digits = checksum(path)
        if digits:
            self._checksums[path] = digits

    def _name(self, path: str) -> str:
        names = [os.path.relpath(path, folder) for folder in self.folders]
        inside = [name for name in names if not name.startswith("..")]
        for name in sorted(inside, key=len) + names[:1]:
            if _locate(name, self.folders) == path:
                return name
        return path


def _absolute(file: object) -> str:
    """Returns "" for a descriptor or None."""
    if not isinstance(file, (str, bytes, os.PathLike)):
        return ""
    try:
        return os.path.abspath(os.fsdecode(file))
    except FileNotFoundError:  # the working folder was deleted
        return ""


RECORDER = Recorder()  # only the Python process of a rank starts it
