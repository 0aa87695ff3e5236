"""Reads a comm_bench result file (results/comm_schema.md): global attributes and one row per case."""

from dataclasses import dataclass
from pathlib import Path

import h5py

from skewbench.analysis.runs.results_file import UnreadableResult

AXES = ("topology", "workers", "ranks", "operation", "transport", "memory", "bytes")  # what a sweep varies
NUMBERS = ("t_p50_s", "t_low_s", "t_high_s", "bandwidth", "limit_share")


@dataclass
class CommResult:
    path: Path
    facts: dict  # {name: text}
    rows: list  # of {column: text or number}

    def varied(self):
        """The axes with more than one value."""
        return [axis for axis in AXES if len({row[axis] for row in self.rows}) > 1]


def read(path):
    """Returns a CommResult, or raises UnreadableResult."""
    path = Path(path)
    try:
        with h5py.File(path, "r") as file:
            facts = {name: str(value) for name, value in file.attrs.items()}
            group = file["rows"]
            columns = {
                name: (data.asstr()[:] if h5py.check_string_dtype(data.dtype) else data[:]).tolist()
                for name, data in group.items()
            }
    except (OSError, KeyError, ValueError) as error:
        raise UnreadableResult(f"{path} cannot be read as a result of comm_bench: {error}") from None
    if "way" in columns:  # the column's name in older files
        columns["transport"] = columns.pop("way")
    if missing := sorted({"case", "verdict", "oversubscribed", *AXES, *NUMBERS} - set(columns)):
        raise UnreadableResult(f"{path} is not a result of comm_bench: its rows have no {', '.join(missing)}")
    return CommResult(path, facts, [dict(zip(columns, values)) for values in zip(*columns.values())])


def size_text(count):
    """Formats a vector's size exactly, as briefly as possible: 1 MB, 4 KiB."""
    units = {"GB": 10**9, "MB": 10**6, "kB": 10**3, "GiB": 2**30, "MiB": 2**20, "KiB": 2**10, "B": 1}
    texts = [f"{count // size} {name}" for name, size in units.items() if count % size == 0]
    return min(texts, key=len)


def time_text(seconds):
    """Formats a time with three digits: 4.04 ms."""
    for unit, size in (("s", 1), ("ms", 1e-3), ("us", 1e-6)):
        if seconds >= 0.9995 * size:
            break
    value = seconds / size
    return f"{value:.{2 if value < 9.995 else 1 if value < 99.95 else 0}f} {unit}"


def median_text(row: dict) -> str:
    """Formats a row's median time, with a star if there were more ranks than cores. A row without a time shows why."""
    if row["verdict"] != "PASSED":
        return row["verdict"]
    return time_text(row["t_p50_s"]) + ("*" if row["oversubscribed"] else "")
