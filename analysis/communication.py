"""The tables and figures of communication.md. Their records come from analysis/record_*.py."""

from __future__ import annotations

import csv
import typing
from pathlib import Path

import click

from skewbench.comm import codec_costs
from skewbench.comm.comm_figure import label_log_axis
from skewbench.comm.comm_results import size_text
from skewbench.figures.figure_style import QUIET, STYLE, algorithm_style, distinct_styles, panels, plt, save
from skewbench.paths import ROOT
from skewbench.report import layout
from skewbench.report.layout import bytes_text, time_text

RESULTS = ROOT / "results"
RECORD = RESULTS / "timings/communication.csv"
SIMULATION = RESULTS / "timings/simulation.csv"
PLACES = {"one_host": "one host, 2 ranks", "four_hosts": "four emulated hosts, 1 Gbit/s"}
TRANSPORTS = ("shared", "neighbours", "mpi", "baseline")
METHODS = {"d_psgd": "gossip on a ring", "relaysgd": "RelaySGD on two trees", "all_reduce_sgd": "all-reduce"}
SIMULATED = {"gossip": "gossip on a ring", "all_reduce": "all-reduce", "library": "the library's all-reduce"}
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


class SimulatedStep(typing.NamedTuple):
    """One step of train on SimGrid, with a worker on each rank."""

    method: str
    hosts: int
    ranks_per_host: int
    seconds: float
    messages: int  # the most that a rank sends, without those of the library's all-reduce
    sent_bytes: int  # likewise
    revision: str


Row = typing.TypeVar("Row", Timing, SimulatedStep)


def read(path: Path = RECORD, row_type: type[Row] = Timing) -> list[Row]:
    """Returns the rows of a record."""
    kinds = typing.get_type_hints(row_type)
    with open(path, newline="", encoding="utf-8") as file:
        return [row_type(*(kind(row[name]) for name, kind in kinds.items())) for row in csv.DictReader(file)]


def select(rows: list[Row], **wanted: object) -> list[Row]:
    """Returns the rows that have these values."""
    return [row for row in rows if all(getattr(row, name) == value for name, value in wanted.items())]


def break_even(plain: Timing, coded: Timing) -> float:
    """Returns the bytes per second below which a codec saves time, if each worker has a core and a link of its own.

    Both rows come from one rank, so their times are computation alone. A codec that costs no time pays at any speed.
    """
    extra_seconds = (coded.seconds - plain.seconds) / coded.workers
    return codec_costs.break_even(plain.payload_bytes - coded.payload_bytes, extra_seconds)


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
    return layout.Block("", ["codec", "sent per worker", "compute time", "break-even", "round at 1 Gbit/s"], table, 1)


def steps_table(rows: list[Timing]) -> layout.Block:
    """Returns the time of a step and the bytes that a worker sends in it, by workers and method."""
    table = []
    for workers in sorted({row.workers for row in select(rows, part="steps")}):
        found = [select(rows, part="steps", operation=method, workers=workers)[0] for method in METHODS]
        table.append([f"{workers:,}", *(f"{time_text(row.seconds)}, {bytes_text(row.payload_bytes)}" for row in found)])
    return layout.Block("", ["workers", *METHODS.values()], table, 1)


def simulated_table(rows: list[SimulatedStep]) -> layout.Block:
    """Returns the simulated time of a step by cluster and method, and our all-reduce over the library's."""
    table = []
    for ours in select(rows, method="all_reduce"):
        times = {row.method: row.seconds for row in select(rows, hosts=ours.hosts, ranks_per_host=ours.ranks_per_host)}
        cells = [time_text(times[method]) for method in SIMULATED]
        table.append([f"{ours.hosts} x {ours.ranks_per_host}", *cells, f"{ours.seconds / times['library']:.1f}"])
    source = f"simulated by SimGrid, at revision {rows[0].revision}"
    return layout.Block("", ["hosts x ranks", *SIMULATED.values(), "ratio"], table, 1, [source])


