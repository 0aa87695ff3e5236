"""Our curves beside those of RelaySum's Fig. 4."""

from types import SimpleNamespace

import numpy as np
import pytest

from analysis import relaysum_curves
from skewbench import Error

STRONG_SKEW = "file:relaysum-0.01-seed1.h5@0f12bb33"


def run_of(algorithm: str, epochs: range, momentum: str = "0.9", skew: str = "iid") -> SimpleNamespace:
    """Returns a run whose accuracy is 50 % plus its epoch."""
    return SimpleNamespace(
        id="0123abcd",
        config={"algorithm": algorithm, "momentum": momentum, "skew": skew, "seed": "1"},
        rows={"step": 97 * np.array(epochs)},
        accuracy_percent=lambda: 50.0 + np.array(epochs),
    )


def test_values_are_paired_by_epoch(tmp_path):
    runs = [run_of("relaysgd", range(0, 21, 2), skew=STRONG_SKEW), run_of("all_reduce_sgd", range(0, 21, 4))]
    found = relaysum_curves.curves(runs, 20)
    rows = relaysum_curves.table(found, 20).rows
    assert ["all-reduce", "12", "77.5", "62.0", "-15.5"] in rows
    assert ["RelaySGD", "8", "43.8", "58.0", "+14.2"] in rows
    relaysum_curves.draw({"Two runs": found}, tmp_path / "curves.svg")
    figure = (tmp_path / "curves.svg").read_text()
    assert "RelaySGD" in figure
    assert figure.count("stroke-width: 6") == 2  # the published bands


def test_a_run_without_momentum_is_compared_with_its_own_curve():
    found = relaysum_curves.curves([run_of("all_reduce_sgd", range(0, 21, 4), momentum="0")], 20)
    assert [curve.method for curve in found] == ["all-reduce without momentum"]
    assert found[0].published[-1] == 62.64


def test_a_missing_run_or_evaluation_is_named():
    found = relaysum_curves.curves([run_of("all_reduce_sgd", range(0, 21, 4))], 20)
    assert "RelaySGD has no stored run of 20 epochs" in relaysum_curves.table(found, 20).notes
    with pytest.raises(Error, match="0123abcd of all-reduce was not evaluated after epoch 20"):
        relaysum_curves.curves([run_of("all_reduce_sgd", range(0, 17, 4))], 20)


def test_a_run_with_another_skew_is_not_compared():
    run = run_of("relaysgd", range(0, 21, 4), skew="file:relaysum-1-seed1.h5@01234567")
    assert relaysum_curves.curves([run], 20) == []


def test_the_stored_full_run_is_compared_up_to_the_last_published_epoch(capsys):
    relaysum_curves.main([], standalone_mode=False)
    assert "| RelaySGD | 196 | 89.0 | 89.1 | +0.1 |" in capsys.readouterr().out
