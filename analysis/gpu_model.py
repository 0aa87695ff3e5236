"""Predicts a kernel's occupancy and minimum run time from a GPU's documented limits (gpus.toml).

The predicted time is the largest of four lower bounds, so a kernel can only be slower:
  memory   the bytes that any version must move, at peak device memory bandwidth
  L1       the bytes that the threads request, at the combined bandwidth of all L1 caches
  compute  the FLOPs, at the peak rate of the units that execute them
  issue    the instructions, at one per clock and scheduler
"""

from dataclasses import dataclass
from pathlib import Path

from skewbench.analysis.sweeps.toml_file import read_toml

WARP = 32


def load_gpus(path=Path(__file__).with_name("gpus.toml")):
    return read_toml(path)


def round_up(value, unit):
    return -(-value // unit) * unit


@dataclass
class Occupancy:
    warps: int
    share: float
    limit: str  # the limiting resource: warps, blocks, registers or shared memory


def occupancy(gpu, threads, registers, shared):
    """Returns the occupancy for `threads` per block, `registers` per thread and `shared` bytes per block (static plus dynamic)."""
    warps = round_up(threads, WARP) // WARP
    by = {"warps": gpu["max_warps"] // warps, "blocks": gpu["max_blocks"]}
    if registers:
        in_registers = gpu["registers"] // round_up(registers * WARP, gpu["register_unit"])
        by["registers"] = in_registers // gpu["warp_unit"] * gpu["warp_unit"] // warps
    by["shared memory"] = gpu["shared_bytes"] // round_up(shared + gpu["shared_bytes_reserved"], gpu["shared_unit"])
    limit = min(by, key=by.get)
    resident = by[limit] * warps
    return Occupancy(resident, resident / gpu["max_warps"], limit)


@dataclass
class Prediction:
    seconds: float
    bound: str


def predict(gpu, least_bytes, requested_bytes, flops, thread_instructions, uses_tensor_cores):
    clocks = gpu["multiprocessors"] * gpu["clock_hz"]
    bounds = {
        "memory": least_bytes / gpu["memory_bytes_per_second"],
        "L1": requested_bytes / (clocks * gpu["l1_bytes_per_clock"]),
        "compute": flops / gpu["tf32_flops" if uses_tensor_cores else "float32_flops"],
        "issue": thread_instructions / WARP / (clocks * gpu["schedulers"]),
    }
    bound = max(bounds, key=bounds.get)
    return Prediction(bounds[bound], bound)
