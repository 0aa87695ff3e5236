"""Reads the measurements of a latency matrix, a table of links or a graph."""

from __future__ import annotations

import itertools
import math
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from skewbench import Error, table_file
from skewbench.data.convert import columns, matrix, reading, topology
from skewbench.data.convert.reading import NO_VALUE, Ambiguous
from skewbench.names import first_few
from skewbench.table_file import Numbers, Row, Table, column_key, is_number

MAX_SITES = 4096  # the output has a row for each pair
SHAPE_HINT = "numeric site names need --header, and a table of links needs a header and --column"
MILLISECONDS = {"s": 1000, "ms": 1, "us": 0.001, "km": 0.005}  # light in fibre travels 200 km in 1 ms
PREFIXES = {"": 1, "K": 1e3, "M": 1e6, "G": 1e9, "T": 1e12}


@dataclass(frozen=True)
class Options:
    """The options of `skewbench convert network` that say how to read a file."""

    unit: str
    round_trip: bool
    bandwidth: str | None
    sites: tuple[str, str] | None
    column: str | None
    bandwidth_column: str | None
    bandwidth_unit: str | None
    header: bool | None
    decimal_comma: bool | None
    merge_names: bool | None

    def numbers(self, cells: list[str]) -> Numbers:
        return Numbers(cells, {None: None, True: ",", False: "."}[self.decimal_comma])


@dataclass
class Measurements:
    """The sites in the workers' order, and lists with an item for each row or entry. None is no value."""

    sites: list[str]
    pairs: list[tuple[str, str]]
    latencies: list[float | None]  # in the unit of the options
    bits_per_second: list[float | None]  # empty without a column for it
    bandwidth_column: str = ""


def read(path: Path, options: Options, notes: list[str]) -> Measurements:
    """Returns what a file says about its links. Raises Error."""
    if reading.suffix(path) in (".json", *reading.ARRAY_SUFFIXES):
        return _from_object(path, options, notes)
    graph = topology.read_graph_format(path)
    if graph is not None:
        names = list(dict.fromkeys(name for _, _, data in graph.edges(data=True) for name in data))
        edges = [(*pair, *(str(data.get(name, "")) for name in names)) for *pair, data in graph.edges(data=True)]
        table = Table(Row(["", "", *names], 0), [Row(edge, number) for number, edge in enumerate(edges, 1)], "edge")
        return _from_links(table, reading.in_worker_order(graph), [edge[:2] for edge in edges], (0, 1), options, notes)
    rows = columns.read_rows(reading.read_text(path), options.sites, MAX_SITES, "sites")
    if named := _link_table(rows, options):
        ends = columns.ends(named, options.sites, "--sites")
        pairs = _merged(list(zip(*(named.parsed(end, table_file.required) for end in ends))), options, notes)
        sites = reading.in_worker_order(dict.fromkeys(itertools.chain(*pairs)))
        notes.append(f"Took the sites from the columns {named.header[ends[0]]} and {named.header[ends[1]]}.")
        return _from_links(named, sites, pairs, ends, options, notes)
    if not matrix.is_triangle(rows):
        rows = reading.without_title(rows, notes)
    if len(rows[0].filled) == 1 and rows[0][0].isdecimal():
        reading.check_count(int(rows[0][0][:20]), MAX_SITES, "sites")
    counts = [str(count) for count in (len(rows) - 1, len(rows) - 2) if count > 1]  # without or with a header
    if any(rows[0] in ([count], [count, count]) for count in counts):
        notes.append(f"Skipped the count line '{' '.join(rows.pop(0))}'.")
    return _from_matrix(rows, options)


def may_have_bandwidths(path: Path) -> bool:
    """Returns whether a file mentions a bandwidth, which --bandwidth would replace."""
    return bool(
        re.search(
            columns.BANDWIDTH, columns.words(reading.read_bytes(path)[: 2**16].decode("latin-1").replace("\0", ""))
        )
    )


