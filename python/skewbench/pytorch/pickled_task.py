"""Turns a function or TorchTask of the running interpreter into a file for --task or --algorithm.

The file loads a pickle that lies beside it. The driver names a case by the file's content, so the file holds a digest
of the task. The pickle's own bytes vary: they contain addresses, line numbers and the names of notebook cells.
"""

from __future__ import annotations

import abc
import argparse
import ctypes
import enum
import functools
import hashlib
import linecache
import marshal
import os
import pickle
import re
import sys
import types
from collections.abc import Callable, Iterator, Mapping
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

_FILE = """# Written by skewbench.train for the {role} with the digest {digest}.
from skewbench import pickled_task

{role} = pickled_task.load(__file__)
"""
_EXPECTED = {"task": "a function, a TorchTask or a file name", "algorithm": "a function, a name or a file name"}
_MAX_EXACT_INTEGER = 2**53  # the driver reads numbers as doubles
_MAX_SETTING_DEPTH = 4  # keys from a module to a value; containers may form a cycle
_CODE_FIELDS = (
    "code",
    "consts",
    "names",
    "varnames",
    "freevars",
    "cellvars",
    "argcount",
    "kwonlyargcount",
    "exceptiontable",
)
# Entries of pickled functions and classes that depend on where they were defined, or on what ran before.
_INCIDENTAL = {"__firstlineno__", "__slotnames__", "_cloudpickle_submodules", "_abc_impl"}


def write(value: Callable | TorchTask, folder: Path, role: str = "task") -> str:
    """Writes NAME.py and NAME.pickle into `folder`. Returns the value of the option `role`, "task" or "algorithm".

    Raises:
        Error: if the value has the wrong type, or if pickling fails.
    """
    is_task = role == "task" and isinstance(value, TorchTask)
    if isinstance(value, torch.nn.Module) or not (is_task or callable(value)):
        raise Error(f"{role}= must be {_EXPECTED[role]}, but has the type {type(value).__name__}")
    named = value.model if isinstance(value, TorchTask) else getattr(value, "func", value)  # functools.partial
    name = re.sub(r"\W", "", getattr(named, "__name__", type(named).__name__), flags=re.ASCII) or role
    path = folder / f"{name}.py"
    arguments = ""
    if role == "algorithm" and isinstance(value, functools.partial):
        value, arguments = _split_numbers(value)
    try:
        settings = _module_settings(value)
        for owner in dict.fromkeys(owner for owner, _, _ in settings):
            _require_reloaded(owner if isinstance(owner, types.ModuleType) else sys.modules[owner.__module__])
        with open(path.with_suffix(".pickle"), "wb") as file:
            pickle.dump(sys.path, file)
            _Pickler(file).dump((value, settings))
        path.write_text(_FILE.format(role=role, digest=digest((value, settings) if settings else value)))
    except Error:
        raise
    except OSError as error:
        raise Error(f"cannot write the {role} to {folder}: {error.strerror}") from None
    except Exception as error:  # an object's own __reduce__ may raise anything
        raise Error(f"the {role} cannot be sent to the ranks ({error}); create that object inside it") from None
    return f"{path}{arguments}"


def _module_settings(value: object) -> list[tuple[object, tuple, object]]:
    """Returns (module or class, keys, value) for the variables of the user's modules reachable from a value.

    The ranks import these modules from their files, and would miss a cell's `settings.NOISE = 10`.
    """
    owners = _OwnerFinder.search(value)
    settings = []
    for owner in owners:  # the loop appends to this list
        pending: list[tuple[tuple, object]] = []
        for name, variable in sorted(contents.variables(owner).items()):
            pending += [((name,), variable), *_defaults((name,), variable)]
        for keys, setting in pending:  # and to this one
            try:
                owners += [found for found in _OwnerFinder.search(setting) if found not in owners]
            except Exception:  # such as an open file, which the ranks' import creates again; its siblings are sent
                if len(keys) < _MAX_SETTING_DEPTH:
                    pending += [((*keys, key), part) for key, part in _entries(setting).items() if type(key) is str]
                continue
            if _is_setting(owner, keys[-1], setting):
                settings.append((owner, keys, setting))
    return settings


