"""Tests the chosen graphs, their command and their use in sweeps."""

import itertools
import re
import shlex
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner

from skewbench import Error, paths
from skewbench.commands import topology
from skewbench.data.graphs import by_delay, edge_list, programs, stl_fw
from skewbench.results import results_file, stored
from skewbench.results.outcome import Outcome
from skewbench.sweep import driver
from skewbench.sweep.expansion import expand
from skewbench.sweep.sweep_file import SweepFile

# Marfoq et al. (NeurIPS 2020) on Gaia, as in Do et al. (ICCV 2023), Table 3:
# the model's bits, then milliseconds of computation, and of a round on the star, the tree and the ring.
GAIA = [
    (4843243, 4.6, 289.8, 77.2, 57.2),
    (19269416, 9.8, 323.8, 96.8, 76.8),
    (44961717, 25.4, 390.9, 138.1, 118.1),
]


def step_milliseconds(table, row):
    return float(re.search(rf"(?m)^{row} .*?B +([\d.]+) ms", table)[1])


@pytest.mark.parametrize("bits, compute, star, tree, ring", GAIA)
def test_the_published_times_on_gaia_are_met(tmp_path, bits, compute, star, tree, ring):
    seconds = by_delay.delays("gaia", 11, bits / 8)
    tree_text = edge_list.format_edges(by_delay.spanning_tree(seconds))
    ring_text = edge_list.format_edges(by_delay.ring(by_delay.tour(seconds), directed=True), directed=True)
    question = f"--compare --workers 11 --network gaia --model {bits / 8}B --compute {compute}ms --hub 0".split()
    for text, published in ((tree_text, tree), (ring_text, ring)):
        (tmp_path / "graph.txt").write_text(text)
        table = programs.output("topology", f"file:{tmp_path}/graph.txt", *question)
        assert step_milliseconds(table, "file") == pytest.approx(published, rel=0.03)
    assert step_milliseconds(table, "by hub:0") == pytest.approx(star, rel=0.03)


def test_links_that_are_narrower_than_the_uplink_carry_messages_in_parallel(tmp_path):
    (tmp_path / "site.csv").write_text("from,to,latency,bandwidth\na,a,1ms,1Gbit/s\na,*,,100Gbit/s\n*,a,,100Gbit/s\n")
    table = programs.output("topology", *f"--compare --workers 16 --network {tmp_path}/site.csv --model 40MB".split())
    assert step_milliseconds(table, "ring") == step_milliseconds(table, "complete") == 321


def test_a_delay_has_the_narrowest_of_link_uplink_and_downlink(tmp_path):
    rows = ["from,to,latency,bandwidth", "a,b,1s,100B/s", "a,c,2s,10B/s", "b,c,3s,100B/s", "b,*,,50B/s", "*,b,,25B/s"]
    (tmp_path / "links.csv").write_text("\n".join(rows))
    assert by_delay.delays(f"{tmp_path}/links.csv", 3, 100).tolist() == [[0, 5, 12], [3, 0, 5], [12, 7, 0]]


def test_no_reversal_shortens_a_tour():
    places = np.random.RandomState(1).random_sample((14, 2))
    seconds = np.linalg.norm(places[:, None] - places, axis=2)
    order = by_delay.tour(seconds)
    assert order[0] == 0 and sorted(order) == list(range(14))
    for first, last in itertools.combinations(range(15), 2):
        other = order[:first] + order[first:last][::-1] + order[last:]
        assert by_delay.tour_seconds(other, seconds) > by_delay.tour_seconds(order, seconds) - 1e-9


def test_a_tour_takes_its_faster_direction():
    seconds = np.array([[0, 2, 1], [1, 0, 2], [2, 1, 0]])
    assert (by_delay.tour(seconds), by_delay.tour(seconds.T)) == ([0, 2, 1], [0, 1, 2])
    assert by_delay.ring([0, 1], directed=False) == [(0, 1)]
    assert by_delay.ring([0, 1], directed=True) == [(0, 1), (1, 0)]


def test_stl_fw_gives_each_worker_all_ten_classes_at_degree_nine():
    counts = np.eye(10, dtype=int)[np.arange(100) % 10]
    matrix = stl_fw.mixing_matrix(600 * counts, 9)
    assert matrix @ counts == pytest.approx(0.1, abs=1e-12)
    for axis in (0, 1):
        assert matrix.sum(axis) == pytest.approx(1, abs=1e-12)
        assert set((matrix > 0).sum(axis)) == {10}


