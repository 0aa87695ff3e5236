"""Reads a comm_bench result file (results/schema.md): global attributes and one row per case."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import h5py

from skewbench import Error
from skewbench.analysis.report.layout import time_text
from skewbench.hdf5_file import open_hdf5

AXES = ("topology", "workers", "ranks", "operation", "transport", "memory", "bytes")  # what a sweep varies
COLUMNS = {*AXES, "case", "verdict", "oversubscribed", "t_p50_s", "t_low_s", "t_high_s", "bandwidth", "limit_share"}
SIZE_UNITS = {"GB": 10**9, "MB": 10**6, "kB": 10**3, "GiB": 2**30, "MiB": 2**20, "KiB": 2**10, "B": 1}


@dataclass
class CommResult:
    """The contents of a result file."""

    path: Path
    facts: dict[str, str]  # about the machine and the build
    rows: list[dict]


def read(path: str | Path) -> CommResult:
    """Reads a result file. Raises Error."""
    columns = {}
    try:
        with open_hdf5(path, "r") as file:
            facts = {name: str(value) for name, value in file.attrs.items()}
            for name, data in file["rows"].items():
                values = data.asstr() if h5py.check_string_dtype(data.dtype) else data
                columns[name] = values[:].tolist()
    except FileNotFoundError:
        raise Error(f"there is no file {path}") from None
    except KeyError:
        raise Error(f"{path} is not a result of comm_bench; `skewbench report` compares training runs") from None
    except (OSError, ValueError) as error:
        raise Error(f"{path} cannot be read as a result of comm_bench: {error}") from None
    missing = sorted(COLUMNS - set(columns))
    if missing:
        raise Error(f"{path} is not a result of comm_bench: its rows have no {', '.join(missing)}")
    return CommResult(Path(path), facts, [dict(zip(columns, values)) for values in zip(*columns.values())])


def size_text(count: int) -> str:
    """Formats a vector's size exactly, as briefly as possible: 1 MB, 4 KiB."""
    texts = [f"{count // size} {name}" for name, size in SIZE_UNITS.items() if count % size == 0]
    return min(texts, key=len)


def median_text(row: dict) -> str:
    """Formats a row's median time, with a star if there were more ranks than cores. A row without a time shows why."""
    if row["verdict"] != "PASSED":
        return row["verdict"]
    return time_text(row["t_p50_s"]) + ("*" if row["oversubscribed"] else "")
