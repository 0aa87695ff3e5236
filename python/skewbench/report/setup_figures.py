"""Figures of what the runs were given: their communication graphs, and each worker's classes."""

from __future__ import annotations

import textwrap
from collections import defaultdict

import numpy as np

from skewbench import Error
from skewbench.names import counted
from skewbench.report import curves, figure_style, methods, worker_graphs
from skewbench.report.figure_style import Drawing, ticker
from skewbench.report.result_table import Grid
from skewbench.report.skew_names import skew_name
from skewbench.results.input_names import stated_skew, stated_topology
from skewbench.results.run import Run

MAX_GRAPHS = 8
GRAPHS_IN_A_ROW = 4


def graphs(grid: Grid) -> Drawing | None:
    """Draws the graphs of the runs, with each worker in the colours of its classes."""
    shown: list[tuple[Run, worker_graphs.Graph]] = []
    left_out = []
    for run in _runs_with_distinct_graphs(grid):
        if len(shown) == MAX_GRAPHS:
            left_out.append(f"Only the first {MAX_GRAPHS} graphs are drawn.")
            break
        try:
            shown.append((run, worker_graphs.load_graph(run)))
        except Error as error:
            left_out.append(f"The graph {_graph_name(run)} is not drawn: {error}.")
    if not shown:
        return None

    columns = 3 if len(shown) in (5, 6) else min(len(shown), GRAPHS_IN_A_ROW)
    size = 1.85 if columns == GRAPHS_IN_A_ROW else 2.3
    figure, panels, _ = figure_style.panels(len(shown), "", columns, width=size, height=size, gap=0.25, sharex=False)
    subtitles = [figure_style.wrapped(_graph_subtitle(run), 30) for run, _ in shown]
    room = 27 if any("\n" in subtitle for subtitle in subtitles) else 17  # typographic points
    for panel, (run, graph), subtitle in zip(panels, shown, subtitles):
        worker_graphs.draw(panel, graph, run.class_histogram)
        panel.set_title(textwrap.fill(_graph_name(run), 24), loc="center", pad=room)
        panel.text(0.5, 1.03, subtitle, transform=panel.transAxes, ha="center", fontsize=8)
    return Drawing(figure, "The communication graphs", " ".join([*_graphs_caption(shown), *left_out]))


def _graph_name(run: Run) -> str:
    topology = stated_topology(run.config)
    return "no links" if topology == "none" else methods.topology_name(topology).partition("@")[0]


def _graph_subtitle(run: Run) -> str:
    workers = counted(int(run.config["workers"]), "worker")
    if run.group_size() > 1:
        workers += f" in groups of {run.group_size()}"
    return workers if run.class_histogram is None else f"{workers}, {skew_name(stated_skew(run.config))}"


def _runs_with_distinct_graphs(grid: Grid) -> list[Run]:
    """Returns a run of each topology and skew, with its most workers. If these are many, only the strongest skews."""
    by_topology: dict[tuple[str, int], dict[str, Run]] = defaultdict(dict)
    for curve in curves.all_curves(grid):  # the most workers come last
        run = curve.cell.drawn[0]
        runs = by_topology[stated_topology(run.config), run.group_size()]
        if curve.workers <= worker_graphs.MAX_WORKERS or curve.skew not in runs:
            runs[curve.skew] = run
    series = [[runs[skew] for skew in grid.skews if skew in runs] for _, runs in sorted(by_topology.items())]
    if sum(map(len, series)) > GRAPHS_IN_A_ROW:
        return [runs[-1] for runs in series]
    return [run for runs in series for run in runs]


def _graphs_caption(shown: list[tuple[Run, worker_graphs.Graph]]) -> list[str]:
    sentences = ["Each disc is a worker, and each line a link in one or both directions."]
    histograms = [run.class_histogram for run, _ in shown if run.class_histogram is not None]
    if histograms:
        sentences.append("The colours are the classes that a worker holds, for one seed.")
    if not all(map(worker_graphs.has_slices, histograms)):
        sentences.append("Where slices would be too many, a worker's colours are blended.")
    if any(graph.other_links for _, graph in shown):
        sentences.append("Pale links are used in later steps, or belong to the second tree.")
    if any(graph.is_partial for _, graph in shown):
        sentences.append("Of a very dense graph, only one worker's links are drawn.")
    return sentences


def classes(grid: Grid) -> Drawing | None:
    """A heat map for each skew, from its run with the most workers."""
    histograms: dict[str, np.ndarray] = {}
    for curve in reversed(curves.all_curves(grid)):
        if curve.cell.drawn[0].class_histogram is not None:
            histograms.setdefault(curve.skew, curve.cell.drawn[0].class_histogram)
    if not histograms:
        return None
    skews = [skew for skew in grid.skews if skew in histograms]
    most = max(histogram.max() for histogram in histograms.values())

    figure, panels, columns = figure_style.panels(len(skews), "class", width=2.4, gap=0.45)
    for panel, skew in zip(panels, skews):
        image = panel.imshow(histograms[skew], cmap="Blues", vmin=0, vmax=most, aspect="auto", interpolation="nearest")
        panel.set_title(figure_style.panel_title(skew_name(skew), 2.4))
        panel.grid(visible=False)
        panel.xaxis.set_major_locator(ticker.MaxNLocator(10, integer=True))
        panel.yaxis.set_major_locator(ticker.MaxNLocator(6, integer=True, steps=[1, 2, 4, 8]))
    for panel in panels[::columns]:
        panel.set_ylabel("worker")
    scale = figure.colorbar(image, ax=panels, label="training samples", pad=0.02, fraction=0.1 / columns)
    scale.ax.spines["outline"].set_visible(False)
    return Drawing(figure, "Classes per worker", "Training samples of each class that a worker holds, for one seed.")
