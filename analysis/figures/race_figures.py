"""The figures of a race: accuracy against time, and the map of who wins."""

from __future__ import annotations

import math
from pathlib import Path

from skewbench.analysis.figures import figure_style
from skewbench.analysis.figures.figure_style import plt
from skewbench.analysis.report import layout, race
from skewbench.analysis.report.race import Entrant

POINTS_SHOWN = 25  # below the target
Grid = dict[tuple[float, float], list[Entrant]]  # by (latency in seconds, bandwidth in bit/s)


def draw_curves(races: dict[str, list[Entrant]], target: float, title: str, path: Path) -> None:
    """Draws each entrant's median run up to its arrival, with a panel for each of {network: entrants}."""
    with plt.rc_context(figure_style.STYLE):
        figure, axes, _ = figure_style.panels(len(races), "virtual seconds", columns=1, width=5.5, height=3.2)
        for panel, (network, entrants) in zip(axes, races.items()):
            looks = _looks(entrants)
            for entrant in race.in_order(entrants):
                _draw_curve(panel, entrant, looks[entrant.name])
            panel.axhline(target, color=figure_style.INK, linewidth=0.8)
            panel.set(xscale="log", ylim=(max(0, target - POINTS_SHOWN), target + 4), title=f"{title}, on {network}")
            panel.set_ylabel("accuracy of the mean worker in %, median seed")
            panel.tick_params(labelbottom=True)
            panel.legend(loc="center left", bbox_to_anchor=(1.02, 0.5))
        figure_style.log_ticks(axes[0].xaxis)
        figure_style.save(figure, path)


def _looks(entrants: list[Entrant]) -> dict[str, dict]:
    looks = figure_style.looks_of([entrant.runs[0].run.config["algorithm"] for entrant in entrants])
    return {entrant.name: look for entrant, look in zip(entrants, looks)}


def _draw_curve(panel: plt.Axes, entrant: Entrant, look: dict) -> None:
    median = entrant.median
    shown = [index for index in race.counted(median.run) if 0 < index < len(median.seconds)]
    accuracy = median.run.accuracy_percent()[shown]
    if median.has_arrived:
        style = look | {"markevery": [-1] if shown else None, "markersize": 7, "label": entrant.name}
    else:
        style = look | {"marker": "", "linewidth": 0.9, "label": f"{entrant.name}: missed"}
    panel.plot(median.seconds[shown], accuracy, **style)


def draw_map(grids: dict[str, Grid], caption: str, path: Path) -> None:
    """Draws the winner at each latency and bandwidth, with a panel for each of {title: grid}."""
    first = next(iter(grids.values()))
    latencies = sorted({latency for latency, _ in first})
    bandwidths = sorted({bandwidth for _, bandwidth in first})
    winners = [_winner(entrants) for grid in grids.values() for entrants in grid.values()]
    names = list(dict.fromkeys(winner.name for winner in winners if winner))
    others = [name for name in names if name != race.ALL_REDUCE]
    colours = {name: look["color"] for name, look in zip(others, figure_style.distinct_looks(len(others)))}
    colours = {race.ALL_REDUCE: figure_style.COLOURS["all_reduce_sgd"]} | colours

    if any(race.undecided(entrants) for grid in grids.values() for entrants in grid.values()):
        caption += " ?: a method that missed had ended before the winner arrived."

    with plt.rc_context(figure_style.STYLE | {"axes.grid": False}):
        figure, axes, _ = figure_style.panels(len(grids), "latency in ms, one way", width=3.7, height=2.9, sharey=True)
        for panel, (title, grid) in zip(axes, grids.items()):
            for (latency, bandwidth), entrants in grid.items():
                _draw_cell(panel, latencies.index(latency), bandwidths.index(bandwidth), entrants, colours)
            panel.set(title=title, xlim=(-0.5, len(latencies) - 0.5), ylim=(-0.5, len(bandwidths) - 0.5))
            panel.set_xticks(range(len(latencies)), [f"{1000 * latency:g}" for latency in latencies])
            panel.set_yticks(range(len(bandwidths)), [_bandwidth_text(bandwidth) for bandwidth in bandwidths])
        axes[0].set_ylabel("bandwidth of a worker")
        figure.text(0, 1.12, layout.wrap(caption, width=112), va="bottom")
        patch = {"marker": "s", "markersize": 10, "linestyle": ""}
        figure_style.legend_below(figure, {name: patch | {"color": colours[name]} for name in colours if name in names})
        figure_style.save(figure, path)


def _winner(entrants: list[Entrant]) -> Entrant | None:
    first = race.in_order(entrants)[0]
    return first if first.median.has_arrived else None


def _draw_cell(panel: plt.Axes, column: int, row: int, entrants: list[Entrant], colours: dict[str, str]) -> None:
    winner = _winner(entrants)
    if winner is None:
        panel.text(column, row, "none", ha="center", va="center")
        return
    text, is_clear = "", True
    reference = next((entrant for entrant in entrants if entrant.name == race.ALL_REDUCE), winner)
    if reference is not winner:
        factor = reference.median.time / winner.median.time
        if math.isfinite(factor):
            text = f"{factor:.1f}×" if factor < 9.95 else f"{factor:.0f}×"
        is_clear = all(own.time < other.time for own, other in zip(winner.runs, reference.runs))
    if race.undecided(entrants):
        text += "?"
    square = plt.Rectangle((column - 0.5, row - 0.5), 1, 1, facecolor=colours[winner.name], edgecolor="white")
    square.set_alpha(1 if is_clear else 0.35)
    panel.add_patch(square)
    panel.text(column, row, text, ha="center", va="center", color="white" if is_clear else figure_style.INK)


def _bandwidth_text(bits: float) -> str:
    return f"{bits / 1e9:g} Gbit/s" if bits >= 1e9 else f"{bits / 1e6:g} Mbit/s"
