"""Which folder of C++ may include which. pyproject.toml has the layers of the Python package."""

from __future__ import annotations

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
    "tools/*": [],
    "kernels/*": ["kernels/testing"],
    "comm/topology": ["kernels/base", "kernels/testing"],
    "comm/exchange": ["comm/topology", "kernels/testing", "mpi.h"],
    "comm/codec": ["kernels/quantize"],
    "comm/example": ["comm"],
    "comm/*": ["comm/exchange", "comm/codec", "kernels/mix"],
    "comm": ["comm/exchange"],
    "partitions/datasets": ["kernels/base", "kernels/testing"],
    "partitions": ["partitions/datasets"],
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
        yield f"{path}: add its folder to INCLUDES in tools/layers.py"
        return
    if path.endswith("_test.cc"):
        listed = [*listed, "kernels/testing"]
        if folder.startswith("bench/train/"):  # these tests may run the whole driver
            listed.append("bench/train/testing")
        if folder == "partitions/datasets":  # these check that shared samples can be held out
            listed.append("partitions/partition.h")
    allowed = _included_folders(listed) | {folder}
    for number, line in enumerate(text.splitlines(), 1):
        include = INCLUDE.match(line)
        if not include:
            continue
        header = include["header"]
        if ".." in header.split("/"):
            yield f"{path}:{number}: {header} must be relative to the top of the repository"
        elif header == "mpi.h" or header.split("/")[0] in CPP_FOLDERS:
            if not any(f"{header}/".startswith(f"{name}/") for name in allowed):
                yield f"{path}:{number}: {folder} must not include {header}; it may use {', '.join(sorted(allowed))}"
        elif include["quote"] == '"':
            yield f'{path}:{number}: #include "{header}" must be relative to the top of the repository'
