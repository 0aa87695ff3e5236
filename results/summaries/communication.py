"""The tables and figures of communication.md. results/timings/record_communication.py measures them."""

from __future__ import annotations

import csv
import math
import typing
from pathlib import Path

import click

from skewbench.analysis.comm.comm_figure import label_log_axis
from skewbench.analysis.comm.comm_results import size_text
from skewbench.analysis.figures.figure_style import QUIET, STYLE, distinct_looks, look_of, panels, plt, save
from skewbench.analysis.report import layout
from skewbench.analysis.report.layout import bytes_text, time_text
from skewbench.paths import ROOT

RESULTS = ROOT / "results"
RECORD = RESULTS / "timings/communication.csv"
PLACES = {"one_host": "one host, 2 ranks", "four_hosts": "four simulated hosts, 1 Gbit/s"}
TRANSPORTS = ("shared", "neighbours", "mpi", "baseline")
METHODS = {"d_psgd": "gossip on a ring", "relaysgd": "RelaySGD on two trees", "all_reduce_sgd": "all-reduce"}
LINK = 125e6  # bytes per second between the four hosts


class Timing(typing.NamedTuple):
    """One round of comm_bench or one step of train."""

    part: str
    operation: str
    transport: str
    workers: int
    ranks: int
    vector_bytes: int
    seconds: float
    payload_bytes: int  # the mean over workers
    wire_bytes: int  # the sum over ranks
    revision: str
    cpu: str
    cores: int
    mpi: str


def read(path: Path = RECORD) -> list[Timing]:
    """Returns the rows of a record."""
    kinds = typing.get_type_hints(Timing)
    with open(path, newline="", encoding="utf-8") as file:
        return [Timing(*(kind(row[name]) for name, kind in kinds.items())) for row in csv.DictReader(file)]


def select(rows: list[Timing], **wanted: object) -> list[Timing]:
    """Returns the rows that have these values."""
    return [row for row in rows if all(getattr(row, name) == value for name, value in wanted.items())]


def break_even(plain: Timing, coded: Timing) -> float:
    """Returns the bytes per second below which a codec saves time, if each worker has a core and a link of its own.

    Both rows come from one rank, so their times are computation alone. A codec that costs no time pays at any speed.
    """
    extra_seconds = (coded.seconds - plain.seconds) / coded.workers
    if extra_seconds <= 0:
        return math.inf
    return (plain.payload_bytes - coded.payload_bytes) / extra_seconds


def transports_table(rows: list[Timing]) -> layout.Block:
    """Returns the time of a round of gossip for a few sizes, by place and transport."""
    table = []
    for part, place in PLACES.items():
        for size in (4, 2**16, 2**20, 2**22):
            times = {row.transport: time_text(row.seconds) for row in select(rows, part=part, vector_bytes=size)}
            table.append([place, size_text(size), *(times.get(name, "-") for name in TRANSPORTS)])
    source = "medians on {cores} cores of an {cpu}, with {mpi}, at revision {revision}".format(**rows[0]._asdict())
    return layout.Block("", ["", "vector", *TRANSPORTS], table, 2, [source])


def codecs_table(rows: list[Timing]) -> layout.Block:
    """Returns each codec's bytes, its cost, the bandwidth below which it pays, and its time on four hosts."""
    (plain,) = select(rows, part="codecs", operation="gossip")
    table = []
    for row in select(rows, part="codecs"):
        (on_hosts,) = select(rows, part="codecs_on_four_hosts", operation=row.operation)
        pays = "-" if row == plain else f"{8 * break_even(plain, row) / 1e9:.0f} Gbit/s"
        codec = row.operation.partition(":")[2] or "none"
        computes = time_text(row.seconds / row.workers)
        table.append([codec, bytes_text(row.payload_bytes), computes, pays, time_text(on_hosts.seconds)])
    return layout.Block("", ["codec", "a worker sends", "and computes", "pays below", "a round at 1 Gbit/s"], table, 1)


