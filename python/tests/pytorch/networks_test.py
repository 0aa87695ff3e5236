"""Compares the suite's kernels with PyTorch's: the driver trains a model and its reference on the same batches.

The two sides may round a ReLU input, or the gap between two pooled values, to different signs. Such a flip is rare, has
a large effect and depends on the CPU. A failed comparison is therefore repeated with other seeds, since a fault shows
in all of them.
"""

from pathlib import Path

import h5py
import numpy as np
import pytest
import torch

from examples import networks
from skewbench.paths import program
from tests.fixture import FolderTest, capture

REFERENCE = Path(__file__).with_name("networks_fixture.py")
SEEDS = range(1, 11)
FIGURES = ("train_loss", "loss", "consensus_distance")
BOUNDS = {"gradient": 2e-5, "movement": 5e-5, **dict.fromkeys(FIGURES, 5e-6)}

# One local step moves each worker by its own gradient. The large rate hides the rounding of the parameters.
GRADIENT = "--algorithm fedavg --topology complete --epochs 1steps --lr 16 --momentum 0 --weight-decay 0 --trajectory"
GOSSIP = "--algorithm d_psgd --topology chain"
RELAY = "--algorithm relaysgd --topology chain"
QUASI_GLOBAL = "--algorithm qg_dsgdm_n --topology chain"
# After a last average, the consensus distance would be only rounding error.
FEDERATED = "--algorithm fedavg:every=7 --topology complete --last-round open"


def distance(ours, theirs, axis=None):
    """Returns the relative error in the Euclidean norm."""
    return np.linalg.norm(ours - theirs, axis=axis) / np.linalg.norm(ours, axis=axis)


class NetworksTest(FolderTest):
    def train(self, *options):
        """Returns the last row's figures. --trajectory adds the initial vector and each worker's movement from it."""
        out = self.folder / "result.h5"
        code, text = capture([program("train"), "--out", out, "--data", self.folder, *options])
        self.assertEqual(code, 0, text)
        with h5py.File(out) as file:
            result = {name: file[name][-1] for name in FIGURES}
            if "trajectory" in file:
                result["initial"], result["movement"] = file["trajectory"][0, 0], file["trajectory"][-1]
                result["movement"] -= result["initial"]
        out.unlink()
        return result

    def errors(self, model, norm, pixels, options, seed, fault=0):
        """Runs both sides and returns relative errors, named as in BOUNDS."""
        common = f"--dataset synthetic:{pixels}x{pixels}x3,10,400,10 --eval-every 100 --seed {seed}".split()
        network, initial = [*common, "--model", model, "--norm", norm], self.folder / f"initial{seed}.npy"
        ours = self.train(*network, *options.split())
        if "initial" in ours or not initial.exists():
            start = (
                ours if "initial" in ours else self.train(*network, *GRADIENT.split(), "--workers", "2", "--batch", "2")
            )
            np.save(initial, start.pop("initial").astype(np.float32))
        theirs = self.train(*common, "--task", f"{REFERENCE}:model={model},norm={norm},fault={fault}", *options.split())
        if GRADIENT not in options:
            return {name: distance(ours[name], theirs[name]) for name in ours}
        reference = networks.MODELS[model](3, 10, norm)
        reference(torch.zeros(2, 3, pixels, pixels))
        ends = np.cumsum([parameter.numel() for parameter in reference.parameters()])[:-1]
        tensors = zip(*(np.split(side["movement"], ends, axis=1) for side in (ours, theirs)))
        worst_tensors = np.max([distance(*pair, axis=1) for pair in tensors], axis=0)
        return {"gradient": np.median(worst_tensors)}  # over the workers' batches, of which a few may have a flip

    def assert_agrees(self, *case):
        attempts = []
        for seed in SEEDS:
            attempts.append(self.errors(*case, seed))
            self.assertTrue(np.isfinite(list(attempts[-1].values())).all(), attempts)
            if all(error < BOUNDS[name] for name, error in attempts[-1].items()):
                return
        self.fail(f"{case} differs from PyTorch with every seed: {attempts}")

    # The runs of 20 steps use small images and batches, because flips grow with the number of activations.

    def test_lenet5(self):
        self.assert_agrees("lenet5", "none", 28, f"{GRADIENT} --workers 7 --batch 32")
        for algorithm in (GOSSIP, RELAY, "--algorithm gradient_tracking --topology chain"):
            self.assert_agrees(
                "lenet5", "none", 16, f"{algorithm} --epochs 20steps --workers 3 --batch 4 --lr 0.01 --trajectory"
            )

    def test_lenet5_with_batch_norm(self):
        """The test loss checks the running statistics."""
        self.assert_agrees("lenet5", "batch", 28, f"{GRADIENT} --workers 7 --batch 8")
        self.assert_agrees(
            "lenet5", "batch", 16, f"{GOSSIP} --epochs 20steps --workers 3 --batch 4 --lr 0.01 --trajectory"
        )

    def test_resnet20(self):
        self.assert_agrees("resnet20", "group", 32, f"{GRADIENT} --workers 7 --batch 5")
        for algorithm in (QUASI_GLOBAL, FEDERATED):
            self.assert_agrees(
                "resnet20", "group", 8, f"{algorithm} --epochs 20steps --workers 3 --batch 1 --lr 0.002 --trajectory"
            )

    @pytest.mark.full
    def test_vgg11(self):
        """A trajectory of 20 steps would take 3 GB, so those compare only the losses and the consensus distance."""
        self.assert_agrees("vgg11", "none", 17, f"{GRADIENT} --workers 2 --batch 2")
        for algorithm in (FEDERATED, f"{QUASI_GLOBAL} --weights lazy"):
            self.assert_agrees("vgg11", "none", 17, f"{algorithm} --epochs 20steps --workers 2 --batch 1 --lr 0.01")

    def test_a_small_fault_in_one_tensor_exceeds_the_bounds(self):
        for name, options, fault in (
            ("gradient", GRADIENT, 1e-4),
            ("movement", f"{GOSSIP} --epochs 20steps --lr 0.01 --trajectory", 1e-3),
        ):
            self.assertGreater(
                self.errors("lenet5", "none", 16, f"{options} --workers 3 --batch 4", 1, fault)[name], BOUNDS[name]
            )
