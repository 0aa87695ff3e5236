"""Reads graphs that list the neighbours of each node on one line, with or without the node itself."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator

import networkx

from skewbench import Error, table_file
from skewbench.data.convert import reading
from skewbench.data.convert.reading import Ambiguous
from skewbench.table_file import Row

Neighbours = dict[int, list[int]]


def _words(line: str) -> Iterator[str]:
    """NetworkX's own parser would split a name such as (0, 1) into two nodes."""
    if "#" in line and not table_file.SPREADSHEET_ERROR.search(line):
        line = line.partition("#")[0]
    words = re.finditer(rf"{table_file.ENCLOSED}|[^\s,;]+", re.sub(r":(?=\s|$)", "", line))
    return (reading.plain_name(word[0]) for word in words)


def _lines(text: str) -> Iterator[Row]:
    """Returns the words of each line that is no comment. An empty line may be a node without neighbours."""
    lines = enumerate(text.rstrip().split("\n"), 1)
    return (Row(_words(line), number) for number, line in lines if not table_file.COMMENT_LINE.match(line))


def _named_rows(text: str) -> list[Row]:
    """Names may contain blanks if another delimiter sets them apart from the first one of a line."""
    rows = [Row(row.filled, row.line) for row in table_file.read_rows(text)]
    firsts = {row[0] for row in rows if len(row) > 1}
    is_listed = any(" " in cell and cell in firsts for row in rows for cell in row[1:])
    is_csv = table_file.delimiter_of(text) in (",", ";") and not all(" " in name for name in firsts)
    if (is_listed or is_csv) and not re.search(r":\s", text):
        return [Row(map(reading.plain_name, row), row.line) for row in rows]
    return [row for row in _lines(text) if row]


def read_adjacency_list(text: str, header: bool | None) -> networkx.MultiDiGraph:
    """Reads lines that start with their node. Raises Error."""
    rows = _named_rows(text)
    if header is None and len(rows) > 1:
        first, *others = rows
        is_count = len(first) <= 2 and first[0] == str(len(others))
        is_size = len(first) == 3 and first[0] == first[1] and first[2] == str(len(others))
        if is_count or is_size or set(first).isdisjoint(node for row in others for node in row):
            choices = [["--header"]] if is_size or first == [str(len(others))] else [["--header"], ["--no-header"]]
            raise Ambiguous(f"its first line '{' '.join(first)}' may be a header", *choices)
    if header:
        rows = rows[1:]
    graph = networkx.MultiDiGraph()
    for row in rows:
        for column, name in enumerate(row, 1):
            if table_file.SPREADSHEET_ERROR.fullmatch(name):
                raise Error(f"line {row.line}, column {column}: {name} is a spreadsheet's error")
        node, *neighbours = row
        graph.add_node(node)
        graph.add_edges_from((node, neighbour) for neighbour in neighbours)
    if "\n# GMT " in text and len(graph) != len(rows):  # NetworkX writes this header, and a line for each node
        raise Error(f"it has {len(rows)} lines for {len(graph)} names; if names contain blanks, write it as GML")
    return graph


def neighbour_lists(text: str) -> Neighbours | None:
    """Reads line i as the neighbours of node i, counted from 0 or 1. Returns None if the file cannot mean that.

    A title may come first, and then the number of nodes, or those of nodes and edges, as in METIS.
    """
    rows: list[list[int]] = []
    for line in itertools.filterfalse(table_file.COMMENT_LINE.match, text.rstrip().split("\n")):
        if not rows and not next(_words(line), "").strip('"').isdecimal():
            continue
        words = [word.strip('"') for word in _words(line)]
        if not all(word.isdecimal() and len(word) < 20 for word in words):
            return None
        if len(words) > 2 and reading.repeated(words):  # as in the first row of a matrix
            return None
        rows.append(list(map(int, words)))
    if not rows:
        return None
    readings = []
    for body in ([row for row in rows if row], rows):
        first = body[0]
        has_counts = len(first) <= 2 and first[0] == len(body) - 1
        for lists, base in itertools.product([body[1:], body] if has_counts else [body], (0, 1)):
            readings.append(dict(enumerate(lists, base)))
    possible = list(filter(_is_possible, readings))
    return next(filter(is_symmetric, possible), possible[0] if possible else None)


def _is_possible(lists: Neighbours) -> bool:
    if not all(len(set(row)) == len(row) and all(node in lists for node in row) for row in lists.values()):
        return False
    loops = sum(node in row for node, row in lists.items())
    return loops == 0 or (loops == len(lists) and any(row[0] != node for node, row in lists.items()))


def is_symmetric(lists: Neighbours) -> bool:
    """Returns whether each edge is listed from both ends, which hardly happens by chance."""
    edges = {(node, neighbour) for node, row in lists.items() for neighbour in row}
    return all((neighbour, node) in edges for node, neighbour in edges)


def neighbour_graph(lists: Neighbours | None, notes: list[str]) -> networkx.MultiDiGraph:
    """Returns the graph of neighbour_lists(). Raises Error for None."""
    if lists is None:
        raise Error("each line must list the numbers of other lines once, counted from 0 or 1")
    notes.append(f"Read each line as the neighbours of one node, counted from {min(lists)}.")
    graph = networkx.MultiDiGraph()
    graph.add_nodes_from(map(str, lists))
    graph.add_edges_from((str(node), str(neighbour)) for node, row in lists.items() for neighbour in row)
    return graph
