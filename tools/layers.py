"""The layers of the repository: which folder may include or import which."""

from __future__ import annotations

import ast
import graphlib
import re
from collections.abc import Iterator
from fnmatch import fnmatch

# A C++ file may include its own folder and what is listed for it, transitively. The first matching pattern applies.
INCLUDES = {
    "base": [],
    "kernels/base": ["base"],
    "kernels/device": ["kernels/base"],
    "kernels/products": ["kernels/device"],
    "kernels/testing": ["kernels/products"],
    "tools/emulator": ["kernels/testing"],
    "kernels/*": ["kernels/testing"],
    "comm/topology": ["kernels/base", "kernels/testing"],
    "comm/exchange": ["comm/topology", "kernels/testing", "mpi.h"],
    "comm/codec": ["kernels/quantize"],
    "comm/example": ["comm"],
    "comm/*": ["comm/exchange", "comm/codec", "kernels/mix"],
    "partitions": ["kernels/base", "kernels/testing"],
    "bench/harness": ["comm/exchange"],
    "bench/train/settings": ["kernels", "comm", "partitions", "tools/emulator", "mpi.h"],
    "bench/train/step": ["bench/train/settings"],
    "bench/train/models": ["bench/train/step"],
    "bench/train/tasks": ["bench/train/models"],
    "bench/train/algorithms": ["bench/train/tasks"],
    "bench/train/io": ["bench/train/algorithms", "bench/harness"],
    "bench/train/parsing": ["bench/train/io"],
    "bench/train/run": ["bench/train/parsing"],
    "bench/train/testing": ["bench/train/run", "bench/train/train_main.cc"],
    "bench": ["kernels", "comm", "partitions", "tools/emulator", "mpi.h"],
}
CPP_FOLDERS = ("base", "kernels", "comm", "partitions", "bench", "tools")
INCLUDE = re.compile(r'\s*#\s*include\s*(?P<quote>["<])(?P<header>[^">]+)[">]')

# The package from top to bottom. A module may import its own group and all lower rows. Tests import anything.
IMPORTS = [
    ["__main__ cli commands api"],
    ["leaderboard", "bench", "papers"],
    ["sweep"],
    ["report"],
    ["launch", "pytorch worker"],
    ["results"],
    ["data"],
    [
        "atomic_file file_checksum file_names hdf5_file limits names option_values paths spinner table_file toml_file "
        "user_sources"
    ],
]
# {a folder or module of the package: its row and its group}
PLACES = {name: (row, group) for row, groups in enumerate(IMPORTS) for group in groups for name in group.split()}
NOT_INSTALLED = ("analysis", "examples", "tests", "tools")
# These subpackages only process files. The exception runs `topology` for the edges of the graph that it draws.
NO_SUBPROCESS = ("results", "report", "papers")
SUBPROCESS_EXCEPTION = "skewbench.report.worker_graphs"


def _folder_rule(path: str) -> tuple[str, list[str]]:
    """Returns the folder of INCLUDES that holds `path`, and its list. The folder is "" if there is none."""
    parts = path.split("/")
    for pattern, allowed in INCLUDES.items():
        depth = pattern.count("/") + 1
        folder = "/".join(parts[:depth])
        if len(parts) > depth and fnmatch(folder, pattern):
            return folder, allowed
    return "", []


def _included_folders(listed: list[str]) -> set[str]:
    """Returns the folders of `listed`, and all that they may include."""
    found = set()
    pending = list(listed)
    while pending:
        folder = pending.pop()
        if folder not in found:
            found.add(folder)
            _, allowed = _folder_rule(f"{folder}/file")
            pending += allowed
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
    allowed = _included_folders(listed) | {folder}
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
    """Returns a file's module name."""
    return path.removeprefix("python/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def _imports(path: str, text: str) -> Iterator[tuple[int, str]]:
    """Yields the line and module of each import. `from a import b` yields a and a.b."""
    for node in ast.walk(ast.parse(text, path)):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names = [f"{node.module}", *(f"{node.module}.{alias.name}" for alias in node.names)]
        else:
            continue
        for name in names:
            yield node.lineno, name


def _layer(module: str) -> str:
    """Returns "launch" for skewbench.launch.launch, and "" for a module that is not below skewbench."""
    return module.split(".")[1] if module.startswith("skewbench.") else ""


def _import_violation(module: str, imported: str) -> str:
    package, imported_package = module.partition(".")[0], imported.partition(".")[0]
    if imported_package == "tests" and imported.endswith("_test"):
        return f"{imported} is a test; move what is shared to a helper module"
    if package == "skewbench" and imported_package in NOT_INSTALLED:
        return f"skewbench must not import {imported_package}, which is not installed"
    layer, imported_layer = _layer(module), _layer(imported)
    if imported == "subprocess" and layer in NO_SUBPROCESS and module != SUBPROCESS_EXCEPTION:
        return f"{layer} must not start programs; that belongs in launch"
    if layer and imported_layer in PLACES:
        (row, group), (imported_row, imported_group) = PLACES[layer], PLACES[imported_layer]
        if imported_row <= row and imported_group != group:
            return f"{layer} must not import {imported_layer}"
    return ""


def check_imports(sources: dict[str, str]) -> list[str]:
    """Returns the violations of Python files, given as {path: text}, and one import cycle if there is any."""
    violations = set()
    graph: dict[str, set[str]] = {}
    for path, text in sources.items():
        module = _module_name(path)
        graph[module] = set()
        if _layer(module) and _layer(module) not in PLACES:
            violations.add(f"{path}: add {_layer(module)} to IMPORTS in tools/layers.py")
            continue
        for line, imported in _imports(path, text):
            if imported != "skewbench":  # it imports its modules lazily
                graph[module].add(imported)
            message = _import_violation(module, imported)
            if message:
                violations.add(f"{path}:{line}: {message}")
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        violations.add(f"import cycle: {' -> '.join(reversed(error.args[1]))}")
    return sorted(violations)
