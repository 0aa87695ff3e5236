"""Turns the output of OSU and nccl-tests into rows like those of comm_bench, and finds our rows to set beside them."""

from __future__ import annotations

import collections
import math
import os
import re
from collections.abc import Sequence
from pathlib import Path

from skewbench import Error
from skewbench.bench import comm_results, peer_formats
from skewbench.bench.comm_results import CommResult, grouped
from skewbench.bench.peer_formats import Run, Timing
from skewbench.names import counted, first_few

READABLE = "OSU's all-reduce and neighbour benchmarks, and all_reduce_perf of nccl-tests"
OTHER_SUFFIXES = (".h5", ".toml")  # of results and sweeps, which may be large


def find(source: Path) -> list[Path]:
    """Returns the results of comm_bench in a file or folder, or a file that has output of OSU or nccl-tests."""
    if is_peer_output(source):
        return [source]
    has_same_rows = source.suffix in (".csv", ".jsonl") and source.is_file()  # as the HDF5 file beside it
    return comm_results.find([source.with_suffix(".h5") if has_same_rows else source])


def is_peer_output(path: str | Path) -> bool:
    """Returns whether a file has output of OSU or nccl-tests, of whichever program."""
    return bool(_runs(Path(path)))


def read(files: Sequence[Path]) -> CommResult:
    """Reads at most one result of comm_bench, and any number of peers' files. Raises Error."""
    files = list({os.path.realpath(file): file for file in files}.values())
    logs = {file: runs for file in files if (runs := _runs(file))}
    own = [_read_own(file) for file in files if file not in logs]
    if len(own) > 1:
        raise Error(
            f"these are {len(own)} results of `bench comm`: name one, such as {own[-1].path}, "
            "or give two to `skewbench bench compare`"
        )
    result = own[0] if own else CommResult(files[0], {}, [])
    usable = [(file, run) for file, runs in logs.items() for run in _usable_runs(file, runs, result.peer_notes)]
    for (file, run), origin in zip(usable, _origins(usable)):
        result.peer_rows += [_row(file, run, origin, timing) for timing in run.timings]
        result.peer_notes += [f"{file.name}, {run.program}: {text}." for text in _problems(run)]
        if run.is_cut_off and not own:
            result.facts["incomplete"] = "yes"
    return result


def _runs(path: Path) -> list[Run]:
    if path.suffix in OTHER_SUFFIXES or not path.is_file():
        return []
    try:
        text = path.read_bytes().decode("utf-8", "ignore")
    except OSError:  # the reader of results says what is wrong
        return []
    # A log on a shared disk may have holes of zero bytes. Single ones come from UTF-16.
    return peer_formats.runs(re.sub("\0{2,}", "\n", text).replace("\0", "").splitlines())


def _read_own(path: Path) -> CommResult:
    if path.is_dir():
        raise Error(f"the folder {path} has no result of `bench comm`; name the logs of OSU or nccl-tests one by one")
    if path.is_file() and os.access(path, os.R_OK) and path.suffix != ".h5" and not comm_results.find([path]):
        raise Error(f"{path} is neither the HDF5 result of `bench comm`, nor the output of OSU or nccl-tests")
    return comm_results.read(path)


def _usable_runs(file: Path, runs: list[Run], notes: list[str]) -> list[Run]:
    """Returns the runs that have times, and adds a note on the others. Raises Error if there is none."""
    for run in runs:
        run.timings = [timing for timing in run.timings if timing.size > 0]
    others = first_few(dict.fromkeys(run.program for run in runs if not run.operation))
    empty = ["; ".join([f"{run.program} has no whole row", *run.problems[:1]]) for run in runs if _is_empty(run)]
    usable = [run for run in runs if run.timings]
    if not usable:
        raise Error(f"{file}: {empty[0]}" if empty else f"{file} has the output of {others}. Readable are {READABLE}")
    notes += [f"{file.name}: {text}." for text in dict.fromkeys(empty)]
    if others:
        notes.append(f"{file.name}: other output was left out ({others}).")
    return usable


