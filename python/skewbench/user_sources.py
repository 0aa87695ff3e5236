"""The checksums of the user's modules and task, which a result records in `environment/user_sources`.

The case string covers the file that it names. docs/own_model.md says when a result is outdated.
"""

from __future__ import annotations

import os
import re
import sys
import sysconfig
import time
import types
from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import quote, unquote

from skewbench.file_checksum import checksum

TASK = "task()"  # the name of the source that stands for the samples and the model
COMMON_SEED = 1  # a task may depend on the seed, so runs of different seeds compare their tasks under this one
COMMON_TASK = f"task(seed{COMMON_SEED})"  # the name of that source; its path is TASK
ANSWER_FILE = "SKEWBENCH_TASK_CHECKSUM_TO"  # with this variable, a run only writes TASK's checksum and size there
UNKNOWN = "edited"  # replaces the checksum of a module that may have been edited since its import

_MODULE_SUFFIXES = (".py", ".so")
_INSTALLED = re.compile(r"/((site|dist)-packages|lib-dynload|\.cache|\.triton|torchinductor_\w+)/")
_TEMPORARY = re.compile(r"/tmp\w{8}(/|\.py$)")  # the names that the module tempfile chooses
_OTHER_FOLDERS = (sysconfig.get_path("stdlib"), sysconfig.get_path("platstdlib"), os.path.dirname(__file__))


class Source(NamedTuple):
    """A module that a run has imported, or TASK. Up to version 2.0, also a data file, variable or package."""

    checksum: str
    role: str  # who has imported it: "task" or "algorithm"
    name: str  # relative to one of search_folders(), so that it is found again in a copy of the project
    path: str  # absolute, at the time of the run; TASK for a task

    @property
    def is_module(self) -> bool:
        return os.path.isabs(self.path) and self.path.endswith(_MODULE_SUFFIXES)

    def word(self) -> str:
        """Returns CHECKSUM:ROLE:NAME:PATH, without spaces."""
        return ":".join(quote(part, safe="/()", errors="surrogateescape") for part in self)


def parse(text: str) -> list[Source]:
    """Parses a space-separated list of Source.word()."""
    return [Source(*(unquote(part, errors="surrogateescape") for part in word.split(":"))) for word in text.split()]


def module_file(module: object) -> str:
    """Returns the absolute path of a module of the user's, or "" for any other.

    The others are those of the standard library, installed packages, caches, this suite and PyTorch.
    """
    if not issubclass(type(module), types.ModuleType):
        return ""
    variables = object.__getattribute__(module, "__dict__")  # any other access would load a lazy module
    file = variables.get("__file__")
    if not isinstance(file, str) or not file.endswith(_MODULE_SUFFIXES):
        return ""
    if str(variables.get("__name__")).partition(".")[0] == "torch":  # wherever it was built, or generates code
        return ""
    path = os.path.abspath(file)
    if _INSTALLED.search(path) or any(path.startswith(f"{folder}/") for folder in _OTHER_FOLDERS):
        return ""
    return path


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


def changed(sources: Iterable[Source], folders: dict[str, list[str]] | None = None) -> list[str]:
    """Returns the current paths of the modules whose content has changed. sweep/current_task.py checks TASK.

    `folders` are the search_folders() of a run that would start now. Without them, a file that is absent does not
    count, because the result may have come from another machine.
    """
    found = []
    for source in sources:
        if not source.is_module:
            continue
        path = _locate(source.name, (folders or {}).get(source.role, [])) or source.path
        current = checksum(path)
        if current != source.checksum and (current or folders):
            found.append(path)
    return list(dict.fromkeys(found))


def _locate(name: str, folders: list[str]) -> str | None:
    for folder in folders:
        path = os.path.normpath(os.path.join(folder, name))
        if os.path.exists(path):
            return path
    return None


class ImportedModules:
    """The user's modules in a process that serves the "task" or "algorithm" in `file`. Create it before that runs."""

    def __init__(self, role: str, file: str) -> None:
        self._role = role
        self._file = os.path.abspath(file)
        self._folders = search_folders({role: file})[role]
        self._start_time = time.time()
        self._sources: dict[str, Source] = {}  # by path, as they were when they were first seen

    def sources(self, earlier: Iterable[Source] = ()) -> list[Source]:
        """Returns those imported so far. A resumed run adds its `earlier` ones, which it may import only later."""
        files = [module_file(module) for module in list(sys.modules.values())]
        for source in earlier:
            if source.is_module and source.role == self._role:
                files.append(_locate(source.name, self._folders) or source.path)
        for path in files:
            if path == self._file or path in self._sources or not os.path.isfile(path):
                continue
            is_newer_than_run = self._start_time < os.path.getmtime(path) <= time.time()
            if is_newer_than_run and _TEMPORARY.search(path):  # a library has generated it
                continue
            version = UNKNOWN if is_newer_than_run else checksum(path)
            self._sources[path] = Source(version, self._role, self._name(path), path)
        return list(self._sources.values())

    def _name(self, path: str) -> str:
        names = [os.path.relpath(path, folder) for folder in self._folders]
        inside = [name for name in names if not name.startswith("..")]
        for name in sorted(inside, key=len) + names[:1]:
            if _locate(name, self._folders) == path:
                return name
        return path
