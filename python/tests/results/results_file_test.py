"""Tests reading complete, unfinished, damaged and foreign result files."""

import contextlib
import functools
import os
import subprocess

import h5py
import numpy as np
import pytest

from skewbench.results import results_file
from skewbench.results.results_file import UnreadableResult, read_folder, read_run
from skewbench.sweep import sweep_cases
from tests.results.example_results import write_example


@pytest.fixture
def write(tmp_path):
    return functools.partial(write_example, tmp_path, {"workers": "2"}, accuracy=[[0.1, 0.1], [0.5, 0.6], [0.7, 0.8]])


def rejection(path):
    """Returns the message, which must be one line with the file's name."""
    with pytest.raises(UnreadableResult) as raised:
        read_run(path)
    message = str(raised.value)
    assert path.name in message
    assert "\n" not in message
    return message


def test_a_complete_file(write):
    run = read_run(write())
    assert (run.state, run.verdict, run.ended) == ("complete", "PASSED", "2024-05-01T10:01:00Z")
    assert run.case == "train:fashion_mnist/lenet/group/ring/n2/iid/d_psgd/seed1"
    percents = {"mean": [10, 55, 75], "worst": [10, 50, 70], "average": [10, 55, 75], "top5": [55, 77.5, 87.5]}
    for metric, percent in percents.items():
        np.testing.assert_allclose(run.accuracy_percent(metric), percent)
    np.testing.assert_allclose(run.payload_per_worker(), [0, 10000, 20000])


def test_training_seconds_exclude_the_slowest_ranks_evaluation(write):
    np.testing.assert_allclose(read_run(write(seconds_per_row=10, evaluation_seconds=2)).seconds(), [0, 8, 16])


def test_recorded_values_may_have_any_name_and_range(write):
    description, values = "accuracy lost on another worker's data (%)", [[np.nan, np.nan], [-3, 250], [0, 1]]
    run = read_run(write(recorded={"accuracy_loss": (description, values)}))
    np.testing.assert_equal(run.recorded["accuracy_loss"], values)
    assert run.descriptions["accuracy_loss"] == description
    np.testing.assert_allclose(run.seconds("simulated"), [0, 2, 4])  # of the slower worker


def test_a_recorded_value_without_a_description_is_kept(write):
    path = write()
    with h5py.File(path, "a") as file:
        del file["recorded/virtual_seconds"].attrs["sentence"]
    np.testing.assert_allclose(read_run(path).seconds("simulated"), [0, 2, 4])


def test_label_skew_of_equal_and_of_disjoint_classes(write):
    assert read_run(write(histogram=np.full((2, 10), 5))).label_skew() == 0
    assert read_run(write(histogram=np.array([[8, 0], [0, 8]]))).label_skew() == pytest.approx(0.5)


def test_a_text_file_gives_the_same_run_as_hdf5(write):
    same = {"warning": "a\tb\n\nc\\n", "started": "2999-01-01T00:00:00Z"}
    path = write(state="running", **same)
    differences = {"path": path, "state": "running", "verdict": "NOT_VERIFIED", "ended": ""}
    np.testing.assert_equal(vars(read_run(path)), vars(read_run(write(**same))) | differences)


def test_a_running_file_of_a_dead_process_is_interrupted(write):
    child = subprocess.Popen(["true"])
    path = write(state="running", pid=child.pid)
    os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)  # leaves a zombie
    assert read_run(path).state == "interrupted"
    child.wait()
    assert read_run(path).state == "interrupted"
    assert read_run(write(state="interrupted")).state == "interrupted"
    # A process that is younger than the run has merely reused its pid, unless there is a heartbeat.
    path = write(state="running", started="2001-01-01T00:00:00Z")
    assert read_run(path).state == "running"
    os.utime(path, (0, 0))
    assert read_run(path).state == "interrupted"


def test_a_truncated_text_file_keeps_its_whole_rows(write):
    path = write(state="running")
    whole = read_run(path)
    for count in (2, 1, 0):
        os.truncate(path, path.read_bytes().rindex(b"\n") - count)
        np.testing.assert_equal(read_run(path).rows, {key: values[:count] for key, values in whole.rows.items()})
    os.truncate(path, path.read_bytes().rindex(b"\n"))
    assert "truncated" in rejection(path)


