"""Reads the resource usage of every CUDA kernel in a build and checks it, for tests/tools/cuda_resources_test.py.

nvcc leaves the PTX, cubins and ptxas report of kernels/OP/FILE.cu in BUILD/cuda/kernels/OP/FILE.
No kernel may spill or use local memory. Further requirements are in kernels/resources.toml.
Its headings are glob patterns for kernel names, and all matches apply.

    ["add_*<4>"]
    loads = 16         # width in bytes of every global load in loops, or in the whole kernel if no loop has one
    stores = 16
    load_share = 0.8   # only this share of the bytes needs that width; explain the rest (also store_share)
    unrolled = true    # the main work is in no loop, so count the accesses of the whole kernel
    tensor = "HMMA"    # this instruction must appear in a loop
    registers = 128    # maximum per thread
    slots = 700        # maximum instructions that a warp issues in one step of a matrix product (sass.step_slots)
"""

from __future__ import annotations

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from skewbench import Error
from skewbench.launch import launch
from skewbench.toml_file import read_toml
from tools.gpu import cuda_tools, ptx_text, sass

PTX = "ptx"  # pseudo-architecture: the code that the translator and later GPUs use
KEYS = {
    "loads": int,
    "stores": int,
    "load_share": float,
    "store_share": float,
    "unrolled": bool,
    "tensor": str,
    "registers": int,
    "slots": int,
}
CODE_KEYS = set(KEYS) - {"registers"}


@dataclass
class Kernel:
    name: str  # short, with template arguments
    source: str  # its .cu file
    architecture: str  # or PTX, which has no registers yet
    usage: cuda_tools.Usage
    code: sass.Summary | None  # None if read_build() skipped disassembly

    @property
    def summary(self) -> sass.Summary:
        """The instruction counts. Without disassembly, all its counts are 0."""
        return self.code or sass.Summary()

    @property
    def loop_loads(self) -> Counter:
        return self.summary.loop_loads or self.summary.loads

    @property
    def loop_stores(self) -> Counter:
        return self.summary.loop_stores or self.summary.stores


def sources(root: Path, build: Path) -> list[tuple[Path, Path]]:
    """Returns (.cu file, folder of nvcc's intermediates) pairs."""
    found = sorted((root / "kernels").rglob("*.cu"))
    return [(path.relative_to(root), build / "cuda" / path.relative_to(root).with_suffix("")) for path in found]


def read_file(source: Path, kept: Path, expected: dict) -> list[Kernel]:
    """Returns the kernels of one .cu file for every architecture. See read_build() for `expected`."""
    stem = kept.name
    ptxas_txt, ptx = kept / "ptxas.txt", kept / f"{stem}.ptx"
    cubins = {architecture: kept / f"{stem}.{architecture}.cubin" for architecture in cuda_tools.ARCHITECTURES}
    for file in (ptxas_txt, ptx, *cubins.values()):
        if not file.exists():
            raise Error(f"{source} was not built or failed to compile: {file} is missing")
    ptxas = cuda_tools.parse_ptxas(ptxas_txt.read_text())
    functions = ptx_text.parse(ptx.read_text())
    names = cuda_tools.demangle(functions)
    needs_code = any(CODE_KEYS & set(kernel_requirements(expected, name)) for name in names.values())
    kernels = [
        Kernel(names[mangled], str(source), PTX, cuda_tools.Usage(), sass.summarise(function))
        for mangled, function in functions.items()
    ]
    for architecture, cubin in cubins.items():
        usages = cuda_tools.parse_usage(launch.output(cuda_tools.find_tool("cuobjdump"), "-res-usage", cubin))
        code = None
        if needs_code or any(usage.stack or usage.local for usage in usages.values()):
            code = sass.parse(cuda_tools.disassemble(cubin))
        for mangled, usage in sorted(usages.items()):
            if (
                (code is not None and mangled not in code)
                or mangled not in names
                or (mangled, architecture) not in ptxas
            ):
                raise Error(f"{source}: {mangled} has registers, but no code or no report for {architecture}")
            reported = ptxas[mangled, architecture]
            if usage.registers != reported.registers:
                raise Error(
                    f"{cubin} has {usage.registers} registers, but ptxas reported {reported.registers}: rebuild"
                )
            usage.spill_stores, usage.spill_loads = reported.spill_stores, reported.spill_loads
            summary = sass.summarise(code[mangled]) if code else None
            kernels.append(Kernel(names[mangled], str(source), architecture, usage, summary))
    return kernels


