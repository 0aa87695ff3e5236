"""Reads batches and labels from a map-style dataset, either PyTorch's or Hugging Face's."""

from __future__ import annotations

import copy
import math
import numbers
import random
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence, Set

import torch
from torch.utils import data

from skewbench import Error

TARGET_KEYS = ("labels", "label", "targets", "target")
SPOT_CHECKS = 64  # samples that must confirm a dataset's own list of targets
SAMPLES_PER_FETCH = 64


def check_dataset(name: str, dataset: data.Dataset) -> None:
    """Raises Error unless the dataset has samples that can be read by index."""
    if isinstance(dataset, Mapping):
        raise Error(
            f"{name}= is a {type(dataset).__name__} with the keys {list(dataset)[:5]}, but must be a single dataset"
        )
    has_index = hasattr(dataset, "__len__") and hasattr(dataset, "__getitem__")
    if isinstance(dataset, (str, data.IterableDataset)) or not has_index:
        raise Error(
            f"{name}= must be a dataset with __len__ and __getitem__, but has the type {type(dataset).__name__}"
        )
    if isinstance(dataset, tuple) and len(dataset) == 2 and all(hasattr(part, "shape") for part in dataset):
        raise Error(f"{name}= is a pair of arrays, but must be a dataset such as TensorDataset(inputs, targets)")
    if len(dataset) == 0:
        raise Error(f"the {name} set has no samples")


def fetch(dataset: data.Dataset, indices: list[int]) -> list:
    """Returns a list of samples, in one call if the dataset supports that."""
    if getattr(dataset, "__getitems__", None):
        return dataset.__getitems__(indices)
    return [dataset[i] for i in indices]


def _is_numeric(value: object) -> bool:
    """Returns whether the value is a number or a nested list of numbers."""
    while isinstance(value, list) and value:
        value = value[0]
    return isinstance(value, numbers.Number)


def collate(samples: Sequence, name: str = "sample") -> object:
    """Stacks samples like default_collate. Raises Error if their shapes differ.

    Python floats become float32, and a list of numbers counts as a tensor. Other values, such as strings, stay a list.
    """
    first = samples[0]
    if isinstance(first, Mapping):
        uneven = sorted({str(key) for sample in samples for key in set(sample) ^ set(first)})
        if uneven:
            raise Error(f"only some samples of a batch have {name}[{uneven[0]!r}], so add it to all or pass collate=")
        return {key: collate([sample[key] for sample in samples], f"{name}[{key!r}]") for key in first}
    if _is_numeric(first) or (hasattr(first, "shape") and not isinstance(first, str)):
        tensors = [torch.as_tensor(sample) for sample in samples]
        shapes = sorted({tuple(tensor.shape) for tensor in tensors})
        if len(shapes) > 1:
            raise Error(
                f"{name} has the shapes {shapes[0]} and {shapes[-1]} in one batch, so pad the samples or pass collate="
            )
        return torch.stack(tensors)
    if isinstance(first, (tuple, list)) and all(len(sample) == len(first) for sample in samples):
        return _same_type(first, [collate(field, f"{name}[{i}]") for i, field in enumerate(zip(*samples))])
    return list(samples)


def _same_type(sequence: tuple | list, values: list) -> Sequence:
    """Returns the values in a list, tuple or named tuple of the same type as `sequence`."""
    if hasattr(sequence, "_fields"):
        return type(sequence)(*values)
    return type(sequence)(values)


def apply(function: Callable, batch: object) -> object:
    """Returns the batch with `function` applied to every tensor, and to every other object with a method `to`."""
    if isinstance(batch, Mapping):
        return {key: apply(function, value) for key, value in batch.items()}
    if hasattr(batch, "to"):
        return function(batch)
    if isinstance(batch, (tuple, list)):
        return _same_type(batch, [apply(function, value) for value in batch])
    return batch


def copy_of(value: object) -> object:
    """Returns a deep copy of a tensor or any other object."""
    return value.clone() if isinstance(value, torch.Tensor) else copy.deepcopy(value)


def columns(batch: object, name: str = "") -> dict[str, object]:
    """Returns the innermost values of a sample or batch, by names such as "mask", "sample[1]" or "extra.mask"."""
    if isinstance(batch, Mapping):
        parts = {f"{name}.{key}" if name else str(key): value for key, value in batch.items()}
    elif isinstance(batch, (tuple, list)) and (
        not name or any(isinstance(part, (Mapping, torch.Tensor)) for part in batch)
    ):
        parts = {f"{name or 'sample'}[{i}]": value for i, value in enumerate(batch)}
    else:
        return {name or "sample": batch}
    return {path: leaf for key, value in parts.items() for path, leaf in columns(value, key).items()}


def have_equal_values(a: object, b: object) -> bool:
    """Returns whether the dense tensors of two batches are equal. NaN counts as 0."""
    for x, y in zip(columns(a).values(), columns(b).values()):
        if isinstance(x, torch.Tensor) and x.layout == torch.strided:
            if not torch.equal(torch.nan_to_num(x), torch.nan_to_num(y)):
                return False
    return True


def target_key(keys: Container[str]) -> str | None:
    """Returns the key that names the target, or None."""
    return next((key for key in TARGET_KEYS if key in keys), None)


def target_of(sample: object) -> object:
    """Returns the target of a sample or a batch, or None."""
    if isinstance(sample, Mapping):
        return sample.get(target_key(sample))
    if isinstance(sample, (tuple, list)) and len(sample) > 1:
        return sample[-1]
    return None


