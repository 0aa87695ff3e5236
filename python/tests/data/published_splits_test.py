"""Published splits match the authors' code, and a sweep pairs each seed with its file.

Expected counts and checksums come from partition_data.py of aparna-aketi/global_update_tracking (fc080ea), which DPA
forks. Those of RelaySum come from tasks/utils/non_iid_dirichlet.py of epfml/relaysgd (e1e332b), and those of
Quasi-Global Momentum from pcode/datasets/partition_data.py of epfml/quasi-global-momentum (0683d7a).
"""

import subprocess
import zlib

import h5py
import numpy as np
import pytest

from skewbench import Error, paths
from skewbench.data import published_splits
from skewbench.hdf5_file import read_attributes
from skewbench.results import results_file
from skewbench.sweep.expansion import expand
from skewbench.sweep.sweep_file import SweepFile

LABELS = np.arange(3200) % 10


@pytest.fixture(autouse=True)
def work_in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "WORK", tmp_path)


def counts(name, workers):
    """Returns the class counts of each worker for seed 0."""
    shards = published_splits.split(name, LABELS, workers, 0)
    return np.array([np.bincount(LABELS[shard], minlength=10) for shard in shards])


def require(dataset):
    try:
        published_splits.read_labels(dataset)
    except Error as error:
        pytest.skip(str(error))


def cases_of(dataset, **grid):
    """Returns the cases of a short sweep of 16 workers."""
    require(dataset)
    defaults = {"dataset": dataset, "model": "logistic", "workers": 16, "epochs": 0.01, "eval-full": 0}
    return expand(SweepFile({"name": "s", "reason": "r", "defaults": defaults, "grid": [grid]})).cases


def trained_histogram(case):
    subprocess.run(case.program(paths.WORK), cwd=paths.WORK, check=True, stdout=subprocess.DEVNULL)
    run = results_file.read_run(paths.WORK / f"{case.stem}.h5")
    assert run.case == case.text
    return run.class_histogram


def test_dpa_has_the_authors_class_counts():
    assert counts("dpa-0.1", 16)[0].tolist() == [88, 31, 0, 68, 0, 0, 0, 3, 3, 7]
    assert counts("dpa-0.1", 16)[15].tolist() == [0, 1, 1, 1, 1, 1, 10, 1, 103, 81]
    assert counts("dpa-0.01", 16)[[0, 15]].tolist() == [[0] * 9 + [200], [0, 0, 0, 37, 55, 0, 0, 1, 107, 0]]


def test_qgm_has_the_authors_shards_and_drops_the_remainder():
    shards = np.array(published_splits.split("qgm-0.1", np.arange(3210) % 10, 32, 6), "<i8")
    assert (shards.shape, f"{zlib.crc32(shards.tobytes()):08x}") == ((32, 100), "8ec11bb8")


def test_relaysum_adds_100_to_the_seed():
    shards = published_splits.split("relaysum-0.1", LABELS, 16, 1)
    np.testing.assert_array_equal(shards, published_splits.split("dpa-0.1", LABELS, 16, 101))


@pytest.mark.parametrize("name", ["dpa-1", "niid-dirichlet-0.5", "niid-classes-2"])
def test_each_sample_goes_to_one_worker(name):
    assert sorted(np.concatenate(published_splits.split(name, LABELS, 20, 1))) == list(range(len(LABELS)))


def test_a_party_has_its_own_class_and_one_other():
    held = counts("niid-classes-2", 10) > 0
    assert held.diagonal().all()
    assert held.sum(axis=1).tolist() == [2] * 10


@pytest.mark.parametrize(
    ("name", "workers"),
    [("dpa", 16), ("dpa-0", 16), ("dpa-1", 7), ("dpa-1", 0), ("niid-classes-2.5", 10), ("niid-classes-2", 4)],
)
def test_impossible_splits_are_rejected(name, workers):
    with pytest.raises(Error, match="unknown|needs"):
        counts(name, workers)


def test_each_seed_trains_on_the_samples_of_dpa():
    cases = cases_of("fashion_mnist", skew=["split:dpa-0.1", "split:dpa-0.01"], seed=[0, 1, 2])
    assert [case.config["skew"] for case in cases] == [
        "file:dpa-0.1-seed0.h5@dce51bd5",
        "file:dpa-0.1-seed1.h5@dcf3bd57",
        "file:dpa-0.1-seed2.h5@fd4e9c4f",
        "file:dpa-0.01-seed0.h5@5b29d5f9",
        "file:dpa-0.01-seed1.h5@4dccedec",
        "file:dpa-0.01-seed2.h5@d444a0ba",
    ]
    assert trained_histogram(cases[0])[0].tolist() == [370, 1358, 28, 0, 1994, 0, 0, 0, 0, 0]


def test_the_command_writes_the_same_split_once(cli, tmp_path):
    require("fashion_mnist")
    command = ["data", "split", "--published", "dpa-0.1", "--seed", 1, "--out", "split.h5"]
    cli(*command)
    with h5py.File(tmp_path / "split.h5") as file:
        assert read_attributes(file)["content_crc32"] == "dcf3bd57"
    assert "already exists" in cli(*command, code=1).stderr


def test_all_nine_splits_of_relaysum_have_the_authors_class_counts():
    cases = cases_of("cifar10", skew=["split:relaysum-1", "split:relaysum-0.1", "split:relaysum-0.01"], seed=[1, 2, 3])
    checksums = []  # of each split's counts, [worker, class] as int64
    for case in cases:
        with h5py.File(case.options["skew"].removeprefix("file:")) as file:
            checksums.append(f"{zlib.crc32(file['histogram'][()].astype('<i8').tobytes()):08x}")
    assert " ".join(checksums) == "8c8c4deb 96aa0167 8255e2ed 4068a08e b6cfbbf8 0811ef67 a37e218c 76f8ea16 22ad3acc"
    assert trained_histogram(cases[0])[0].tolist() == [95, 556, 67, 299, 202, 34, 537, 303, 209, 823]


def test_tuning_holds_samples_out_of_a_published_split():
    whole, rest = cases_of("fashion_mnist", skew="split:dpa-0.01", seed=0, holdout=[0, 5000])
    held_out = trained_histogram(whole) - trained_histogram(rest)
    assert held_out.sum(axis=0).tolist() == [500] * 10
    assert held_out.min() == 0  # no worker gets a sample of another
