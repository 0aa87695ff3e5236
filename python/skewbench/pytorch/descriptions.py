"""Describes the variables of a module, so that another process can tell which of its own differ."""

from __future__ import annotations

import argparse
import enum
import functools
import itertools
import numbers
import os
import sys
import types
import zlib
from collections.abc import Iterator, Mapping
from pathlib import PurePath

from skewbench import user_sources
from skewbench.pytorch.accesses import Names

MAX_DEPTH, MAX_ITEMS, MAX_TEXT = 5, 1000, 100
OPAQUE = "an object"  # describes what cannot be compared between processes, such as a tensor or a logger
_SCALARS = (type(None), str, bytes, range, numbers.Number, PurePath, enum.Enum)


def describe_module(module: types.ModuleType) -> dict:
    """Returns a description for each variable: a text, or a dict with the descriptions of its parts."""
    return _describe_items(vars(module), 0)


def differences(theirs: object, ours: object, names: Names, at: Names = ()) -> Iterator[tuple[Names, bool]]:
    """Yields where two descriptions may differ within `names`, and whether that is certainly another setting.

    It is not for an opaque object, nor for a part that one side lacks, as in a cache or a registry.
    """
    if isinstance(theirs, dict) and isinstance(ours, dict):
        keys = theirs.keys() | ours.keys()
        if names and (names[0] in keys or not at):
            keys &= {names[0]}
        else:  # a method may read all parts
            names = ()
        for key in keys:
            yield from differences(theirs.get(key), ours.get(key), names[1:], (*at, key))
    elif theirs == ours == OPAQUE:
        yield (*at, *names), False
    elif theirs != ours:
        is_missing_part = len(at) > 1 and (theirs is None or ours in (None, "None", "[]"))
        yield at, theirs is not None and not is_missing_part


def _describe_items(items: Mapping, depth: int) -> dict:
    described = {}
    for key, value in list(itertools.islice(items.items(), MAX_ITEMS if depth else None)):
        name = key if isinstance(key, str) else str(_describe(key, MAX_DEPTH))
        if not name.endswith("__") and not issubclass(type(value), types.ModuleType):
            try:
                described[name] = _describe(value, depth + 1)
            except Exception:  # an object's own methods may raise anything
                described[name] = OPAQUE
    return described


def _describe(value: object, depth: int) -> dict | str:
    kind = type(value)
    if issubclass(kind, _SCALARS) or (kind.__module__ == "torch" and kind.__name__ in ("dtype", "device")):
        text = repr(value)
        return text if len(text) < MAX_TEXT else str(zlib.crc32(text.encode(errors="replace")))
    if isinstance(value, types.FunctionType):
        return f"{os.path.basename(value.__code__.co_filename)}:{value.__qualname__}"
    if isinstance(value, types.BuiltinFunctionType) or (isinstance(value, type) and not _is_users(value)):
        return value.__qualname__
    if depth >= MAX_DEPTH or value is os.environ:
        return OPAQUE
    if isinstance(value, functools.partial):
        return _describe_items({"func": value.func, "args": value.args, "keywords": value.keywords}, depth)
    if isinstance(value, Mapping):
        return _describe_items(value, depth)
    if isinstance(value, (list, tuple, set, frozenset)):
        if len(value) > MAX_ITEMS:
            return f"{len(value)} items"
        parts = [str(_describe(item, depth + 1)) for item in value]
        return str(parts if isinstance(value, (list, tuple)) else sorted(parts))
    if isinstance(value, type):
        return _describe_items(_class_variables(value), depth) | {"class": value.__qualname__}
    if isinstance(value, (argparse.Namespace, types.SimpleNamespace)) or all(map(_is_users, kind.__mro__[:-1])):
        slots = {name: getattr(value, name) for name in getattr(kind, "__slots__", ()) if hasattr(value, name)}
        fields = _class_variables(kind) | slots | getattr(value, "__dict__", {})
        return _describe_items(fields, depth) | {"class": kind.__qualname__}
    return OPAQUE


def _class_variables(kind: type) -> dict[str, object]:
    """Leaves out methods and properties."""
    variables = {name: value for base in kind.__mro__[::-1] if _is_users(base) for name, value in vars(base).items()}
    return {name: value for name, value in variables.items() if not hasattr(type(value), "__get__")}


def _is_users(kind: type) -> bool:
    return kind.__module__ == "__main__" or bool(user_sources.module_file(sys.modules.get(kind.__module__)))
