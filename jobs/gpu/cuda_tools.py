"""Finds NVIDIA's binary tools, parses their output and that of ptxas, and shortens kernel names.

Most toolkits include cuobjdump and nvdisasm. Otherwise `make setup` installs the PyPI wheels pinned in jobs/setup/cuda_tools.txt
into the build's Python environment. The wheels put the tools in a package folder, not on PATH.
"""

import math
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ARCHITECTURES = ("sm_80", "sm_90")


class ToolError(Exception):
    """An error whose message is shown to the user."""


def find_tool(name, path=sys.path):
    """Looks for a tool next to nvcc, on PATH and in this Python's packages. Raises ToolError if it is missing."""
    nvcc = shutil.which("nvcc")
    beside = [Path(nvcc).parent / name] if nvcc else []
    on_path = [Path(found)] if (found := shutil.which(name)) else []
    packaged = [tool for folder in path if folder for tool in sorted(Path(folder).glob(f"nvidia/*/bin/{name}"))]
    for tool in beside + on_path + packaged:
        if tool.is_file():
            return tool
    raise ToolError(
        f"{name} was not found next to nvcc, on PATH or in the Python packages of {sys.executable}: make setup installs it"
    )


def run(*command):
    result = subprocess.run([str(part) for part in command], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    if result.returncode:
        raise ToolError(f"{' '.join(map(str, command))} failed: {result.stderr.strip() or result.stdout.strip()}")
    return result.stdout


def disassemble(cubin):
    """Returns nvdisasm's output, cached next to the cubin because a call takes half a second."""
    kept = cubin.with_suffix(".sass")
    if not kept.exists() or kept.stat().st_mtime < cubin.stat().st_mtime:
        text = run(find_tool("nvdisasm"), "-c", cubin)
        kept.write_text(text)
    return kept.read_text()


@dataclass
class Usage:
    """Resource usage of one kernel on one architecture. Sizes are bytes per thread, except shared memory, which is per block."""

    registers: int = 0
    stack: int = 0
    shared: int = 0  # static
    local: int = 0
    spill_stores: int = 0
    spill_loads: int = 0
    barriers: int = 0


def parse_usage(text):
    """Parses the output of `cuobjdump -res-usage` into {mangled kernel: Usage}."""
    usages, name = {}, None
    for line in text.splitlines():
        if found := re.match(r"\s*Function (\S+):", line):
            name = found[1]
        elif name and (found := re.match(r"\s*REG:(\d+) STACK:(\d+) SHARED:(\d+) LOCAL:(\d+)", line)):
            usages[name] = Usage(*map(int, found.groups()))
            name = None
    return usages


def parse_ptxas(text):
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
            usages[key].barriers = int(n[1]) if (n := re.search(r"used (\d+) barriers", line)) else 0
            usages[key].shared = int(n[1]) if (n := re.search(r"(\d+) bytes smem", line)) else 0
            key = None
    return usages


def short_name(demangled):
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


def demangle(names):
    """Returns {mangled: short name}. Short names keep their template arguments, which distinguish instantiations."""
    names = sorted(set(names))
    lines = subprocess.run(
        ["c++filt"], input="\n".join(names), stdout=subprocess.PIPE, text=True, check=True
    ).stdout.splitlines()
    return {mangled: short_name(line) for mangled, line in zip(names, lines)}


def block_limits(ptx):
    """Returns {mangled kernel: maximum threads per block} for kernels with __launch_bounds__ (.maxntid)."""
    limits = {}
    for found in re.finditer(r"\.entry\s+(\S+?)\(([^{]*)\{", ptx):
        if bound := re.search(r"\.(?:max|req)ntid\s+(\d+)(?:\s*,\s*(\d+))?(?:\s*,\s*(\d+))?", found[2]):
            limits[found[1]] = math.prod(int(number or 1) for number in bound.groups())
    return limits
