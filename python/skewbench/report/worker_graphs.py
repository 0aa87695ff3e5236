"""Draws the graph of a run. Each worker is a disc in the colours of the classes that it holds."""

from __future__ import annotations

import math
import subprocess
from dataclasses import dataclass

import networkx
import numpy as np

from skewbench import Error, paths
from skewbench.report.figure_style import QUIET, colors, patches, plt
from skewbench.results.run import Run

# Around the colour wheel, with neighbours that differ in lightness too.
CLASS_COLOURS = (
    *("#d7263d", "#ff8c42", "#f9d030", "#9bd34f", "#1b8a5a"),
    *("#4fd1c5", "#2f7de1", "#383fa6", "#a368dc", "#f78fc2"),
)
MAX_WORKERS = 1024
MAX_LINKS = 2100  # of a denser graph, only the links of worker 0 are drawn
MAX_SLICES = 400  # with more, each worker gets a blend of its colours
MAX_SPRING_LAYOUT = 100  # workers; that layout takes seconds for more
RADII = (0.015, 0.082)  # the smallest and the largest of a worker, in inches
POINTS_PER_INCH = 72

Link = tuple[int, int]


@dataclass
class Graph:
    """The undirected links between the workers."""

    workers: int
    links: set[Link]  # those of the first step, or of the first of two trees
    other_links: set[Link]
    is_partial: bool = False  # it has only the links of worker 0


def load_graph(run: Run) -> Graph:
    """Returns the graph of a run. Raises Error if it is too large to draw, or if its edges are unavailable."""
    topology, workers = run.config["topology"], int(run.config["workers"])
    if workers > MAX_WORKERS:
        raise Error(f"it has more than {MAX_WORKERS:,} workers")
    if topology == "complete" and run.group_size() == 1 and math.comb(workers, 2) > MAX_LINKS:
        return Graph(workers, {(0, other) for other in range(1, workers)}, set(), is_partial=True)
    size = run.group_size()  # the first worker of a group has its links, and one to each other member
    links: set[Link] = {(worker - worker % size, worker) for worker in range(workers) if worker % size}
    other_links: set[Link] = set()
    for phase, lane, sender, receiver in _edges(run):
        if sender != receiver:
            group = links if (phase, lane) == (0, 0) else other_links
            group.add((size * min(sender, receiver), size * max(sender, receiver)))
    other_links -= links
    if len(links) + len(other_links) > MAX_LINKS:
        return Graph(workers, _first_worker_links(links), _first_worker_links(other_links), is_partial=True)
    return Graph(workers, links, other_links)


def _first_worker_links(links: set[Link]) -> set[Link]:
    return {link for link in links if 0 in link}


def _edges(run: Run) -> list[list[int]]:
    """Returns rows of phase, lane, sender and receiver. If the run has groups, these are their numbers."""
    if run.file_edges is not None:
        return run.file_edges.tolist()
    if "file:" in run.config["topology"]:
        raise Error("only a complete result file keeps the links of a graph from a file")
    nodes = int(run.config["workers"]) // run.group_size()
    command = [str(paths.program("topology")), run.config["topology"], str(nodes), "--edges"]
    done = subprocess.run(command, capture_output=True, encoding="utf-8", errors="replace")
    if done.returncode:
        raise Error(done.stderr.strip().removeprefix("topology: ") or f"topology has exit code {done.returncode}")
    edges = []
    for line in done.stdout.splitlines():
        words = line.replace(",", "").split()
        if line.startswith("# edges of phase"):
            phase, lane = int(words[4]), int(words[6])
        elif words[0].isdigit():
            edges.append([phase, lane, int(words[0]), int(words[1])])
    return edges


def class_colours(classes: int) -> np.ndarray:
    """Returns [classes, 3], the red, green and blue of each class."""
    if classes > len(CLASS_COLOURS):
        return plt.get_cmap("turbo")(np.linspace(0, 1, classes))[:, :3]
    spread = np.arange(classes) * len(CLASS_COLOURS) // classes
    return colors.to_rgba_array(CLASS_COLOURS)[spread, :3]


def class_styles(names: list[str]) -> dict[str, dict]:
    """Returns {name of a class: style}, for a legend."""
    disc = {"marker": "o", "markersize": 8, "markeredgewidth": 0, "linestyle": ""}
    return {name: disc | {"color": colour} for name, colour in zip(names, class_colours(len(names)))}


def has_slices(histogram: np.ndarray) -> bool:
    """Returns whether draw() shows a slice for each class, and not a blend."""
    return int(np.count_nonzero(histogram)) <= MAX_SLICES


