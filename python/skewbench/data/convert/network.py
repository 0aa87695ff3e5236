"""Converts latencies to the CSV file of `--network`."""

from __future__ import annotations

import itertools
import math
import re
import statistics
from pathlib import Path

import networkx

from skewbench import Error
from skewbench.data.convert import reading, topology
from skewbench.data.convert.reading import NO_VALUE, Ambiguous, Entry, is_number
from skewbench.names import first_few

MILLISECONDS = {"s": 1000, "ms": 1, "us": 0.001, "km": 0.005}  # light in fibre travels 200 km in 1 ms
SHAPE_HINT = "numeric site names need --header, and a table of links needs a header and --column"


def read_latencies(
    path: Path, column: str | None, has_header: bool | None, unit: str, round_trip: bool, notes: list[str]
) -> networkx.DiGraph:
    """Returns the sites in the workers' order, with one-way latencies as the edge attribute `ms`. Raises Error."""
    sites, entries = _read_entries(path, column, has_header, notes)
    if len(sites) < 2:
        raise Error(f"a network needs at least 2 sites, but it has {len(sites)}")
    measurements: dict[tuple[str, str], list[float]] = {}
    unmeasured = []
    for sender, receiver, cell in entries:
        text = str(cell).lower().removesuffix(unit)
        if text not in NO_VALUE and not is_number(text):
            raise Error(f"the latency from {sender} to {receiver} is '{cell}', not a number of {unit}")
        if is_number(text) and 0 < float(text) < math.inf:
            measurements.setdefault((sender, receiver), []).append(float(text))
        elif sender != receiver:
            unmeasured.append(f"{sender} to {receiver}")
    if unmeasured:
        notes.append(f"Dropped entries that are not a positive number: {first_few(unmeasured)}.")
    merged = sum(len(values) > 1 for values in measurements.values())
    if merged:
        notes.append(f"Links with several values, merged to their median: {merged}.")
    scale = MILLISECONDS[unit] * (0.5 if round_trip else 1)
    graph = networkx.DiGraph()
    graph.add_nodes_from(sites)
    for pair, values in measurements.items():
        graph.add_edge(*pair, ms=scale * statistics.median(values))
    return graph


def fill_missing_links(graph: networkx.DiGraph, shortest_paths: bool, notes: list[str]) -> None:
    """Gives a missing link the latency of its reverse, or else that of the shortest path. Raises Error."""
    one_way = [edge for edge in graph.edges(data="ms") if not graph.has_edge(edge[1], edge[0])]
    for sender, receiver, latency in one_way:
        graph.add_edge(receiver, sender, ms=latency)
    if one_way:
        notes.append(f"Links that take the latency of the opposite direction: {len(one_way)}.")
    missing = [pair for pair in itertools.combinations(graph, 2) if not graph.has_edge(*pair)]
    if not missing:
        return
    reachable = max(networkx.strongly_connected_components(graph), key=len)
    if len(reachable) < len(graph):
        raise Error(f"no link joins {first_few(site for site in graph if site not in reachable)} to the other sites")
    if not shortest_paths:
        pairs = first_few(" to ".join(pair) for pair in missing)
        raise Ambiguous(f"it has no positive latency for {pairs}", ["--shortest-paths"])
    lengths = networkx.floyd_warshall_numpy(graph, weight="ms")
    for (i, sender), (j, receiver) in itertools.permutations(enumerate(graph), 2):
        if not graph.has_edge(sender, receiver):
            graph.add_edge(sender, receiver, ms=lengths[i, j])
    notes.append(f"Pairs of sites that take the latency of their shortest path: {len(missing)}.")


