"""Records which of the user's modules, files, variables and packages a run reads, and detects changes.

A case string covers only the files that its options name. The others are in the result's `environment/user_sources`.
"""

from __future__ import annotations

import contextlib
import functools
import json
import math
import os
import re
import sys
import sysconfig
import time
import types
import zlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, unquote

from skewbench import Error, packages, paths

TASK = "task()"  # the name of the source that stands for the samples and the model
COMMON_SEED = 1  # a task may depend on the seed, so runs of different seeds compare their tasks under this one
COMMON_TASK = f"task(seed{COMMON_SEED})"  # the name of that source; its path is TASK
ANSWER_FILE = "SKEWBENCH_TASK_CHECKSUM_TO"  # with this variable, a run only writes the checksum of TASK there
SUBMITTED_FILE = "SKEWBENCH_SUBMITTED_SOURCES"  # this variable names a JSON file with the snapshot() of a submission
_SNAPSHOT_FOLDERS = 500  # per search folder, which may be a whole home folder
_VARIABLE = "environ."  # prefix of a source that is an environment variable
_PACKAGE = "package."  # and that of an installed package
_SET_BY_LAUNCHERS = re.compile(
    r"(SLURM|OMPI|PMIX?|SKEWBENCH)_.*|PYTHON.*|.*_(NUM_THREADS|VISIBLE_DEVICES)|HOSTNAME|TMPDIR"
)
_NON_READING_PACKAGES = ("pathlib", "posixpath", "genericpath", "os", "argparse", "logging")
MAX_DATA_FILES = 1000  # per rank; a folder of images may have millions
LARGE_FILE = 10**9  # bytes from which a checksum is cached on disk
_SMALL_FILE = 1 << 20  # bytes up to which a checksum is not cached, because two edits may get the same time
_LIBRARY_PATH = re.compile(r"/((site|dist)-packages|__pycache__|[^/]*\.(egg|dist)-info|torchinductor_\w+|\.triton)/")
_CACHES = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "")
_CHECKSUM_CACHE = f"{_CACHES}skewbench/checksums/"
_EXCLUDED_FOLDERS = (
    _CHECKSUM_CACHE,
    *("/proc/", "/sys/", "/etc/", "/usr/lib/", "/usr/lib64/"),
    *(f"{sysconfig.get_path(name)}/" for name in ("stdlib", "platstdlib")),
    f"{paths.ROOT / 'jobs'}/",
    f"{os.path.dirname(os.path.abspath(__file__))}/",
)


class Source(NamedTuple):
    """A file, variable or package that a run has read, a folder that it has listed, or TASK."""

    checksum: str
    role: str  # who has read it: "task" or "algorithm"
    name: str  # relative to one of search_folders(), so that it is found again in a copy of the project
    path: str  # absolute, at the time of the run; the name again if it is not a file

    def word(self) -> str:
        """Returns CHECKSUM:ROLE:NAME:PATH, without spaces."""
        return ":".join(quote(part, safe="/()", errors="surrogateescape") for part in self)


def parse(text: str) -> list[Source]:
    """Parses a space-separated list of Source.word()."""
    return [Source(*(unquote(part, errors="surrogateescape") for part in word.split(":"))) for word in text.split()]


def is_users(path: str, with_caches: bool = False) -> bool:
    """Returns whether an absolute path lies outside the system, installed libraries, this suite and ~/.cache."""
    if not with_caches and f"{path}/".startswith(_CACHES):
        return False
    return not _LIBRARY_PATH.search(f"{path}/") and not f"{path}/".startswith(_EXCLUDED_FOLDERS)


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
    """Returns the current paths of the sources whose content has changed.

    `folders` are the search_folders() of a run that would start now. Without them, a file that is absent does not
    count, because the result may have come from another machine. Nor do variables and packages.
    sweep/current_task.py checks TASK.
    """
    found = []
    for source in sources:
        if source.path == TASK:
            continue
        if source.path.startswith((_VARIABLE, _PACKAGE)):
            if folders and _current_setting_checksum(source, folders.get(source.role, [])) != source.checksum:
                found.append(source.name)
            continue
        path = _locate(source.name, (folders or {}).get(source.role, [])) or source.path
        current = checksum(path)
        if current != source.checksum and (current or folders):
            found.append(path)
    return list(dict.fromkeys(found))


