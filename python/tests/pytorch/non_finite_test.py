"""A sample that is not finite is named. Masks of NaN and real divergence are left alone."""

import math

import pytest
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.data import Subset, TensorDataset

from skewbench import Error, TorchTask
from skewbench.pytorch.serve import describe
from tests.pytorch.task_fixture import VECTORS, Module, Samples, Worker, X, Y


def spoiled(tensor, position, value=math.nan):
    tensor = tensor.clone()
    tensor[position] = value
    return tensor


def loss_of(worker, x, indices=range(8)):
    return worker.runner.gradient(x, worker.runner.batch("train", indices), torch.empty_like(x), (1, 0, 0))


def masked_loss(output, target):
    known = ~target.isnan()
    return F.mse_loss(output[known], target[known])


@pytest.mark.parametrize("index", [0, 5])  # the first is in a probe
@pytest.mark.parametrize(("value", "text"), [(math.nan, "NaN"), (-math.inf, "-inf")])
def test_an_input_is_named(index, value, text):
    data = TensorDataset(spoiled(X, (index, 2), value), Y)
    with pytest.raises(Error, match=rf"^train sample {index} is not finite: sample\[0\]\[2\] is {text},"):
        Worker(nn.Sequential(nn.BatchNorm1d(6), nn.Linear(6, 3)), data, test=VECTORS).gradient()


def test_a_target_in_a_split_test_set_of_dicts_is_named():
    samples = [{"x": x.numpy(), "label": math.nan if i == 107 else 0.3} for i, x in enumerate(X)]
    model = Module(lambda m, x: m.fc(x)[:, 0])
    worker = Worker(model, samples[:100], F.mse_loss, test=Subset(samples, range(100, 200)))
    with pytest.raises(Error, match=r"^test sample 7 \(sample 107 of the dataset .* label is NaN"):
        worker.evaluate()


@pytest.mark.parametrize("index", [0, 5])
def test_a_loss_that_raises_for_nan(index):
    data = TensorDataset(spoiled(X, index), X.sigmoid())
    with pytest.raises(Error, match=f"^train sample {index} is not finite"):
        Worker(Module(lambda m, x: m.fc(x).sigmoid()), data, F.binary_cross_entropy).gradient()


def test_an_empty_cell_is_named():
    samples = [{"x": x, "age": None if i == 5 else 30.0, "label": i % 3} for i, x in enumerate(X)]
    with pytest.raises(Error, match="^train sample 5 has a missing value: age is None"):
        Worker(Module(lambda m, x, age: m.fc(x)), samples).gradient()


def test_a_batch_without_a_row_per_sample():
    def time_major(samples):
        return torch.stack([x for x, _ in samples], 1), torch.stack([y for _, y in samples])

    worker = Worker(Module(lambda m, x: m.fc(x.T)), TensorDataset(spoiled(X, (5, 2)), Y), collate=time_major)
    with pytest.raises(Error, match=r"^train sample 5 is not finite: sample\[0\]\[2\]"):
        worker.gradient()


def test_a_finite_loss_whose_gradient_is_not_finite():
    worker = Worker(Module(lambda m, x: m.fc(x).tanh()), TensorDataset(spoiled(X, (5, 2), math.inf), Y))
    x = worker.x - worker.gradient()
    with pytest.raises(Error, match="^train sample 5 is not finite"):
        loss_of(worker, x, range(8, 16))


def test_masks_train_and_can_diverge():
    data = TensorDataset(spoiled(X, (..., 1)), spoiled(spoiled(X, (..., 3)), slice(8, 16)))
    worker = Worker(Module(lambda m, x: m.fc(x.nan_to_num())), data, masked_loss)
    assert loss_of(worker, worker.x, range(8, 16)) is None
    assert math.isfinite(loss_of(worker, worker.x)) and math.isfinite(worker.evaluate()[0])
    assert not math.isfinite(loss_of(worker, worker.x * 1e30))
    worker.x *= math.nan
    assert math.isnan(worker.evaluate()[0])


def test_a_masked_value_is_not_blamed_for_another():
    data = TensorDataset(X, spoiled(spoiled(X, (..., 3)), (5, 4), math.inf))
    with pytest.raises(Error, match=r"^train sample 5 is not finite: sample\[1\]\[4\] is inf"):
        Worker(Module(), data, masked_loss).gradient()


def test_a_healthy_step_reads_its_samples_once():
    data = Samples()
    worker = Worker(Module(), data)
    data.reads = 0
    worker.gradient()
    assert data.reads == 8


def test_a_refusal_has_no_traceback():
    with pytest.raises(Error) as refusal:
        TorchTask("no model")
    line, message = describe(refusal.value, "task.py").split("\f")
    assert message.startswith("model= must be") and 'TorchTask("no model")' in line and line.count("File ") == 1
    with pytest.raises(Error) as refusal:
        Worker(Module(), labels=X[:, 0].tolist()).runner.labels("train")
    line, message = describe(refusal.value, "task.py").split("\f")
    assert "functools" not in line and "Traceback" not in line and "into bins" in message
