"""Tests the drawings of graphs, in a report and in the picture of the README."""

import numpy as np
import pytest

from analysis import scaling
from skewbench.report import figures, setup_figures, worker_graphs
from skewbench.report.figure_style import plt
from skewbench.report.result_table import Grid
from skewbench.results import stored
from tests.report.example_sweep import ExampleSweep


@pytest.fixture
def runs(tmp_path):
    yield ExampleSweep(tmp_path / "s")
    plt.close("all")


@pytest.mark.parametrize(
    ("topology", "workers", "links", "other_links"),
    [
        ("ring", 1024, 1024, 0),
        ("ring", 1, 0, 0),
        ("none", 4, 0, 0),
        ("star", 5, 4, 0),
        ("social_network", 32, 89, 0),
        ("binary_tree", 8, 7, 0),
        ("exponential_one_peer", 8, 8, 12),
        ("base", 4, 2, 2),
        ("complete", 5, 10, 0),
        ("complete", 1024, 1023, 0),  # those of one worker
    ],
)
def test_each_link_is_drawn_and_each_worker_has_its_own_place(runs, topology, workers, links, other_links):
    runs.write([[0.1], [0.9]], {"topology": topology, "workers": str(workers)}, histogram=np.ones((workers, 1), int))
    (panel,) = figures.graphs(runs.grid()).figure.axes
    drawn = [np.isnan(line.get_xdata()).sum() for line in panel.lines]
    assert drawn == [count for count in (other_links, links) if count]
    assert len(np.unique(panel.collections[0].get_offsets().round(4), axis=0)) == workers


def test_groups_are_linked_by_their_first_workers(runs):
    runs.write(options={"algorithm": "d_psgd:every=2,group=3", "topology": "chain", "workers": "6"})
    (run,) = setup_figures._runs_with_distinct_graphs(runs.grid())
    assert worker_graphs.load_graph(run).links == {(0, 1), (0, 2), (0, 3), (3, 4), (3, 5)}


def test_a_worker_has_the_colours_of_its_classes(runs):
    runs.write(options={"workers": "3"}, histogram=np.array([[0, 8], [2, 6], [0, 0]]))
    (panel,) = figures.graphs(runs.grid()).figure.axes
    first, second = worker_graphs.class_colours(2)
    grey = worker_graphs.colors.to_rgb(worker_graphs.QUIET)
    np.testing.assert_allclose(panel.collections[0].get_facecolors()[:, :3], [second, second, grey])
    (wedge,) = panel.patches
    assert (wedge.theta2 - wedge.theta1, *wedge.get_facecolor()[:3]) == pytest.approx((90, *first))


def test_a_graph_that_cannot_be_drawn_is_named_and_gets_no_panel(runs):
    runs.write(options={"topology": "file:lost.txt@1"})
    assert figures.graphs(runs.grid()) is None
    runs.write()
    drawing = figures.graphs(runs.grid())
    assert len(drawing.figure.axes) == 1
    assert "The graph file:lost.txt is not drawn" in drawing.caption


def test_the_picture_shows_the_stored_accuracies(runs):
    grid = Grid(stored.outcomes(scaling.SWEEP).values())
    *graphs, chart = scaling.picture(grid).axes
    assert [np.isnan(panel.lines[0].get_xdata()).sum() for panel in graphs] == [32, 32, 31]
    ring = [case for case in grid.cases if f"/ring/n32/{scaling.SKEW}/" in case.case]
    lines = {line.get_label(): line for line in chart.lines}
    for order, name in (("random", "random"), ("sequential", "sorted")):
        mean = np.mean([case.accuracy() for case in ring if case.options["shard-order"] == order])
        assert lines[f"{mean:.0f} %  gossip, {name} order"].get_xydata()[-1] == pytest.approx([32, mean])
