"""Makes a checksum of what task() has returned. It does not matter how the task came by its samples and weights."""

from __future__ import annotations

import os
import sys
import time

from torch import nn
from torch.utils.data import Dataset, Subset, TensorDataset

from skewbench.pytorch.contents import Contents
from skewbench.pytorch.tasks.suite_data import Images
from skewbench.pytorch.tasks.torch_task import TorchTask

SILENT_SECONDS = 10  # of reading samples
EARLIEST_TIME = 1.5e9  # a larger number in a layer is taken for time.time(), which differs in every call


def of_modules(task: TorchTask) -> int:
    """Covers the first values of the model and the loss, and their layers' numbers, such as a rate of dropout."""
    parts: list[object] = []
    for module in (task.model, task.loss):
        if isinstance(module, nn.Module):
            parts += [*module.parameters(), *module.buffers()]
            for layer in module.modules():
                parts.append(type(layer).__name__)
                numbers = [value for value in vars(layer).values() if isinstance(value, (int, float))]
                parts += [number for number in numbers if number < EARLIEST_TIME]
    return Contents(parts).checksum


def of_behaviour(first_results: list[float]) -> int:
    """Covers settings of the loss, the model or `collate` that show in a batch. Rounding hides the order of sums."""
    return Contents([f"{number:.3g}" for number in first_results]).checksum


def of_samples(task: TorchTask, samples_repeat: bool) -> int:
    """Covers both sets, and lists of labels and groups. Seed the global generators first, for random transforms.

    It reads every sample, unless a set has a `skewbench_version`. Samples that differ when they are loaded again
    cannot be compared, so their checksum is new each time.
    """
    given = (task.labels, task.test_labels, task.groups, task.test_groups)
    lists = [values for values in given if isinstance(values, (list, tuple, dict)) or hasattr(values, "tolist")]
    sets = [_of_dataset(dataset, samples_repeat) for dataset in (task.train, task.test)]
    return Contents([*sets, lists]).checksum


def _of_dataset(dataset: Dataset, samples_repeat: bool) -> object:
    if isinstance(dataset, Images):  # the case names them
        return None
    if hasattr(dataset, "skewbench_version"):
        return len(dataset), dataset.skewbench_version
    if type(dataset) is TensorDataset:
        return dataset.tensors
    if type(dataset) is Subset and _needs_no_reading(dataset.dataset):  # as from random_split()
        return _of_dataset(dataset.dataset, samples_repeat), dataset.indices
    if not samples_repeat:
        return os.urandom(8)
    return _of_each_sample(dataset)


def _of_each_sample(dataset: Dataset) -> int:
    checksum = 0
    began = time.monotonic()
    is_announced = False
    for index in range(len(dataset)):
        checksum = Contents((checksum, dataset[index])).checksum
        seconds = time.monotonic() - began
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
