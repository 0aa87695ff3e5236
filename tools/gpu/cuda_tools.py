"""Finds NVIDIA's binary tools, parses their output and that of ptxas, and shortens kernel names.

Most toolkits include cuobjdump and nvdisasm. Otherwise `make setup` installs the wheels of tools/setup/cuda_tools.txt.
These put the tools in a package folder, not on PATH.
"""

from __future__ import annotations

import re
import shutil
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from skewbench import Error
from skewbench.launch import launch

ARCHITECTURES = ("sm_80", "sm_90")


def find_tool(name: str, path: list = sys.path) -> Path:
    """Looks for a tool next to nvcc, on PATH and in this Python's packages. Raises Error if it is missing."""
    nvcc = shutil.which("nvcc")
    candidates = [Path(nvcc).parent / name] if nvcc else []
    on_path = shutil.which(name)
    if on_path:
        candidates.append(Path(on_path))
    for folder in filter(None, path):
        candidates += sorted(Path(folder).glob(f"nvidia/*/bin/{name}"))
    for tool in candidates:
        if tool.is_file():
            return tool
    raise Error(f"{name} was not found next to nvcc, on PATH or in Python's packages; run `make setup`")


def disassemble(cubin: Path) -> str:
    """Returns nvdisasm's output, cached next to the cubin because a call takes half a second."""
    kept = cubin.with_suffix(".sass")
    if not kept.exists() or kept.stat().st_mtime < cubin.stat().st_mtime:
        text = launch.output(find_tool("nvdisasm"), "-c", cubin)
        kept.write_text(text)
    return kept.read_text()


@dataclass
class Usage:
    """What a kernel uses on one architecture. Sizes are bytes per thread, and for shared memory per block."""

    registers: int = 0
    stack: int = 0
    shared: int = 0  # static
    local: int = 0
    spill_stores: int = 0
    spill_loads: int = 0


def parse_usage(text: str) -> dict[str, Usage]:
    """Parses the output of `cuobjdump -res-usage` into {mangled kernel: Usage}."""
    usages, name = {}, None
    for line in text.splitlines():
        if found := re.match(r"\s*Function (\S+):", line):
            name = found[1]
        elif name and (found := re.match(r"\s*REG:(\d+) STACK:(\d+) SHARED:(\d+) LOCAL:(\d+)", line)):
            usages[name] = Usage(*map(int, found.groups()))
            name = None
    return usages


def parse_ptxas(text: str) -> dict[tuple[str, str], Usage]:
    """Parses the output of `ptxas -v` into {(mangled kernel, architecture): Usage}."""
    usages, key = {}, None
    for line in text.splitlines():
        if found := re.search(r"Compiling entry function '(\S+)' for '(\S+)'", line):
            key = (found[1], found[2])
            usages[key] = Usage()
        elif key is None:
            continue
        elif found := re.search(r"(\d+) bytes stack frame, (\d+) bytes spill stores, (\d+) bytes spill loads", line):
            usages[key].stack, usages[key].spill_stores, usages[key].spill_loads = map(int, found.groups())
        elif found := re.search(r"Used (\d+) registers", line):
            usages[key].registers = int(found[1])
            usages[key].shared = int(n[1]) if (n := re.search(r"(\d+) bytes smem", line)) else 0
            key = None
    return usages


def short_name(demangled: str) -> str:
    """'void a::(anonymous namespace)::f_kernel<(int)64, true>(float*)' -> 'f_kernel<64, true>'."""
    text, depth, end = demangled.replace("(anonymous namespace)::", ""), 0, None
    text = re.sub(r"\((?:bool|int|unsigned int|long|unsigned long|[\w:]+)\)(?=-?[\w:]+[,>])", "", text)
    for i, c in enumerate(text):
        depth += (c == "<") - (c == ">")
        if c == "(" and depth == 0:
            end = i
            break
    text, depth, start = text[:end], 0, 0
    for i, c in enumerate(text):
        depth += (c == "<") - (c == ">")
        if depth == 0 and (c == " " or text.startswith("::", i)):
            start = i + (1 if c == " " else 2)
    return re.sub(r"(\d)[uUlL]+(?=[,>])", r"\1", text[start:])


def demangle(names: Iterable[str]) -> dict[str, str]:
    """Returns {mangled: short name}. Short names keep their template arguments, which distinguish instantiations."""
    names = sorted(set(names))
    lines = launch.output("c++filt", input="\n".join(names)).splitlines()
    return {mangled: short_name(line) for mangled, line in zip(names, lines)}
