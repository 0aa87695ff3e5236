"""The figures of a comm_bench result: times against size and ranks, the codecs' errors, and the link matrix."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

import numpy as np

from skewbench.bench import codec_costs, comm_results, host_links, peer_results
from skewbench.bench.comm_results import SERIES, CommResult, grouped, has_times, size_text, why_noisy
from skewbench.report.figure_style import (
    DASHES,
    INK,
    QUIET,
    distinct_styles,
    legend_below,
    log_ticks,
    panels,
    plt,
    ticker,
)
from skewbench.report.figures import Drawing

if TYPE_CHECKING:  # figure_style must be the first to import Matplotlib
    from matplotlib.axis import Axis

MAX_NAMED_HOSTS = 16  # on an axis of the link matrix
PEER_MARKERS = "x+1*"
ORANGE = "#d55e00"
HOLLOW: dict = {"markersize": 6, "markerfacecolor": "white"}  # covers the marker of a noisy row


def drawings(result: CommResult) -> Iterator[tuple[str, Drawing]]:
    """Yields the figures that have data, with their names: sizes1, sizes2, ..., ranks, codecs and links."""
    rows = comm_results.uncrowded([row for row in result.rows if has_times(row)])
    for number, lines in enumerate(_lines_over_sizes(rows, result.peer_rows), 1):
        yield f"sizes{number}", _sizes(lines)
    by_ranks = _with_several(_lines_over_ranks(rows), "ranks")
    if by_ranks:
        yield "ranks", _ranks(by_ranks)
    costs = [cost for cost in codec_costs.largest(codec_costs.compute_costs(result)) if cost.bytes_fraction > 0]
    if costs:
        yield "codecs", _codecs(costs)
    links = host_links.read(result)
    if len(links) > 1:
        yield "links", _link_matrix(links)


def _lines_over_sizes(rows: list[dict], peer_rows: list[dict]) -> list[list[list[dict]]]:
    """Returns the lines of a figure for each setting of ours. A peer's line joins the settings closest to its own."""
    peers = [list(comm_results.by_size(series).values()) for series in grouped(peer_rows, "peer")]
    peers = [timed for line in peers if (timed := list(filter(has_times, line)))]
    settings = grouped(rows, "memory", "ranks", "hosts")
    figures = []
    for members in settings:
        beside = [line for line in peers if any(each is members for each in peer_results.closest(line[0], settings))]
        lines = grouped(members, *SERIES)
        lines = (
            [sorted(line, key=lambda row: row["bytes"]) for line in lines] if beside else _with_several(lines, "bytes")
        )
        figures.append(lines + beside)
    return list(filter(None, figures or [peers]))


def _with_several(lines: list[list[dict]], axis: str) -> list[list[dict]]:
    """Returns the lines that have several values of an axis, sorted by it."""
    return [sorted(line, key=lambda row: row[axis]) for line in lines if len(grouped(line, axis)) > 1]


def _lines_over_ranks(rows: list[dict]) -> list[list[dict]]:
    """Groups the rows of one size that differ in their ranks. The workers may follow the ranks."""
    lines = []
    for line in grouped(rows, "operation", "topology", "transport", "memory", "bytes"):
        has_chosen_workers = len(grouped(line, "ranks", "workers")) > len(grouped(line, "ranks"))
        lines += grouped(line, "workers") if has_chosen_workers else [line]
    # A graph of fixed size stays on the same ranks, and only spreads over more hosts.
    return [[min(rows, key=lambda row: row["hosts"] or 0) for rows in grouped(line, "ranks")] for line in lines]


def _line_name(line: list[dict]) -> tuple[str, str]:
    """Returns what a line times, and by which transport. For a peer, the second says where it ran."""
    first = line[0]
    if "peer" in first:
        return first["peer"], comm_results.ranks_text(first)
    what = comm_results.operation_text(first)
    if len(grouped(line, "workers")) == 1 and any(row["workers"] > row["ranks"] for row in line):
        what += f", {first['workers']} workers"
    if first["verdict"] == "UNVERIFIED":
        what += ", unverified"
    return what, first["transport"] + (" (device)" if first["memory"] == "device" else "")


