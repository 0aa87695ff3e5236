"""Tests what reports and `sweep status` show for runs of the user's code."""

import zlib

import h5py
import pytest

from skewbench.report.result_table import Grid
from skewbench.sweep import sweep_cases, sweeps
from skewbench.sweep.case import Case
from skewbench.sweep.expansion import Sweep
from tests.report.example_sweep import ExampleSweep
from tests.results.example_results import BUILD, DEFAULTS, case_string


def options(version, seed):
    return {"model": f"mine.py@{version:08x}", "seed": str(seed)}


@pytest.fixture
def runs(tmp_path):
    return ExampleSweep(tmp_path)


def test_an_edited_file_is_named_and_its_versions_never_share_a_table(runs, monkeypatch, capsys):
    runs.write(options=options(0, 3), started="2020-01-01T00:00:00Z")
    for seed in (1, 2):
        runs.write(options=options(1, seed))
    expected = [options(2, seed) for seed in (1, 2, 3, 4)]
    outcomes = runs.load(*expected).cases
    assert [outcome.state for outcome in outcomes] == ["OUTDATED", "OUTDATED", "MISSING", "MISSING"]
    assert len(Grid(outcomes).rows) == 1 and outcomes[0].edited == ["mine.py"]

    runs.write(options=expected[0])
    results = runs.load(*expected)
    assert [outcome.state for outcome in results.cases] == ["PASSED", "MISSING", "MISSING", "MISSING"]
    assert results.notes == ["mine.py changed; results of other versions, not shown: 3"]
    assert "mine.py differs between these runs" in runs.text()

    monkeypatch.setattr(sweeps, "RUNS", runs.folder.parent)
    cases = [Case(outcome.case, {}, outcome.options, BUILD) for outcome in results.cases]
    sweeps.status(Sweep(runs.folder.name, cases=cases))
    output = capsys.readouterr().out.lower()
    assert "mine.py changed after 2" in output and "1 missing, 2 outdated" in output


def test_an_edited_file_with_a_new_learning_rate_supersedes_its_earlier_result(runs):
    runs.write(options=options(1, 1) | {"lr": "0.4"})
    config = DEFAULTS | {"workers": "2"} | options(2, 1) | {"lr": "0.2"}
    cases = [Case(case_string(config), {}, config, BUILD)]
    results = sweep_cases.collect("s", runs.folder, cases, tuned=cases)
    assert [outcome.state for outcome in results.cases] == ["MISSING"]
    assert results.notes == ["results in this folder at other or expired learning rates, and not shown: 1"]


def test_a_case_with_chosen_defaults_supersedes_the_one_without(runs):
    chosen = {"last-round": "average", "shard-order": "random"}

    def load(version):
        configs = [DEFAULTS | {"workers": "2"} | options(version, seed) | chosen for seed in (1, 2, 3)]
        cases = [Case(case_string(config), {}, config, BUILD) for config in configs]
        results = sweep_cases.collect("s", runs.folder, cases)
        assert len(Grid(results.cases).rows) == 1
        return [outcome.state for outcome in results.cases], results

    for seed in (1, 2):
        runs.write(options=options(1, seed))
    defaults = ["the default of last-round", "the default of shard-order"]
    for version, files in ((1, []), (2, ["mine.py"])):
        states, results = load(version)
        assert states == ["OUTDATED", "OUTDATED", "MISSING"]
        assert results.cases[0].edited == files + defaults

    runs.write(options=options(1, 1) | chosen)
    states, results = load(1)
    assert states == ["PASSED", "MISSING", "MISSING"]
    assert results.notes == [f"{', '.join(defaults)} changed; results of other versions, not shown: 2"]
    states, results = load(2)
    assert states == ["OUTDATED", "MISSING", "MISSING"] and results.cases[0].edited == ["mine.py"]
    assert len(runs.load(options(1, 1) | chosen).cases) == 3  # a stated value supersedes nothing


def test_the_report_of_a_folder_names_an_edited_file(runs):
    task = runs.folder / "mine.py"
    with h5py.File(runs.write(options=options(zlib.crc32(b"before"), 1)), "r+") as file:
        file["environment"].attrs["argv"] = f"train --task={task}:width=3"
    for content, edited in (("before", []), ("after", ["mine.py"])):
        task.write_text(content)
        assert sweep_cases.load_folder(runs.folder, check_build=True).cases[0].edited == edited


def test_a_report_says_what_it_has_not_checked_and_repeats_the_note_on_the_test_loss(runs):
    with h5py.File(runs.write(options=options(1, 1)), "r+") as file:
        file["environment"].attrs["user_sources"] = "0000000a:task:task():task()"
        file["environment"].attrs["task_notes"] = "dropped input\nthe test loss is a mean over batches"
    text = runs.text(options(1, 1))
    assert "not checked" in text and "mine.py: the test loss is a mean over batches" in text
    assert "dropped input" not in text


def test_runs_of_one_seed_with_other_data_are_told_apart(runs):
    for algorithm, seed, checksum in (("d2", 1, "a"), ("d2", 2, "b"), ("d_psgd", 2, "c")):
        with h5py.File(runs.write(options=options(1, seed) | {"algorithm": algorithm}), "r+") as file:
            file["environment"].attrs["user_sources"] = f"{checksum}:task:task():task() a:task:task(seed1):task()"
    labels = [outcome.options["sources"] for outcome in sweep_cases.load_runs([runs.folder], "").cases]
    assert sorted(labels) == ["", "task()@b", "task()@c"]
