"""Computes the entries of a task's metrics= over all batches of an evaluation."""

from __future__ import annotations

import numbers
import re
from collections.abc import Callable, Mapping

import torch
from torch import Tensor

from skewbench import Error
from skewbench.pytorch.tasks import model_outputs
from skewbench.pytorch.tasks.cross_entropy import IGNORE_INDEX

RESERVED = ("mean", "worst", "average", "worst_class", "top5")  # by `skewbench report --metric`
_ADVICE = "so give metrics= objects with reset(), update(output, target) and compute(), which see one batch at a time"


def _is_accumulator(metric: object) -> bool:
    return all(callable(getattr(metric, method, None)) for method in ("reset", "update", "compute"))


def check_metrics(metrics: object) -> None:
    """Raises Error unless `metrics` is as TorchTask describes it."""
    if not isinstance(metrics, Mapping):
        raise Error(f"metrics= must be a dict such as {{'f1': function}}, but has the type {type(metrics).__name__}")
    for name, metric in metrics.items():
        if not isinstance(name, str) or not re.fullmatch(r"[A-Za-z]\w*", name, re.ASCII):
            raise Error(f"a name in metrics= must be a letter followed by letters, digits or _, but is {name!r}")
        if name in RESERVED or name.endswith("_of_average"):
            raise Error(f"the name {name!r} in metrics= is reserved by reports, so choose another")
        if isinstance(metric, type) or not (callable(metric) or _is_accumulator(metric)):
            raise Error(
                f"metrics[{name!r}] must be a function or an object with reset, update and compute, but is {metric!r}"
            )


def _join(name: str, tensors: list[Tensor], may_pad: bool) -> Tensor:
    """Concatenates a tensor's batches along the first axis."""
    shapes = sorted({tuple(tensor.shape[1:]) for tensor in tensors})
    if len(shapes) == 1:
        return torch.cat(tensors)
    if not may_pad or len({len(shape) for shape in shapes}) > 1:
        raise Error(f"a sample's {name} has the shape {shapes[0]} in one batch and {shapes[-1]} in another, {_ADVICE}")
    longest = [max(sizes) for sizes in zip(*shapes)]
    padded = []
    for tensor in tensors:
        whole = tensor.new_full((len(tensor), *longest), IGNORE_INDEX if name == "target" else 0)
        whole[tuple(slice(size) for size in tensor.shape)] = tensor
        padded.append(whole)
    return torch.cat(padded)


def _is_per_sample_list(value: object, count: int) -> bool:
    """Returns whether the value is a list with an entry for each sample, as of strings or a detector's boxes."""
    if not isinstance(value, list) or len(value) != count:
        return False
    return count == 1 or not all(torch.is_tensor(entry) and entry.shape[:1] == (count,) for entry in value)


def _number(name: str, value: object) -> float:
    if hasattr(value, "item") and getattr(value, "shape", None) in ((), (1,)):
        value = value.item()
    if not isinstance(value, numbers.Real):
        raise Error(f"metrics[{name!r}] must return one number, but returned {' '.join(repr(value).split())[:60]}")
    number = float(value)
    if name == "accuracy" and (number < 0 or number > 1):
        raise Error(f"metrics['accuracy'] must return a fraction from 0 to 1, but returned {number:g}")
    return number


class Metrics:
    """One evaluation of the user's metrics. Each gets copies, so that it may change its arguments.

    Attributes:
        joinable: the paths, from "output" or "target" on, of the tensors whose batches may be concatenated.
    """

    def __init__(self, metrics: Mapping) -> None:
        self._metrics = metrics
        self._accumulators = {id(each): each for each in metrics.values() if _is_accumulator(each)}.values()
        self._has_functions = not all(map(_is_accumulator, metrics.values()))
        self._outputs: list[object] = []
        self._targets: list[object] = []
        self._counts: list[int] = []
        self.joinable: set[model_outputs.Path] = set()
        self._omitted: list[model_outputs.Path] = []
        for metric in self._accumulators:
            metric.reset()

    @property
    def kept_batches(self) -> int:
        """The number of batches stored for concatenation."""
        return len(self._counts)

    def add(self, output: object, target: object, count: int) -> None:
        """Takes a batch of `count` samples."""
        for metric in self._accumulators:
            metric.update(model_outputs.clone(output), model_outputs.clone(target))
        if self._has_functions:
            self._outputs.append(model_outputs.clone(output, "cpu"))
            self._targets.append(model_outputs.clone(target, "cpu"))
            self._counts.append(count)

    def compute(self) -> dict[str, float]:
        """Returns the values by name. Raises Error if one is not a number, or if the batches do not fit together."""
        values = {}
        for name, metric in self._metrics.items():
            if _is_accumulator(metric):
                value = metric.compute()
            else:
                value = self._on_all_batches(metric)
            values[name] = _number(name, value)
        return values

    def _on_all_batches(self, metric: Callable) -> object:
        may_pad = any(isinstance(target, Tensor) and (target.long() == IGNORE_INDEX).any() for target in self._targets)
        output = self._concatenate(("output",), self._outputs, may_pad)
        target = self._concatenate(("target",), self._targets, may_pad)
        if output is None:
            raise _not_joinable(("output",))
        try:
            return metric(output, target)
        except Exception as error:
            if self._omitted:  # the metric has probably read the None that replaces it
                raise _not_joinable(self._omitted[0]) from error
            raise

    def _concatenate(self, path: model_outputs.Path, values: list, may_pad: bool) -> object:
        """Returns the outputs or targets of several batches as those of one. A part that cannot be joined is None."""
        if all(map(torch.is_tensor, values)):
            if any(value.dim() == 0 for value in values):
                return None
            if len(values) == 1 or path in self.joinable:
                return _join(path[0], values, may_pad)
            self._omitted.append(path)
            return None
        if all(map(_is_per_sample_list, values, self._counts)):
            return [entry for value in values for entry in value]
        parts = [model_outputs.children(value) for value in values]
        if any(each.keys() != parts[0].keys() for each in parts):
            raise Error(f"the {path[0]} has different fields in different batches, {_ADVICE}")
        joined = {key: self._concatenate((*path, key), [each[key] for each in parts], may_pad) for key in parts[0]}
        return model_outputs.with_children(values[0], joined) if joined else None


def _not_joinable(path: model_outputs.Path) -> Error:
    name = path[0] + "".join(f"[{key!r}]" for key in path[1:])
    return Error(f"the {name} is not batch-first and cannot be concatenated, {_ADVICE}")