def _link_table(rows: list[Row], options: Options) -> Table | None:
    """Returns None for a matrix."""
    given = [name for name in (options.column, options.bandwidth_column, *(options.sites or ())) if name]
    keys = set(map(column_key, given))

    def is_header(row: Row) -> bool:
        if is_number(row[-1]) or len(row) < 3:
            return False
        return bool(columns.named_ends(row)) or (bool(keys) and keys <= set(map(column_key, row)))

    table = Table.below(rows, is_header)
    first = table_file.without_title(rows)[0]
    if not table and len(first) > 2 and not any(map(is_number, first)):
        has_latency = any(re.search(columns.LATENCY, columns.words(name)) for name in first[2:])
        if given or (has_latency and not is_number(rows[-1][0]) and rows[-1][0] not in first):
            table = Table.below(rows, lambda row: row is first)
    if given and not table:
        raise Error("it is not a table of links below a header such as from,to,latency")
    return table


def _merged(pairs: list[tuple[str, str]], options: Options, notes: list[str]) -> list[tuple[str, str]]:
    merged = reading.merged_spellings(itertools.chain(*pairs), options.merge_names, notes)
    return [(merged.get(sender, sender), merged.get(receiver, receiver)) for sender, receiver in pairs]


def _from_links(
    table: Table, sites: list[str], pairs: list, ends: tuple[int, int], options: Options, notes: list[str]
) -> Measurements:
    reading.check_count(len(sites), MAX_SITES, "sites")
    if "*" in sites:
        raise Error("it has rows for the site *; convert the file without them, and add them to the result")
    others = {name: table.cells(index) for index, name in enumerate(table.header) if name and index not in ends}
    numeric = sorted(name for name, cells in others.items() if any(map(_split_unit, cells)))
    if not numeric:
        raise Error("it has no links with a numeric column or attribute")
    latency = table.index(options.column) if options.column else None
    if latency is None or table.header[latency] not in numeric:
        choices = [["--column", name] for name in columns.latencies(numeric)]
        raise Ambiguous(f"--column must name the latency of its links, one of {', '.join(numeric):.400}", *choices)
    _check_latency_column(table.header[latency], options)
    bandwidth = _bandwidth_column(table, [name for name in numeric if name != table.header[latency]], options)
    used = [latency] if bandwidth is None else [latency, bandwidth]
    ignored = [name for name in numeric if name not in [table.header[index] for index in used]]
    if ignored:
        notes.append(f"Ignored columns: {first_few(ignored)}.")
    numbers = options.numbers([cell for index in used for cell in table.cells(index)])
    latencies = table.parsed(latency, lambda cell: _latency(cell, options.unit, numbers))
    if bandwidth is None:
        return Measurements(sites, pairs, latencies, [])
    name = table.header[bandwidth]
    notes.append(f"Took the bandwidths from the column {name}.")
    rates = table.parsed(bandwidth, _bandwidth_parser(name, options, numbers))
    return Measurements(sites, pairs, latencies, rates, name)


def _check_latency_column(name: str, options: Options) -> None:
    """Refuses options that the column's name contradicts."""
    unit, round_trip = columns.latency_unit(name), columns.is_round_trip(name)
    fixes = ["--unit", unit] if unit and unit != options.unit else []
    if round_trip not in (None, options.round_trip):
        fixes.append("--round-trip" if round_trip else "--one-way")
    if fixes:
        raise Ambiguous(f"the name of its column {name} calls for {' '.join(fixes)}", fixes)


def _bandwidth_column(table: Table, numeric: list[str], options: Options) -> int | None:
    if options.bandwidth_column:
        return columns.position(table, options.bandwidth_column, "--bandwidth-column")
    names = [] if options.bandwidth else columns.bandwidths(numeric)
    if len(names) > 1:
        raise Ambiguous("several columns may hold the bandwidth", *(["--bandwidth-column", name] for name in names))
    return table.index(names[0]) if names else None


def _split_unit(cell: str) -> re.Match | None:
    """Matches a number and its unit, but no date."""
    return re.fullmatch(r"([+-]?[\d.,\s]*\d\.?(?:[eE][+-]?\d+)?)\s*([^\W\d_][^\d]*|)", cell)


def _positive(text: str) -> float | None:
    return float(text) if 0 < float(text) < math.inf else None


