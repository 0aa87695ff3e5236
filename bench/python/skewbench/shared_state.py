"""Notices if an algorithm keeps anything outside w.state(). A rank's workers would share it, and a restart lose it."""

from __future__ import annotations

import functools
import gc
import sys
import types
from collections.abc import Iterator
from pathlib import Path

from skewbench import Error, contents
from skewbench.contents import Contents


class SharedState:
    """All that outlives a call of the algorithm, as it was before the first one.

    Attributes:
        cost: the work of the last comparison, as in Contents.
    """

    def __init__(self, function: functools.partial) -> None:
        self.cost = 0
        self._function = function
        self._imported = len(sys.modules)
        self._modules = _users_modules()
        self._first = {name: Contents(value).checksum for name, value in self._variables()}

    def require_unchanged(self) -> None:
        """Raises Error if a variable has other contents, or if a cache has others than its function returns."""
        self._add_late_imports()
        self.cost = 0
        for name, value in self._variables():
            present = Contents(value)
            self.cost += present.cost
            changed = [getattr(cache, "__name__", name) for cache in present.caches if not self._is_faithful(cache)]
            if present.checksum != self._first.get(name):
                changed.append(name)
            if changed:
                raise Error(
                    f"the algorithm changes `{changed[0]}`, which the workers of a rank share and no checkpoint holds; "
                    "keep values in w.state(), and draw from w.generator"
                )

    def _variables(self) -> Iterator[tuple[str, object]]:
        home = getattr(self._function.func, "__globals__", {})
        yield from _named(types.SimpleNamespace(**home), "")
        for name, module in self._modules.items():
            if vars(module) is not home:
                yield from _named(module, f"{name}.")
        yield "algorithm()", self._function

    def _add_late_imports(self) -> None:
        """A step may have changed the module that it has imported, so a second copy shows how that began."""
        if len(sys.modules) == self._imported:
            return
        self._imported = len(sys.modules)
        for name, module in _users_modules().items():
            if name in self._modules:
                continue
            self._modules[name] = module
            fresh = types.ModuleType(name)
            vars(fresh).update({key: value for key, value in vars(module).items() if key.endswith("__")})
            file = str(module.__file__)
            sys.modules[name] = fresh
            try:
                exec(compile(Path(file).read_bytes(), file, "exec", dont_inherit=True), vars(fresh))
                self._first.update({key: Contents(value).checksum for key, value in _named(fresh, f"{name}.")})
            finally:
                sys.modules[name] = module

    def _is_faithful(self, cache: functools._lru_cache_wrapper) -> bool:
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


def _named(module: object, prefix: str) -> Iterator[tuple[str, object]]:
    for name, value in contents.variables(module).items():
        if not isinstance(value, types.ModuleType):
            yield prefix + name, value


def _cached_calls(cache: functools._lru_cache_wrapper) -> Iterator[tuple[tuple, dict]]:
    """Decodes a cache's keys: the arguments, a plain object, names and values in turn, and perhaps the types."""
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
            pairs = pairs[: (len(pairs) - mark) // 3 * 2]
        yield words[:mark], dict(zip(pairs[::2], pairs[1::2]))
