"""Draws one row per finding: the effect with its 95 % interval, and the claimed range shaded."""

from skewbench.analysis.figures.figure_style import QUIET, STYLE, log_ticks, plt
from skewbench.analysis.papers import claims

COLOURS = {claims.SEEN: "#00764f", claims.NOT_SEEN: "#b3261e", claims.UNDECIDED: "#8a6100"}
POINTS = (-50, -20, -10, -5, -2, 0, 2, 5, 10, 20, 50)
ROW = 0.4  # inches


def draw(found, runs, path):
    """Writes the figure for a list of claims.Claim, with one panel per unit. A hollow mark means that seeds are missing."""
    panels = {}
    for claim in found:
        for finding, effect in claim.judge(runs):
            panels.setdefault(finding.unit, []).append((finding, effect, claim.source.partition(",")[0]))
    with plt.rc_context(STYLE):
        heights = [len(panel) + 1.6 for panel in panels.values()]
        figure = plt.figure(figsize=(4.4, ROW * sum(heights)))
        for place, (unit, panel) in enumerate(panels.items()):
            top = 1 - sum(heights[:place]) / sum(heights)
            axis = figure.add_axes(
                [0, top - len(panel) / sum(heights), 1, len(panel) / sum(heights)],
                xlabel=f"{unit} (shaded: claimed range)",
            )
            _draw_panel(axis, panel)
        figure.axes[0].set_title("Seen in our small runs? Mean and 95 % interval", loc="left")
        figure.axes[0].tick_params(labeltop=True)  # the first panel is taller than a screen
        figure.savefig(path, bbox_inches="tight", metadata={"Date": None})
        plt.close(figure)


def _draw_panel(axis, panel):
    is_ratio = panel[0][0].is_ratio
    axis.set(ylim=(len(panel) - 0.5, -0.5), yticks=[], xscale="log" if is_ratio else "linear")
    axis.spines["left"].set_visible(False)
    axis.axvline(1 if is_ratio else 0, color=QUIET, linewidth=1)
    ends = [
        value for finding, effect, _ in panel for value in (effect.low, effect.high, finding.margin) if value == value
    ]
    low, high = min(ends), max(ends)
    space = 0.05 * (high - low)
    limits = (low / 1.15, high * 1.15) if is_ratio else (min(low, 0) - space, high + space)
    if (
        panel[0][0].table["metric"] in claims.ACCURACIES and not is_ratio
    ):  # effects of 1 and of 50 points share the axis
        axis.set_xscale("symlog", linthresh=2, linscale=0.5)
        axis.set(xticks=POINTS, xticklabels=POINTS, xlabel=f"{axis.get_xlabel()}; logarithmic beyond ±2")
    axis.set_xlim(limits)
    for place, (finding, effect, source) in enumerate(panel):
        colour = COLOURS[effect.verdict]
        claimed = (finding.margin, limits[1]) if finding.is_above else (limits[0], finding.margin)
        axis.fill_betweenx([place - 0.38, place + 0.38], *claimed, color=QUIET, alpha=0.2, linewidth=0)
        axis.plot([effect.low, effect.high], [place, place], color=colour, linewidth=2.4, solid_capstyle="butt")
        axis.plot(
            [effect.middle],
            [place],
            color=colour,
            marker="o",
            markersize=5.5,
            markerfacecolor=colour if effect.seeds == len(finding.seeds) else "white",
        )
        for x, y, text, more in (
            (-0.02, -0.18, finding.sentence, {"ha": "right"}),
            (-0.02, 0.2, f"{source}: {finding.scope(effect)}", {"ha": "right", "alpha": 0.75, "fontsize": 8}),
            (0.02, 0, effect.reason, {"color": colour}),
            (1.02, 0, effect.verdict, {"color": colour, "weight": "bold"}),
        ):
            axis.annotate(
                text, (x, place + y), xycoords=("axes fraction", "data"), va="center", **{"fontsize": 9, **more}
            )
    if is_ratio:
        log_ticks(axis.xaxis)
