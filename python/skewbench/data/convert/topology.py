"""Converts a graph to the edge list of `--topology file:`."""

from __future__ import annotations

import io
import re
from pathlib import Path

import networkx
import numpy as np

from skewbench import Error
from skewbench.data.convert import reading
from skewbench.data.convert.reading import Ambiguous, is_number
from skewbench.data.graphs import edge_list
from skewbench.names import first_few

GML_START = re.compile(r"(?m)^\s*graph\s*\[")
MAX_COLUMNS = 4  # two nodes, a weight and a time


def convert(
    path: Path,
    directed: bool | None,
    header: bool | None,
    adjacency_list: bool | None,
    largest_component: bool,
    notes: list[str],
) -> str:
    """Returns the edge list, and adds every change to `notes`. None means auto-detect. Raises Error."""
    graph = read_graph_format(path)
    if graph is None:
        text = reading.read_text(path)
        if adjacency_list is None:
            adjacency_list = reading.uncompressed(path).suffix == ".adjlist"
            if not adjacency_list:
                _check_not_an_adjacency_list(text)
        graph = _read_adjacency_list(text, header) if adjacency_list else _read_table(text, header, notes)
        if directed is None:
            directed = _is_directed_table(text, graph, notes)
    elif directed is None:
        directed = graph.is_directed()
    graph = _simplified(graph, directed, notes)
    if not graph.number_of_edges():
        raise Error("it has no edge between two nodes")
    _keep_one_component(graph, largest_component, notes)

    names = reading.in_worker_order(graph)
    reading.report_renumbering(names, "nodes", notes)
    notes.append(f"Workers: {len(names)}. {'Directed' if directed else 'Undirected'} edges: {graph.number_of_edges()}.")
    worker_ids = {name: worker for worker, name in enumerate(names)}
    edges = [(worker_ids[sender], worker_ids[receiver]) for sender, receiver in graph.edges]
    if not directed:
        edges = [(min(edge), max(edge)) for edge in edges]
    legend = "".join(f"# worker {worker}: {name!r}\n" for name, worker in worker_ids.items())
    return legend + edge_list.format_edges(sorted(edges), directed)


def read_graph_format(path: Path) -> networkx.Graph | None:
    """Reads GML or GraphML, with strings as nodes. Returns None for other text. Raises Error."""
    text = reading.read_text(path)
    try:
        if "<graphml" in text:
            return networkx.read_graphml(io.BytesIO(reading.read_bytes(path)))
        if GML_START.search(text):
            return _parse_gml(text)
    except (networkx.NetworkXError, SyntaxError, ValueError, KeyError) as error:
        raise Error(f"NetworkX cannot read it: {error}") from None
    return None


def _parse_gml(text: str) -> networkx.Graph:
    """Accepts repeated labels and undeclared parallel edges. The Internet Topology Zoo has both."""
    graph = networkx.parse_gml(GML_START.sub("graph [ multigraph 1 ", text, count=1), label=None)
    labels = {node: str(data.get("label", node)) for node, data in graph.nodes(data=True)}
    if reading.repeated(labels.values()):
        labels = {node: f"{label} ({node})" for node, label in labels.items()}
    return networkx.relabel_nodes(graph, labels)


def _adjacency_rows(text: str) -> list[list[str]]:
    """NetworkX's own parser would split a name such as (0, 1) into two nodes."""
    lines = [re.sub(r"#.*|^%.*|:(?=\s|$)", "", line) for line in text.splitlines()]
    rows = [re.findall(rf"{reading.ENCLOSED}|[^\s,;]+", line) for line in lines]
    return [list(map(reading.plain_name, row)) for row in rows if row]


def _lists_neighbours(rows: list[list[str]]) -> bool:
    """Returns whether no node starts two rows, and what would be the weights of edges are further nodes."""
    further = {cell for row in rows for cell in row[2:]}
    if len(further) < 2 or reading.repeated(row[0] for row in rows):
        return False
    if any(map(reading.repeated, rows)) and not all(reading.repeated(row) == row[:1] for row in rows):
        return False  # a row repeats a node only if every node is its own neighbour
    return further <= {cell for row in rows for cell in row[:2]}


