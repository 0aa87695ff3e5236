"""Reads a comm_bench result file (docs/schema.md): global attributes and one row per case."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

import h5py

from skewbench import Error
from skewbench.hdf5_file import open_hdf5, read_attributes
from skewbench.names import counted
from skewbench.report.layout import time_text

AXES = ("topology", "workers", "ranks", "operation", "transport", "memory", "bytes")  # what a sweep varies
COLUMNS = {*AXES, "case", "verdict", "oversubscribed", "t_p50_s", "t_low_s", "t_high_s", "bandwidth", "limit_share"}
SERIES = (*AXES[:-1], "hosts", "timing")  # rows that agree in these differ only in their size
# Older files lack these columns.
LATER_COLUMNS = ("t_mean_s", "algbw", "busbw", "codec_error", "busiest_host_bytes", "reordered")
MAX_SERIES_WITH_CODECS = 10  # with more, codecs appear only in their own table and figure
SIZE_UNITS = {"GiB": 2**30, "MiB": 2**20, "KiB": 2**10, "GB": 10**9, "MB": 10**6, "KB": 10**3, "B": 1}


@dataclass
class CommResult:
    """The contents of a result file, and the output of OSU and nccl-tests that is shown beside it."""

    path: Path
    facts: dict[str, str]  # about the machine and the build
    rows: list[dict]
    peer_rows: list[dict] = field(default_factory=list)  # from peer_results; the column `peer` names their series
    peer_notes: list[str] = field(default_factory=list)  # on what their files lack, or what was left out

    @property
    def is_noisy(self) -> bool:
        """Whether the timing of any row was disturbed."""
        return any(map(why_noisy, self.rows))

    @property
    def network_file(self) -> Path | None:
        """The file of the measured links, if the run wrote one."""
        name = self.facts.get("network")
        return self.path.parent / name if name else None

    @property
    def rank_links_file(self) -> Path | None:
        """The file of each rank's links to other hosts, if the run wrote one."""
        name = self.facts.get("rank_links")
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
    count = len(columns["case"])
    if "rounds_per_sample" not in columns:  # older files have a p99 of any samples, even of seven batch means
        columns["t_p99_s"] = [math.nan] * count
    columns["verdict"] = ["INVALID" if verdict == "MISTRUSTED" else verdict for verdict in columns["verdict"]]  # to 3.0
    for name in LATER_COLUMNS:
        columns.setdefault(name, [math.nan] * count)
    columns.setdefault("timing", ["default"] * count)
    is_one_host = facts.get("placement", "").count(": ") == 1
    columns.setdefault("hosts", [1 if is_one_host else None] * count)
    return CommResult(Path(path), facts, [dict(zip(columns, values)) for values in zip(*columns.values())])


def size_text(count: int) -> str:
    """Formats a vector's size exactly, as briefly as possible and as comm_bench does: 4 KiB, 1 MB."""
    texts = [f"{count // size} {name}" for name, size in SIZE_UNITS.items() if count % size == 0]
    return min(texts, key=len)


def error_text(error: float) -> str:
    """Formats a codec's relative error, which may be NaN: 0.0017, 0.60."""
    if math.isnan(error):
        return "-"
    return f"{error:.2f}" if error >= 0.1 else f"{error:.2g}"


def axis_text(axis: str, row: dict) -> str:
    """Formats a row's value of one of AXES."""
    return size_text(row[axis]) if axis == "bytes" else str(row[axis])


def method_text(row: dict) -> str:
    """Names a row's operation, its transport, and its timing unless that is the default."""
    timing = "" if row["timing"] == "default" else f", {row['timing']} timing"
    return f"{operation_text(row)}, {row['transport']}{timing}"


def operation_text(row: dict) -> str:
    """Names a row's operation, with its topology unless it is an all-reduce: gossip on ring."""
    if row["operation"].startswith("all_reduce"):
        return row["operation"]
    return f"{row['operation']} on {row['topology']}"


def ranks_text(row: dict) -> str:
    """Says where a row ran: 8 ranks of 2 hosts, in device memory."""
    text = counted(row["ranks"], "rank") if row["ranks"] else "number of ranks unknown"
    if row["hosts"]:
        text += f" of {counted(row['hosts'], 'host')}"
    return text + (", in device memory" if row["memory"] == "device" else "")


def grouped(rows: list[dict], *axes: str) -> list[list[dict]]:
    """Groups the rows that agree in these axes."""
    groups: dict[tuple, list[dict]] = {}
    for row in rows:
        groups.setdefault(tuple(row[axis] for axis in axes), []).append(row)
    return list(groups.values())


def uncrowded(rows: list[dict]) -> list[dict]:
    """Returns the rows without those of codecs and groups, if they would make too many series."""
    plain = [row for row in rows if ":" not in row["operation"]]
    is_crowded = len(grouped(rows, "operation", "topology", "transport")) > MAX_SERIES_WITH_CODECS
    return plain if plain and is_crowded else rows


def by_size(series: list[dict]) -> dict[int, dict]:
    """Returns one row of a series for each size, in order. Among repeats, it is a failed one, or the median."""
    chosen = {}
    for repeats in grouped(series, "bytes"):
        failed = [row for row in repeats if not has_times(row)]
        chosen[repeats[0]["bytes"]] = failed[0] if failed else sorted(repeats, key=mean_time)[(len(repeats) - 1) // 2]
    return dict(sorted(chosen.items()))


def has_times(row: dict) -> bool:
    """Returns whether a row was timed, and no check has failed."""
    return row["verdict"] in ("PASSED", "NOISY", "UNVERIFIED")


def has_failed(row: dict) -> bool:
    """Returns whether a row makes the benchmark exit with 1."""
    return not has_times(row) and row["verdict"] != "SKIPPED"


def mean_time(row: dict) -> float:
    """Returns the time that a row's bandwidths are defined by: the mean, or the median in a file that has no means."""
    return row.get("t_p50_s", math.nan) if math.isnan(row["t_mean_s"]) else row["t_mean_s"]


def busbw(row: dict) -> float:
    """Returns the bytes on a worker's link over mean_time(), or NaN."""
    return row.get("bandwidth", math.nan) if math.isnan(row["t_mean_s"]) else row["busbw"]


def why_noisy(row: dict) -> str:
    """Returns why a row's times are unreliable, or an empty string."""
    if not has_times(row):
        return ""
    return "more ranks than cores" if row["oversubscribed"] else row["reason"]  # older files give no reason for that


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
