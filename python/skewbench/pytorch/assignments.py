"""Refuses a run that would ignore an assignment such as `config.WIDTH = 64` before skewbench.train.

The ranks import the user's modules from their files. The caller therefore describes its own modules in a file, and each
rank compares them with its new imports. A difference counts only if the run's code reads the variable. One that may
have another cause, such as a time stamp, a cache or an edit of a file, counts only if the caller's code assigns to it.
"""

from __future__ import annotations

import ast
import contextlib
import inspect
import os
import pickle
import sys
import time
import types
import warnings
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from skewbench import Error, user_sources
from skewbench.pytorch import accesses, descriptions
from skewbench.pytorch.accesses import Access, Names

CALLER_FILE = "SKEWBENCH_CALLER"  # this variable names the file from describe_caller()
# A statement that uses one of these names may give another value in each process.
VOLATILE = {
    *("time", "datetime", "date", "perf_counter", "monotonic", "strftime", "uuid", "uuid1", "uuid4"),
    *("random", "rand", "randn", "randint", "randperm", "secrets", "urandom", "tempfile", "mkdtemp"),
    *("environ", "getenv", "getpid", "gethostname", "getcwd", "cwd", "sched_getaffinity", "get_num_threads"),
    *("is_replica", "__name__"),
}
_SECONDS_TO_START = 0.02  # no interpreter imports a user's module earlier, and the kernel's times are this coarse

received: list[types.FunctionType] = []  # the functions that pickled_task has loaded in this process


class Caller(NamedTuple):
    """The process that has called skewbench.train."""

    modules: dict[str, dict]  # the description of each, by file
    edited: set[str]  # the files that may have changed since their import
    assigned: set[Names]  # by its own code
    assigned_by_calls: set[Names]  # by the functions of the user's modules that this code uses


def describe_caller(file: Path, runs_main_script: bool) -> None:
    """Writes the Caller of this process. `runs_main_script` says that the script is also the task or algorithm file."""
    main = sys.modules["__main__"]
    modules = {path: module for path, module in _user_modules().items() if runs_main_script or module is not main}
    code = list(_own_code(main))
    own = [access for root in code for access in accesses.direct(*root)]
    start = _start_of_process() + _SECONDS_TO_START
    has_unnamed_targets = any(access.names == ("setattr",) for access in own)
    caller = Caller(
        modules={path: descriptions.describe_module(module) for path, module in modules.items()},
        edited=set() if has_unnamed_targets else {path for path in modules if os.path.getmtime(path) > start},
        assigned=_targets(own),
        assigned_by_calls=_targets(accesses.reachable(code)),
    )
    file.write_bytes(pickle.dumps(caller))


def _start_of_process() -> float:
    ticks = int(Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[19])
    return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + ticks / os.sysconf("SC_CLK_TCK")


def _own_code(main: types.ModuleType) -> Iterator[tuple[types.CodeType, dict]]:
    """Yields the user's code on the stack and a notebook's earlier cells, each with its global variables."""
    frame = inspect.currentframe()
    while frame:
        module = sys.modules.get(frame.f_globals.get("__name__", ""))
        if module is main or user_sources.module_file(module):
            yield frame.f_code, frame.f_globals
        frame = frame.f_back
    for cell in vars(main).get("_ih", ()):  # of IPython
        yield _compile(_parse(cell)), vars(main)


