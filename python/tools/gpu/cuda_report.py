"""Reports the resources and memory traffic of CUDA kernels without a GPU: `make cuda-report`.

The first table shows registers, spills, stack, shared memory, occupancy, access widths and tensor-core instructions,
as NVIDIA's tools report them. The exit code is 1 if a kernel violates kernels/resources.toml.

The second table needs BUILD/cuda/counts.json, which make writes. It shows the bytes and instructions counted on the
CPU, the minimum bytes for any version of a kernel, and a lower bound on the time on an A100 and an H100.
That bound is predicted from documented peaks (gpus.toml), not measured.
"""

from __future__ import annotations

import json
import re
import shutil
import sys
from collections.abc import Iterator, Sequence

import click

from skewbench import Error
from skewbench.paths import BUILD, ROOT
from tools.gpu import cuda_resources, gpu_model


def launches_by_kernel(counts: list[dict]) -> dict[str, list[dict]]:
    """Returns {mangled kernel: its launches} over all counted cases."""
    launches: dict[str, list[dict]] = {}
    for case in counts:
        for launch in case["launches"]:
            launches.setdefault(launch["kernel"], []).append(launch)
    return launches


def kernel_occupancy(kernel: cuda_resources.Kernel, gpus: dict, launches: dict) -> tuple | None:
    """Returns (threads, dynamic shared bytes, Occupancy) from the counted launches or __launch_bounds__, or None."""
    if kernel.architecture == cuda_resources.PTX:
        return None
    gpu = next(gpu for gpu in gpus.values() if gpu["architecture"] == kernel.architecture)
    seen = launches.get(kernel.mangled, [])
    threads = max((launch["threads"] for launch in seen), default=kernel.max_threads)
    dynamic = max((launch["dynamic_shared"] for launch in seen), default=0)
    if not threads:
        return None
    return threads, dynamic, gpu_model.occupancy(gpu, threads, kernel.usage.registers, kernel.usage.shared + dynamic)


def resource_rows(kernels: list[cuda_resources.Kernel], gpus: dict, launches: dict) -> Iterator[Sequence]:
    yield [*"kernel arch regs spill stack smem threads occup. by slots instr. loads stores tensor".split(), ""]
    yield ("", "", "", "[B]", "[B]", "[B]", "", "[%]", "", "/step", "", "[n x B]", "[n x B]", "", "")
    for kernel in sorted(kernels, key=lambda kernel: (kernel.folder, kernel.name, kernel.architecture)):
        usage, found = kernel.usage, kernel_occupancy(kernel, gpus, launches)
        threads, dynamic, occupancy = found or (0, 0, None)
        tensor = " ".join(
            f"{number}x{opcode.removeprefix('HMMA.mma.sync.aligned.')}"
            for opcode, number in kernel.summary.tensor.items()
        )
        machine = (
            usage.registers,
            usage.spill_stores + usage.spill_loads,
            usage.stack,
            usage.shared + dynamic,
            threads or "?",
            f"{100 * occupancy.share:.0f}" if occupancy else "?",
            occupancy.limit if occupancy else "",
            kernel.summary.slots or "-",
        )
        yield (
            kernel.name,
            kernel.architecture,
            *(machine if kernel.architecture != cuda_resources.PTX else ("",) * len(machine)),
            kernel.summary.instructions,
            cuda_resources.histogram(kernel.loop_loads),
            cuda_resources.histogram(kernel.loop_stores),
            tensor or "-",
            "NOT AS EXPECTED" if kernel.problems else "ok",
        )


def traffic_rows(counts: list[dict], gpus: dict, tensor_kernels: set[str]) -> Iterator[Sequence]:
    names = list(gpus)
    yield ("case", "minimum", "requested", "ratio", "instr.", *(part for name in names for part in (name, "bound by")))
    yield ("", "[B]", "[B]", "", "/thread", *(part for _ in names for part in ("[us]", "")))
    for case in counts:
        least = case["least_bytes_read"] + case["least_bytes_written"]
        requested = sum(launch["bytes_read"] + launch["bytes_written"] for launch in case["launches"])
        instructions = sum(launch["instructions"] for launch in case["launches"])
        threads = sum(launch["blocks"] * launch["threads"] for launch in case["launches"])
        tensor = any(launch["kernel"] in tensor_kernels for launch in case["launches"])
        cells = []
        for gpu in gpus.values():
            prediction = gpu_model.predict(gpu, least, requested, case["flops"], instructions, tensor)
            cells += [f"{1e6 * prediction.seconds:.2f}", prediction.bound]
        yield (case["case"], least, requested, f"{requested / least:.2f}", f"{instructions / threads:.0f}", *cells)


def print_table(rows: Iterator[Sequence]) -> None:
    texts = [tuple(map(str, row)) for row in rows]
    widths = [max(len(row[i]) for row in texts) for i in range(len(texts[0]))]
    for row in texts:
        cells = [
            cell.ljust(width) if i == 0 or not re.match(r"[\d.]+$", cell) else cell.rjust(width)
            for i, (cell, width) in enumerate(zip(row, widths))
        ]
        print("  ".join(cells).rstrip())


@click.command()
@click.option("--only", default="", metavar="REGEX", help="Only kernels whose name matches.")
def main(only: str) -> None:
    """Report the resources and memory traffic of CUDA kernels without a GPU."""
    if not shutil.which("nvcc"):
        sys.exit("cuda_report: nvcc was not found, so there are no CUDA kernels to report on")
    try:
        kernels = cuda_resources.read_build(ROOT, BUILD)
    except Error as error:
        sys.exit(f"cuda_report: {error}")
    expected, problems = cuda_resources.load_expectations(ROOT)
    problems += cuda_resources.check_all(kernels, expected)
    counts_file = BUILD / "cuda/counts.json"
    counts = json.loads(counts_file.read_text()) if counts_file.exists() else []
    shown = [kernel for kernel in kernels if re.search(only, kernel.name)]
    gpus = gpu_model.load_gpus()
    print("# Resources. loads, stores: global accesses in loops, number x bytes.")
    print("# Occupancy: documented limits of A100 and H100.")
    print_table(resource_rows(shown, gpus, launches_by_kernel(counts)))
    if counts:
        tensor_kernels = {kernel.mangled for kernel in kernels if kernel.summary.tensor}
        cases = [case for case in counts if re.search(only, case["case"])]
        print("\n# Traffic counted on the CPU.")
        print("# Times are lower bounds PREDICTED from documented peaks, not yet run on a GPU.")
        print("# minimum: bytes that any version must move. requested: bytes that threads load and store.")
        print("# Caches serve the difference.")
        print_table(traffic_rows(cases, gpus, tensor_kernels))
        counted = {launch["kernel"] for case in counts for launch in case["launches"]}
        if uncounted := sorted({kernel.name for kernel in shown if kernel.mangled not in counted}):
            print(f"# Not launched by any case above: {', '.join(uncounted)}")
    print()
    for problem in problems:
        print(f"NOT AS EXPECTED  {problem}")
    print(f"{len(kernels)} kernels and architectures, {len(problems)} not as expected")
    sys.exit(1 if problems else 0)


if __name__ == "__main__":
    main()
