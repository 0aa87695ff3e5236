"""Helpers of the converters: reading text, tables and arrays, and reporting on them."""

from __future__ import annotations

import ast
import bz2
import collections
import gzip
import io
import json
import re
import unicodedata
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import numpy as np

from skewbench import Error, table_file
from skewbench.names import first_few
from skewbench.table_file import Row, is_number

NO_VALUE = ("", "-", "--", "–", "—", "na", "n/a", "none", "null", "*", "?", "timeout")
ARRAY_SUFFIXES = (".npy", ".npz", ".pkl", ".pickle")
MAX_WORKERS = 65536  # kMaxWorkers of comm/topology/topology.h
MAX_DEPTH = 100  # of nested lists and dictionaries
TOO_DEEP = f"it is nested more deeply than the limit of {MAX_DEPTH} levels"


class Ambiguous(Error):
    """A file with several possible interpretations. Each of `choices` lists the options that select one."""

    def __init__(self, message: str, *choices: list[str]):
        super().__init__(message)
        self.choices = choices


class NotAnObject(Error):
    """A text file that is neither JSON nor a Python literal."""


def repeated(values: Iterable) -> list:
    """Returns the values that occur more than once."""
    return [value for value, count in collections.Counter(values).items() if count > 1]


def check_count(count: int, limit: int, kind: str) -> None:
    """Raises Error if a file has, or claims to have, too many nodes, sites or clients."""
    if count > limit:
        raise Error(f"it has more {kind} than the limit of {limit:,}")


def name_key(name: str) -> str:
    """Returns what the spellings of a name share, whatever their letter case, blanks and final full stop."""
    return re.sub(r"\s|\.$", "", unicodedata.normalize("NFKC", name).casefold())


def merged_spellings(names: Iterable[str], merge: bool | None, notes: list[str]) -> dict[str, str]:
    """Returns the first spelling of each name that has several. Raises Ambiguous unless `merge` decides."""
    first: dict[str, str] = {}
    merged = {}
    for name in dict.fromkeys(names):
        if merge is not False and first.setdefault(name_key(name), name) != name:
            merged[name] = first[name_key(name)]
    visible = [pair for pair in merged.items() if len({unicodedata.normalize("NFC", name) for name in pair}) > 1]
    pairs = first_few(f"{kept!r} and {other!r}" for other, kept in visible)
    if visible and not merge:
        raise Ambiguous(f"{pairs} may be the same; if they are not, pass --keep-names", ["--merge-names"])
    if visible:
        notes.append(f"Merged the spellings {pairs}.")
    return merged


def plain_name(cell: str) -> str:
    """Returns 3 for the 3.0e+00 of NumPy's savetxt and the 3.0 of pandas. Other names stay."""
    if re.fullmatch(r"\d\.\d+e\+\d\d|\d+\.0+", cell) and float(cell).is_integer():
        return str(int(float(cell)))
    return cell


def read_name(cell: str) -> str:
    """Returns the name of a node, site or client. Raises Error for an empty cell or a spreadsheet's error."""
    return plain_name(table_file.required(cell))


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


def suffix(path: Path) -> str:
    """Returns the suffix before .gz or .bz2, in lower case."""
    return uncompressed(path).suffix.lower()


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
    """Returns a file's text, decompressed."""
    return table_file.decode(read_bytes(path))


def without_empty_columns(rows: list[Row]) -> list[Row]:
    """Drops the empty columns to the right of a table, and to the left of one with names. Raises Error."""
    if not rows:
        raise Error("it has no data")
    while not any(row[-1] for row in rows):
        for row in rows:
            row.pop()
    while not any(row[0] for row in rows) and not any(is_number(row[1]) for row in rows):
        for row in rows:
            row.pop(0)
    return rows


def without_title(rows: list[Row], notes: list[str]) -> list[Row]:
    """Drops a title, and reports it."""
    body = table_file.without_title(rows)
    if len(body) < len(rows):
        notes.append(f"Skipped the title '{' '.join(rows[0].filled):.60}'.")
    return without_empty_columns(body)


def read_object(path: Path, allow_pickle: bool = False) -> Any:
    """Reads JSON, a Python literal, a NumPy file or a pickle. Arrays, tuples and sets become lists."""
    content = _load_object(path, allow_pickle)
    level = [content] if isinstance(content, (list, dict)) else []
    for _ in range(MAX_DEPTH):
        containers = (value.values() if isinstance(value, dict) else value for value in level)
        level = [item for items in containers for item in items if type(item) in (list, dict)]
    if level:
        raise Error(TOO_DEEP)
    return content


def _load_object(path: Path, allow_pickle: bool) -> Any:
    if suffix(path) in ARRAY_SUFFIXES:
        return _as_builtin(_read_arrays(path, allow_pickle))
    text = read_text(path).strip()
    try:
        return json.loads(text, object_pairs_hook=_with_unique_keys)
    except json.JSONDecodeError as error:
        reason = str(error)
    except ValueError:
        raise Error("it has a number with thousands of digits") from None
    try:
        tree = ast.parse(re.sub(r"\bnp\.u?int\d+\(", "(", text), mode="eval")  # as NumPy 2 prints them
        for node in ast.walk(tree):
            if isinstance(node, ast.Dict):
                _with_unique_keys([(ast.literal_eval(key), None) for key in node.keys if key is not None])
        return _as_builtin(ast.literal_eval(tree))
    except (ValueError, SyntaxError, TypeError):
        raise NotAnObject(f"it is neither JSON nor a Python literal ({reason})") from None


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