def _check_not_an_adjacency_list(text: str) -> None:
    rows = _adjacency_rows(text)
    if not rows or [cell.lower() for cell in rows[0][:2]] in reading.ENDPOINT_COLUMNS:
        return
    is_title = not any(rows[0][0] in row[1:] for row in rows) and not is_number(rows[0][0])
    is_count = len(rows[0]) <= 2 and rows[0][0] == str(len(rows) - 1)
    choices = [["--adjacency-list", "--header"]] if (is_title or is_count) and _lists_neighbours(rows[1:]) else []
    if _lists_neighbours(rows):
        choices.append(["--adjacency-list"])
    if choices:
        raise Ambiguous(
            "its lines may list the neighbours of a node, or hold weights", *choices, ["--no-adjacency-list"]
        )


def _read_adjacency_list(text: str, header: bool | None) -> networkx.MultiDiGraph:
    rows = _adjacency_rows(text)[1 if header else 0 :]
    graph = networkx.MultiDiGraph()
    for node, *neighbours in rows:
        graph.add_node(node)
        graph.add_edges_from((node, neighbour) for neighbour in neighbours)
    if "\n# GMT " in text and len(graph) != len(rows):  # NetworkX writes this header, and a line for each node
        raise Error(f"it has {len(rows)} lines for {len(graph)} names; if names contain blanks, write it as GML")
    return graph


def _read_table(text: str, header: bool | None, notes: list[str]) -> networkx.MultiDiGraph:
    """Reads an edge list or an adjacency matrix."""
    if text.lstrip().startswith(("{", "[", "<")):
        raise Error("it is not an edge list, an adjacency matrix, GML or GraphML")
    rows = reading.table_rows(re.sub(r"(?m)^(directed|weighted)\s*$", "", text))
    matrix = _as_adjacency_matrix(rows)
    if matrix is not None:
        notes.append("Read an adjacency matrix: a finite entry above 0 is an edge from its row to its column.")
        return matrix
    rows = reading.with_endpoints_first(rows)
    if header is None:
        header = text.startswith("%%MatrixMarket") or _has_header(rows)
    first_row = rows.pop(0) if header and rows else []
    if first_row:
        notes.append(f"Skipped the header '{' '.join(first_row)}'.")
    if first_row[:1] == [""]:  # the index column of pandas
        rows = [row[1:] for row in rows]
    graph = networkx.MultiDiGraph()
    for row in rows:
        if not _is_edge(row, first_row or rows[0], has_header=len(first_row) > 1):
            raise Error(
                f"the line '{' '.join(row):.60}' is not an edge like the others; separate names that contain blanks "
                "with commas or tabs, and pass --adjacency-list for an adjacency list"
            )
        graph.add_edge(*map(reading.plain_name, row[:2]))
    if any(row[2:] not in ([], ["{}"]) for row in rows):
        notes.append("Ignored all that follows the two nodes of an edge, such as weights.")
    if first_row and first_row[0].isdecimal() and int(first_row[0]) != len(graph):
        notes.append(f"The header counts {first_row[0]} nodes, but {len(graph)} have an edge.")
    return graph


def _is_edge(row: list[str], first_row: list[str], has_header: bool) -> bool:
    if len(row) < 2 or not all(row[:2]) or row[0].endswith(":"):
        return False
    if row[-1].endswith("}"):
        return len(row) > 2 and row[2].startswith("{")
    if has_header and not is_number(first_row[0]):
        return len(row) <= len(first_row)
    has_same_width = has_header or len(first_row) in (1, len(row))
    has_whole_names = all(map(is_number, row[:2])) or all(map(is_number, row[2:]))
    return has_same_width and len(row) <= MAX_COLUMNS and has_whole_names


def _is_adjacency_matrix(rows: list[list[str]]) -> bool:
    """A narrow square of numbers is an edge list, unless it is symmetric or has no value above 1."""
    if len(rows) < 3 or not all(len(row) == len(rows) and all(map(is_number, row)) for row in rows):
        return False
    values = np.array(rows, dtype=float)
    is_symmetric = np.array_equal(values, values.T) and not values.diagonal().any()
    return len(rows) > MAX_COLUMNS or is_symmetric or values.max() <= 1


