"""Reads the results of `bench kernels`, `bench train`, `bench pytorch` and `bench gpu`.

A row's verdict is PASSED only if its time can be quoted. Only PASSED and NOISY rows have a time.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

import h5py

from skewbench import Error, table_file
from skewbench.bench import step_logs
from skewbench.bench.comm_results import grouped
from skewbench.hdf5_file import open_hdf5, read_attributes
from skewbench.report.layout import time_text

KERNEL_ATTRIBUTE = "host_peak_flops_per_second"  # only bench_kernels writes it
TEXTS = "case verdict reason operation shape dimensions place back_end version idea cache note".split()
COUNTS = "n flops least_bytes_read least_bytes_written instructions bytes_read bytes_written".split()
TIMINGS = "t_min_s t_p50_s t_p95_s t_low_s t_high_s gflops gbps roofline".split()
OUR_BACK_ENDS = ("own", "suite", "hand")
LOG_SUFFIXES = (".txt", ".out", ".jsonl")  # of the text files that are read in a folder
GPU_PHASES = ("train", "comm", "tests", "kernels", "steps", "pytorch", "sanitizer", "ncu")
PHASE_LINE = re.compile(rf"^phase: ({'|'.join(GPU_PHASES)}) +([A-Z]+) +\d+ s +(.*?)\s*$", re.MULTILINE)
# The CSV and the printed table of bench_kernels lack the peaks or most columns.
KERNEL_EXTRACT = re.compile(r"^(case,verdict,reason,operation,shape,|# \d+ rows; --only HEADING/ROW)", re.MULTILINE)


@dataclass
class ComputeResult:
    """The contents of some files."""

    files: list[Path]
    facts: dict[str, str] = field(default_factory=dict)  # about the machines and the builds
    kernels: list[dict] = field(default_factory=list)
    steps: list[dict] = field(default_factory=list)  # the rows of step_logs.py
    phases: dict[str, tuple[str, str]] = field(default_factory=dict)  # of gpu_day: the latest verdict, and its details
    unfinished: list[Path] = field(default_factory=list)

    @property
    def rows(self) -> list[dict]:
        """All rows. Each has a case, verdict, reason, processor and file, and a median time with its interval."""
        return self.kernels + self.steps


def find(source: Path) -> list[Path]:
    """Returns the file if it is such a result, or the results in a folder."""
    if not source.is_dir():
        return [source] if _is_result(source, is_named=True) else []
    files = [path for path in sorted(source.iterdir()) if path.suffix in (".h5", *LOG_SUFFIXES)]
    return [path for path in files if _is_result(path, is_named=False)]


def _is_result(path: Path, is_named: bool) -> bool:
    try:
        if not path.is_file():
            return False
        if h5py.is_hdf5(path):
            with open_hdf5(path, "r") as file:
                return KERNEL_ATTRIBUTE in file.attrs
        text = table_file.decode(path.read_bytes())
    except (Error, OSError, KeyError, RuntimeError):
        return False
    has_rows = f'"{KERNEL_ATTRIBUTE}": ' in text or PHASE_LINE.search(text) or step_logs.is_log(text)
    return bool(has_rows or (is_named and KERNEL_EXTRACT.search(text)))


def read(sources: Iterable[Path]) -> ComputeResult:
    """Reads files and folders. NAME.h5 stands for the NAME.jsonl and NAME.csv beside it. Raises Error."""
    files: dict[Path, Path] = {}
    for source in sources:
        if not source.exists():
            raise Error(f"there is no file {source}")
        found = find(source)
        if not found:
            raise Error(f"{source} is damaged, or no result of `bench kernels`, `train`, `pytorch` or `gpu`")
        for path in found:
            if path.suffix in (".jsonl", ".csv") and find(path.with_suffix(".h5")):
                path = path.with_suffix(".h5")
            files.setdefault(path.resolve(), path)
    result = ComputeResult(list(files.values()))
    for path in result.files:
        try:
            (_read_hdf5 if h5py.is_hdf5(path) else _read_text)(path, result)
        except KeyError as error:
            raise Error(f"{path} cannot be read as a result of `bench kernels`: it lacks {error}") from None
        except (OSError, ValueError, TypeError, RuntimeError) as error:
            raise Error(f"{path} cannot be read as a benchmark's result: {error}") from None
    if not result.rows and not result.phases:
        raise Error(f"there is no row in {', '.join(map(str, result.files))}")
    return result


def _read_hdf5(path: Path, result: ComputeResult) -> None:
    with open_hdf5(path, "r") as file:
        facts = read_attributes(file)
        columns = {
            name: (data.asstr("utf-8", "replace") if h5py.check_string_dtype(data.dtype) else data)[:].tolist()
            for name, data in file["rows"].items()
        }
    if "incomplete" in facts:
        result.unfinished.append(path)
    _add_kernels(result, path, facts, [dict(zip(columns, values)) for values in zip(*columns.values())])


def _read_text(path: Path, result: ComputeResult) -> None:
    """Reads printed tables and JSON lines. A log of gpu_day has both, of any number of runs."""
    text = table_file.decode(path.read_bytes())
    runs: list[tuple[dict, list[dict]]] = []
    for line in text.splitlines():
        is_heading = line.startswith('{"schema"') and KERNEL_ATTRIBUTE in line
        if is_heading or (runs and line.startswith('{"case"')):
            try:
                record = json.loads(line)
            except ValueError:  # cut off
                result.unfinished.append(path)
                continue
            if is_heading:
                runs.append((record, []))
            else:
                runs[-1][1].append(record)
    for facts, rows in runs:
        _add_kernels(result, path, facts, rows)
    steps = [row | {"file": path} for row in step_logs.read(text)]
    phases = {phase: (verdict, details) for phase, verdict, details in PHASE_LINE.findall(text)}
    if not (runs or steps or phases) and KERNEL_EXTRACT.search(text):
        raise Error(f"{path} has only a part of what `bench kernels` measured: name the .h5 or .jsonl file of that run")
    if any(verdict in ("TIMEOUT", "STARTED", "STOPPED") for verdict, _ in phases.values()):
        result.unfinished.append(path)
    result.steps += steps
    result.phases |= phases
    for row in steps:
        _add_facts(result, {"device" if row["place"] == "device" or row.get("precision") else "cpu": row["processor"]})
    if phases:
        _add_facts(result, dict(re.findall(r"^(started|revision|host): (.*)", text, re.MULTILINE)))


def _add_facts(result: ComputeResult, facts: dict) -> None:
    for name, value in facts.items():
        known = result.facts[name].split(" | ") if name in result.facts else []
        text = f"{float(value):.4g}" if "_peak_" in name else str(value)
        result.facts[name] = " | ".join(dict.fromkeys([*known, text]))


def _add_kernels(result: ComputeResult, path: Path, facts: dict, records: list[dict]) -> None:
    """Adds the rows of one run. Only these are compared with each other, since a machine's speed varies."""
    rows = [_kernel_row(record, facts) | {"file": path} for record in records]
    for same_case in grouped(rows, "operation", "shape", "n", "place", "cache"):
        for row in same_case:
            row["baseline"] = _baseline(row, same_case)
    result.kernels += rows
    _add_facts(result, facts)