def read_build(root: Path, build: Path, expected: dict) -> list[Kernel]:
    """Returns every kernel of the build.

    Disassembly takes half a second per file. It is skipped unless `expected` concerns the machine code,
    or a kernel has a stack, without which it cannot use local memory.
    """
    with ThreadPoolExecutor(max_workers=2) as pool:
        files = [pool.submit(read_file, source, kept, expected) for source, kept in sources(root, build)]
        return [kernel for file in files for kernel in file.result()]


def kernel_requirements(expected: dict, name: str) -> dict:
    """Returns a kernel's requirements by merging all matching tables. Later tables take precedence."""
    return {
        key: value for pattern, table in expected.items() if fnmatchcase(name, pattern) for key, value in table.items()
    }


def load_expectations(root: Path) -> tuple[dict, list[str]]:
    """Returns {pattern: table} and a list of errors in the file."""
    path = root / "kernels/resources.toml"
    try:
        expected = read_toml(path)
    except Error as error:
        return {}, [str(error)]
    return expected, [
        f"{path}: {pattern} has the invalid entry {key} = {value!r}"
        for pattern, table in expected.items()
        for key, value in table.items()
        if key not in KEYS or type(value) is not KEYS[key]
    ]


def check(kernel: Kernel, table: dict) -> list[str]:
    """Returns a message for each requirement that `kernel` violates."""
    usage, code, problems = kernel.usage, kernel.summary, []
    if usage.spill_stores or usage.spill_loads:
        problems.append(f"spills registers: {usage.spill_stores} bytes stored, {usage.spill_loads} loaded")
    if usage.stack or usage.local or code.local:
        problems.append(f"uses local memory: a stack of {usage.stack} bytes, {code.local} accesses")
    for what in ("load", "store"):
        width = table.get(what + "s")
        if width is None:
            continue
        counter = kernel.loop_loads if what == "load" else kernel.loop_stores
        if table.get("unrolled"):
            counter = code.loads if what == "load" else code.stores
        wanted, share = table.get(what + "_share", 1.0), sass.wide_share(counter, width)
        if not counter:
            problems.append(f"has no global {what} at all")
        elif share < wanted:
            problems.append(
                f"moves {100 * share:.0f} % of the bytes of its global {what}s with {width}-byte accesses or wider, "
                f"not {100 * wanted:.0f} %: " + histogram(counter)
            )
    tensor = table.get("tensor")
    if tensor and not (code.loop_tensor and all(opcode.startswith(tensor) for opcode in code.tensor)):
        problems.append(f"has no {tensor} in a loop: {', '.join(code.tensor) or 'no tensor-core instruction'}")
    if "slots" in table and kernel.architecture != PTX and not 0 < code.slots <= table["slots"]:
        problems.append(
            f"issues {code.slots} instructions per step, more than {table['slots']}"
            if code.slots
            else "has no unrolled step"
        )
    if usage.registers > table.get("registers", 255):
        problems.append(f"uses {usage.registers} registers, more than {table['registers']}")
    return problems


def check_all(kernels: list[Kernel], expected: dict) -> list[str]:
    """Returns messages for all violations, and for patterns that match no kernel."""
    problems = [
        f"{kernel.source}: {kernel.name} on {kernel.architecture} {problem}"
        for kernel in kernels
        for problem in check(kernel, kernel_requirements(expected, kernel.name))
    ]
    return problems + [
        f"kernels/resources.toml: there is no kernel {pattern}"
        for pattern in expected
        if not any(fnmatchcase(kernel.name, pattern) for kernel in kernels)
    ]


def histogram(counter: Counter) -> str:
    """{16: 8, 4: 2} -> '8x16 2x4'"""
    return " ".join(f"{number}x{width}" for width, number in sorted(counter.items(), reverse=True)) or "-"