def _defaults(keys: tuple, function: object) -> Iterator[tuple[tuple, object]]:
    """Yields a function's default arguments. In `def f(config=CONFIG)`, both names must stay one object."""
    if isinstance(function, (staticmethod, classmethod)):
        yield from _defaults((*keys, "__func__"), function.__func__)
    elif isinstance(function, types.FunctionType) and contents.is_users(sys.modules.get(function.__module__)):
        yield from _defaults((*keys, "__wrapped__"), vars(function).get("__wrapped__"))
        for name in ("__defaults__", "__kwdefaults__"):
            if getattr(function, name):
                yield (*keys, name), getattr(function, name)


def _entries(holder: object) -> dict:
    """Returns the dict in which a configuration keeps its values. It is empty for a library's objects."""
    if isinstance(holder, dict):
        return holder
    is_namespace = isinstance(holder, (argparse.Namespace, types.SimpleNamespace))
    if is_namespace or contents.is_users(sys.modules.get(type(holder).__module__)):
        return getattr(holder, "__dict__", {})
    return {}


def _assign(holder: object, keys: tuple, setting: object) -> None:
    """Sets a value of _module_settings(). A cache that the import has left empty is not filled in part."""
    for key in keys[:-1]:
        if isinstance(holder, (staticmethod, classmethod)):
            holder = holder.__func__
        else:
            holder = (holder if isinstance(holder, dict) else getattr(holder, "__dict__", {})).get(key)
    if len(keys) == 1 or isinstance(holder, types.FunctionType):
        setattr(holder, keys[-1], setting)
    elif _entries(holder):
        _entries(holder)[keys[-1]] = setting


def _require_reloaded(module: types.ModuleType) -> None:
    """Raises Error if the variables in memory would undo an edit of the module's file since an earlier call."""
    source = _user_source(module)
    if module.__spec__ and vars(module.__spec__).setdefault("skewbench_source", source) != source:  # new on reloading
        raise Error(f"{module.__file__} was edited after its import; call importlib.reload({module.__name__}) first")


def _is_setting(owner: object, name: str, value: object) -> bool:
    """Returns False for what `import`, `def` and `class` have made in a file."""
    if isinstance(value, (types.ModuleType, types.MethodType)) or isinstance(owner, enum.EnumMeta):
        return False
    if getattr(value, "__module__", None) == "__main__":
        return True
    if value is os.environ or (isinstance(owner, type) and hasattr(type(value), "__get__")):
        return False
    return not callable(value) or getattr(value, "__name__", None) != name


class _OwnerFinder(cloudpickle.CloudPickler):
    """Finds the user's modules and classes that a pickle would only name."""

    owners: list[object]

    @classmethod
    def search(cls, value: object) -> list[object]:
        finder = cls(types.SimpleNamespace(write=lambda content: None))
        finder.owners = []
        finder.dump(value)
        return list(dict.fromkeys(finder.owners))

    def reducer_override(self, value: object) -> object:
        if isinstance(value, torch.Tensor) and value.is_leaf:
            return tuple, ()
        reduced = super().reducer_override(value)
        modules: list[object] = [value]
        if isinstance(value, types.CodeType):  # it may import them
            modules = [sys.modules.get(name) for name in value.co_names]
        elif isinstance(value, (type, types.FunctionType)) and reduced is NotImplemented:
            modules = [sys.modules.get(value.__module__)]
            if contents.is_users(modules[0]) and isinstance(value, type):
                self.owners.append(value)
            elif contents.is_users(modules[0]) and isinstance(value, types.FunctionType):
                modules += [sys.modules.get(name) for name in contents.names_in(value.__code__)]
        self.owners += filter(contents.is_users, modules)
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


def load(path: str) -> Callable:
    """Returns the function of a file from write(). Imports are resolved as in the process that wrote it."""
    pickle_path = Path(path).with_suffix(".pickle")
    user_sources.RECORDER.ignore(pickle_path)
    with open(pickle_path, "rb") as file:
        sys.path[:] = pickle.load(file)
        user_sources.RECORDER.folders = user_sources.interpreter_folders()
        try:
            value, settings = pickle.load(file)
        except ModuleNotFoundError as error:
            if not str(error.name).startswith("skewbench."):
                raise
            raise Error(f"{pickle_path} is from another version of skewbench; call skewbench.train again") from None
    for owner, keys, setting in settings:
        _assign(owner, keys, setting)
    if isinstance(value, TorchTask):
        return lambda data: value
    return value


