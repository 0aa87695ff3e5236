"""Reads a graph from a table with a row for each edge."""

from __future__ import annotations

import re

import networkx

from skewbench import Error
from skewbench.data.convert import columns, reading
from skewbench.data.convert.reading import Ambiguous
from skewbench.table_file import Row, Table, column_key, is_number

MAX_COLUMNS = 4  # of an edge list without a header: two nodes, a weight and a time
NOT_A_NODE = r"(edge|link|row)(id|index|no)?|id|index|.*time.*|date|when|weight"
IGNORED = "Ignored all but the two nodes of an edge, such as weights."


def named_table(rows: list[Row], chosen: tuple[str, str] | None) -> Table | None:
    """Returns the table below a header that names the two nodes of an edge, or None. Raises Error."""
    if not chosen:
        return Table.below(rows, lambda row: not is_number(row[0]) and bool(columns.named_ends(row)))
    table = Table.below(rows, lambda row: set(map(column_key, chosen)) <= set(map(column_key, row)))
    if not table:
        raise Error(f"no header has the columns {chosen[0]} and {chosen[1]}")
    return table


def read_named(table: Table, chosen: tuple[str, str] | None, notes: list[str]) -> networkx.MultiDiGraph:
    """Returns the graph of named_table(). Raises Error."""
    ends = [table.parsed(end, reading.read_name) for end in columns.ends(table, chosen, "--columns")]
    notes.append(f"Skipped the header '{' '.join(table.header)}'.")
    if len(table.header.filled) > 2:
        notes.append(IGNORED)
    graph = networkx.MultiDiGraph()
    graph.add_edges_from(zip(*ends))
    return graph


def has_size_line(rows: list[Row]) -> bool:
    """Returns whether the first row gives the rows, columns and entries of a square sparse matrix."""
    first = rows[0].filled
    if len(first) != 3 or not all(map(str.isdecimal, first)) or first[0] != first[1]:
        return False
    return first[2] == str(len(rows) - 1) or all(len(row.filled) == 2 for row in rows[1:])


def read_edge_list(
    rows: list[Row], header: bool | None, is_sparse_matrix: bool, notes: list[str]
) -> networkx.MultiDiGraph:
    """Reads the nodes from the first two columns. Raises Error."""
    if header is None and (is_sparse_matrix or has_size_line(rows)):
        _check_size_line(rows)
        header = True
    elif header is None:
        header = _has_header(rows)
    first_row = rows.pop(0) if header else Row([], 0)
    if first_row:
        notes.append(f"Skipped the header '{' '.join(first_row).strip()}'.")
        rows = reading.without_empty_columns(rows)
    count = int(first_row[0][:20]) if first_row and first_row[0].isdecimal() else None
    reading.check_count(count or 0, reading.MAX_WORKERS, "nodes")
    if first_row[:1] == [""]:  # the index column of pandas
        rows = [Row(row[1:], row.line) for row in rows]
    elif len(first_row) > 2 and count is None:
        _check_positions(Table(first_row, rows))
    graph = networkx.MultiDiGraph()
    for row in rows:
        if not _is_edge(row, first_row or rows[0], has_header=len(first_row) > 1):
            raise Error(
                f"line {row.line}, '{' '.join(row):.60}', is not an edge like the others; separate names that contain "
                "blanks with commas or tabs"
            )
    table = Table(Row(["1", "2"], 0), rows)
    graph.add_edges_from(zip(*(table.parsed(end, reading.read_name) for end in (0, 1))))
    if any(row[2:] not in ([], ["{}"]) for row in rows):
        notes.append(IGNORED)
    if count not in (None, len(graph)):
        notes.append(f"The header counts {count} nodes, but {len(graph)} have an edge.")
    return graph


def _check_size_line(rows: list[Row]) -> None:
    first = rows[0].filled
    if len(first) != 3 or not all(map(str.isdecimal, first)) or first[0] != first[1]:
        raise Error(f"its size line '{' '.join(first):.60}' is not that of a square, sparse matrix")
    nodes, _, entries = (int(word[:20]) for word in first)
    reading.check_count(nodes, reading.MAX_WORKERS, "nodes")
    if len(rows) - 1 not in (entries, 2 * entries, entries / 2):  # an edge may count once or twice
        raise Error(f"its size line promises {entries} entries, but {len(rows) - 1} follow")
    for row in rows[1:]:
        if any(cell.isdecimal() and int(cell[:20]) > nodes for cell in row[:2]):
            raise Error(f"line {row.line}, '{' '.join(row):.60}', is outside the {nodes} nodes of its size line")


def _check_positions(table: Table) -> None:
    """Raises Ambiguous if the header or the names show that the nodes are not in the first two columns."""
    first, second, *others = (set(table.cells(index)) for index in range(len(table.header)))
    names = [column - {""} for column in others if not all(map(is_number, column - {""}))]
    is_elsewhere = first.isdisjoint(second) and any(
        not column.isdisjoint(other) for index, column in enumerate(names) for other in [first, second, *names[:index]]
    )
    if is_elsewhere or any(re.fullmatch(NOT_A_NODE, column_key(name)) for name in table.header[:2]):
        columns.ends(table, None, "--columns")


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


def _has_header(rows: list[Row]) -> bool:
    if len(rows) < 2:
        return False
    first, *others = rows
    if len(first.filled) == 1 or not first[0]:
        return True
    nodes = {cell for row in others for cell in row[:2]}
    if all(map(is_number, nodes)) and not is_number(first[0]) and not is_number(first[1]):
        return True
    if any(not is_number(name) and all(map(is_number, cells)) for name, *cells in list(zip(*rows))[2:] if name):
        return True  # a name above the weights
    counts = first.filled
    are_counts = len(counts) == 2 and all(map(str.isdecimal, counts))
    if are_counts and all(len(row.filled) > 2 for row in others):
        return counts[1] in (str(len(others)), str(len(others) // 2))  # an edge may be listed from both ends
    are_counts = are_counts and counts[1] == str(len(others))
    if are_counts and counts[0] != str(len(nodes)):  # some nodes may have no edge
        are_counts = all(node.isdecimal() and int(node[:20]) <= int(counts[0][:20]) for node in nodes)
    are_titles = not is_number(first[0]) and nodes.isdisjoint(first[:2])
    if are_counts or are_titles:
        raise Ambiguous(f"its first line '{' '.join(first)}' may be a header or an edge", ["--header"], ["--no-header"])
    return False