def _latency(cell: str, unit: str, numbers: Numbers) -> float | None:
    """A cell may state its own unit of time."""
    if table_file.checked(cell).lower() in NO_VALUE:
        return None
    typed = re.sub("[µμ]", "u", cell.lower())
    own_unit = next((name for name in ("ms", "us", "s", "km") if typed.endswith(name)), "")
    text = numbers.plain(typed.removesuffix(own_unit).strip())
    if not is_number(text) or "," in text or "_" in text:
        raise Error(f"it is '{cell}', not a number of {unit}")
    return _positive(text) and float(text) * (MILLISECONDS[own_unit or unit] / MILLISECONDS[unit])


def _bits_per_second(number: float, unit: str) -> float:
    """Converts a bandwidth in a unit such as Mbit/s or GB/s."""
    prefix = unit.removesuffix("bit/s").removesuffix("B/s")
    return number * PREFIXES[prefix.upper()] * (8 if unit.endswith("B/s") else 1)


def _bandwidth_parser(name: str, options: Options, numbers: Numbers) -> Callable[[str], float | None]:
    default = options.bandwidth_unit or columns.bandwidth_unit(name)

    def parse(cell: str) -> float | None:
        if cell.lower() in (*NO_VALUE, "nan"):
            return None
        parts = _split_unit(cell)
        text = numbers.plain(parts[1]) if parts else ""
        if not parts or not is_number(text) or (parts[2] and not columns.bandwidth_unit(parts[2])):
            raise Error(f"it is '{cell}', not a bandwidth")
        unit = columns.bandwidth_unit(parts[2]) or default
        if not unit:
            raise Error(f"'{cell}' has no unit; pass --bandwidth-unit, or --bandwidth for all links")
        return _positive(text) and _bits_per_second(float(text), unit)

    return parse


def _from_object(path: Path, options: Options, notes: list[str]) -> Measurements:
    try:
        content = reading.read_object(path)
    except Ambiguous:
        raise Error("it is pickled; save the matrix as a numeric array") from None
    while isinstance(content, dict) and len(content) == 1:
        (content,) = content.values()
    if content and isinstance(content, list) and all(row and isinstance(row, list) for row in content):
        return _from_matrix([[str(cell) for cell in row] for row in content], options)
    if not isinstance(content, dict) or not all(isinstance(row, dict) for row in content.values()):
        raise Error("it is neither a list of rows nor {sender: {receiver: latency}}")
    names = list(dict.fromkeys(itertools.chain(content, *content.values())))
    reading.check_count(len(names), MAX_SITES, "sites")
    merged = reading.merged_spellings(names, options.merge_names, notes)
    entries: list[matrix.Entry] = [
        (merged.get(sender) or sender, merged.get(receiver) or receiver, str(cell))
        for sender, row in content.items()
        for receiver, cell in row.items()
    ]
    return _from_entries([name for name in names if name not in merged], entries, options)


def _from_matrix(rows: matrix.Rows, options: Options) -> Measurements:
    pairs = sorted(sorted(row[:2]) for row in rows)
    if pairs in ([["0", "1"], ["0", "2"], ["1", "2"]], [["1", "2"], ["1", "3"], ["2", "3"]]):
        raise Error("its three rows may be a matrix or links; add a header with the names of its sites or columns")
    try:
        reading.check_count(len(rows) - 1, MAX_SITES, "rows")
        sites, entries = matrix.matrix_entries(rows, options.header)
    except Ambiguous:
        raise
    except Error as error:
        raise Error(f"{error}; {SHAPE_HINT}") from None
    return _from_entries(sites, entries, options)


def _from_entries(sites: list[str], entries: list[matrix.Entry], options: Options) -> Measurements:
    numbers = options.numbers([cell for _, _, cell in entries])
    latencies = []
    for sender, receiver, cell in entries:
        try:
            latencies.append(_latency(cell, options.unit, numbers))
        except Error as error:
            raise type(error)(f"row {sender}, column {receiver}: {error}") from None
    return Measurements(sites, [entry[:2] for entry in entries], latencies, [])
