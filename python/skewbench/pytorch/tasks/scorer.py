"""Turns batches into a test loss, an accuracy and metrics that do not depend on how the samples were batched."""

from __future__ import annotations

import math
import random
import warnings
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

import torch
from torch import Tensor

from skewbench.pytorch.tasks import batches, class_scores, loss_terms, model_outputs
from skewbench.pytorch.tasks.loss_terms import Term
from skewbench.pytorch.tasks.metrics import Metrics
from skewbench.pytorch.tasks.torch_task import TorchTask

PROBE_SAMPLES = (2, 5)  # unequal parts tell a mean over samples from a mean over batches
PROBE_DRAWS = 50  # in search of samples with a target that counts

HOW_TO_GET_ACCURACY = "pass metrics={'accuracy': function} to TorchTask, where function(output, target) is a fraction"

# Seeds the generators and returns a batch and its number of samples. A second call returns the same.
Loader = Callable[[], tuple[object, int]]


@dataclass
class ForwardPass:
    """What one batch gives. `output` is what loss= receives, or else all that the model returns."""

    loss: Tensor
    output: object


class _Observation:
    """An evaluated batch, and what its loss reveals."""

    def __init__(self, task: TorchTask, forward: Callable[..., ForwardPass], load: Loader) -> None:
        self._task, self._forward, self._load = task, forward, load
        batch, self.count = load()
        target = batches.target_of(batch)
        self.target = _clone(batch if target is None else target)  # the user's code may change the batch
        self.targets = list(model_outputs.tensors_of(self.target).values())
        self._watcher = class_scores.OriginWatcher()
        result = forward(batch, is_training=False, watcher=self._watcher)
        self.loss = result.loss.item()
        self.rounding = torch.finfo(result.loss.dtype).eps
        self.output = result.output
        self.terms = self._watcher.terms_of(result.loss)
        self.is_linear = all(term.is_linear for term in self.terms)
        if len(self.terms) < 2:
            self.terms = [Term(self.loss, self.terms[0].divisor if self.terms else 1)]
        self.is_empty = loss_terms.has_no_targets(self.terms)
        self.predictions: class_scores.Predictions | None = None
        self.counted: float = 0  # NaN if the loss hides the targets
        self._mixed: set[model_outputs.Path] = set()  # the paths of outputs that are only a part of a prediction
        self._compared_as_given: set[model_outputs.Path] = set()

    def gradient(
        self, path: model_outputs.Path, noise: float, level: float = class_scores.EQUAL_SCORE
    ) -> Tensor | None:
        """Returns the loss's gradient at equal scores in the place of an output, or None if it has none."""
        scores = model_outputs.tensors_of(self.output)[path]
        equal = class_scores.EqualScores(self._watcher.origin_of(scores), noise, level)
        try:
            with torch.no_grad():
                loss, substitute = self._loss_with(equal, path)
            if equal.is_mixed and not noise:
                self._mixed.add(path)
            if equal.is_compared_as_given:
                self._compared_as_given.add(path)
            (gradient,) = torch.autograd.grad(loss, equal.leaf)
            in_order_of_leaf = torch.empty_like(equal.leaf).copy_(gradient)
            return in_order_of_leaf.as_strided(substitute.shape, substitute.stride())
        except Exception:  # the loss does not use this output, or rejects such values
            return None

    def _loss_with(self, equal: class_scores.EqualScores, path: model_outputs.Path) -> tuple[Tensor, Tensor]:
        if self._task.loss is None:
            result = self._forward(self._load()[0], is_training=False, watcher=equal)
            return result.loss, model_outputs.tensors_of(result.output)[path]
        output = model_outputs.map_tensors(
            lambda at, each: equal.replace(each) if at == path else equal.keep(each), self.output
        )
        with loss_terms.watching(equal):
            return self._task.loss(output, _clone(self.target)), equal.leaf

    def read_scores(self, place: class_scores.Place) -> bool:
        """Sets `predictions` and `counted`. Returns False if the loss does not show the targets of this batch."""
        scores = model_outputs.tensors_of(self.output).get(place.path)
        gradient = self.gradient(place.path, 0) if scores is not None and scores.dim() > place.axis else None
        if gradient is not None and place.path not in self._mixed:
            found = class_scores.read_gradient(scores, gradient, place.axis, self.targets)
            if found and (found.are_classes_alike or place.path in self._compared_as_given):
                self.predictions = found
        if self.predictions is None:
            return self.is_empty or self.loss == 0
        self.counted = len(self.predictions.target)
        return True

    def rewards_low_scores(self, place: class_scores.Place) -> bool:
        """Returns whether the loss wants a negative score of the target to fall, as it does if it squares scores."""
        if self.predictions is None or not (self.predictions.scores < 0).any():
            return False
        above, below = self.gradient(place.path, 0), self.gradient(place.path, 0, -class_scores.EQUAL_SCORE)
        if above is None or below is None:
            return False
        of_target = below.gather(place.axis, above.argmin(place.axis, keepdim=True)).flatten()
        return bool((of_target[self.predictions.is_counted] > 0).all())

    @property
    def for_metrics(self) -> dict[str, object]:
        """The arguments of a metric."""
        return {"output": model_outputs.unwrap(self.output), "target": self.target}

    def scores_see_target(self, place: class_scores.Place) -> bool:
        """Returns whether a sample's scores change with its one target, as under ArcFace's margin."""
        batch, _ = self._load()
        target = batches.target_of(batch)
        if self._task.loss is not None or not isinstance(target, Tensor) or not _is_one_class_each(target):
            return False
        original = target.clone()
        target.copy_(original.roll(1))
        try:
            with torch.no_grad():
                output = self._forward(batch, is_training=False, watcher=class_scores.OriginWatcher()).output
        finally:
            target.copy_(original)  # the batch may be a view of the dataset
        before, after = (model_outputs.tensors_of(each)[place.path] for each in (self.output, output))
        return not torch.allclose(before, after, rtol=1e-3, atol=1e-3, equal_nan=True)

    def weighted(self, rule: str, divided: list[bool]) -> list[tuple[float, float]]:
        """Returns the sum and the weight of each term of the loss.

        By the rule "divisors", a term weighs what it was seen to divide by if `divided` says so, and else its samples.
        By the others, the loss is one term: a mean over "targets" or "samples", or a "sum".
        """
        has_nothing = self.is_empty or (self.predictions is not None and self.counted == 0)
        if rule == "divisors" and len(self.terms) == len(divided):
            sums = []
            for term, has_divisor in zip(self.terms, divided):
                weight = term.divisor if has_divisor else self.count
                is_clamped = term.value == 0 and has_divisor and weight <= 1  # as by sum / count.clamp(min=1)
                is_void = term.divisor == 0 or (
                    is_clamped and (has_nothing or (not self.predictions and self.count > 1))
                )
                sums.append((0.0, 0.0) if is_void else (term.value * weight, weight))
            return sums
        if rule == "sum":
            return [(self.loss, self.count)]
        if has_nothing:
            return []
        weight = self.counted if rule == "targets" else self.count
        return [(self.loss * weight, weight)]


