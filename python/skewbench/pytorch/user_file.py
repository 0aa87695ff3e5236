"""Loads the function that a user's file defines, as named by FILE.py[:KEY=VALUE,...]."""

from __future__ import annotations

import contextlib
import inspect
import sys
import types
from collections.abc import Callable
from pathlib import Path

from skewbench import Error

CONSTANTS = {"True": True, "true": True, "False": False, "false": False, "None": None}
EXPECTED = {
    "task": "task(data) that returns a skewbench.TorchTask",
    "algorithm": "algorithm(w), which is one step of one worker",
}


def _parse_value(text: str) -> object:
    if "_" not in text:  # Python would read the name 2020_01 as a number
        for number_type in (int, float):
            with contextlib.suppress(ValueError):
                return number_type(text)
    return CONSTANTS.get(text, text.replace("%2F", "/"))


def parse_arguments(text: str) -> dict[str, object]:
    """Converts ":a=1,b=x%2Fy" to {"a": 1, "b": "x/y"}. Values are bool, None, int, float or str."""
    arguments = {}
    for pair in filter(None, text[1:].split(",")):
        key, _, value = pair.partition("=")
        arguments[key] = _parse_value(value)
    return arguments


def load_function(file: str, name: str, arguments: dict[str, object]) -> Callable:
    """Runs the file as a module that can import the files beside it, and returns its function "task" or "algorithm".

    Raises Error unless that function takes one value by position, and the arguments by name.
    """
    path = Path(file).absolute()
    module_name = f"skewbench_{name}_{path.stem}".replace(".", "_")  # the file may be named like a package it imports
    module = types.ModuleType(module_name)
    module.__file__ = str(path)
    sys.modules[module_name] = module
    sys.argv = [file]
    sys.path.insert(0, str(path.parent))
    code = compile(path.read_bytes(), str(path), "exec")  # cached bytecode might not match the hash in the case
    exec(code, vars(module))
    function = getattr(module, name, None)
    if not callable(function):
        raise Error(f"{file} must define a function {EXPECTED[name]}")
    signature = inspect.signature(function)
    try:
        signature.bind(None, **arguments)
    except TypeError as error:
        raise Error(f"{name}{signature} in {file} does not match the arguments of --{name}: {error}") from None
    return function