def _line_styles(lines: list[list[dict]]) -> dict[tuple[str, str], dict]:
    """Gives each operation a colour and each transport its dashes. A single operation has a colour per transport."""
    peers = [_line_name(line) for line in lines if "peer" in line[0]]
    names = list(dict.fromkeys(_line_name(line) for line in lines if "peer" not in line[0]))
    operations = list(dict.fromkeys(what for what, _ in names))
    transports = sorted({transport for _, transport in names})
    if len(operations) <= 1:
        return dict(zip(names + peers, distinct_styles(len(names + peers))))
    colours = dict(zip(operations, distinct_styles(len(operations))))
    styles = {}
    for what, transport in names:
        styles[what, transport] = colours[what] | {"linestyle": DASHES[transports.index(transport) % len(DASHES)]}
    for number, name in enumerate(peers):  # the colours are taken
        marker, dashes = PEER_MARKERS[number % len(PEER_MARKERS)], DASHES[number % len(DASHES)]
        styles[name] = {"color": INK, "linewidth": 1, "linestyle": dashes, "marker": marker, "markersize": 4}
    return styles


def _plot_times(panel: plt.Axes, line: list[dict], axis: str, style: dict) -> None:
    """Plots medians against an axis, with their 95 % intervals as a band. Noisy ones are hollow."""
    x, low, median, high = ([row[name] for row in line] for name in (axis, "t_low_s", "t_p50_s", "t_high_s"))
    panel.fill_between(x, low, high, color=style["color"], alpha=0.15, linewidth=0)
    panel.plot(x, median, **style)
    for row in filter(why_noisy, line):
        panel.plot(row[axis], row["t_p50_s"], **style | HOLLOW)


def _finish_times(figure: plt.Figure, lines: list[list[dict]], styles: dict, title: str, caption: str) -> Drawing:
    """Labels the time axis of the first panel, and adds the legend."""
    figure.axes[0].set(yscale="log", ylabel="time per round")
    _label_times(figure.axes[0].yaxis)
    legend_below(figure, {", ".join(name): style for name, style in styles.items()})
    if any(why_noisy(row) for line in lines for row in line):
        caption += " Hollow points are noisy."
    return Drawing(figure, title, caption)


def _label_times(axis: Axis) -> None:
    low, high = axis.get_view_interval()
    log_ticks(axis)
    if high < 4 * low:  # 1, 2 and 5 might all lie outside
        axis.set_major_locator(ticker.MaxNLocator(4))
    axis.set_major_formatter(ticker.EngFormatter("s"))


def _sizes(lines: list[list[dict]]) -> Drawing:
    """Each line is a series of sizes. Ours come first, and are all on the same ranks."""
    has_overlap = any(line[0]["operation"] == "overlap" for line in lines)
    peers = [line[0] for line in lines if "peer" in line[0]]
    has_busbw = all(row["ranks"] and row["operation"] == "all_reduce" for row in peers)
    figure, axes, _ = panels(3 if has_overlap else 2, "size of a vector", width=3.2, height=2.8, gap=0.9)
    styles = _line_styles(lines)
    for line in lines:
        style, sizes = styles[_line_name(line)], [row["bytes"] for row in line]
        times = [comm_results.mean_time(row) for row in line]
        speeds = [(comm_results.busbw(row) if has_busbw else _algbw(row)) / 1e9 for row in line]
        for panel, values in zip(axes, (times, speeds)):
            panel.plot(sizes, values, clip_on=False, **style)
            for row, value in zip(line, values):
                if why_noisy(row):
                    panel.plot(row["bytes"], value, clip_on=False, **style | HOLLOW)
        if line[0]["operation"] == "overlap":
            axes[2].plot(sizes, [100 * row["hidden_share"] for row in line], clip_on=False, **style)
    axes[1].set(ylabel=f"{'busbw' if has_busbw else 'algbw'} (GB/s)", ylim=(0, None), xscale="log")
    if has_overlap:
        axes[2].set(ylabel="exchange hidden (%)", ylim=(0, 100))
    ticks = _spaced_sizes([row for line in lines for row in line])
    axes[0].set_xticks(ticks, [size_text(size) for size in ticks])
    axes[0].set_xticks([], minor=True)

    times_text = (
        "Medians, since this older file has no means." if math.isnan(lines[0][0]["t_mean_s"]) else "Mean times."
    )
    if has_busbw:
        caption = f"{times_text} busbw is the bytes on a worker's link over that time."
    else:
        caption = f"{times_text} algbw is the size over that time; busbw would need the peer's ranks and neighbours."
    if len(peers) == len(lines):
        return _finish_times(figure, lines, styles, "OSU and nccl-tests", caption)
    caption += (
        " There is one worker per rank, unless the legend says otherwise. "
        "The bandwidth then includes messages within a rank. A round that only passes pointers has none."
    )
    return _finish_times(figure, lines, styles, f"On {comm_results.ranks_text(lines[0][0])}", caption)


