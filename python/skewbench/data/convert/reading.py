"""Helpers of the converters: reading text, tables and arrays, and reporting on them."""

from __future__ import annotations

import ast
import bz2
import codecs
import collections
import csv
import gzip
import io
import json
import re
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import numpy as np

from skewbench import Error
from skewbench.names import first_few

NO_VALUE = ("", "-", "--", "–", "—", "na", "n/a", "none", "null", "*", "?", "timeout")
ARRAY_SUFFIXES = (".npy", ".npz", ".pkl", ".pickle")
ENDPOINT_COLUMNS = (["source", "target"], ["source", "destination"], ["from", "to"], ["src", "dst"])
ENCLOSED = r'"[^"]*"|\([^)]*\)|\{.*\}'  # a quoted name, or a tuple or the edge attributes of NetworkX

Entry = tuple[str, str, Any]  # sender, receiver and value, as the file has them


class Ambiguous(Error):
    """A file with several possible interpretations. Each of `choices` lists the options that select one."""

    def __init__(self, message: str, *choices: list[str]):
        super().__init__(message)
        self.choices = choices


def repeated(values: Iterable) -> list:
    """Returns the values that occur more than once."""
    return [value for value, count in collections.Counter(values).items() if count > 1]


def is_number(text: str) -> bool:
    """Returns whether float() accepts the text."""
    try:
        float(text)
    except ValueError:
        return False
    return True


def plain_name(cell: str) -> str:
    """Returns 3 for the 3.0e+00 of NumPy's savetxt and the 3.0 of pandas. Other names stay."""
    if re.fullmatch(r"\d\.\d+e\+\d\d|\d+\.0+", cell) and float(cell).is_integer():
        return str(int(float(cell)))
    return cell


def name_pattern(name: str) -> str:
    """Returns a regular expression for the names that differ from this one only in their numbers."""
    return re.sub(r"\d+", r"\\d+", re.escape(name))


def in_worker_order(names: Iterable[str]) -> list[str]:
    """Sorts names that differ only in their numbers, such as node2 and node10. Others keep their order."""
    names = list(names)
    if len(set(map(name_pattern, names))) > 1:
        return names
    return sorted(names, key=lambda name: [int(number) for number in re.findall(r"\d+", name)])


def report_renumbering(names: list[str], kind: str, notes: list[str]) -> None:
    """Adds a note, unless the name of each worker is its number."""
    changes = [f"{name} -> {worker}" for worker, name in enumerate(names) if name != str(worker)]
    if changes:
        notes.append(f"Renumbered {kind}: {first_few(changes)}.")


def uncompressed(path: Path) -> Path:
    """Returns the path without .gz or .bz2."""
    return path.with_suffix("") if path.suffix in (".gz", ".bz2") else path


def read_bytes(path: Path) -> bytes:
    """Returns a file's content, decompressed."""
    content = path.read_bytes()
    try:
        if content.startswith(b"\x1f\x8b"):
            return gzip.decompress(content)
        return bz2.decompress(content) if path.suffix == ".bz2" else content
    except (OSError, EOFError, ValueError, zlib.error) as error:
        raise Error(f"it cannot be decompressed: {error}") from None


def read_text(path: Path) -> str:
    """Reads UTF-8, UTF-16 or Latin-1."""
    content = read_bytes(path)
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return content.decode("utf-16", errors="replace")
    if b"\0" in content:
        raise Error("it is not a text file")
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError:
        return content.decode("latin-1")


def table_rows(text: str) -> list[list[str]]:
    """Splits lines at tabs, semicolons, commas or blanks. Skips comments, and a last column that is empty."""
    lines = [re.sub(r"^\s*[#%].*|\s#\s.*", "", line) for line in text.splitlines()]
    lines = [line for line in lines if line.strip("\t;, ")]
    if not lines:
        raise Error("it has no data")
    last_line = re.sub(ENCLOSED, "x", lines[-1]).strip()
    delimiters = [delimiter for delimiter in "\t;," if delimiter in last_line]
    rows = []
    for line in lines:
        words = line.partition("#")[0].split()
        if re.search(r"\d +[\d#]", line) and all(map(is_number, words)):  # whatever separates the other lines
            cells = words
        elif delimiters:
            cells = next(csv.reader([line], delimiter=delimiters[0], skipinitialspace=True))
            if delimiters[0] == ";":  # as spreadsheets with decimal commas write it
                cells = [re.sub(r"^(\d+),(\d+)$", r"\1.\2", cell) for cell in cells]
        else:
            cells = re.findall(rf"{ENCLOSED}|\S+", line)
        rows.append([cell.strip().strip('"') for cell in cells])
    if all(len(row) > 1 and not row[-1] for row in rows):
        return [row[:-1] for row in rows]
    return rows


def names_endpoints(row: list[str]) -> bool:
    """Returns whether a row is the header of a table of edges, with columns such as source and target."""
    return any(set(names) <= {cell.lower() for cell in row} for names in ENDPOINT_COLUMNS)


