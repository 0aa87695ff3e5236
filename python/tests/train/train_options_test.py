"""The driver's options for published set-ups, against NumPy.

They are pixels, initial values, lengths in steps, points of evaluation, FedAvg by local epochs and --stop-at. Each
worker holds copies of one image, so its gradient does not depend on the order of its samples.
"""

import re
import signal
import subprocess

import h5py
import numpy as np

from skewbench.launch import launch
from tests.train.helpers import SECONDS, SMALL, TRAIN, RunTest, contents

SHARDS = np.array([3, 30, 8, 13, 21])
N, BATCH, RATE, SHAPE = len(SHARDS), 4, 0.05, (5, 5, 3)
RANDOM = np.random.RandomState(1)
IMAGES = RANDOM.randint(0, 256, (N, *SHAPE), dtype=np.uint8)
TEST_LABELS = np.arange(200) % N
TEST_IMAGES = (0.3 * IMAGES[TEST_LABELS] + RANDOM.uniform(0, 178, (200, *SHAPE))).astype(np.uint8)
PIXELS = {
    "-1..1": lambda images: images / 127.5 - 1,
    "0..1": lambda images: images / 255,
    "0..255-mean": lambda images: images - np.average(IMAGES, axis=0, weights=SHARDS),
    "relaysum": lambda images: (images / 255 - [0.4914, 0.4822, 0.4465]) / [0.2023, 0.1994, 0.2010],
    "imagenet": lambda images: (images / 255 - [0.485, 0.456, 0.406]) / [0.229, 0.224, 0.225],
}
RING = sum(np.roll(np.eye(N), shift, axis=0) for shift in (-1, 0, 1)) / 3
UNMIXED = {"eval-point": "before_mixing", "eval-gossip": "2"}


def softmax(x, inputs):
    """Class probabilities of the logistic model x."""
    logits = inputs.reshape(len(inputs), -1) @ x[:-N].reshape(N, -1).T + x[-N:]
    return np.exp(logits - np.logaddexp.reduce(logits, axis=1, keepdims=True))


def gradient(x, worker, pixels="-1..1"):
    inputs = PIXELS[pixels](IMAGES[[worker]])
    error = softmax(x, inputs)[0] - np.eye(N)[worker]
    return np.append(np.outer(error, inputs), error)


def gradients(models, pixels="-1..1"):
    return np.array([gradient(x, worker, pixels) for worker, x in enumerate(models)])


def scores(models):
    """Test losses and accuracies."""
    probabilities = np.array([softmax(x, PIXELS["-1..1"](TEST_IMAGES)) for x in models])
    return -np.log(probabilities[:, np.arange(200), TEST_LABELS]).mean(axis=1), (
        probabilities.argmax(axis=2) == TEST_LABELS
    ).mean(axis=1)


def read(path):
    with h5py.File(path) as file:
        return contents(path)[0] | {name: values[()] for name, values in file["recorded"].items()}


def assert_close(got, want):
    np.testing.assert_allclose(got, want, rtol=0, atol=2e-5 * np.abs(want).max())


