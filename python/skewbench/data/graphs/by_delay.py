"""The spanning tree and the tour of a network.

Source: Marfoq et al., "Throughput-optimal topology design for cross-silo federated learning", NeurIPS 2020.
"""

from __future__ import annotations

import csv
import itertools
import math

import numpy as np

from skewbench.data.graphs import programs


def delays(network: str, workers: int, message_bytes: float) -> np.ndarray:
    """Returns the seconds [sender, receiver] of a message without contention. The diagonal is 0.

    `network` is a name or a file, as in `--network`. Raises Error if it is invalid.
    """
    links = programs.output("topology", "--network", network, "--workers", workers, "--links")
    latency = np.zeros((workers, workers))
    bandwidth = np.full((workers, workers), np.inf)
    rows = list(csv.DictReader(links.splitlines()))
    workers_of = _workers_by_site([row["from"] for row in rows if row["to"] == "*"], workers)
    within_sites = [row for row in rows if row["from"] == row["to"]]
    for row in rows:
        if row["from"] == row["to"] or not row["bandwidth"]:
            continue
        pairs = workers_of.get(row["from"], slice(None)), workers_of.get(row["to"], slice(None))  # "*" is all
        bandwidth[pairs] = np.minimum(bandwidth[pairs], float(row["bandwidth"].removesuffix("B/s")))
        if row["latency"]:
            latency[pairs] = float(row["latency"].removesuffix("s"))
    seconds = latency + message_bytes / bandwidth
    for own in workers_of.values():
        seconds[own, own] = 0
    for row in within_sites:  # messages within a node use no uplink
        own = workers_of[row["from"]]
        transfer = message_bytes / float(row["bandwidth"].removesuffix("B/s"))
        seconds[own, own] = float(row["latency"].removesuffix("s")) + transfer
    np.fill_diagonal(seconds, 0)
    return seconds


def spanning_tree(seconds: np.ndarray) -> list[tuple[int, int]]:
    """Returns the sorted pairs of a minimum spanning tree of delays(). No tree has a shorter slowest link."""
    import networkx

    tree = networkx.minimum_spanning_tree(_complete_graph(seconds))
    return sorted((min(pair), max(pair)) for pair in tree.edges)


def tour(seconds: np.ndarray) -> list[int]:
    """Returns the workers in the order of a short tour through delays(), from worker 0.

    It is Christofides's tour, improved by 2-opt, in the faster of its two directions.
    """
    import networkx

    if len(seconds) < 3:
        return list(range(len(seconds)))
    order = networkx.approximation.christofides(_complete_graph(seconds))[:-1]
    order = _two_opt(order, _symmetrized(seconds))
    start = order.index(0)
    forward = order[start:] + order[:start]
    backward = [0, *reversed(forward[1:])]
    return min(forward, backward, key=lambda each: (tour_seconds(each, seconds), each))


def tour_seconds(order: list[int], seconds: np.ndarray) -> float:
    """Returns the sum of the delays along a tour."""
    return math.fsum(seconds[edge] for edge in ring(order, directed=True))


def ring(order: list[int], directed: bool) -> list[tuple[int, int]]:
    """Returns the edges from each worker of a tour to the next. Two workers have a single undirected edge."""
    edges = list(zip(order, order[1:]))
    if len(order) > 2 or (directed and len(order) == 2):
        edges.append((order[-1], order[0]))
    return edges


def _workers_by_site(sites: list[str], workers: int) -> dict[str, slice]:
    """Returns the workers of the sites of `topology --links`. Those of "tokyo/3" start at 3."""
    firsts = [int(site.rpartition("/")[2]) for site in sites]
    return {site: slice(first, end) for site, first, end in zip(sites, firsts, [*firsts[1:], workers])}


def _symmetrized(seconds: np.ndarray) -> np.ndarray:
    return (seconds + seconds.T) / 2


def _complete_graph(seconds: np.ndarray):
    import networkx

    lengths = _symmetrized(seconds)
    graph = networkx.empty_graph(len(lengths))
    graph.add_weighted_edges_from((i, j, float(lengths[i, j])) for i, j in itertools.combinations(graph, 2))
    return graph


def _two_opt(order: list[int], lengths: np.ndarray) -> list[int]:
    """Reverses segments of a tour while that shortens it (Croes 1958)."""
    order = list(order)
    tolerance = 1e-12 * lengths.max()
    has_improved = True
    while has_improved:
        has_improved = False
        for first, last in itertools.combinations(range(1, len(order)), 2):
            before, after = order[first - 1], order[(last + 1) % len(order)]
            removed = lengths[before, order[first]] + lengths[order[last], after]
            added = lengths[before, order[last]] + lengths[order[first], after]
            if added < removed - tolerance:
                order[first : last + 1] = reversed(order[first : last + 1])
                has_improved = True
    return order
