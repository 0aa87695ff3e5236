"""Compares simulated time with measured steps on emulated links, for docs/networks.md."""

from __future__ import annotations

import itertools
import json
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import click
import numpy as np

from analysis.record_communication import run_program
from skewbench import Error, paths
from skewbench.launch import cleanup, mpi_launcher
from skewbench.results import results_file
from skewbench.results.run import Run
from tools.network import hosts

COMMON = "--model mlp --batch 4 --eval-samples 10 --eval-full 0 --eval-workers 1"


class Method(NamedTuple):
    """Options of train. A round is the steps from one exchange to the next."""

    options: str
    steps_in_round: int = 1


class Tcp(NamedTuple):
    """A congestion control, and values of net.ipv4.tcp_*."""

    congestion_control: str
    settings: dict[str, str]


class Check(NamedTuple):
    """A table: each method with each kind of TCP."""

    network: str  # a name, or the latency and bandwidth of all links
    methods: tuple[str, ...]
    tcp: tuple[str, ...]
    hosts: int = 4
    workers: int = 4
    loss: float = 0
    image_side: int = 28  # the MLP then has 407 kB
    first_rounds: int = 8  # warm-up rounds for TCP, which are not timed
    timed_rounds: int = 24


DIRECT_ROUTE = "--topology complete --mean-route direct"  # the route that the driver takes
ALL_REDUCE = f"--algorithm all_reduce_sgd {DIRECT_ROUTE}"
METHODS = {
    "gossip on a ring": Method("--algorithm d_psgd --topology ring"),
    "RelaySGD on a chain": Method("--algorithm relaysgd --topology chain"),
    "RelaySGD on two trees": Method("--algorithm relaysgd --topology double_binary_trees"),
    "CHOCO, 8-bit QSGD": Method("--algorithm choco --topology ring --codec qsgd:levels=127,estimate=contractive"),
    "gradient tracking": Method("--algorithm gradient_tracking --topology exponential"),
    "DiLoCo, 10 steps": Method(f"--algorithm diloco:every=10 {DIRECT_ROUTE}", steps_in_round=10),
    "all-reduce": Method(ALL_REDUCE),
    "the library's all-reduce": Method(f"{ALL_REDUCE} --all-reduce library"),
}
RECOMMENDED = {"slow_start_after_idle": "0", "wmem": "4096 16384 33554432", "rmem": "4096 131072 33554432"}
TCP = {
    "default": Tcp("cubic", {}),
    "tuned": Tcp("cubic", RECOMMENDED),
    "tuned, BBR": Tcp("bbr", RECOMMENDED),
}
SLOW_LINKS = "25ms,47.8Mbit/s"  # the payload of 50 Mbit/s
ON_FOUR = ("gossip on a ring", "RelaySGD on a chain", "CHOCO, 8-bit QSGD", "all-reduce")
ON_REGIONS = ("all-reduce", "DiLoCo, 10 steps", "gradient tracking", "RelaySGD on two trees")
CHECKS = {
    "delay": Check(SLOW_LINKS, ON_FOUR, ("default",)),
    "loss": Check(SLOW_LINKS, ON_FOUR, ("tuned", "tuned, BBR"), loss=0.01, first_rounds=4, timed_rounds=12),
    "regions": Check("regions", ON_REGIONS, ("tuned", "default"), hosts=16, workers=16, timed_rounds=12),
    "shared_hosts": Check(
        "25ms,1Gbit/s", ("all-reduce", "the library's all-reduce"), ("default",), workers=16, image_side=88
    ),
}
COLUMNS = ("method", "TCP", "simulated, ms", "measured, ms", "ratio", "switch lag, ms: mean", "worst")