def snapshot(folders: Iterable[str]) -> dict[str, str]:
    """Returns {path: version} for the files that a run with these search_folders() might read.

    The files that it needs are not known in advance. The run compares those that it does read.
    """
    versions = {path: _version(path) for path in _server_modules()}
    for folder in folders:
        files = _nearest_files(folder)
        modules = [path for path in files if path.endswith((".py", ".so"))]
        data = [path for path in files if not path.endswith((".py", ".so"))]
        for path in modules + data[:MAX_DATA_FILES]:
            versions[os.path.realpath(path)] = _version(path)
    return versions


def _server_modules() -> list[str]:
    """Lists the modules of this package that run beside the driver, and so must be of its version."""
    return [str(path) for path in [*paths.PACKAGE.glob("*.py"), *paths.PACKAGE.glob("pytorch/**/*.py")]]


def _nearest_files(top: str) -> list[str]:
    """Lists the user's files below a folder, breadth first. Excludes hidden ones, the build and the results."""
    files, folders = [], [top]
    excluded = (str(paths.BUILD), str(paths.WORK / "results"))
    for folder in folders:
        with contextlib.suppress(OSError), os.scandir(folder) as entries:
            for entry in entries:
                if entry.name.startswith(".") or entry.path in excluded or not is_users(entry.path):
                    continue
                if entry.is_file():
                    files.append(entry.path)
                elif len(folders) < _SNAPSHOT_FOLDERS:
                    folders.append(entry.path)
    return files


def _version(path: str) -> str:
    """Returns a file's checksum, or its size and time if it is too large to read just in case."""
    with contextlib.suppress(OSError):
        status = os.stat(path)
        if status.st_size > _SMALL_FILE:
            return f"{status.st_size} {int(status.st_mtime)}"
    return checksum(path)


def checksum(path: str) -> str:
    """Returns the CRC-32 of a file, or of the names in a folder. It is empty for anything that cannot be read."""
    try:
        if os.path.isdir(path):
            names = sorted(name for name in os.listdir(path) if name[0] != "." and name != "__pycache__")
            return _crc32(os.fsencode("/".join(names)))
        if not os.path.isfile(path):
            return ""
        status = os.stat(path)
        version = f"{status.st_ino}-{status.st_size}-{status.st_mtime_ns}-{status.st_ctime_ns}"
        if status.st_size >= LARGE_FILE:
            return _checksum_through_disk_cache(path, version)
        if status.st_size > _SMALL_FILE:
            return _cached_checksum(path, version)
        return _crc32(Path(path).read_bytes())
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


def _crc32(content: bytes) -> str:
    return f"{zlib.crc32(content):08x}"


def _variable_checksum(value: str | None) -> str:
    return _crc32(ascii(value).encode())


def _package_checksum(record: Path | None) -> str:
    return _crc32(os.fsencode(record.name.lower())) if record else ""


def _current_setting_checksum(source: Source, folders: list[str]) -> str:
    """Returns the checksum of a variable or a package, as a run that starts now would find it."""
    if source.name.startswith(_VARIABLE):
        return _variable_checksum(os.environ.get(source.name.removeprefix(_VARIABLE)))
    installed = packages.installed([*folders, *packages.rank_search_path()])
    return _package_checksum(installed.get(source.name.removeprefix(_PACKAGE)))


def _locate(name: str, folders: list[str]) -> str | None:
    for folder in folders:
        path = os.path.normpath(os.path.join(folder, name))
        if os.path.exists(path):
            return path
    return None


