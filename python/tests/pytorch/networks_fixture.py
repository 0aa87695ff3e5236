"""The task of networks_test.py: a reference model with the initial vector and dropout masks of a built-in one."""

from pathlib import Path

import numpy as np
import torch
from torch import nn

from examples import networks
from skewbench.pytorch.tasks.task_runner import ModelRunner

DROPOUT_PURPOSE = 21


def philox(counter, seed):
    """Returns the words [..., 4] of base/philox.h for a counter of four arrays."""
    a, b, c, d = (word.astype(np.uint64) for word in np.broadcast_arrays(*counter))
    for i in range(10):
        low, high = (seed + i * 0x9E3779B9) % 2**32, ((seed >> 32) + i * 0xBB67AE85) % 2**32
        p, q = a * 0xD2511F53, c * 0xCD9E8D57
        a, b, c, d = (q >> 32) ^ b ^ low, q % 2**32, (p >> 32) ^ d ^ high, p % 2**32
    return np.stack((a, b, c, d), -1)


class SuiteDropout(nn.Module):
    """Drops half of the elements like the network's dropout layer `number`. All of them must have the same width."""

    key = (0, 0, 0)

    def __init__(self, number):
        super().__init__()
        self.number = number

    def forward(self, x):
        if not self.training:
            return x
        (seed, worker, before), blocks = self.key, x.shape[1] // 4
        counter = (
            self.number * blocks + np.arange(blocks),
            DROPOUT_PURPOSE,
            worker,
            before + np.arange(len(x))[:, None],
        )
        return 2 * x * torch.from_numpy(philox(counter, seed).reshape(x.shape) >= 2**31)


def task(data, model, norm, fault=0):
    """Starts from initialSEED.npy in --data. `fault` is a relative error in the gradient of the first filters."""
    reference = networks.task(data, model, norm)
    for number, i in enumerate([i for i, layer in enumerate(reference.model) if isinstance(layer, nn.Dropout)]):
        reference.model[i] = SuiteDropout(number)
    reference.model.eval()(torch.zeros(1, *data.shape))  # shapes the lazy layers
    parameters, initial = (
        list(reference.model.parameters()),
        torch.from_numpy(np.load(Path(data.folder) / f"initial{data.seed}.npy")),
    )
    for parameter, values in zip(parameters, initial.split([parameter.numel() for parameter in parameters])):
        parameter.data = values.as_strided(parameter.shape, parameter.stride())
    if fault:
        parameters[0].register_hook(lambda gradient: gradient * (1 + fault))
    seed_generators = ModelRunner._seed

    def seed(runner, key):
        """Seeds the dropout too. The probes of the replica check have shorter keys, and need a fixed mask."""
        SuiteDropout.key = key if len(key) == 3 else (0, 0, 0)
        seed_generators(runner, key)

    ModelRunner._seed = seed
    return reference
