"""Compares two results of the compute benchmarks row by row, by the statistics of compare_comm.py."""

from __future__ import annotations

import collections
import math
from pathlib import Path

from skewbench import Error
from skewbench.bench import compare_comm, compute_results, step_logs
from skewbench.bench.comm_results import CommResult
from skewbench.bench.compute_results import ComputeResult, has_failed, has_time, latest, median_text, starred
from skewbench.bench.compute_tables import STAR, name_notes
from skewbench.names import first_few
from skewbench.report import layout

Pair = tuple[dict, dict]


def compare(path_a: Path, path_b: Path, tolerance: float | None) -> None:
    """Prints the comparison of two files or folders. Raises Error if no rows match, or if B misses the tolerance."""
    a, b = compute_results.read([path_a]), compute_results.read([path_b])
    rows_a, rows_b = _by_case(a, path_a), _by_case(b, path_b)
    pairs = [(row, rows_b[case]) for case, row in rows_a.items() if case in rows_b]
    print(f"A  {path_a}\nB  {path_b}\n")
    if not pairs:
        raise Error("no rows match: they must agree in their case, and a kernel's in the dimensions of its layer")

    tables = _tables(pairs)
    notes = name_notes([left for left, _ in pairs])
    notes.append("median times; B / A by the 95 % intervals of both medians: SAME is within 5 %")
    notes.append("the intervals cover variation within a run, not between runs; without one, a ratio is UNCLEAR")
    if any(row["verdict"] == "NOISY" for pair in pairs for row in pair):
        notes.append(STAR)
    if max(len(rows_a), len(rows_b)) > len(pairs):
        notes.append(f"cases in one result only: {len(rows_a) - len(pairs)} in A, {len(rows_b) - len(pairs)} in B")
    tables[-1].notes = notes
    counts = collections.Counter(row[-1] for table in tables for row in table.rows)
    tally = ", ".join(
        f"{counts[word]} {word}" for word in dict.fromkeys([*compare_comm.WORDS, *counts]) if counts[word]
    )
    differences = compare_comm.differences(CommResult(path_a, a.facts, []), CommResult(path_b, b.facts, []))
    layout.show(*filter(None, [differences]), *tables, layout.wrap(f"B is {tally}"))
    if failed := [f"{row['case']} ({row['verdict']})" for row in rows_b.values() if has_failed(row)]:
        layout.show(layout.wrap(f"These rows failed in B: {first_few(failed)}"))

    if tolerance is None:
        return
    if b.unfinished:
        raise Error(f"{b.unfinished[0]} is unfinished")
    failed += [f"phase {phase}" for phase, (verdict, _) in b.phases.items() if verdict == "FAILED"]
    if failed:
        raise Error(f"B has failures: {first_few(failed)}")
    if lost := [f"{right['case']} ({right['verdict']})" for left, right in pairs if has_time(left) > has_time(right)]:
        raise Error(f"these rows have a time in A, but none in B: {first_few(lost)}")
    judged = [pair for pair in pairs if _is_judged(*pair)]
    # These parts never have an interval, so they do not count against B.
    timed = [
        row for row in rows_b.values() if has_time(row) and row.get("part") not in ("overhead", "pytorch", "memory")
    ]
    compare_comm.require_no_slower(judged, len(timed), tolerance)
    print(f"No row is slower by more than {tolerance:g} %. {len(judged)} of A's {len(rows_a)} rows could be judged.")


def _by_case(result: ComputeResult, path: Path) -> dict[tuple[str, str], dict]:
    rows = latest(result.rows)
    by_case = {(row["case"], row.get("dimensions", "")): row for row in rows}
    if len(by_case) < len(rows):
        raise Error(f"{path} has the same cases for several processors, so name one of its files")
    return by_case


def _tables(pairs: list[Pair]) -> list[layout.Block]:
    """Returns a table for each layer and batch of a kernel, and for each model of the other rows."""
    lines = collections.defaultdict(list)
    for left, right in pairs:
        if "operation" in left:
            title, label = f"{left['operation']}/{left['shape']}/n:{left['n']:.0f}", f"{left['name']}/{left['cache']}"
        elif left["part"] in step_logs.STEP_PARTS:
            title = f"{left['part']}: {left['name']}, batch {left['batch']}"
            label = step_logs.setting_text(left).partition(", ")[2].replace(", ", " ") or "one worker"
        else:
            title, label = left["part"], ", ".join(filter(None, [left["name"], step_logs.setting_text(left)]))
        lines[title].append([label, *_cells(left, right)])
    return [layout.Block(title, ["", "A", "B", "B / A", ""], rows) for title, rows in lines.items()]


def _is_judged(a: dict, b: dict) -> bool:
    return all(row["verdict"] == "PASSED" and row["t_low_s"] > 0 and row["t_high_s"] > 0 for row in (a, b))


def _cells(a: dict, b: dict) -> list[str]:
    """Returns both times, their ratio and its word."""
    if untimed := sorted({row["verdict"] for row in (a, b) if not has_time(row)}):
        return [median_text(a), median_text(b), "-", " | ".join(untimed)]
    if a.get("part") == "memory":
        return [starred(a["value"], a), starred(b["value"], b), "-", "NOT A TIME"]
    if _is_judged(a, b):
        low, high = compare_comm.ratio_interval(a, b)
        return [median_text(a), median_text(b), f"{low:.2f}-{high:.2f}", compare_comm.classify_ratio(low, high)]
    ratio = b["t_p50_s"] / (a["t_p50_s"] or math.nan)
    is_shown = a["verdict"] == b["verdict"] == "PASSED" and not math.isnan(ratio)
    return [median_text(a), median_text(b), f"{ratio:.2f}" if is_shown else "-", "UNCLEAR"]
