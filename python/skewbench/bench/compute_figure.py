"""The figures of the compute benchmarks: a roofline, each version against its baseline by layer, and whole steps."""

from __future__ import annotations

import collections
import re
from collections.abc import Iterator

import numpy as np

from skewbench.bench import step_logs
from skewbench.bench.comm_results import grouped
from skewbench.bench.compute_results import ComputeResult, has_time, has_valid_speed_up, is_ours, latest, speed_up
from skewbench.bench.compute_tables import name_notes
from skewbench.report.figure_style import (
    INK,
    QUIET,
    Drawing,
    distinct_styles,
    legend_below,
    log_ticks,
    panels,
    plt,
    ticker,
)
from skewbench.report.layout import unique

USUAL_BATCH = 32
POINT = {"linestyle": "", "markersize": 5}
LIBRARY_STYLE = {"color": QUIET, "marker": "o", "linestyle": "", "markersize": 4, "zorder": 1.5}
NOISY_NOTE = " Hollow marks are noisy, so unreliable."


def drawings(result: ComputeResult) -> Iterator[tuple[str, Drawing]]:
    """Yields the figures that have data, with names such as host-roofline, device-conv2d and host-steps."""
    seen: collections.Counter[str] = collections.Counter()
    timed = [row for row in latest(result.rows) if has_time(row) and row.get("part", "model") in step_logs.STEP_PARTS]
    for rows in grouped(timed, "place", "processor"):
        place = "device" if rows[0]["place"] == "device" else "host"
        seen[place] += 1
        prefix = place + (str(seen[place]) if seen[place] > 1 else "")
        kernels = [row | {"family": row["operation"].split("/")[0]} for row in rows if "operation" in row]
        if kernels:
            yield f"{prefix}-roofline", _roofline(kernels)
        for members in grouped([row for row in kernels if row["baseline"]], "family"):
            name = re.sub(r"[^a-z0-9]", "_", members[0]["family"])
            suffix = "-versions" if all(is_ours(row["baseline"]) for row in members) else ""
            yield f"{prefix}-{name}{suffix}", _by_layer(members)
        if steps := [row for row in rows if "part" in row]:
            yield f"{prefix}-steps", _steps(steps)


def _plot(panel: plt.Axes, points: list[tuple[float, float, bool]], style: dict) -> None:
    """Plots (x, y, is_valid). Points that are not valid are hollow."""
    for is_valid in (True, False):
        chosen = [point[:2] for point in points if point[2] == is_valid]
        if chosen:
            panel.plot(*zip(*chosen), **(style if is_valid else dict(style, markerfacecolor="none")))


def _roofline(rows: list[dict]) -> Drawing:
    """Has a panel for kernels with multiply-adds and one for the others, in each cache state."""
    rows = [row | {"has_flops": row["flops"] > 0} for row in rows if row["bytes"] > 0]
    groups = grouped(sorted(rows, key=lambda row: (row["cache"], not row["has_flops"])), "cache", "has_flops")
    figure, axes, _ = panels(len(groups), columns=min(2, len(groups)), width=3.6, height=2.7, gap=1.3, sharex=False)
    peaks = {name: max(row["peaks"][name] for row in rows) / 1e9 for name in rows[0]["peaks"]}

    def series(row: dict) -> str:
        if not is_ours(row):
            return "libraries"
        is_named = row["has_flops"] or row["family"].endswith("_norm")
        return (row["family"] if is_named else "other") + (
            "" if row["precision"] == "fp32" else f", {row['precision']}"
        )

    names = list(dict.fromkeys(map(series, filter(is_ours, rows))))
    styles = {
        f"our {name}": style | POINT | {"markersize": 4} for name, style in zip(names, distinct_styles(len(names)))
    }
    if not all(map(is_ours, rows)):
        styles["libraries"] = LIBRARY_STYLE
    for panel, members in zip(axes, groups):
        has_flops, is_cold = members[0]["has_flops"], members[0]["cache"] == "cold"
        for name, style in styles.items():
            chosen = [row for row in members if series(row) == name.removeprefix("our ")]
            x = [row["flops"] / row["bytes"] if has_flops else row["bytes"] for row in chosen]
            y = [row["gflops" if has_flops else "gbps"] for row in chosen]
            _plot(panel, list(zip(x, y, (row["verdict"] == "PASSED" for row in chosen))), style)
        panel.set(
            xscale="log",
            yscale="log",
            title=f"{'Convolution and linear' if has_flops else 'Other kernels'}, {members[0]['cache']}",
        )
        _draw_roofs(panel, peaks, has_flops, is_cold)
    legend_below(figure, styles)
    caption = (
        "Each mark is one version on one layer and batch. The lines are the peaks that the run measured. "
        "Hot arrays stay in the cache, so the dashed memory roof does not bound them. FLOPs are those of the direct "
        "algorithm, so a kernel that skips padding or uses Winograd's algorithm can lie above the roof."
    )
    caption += NOISY_NOTE * any(row["verdict"] == "NOISY" for row in rows)
    return Drawing(figure, f"Roofline of {rows[0]['processor']}" + ", one core" * (rows[0]["place"] == "host"), caption)