class _Pickler(cloudpickle.CloudPickler):
    """Sends code with its file name and source, so that tracebacks can quote a notebook's cells."""

    def reducer_override(self, value: object) -> object:
        if isinstance(value, types.CodeType):
            return _load_code, (marshal.dumps(value), linecache.getlines(value.co_filename))
        kind = type(value)
        home = sys.modules.get(kind.__module__)
        if contents.is_library(home):
            if kind.__dictoffset__ and not getattr(value, "__dict__", True):  # a marker, such as dataclasses.MISSING
                for name, variable in vars(home).items():
                    if variable is value:
                        return getattr, (home, name)
        elif hasattr(kind, "__getattr__") and not hasattr(kind, "__setstate__") and not isinstance(value, type):
            make, arguments, state, items, pairs = (*value.__reduce_ex__(4), None, None, None)[:5]
            if isinstance(state, dict):
                return make, arguments, state, items, pairs, _set_state
        return super().reducer_override(value)


def _set_state(value: object, state: dict) -> None:
    """Pickle itself would ask the empty object for __setstate__, on which a simple __getattr__ recurses forever."""
    vars(value).update(state)


def _load_code(marshalled, lines):
    code = marshal.loads(marshalled)
    linecache.cache[code.co_filename] = (0, None, lines, code.co_filename)  # an entry without a time never expires
    return code


def digest(value: object) -> str:
    """Returns a hash of the code and values that `value` refers to, with the source of the user's own modules."""
    state = hashlib.sha256()
    _DigestPickler(types.SimpleNamespace(write=state.update), protocol=4).dump(value)
    return state.hexdigest()


def _user_source(module: types.ModuleType | None) -> bytes:
    """Returns the content of a module's file, or b"" for the main script and for libraries."""
    if module is None:
        return b""
    file = getattr(module, "__file__", None) or ""
    if not Path(file).is_file() or not user_sources.is_users(os.path.abspath(file)) or module.__name__ == "__main__":
        return b""
    return Path(file).read_bytes()


def _describe_code_field(field: object) -> object:
    if isinstance(field, tuple):
        return [digest(part) for part in field]
    return repr(field)


def _essential_items(attributes: dict) -> list[tuple]:
    return [(key, attributes[key]) for key in sorted(attributes.keys() - _INCIDENTAL)]


class _DigestPickler(cloudpickle.CloudPickler):
    """Visits what cloudpickle would, but writes the same bytes for equal tasks in any process. Nothing loads them."""

    def persistent_id(self, value: object) -> object:
        # Pickle abbreviates repeated objects, and whether equal strings are one object is arbitrary.
        if type(value) is str:
            return f"str {value!a}".encode()
        if type(value) is set or type(value) is frozenset:
            return sorted(map(digest, value))
        if isinstance(value, types.CodeType):
            return [_describe_code_field(getattr(value, f"co_{name}", None)) for name in _CODE_FIELDS]
        return None

    def reducer_override(self, value: object) -> object:
        if isinstance(value, (torch.TypedStorage, torch.UntypedStorage)):
            storage = getattr(value, "_untyped_storage", value).cpu()
            content = (ctypes.c_char * storage.nbytes()).from_address(storage.data_ptr())
            return tuple, (str(getattr(value, "dtype", "")), hashlib.sha256(content).hexdigest())
        if isinstance(value, types.ModuleType):
            return tuple, (value.__name__, _user_source(value))
        reduced = super().reducer_override(value)
        if not isinstance(value, (type, types.FunctionType)):
            return reduced
        if reduced is NotImplemented:  # pickled by name
            source = _user_source(sys.modules.get(value.__module__))
            return (tuple, (value.__qualname__, source)) if source else reduced
        if len(reduced) < 3:
            return reduced
        state: list[object] = [_essential_items(attributes) for attributes in reduced[2]]
        definition = value.__bases__ if isinstance(value, type) else value.__code__
        if isinstance(value, enum.EnumMeta):  # its state lacks the members
            members: Mapping[str, enum.Enum] = value.__members__
            state.append([(name, member.value) for name, member in members.items()])
        if isinstance(value, type) and type(value) not in (type, abc.ABCMeta):
            state.append(type(value))
        return tuple, (value.__name__, definition), state
