"""The layers of the repository: which folder may include or import which."""

from __future__ import annotations

import ast
import graphlib
import re
from collections.abc import Iterator
from fnmatch import fnmatch

# A C++ file may include its own folder and what is listed for it, transitively. The first matching pattern applies.
INCLUDES = {
    "kernels/base": [],
    "kernels/device": ["kernels/base"],
    "kernels/products": ["kernels/device"],
    "kernels/testing": ["kernels/products"],
    "kernels/cuda_on_cpu": ["kernels/testing"],
    "kernels/*": ["kernels/testing"],
    "comm/topology": ["kernels/base", "kernels/testing"],
    "comm/exchange": ["comm/topology", "kernels/testing", "mpi.h"],
    "comm/codec": ["kernels/quantize"],
    "comm/*": ["comm/exchange", "comm/codec", "kernels/mix"],
    "partitions": ["kernels/base", "kernels/testing"],
    "bench/train/settings": ["kernels", "comm", "partitions", "mpi.h"],
    "bench/train/step": ["bench/train/settings"],
    "bench/train/models": ["bench/train/step"],
    "bench/train/tasks": ["bench/train/models"],
    "bench/train/algorithms": ["bench/train/tasks"],
    "bench/train/io": ["bench/train/algorithms", "bench/harness"],
    "bench/train/parsing": ["bench/train/io"],
    "bench/train/run": ["bench/train/parsing"],
    "bench/train/testing": ["bench/train/run", "bench/train/train_main.cc"],
    "bench": ["kernels", "comm", "partitions", "mpi.h"],
}
CPP_FOLDERS = ("kernels", "comm", "partitions", "bench")
INCLUDE = re.compile(r'\s*#\s*include\s*(?P<quote>["<])(?P<header>[^">]+)[">]')

# A Python package must not import those listed for it. Tests may import any layer.
FORBIDDEN_IMPORTS = {
    "partitions": ["jobs", "analysis", "results"],
    "jobs": ["results"],  # the scripts of our own pages are not installed
    "analysis": ["jobs", "results"],
    "analysis.sweeps": ["analysis.runs", "analysis.report", "analysis.figures", "analysis.papers"],
    "analysis.runs": ["analysis.report", "analysis.figures", "analysis.papers"],
    "analysis.report": ["analysis.papers"],
    "analysis.figures": ["analysis.papers"],
    "jobs.cases": ["jobs.run", "jobs.commands"],
}
# Programs are started by jobs. Only this module of analysis asks one, for the edges of the graph that it draws.
MAY_START_A_PROGRAM = "analysis.figures.worker_graphs"


def _folder_rule(path: str) -> tuple[str, list[str]]:
    """Returns the folder of INCLUDES that holds `path`, and its list. The folder is "" if there is none."""
    parts = path.split("/")
    for pattern, allowed in INCLUDES.items():
        depth = pattern.count("/") + 1
        folder = "/".join(parts[:depth])
        if len(parts) > depth and fnmatch(folder, pattern):
            return folder, allowed
    return "", []


def _reachable(folders: list[str]) -> set[str]:
    found = set()
    waiting = list(folders)
    while waiting:
        folder = waiting.pop()
        if folder not in found:
            found.add(folder)
            _, allowed = _folder_rule(f"{folder}/file")
            waiting += allowed
    return found


def check_includes(path: str, text: str) -> Iterator[str]:
    """Yields the violations of a C++ or CUDA file."""
    folder, listed = _folder_rule(path)
    if not folder:
        return
    if path.endswith("_test.cc"):
        listed = [*listed, "kernels/testing"]
        if folder.startswith("bench/train/"):  # these tests may run the whole driver
            listed.append("bench/train/testing")
    allowed = _reachable(listed) | {folder}
    for number, line in enumerate(text.splitlines(), 1):
        include = INCLUDE.match(line)
        if not include:
            continue
        header = include["header"]
        if header == "mpi.h" or header.split("/")[0] in CPP_FOLDERS:
            if not any(f"{header}/".startswith(f"{name}/") for name in allowed):
                yield f"{path}:{number}: {folder} must not include {header}; it may use {', '.join(sorted(allowed))}"
        elif include["quote"] == '"':
            yield f'{path}:{number}: #include "{header}" must be relative to the top of the repository'


def _module_name(path: str) -> str:
    """Returns a file's module, without the leading "skewbench."."""
    return path.removeprefix("python/skewbench/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def _imports(path: str, text: str) -> Iterator[tuple[int, str]]:
    """Yields the line and module of each import from skewbench or subprocess. `from a import b` yields a and a.b."""
    for node in ast.walk(ast.parse(text, path)):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names = [f"{node.module}", *(f"{node.module}.{alias.name}" for alias in node.names)]
        else:
            continue
        for name in names:
            if name.startswith("skewbench.") or name == "subprocess":
                yield node.lineno, name.removeprefix("skewbench.")


def _import_violation(module: str, imported: str) -> str:
    if imported.endswith("_test") and ".tests." in f".{imported}":
        return f"{imported} is a test; move what is shared to a helper module"
    if ".tests." in module:
        return ""
    if imported == "subprocess" and module.startswith("analysis.") and module != MAY_START_A_PROGRAM:
        return "analysis must not start programs; that belongs in jobs"
    for package, forbidden in FORBIDDEN_IMPORTS.items():
        for other in forbidden:
            if f"{module}.".startswith(f"{package}.") and f"{imported}.".startswith(f"{other}."):
                return f"{package} must not import {other}"
    return ""


def check_imports(sources: dict[str, str]) -> list[str]:
    """Returns the violations of Python files, given as {path: text}, and one import cycle if there is any."""
    violations = set()
    graph: dict[str, set[str]] = {}
    for path, text in sources.items():
        module = _module_name(path)
        graph[module] = set()
        for line, imported in _imports(path, text):
            graph[module].add(imported)
            message = _import_violation(module, imported)
            if message:
                violations.add(f"{path}:{line}: {message}")
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        violations.add(f"import cycle: {' -> '.join(reversed(error.args[1]))}")
    return sorted(violations)
