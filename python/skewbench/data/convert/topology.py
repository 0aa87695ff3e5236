"""Converts a graph to the edge list of `--topology file:`."""

from __future__ import annotations

import io
import math
import re
from dataclasses import dataclass
from pathlib import Path

import networkx

from skewbench import Error, table_file
from skewbench.data.convert import adjacency, columns, edges, matrix, reading
from skewbench.data.convert.reading import Ambiguous
from skewbench.data.graphs import edge_list
from skewbench.names import first_few
from skewbench.table_file import Row, is_number

GML_START = re.compile(r"(?m)^\s*graph\s*\[")
FORMAT_BY_SUFFIX = {".adjlist": "adjacency-list", ".edgelist": "edge-list", ".mtx": "edge-list"}


@dataclass(frozen=True)
class Options:
    """The options of `skewbench convert topology`. None leaves one to the file."""

    directed: bool | None
    header: bool | None
    format: str | None
    columns: tuple[str, str] | None
    merge_names: bool | None
    largest_component: bool


def convert(path: Path, options: Options, notes: list[str]) -> str:
    """Returns the edge list, and adds every change to `notes`. Raises Error."""
    directed = options.directed
    graph = read_graph_format(path)
    if graph is None:
        text = reading.read_text(path)
        graph = _read_table(text, FORMAT_BY_SUFFIX.get(reading.suffix(path)), options, notes)
        if directed is None:
            directed = _is_directed_table(text, graph, notes)
    elif directed is None:
        directed = graph.is_directed()
    reading.check_count(len(graph), reading.MAX_WORKERS, "nodes")
    graph = _simplified(graph, directed, notes)
    if not graph.number_of_edges():
        raise Error("it has no edge between two nodes")
    _keep_one_component(graph, options.largest_component, notes)

    names = reading.in_worker_order(graph)
    reading.report_renumbering(names, "nodes", notes)
    notes.append(f"Workers: {len(names)}. {'Directed' if directed else 'Undirected'} edges: {graph.number_of_edges()}.")
    worker_ids = {name: worker for worker, name in enumerate(names)}
    pairs = [(worker_ids[sender], worker_ids[receiver]) for sender, receiver in graph.edges]
    if not directed:
        pairs = [(min(pair), max(pair)) for pair in pairs]
    legend = "".join(f"# worker {worker}: {name!r}\n" for name, worker in worker_ids.items())
    return legend + edge_list.format_edges(sorted(pairs), directed)


def read_graph_format(path: Path) -> networkx.Graph | None:
    """Reads GML or GraphML, with strings as nodes. Returns None for other text. Raises Error."""
    text = reading.read_text(path)
    try:
        if "<graphml" in text:
            return networkx.read_graphml(io.BytesIO(reading.read_bytes(path)))
        if "graph" in text and GML_START.search(text):  # the first test is much faster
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


def _read_table(text: str, suffix_format: str | None, options: Options, notes: list[str]) -> networkx.MultiDiGraph:
    if not (options.format or suffix_format) and text.lstrip().startswith(("{", "[", "<")):
        raise Error("it is not an edge list, an adjacency matrix or list, GML or GraphML")
    has_keywords = "directed" in text or "weighted" in text  # much faster than the pattern
    table_text = re.sub(r"(?m)^(directed|weighted)[ \t,;]*$", "", text) if has_keywords else text
    rows = columns.read_rows(table_text, options.columns, reading.MAX_WORKERS, "nodes")
    format = options.format or suffix_format
    may_name_columns = format in (None, "edge-list") and options.header is not False
    if may_name_columns and (table := edges.named_table(rows, options.columns)):
        return _with_one_spelling(edges.read_named(table, options.columns, notes), options, notes)
    if format is None or (format == "adjacency-list" and not options.format):
        format = _only_possible_format(text, table_file.without_title(rows), format)
    if format == "neighbour-list":
        return adjacency.neighbour_graph(adjacency.neighbour_lists(text), notes)
    if format == "adjacency-list":
        return _with_one_spelling(adjacency.read_adjacency_list(text, options.header), options, notes)
    if options.header is not False and not (format == "matrix" and matrix.is_triangle(rows)):
        body = table_file.without_title(rows)
        is_header = options.header and len(body) == len(rows) - 1 and is_number(body[0][0])
        rows = rows if is_header else reading.without_title(rows, notes)
    if format == "matrix":
        return _read_matrix(rows, options.header, notes)
    graph = edges.read_edge_list(rows, options.header, text.startswith("%%MatrixMarket"), notes)
    return _with_one_spelling(graph, options, notes)


def _with_one_spelling(graph: networkx.MultiDiGraph, options: Options, notes: list[str]) -> networkx.MultiDiGraph:
    merged = reading.merged_spellings(graph, options.merge_names, notes)
    return networkx.relabel_nodes(graph, merged) if merged else graph


