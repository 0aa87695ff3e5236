"""Published splits match the authors' code, and a sweep pairs each seed with its file.

Expected counts and checksums come from partition_data.py of aparna-aketi/global_update_tracking (fc080ea), which DPA forks.
Those of RelaySum come from tasks/utils/non_iid_dirichlet.py of epfml/relaysgd (e1e332b).
"""

import subprocess
import tempfile
import unittest
import zlib
from pathlib import Path
from unittest import mock

import h5py
import numpy as np

from skewbench.analysis.runs import results_file, sweep_cases
from skewbench.analysis.sweeps import sweep_file
from skewbench.jobs.run import launch
from skewbench.partitions.tools import published_splits

LABELS = np.arange(3200) % 10


def counts(name, workers):
    """Returns the class counts of each worker for seed 0."""
    return np.array(
        [np.bincount(LABELS[shard], minlength=10) for shard in published_splits.split(name, LABELS, workers, 0)]
    )


class RulesTest(unittest.TestCase):
    def test_dpa_has_the_authors_class_counts(self):
        self.assertEqual(
            counts("dpa-0.1", 16)[[0, 15]].tolist(),
            [[88, 31, 0, 68, 0, 0, 0, 3, 3, 7], [0, 1, 1, 1, 1, 1, 10, 1, 103, 81]],
        )
        self.assertEqual(
            counts("dpa-0.01", 16)[[0, 15]].tolist(), [[0] * 9 + [200], [0, 0, 0, 37, 55, 0, 0, 1, 107, 0]]
        )

    def test_relaysum_adds_100_to_the_seed(self):
        np.testing.assert_array_equal(
            published_splits.split("relaysum-0.1", LABELS, 16, 1), published_splits.split("dpa-0.1", LABELS, 16, 101)
        )

    def test_each_sample_goes_to_one_worker(self):
        for name in ("dpa-1", "niid-dirichlet-0.5", "niid-classes-2"):
            self.assertEqual(
                sorted(np.concatenate(published_splits.split(name, LABELS, 20, 1))), list(range(len(LABELS))), name
            )

    def test_a_party_has_its_own_class_and_one_other(self):
        held = counts("niid-classes-2", 10) > 0
        self.assertTrue(held.diagonal().all())
        self.assertEqual(held.sum(axis=1).tolist(), [2] * 10)

    def test_impossible_splits_are_rejected(self):
        for name, workers in (
            ("dpa", 16),
            ("dpa-0", 16),
            ("dpa-1", 7),
            ("dpa-1", 0),
            ("niid-classes-2.5", 10),
            ("niid-classes-2", 4),
        ):
            with self.assertRaisesRegex(ValueError, "unknown|needs"):
                counts(name, workers)


class SweepTest(unittest.TestCase):
    def cases(self, dataset, grid):
        """Returns the cases of a short sweep of 16 workers, whose files go to self.folder. Skips the test without the dataset."""
        train = sweep_cases.TRAIN.resolve()
        try:
            published_splits.read_labels(dataset, build=train.parent.parent)
        except ValueError as error:
            self.skipTest(str(error))
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.object(sweep_file, "WORK", self.folder))
        path = self.folder / "s.toml"
        path.write_text(
            f'name = "s"\nreason = "r"\n[[grid]]\ndataset = "{dataset}"\nmodel = "logistic"\nworkers = 16\n'
            f"epochs = 0.01\neval-full = 0\n{grid}"
        )
        return sweep_file.read(path, train).cases

    def train(self, case):
        """Returns the results_file.Run of a case."""
        command = launch.find_launcher(case.train).start(case.program(self.folder), 1, bind=False)
        subprocess.run(command, cwd=self.folder, env=launch.environment(), check=True, stdout=subprocess.DEVNULL)
        run = results_file.read_run(self.folder / f"{case.stem}.h5")
        self.assertEqual(run.case, case.text)
        return run

    def test_each_seed_trains_on_the_samples_of_dpa(self):
        cases = self.cases("fashion_mnist", 'skew = ["split:dpa-0.1", "split:dpa-0.01"]\nseed = [0, 1, 2]\n')
        self.assertEqual(
            [case.config["skew"] for case in cases],
            [
                "file:dpa-0.1-seed0.h5@dce51bd5",
                "file:dpa-0.1-seed1.h5@dcf3bd57",
                "file:dpa-0.1-seed2.h5@fd4e9c4f",
                "file:dpa-0.01-seed0.h5@5b29d5f9",
                "file:dpa-0.01-seed1.h5@4dccedec",
                "file:dpa-0.01-seed2.h5@d444a0ba",
            ],
        )
        self.assertEqual(self.train(cases[0]).class_histogram[0].tolist(), [370, 1358, 28, 0, 1994, 0, 0, 0, 0, 0])

    def test_all_nine_splits_of_relaysum_have_the_authors_class_counts(self):
        cases = self.cases(
            "cifar10", 'skew = ["split:relaysum-1", "split:relaysum-0.1", "split:relaysum-0.01"]\nseed = [1, 2, 3]\n'
        )
        checksums = []  # of each split's counts, [worker, class] as int64
        for case in cases:
            with h5py.File(case.options["skew"].removeprefix("file:")) as file:
                checksums.append(f"{zlib.crc32(file['histogram'][()].astype('<i8').tobytes()):08x}")
        self.assertEqual(
            checksums,
            [
                "8c8c4deb",
                "96aa0167",
                "8255e2ed",
                "4068a08e",
                "b6cfbbf8",
                "0811ef67",
                "a37e218c",
                "76f8ea16",
                "22ad3acc",
            ],
        )
        self.assertEqual(
            self.train(cases[0]).class_histogram[0].tolist(), [95, 556, 67, 299, 202, 34, 537, 303, 209, 823]
        )

    def test_tuning_holds_samples_out_of_a_published_split(self):
        whole, rest = self.cases("fashion_mnist", 'skew = "split:dpa-0.01"\nseed = 0\nholdout = [0, 5000]\n')
        held_out = self.train(whole).class_histogram.astype(int) - self.train(rest).class_histogram
        self.assertEqual(held_out.sum(axis=0).tolist(), [500] * 10)
        self.assertEqual(held_out.min(), 0)  # no worker gets a sample of another
