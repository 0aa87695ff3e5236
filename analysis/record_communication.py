"""Measures what results/summaries/communication.md shows, and rewrites its record and figure."""

from __future__ import annotations

import functools
import sys
import tempfile
from pathlib import Path

import click
import numpy as np

from analysis import communication
from analysis.communication import Timing
from skewbench import Error, paths
from skewbench.bench import comm_results
from skewbench.launch import cleanup, foreground, mpi_launcher, processors
from skewbench.results import results_file
from tools.network import hosts

ONE_HOST = "--topologies ring --workers 4 --transports shared,neighbours,mpi,baseline --sizes 4:16M:4"
FOUR_HOSTS = "--topologies ring --workers 4 --transports neighbours,mpi,baseline --sizes 4:4M:4 --seconds 0.7"
CODECS = (
    "--operations gossip,gossip:int8,gossip:int4,gossip:qsgd,gossip:ternary,gossip:sign,gossip:top_k,gossip:random_k "
    "--sizes 4MB --transports auto --seconds 3"
)
MANY_RANKS = "--sizes 256K --transports auto --iterations 5"
ON_GRAPHS = (
    ("social_network", "gossip"),
    ("social_network", "gossip:int4"),
    ("binary_tree", "relay_sum"),
    ("social_network_tree", "relay_sum"),
)
ALL_REDUCES = "--operations all_reduce,all_reduce:bf16,all_reduce:int8,all_reduce:bf16:group=8,all_reduce:int8:group=8"
TOPOLOGIES = {"d_psgd": "ring", "relaysgd": "double_binary_trees", "all_reduce_sgd": "complete"}
WORKERS = (4, 16, 64, 256, 1024, 4096)
TRAINING = (  # 650 parameters
    "--dataset synthetic:8x8x1,10,32768,100 --model logistic --batch 8 --epochs 70steps "
    "--eval-every 10steps --eval-samples 10 --eval-full 0 --eval-workers 4"
)


def run_program(launcher: mpi_launcher.Launcher, name: str, options: str, ranks: int, out: Path) -> None:
    """Runs a compiled program quietly. Raises Error if it fails."""
    print(f"{ranks} ranks: {name} {options}", file=sys.stderr)
    code = foreground.run(launcher.start([paths.program(name), *options.split(), "--out", out], ranks), quiet=True)
    if code != 0:
        raise Error(f"{name} {options} ended with exit code {code}")


def environment_columns(facts: dict) -> dict:
    """Returns the columns that describe the program and the machine, from a result's attributes."""
    revision = facts["git_revision"][:7]
    if facts["git_dirty"] == "yes":
        revision += " with changes"
    return {
        "revision": revision,
        "cpu": facts["cpu"],
        "cores": processors.cores(),
        "mpi": facts["mpi"].partition(",")[0],
    }


def bench_result(launcher: mpi_launcher.Launcher, ranks: int, options: str) -> comm_results.CommResult:
    """Returns the result of one call of comm_bench. Raises Error unless every row has times."""
    with tempfile.TemporaryDirectory() as folder:
        run_program(launcher, "comm_bench", options, ranks, Path(folder, "rows"))
        result = comm_results.read(Path(folder, "rows.h5"))
    for row in result.rows:
        if not comm_results.has_times(row):  # emulated hosts share cores, so their rows are NOISY
            raise Error(f"{row['case']} is {row['verdict']}: {row['reason']}")
    return result


def time_rounds(part: str, launcher: mpi_launcher.Launcher, ranks: int, options: str) -> list[Timing]:
    """Returns the rows of one call of comm_bench."""
    result = bench_result(launcher, ranks, options)
    timings = []
    for row in result.rows:
        timing = Timing(
            part=part,
            operation=row["operation"],
            topology=row["topology"],
            transport=row["transport"],
            workers=row["workers"],
            ranks=ranks,
            vector_bytes=row["bytes"],
            seconds=float(f"{row['t_p50_s']:.4g}"),
            payload_bytes=row["payload_bytes"] // row["workers"],
            wire_bytes=row["wire_bytes"],
            host_bytes=int(row["busiest_host_bytes"]),
            **environment_columns(result.facts),
        )
        timings.append(timing)
    return timings


