"""Notices if an algorithm changes a variable that outlives its step."""

from __future__ import annotations

import functools
import gc
import io
import sys
import types
from collections.abc import Iterator
from pathlib import Path

from skewbench.pytorch import contents, reachable
from skewbench.pytorch.contents import Contents


class SharedVariables:
    """Holds checksums from before the first step: of all the user's globals, and of all that the algorithm reaches.

    Attributes:
        cost: the work of the last comparison, as in Contents.
        open_files: those that the last comparison has met, and the standard outputs.
    """

    def __init__(self, function: functools.partial) -> None:
        self.cost = 0
        self.open_files: list[io.IOBase] = []
        self._function = function
        self._imported = len(sys.modules)
        self._modules = _users_modules()
        self._first = {name: found.checksum for name, found in self._survey().items()}

    def changed(self) -> list[str]:
        """Returns the names of the variables that have changed, and of the caches that differ from their function."""
        self._add_late_imports()
        users_globals = self._users_globals()
        present = self._survey()
        self.cost = sum(found.cost for found in present.values())
        parts = [part for found in present.values() for part in found.objects]
        self.open_files = [part for part in (sys.__stdout__, sys.__stderr__, *parts) if isinstance(part, io.IOBase)]

        changed = []
        for name, found in present.items():
            changed += [getattr(cache, "__name__", name) for cache in found.caches if not self._is_faithful(cache)]
            if name not in users_globals:  # a new global is a change, but a package that a step has imported is none
                self._first.setdefault(name, found.checksum)
            if found.checksum != self._first.get(name):
                changed.append(name)
        return changed

    def _users_globals(self) -> dict[str, object]:
        home = getattr(self._function.func, "__globals__", {})  # a function from a notebook has no module
        found = _globals_of(types.SimpleNamespace(**home), "")
        for name, module in self._modules.items():
            if vars(module) is not home:
                found |= _globals_of(module, f"{name}.")
        return found

    def _survey(self) -> dict[str, Contents]:
        found = {name: Contents(value) for name, value in self._users_globals().items()}
        return found | reachable.survey([("algorithm()", self._function)])

    def _add_late_imports(self) -> None:
        if len(sys.modules) == self._imported:
            return
        self._imported = len(sys.modules)
        for name, module in _users_modules().items():
            if name not in self._modules:
                self._modules[name] = module
                self._first |= _checksums_at_import(name, module)

    def _is_faithful(self, cache: functools._lru_cache_wrapper) -> bool:
        """Returns whether each entry is what the function gives now. Such a cache may grow without harm."""
        for arguments, keywords in _cached_calls(cache):
            kept = Contents(cache(*arguments, **keywords))
            self.cost += 10 * kept.cost  # a value is cached because it is slow to compute
            try:
                if Contents(cache.__wrapped__(*arguments, **keywords)).checksum != kept.checksum:
                    return False
            except Exception:  # it has worked before, so it depends on more than its arguments
                return False
        return True


def _users_modules() -> dict[str, types.ModuleType]:
    return {name: module for name, module in list(sys.modules.items()) if contents.is_users(module)}


def _globals_of(module: object, prefix: str) -> dict[str, object]:
    variables = contents.variables(module)
    return {prefix + name: value for name, value in variables.items() if not isinstance(value, types.ModuleType)}


def _checksums_at_import(name: str, module: types.ModuleType) -> dict[str, int]:
    """A step may have changed the module that it has imported, so a second copy shows how that began."""
    fresh = types.ModuleType(name)
    vars(fresh).update({key: value for key, value in vars(module).items() if key.endswith("__")})
    file = str(module.__file__)
    sys.modules[name] = fresh
    try:
        exec(compile(Path(file).read_bytes(), file, "exec", dont_inherit=True), vars(fresh))
        return {key: Contents(value).checksum for key, value in _globals_of(fresh, f"{name}.").items()}
    finally:
        sys.modules[name] = module


def _cached_calls(cache: functools._lru_cache_wrapper) -> Iterator[tuple[tuple, dict]]:
    """Yields the arguments and keywords of each entry. Only the garbage collector shows a cache's table.

    The key of f(1, b=2.0) is (1, mark, "b", 2.0), where the mark is a plain object. A typed cache appends int, float.
    The key of f(1) may be a bare 1.
    """
    tables = [part for part in gc.get_referents(cache) if type(part) is dict and part is not vars(cache)]
    for key in list(tables[-1]):
        words = key if type(key) is tuple else (key,)
        mark = next((at for at, word in enumerate(words) if type(word) is object), None)
        is_typed = cache.cache_parameters()["typed"]
        if mark is None:
            yield (words[: len(words) // 2] if is_typed else words), {}
            continue
        pairs = words[mark + 1 :]
        if is_typed:
            keywords = (len(pairs) - mark) // 3  # each has a name, a value and a type
            pairs = pairs[: 2 * keywords]
        yield words[:mark], dict(zip(pairs[::2], pairs[1::2]))
