"""Simulates finished runs on any network by replaying their communication traces (comm/topology/comm_trace.h)."""

from __future__ import annotations

import collections
import re
import tempfile
from pathlib import Path

import numpy as np

from skewbench import Error
from skewbench.data.graphs import by_delay, programs
from skewbench.results.run import Run

ROUTES = ("best", "direct", "hub")  # all-reduce algorithms; see comm/topology/timing.h
TOUR_TOPOLOGIES = ("ring", "chain", "spanning_tree:ring")
TOUR_BYTES = 407_080  # of the MLP; one size for all, so that all entries get the same tour
# These algorithms have a message for each edge. Traces of version 3.0 do not say so.
PER_EDGE = re.compile(r"relaysgd|splitnn")
SCALED = re.compile(r"(?P<network>.+):(?P<factor>\d+(\.\d+)?)x")


def seconds_to_averaged_model(
    runs: list[tuple[Run, int]], network: str, workers: int, route: str, placements: int
) -> list[float]:
    """Returns for each (run, step) the simulated seconds up to that step, plus one all-reduce of the models.

    Args:
        network: a value of --network. With a suffix such as ":100x", messages are that many times as large.
        route: one of ROUTES.
        placements: a time is the geometric mean over this many placements, or `workers` if that is less.
            Placement p puts worker k on site (k + p) % workers. For a ring or a chain, the sites are numbered along a
            short tour of the network. Nodes have one placement: that of a real job.

    Raises:
        Error: if the network is invalid for that many workers.
    """
    text = links_text(network, workers)
    with tempfile.TemporaryDirectory() as folder:
        links = Path(folder) / "links.csv"
        links.write_bytes(text.encode(errors="surrogateescape"))
        arguments = ["--network", links, "--workers", workers, "--mean-route", route]
        if _has_nodes(text):
            return _replay([(_trace_for_nodes(run), (), step) for run, step in runs], 1, 1, arguments)[0]
        in_order = tour = tuple(range(workers))
        if _is_uniform(text):
            placements = 1
        elif any(run.config["topology"] in TOUR_TOPOLOGIES for run, _ in runs):
            tour = tuple(by_delay.tour(by_delay.delays(str(links), workers, TOUR_BYTES)))
        requests = []
        for run, step in runs:
            sites = tour if run.config["topology"] in TOUR_TOPOLOGIES else in_order
            requests.append((run.comm_trace, sites, step))
        return _replay(requests, 1, min(placements, workers), arguments)[0]


def seconds_on_uniform_links(
    runs: list[tuple[Run, int]], links: list[tuple[float, float]], workers: int, route: str
) -> list[list[float]]:
    """Returns seconds_to_averaged_model() for each of `links`: the latency in seconds and bandwidth in bit/s of all."""
    sites = tuple(range(workers))
    requests = [(run.comm_trace, sites, step) for run, step in runs]
    networks = [f"{latency}s,{bandwidth / 8}B/s" for latency, bandwidth in links]
    return _replay(requests, len(links), 1, ["--uniform", *networks, "--workers", workers, "--mean-route", route])


def name_and_factor(network: str) -> tuple[str, float]:
    """Splits a network such as regions:100x."""
    scaled = SCALED.fullmatch(network)
    return (scaled["network"], float(scaled["factor"])) if scaled else (network, 1.0)


def links_text(network: str, workers: int) -> str:
    """Returns the network as a CSV with a site for each node, or else each worker. Raises Error if it is invalid."""
    name, factor = name_and_factor(network)
    if factor == 0:
        raise Error(f"the factor of the network {network} must be positive")
    links = programs.output("topology", "--network", name, "--workers", workers, "--links")
    if factor == 1:
        return links
    return re.sub(r"(?<=,)([\d.e+]+)B/s", lambda bandwidth: f"{float(bandwidth[1]) / factor}B/s", links)


def _has_nodes(links: str) -> bool:
    return links.partition("\n")[0].endswith(",ranks")


def _trace_for_nodes(run: Run) -> str:
    """Returns the run's trace, with a bar between messages that are no copies of one vector."""
    if not PER_EDGE.search(run.config["algorithm"]):
        return run.comm_trace

    def separated(send: re.Match[str]) -> str:
        return send[1] + " | ".join(re.findall(r"\d+ [^ |]+", send[2]))

    return re.sub(r"(?m)^(send \d+ )(.*)", separated, run.comm_trace)


def _is_uniform(links: str) -> bool:
    """Returns whether a links_text() has only one kind each of uplink, downlink and link."""
    kinds = {row.split(",", 2)[2] for row in links.splitlines()[1:]}
    return len(kinds) <= 3


def _replay(
    requests: list[tuple[str, tuple[int, ...], int]], networks: int, placements: int, arguments: list
) -> list[list[float]]:
    """Returns [network][(trace, sites, step)] seconds. Requests that differ only in the step share one replay.

    Without sites, the program places the workers.
    """
    steps_by_trace = collections.defaultdict(list)
    for trace, sites, step in requests:
        steps_by_trace[trace, sites].append(step)
    text = ""
    for (trace, sites), steps in steps_by_trace.items():
        rotations = [sites[shift:] + sites[:shift] for shift in range(placements) if sites]
        text += trace
        for numbers in [steps, *rotations]:
            text += " ".join(map(str, numbers)) + "\n"
    lines = iter(programs.output("topology", "--replay", *arguments, given=text).splitlines())
    seconds = {}
    for (trace, sites), steps in steps_by_trace.items():
        rows = np.array([next(lines).split() for _ in range(networks * placements)], dtype=float)
        rows = rows.reshape(networks, placements, -1)
        all_reduce, training = rows[..., :1], rows[..., 1:]
        geometric_means = np.prod((training + all_reduce) ** (1 / placements), axis=1)
        for step, means in zip(steps, geometric_means.T):
            seconds[trace, sites, step] = means
    return np.reshape([seconds[request] for request in requests], (len(requests), networks)).T.tolist()
