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

from skewbench.bench.comm_results import (
    AXES,
    CommResult,
    axis_text,
    has_times,
    median_text,
    noise_notes,
    why_noisy,
)
from skewbench.report import layout

SAME_WITHIN = 1.05
WORDS = ("FASTER", "SLOWER", "SAME", "UNCLEAR")
UNLIKE = {
    "OTHER GRAPH": "the edge lists differ, or an older result does not record its edges",
    "OTHER METHOD": "a sample has different numbers of rounds, as with and without --iterations",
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
    """Returns the differing attributes, the table and a tally, in 80 columns."""
    pairs = _pairs(a.rows, b.rows)
    heading = f"A  {a.path}\nB  {b.path}"
    if not pairs:
        return f"{heading}\n\nno case is in both files"

    varied = [axis for axis in AXES if len({left[axis] for left, _ in pairs}) > 1]
    title = ", ".join(f"{axis} {axis_text(axis, pairs[0][0])}" for axis in AXES if axis not in varied)
    rows = []
    for left, right in pairs:
        name = "/".join(axis_text(axis, left) for axis in varied)  # one column, so that verdicts fit beside it
        rows.append([name, *_cells(left, right)])
    notes = ["median of the slowest rank's time; B / A by the 95 % intervals of both medians: SAME is within 5 %"]
    notes.append("the intervals cover variation within a run, not between runs, so repeat a run to see its noise")
    notes += noise_notes([row for pair in pairs for row in pair])
    notes += [f"{word}: {meaning}" for word, meaning in UNLIKE.items() if any(row[-1] == word for row in rows)]
    if max(len(a.rows), len(b.rows)) > len(pairs):
        notes.append(f"cases in one file only: {len(a.rows) - len(pairs)} in A, {len(b.rows) - len(pairs)} in B")
    table = layout.Block(title, ["/".join(varied), "A", "B", "B / A", ""], rows, notes=notes)

    counts = collections.Counter(row[-1] for row in rows)
    tally = ", ".join(f"{counts[word]} {word}" for word in dict.fromkeys([*WORDS, *counts]) if counts[word])
    return "\n\n".join(filter(None, [heading, _differences(a, b), layout.as_text(table), f"B is {tally}"]))


def _pairs(a: list[dict], b: list[dict]) -> list[tuple[dict, dict]]:
    """Pairs the rows of the same case. Repeats are paired in their order."""
    unpaired = collections.defaultdict(list)
    for row in b:
        unpaired[row["case"]].append(row)
    return [(row, unpaired[row["case"]].pop(0)) for row in a if unpaired[row["case"]]]


def _why_unlike(a: dict, b: dict) -> str:
    """Returns a key of UNLIKE if two rows of the same name measure different things, or else an empty string."""
    if "file:" in a["topology"] and not ("graph" in a and a["graph"] == b.get("graph")):
        return "OTHER GRAPH"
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


def _differences(a: CommResult, b: CommResult) -> str:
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
