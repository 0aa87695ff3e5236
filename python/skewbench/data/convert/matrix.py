"""Reads a square matrix, with or without the names of its rows and columns."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Sequence

from skewbench import Error, table_file
from skewbench.data.convert.reading import NO_VALUE, Ambiguous, name_key, plain_name, repeated
from skewbench.names import first_few
from skewbench.table_file import is_number

Rows = Sequence[list[str]]
Entry = tuple[str, str, str]  # sender, receiver and value, as the file has them


def is_triangle(rows: Rows) -> bool:
    """Returns whether each row has one cell more than the row above, so that a short first row is no title."""
    widths = (max(index for index, cell in enumerate(row) if cell) for row in rows)
    return all(width == expected for expected, width in enumerate(widths, next(widths) + 1))


def with_names_first(rows: Rows) -> Rows:
    """If a column lists the header's names, moves it to the front, and drops further columns of text."""
    header, *body = rows
    if len(header) <= len(body) or len(body) < 2 or any(len(row) != len(header) for row in body):
        return rows
    keys = list(map(name_key, header))
    for first in range(len(header)):
        if is_number(body[0][first]) or keys.count(keys[first]) > 1:
            continue
        names = {name_key(row[first]) for row in body}
        if len(names) == len(body) and names <= set(keys) - {keys[first], ""}:
            others = [index for index, key in enumerate(keys) if index != first]
            kept = [i for i in others if keys[i] in names or any(is_number(row[i]) for row in body)]
            if first == 0 and kept == others:
                return rows
            return [[row[index] for index in (first, *kept)] for row in rows]
    return rows


def matrix_entries(
    rows: Rows, has_header: bool | None, is_wanted: Callable[[str], bool] = lambda cell: True
) -> tuple[list[str], list[Entry]]:
    """Returns the names of the rows of a square matrix or of its lower triangle, and its wanted entries.

    The first row and column may hold the names; otherwise they are numbers. None reads `has_header` from the first row.
    Raises Ambiguous if that could be numeric names, and Error for another shape.
    """
    rows = with_names_first(rows)
    if has_header is None:
        has_header = _starts_with_names([list(map(plain_name, rows[0])), *([plain_name(row[0])] for row in rows[1:])])
    header, body = (list(map(plain_name, rows[0])), rows[1:]) if has_header else ([], rows)
    size = len(body)
    if not size:
        raise Error("it has no rows below its header")
    if has_header and len(header) not in (size, size + 1):
        raise Error(f"it has {size} rows below {len(header)} column names")
    receivers = header[-size:] or [str(number) for number in range(size)]
    senders = receivers
    is_wider = has_header and (len(header) > size or any(any(row[size:]) for row in body))
    has_row_names = is_wider or _are_names([row[0] for row in body])
    if has_row_names:
        senders = [plain_name(row[0]) for row in body]
        if not has_header:
            receivers = senders
    for name in senders:
        table_file.checked(name)
    by_key = {name_key(name): name for name in senders}
    if len(by_key) == size:
        receivers = [by_key.get(name_key(name), name) for name in receivers]
    if repeated(senders):
        raise Error(f"it has several rows for {first_few(repeated(senders))}")
    if set(senders) != set(receivers):
        raise Error(f"only a row or only a column is named {first_few(sorted(set(senders) ^ set(receivers)))}")
    first = 1 if has_row_names else 0  # the column of the first value
    is_lower = not any(any(row[first + index + 1 :]) for index, row in enumerate(body))
    if is_lower and not has_row_names and is_number(body[0][0]) and float(body[0][0].replace(",", ".")) > 0:
        raise Error("its triangle may or may not include the diagonal, so each row must start with a name")
    entries = []
    for index, (sender, row) in enumerate(zip(senders, (row[first:] for row in body))):
        if any(row[size:]) or len(row) < (index if is_lower else size):
            raise Error(f"row {sender} has {len(row)} values, in a matrix of {size} rows")
        wanted = set(filter(is_wanted, set(row)))
        columns = itertools.compress(range(size), map(wanted.__contains__, row))
        entries += [(sender, receivers[column], row[column]) for column in columns]
    return senders, entries


def _are_names(cells: list[str]) -> bool:
    values = [re.sub(r"[mu]?s$", "", cell) for cell in cells if cell.lower() not in NO_VALUE]
    return bool(values) and not any(map(is_number, values))


def _starts_with_names(rows: Rows) -> bool:
    """The first row of a symmetric matrix equals its first column, as numeric names do. Raises Ambiguous for both."""
    (_, *names), *body = rows
    if _are_names(names):
        return True
    if rows[0] == [str(column) for column in range(len(body))]:  # as pandas writes a matrix without its index
        raise Ambiguous("its first row may number its columns", ["--header"])
    if len(names) > 1 and not repeated(names) and all(map(str.isdecimal, names)):
        if sorted(names) == sorted(row[0] for row in body):
            message = f"its first row and column ({first_few(names)}) may be names or values"
            raise Ambiguous(message, ["--header"], ["--no-header"])
    return False
