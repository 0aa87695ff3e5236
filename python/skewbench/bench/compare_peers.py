"""Compares mean times with those of OSU or nccl-tests, size by size. The peers print no intervals, so this has none."""

from __future__ import annotations

import math
from dataclasses import dataclass

from skewbench import Error
from skewbench.bench import comm_overview, comm_results, peer_results
from skewbench.bench.comm_results import CommResult, grouped, has_times, mean_time, size_text, why_noisy
from skewbench.names import first_few
from skewbench.report import layout

OPTIONS = {"all_reduce": "all_reduce,all_reduce_library", "exchange": "exchange"}  # our operations, by the peer's


@dataclass
class Pair:
    """Two series of the same operation, and their rows at each common size."""

    rows: list[tuple[dict, dict]]

    @property
    def differences(self) -> list[str]:
        return peer_results.differences(*self.rows[0])


def _name(row: dict) -> str:
    return row.get("peer") or comm_results.method_text(row)


def pairs(a: CommResult, b: CommResult) -> list[Pair]:
    """Pairs each series of a peer with our counterparts, or with the other file's series of that operation."""
    if a.rows and not b.rows:
        return [Pair([(left, right) for right, left in pair.rows]) for pair in pairs(b, a)]
    found = []
    for series in grouped(a.peer_rows, "peer"):
        left = comm_results.by_size(series)
        for other in peer_results.counterparts(series[0], b.rows) if b.rows else _like(series[0], a, b):
            right = comm_results.by_size(other)
            found.append(Pair([(left[size], right[size]) for size in left if size in right]))
    return [pair for pair in found if pair.rows]


def _like(row: dict, a: CommResult, b: CommResult) -> list[list[dict]]:
    """Returns the series of `b` for a row of `a`. If the files have programs and series in common, only those count."""
    candidates = [rows for rows in grouped(b.peer_rows, "peer") if rows[0]["operation"] == row["operation"]]
    for axes in (["peer"], ["program", "in_place", "series"], ["program", "in_place"]):
        in_a = {tuple(each[axis] for axis in axes) for each in a.peer_rows}
        if any(tuple(rows[0][axis] for axis in axes) in in_a for rows in candidates):
            return [rows for rows in candidates if all(rows[0][axis] == row[axis] for axis in axes)]
    return peer_results.closest(row, candidates)


def _ratio(a: dict, b: dict) -> float:
    return mean_time(b) / mean_time(a) if has_times(a) and has_times(b) else math.nan


def _ratio_text(a: dict, b: dict) -> str:
    is_noisy = has_times(a) and has_times(b) and (why_noisy(a) or why_noisy(b))
    return comm_overview.ratio_text(_ratio(a, b)) + ("*" if is_noisy else "")


def _time_text(row: dict) -> str:
    return layout.time_text(mean_time(row)) + ("*" if why_noisy(row) else "") if has_times(row) else row["verdict"]


def _notes(found: list[Pair]) -> list[str]:
    """Returns what a reader must know before trusting the ratios."""
    rows = [row for pair in found for both in pair.rows for row in both]
    notes = []
    if any(not row["ranks"] for row in rows):
        notes.append("OSU prints no number of ranks, so check that both sides had the same")
    if any(row["operation"] == "exchange" for row in rows):
        notes.append("a size is what each neighbour gets, so check that both sides had as many neighbours")
    for pair in found:
        peer, other = sorted(pair.rows[0], key=lambda row: "peer" not in row)
        rules = "osu" if peer["program"].startswith("osu") else "nccl-tests"
        if other.get("timing", rules) != rules:
            notes.append(f"the methods differ; `bench comm --timing {rules}` times as the peer does")
        if "peer" not in other and math.isnan(other["t_mean_s"]) and has_times(other):
            notes.append("our older file has no means, so its times are medians")
    return [*dict.fromkeys(notes), *comm_results.noise_notes(rows)]


