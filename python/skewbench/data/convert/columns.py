"""Tells from a header which columns of a table hold the two ends of a link, its latency and its bandwidth."""

from __future__ import annotations

import itertools
import re

from skewbench import Error, table_file
from skewbench.data.convert import reading
from skewbench.data.convert.reading import Ambiguous
from skewbench.table_file import SAMPLED_LINES, Row, Table, column_key, is_number

ENDS = [(sender, receiver) for sender in ("source", "src") for receiver in ("target", "destination", "dest", "dst")]
ENDS += [("from", "to"), ("sender", "receiver"), ("origin", "destination")]
PLACE = r"(site|region|zone|node|host|city|location|datacent(er|re)|dc|worker|server|peer|ip|addr(ess)?)?(id|name)?"
LATENCY = r"rtt|latenc|delay|\bping\b|round trip|one way|\bowd\b|\b(ms|us|km)\b|dist|length"
SPREAD = r"dev\b|std|jitter|\bvar|\bsd\b|count|loss"
BANDWIDTH = r"bandwidth|throughput|bitrate|capacity|speed|\bbw\b|\b[kmgt]?(bit|bps)"


def words(name: str) -> str:
    """Returns "avg rtt ms" for "avgRtt (ms)"."""
    spaced = re.sub(r"(?<=[a-z]{2})(?=[A-Z])", " ", name).replace("µ", "u").replace("μ", "u")
    return " ".join(re.findall(r"[^\W_]+", spaced.lower()))


def named_ends(header: list[str]) -> list[tuple[str, str]]:
    """Returns the pairs of columns such as from and to, or else those such as src_region and dst_region."""
    names = {column_key(name): name for name in dict.fromkeys(header) if not is_number(name)}
    exact: list[tuple[str, str]] = []
    qualified: list[tuple[str, str]] = []
    for (key, name), (sender, receiver) in itertools.product(names.items(), ENDS):
        for place in {key.removeprefix(sender), key.removesuffix(sender)} - {key}:
            other = names.get(receiver + place) or names.get(place + receiver)
            if other and re.fullmatch(PLACE, place):
                (qualified if place else exact).append((name, other))
    return exact or qualified


def read_rows(text: str, chosen: tuple[str, str] | None, limit: int, kind: str) -> list[Row]:
    """Returns the rows of a table of links, or of a matrix. Stops as soon as one end has too many names."""
    rows: list[Row] = []
    names: dict[int, set[str]] = {0: set(), 1: set()}  # by position
    has_header = False
    for row in table_file.read_rows(text):
        if (
            not has_header and len(rows) < SAMPLED_LINES and len(row) > 2 and not any(map(is_number, row))
        ):  # it may be the header
            pairs, keys = [chosen] if chosen else named_ends(row), list(map(column_key, row))
            named: dict[int, set[str]] = {
                keys.index(key): set() for pair in pairs[:1] for key in map(column_key, pair) if key in keys
            }
            names, has_header = named, bool(named)
        rows.append(row)
        for index, seen in names.items():
            seen.update(row[index : index + 1])
            reading.check_count(len(seen) - SAMPLED_LINES, limit, kind)  # a title may have some
    return reading.without_empty_columns(rows)


def position(table: Table, name: str, option: str) -> int:
    """Returns the position of the column that an option names. Raises Error."""
    index = table.index(name)
    if index is None:
        raise Error(f"{option} names '{name}', but its columns are {', '.join(table.header.filled):.400}")
    return index


def ends(table: Table, chosen: tuple[str, str] | None, option: str) -> tuple[int, int]:
    """Returns the positions of the sender and the receiver. Raises Ambiguous unless `option` or the header tells."""
    pairs = [chosen] if chosen else named_ends(table.header)
    if len(pairs) != 1:
        message = f"{option} FROM TO must name two of its columns: {', '.join(table.header.filled):.400}"
        raise Ambiguous(message, *([option, *pair] for pair in pairs or _identifying_pairs(table)))
    sender, receiver = (position(table, name, option) for name in pairs[0])
    if sender == receiver:
        raise Error(f"{option} must name two different columns")
    return sender, receiver


def _identifying_pairs(table: Table) -> list[tuple[str, str]]:
    """Returns the only two columns that share names and tell all rows apart, or nothing."""
    columns = {name: table.cells(index) for index, name in enumerate(table.header) if name}
    for name, cells in list(columns.items()):
        if re.search(f"{LATENCY}|{BANDWIDTH}", words(name)) or any(re.fullmatch(r"\d+[.,]\d+|", c) for c in cells):
            del columns[name]
    pairs = [
        (first, second)
        for (first, senders), (second, receivers) in itertools.combinations(columns.items(), 2)
        if (len(columns) == 2 or not set(senders).isdisjoint(receivers))
        and len(set(zip(senders, receivers))) == len(senders)
    ]
    return pairs if len(pairs) == 1 else []


def latencies(numeric: list[str]) -> list[str]:
    """Returns the columns that may hold the latency, of those with numbers."""
    possible = [name for name in numeric if not re.search(f"{SPREAD}|{BANDWIDTH}", words(name))]
    named = [name for name in possible if re.search(LATENCY, words(name))]
    return named or (possible if len(possible) == 1 else [])


def bandwidths(numeric: list[str]) -> list[str]:
    """Returns the columns whose names say that they hold a bandwidth."""
    return [name for name in numeric if re.search(BANDWIDTH, words(name)) and not re.search(SPREAD, words(name))]


def latency_unit(name: str) -> str | None:
    """Returns the unit that ends a column's name, as in rtt_us."""
    units = {"s": "s|secs?|seconds", "ms": "ms|msec|milliseconds", "us": "us|usec|microseconds", "km": "km"}
    return next((unit for unit, forms in units.items() if re.search(rf"\b({forms})$", words(name))), None)


def is_round_trip(name: str) -> bool | None:
    """Returns whether a column's name says that it has round trips, or None if it does not tell."""
    if re.search(r"one ?way|\bowd\b|half", words(name)):
        return False
    return True if re.search(r"rtt|round ?trip", words(name)) else None


def bandwidth_unit(text: str) -> str | None:
    """Returns the unit that ends a cell or a column's name, as `--bandwidth` spells it: Gbit/s for gbit_s or Gbps."""
    unit = re.search(r"(?i)(?<![a-z])([kmgt]?)(bits?|bytes?|b)(ps|[/_ ](?:per[_ ])?s(?:ec)?|(?<=bit))\W*$", text)
    if not unit:
        return None
    prefix, kind = unit[1].upper(), unit[2]
    if kind.lower().startswith("byte") or (kind == "B" and unit[3] != "PS"):
        return None if "bit" in text.lower() else f"{prefix}B/s"  # as in bitrate_Bps
    if kind == "b" and unit[1].islower() and unit[3] != "ps":  # as in mb_s
        return None
    return f"{prefix.replace('K', 'k')}bit/s"
