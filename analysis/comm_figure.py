"""Draws time and bandwidth against message size, a panel for each topology and a line for each way, from a result of comm_bench:

    build/venv/bin/python -m analysis.comm_figure results/runs/comm.h5

A figure holds one operation with one number of workers and ranks, beside the result: comm_gossip.svg and .png. What was
measured with one size is in none.
"""

import argparse
import re
import sys
from pathlib import Path

from analysis import comm_results, result_table
from analysis.figure_style import QUIET, STYLE, log_ticks, looks_of, name_lines, panels, plt, ticker
from analysis.results_file import UnreadableResult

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
    print("\n".join(f"figure: {name}" for name in drawn) or "no figure: no case was measured with several message sizes")
    return 0


def draw(result, stem):
    """Writes STEM_OPERATION.svg and .png, with whatever else tells the figures apart in their names; returns the SVGs."""
    rows = [row for row in result.rows if row["verdict"] == "PASSED"]
    ways = list(dict.fromkeys(row["way"] for row in rows))
    looks = dict(zip(ways, looks_of(["the grey of a reference", *ways])[1:]))
    lines = {}
    for row in rows:
        lines.setdefault(tuple(row[axis] for axis in (*APART, "topology", "way")), []).append(row)
    figures = {}
    for which, line in lines.items():
        if len(line) > 1:
            figures.setdefault(which[:len(APART)], []).extend(line)
    varied = [axis for axis, values in zip(APART, zip(*figures)) if axis == "operation" or len(set(values)) > 1]
    written = []
    with plt.rc_context(STYLE):
        for which, members in figures.items():
            figure = _figure(members, looks)
            parts = [str(value) if axis in ("operation", "memory") else f"{axis}{value}"
                     for axis, value in zip(APART, which) if axis in varied]
            name = f"{stem}_" + re.sub(r"[^\w.]+", "_", "_".join(parts))
            figure.savefig(f"{name}.svg", metadata={"Date": None})
            figure.savefig(f"{name}.png", dpi=200)
            plt.close(figure)
            written.append(f"{name}.svg")
    return written


def _figure(rows, looks):
    """Above time, below bandwidth, a column for each topology."""
    topologies = list(dict.fromkeys(row["topology"] for row in rows))
    figure, axes, columns = panels(2 * len(topologies), "message", columns=len(topologies), width=2.5, height=2, sharey="row")
    for column, topology in enumerate(topologies):
        above, below = axes[column], axes[column + columns]
        ends = []
        for way, look in looks.items():
            line = sorted((row for row in rows if (row["topology"], row["way"]) == (topology, way)), key=lambda row: row["bytes"])
            if not line:
                continue
            x = [row["bytes"] for row in line]
            above.fill_between(x, [1e6 * row["t_low_s"] for row in line], [1e6 * row["t_high_s"] for row in line], color=look["color"],
                               alpha=0.2, linewidth=0)
            above.plot(x, [1e6 * row["t_p50_s"] for row in line], **look)
            below.plot(x, [row["bandwidth"] / 1e9 for row in line], **look)
            ends.append((x[-1], line[-1]["bandwidth"] / 1e9, way, look))
        limits = {row["bytes"]: row["bandwidth"] / row["limit_share"] / 1e9
                  for row in rows if row["topology"] == topology and row["limit_share"] > 0}
        if limits:
            x, y = zip(*sorted(limits.items()))
            below.plot(x, y, color=QUIET, linewidth=1, linestyle="--")
            ends.append((x[-1], y[-1], "limit", {"color": QUIET, "marker": "_"}))
        above.set(title=topology, xscale="log", yscale="log")
        for axis in (above, below):
            axis.xaxis.set_major_locator(ticker.LogLocator(base=1000))
            axis.xaxis.set_minor_locator(ticker.NullLocator())
            axis.xaxis.set_major_formatter(ticker.FuncFormatter(lambda size, _: result_table.bytes_text(size)))
    log_ticks(axes[0].yaxis)
    axes[0].yaxis.set_minor_locator(ticker.NullLocator())
    axes[columns].set_ylim(0, None)
    name_lines(axes[-1], ends)
    axes[0].set_ylabel("a round's time (us)")
    axes[columns].set_ylabel("bandwidth at the\nbusiest worker (GB/s)")
    loose = " (more ranks than cores: no timings)" if any(row["oversubscribed"] for row in rows) else ""
    figure.suptitle(", ".join(f"{axis} {rows[0][axis]}" for axis in APART) + loose, x=0, y=1.11, ha="left")
    return figure


if __name__ == "__main__":
    sys.exit(main())
