"""Computes the entries of a task's metrics= over all batches of an evaluation."""

from __future__ import annotations

import numbers
import re
from collections.abc import Mapping

import torch
from torch import Tensor

from skewbench import Error
from skewbench.tasks import model_outputs

PADDING = -100  # the target that PyTorch's losses ignore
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
            raise Error(f"the name {name!r} in metrics= has a meaning in reports, so choose another")
        if isinstance(metric, type) or not (callable(metric) or _is_accumulator(metric)):
            raise Error(
                f"metrics[{name!r}] must be a function or an object with reset, update and compute, but is {metric!r}"
            )


def _join(name: str, tensors: list[Tensor], counts: list[int], may_pad: bool) -> Tensor | None:
    """Concatenates a tensor's batches. Returns None if it does not have a part for each sample, as a loss does not."""
    for tensor, count in zip(tensors, counts):
        is_flattened = tensor.dim() in (1, 2) and len(tensor) % count == 0  # such as [samples * length, classes]
        if tensor.shape[:1] != (count,) and not is_flattened:
            return None
    shapes = sorted({tuple(tensor.shape[1:]) for tensor in tensors})
    if len(shapes) == 1:
        return torch.cat(tensors)
    if not may_pad or len({len(shape) for shape in shapes}) > 1:
        raise Error(f"a sample's {name} has the shape {shapes[0]} in one batch and {shapes[-1]} in another, {_ADVICE}")
    longest = [max(sizes) for sizes in zip(*shapes)]
    padded = []
    for tensor in tensors:
        whole = tensor.new_full((len(tensor), *longest), PADDING if name == "target" else 0)
        whole[tuple(slice(size) for size in tensor.shape)] = tensor
        padded.append(whole)
    return torch.cat(padded)


def _lists_samples(value: object, count: int) -> bool:
    """Returns whether the value is a list with an entry for each sample, as of strings or a detector's boxes."""
    if not isinstance(value, list) or len(value) != count:
        return False
    return count == 1 or not all(torch.is_tensor(entry) and entry.shape[:1] == (count,) for entry in value)


def _concatenate(name: str, values: list, counts: list[int], may_pad: bool) -> object:
    """Returns the outputs or targets of several batches as those of one. What is not per sample becomes None."""
    if all(map(torch.is_tensor, values)):
        return _join(name, values, counts, may_pad)
    if all(map(_lists_samples, values, counts)):
        return [entry for value in values for entry in value]
    parts = [model_outputs.parts_of(value) for value in values]
    if any(each.keys() != parts[0].keys() for each in parts):
        raise Error(f"the {name} has other parts in one batch than in another, {_ADVICE}")
    joined = {key: _concatenate(name, [each[key] for each in parts], counts, may_pad) for key in parts[0]}
    return model_outputs.with_parts(values[0], joined) if joined else None


def check_order(name: str, whole: object, parts: list, counts: list[int]) -> None:
    """Raises Error if joining `parts` gives the values of `whole`, the same samples as one batch, in another order."""
    tensors = [model_outputs.tensors_of(part) for part in parts]
    for path, expected in model_outputs.tensors_of(whole).items():
        pieces = [each[path] for each in tensors if path in each]
        if len(pieces) < len(parts) or len({piece.shape[1:] for piece in pieces}) > 1:
            continue
        joined = _join(name, pieces, counts, may_pad=False)
        if joined is None or joined.shape != expected.shape or _are_close(joined, expected):
            continue
        if _are_close(joined.flatten().sort().values, expected.flatten().sort().values):
            raise Error(f"the {name} does not hold one sample after another along its first axis, {_ADVICE}")


def _are_close(a: Tensor, b: Tensor) -> bool:
    return torch.allclose(a.double(), b.double(), rtol=1e-4, atol=1e-5)


def _number(name: str, value: object) -> float:
    if hasattr(value, "item") and getattr(value, "shape", None) in ((), (1,)):
        value = value.item()
    if not isinstance(value, numbers.Real):
        raise Error(f"metrics[{name!r}] must return one number, but returned {' '.join(repr(value).split())[:60]}")
    number = float(value)
    if name == "accuracy" and (number < 0 or number > 1):
        raise Error(f"metrics['accuracy'] must return a fraction from 0 to 1, but returned {number:g}")
    return number


def _copy(output: object, device: torch.device | str | None = None) -> object:
    return model_outputs.map_tensors(lambda _, tensor: tensor.detach().to(device, copy=True), output)


class Metrics:
    """One evaluation of the user's metrics. Each gets copies, so that it may change its arguments."""

    def __init__(self, metrics: Mapping) -> None:
        self._metrics = metrics
        self._accumulators = {id(each): each for each in metrics.values() if _is_accumulator(each)}.values()
        self.has_functions = not all(map(_is_accumulator, metrics.values()))
        self._outputs: list[object] = []
        self._targets: list[object] = []
        self._counts: list[int] = []
        for metric in self._accumulators:
            metric.reset()

    def add(self, output: object, target: object, count: int) -> None:
        """Takes a batch of `count` samples."""
        for metric in self._accumulators:
            metric.update(_copy(output), _copy(target))
        if self.has_functions:
            self._outputs.append(_copy(output, "cpu"))
            self._targets.append(_copy(target, "cpu"))
            self._counts.append(count)

    def compute(self) -> dict[str, float]:
        """Returns the values by name. Raises Error if one is no number, or if the batches do not fit together."""
        may_pad = any(isinstance(target, Tensor) and (target.long() == PADDING).any() for target in self._targets)
        values = {}
        for name, metric in self._metrics.items():
            if _is_accumulator(metric):
                value = metric.compute()
            else:
                output = _concatenate("output", self._outputs, self._counts, may_pad)
                if output is None:
                    raise Error(f"the model's output does not have the samples along its first axis, {_ADVICE}")
                value = metric(output, _concatenate("target", self._targets, self._counts, may_pad))
            values[name] = _number(name, value)
        return values
