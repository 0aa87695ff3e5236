"""Tests that --holdout never validates on samples that the model of --init has been trained on."""

import h5py
import numpy as np

from tests.train.helpers import TrainTest, small

IMAGES = np.random.default_rng(0).integers(256, size=(140, 4, 4, 1), dtype=np.uint8)
SEEN = "has been trained on .* of the .* held-out samples"


class HoldoutTest(TrainTest):
    def dataset(self, name, indices):
        with h5py.File(self.folder / name, "w") as file:
            for part, chosen in (("train", np.array(indices)), ("test", np.arange(120, 140))):
                file[f"{part}/images"], file[f"{part}/labels"] = IMAGES[chosen], chosen % 4
        return f"file:{self.folder / name}"

    def save(self, name, **options):
        """Trains a model and returns its value of --init."""
        path = self.folder / name
        code, _, errors = self.run_train(*small(**options), "--save-model", "average", "--out", str(path))
        self.assertEqual(code, 0, errors)
        return f"file:{path}"

    def test_samples_are_recognised_in_any_file_and_through_a_chain_of_models(self):
        data, other = self.dataset("a.h5", range(60)), self.dataset("b.h5", range(60, 120))
        first = self.save("first.h5", dataset=data, holdout="12")
        same = {"dataset": data, "holdout": "12", "init": first}
        shuffled = self.dataset("shuffled.h5", range(59, -1, -1))
        for change in ({"seed": "2"}, {"holdout": "16"}, {"dataset": shuffled}):
            self.assert_refused(SEEN, *small(**same | change))
        self.save("same.h5", **same)
        transferred = self.save("transferred.h5", dataset=other, holdout="12", seed="2", init=first)
        self.assert_refused(SEEN, *small(dataset=data, holdout="12", seed="2", init=transferred), ranks=2)

    def test_duplicates_do_not_stop_the_same_holdout(self):
        options = {"dataset": self.dataset("a.h5", 2 * list(range(30))), "holdout": "12"}
        self.save("second.h5", **options, init=self.save("first.h5", **options))

    def test_a_model_without_a_record_needs_the_same_holdout(self):
        first = self.save("first.h5", holdout="12")
        second = self.save("second.h5", holdout="12", init=first)
        for model in (first, second):
            with h5py.File(model.removeprefix("file:"), "r+") as file:
                del file["seen_samples"]
        self.assert_refused("its run had --seed 1, not 2", *small(holdout="12", seed="2", init=first))
        self.assert_refused("started from another saved model", *small(holdout="12", init=second))
        third = self.save("third.h5", holdout="12", init=first)
        self.save("fourth.h5", holdout="12", init=third)
        self.assert_refused("its run had --seed 1, not 2", *small(holdout="12", seed="2", init=third))
