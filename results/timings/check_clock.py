"""Compares the virtual clock with measured steps on four shaped hosts, for comm/topology/networks.md."""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

import click
import numpy as np

from skewbench import Error, paths
from skewbench.analysis.runs import results_file
from skewbench.jobs.measure import hosts
from skewbench.jobs.run import launch
from skewbench.results.timings.record_communication import EAGER_LIMIT, run_program

HOSTS = 4
TRAINING = (
    "--dataset fashion_mnist --model mlp --batch 32 --epochs 15steps "
    "--eval-every 5steps --eval-samples 10 --eval-full 0 --eval-workers 1"
)
METHODS = {
    "gossip on a ring": "--algorithm d_psgd --topology ring",
    "RelaySGD on a chain": "--algorithm relaysgd --topology chain",
    "CHOCO, 8-bit QSGD": "--algorithm choco --topology ring --codec qsgd:levels=127,estimate=contractive",
    "all-reduce": "--algorithm all_reduce_sgd --topology complete",
}
SETTINGS = (  # workers, eager limit, runs
    (HOSTS, EAGER_LIMIT, 2),
    (HOSTS, None, 1),
    (8 * HOSTS, EAGER_LIMIT, 1),
)


def train(launcher: launch.Launcher, ranks: int, options: str) -> results_file.Run:
    """Returns the result of a short run of the MLP."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "run.h5")
        run_program(launcher, "train", f"{TRAINING} {options}", ranks, path)
        return results_file.read_run(path)


def measure_sample_time() -> float:
    """Returns the seconds that one worker alone computes for a sample."""
    alone = "--workers 1 --algorithm no_communication --topology none"
    rows = train(launch.find_launcher(paths.program("train")), 1, alone).rows
    return float(np.median(np.diff(rows["seconds_compute"][:, 0]) / np.diff(rows["samples"])))


def measure_network(cluster: hosts.Hosts, folder: Path) -> Path:
    """Returns the network file that comm_bench writes with two ranks on each host."""
    launcher = cluster.launcher(paths.program("comm_bench"), ranks_per_host=2, eager_limit=EAGER_LIMIT)
    run_program(launcher, "comm_bench", "--sizes 4B --seconds 0.01", 2 * HOSTS, folder / "comm")
    return folder / "comm.network.csv"


def measured_steps(run: results_file.Run) -> np.ndarray:
    """Returns the seconds of a step in each span between evaluations. A span ends when its last rank is done."""
    evaluation = np.diff(run.rows["seconds_evaluation"], axis=0).min(axis=1)
    return (np.diff(run.rows["seconds_total"]) - evaluation) / np.diff(run.rows["step"])


def print_row(name: str, runs: list[results_file.Run]) -> None:
    """Prints the virtual and the measured milliseconds of a step."""
    predicted = 1e3 * runs[0].seconds("virtual")[-1] / runs[0].rows["step"][-1]
    spans = 1e3 * np.concatenate([measured_steps(run) for run in runs])
    median = np.median(spans)
    times = "".join(f"{value:>10.1f}" for value in (predicted, median, spans.min(), spans.max()))
    print(f"{name:<22}{times}{median / predicted:>10.2f}", flush=True)


def check(cluster: hosts.Hosts, folder: Path) -> None:
    """Prints the network and a table for each setting. Raises Error."""
    network = measure_network(cluster, folder)
    sample_time = f"{measure_sample_time():.3g}"
    print(f"{network.read_text()}\nA sample takes {sample_time} s. The tables have milliseconds a step.")
    for workers, eager_limit, repeats in SETTINGS:
        launcher = cluster.launcher(paths.program("train"), eager_limit=eager_limit)
        print(f"\nworkers: {workers}, eager limit: {eager_limit or 'default'}, runs: {repeats}")
        print(" " * 22 + "".join(f"{title:>10}" for title in ("predicted", "median", "least", "most", "ratio")))
        for name, method in METHODS.items():
            options = f"{method} --workers {workers} --network {network} --sample-time {sample_time}"
            print_row(name, [train(launcher, HOSTS, options) for _ in range(repeats)])


@click.command()
@click.option("--rate", default="20mbit", help="Of each link in each direction. [20mbit]")
@click.option("--tcp", metavar="NAME", help="TCP's congestion control, such as cubic or bbr. [the kernel's]")
def main(rate: str, tcp: str | None) -> None:
    """Print predicted and measured step times on four shaped hosts. Needs root and a few minutes."""
    launch.catch_signals()  # exits through launch.run(), which ends the ranks
    try:
        with hosts.Hosts(HOSTS, rate) as cluster, tempfile.TemporaryDirectory() as folder:
            if tcp:
                cluster.control_congestion(tcp)
            check(cluster, Path(folder))
    except Error as error:
        sys.exit(f"check_clock: {error}")


if __name__ == "__main__":
    main()
