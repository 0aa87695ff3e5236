"""The figures of a comm_bench result: codecs beside float32, the link matrix, and times against the vector's size."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import numpy as np

from skewbench.bench import codec_costs, host_links
from skewbench.bench.comm_results import CommResult, bandwidth_text, grouped, has_times, size_text, why_noisy
from skewbench.report.figure_style import QUIET, distinct_styles, panels, plt, ticker
from skewbench.report.figures import Drawing
from skewbench.report.layout import bytes_text, time_text

if TYPE_CHECKING:  # figure_style must be the first to import Matplotlib
    from matplotlib.axis import Axis

APART = ("workers", "ranks", "memory")  # each combination has its own figures of sizes
MAX_COLUMNS = 3  # of such a figure
MAX_NAMED_HOSTS = 16  # on an axis of the link matrix
BLUE, ORANGE = "#0b7bc0", "#d55e00"


def label_log_axis(axis: Axis, unit: str, base: int = 10) -> None:
    """Labels the powers of `base` on a logarithmic axis: 1 kB, 10 ms."""
    axis.set_major_locator(ticker.LogLocator(base=base))
    axis.set_minor_locator(ticker.NullLocator())
    axis.set_major_formatter(ticker.EngFormatter(unit))


def drawings(result: CommResult) -> Iterator[tuple[str, Drawing]]:
    """Yields the figures that have data, with their names: codecs, links, sizes1, sizes2, ..."""
    costs = codec_costs.compute_costs(result)
    links = host_links.read(result)
    if costs:
        yield "codecs", _codecs(costs, links)
    if len(links) > 1:
        yield "links", _link_matrix(links)

    rows = []
    for series in grouped(list(filter(has_times, result.rows)), *APART, "operation", "topology", "transport"):
        if len(series) > 1:
            rows += sorted(series, key=lambda row: row["bytes"])
    transports = list(dict.fromkeys(row["transport"] for row in rows))
    styles = dict(zip(transports, distinct_styles(len(transports))))
    parts = []
    for members in grouped(rows, *APART):
        columns = grouped(members, "operation", "topology")
        parts += [columns[first : first + MAX_COLUMNS] for first in range(0, len(columns), MAX_COLUMNS)]
    for number, part in enumerate(parts, 1):
        yield f"sizes{number}", _sizes(part, styles)


def _codecs(costs: list[codec_costs.Cost], links: list[host_links.Link]) -> Drawing:
    columns: list[tuple[str, list[float], Callable[[float], str]]] = [
        ("bytes at a rank", [cost.link_bytes for cost in costs], bytes_text),
        ("codec time", [max(cost.codec_seconds, 0) if cost.has_codec else math.nan for cost in costs], time_text),
        ("round time", [cost.row["t_p50_s"] for cost in costs], time_text),
        ("break-even bandwidth", [cost.break_even for cost in costs], codec_costs.break_even_text),
    ]
    height = 0.26 * len(costs)
    figure, axes, _ = panels(4, columns=4, width=1.1, height=height, gap=0.8, sharex=False, sharey=True)
    for panel, (title, values, as_text) in zip(axes, columns):
        lengths = [value if math.isfinite(value) else 0 for value in values]
        bars = panel.barh(range(len(costs)), lengths, 0.65, color=[BLUE if cost.has_codec else QUIET for cost in costs])
        panel.bar_label(bars, ["" if math.isnan(value) else as_text(value) for value in values], padding=3)
        panel.set(title=title, xticks=[], xlim=(0, None))
        panel.spines["bottom"].set_visible(False)
        panel.tick_params(left=False)
        panel.grid(False)
    longest = np.nanmax([(cost.codec_seconds, cost.row["t_p50_s"]) for cost in costs])
    for panel in axes[1:3]:
        panel.set_xlim(0, 1.05 * longest)
    axes[0].set_yticks(range(len(costs)), [cost.label + ("*" if cost.is_noisy else "") for cost in costs])
    axes[0].invert_yaxis()
    caption = "A codec saves time on links below its break-even bandwidth."
    if links:
        caption += f" The slowest link between these hosts has {bandwidth_text(min(link.bandwidth for link in links))}."
    if any(cost.is_noisy for cost in costs):
        caption += " Rows with a star are noisy."
    return Drawing(figure, "Codecs beside float32", caption)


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


def _sizes(columns: list[list[dict]], styles: dict[str, dict]) -> Drawing:
    """Each column has the rows of one operation on one topology."""
    count = len(columns)
    rows = [row for column in columns for row in column]
    figure, axes, _ = panels(2 * count, "size of a vector", columns=count, width=2.3, height=1.8, gap=0.9)
    # The limit of short vectors lies far below the times, and is cut off.
    lowest = 10 ** math.floor(math.log10(0.8 * min(row["t_p50_s"] for row in rows)))
    highest = 10 ** math.ceil(math.log10(1.2 * max(row["t_p50_s"] for row in rows)))
    for above, below, members in zip(axes, axes[count:], columns):
        for series in grouped(members, "transport"):
            _plot_series(above, below, series, styles[series[0]["transport"]])
        _plot_limit(above, members)
        above.set(
            title="{operation}, {topology}".format(**members[0]), xscale="log", yscale="log", ylim=(lowest, highest)
        )
        label_log_axis(above.yaxis, "s")
        if members[0]["operation"] == "overlap":
            below.set(title="exchange hidden (%)", ylim=(0, 100))
        else:
            below.set(title="busbw", ylim=(0, None))
            below.yaxis.set_major_formatter(ticker.EngFormatter("B/s"))
    axes[0].set_ylabel("time per round")
    ticks = _spaced_sizes(rows)
    axes[0].set_xticks(ticks, [size_text(size) for size in ticks])
    axes[0].set_xticks([], minor=True)
    lines = {label: line for panel in axes for line, label in zip(*panel.get_legend_handles_labels())}
    figure.legend(lines.values(), lines.keys(), loc="lower left", bbox_to_anchor=(0, 1.07), ncols=2 * count)

    title = "{workers} workers on {ranks} ranks, in {memory} memory".format(**rows[0])
    caption = "Medians with their 95 % intervals, by transport. busbw is the bandwidth at the busiest worker."
    if any(map(why_noisy, rows)):
        caption += " Circled times are noisy."
    return Drawing(figure, title, caption)


def _spaced_sizes(rows: list[dict]) -> list[int]:
    """Returns measured sizes that lie at least a quarter of a logarithmic axis apart."""
    sizes = sorted({row["bytes"] for row in rows}, reverse=True)
    factor = (sizes[0] / sizes[-1]) ** 0.25
    spaced = sizes[:1]
    for size in sizes:
        if size * factor <= spaced[-1]:
            spaced.append(size)
    return spaced


def _plot_series(above: plt.Axes, below: plt.Axes, series: list[dict], style: dict) -> None:
    """Plots the medians of one transport, with their 95 % intervals as a band."""

    def column(name: str, factor: float = 1) -> list[float]:
        return [factor * row[name] for row in series]

    label = series[0]["transport"]
    if series[-1].get("touched_bytes") == 0:
        label += " (passes pointers)"
    sizes = column("bytes")
    above.fill_between(sizes, column("t_low_s"), column("t_high_s"), color=style["color"], alpha=0.2, linewidth=0)
    above.plot(sizes, column("t_p50_s"), label=label, **style)
    for row in filter(why_noisy, series):
        above.plot(row["bytes"], row["t_p50_s"], "o", color=QUIET, fillstyle="none", markersize=8)
    if series[0]["operation"] == "overlap":
        below.plot(sizes, column("hidden_share", 100), clip_on=False, **style)
    else:
        below.plot(sizes, column("bandwidth"), clip_on=False, **style)


def _plot_limit(axes: plt.Axes, rows: list[dict]) -> None:
    """Plots the least time that the machine allows to any of the transports."""
    limits: dict[int, float] = {}
    for row in rows:
        if row["limit_share"] > 0:
            seconds = row["limit_share"] * row["t_p50_s"]
            limits[row["bytes"]] = min(seconds, limits.get(row["bytes"], math.inf))
    if limits:
        axes.plot(*zip(*sorted(limits.items())), color=QUIET, linewidth=1, linestyle="--", label="the machine's limit")