def with_endpoints_first(rows: list[list[str]]) -> list[list[str]]:
    """Moves columns such as source and target to the front, if the first row names them."""
    header = [cell.lower() for cell in rows[0]]
    for names in ENDPOINT_COLUMNS:
        if set(names) <= set(header):
            order = [header.index(name) for name in names]
            order += [column for column in range(len(header)) if column not in order]
            padding = [""] * len(header)
            return [[(row + padding)[column] for column in order] + row[len(header) :] for row in rows]
    return rows


def matrix_entries(rows: list[list[str]], has_header: bool | None) -> tuple[list[str], list[Entry]]:
    """Returns the names of the rows of a square matrix or of its lower triangle, and all its entries.

    The first row and column may hold the names; otherwise they are numbers. None reads `has_header` from the first row.
    Raises Ambiguous if that could be numeric names, and Error for another shape.
    """
    rows = [list(map(plain_name, row)) for row in rows]
    if has_header is None:
        has_header = _starts_with_names(rows)
    header, body = (rows[0], rows[1:]) if has_header else ([], rows)
    size = len(body)
    if has_header and len(header) not in (size, size + 1):
        raise Error(f"it has {size} rows below {len(header)} column names")
    receivers = header[-size:] or [str(number) for number in range(size)]
    senders = receivers
    is_wider = has_header and (len(header) > size or any(any(row[size:]) for row in body))
    has_row_names = is_wider or _are_names([row[0] for row in body])
    if has_row_names:
        senders = [row[0] for row in body]
        body = [row[1:] for row in body]
        if not has_header:
            receivers = senders
    if repeated(senders):
        raise Error(f"it has several rows for {first_few(repeated(senders))}")
    if set(senders) != set(receivers):
        raise Error(f"only a row or only a column is named {first_few(sorted(set(senders) ^ set(receivers)))}")
    is_triangle = not any(any(row[index + 1 :]) for index, row in enumerate(body))
    if is_triangle and not has_row_names and is_number(body[0][0]) and float(body[0][0]) > 0:
        raise Error("its triangle may or may not include the diagonal, so each row must start with a name")
    entries = []
    for index, (sender, row) in enumerate(zip(senders, body)):
        if any(row[size:]) or len(row) < (index if is_triangle else size):
            raise Error(f"row {sender} has {len(row)} values, in a matrix of {size} rows")
        entries += [(sender, receiver, cell) for receiver, cell in zip(receivers, row)]
    return senders, entries


def _are_names(cells: list[str]) -> bool:
    values = [re.sub(r"[mu]?s$", "", cell) for cell in cells if cell.lower() not in NO_VALUE]
    return bool(values) and not any(map(is_number, values))


def _starts_with_names(rows: list[list[str]]) -> bool:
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


def read_object(path: Path, allow_pickle: bool = False) -> Any:
    """Reads JSON, a Python literal, a NumPy file or a pickle. Arrays, tuples and sets become lists."""
    if uncompressed(path).suffix in ARRAY_SUFFIXES:
        return _as_builtin(_read_arrays(path, allow_pickle))
    text = read_text(path).strip()
    try:
        return json.loads(text, object_pairs_hook=_with_unique_keys)
    except json.JSONDecodeError as error:
        reason = str(error)
    try:
        tree = ast.parse(re.sub(r"\bnp\.u?int\d+\(", "(", text), mode="eval")  # as NumPy 2 prints them
        for node in ast.walk(tree):
            if isinstance(node, ast.Dict):
                _with_unique_keys([(ast.literal_eval(key), None) for key in node.keys if key is not None])
        return _as_builtin(ast.literal_eval(tree))
    except (ValueError, SyntaxError, TypeError):
        raise Error(f"it is neither JSON nor a Python literal ({reason})") from None


def _read_arrays(path: Path, allow_pickle: bool) -> Any:
    content = read_bytes(path)
    try:
        loaded = np.load(io.BytesIO(content), allow_pickle=allow_pickle)
        return dict(loaded) if isinstance(loaded, np.lib.npyio.NpzFile) else loaded
    except Exception as error:  # a pickle may raise anything
        if "allow_pickle" in str(error):
            raise Ambiguous("it is pickled, so loading it can run any code", ["--allow-pickle"]) from None
        raise Error(f"it cannot be loaded: {error}") from None


def _with_unique_keys(pairs: list[tuple[str, Any]]) -> dict:
    duplicates = repeated(key for key, _ in pairs)
    if duplicates:
        raise Error(f"it repeats the keys {first_few(duplicates)}")
    return dict(pairs)


def _as_builtin(value: Any) -> Any:
    if hasattr(value, "tolist"):
        value = value.tolist()
    if isinstance(value, dict):
        return _with_unique_keys([(str(key), _as_builtin(item)) for key, item in value.items()])
    if isinstance(value, set):
        value = sorted(value)
    if isinstance(value, (list, tuple, range)):
        return [_as_builtin(item) for item in value]
    return value
