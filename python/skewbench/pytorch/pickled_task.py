"""Turns a function or TorchTask of the running interpreter into a file for --task or --algorithm.

The file loads a cloudpickle that lies beside it. The driver names a case by the file's content, so the file holds the
value's hash. Equal values have the same hash in every session, so that a later one finds the checkpoints of the case.
"""

from __future__ import annotations

import enum
import functools
import hashlib
import io
import linecache
import marshal
import pickle
import re
import sys
import types
from collections.abc import Callable
from pathlib import Path
from typing import Any

from skewbench import Error

try:
    import cloudpickle
    import torch
except ImportError as error:
    raise Error(
        f"{sys.executable} has no {error.name}, which a task needs; install it, or run `make python` in a clone"
    ) from None

from skewbench.pytorch import assignments, contents
from skewbench.pytorch.tasks.torch_task import TorchTask

_FILE = """# Written by skewbench.train for the value with the hash {digest}.
from skewbench.pytorch import pickled_task

{role} = pickled_task.load(__file__)
"""
_EXPECTED = {"task": "a function, a TorchTask or a file name", "algorithm": "a function, a name or a file name"}
_MEANING_OF_CODE = (
    *("co_name", "co_argcount", "co_posonlyargcount", "co_kwonlyargcount", "co_flags", "co_code", "co_exceptiontable"),
    *("co_consts", "co_names", "co_varnames", "co_freevars", "co_cellvars"),
)
_SORTABLE = (str, bytes, int, float, tuple, enum.Enum, type(None))  # any other item of a set may refer back to it
_UUID = re.compile("[0-9a-f]{32}")
_MAX_EXACT_INTEGER = 2**53  # the driver reads numbers as doubles


def write(value: Callable | TorchTask, folder: Path, role: str = "task") -> str:
    """Writes HASH/NAME.py and its pickle into `folder`. Returns the value of the option `role`, "task" or "algorithm".

    Raises:
        Error: if the value has the wrong type, or if pickling fails.
    """
    is_task = role == "task" and isinstance(value, TorchTask)
    if isinstance(value, torch.nn.Module) or not (is_task or callable(value)):
        raise Error(f"{role}= must be {_EXPECTED[role]}, but has the type {type(value).__name__}")
    named = value.model if isinstance(value, TorchTask) else getattr(value, "func", value)  # functools.partial
    name = re.sub(r"\W", "", getattr(named, "__name__", type(named).__name__), flags=re.ASCII) or role
    arguments = ""
    if role == "algorithm" and isinstance(value, functools.partial):
        value, arguments = _split_numbers(value)
    pickled = io.BytesIO()
    try:
        _Pickler(pickled).dump(value)
        digest = _hash((role, value))[:16]
    except Exception as error:  # an object's own __reduce__ may raise anything
        raise Error(f"the {role} cannot be sent to the ranks ({error}); create that object inside it") from None
    path = folder / digest / f"{name}.py"
    try:
        path.parent.mkdir(exist_ok=True)
        with open(path.with_suffix(".pickle"), "wb") as file:
            pickle.dump(sys.path, file)
            file.write(pickled.getbuffer())
        path.write_text(_FILE.format(role=role, digest=digest))
    except OSError as error:
        raise Error(f"cannot write the {role} to {folder}: {error.strerror}") from None
    return f"{path}{arguments}"


def load(path: str) -> Callable:
    """Returns the function of a file from write(). Imports are resolved as in the process that wrote it."""
    with open(Path(path).with_suffix(".pickle"), "rb") as file:
        sys.path[:] = pickle.load(file)
        unpickler = pickle.Unpickler(file)
        value = unpickler.load()
    parts: dict[int, Any] = unpickler.memo.copy()
    assignments.received += [part for part in parts.values() if isinstance(part, types.FunctionType)]
    if isinstance(value, TorchTask):
        return lambda data: value
    return value


class _Pickler(cloudpickle.CloudPickler):
    """Sends code with its file name and source, which cloudpickle drops, so that tracebacks can quote it."""

    def reducer_override(self, value: object) -> object:
        if isinstance(value, types.CodeType):
            return _load_code, (marshal.dumps(value), linecache.getlines(value.co_filename))
        return super().reducer_override(value)


def _load_code(marshalled: bytes, lines: list[str]) -> types.CodeType:
    code = marshal.loads(marshalled)
    linecache.cache[code.co_filename] = (0, None, lines, code.co_filename)  # an entry without a time never expires
    return code


def _hash(value: object) -> str:
    digest = hashlib.sha256()
    _HashPickler(types.SimpleNamespace(write=digest.update)).dump(value)
    return digest.hexdigest()


class _HashPickler(cloudpickle.CloudPickler):
    """Leaves out what differs between sessions: addresses, the order of sets, and where code was defined."""

    def persistent_id(self, value: Any) -> object:
        """Returns what stands for a value in the pickle, or None for the value itself."""
        if type(value) is str:  # equal strings may or may not be one object
            return value.encode(errors="surrogatepass")
        if type(value) in (set, frozenset) and all(isinstance(item, _SORTABLE) for item in value):
            return type(value).__name__, sorted(map(_hash, value))
        return None

    def reducer_override(self, value: Any) -> object:
        if isinstance(value, types.CodeType):
            return tuple, ([getattr(value, name, None) for name in _MEANING_OF_CODE],)
        if torch.is_storage(value):  # its own pickle holds its address
            memory = torch.empty(0, dtype=torch.uint8).set_(getattr(value, "_untyped_storage", value).cpu())
            return tuple, ([str(getattr(value, "dtype", "")), contents.checksum(memory)],)
        reduced = super().reducer_override(value)
        if isinstance(value, type) and reduced is not NotImplemented:  # cloudpickle gives a class a random ID
            arguments = tuple(part for part in reduced[1] if not (isinstance(part, str) and _UUID.fullmatch(part)))
            return reduced[0], arguments, *reduced[2:]
        return reduced


def _split_numbers(algorithm: functools.partial) -> tuple[Callable, str]:
    """Takes the numbers out of a partial, as ":tau=0.1", so that tables show them."""
    numbers = {key: value for key, value in algorithm.keywords.items() if _is_plain_number(value)}
    others = {key: value for key, value in algorithm.keywords.items() if key not in numbers}
    function = algorithm.func
    if others or algorithm.args or vars(algorithm):
        function = functools.partial(function, *algorithm.args, **others)
        vars(function).update(vars(algorithm))  # such as `logs`
    pairs = ",".join(f"{key}={value}" for key, value in numbers.items())
    return function, f":{pairs}" if pairs else ""


def _is_plain_number(value: object) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, enum.Enum) and abs(value) < _MAX_EXACT_INTEGER
