"""Whole runs with sampled, absent or asynchronous workers: what their results count, and when they evaluate."""

import h5py
import numpy as np

from tests.train.helpers import RunTest, contents

TRAINING_SAMPLES = 84
SAMPLED = ("algorithm", "fedavg:every=2,fraction=0.3"), ("topology", "complete")  # 2 of 7 workers
SLOW = ("algorithm", "ad_psgd"), ("sample-time", "0.1,1,0.1,1,0.1,1,0.1")


def recorded(path, name):
    """Returns a recorded dataset, [evaluations, workers]."""
    with h5py.File(path) as file:
        return file["recorded"][name][()]


class Counts(RunTest):
    def test_epochs_and_losses_count_the_samples_drawn(self):
        # At this rate the model stays as it is, and it gives every sample of the four classes about the same loss.
        unmoved = ("lr", "1e-30"), ("model", "logistic"), ("epochs", "4")
        for uneven in (SAMPLED, SLOW, (("absence", "random:2:3"),)):
            path = self.result(1, *uneven, *unmoved)
            rows, _ = contents(path)
            self.assertEqual(rows["samples"].tolist(), recorded(path, "samples_seen").sum(axis=1).tolist())
            self.assertEqual(rows["epoch"].tolist(), (rows["samples"] / TRAINING_SAMPLES).tolist())
            np.testing.assert_allclose(rows["epoch"], np.arange(9) / 2, atol=21 / 2 / TRAINING_SAMPLES)
            np.testing.assert_allclose(rows["train_loss"][1:], np.log(4), rtol=0.02)

    def test_the_result_shows_who_was_absent(self):
        file = self.folder / "absence.csv"
        file.write_text("worker,from,until\n1,0,4\n6,2\n")
        path = self.result(2, ("absence", str(file)), ("epochs", "6steps"))
        self.assertEqual(recorded(path, "samples_seen")[-1].tolist(), [18, 6, 18, 18, 18, 18, 6])

    def test_evaluations_follow_simulated_time_on_any_number_of_ranks(self):
        one, three = (self.result(ranks, *SLOW, ("epochs", "20"), ("eval-every", "10s")) for ranks in (1, 3))
        self.assert_bit_identical(contents(three)[0], contents(one)[0])
        seconds = recorded(three, "virtual_seconds").max(axis=1)
        self.assertEqual((seconds[:-1] // 10).tolist(), [0, 1, 2, 3])
        self.assertLess((seconds[:-1] % 10).max(), 0.7, "a step lasts at most two batches of the fast workers")
        self.assertEqual(contents(three)[0]["full"].tolist(), [0, 0, 0, 0, 1])
