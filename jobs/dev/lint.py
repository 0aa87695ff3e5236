"""Checks the rules of the repository on all files that git does not ignore: python jobs/dev/lint.py

Prints "FILE:LINE: message" for each violation and exits with 1 if there is any. Warnings do not affect the exit code.
"""

import argparse
import ast
import graphlib
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from skewbench.paths import ROOT

# The dependency rules of the repository. C++ files may include their own folder and the folders or files listed for it, transitively.
# The first matching pattern applies. "mpi.h" is MPI's header.
INCLUDES = [
    ("kernels/base", []),
    ("kernels/device", ["kernels/base"]),
    ("kernels/products", ["kernels/device"]),
    ("kernels/testing", ["kernels/products"]),
    ("kernels/cuda_on_cpu", ["kernels/testing"]),
    ("kernels/*", ["kernels/testing"]),
    ("comm/topology", ["kernels/base", "kernels/testing"]),
    ("comm/exchange", ["comm/topology", "kernels/testing", "mpi.h"]),
    ("comm/codec", ["kernels/quantize"]),
    (
        "comm/*",
        ["comm/exchange", "comm/codec", "kernels/mix", "comm/scheme_test_vectors.h"],
    ),  # the schemes' tests share it
    ("partitions", ["kernels/base", "kernels/testing"]),
    ("bench", ["kernels", "comm", "partitions", "mpi.h"]),
]
# Python packages may import the packages listed for them. Cycles between modules are forbidden, even through imports inside functions.
IMPORTS = {"analysis": ["partitions"], "partitions": ["analysis", "jobs"], "jobs": ["analysis", "partitions"]}
# This folder runs in the user's interpreter, where those names may be the user's modules. Only its tests import them.
PACKAGE = "bench/python/"
PATH_EDIT = re.compile(r"\bsys\.path(\.(insert|append|extend)|(\[.*\])? *\+?= )")
CODE_FOLDERS = ("kernels", "comm", "partitions", "bench")
TOP = set(CODE_FOLDERS) | {
    "jobs",
    "results",
    "analysis",
    ".ci",
    ".gitignore",
    ".clang-format",
    "Makefile",
    "README.md",
    "LICENSE",
}
CODE = {".cc", ".h", ".cu", ".cuh", ".py", ".sh"}
TEXT = CODE | {".md", ".toml", ".txt", ".debian"}
LONG, LONGEST, WIDEST = 300, 500, 140
MAKE = re.compile(r"^Makefile$|\.mk$")
VAGUE = {"fast", "new", "opt", "final", "tmp"}  # these words say nothing about what the code does
# The split strings keep this file from matching its own patterns.
MACHINE_PATH = re.compile(r"(?<![\w.$}])/(?:home|work|tmp|root|Users)/")
UNFINISHED = re.compile(r"\b(?:TO" r"DO|FIX" r"ME|XX" r"X)\b")
NAME = re.compile(r"[a-z0-9_]+(\.[a-z0-9_]+)*")


def folder_rule(path):
    """Returns (the folder that owns `path`, the folders it may include), or None if no rule applies."""
    parts = path.split("/")
    for pattern, allowed in INCLUDES:
        wanted = pattern.split("/")
        if len(parts) > len(wanted) and all(w in ("*", part) for w, part in zip(wanted, parts)):
            return "/".join(parts[: len(wanted)]), allowed
    return None


def reachable(allowed):
    """Returns the transitive closure of the folders in `allowed`."""
    found, waiting = set(), list(allowed)
    while waiting:
        folder = waiting.pop()
        if folder not in found:
            found.add(folder)
            rule = folder_rule(f"{folder}/x")
            waiting += rule[1] if rule else []
    return found