def _transports_figure(rows: list[Timing]) -> plt.Figure:
    figure, axes, _ = panels(2, "size of a vector", width=2.9, sharey=True)
    for panel, (part, place) in zip(axes, PLACES.items()):
        for transport, style in zip(TRANSPORTS, distinct_styles(len(TRANSPORTS))):
            series = select(rows, part=part, transport=transport)
            panel.plot([row.vector_bytes for row in series], [row.seconds for row in series], label=transport, **style)
        panel.set(title=place, xscale="log", yscale="log")
    on_link = [row for row in select(rows, part="four_hosts", transport="mpi") if row.vector_bytes >= 1000]
    sizes, seconds = [row.vector_bytes for row in on_link], [row.payload_bytes / LINK for row in on_link]
    axes[1].plot(sizes, seconds, color=QUIET, linestyle="--", label="the link's limit")
    label_log_axis(axes[0].xaxis, "B", base=100)
    label_log_axis(axes[0].yaxis, "s")
    axes[0].set_ylabel("time per gossip round")
    axes[1].legend(loc="upper left", bbox_to_anchor=(1, 1))
    return figure


def _codecs_figure(rows: list[Timing]) -> plt.Figure:
    figure, (panel,), _ = panels(1, "bandwidth of a worker's link", width=4)
    bit_rates = [10 ** (tenths / 10) for tenths in range(80, 111)]
    measured = select(rows, part="codecs")
    for row, style in zip(measured, [algorithm_style("all_reduce_sgd"), *distinct_styles(len(measured) - 1)]):
        seconds = [row.seconds / row.workers + 8 * row.payload_bytes / rate for rate in bit_rates]
        panel.plot(bit_rates, seconds, markevery=10, label=row.operation.partition(":")[2] or "no codec", **style)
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
        times.plot(workers, [row.seconds for row in series], **algorithm_style(method))
        wire.plot(workers, [row.wire_bytes for row in series], label=name, **algorithm_style(method))
    times.set(title="time of a step", xscale="log", yscale="log")
    wire.set(title="bytes between the two ranks", yscale="log")
    times.set_xticks(workers, labels=workers)
    times.set_xticks([], minor=True)
    label_log_axis(times.yaxis, "s")
    label_log_axis(wire.yaxis, "B")
    wire.legend(loc="upper left", bbox_to_anchor=(1, 1))
    return figure


def draw_simulation(folder: Path = RESULTS / "summaries") -> None:
    """Writes the figure of the simulated steps."""
    rows = select(read(SIMULATION, SimulatedStep), ranks_per_host=4)
    styles = [
        algorithm_style("d_psgd"),
        algorithm_style("all_reduce_sgd"),
        algorithm_style("all_reduce_sgd", variant=1),
    ]
    with plt.rc_context(STYLE):
        figure, (panel,), _ = panels(1, "ranks, four on each host", width=4)
        for (method, name), style in zip(SIMULATED.items(), styles):
            series = select(rows, method=method)
            panel.plot([4 * row.hosts for row in series], [row.seconds for row in series], label=name, **style)
        panel.set(title="simulated: 407 kB at 100 Gbit/s", xscale="log", ylabel="time of a step", ylim=(0, None))
        ranks = sorted({4 * row.hosts for row in rows})
        panel.set_xticks(ranks, labels=ranks)
        panel.set_xticks([], minor=True)
        panel.yaxis.set_major_formatter(lambda seconds, _: f"{1e6 * seconds:.0f} us")
        panel.legend(loc="upper left", bbox_to_anchor=(1, 1))
        save(figure, folder / "communication_simulated.svg")


TABLES = {"transports": transports_table, "codecs": codecs_table, "steps": steps_table}
FIGURES = {"transports": _transports_figure, "codecs": _codecs_figure, "steps": _steps_figure}


def draw_figures(rows: list[Timing], folder: Path = RESULTS / "summaries") -> None:
    """Writes the page's three figures."""
    with plt.rc_context(STYLE):
        for name, draw in FIGURES.items():
            save(draw(rows), folder / f"communication_{name}.svg")


@click.command()
@click.argument("what", type=click.Choice([*TABLES, "simulated", "figures"]))
def main(what: str) -> None:
    """Print a table of results/summaries/communication.md, or redraw its figures."""
    if what == "figures":
        draw_figures(read())
        draw_simulation()
    elif what == "simulated":
        layout.show(simulated_table(read(SIMULATION, SimulatedStep)), format="markdown")
    else:
        layout.show(TABLES[what](read()), format="markdown")


if __name__ == "__main__":
    main()
