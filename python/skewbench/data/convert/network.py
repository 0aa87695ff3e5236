"""Converts latencies to the CSV file of `--network`."""

from __future__ import annotations

import itertools
import re
import statistics
from pathlib import Path

import networkx

from skewbench import Error
from skewbench.data.convert import links, reading
from skewbench.data.convert.reading import Ambiguous
from skewbench.names import MAX_LISTED, first_few
from skewbench.table_file import AmbiguousNumber


def read_links(path: Path, options: links.Options, notes: list[str]) -> networkx.DiGraph:
    """Returns the sites in the workers' order. Raises Error.

    An edge has its one-way latency as `ms`, and its bandwidth as `bits` per second if the file gives one.
    """
    try:
        found = links.read(path, options, notes)
    except AmbiguousNumber as error:
        raise Ambiguous(str(error), ["--decimal-comma"], ["--decimal-point"]) from None
    if len(found.sites) < 2:
        raise Error(f"a network needs at least 2 sites, but it has {len(found.sites)}")
    if not found.bits_per_second and not options.bandwidth:
        raise Ambiguous("it has no column of bandwidths; adjust the value below", ["--bandwidth", "1Gbit/s"])
    unmeasured = [" to ".join(pair) for pair, ms in zip(found.pairs, found.latencies) if not ms and pair[0] != pair[1]]
    if unmeasured:
        notes.append(f"Dropped entries that are not a positive number: {first_few(unmeasured)}.")
    latencies, bandwidths = _by_pair(found.pairs, found.latencies), _by_pair(found.pairs, found.bits_per_second)
    merged = sum(len(values) > 1 for values in latencies.values())
    if merged:
        notes.append(f"Links with several values, merged to their median: {merged}.")
    scale = links.MILLISECONDS[options.unit] * (0.5 if options.round_trip else 1)
    graph = networkx.DiGraph()
    graph.add_nodes_from(found.sites)
    for pair, values in latencies.items():
        rates = bandwidths.get(pair) or bandwidths.get(pair[::-1])
        graph.add_edge(*pair, ms=scale * statistics.median(values), bits=rates and statistics.median(rates))
    lacking = first_few(f"{sender} to {receiver}" for sender, receiver, bits in graph.edges(data="bits") if not bits)
    if lacking and not options.bandwidth:
        message = f"it has no bandwidth for {lacking}; adjust the value below, which fills the gaps"
        raise Ambiguous(message, ["--bandwidth-column", found.bandwidth_column, "--bandwidth", "1Gbit/s"])
    return graph


def _by_pair(pairs: list[tuple[str, str]], values: list[float | None]) -> dict[tuple[str, str], list[float]]:
    grouped: dict[tuple[str, str], list[float]] = {}
    for pair, value in zip(pairs, values):
        if value:
            grouped.setdefault(pair, []).append(value)
    return grouped


def fill_missing_links(graph: networkx.DiGraph, shortest_paths: bool, notes: list[str]) -> None:
    """Gives a missing link the values of its reverse, or else those of the shortest path. Raises Error."""
    one_way = [edge for edge in graph.edges(data=True) if not graph.has_edge(edge[1], edge[0])]
    for sender, receiver, values in one_way:
        graph.add_edge(receiver, sender, **values)
    if one_way:
        notes.append(f"Links that take the latency of the opposite direction: {len(one_way)}.")
    missing = (len(graph) * (len(graph) - 1) - graph.number_of_edges() + networkx.number_of_selfloops(graph)) // 2
    if not missing:
        return
    reachable = max(networkx.strongly_connected_components(graph), key=len)
    if len(reachable) < len(graph):
        raise Error(f"no link joins {first_few(site for site in graph if site not in reachable)} to the other sites")
    if not shortest_paths:
        gaps = (" to ".join(pair) for pair in itertools.combinations(graph, 2) if not graph.has_edge(*pair))
        pairs = first_few(itertools.islice(gaps, MAX_LISTED))
        raise Ambiguous(f"it has no positive latency for {pairs} (pairs without one: {missing})", ["--shortest-paths"])
    lengths = networkx.floyd_warshall_numpy(graph, weight="ms")
    bottlenecks = _bottlenecks(graph)
    for (i, sender), (j, receiver) in itertools.permutations(enumerate(graph), 2):
        if not graph.has_edge(sender, receiver):
            graph.add_edge(sender, receiver, ms=lengths[i, j], bits=bottlenecks.get((sender, receiver)))
    notes.append(f"Pairs of sites that take the latency of their shortest path: {missing}.")


def _bottlenecks(graph: networkx.DiGraph) -> dict[tuple[str, str], float]:
    """Returns the lowest bandwidth on the shortest path of each missing link, if the file gives all on it."""
    found = {}
    if any(bits for _, _, bits in graph.edges(data="bits")):
        for sender, paths in networkx.all_pairs_dijkstra_path(graph, weight="ms"):
            for receiver, path in paths.items():
                rates = [graph.edges[edge]["bits"] for edge in zip(path, path[1:])]
                if rates and all(rates):
                    found[sender, receiver] = min(rates)
    return found


def links_text(graph: networkx.DiGraph, bandwidth: str | None, notes: list[str]) -> str:
    """Returns the CSV file. The number after the slash in each name fixes the order of the sites."""
    names = {site: re.sub(r'[\s,"#]+|^[=+@-]', "_", site) + f"/{worker}" for worker, site in enumerate(graph)}
    reading.report_renumbering(list(graph), "sites", notes)
    lines = ["from,to,latency,bandwidth\n"]
    for sender, receiver in itertools.product(graph, graph):
        if graph.has_edge(sender, receiver):
            link = graph[sender][receiver]
            rate = f"{link['bits'] / 1e6:.12g}Mbit/s" if link["bits"] else bandwidth
            lines.append(f"{names[sender]},{names[receiver]},{link['ms']:.12g}ms,{rate}\n")
    unshared = len(graph) - networkx.number_of_selfloops(graph)
    if unshared:
        notes.append(f"Sites with no latency to themselves, which can host only one worker: {unshared}.")
    latencies = [latency for sender, receiver, latency in graph.edges(data="ms") if sender != receiver]
    notes.append(f"Sites: {len(graph)}. One-way latency: {min(latencies):.4g} to {max(latencies):.4g} ms.")
    return "".join(lines)
