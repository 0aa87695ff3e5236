"""Tests estimated costs by hand, and that they name the processors behind them."""

import pytest

from skewbench.papers import costs, tables
from skewbench.paths import ROOT
from skewbench.report import layout
from skewbench.results import stored

KNOWN = costs.Costs(
    {
        "datasets": {"d": [1000, 300, 8]},
        "flops": {"small 8": 10, "large 8": 1000, "larger 8": 2000},
        "per_core": {"A": {"small 8": 100}, "B": {"large 8": 10}},
    }
)


def case(model, dataset="d"):
    """It trains on 4000 samples. Two workers and their average evaluate 300 samples once and 30 twice: 360 more."""
    lengths = {"epochs": "4", "eval-every": "2", "eval-full": 1, "eval-samples": 30}
    return {"dataset": dataset, "model": model, "workers": "2"} | lengths


def test_work_by_hand():
    assert KNOWN.estimate([case("small")]) == costs.Estimate(43.6, {"A"})


def test_a_sum_names_all_its_processors():
    estimate = KNOWN.estimate([case("small"), case("large")])
    assert estimate.text() == "an estimated 0.13 core-hours on CPUs, from speeds measured on A and B"


def test_an_unmeasured_network_is_scaled_from_the_closest_and_names_its_processor():
    assert KNOWN.estimate([case("larger")]) == costs.Estimate(872, {"B"})


@pytest.mark.parametrize("unknown", [case("other"), case("small", dataset="quadratics")])
def test_an_unknown_network_or_dataset_has_no_estimate(unknown):
    assert KNOWN.estimate([case("small"), unknown]).hours == "-"


@pytest.mark.parametrize(
    ("key", "row"),
    [
        ("googlenet 32", "googlenet/none"),
        ("lenet 28", "lenet/group"),
        ("resnet20 32", "resnet20/batch"),
    ],
)
def test_the_speeds_follow_the_record_of_training_speeds(key, row):
    record = (ROOT / "results/timings/pytorch.txt").read_text().splitlines()
    [measured] = [line.split()[1] for line in record if line.startswith(row)]
    speed, _ = costs.Costs().speeds[key]
    assert speed == round(float(measured))


@pytest.mark.parametrize(
    ("model", "dataset"),
    [
        ("alexnet", "cifar10"),
        ("lenet", "cifar10"),
        ("lenet5", "fashion_mnist"),
        ("mlp", "fashion_mnist"),
        ("vgg11_relaysum", "cifar10"),
    ],
)
def test_the_estimates_follow_the_record_of_stored_runs(model, dataset):
    runs = [run for run in stored.runs() if (run.config["model"], run.config["dataset"]) == (model, dataset)]
    processor = costs.Costs().estimate([runs[0].config]).measured_on
    timed = [run for run in runs if run.core_seconds and not run.diverged]
    same = [run for run in timed if "{cpu} with {instruction_set}".format(**run.environment).startswith(processor)]
    estimate = costs.Costs().estimate([run.config for run in same])
    assert same and estimate.seconds == pytest.approx(sum(run.core_seconds for run in same), rel=0.2)


def test_the_list_of_tables_begins_with_those_that_ran_and_fits_a_terminal():
    block = tables.list_block()
    assert ["dpa-fashion-mnist", "Fashion-MNIST", "145 of 145", "10", "in part"] in block.rows
    assert ["relaysum-table3", "ImageNet-1k", "0 of 21", "34,000", "no"] in block.rows
    assert ["relaysum-figure2", "random quadratics", "300 of 300", "-", "possible"] in block.rows
    has_no_run = [row[2].startswith("0 ") for row in block.rows]
    assert has_no_run == sorted(has_no_run)
    assert "AMD EPYC with AVX-512" in block.notes[0] and "on CPUs" in block.notes[0]
    assert layout.as_text(block).splitlines()[0].endswith("verdict"), "the table is not cut into parts"
    assert max(map(len, layout.as_text(block).splitlines())) <= 80