def _as_label(value: object) -> int | str | None:
    """Returns the value as an int or a string, or None if it cannot name a class."""
    if hasattr(value, "tolist"):
        value = value.tolist()
    if isinstance(value, list) and len(value) == 1:
        return _as_label(value[0])
    if isinstance(value, int) or (isinstance(value, float) and value.is_integer()):
        return int(value)
    return value if isinstance(value, str) else None


def as_list(values: Iterable) -> list:
    """Returns a tensor, an array or any other sequence as a list of Python values."""
    return values.tolist() if hasattr(values, "tolist") else list(values)


def _stored_column(dataset: data.Dataset, column: str | None = None) -> list | None:
    """Returns a column, by default the targets, without loading samples. Returns None if there is no such list."""
    if isinstance(dataset, data.Subset):
        whole = _stored_column(dataset.dataset, column)
        return whole and [whole[i] for i in as_list(dataset.indices)]
    if isinstance(dataset, data.ConcatDataset):
        joined = []
        for part in dataset.datasets:
            stored = _stored_column(part, column)
            if stored is None:
                return None
            joined.extend(stored)
        return joined
    if hasattr(dataset, "column_names") and hasattr(dataset, "with_format"):  # Hugging Face
        column = column or target_key(dataset.column_names)
        if column not in dataset.column_names:
            return None
        return dataset.with_format(None, columns=[column])[:][column]
    if column or getattr(dataset, "target_transform", None):
        return None
    if isinstance(dataset, data.TensorDataset):
        values = dataset.tensors[-1]
    else:
        values = getattr(dataset, target_key(dir(dataset)) or "", None)
    if hasattr(values, "__len__") and len(values) == len(dataset):
        return as_list(values)
    return None


def _samples(dataset: data.Dataset) -> Iterator:
    indices = range(len(dataset))
    for begin in indices[::SAMPLES_PER_FETCH]:
        yield from fetch(dataset, list(indices[begin : begin + SAMPLES_PER_FETCH]))


def _classes(dataset: data.Dataset) -> list[int | str]:
    """Returns the targets if they are classes, and otherwise zeros. Floats are classes only if all are 0, 1 or -1."""
    zeros: list[int | str] = [0] * len(dataset)
    indices = random.Random(0).sample(range(len(dataset)), min(SPOT_CHECKS, len(dataset)))
    targets = [target_of(sample) for sample in fetch(dataset, indices)]
    seen = [_as_label(target) for target in targets]
    if None in seen:
        return zeros
    labels = [_as_label(value) for value in _stored_column(dataset) or ()]
    if len(labels) != len(dataset) or [labels[i] for i in indices] != seen:
        labels = [_as_label(target_of(sample)) for sample in _samples(dataset)]
    are_floats = isinstance(seen[0], int) and torch.as_tensor(targets[0]).is_floating_point()
    classes = [label for label in labels if label is not None]
    if len(classes) < len(labels) or (are_floats and not set(classes) <= {-1, 0, 1}):
        return zeros
    return classes


def _column(name: str, dataset: data.Dataset, column: str, noun: str) -> list:
    values = _stored_column(dataset, column)
    if values is not None:
        return values
    if not isinstance(dataset[0], Mapping) or column not in dataset[0]:
        raise Error(f"the {name} set has no column {column!r} to take {noun}s from")
    return [sample[column] for sample in _samples(dataset)]


def _values_by_position(name: str, source: Iterable, noun: str) -> list:
    """Returns the value of each sample. Raises Error if the container leaves open which sample a value belongs to."""
    problem = f"the {noun}s of the {name} set are a {type(source).__name__}"
    advice = f"so pass a list with one {noun} for each sample, in their order"
    if isinstance(source, Set):
        raise Error(f"{problem}, which has no order, {advice}")
    if isinstance(source, Mapping) and set(source) == set(range(len(source))):
        return [source[index] for index in range(len(source))]
    if hasattr(source, "keys"):
        keys = list(source.keys())
        positions = list(range(len(keys)))
        may_be_reordered = keys != positions and set(keys) == set(positions)  # a Series, by index or by position
        if isinstance(source, Mapping) or may_be_reordered:
            raise Error(f"{problem} whose keys {keys[:3]}... are not the positions 0, 1, 2..., {advice}")
    return as_list(source)


def read_labels(
    name: str, dataset: data.Dataset, source: Sequence | str | Callable | None, noun: str = "label"
) -> list[int | str]:
    """Returns a label for each sample. `source` is as TorchTask's `labels`. An Error calls a label `noun`."""
    if source is None:
        return _classes(dataset)
    if isinstance(source, str):
        values = _column(name, dataset, source, noun)
    elif callable(source):
        values = [source(sample) for sample in _samples(dataset)]
    else:
        values = _values_by_position(name, source, noun)
    if len(values) != len(dataset):
        raise Error(f"the {name} set has {len(dataset)} samples but {len(values)} {noun}s")
    labels = []
    for index, value in enumerate(values):
        label = _as_label(value)
        if label is None:
            shown = " ".join(repr(value).split())[:40]
            is_continuous = isinstance(value, float) and math.isfinite(value)
            advice = "; put continuous values into bins, as pandas.qcut(values, 10, labels=False) does"
            raise Error(
                f"{noun}s must be integers or strings, but {name} sample {index} has the {noun} {shown}"
                + (advice if is_continuous else "")
            )
        labels.append(label)
    return labels