def steps_table(rows: list[Timing]) -> layout.Block:
    """Returns the time of a step and the bytes that a worker sends in it, by workers and method."""
    table = []
    for workers in sorted({row.workers for row in select(rows, part="steps")}):
        found = [select(rows, part="steps", operation=method, workers=workers)[0] for method in METHODS]
        table.append([f"{workers:,}", *(f"{time_text(row.seconds)}, {bytes_text(row.payload_bytes)}" for row in found)])
    return layout.Block("", ["workers", *METHODS.values()], table, 1)


def _transports_figure(rows: list[Timing]) -> plt.Figure:
    figure, axes, _ = panels(2, "size of a vector", width=2.9, sharey=True)
    for panel, (part, place) in zip(axes, PLACES.items()):
        for transport, look in zip(TRANSPORTS, distinct_looks(len(TRANSPORTS))):
            series = select(rows, part=part, transport=transport)
            panel.plot([row.vector_bytes for row in series], [row.seconds for row in series], label=transport, **look)
        panel.set(title=place, xscale="log", yscale="log")
    on_link = [row for row in select(rows, part="four_hosts", transport="mpi") if row.vector_bytes >= 1000]
    sizes, seconds = [row.vector_bytes for row in on_link], [row.payload_bytes / LINK for row in on_link]
    axes[1].plot(sizes, seconds, color=QUIET, linestyle="--", label="the link's limit")
    label_log_axis(axes[0].xaxis, "B", base=100)
    label_log_axis(axes[0].yaxis, "s")
    axes[0].set_ylabel("a round of gossip")
    axes[1].legend(loc="upper left", bbox_to_anchor=(1, 1))
    return figure


def _codecs_figure(rows: list[Timing]) -> plt.Figure:
    figure, (panel,), _ = panels(1, "bandwidth of a worker's link", width=4)
    bit_rates = [10 ** (tenths / 10) for tenths in range(80, 111)]
    measured = select(rows, part="codecs")
    for row, look in zip(measured, [look_of("all_reduce_sgd"), *distinct_looks(len(measured) - 1)]):
        seconds = [row.seconds / row.workers + 8 * row.payload_bytes / rate for rate in bit_rates]
        panel.plot(bit_rates, seconds, markevery=10, label=row.operation.partition(":")[2] or "no codec", **look)
    panel.set(xscale="log", yscale="log", ylabel="a round of gossip, predicted")
    label_log_axis(panel.xaxis, "bit/s")
    label_log_axis(panel.yaxis, "s")
    panel.legend(loc="upper left", bbox_to_anchor=(1, 1))
    return figure


def _steps_figure(rows: list[Timing]) -> plt.Figure:
    figure, (times, wire), _ = panels(2, "workers", width=2.6, gap=0.9)
    for method, name in METHODS.items():
        series = select(rows, part="steps", operation=method)
        workers = [row.workers for row in series]
        times.plot(workers, [row.seconds for row in series], **look_of(method))
        wire.plot(workers, [row.wire_bytes for row in series], label=name, **look_of(method))
    times.set(title="time of a step", xscale="log", yscale="log")
    wire.set(title="bytes between the two ranks", yscale="log")
    times.set_xticks(workers, labels=workers)
    times.set_xticks([], minor=True)
    label_log_axis(times.yaxis, "s")
    label_log_axis(wire.yaxis, "B")
    wire.legend(loc="upper left", bbox_to_anchor=(1, 1))
    return figure


TABLES = {"transports": transports_table, "codecs": codecs_table, "steps": steps_table}
FIGURES = {"transports": _transports_figure, "codecs": _codecs_figure, "steps": _steps_figure}


def draw_figures(rows: list[Timing], folder: Path = RESULTS / "summaries") -> None:
    """Writes the page's three figures."""
    with plt.rc_context(STYLE):
        for name, draw in FIGURES.items():
            save(draw(rows), folder / f"communication_{name}.svg")


@click.command()
@click.argument("what", type=click.Choice([*TABLES, "figures"]))
def main(what: str) -> None:
    """Print a table of results/summaries/communication.md, or redraw its figures."""
    if what == "figures":
        draw_figures(read())
    else:
        layout.show(TABLES[what](read()), format="markdown")


if __name__ == "__main__":
    main()