def time_steps(launcher: mpi_launcher.Launcher, algorithm: str, workers: int) -> Timing:
    """Returns the row of a short training run on two ranks: the median over the spans between evaluations."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "run.h5")
        options = f"--algorithm {algorithm} --topology {TOPOLOGIES[algorithm]} --workers {workers} {TRAINING}"
        run_program(launcher, "train", options, 2, path)
        result = results_file.read_run(path)
    steps = result.rows["step"]
    seconds = np.median(np.diff(result.seconds()) / np.diff(steps))
    return Timing(
        part="steps",
        operation=algorithm,
        topology=TOPOLOGIES[algorithm],
        transport=result.config["exchange"],
        workers=workers,
        ranks=2,
        vector_bytes=4 * int(result.model["vector_length"]),
        seconds=float(f"{seconds:.4g}"),
        payload_bytes=round(result.rows["payload_bytes"][-1].mean() / steps[-1]),
        wire_bytes=round(result.rows["wire_bytes"][-1].sum() / steps[-1]),
        host_bytes=0,
        **environment_columns(result.environment),
    )


def on_one_host(part: str, ranks: int, options: str) -> list[Timing]:
    return time_rounds(part, mpi_launcher.find_launcher(paths.program("comm_bench")), ranks, options)


def on_four_hosts(part: str, rate: str, options: str, ranks_per_host: int = 8) -> list[Timing]:
    with hosts.Hosts(4, rate=rate) as cluster:
        launcher = cluster.launcher(paths.program("comm_bench"), ranks_per_host)
        return time_rounds(part, launcher, 4 * ranks_per_host, options)


def on_graphs(part: str, transport: str, reorder: str) -> list[Timing]:
    cases = [f"--case {graph}/n32/r32/host/{transport}/{operation}/256K" for graph, operation in ON_GRAPHS]
    rate = "100mbit"  # slow, because 32 ranks share the cores
    return on_four_hosts(part, rate, f"{' '.join(cases)} --iterations 5 --reorder-ranks {reorder}")


def all_steps(_part: str) -> list[Timing]:
    launcher = mpi_launcher.find_launcher(paths.program("train"))
    return [time_steps(launcher, algorithm, workers) for algorithm in TOPOLOGIES for workers in WORKERS]


PARTS = {  # each is called with its name
    "four_hosts": functools.partial(on_four_hosts, rate="1gbit", options=FOUR_HOSTS, ranks_per_host=1),
    "codecs_on_four_hosts": functools.partial(
        on_four_hosts, rate="1gbit", options=f"--workers 4 {CODECS}", ranks_per_host=1
    ),
    "many_ranks": functools.partial(on_graphs, transport="neighbours", reorder="off"),
    "many_ranks_reordered": functools.partial(on_graphs, transport="neighbours", reorder="on"),
    "many_ranks_default": functools.partial(on_graphs, transport="auto", reorder="on"),
    "all_reduces": functools.partial(on_four_hosts, rate="100mbit", options=f"{ALL_REDUCES} {MANY_RANKS}"),
    "all_reduces_on_slow_links": functools.partial(on_four_hosts, rate="10mbit", options=f"{ALL_REDUCES} {MANY_RANKS}"),
    "one_host": functools.partial(on_one_host, ranks=2, options=ONE_HOST),
    "codecs": functools.partial(on_one_host, ranks=1, options=f"--workers 8 {CODECS}"),
    "steps": all_steps,
}


@click.command()
@click.argument("parts", nargs=-1, type=click.Choice(list(PARTS)), metavar="[PART]...")
def main(parts: tuple[str, ...]) -> None:
    """Rewrite the record of results/summaries/communication.md. Needs root and about six minutes.

    With values of the record's column `part`, it replaces only those rows.
    """
    cleanup.catch_signals()  # exits through foreground.run(), which ends the ranks
    stored, rows = communication.read(), []
    try:
        for part, measure in PARTS.items():
            rows += measure(part) if part in parts or not parts else communication.select(stored, part=part)
    except Error as error:
        sys.exit(f"record_communication: {error}")
    communication.write(communication.RECORD, rows)
    communication.draw_figure(rows)


if __name__ == "__main__":
    main()
