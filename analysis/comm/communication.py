"""The tables and figures of results/summaries/communication.md, from the record that jobs/measure/record_communication.py writes."""

import argparse
import csv
import math
from typing import NamedTuple

from skewbench.analysis.comm.comm_results import size_text, time_text
from skewbench.analysis.figures.figure_style import (
    QUIET,
    STYLE,
    distinct_looks,
    fixed_ticks,
    look_of,
    name_lines,
    panels,
    plt,
    ticker,
)
from skewbench.analysis.report import layout
from skewbench.analysis.report.result_table import bytes_text
from skewbench.paths import ROOT

RESULTS = ROOT / "results"
RECORD = RESULTS / "timings/communication.csv"
PLACES = {"one_host": "one host, 2 ranks", "four_hosts": "four hosts at 1 Gbit/s"}
TRANSPORTS = ("shared", "neighbours", "mpi", "baseline")
METHODS = {"d_psgd": "gossip on a ring", "relaysgd": "RelaySGD on two trees", "all_reduce_sgd": "all-reduce"}
LINK = 125e6  # bytes per second between the four hosts


class Row(NamedTuple):
    """One round of comm_bench or one step of train. `payload_bytes` is the mean over workers, and `wire_bytes` the sum over ranks."""

    part: str
    operation: str
    transport: str
    workers: int
    ranks: int
    vector_bytes: int
    seconds: float
    payload_bytes: int
    wire_bytes: int
    revision: str
    cpu: str
    cores: int
    mpi: str


def read(path=RECORD):
    """Returns the Rows of a record."""
    with open(path, newline="", encoding="utf-8") as file:
        lines = list(csv.DictReader(file))
    return [Row(**{name: kind(line[name]) for name, kind in Row.__annotations__.items()}) for line in lines]


def select(rows, **wanted):
    """Returns the rows that have these values."""
    return [row for row in rows if wanted.items() <= row._asdict().items()]


def break_even(plain, coded):
    """Returns the bytes per second below which a codec saves time, if each worker has a core and a link of its own.

    Both Rows come from one rank, so their times are computation alone. A codec that costs no time pays at any speed.
    """
    extra_seconds = (coded.seconds - plain.seconds) / coded.workers
    if extra_seconds <= 0:
        return math.inf
    return (plain.payload_bytes - coded.payload_bytes) / extra_seconds


def _source(rows):
    row = rows[0]
    return f"medians on {row.cores} cores of an {row.cpu}, with {row.mpi}, at revision {row.revision}"


def transports_table(rows):
    """Returns the time of a round of gossip for a few sizes, by place and transport."""
    table = []
    for part, place in PLACES.items():
        for size in (4, 2**16, 2**20, 2**22):
            times = {row.transport: time_text(row.seconds) for row in select(rows, part=part, vector_bytes=size)}
            table.append([place, size_text(size), *(times.get(name, "-") for name in TRANSPORTS)])
    return layout.Block("", ["", "vector", *TRANSPORTS], table, 2, [_source(rows)])


def codecs_table(rows):
    """Returns each codec's bytes, its cost, the bandwidth below which it pays, and its time on four hosts."""
    (plain,) = select(rows, part="codecs", operation="gossip")
    table = []
    for row in select(rows, part="codecs"):
        (on_hosts,) = select(rows, part="codecs_on_four_hosts", operation=row.operation)
        pays = "-" if row == plain else f"{8 * break_even(plain, row) / 1e9:.0f} Gbit/s"
        codec = row.operation.partition(":")[2] or "none"
        table.append(
            [
                codec,
                bytes_text(row.payload_bytes),
                time_text(row.seconds / row.workers),
                pays,
                time_text(on_hosts.seconds),
            ]
        )
    return layout.Block("", ["codec", "a worker sends", "and computes", "pays below", "a round at 1 Gbit/s"], table, 1)


def steps_table(rows):
    """Returns the time of a step and the bytes that a worker sends in it, by workers and method."""
    table = []
    for workers in sorted({row.workers for row in select(rows, part="steps")}):
        found = [select(rows, part="steps", operation=method, workers=workers)[0] for method in METHODS]
        table.append([f"{workers:,}", *(f"{time_text(row.seconds)}, {bytes_text(row.payload_bytes)}" for row in found)])
    return layout.Block("", ["workers", *METHODS.values()], table, 1)


