"""Published splits match the authors' code, and a sweep pairs each seed with its file.

Expected counts and checksums come from partition_data.py of aparna-aketi/global_update_tracking (fc080ea), which DPA forks.
"""

import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import numpy as np

from analysis import results_file, sweep_cases, sweep_file
from jobs import launch
from partitions import published_splits

LABELS = np.arange(3200) % 10


def counts(name, workers):
    """Returns the class counts of each worker for seed 0."""
    return np.array([np.bincount(LABELS[shard], minlength=10) for shard in published_splits.split(name, LABELS, workers, 0)])


class RulesTest(unittest.TestCase):
    def test_dpa_has_the_authors_class_counts(self):
        self.assertEqual(counts("dpa-0.1", 16)[[0, 15]].tolist(), [[88, 31, 0, 68, 0, 0, 0, 3, 3, 7], [0, 1, 1, 1, 1, 1, 10, 1, 103, 81]])
        self.assertEqual(counts("dpa-0.01", 16)[[0, 15]].tolist(), [[0] * 9 + [200], [0, 0, 0, 37, 55, 0, 0, 1, 107, 0]])

    def test_each_sample_goes_to_one_worker(self):
        for name in ("dpa-1", "niid-dirichlet-0.5", "niid-classes-2"):
            self.assertEqual(sorted(np.concatenate(published_splits.split(name, LABELS, 20, 1))), list(range(len(LABELS))), name)

    def test_a_party_has_its_own_class_and_one_other(self):
        held = counts("niid-classes-2", 10) > 0
        self.assertTrue(held.diagonal().all())
        self.assertEqual(held.sum(axis=1).tolist(), [2] * 10)

    def test_impossible_splits_are_rejected(self):
        for name, workers in (("dpa", 16), ("dpa-0", 16), ("dpa-1", 7), ("dpa-1", 0), ("niid-classes-2.5", 10), ("niid-classes-2", 4)):
            with self.assertRaisesRegex(ValueError, "unknown|needs"):
                counts(name, workers)


class SweepTest(unittest.TestCase):
    def test_each_seed_trains_on_the_authors_samples(self):
        train = sweep_cases.TRAIN.resolve()
        try:
            published_splits.read_labels(build=train.parent.parent)
        except ValueError as error:
            self.skipTest(str(error))
        with tempfile.TemporaryDirectory() as folder, mock.patch.object(sweep_file, "WORK", Path(folder)):
            path = Path(folder, "s.toml")
            path.write_text('name = "s"\nreason = "r"\n[[grid]]\ndataset = "fashion_mnist"\nmodel = "logistic"\nworkers = 16\n'
                            'epochs = 0.01\neval-full = 0\nskew = ["split:dpa-0.1", "split:dpa-0.01"]\nseed = [0, 1, 2]\n')
            cases = sweep_file.read(path, train).cases
            self.assertEqual([case.config["skew"] for case in cases],
                             ["file:dpa-0.1-seed0.h5@dce51bd5", "file:dpa-0.1-seed1.h5@dcf3bd57", "file:dpa-0.1-seed2.h5@fd4e9c4f",
                              "file:dpa-0.01-seed0.h5@5b29d5f9", "file:dpa-0.01-seed1.h5@4dccedec", "file:dpa-0.01-seed2.h5@d444a0ba"])
            subprocess.run(launch.find_launcher(train).start(cases[0].program(Path(folder)), 1, bind=False), cwd=folder,
                           env=launch.environment(), check=True, stdout=subprocess.DEVNULL)
            run = results_file.read_run(Path(folder, f"{cases[0].stem}.h5"))
        self.assertEqual(run.case, cases[0].text)
        self.assertEqual(run.class_histogram[0].tolist(), [370, 1358, 28, 0, 1994, 0, 0, 0, 0, 0])
