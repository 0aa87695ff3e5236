"""Tests how runs are matched to published cells, judged and shown."""

import math
import re
import types

import pytest

from skewbench import Error
from skewbench.papers import agreement, comparison, paper_runs, published, summary, tables
from skewbench.report import layout
from skewbench.results import stored
from skewbench.results.results_file import read_run
from tests.results.example_results import write_example

NORMS = "quagmire-norms"
SETUP = {  # of the paper behind that table
    "lr": "0.01",
    "epochs": "128",
    "batch": "20",
    "lr-schedule": "decay:64:0.1,decay:96:0.1",
    "weight-decay": "5e-4",
    "momentum-kind": "heavy_ball",
    "running-stats": "mixed",
    "pixels": "0..255-mean",
}


@pytest.fixture(autouse=True)
def write(no_runs):
    """Writes an own run of a sweep that ends at an accuracy."""

    def write_run(options, accuracy, sweep=NORMS, **more):
        common = {"algorithm": "all_reduce_sgd", "topology": "complete", "workers": "5", "dataset": "cifar10"}
        return write_example(no_runs / sweep, common | options, accuracy=[[0.1] * 5, [accuracy] * 5], **more)

    return write_run


def write_as_published(write, accuracies, **options):
    return [write(SETUP | options | {"seed": str(seed)}, accuracy) for seed, accuracy in enumerate(accuracies, 1)]


def compared(name):
    table = published.load_table(name)
    return table, comparison.compare(table, paper_runs.runs_of(table).outcomes)


def row(cell, name=NORMS, block=0):
    """Returns the columns published, ours and verdict."""
    shown = tables.table_blocks(*compared(name))[block]
    found = next(row for row in shown.rows if f"{row[0]}/{row[1]}" == cell)
    columns = dict(zip(shown.header, found))
    return [columns["published"], columns.get("ours") or "-", columns["verdict"]]


def grid(name):
    """Returns the cells of the paper's grid by their row."""
    rows = summary.block(*compared(name)).rows
    return {label: [" ".join(cell.split()) for cell in cells] for label, *cells in rows}


def text(name=NORMS):
    """Returns the whole table in one line, and checks that it fits a terminal."""
    shown = "\n".join(map(layout.as_text, tables.table_blocks(*compared(name))))
    assert max(map(len, shown.splitlines())) <= 80
    return " ".join(shown.split())


def test_cells_without_a_run_say_not_run():
    assert row("BSP, GroupNorm/iid") == ["78.9", "-", "not run"]
    assert text().count("78.9") == 1


def test_stored_runs_of_every_network_reach_their_table():
    models = ["alexnet", "googlenet", "lenet", "resnet20_quagmire", "mlp"]
    outcomes = {model: types.SimpleNamespace(options={"dataset": "cifar10", "model": model}) for model in models}
    for name, wanted in (("quagmire-models", models[:4]), ("skewscout-savings", models[:2]), (NORMS, ["lenet"])):
        assert list(comparison.stored_for(published.load_table(name), outcomes)) == wanted


def test_the_same_set_up_gets_a_verdict_by_the_interval_of_its_seeds(write):
    write_as_published(write, [0.788, 0.790, 0.792])  # 79.0 +- 4.3027 * 0.2 / sqrt(3)
    assert row("BSP, GroupNorm/iid") == ["78.9", "79.0 ± 0.20 n=3", "agrees"]
    assert "+0.10 [-0.40, +0.60]" in text()


def test_only_runs_in_the_published_set_up_reduce_what_is_missing(write):
    write_as_published(write, [0.788, 0.790])
    write(SETUP | {"norm": "batch", "epochs": "1"}, 0.5)
    cost = r"missing runs: 46, an estimated \d+ core-hours on CPUs, from speeds measured on AMD EPYC"
    assert re.search(cost + ".*skewbench data fetch cifar10. Command: skewbench paper run quagmire-norms", text())
    assert "missing runs: 20," in text("fedavg-fashion-mnist")  # its 18 cells share 4 cases


def test_an_unfinished_run_does_not_count(write):
    write(SETUP, 0.79, state="running")
    assert row("BSP, GroupNorm/iid") == ["78.9", "-", "not run"]


