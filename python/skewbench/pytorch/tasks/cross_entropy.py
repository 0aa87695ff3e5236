"""Checks whether the loss of a batch is the cross-entropy of a model output and the target, by recomputing it."""

from __future__ import annotations

import contextlib
import itertools
import math
import sys
from collections.abc import Iterator
from dataclasses import dataclass

import torch
from torch import Tensor
from torch.nn import functional
from torch.overrides import TorchFunctionMode

from skewbench.pytorch.tasks import model_outputs

IGNORE_INDEX = -100  # PyTorch's default
TOLERANCE = 1e-5  # relative and absolute; allows for another order of summation


class LossRecorder(TorchFunctionMode):
    """Records the arguments of the last call of cross_entropy or nll_loss. Without one, it has PyTorch's defaults."""

    def __init__(self) -> None:
        super().__init__()
        self.weight: Tensor | None = None
        self.ignore_index = IGNORE_INDEX
        self.label_smoothing = 0.0
        self.dtype: torch.dtype | None = None
        self.label_count: int | None = None  # of all calls, since a loss may work in chunks
        self.saw_empty_mean = False  # a mean over no elements is NaN, but does not indicate divergence

    def __torch_function__(self, function, types, args=(), kwargs=None):
        kwargs = kwargs or {}
        result = function(*args, **kwargs)
        if function in (functional.cross_entropy, functional.nll_loss):
            self.weight = kwargs["weight"]
            self.ignore_index = kwargs["ignore_index"]
            self.label_smoothing = kwargs.get("label_smoothing", 0.0)
            self.dtype = result.dtype
            if not args[1].is_floating_point():
                with contextlib.suppress(RuntimeError):  # a tensor inside torch.func.vmap has no value
                    count = int((args[1] != self.ignore_index).sum())
                    self.label_count = (self.label_count or 0) + count
                    self.saw_empty_mean |= count == 0
        elif args and torch.is_tensor(args[0]) and args[0].numel() == 0 and torch.is_tensor(result):
            self.saw_empty_mean |= bool(result.isnan().any())
        return result


@contextlib.contextmanager
def recording(recorder: TorchFunctionMode | None) -> Iterator[None]:
    """Activates `recorder`, if there is one. Compiled modules run in eager mode meanwhile."""
    with contextlib.ExitStack() as stack:
        if recorder is not None:
            if "torch._dynamo" in sys.modules and hasattr(getattr(torch, "compiler", None), "set_stance"):
                stack.enter_context(torch.compiler.set_stance("force_eager"))
            stack.enter_context(recorder)
        yield


@dataclass
class Predictions:
    """The logits and labels whose cross-entropy is the loss of a batch, without the ignored positions."""

    logits: Tensor  # [positions, classes]
    labels: Tensor  # [positions]
    weight: float  # the denominator of the mean: the number of labels, or the sum of their class weights
    is_sum: bool  # the loss has reduction="sum"

    def hits(self, top: int) -> Tensor:
        """Returns the labels that are among the `top` logits. Ties go to the lower class. A NaN logit is a miss."""
        labels = self.labels[:, None]
        label_logit = self.logits.gather(1, labels)
        classes = torch.arange(self.logits.shape[1], device=labels.device)
        beats_label = (self.logits > label_logit) | ((self.logits == label_logit) & (classes < labels))
        return self.labels[(beats_label.sum(1) < top) & ~self.logits.isnan().any(1)]


def match(loss: Tensor, output: object, target: object, call: LossRecorder) -> Predictions | None:
    """Returns the logits in `output` and the labels in `target` that reproduce `loss` best, or None if none do."""
    dtype = call.dtype or loss.dtype
    smallest_error = max(TOLERANCE, torch.finfo(dtype).eps)
    best = None
    for logits, labels in _candidates(output, target, call):
        weight = len(labels) if call.weight is None else call.weight[labels].double().sum().item()
        class_weights = None if call.weight is None else call.weight.to(dtype)
        losses = functional.cross_entropy(
            logits.to(dtype), labels, class_weights, reduction="none", label_smoothing=call.label_smoothing
        )
        total = losses.double().sum()
        for expected, is_sum in ((total / weight, False), (total, True)):
            error = _relative_error(loss.item(), expected.item())
            if error < smallest_error:
                smallest_error = error
                best = Predictions(logits, labels, weight, is_sum)
    return best


def _relative_error(actual: float, expected: float) -> float:
    if not math.isfinite(actual) and not math.isfinite(expected):  # the model has diverged, or all labels are ignored
        return 0.0
    return abs(actual - expected) / max(1.0, abs(expected))


def _candidates(output: object, target: object, call: LossRecorder) -> Iterator[tuple[Tensor, Tensor]]:
    """Yields the pairs of logits [positions, classes] and labels [positions] that fit the recorded call."""
    outputs = model_outputs.find_tensors(output).values()
    for scores, tensor in itertools.product(outputs, model_outputs.find_tensors(target).values()):
        if not scores.is_floating_point() or scores.dim() == 0 or scores.layout != torch.strided or scores.is_nested:
            continue
        for axis in (-1, 1) if scores.dim() > 2 else (-1,):
            classes = scores.shape[axis]
            if classes < 2 or (call.weight is not None and len(call.weight) != classes):
                continue
            is_one_hot = tensor.shape == scores.shape
            for labels in _label_layouts(tensor.float().argmax(axis) if is_one_hot else tensor, call.ignore_index):
                if labels.numel() * classes != scores.numel():
                    continue
                is_counted = labels.flatten() != call.ignore_index
                labels = labels.flatten()[is_counted]
                if call.label_count in (None, len(labels)) and ((labels >= 0) & (labels < classes)).all():
                    yield scores.detach().movedim(axis, -1).reshape(-1, classes)[is_counted], labels


def _label_layouts(target: Tensor, ignore_index: int) -> Iterator[Tensor]:
    """Yields the usual ways in which a loss aligns a target [samples, ...] with the logits."""
    if target.layout != torch.strided or target.is_nested or target.is_complex():
        return
    labels = target.long()
    yield labels
    yield labels - 1  # classes are numbered from 1
    if labels.dim() > 1 and labels.shape[1] > 1:
        next_tokens = labels.roll(-1, 1)
        next_tokens[:, -1] = ignore_index
        yield next_tokens
        yield labels[:, 1:]  # the model has dropped the last position
        yield labels.transpose(0, 1)  # the logits are time-major
