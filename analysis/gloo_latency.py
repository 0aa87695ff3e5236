"""Times gossip and all-reduce between two processes of torch.distributed with Gloo, by the rules of OSU."""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import click
import torch
import torch.distributed as dist

RANKS = 2
SAMPLES, WARM_UP = 100, 10
MAX_SECONDS = 0.3  # per row; a call can take milliseconds if Gloo's threads lack cores


def mean_seconds(call: Callable[[], object]) -> float:
    """Returns the time of single calls between barriers, averaged over the calls and the ranks."""

    def mean_of(samples: int) -> float:
        total = torch.zeros(1, dtype=torch.float64)
        for _ in range(samples):
            dist.barrier()
            start = time.perf_counter()
            call()
            total += time.perf_counter() - start
        dist.all_reduce(total)
        return total.item() / (samples * RANKS)

    return mean_of(max(WARM_UP, min(SAMPLES, int(MAX_SECONDS / mean_of(WARM_UP)))))


def time_size(rank: int, size: int) -> dict[str, float]:
    """Returns the seconds of each operation on vectors of `size` bytes. Raises RuntimeError for a wrong result."""
    own = torch.full((size // 4,), rank + 1.0)
    received, mixed = torch.zeros_like(own), torch.zeros_like(own)

    def gossip() -> None:
        for request in [dist.irecv(received, 1 - rank), dist.isend(own, 1 - rank)]:
            request.wait()
        torch.lerp(own, received, 0.5, out=mixed)

    seconds = {"gossip": mean_seconds(gossip), "all_reduce": mean_seconds(lambda: dist.all_reduce(received))}
    dist.all_reduce(own)
    if not (mixed.eq(1.5).all() and own.eq(3).all()):
        raise RuntimeError(f"a result of {size} bytes is wrong")
    return seconds


def run_rank(rank: int, store: Path, sizes: tuple[int, ...]) -> None:
    torch.set_num_threads(1)
    dist.init_process_group("gloo", init_method=store.as_uri(), rank=rank, world_size=RANKS)
    for size in sizes:
        for operation, seconds in time_size(rank, size).items():
            if rank == 0:
                print(f"{operation},{size},{seconds:.4g},PyTorch {torch.__version__}", flush=True)
    dist.destroy_process_group()


@click.command()
@click.argument("sizes", nargs=-1, type=click.IntRange(min=4), required=True)
def main(sizes: tuple[int, ...]) -> None:
    """Print the operation, bytes, mean seconds and version for float32 vectors of each of SIZES bytes."""
    os.environ.setdefault("GLOO_SOCKET_IFNAME", "lo")
    with tempfile.TemporaryDirectory() as folder:
        torch.multiprocessing.start_processes(run_rank, (Path(folder, "store"), sizes), RANKS, start_method="fork")


if __name__ == "__main__":
    main()
