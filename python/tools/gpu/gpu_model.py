"""Predicts a kernel's occupancy and minimum run time from a GPU's documented limits (gpus.toml).

The predicted time is the largest of four lower bounds, so a kernel can only be slower:
  memory   the bytes that any version must move, at peak device memory bandwidth
  L1       the bytes that the threads request, at the combined bandwidth of all L1 caches
  compute  the FLOPs, at the peak rate of the units that execute them
  issue    the instructions, at one per clock and scheduler
"""

from __future__ import annotations

from dataclasses import dataclass

from skewbench.paths import ROOT
from skewbench.toml_file import read_toml

WARP = 32


def load_gpus() -> dict[str, dict]:
    """Returns the limits of each GPU by its name."""
    return read_toml(ROOT / "python/tools/gpu/gpus.toml")


def round_up(value: int, unit: int) -> int:
    return -(-value // unit) * unit


@dataclass
class Occupancy:
    warps: int
    share: float
    limit: str  # the limiting resource: warps, blocks, registers or shared memory


def occupancy(gpu: dict, threads: int, registers: int, shared: int) -> Occupancy:
    """Returns the occupancy for `threads` per block, `registers` per thread and all `shared` bytes of a block."""
    warps = round_up(threads, WARP) // WARP
    by = {"warps": gpu["max_warps"] // warps, "blocks": gpu["max_blocks"]}
    if registers:
        in_registers = gpu["registers"] // round_up(registers * WARP, gpu["register_unit"])
        by["registers"] = in_registers // gpu["warp_unit"] * gpu["warp_unit"] // warps
    by["shared memory"] = gpu["shared_bytes"] // round_up(shared + gpu["shared_bytes_reserved"], gpu["shared_unit"])
    limit = min(by, key=lambda name: by[name])
    resident = by[limit] * warps
    return Occupancy(resident, resident / gpu["max_warps"], limit)


@dataclass
class Prediction:
    seconds: float
    bound: str


def predict(
    gpu: dict,
    least_bytes: float,
    requested_bytes: float,
    flops: float,
    thread_instructions: float,
    uses_tensor_cores: bool,
) -> Prediction:
    clocks = gpu["multiprocessors"] * gpu["clock_hz"]
    bounds = {
        "memory": least_bytes / gpu["memory_bytes_per_second"],
        "L1": requested_bytes / (clocks * gpu["l1_bytes_per_clock"]),
        "compute": flops / gpu["tf32_flops" if uses_tensor_cores else "float32_flops"],
        "issue": thread_instructions / WARP / (clocks * gpu["schedulers"]),
    }
    bound = max(bounds, key=lambda name: bounds[name])
    return Prediction(bounds[bound], bound)
