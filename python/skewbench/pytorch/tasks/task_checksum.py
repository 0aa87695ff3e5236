"""Computes a checksum of the samples and the model that task() returns, wherever they came from."""

from __future__ import annotations

import os
import sys
import time

from torch import nn
from torch.utils.data import Dataset, Subset, TensorDataset

from skewbench.pytorch import contents
from skewbench.pytorch.tasks.suite_data import Images
from skewbench.pytorch.tasks.torch_task import TorchTask

SILENT_SECONDS = 10  # of reading samples
MIN_TIMESTAMP = 1.5e9  # a larger number in a layer is taken for time.time(), which differs in every call


def modules_checksum(task: TorchTask) -> int:
    """Covers the initial values of the model and the loss, and numeric attributes such as a dropout rate."""
    parts: list[object] = []
    for module in (task.model, task.loss):
        if isinstance(module, nn.Module):
            parts += [*module.parameters(), *module.buffers()]
            for layer in module.modules():
                parts.append(type(layer).__name__)
                numbers = [value for value in vars(layer).values() if isinstance(value, (int, float))]
                parts += [number for number in numbers if number < MIN_TIMESTAMP]
    return contents.checksum(parts)


def results_checksum(first_results: list[float]) -> int:
    """Covers settings of the loss, the model or `collate` that show in a batch. Rounding hides the order of sums."""
    return contents.checksum([f"{number:.3g}" for number in first_results])


def samples_checksum(task: TorchTask, samples_repeat: bool) -> int:
    """Covers both sets, and lists of labels and groups. Seed the global generators first, for random transforms.

    It reads every sample, unless a set has a `skewbench_version`. Samples that differ when they are loaded again
    cannot be compared, so their checksum is new each time.
    """
    given = (task.labels, task.test_labels, task.groups, task.test_groups)
    lists = [values for values in given if isinstance(values, (list, tuple, dict)) or hasattr(values, "tolist")]
    sets = [_dataset_identity(dataset, samples_repeat) for dataset in (task.train, task.test)]
    return contents.checksum([*sets, lists])


def _dataset_identity(dataset: Dataset, samples_repeat: bool) -> object:
    if isinstance(dataset, Images):  # the case names them
        return None
    if hasattr(dataset, "skewbench_version"):
        return len(dataset), dataset.skewbench_version
    if type(dataset) is TensorDataset:
        return dataset.tensors
    if type(dataset) is Subset and _needs_no_reading(dataset.dataset):  # as from random_split()
        return _dataset_identity(dataset.dataset, samples_repeat), dataset.indices
    if not samples_repeat:
        return os.urandom(8)
    return _checksum_all_samples(dataset)


def _checksum_all_samples(dataset: Dataset) -> int:
    checksum = 0
    start = time.monotonic()
    is_announced = False
    for index in range(len(dataset)):
        checksum = contents.checksum((checksum, dataset[index]))
        seconds = time.monotonic() - start
        if seconds > SILENT_SECONDS and not is_announced:
            is_announced = True
            print(
                f"skewbench: reading {len(dataset):,} samples for their checksum takes about "
                f"{seconds * len(dataset) / (index + 1):.0f} s; to skip that, set dataset.skewbench_version = 1",
                file=sys.stderr,
            )
    return checksum


def _needs_no_reading(dataset: Dataset) -> bool:
    return isinstance(dataset, Images) or type(dataset) is TensorDataset or hasattr(dataset, "skewbench_version")