class Recorder:
    """Records opened files with an audit hook (PEP 578). C libraries bypass it, so their arguments count."""

    def __init__(self) -> None:
        self.folders: list[str] = []  # the run's search_folders()
        self._role = ""
        self._seen: set[str] = set()
        self._checksums: dict[str, str] = {}  # by path, from the time of the first reading
        self._data_files = 0
        self._named: set[str] = set()  # what the user's code has passed to libraries, and may name a file
        self._settings: dict[str, str] = {}  # the checksums of variables and packages
        self._tasks: dict[str, str] = {}  # those of TASK and COMMON_TASK
        self._variables_at_start: dict[str, str] = {}
        self._submitted: dict[str, str] = {}  # the snapshot() from the submission of this job
        self._submission_time = math.inf
        self._edited: list[str] = []  # the files that differed from it when they were read
        self._start_time = time.time()

    def start(self, role: str, file: str) -> None:
        """Records until the process ends. `file` defines the "task" or "algorithm", and the case string covers it."""
        self._role = role
        self.folders = search_folders({role: file})[role]
        self.ignore(file)
        if SUBMITTED_FILE in os.environ:
            self._submitted = json.loads(Path(os.environ[SUBMITTED_FILE]).read_text())
            self._submission_time = os.path.getmtime(os.environ[SUBMITTED_FILE])
            self._edited = [path for path in _server_modules() if self._changed_since_submission(path)]
        sys.addaudithook(self._audit_hook)
        self._variables_at_start = dict(os.environ)
        _watch_variables(self._record_variable)

    @contextlib.contextmanager
    def loading(self) -> Iterator[None]:
        """Surrounds the user's file and task(). A file whose name they pass to a library counts as read."""
        earlier = sys.gettrace()
        sys.settrace(self._trace_call)
        try:
            yield
        finally:
            sys.settrace(earlier)
        for path in map(os.path.abspath, self._named):
            if os.path.isfile(path) and os.path.getmtime(path) < self._start_time:  # or else the run wrote it
                self._record_file(path)

    def note_task(self, crc_hex: str, common: str) -> None:
        """Records the checksums of TASK and of COMMON_TASK, which may be "". Exits if only asked for TASK."""
        self._tasks = {TASK: crc_hex, COMMON_TASK: common}
        if ANSWER_FILE in os.environ:
            Path(os.environ[ANSWER_FILE]).write_text(crc_hex)
            os._exit(0)

    def ignore(self, path: os.PathLike | str) -> None:
        """Excludes a file that the case string covers. Call it before the file is read."""
        self._seen.add(os.path.abspath(path))

    def words(self, earlier: Iterable[Source] = ()) -> list[str]:
        """Returns the sources so far. A resumed run adds the `earlier` ones as they are now.

        Raises Error if one has changed since the job was submitted.
        """
        self._settings |= {_PACKAGE + name: _package_checksum(record) for name, record in packages.imported().items()}
        for source in earlier:
            if source.role != self._role or source.path == TASK:
                continue
            if source.path.startswith(_VARIABLE):
                self._record_variable(source.name.removeprefix(_VARIABLE))
            elif source.path.startswith(_PACKAGE):
                record = packages.installed(sys.path).get(source.name.removeprefix(_PACKAGE))
                self._settings[source.name] = _package_checksum(record)
            else:
                self._record_file(_locate(source.name, self.folders) or source.path)
        if self._edited:
            raise Error(f"{self._edited[0]} has changed since this job was submitted; submit the case again")
        checksums, others = dict(self._checksums), dict(self._settings)  # another thread may add to them
        sources = [Source(crc_hex, self._role, self._name(path), path) for path, crc_hex in checksums.items()]
        sources += [Source(crc_hex, self._role, name, name) for name, crc_hex in others.items()]
        sources += [Source(crc_hex, self._role, name, TASK) for name, crc_hex in self._tasks.items() if crc_hex]
        return [source.word() for source in sources]

    def _record_variable(self, name: str) -> None:
        self._settings[_VARIABLE + name] = _variable_checksum(self._variables_at_start.get(name))

    def _audit_hook(self, event: str, arguments: tuple) -> None:
        if event == "open":
            self._on_open(arguments[0], arguments[2])
        elif event in ("os.listdir", "os.scandir"):
            # Folders of modules are listed by every import, and results may lie in them.
            folder = _absolute(arguments[0])
            is_import = sys._getframe(1).f_code.co_filename.startswith("<frozen importlib")
            if not is_import and folder not in map(_absolute, sys.path):
                self._record_file(folder)
        elif event in ("ctypes.dlopen", "sqlite3.connect"):
            self._record_file(_absolute(arguments[0]))
        elif event == "import":  # it names the file of a compiled module only
            self._record_file(_absolute(arguments[1]))

    def _trace_call(self, frame: types.FrameType, _event: str, _value: object) -> None:
        if frame.f_back and _is_user_code(frame.f_back.f_code.co_filename):
            package = frame.f_globals.get("__name__", "").partition(".")[0]
            if not _is_user_code(frame.f_code.co_filename) and package not in _NON_READING_PACKAGES:
                self._record_names(dict(frame.f_locals), depth=4)

    def _record_names(self, value: object, depth: int) -> None:
        if len(self._named) >= MAX_DATA_FILES:
            return
        if type(value) is str or issubclass(type(value), Path):
            if "." in str(value)[-16:-1]:  # a suffix, unlike the end of a sentence
                self._named.add(str(value))
        elif depth and (type(value) is dict or type(value) is list or type(value) is tuple) and len(value) < 100:
            for part in value.values() if isinstance(value, dict) else value:
                self._record_names(part, depth - 1)

    def _on_open(self, file: object, flags: int) -> None:
        path = _absolute(file)
        folder, is_cached, _ = path.rpartition("/__pycache__/")
        if flags & os.O_CREAT:  # the run's own output
            self._seen.add(path)
        elif is_cached and is_users(folder) and sys._getframe(2).f_code.co_name == "get_data":
            raise FileNotFoundError(path)  # the import then reads the source, which cached bytecode might not match
        elif not os.path.isdir(path):
            self._record_file(path)

    def _record_file(self, path: str) -> None:
        with_caches = self._role == "algorithm"  # what a task takes from there shows in the checksum of TASK
        if not path or path in self._seen or not is_users(path, with_caches) or not os.path.exists(path):
            return
        if not path.endswith((".py", ".so")):
            if self._data_files >= MAX_DATA_FILES:
                return
            self._data_files += 1
        self._seen.add(path)  # first, because the checksum opens it again
        crc_hex = checksum(path)
        if crc_hex:
            self._checksums[path] = crc_hex
        if self._changed_since_submission(path):
            self._edited.append(path)

    def _changed_since_submission(self, path: str) -> bool:
        submitted = self._submitted.get(os.path.realpath(path))
        if submitted:
            return submitted != _version(path)
        # The snapshot lacks the modules of a folder that the user's code adds to sys.path.
        return (
            path.endswith(".py")
            and is_users(path)
            and self._submission_time < os.path.getmtime(path) < self._start_time
        )

    def _name(self, path: str) -> str:
        names = [os.path.relpath(path, folder) for folder in self.folders]
        inside = [name for name in names if not name.startswith("..")]
        for name in sorted(inside, key=len) + names[:1]:
            if _locate(name, self.folders) == path:
                return name
        return path


