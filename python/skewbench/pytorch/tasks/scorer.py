"""Accumulates the test loss, the accuracy and the user's metrics over the batches of an evaluation."""

from __future__ import annotations

import math
import random
import warnings
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

import torch
from torch import Tensor

from skewbench.pytorch.tasks import batches, cross_entropy, model_outputs
from skewbench.pytorch.tasks.metrics import Metrics
from skewbench.pytorch.tasks.torch_task import TorchTask

PROBE_SAMPLES = 7
PROBE_DRAWS = 50  # attempts to find samples whose labels are not all ignored

# Reports repeat the notes that begin with "the test loss".
BATCH_MEAN_NOTE = (
    "the test loss is a mean over batches, weighted by their sizes, "
    "because the loss is not a cross-entropy of the model's output and the target"
)
SUM_NOTE = "the test loss is the mean per label, although the loss is a sum over the batch"
ACCURACY_ADVICE = "for an accuracy, pass metrics={'accuracy': function} to TorchTask; it receives (output, target)"

# Seeds the generators and returns a batch and its number of samples. A second call returns the same.
Loader = Callable[[], tuple[object, int]]


@dataclass
class ForwardPass:
    """The result of one batch. `output` is what loss= receives, or else all that the model returns."""

    loss: Tensor
    output: object


@dataclass
class _EvaluatedBatch:
    size: int
    loss: float
    is_empty: bool  # the loss is a mean over no targets
    predictions: cross_entropy.Predictions | None
    metric_arguments: dict[str, object]  # "output" and "target"


