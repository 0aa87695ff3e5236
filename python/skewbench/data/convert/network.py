"""Converts latencies to the CSV file of `--network`."""

from __future__ import annotations

import itertools
import math
import re
import statistics
from pathlib import Path
from typing import Any

import networkx

from skewbench import Error
from skewbench.data.convert import reading, topology
from skewbench.data.convert.reading import Ambiguous, is_number
from skewbench.names import first_few

MILLISECONDS = {"s": 1000, "ms": 1, "us": 0.001, "km": 0.005}  # light in fibre travels 200 km in 1 ms
NO_VALUE = ("", "-", "--", "–", "—", "na", "n/a", "none", "null", "*", "?", "timeout")
HEADER_HINT = "a list of links needs a header such as from,to,latency"

Entry = tuple[str, str, Any]  # sender, receiver and latency, as the file has them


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
        return _object_entries(path, has_header, notes)
    graph = topology.read_graph_format(path)
    if graph is not None:
        return _link_entries(list(graph), list(graph.edges(data=True)), column, notes)
    rows = reading.table_rows(reading.read_text(path))
    if _starts_with_count(rows):
        if has_header is None:
            has_header = len(rows) == int(rows[0][0]) + 2
        notes.append(f"Skipped the count line '{' '.join(rows.pop(0))}'.")
    rows = reading.with_endpoints_first(rows)
    header, *body = rows
    if column is None and not _lists_links(rows):
        return _matrix_entries(rows, has_header, notes)
    if is_number(header[-1]) or len(header) < 3 or any(not 2 <= len(row) <= len(header) for row in body):
        raise Error("it is neither a square matrix nor a list of links below a header such as from,to,latency")
    links = [(row[0], row[1], dict(zip(header[2:], row[2:]))) for row in body]
    sites = list(dict.fromkeys(site for row in body for site in row[:2]))
    return _link_entries(sites, links, column, notes)


def _starts_with_count(rows: list[list[str]]) -> bool:
    """Returns whether the first line is `n` or `n n`, above n rows and perhaps a header."""
    first, *others = rows
    is_triangle = all(len(row) == width and not _is_name(row[0]) for width, row in enumerate(rows, 1))
    counts = [str(count) for count in (len(others), len(others) - 1) if count > 1]
    return not is_triangle and any(first in ([count], [count, count]) for count in counts)


def _lists_links(rows: list[list[str]]) -> bool:
    """In a matrix, the first row is numeric or names other rows."""
    header, *body = rows
    senders = {row[0] for row in body}
    if not header[0] or not _is_name(header[-1]) or not senders.isdisjoint(header):
        return False
    is_square = len(body) == len(header) and all(is_number(cell) for row in body for cell in row)
    return not is_square or [cell.lower() for cell in header[:2]] in reading.ENDPOINT_COLUMNS


def _link_entries(
    sites: list[str], links: list[tuple[str, str, dict]], column: str | None, notes: list[str]
) -> tuple[list[str], list[Entry]]:
    numeric = sorted({name for _, _, data in links for name, value in data.items() if re.match(r"\.?\d", str(value))})
    if not numeric:
        raise Error("it is not a square matrix, and has no links with a numeric column or attribute")
    if column not in numeric:
        raise Ambiguous("--column must name the latency of its links", *(["--column", name] for name in numeric))
    if len(numeric) > 1:
        notes.append(f"Ignored columns: {first_few(name for name in numeric if name != column)}.")
    return reading.in_worker_order(sites), [(sender, receiver, data.get(column)) for sender, receiver, data in links]


def _object_entries(path: Path, has_header: bool | None, notes: list[str]) -> tuple[list[str], list[Entry]]:
    try:
        content = reading.read_object(path)
    except Ambiguous:
        raise Error("it is pickled; save the matrix as a numeric array") from None
    while isinstance(content, dict) and len(content) == 1:
        (content,) = content.values()
    if content and isinstance(content, list) and all(row and isinstance(row, list) for row in content):
        return _matrix_entries([[str(cell) for cell in row] for row in content], has_header, notes)
    if not isinstance(content, dict) or not all(isinstance(row, dict) for row in content.values()):
        raise Error("it is neither a list of rows nor {sender: {receiver: latency}}")
    entries = [(sender, receiver, cell) for sender, row in content.items() for receiver, cell in row.items()]
    return list(dict.fromkeys(itertools.chain(content, *content.values()))), entries


