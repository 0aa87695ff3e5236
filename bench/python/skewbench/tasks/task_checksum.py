"""Makes a checksum of what task() has returned. It does not matter how the task came by its samples and weights."""

from __future__ import annotations

import random

from torch import nn
from torch.utils.data import Dataset, Subset, TensorDataset

from skewbench.contents import Contents
from skewbench.tasks.suite_data import Images
from skewbench.tasks.torch_task import TorchTask

MOST_SAMPLES = 5000  # of each set; loading them all could take longer than the run
MOST_COST = 100_000  # as in Contents: at most 200 MB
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


def of_samples(task: TorchTask, samples_repeat: bool) -> int:
    """Covers both sets, and lists of labels and groups. Seed the global generators first, for random transforms.

    Samples that differ when they are loaded again are only counted.
    """
    given = (task.labels, task.test_labels, task.groups, task.test_groups)
    lists = [values for values in given if isinstance(values, (list, tuple, dict)) or hasattr(values, "tolist")]
    sets = [_of_dataset(dataset) if samples_repeat else len(dataset) for dataset in (task.train, task.test)]
    return Contents([*sets, lists]).checksum


def _of_dataset(dataset: Dataset) -> object:
    if isinstance(dataset, Images):  # the case names them
        return None
    if type(dataset) is TensorDataset:
        return dataset.tensors
    if type(dataset) is Subset and type(dataset.dataset) is TensorDataset:  # as from random_split()
        return dataset.dataset.tensors, dataset.indices
    numbers = [len(dataset)]
    cost = 0
    for index in random.Random(0).sample(range(len(dataset)), min(len(dataset), MOST_SAMPLES)):
        sample = Contents(dataset[index])
        numbers.append(sample.checksum)
        cost += sample.cost
        if cost > MOST_COST:
            break
    return numbers
