"""Turns a function or TorchTask of the running interpreter into a file for --task or --algorithm.

The file loads a cloudpickle that lies beside it. The driver names a case by the file's content, so the file holds the
pickle's hash. Equal code may give another hash in another interpreter.
"""

from __future__ import annotations

import contextlib
import enum
import functools
import hashlib
import io
import json
import linecache
import marshal
import pickle
import re
import sys
import types
import zlib
from collections.abc import Callable
from pathlib import Path

from skewbench import Error, user_sources

try:
    import cloudpickle
    import torch
except ImportError as error:
    raise Error(
        f"{sys.executable} has no {error.name}, which a task needs; install it, or run `make python` in a clone"
    ) from None

from skewbench.pytorch import contents
from skewbench.pytorch.tasks.torch_task import TorchTask

_FILE = """# Written by skewbench.train for the pickle with the hash {digest}.
from skewbench.pytorch import pickled_task

{role} = pickled_task.load(__file__)
"""
_EXPECTED = {"task": "a function, a TorchTask or a file name", "algorithm": "a function, a name or a file name"}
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
    except Exception as error:  # an object's own __reduce__ may raise anything
        raise Error(f"the {role} cannot be sent to the ranks ({error}); create that object inside it") from None
    digest = hashlib.sha256(role.encode() + pickled.getvalue()).hexdigest()[:16]
    path = folder / digest / f"{name}.py"
    try:
        path.parent.mkdir(exist_ok=True)
        with open(path.with_suffix(".pickle"), "wb") as file:
            pickle.dump((sys.path, _module_variables()), file)
            file.write(pickled.getbuffer())
        path.write_text(_FILE.format(role=role, digest=digest))
    except OSError as error:
        raise Error(f"cannot write the {role} to {folder}: {error.strerror}") from None
    return f"{path}{arguments}"


def load(path: str) -> Callable:
    """Returns the function of a file from write(). Imports are resolved as in the process that wrote it."""
    with open(Path(path).with_suffix(".pickle"), "rb") as file:
        sys.path[:], callers_variables = pickle.load(file)
        value = pickle.load(file)
    for name, checksum in _module_variables().items():
        if callers_variables.get(name, checksum) != checksum:
            print(
                f"skewbench: the run does not use your value of {name}, because it imports that module anew",
                file=sys.stderr,
            )
    if isinstance(value, TorchTask):
        return lambda data: value
    return value


class _Pickler(cloudpickle.CloudPickler):
    """Sends code with its file name and source, which cloudpickle drops, so that tracebacks can quote it."""

    def reducer_override(self, value: object) -> object:
        if isinstance(value, types.CodeType):
            marshalled = marshal.dumps(value, 2)  # later formats depend on reference counts
            return _load_code, (marshalled, linecache.getlines(value.co_filename))
        return super().reducer_override(value)


def _load_code(marshalled: bytes, lines: list[str]) -> types.CodeType:
    code = marshal.loads(marshalled)
    linecache.cache[code.co_filename] = (0, None, lines, code.co_filename)  # an entry without a time never expires
    return code


def _module_variables() -> dict[str, int]:
    """Returns {MODULE.NAME: checksum} for the public variables of the user's modules that hold plain data.

    A pickle only names these modules, so it misses a cell's `settings.NOISE = 10`.
    """
    checksums = {}
    for module_name, module in list(sys.modules.items()):
        if module_name == "__main__" or not user_sources.module_file(module):
            continue
        for name, value in contents.variables(module).items():
            if name.startswith("_") or isinstance(value, types.ModuleType):
                continue
            with contextlib.suppress(Exception):  # it is not plain data
                text = json.dumps(value, default=contents.variables)
                checksums[f"{module_name}.{name}"] = zlib.crc32(text.encode())
    return checksums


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
