"""Plots the leaderboard's fastest entry at each latency and bandwidth."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from skewbench.leaderboard.scoring import EntryResult, WorkloadResult
from skewbench.leaderboard.styles import entry_styles
from skewbench.report import figure_style, layout
from skewbench.report.figure_style import plt

CAPTION = (
    "Numbers: speed-up of the fastest entry over all-reduce, in simulated time. "
    "Pale: it is not the fastest with every seed, or its lead is less than the time between two evaluations."
)
HATCHES = ("", "////", "\\" * 4, "xxxx")


def draw(results: list[WorkloadResult], latencies: Sequence[float], bandwidths: Sequence[float], path: Path) -> None:
    """Draws a panel for each workload. Its networks are the grid [latency in seconds][bandwidth in bit/s]."""
    fills: dict[str, dict[str, Any]] = {}
    for name, style in entry_styles(results).items():
        fills[name] = {"facecolor": style.colour, "edgecolor": "white", "hatch": HATCHES[style.variant % len(HATCHES)]}
    winners = [result.winner(network) for result in results for network in result.networks]
    names = dict.fromkeys(winner.name for winner in winners if winner)

    with plt.rc_context(figure_style.STYLE | {"axes.grid": False}):
        figure, axes, _ = figure_style.panels(
            len(results), "latency in ms, one way", columns=2, width=3.7, height=2.9, sharey=True
        )
        for panel, result in zip(axes, results):
            for index, network in enumerate(result.networks):
                _draw_cell(panel, divmod(index, len(bandwidths)), result, network, fills)
            panel.set_title(f"{result.workload.name}: fastest to {result.workload.target}")
            panel.set(xlim=(-0.5, len(latencies) - 0.5), ylim=(-0.5, len(bandwidths) - 0.5))
            panel.set_xticks(range(len(latencies)), [f"{1000 * latency:g}" for latency in latencies])
            panel.set_yticks(range(len(bandwidths)), [layout.bandwidth_text(bits / 8) for bits in bandwidths])
        for panel in axes[::2]:
            panel.set_ylabel("bandwidth of a worker")
        figure.text(0, 1.1, layout.wrap(CAPTION, width=112), va="bottom")
        handles = [figure_style.patches.Patch(label=name, **fills[name]) for name in names]
        bottom = figure_style.tight_box(figure).y0 / figure.get_figheight()
        figure_style.legend(figure, handles, loc="upper center", bbox_to_anchor=(0.5, bottom), ncols=4)
        figure_style.save(figure, path)


def _draw_cell(
    panel: plt.Axes, place: tuple[int, int], result: WorkloadResult, network: str, fills: dict[str, dict]
) -> None:
    column, row = place
    winner = result.winner(network)
    if winner is None:
        panel.text(column, row, "none", ha="center", va="center")
        return
    is_clear = _is_first_with_every_seed(winner, result, network) and len(result.fastest(network)) == 1
    square = plt.Rectangle((column - 0.5, row - 0.5), 1, 1, **fills[winner.name])
    square.set_alpha(1 if is_clear else 0.35)
    panel.add_patch(square)
    if result.can_be_scored and winner is not result.reference:
        factor = result.speed_up(winner.name, network)
        text = f"{factor:.1f}×" if factor < 9.95 else f"{factor:.0f}×"
        colour = "white" if is_clear else figure_style.INK
        label = panel.text(column, row, text, ha="center", va="center", color=colour)
        if is_clear and square.get_hatch():
            label.set_bbox({"facecolor": square.get_facecolor(), "linewidth": 0, "pad": 1})


def _is_first_with_every_seed(winner: EntryResult, result: WorkloadResult, network: str) -> bool:
    for seed in result.rules.seeds:
        if winner.seconds(network, seed) > min(entry.seconds(network, seed) for entry in result.entries):
            return False
    return True