class Scorer:
    """Evaluates a task. The constructor runs a few test samples, to check whether the loss is a cross-entropy.

    If so, loss and accuracy are those of the test set as one batch, and every later batch repeats the check.

    Args:
        forward: forward(batch, is_training, recorder) runs the model and the loss.
        loader: loader(indices) is the Loader of these test samples.

    Attributes:
        has_accuracy: whether the loss is a cross-entropy, or metrics= has an accuracy.
        metric_names: the other entries of metrics=.
        adds_up: whether the results of two evaluations can be added.
        class_shares: the distinct class frequencies among the labels of the last evaluation, if known.
        class_counts: (class, labels, top-1 hits) for each class in the last evaluation, if known.
        notes: messages for the log.
    """

    def __init__(self, task: TorchTask, forward: Callable[..., ForwardPass], loader: Callable[..., Loader]) -> None:
        self._task = task
        self._forward = forward
        self._loader = loader
        self.metric_names = [name for name in task.metrics if name != "accuracy"]
        self.adds_up = not task.metrics
        self.class_shares: list[float] = []
        self.class_counts: list[tuple[int, int, int]] = []
        self.notes = []

        self._is_cross_entropy = True  # so that the probe is checked
        self._probe_indices, probe = self._draw_probe()
        self._is_cross_entropy = probe.predictions is not None
        self._counts_hits = self._is_cross_entropy and "accuracy" not in task.metrics
        if probe.predictions is None:
            self.notes.append(BATCH_MEAN_NOTE)
        elif probe.predictions.is_sum:
            self.notes.append(SUM_NOTE)
        if self._counts_hits and probe.predictions and self._depends_on_labels(probe.predictions.logits):
            self._counts_hits = False
            self.notes.append("no accuracy, because the logits depend on the target; return them without the margin")
        self.has_accuracy = self._counts_hits or "accuracy" in task.metrics
        if not self.has_accuracy:
            self.notes.append(ACCURACY_ADVICE)
        if probe.predictions and len(probe.predictions.labels) > self._labels_in_split_probe():
            self.notes.append(
                "the test loss and the accuracy depend on eval_batch, because padding counts as labels "
                "(let collate= pad the targets with a value that the loss ignores, such as -100)"
            )
        self._reset()

    def _evaluate(self, batch: object, size: int) -> _EvaluatedBatch:
        target = batches.target_of(batch)
        target = model_outputs.clone(batch if target is None else target)  # the user's code may modify the batch
        recorder = cross_entropy.LossRecorder()
        result = self._forward(batch, False, recorder)
        predictions = None
        if self._is_cross_entropy:
            predictions = cross_entropy.match(result.loss, result.output, target, recorder)
        loss = result.loss.item()
        is_empty = predictions.weight == 0 if predictions else math.isnan(loss) and recorder.saw_empty_mean
        arguments = {"output": model_outputs.unwrap(result.output), "target": target}
        return _EvaluatedBatch(size, loss, is_empty, predictions, arguments)

    def _evaluate_samples(self, indices: list[int]) -> _EvaluatedBatch:
        return self._evaluate(*self._loader(indices)())

    def _draw_probe(self) -> tuple[list[int], _EvaluatedBatch]:
        generator = random.Random(0)
        for _ in range(PROBE_DRAWS):
            indices = [generator.randrange(len(self._task.test)) for _ in range(PROBE_SAMPLES)]
            probe = self._evaluate_samples(indices)
            if math.isfinite(probe.loss) and probe.loss != 0:
                break
        return indices, probe

    def _labels_in_split_probe(self) -> float:
        parts = map(self._evaluate_samples, (self._probe_indices[:2], self._probe_indices[2:]))
        return sum(len(part.predictions.labels) if part.predictions else math.inf for part in parts)

    def _depends_on_labels(self, logits: Tensor) -> bool:
        """Returns whether the probe's logits change with its labels, as with ArcFace's margin."""
        batch, size = self._loader(self._probe_indices)()
        batch = model_outputs.clone(batch)
        target = batches.target_of(batch)
        if not isinstance(target, Tensor) or not _is_label_vector(target) or len(target) != len(logits):
            return False
        target.copy_(target.roll(1))
        after = self._evaluate(batch, size).predictions
        return after is None or not torch.allclose(logits, after.logits, rtol=1e-3, atol=1e-3, equal_nan=True)

    def _batch_first_paths(self) -> set[model_outputs.Path]:
        """Returns the paths of the metric arguments that can be concatenated along their first axis.

        The shape [samples * length, classes] may be time-major, so such a tensor must follow when the samples are
        reversed. Each evaluation tests that, because an untrained model may give all samples the same logits.
        """

        def tensors(indices):
            return model_outputs.find_tensors(model_outputs.clone(self._evaluate_samples(indices).metric_arguments))

        forward = tensors(self._probe_indices)
        backward = tensors(self._probe_indices[::-1])
        pair = tensors(self._probe_indices[:2])
        paths = set()
        for path in forward.keys() & backward.keys() & pair.keys():
            has_row_per_sample = forward[path].shape[:1] == (PROBE_SAMPLES,) and pair[path].shape[:1] == (2,)
            if has_row_per_sample or _are_reversed(forward[path], backward[path], PROBE_SAMPLES):
                paths.add(path)
        return paths

    def _reset(self) -> None:
        self._is_verified = self._is_cross_entropy  # for all batches so far
        self._label_loss = self._label_weight = 0.0
        self._batch_loss = self._batch_weight = 0.0
        self._top5 = 0
        self._class_sizes: Counter[int] = Counter()
        self._class_hits: Counter[int] = Counter()
        self._metrics = Metrics(self._task.metrics)

    def add(self, load: Loader) -> bool:
        """Evaluates a batch with the model's current parameters. Returns whether the test loss stays finite."""
        batch = self._evaluate(*load())
        if not batch.is_empty:
            self._accumulate(batch)
        self._metrics.add(**batch.metric_arguments, count=batch.size)
        if self._metrics.kept_batches == 2:
            self._metrics.joinable = self._batch_first_paths()
        return batch.is_empty or math.isfinite(batch.loss)

    def _accumulate(self, batch: _EvaluatedBatch) -> None:
        self._batch_loss += batch.loss * batch.size
        self._batch_weight += batch.size
        predictions = batch.predictions
        if predictions:
            self._label_loss += batch.loss if predictions.is_sum else batch.loss * predictions.weight
            self._label_weight += predictions.weight
        elif self._is_verified:
            self._is_verified = False
            note = f"{BATCH_MEAN_NOTE} in every batch"
            if math.isfinite(batch.loss) and note not in self.notes:
                self.notes = [other for other in self.notes if other != SUM_NOTE] + [note]
                warnings.warn(f"{note}; {ACCURACY_ADVICE}", stacklevel=1)
        target = batch.metric_arguments["target"]
        if predictions and self._counts_hits:
            self._class_hits.update(predictions.hits(1).tolist())
            self._top5 += len(predictions.hits(5))
            self._class_sizes.update(predictions.labels.tolist())
        elif "accuracy" in self._task.metrics and isinstance(target, Tensor) and _is_label_vector(target):
            self._class_sizes.update(target.tolist())

    def finish(self) -> tuple[float, ...]:
        """Ends an evaluation. Returns the fields of Evaluation in bench/train/step/task.h, in their order."""
        labels = sum(self._class_sizes.values())
        top1: float = sum(self._class_hits.values())
        top5: float = self._top5
        targets: float = labels
        loss_sum, loss_weight = self._label_loss, self._label_weight
        if not self._is_verified:
            loss_sum, loss_weight = self._batch_loss, self._batch_weight
            targets = math.nan if self._counts_hits else 0
        values = self._metrics.compute()
        if "accuracy" in values:
            top1, top5, targets = values.pop("accuracy"), math.nan, 1
        self.class_shares = sorted({size / labels for size in self._class_sizes.values()})
        if self._counts_hits:
            self.class_counts = [(label, size, self._class_hits[label]) for label, size in self._class_sizes.items()]
        self._reset()
        return loss_sum, top1, top5, loss_weight, targets, *values.values()


def _are_reversed(a: Tensor, b: Tensor, count: int) -> bool:
    """Returns whether the first axis of `b` has the `count` equal blocks of that of `a`, in reverse order."""
    if a.shape != b.shape or a.dim() == 0 or a.numel() == 0 or len(a) % count != 0:
        return False
    a, b = a.double().reshape(count, -1), b.double().reshape(count, -1)
    rounding = 1e-3 * a.nan_to_num(0, 0, 0).abs().median().item()
    return torch.allclose(a.flip(0), b, rtol=1e-3, atol=rounding, equal_nan=True)


def _is_label_vector(target: Tensor) -> bool:
    return target.dim() == 1 and not target.is_floating_point()
