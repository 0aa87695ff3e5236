"""Converts a graph to the edge list of `--topology file:`."""

from __future__ import annotations

import io
import math
import re
from pathlib import Path

import networkx

from skewbench import Error
from skewbench.data.convert import reading
from skewbench.data.convert.reading import Ambiguous, is_number
from skewbench.data.graphs import edge_list
from skewbench.names import first_few

GML_START = re.compile(r"(?m)^\s*graph\s*\[")
MAX_COLUMNS = 4  # of an edge list without a header: two nodes, a weight and a time
FORMAT_BY_SUFFIX = {".adjlist": "adjacency-list", ".edgelist": "edge-list", ".mtx": "edge-list"}


def convert(
    path: Path,
    directed: bool | None,
    header: bool | None,
    format: str | None,
    largest_component: bool,
    notes: list[str],
) -> str:
    """Returns the edge list, and adds every change to `notes`. None leaves an option to the file. Raises Error."""
    graph = read_graph_format(path)
    if graph is None:
        text = reading.read_text(path)
        format = format or FORMAT_BY_SUFFIX.get(reading.uncompressed(path).suffix) or _only_possible_format(text)
        if format == "adjacency-list":
            graph = _read_adjacency_list(text, header)
        elif format == "matrix":
            graph = _read_matrix(text, header, notes)
        else:
            graph = _read_edge_list(text, header, notes)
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


def _table_rows(text: str) -> list[list[str]]:
    return reading.table_rows(re.sub(r"(?m)^(directed|weighted)\s*$", "", text))


def _only_possible_format(text: str) -> str:
    """Returns the format that the shape of a table allows. Raises Ambiguous unless it is certain."""
    if text.lstrip().startswith(("{", "[", "<")):
        raise Error("it is not an edge list, an adjacency matrix or list, GML or GraphML")
    rows = _table_rows(text)
    first, *others = rows
    width = max(map(len, rows))
    has_attributes = rows[-1][-1].endswith("}")  # as NetworkX writes them
    if width <= 2 or has_attributes or reading.names_endpoints(first) or text.startswith("%%MatrixMarket"):
        return "edge-list"
    possible = []
    if width <= MAX_COLUMNS and all(len(row) == width for row in others):
        possible.append("edge-list")
    if abs(len(rows) - width) <= 1 and all(is_number(cell) for row in others for cell in row[1:]):
        if not is_number(first[-1]) and first[-1] in [row[0] for row in others]:  # it names its rows and columns
            return "matrix"
        possible.append("matrix")
    if not reading.repeated(row[0] for row in others):
        possible.append("adjacency-list")
    if possible not in (["edge-list"], ["matrix"]):  # almost any text is a valid adjacency list
        choices = [["--format", format] for format in possible or ("edge-list", "matrix", "adjacency-list")]
        raise Ambiguous("its shape does not tell its format", *choices)
    return possible[0]


def _adjacency_rows(text: str) -> list[list[str]]:
    """NetworkX's own parser would split a name such as (0, 1) into two nodes."""
    lines = [re.sub(r"#.*|^%.*|:(?=\s|$)", "", line) for line in text.splitlines()]
    rows = [re.findall(rf"{reading.ENCLOSED}|[^\s,;]+", line) for line in lines]
    return [list(map(reading.plain_name, row)) for row in rows if row]


def _read_adjacency_list(text: str, header: bool | None) -> networkx.MultiDiGraph:
    rows = _adjacency_rows(text)
    if header is None and len(rows) > 1:
        first, *others = rows
        is_count = len(first) <= 2 and first[0] == str(len(others))
        if is_count or set(first).isdisjoint(node for row in others for node in row):
            raise Ambiguous(f"its first line '{' '.join(first)}' may be a header", ["--header"], ["--no-header"])
    if header:
        rows = rows[1:]
    graph = networkx.MultiDiGraph()
    for node, *neighbours in rows:
        graph.add_node(node)
        graph.add_edges_from((node, neighbour) for neighbour in neighbours)
    if "\n# GMT " in text and len(graph) != len(rows):  # NetworkX writes this header, and a line for each node
        raise Error(f"it has {len(rows)} lines for {len(graph)} names; if names contain blanks, write it as GML")
    return graph


def _read_matrix(text: str, header: bool | None, notes: list[str]) -> networkx.MultiDiGraph:
    nodes, entries = reading.matrix_entries(_table_rows(text), header)
    notes.append("Read an adjacency matrix: a finite entry above 0 is an edge from its row to its column.")
    graph = networkx.MultiDiGraph()
    graph.add_nodes_from(nodes)
    for sender, receiver, cell in entries:
        if cell.lower() in reading.NO_VALUE:
            continue
        if not is_number(cell):
            raise Error(f"the entry from {sender} to {receiver} is '{cell}', not a number")
        if 0 < float(cell) < math.inf:
            graph.add_edge(sender, receiver, **({} if float(cell) == 1 else {"weight": cell}))
    return graph


def _read_edge_list(text: str, header: bool | None, notes: list[str]) -> networkx.MultiDiGraph:
    rows = reading.with_endpoints_first(_table_rows(text))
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
                "with commas or tabs, or pass another --format"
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


def _has_header(rows: list[list[str]]) -> bool:
    if len(rows) < 2:
        return False
    first, *others = rows
    if len(first) == 1 or not first[0] or reading.names_endpoints(first):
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
