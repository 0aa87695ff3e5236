"""Reads a comm_bench result file (docs/schema.md): global attributes and one row per case."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import h5py

from skewbench import Error
from skewbench.hdf5_file import open_hdf5, read_attributes
from skewbench.report.layout import bytes_text, time_text

AXES = ("topology", "workers", "ranks", "operation", "transport", "memory", "bytes")  # what a sweep varies
COLUMNS = {*AXES, "case", "verdict", "oversubscribed", "t_p50_s", "t_low_s", "t_high_s", "bandwidth", "limit_share"}
SIZE_UNITS = {"GB": 10**9, "MB": 10**6, "kB": 10**3, "GiB": 2**30, "MiB": 2**20, "KiB": 2**10, "B": 1}


@dataclass
class CommResult:
    """The contents of a result file."""

    path: Path
    facts: dict[str, str]  # about the machine and the build
    rows: list[dict]

    @property
    def is_noisy(self) -> bool:
        """Whether the timing of any row was disturbed."""
        return any(map(why_noisy, self.rows))

    @property
    def network_file(self) -> Path | None:
        """The file of the measured links, if the run wrote one."""
        name = self.facts.get("network")
        return self.path.parent / name if name else None


def find(sources: Iterable[str | Path]) -> list[Path]:
    """Returns the comm_bench results among files and folders, or none if there are also training runs."""
    found = []
    for source in map(Path, sources):
        for path in sorted(source.glob("*.h5")) if source.is_dir() else [source]:
            try:
                with open_hdf5(path, "r") as file:
                    if "suite" in file.attrs:
                        return []
                    if "latency_s" in file.attrs:
                        found.append(path)
            except (OSError, KeyError, RuntimeError):  # the reader of training runs explains what is wrong
                return []
    return found


def read(path: str | Path) -> CommResult:
    """Reads a result file. Raises Error."""
    columns = {}
    try:
        with open_hdf5(path, "r") as file:
            facts = {name: str(value) for name, value in read_attributes(file).items()}
            if "rows" not in file:
                raise Error(f"{path} is not a result of comm_bench; `skewbench report` compares training runs")
            for name in file["rows"]:
                data = file["rows"][name]
                values = data.asstr("utf-8", "replace") if h5py.check_string_dtype(data.dtype) else data
                columns[name] = values[:].tolist()
    except FileNotFoundError:
        raise Error(f"there is no file {path}") from None
    except (OSError, ValueError, KeyError, RuntimeError) as error:
        raise Error(f"{path} cannot be read as a result of comm_bench: {error}") from None
    missing = sorted(COLUMNS - set(columns))
    if missing:
        raise Error(f"{path} is not a result of comm_bench: its rows have no {', '.join(missing)}")
    if "rounds_per_sample" not in columns:  # older files have a p99 of any samples, even of seven batch means
        columns["t_p99_s"] = [math.nan] * len(columns["case"])
    return CommResult(Path(path), facts, [dict(zip(columns, values)) for values in zip(*columns.values())])


def size_text(count: int) -> str:
    """Formats a vector's size exactly, as briefly as possible: 1 MB, 4 KiB."""
    texts = [f"{count // size} {name}" for name, size in SIZE_UNITS.items() if count % size == 0]
    return min(texts, key=len)


def bandwidth_text(bytes_per_second: float) -> str:
    """Formats a link's bandwidth in bits, with three digits: 9.81 Mbit/s."""
    return bytes_text(8 * bytes_per_second).replace("B", "bit/s")


def axis_text(axis: str, row: dict) -> str:
    """Formats a row's value of one of AXES."""
    return size_text(row[axis]) if axis == "bytes" else str(row[axis])


def grouped(rows: list[dict], *axes: str) -> list[list[dict]]:
    """Groups the rows that agree in these axes."""
    groups: dict[tuple, list[dict]] = {}
    for row in rows:
        groups.setdefault(tuple(row[axis] for axis in axes), []).append(row)
    return list(groups.values())


def has_times(row: dict) -> bool:
    """Returns whether a row was timed, with a correct result."""
    return row["verdict"] in ("PASSED", "NOISY")


def why_noisy(row: dict) -> str:
    """Returns why a row's times are unreliable, or an empty string."""
    if has_times(row) and row["oversubscribed"]:  # such rows are PASSED in older files
        return "more ranks than cores"
    return row["reason"] if row["verdict"] == "NOISY" else ""


def median_text(row: dict) -> str:
    """Formats a row's median time, with a star if it is noisy. A row without a time shows why."""
    if not has_times(row):
        return row["verdict"]
    return time_text(row["t_p50_s"]) + ("*" if why_noisy(row) else "")


def noise_notes(rows: list[dict]) -> list[str]:
    """Returns a note that explains the star, if any of the rows is noisy."""
    reasons = [why_noisy(row) for row in rows if why_noisy(row)]
    if not reasons:
        return []
    example = "e.g. " if len(set(reasons)) > 1 else ""
    return [f"*: noisy, so unreliable ({example}{reasons[0]})"]