def links_text(graph: networkx.DiGraph, bandwidth: str, notes: list[str]) -> str:
    """Returns the CSV file. The number after the slash in each name fixes the order of the sites."""
    names = {site: re.sub(r'[\s,"#]+', "_", site) + f"/{worker}" for worker, site in enumerate(graph)}
    reading.report_renumbering(list(graph), "sites", notes)
    lines = ["from,to,latency,bandwidth\n"]
    for sender, receiver in itertools.product(graph, graph):
        if graph.has_edge(sender, receiver):
            lines.append(f"{names[sender]},{names[receiver]},{graph[sender][receiver]['ms']:.12g}ms,{bandwidth}\n")
    unshared = len(graph) - networkx.number_of_selfloops(graph)
    if unshared:
        notes.append(f"Sites with no latency to themselves, which can host only one worker: {unshared}.")
    latencies = [latency for sender, receiver, latency in graph.edges(data="ms") if sender != receiver]
    notes.append(f"Sites: {len(graph)}. One-way latency: {min(latencies):.4g} to {max(latencies):.4g} ms.")
    return "".join(lines)


def _read_entries(
    path: Path, column: str | None, has_header: bool | None, notes: list[str]
) -> tuple[list[str], list[Entry]]:
    if reading.uncompressed(path).suffix in (".json", *reading.ARRAY_SUFFIXES):
        return _object_entries(path, has_header)
    graph = topology.read_graph_format(path)
    if graph is not None:
        return _link_entries(list(graph), list(graph.edges(data=True)), column, notes)
    rows = reading.table_rows(reading.read_text(path))
    if column is None and not reading.names_endpoints(rows[0]):
        counts = [str(count) for count in (len(rows) - 1, len(rows) - 2) if count > 1]  # without or with a header
        if any(rows[0] in ([count], [count, count]) for count in counts):
            notes.append(f"Skipped the count line '{' '.join(rows.pop(0))}'.")
        return _matrix_entries(rows, has_header)
    if not rows[0][0]:  # the index column of pandas
        rows = [row[1:] for row in rows]
    header, *body = reading.with_endpoints_first(rows)
    if is_number(header[-1]) or len(header) < 3 or any(not 2 <= len(row) <= len(header) for row in body):
        raise Error("it is not a table of links below a header such as from,to,latency")
    links = [(row[0], row[1], dict(zip(header[2:], row[2:]))) for row in body]
    sites = list(dict.fromkeys(site for row in body for site in row[:2]))
    return _link_entries(sites, links, column, notes)


def _link_entries(
    sites: list[str], links: list[tuple[str, str, dict]], column: str | None, notes: list[str]
) -> tuple[list[str], list[Entry]]:
    numeric = sorted({name for _, _, data in links for name, value in data.items() if re.match(r"\.?\d", str(value))})
    if not numeric:
        raise Error("it has no links with a numeric column or attribute")
    if column not in numeric:
        raise Ambiguous("--column must name the latency of its links", *(["--column", name] for name in numeric))
    if len(numeric) > 1:
        notes.append(f"Ignored columns: {first_few(name for name in numeric if name != column)}.")
    return reading.in_worker_order(sites), [(sender, receiver, data.get(column)) for sender, receiver, data in links]


def _object_entries(path: Path, has_header: bool | None) -> tuple[list[str], list[Entry]]:
    try:
        content = reading.read_object(path)
    except Ambiguous:
        raise Error("it is pickled; save the matrix as a numeric array") from None
    while isinstance(content, dict) and len(content) == 1:
        (content,) = content.values()
    if content and isinstance(content, list) and all(row and isinstance(row, list) for row in content):
        return _matrix_entries([[str(cell) for cell in row] for row in content], has_header)
    if not isinstance(content, dict) or not all(isinstance(row, dict) for row in content.values()):
        raise Error("it is neither a list of rows nor {sender: {receiver: latency}}")
    entries = [(sender, receiver, cell) for sender, row in content.items() for receiver, cell in row.items()]
    return list(dict.fromkeys(itertools.chain(content, *content.values()))), entries


def _matrix_entries(rows: list[list[str]], has_header: bool | None) -> tuple[list[str], list[Entry]]:
    pairs = sorted(sorted(row[:2]) for row in rows)
    if pairs in ([["0", "1"], ["0", "2"], ["1", "2"]], [["1", "2"], ["1", "3"], ["2", "3"]]):
        raise Error("its three rows may be a matrix or links; add a header with the names of its sites or columns")
    try:
        return reading.matrix_entries(rows, has_header)
    except Ambiguous:
        raise
    except Error as error:
        raise Error(f"{error}; {SHAPE_HINT}") from None