def _draw_roofs(panel: plt.Axes, peaks: dict[str, float], has_flops: bool, is_cold: bool) -> None:
    """The peaks are in GB/s and GFLOP/s. One that was not measured is 0."""

    def roof(x: list[float], y: list[float], text: str, dashes: str = "-") -> None:
        panel.plot(x, y, color=INK, linewidth=1, linestyle=dashes)
        panel.annotate(text, (x[-1], y[-1]), (3, 0), textcoords="offset points", va="center", fontsize=8)

    left, right = np.array(panel.get_xlim()) * (0.7, 1.4)
    bandwidth, memory_dashes = peaks["bytes"], "-" if is_cold else "--"
    if bandwidth and not has_flops:
        roof([left, right], [bandwidth, bandwidth], f"{bandwidth:,.0f}", memory_dashes)
    elif bandwidth and peaks["flops"]:
        top = max(peaks["flops"], peaks["tensor_flops"])
        left, right = min(left, peaks["flops"] / bandwidth / 4), max(right, 4 * top / bandwidth)
        panel.plot([left, top / bandwidth], [left * bandwidth, top], color=INK, linewidth=1, linestyle=memory_dashes)
        for name, label in (("flops", "float32"), ("tensor_flops", "tf32")):
            if peaks[name]:
                roof([peaks[name] / bandwidth, right], [peaks[name]] * 2, f"{label}\n{peaks[name]:,.0f}")
    panel.margins(y=0.12)
    panel.set(xlim=(left, right), ylabel="GFLOP/s" if has_flops else "GB/s")
    panel.set_xlabel("FLOPs per compulsory byte" if has_flops else "compulsory bytes")
    log_ticks(panel.xaxis)
    log_ticks(panel.yaxis)
    panel.yaxis.set_major_formatter(ticker.StrMethodFormatter("{x:,.7g}"))
    if not has_flops:
        panel.xaxis.set_major_formatter(ticker.EngFormatter("B"))


