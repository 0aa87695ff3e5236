"""Draws the picture of the README, from the stored runs of jobs/sweeps/scaling.toml."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import click
import numpy as np

from skewbench import Error
from skewbench.report import figure_style, worker_graphs
from skewbench.report.colours import COLOURS
from skewbench.report.figure_style import QUIET, plt
from skewbench.report.result_table import Cell, Grid
from skewbench.results import stored

SWEEP = "scaling"
SKEW = "label:100"
CLASSES = ["T-shirt", "Trouser", "Pullover", "Dress", "Coat", "Sandal", "Shirt", "Sneaker", "Bag", "Ankle boot"]
SIZE = (8.6, 4.9)  # inches; at GitHub's width of 830 pixels, the text is then nearly as large as that of the page
GREY = COLOURS["all_reduce_sgd"]
STYLE = figure_style.STYLE | {"font.size": 10, "axes.labelsize": 10, "axes.grid.axis": "y"}


class Method(NamedTuple):
    """An algorithm on a graph, with an order of the shards."""

    algorithm: str
    topology: str
    order: str


SORTED_RING = Method("d_psgd", "ring", "sequential")
RANDOM_RING = Method("d_psgd", "ring", "random")
SORTED_TREE = Method("relaysgd", "binary_tree", "sequential")
RANDOM_TREE = Method("relaysgd", "binary_tree", "random")
# A box is left, bottom, width and height, in inches.
GRAPH_BOXES = {
    "Gossip, sorted order": (SORTED_RING, (0, 2.1, 2.1, 2.1)),
    "Gossip, random order": (RANDOM_RING, (2.4, 2.1, 2.1, 2.1)),
    "RelaySGD on a tree, random order": (RANDOM_TREE, (0, 0.36, 4.6, 1.36)),
}
CHART_BOX = (5.35, 0.8, 3.15, 3.55)


def finished_cells(grid: Grid, method: Method, skew: str = SKEW) -> dict[int, Cell]:
    """Returns {workers: finished cell}, the fewest workers first. Raises Error if there is none."""
    cells = {}
    for row in grid.rows:
        is_wanted = Method(row.options["algorithm"], row.options["topology"], row.options["shard-order"]) == method
        if is_wanted and skew in row.cells and row.cells[skew].finished:
            cells[int(row.cells[skew].runs[0].config["workers"])] = row.cells[skew]
    if not cells:
        raise Error(f"results/stored/{SWEEP}.csv has no run of {method.algorithm} on {method.topology} at {skew}")
    return dict(sorted(cells.items()))


def picture(grid: Grid) -> plt.Figure:
    """Returns the three graphs with their most workers, beside the accuracy against the number of workers."""
    figure = plt.figure(figsize=SIZE)
    for title, (method, box) in GRAPH_BOXES.items():
        cells = finished_cells(grid, method)
        run = cells[max(cells)].runs[0]
        panel = _panel(figure, box)
        worker_graphs.draw(panel, worker_graphs.load_graph(run), run.class_histogram)
        panel.set_title(title, loc="center", color=COLOURS[method.algorithm], pad=5)
    _draw_chart(_panel(figure, CHART_BOX), grid)

    most_held = np.count_nonzero(run.class_histogram, axis=1).max()
    held = f"{max(cells)} workers, each with at most {most_held} of the {len(CLASSES)} classes"
    _heading(figure, 0, "Skewed data on a ring and a tree", held)
    steps, seeds = int(run.rows["step"][-1]), len(cells[max(cells)].finished)
    training = f"MLP, {steps} steps, tuned learning rates, {seeds} seeds"
    _heading(figure, CHART_BOX[0] - 0.42, "Mean test accuracy of the workers", training)

    handles = [plt.Line2D([], [], label=name, **style) for name, style in worker_graphs.class_styles(CLASSES).items()]
    spacing = {"handlelength": 0.8, "handletextpad": 0.35, "columnspacing": 0.9, "borderpad": 0, "borderaxespad": 0}
    figure.legend(
        handles=handles, loc="lower left", bbox_to_anchor=(0.003, 0.015), ncols=len(handles), fontsize=9, **spacing
    )
    return figure


def _panel(figure: plt.Figure, box: tuple[float, float, float, float]) -> plt.Axes:
    return figure.add_axes(np.divide(box, SIZE * 2))


def _heading(figure: plt.Figure, left: float, title: str, remark: str) -> None:
    figure.text(left / SIZE[0], 1 - 0.1 / SIZE[1], title, fontsize=12, fontweight="bold")
    figure.text(left / SIZE[0], 1 - 0.31 / SIZE[1], remark, color=GREY)


def _draw_chart(panel: plt.Axes, grid: Grid) -> None:
    lines = {
        "gossip without skew": (finished_cells(grid, RANDOM_RING, "iid"), COLOURS["d_psgd"], ":"),
        "RelaySGD, random order": (finished_cells(grid, RANDOM_TREE), COLOURS["relaysgd"], "D-"),
        "RelaySGD, sorted order": (finished_cells(grid, SORTED_TREE), COLOURS["relaysgd"], "--"),
        "gossip, random order": (finished_cells(grid, RANDOM_RING), COLOURS["d_psgd"], "o-"),
        "gossip, sorted order": (finished_cells(grid, SORTED_RING), COLOURS["d_psgd"], "--"),
    }
    for name, (cells, colour, style) in lines.items():
        workers = list(cells)
        accuracies = np.array([cell.accuracies("mean") for cell in cells.values()])  # [workers, seeds]
        means = accuracies.mean(axis=1)
        panel.plot(workers, means, style, color=colour, linewidth=2, markersize=5, label=f"{means[-1]:.0f} %  {name}")
        panel.fill_between(workers, accuracies.min(axis=1), accuracies.max(axis=1), color=colour, alpha=0.15, lw=0)
    opaque = {"frameon": True, "framealpha": 1, "edgecolor": "none"}
    panel.legend(loc="lower left", title=f"With {workers[-1]} workers:", alignment="left", fontsize=10, **opaque)
    panel.set(xscale="log", xlabel="workers", ylim=(0, 92))
    figure_style.fixed_ticks(panel.xaxis, workers)
    panel.yaxis.set_major_formatter("{x:.0f} %")
    panel.set_yticks(range(0, 100, 20))
    panel.spines["left"].set_visible(False)
    panel.tick_params(axis="y", length=0)
    panel.tick_params(color=QUIET)


@click.command()
@click.option("--figure", type=click.Path(dir_okay=False, path_type=Path), required=True, help="The file to draw.")
def main(figure: Path) -> None:
    """Draw the picture of the README."""
    try:
        with plt.rc_context(STYLE):
            figure_style.save(picture(Grid(stored.outcomes(SWEEP).values())), figure, margin=0.22)
    except Error as error:
        raise click.ClickException(str(error)) from None


if __name__ == "__main__":
    main()
