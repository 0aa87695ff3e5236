"""Finds in bytecode which variables of the user's modules some code reads and writes. Cells may have no source."""

from __future__ import annotations

import dis
import importlib.util
import inspect
import sys
import types
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from skewbench import user_sources

Names = tuple[str, ...]  # a variable, and attributes or keys below it
MUTATING_METHODS = {"add", "append", "clear", "extend", "insert", "load_state_dict", "remove", "update"}


class Access(NamedTuple):
    """`config.SIZES["width"]` has the file of config, and the names ("SIZES", "width")."""

    file: str  # "" if the variable is not of a module of the user's
    names: Names
    is_write: bool
    code: types.CodeType


def direct(code: types.CodeType, namespace: dict) -> Iterator[Access]:
    """Yields the accesses of this code and the code nested in it. `namespace` holds its global variables."""
    return (access for access, _ in _find(code, namespace, {}))


def reachable(roots: Iterable[tuple[types.CodeType, dict]]) -> Iterator[Access]:
    """Yields the direct() accesses of the roots, and of all functions of the user's modules that they lead to."""
    pending = list(roots)
    seen = set()
    while pending:
        for access, value in _find(*pending.pop(), {}):
            yield access
            if access.file and isinstance(value, types.FunctionType) and value not in seen:
                seen.add(value)
                if user_sources.module_file(_module_of(value.__globals__)):
                    pending.append((value.__code__, value.__globals__))


def _module_of(namespace: dict) -> types.ModuleType | None:
    """Returns None for the copy of a namespace that comes with a pickled function."""
    module = sys.modules.get(namespace.get("__name__", ""))
    return module if getattr(module, "__dict__", None) is namespace else None


def _find(code: types.CodeType, namespace: dict, outer_imports: dict) -> Iterator[tuple[Access, object]]:
    """Yields each access with the value of its variable."""
    imports = dict(outer_imports)  # the modules that `import` has bound, by name
    steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
    imported = None
    for at, step in enumerate(steps):
        name = step.argval[-1] if isinstance(step.argval, tuple) and "FAST" in step.opname else step.argval
        names: Names = (name,)
        owner, is_write = _module_of(namespace), False
        if step.opname == "IMPORT_NAME":
            level, from_list = steps[at - 2].argval, steps[at - 1].argval
            imported = _imported_module("." * level + (name if from_list else name.partition(".")[0]), namespace)
            if not from_list:
                imports[_stored_name(steps[at + 1])] = imported
            continue
        if step.opname == "IMPORT_FROM":
            owner = imported
            imports[_stored_name(steps[at + 1])] = vars(imported).get(name) if imported else None
        elif step.opname == "STORE_GLOBAL":
            is_write = True
        elif step.opname in ("LOAD_GLOBAL", "LOAD_NAME", "LOAD_DEREF") or "LOAD_FAST" in step.opname:
            names, is_write = _follow(names, steps[at + 1 : at + 16])
            if step.opname in ("LOAD_GLOBAL", "LOAD_NAME"):
                root = namespace.get(name)
            else:
                owner, root = None, imports.get(name, sys.modules.get(name) if "DEREF" in step.opname else None)
            if _is_module(root):
                owner, names = root, names[1:]
        else:
            continue
        while owner and names and _is_module(vars(owner).get(names[0])):
            owner, names = vars(owner)[names[0]], names[1:]
        if names or step.opname != "IMPORT_FROM":
            value = vars(owner).get(names[0]) if owner and names else None
            yield Access(user_sources.module_file(owner), names, is_write, code), value
    for constant in code.co_consts:
        if inspect.iscode(constant):
            yield from _find(constant, namespace, imports)


def _follow(names: Names, steps: list[dis.Instruction]) -> tuple[Names, bool]:
    """Extends a variable by the attributes and keys that follow it. Also returns whether the last one is written."""
    while steps:
        step, *steps = steps
        after = steps[0] if steps else step
        is_key = step.opname == "LOAD_CONST" and isinstance(step.argval, str)
        if step.opname in ("LOAD_ATTR", "LOAD_METHOD"):
            if step.argval in MUTATING_METHODS:
                return names, True
            names += (step.argval,)
        elif step.opname == "STORE_ATTR":
            return (*names, step.argval), True
        elif step.opname.startswith("LOAD_") and after.opname == "STORE_SUBSCR":
            return (*names, step.argval) if is_key else names, True
        elif is_key and (after.opname == "BINARY_SUBSCR" or after.argrepr == "[]"):
            names, steps = (*names, step.argval), steps[1:]
        elif step.opname in ("COPY", "DUP_TOP") and after.opname == "LOAD_ATTR":  # `config.WIDTH *= 2`
            return (*names, after.argval), True
        else:
            break
    return names, False


def _stored_name(step: dis.Instruction) -> str:
    return step.argval[0] if isinstance(step.argval, tuple) else step.argval  # Python 3.13 joins a store and a load


def _imported_module(name: str, namespace: dict) -> types.ModuleType | None:
    try:
        module = sys.modules.get(importlib.util.resolve_name(name, namespace.get("__package__")))
    except ImportError:
        return None
    return module if _is_module(module) else None


def _is_module(value: object) -> bool:
    return type(value) is types.ModuleType  # any access would load a lazy one
