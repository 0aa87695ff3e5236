"""Tests the sentences that open a report, above all that they claim nothing that the runs do not show."""

import pytest

from skewbench.report import answer, tuning
from skewbench.report.result_table import Grid
from tests.report.example_sweep import NAN, ExampleSweep


@pytest.fixture
def runs(tmp_path):
    return ExampleSweep(tmp_path / "s")


def write(runs, algorithm, *seeds, verdict="PASSED", **options):
    for seed, value in enumerate(seeds):
        runs.write(
            [[0.1, 0.1], [value, value]], {"algorithm": algorithm, "seed": str(seed), **options}, verdict=verdict
        )


def test_a_single_run_is_no_comparison(runs):
    write(runs, "relaysgd", 0.8)
    assert answer.summary(runs.grid()) == ["On IID data, RelaySGD ends with an accuracy of 80.0 %."]
    assert answer.cautions(runs.grid())[0].startswith("This is one seed")


def test_methods_are_ranked_at_the_strongest_skew(runs):
    for algorithm, even, skewed in (("d_psgd", 0.9, 0.3), ("relaysgd", 0.85, 0.83), ("all_reduce_sgd", 0.88, 0.89)):
        write(runs, algorithm, even)
        write(runs, algorithm, skewed, skew="label:100")
    assert answer.summary(runs.grid()) == [
        "At the skew label:100, All-reduce has the highest accuracy: 89.0 %. D-PSGD comes last, with 30.0 %.",
        "From iid to label:100, D-PSGD loses the most: 60.0 points. All-reduce and RelaySGD lose less than 3 points.",
    ]
    assert answer.cautions(runs.grid()) == ["Each number comes from one seed, so small differences may be chance."]


def test_a_lead_within_the_noise_is_called_so(runs):
    # The standard error of a difference is 1.414, and t is 4.303 for two degrees of freedom: 6.08 points.
    write(runs, "relaysgd", 0.79, 0.81)
    write(runs, "sgp", 0.73, 0.75)
    write(runs, "d_psgd", 0.728, 0.748)
    assert "Its lead over SGP may be chance." in answer.summary(runs.grid())[0]
    assert answer.cautions(runs.grid()) == []


def test_a_collapsed_seed_is_shown_where_it_hides_a_gap(runs):
    write(runs, "relaysgd", 0.9, 0.901)
    write(runs, "sgp", 0.8, 0.801)
    write(runs, "d_psgd", 0.1, 0.85)
    assert answer.summary(runs.grid())[0].endswith("comes last, with 47.5 %. Its seeds range from 10 to 85.")


def test_methods_are_compared_at_equal_workers(runs):
    write(runs, "d_psgd", 0.9, workers="4")
    write(runs, "d_psgd", 0.3, workers="32")
    write(runs, "relaysgd", 0.8, workers="32")
    assert answer.summary(runs.grid()) == [
        "On IID data with 32 workers, RelaySGD has the highest accuracy: 80.0 %. D-PSGD has 30.0 %.",
        "From 4 to 32 workers, D-PSGD goes from 90.0 to 30.0 %.",
    ]
    write(runs, "d_psgd", 0.8, workers="4", skew="label:100")
    write(runs, "d_psgd", 0.2, workers="32", skew="label:100")
    assert answer.summary(runs.grid())[1:] == [
        "From iid to label:100 with 32 workers, D-PSGD loses 10.0 points.",
        "From 4 to 32 workers at label:100, D-PSGD goes from 80.0 to 20.0 %.",
    ]


def test_diverged_missing_and_nan_runs_never_lead(runs):
    write(runs, "mine", 0.9, verdict="DIVERGED")
    write(runs, "sgp", NAN)
    assert answer.summary(runs.grid()) == ["No run has a result to show."]
    write(runs, "d_psgd", 0.5)
    grid = Grid(runs.load({"algorithm": "relaysgd"}).cases)
    assert answer.summary(grid) == [
        "mine diverged. This summary leaves out every setting with a diverged seed.",
        "On IID data, D-PSGD ends with an accuracy of 50.0 %.",
    ]
    assert answer.cautions(grid)[1:] == ["1 of 4 runs diverged: mine.", "1 of 4 runs did not finish: 1 missing."]


