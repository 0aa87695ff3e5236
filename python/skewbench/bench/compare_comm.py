"""Compares two results of comm_bench row by row: `skewbench bench compare`.

Each median has a 95 % confidence interval. That of B / A runs from B low / A high to B high / A low:
    SAME      it is entirely within 5 % of 1
    FASTER    it is entirely below 1, so B takes less time
    SLOWER    it is entirely above 1
    UNCLEAR   it contains 1 and is wider (measure for longer), or a row is noisy
The intervals reflect variation within a run, not between runs.
"""

from __future__ import annotations

import collections
import math
import re

from skewbench import Error
from skewbench.bench import comm_results
from skewbench.bench.comm_results import AXES, SERIES, CommResult, has_times, median_text, noise_notes, why_noisy
from skewbench.names import counted, first_few
from skewbench.report import layout

SAME_WITHIN = 1.05
WORDS = ("FASTER", "SLOWER", "SAME", "UNCLEAR")
UNLIKE = {
    "OTHER GRAPH": "the edge lists differ, or an older result does not record its edges",
    "OTHER METHOD": "--timing differs, or a sample has different numbers of rounds, as with and without --iterations",
}


def ratio_interval(a: dict, b: dict) -> tuple[float, float]:
    """Returns the lower and upper bound of b's time divided by a's."""
    return b["t_low_s"] / a["t_high_s"], b["t_high_s"] / a["t_low_s"]


def classify_ratio(low: float, high: float) -> str:
    """Judges an interval of B / A."""
    if 1 / SAME_WITHIN <= low and high <= SAME_WITHIN:
        return "SAME"
    if high < 1:
        return "FASTER"
    if low > 1:
        return "SLOWER"
    return "UNCLEAR"


def comparison(a: CommResult, b: CommResult) -> str:
    """Returns the differing attributes, a table for each series of sizes and a tally, in 80 columns."""
    pairs = _pairs(a.rows, b.rows)
    heading = f"A  {a.path}\nB  {b.path}"
    if not pairs:
        return heading

    series = collections.defaultdict(list)
    for left, right in pairs:
        series[tuple(left[axis] for axis in SERIES)].append((left, right))
    tables = [_table(members) for members in series.values()]
    counts = collections.Counter(row[-1] for table in tables for row in table.rows)

    notes = ["median of the slowest rank's time; B / A by the 95 % intervals of both medians: SAME is within 5 %"]
    if any(left["timing"] != "default" for left, _ in pairs):
        notes.append("with --timing, a time is the mean over the ranks instead")
    notes.append("the intervals cover variation within a run, not between runs, so repeat a run to see its noise")
    notes += noise_notes([row for pair in pairs for row in pair])
    notes += [f"{word}: {meaning}" for word, meaning in UNLIKE.items() if counts[word]]
    if max(len(a.rows), len(b.rows)) > len(pairs):
        notes.append(f"cases in one file only: {len(a.rows) - len(pairs)} in A, {len(b.rows) - len(pairs)} in B")
    tables[-1].notes = notes
    tally = ", ".join(f"{counts[word]} {word}" for word in dict.fromkeys([*WORDS, *counts]) if counts[word])
    return "\n\n".join(filter(None, [heading, differences(a, b), *map(layout.as_text, tables), f"B is {tally}"]))


def require_comparable(a: CommResult, b: CommResult) -> None:
    """Raises Error unless both files have a row that measures the same thing."""
    if all(_why_unlike(*pair) for pair in _pairs(a.rows, b.rows)):
        raise Error(
            "no rows match: they must agree in their case, their number of hosts, their edges and their sampling"
        )


def require_within(a: CommResult, b: CommResult, percent: float) -> str:
    """Raises Error if a row of `b` is slower by more than `percent` over its whole interval, or if `b` cannot tell.

    Otherwise returns a sentence that says how many rows were judged.
    """
    if "incomplete" in b.facts:
        raise Error(f"{b.path} is unfinished")
    pairs = [(left, right) for left, right in _pairs(a.rows, b.rows) if has_times(left)]
    lost = [f"{right['case']} ({right['verdict']})" for _, right in pairs if not has_times(right)]
    if lost:
        raise Error(f"these rows have a time in A, but none in B: {first_few(lost)}")
    # B may select fewer rows than A, but must not lose them because, for example, NCCL has stopped working.
    dropped = b.facts.get("dropped", "")
    missing = sum(map(has_times, a.rows)) - len(pairs)
    if missing and dropped and dropped != a.facts.get("dropped"):
        raise Error(f"B lacks {missing} of A's timed rows, and has dropped combinations: {dropped}")
    judged = [pair for pair in pairs if _is_judged(*pair)]
    require_no_slower(judged, sum(map(has_times, b.rows)), percent)
    return f"No row is slower by more than {percent:g} %. {len(judged)} of A's {len(a.rows)} rows could be judged."


