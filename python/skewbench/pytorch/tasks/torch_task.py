"""TorchTask describes a user's model and data."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from torch import nn
from torch.utils.data import Dataset

from skewbench import Error
from skewbench.pytorch.tasks import batches
from skewbench.pytorch.tasks.metrics import check_metrics


class TorchTask:
    """A PyTorch model with its loss and data. docs/tasks.md has the details.

    A sample is a tuple (inputs..., target), or a dict with the target under "label" or "labels". A tuple's inputs are
    passed to the model by position. A dict's are passed by name, without the columns that forward() does not take.
    The log names those. Parts of the model that are in eval mode stay so in training.

    Accuracy is reported if the loss is the cross-entropy of a model output and the target, also with class weights,
    label smoothing, and ignored or shifted labels. For any other loss, `metrics` can supply an accuracy, and the test
    loss is a mean over batches.

    Args:
        model: any nn.Module. Its parameters, as float32, are every worker's initial vector.
        loss: loss(output, target) returns the mean over the batch, as a scalar tensor. A Hugging Face output is
            unwrapped first. If None, the model also receives the target. It then returns the loss, a tuple of loss
            and scores, or an object with `loss` and `logits`.
        train, test: datasets with __len__ and __getitem__.
        labels: what --skew splits by: one int or string per training sample, a column name, or a function of a
            sample. The default is the targets. If they are not classes, all samples get the same label.
        collate: turns a list of samples into a batch, like a DataLoader's collate_fn.
        test_labels: the same for the test set. The default is `labels`, unless that is a sequence.
        groups: the client of each training sample, such as its writer, in the forms of `labels`. --skew groups keeps a
            client's samples on one worker.
        test_groups: the same for the test set, for --eval-own. The default is `groups`, unless that is a sequence.
        metrics: {name: function(output, target)}. A function gets the outputs and targets of all test samples at
            once, and returns a number. An object with reset(), update(output, target) and compute() gets them batch
            by batch instead. "accuracy", a fraction, replaces the suite's.
        eval_batch: samples per forward pass in evaluation.
        find_unused_parameters: gives a zero gradient to a parameter that a batch does not reach. Otherwise such a
            parameter is an error, as in DistributedDataParallel.

    Raises:
        Error: if an argument has the wrong type, or a dataset is empty.
    """

    def __init__(
        self,
        model: nn.Module,
        loss: Callable | None = None,
        train: Dataset | None = None,
        test: Dataset | None = None,
        labels: Sequence | str | Callable | None = None,
        collate: Callable | None = None,
        *,
        test_labels: Sequence | str | Callable | None = None,
        groups: Sequence | str | Callable | None = None,
        test_groups: Sequence | str | Callable | None = None,
        metrics: Mapping[str, object] | None = None,
        eval_batch: int = 128,
        find_unused_parameters: bool = False,
    ) -> None:
        if not isinstance(model, nn.Module):
            raise Error(f"model= must be an nn.Module, but has the type {type(model).__name__}")
        if loss is not None and (not callable(loss) or isinstance(loss, type)):
            raise Error(f"loss= must be a function or an instance of a module, but is {loss!r}")
        if not isinstance(eval_batch, int) or eval_batch < 1:
            raise Error(f"eval_batch= must be a positive integer, but is {eval_batch!r}")
        if metrics is not None:
            check_metrics(metrics)
        if groups is None and test_groups is not None:
            raise Error("test_groups= needs groups= for the training set")
        batches.check_dataset("train", train)
        batches.check_dataset("test", test)
        self.model = model
        self.loss = loss
        self.train: Dataset = train
        self.test: Dataset = test
        self.collate = collate
        self.labels = labels
        self.test_labels = test_labels
        self.groups = groups
        self.test_groups = test_groups
        self.metrics = dict(metrics or {})
        self.eval_batch = eval_batch
        self.find_unused_parameters = find_unused_parameters