def draw(panel: plt.Axes, graph: Graph, histogram: np.ndarray | None) -> None:
    """Fills a panel with a graph. `histogram` is [workers, classes]; without it the workers are grey."""
    assert isinstance(panel.figure, plt.Figure)
    inches = np.multiply(panel.get_position().size, panel.figure.get_size_inches())
    panel.set(xlim=(-inches[0] / 2, inches[0] / 2), ylim=(-inches[1] / 2, inches[1] / 2))
    panel.axis("off")
    positions = _layout(graph, inches / 2 - RADII[1])
    width = np.clip(7 / math.sqrt(1 + len(graph.links) + len(graph.other_links)), 0.2, 1.2)
    for links, alpha in ((graph.other_links, 0.3), (graph.links, 1)):
        # One line with gaps makes a much smaller file than a line for each link.
        points = [point for link in sorted(links) for point in (*positions[list(link)], (np.nan, np.nan))]
        if points:
            panel.plot(*np.transpose(points), color=QUIET, linewidth=width, alpha=alpha, zorder=1)
    _draw_workers(panel, positions, histogram)


def _draw_workers(panel: plt.Axes, positions: np.ndarray, histogram: np.ndarray | None) -> None:
    radius = np.clip(0.39 * _distances(positions).min(), *RADII)
    colours = np.tile(colors.to_rgb(QUIET), (len(positions), 1))
    if histogram is not None:
        palette = class_colours(histogram.shape[1])
        for worker in np.flatnonzero(histogram.any(axis=1)):
            shares = histogram[worker] / histogram[worker].sum()
            if has_slices(histogram):
                colours[worker] = palette[np.argmax(shares)]
                _draw_slices(panel, positions[worker], radius, shares, palette)
            else:
                colours[worker] = np.clip(shares @ palette, 0, 1)
    x, y = positions.T
    panel.scatter(x, y, s=(2 * radius * POINTS_PER_INCH) ** 2, c=colours, linewidths=0, clip_on=False, zorder=2)


def _draw_slices(panel: plt.Axes, position: np.ndarray, radius: float, shares: np.ndarray, palette: np.ndarray) -> None:
    """Draws all but the largest class, whose colour the disc below has."""
    ends = 90 - 360 * np.cumsum(shares)
    for held in np.flatnonzero(shares):
        if held != np.argmax(shares):
            angles = ends[held], ends[held] + 360 * shares[held]
            panel.add_artist(
                patches.Wedge(tuple(position), radius, *angles, color=palette[held], linewidth=0, zorder=3)
            )


def _distances(positions: np.ndarray) -> np.ndarray:
    """Returns [workers, workers], with infinity on the diagonal."""
    distances = np.linalg.norm(positions[:, None] - positions[None], axis=2)
    np.fill_diagonal(distances, np.inf)
    return distances


def _layout(graph: Graph, extent: np.ndarray) -> np.ndarray:
    """Returns [workers, 2] in inches from the centre, within `extent` to the side and upwards."""
    topology = networkx.empty_graph(graph.workers)
    topology.add_edges_from(sorted(graph.links))
    degrees = [degree for _, degree in topology.degree]
    is_regular = max(degrees) <= 2 or min(degrees) == max(degrees)
    if is_regular or graph.is_partial or not networkx.is_connected(topology):
        return _circle(graph.workers) * extent.min()
    if networkx.is_tree(topology):
        if max(degrees) == graph.workers - 1:  # a star
            return np.insert(_circle(graph.workers - 1), np.argmax(degrees), 0, axis=0) * extent.min()
        return _stretched(_levels(topology), extent)
    if graph.workers > MAX_SPRING_LAYOUT:
        return _circle(graph.workers) * extent.min()
    by_springs = networkx.kamada_kawai_layout(topology)
    return _pushed_apart(np.array([by_springs[worker] for worker in topology]), extent)


def _circle(workers: int) -> np.ndarray:
    """Starts at the top, and goes clockwise."""
    angles = 2 * np.pi * np.arange(workers) / workers
    return np.stack([np.sin(angles), np.cos(angles)], axis=1)


def _levels(tree: networkx.Graph) -> np.ndarray:
    """Hangs a tree from worker 0. The leaves are evenly spaced, and a parent is centred above its children."""
    depths = networkx.shortest_path_length(tree, 0)
    positions = np.zeros((len(tree), 2))
    leaves = 0
    for worker in networkx.dfs_postorder_nodes(tree, 0):
        children = [other for other in tree[worker] if depths[other] > depths[worker]]
        if children:
            across = positions[children, 0].mean()
        else:
            across = leaves
            leaves += 1
        positions[worker] = across, -depths[worker]
    return positions


def _stretched(positions: np.ndarray, extent: np.ndarray) -> np.ndarray:
    low, high = positions.min(axis=0), positions.max(axis=0)
    return (2 * positions - low - high) / np.maximum(high - low, 1e-9) * extent


def _pushed_apart(positions: np.ndarray, extent: np.ndarray) -> np.ndarray:
    """Springs crowd the well-connected workers. This moves them until each has room."""
    room = 1.7 * math.sqrt(extent.prod() / len(positions))
    for _ in range(50):
        positions = _stretched(positions, extent)
        distances = np.maximum(_distances(positions), 1e-9)
        overlaps = np.maximum(room - distances, 0) / distances
        positions = positions + 0.3 * (overlaps[:, :, None] * (positions[:, None] - positions[None])).sum(axis=1)
    return _stretched(positions, extent)
