"""Plots time and bandwidth against the size of a vector, from a result of comm_bench.

A figure shows one operation, worker count and rank count, with a column per topology and a line per transport.
Rows that only pass pointers have a time but no bandwidth. For `overlap`, the hidden share replaces the bandwidth.
"""

from __future__ import annotations

import math
import re
from pathlib import Path
from typing import TYPE_CHECKING

from skewbench.analysis.comm.comm_results import CommResult
from skewbench.analysis.figures.figure_style import QUIET, STYLE, distinct_looks, panels, plt, save, ticker

if TYPE_CHECKING:  # figure_style must be the first to import Matplotlib
    from matplotlib.axis import Axis

APART = ("operation", "workers", "ranks", "memory")  # each combination has a figure of its own


def label_log_axis(axis: Axis, unit: str, base: int = 10) -> None:
    """Labels the powers of `base` on a logarithmic axis: 1 kB, 10 ms."""
    axis.set_major_locator(ticker.LogLocator(base=base))
    axis.set_minor_locator(ticker.NullLocator())
    axis.set_major_formatter(ticker.EngFormatter(unit))


def _grouped(rows: list[dict], *axes: str) -> list[list[dict]]:
    """Groups the rows that agree in these axes."""
    groups: dict[tuple, list[dict]] = {}
    for row in rows:
        groups.setdefault(tuple(row[axis] for axis in axes), []).append(row)
    return list(groups.values())


def draw(result: CommResult, stem: Path) -> list[str]:
    """Writes STEM_OPERATION.svg and .png for the cases that have several sizes, and returns the paths of the SVGs."""
    passed = [row for row in result.rows if row["verdict"] == "PASSED"]
    rows = []
    for series in _grouped(passed, *APART, "topology", "transport"):
        if len(series) > 1:
            rows += sorted(series, key=lambda row: row["bytes"])
    transports = list(dict.fromkeys(row["transport"] for row in rows))
    looks = dict(zip(transports, distinct_looks(len(transports))))
    varied = [axis for axis in APART[1:] if len(_grouped(rows, axis)) > 1]

    written = []
    with plt.rc_context(STYLE):
        for members in _grouped(rows, *APART):
            parts = [members[0]["operation"], *(f"{axis}{members[0][axis]}" for axis in varied)]
            name = f"{stem}_" + re.sub(r"[^\w.]+", "_", "_".join(parts))
            save(_figure(members, looks), f"{name}.svg", f"{name}.png")
            written.append(f"{name}.svg")
    return written


def _figure(rows: list[dict], looks: dict[str, dict]) -> plt.Figure:
    by_topology = _grouped(rows, "topology")
    columns = len(by_topology)
    figure, axes, _ = panels(2 * columns, "size of a vector", columns=columns, width=3, height=2, sharey="row")
    for above, below, members in zip(axes, axes[columns:], by_topology):
        for series in _grouped(members, "transport"):
            _plot_series(above, below, series, looks[series[0]["transport"]])
        _plot_limit(above, members)
        above.set(title=members[0]["topology"], xscale="log", yscale="log")
        label_log_axis(above.xaxis, "B", base=100)
        label_log_axis(above.yaxis, "s")

    lowest = 10 ** math.floor(math.log10(min(row["t_low_s"] for row in rows)))  # the limit of short vectors is lower
    axes[0].set(ylabel="time per round", ylim=(lowest, None))
    if rows[0]["operation"] == "overlap":
        axes[columns].set(ylabel="exchange hidden behind\ncomputation (%)", ylim=(0, 100))
    else:
        axes[columns].set(ylabel="bandwidth at the\nbusiest worker (GB/s)", ylim=(0, None))
    axes[columns - 1].legend(loc="upper left", bbox_to_anchor=(1, 1))
    title = "{operation} among {workers} workers on {ranks} ranks, in {memory} memory".format(**rows[0])
    if any(row["oversubscribed"] for row in rows):
        title += "\nmore ranks than cores: unreliable times"
    figure.suptitle(title, x=0, y=1.07, ha="left", va="bottom")
    return figure


def _plot_series(above: plt.Axes, below: plt.Axes, series: list[dict], look: dict) -> None:
    """Plots the medians of one transport, with their 95 % intervals as a band."""

    def column(name: str, factor: float = 1) -> list[float]:
        return [factor * row[name] for row in series]

    label = series[0]["transport"]
    if series[-1].get("touched_bytes") == 0:
        label += " (passes pointers)"
    sizes = column("bytes")
    above.fill_between(sizes, column("t_low_s"), column("t_high_s"), color=look["color"], alpha=0.2, linewidth=0)
    above.plot(sizes, column("t_p50_s"), label=label, **look)
    if series[0]["operation"] == "overlap":
        below.plot(sizes, column("hidden_share", 100), **look)
    else:
        below.plot(sizes, column("bandwidth", 1e-9), **look)


def _plot_limit(axes: plt.Axes, rows: list[dict]) -> None:
    """Plots the least time that the machine allows to any of the transports."""
    limits: dict[int, float] = {}
    for row in rows:
        if row["limit_share"] > 0:
            seconds = row["limit_share"] * row["t_p50_s"]
            limits[row["bytes"]] = min(seconds, limits.get(row["bytes"], math.inf))
    if limits:
        axes.plot(*zip(*sorted(limits.items())), color=QUIET, linewidth=1, linestyle="--", label="the machine's limit")