def train_here(options: str) -> Run:
    """Returns the result of a run on one rank."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "run.h5")
        run_program(mpi_launcher.find_launcher(paths.program("train")), "train", options, 1, path)
        return results_file.read_run(path)


def measure_sample_time(task: str) -> float:
    """Returns the seconds that one worker alone computes for a sample."""
    alone = "--workers 1 --algorithm no_communication --topology none --epochs 50steps --eval-every 10steps"
    rows = train_here(f"{task} {alone}").rows
    return float(np.median(np.diff(rows["seconds_compute"][:, 0]) / np.diff(rows["samples"])))


def predicted_seconds(options: str, after: int, until: int) -> float:
    """Returns the simulated time from the end of step `after` to the end of step `until`."""
    run = train_here(f"{options} --epochs {until}steps --eval-every {after}steps")
    clock = dict(zip(run.rows["step"], run.seconds("simulated")))
    return float(clock[until] - clock[after])


def traced_seconds(events: list[dict], after: int, until: int) -> float:
    """Returns the time of the same steps in a trace, on the rank that took longest.

    A step ends when its rank begins to compute the next one. So every wait counts, also outside of any span.
    """
    begin: dict[tuple[int, int], float] = {}  # by rank and step
    for event in events:
        if event["name"] == "compute":
            key = event["tid"], event["args"]["step"]
            begin[key] = min(event["ts"], begin.get(key, np.inf))
    return 1e-6 * max(begin[rank, until + 1] - begin[rank, after + 1] for rank, _ in begin)


def measured_seconds(cluster: hosts.Hosts, options: str, after: int, until: int) -> float:
    """Returns the real time of these steps with a rank on each host. No evaluation lies between them."""
    with tempfile.TemporaryDirectory() as folder:
        trace = Path(folder, "trace.json")
        options += f" --epochs {until + 1}steps --eval-every {until + 1}steps --trace {trace}"
        launcher = cluster.launcher(paths.program("train"))
        run_program(launcher, "train", options, len(cluster.names), Path(folder, "run.h5"))
        return traced_seconds(json.loads(trace.read_text())["traceEvents"], after, until)


def compare(check: Check, network: str, case: str, method: Method, tcp: Tcp) -> list[str]:
    """Returns the figures of a row, for one round. Every run gets new hosts."""
    options = f"{case} {method.options}"
    after = check.first_rounds * method.steps_in_round
    until = after + check.timed_rounds * method.steps_in_round
    predicted = predicted_seconds(options, after, until) / check.timed_rounds
    with hosts.Hosts(check.hosts, network=network, loss=check.loss) as cluster:
        cluster.control_congestion(tcp.congestion_control)
        for name, value in tcp.settings.items():
            cluster.set_tcp(name, value)
        measured = measured_seconds(cluster, options, after, until) / check.timed_rounds
        assert cluster.switch
        report = cluster.switch.report()
    times = [f"{1e3 * predicted:.0f}", f"{1e3 * measured:.0f}", f"{measured / predicted:.2f}"]
    return [*times, f"{1e3 * report.mean_lateness:.2f}", f"{1e3 * report.worst_lateness:.0f}"]


def links_text(check: Check) -> str:
    """Returns the network file of hosts with equal links. If workers share them, they are nodes of one rank."""
    if check.workers == check.hosts:
        return f"from,to,latency,bandwidth\nsite,site,{check.network}\n"
    rows = [f"host{a},host{b},{check.network},\n" for a, b in itertools.combinations(range(1, check.hosts + 1), 2)]
    return "".join(["from,to,latency,bandwidth,ranks\n*,*,,,1\n", *rows])


def print_table(check: Check, folder: Path) -> None:
    """Prints a table in Markdown, row by row. Raises Error."""
    network = check.network
    if "," in network:
        network = str(folder / "links.csv")
        Path(network).write_text(links_text(check))
    task = f"--dataset synthetic:{check.image_side}x{check.image_side}x1,10,256,10 {COMMON}"
    sample_time = f"{measure_sample_time(task):.3g}"
    case = f"{task} --workers {check.workers} --network {network} --sample-time {sample_time}"
    print(f"{check.workers} workers on {check.hosts} hosts, network {check.network}, {check.loss:.0%} packet loss.")
    print(f"A sample takes {sample_time} s. Times are means of {check.timed_rounds} rounds after {check.first_rounds}.")
    print(f"\n| {' | '.join(COLUMNS)} |\n|---|---|{'--:|' * (len(COLUMNS) - 2)}")
    for tcp in check.tcp:
        for method in check.methods:
            cells = [method, tcp, *compare(check, network, case, METHODS[method], TCP[tcp])]
            print(f"| {' | '.join(cells)} |", flush=True)


@click.command()
@click.argument("name", type=click.Choice(list(CHECKS)))
def main(name: str) -> None:
    """Print predicted and measured times of a round on hosts with slow links. Needs root and some minutes."""
    cleanup.catch_signals()  # exits through foreground.run(), which ends the ranks
    try:
        with tempfile.TemporaryDirectory() as folder:
            print_table(CHECKS[name], Path(folder))
    except Error as error:
        sys.exit(f"check_clock: {error}")


if __name__ == "__main__":
    main()
