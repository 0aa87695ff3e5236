"""Fixtures of the tests of several folders."""

import pytest

from skewbench.results import stored
from skewbench.sweep import sweep_cases


@pytest.fixture
def no_runs(tmp_path, monkeypatch):
    """Hides the suite's stored runs and the user's own. Returns the folder in which own runs are now looked for."""
    monkeypatch.setattr(stored, "SHIPPED", tmp_path / "stored")
    monkeypatch.setattr(stored, "FOLDER", tmp_path / "stored")
    monkeypatch.setattr(sweep_cases, "RUNS", tmp_path / "runs")
    return tmp_path / "runs"