def _kernel_row(record: dict, facts: dict) -> dict:
    row: dict = {name: str(record[name]) for name in TEXTS} | {name: float(record[name]) for name in COUNTS}
    row |= {name: float(record.get(name, math.nan)) for name in TIMINGS}  # JSON omits what is not finite
    if "t_low_s" not in record:  # this is at least as wide as the median's interval
        row.update(t_low_s=row["t_min_s"], t_high_s=row["t_p95_s"])
    place = row["place"]
    row["processor"] = str(facts["device" if place == "device" else "cpu"])
    row["peaks"] = {
        name: float(facts.get(f"{place}_peak_{name}_per_second", 0)) for name in ("bytes", "flops", "tensor_flops")
    }
    row["name"] = f"{place}/{row['back_end']}" + (f".{row['version']}" if row["version"] else "")
    row["bytes"] = row["least_bytes_read"] + row["least_bytes_written"]
    row["precision"] = "3xtf32" if "3xtf32" in row["idea"] else "tf32" if "tf32" in row["idea"] else "fp32"

    if row["verdict"] == "MISTRUSTED":  # the name in 3.0
        row["verdict"] = "INVALID"
    if has_time(row) and row["note"]:
        row.update(verdict="EMULATED", reason=row["note"])
    elif has_time(row) and not 0 < row["t_p50_s"] < math.inf:
        row.update(verdict="INVALID", reason="it has no time")
    if not has_time(row):
        row |= dict.fromkeys(TIMINGS, math.nan)
    return row


def _baseline(row: dict, same_case: list[dict]) -> dict | None:
    """Returns the fastest library row that is at least as precise. Where no library was tried, it is our version 1."""
    if not is_ours(row) or not has_time(row):
        return None
    candidates = [other for other in same_case if not is_ours(other)]
    candidates = candidates or [other for other in same_case if other["version"] == "v1" and other is not row]
    fair = [other for other in candidates if has_time(other) and other["precision"] in ("fp32", row["precision"])]
    return min(fair, key=lambda other: other["t_p50_s"], default=None)


def is_ours(row: dict) -> bool:
    """Returns whether a kernel's row times skewbench, and not a library."""
    return row["back_end"] in OUR_BACK_ENDS


def has_time(row: dict) -> bool:
    """Returns whether a row was timed on real hardware, and no check has failed."""
    return row["verdict"] in ("PASSED", "NOISY")


def has_failed(row: dict) -> bool:
    """Returns whether a row has crashed, or has failed a check."""
    return not has_time(row) and row["verdict"] not in ("SKIPPED", "EMULATED")


def speed_up(row: dict) -> float:
    """Returns the baseline's median time divided by the row's."""
    return row["baseline"]["t_p50_s"] / row["t_p50_s"]


def has_valid_speed_up(row: dict) -> bool:
    """Returns whether the row has a baseline, and neither is noisy."""
    return bool(row["baseline"]) and row["verdict"] == row["baseline"]["verdict"] == "PASSED"


def records(result: ComputeResult) -> list[dict]:
    """Returns the rows for a data frame. A speed-up is NaN unless it is valid."""
    names = ["file", "processor", *TEXTS, *COUNTS, *TIMINGS]
    found = [{name: row[name] for name in names if name in row} | {"file": str(row["file"])} for row in result.rows]
    for record, row in zip(found, result.kernels):
        record["baseline"] = row["baseline"]["name"] if row["baseline"] else ""
        record["speed_up"] = speed_up(row) if has_valid_speed_up(row) else math.nan
    return found


def latest(rows: list[dict]) -> list[dict]:
    """Returns the last row of each case and processor."""
    return [repeats[-1] for repeats in grouped(rows, "processor", "case")]


def starred(text: str, row: dict) -> str:
    """Returns a measured value, with a star if it is noisy, or a dash if the row has no time."""
    return text + "*" * (row["verdict"] == "NOISY") if has_time(row) else "-"


def median_text(row: dict) -> str:
    """Formats a row's median time like starred()."""
    return "-" if math.isnan(row["t_p50_s"]) else starred(time_text(row["t_p50_s"]), row)