def _matrix_entries(rows: list[list[str]], has_header: bool | None, notes: list[str]) -> tuple[list[str], list[Entry]]:
    senders, receivers, cells = _split_off_names(rows, has_header, notes)
    if reading.repeated(senders):
        raise Error(f"it has several rows for {first_few(reading.repeated(senders))}; {HEADER_HINT}")
    if len(senders) != len(receivers):
        shape = f"{len(senders)} rows and {len(receivers)} columns"
        raise Error(f"its matrix has {shape}; a row of site IDs needs --header, and {HEADER_HINT}")
    if set(senders) != set(receivers):
        raise Error(f"only a row or only a column is named {first_few(sorted(set(senders) ^ set(receivers)))}")
    is_lower_triangle = all(len(row) in (index, index + 1) for index, row in enumerate(cells))
    entries = []
    for sender, row in zip(senders, cells):
        if any(row[len(receivers) :]) or (len(row) < len(receivers) and not is_lower_triangle):
            raise Error(f"row {sender} has {len(row)} values for {len(receivers)} sites")
        entries += [(sender, receiver, cell) for receiver, cell in zip(receivers, row)]
    return senders, entries


def _is_name(cell: str) -> bool:
    return cell.lower() not in NO_VALUE and not is_number(re.sub(r"[mu]?s$", "", cell))


def _has_header(rows: list[list[str]], notes: list[str]) -> bool:
    """Returns whether the first row has the names or numeric IDs of the sites. Raises Ambiguous."""
    header, *body = rows
    first_column = [row[0] for row in body]
    is_extra_row = len(header) == len(body)
    ids = header if is_extra_row else header[1:]
    if any(map(_is_name, header[1:])):
        return is_extra_row or not any(map(is_number, first_column))
    if len(ids) < 2 or not all(map(str.isdecimal, ids)) or reading.repeated(ids):
        return False
    if is_extra_row and len(body[-1]) <= len(ids):
        return all(_is_smallest(row, index) for index, row in enumerate(body))
    if sorted(ids) != sorted(first_column):
        return False
    if is_extra_row or _is_name(header[0]):
        return True
    numbers = list(map(int, ids))
    counts_up = numbers in (list(range(len(ids))), list(range(1, len(ids) + 1)))
    has_diagonal = all(len(row) > index and is_number(row[index]) for index, row in enumerate(body, 1))
    if not is_number(header[0]) and (counts_up or has_diagonal):
        return True
    # The first row of a symmetric matrix of integers also equals its first column.
    is_symmetric = rows == [list(column) for column in zip(*rows)]
    has_fractions = any("." in cell for row in body for cell in row)
    if counts_up or (len(ids) > 2 and (numbers == sorted(numbers) or has_fractions or not is_symmetric)):
        message = f"its first row and column ({first_few(ids)}) may be site IDs or latencies"
        raise Ambiguous(message, ["--header"], ["--no-header"])
    notes.append("Read the first row and column as latencies. If they are site IDs, pass --header.")
    return False


def _is_smallest(row: list[str], index: int) -> bool:
    """Returns whether a cell can be on the diagonal: it is missing, or no latency in its row is lower."""
    if index >= len(row) or not is_number(row[index]):
        return True
    return not any(0 < float(cell) < float(row[index]) for cell in row if is_number(cell))


def _split_off_names(
    rows: list[list[str]], has_header: bool | None, notes: list[str]
) -> tuple[list[str], list[str], list[list[str]]]:
    """Returns the names of the rows, those of the columns, and the values. Unnamed sites get numbers."""
    rows = [list(map(reading.plain_name, row)) for row in rows]
    header, *body = rows
    first_column = [row[0] for row in body]
    numbers = [str(number) for number in range(len(rows))]
    if has_header is None:
        has_header = _has_header(rows, notes)
    names_rows = any(map(_is_name, first_column)) and not any(map(is_number, first_column))
    if has_header:
        has_row_ids = sorted(header) == sorted(first_column) and len(body[-1]) > len(header)
        if len(header) == len(body) and not names_rows and not has_row_ids:
            return header, header, body
        has_corner = len(header) > len(body) or header[0] not in first_column
        return first_column, header[1:] if has_corner else header, [row[1:] for row in body]
    if names_rows:
        names = [header[0], *first_column]
        return names, names, [row[1:] for row in rows]
    pairs = sorted(sorted(row[:2]) for row in rows)
    if pairs in ([["0", "1"], ["0", "2"], ["1", "2"]], [["1", "2"], ["1", "3"], ["2", "3"]]):
        raise Error(
            f"its three rows may be a matrix or links; a matrix needs the names of its sites, and {HEADER_HINT}"
        )
    is_lower_triangle = not any(any(row[index + 1 :]) for index, row in enumerate(rows))
    if is_lower_triangle and is_number(header[0]) and float(header[0]) > 0:
        raise Error("its triangle may or may not include the diagonal; start the row of each site with a name")
    return numbers, [str(number) for number in range(max(map(len, rows)))], rows