def _is_empty(run: Run) -> bool:
    return bool(run.operation) and not run.timings


def _problems(run: Run) -> list[str]:
    failed = sum(timing.is_correct is False for timing in run.timings)
    texts = [f"validation FAILED, so {failed} of {len(run.timings)} times are not used"] if failed else []
    return texts + ([first_few(run.problems)] if run.problems else [])


def _origins(runs: list[tuple[Path, Run]]) -> list[str]:
    """Returns what tells each run from others of its program: its file, and its number there."""
    origins = []
    seen: collections.Counter[tuple[Path, str]] = collections.Counter()
    for file, run in runs:
        files = [other for other, each in runs if each.program == run.program]
        seen[file, run.program] += 1
        parts = []
        if len(set(files)) > 1:
            is_unique = len({other for other in files if other.stem == file.stem}) == 1
            parts.append(file.stem if is_unique else str(file))
        if files.count(file) > 1:
            parts.append(f"run {seen[file, run.program]}")
        origins.append(f" ({', '.join(parts)})" if parts else "")
    return origins


def _row(file: Path, run: Run, origin: str, timing: Timing) -> dict:
    verdict = {True: "PASSED", None: "UNVERIFIED", False: "INCORRECT"}[timing.is_correct]
    if verdict != "INCORRECT" and not 0 < timing.seconds < math.inf:
        verdict = "INVALID"
    seconds = timing.seconds if verdict in ("PASSED", "UNVERIFIED") else math.nan
    return {
        "peer": f"{run.program} {timing.series}".strip() + (" in place" if timing.is_in_place else "") + origin,
        "file": str(file),
        "program": run.program,
        "version": run.version,
        "series": timing.series,
        "in_place": timing.is_in_place,
        "operation": run.operation,
        "memory": run.memory,
        "ranks": run.ranks,
        "hosts": run.hosts,
        "bytes": timing.size,
        "verdict": verdict,
        "reason": "",
        "oversubscribed": 0,
        "t_mean_s": seconds,
        "algbw": timing.size / seconds,
        "busbw": math.nan if math.isnan(seconds) else timing.busbw,
    }


def differences(a: dict, b: dict) -> list[str]:
    """Returns in what the settings of two rows are known to differ, the most important first."""
    found = []
    if a["memory"] != b["memory"]:
        found.append(f"{a['memory']} and {b['memory']} memory")
    found += [f"{a[axis]} and {b[axis]} {axis}" for axis in ("ranks", "hosts") if _differ(a[axis], b[axis])]
    for row in (a, b):
        if row.get("workers", 0) > (row["ranks"] or 0):
            found.append(f"{counted(row['workers'], 'worker')} on {counted(row['ranks'], 'rank')}")
    return found


def _differ(a: int | None, b: int | None) -> bool:
    return bool(a and b and a != b)


def closest(peer: dict, candidates: list[list[dict]]) -> list[list[dict]]:
    """Returns the groups of rows whose settings are most like those of a peer's row."""

    def distance(rows: list[dict]) -> tuple[bool, int]:
        return rows[0]["memory"] != peer["memory"], min(len(differences(row, peer)) for row in rows)

    nearest = min(map(distance, candidates), default=None)
    return [rows for rows in candidates if distance(rows) == nearest]


def counterparts(peer: dict, rows: list[dict]) -> list[list[dict]]:
    """Returns our series of sizes that time the operation of a peer's row, in float32 and in the closest setting."""
    operations = ("all_reduce", "all_reduce_library") if peer["operation"] == "all_reduce" else ("exchange",)
    alike = [row for row in rows if row["operation"] in operations and not _only_passes_pointers(row)]
    return closest(peer, grouped(alike, *comm_results.SERIES))


def _only_passes_pointers(row: dict) -> bool:
    return row["operation"] == "exchange" and comm_results.has_times(row) and math.isnan(comm_results.busbw(row))
