"""What a communication result opens with: a table of operation against size, and gossip's cost beside all-reduce."""

from __future__ import annotations

import math
from collections.abc import Callable

from skewbench.bench import comm_results
from skewbench.bench.comm_results import SERIES, CommResult, grouped, has_times, size_text, why_noisy
from skewbench.names import counted
from skewbench.report.layout import GAP, WIDTH, Block, unique

MIN_SIZES, MAX_SIZES = 3, 12  # in a table, which has as many as fit its width
ALL_REDUCES = ("all_reduce", "all_reduce_library")
STATISTICS = {"t_p50_s": "Median", "t_mean_s": "Mean"}


def table(result: CommResult, width: int = WIDTH, all_series: bool = False) -> Block:
    """Returns the times of our operations at one worker count, and of the peers. `all_series` adds the other counts."""
    own = result.rows if all_series else _compared_rows(result.rows)
    column = _statistic(result)
    series = grouped(own, *SERIES)
    peers = grouped(result.peer_rows, "peer")
    has_one_count = len(grouped(own, "workers")) == 1
    labels = [["operation", "transport"], *(_labels(members[0], own, has_one_count) for members in series)]
    labels += [[members[0]["peer"], ""] for members in peers]
    label_count = 2 if own else 1

    def lines(sizes: list[int]) -> list[list[str]]:
        cells = [list(map(size_text, sizes)), *(_cells(members, sizes, column) for members in series + peers)]
        return [label[:label_count] + values for label, values in zip(labels, cells)]

    sizes = fitting_sizes([own, *peers] if own else peers, lines, width)
    header, *rows = lines(sizes)

    title = f"{STATISTICS[column]} time of one round in microseconds"
    if own:
        workers = f"{counted(own[0]['workers'], 'worker')} on " if has_one_count else ""
        title += f"{'; ours' if peers else ''}: {workers}{comm_results.ranks_text(own[0])}"
    notes = [unique(comm_results.operation_text(row) for row in own if not row["operation"].startswith("all_reduce"))]
    if any(row["operation"] in ALL_REDUCES for row in own):
        notes.append("all_reduce has a fixed summation order; all_reduce_library is MPI's or NCCL's")
    if own and not has_one_count:
        notes.append("in brackets: the number of workers")
    if own and own[0]["timing"] != "default":
        notes.append(f"timed by the rules of {unique(row['timing'] for row in own)}")
    for members in grouped(result.peer_rows, "file", "program", "ranks", "hosts", "memory"):
        first = members[0]
        notes.append(f"{first['program']} of {first['file']}: {comm_results.ranks_text(first)}")
    shown = [row for row in own + result.peer_rows if row["bytes"] in sizes]
    notes += comm_results.noise_notes(shown)
    others = len(result.rows) + len(result.peer_rows) - len(shown)
    if others and not all_series:
        notes.append(f"not shown: {counted(others, 'row')}, which the table of all rows has")
    return Block(title, header, rows, label_count, list(filter(None, notes)), name="overview")


def _statistic(result: CommResult) -> str:
    """A median resists outliers, but the peers print only means."""
    return "t_mean_s" if result.peer_rows or any(row["timing"] != "default" for row in result.rows) else "t_p50_s"


def _compared_rows(rows: list[dict]) -> list[dict]:
    """Returns the rows of the largest setting: those of one worker count, if it has both gossip and an all-reduce."""

    def rank(members: list[dict]) -> tuple:
        first = members[0]
        return _has_both(members), first["memory"] == "device", first["ranks"], len(grouped(members, "operation"))

    equal = max(grouped(rows, "memory", "ranks", "hosts", "workers"), key=rank, default=[])
    if not _has_both(equal):
        equal = max(grouped(rows, "memory", "ranks", "hosts"), key=rank, default=[])
    return comm_results.uncrowded(equal)


def _has_both(rows: list[dict]) -> bool:
    operations = {row["operation"] for row in rows}
    return "gossip" in operations and not operations.isdisjoint(ALL_REDUCES)


