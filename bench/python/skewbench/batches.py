"""Reads batches and labels from a map-style dataset, either PyTorch's or Hugging Face's."""

import numbers
import random
from collections.abc import Mapping

import torch
from torch.utils import data

from . import Error

TARGET_KEYS = ("labels", "label", "targets", "target")
SPOT_CHECKS = 64  # samples that must confirm a dataset's own list of targets


def check_dataset(name, dataset):
    """Raises Error unless the dataset has samples that can be read by index."""
    if isinstance(dataset, Mapping):
        raise Error(
            f"{name}= is a {type(dataset).__name__} with the keys {list(dataset)[:5]}, but must be a single dataset"
        )
    if isinstance(dataset, (str, data.IterableDataset)) or not (
        hasattr(dataset, "__len__") and hasattr(dataset, "__getitem__")
    ):
        raise Error(
            f"{name}= must be a dataset with __len__ and __getitem__, but has the type {type(dataset).__name__}"
        )
    if isinstance(dataset, tuple) and len(dataset) == 2 and all(hasattr(part, "shape") for part in dataset):
        raise Error(f"{name}= is a pair of arrays, but must be a dataset such as TensorDataset(inputs, targets)")
    if len(dataset) == 0:
        raise Error(f"the {name} set has no samples")


def fetch(dataset, indices):
    """Returns a list of samples, in one call if the dataset supports that."""
    return dataset.__getitems__(indices) if getattr(dataset, "__getitems__", None) else [dataset[i] for i in indices]


def _is_array(value):
    return _is_array(value[0]) if isinstance(value, list) and value else isinstance(value, numbers.Number)


def collate(samples, name="sample"):
    """Stacks samples like default_collate, except that Python floats become float32 and a list of numbers counts as a tensor.

    Values of other types, such as strings, stay a list. Raises Error if shapes differ.
    """
    first = samples[0]
    if isinstance(first, Mapping):
        return {key: collate([sample[key] for sample in samples], f"{name}[{key!r}]") for key in first}
    if _is_array(first) or (hasattr(first, "shape") and not isinstance(first, str)):
        tensors = [torch.as_tensor(sample) for sample in samples]
        shapes = sorted({tuple(tensor.shape) for tensor in tensors})
        if len(shapes) > 1:
            raise Error(
                f"{name} has the shapes {shapes[0]} and {shapes[-1]} in one batch, so pad the samples or pass collate="
            )
        return torch.stack(tensors)
    if isinstance(first, (tuple, list)) and all(len(sample) == len(first) for sample in samples):
        return _like(first, [collate(field, f"{name}[{i}]") for i, field in enumerate(zip(*samples))])
    return list(samples)


def _like(sequence, values):
    return type(sequence)(*values) if hasattr(sequence, "_fields") else type(sequence)(values)


def apply(function, batch):
    """Returns the batch with `function` applied to every tensor, and to every other object that has a method `to`."""
    if isinstance(batch, Mapping):
        return {key: apply(function, value) for key, value in batch.items()}
    if hasattr(batch, "to"):
        return function(batch)
    return _like(batch, [apply(function, value) for value in batch]) if isinstance(batch, (tuple, list)) else batch


def target_key(keys):
    """Returns the key that names the target, or None."""
    return next((key for key in TARGET_KEYS if key in keys), None)


def target_of(sample):
    """Returns the target of a sample or a batch, or None."""
    if isinstance(sample, Mapping):
        return sample.get(target_key(sample))
    return sample[-1] if isinstance(sample, (tuple, list)) and len(sample) > 1 else None


def _label(value):
    """Returns the value as an int or a string, or None if it cannot name a class."""
    value = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(value, list) and len(value) == 1:
        return _label(value[0])
    if isinstance(value, int) or (isinstance(value, float) and value.is_integer()):
        return int(value)
    return value if isinstance(value, str) else None


def _as_list(values):
    return values.tolist() if hasattr(values, "tolist") else list(values)


def _stored(dataset, column=None):
    """Returns a column, by default the targets, without loading samples. Returns None if the dataset keeps no such list."""
    if isinstance(dataset, data.Subset):
        whole = _stored(dataset.dataset, column)
        return whole and [whole[i] for i in _as_list(dataset.indices)]
    if isinstance(dataset, data.ConcatDataset):
        parts = [_stored(part, column) for part in dataset.datasets]
        return None if None in parts else [value for part in parts for value in part]
    if hasattr(dataset, "column_names") and hasattr(dataset, "with_format"):
        column = column or target_key(dataset.column_names)
        return dataset.with_format(None, columns=[column])[:][column] if column in dataset.column_names else None
    if column or getattr(dataset, "target_transform", None):
        return None
    values = (
        dataset.tensors[-1]
        if isinstance(dataset, data.TensorDataset)
        else getattr(dataset, target_key(dir(dataset)) or "", None)
    )
    return _as_list(values) if hasattr(values, "__len__") and len(values) == len(dataset) else None


def _samples(dataset):
    for begin in range(0, len(dataset), 64):
        yield from fetch(dataset, list(range(begin, min(begin + 64, len(dataset)))))


def _classes(dataset):
    """Returns the targets if they are classes, and otherwise zeros. Floats count as classes only if all are 0, 1 or -1."""
    zeros = [0] * len(dataset)
    indices = random.Random(0).sample(range(len(dataset)), min(SPOT_CHECKS, len(dataset)))
    targets = [target_of(sample) for sample in fetch(dataset, indices)]
    seen = [_label(target) for target in targets]
    if None in seen:
        return zeros
    labels = [_label(value) for value in _stored(dataset) or ()]
    if len(labels) != len(dataset) or [labels[i] for i in indices] != seen:
        labels = [_label(target_of(sample)) for sample in _samples(dataset)]
    are_floats = isinstance(seen[0], int) and torch.as_tensor(targets[0]).is_floating_point()
    return zeros if None in labels or (are_floats and not set(labels) <= {-1, 0, 1}) else labels


def read_labels(name, dataset, source):
    """Returns an int or a string for each sample. `source` is as TorchTask's `labels`. Raises Error if it does not fit the dataset."""
    if source is None:
        return _classes(dataset)
    if isinstance(source, str):
        values = _stored(dataset, source)
        if values is None:
            if not isinstance(dataset[0], Mapping) or source not in dataset[0]:
                raise Error(f"the {name} set has no column {source!r} to take labels from")
            values = [sample[source] for sample in _samples(dataset)]
    else:
        values = [source(sample) for sample in _samples(dataset)] if callable(source) else _as_list(source)
    if len(values) != len(dataset):
        raise Error(f"the {name} set has {len(dataset)} samples but {len(values)} labels")
    labels = [_label(value) for value in values]
    if None in labels:
        index = labels.index(None)
        shown = " ".join(repr(values[index]).split())[:40]
        raise Error(f"labels must be integers or strings, but {name} sample {index} has the label {shown}")
    return labels