def test_stl_fw_refuses_separate_groups_and_empty_workers():
    with pytest.raises(Error, match="degree 1 leaves the 4 workers in 2 groups"):
        stl_fw.mixing_matrix(np.array([[10, 0], [0, 10], [6, 4], [4, 6]]), 1)
    with pytest.raises(Error, match="worker 1 has no samples"):
        stl_fw.mixing_matrix(np.array([[1, 0], [0, 0]]), 1)


def test_a_weight_in_a_file_is_the_receivers():
    matrix = np.array([[0.75, 0.25, 0], [0, 0.75, 0.25], [0.25, 0, 0.75]])
    assert edge_list.format_weights(matrix) == "directed\nweighted\n0 2 0.25\n1 0 0.25\n2 1 0.25\n"


def test_a_sweep_makes_stl_fw_for_the_split_of_each_case(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "WORK", tmp_path)
    split = {"dataset": "synthetic", "skew": "dirichlet:0.1", "workers": 6}
    defaults = split | {"topology": "stl_fw:3", "model": "logistic", "algorithm": "d_psgd", "epochs": "1steps"}
    grids = [{"seed": [1, 2]}, {"seed": 2, "holdout": 100}]
    cases = expand(SweepFile({"name": "s", "reason": "r", "defaults": defaults, "grid": grids})).cases
    assert len({case.config["topology"] for case in cases}) == 3
    assert {Outcome(case.config, case.text, "MISSING").options["topology"] for case in cases} == {"stl_fw:3"}

    programs.output("train", *driver.arguments(cases[2].options), "--out", tmp_path / "run.h5")
    run = results_file.read_run(tmp_path / "run.h5")
    written = Path(cases[2].options["topology"].removeprefix("file:")).read_text()
    assert written == edge_list.format_weights(stl_fw.mixing_matrix(run.class_histogram, 3))

    options = stored.StoredRun(stored.to_row(run), tmp_path / "s.csv").sweep_options()
    assert options["topology"] == "stl_fw:3"
    assert expand(SweepFile({"name": "again", "reason": "r", "grid": [options]})).cases[0].text == cases[2].text
    with pytest.raises(Error, match="stl_fw:0 needs a degree of at least 1"):
        expand(SweepFile({"name": "s", "reason": "r", "grid": [{"topology": "stl_fw:0"}]}))
    grouped = {"topology": "stl_fw:3", "algorithm": "d_psgd:group=2,every=3"}
    with pytest.raises(Error, match="needs a graph of its groups"):
        expand(SweepFile({"name": "s", "reason": "r", "grid": [grouped]}))


@pytest.mark.parametrize(
    "arguments, expected",
    [
        (
            "tree --network gaia --workers 11 --model 5.62MB --compute 25.4ms",
            "10 links, degree 1 to 3.*takes 1[34]. ms",
        ),
        ("tour --network gaia --workers 11 --directed", "11 directed edges, degree 1, diameter 10"),
        ("stl-fw --degree 3 --skew label:100 --dataset synthetic --workers 5 --seed 2", "--seed 2"),
    ],
)
def test_the_command_writes_a_graph_once(tmp_path, arguments, expected):
    arguments = [*arguments.split(), "--out", str(tmp_path / "graph.txt")]
    printed = CliRunner().invoke(topology.command, arguments, catch_exceptions=False).output
    assert re.search(expected, printed, re.DOTALL)
    advice = printed.rpartition(":\n")[2].replace("\\\n", "")
    assert "file:graph.txt@" in programs.output("train", *shlex.split(advice)[2:], "--show-case")

    (tmp_path / "graph.txt").write_text("mine")
    with pytest.raises(Error, match="already exists"):
        CliRunner().invoke(topology.command, arguments, catch_exceptions=False)
    assert (tmp_path / "graph.txt").read_text() == "mine"


def test_topology_passes_on_the_names_of_sites_in_any_encoding(tmp_path, capsysbinary):
    (tmp_path / "links.csv").write_bytes(b"from,to,latency,bandwidth\nZ\xfcrich,Z\xfcrich,1ms,1GB/s\n")
    with pytest.raises(SystemExit, match="^0$"):
        topology.command.main(["--network", str(tmp_path / "links.csv"), "--workers", "2", "--links"])
    assert b"Z\xfcrich/1," in capsysbinary.readouterr().out


def test_delays_within_a_node_ignore_its_uplink(tmp_path):
    rows = ["from,to,latency,bandwidth,ranks", "a,a,1s,100B/s", "a,b,2s,10B/s", "a,*,,5B/s,2", "b,*,,,1"]
    (tmp_path / "nodes.csv").write_text("\n".join(rows))
    assert by_delay.delays(f"{tmp_path}/nodes.csv", 4, 100).tolist() == [
        [0, 2, 2, 22],
        [2, 0, 2, 22],
        [2, 2, 0, 22],
        [12, 12, 12, 0],
    ]
