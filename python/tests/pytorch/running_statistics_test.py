"""Tests the warning of running statistics that have seen too few batches."""

import pytest
import torch
from torch import nn
from torch.utils.data import TensorDataset

import skewbench
from skewbench.pytorch.tasks.task_runner import TaskRunner


def task_with(momentum):
    torch.manual_seed(0)
    samples = TensorDataset(3 + torch.randn(40, 3), torch.arange(40) % 3)
    net = nn.Sequential(nn.BatchNorm1d(3, momentum=momentum), nn.Linear(3, 3), nn.BatchNorm1d(3))
    return skewbench.TorchTask(net, nn.functional.cross_entropy, samples, samples)


@pytest.mark.parametrize(("momentum", "decay"), [(0.1, 0.9), (0.01, 0.99), (0.001, 0.999), (None, 0.9)])
def test_the_slowest_running_statistic_is_found(momentum, decay):
    runner = TaskRunner(task_with(momentum))
    size = 16 * len(runner.tensors)
    runner.place(range(0, size, 16))
    assert 1 - runner.decay_of_statistics(size) == pytest.approx(1 - decay, rel=0.05)


def test_sampled_workers_with_a_slow_batch_norm_get_the_warning():
    options = dict(workers=2, ranks=1, batch=4, epochs="200steps", eval_every="200steps", progress=False)
    with pytest.warns(UserWarning, match=r"2 of 2 workers trained on fewer than 5[23]\d batches"):
        skewbench.train(task_with(0.01), algorithm="fedavg:every=2,fraction=0.5", running_stats="local", **options)