def check_includes(path, lines):
    rule = folder_rule(path)
    if rule is None:
        return
    own, allowed = rule
    may = reachable(allowed + ["kernels/testing"] * path.endswith("_test.cc")) | {own}
    for number, line in enumerate(lines, 1):
        found = re.match(r'\s*#\s*include\s*(["<])([^">]+)[">]', line)
        if not found:
            continue
        target = found[2]
        if target == "mpi.h":
            if "mpi.h" not in may:
                yield number, f"{own} must not include mpi.h"
        elif target.split("/")[0] in CODE_FOLDERS:
            if not any(target == name or target.startswith(name + "/") for name in may):
                yield (
                    number,
                    f"{own} must not include {target}; it may use {', '.join(sorted(may - {own})) or 'no other folder'}",
                )
        elif found[1] == '"':
            yield number, f'#include "{target}" must be relative to the top of the repository'


def imports(lines):
    """Yields (line number, module) for each import of a Python file. `from a import b` yields both a and a.b."""
    for node in ast.walk(ast.parse("\n".join(lines))):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (
                (node.lineno, f"{node.module}{suffix}") for suffix in ("", *(f".{alias.name}" for alias in node.names))
            )


def check_imports(sources):
    """Yields the violations of IMPORTS, and one import cycle if there is any. `sources` maps Python files to their lines."""
    graph = {}
    for path, lines in sources.items():
        own, found = path.partition("/")[0], list(imports(lines))
        graph[path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")] = [module for _, module in found]
        allowed = [own, *IMPORTS.get(own, [])]
        if path.startswith(PACKAGE):
            allowed = ["skewbench", *(IMPORTS if path.endswith(("_test.py", "fixture.py")) else ())]
        for number, package in sorted({(number, module.partition(".")[0]) for number, module in found}):
            if package in (*IMPORTS, "skewbench") and package not in allowed:
                yield f"{path}:{number}: {own} must not import {package}"
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        cycle = error.args[1][::-1]
        yield f"{cycle[0].replace('.', '/')}.py:1: import cycle: {' -> '.join(cycle)}"


def words(identifier):
    """Returns the words of a snake_case or PascalCase identifier, in lower case."""
    return {part.lower() for part in re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+|\d+", identifier)}


def check_names(path, lines):
    """Yields functions and types with a vague word in their name. Single words are exempt, since `new` is a C++ keyword."""
    python = path.endswith(".py")
    pattern = r"\b(?:def|class)\s+(\w+)" if python else r"\b(?:struct|class|enum|union)\s+(\w+)|\b(\w+)\s*\("
    for number, line in enumerate(lines, 1):
        for found in re.finditer(pattern, line.split("//")[0]):
            name = next(filter(None, found.groups()))
            vague = words(name) & VAGUE
            if vague and len(words(name)) > 1:
                yield number, f"the name {name} contains '{vague.pop()}'; describe what it does instead"


def check_path(path):
    """Yields a message for each rule that the path violates."""
    name, suffix = Path(path).name, Path(path).suffix
    if path.split("/")[0] not in TOP:
        yield f"{path.split('/')[0]} does not belong at the top of the repository"
    if suffix in CODE and not NAME.fullmatch(name):
        yield "the file's name is not snake_case"
    if suffix in CODE and words(name) & VAGUE:
        yield f"the file name contains '{(words(name) & VAGUE).pop()}'; describe what it does instead"
    if suffix == ".py" and path.split("/")[0] not in IMPORTS and not path.startswith(PACKAGE):
        yield f"Python belongs in jobs/, analysis/, partitions/ and {PACKAGE} only"


def check_text(path, lines):
    """Yields (line number, message) for each violation in a file's text."""
    suffix, name = Path(path).suffix, Path(path).name
    if suffix in CODE and len(lines) > LONGEST:
        yield len(lines), f"{len(lines)} lines; split at {LONGEST}"
    for number, line in enumerate(lines, 1):
        if found := MACHINE_PATH.search(line):
            yield number, f"machine-specific path: {line[found.start() :].split()[0]}"
        if PATH_EDIT.search(line) and not path.startswith(f"{PACKAGE}skewbench/"):  # it loads the user's files
            yield number, "do not patch the import path; use python -m or jobs/bootstrap.py"
        if suffix not in TEXT and not MAKE.search(name):
            continue
        if line != line.rstrip():
            yield number, "trailing whitespace"
        if suffix in CODE and len(line) > WIDEST:
            yield number, f"{len(line)} columns; break it at {WIDEST}"
        if "\t" in line and not MAKE.search(name):
            yield number, "a tab"
        if found := UNFINISHED.search(line):
            yield number, f"'{found[0]}' marks unfinished work; finish it or document the limitation"
    if name.endswith("_mpi_test.cc") and not any(re.fullmatch(r"// ranks: *\d[\d ]*", line) for line in lines):
        yield 1, 'a *_mpi_test.cc needs a line such as "// ranks: 1 2 3"'
    if suffix in (".cc", ".h", ".cu", ".cuh"):
        yield from check_includes(path, lines)
    if suffix in CODE:
        yield from check_names(path, lines)


def folders_without_readme(paths):
    folders = {
        str(Path(path).parent) for path in paths if not path.startswith((".", f"{PACKAGE}skewbench/"))
    }  # described one level up
    return sorted(folder for folder in folders if str(Path(folder) / "README.md") not in paths)


def lint(root, paths):
    """Checks the files `paths` below `root`. Returns (violations, warnings) as printable lines."""
    violations, warnings, python = [], [], {}
    for path in sorted(paths):
        violations += [f"{path}:1: {message}" for message in check_path(path)]
        try:
            lines = (root / path).read_text(encoding="utf-8").splitlines()
        except UnicodeDecodeError:
            continue  # a binary file
        if path.endswith(".py"):
            python[path] = lines
        violations += [f"{path}:{number}: {message}" for number, message in check_text(path, lines)]
        if Path(path).suffix in CODE and LONG < len(lines) <= LONGEST:
            warnings.append(f"warning: {path} has {len(lines)} lines, more than {LONG}")
    violations += check_imports(python)
    violations += [
        f"{Path(folder) / 'README.md'}:1: is missing; every folder needs one"
        for folder in folders_without_readme(set(paths))
    ]
    return violations, warnings


def check_format(root, paths, formatter):
    """Returns the first violation of .clang-format in each file."""
    sources = [path for path in sorted(paths) if Path(path).suffix in (".cc", ".h", ".cu", ".cuh")]
    with ThreadPoolExecutor() as pool:
        parts = pool.map(
            lambda part: subprocess.run([formatter, "--dry-run", *part], cwd=root, stderr=subprocess.PIPE, text=True),
            [sources[i : i + 32] for i in range(0, len(sources), 32)],
        )
        found = [line for part in parts for line in part.stderr.splitlines()]
    violations = {}
    for line in found:
        if place := re.match(r"(\S+?):(\d+):\d+: (?:warning|error): ", line):
            violations.setdefault(place[1], f"{place[1]}:{place[2]}: is not formatted; run `make format`")
        elif ": error:" in line or "No such file" in line:
            violations.setdefault(line, line)
    return list(violations.values())


def main(arguments):
    parser = argparse.ArgumentParser(description="Check the rules of the repository.")
    parser.add_argument("--root", default=str(ROOT), help=argparse.SUPPRESS)
    parser.add_argument("--formatter", metavar="CLANG_FORMAT", help="also check the formatting of C++ and CUDA sources")
    options = parser.parse_args(arguments)
    root = Path(options.root)
    listed = subprocess.run(
        ["git", "ls-files", "-z", "-co", "--exclude-standard"], cwd=root, check=True, stdout=subprocess.PIPE
    )
    paths = [path for path in listed.stdout.decode().split("\0") if path and (root / path).is_file()]
    violations, warnings = lint(root, paths)
    if options.formatter:
        violations += check_format(root, paths, options.formatter)
    print("\n".join(warnings + violations + [f"{len(paths)} files, {len(violations)} violations"]))
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