class Formulas(RunTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        with h5py.File(cls.folder / "images.h5", "w") as file:
            file["train/images"], file["train/labels"] = IMAGES.repeat(SHARDS, axis=0), np.arange(N).repeat(SHARDS)
            file["test/images"], file["test/labels"] = TEST_IMAGES, TEST_LABELS

    def train(self, changes):
        options = {
            "dataset": f"file:{self.folder}/images.h5",
            "model": "logistic",
            "workers": str(N),
            "skew": "label-mod",
            "shard-order": "sequential",
            "seed": "0",
            "batch": str(BATCH),
            "lr": str(RATE),
            "momentum": "0",
            "weight-decay": "0",
            "pixels": "-1..1",
            "init": "pytorch",
            "epochs": "6steps",
            "eval-every": "1steps",
            "eval-full": "99",
            "trajectory": "",
        }
        return read(self.result(2, *(options | changes).items()))

    def test_pixels(self):
        for pixels in PIXELS:
            with self.subTest(pixels):
                x = self.train({"pixels": pixels, "init": "published", "epochs": "1steps"})["trajectory"]
                assert_close(x[1], -RATE * RING @ gradients(x[0], pixels))

    def test_init_pytorch_adds_biases_to_fan_in(self):
        with_biases, without = self.train({})["trajectory"][0, 0], self.train({"init": "fan-in"})["trajectory"][0, 0]
        np.testing.assert_array_equal(without, np.append(with_biases[:-N], np.zeros(N)))
        self.assertTrue(0.5 < np.abs(with_biases[-N:]).max() * np.sqrt(IMAGES[0].size) <= 1)

    def test_d_psgd_before_mixing_is_dsgd_that_mixes_first(self):
        got = self.train(UNMIXED | {"lr-schedule": "warmup:2steps,decay:4steps:0.5"})
        x = got["trajectory"][0]
        for step, factor in enumerate([0, 0.5, 1, 1, 0.5, 0.5], start=1):
            x = RING @ x - factor * RATE * gradients(RING @ x)
            assert_close(got["loss"][step], scores(x)[0])
        np.testing.assert_array_equal(
            got["accuracy_after_gossip"], [*np.full((6, N), np.nan), scores(RING @ RING @ x)[1]]
        )

    def test_the_accuracy_after_gossip_is_printed_for_the_evaluated_workers(self):
        out = self.folder / "after_gossip.h5"
        output = self.run_train(SMALL | {"eval-gossip": "2", "eval-workers": "3"}, 2, out)
        mean = np.nanmean(read(out)["accuracy_after_gossip"][-1])
        self.assertEqual(re.findall(r"mean after gossip (\S+) %", output), [f"{100 * mean:.1f}"])

    def test_form_qg_is_plain_gradient_tracking(self):
        got = self.train({"algorithm": "gradient_tracking:form=qg"})["trajectory"]
        x, y, previous = got[0], 0 * got[0], 0
        for _ in range(6):
            y, previous = RING @ y + gradients(x) - previous, gradients(x)
            x = RING @ x - RATE * y
        assert_close(got[-1], x)

    def test_evaluation_leaves_training_alone(self):
        def supporting(*option):  # the error for an algorithm that lacks an option lists those that have it
            error = subprocess.run(
                [TRAIN, "--show-case", "--algorithm", "fedavg", "--topology", "complete", *option],
                env=launch.environment(),
                capture_output=True,
                text=True,
                timeout=SECONDS,
            ).stderr
            return re.search(r"\w+(, \w+)+", error)[0].split(", ")

        lossy = supporting("--drop", "0.1")
        for algorithm in supporting(
            "--eval-point", "before_mixing"
        ):  # with next to no momentum, all take the same first step
            with self.subTest(algorithm):
                options = {
                    "algorithm": algorithm,
                    "topology": "chain",
                    "momentum": "1e-9",
                    "drop": "0.1" if algorithm in lossy else "0",
                }
                got, want = self.train(options | UNMIXED), self.train(options)
                for name in ("trajectory", "train_loss", "payload_bytes", "wire_bytes", "virtual_seconds"):
                    np.testing.assert_array_equal(got[name], want[name], name)
                x = got["trajectory"][0]
                assert_close(got["loss"][1], scores(x - RATE * gradients(x))[0])

    def test_fedavg_by_epochs_with_unequal_shards(self):
        for momentum in ("keep", "reset"):  # a round has 7.5 steps
            got = self.train(
                {
                    "algorithm": f"fedavg:epochs=2,momentum={momentum}",
                    "topology": "complete",
                    "momentum": "0.5",
                    "momentum-kind": "heavy_ball",
                    "epochs": "6",
                    "eval-every": "2",
                }
            )
            self.assertEqual(got["samples"].tolist(), [0, 150, 300, 450])
            x, velocity = got["trajectory"][0], 0 * got["trajectory"][0]
            for step in got["step"][1:]:
                for worker in np.arange(N).repeat(2 * -(-SHARDS // BATCH)):
                    velocity[worker] = 0.5 * velocity[worker] + gradient(x[worker], worker)
                    x[worker] -= RATE * velocity[worker]
                x[:] = np.average(x, axis=0, weights=SHARDS)
                velocity *= momentum == "keep"
                assert_close(got["trajectory"][step], x)

    def test_a_short_last_batch_is_dropped_or_merged(self):
        for last in ("drop", "merge"):
            options = {"algorithm": f"fedavg:epochs=1,last={last}", "topology": "complete", "epochs": "1"}
            got = self.train(options | {"eval-every": "1"})
            x = got["trajectory"][0].copy()
            for worker in np.arange(N).repeat(np.maximum(SHARDS // BATCH, 1)):
                x[worker] -= RATE * gradient(x[worker], worker)
            assert_close(got["trajectory"][-1, 0], np.average(x, axis=0, weights=SHARDS))

    def test_fednova_and_scaffold_with_unequal_shards(self):
        steps, p = 2 * -(-SHARDS // BATCH), SHARDS / SHARDS.sum()
        reach = (steps - 0.5 * (1 - 0.5**steps) / (1 - 0.5)) / (1 - 0.5)  # Wang et al.'s closed form for heavy ball
        for algorithm in ("fedavg:nova=on", "scaffold:corrects=step"):
            got = self.train(
                {
                    "algorithm": f"{algorithm},epochs=2,momentum=reset",
                    "topology": "complete",
                    "momentum": "0.5",
                    "momentum-kind": "heavy_ball",
                    "epochs": "12",
                    "eval-every": "2",
                    "latency": "0",
                    "bandwidth": "1e15",
                }
            )
            z, c = got["trajectory"][0, 0], 0 * got["trajectory"][0]
            for row in range(1, 7):
                x, velocity, loss = np.tile(z, (N, 1)), 0 * c, 0
                for i in np.arange(N).repeat(2):
                    for left in range(SHARDS[i], 0, -BATCH):
                        loss -= min(left, BATCH) * np.log(softmax(x[i], PIXELS["-1..1"](IMAGES[[i]]))[0, i])
                        velocity[i] = 0.5 * velocity[i] + gradient(x[i], i)
                        x[i] -= RATE * (velocity[i] - c[i] + p @ c)
                if "nova" in algorithm:
                    z = z + (p @ reach) * (p / reach) @ (x - z)
                else:
                    c, z = c - p @ c + (z - x) / (RATE * steps[:, None]), p @ x
                assert_close(got["trajectory"][got["step"][row]], np.tile(z, (N, 1)))
                assert_close(got["train_loss"][row], loss / (2 * SHARDS.sum()))
                assert_close(
                    got["virtual_seconds"][row], row * 2 * SHARDS.max() * 0.001
                )  # all wait for the largest shard

    def test_fednova_descends_the_objective_of_all_samples(self):
        """At a small rate, FedAvg's gradient counts large shards twice: by their weights and by their steps."""
        for nova, is_consistent in (("on", True), ("on,mu=10000", True), ("off", False)):
            x = self.train(
                {
                    "algorithm": f"fedavg:epochs=2,nova={nova}",
                    "topology": "complete",
                    "momentum": "0.9",
                    "lr": "1e-6",
                    "lr-schedule": "warmup:3",
                    "init": "published",
                    "epochs": "4",
                    "eval-every": "2",
                }
            )["trajectory"]
            moved, want = x[0, 0] - x[-1, 0], SHARDS @ gradients(x[0])
            error = np.linalg.norm(moved / np.linalg.norm(moved) - want / np.linalg.norm(want))
            self.assertTrue(error < 0.002 if is_consistent else error > 0.2, (nova, error))


class WholeRuns(RunTest):
    def test_bit_identical_results_on_other_ranks_and_after_a_checkpoint(self):
        fedavg = {
            "algorithm": "fedavg:epochs=7,momentum=reset,mu=0.1,nova=on",
            "topology": "complete",
            "skew": "quantity:5",
        }
        for name, changes in {"unmixed": UNMIXED, "fedavg": fedavg}.items():
            with self.subTest(name):
                options = (
                    SMALL
                    | changes
                    | {"epochs": "400steps", "eval-every": "1steps", "lr-schedule": "decay:300steps:0.1"}
                )
                out = self.folder / f"{name}.h5"
                process = self.start(options, 2, out)
                next(line for line in process.stdout if re.match(r" *\d+% +8 ", line))
                process.send_signal(signal.SIGUSR1)
                process.communicate(timeout=SECONDS)
                self.assertIn("resuming after step", self.run_train(options, 3, out))
                got, want = read(out), read(self.result(1, *options.items()))
                self.assert_bit_identical(got, want)
                np.testing.assert_array_equal(got.get("accuracy_after_gossip"), want.get("accuracy_after_gossip"))

    def test_fedavg_with_batch_norm_and_a_last_batch_of_one(self):
        options = {
            "dataset": "synthetic:12x12x1,4,28,20",
            "model": "lenet",
            "norm": "batch",
            "running-stats": "mixed",
            "algorithm": "fedavg:epochs=1",
            "topology": "complete",
            "eval-every": "1",
            "init": "pytorch",
        }
        got = read(self.result(2, *options.items()))
        self.assertTrue(np.isfinite(got["loss"]).all())
        assert_close(got["loss"], np.outer(got["loss_of_average"], np.ones(7)))

    def test_stop_at_ends_at_the_first_row_that_is_close_enough(self):
        options = {
            "dataset": "quadratics",
            "model": "quadratics",
            "batch": "1",
            "skew": "iid",
            "algorithm": "d2",
            "momentum": "0",
            "epochs": "100",
            "lr": "0.5",
            "weight-decay": "0",
        }
        whole = self.result(1, *options.items())
        with h5py.File(whole) as file:
            losses = file["loss_of_average"][()]
            last = np.argmax(losses - float(file["model"].attrs["lowest_loss"]) <= 0.01)
        self.assertTrue(0 < last < 100)
        got, texts = contents(self.result(2, *options.items(), ("stop-at", "0.01")))
        self.assertEqual((texts["verdict"], got["loss_of_average"].tolist()), ("PASSED", losses[: last + 1].tolist()))

    def test_stop_at_takes_the_accuracy_or_the_loss_of_a_networks_averaged_model(self):
        options = ("epochs", "40steps"), ("eval-every", "10%"), ("eval-full", "0"), ("lr", "0.01")
        whole, _ = contents(self.result(1, *options))
        accuracy, loss = whole["accuracy_of_average"], whole["loss_of_average"]
        for target, is_met in ((f"{100 * accuracy[8]:g}%", accuracy >= accuracy[8]), (str(loss[9]), loss <= loss[9])):
            last = np.argmax(is_met)
            self.assertTrue(0 < last < len(loss) - 1)
            got, _ = contents(self.result(2, *options, ("stop-at", target)))
            self.assertEqual(got["loss_of_average"].tolist(), loss[: last + 1].tolist())


class Headline(RunTest):
    def test_only_an_algorithm_that_mixes_by_the_weights_has_a_spectral_gap(self):
        for algorithm, has_gap in (("d_psgd", True), ("relaysgd", False)):
            options = SMALL | {"algorithm": algorithm, "topology": "chain"}
            log = self.run_train(options, 1, self.folder / f"{algorithm}.h5")
            self.assertIn("diameter 6", log)
            self.assertEqual("spectral gap" in log, has_gap, log)
