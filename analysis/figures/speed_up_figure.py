"""The figure of speed-up and efficiency against ranks."""

from skewbench.analysis.figures.figure_style import NAME_HEIGHT, QUIET, fixed_ticks, looks_of, name_lines, panels
from skewbench.analysis.report.speed_up import DEFINITION, KINDS, series_of


def figure(grid):
    """Draws one row of panels for each kind of scaling."""
    kinds = {}
    for series in series_of(grid):
        kinds.setdefault(series.kind, []).append(series)
    if not kinds:
        return None
    height = max(2.4, 1.3 * max(map(len, kinds.values())) * NAME_HEIGHT)
    drawn, axes, _ = panels(2 * len(kinds), "ranks", columns=2, height=height, gap=0.6)
    counts = sorted({point.ranks for lines in kinds.values() for series in lines for point in series.points})
    for left, right, (kind, lines) in zip(axes[::2], axes[1::2], kinds.items()):
        for fewest in {series.points[0].ranks for series in lines}:
            left.plot([fewest, counts[-1]], [1, counts[-1] / fewest], color=QUIET, linewidth=0.9, linestyle=":")
        right.axhline(100, color=QUIET, linewidth=0.9, linestyle=":")
        ends = []
        for series, look in zip(lines, looks_of([series.points[0].options["algorithm"] for series in lines])):
            ranks = [point.ranks for point in series.points]
            for axis, value in ((left, series.speed_up), (right, series.efficiency)):
                values = [value(point) for point in series.points]
                axis.plot(ranks, values, **look)
                oversubscribed = [(point.ranks, value(point)) for point in series.points if point.oversubscribed]
                axis.plot(
                    *zip(*oversubscribed) if oversubscribed else ([], []),
                    **{**look, "linestyle": "none", "markersize": 6, "markerfacecolor": "white"},
                )
            ends.append((ranks[-1], values[-1], series.name, look))
        left.set(title=f"{kind} scaling", ylabel="speed-up", yscale="log")
        right.set(ylabel="efficiency (%)", ylim=(0, 1.05 * right.get_ylim()[1]))
        right.set_xscale("log")
        left.set_xscale("log")
        for axis, ticks in (
            (left.xaxis, counts),
            (right.xaxis, counts),
            (left.yaxis, [count / counts[0] for count in counts]),
        ):
            fixed_ticks(axis, ticks)
        name_lines(right, ends)
    oversubscribed = any(
        point.oversubscribed for lines in kinds.values() for series in lines for point in series.points
    )
    return (
        drawn,
        "Speed-up by ranks",
        (
            f"{DEFINITION} Dotted: perfect scaling; "
            + "; ".join(f"{kind}: {KINDS[kind]}" for kind in kinds)
            + "."
            + (" Hollow: more ranks than cores, so the times are unreliable." if oversubscribed else "")
        ),
    )