def _clone(batch: object) -> object:
    return model_outputs.map_tensors(lambda _, tensor: tensor.clone(), batch)


class _LossSums:
    """Adds up the terms of a loss over batches."""

    def __init__(self) -> None:
        self.sums, self.weights = [0.0], [0.0]

    def add(self, weighted: list[tuple[float, float]]) -> None:
        for index, (total, weight) in enumerate(weighted):
            if index == len(self.sums):
                self.sums.append(0.0)
                self.weights.append(0.0)
            self.sums[index] += total
            self.weights[index] += weight

    def total(self) -> tuple[float, float]:
        """Returns a sum and a weight whose quotient is the loss. The weight is 0 if no target counts."""
        if len(self.sums) == 1:
            return self.sums[0], self.weights[0]
        means = [total / weight for total, weight in zip(self.sums, self.weights) if weight != 0]
        weight = max(self.weights, key=abs)
        return sum(means) * weight, weight


class Scorer:
    """Evaluates a task. The constructor runs the model on a few test samples, to learn what its loss means.

    Args:
        forward: forward(batch, is_training, watcher) runs the model and the loss.
        loader: loader(indices) is the Loader of these test samples.

    Attributes:
        has_accuracy: whether the loss shows the class scores, or metrics= has an accuracy.
        metric_names: the other entries of metrics=.
        adds_up: whether the results of two evaluations can be added.
        class_shares: the distinct shares that the classes had among the targets of the last evaluation, if known.
        class_counts: (class, targets, top-1 hits) for each class in the last evaluation, if the loss shows the scores.
        notes: sentences for the log.
    """

    def __init__(self, task: TorchTask, forward: Callable[..., ForwardPass], loader: Callable[..., Loader]) -> None:
        self._task, self._forward = task, forward
        self.metric_names = [name for name in task.metrics if name != "accuracy"]
        self.notes = []
        self.class_shares: list[float] = []
        self.class_counts: list[tuple[int, int, int]] = []
        self._place = None
        probes = [self._samples_with_targets(loader, count) for count in PROBE_SAMPLES]
        whole = self._observe(loader(probes[0] + probes[1]))
        if "accuracy" not in task.metrics:
            self._place = class_scores.find_place(whole.output, whole.targets, whole.gradient)
        if self._place and (not whole.read_scores(self._place) or whole.rewards_low_scores(self._place)):
            self._place = None
        if self._place and whole.scores_see_target(self._place):
            self._place = None
            self.notes.append("no accuracy, as the scores depend on the target; return those without a margin")
        elif not self._place and "accuracy" not in task.metrics:
            self.notes.append(
                f"no accuracy, as the loss does not show which outputs are class scores; {HOW_TO_GET_ACCURACY}"
            )
        parts = [self._observe(loader(indices)) for indices in probes]
        self._choose_weights(whole, parts)
        if self._place and whole.counted > sum(part.counted for part in parts):
            self.notes.append(
                "the loss counts more targets in one batch than in its parts, so the accuracy depends on eval_batch "
                "(let collate= pad the targets with a value that the loss ignores, such as -100)"
            )
        self.has_accuracy = self._place is not None or "accuracy" in task.metrics
        self.adds_up = not task.metrics and (self._rule != "divisors" or len(self._divided) == 1)
        self._by_sample = set.intersection(*(_with_row_for_each_sample(seen) for seen in (whole, *parts)))
        indices = probes[0] + probes[1]
        self._probe, self._reversed_probe = loader(indices), loader(indices[::-1])
        self._reset()

    def _joinable(self, seen: _Observation) -> set[model_outputs.Path]:
        """Returns the paths of the tensors in `for_metrics` that hold one sample after another.

        The shape [samples * length, classes] does not tell. Such a tensor must follow when the samples are reversed.
        That is tried in each evaluation, because an untrained model may give all samples the same scores.
        """
        joinable = set(self._by_sample)
        if all(
            path in joinable or each.dim() == 0 for path, each in model_outputs.tensors_of(seen.for_metrics).items()
        ):
            return joinable
        forwards = model_outputs.tensors_of(_clone(self._observe(self._probe).for_metrics))
        backwards = model_outputs.tensors_of(self._observe(self._reversed_probe).for_metrics)
        for path in forwards.keys() & backwards.keys():
            if _are_reversed(forwards[path], backwards[path], sum(PROBE_SAMPLES)):
                joinable.add(path)
        return joinable

    def _samples_with_targets(self, loader: Callable[..., Loader], count: int) -> list[int]:
        """Draws test samples until the loss counts one of their targets."""
        generator = random.Random(count)
        for _ in range(PROBE_DRAWS):
            indices = [generator.randrange(len(self._task.test)) for _ in range(count)]
            seen = self._observe(loader(indices))
            if math.isfinite(seen.loss) and seen.loss != 0:
                break
        return indices

    def _observe(self, load: Loader) -> _Observation:
        seen = _Observation(self._task, self._forward, load)
        if self._place and not seen.read_scores(self._place):
            seen.counted = math.nan
        return seen

    def _choose_weights(self, whole: _Observation, parts: list[_Observation]) -> None:
        """Picks the first rule by which the losses of the parts give the loss of the whole."""
        rules = ["samples", "sum"]
        if whole.predictions and whole.predictions.weigh_the_same():
            rules.insert(0, "targets")
        self._divided = []
        alike = [seen.terms for seen in (whole, *parts) if len(seen.terms) == len(whole.terms)]
        if len(alike) > 1:
            self._divided = [len({term.divisor for term in terms}) > 1 for terms in zip(*alike)]
        if any(self._divided):
            rules.insert(0, "divisors")
        for rule in rules:
            sums = _LossSums()
            for part in parts:
                sums.add(part.weighted(rule, self._divided))
            total, weight = sums.total()
            expected = whole.loss if rule == "sum" else whole.loss * weight
            if whole.is_linear and math.isclose(total, expected, rel_tol=max(1e-4, whole.rounding)):
                self._rule = rule
                if rule == "sum":
                    self.notes.append("the loss is a sum over the batch; the test loss is that sum per sample")
                return
        self._rule = "divisors" if any(self._divided) else "samples"
        if math.isfinite(whole.loss):
            self.notes.append(
                "the loss of a batch is random or not the mean over its parts, so the test loss depends on eval_batch"
            )

    def _reset(self) -> None:
        self._loss = _LossSums()
        self._top5 = 0
        self._targets: float = 0
        self._class_sizes: Counter[int] = Counter()
        self._class_hits: Counter[int] = Counter()
        self._metrics = Metrics(self._task.metrics)

    def add(self, load: Loader) -> None:
        """Evaluates a batch with the model as it is bound."""
        seen = self._observe(load)
        rule = self._rule
        if math.isnan(seen.counted) and math.isfinite(seen.loss):
            warnings.warn(f"no accuracy, as the loss of a batch hides its targets; {HOW_TO_GET_ACCURACY}", stacklevel=1)
            rule = "samples" if rule == "targets" else rule
        if rule == "divisors" and len(seen.terms) != len(self._divided) and seen.loss != 0 and math.isfinite(seen.loss):
            warnings.warn(
                "the loss has other terms in some batches, so the test loss depends on eval_batch", stacklevel=1
            )
        self._loss.add(seen.weighted(rule, self._divided))
        self._targets += seen.counted
        if seen.predictions:
            self._class_hits.update(seen.predictions.hits(1).tolist())
            self._top5 += len(seen.predictions.hits(5))
            self._class_sizes.update(seen.predictions.target.tolist())
        elif "accuracy" in self._task.metrics and isinstance(seen.target, Tensor) and _is_one_class_each(seen.target):
            self._class_sizes.update(seen.target.tolist())
        self._metrics.add(**seen.for_metrics, count=seen.count)
        if self._metrics.kept_batches == 2:
            self._metrics.joinable = self._joinable(seen)

    def finish(self) -> tuple[float, ...]:
        """Ends an evaluation. Returns the fields of Evaluation in bench/train/step/task.h, in their order."""
        loss_sum, loss_weight = self._loss.total()
        top1: float = sum(self._class_hits.values())
        top5: float = self._top5
        targets = self._targets
        values = self._metrics.compute()
        if "accuracy" in values:
            top1, top5, targets = values.pop("accuracy"), math.nan, 1
        total = sum(self._class_sizes.values())
        self.class_shares = sorted({size / total for size in self._class_sizes.values()})
        if self._place:
            self.class_counts = [(label, size, self._class_hits[label]) for label, size in self._class_sizes.items()]
        self._reset()
        return loss_sum, top1, top5, loss_weight, targets, *values.values()


def _with_row_for_each_sample(seen: _Observation) -> set[model_outputs.Path]:
    tensors = model_outputs.tensors_of(seen.for_metrics)
    return {path for path, tensor in tensors.items() if tensor.shape[:1] == (seen.count,)}


def _are_reversed(a: Tensor, b: Tensor, count: int) -> bool:
    """Returns whether the first axis of `b` has the `count` equal blocks of that of `a`, in reverse order."""
    if a.shape != b.shape or a.dim() == 0 or a.numel() == 0 or len(a) % count != 0:
        return False
    a, b = a.double().reshape(count, -1), b.double().reshape(count, -1)
    rounding = 1e-3 * a.nan_to_num(0, 0, 0).abs().median().item()
    return torch.allclose(a.flip(0), b, rtol=1e-3, atol=rounding, equal_nan=True)


def _is_one_class_each(target: Tensor) -> bool:
    return target.dim() == 1 and not target.is_floating_point()
