"""The tables and figure of communication.md. Their records come from analysis/record_*.py."""

from __future__ import annotations

import csv
import statistics
import typing
from pathlib import Path

import click

from skewbench.bench import codec_costs
from skewbench.bench.comm_results import size_text
from skewbench.paths import ROOT
from skewbench.report import layout, metrics
from skewbench.report.figure_style import QUIET, STYLE, axis, distinct_styles, panels, plt, save, ticker
from skewbench.report.intervals import mean_interval
from skewbench.report.layout import bytes_text, time_text
from skewbench.results import stored

RESULTS = ROOT / "results"
RECORD = RESULTS / "timings/communication.csv"
SIMULATION = RESULTS / "timings/simulation.csv"
PEERS = RESULTS / "timings/osu_gloo.csv"
PAIRS = {  # {label: our series, and the peer's}
    "exchange / OSU, nonblocking": ("exchange/neighbours", "osu_ineighbor_alltoall"),
    "exchange / OSU, blocking": ("exchange/neighbours", "osu_neighbor_alltoall"),
    "all-reduce / OSU": ("all_reduce/auto", "osu_allreduce"),
    "gossip / Gloo": ("gossip/auto", "gloo_gossip"),
    "all-reduce / Gloo": ("all_reduce/auto", "gloo_all_reduce"),
    "control: funneled OSU / OSU, nonblocking": (
        "osu_ineighbor_alltoall/funneled",
        "osu_ineighbor_alltoall",
    ),
    "control: our call of the library / OSU": ("all_reduce_library/auto", "osu_allreduce"),
}
PEER_SIZES = (4, 2**8, 2**12, 2**16, 2**20, 2**24)
PLACES = {"one_host": "one host, 2 ranks", "four_hosts": "four emulated hosts, 1 Gbit/s"}
TRANSPORTS = ("shared", "neighbours", "mpi", "baseline")
METHODS = {"d_psgd": "gossip on a ring", "relaysgd": "RelaySGD on two trees", "all_reduce_sgd": "all-reduce"}
SIMULATED = {"gossip": "gossip on a ring", "all_reduce": "all-reduce", "library": "the library's all-reduce"}
LINK = 125e6  # bytes per second between the four hosts


class Timing(typing.NamedTuple):
    """One round of comm_bench or one step of train."""

    part: str
    operation: str
    topology: str
    transport: str
    workers: int
    ranks: int
    vector_bytes: int
    seconds: float
    payload_bytes: int  # the mean over workers
    wire_bytes: int  # the sum over ranks
    host_bytes: int  # what the busiest host sends to others
    revision: str
    cpu: str
    cores: int
    mpi: str

    @property
    def host_vectors(self) -> float:
        """The number of float32 vectors that the busiest host sends to others in a round."""
        return self.host_bytes / self.vector_bytes


class SimulatedStep(typing.NamedTuple):
    """One step of train on SimGrid, with a worker on each rank."""

    method: str
    hosts: int
    ranks_per_host: int
    seconds: float
    messages: int  # the most that a rank sends, without those of the library's all-reduce
    sent_bytes: int  # likewise
    revision: str


class PeerTiming(typing.NamedTuple):
    """The mean time of one call on two ranks, by skewbench, OSU or Gloo."""

    turn: int
    series: str  # our OPERATION/TRANSPORT, a program of OSU, or gloo_OPERATION
    vector_bytes: int
    seconds: float
    version: str
    cpu: str
    cores: int
    mpi: str


Row = typing.TypeVar("Row", Timing, SimulatedStep, PeerTiming)


def read(path: Path = RECORD, row_type: type[Row] = Timing) -> list[Row]:
    """Returns the rows of a record."""
    kinds = typing.get_type_hints(row_type)
    with open(path, newline="", encoding="utf-8") as file:
        return [row_type(*(kind(row[name]) for name, kind in kinds.items())) for row in csv.DictReader(file)]


def write(path: Path, rows: list[Row]) -> None:
    """Replaces a record."""
    with open(path, "w", newline="", encoding="utf-8") as file:
        csv.writer(file, lineterminator="\n").writerows([rows[0]._fields, *rows])


def select(rows: list[Row], **wanted: object) -> list[Row]:
    """Returns the rows that have these values."""
    return [row for row in rows if all(getattr(row, name) == value for name, value in wanted.items())]


def break_even(plain: Timing, coded: Timing) -> float:
    """Returns the bytes per second below which a codec saves time, if each worker has a core and a link of its own.

    Both rows come from one rank, so their times are computation alone. A codec that costs no time pays at any speed.
    """
    extra_seconds = (coded.seconds - plain.seconds) / coded.workers
    return codec_costs.break_even(plain.payload_bytes - coded.payload_bytes, extra_seconds)


def peer_ratio(rows: list[PeerTiming], ours: str, theirs: str, size: int) -> float:
    """Returns our time over the peer's in the same turn, as the median over the turns."""
    peer = {row.turn: row.seconds for row in select(rows, series=theirs, vector_bytes=size)}
    return statistics.median(row.seconds / peer[row.turn] for row in select(rows, series=ours, vector_bytes=size))