def require_no_slower(judged: list[tuple[dict, dict]], timed: int, percent: float) -> None:
    """Raises Error if a pair is slower by more than `percent`, or if under half of B's `timed` rows are judged."""
    slower = [right["case"] for left, right in judged if not ratio_interval(left, right)[0] <= 1 + percent / 100]
    if slower:
        raise Error(f"slower by more than {percent:g} % in {len(slower)} of {len(judged)} rows: {first_few(slower)}")
    if not judged or 2 * len(judged) < timed:
        raise Error(
            f"only {len(judged)} of B's {timed} timed rows can be judged, and at least half must be: "
            "the others are noisy, have too few samples for an interval, or match no row of A"
        )


def _is_judged(a: dict, b: dict) -> bool:
    return not (_why_unlike(a, b) or why_noisy(a) or why_noisy(b) or math.isnan(ratio_interval(a, b)[0]))


def _pairs(a: list[dict], b: list[dict]) -> list[tuple[dict, dict]]:
    """Pairs the rows of the same case on as many hosts, if both files say so. Repeats are paired in their order.

    A row gets one of another timing only if the other file has none of its own.
    """
    axes = (*AXES, "hosts") if all(row["hosts"] for row in a + b) else AXES
    unpaired = collections.defaultdict(list)
    for row in b:
        unpaired[tuple(row[axis] for axis in axes)].append(row)
    partners = {}
    for needs_same_timing in (True, False):
        for index, row in enumerate(a):
            candidates = unpaired[tuple(row[axis] for axis in axes)]
            fitting = [other for other in candidates if other["timing"] == row["timing"] or not needs_same_timing]
            if fitting and index not in partners:
                partners[index] = fitting[0]
                candidates.remove(fitting[0])
    return [(a[index], partners[index]) for index in sorted(partners)]


def _table(pairs: list[tuple[dict, dict]]) -> layout.Block:
    first = pairs[0][0]
    workers = counted(first["workers"], "worker")
    title = f"{comm_results.method_text(first)}: {workers} on {comm_results.ranks_text(first)}"
    rows = [[comm_results.size_text(left["bytes"]), *_cells(left, right)] for left, right in pairs]
    return layout.Block(title, ["size", "A", "B", "B / A", ""], rows)


def _why_unlike(a: dict, b: dict) -> str:
    """Returns a key of UNLIKE if two rows of the same name measure different things, or else an empty string."""
    if "file:" in a["topology"] and not ("graph" in a and a["graph"] == b.get("graph")):
        return "OTHER GRAPH"
    if a["timing"] != b["timing"]:
        return "OTHER METHOD"
    if "rounds_per_sample" in a.keys() & b.keys() and a["rounds_per_sample"] != b["rounds_per_sample"]:
        return "OTHER METHOD"
    return ""


def _cells(a: dict, b: dict) -> list[str]:
    """Returns both times, their ratio and its word."""
    failures = {row["verdict"] for row in (a, b) if not has_times(row)}
    if failures:
        return ["", "", "", " | ".join(sorted(failures))]
    if _why_unlike(a, b):
        return [median_text(a), median_text(b), "-", _why_unlike(a, b)]
    low, high = ratio_interval(a, b)
    word = "UNCLEAR" if why_noisy(a) or why_noisy(b) else classify_ratio(low, high)
    interval = "-" if math.isnan(low) else f"{low:.2f}-{high:.2f}"
    return [median_text(a), median_text(b), interval, word]


def differences(a: CommResult, b: CommResult) -> str:
    """Lists every attribute that differs."""
    lines = []
    for name in sorted({*a.facts, *b.facts}):
        left, right = a.facts.get(name, "-"), b.facts.get(name, "-")
        if left == right:
            continue
        lines.append(name)
        for head, value, other in (("  A  ", left, right), ("  B  ", right, left)):
            if name in ("argv", "settings"):  # long, and mostly the same
                value = " ".join(word for word in value.split() if word not in other.split())
            if re.fullmatch(r"\d+\.\d+(e[-+]\d+)?", value):
                value = f"{float(value):.4g}"
            lines.append(layout.wrap(value or "(empty)", head))
    return "\n".join(lines)