def _by_layer(rows: list[dict]) -> Drawing:
    """Shows one operation, with a panel for each direction."""
    settings = grouped(rows, "n", "cache")
    shown = max(rows, key=lambda row: (row["n"] == USUAL_BATCH, row["n"], row["cache"] == "hot"))
    layers = list(dict.fromkeys(row["shape"] for row in rows))
    versions = sorted({row["name"] for row in rows})
    styles = {name: style | POINT for name, style in zip(versions, distinct_styles(len(versions)))}
    directions = grouped(rows, "operation")
    height = max(0.7, len(layers) * (0.16 + 0.05 * len(versions)))
    figure, axes, _ = panels(len(directions), "speed-up", min(3, len(directions)), 2.3, height, sharey=True)
    for panel, members in zip(axes, directions):
        panel.axvline(1, color=INK, linewidth=1)
        for same in grouped(members, "shape", "name"):
            version = same[0]["name"]
            y = layers.index(same[0]["shape"]) + 0.7 * ((versions.index(version) + 0.5) / len(versions) - 0.5)
            if valid := [speed_up(row) for row in same if has_valid_speed_up(row)]:
                panel.plot([min(valid), max(valid)], [y, y], color=styles[version]["color"], linewidth=1, alpha=0.6)
            row = max(same, key=lambda row: (row["n"] == shown["n"], row["cache"] == shown["cache"]))
            _plot(panel, [(speed_up(row), y, has_valid_speed_up(row))], styles[version])
        panel.set(title=members[0]["operation"].partition("/")[2].replace("_", " "), xscale="log")
        panel.grid(False, axis="y")
        for line in range(1, len(layers), 2):
            panel.axhspan(line - 0.5, line + 0.5, color=QUIET, alpha=0.08, linewidth=0)
    low, high = axes[0].get_xlim()
    axes[0].set(xlim=(min(low, 0.45), max(high, 2.2)), ylim=(len(layers) - 0.5, -0.5))
    axes[0].set_yticks(range(len(layers)), layers)
    log_ticks(axes[0].xaxis)
    ideas = {same[0]["name"]: unique(row["idea"] for row in same if row["version"]) for same in grouped(rows, "name")}
    legend_below(figure, {f"{name} {ideas[name]}".strip(): style for name, style in styles.items()})

    baselines = [row["baseline"] for row in rows]
    caption = "Right of the line, our kernel is faster than the fastest baseline that is at least as precise: "
    caption += " or ".join(sorted({row["name"] for row in baselines}))
    caption += f". Marks are at batch {shown['n']:.0f} with a {shown['cache']} cache"
    caption += ", where that was timed. Lines span all batches and cache states." if len(settings) > 1 else "."
    caption += NOISY_NOTE * (not all(map(has_valid_speed_up, rows)))
    caption += "".join(f" {note}." for note in name_notes(rows + baselines))
    against = "our version 1, for lack of a library" if all(map(is_ours, baselines)) else "its baseline"
    return Drawing(figure, f"{rows[0]['family']} on {rows[0]['processor']}, against {against}", caption)


def _steps(rows: list[dict]) -> Drawing:
    rows = [row for same in grouped(rows, "name") for row in same]
    figure, (panel,), _ = panels(1, "% of the peak", width=3.6, height=max(0.6, 0.2 * len(rows)))
    ours, vendor = distinct_styles(1)[0]["color"], QUIET
    for y, row in enumerate(rows):
        colour, is_valid = vendor if row.get("kernels") == "vendor" else ours, row["verdict"] == "PASSED"
        bars = panel.barh(y, float(row["percent"]), 0.7, color=colour, edgecolor=colour, fill=is_valid)
        panel.bar_label(bars, [f"{row['samples']} samples/s" if is_valid else "noisy"], padding=3, fontsize=8)
    labels = [f"{row['name'].split()[0]}, {step_logs.setting_text(row)}" for row in rows]
    panel.set_yticks(range(len(rows)), labels, fontsize=8)
    panel.set(ylim=(len(rows) - 0.4, -0.6), xlim=(0, 1.35 * max(1, *(float(row["percent"]) for row in rows))))
    panel.grid(False, axis="y")
    caption = "The peak is the measured FLOP/s or, on a GPU, the memory bandwidth if that is the tighter bound."
    caption += " Grey bars use cuDNN." * any(row.get("kernels") == "vendor" for row in rows)
    caption += NOISY_NOTE * any(row["verdict"] == "NOISY" for row in rows)
    return Drawing(figure, f"Training steps on {rows[0]['processor']}", caption)
