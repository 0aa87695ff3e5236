"""Tests `skewbench convert`, and what the programs say about other people's files."""

import gzip
import json
import pickle
import shlex
import tracemalloc
from pathlib import Path

import h5py
import networkx
import numpy as np
import pytest
from click.testing import CliRunner

from skewbench import Error
from skewbench.cli import skewbench
from skewbench.data.convert import partition, topology
from skewbench.data.graphs import programs
from skewbench.hdf5_file import read_attributes

DATASET = "synthetic:4x4x1,4,40,8"
PINGS = "--unit ms --round-trip --bandwidth 1Gbit/s"
CHAIN = {(0, 1), (1, 2), (2, 3)}
SHARDS = [[5, 0, 2], [1, 39, 4]]
PAIRS = [(sample, client) for client, shard in enumerate(SHARDS) for sample in shard]


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(line):
    result = CliRunner().invoke(skewbench, shlex.split(line), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return " ".join(result.output.split())


def convert(kind, text, options="", name="in.txt", out="out"):
    if text is not None:
        Path(name).write_text(text, encoding="utf-8")
    if kind == "partition":
        options = f"--dataset {DATASET} {options}"
    return run(f"convert {kind} {name} --out {out} {options}")


def resolve(message, *arguments, **keywords):
    """Expects an error, and runs the first command that it offers."""
    with pytest.raises(Error, match=message) as error:
        convert(*arguments, **keywords)
    return run(str(error.value).replace("\\\n", "").splitlines()[1].removeprefix("  skewbench"))


def edges():
    lines = programs.output("topology", "file:out", "--edges").splitlines()
    return {tuple(map(int, line.split())) for line in lines if line[0].isdigit()}


def latencies():
    """Returns the milliseconds of the links 0-1, 0-2, 1-0, 1-2, 2-0 and 2-1, as the programs read them."""
    rows = programs.output("topology", "--network", "file:out", "--workers", 3, "--links").splitlines()[-6:]
    return pytest.approx([1000 * float(row.split(",")[2].removesuffix("s")) for row in rows])


def shards():
    with h5py.File("out") as file:
        return [shard.tolist() for shard in np.split(file["indices"][()], file["offsets"][1:-1])]


@pytest.mark.parametrize(
    "text, note",
    [
        (
            "# Undirected graph\n# From\tTo\n10\t200\n9\t10\n1\t9\n9\t9\n",
            "self-loops: 1. Renumbered nodes: 1 -> 0, 9 -> 1",
        ),
        ("4\n0 1\n1 0\n1 2\n2 1\n2 3\n3 2\n", "Skipped the header '4'. Merged repeated edges: 3."),
        ('Source,Target,Type\nSão Paulo,"b, c",x\n"b, c",a,x\na,NA,x\n', "São Paulo -> 0, b, c -> 1"),
        ("id,source,target\n7,0,1\n8,1,2\n9,2,3\n", "Skipped the header"),
        (",a,b,c,d\na,0,5,0,0\nb,5,0,1,0\nc,0,1,0,1\nd,0,0,1,0\n", "attributes: weight"),
        ("i,j,weight\n0,1,5\n1,0,5\n1,2,5\n2,1,5\n2,3,5\n3,2,5\n", "Skipped the header"),
        ("0 1 {'weight': 4, 'a': 1}\n1 2 {}\n2 3 {'weight': 4, 'a': 1}\n", "such as weights"),
        ("(0, 0) (0, 1) {}\n(0, 1) (1, 0) {}\n(1, 0) (1, 1) {}\n", "(0, 1) -> 1"),
        ("%%MatrixMarket matrix coordinate pattern symmetric\n4 4 3\n2 1\n3 2\n4 3\n", "header '4 4 3'"),
        ("0 1 #first\n1\t2\n2\t3\n", "Workers: 4"),
        (
            'graph [ node [ id 1 label "é" ] node [ id 2 label "é" ] node [ id 3 ] node [ id 4 ]\n'
            + "".join(f"edge [ source {i} target {i + 1} km 5 ]\n" for i in (1, 1, 2, 3))
            + "]",
            "attributes: km. Merged repeated edges: 1.",
        ),
    ],
)
def test_graphs_are_converted_and_changes_reported(text, note):
    assert note in convert("topology", text)
    assert edges() == CHAIN


@pytest.mark.parametrize("suffix", ["gml", "graphml", "edgelist", "adjlist"])
def test_what_networkx_writes_keeps_its_edges(suffix):
    graph = networkx.florentine_families_graph()
    getattr(networkx, f"write_{suffix}")(graph, f"in.{suffix}.gz")
    convert("topology", None, name=f"in.{suffix}.gz")
    names = [line.split("'")[1] for line in Path("out").read_text().splitlines() if line.startswith("#")]
    assert {frozenset((names[i], names[j])) for i, j in edges()} == set(map(frozenset, graph.edges))


@pytest.mark.parametrize(
    "text, format",
    [
        ("0 1 2\n1 2 3\n2 3 0\n", "edge-list"),
        ("1.0e+01 9.0e+00 0.5\r\n9.0e+00 2.0e+00 0.5\r\n1.0e+01 1.1e+01 2\r\n", "edge-list"),
        (",u,v\n0,2,3\n1,0,1\n2,1,2\n", "edge-list"),
        ("0 1 inf inf\n1 0 1 inf\ninf 1 0 1\ninf inf 1 0\n", "matrix"),
        ("a,b,c,d\n0,1,0,0\n1,0,1,0\n0,1,0,1\n0,0,1,0\n", "matrix"),
        ("1 0 2\n2 1 3\n0 1\n3 2\n", "adjacency-list"),
    ],
)
def test_a_table_that_fits_several_formats_needs_the_option(text, format):
    with pytest.raises(Error, match=f"--format {format}"):
        convert("topology", text)
    convert("topology", text, f"--format {format}")
    assert edges() == CHAIN


def test_an_adjacency_list_keeps_its_names_and_directions():
    networkx.write_adjlist(networkx.path_graph(["New York", "Lima"]), "in.adjlist")
    with pytest.raises(Error, match="names contain blanks"):
        convert("topology", None, name="in.adjlist")
    networkx.write_adjlist(networkx.cycle_graph([(0, 0), (0, 1), (1, 0)], networkx.DiGraph), "in.adjlist")
    convert("topology", None, "--directed", "in.adjlist")
    assert edges() == {(0, 1), (1, 2), (2, 0)}


def test_a_directed_graph_keeps_its_directions():
    convert("topology", "# Directed graph (each unordered pair of nodes is saved once)\n1 3\n3 2\n2 1\n")
    assert edges() == {(0, 2), (2, 1), (1, 0)}


@pytest.mark.parametrize(
    "text, message, note",
    [
        ("0 1\n1 0\n1 2\n2 3\n", "1 of its 3 edges in both", "Merged repeated edges: 1."),
        ("0 1\n1 2\n2 3\n7 8\n9 9\n", "3 connected components", "component: 3 (7, 8, 9)"),
        ("4 3\n0 1\n1 2\n2 3\n", "a header or an edge", "Skipped"),
        ("directed\n0 1\n1 2\n2 3\n", "4 strongly connected", "Undirected edges: 3"),
    ],
)
def test_an_ambiguous_graph_names_the_command_that_resolves_it(text, message, note):
    assert note in resolve(message, "topology", text)
    assert edges() == CHAIN


@pytest.mark.parametrize(
    "name, text",
    [
        ("in.csv", ',z #1,"b, c",São,\nz #1,0,20,40,\n"b, c",22,0,60,\nSão,42,62,0,\n'),
        ("in.tsv", "to\tn1\tn2\tn3\nn3\t40\t20\t1\nn2\t60\t1\t22\nn1\t1\t62\t42\n"),
        ("in.txt", "  a b c\na - 20ms 40ms\nb 22ms - 60ms\nc 42ms 62ms -\n"),
        ("in.txt", "0 20 40\n22 0 60\n42 62 0\n"),
        ("in.csv", ",20,40\n22,,60\n42,62,\n"),
        ("in.csv", "a;b;c\n0;20;40\n22;0;60\n42;62;0\n"),
        ("in.csv", "0;20,0;40,0\n22,0;0;60,0\n42,0;62,0;0\n"),
        ("in.csv", "a,0,20,40\nb,22,0,60\nc,42,62,0\n"),
        ("in.txt", "3\n0 20 40\n22 0 60\n42 62 0\n"),
        ("in.txt", "3 3\na b c\n0 20 40\n22 0 60\n42 62 0\n"),
        ("in.txt", "3\na 0 20 40\nb 22 0 60\nc 42 62 0\n"),
        ("in.json", "[[null, 20, 40], [22, null, 60], [42, 62, null]]"),
        ("in.json", '{"a": {"c": 40, "b": 20}, "b": {"a": 22, "c": 60}, "c": {"a": 42, "b": 62}}'),
    ],
)
def test_a_latency_matrix_keeps_its_order_and_directions(name, text):
    assert "Sites: 3. One-way latency: 10 to 31 ms" in convert("network", text, PINGS, name)
    assert latencies() == [10, 20, 11, 30, 21, 31]


@pytest.mark.parametrize(
    "text, option",
    [
        (",2,4\n2,,6\n4,6,\n", "--no-header"),
        ("1,2,3\n0,2,4\n2,0,6\n4,6,0\n", "--header"),
        ("7 5 9\n7 0 2 4\n5 2 0 6\n9 4 6 0\n", "--header"),
        ("0\n2 0\n4 6 0\n", ""),
        ("3\na\nb 2\nc 4 6\n", ""),
        ("0 2 4\n0 0 6\n-1 nan 0\n", ""),
    ],
)
def test_symmetric_and_triangular_matrices(text, option):
    options = "--unit s --one-way --bandwidth 1GB/s"
    if option:
        with pytest.raises(Error, match=option):
            convert("network", text, options)
    convert("network", text, f"{options} {option}")
    assert latencies() == [2000, 4000, 2000, 6000, 4000, 6000]


@pytest.mark.parametrize(
    "text, options, message",
    [
        ("a 0 2 6\nb 2 0 4\nc 6 4 0\n", "", "needs --unit"),
        (",0,1,2\n0,0,2,6\n1,2,0,4\n2,6,4,0\n", PINGS, "names or values"),
        ("0,1,2\n0,2,6\n2,0,4\n6,4,0\n", PINGS, "may number its columns"),
        ("0.0 11.0 25.0 70.0\n11 0 2 6\n25 2 0 4\n70 6 4 0\n", PINGS, "names or values"),
        ("0 2 *\n2 0 4\n* 4 0\n", PINGS, "no positive latency for 0 to 2"),
        ("0 2 0\n2 0 4\n0 4 0\n", f"{PINGS} --no-header", "no positive latency for 0 to 2"),
        ("from,to,rtt,speed\nx,y,1,9\nx,y,3,9\nx,z,6,9\ny,z,4,9\n", PINGS, "--column must name"),
        (",from,to,rtt\n0,x,y,2\n1,x,z,6\n2,y,z,4\n", PINGS, "--column must name"),
        (
            "graph [ node [ id 0 ] node [ id 1 ] node [ id 2 ] "
            "edge [ source 0 target 1 length 200 ] edge [ source 1 target 2 length 400 ] ]",
            "--unit km --one-way --bandwidth 1GB/s --column length",
            "no positive latency",
        ),
    ],
)
def test_ambiguous_latencies_name_the_command_that_resolves_them(text, options, message):
    resolve(message, "network", text, options)
    assert latencies() == [1, 3, 1, 2, 3, 2]


@pytest.mark.parametrize(
    "text, note",
    [
        (str(SHARDS), "Samples on no worker: 34 of 40."),
        ('{"c10": [1, 39, 4], "c2": [5.0, "0", 2], "c3": []}', "without samples: c3."),
        ('{"0": [5, 0, 2, NaN], "1": [1, 39, 4, null], "alpha": 0.5}', "without a list: alpha."),
        ("[[np.int64(5), 0, 2], [1, 39, 4]]", "Workers: 2."),
        ("{1: [5, 0, 2, -1], 2: (1, 39, 4)}", "Renumbered clients: 1 -> 0, 2 -> 1."),
    ],
)
def test_lists_of_indices_are_converted(text, note):
    assert note in convert("partition", text)
    assert shards() == SHARDS


@pytest.mark.parametrize("name", ["rows.npy", "rows.npz", "arrays.npz", "dict.npy", "list.pkl"])
def test_numpy_files_are_converted_and_pickles_need_consent(name):
    np.save("rows.npy", SHARDS)
    np.savez("rows.npz", SHARDS)
    np.savez("arrays.npz", *SHARDS)
    np.save("dict.npy", dict(enumerate(np.array(SHARDS))))
    Path("list.pkl").write_bytes(pickle.dumps(SHARDS))
    if name in ("dict.npy", "list.pkl"):
        resolve("pickled", "partition", None, name=name)
    else:
        convert("partition", None, name=name)
    assert shards() == SHARDS


def test_a_client_for_each_sample():
    convert("partition", json.dumps([1, 0] * 19 + [-1, np.nan]))
    assert shards() == [list(range(1, 38, 2)), list(range(0, 38, 2))]


@pytest.mark.parametrize(
    "content, message",
    [
        ([[6, 1, 3], [2, 40, 5]], "no client has sample 0"),
        ({"0": SHARDS[0], "1": SHARDS[1], "server": [7]}, "not all of 0, 1, server"),
        ({"train0": SHARDS[0], "train1": SHARDS[1], "val0": [7], "val1": [8]}, "not all of train0"),
        ({"ann": SHARDS[0], "bob": SHARDS[1]}, "not all of ann, bob"),
        ({"train": SHARDS, "test": [[1], [2]], "alpha": 0.1}, "not all of train, test"),
        ([{"train": shard, "test": [3]} for shard in SHARDS], "under train, test"),
    ],
)
def test_an_ambiguous_partition_names_the_command_that_resolves_it(content, message):
    resolve(message, "partition", json.dumps(content))
    assert shards() == SHARDS


@pytest.mark.parametrize(
    "content, options",
    [
        ([[5, 0, 2, 0, 0], [1, 39, 4, 0, 0]], "--zero-padded"),
        (PAIRS, "--columns 0 1"),
        (list(zip(*PAIRS)), "--columns 0 1"),
        ([{"index": sample, "client": client} for sample, client in PAIRS], "--columns index client"),
    ],
)
def test_other_layouts_of_a_partition_need_their_option(content, options):
    with pytest.raises(Error, match=options.split()[0]):
        convert("partition", json.dumps(content))
    convert("partition", json.dumps(content), options)
    assert shards() == SHARDS


def test_the_file_names_of_leaf_must_match_the_labels():
    _, labels = partition.read_labels(DATASET, None)
    users = {}
    for user, shard in enumerate(SHARDS):
        users[user] = {"x": [f"img_{i}_label_{labels[i]}.png" for i in shard], "y": labels[shard].tolist()}
    text = json.dumps({"users": [0, 1], "user_data": users})
    users[1]["y"][1] = 9
    with pytest.raises(Error, match="sample 39 the label 9"):
        convert("partition", json.dumps({"user_data": users}))
    convert("partition", text)
    assert shards() == SHARDS


@pytest.mark.parametrize(
    "kind, text, options, message",
    [
        ("topology", "# nothing\n", "", "no data"),
        ("topology", "New York Lima {}\nNew York Oslo {}\n", "", "names that contain blanks"),
        ("topology", "0 1 2\n1 2\n", "--format edge-list", "not an edge like the others"),
        ("topology", "node neighbours\n0 1 2\n1 2\n", "--format adjacency-list", "may be a header"),
        ("topology", "<graphml><graph", "", "NetworkX cannot read"),
        ("network", ",a,b\na,0,1\nc,1,0\n", PINGS, "is named b, c"),
        ("network", "0 1 2\n0 3\n0\n", PINGS, "row 1 has 2 values, in a matrix of 3 rows"),
        ("network", "0 1 2\n1 0 3\n", PINGS, "row 0 has 3 values"),
        ("network", "0 1 20\n0 2 30\n1 2 40\n", PINGS, "a matrix or links"),
        ("network", ",a,b\na,0,1h\nb,1,0\n", PINGS, "'1h', not a number of ms"),
        ("network", "0 1\n1 0\n", "--unit ms --round-trip --bandwidth 100", "not '100'"),
        ("partition", "[[0], [40]]", "", "index 40, but the dataset has 40 training samples$"),
        ("network", "0 2 lost\n2 0 4\nlost 4 0\n", PINGS, "'lost', not a number"),
        ("network", ",,\n2,,\n3,4,\n", PINGS, "include the diagonal"),
        ("partition", "[[0, 1, 1], [1, 0, 0]]", "", "mask"),
        ("partition", '{"Train": [1, 2], "Test": [3]}', "", "not all of Train, Test"),
        ("partition", "[[0.5], [1]]", "", "client 0 has 0.5"),
        ("partition", "[[true], [false]]", "", "client 0 has True"),
        ("partition", '{"a": [0], "a": [1]}', "", "repeats the keys a"),
        ("partition", "{'train': {0: [0], 1: [1], 0: [2]}}", "", "repeats the keys 0"),
        ("partition", "[[0, 1, 2], [2, 3]]", "", "--allow-repeats"),
        ("partition", "[[0], [1]]", "--clients (", "not a regular expression"),
        ("partition", "[[0], [1]]", "--columns a b", "must name two columns"),
        ("network", "a,b,rtt\nx,y,1\nx,z,6\n", PINGS, "--sites a b"),
        ("network", "a,b,t\nx,y,1\nx,z,6\n", PINGS, "needs a header and --column"),
        ("partition", "[3, 1, 2]", "", "one list of 3 values"),
    ],
)
def test_bad_files_leave_no_output(kind, text, options, message):
    with pytest.raises(Error, match=message):
        convert(kind, text, options)
    assert not Path("out").exists()


def test_nothing_is_overwritten():
    Path("out").write_text("precious")
    with pytest.raises(Error, match="already exists"):
        convert("topology", "0 1\n")
    assert Path("out").read_text() == "precious"


def test_the_driver_names_the_converter():
    Path("in.csv").write_text(",a,b\na,0,1\nb,1,0\n")
    Path("in.gz").write_bytes(gzip.compress(b"0 1\n"))
    for option, value, kind in [
        ("--topology", "file:in.csv", "topology"),
        ("--topology", "file:in.gz", "topology"),
        ("--network", "in.csv", "network"),
        ("--network", "in.gz", "network"),
        ("--skew", "file:in.csv", "partition"),
    ]:
        with pytest.raises(Error, match=f"skewbench convert {kind} in"):
            programs.output("train", "--dataset", DATASET, "--model", "mlp", option, value, "--out", "x.h5")


def test_a_run_reports_unused_sites_and_samples_and_counts_epochs_by_its_shards(cli):
    convert("network", ",a,b,c\na,0,1,1\nb,1,0,1\nc,1,1,0\n", PINGS, out="links.csv")
    assert "and stay so: 1." in convert("partition", "[[0, 1, 2, 3], [3, 4, 5, 39]]", "--allow-repeats")
    options = f"--dataset {DATASET} --model mlp --workers 2 --batch 4 --skew file:out --network links.csv --epochs 3"
    cli("train", "--ranks", "1", *options.split(), "--out", "x.h5")
    unused = "only 2 of the 3 sites of links.csv have a worker (unused: c/2)"
    with h5py.File("x.h5") as file:
        warning = read_attributes(file["environment"])["warning"]
        assert "uses 7 of 40 training samples, some of them repeatedly" in warning and unused in warning
        assert file["step"][-1] == 3
    assert unused in run("topology tree --network links.csv --workers 2 --out tree.txt")


@pytest.mark.parametrize(("zero", "delimiter", "has_names"), [("0", ",", False), ("0", " ", False), ("0.0", ",", True)])
def test_a_sparse_matrix_takes_few_bytes_per_cell(zero, delimiter, has_names):
    size = 400
    rows = [["1" if abs(row - column) == 1 else zero for column in range(size)] for row in range(size)]
    if has_names:
        names = [f"node{number}" for number in range(size)]
        rows = [["", *names], *([name, *row] for name, row in zip(names, rows))]
    Path("in.txt").write_text("\n".join(map(delimiter.join, rows)))
    options = topology.Options(None, None, None, None, None, largest_component=False)
    notes = []
    tracemalloc.start()
    topology.convert(Path("in.txt"), options, notes)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert notes[-1] == f"Workers: {size}. Undirected edges: {size - 1}."
    assert peak < 30 * size**2
