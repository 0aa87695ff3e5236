"""The map of a race: who wins at each latency and bandwidth."""

from __future__ import annotations

from pathlib import Path

from skewbench.figures import figure_style
from skewbench.figures.figure_style import plt
from skewbench.report import layout
from skewbench.report.race import Entrant, Race

CAPTION = (
    "Numbers: speed-up of the fastest entry over all-reduce, in simulated time. "
    "Pale: it is not the fastest with every seed."
)


def draw(races: list[Race], points: dict[str, tuple[float, float]], path: Path) -> None:
    """Draws a panel for each race. `points` gives each network's latency in seconds, and its bandwidth in bit/s."""
    latencies = sorted({latency for latency, _ in points.values()})
    bandwidths = sorted({bandwidth for _, bandwidth in points.values()})
    winners = [race.winner(network) for race in races for network in points]
    names = list(dict.fromkeys(winner.name for winner in winners if winner))
    colours = {name: look["color"] for name, look in zip(names, figure_style.distinct_styles(len(names)))}

    with plt.rc_context(figure_style.STYLE | {"axes.grid": False}):
        figure, axes, _ = figure_style.panels(
            len(races), "latency in ms, one way", columns=2, width=3.7, height=2.9, sharey=True
        )
        for panel, race in zip(axes, races):
            for network, (latency, bandwidth) in points.items():
                _draw_cell(panel, (latencies.index(latency), bandwidths.index(bandwidth)), race, network, colours)
            panel.set_title(f"{race.workload.name}: first to {race.workload.target}")
            panel.set(xlim=(-0.5, len(latencies) - 0.5), ylim=(-0.5, len(bandwidths) - 0.5))
            panel.set_xticks(range(len(latencies)), [f"{1000 * latency:g}" for latency in latencies])
            panel.set_yticks(range(len(bandwidths)), [_bandwidth_text(bandwidth) for bandwidth in bandwidths])
        for panel in axes[::2]:
            panel.set_ylabel("bandwidth of a worker")
        figure.text(0, 1.1, layout.wrap(CAPTION, width=112), va="bottom")
        patch = {"marker": "s", "markersize": 10, "linestyle": ""}
        figure_style.legend_below(figure, {name: patch | {"color": colour} for name, colour in colours.items()})
        figure_style.save(figure, path)


def _draw_cell(panel: plt.Axes, place: tuple[int, int], race: Race, network: str, colours: dict[str, str]) -> None:
    column, row = place
    winner = race.winner(network)
    if winner is None:
        panel.text(column, row, "none", ha="center", va="center")
        return
    is_clear = _is_first_with_every_seed(winner, race, network)
    square = plt.Rectangle((column - 0.5, row - 0.5), 1, 1, facecolor=colours[winner.name], edgecolor="white")
    square.set_alpha(1 if is_clear else 0.35)
    panel.add_patch(square)
    if race.can_be_scored and winner is not race.reference:
        factor = race.speed_up(winner.name, network)
        text = f"{factor:.1f}×" if factor < 9.95 else f"{factor:.0f}×"
        panel.text(column, row, text, ha="center", va="center", color="white" if is_clear else figure_style.INK)


def _is_first_with_every_seed(winner: Entrant, race: Race, network: str) -> bool:
    for seed in race.rules.seeds:
        if winner.seconds(network, seed) > min(entrant.seconds(network, seed) for entrant in race.entrants):
            return False
    return True


def _bandwidth_text(bits: float) -> str:
    return f"{bits / 1e9:g} Gbit/s" if bits >= 1e9 else f"{bits / 1e6:g} Mbit/s"
