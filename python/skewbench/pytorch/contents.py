"""Computes a checksum of the contents of any Python object.

Objects are traversed by the pickle protocol, or else through the garbage collector. Results record such a checksum of
their task, so a change of the method makes them outdated.
"""

from __future__ import annotations

import ctypes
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

_ATOMS = (type(None), bool, int, float, complex, str)


def checksum(value: object) -> int:
    """Returns a CRC-32 that is independent of addresses. Modules, files and the global generators count as empty."""
    numpy_generator = getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None)
    empty = (torch.default_generator, vars(random)["_inst"], numpy_generator, os.environ)
    seen: dict[int, tuple[int, object]] = {id(item): (0, item) for item in empty}  # keeps the ids in use
    crc = 0
    stack = [value]
    while stack:
        value = stack.pop()
        if type(value) in _ATOMS:
            crc = zlib.crc32(ascii(value).encode(), crc + 1)
        elif type(value) is bytes:
            crc = zlib.crc32(value, crc + 1)
        elif type(value) is tuple:  # equal tuples may or may not be one object
            crc = zlib.crc32(b"(%d" % len(value), crc + 1)
            stack += value
        elif id(value) in seen:
            crc = zlib.crc32(b"@%d" % seen[id(value)][0], crc + 1)
        else:
            seen[id(value)] = len(seen), value
            if isinstance(value, torch.Tensor):
                crc, children = _visit_tensor(value, crc)
            else:
                children = _children(value)
            stack.append(tuple(children))
    return crc


def _children(value: object) -> list:
    if isinstance(value, (types.ModuleType, types.CodeType, io.IOBase)):
        return []
    if isinstance(value, type):
        if _is_library(sys.modules.get(value.__module__)):
            return [value.__qualname__]
        return [*value.__bases__, *variables(value).items()]
    if isinstance(value, types.FunctionType):
        if value.__globals__.get("__name__", "").partition(".")[0] in ("torch", "functools"):  # they keep caches
            return [value.__qualname__, getattr(value, "__wrapped__", None)]
        return [value.__qualname__, value.__defaults__, value.__kwdefaults__, value.__closure__, *vars(value).items()]
    if isinstance(value, types.MethodType):
        return [value.__self__, value.__func__]
    try:
        reduced = value.__reduce_ex__(4)
        items = [tuple(part) if isinstance(part, Iterator) else part for part in reduced[3:]]
        return [*reduced[:3], *items]
    except Exception:  # an object's own __reduce__ may raise anything
        position = getattr(getattr(value, "gi_frame", None), "f_lasti", None)  # of a generator
        return [position, *gc.get_referents(value)]


def _visit_tensor(tensor: torch.Tensor, crc: int) -> tuple[int, list]:
    """Returns the CRC after the tensor's bytes, and the tensor's children."""
    if torch.nn.parameter.is_lazy(tensor) or tensor.is_meta or tensor.is_nested:
        return crc, []
    if tensor.layout != torch.strided:
        sparse = tensor.detach().to_sparse().coalesce()
        return crc, [sparse.indices(), sparse.values()]
    dense = tensor.detach().cpu().contiguous()
    if dense.data_ptr():
        size = dense.numel() * dense.element_size()
        crc = zlib.crc32((ctypes.c_char * size).from_address(dense.data_ptr()), crc + 1)
    return crc, [f"{tensor.dtype}{tensor.shape}", tensor.grad if tensor.is_leaf else None]


def variables(owner: object) -> dict[str, object]:
    """Returns the variables and functions of a module or class, without those that Python keeps there."""
    return {
        name: value
        for name, value in vars(owner).items()
        if name != "_abc_impl" and (not name.endswith("__") or isinstance(value, types.FunctionType))
    }


def _is_library(module: types.ModuleType | None) -> bool:
    """Returns whether a module is neither the user's nor the main script."""
    return module is not None and module.__name__ != "__main__" and not user_sources.module_file(module)
