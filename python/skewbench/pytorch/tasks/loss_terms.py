"""Watches a loss being computed, to learn what its means divide by.

The mean over several batches needs each batch's divisor: its samples, its counted targets or their class weights. A
loss may add several means, and each has its own.
"""

from __future__ import annotations

import contextlib
import math
import numbers
import sys
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import torch
from torch import Tensor
from torch.overrides import TorchFunctionMode

_CLASS_LOSSES = ("cross_entropy", "nll_loss")
_ELEMENTWISE_LOSSES = (
    *("mse_loss", "l1_loss", "smooth_l1_loss", "huber_loss", "poisson_nll_loss", "gaussian_nll_loss"),
    *("binary_cross_entropy", "binary_cross_entropy_with_logits", "soft_margin_loss", "kl_div"),
)
_DIVISIONS = ("div", "truediv", "itruediv", "idiv", "true_divide", "divide")
_NONLINEAR = ("sqrt", "square", "pow", "exp", "log", "log10", "abs")
_LINEAR = ("add", "radd", "iadd", "sub", "isub", "rsub", "mul", "rmul", "imul", "neg", "to", "float", *_DIVISIONS)


class Term(NamedTuple):
    """A summand of a loss. `value` is a sum over the batch, divided by `divisor`.

    It is not linear if it is a function of a mean, such as the root. Its values for two batches then do not add up.
    """

    value: float
    divisor: float = 1.0
    is_linear: bool = True

    def scaled(self, factor: float) -> Term:
        return self._replace(value=self.value * factor)

    def divided(self, number: float) -> Term:
        if number != 0:
            return Term(self.value / number, self.divisor * number, self.is_linear)
        if self.value == 0:
            return Term(math.nan, 0.0)
        return Term(math.nan)


def has_no_targets(terms: list[Term]) -> bool:
    """Returns whether a loss is NaN only because it has a mean over nothing."""
    others = [term.value for term in terms if term.divisor != 0]
    return len(others) < len(terms) and all(map(math.isfinite, others))


@contextlib.contextmanager
def watching(mode: TorchFunctionMode | None) -> Iterator[None]:
    """Shows PyTorch's calls to `mode`, if there is one. Compiled modules run uncompiled meanwhile."""
    with contextlib.ExitStack() as stack:
        if mode is not None:
            if "torch._dynamo" in sys.modules and hasattr(getattr(torch, "compiler", None), "set_stance"):
                stack.enter_context(torch.compiler.set_stance("force_eager"))
            stack.enter_context(mode)
        yield


def name_of(function: object) -> str:
    """Returns "add" for torch.add, Tensor.add_ and Tensor.__add__."""
    return getattr(function, "__name__", "").strip("_")


def is_transformed(values: Sequence) -> bool:
    """Returns whether one is a tensor inside torch.func.vmap or the like, which has neither a value nor an address."""
    return any(torch.is_tensor(value) and torch._C._functorch.is_functorch_wrapped_tensor(value) for value in values)


def _is_scalar(value: object) -> bool:
    if isinstance(value, Tensor):
        return value.dim() == 0 and not value.is_complex()
    return isinstance(value, numbers.Real)


def _class_divisor(scores: Tensor, target: Tensor, options: dict) -> float:
    """Returns what cross_entropy and nll_loss divide by."""
    if target.is_floating_point():  # probabilities
        return scores.numel() // scores.shape[min(1, scores.dim() - 1)]
    counted = target[target != options.get("ignore_index", -100)]
    if options.get("weight") is None:
        return counted.numel()
    return options["weight"][counted.long()].double().sum().item()


def _divisor(name: str, arguments: tuple, options: dict) -> float:
    """Returns what a call divides by that reduces a tensor to a scalar. It is 1 for a sum or an unknown call."""
    reduction = options.get("reduction")
    if name == "mean" and arguments:
        return arguments[0].numel()
    if name in _CLASS_LOSSES and reduction == "mean":
        return _class_divisor(arguments[0], arguments[1], options)
    if name in _ELEMENTWISE_LOSSES and reduction == "mean":
        return arguments[0].numel()
    if name == "kl_div" and reduction == "batchmean":
        return len(arguments[0])
    return 1


class TermWatcher(TorchFunctionMode):
    """Follows the arithmetic on scalar tensors while it is active.

    Attributes:
        saw_empty_mean: whether any mean was over nothing, even one that cannot be followed to the loss.
    """

    def __init__(self) -> None:
        super().__init__()
        self.saw_empty_mean = False
        self._known: dict[int, tuple[Tensor, list[Term]]] = {}  # by id; holding the tensor keeps its id unique

    def terms_of(self, scalar: Tensor | float) -> list[Term]:
        """Returns terms that add up to the scalar."""
        if id(scalar) in self._known:
            return self._known[id(scalar)][1]
        if isinstance(scalar, Tensor):
            return [Term(float(scalar.item()))]
        return [Term(float(scalar))] if scalar != 0 else []

    def __torch_function__(self, function, types, arguments=(), options=None):
        options = options or {}
        if is_transformed(arguments):
            return function(*arguments, **options)
        operands = []
        if arguments and all(map(_is_scalar, arguments[:2])):  # read them first, as the call may work in place
            operands = [self.terms_of(operand) for operand in arguments[:2]]
        elif arguments and id(arguments[0]) in self._known:
            operands = [self.terms_of(arguments[0])]
        result = function(*arguments, **options)
        if (
            torch.is_tensor(result)
            and result.numel() == 1
            and result.is_floating_point()
            and not is_transformed([result])
        ):
            terms = self._terms_after(name_of(function), operands, arguments, options, result.item())
            self._known[id(result)] = result, terms
            self.saw_empty_mean |= any(term.divisor == 0 for term in terms)
        return result

    def _terms_after(self, name: str, operands: list, arguments: tuple, options: dict, value: float) -> list[Term]:
        if not operands:
            return [Term(value, _divisor(name, arguments, options))]
        terms = _arithmetic(name, *operands)
        if name in _NONLINEAR and math.isfinite(value) and any(term.divisor != 1 for term in terms):
            return [Term(value, is_linear=False)]
        total = sum(term.value for term in terms)
        rounding = 0.02 * sum(abs(term.value) for term in terms)  # of bfloat16
        is_exact = name in _LINEAR and abs(total - value) <= rounding
        if is_exact or total == value or (math.isnan(value) and has_no_targets(terms)):
            return terms
        return [Term(value)]


def _arithmetic(name: str, first: list[Term], second: list[Term] | None = None) -> list[Term]:
    """Returns the terms of a call on one or two scalars. Any other call is taken for a conversion or a copy."""
    if name == "neg":
        return _scaled(first, -1)
    if second is None:
        return first
    if name in ("add", "radd", "iadd"):
        return first + second
    if name in ("sub", "isub"):
        return first + _scaled(second, -1)
    if name == "rsub":
        return _scaled(first, -1) + second
    if name in ("mul", "rmul", "imul"):
        if any(term.divisor != 1 for term in second):
            first, second = second, first
        return _scaled(first, sum(term.value for term in second))
    if name in _DIVISIONS:
        return [term.divided(sum(term.value for term in second)) for term in first]
    return first


def _scaled(terms: list[Term], factor: float) -> list[Term]:
    return [term.scaled(factor) for term in terms]
