"""Our curves beside those of RelaySum's Fig. 4."""

from types import SimpleNamespace

import numpy as np
import pytest

from analysis import relaysum_curves
from skewbench import Error


def run_of(algorithm: str, epochs: range, momentum: str = "0.9") -> SimpleNamespace:
    """Returns a run whose accuracy is 50 % plus its epoch."""
    return SimpleNamespace(
        id="0123abcd",
        config={"algorithm": algorithm, "momentum": momentum},
        rows={"step": 97 * np.array(epochs)},
        accuracy_percent=lambda: 50.0 + np.array(epochs),
    )


def test_values_are_paired_by_epoch(tmp_path):
    found = relaysum_curves.curves([run_of("relaysgd", range(0, 21, 2)), run_of("all_reduce_sgd", range(0, 21, 4))])
    rows = relaysum_curves.table(found).rows
    assert ["all-reduce", "12", "77.5", "62.0", "-15.5"] in rows
    assert ["RelaySGD", "8", "43.8", "58.0", "+14.2"] in rows
    relaysum_curves.draw({"Two runs": found}, tmp_path / "curves.svg")
    figure = (tmp_path / "curves.svg").read_text()
    assert "RelaySGD" in figure
    assert figure.count("stroke-width: 6") == 2  # the published bands


def test_a_run_without_momentum_is_compared_with_its_own_curve():
    found = relaysum_curves.curves([run_of("all_reduce_sgd", range(0, 21, 4), momentum="0")])
    assert [curve.method for curve in found] == ["all-reduce without momentum"]
    assert found[0].published[-1] == 62.64


def test_a_missing_run_or_evaluation_is_named():
    found = relaysum_curves.curves([run_of("all_reduce_sgd", range(0, 21, 4))])
    assert "RelaySGD has no stored run yet" in relaysum_curves.table(found).notes
    with pytest.raises(Error, match="0123abcd of all_reduce_sgd was not evaluated after epoch 20"):
        relaysum_curves.curves([run_of("all_reduce_sgd", range(0, 17, 4))])


def evaluations_up_to(last_epoch: int) -> relaysum_curves.Evaluations:
    """Returns the rows of a run whose mean worker has 50 % plus its epoch, and whose worst worker has 40 %."""
    return [
        {"alpha": "0.01", "epoch": str(epoch), "accuracy_mean": str(0.5 + epoch / 100), "accuracy_worst": "0.4"}
        for epoch in range(0, last_epoch + 1, 4)
    ]


def test_an_unfinished_run_is_compared_as_far_as_it_came():
    runs = {
        ("RelaySGD", "1"): evaluations_up_to(48),
        ("RelaySGD", "2"): evaluations_up_to(4),
        ("quasi-global momentum", "1"): evaluations_up_to(48),
    }
    assert relaysum_curves.unfinished_table(runs).rows == [
        ["RelaySGD, α 0.01", "1", "48", "40.0", "98.0", "14.2"],
        ["RelaySGD, α 0.01", "2", "4", "40.0", "54.0", "-"],
        ["quasi-global momentum, α 0.01", "1", "48", "40.0", "98.0", "-"],
    ]


def test_the_longest_attempt_of_the_method_is_chosen():
    runs = {
        ("RelaySGD", "1"): evaluations_up_to(8),
        ("RelaySGD", "2"): evaluations_up_to(20),
        ("RelaySGD", "3"): evaluations_up_to(12),
        ("quasi-global momentum", "1"): evaluations_up_to(48),
    }
    assert relaysum_curves.longest_curve("RelaySGD", runs).epochs[-1] == 20


def test_the_distance_counts_in_both_directions():
    evaluations = evaluations_up_to(12)
    evaluations[-1]["accuracy_mean"] = "0.392"  # published: 59.2 %
    assert relaysum_curves.unfinished_table({("RelaySGD", "1"): evaluations}).rows[0][-1] == "20.0"