def test_a_cell_lists_its_runs_with_the_ids_that_rerun_takes(write):
    first, second = write_as_published(write, [0.788, 0.790])
    stored.add(NORMS, read_run(first))
    first.unlink()
    rows = tables.cell_block(*compared(NORMS), "BSP, GroupNorm/iid").rows
    assert [row[1:] for row in rows] == [
        [1, "0.01", "78.8", first.stem[-8:], "stored"],
        [2, "0.01", "79", second.stem[-8:], "yours"],
    ]
    assert stored.find(rows[0][4]).options["seed"] == "1"
    with pytest.raises(Error, match="no cell 'BSP'"):
        tables.cell_block(*compared(NORMS), "BSP")


def test_the_stored_runs_of_a_variant_count(write):
    (path,) = write_as_published(write, [0.788])
    stored.add("quagmire-two-workers", read_run(path))
    path.unlink()
    assert row("BSP, GroupNorm/iid")[1] == "78.8 n=1"


def test_a_cell_without_a_verdict_shows_our_number_and_the_reason(write):
    options = {"algorithm": "dgc:stage=8", "norm": "batch", "lr": "0.002", "running-stats": "sparse"}
    write_as_published(write, [0.630, 0.631, 0.632], **options)  # these would agree
    assert row("DGC, BatchNorm/iid") == ["63.1", "63.1 ± 0.10 n=3", "no verdict"]
    assert [row("DGC, BatchNorm/label 100 %")[2], row("DGC, GroupNorm/iid")[2]] == ["no verdict", "not run"]
    assert "no verdict for 'DGC, BatchNorm': another algorithm" in text()


def test_a_cell_of_the_grid_can_have_two_marks(write):
    options = {"algorithm": "dgc:stage=8", "norm": "batch", "lr": "0.002", "running-stats": "sparse"}
    write_as_published(write, [0.1, 0.1, 0.1], **options)
    assert grid(NORMS)["DGC, BatchNorm"] == ["63.1 / 10.0*‡", "10.0 / -"]


def test_one_seed_is_undecided(write):
    write(SETUP, 0.789)
    assert row("BSP, GroupNorm/iid") == ["78.9", "78.9 n=1", "undecided"]


def test_another_set_up_is_shown_and_explained_but_not_compared(write):
    write(SETUP | {"dataset": "fashion_mnist", "norm": "batch", "skew": "label-mod"}, 0.371)
    assert row("BSP, BatchNorm/label 100 %") == ["67.1", "37.1 n=1", "not comparable"]
    assert "dataset cifar10 / fashion_mnist" in text()
    assert "epochs 128" not in text()


def test_an_option_that_the_paper_does_not_have_is_another_set_up(write):
    write_as_published(write, [0.500, 0.501, 0.502], codec="sign", device="cuda")
    assert row("BSP, GroupNorm/iid") == ["78.9", "50.1 ± 0.10 n=3", "not comparable"]
    assert "published / ours: codec not set / sign -" in text()
    write_as_published(write, [0.76, 0.80])
    assert row("BSP, GroupNorm/iid")[1].startswith("78.0 ±")


def test_the_closest_set_up_is_chosen(write):
    write_as_published(write, [0.9, 0.9, 0.9], dataset="fashion_mnist")
    write_as_published(write, [0.76, 0.80])
    assert row("BSP, GroupNorm/iid")[1].startswith("78.0 ±")


def test_of_two_set_ups_as_close_the_one_with_more_seeds_is_chosen(write):
    write_as_published(write, [0.76, 0.80], epochs="1")
    write_as_published(write, [0.9], epochs="2")
    assert row("BSP, GroupNorm/iid")[1].startswith("78.0 ±")


def test_published_and_other_learning_rates_are_two_tables(write):
    name = "relaysum-table2"
    options = {"algorithm": "relaysgd", "topology": "double_binary_trees:pytorch", "skew": "dirichlet-published:1"}
    write(options | {"momentum": "0", "lr": "1.2"}, 0.80, name)
    write(options | {"momentum": "0", "lr": "0.3"}, 0.85, name)
    assert [row("RelaySGD/alpha 1", name, block)[1] for block in (0, 1)] == ["80.0 n=1", "85.0 n=1"]
    assert re.search("at the paper's learning rates.*at our own learning rates", text(name))
    assert grid(name)["RelaySGD"][:2] == ["", "87.4 / 80.0!"], "the paper's learning rate, in another set-up"