def _watch_variables(note: Callable[[str], object]) -> None:
    """Calls `note` for each environment variable that the user's code reads. Python has no audit event for that."""

    class Watched(os._Environ):
        iterating_code = None  # the code that has asked for all variables, as dict(os.environ) does

        def __iter__(self):
            self.iterating_code = _calling_code()
            return super().__iter__()

        def __getitem__(self, name):
            code = _calling_code()
            is_explicit = code is not self.iterating_code or name in code.co_consts
            if is_explicit and _is_user_code(code.co_filename) and not _SET_BY_LAUNCHERS.fullmatch(name):
                note(name)
            return super().__getitem__(name)

    os.environ.__class__ = Watched


def _calling_code() -> types.CodeType:
    frame = sys._getframe(2)
    while frame.f_back and frame.f_globals.get("__name__") in ("os", "collections.abc", "_collections_abc"):
        frame = frame.f_back
    return frame.f_code


@functools.cache
def _is_user_code(file: str) -> bool:
    return not file.startswith(("<frozen", "<string")) and is_users(file)


def _absolute(file: object) -> str:
    """Returns "" for a descriptor or None."""
    if not isinstance(file, (str, bytes, os.PathLike)):
        return ""
    try:
        return os.path.abspath(os.fsdecode(file))
    except FileNotFoundError:  # the working folder was deleted
        return ""


RECORDER = Recorder()  # only the Python process of a rank starts it
