"""The task of powersgd_test.py: three classes of eight samples, and a network with a convolution and two matrices."""

import torch
from torch import nn

import skewbench

CLASSES, PER_CLASS = 3, 8


def samples():
    """Returns the inputs and their labels."""
    inputs = torch.randn(CLASSES * PER_CLASS, 4, 4, 4, generator=torch.Generator().manual_seed(1))
    return inputs, torch.arange(CLASSES * PER_CLASS) % CLASSES


def network():
    layers = nn.Conv2d(4, 24, 3), nn.Tanh(), nn.Flatten(), nn.Linear(96, 20), nn.Tanh(), nn.Linear(20, CLASSES)
    return nn.Sequential(*layers)


def task(_data):
    data = torch.utils.data.TensorDataset(*samples())
    return skewbench.TorchTask(network(), nn.functional.cross_entropy, data, data)