def table(result: CommResult, width: int = layout.WIDTH) -> layout.Block | None:
    """Returns our mean times over those of the peers in the same report, if any rows match."""
    found = pairs(CommResult(result.path, {}, [], result.peer_rows), result) if result.rows else []
    if not found:
        return None
    has_several = len(grouped([pair.rows[0][1] for pair in found], "ranks", "hosts", "memory")) > 1

    def lines(sizes: list[int]) -> list[list[str]]:
        cells = [["peer", "ours", *map(size_text, sizes)]]
        for pair in found:
            peer, own = pair.rows[0]
            place = f", {comm_results.ranks_text(own)}" if has_several else ""
            ratios = {left["bytes"]: _ratio_text(left, right) for left, right in pair.rows}
            cells.append([_name(peer), _name(own) + place, *(ratios.get(size, "-") for size in sizes)])
        return cells

    header, *rows = lines(
        comm_overview.fitting_sizes([[peer for peer, _ in pair.rows] for pair in found], lines, width)
    )
    unlike = [pair for pair in found if pair.differences]
    notes = [
        f"UNLIKE SETTINGS in {pair.rows[0][0]['program']} and ours: {', '.join(pair.differences)}" for pair in unlike
    ]
    title = "Our mean time over the peer's; below 1, ours is faster"
    return layout.Block(title, header, rows, 2, [*dict.fromkeys(notes), *_notes(found)], name="peers")


def comparison(a: CommResult, b: CommResult) -> str:
    """Returns a table for each pair of series. Raises Error if there is none."""
    found = pairs(a, b)
    if not found:
        raise Error(f"no rows match: {why_no_match(a, b)}")
    tables = []
    for pair in found:
        sides = [f"{side}: {_name(row)}; {comm_results.ranks_text(row)}" for side, row in zip("AB", pair.rows[0])]
        rows = [[size_text(both[0]["bytes"]), *map(_time_text, both), _ratio_text(*both)] for both in pair.rows]
        notes = [f"UNLIKE SETTINGS: {', '.join(pair.differences)}"] if pair.differences else []
        block = layout.Block("", ["size", "A", "B", "B / A"], rows, notes=notes)
        tables.append("\n".join([*map(layout.wrap, sides), "", layout.as_text(block)]))
    notes = ["mean times at the sizes that both have; the peers print no intervals, so repeat a run to see its noise"]
    notes += _notes(found) + a.peer_notes + b.peer_notes
    footer = "\n".join(layout.wrap(note, "- ") for note in dict.fromkeys(notes))
    return "\n\n".join([f"A  {a.path}\nB  {b.path}", *tables, footer])


def why_no_match(a: CommResult, b: CommResult) -> str:
    """Says what two files must share, and how to time what the peer did."""
    text = "they need the same operation at the same size"
    if not a.rows and not b.rows:
        return text
    series = grouped(a.peer_rows + b.peer_rows, "peer")[0]
    size = max(4, series[len(series) // 2]["bytes"])
    return f"{text}, as from `skewbench bench comm --operations {OPTIONS[series[0]['operation']]} --sizes {size}`"


def require_within(a: CommResult, b: CommResult, percent: float) -> str:
    """Raises Error if a mean of `b` is slower by more than `percent`, or if the files cannot tell.

    Otherwise returns a sentence that says how many rows were judged.
    """
    if "incomplete" in b.facts:
        raise Error(f"{b.path} is unfinished")
    found = pairs(a, b)
    unlike = [text for pair in found for text in pair.differences]
    if unlike:
        raise Error(f"--tolerance needs like settings, but these have {first_few(dict.fromkeys(unlike))}")
    for side in (0, 1):
        counts = {pair.rows[0][side]["ranks"] for pair in found}
        if len(counts) > 1 and any(not pair.rows[0][1 - side]["ranks"] for pair in found):
            raise Error("OSU prints no number of ranks, so --tolerance needs a result with only one")
    timed = [(left, right) for pair in found for left, right in pair.rows if has_times(left)]

    def listed(rows: list[dict]) -> str:
        return first_few(f"{_name(row)} at {size_text(row['bytes'])}" for row in rows)

    lost = [right for _, right in timed if not has_times(right)]
    if lost:
        raise Error(f"these rows have a time in A, but none in B: {listed(lost)}")
    if not a.rows and not b.rows:  # OSU prints nothing at its end, so only A can tell that B was stopped early
        missing = max(row["bytes"] for row in a.peer_rows) > max(row["bytes"] for row in b.peer_rows)
        if missing:
            raise Error(f"{b.path} ends at a smaller size than {a.path}, so it may be unfinished")
    judged = [both for both in timed if not any(map(why_noisy, both))]
    slower = [right for left, right in judged if _ratio(left, right) > 1 + percent / 100]
    if slower:
        raise Error(f"slower by more than {percent:g} % in {len(slower)} of {len(judged)} rows: {listed(slower)}")
    if not judged or 2 * len(judged) < len(timed):
        raise Error(f"only {len(judged)} of {len(timed)} matching rows are not noisy, and at least half must be")
    return f"No mean is slower by more than {percent:g} %. {len(judged)} of {len(timed)} matching rows could be judged."