def test_the_lowest_loss_leads_unless_the_tasks_differ(runs):
    for algorithm, loss in (("d_psgd", 0.5), ("relaysgd", 0.25)):
        runs.write([[NAN, NAN]] * 2, {"algorithm": algorithm}, loss_of_average=[2, loss])
    assert answer.summary(runs.grid()) == ["With 2 workers, RelaySGD has the lowest loss: 0.25. D-PSGD has 0.5."]
    runs.write([[NAN, NAN]] * 2, {"dataset": "quadratics"}, loss_of_average=[2, 0.1])
    assert "do not rank them" in answer.summary(runs.grid())[0]


def test_runs_that_stop_at_a_target_are_not_ranked(runs):
    write(runs, "d_psgd", 0.81, **{"stop-at": "0.8"})
    write(runs, "relaysgd", 0.8, **{"stop-at": "0.8"})
    assert "do not rank them" in answer.summary(runs.grid())[0]


@pytest.mark.parametrize(
    ("change", "is_noted"),
    [
        ({}, True),  # a result from before the option
        ({"shard-order": "sequential", "skew": "label:80"}, True),
        ({"shard-order": "random"}, False),
        ({"topology": "complete"}, False),
        ({"topology": "random_regular:4:1"}, False),  # neighbours are random already
        ({"topology": "stl_fw:3"}, False),  # the graph is fitted to the shards
        ({"skew": "dirichlet:0.1"}, False),
        ({"skew": "label:0"}, False),
    ],
)
def test_a_sorted_label_split_on_a_sparse_graph_is_noted(runs, change, is_noted):
    write(runs, "d_psgd", 0.5, **{"workers": "16", "topology": "ring", "skew": "label:100"} | change)
    cautions = " ".join(answer.cautions(runs.grid()))
    assert ("sorted by class" in cautions) == is_noted
    assert ("--shard-order random" in cautions) == is_noted


def test_only_methods_at_a_shared_learning_rate_get_tuning_advice(runs):
    write(runs, "d_psgd", 0.8, lr="0.3")
    write(runs, "d_psgd", 0.7, lr="0.3", workers="4")
    assert tuning.advice(runs.load(), runs.grid()) is None
    write(runs, "relaysgd", 0.1, lr="0.3", verdict="DIVERGED")
    assert "share one learning rate (0.3)" in tuning.advice(runs.load(), runs.grid()).text
    write(runs, "relaysgd", 0.9, lr="0.1")
    assert tuning.advice(runs.load(), runs.grid()) is None


@pytest.mark.parametrize(
    ("algorithm", "change"), [("relaysgd", {"skew": "label:50", "lr": "0.1"}), ("d_psgd", {"drop": "0.1"})]
)
def test_no_tuning_advice_without_two_methods_in_one_setting(runs, algorithm, change):
    options = {"lr": "0.3", "drop": "0"}
    write(runs, "d_psgd", 0.8, **options)
    write(runs, algorithm, 0.7, **options | change)
    assert tuning.advice(runs.load(), runs.grid()) is None


def test_a_run_without_a_shard_order_counts_as_sequential_beside_both_orders(runs):
    options = {"workers": "16", "topology": "ring", "skew": "label:100"}
    write(runs, "d_psgd", 0.5, **options | {"skew": "iid"})
    for order in ("sequential", "random"):
        write(runs, "d_psgd", 0.5, **options | {"shard-order": order})
    grid = runs.grid()
    assert [row.options["shard-order"] for row in grid.rows] == ["random", "sequential"]
    assert answer.cautions(grid)[-1].endswith("can exaggerate the cost of skew.")


def test_methods_with_equal_values_tie(runs):
    write(runs, "d_psgd", 1, 1)
    write(runs, "relaysgd", 1, 1)
    assert answer.summary(runs.grid()) == ["On IID data, D-PSGD and RelaySGD tie with an accuracy of 100.0 %."]
    write(runs, "sgp", 0.5, 0.5)
    assert answer.summary(runs.grid()) == [
        "On IID data, D-PSGD and RelaySGD tie for the highest accuracy: 100.0 %. SGP comes last, with 50.0 %."
    ]
