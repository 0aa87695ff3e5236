"""Tests the data frames of skewbench.read."""

import re

import pytest

import skewbench
from skewbench.paths import ROOT
from tests.report.example_sweep import NAN, ExampleSweep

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


def test_the_manuals_recipe_gives_a_diverged_run_its_last_value(tmp_path, monkeypatch):
    ExampleSweep(tmp_path / "results/runs/first").write([[0.1, 0.1], [0.8, 0.8], [NAN, NAN]], verdict="DIVERGED")
    monkeypatch.chdir(tmp_path)
    (recipe,) = re.findall(r"```python\n(.*?)```", (ROOT / "docs/reports.md").read_text(encoding="utf-8"), re.DOTALL)
    variables = {}
    exec(recipe, variables)
    assert variables["final"].accuracy.isna().tolist() == [True]


def test_a_name_gets_no_apostrophe_for_spreadsheets(tmp_path):
    ExampleSweep(tmp_path).write(options={"model": "=1+1"})
    assert set(skewbench.read(tmp_path).model) == {"=1+1"}