def _labels(row: dict, rows: list[dict], has_one_count: bool) -> list[str]:
    """Names a series. The topology is in a note, unless the operation has several."""
    topologies = {other["topology"] for other in rows if other["operation"] == row["operation"]}
    name = comm_results.operation_text(row) if len(topologies) > 1 else row["operation"]
    return [name if has_one_count else f"{name} ({row['workers']})", row["transport"]]


def fitting_sizes(series: list[list[dict]], lines: Callable[[list[int]], list[list[str]]], width: int) -> list[int]:
    """Returns as many sizes as fit side by side in the table that `lines` makes of them."""
    for count in range(MAX_SIZES, MIN_SIZES - 1, -1):
        sizes = _spaced_sizes(series, count)
        if sum(GAP + max(map(len, column)) for column in zip(*lines(sizes))) - GAP <= width:
            break
    return sizes


def _spaced_sizes(series: list[list[dict]], count: int) -> list[int]:
    """Returns `count` sizes of the first series, and the largest of any other that would have none."""
    sizes = sorted({row["bytes"] for row in series[0]})
    if len(sizes) > count:
        sizes = [sizes[math.ceil(step * (len(sizes) - 1) / (count - 1))] for step in range(count)]
    for rows in series[1:]:
        if not any(row["bytes"] in sizes for row in rows):
            sizes.append(max(row["bytes"] for row in rows))
    return sorted(sizes)


def _cells(rows: list[dict], sizes: list[int], column: str) -> list[str]:
    found = comm_results.by_size(rows)
    return [_cell(found[size], column) if size in found else "-" for size in sizes]


def _cell(row: dict, column: str) -> str:
    if not has_times(row):
        return row["verdict"]
    value = 1e6 * _seconds(row, column)
    decimals = 2 if value < 9.995 else 1 if value < 99.95 else 0
    return f"{value:.{decimals}f}" + ("*" if why_noisy(row) else "")


def finding(result: CommResult) -> str:
    """Says what a round of gossip costs beside an all-reduce of as many workers, or nothing if either is missing."""
    rows = _compared_rows(result.rows)
    if not _has_both(rows):
        return ""
    if len(grouped(rows, "workers")) > 1:
        workers = next(row["workers"] for row in rows if row["operation"] == "gossip")
        return (
            "Gossip and all-reduce had different numbers of workers, so their times do not compare. "
            f"`skewbench bench comm --workers {workers}` gives them the same."
        )
    topology = next(row["topology"] for row in rows if row["operation"] == "gossip")
    gossip = [row for row in rows if row["operation"] == "gossip" and row["topology"] == topology]
    all_reduce = [row for row in rows if row["operation"] in ALL_REDUCES]
    column = _statistic(result)
    pairs = {}  # {size: the fastest row of each}
    for size in sorted({row["bytes"] for row in gossip}):
        sides = [[row for row in side if row["bytes"] == size and has_times(row)] for side in (gossip, all_reduce)]
        if all(sides):
            pairs[size] = [min(side, key=lambda row: _seconds(row, column)) for side in sides]
    if not pairs:
        return "Gossip and all-reduce have no time at the same size, so they do not compare."
    reliable = [size for size, pair in pairs.items() if not any(map(why_noisy, pair))]
    sizes = reliable or list(pairs)
    ratios = {size: _seconds(pairs[size][0], column) / _seconds(pairs[size][1], column) for size in sizes}
    first, *last = dict.fromkeys([sizes[0], sizes[-1]])
    text = (
        f"With {counted(rows[0]['workers'], 'worker')}, a round of gossip on {topology} takes "
        f"{ratio_text(ratios[first])} the time of an all-reduce at {size_text(first)}"
    )
    text += "".join(f", and {ratio_text(ratios[size])} at {size_text(size)}" for size in last)
    text += " (the fastest row of each)."
    return text if reliable else f"{text} These rows are noisy, so measure again on an idle machine."


def _seconds(row: dict, column: str) -> float:
    return comm_results.mean_time(row) if column == "t_mean_s" else row[column]


def ratio_text(ratio: float) -> str:
    """Formats a ratio of times: 0.043x, 1.25x, 12x."""
    if math.isnan(ratio):
        return "-"
    return (f"{ratio:.2g}" if ratio < 0.1 else f"{ratio:.2f}" if ratio < 9.995 else f"{ratio:.0f}") + "x"