def peers_table(rows: list[PeerTiming], sizes: tuple[int, ...] = PEER_SIZES) -> layout.Block:
    """Returns our times over those of OSU and Gloo."""
    table = []
    for label, pair in PAIRS.items():
        ratios = [peer_ratio(rows, *pair, size) for size in sizes]
        table.append([label, *(f"{ratio:.2f}" if ratio >= 0.1 else f"{ratio:.2g}" for ratio in ratios)])
    return layout.Block("", ["our time / theirs", *map(size_text, sizes)], table, 1)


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


def hosts_table(rows: list[Timing]) -> layout.Block:
    """Returns the time of a round and the vectors that the busiest host sends, with more and more of the defaults."""
    parts = {"many_ranks": "plain", "many_ranks_reordered": "reordered", "many_ranks_default": "and once per host"}
    table = []
    for same in zip(*(select(rows, part=part) for part in parts)):
        cells = [f"{time_text(row.seconds)} ({row.host_vectors:.3g})" for row in same]
        table.append([same[0].operation, same[0].topology, *cells])
    return layout.Block("", ["operation", "topology", *parts.values()], table, 2)


def all_reduce_table(rows: list[Timing]) -> layout.Block:
    """Returns the vectors that the busiest host sends in each all-reduce, and its time on links of two speeds."""
    table = []
    for fast, slow in zip(select(rows, part="all_reduces"), select(rows, part="all_reduces_on_slow_links")):
        table.append([fast.operation, f"{fast.host_vectors:.2f}", time_text(fast.seconds), time_text(slow.seconds)])
    return layout.Block("", ["operation", "vectors", "round at 100 Mbit/s", "at 10 Mbit/s"], table, 1)


def accuracy_table() -> layout.Block:
    """Returns the accuracy in float32, and each codec's paired difference from it, for the claim `differences`."""
    accuracies: dict[tuple, dict] = {}  # {setting: {codec: {seed: %}}}
    for run in stored.runs("differences"):
        setting = tuple(run.config[name] for name in ("model", "algorithm", "topology", "workers", "epochs"))
        by_seed = accuracies.setdefault(setting, {}).setdefault(run.config["codec"], {})
        by_seed[run.config["seed"]] = metrics.metric_value(run, "accuracy")
    table = []
    for (model, algorithm, topology, workers, steps), by_codec in sorted(accuracies.items()):
        plain = by_codec["none"]
        cells = [model, algorithm, f"{topology} of {workers}", steps.removesuffix("steps")]
        cells.append(f"{statistics.mean(plain.values()):.1f} %")
        for codec in ("int8", "int4"):
            change = mean_interval([by_codec[codec][seed] - plain[seed] for seed in plain])
            cells.append(f"{change.middle:+.2f} ± {change.high - change.middle:.2f}")
        table.append(cells)
    return layout.Block("", ["model", "algorithm", "topology", "steps", "float32", "int8", "int4"], table, 3)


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


def _label_log_axis(scale: axis.Axis, unit: str, base: int = 10) -> None:
    """Labels the powers of `base` on a logarithmic axis: 1 kB, 10 ms."""
    scale.set_major_locator(ticker.LogLocator(base=base))
    scale.set_minor_locator(ticker.NullLocator())
    scale.set_major_formatter(ticker.EngFormatter(unit))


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
    _label_log_axis(axes[0].xaxis, "B", base=100)
    _label_log_axis(axes[0].yaxis, "s")
    axes[0].set_ylabel("time per gossip round")
    axes[1].legend(loc="upper left", bbox_to_anchor=(1, 1))
    return figure


TABLES = {
    "transports": transports_table,
    "codecs": codecs_table,
    "hosts": hosts_table,
    "all-reduce": all_reduce_table,
    "steps": steps_table,
}


def draw_figure(rows: list[Timing], folder: Path = RESULTS / "summaries") -> None:
    """Writes communication_transports.svg."""
    with plt.rc_context(STYLE):
        save(_transports_figure(rows), folder / "communication_transports.svg")


@click.command()
@click.argument("what", type=click.Choice([*TABLES, "peers", "peers-all-sizes", "accuracy", "simulated", "figure"]))
def main(what: str) -> None:
    """Print a table of the pages on communication and codecs, or redraw the figure."""
    if what == "figure":
        draw_figure(read())
    elif what == "peers":
        layout.show(peers_table(read(PEERS, PeerTiming)), format="markdown")
    elif what == "peers-all-sizes":
        rows = read(PEERS, PeerTiming)
        layout.show(peers_table(rows, tuple(sorted({row.vector_bytes for row in rows}))), format="markdown")
    elif what == "accuracy":
        layout.show(accuracy_table(), format="markdown")
    elif what == "simulated":
        layout.show(simulated_table(read(SIMULATION, SimulatedStep)), format="markdown")
    else:
        layout.show(TABLES[what](read()), format="markdown")


if __name__ == "__main__":
    main()
