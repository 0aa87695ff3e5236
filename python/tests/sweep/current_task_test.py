"""Tests that what a sweep finds out about a task reaches the commands that do not build it."""

import h5py
import pytest

from skewbench import user_sources
from skewbench.results.results_file import read_run
from skewbench.sweep import current_task, sweep_cases
from skewbench.sweep.case import Case
from tests.results.example_results import write_example


@pytest.mark.parametrize(
    "checksums, now, later",
    [
        (["old"], "PASSED", "PASSED"),
        (["new"], "OUTDATED", "OUTDATED"),
        (["new", "old"], "PASSED", "PASSED"),
        ([""], "OUTDATED", "PASSED"),  # it cannot be built here
    ],
)
def test_a_result_expires_with_the_data_of_its_task(tmp_path, monkeypatch, checksums, now, later):
    path = write_example(tmp_path, {}, accuracy=[[0.5, 0.5]] * 2, build="same")
    with h5py.File(path, "r+") as file:
        source = user_sources.Source("old", "task", user_sources.TASK, user_sources.TASK)
        file["environment"].attrs["user_sources"] = source.word()
    run = read_run(path)
    case = Case(run.case, {}, run.config, "same", stem=path.stem)
    for checksum in checksums:
        monkeypatch.setattr(current_task, "checksum", lambda case, checksum=checksum: checksum)
        outcome = current_task.checked(case, sweep_cases.find_case(tmp_path, case))
    assert outcome.state == now
    assert [outcome.state for outcome in sweep_cases.load_folder(tmp_path).cases] == [later]
