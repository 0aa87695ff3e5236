"""Plots time and bandwidth against message size from a comm_bench result file.

    build/venv/bin/python -m skewbench.analysis.comm.comm_figure results/runs/comm.h5

Each figure shows one operation, worker count and rank count, with a panel per topology and a line per transport. Figures are written
next to the result file, as comm_gossip.svg and .png. Cases measured at only one size are omitted. Rows that only pass
pointers have a time but no bandwidth. For `overlap`, the hidden share replaces the bandwidth.
"""

import argparse
import collections
import re
import sys
from pathlib import Path

from skewbench.analysis.comm import comm_results
from skewbench.analysis.figures.figure_style import (
    QUIET,
    STYLE,
    distinct_looks,
    log_ticks,
    name_lines,
    panels,
    plt,
    ticker,
)
from skewbench.analysis.report import result_table
from skewbench.analysis.runs.results_file import UnreadableResult

APART = ("operation", "workers", "ranks", "memory")  # each combination has a figure of its own


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="analysis.comm_figure", description=__doc__.splitlines()[0])
    parser.add_argument("result", metavar="FILE.h5")
    path = Path(parser.parse_args(arguments).result)
    try:
        drawn = draw(comm_results.read(path), path.with_suffix(""))
    except (UnreadableResult, OSError) as error:
        print(f"comm_figure: {error}", file=sys.stderr)
        return 1
    print(
        "\n".join(f"figure: {name}" for name in drawn) or "no figure: no case was measured with several message sizes"
    )
    return 0


def draw(result, stem):
    """Writes STEM_OPERATION.svg and .png and returns the SVG paths. Other axes that vary are added to the names."""
    rows = [row for row in result.rows if row["verdict"] == "PASSED"]
    transports = list(dict.fromkeys(row["transport"] for row in rows))
    looks = dict(zip(transports, distinct_looks(len(transports))))
    lines = {}
    for row in rows:
        lines.setdefault(tuple(row[axis] for axis in (*APART, "topology", "transport")), []).append(row)
    figures = {}
    for which, line in lines.items():
        if len(line) > 1:
            figures.setdefault(which[: len(APART)], []).extend(line)
    varied = [axis for axis, values in zip(APART, zip(*figures)) if axis == "operation" or len(set(values)) > 1]
    written = []
    with plt.rc_context(STYLE):
        for which, members in figures.items():
            figure = _figure(members, looks)
            parts = [
                str(value) if axis in ("operation", "memory") else f"{axis}{value}"
                for axis, value in zip(APART, which)
                if axis in varied
            ]
            name = f"{stem}_" + re.sub(r"[^\w.]+", "_", "_".join(parts))
            figure.savefig(f"{name}.svg", metadata={"Date": None})
            figure.savefig(f"{name}.png", dpi=200)
            plt.close(figure)
            written.append(f"{name}.svg")
    return written


def _figure(rows, looks):
    """Plots time in the top row and bandwidth in the bottom row, with a column per topology."""
    topologies = list(dict.fromkeys(row["topology"] for row in rows))
    figure, axes, columns = panels(
        2 * len(topologies), "size of a vector", columns=len(topologies), width=2.5, height=2, sharey="row"
    )
    for column, topology in enumerate(topologies):
        above, below = axes[column], axes[column + columns]
        ends = _plot_lines(above, below, [row for row in rows if row["topology"] == topology], looks)
        above.set(title=topology, xscale="log", yscale="log")
        for axis in (above, below):
            axis.xaxis.set_major_locator(ticker.LogLocator(base=1000))
            axis.xaxis.set_minor_locator(ticker.NullLocator())
            axis.xaxis.set_major_formatter(ticker.FuncFormatter(lambda size, _: result_table.bytes_text(size)))
    axes[0].set_ylim(0.5e6 * min(row["t_low_s"] for row in rows), None)  # the limit of short vectors is far below
    log_ticks(axes[0].yaxis)
    axes[0].yaxis.set_minor_locator(ticker.NullLocator())
    axes[columns].set_ylim(0, None)
    name_lines(axes[columns - 1], ends)
    axes[0].set_ylabel("time per round (us)")
    axes[columns].set_ylabel("bandwidth at the\nbusiest worker (GB/s)")
    if rows[0]["operation"] == "overlap":
        axes[columns].set(ylabel="exchange hidden behind\ncomputation (%)", ylim=(0, 100))
    loose = " (more ranks than cores: unreliable times)" if any(row["oversubscribed"] for row in rows) else ""
    figure.suptitle(", ".join(f"{axis} {rows[0][axis]}" for axis in APART) + loose, x=0, y=1.11, ha="left")
    return figure


def _plot_lines(above, below, rows, looks):
    """Plots a line per transport and the lowest limit of any. Returns the ends of the upper lines, since not every row has a bandwidth."""
    ends = []
    for transport, look in looks.items():
        line = sorted((row for row in rows if row["transport"] == transport), key=lambda row: row["bytes"])
        if not line:
            continue
        x = [row["bytes"] for row in line]
        above.fill_between(
            x,
            [1e6 * row["t_low_s"] for row in line],
            [1e6 * row["t_high_s"] for row in line],
            color=look["color"],
            alpha=0.2,
            linewidth=0,
        )
        above.plot(x, [1e6 * row["t_p50_s"] for row in line], **look)
        if line[0]["operation"] == "overlap":
            below.plot(x, [100 * row["hidden_share"] for row in line], **look)
        else:
            below.plot(x, [row["bandwidth"] / 1e9 for row in line], **look)
        name = f"{transport} (passes pointers)" if line[-1].get("touched_bytes") == 0 else transport
        ends.append((x[-1], 1e6 * line[-1]["t_p50_s"], name, look))
    limits = collections.defaultdict(list)
    for row in rows:
        if row["limit_share"] > 0:
            limits[row["bytes"]].append(1e6 * row["limit_share"] * row["t_p50_s"])
    if limits:
        x = sorted(limits)
        y = [min(limits[size]) for size in x]
        above.plot(x, y, color=QUIET, linewidth=1, linestyle="--")
        ends.append((x[-1], y[-1], "limit", {"color": QUIET, "marker": "_"}))
    return ends


if __name__ == "__main__":
    sys.exit(main())
