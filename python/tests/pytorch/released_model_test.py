"""Loads a model that version 3.0 has saved. python/tests/formats has the other formats."""

import pytest

import skewbench
from tests.fixture import ROOT


def test_a_model_of_version_3_loads():
    state = skewbench.load(ROOT / "python/tests/formats/3.0/finished.h5")
    assert state["output.weight"].shape == (3, 9)
    assert state["output.weight"][1, 0].item() == pytest.approx(2.2038398)
    assert state["output.bias"].tolist() == pytest.approx([-0.6220079, 1.1886982, -0.5667073])