def test_a_cell_without_its_number_shows_ours_and_prefers_a_tuned_learning_rate(write):
    name, cell = "qgm-cifar10", "GroupNorm, DSGDm-N/ring of 16: alpha 1"
    options = next(one.setup for one in published.load_table(name).cells if one.name == cell)
    write(options | {"lr": "0.8"}, 0.80, name)
    assert grid(name)["GroupNorm, DSGDm-N"][:2] == ["? / -", "? / 80.0*"]
    assert row(cell, name) == ["?", "80.0 n=1", "no verdict"]
    assert "at assumed learning rates" in text(name) and "the paper's learning rates" not in text(name)
    assert agreement.accuracy_points(*compared(name)) == []
    write(options | {"lr": "0.2"}, 0.85, name)
    assert grid(name)["GroupNorm, DSGDm-N"][1] == "? / 85.0*†"


def test_evaluations_on_a_part_of_the_test_set_are_not_compared(write):
    for name in ("relaysum-table2", NORMS):  # the first averages two evaluations, and one of ours is on a subset
        write({"workers": "16", "momentum": "0"}, 0.80, name)
    assert "test images all / a subset" in text("relaysum-table2")
    assert "test images" not in text()


def write_quadratics(folder, losses=(9, 4, 3), **options):
    common = {"dataset": "quadratics", "workers": "6", "momentum": "0", "weight-decay": "0"}
    write_example(folder, common | options, accuracy=[[math.nan] * 6] * 3, loss_of_average=losses, lowest_loss=3)


@pytest.mark.parametrize(
    "change, wanted",
    [
        ({}, ["10.0 n=1", "differs"]),
        ({"eval-every": "10"}, ["10.0 n=1", "not comparable"]),
        ({"lr": "1"}, ["-", "not run"]),
        ({"seed": "10"}, ["-", "not run"]),
        ({"dataset": "quadratics"}, ["-", "not run"]),
    ],
)
def test_an_exact_table_judges_only_the_published_runs(no_runs, change, wanted):
    name = "relaysum-figure2"
    cell = next(cell for cell in published.load_table(name).cells if cell.name == "RelaySGD, chain/6")
    options = cell.setup | {option: str(value) for option, value in cell.exact.options(0).items()}
    write_quadratics(no_runs / name, [9, 3, 3], model="quadratics", norm="none", **(options | change))
    assert row(cell.name, name)[1:] == wanted


def test_quadratics_fill_no_cell_of_accuracy(no_runs):
    write_quadratics(no_runs / "relaysum-table2", algorithm="all_reduce_sgd", topology="complete")
    assert row("all-reduce/iid", "relaysum-table2")[1:] == ["-", "not run"]


def test_a_diverged_run_counts_as_chance_accuracy(write):
    write(SETUP, 0.80, verdict="DIVERGED")
    assert row("BSP, GroupNorm/iid") == ["78.9", "10.0 n=1", "undecided"]
    assert "-68.90" in text() and "1 of 1" in text()


def test_a_ratio_pairs_runs_that_differ_only_in_the_algorithm(write):
    name, cell = "skewscout-savings", "AlexNet/label 60 %"
    options = SETUP | {"model": "alexnet", "norm": "none", "skew": "label:60", "lr": "0.001"}
    write(options | {"algorithm": "skewscout"}, 0.80, name, payload_per_step=100)
    write(options | {"seed": "2"}, 0.80, name)
    write(options | {"all-reduce": "library"}, 0.80, name)
    assert row(cell, name) == ["19.9", "-", "no baseline"]
    write(options, 0.80, name, payload_per_step=1000)
    assert row(cell, name) == ["19.9", "10.0 n=1", "not comparable"]
    assert "a wide range, for lack of evaluations" in text(name)


def test_a_cell_holds_one_build(write):
    write_as_published(write, [0.7, 0.7])
    write(SETUP | {"seed": "3"}, 0.5, build="edited", started="2999-01-01T00:00:00Z")
    assert row("BSP, GroupNorm/iid")[1] == "50.0 n=1"
    assert "only your latest build counts" in layout.as_csv(summary.block(*compared(NORMS)))


def test_a_smoke_test_fills_the_cells_of_the_models_it_replaces(write):
    options = SETUP | {"algorithm": "fedavg", "dataset": "fashion_mnist"}  # with LeNet and group norm
    write(options, 0.60, "quagmire-models")
    assert row("AlexNet, FedAvg/iid", "quagmire-models")[1:] == ["-", "not run"]
    write(options, 0.60, "quagmire-models-small")
    assert row("AlexNet, FedAvg/iid", "quagmire-models")[1:] == ["60.0 n=1", "not comparable"]