def _algbw(row: dict) -> float:
    has_bandwidth = "peer" in row or not math.isnan(comm_results.busbw(row))
    return row["bytes"] / comm_results.mean_time(row) if has_bandwidth else math.nan


def _spaced_sizes(rows: list[dict]) -> list[int]:
    """Returns measured sizes that lie at least a sixth of a logarithmic axis apart."""
    sizes = sorted({row["bytes"] for row in rows}, reverse=True)
    factor = (sizes[0] / sizes[-1]) ** (1 / 6)
    spaced = sizes[:1]
    for size in sizes:
        if size * factor <= spaced[-1]:
            spaced.append(size)
    return spaced


def _ranks(lines: list[list[dict]]) -> Drawing:
    """Each line is a series of rank counts. The smallest, the middle and the largest size have a panel each."""
    sizes = sorted({line[0]["bytes"] for line in lines})
    shown = sorted({sizes[0], sizes[len(sizes) // 2], sizes[-1]})
    lines = [line for line in lines if line[0]["bytes"] in shown]
    hosts = {row["ranks"]: row["hosts"] or 1 for line in lines for row in line}
    is_one_host = max(hosts.values()) == 1
    x_label = "ranks" if is_one_host else "ranks (hosts)"
    figure, axes, _ = panels(len(shown), x_label, width=7.3 / max(len(shown), 2) - 0.2, height=2.8, sharey=True)
    styles = _line_styles(lines)
    for line in lines:
        _plot_times(axes[shown.index(line[0]["bytes"])], line, "ranks", styles[_line_name(line)])
    for panel, size in zip(axes, shown):
        panel.set(title=size_text(size), xscale="log")
    labels = [f"{ranks}" if is_one_host else f"{ranks}\n({count})" for ranks, count in hosts.items()]
    axes[0].set_xticks(list(hosts), labels)
    axes[0].set_xticks([], minor=True)
    caption = (
        "Medians with their 95 % intervals. "
        "Unless the legend gives their number, the workers grow with the ranks; the table of rows has them."
    )
    return _finish_times(figure, lines, styles, "Scaling", caption)


def _codecs(costs: list[codec_costs.Cost]) -> Drawing:
    """Shows the error and the round time against the bytes. An older result has no errors."""
    has_errors = any(cost.row["codec_error"] > 0 for cost in costs)
    figure, axes, _ = panels(1 + has_errors, "bytes, relative to float32", width=3.2, height=2.8, gap=0.9)
    families = list(dict.fromkeys(cost.label for cost in costs if not cost.has_codec))
    styles: dict[str, dict] = {
        name: style | {"linestyle": "", "markersize": 5}
        for name, style in zip(families, distinct_styles(len(families)))
    }

    # {codec: the point that bears its name}. Of its times, that is the highest.
    times: dict[str, tuple[float, float]] = {}
    errors: dict[str, tuple[float, float]] = {}
    for cost in costs:
        if not cost.has_codec:  # it precedes its codecs
            style = styles[cost.label]
        name = cost.row["operation"].partition(":")[2] if cost.has_codec else "float32"
        name += "" if cost.is_verified else " (unverified)"
        hollow: dict = {"markerfacecolor": "white"} if why_noisy(cost.row) else {}
        seconds = cost.row["t_p50_s"]
        axes[-1].plot(cost.bytes_fraction, seconds, **style | hollow)
        if name not in times or seconds > times[name][1]:
            times[name] = (cost.bytes_fraction, seconds)
        if cost.row["codec_error"] > 0:
            errors.setdefault(name, (cost.bytes_fraction, cost.row["codec_error"]))

    axes[-1].set(xscale="log", yscale="log", ylabel="time per round")
    _name_points(axes[-1], times)
    _label_times(axes[-1].yaxis)
    if has_errors:
        axes[0].plot(*zip(*errors.values()), "o", color=QUIET, markersize=5)
        axes[0].set(yscale="log", ylabel="relative error")
        _name_points(axes[0], errors)
        log_ticks(axes[0].yaxis)
    log_ticks(axes[0].xaxis)
    legend_below(figure, styles)
    settings = dict.fromkeys(f"{size_text(cost.row['bytes'])} on {comm_results.ranks_text(cost.row)}" for cost in costs)
    caption = "Lower and further left is better. Times are medians."
    if has_errors:
        caption += " The error is that of encoding normally distributed values once, without error feedback."
    if any(why_noisy(cost.row) for cost in costs):
        caption += " Hollow times are noisy."
    return Drawing(figure, f"Codecs at {' or '.join(settings)}", caption)


def _name_points(panel: plt.Axes, points: dict[str, tuple[float, float]]) -> None:
    """Writes the names beside their points, slanted so that neighbours do not overlap."""
    panel.margins(x=0.12, y=0.2)
    for name, point in points.items():
        panel.annotate(name, point, (4, 4), textcoords="offset points", rotation=45, rotation_mode="anchor", fontsize=8)


def _link_matrix(links: list[host_links.Link]) -> Drawing:
    hosts = list(host_links.by_host(links))
    index = {host: number for number, host in enumerate(hosts)}
    bit_rates, latencies, is_slow = np.full((3, len(hosts), len(hosts)), np.nan)
    slow = set(host_links.slow_links(links))
    for link in links:
        pair = [index[host] for host in link.hosts]
        both_cells = (pair, pair[::-1])
        bit_rates[both_cells] = 8 * link.bandwidth
        latencies[both_cells] = link.latency
        is_slow[both_cells] = link in slow

    figure, axes, _ = panels(2, width=3, height=2.4, gap=0.9, sharey=True)
    named = range(0, len(hosts), math.ceil(len(hosts) / MAX_NAMED_HOSTS))
    matrices = [("bandwidth", bit_rates, "bit/s", "Blues_r"), ("latency", latencies, "s", "Blues")]
    for panel, (title, values, unit, colour_map) in zip(axes, matrices):
        # The margin keeps every measured cell apart from the empty diagonal.
        image = panel.imshow(values, colour_map, vmin=0, vmax=1.2 * np.nanmax(values), interpolation="none")
        figure.colorbar(image, ax=panel, format=ticker.EngFormatter(unit))
        panel.plot(
            *np.nonzero(is_slow == 1), "X", color=ORANGE, markeredgewidth=0, markersize=min(12, 120 / len(hosts))
        )
        panel.set_xticks(named, [hosts[number] for number in named], rotation=90)
        panel.set_yticks(named, [hosts[number] for number in named])
        panel.set_title(title)
        panel.grid(False)
    caption = "Darker is slower, and a cross marks an outlier. Each pair is measured in one direction, in host memory."
    return Drawing(figure, "Links between the hosts", caption)
