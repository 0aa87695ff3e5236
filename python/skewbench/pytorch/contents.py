"""Makes a checksum of all that a Python object holds, whatever its type.

An object is asked as pickle would ask it. If it cannot be pickled, the garbage collector tells what it refers to.
Results record such a checksum of their task, so another way to compute it outdates them.
"""

from __future__ import annotations

import ctypes
import dis
import functools
import gc
import io
import os
import random
import sys
import types
import zlib
from collections.abc import Iterator

import torch

from skewbench import user_sources

_BYTES_PER_OBJECT = 2000  # a checksum of these takes about as long as a visit to an object
LOGGERS = ("tqdm", "tensorboard")  # packages whose objects change with every entry, and feed nothing back
_ATOMS = (type(None), bool, int, float, complex, str)


class Contents:
    """The contents of a value. Modules, open files, LOGGERS and the global random generators count as empty.

    Attributes:
        checksum: is the same for equal contents, wherever they lie in memory.
        cost: the work that it took, in objects.
        caches: the functions with a functools.lru_cache that were met. The checksum leaves out their entries.
        objects: all that were met, apart from numbers, strings and tuples.
    """

    def __init__(self, value: object) -> None:
        self.checksum = 0
        self.cost = 0
        self.caches: list[functools._lru_cache_wrapper] = []
        numpy_generator = getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None)
        empty = (torch.default_generator, vars(random)["_inst"], numpy_generator, os.environ)
        seen: dict[int, tuple[int, object]] = {id(each): (0, each) for each in empty}  # keeps the ids in use
        waiting = [value]
        while waiting:
            value = waiting.pop()
            if type(value) in _ATOMS:
                self._add(ascii(value).encode())
            elif type(value) is bytes:
                self._add(value)
            elif type(value) is tuple:  # whether equal tuples are one object is chance
                self._add(b"(%d" % len(value))
                waiting += value
            elif id(value) in seen:
                self._add(b"@%d" % seen[id(value)][0])
            else:
                seen[id(value)] = len(seen), value
                waiting.append(tuple(self._parts(value)))
        self.objects = [each for _, each in seen.values()][len(empty) :]

    def _add(self, content: bytes | memoryview) -> None:
        self.checksum = zlib.crc32(content, self.checksum + 1)
        self.cost += 1 + len(content) // _BYTES_PER_OBJECT

    def _parts(self, value: object) -> list:
        if isinstance(value, (types.ModuleType, types.CodeType, io.IOBase)):
            return []
        if str(type(value).__module__).partition(".")[0] in LOGGERS:
            return []
        if isinstance(value, torch.Tensor):
            return self._parts_of_tensor(value)
        if isinstance(value, type):
            if is_library(sys.modules.get(value.__module__)):
                return [value.__qualname__]
            return [*value.__bases__, *variables(value).items()]
        if isinstance(value, types.FunctionType):
            return _parts_of_function(value)
        if isinstance(value, types.MethodType):
            return [value.__self__, value.__func__]
        if isinstance(value, functools._lru_cache_wrapper):
            self.caches.append(value)
            return [vars(value)]
        try:
            reduced = value.__reduce_ex__(4)
            items = [tuple(part) if isinstance(part, Iterator) else part for part in reduced[3:]]
            return [*reduced[:3], *items]
        except Exception:  # an object's own __reduce__ may raise anything
            position = getattr(getattr(value, "gi_frame", None), "f_lasti", None)  # of a generator
            return [position, *gc.get_referents(value)]

    def _parts_of_tensor(self, tensor: torch.Tensor) -> list:
        if torch.nn.parameter.is_lazy(tensor) or tensor.is_meta or tensor.is_nested:
            return []
        if tensor.layout != torch.strided:
            sparse = tensor.detach().to_sparse().coalesce()
            return [sparse.indices(), sparse.values()]
        dense = tensor.detach().cpu().contiguous()
        if dense.data_ptr():
            size = dense.numel() * dense.element_size()
            self._add(memoryview((ctypes.c_char * size).from_address(dense.data_ptr())))
        return [f"{tensor.dtype}{tensor.shape}", tensor.grad if tensor.is_leaf else None]


def _parts_of_function(function: types.FunctionType) -> list:
    home = function.__globals__
    if home.get("__name__", "").partition(".")[0] in ("torch", "functools"):  # their decorators keep harmless caches
        return [function.__qualname__, getattr(function, "__wrapped__", None)]
    parts = [function.__qualname__, function.__defaults__, function.__kwdefaults__, function.__closure__]
    parts += vars(function).items()
    module = sys.modules.get(home.get("__name__", ""))
    if is_library(module):
        return parts
    names = names_in(function.__code__)
    assigned = _assigned_in(function.__code__)
    if getattr(module, "__dict__", None) is not home:  # a function from a notebook brings its own globals
        parts += [home.get(name) for name in names]
    for name in names:  # such as `torch.kept = ...`
        owner = home.get(name, sys.modules.get(name))
        if isinstance(owner, types.ModuleType) and is_library(owner):
            parts += [vars(owner)[attribute] for attribute in assigned if attribute in vars(owner)]
    return parts


@functools.cache
def names_in(code: types.CodeType) -> list[str]:
    """Returns the globals, modules and attributes that code names."""
    names = list(code.co_names)
    for inner in code.co_consts:
        if isinstance(inner, types.CodeType):
            names += names_in(inner)
    return names


@functools.cache
def _assigned_in(code: types.CodeType) -> list[str]:
    """Returns the attributes that code may assign to."""
    assigned = [step.argval for step in dis.get_instructions(code) if step.opname == "STORE_ATTR"]
    if {"setattr", "vars", "__dict__"} & set(code.co_names):
        assigned += [constant for constant in code.co_consts if isinstance(constant, str)]
    for inner in code.co_consts:
        if isinstance(inner, types.CodeType):
            assigned += _assigned_in(inner)
    return assigned


def variables(owner: object) -> dict[str, object]:
    """Returns the variables and functions of a module or class, without those that Python keeps there."""
    return {
        name: value
        for name, value in vars(owner).items()
        if name != "_abc_impl" and (not name.endswith("__") or isinstance(value, types.FunctionType))
    }


def is_users(module: object) -> bool:
    """Returns whether a module has a file of the user's. PyTorch has none, wherever it was built."""
    if type(module) is not types.ModuleType or module.__name__.partition(".")[0] in ("torch", "__main__"):
        return False
    file = vars(module).get("__file__") or ""
    return file.endswith(".py") and user_sources.is_users(os.path.abspath(file))


def is_library(module: types.ModuleType | None) -> bool:
    """Returns whether a module is neither the user's nor the main script."""
    return module is not None and module.__name__ != "__main__" and not is_users(module)
