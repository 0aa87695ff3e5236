"""Data, modules and a stand-in for the driver, shared by the tests of TaskRunner."""

import contextlib
import copy
import itertools
import operator
import types
import unittest
import warnings

import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import TensorDataset

from skewbench import Error, TorchTask
from skewbench.pytorch.replica import Replica
from skewbench.pytorch.tasks.task_runner import ModelRunner, TaskRunner

torch.manual_seed(1)
X, TOKENS, Y = torch.randn(200, 6), torch.randint(6, (200, 6)), torch.arange(200) % 3
VECTORS, TEXTS = TensorDataset(X, Y), TensorDataset(TOKENS, Y)


class Module(nn.Module):
    """A module made of a function and named parts, with a linear layer `fc`. Plain tensors become buffers."""

    def __init__(self, function=lambda m, x: m.fc(x), **parts):
        super().__init__()
        self.function, self.fc = function, nn.Linear(6, 6)
        for name, part in parts.items():
            (self.register_buffer if type(part) is torch.Tensor else self.__setattr__)(name, part)

    def forward(self, *inputs):
        return self.function(self, *inputs)


class Samples:
    """A dataset with a transform, which counts its reads."""

    def __init__(self, draw=lambda: 0, targets=None):
        self.draw, self.targets, self.reads = draw, targets, 0

    def __len__(self):
        return len(X)

    def __getitem__(self, i):
        self.reads += 1
        return X[i] + self.draw(), i % 3


def replica_reference(task):
    """Returns the replica's reference, or None for an invalid task, which the TaskRunner then rejects."""

    def compute():
        torch.set_num_threads(1)  # the thread pool of earlier tests has not survived the fork
        return ModelRunner(task).reference()

    with contextlib.suppress(Error), contextlib.closing(Replica(types.SimpleNamespace(compute=compute))) as replica:
        return replica.call("compute")


class Worker:
    """Stands in for the driver. It leaves a gap after each tensor."""

    def __init__(self, model, data=VECTORS, loss=F.cross_entropy, check="auto", **options):
        task = TorchTask(model, loss, data, options.pop("test", data), **options)
        self.runner = TaskRunner(task, reference=replica_reference(task), replica_check=check)
        *offsets, size = itertools.accumulate([0] + [rows * columns + 3 for _, _, rows, columns in self.runner.tensors])
        self.runner.place(offsets)
        self.ranges = {
            name: slice(at, at + rows * columns) for (name, _, rows, columns), at in zip(self.runner.tensors, offsets)
        }
        self.x = torch.full((size,), torch.nan)
        self.runner.initial_parameters(self.x)

    def gradient(self, indices=range(8), key=(1, 0, 0), x=None):
        out = torch.full_like(self.x, torch.nan)
        self.runner.gradient(self.x if x is None else x, self.runner.batch("train", indices), out, key)
        return out

    def evaluate(self):
        return self.runner.evaluate(self.x, self.runner.batch("test", range(50)))


class TaskTest(unittest.TestCase):
    def setUp(self):
        torch.manual_seed(1)
        warnings.filterwarnings("error", module="skewbench")

    def assert_trains_like_pytorch(self, model, data=VECTORS, tolerance=1e-5, **options):
        """Compares three steps of SGD and an evaluation, while another worker uses the module between the steps."""
        plain = options.pop("plain", None) or copy.deepcopy(model)
        worker = Worker(model, data, **options)
        for step in range(3):
            worker.gradient(range(100, 109), (1, 1, 90), x=worker.x * 1.5)
            before, indices = worker.x.clone(), list(range(8 * step, 8 * step + 8))
            gradient = worker.gradient(indices, (1, 0, 8 * step))
            worker.evaluate()
            self.assertTrue(torch.equal(worker.x, before))
            for name, kind, *_ in worker.runner.tensors:
                at = worker.ranges[name]
                worker.x[at] += 0.1 * (gradient[at] - before[at] if kind == "running_statistic" else -gradient[at])
                self.assertFalse(gradient[at.stop : at.stop + 3].any())
            plain.zero_grad()
            F.cross_entropy(plain(*data[indices][:-1]), Y[indices]).backward()
            for parameter in plain.parameters():
                if parameter.grad is not None:
                    parameter.data -= 0.1 * parameter.grad
        for name, at in worker.ranges.items():
            self.assertLess(
                (worker.x[at] - torch.as_tensor(operator.attrgetter(name)(plain)).float().flatten()).abs().max(),
                tolerance,
                name,
            )
        self.assertAlmostEqual(
            worker.evaluate()[0] / 50, F.cross_entropy(plain.eval()(*data[:50][:-1]), Y[:50]).item(), delta=tolerance
        )
        worker.runner.check()
        self.assertNotIn("replica", " ".join(worker.runner.notes))
        return list(worker.ranges)
