"""Tests the data frames of skewbench.read."""

import pytest

import skewbench
from tests.report.example_sweep import ExampleSweep

pandas = pytest.importorskip("pandas", reason="pandas is missing; `make python` installs it")


@pytest.mark.parametrize("by", [None, "worker", "class"])
def test_every_column_works_as_an_attribute(tmp_path, by):
    runs = ExampleSweep(tmp_path)
    names = ("count", "name", "metric_median", "metric_median_of_average")
    runs.write(recorded=dict.fromkeys(names, ("", [[1, 1], [1, 1]])), by_class=[[0.5] * 10] * 2)
    frame = skewbench.read(runs.folder, by=by)
    assert set(frame.columns).isdisjoint(dir(pandas.DataFrame) + dir(pandas.Series))
    if by is None:
        assert (frame.data_skew[0], frame.median_[0]) == ("iid", 1)
