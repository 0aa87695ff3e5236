"""Reads a partition from a table in a text file."""

from __future__ import annotations

import re
from typing import Any

from skewbench import Error, table_file
from skewbench.data.convert import reading
from skewbench.data.convert.labels import is_label_name
from skewbench.table_file import Numbers, Row, Table, column_key, is_number

SAMPLE_NAME = r"(sample|image|img|example|data|row|record|item)s?(id|idx|index|indices|no|number)?|id|idx|index|indices"
CLIENT_NAME = r"(client|user|worker|owner|node|site|party|device|silo|shard|partition)s?(id|idx|index|name|no|number)?"
MAX_COLUMNS = 3  # of a table without a header: sample, client and label. Wider rows are lists of samples.


def read(text: str, chosen: tuple[str, str] | None, notes: list[str]) -> tuple[Any, tuple[str, str] | None]:
    """Returns what a JSON file of the same partition would hold, and its columns of samples and clients if any.

    Raises Error.
    """
    rows = reading.without_empty_columns(list(table_file.read_rows(text)))
    table = Table.below(rows, lambda row: _is_header(row, chosen))
    if not table:
        rows = reading.without_title(rows, notes)
        if any(is_number(cell) for cell in rows[0]) or not rows[1:]:
            table = Table(Row(map(str, range(max(map(len, rows)))), 0), rows)
        else:
            table = Table.below(rows, lambda row: True)
    if not table or not table.rows:
        raise Error("it has no rows below its header")
    table.reject_totals()
    numbers = Numbers(cell for row in table.rows for cell in row)
    positions = [_position(table, name) for name in chosen] if chosen else _named_positions(table, notes)
    if positions:
        sample, client = positions
        if sample == client:
            raise Error("--columns must name two different columns")
        content = {
            "sample": table.parsed(sample, lambda cell: _index(table_file.required(cell), numbers)),
            "client": table.parsed(client, reading.read_name),
        }
        others = [index for index in range(len(table.header)) if index not in positions]
        content |= {table.header[i]: table.parsed(i) for i in others if is_label_name(table.header[i])}
        return content, ("sample", "client")
    return _lists(table, numbers, notes), None


def _is_header(row: Row, chosen: tuple[str, str] | None) -> bool:
    keys = set(map(column_key, row))
    if chosen and not all(map(str.isdecimal, chosen)):
        return {column_key(name) for name in chosen if not name.isdecimal()} <= keys
    return all(any(re.fullmatch(name, key) for key in keys) for name in (SAMPLE_NAME, CLIENT_NAME))


def _position(table: Table, name: str) -> int:
    index = table.index(name)
    if index is None and not (name.isdecimal() and int(name) < len(table.header)):
        raise Error(f"--columns must name two columns, and it has {', '.join(table.header.filled):.400}")
    return int(name) if index is None else index


def _named_positions(table: Table, notes: list[str]) -> list[int]:
    """Returns the columns of the samples and the clients, if the header has exactly one name for each."""
    keys = list(map(column_key, table.header))
    found = [[i for i, key in enumerate(keys) if re.fullmatch(name, key)] for name in (SAMPLE_NAME, CLIENT_NAME)]
    if list(map(len, found)) != [1, 1]:
        return []
    (sample,), (client,) = found
    notes.append(
        f"Took the samples from the column {table.header[sample]}, and the clients from {table.header[client]}."
    )
    return [sample, client]


def _index(cell: str, numbers: Numbers) -> float | None:
    if cell.lower() in ("", "nan"):
        return None
    if table_file.MAY_GROUP_THOUSANDS.fullmatch(cell) and not cell.endswith("000"):
        cell = re.sub("[.,]", "", cell)  # an index has no decimals
    elif table_file.MAY_GROUP_THOUSANDS.fullmatch(cell) and numbers.marks != {cell[-4]}:
        raise Error(f"'{cell}' may be {cell[:-4]} or {cell[:-4]}000")
    text = numbers.plain(cell)
    if not re.fullmatch(table_file.NUMBER, text) or not float(text).is_integer():
        raise Error(f"'{cell}' is not a sample index")
    return int(float(text))


def _lists(table: Table, numbers: Numbers, notes: list[str]) -> Any:
    """Reads one column as the client of each sample, or a column or a row for each client."""
    width, has_header = len(table.header), table.header.line > 0
    if width == 1:
        return table.parsed(0, reading.read_name)

    def column(index: int) -> list:
        return table.parsed(index, lambda cell: _index(cell, numbers))

    names = table.header.filled
    if (
        has_header
        and len(names) > 1
        and len(set(map(reading.name_pattern, names))) == 1
        and not reading.repeated(names)
    ):
        notes.append("Read each column as the samples of one client.")
        return {name: column(index) for index, name in enumerate(table.header) if name}
    firsts = table.cells(0)
    is_named = not any(map(is_number, firsts)) and not reading.repeated(firsts)
    is_ragged = len({len(row.filled) for row in table.rows}) > 1
    is_numbered = firsts in ([str(base + row) for row in range(len(firsts))] for base in (0, 1))
    is_wide = is_ragged or width > max(MAX_COLUMNS, len(firsts))
    if has_header or not (is_named or (is_wide and not is_numbered)):
        listed = ", ".join(names) if has_header else f"0 to {width - 1}"
        raise Error(f"--columns SAMPLE CLIENT must name two of its columns: {listed:.400}")
    notes.append("Read each row as the samples of one client.")
    cells = zip(*map(column, range(int(is_named), width)))
    lists = [[sample for sample in samples if sample is not None] for samples in cells]
    return dict(zip(table.parsed(0, reading.read_name), lists)) if is_named else lists