def _as_adjacency_matrix(rows: list[list[str]]) -> networkx.MultiDiGraph | None:
    """The first row and column may name the nodes. Returns None for other tables."""
    header, *body = rows
    first_column, inner = [row[0] for row in body], [row[1:] for row in body]
    numbers = [str(node) for node in range(len(rows))]
    if _is_adjacency_matrix(rows):
        senders, receivers, values = numbers, numbers, rows
    elif _is_adjacency_matrix(inner) and sorted(first_column) == sorted(header[-len(body) :]):
        senders, receivers, values = first_column, header[-len(body) :], inner
    elif _is_adjacency_matrix(body):
        names = header if len(set(header)) == len(body) else numbers[:-1]
        senders, receivers, values = names, names, body
    else:
        return None
    graph = networkx.MultiDiGraph()
    graph.add_nodes_from(senders)
    for sender, row in zip(senders, values):
        for receiver, entry in zip(receivers, map(float, row)):
            if 0 < entry < np.inf:
                graph.add_edge(sender, receiver, **({} if entry == 1 else {"weight": entry}))
    return graph


def _has_header(rows: list[list[str]]) -> bool:
    if len(rows) < 2:
        return False
    first, *others = rows
    if len(first) == 1 or not first[0] or [cell.lower() for cell in first[:2]] in reading.ENDPOINT_COLUMNS:
        return True
    nodes = {cell for row in others for cell in row[:2]}
    if all(map(is_number, nodes)) and not is_number(first[0]) and not is_number(first[1]):
        return True
    are_counts = first == [str(len(nodes)), str(len(others))]
    are_titles = not is_number(first[0]) and nodes.isdisjoint(first[:2])
    if are_counts or are_titles:
        raise Ambiguous(f"its first line '{' '.join(first)}' may be a header or an edge", ["--header"], ["--no-header"])
    return False


def _is_directed_table(text: str, graph: networkx.MultiDiGraph, notes: list[str]) -> bool:
    edges = {(sender, receiver) for sender, receiver in graph.edges() if sender != receiver}
    one_way = sum((receiver, sender) not in edges for sender, receiver in edges)
    if not one_way or re.search(r"(?mi)^# undirected graph", text):
        return False
    if re.search(r"(?mi)^(# directed graph|% asym|directed\s*$)", text):  # SNAP, KONECT and our own format
        return True
    if one_way == len(edges):
        notes.append("Read each edge as undirected; --directed keeps its direction.")
        return False
    both_ways = (len(edges) - one_way) // 2
    message = f"it lists {both_ways} of its {both_ways + one_way} edges in both directions, so it may be directed"
    raise Ambiguous(message, ["--undirected"], ["--directed"])


def _simplified(graph: networkx.Graph, directed: bool, notes: list[str]) -> networkx.Graph:
    """Returns the graph without self-loops, parallel edges and attributes."""
    if directed:
        graph = graph.to_directed()
    edges = [(sender, receiver) for sender, receiver in graph.edges() if sender != receiver]
    simple = networkx.DiGraph() if directed else networkx.Graph()
    simple.add_nodes_from(graph)
    simple.add_edges_from(edges)
    attributes = sorted({name for _, _, data in graph.edges(data=True) for name in data})
    if attributes:
        notes.append(f"Ignored edge attributes: {first_few(attributes)}.")
    if len(edges) < graph.number_of_edges():
        notes.append(f"Dropped self-loops: {graph.number_of_edges() - len(edges)}.")
    if simple.number_of_edges() < len(edges):
        notes.append(f"Merged repeated edges: {len(edges) - simple.number_of_edges()}.")
    return simple


def _keep_one_component(graph: networkx.Graph, may_drop: bool, notes: list[str]) -> None:
    choices = [["--largest-component"]]
    if graph.is_directed():
        kind, components = "strongly connected", list(networkx.strongly_connected_components(graph))
        choices.append(["--undirected"])
    else:
        kind, components = "connected", list(networkx.connected_components(graph))
    if len(components) == 1:
        return
    largest = max(components, key=len)
    message = f"it has {len(components)} {kind} components, the largest with {len(largest)} of {len(graph)} nodes"
    if len(largest) == 1:
        raise Ambiguous(message, ["--undirected"])
    if not may_drop:
        raise Ambiguous(message, *choices)
    dropped = [node for node in graph if node not in largest]
    notes.append(f"Dropped nodes outside the largest component: {len(dropped)} ({first_few(dropped)}).")
    graph.remove_nodes_from(dropped)
