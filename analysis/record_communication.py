"""Measures what results/summaries/communication.md shows, and rewrites its record and figure."""

from __future__ import annotations

import csv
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
    "--operations gossip,gossip:int4 --topologies social_network",
    "--operations relay_sum --topologies binary_tree,social_network_tree",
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


def _environment_columns(facts: dict) -> dict:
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


def time_rounds(part: str, launcher: mpi_launcher.Launcher, ranks: int, options: str) -> list[Timing]:
    """Returns the rows of one call of comm_bench."""
    with tempfile.TemporaryDirectory() as folder:
        run_program(launcher, "comm_bench", options, ranks, Path(folder, "rows"))
        result = comm_results.read(Path(folder, "rows.h5"))
    timings = []
    for row in result.rows:
        if not comm_results.has_times(row):  # emulated hosts share cores, so their rows are NOISY
            raise Error(f"{row['case']} is {row['verdict']}: {row['reason']}")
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
            **_environment_columns(result.facts),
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
        **_environment_columns(result.environment),
    )


def measure() -> list[Timing]:
    """Returns all rows of the record. Raises Error."""
    bench = paths.program("comm_bench")
    with hosts.Hosts(4, rate="1gbit") as cluster:
        launcher = cluster.launcher(bench)
        rows = time_rounds("four_hosts", launcher, 4, FOUR_HOSTS)
        rows += time_rounds("codecs_on_four_hosts", launcher, 4, f"--workers 4 {CODECS}")
        cluster.limit("100mbit")  # slow, because 32 ranks share the cores
        launcher = cluster.launcher(bench, ranks_per_host=8)
        for options in ON_GRAPHS:
            rows += time_rounds("many_ranks", launcher, 32, f"{options} {MANY_RANKS} --reorder-ranks off")
            rows += time_rounds("many_ranks_reordered", launcher, 32, f"{options} {MANY_RANKS}")
        rows += time_rounds("all_reduces", launcher, 32, f"{ALL_REDUCES} {MANY_RANKS}")
        cluster.limit("10mbit")
        rows += time_rounds("all_reduces_on_slow_links", launcher, 32, f"{ALL_REDUCES} {MANY_RANKS}")
    launcher = mpi_launcher.find_launcher(bench)
    rows += time_rounds("one_host", launcher, 2, ONE_HOST)
    rows += time_rounds("codecs", launcher, 1, f"--workers 8 {CODECS}")
    for algorithm in TOPOLOGIES:
        rows += [time_steps(launcher, algorithm, workers) for workers in WORKERS]
    return rows


@click.command()
def main() -> None:
    """Rewrite the record of results/summaries/communication.md. Needs root and about six minutes."""
    cleanup.catch_signals()  # exits through foreground.run(), which ends the ranks
    try:
        rows = measure()
    except Error as error:
        sys.exit(f"record_communication: {error}")
    with open(communication.RECORD, "w", newline="", encoding="utf-8") as file:
        csv.writer(file, lineterminator="\n").writerows([Timing._fields, *rows])
    communication.draw_figure(rows)


if __name__ == "__main__":
    main()