def _label_bytes(axis):
    axis.set_major_locator(ticker.LogLocator(base=1000))
    axis.set_minor_locator(ticker.NullLocator())
    axis.set_major_formatter(ticker.FuncFormatter(lambda size, _: bytes_text(size)))


def _label_seconds(axis):
    axis.set_minor_locator(ticker.NullLocator())
    axis.set_major_formatter(
        ticker.FuncFormatter(lambda seconds, _: time_text(seconds).replace(".00", "").replace(".0", ""))
    )


def _transports_figure(rows):
    figure, axes, _ = panels(2, "size of a vector", width=2.8, sharey=True)
    looks = dict(zip(TRANSPORTS, distinct_looks(len(TRANSPORTS))))
    for axis, (part, place) in zip(axes, PLACES.items()):
        for transport, look in looks.items():
            line = select(rows, part=part, transport=transport)
            if line:
                axis.plot([row.vector_bytes for row in line], [row.seconds for row in line], label=transport, **look)
        axis.set(title=place, xscale="log", yscale="log")
        _label_bytes(axis.xaxis)
    on_link = [row for row in select(rows, part="four_hosts", transport="mpi") if row.vector_bytes >= 1000]
    (link,) = axes[1].plot(
        [row.vector_bytes for row in on_link],
        [row.payload_bytes / LINK for row in on_link],
        color=QUIET,
        linestyle="--",
    )
    _label_seconds(axes[0].yaxis)
    axes[0].set_ylabel("a round of gossip")
    axes[0].legend(frameon=False)
    axes[1].legend([link], ["the bytes at the link's rate"], frameon=False)
    return figure


def _codecs_figure(rows):
    figure, (axis,), _ = panels(1, "bandwidth of a worker's link (Gbit/s)", width=4)
    gigabits = [10 ** (tenths / 10) for tenths in range(-10, 21)]
    measured, ends = select(rows, part="codecs"), []
    for row, look in zip(measured, [look_of("all_reduce_sgd"), *distinct_looks(len(measured) - 1)]):
        seconds = [row.seconds / row.workers + 8 * row.payload_bytes / (1e9 * rate) for rate in gigabits]
        axis.plot(gigabits, seconds, markevery=10, **look)
        ends.append((gigabits[-1], seconds[-1], row.operation.partition(":")[2] or "no codec", look))
    axis.set(xscale="log", yscale="log", ylabel="a round of gossip, predicted")
    axis.xaxis.set_major_formatter(ticker.FormatStrFormatter("%g"))
    _label_seconds(axis.yaxis)
    name_lines(axis, ends)
    return figure


def _steps_figure(rows):
    figure, (times, wire), _ = panels(2, "workers", width=2.6, gap=0.9)
    ends = []
    for method, name in METHODS.items():
        line = select(rows, part="steps", operation=method)
        workers = [row.workers for row in line]
        times.plot(workers, [row.seconds for row in line], **look_of(method))
        wire.plot(workers, [row.wire_bytes for row in line], **look_of(method))
        ends.append((workers[-1], line[-1].wire_bytes, name, look_of(method)))
    times.set(title="time of a step", xscale="log", yscale="log")
    wire.set(title="bytes between the two ranks", yscale="log")
    fixed_ticks(times.xaxis, workers)
    _label_seconds(times.yaxis)
    wire.yaxis.set_major_formatter(ticker.FuncFormatter(lambda size, _: bytes_text(size)))
    name_lines(wire, ends)
    return figure


def draw_figures(rows, folder=RESULTS / "summaries"):
    """Writes the page's three figures."""
    with plt.rc_context(STYLE):
        for name, draw in (("transports", _transports_figure), ("codecs", _codecs_figure), ("steps", _steps_figure)):
            figure = draw(rows)
            figure.savefig(folder / f"communication_{name}.svg", metadata={"Date": None})
            plt.close(figure)


TABLES = {"transports": transports_table, "codecs": codecs_table, "steps": steps_table}


def main():
    parser = argparse.ArgumentParser(prog="analysis.communication", description=__doc__)
    parser.add_argument("table", choices=TABLES)
    print(layout.as_markdown(TABLES[parser.parse_args().table](read())))


if __name__ == "__main__":
    main()