def test_damaged_and_foreign_files_are_rejected(write, tmp_path):
    good = write().read_bytes()
    path = tmp_path / "bad.h5"
    for word, content in {"empty": b"", "not an HDF5": b"text\n" * 200, "truncated": good[: len(good) // 2]}.items():
        path.write_bytes(content)
        assert word in rejection(path)
    for position in range(64, len(good), len(good) // 40):  # damage must give a Run or UnreadableResult
        path.write_bytes(good[:position] + b"\xff" * 64 + good[position + 64 :])
        with contextlib.suppress(UnreadableResult):
            read_run(path)
    with h5py.File(path, "w") as file:
        file["numbers"] = [1, 2, 3]
    assert "not a skewbench result" in rejection(path)
    assert "not a file" in rejection(tmp_path / "absent.h5")


@pytest.mark.parametrize(
    ("message", "change"),
    [
        ("schema 4", lambda file: file.attrs.modify("schema", np.int64(4))),
        ("'kernels'", lambda file: file.attrs.modify("kind", "kernels")),
        ("'running'", lambda file: file.attrs.modify("status", "running")),
        ("'accuracy'", lambda file: file.pop("accuracy")),
        ("'model'", lambda file: file.pop("model")),
        ("incomplete: skew", lambda file: file["config"].attrs.pop("skew")),
        ("/seedx, but its case is", lambda file: file["config"].attrs.modify("seed", "x")),
        ("but its case is", lambda file: file.attrs.modify("case", file.attrs["case"] + "/codec=sign")),
        ("'user_sources' is malformed", lambda file: file["environment"].attrs.create("user_sources", "x")),
        ("'lowest_loss' is malformed", lambda file: file["model"].attrs.create("lowest_loss", "x")),
        ("epochs are not increasing", lambda file: file["epoch"].write_direct(np.array([0.0, 2, 1]))),
    ],
)
def test_another_schema_kind_or_a_missing_part_is_named(write, message, change):
    path = write()
    with h5py.File(path, "a") as file:
        change(file)
    assert message in rejection(path)


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("accuracy", 7.5),
        ("accuracy", -np.inf),
        ("accuracy_of_average", np.inf),
        ("payload_bytes", -1),
        ("accuracy", np.zeros((3, 0))),
        ("evaluated_samples", np.full(3, np.nan)),
        ("seconds_wait", h5py.Empty("f8")),
        ("partition/class_histogram", np.full((2, 10), b"many")),
        ("loss", np.zeros((2, 2))),
    ],
)
def test_invalid_shapes_types_and_values_are_rejected(write, name, values):
    path = write()
    with h5py.File(path, "a") as file:
        shape = file.pop(name).shape
        file[name] = np.full(shape, values) if np.isscalar(values) else values
    rejection(path)


def test_a_folder_skips_and_reports_bad_files(write, tmp_path):
    good = write(state="running")
    for name in ("bad.h5", "notes.txt"):
        (tmp_path / name).write_bytes(b"x")
    runs, skipped = read_folder(tmp_path)
    assert [run.path for run in runs] == [good]
    assert [message.split()[0] for message in skipped] == ["bad.h5"]
    assert read_folder(tmp_path / "absent") == ([], [])


def test_one_process_reads_all_files_and_a_crash_costs_only_its_own(write, tmp_path, monkeypatch):
    good = write().read_bytes()
    folder = tmp_path / "copies"
    folder.mkdir()
    for name in "abcde":
        (folder / f"{name}.h5").write_bytes(good)
    forks = []
    fork, read = os.fork, results_file._read_hdf5
    monkeypatch.setattr(os, "fork", lambda: forks.append(1) or fork())
    assert len(read_folder(folder)[0]) == len(sweep_cases.load_runs(folder.iterdir(), "").cases) == 5
    assert len(forks) == 2

    seen = []  # by the current process

    def fragile(path):
        seen.append(path.stem)
        if path.stem == "b" or seen[-2:] == ["c", "d"]:  # as if c had corrupted the memory
            os._exit(1)
        return read(path)

    monkeypatch.setattr(results_file, "_read_hdf5", fragile)
    runs, skipped = read_folder(folder)
    assert [run.path.stem for run in runs] == list("acde")
    assert skipped == ["b.h5 cannot be read: it is damaged (HDF5 crashes)"]
