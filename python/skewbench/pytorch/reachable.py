"""Finds the variables in which a task or an algorithm could keep something, by following the names in its code."""

from __future__ import annotations

import io
import os
import pkgutil
import sys
import sysconfig
import types
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from skewbench.pytorch import contents
from skewbench.pytorch.contents import Contents

MAX_COST_IN_PACKAGES = 20_000  # as in Contents; the nearest come first, and all that pandas reaches takes minutes
_STANDARD_FOLDERS = [sysconfig.get_path("stdlib"), os.path.join(sysconfig.get_path("stdlib"), "lib-dynload")]
_STANDARD_LIBRARY = {*sys.builtin_module_names, *(module.name for module in pkgutil.iter_modules(_STANDARD_FOLDERS))}
_STANDARD_LIBRARY |= {"_frozen_importlib", "_frozen_importlib_external"}
# The code of these keeps nothing of a worker's.
_PLATFORM = {"torch", "numpy", "scipy", "einops", "skewbench", *contents.LOGGERS, *_STANDARD_LIBRARY}


class _Variable(NamedTuple):
    name: str
    value: object
    is_installed: bool = False  # whether an installed package names it, and not the user's own code


def survey(roots: Iterable[tuple[str, object]]) -> dict[str, Contents]:
    """Returns the contents of these named values, of the environment, and of all that their code names."""
    environment = [entry for entry in os.environb.items() if not entry[0].startswith(b"TORCH")]  # it sets some late
    waiting = deque([_Variable("os.environ", repr(environment))])
    waiting.extend(_Variable(name, value) for name, value in roots)
    found: dict[str, Contents] = {}
    followed: set[int] = set()
    cost_in_packages = 0
    while waiting:
        variable = waiting.popleft()
        if variable.name in found or (variable.is_installed and cost_in_packages > MAX_COST_IN_PACKAGES):
            continue
        held = Contents(variable.value)
        found[variable.name] = held
        if variable.is_installed:
            cost_in_packages += held.cost
        parts = [part for part in held.objects if id(part) not in followed]
        followed.update(map(id, parts))
        waiting.extend(_behind(variable, parts))
    return found


def _behind(variable: _Variable, parts: list[object]) -> Iterator[_Variable]:
    """Yields what the classes, functions and open files among a variable's parts lead to."""
    for part in parts:
        if isinstance(part, type):
            yield from _of_class(part)
        elif isinstance(part, types.FunctionType):
            yield from _named_by(part)
    files = [_state_of_file(part) for part in parts if isinstance(part, io.IOBase)]
    if files:
        yield _Variable(f"{variable.name}'s file", files, variable.is_installed)


def _of_class(kind: type) -> Iterator[_Variable]:
    for base in kind.__mro__:
        if not _is_platform(base.__module__):
            is_installed = contents.is_library(sys.modules.get(base.__module__))
            yield _Variable(f"class {base.__module__}.{base.__qualname__}", contents.variables(base), is_installed)


def _named_by(function: types.FunctionType) -> Iterator[_Variable]:
    """Yields the globals and the attributes of modules that a function names. Those that are absent are None.

    Compiled code lists `a.b.c` as three loose names. So each name is tried in each module that any of them leads to.
    """
    home = function.__globals__.get("__name__", "")
    if _is_platform(home):
        return
    is_installed = contents.is_library(sys.modules.get(home))
    names = dict.fromkeys(filter(str.isidentifier, contents.names_in(function.__code__)))  # pytest adds others
    spaces = [function.__globals__, *(vars(sys.modules[name]) for name in names if sys.modules.get(name))]
    for space in spaces:  # it grows
        if is_installed and _is_platform(space.get("__name__")):
            continue
        for name in names:
            value = space.get(name)
            if not isinstance(value, types.ModuleType):
                yield _Variable(f"{space.get('__name__')}.{name}", value, is_installed)
            elif not any(vars(value) is other for other in spaces):
                spaces.append(vars(value))


def _state_of_file(file: Any) -> object:
    if file in (sys.stdout, sys.stderr) or file.closed or not file.readable():  # a log is only written
        return None
    if hasattr(file, "getvalue"):
        return file.getvalue()
    file.flush()
    return os.fstat(file.fileno()).st_mtime_ns, file.tell() if file.seekable() else 0


def _is_platform(module: object) -> bool:
    return str(module).partition(".")[0] in _PLATFORM
