"""Lets the loss show which output holds the class scores, and which class it wants at each position.

The loss is computed once more, with equal scores in the place of an output. Where a target counts, the gradient is
then lowest at the target's class. Elsewhere it is the same for all classes. Real scores would not do: their gradient
vanishes when they saturate, and changes its sign under label smoothing.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

import torch
from torch import Tensor, nn
from torch.utils.weak import WeakIdKeyDictionary

from skewbench.pytorch.tasks import model_outputs
from skewbench.pytorch.tasks.loss_terms import TermWatcher, is_transformed, name_of

EQUAL_SCORE = 0.5  # valid as a logit and as a probability
# What reaches the loss only through one of these calls is a feature and not a score.
_LAYERS = ("linear", "bilinear", "matmul", "mm", "bmm", "addmm", "einsum", "cdist", "conv1d", "conv2d", "conv3d")
_COMPARISONS = ("cross_entropy", "nll_loss", "softmax", "log_softmax", "logsumexp", "multi_margin_loss")  # of classes


class Place(NamedTuple):
    """Where an output has its class scores."""

    path: model_outputs.Path
    axis: int


@dataclass
class Predictions:
    """The positions of a batch that the loss counts."""

    scores: Tensor  # [counted, classes]
    target: Tensor  # [counted]
    is_counted: Tensor  # [positions]
    pull: Tensor  # [positions], see _pull()
    are_classes_alike: bool  # for the loss; they are not if it has a prior over them, or mixes their scores

    def weigh_the_same(self) -> bool:
        """Returns whether the loss gives all counted targets the same weight."""
        pull = self.pull[self.is_counted]
        return len(pull) == 0 or bool(pull.min() > 0.98 * pull.max())

    def hits(self, top: int) -> Tensor:
        """Returns the targets that are among the `top` scores. Ties go to the lower class. A NaN score is a miss."""
        target = self.target[:, None]
        target_score = self.scores.gather(1, target)
        classes = torch.arange(self.scores.shape[1], device=target.device)
        beats_target = (self.scores > target_score) | ((self.scores == target_score) & (classes < target))
        return self.target[(beats_target.sum(1) < top) & ~self.scores.isnan().any(1)]


class OriginWatcher(TermWatcher):
    """Also numbers the calls, so that a second pass can replace a tensor inside a model that computes its own loss."""

    def __init__(self) -> None:
        super().__init__()
        self._calls = 0
        self._origins: dict[int, tuple[weakref.ref, int | None]] = {}  # id: (weak reference, call)

    def origin_of(self, tensor: object) -> int | None:
        """Returns the number of the call that made the tensor, or the one that it is a view of."""
        reference, call = self._origins.get(id(tensor), (None, None))
        return call if reference and reference() is tensor else None

    def __torch_function__(self, function, types, arguments=(), options=None):
        result = super().__torch_function__(function, types, arguments, options)
        if _may_be_scores(result):
            self._calls += 1
            source = self.origin_of(arguments[0]) if arguments else None
            is_view = source and arguments[0].data_ptr() == result.data_ptr() and arguments[0].numel() == result.numel()
            self._origins[id(result)] = weakref.ref(result), source if is_view else self._calls
        return result


class EqualScores(torch.overrides.TorchFunctionMode):
    """Puts equal scores in the place of the result of the call `origin`, and hides what would blur their gradient.

    Attributes:
        is_mixed: whether something learned has made the scores unequal before the loss compared them, as a second head
            or a bias does. They are then only a part of the prediction.
        is_compared_as_given: whether the first comparison, such as a softmax, has received the scores themselves.
    """

    def __init__(self, origin: int | None, noise: float, level: float) -> None:
        super().__init__()
        self._origin = origin
        self._noise = noise
        self._level = level
        self._calls = 0
        self._sources = WeakIdKeyDictionary()  # of a tensor: "scores", "learned" or both
        self.leaf: Tensor | None = None
        self.is_mixed = False
        self.is_compared_as_given = False
        self._was_compared = False

    def keep(self, output: Tensor) -> Tensor:
        """Returns another output of the model, and notes that it is learned."""
        self._sources[output] = {"learned"}
        return output

    def _sources_of(self, arguments: object) -> set[str]:
        sources = set()
        for tensor in model_outputs.tensors_of(arguments).values():
            sources.update(self._sources.get(tensor, ()))
            if isinstance(tensor, nn.Parameter) and tensor.requires_grad:
                sources.add("learned")
        return sources

    def replace(self, scores: Tensor) -> Tensor:
        """Returns the substitute. From here on, gradients are recorded."""
        self.leaf = torch.full_like(scores, self._level)
        if self._noise:
            self.leaf += self._noise * torch.arange(scores.numel(), device=scores.device).sin().view(scores.shape)
        self._sources[self.leaf] = {"scores"}
        torch.set_grad_enabled(True)
        return self.leaf.requires_grad_()

    def __torch_function__(self, function, types, arguments=(), options=None):
        name = name_of(function)
        options = dict(options or {})
        if name == "cross_entropy":
            options["label_smoothing"] = 0.0  # with class weights, it can outweigh the target
        if name in _COMPARISONS and self._sources_of(arguments[:1]) == {"scores", "learned"}:
            self.is_mixed |= not _are_equal_scores(arguments[0])
        if name in _COMPARISONS and not self._was_compared and "scores" in self._sources_of(arguments[:1]):
            self._was_compared = True
            self.is_compared_as_given = _is_scaled_copy(arguments[0], self.leaf)
        result = function(*arguments, **options)
        sources = self._sources_of([*arguments, options])
        if self.leaf is None and _may_be_scores(result):
            self._calls += 1
            if self._calls == self._origin:
                result, sources = self.replace(result).clone(), {"scores"}  # the model may go on in place
        elif self.leaf is not None and name in (*_LAYERS, "kl_div"):  # kl_div pulls towards a teacher
            result, sources = result.detach(), sources - {"scores"}
        if sources:
            for tensor in model_outputs.tensors_of(result).values():
                self._sources[tensor] = sources
        return result


def _is_scaled_copy(compared: Tensor, scores: Tensor) -> bool:
    """Returns whether each compared value is one of the scores, times a common factor, plus any constant."""
    if not compared.requires_grad or compared.numel() == 0:
        return False
    ones = torch.ones_like(compared)
    (slopes,) = torch.autograd.grad(compared, scores, ones, retain_graph=True, allow_unused=True)
    if slopes is None:
        return False
    half = torch.randint(2, compared.shape, generator=torch.Generator().manual_seed(0)).to(compared)
    (slopes_of_half,) = torch.autograd.grad(compared, scores, half, retain_graph=True)
    factor = slopes.max()
    return all(((each == 0) | (each == factor)).all() for each in (slopes, slopes_of_half))


def _treats_classes_alike(gradient: Tensor) -> bool:
    """Returns whether a gradient [counted, classes] at equal scores tells classes apart only by the target."""
    if len(gradient) == 0:
        return True
    relative = gradient / _pull(gradient, 1)[:, None]
    highest = relative.amax(1, keepdim=True)
    if gradient.shape[1] == 2:  # there is one wrong class, so the targets are compared
        return bool(highest.max() - highest.min() < 1e-2)
    return bool((torch.isclose(relative, highest, rtol=1e-2, atol=1e-7).sum(1) == gradient.shape[1] - 1).all())


def _are_equal_scores(scores: Tensor) -> bool:
    """Returns whether they are equal along an axis that may be that of the classes."""
    return scores.dim() > 0 and any(not scores.diff(dim=axis).any() for axis in (min(1, scores.dim() - 1), -1))


def _may_be_scores(value: object) -> bool:
    return isinstance(value, Tensor) and value.is_floating_point() and value.dim() > 1 and _is_dense(value)


def _is_dense(tensor: Tensor) -> bool:
    return tensor.layout == torch.strided and not tensor.is_nested and not is_transformed([tensor])


def _is_subsequence(classes: Tensor, target: Tensor) -> bool:
    if len(classes) == len(target):
        return torch.equal(classes, target)
    rest = iter(target.tolist())
    return all(each in rest for each in classes.tolist())


def _confirms(target: Tensor, found: Predictions) -> bool:
    """Returns whether the classes that the loss wants are those of a tensor of the batch, in the same order."""
    positions, classes = len(found.is_counted), found.scores.shape[1]
    has_fractions = target.is_floating_point() and bool(target.frac().any())
    if has_fractions or target.dim() == 0 or target.numel() == positions * classes:
        return False  # regression, or several labels for each sample
    for ordered in (target, target.transpose(0, min(1, target.dim() - 1))):  # the time may come first
        for first_class in (0, 1):
            labels = ordered.flatten().long() - first_class
            labels = labels[(labels >= 0) & (labels < classes)]
            has_scores_for_most = len(labels) <= 2 * positions  # a shift drops some targets of each sample
            if has_scores_for_most and _is_subsequence(found.target, labels):
                return True
    return False


def _class_numbers(target: Tensor, axis: int) -> Tensor:
    """Converts one-hot targets, and returns any others as they are."""
    is_one_hot = ((target == 0) | (target == 1)).all() and (target.sum(axis) == 1).all()
    return target.byte().argmax(axis) if is_one_hot else target


def _pull(gradient: Tensor, axis: int) -> Tensor:
    """Returns [positions], the range of the gradient over the classes."""
    return (gradient.amax(axis) - gradient.amin(axis)).flatten().float()


def read_gradient(scores: Tensor, gradient: Tensor, axis: int, targets: list[Tensor]) -> Predictions | None:
    """Returns what the gradient at equal scores shows. None unless that is one class of `targets` for each position."""
    targets = [_class_numbers(target, axis) if target.shape == scores.shape else target for target in targets]
    scores = scores.detach().movedim(axis, -1).flatten(0, -2)
    gradient = gradient.movedim(axis, -1).flatten(0, -2)
    lowest, wanted = gradient.min(1)
    highest = gradient.amax(1)
    pull = _pull(gradient, 1)
    is_counted = pull > 1e-4 * torch.maximum(highest.abs(), lowest.abs())
    has_one_class = (gradient == lowest[:, None]).sum(1) == 1
    omits_classes = (highest > 0) & (gradient == 0).any(1)
    if not pull.isfinite().all() or (is_counted & (omits_classes | ~has_one_class)).any():
        return None
    found = Predictions(
        scores[is_counted], wanted[is_counted], is_counted, pull, _treats_classes_alike(gradient[is_counted])
    )
    return found if any(_confirms(target, found) for target in targets) else None


# Maps the path of an output and the size of a perturbation to the loss's gradient at equal scores, or to None.
Gradient = Callable[[model_outputs.Path, float], "Tensor | None"]


def _counts_the_same(found: Predictions, perturbed: Tensor | None, axis: int) -> bool:
    """Returns False for a loss that picks its positions by their scores, such as the hardest ones."""
    if perturbed is None:
        return False
    return torch.equal(_pull(perturbed, axis) > found.pull[found.is_counted].min() / 4, found.is_counted)


def _are_same_scores(a: Tensor, b: Tensor, axis: int) -> bool:
    """Returns whether they are, for example, logits and their log-probabilities."""
    if a.shape != b.shape or not a.diff(dim=axis).any():
        return False
    return torch.allclose(a.float().log_softmax(axis), b.float().log_softmax(axis), rtol=0, atol=1e-5)


def find_place(output: object, targets: list[Tensor], gradient_of: Gradient) -> Place | None:
    """Returns where the scores are, or None if the loss does not decide that.

    Of several heads for the same targets, the one with the most weight in the loss is the main one.
    """
    fits, gradients = {}, {}
    for path, scores in model_outputs.tensors_of(output).items():
        gradient = gradient_of(path, 0) if _may_be_scores(scores) and scores.numel() else None
        if gradient is None:
            continue
        gradients[path] = gradient
        for axis in range(1, scores.dim()):
            found = read_gradient(scores, gradient, axis, targets)
            if found and len(found.target) and _counts_the_same(found, gradient_of(path, 0.02), axis):
                fits[Place(path, axis)] = found
    if not fits:
        return None
    place = max(fits, key=lambda each: fits[each].pull.sum().item())
    main = fits.pop(place)
    if any(other.path == place.path or not torch.equal(found.target, main.target) for other, found in fits.items()):
        return None
    tensors = model_outputs.tensors_of(output)
    for path, gradient in gradients.items():
        is_rival = (
            path != place.path and gradient.dim() > place.axis and gradient.shape[place.axis] == main.scores.shape[1]
        )
        if is_rival and _pull(gradient, place.axis).sum() > 0.99 * main.pull.sum():
            if not _are_same_scores(tensors[path], tensors[place.path], place.axis):
                return None
    return place