def _only_possible_format(text: str, rows: list[Row], suffix_format: str | None) -> str:
    """Returns the format that the shape of a table allows. Raises Ambiguous unless it is certain."""
    if not suffix_format and (edges.has_size_line(rows) or text.startswith("%%MatrixMarket")):
        return "edge-list"
    lists = adjacency.neighbour_lists(text) if len(rows) <= reading.MAX_WORKERS + 1 else None
    possible = [suffix_format] if suffix_format else _formats_by_shape(rows)
    has_pairs = possible == ["edge-list"] and len(rows[-1]) == 2
    if lists and adjacency.is_symmetric(lists):
        pairs = {frozenset(row) for row in lists.values()}
        is_other_ring = len(pairs) == len(lists) and pairs != {frozenset((i, j)) for i in lists for j in lists[i]}
        if not (has_pairs and is_other_ring):  # the neighbours in a ring of odd length are the edges of another ring
            return "neighbour-list"
    is_counted = rows[0].filled == [str(len(rows) - 1)]
    if lists and not suffix_format and (not has_pairs or is_counted or adjacency.is_symmetric(lists)):
        possible.append("neighbour-list")
    if not possible:
        raise Error("its rows fit no edge list, matrix or list of neighbours; pass --format to see where one fails")
    if possible not in ([suffix_format], ["edge-list"], ["matrix"]):  # almost any text is a valid adjacency list
        raise Ambiguous("its shape does not tell its format", *(["--format", format] for format in possible))
    return possible[0]


def _formats_by_shape(rows: matrix.Rows) -> list[str]:
    first, *others = rows = matrix.with_names_first(rows)
    width = max(map(len, rows))
    has_attributes = rows[-1][-1].endswith("}")  # as NetworkX writes them
    if width <= 2 or has_attributes:
        return ["edge-list"]
    if not is_number(first[-1]) and abs(len(rows) - width) <= 1:
        if reading.name_key(first[-1]) in [reading.name_key(row[0]) for row in others]:  # it names rows and columns
            if not first[0] or any(is_number(cell) for row in others for cell in row[1:]):
                return ["matrix"]
    possible = []
    has_header = not any(map(is_number, first)) and any(map(is_number, rows[-1]))
    if (width <= edges.MAX_COLUMNS or has_header) and all(len(row) == width for row in others):
        possible.append("edge-list")
    if abs(len(rows) - width) <= 1 and all(is_number(cell) for row in others for cell in set(row[1:])):
        possible.append("matrix")
    has_weights = any(re.fullmatch(r"\d*[.,]\d+", reading.plain_name(row[-1])) for row in others)
    if not reading.repeated(row[0] for row in others) and not (has_weights and possible):
        possible.append("adjacency-list")
    return possible


def _read_matrix(rows: list[Row], header: bool | None, notes: list[str]) -> networkx.MultiDiGraph:
    nodes, entries = matrix.matrix_entries(rows, header, _may_be_edge)
    notes.append("Read an adjacency matrix: a finite entry above 0 is an edge from its row to its column.")
    graph = networkx.MultiDiGraph()
    graph.add_nodes_from(nodes)
    for sender, receiver, cell in entries:
        if not is_number(cell):
            raise Error(f"the entry from {sender} to {receiver} is '{cell}', not a number")
        weight = float(cell.replace(",", "."))
        graph.add_edge(sender, receiver, **({} if weight == 1 else {"weight": cell}))
    return graph


def _may_be_edge(cell: str) -> bool:
    """Returns whether a cell is a finite number above 0, or text that does not stand for a missing value."""
    return 0 < float(cell.replace(",", ".")) < math.inf if is_number(cell) else cell.lower() not in reading.NO_VALUE


def _is_directed_table(text: str, graph: networkx.MultiDiGraph, notes: list[str]) -> bool:
    pairs = {(sender, receiver) for sender, receiver in graph.edges() if sender != receiver}
    one_way = sum((receiver, sender) not in pairs for sender, receiver in pairs)
    if not one_way or re.search(r"(?mi)^# undirected graph", text):
        return False
    if re.search(r"(?mi)^(# directed graph|% asym|directed[\s,;]*$)", text):  # SNAP, KONECT and our own format
        return True
    if one_way == len(pairs):
        notes.append("Read each edge as undirected; --directed keeps its direction.")
        return False
    both_ways = (len(pairs) - one_way) // 2
    message = f"it lists {both_ways} of its {both_ways + one_way} edges in both directions, so it may be directed"
    raise Ambiguous(message, ["--undirected"], ["--directed"])


def _simplified(graph: networkx.Graph, directed: bool, notes: list[str]) -> networkx.Graph:
    """Returns the graph without self-loops, parallel edges and attributes."""
    if directed:
        graph = graph.to_directed()
    pairs = [(sender, receiver) for sender, receiver in graph.edges() if sender != receiver]
    simple = networkx.DiGraph() if directed else networkx.Graph()
    simple.add_nodes_from(graph)
    simple.add_edges_from(pairs)
    attributes = sorted({name for _, _, data in graph.edges(data=True) for name in data})
    if attributes:
        notes.append(f"Ignored edge attributes: {first_few(attributes)}.")
    if len(pairs) < graph.number_of_edges():
        notes.append(f"Dropped self-loops: {graph.number_of_edges() - len(pairs)}.")
    if simple.number_of_edges() < len(pairs):
        notes.append(f"Merged repeated edges: {len(pairs) - simple.number_of_edges()}.")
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