class Check:
    """Compares the modules of the process that serves the "task" or "algorithm" in `file` with the caller's, if any."""

    def __init__(self, role: str, file: str) -> None:
        self._role, self._file = role, os.path.abspath(file)
        self._imported: dict[str, dict] = {}  # the descriptions of the modules as they were first seen, by file
        self._module_count = 0

    def update(self) -> None:
        """Raises Error for an ignored assignment. It costs nothing unless a module was imported since the last call."""
        if len(sys.modules) == self._module_count or CALLER_FILE not in os.environ:
            return
        self._module_count = len(sys.modules)
        modules = _user_modules()
        if modules.keys() <= self._imported.keys():
            return
        caller = pickle.loads(Path(os.environ[CALLER_FILE]).read_bytes())
        for path in modules.keys() - self._imported.keys():
            self._imported[path] = descriptions.describe_module(modules[path]) if path in caller.modules else {}
        ignored = sorted(self._ignored(caller, modules)) if caller.modules.keys() & modules.keys() else []
        if ignored:
            raise Error(
                f"the {self._role} would ignore your value of {ignored[0]}, because the ranks import that module from "
                f"its file; set it in that file or inside the {self._role}, or pass it as an argument"
            )

    def _ignored(self, caller: Caller, modules: dict[str, types.ModuleType]) -> Iterator[str]:
        trees = {path: _parse(Path(path).read_bytes()) for path in modules}
        volatile = _volatile_names(statement for tree in trees.values() for statement in tree.body)
        sent = [(function.__code__, function.__globals__) for function in received]
        code = [(_compile(_run_by_import(trees[path])), vars(module)) for path, module in modules.items()]
        if self._file in modules:
            code.append((_compile(_parse(self._role)), vars(modules[self._file])))
        found = list(accesses.reachable(sent + code))
        in_functions = [access for access in found if access.code.co_flags & inspect.CO_NEWLOCALS]
        written = _targets(in_functions)
        volatile |= _fields_of_objects_with_state(in_functions)
        assigned = caller.assigned - _targets(access for root in sent for access in accesses.direct(*root))
        assigned |= caller.assigned_by_calls - written
        is_edited = not caller.edited.isdisjoint(modules)
        for path, names in {(access.file, access.names) for access in found if not access.is_write}:
            if path not in caller.modules or path not in modules:
                continue
            for where, is_setting in descriptions.differences(caller.modules[path], self._imported[path], names):
                has_other_cause = (
                    is_edited or not is_setting or volatile.intersection(where) or _overlaps(where, written)
                )
                if not has_other_cause or _overlaps(where, assigned):
                    yield ".".join([Path(path.removesuffix("/__init__.py")).stem, *where])


def _user_modules() -> dict[str, types.ModuleType]:
    files = {user_sources.module_file(module): module for module in list(sys.modules.values())}
    return {path: module for path, module in files.items() if path.endswith(".py") and os.path.isfile(path)}


def _targets(found: Iterable[Access]) -> set[Names]:
    """Leaves out the module, because `from config import SIZES` gives an object a second name."""
    return {access.names for access in found if access.is_write and access.names}


def _overlaps(names: Names, others: Iterable[Names]) -> bool:
    """Returns whether one of `others` is `names`, contains it or is a part of it."""
    return any(other[: len(names)] == names[: len(other)] for other in others)


def _fields_of_objects_with_state(found: Iterable[Access]) -> set[str]:
    """Returns the attributes that methods other than constructors write, such as a counter."""
    targets = _targets(access for access in found if not access.code.co_name.endswith("init__"))
    return {names[1] for names in targets if names[0] in ("self", "cls") and len(names) > 1}


def _parse(source: str | bytes) -> ast.Module:
    """A cell that has failed, or a file that the user is editing, counts as empty."""
    with warnings.catch_warnings(), contextlib.suppress(SyntaxError, ValueError):
        warnings.simplefilter("ignore")
        tree = ast.parse(source)
        _compile(tree)
        return tree
    return ast.Module([], [])


def _compile(tree: ast.Module) -> types.CodeType:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return compile(ast.fix_missing_locations(tree), "", "exec", dont_inherit=True)


def _is_main_block(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and ast.unparse(statement.test) == "__name__ == '__main__'"


def _run_by_import(tree: ast.Module) -> ast.Module:
    """Removes the main block, and the bodies of the functions that other code can only reach by their names."""
    tree.body = [statement for statement in tree.body if not _is_main_block(statement)]
    for statement in tree.body:
        if isinstance(statement, ast.FunctionDef) and not statement.decorator_list:
            statement.body = [ast.Pass()]
    return tree


def _volatile_names(statements: Iterable[ast.stmt]) -> set[str]:
    """Returns the names that these top-level statements bind to a time, a random number or the like."""
    pending = list(statements)
    uses = []
    while pending:
        statement = pending.pop()
        if isinstance(statement, ast.ClassDef):
            pending += statement.body
        elif not _is_main_block(statement):
            nodes = [node for node in ast.walk(statement) if isinstance(node, (ast.Name, ast.Attribute))]
            named = [(node.id if isinstance(node, ast.Name) else node.attr, node.ctx) for node in nodes]
            stored = {name for name, context in named if isinstance(context, ast.Store)}
            bound = {statement.name} if isinstance(statement, ast.FunctionDef) else stored
            uses.append((bound, {name for name, _ in named}))
    volatile: set[str] = set()
    while more := {name for bound, used in uses if used & (VOLATILE | volatile) for name in bound} - volatile:
        volatile |= more
    return volatile
