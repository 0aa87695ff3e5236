"""TorchTask describes a user's model and data. TaskRunner turns it into the Task of bench/train/tasks/task.h."""

import ctypes
import functools
import hashlib
import inspect
import math
import random
import sys
import warnings
import zlib
from collections import namedtuple
from collections.abc import Mapping

import torch
from torch import nn

from . import Error, batches
from .flat_module import FlatModule

PROBE_SAMPLES = 4


class TorchTask:
    """A PyTorch model with its loss and data.

    A sample is a tuple (inputs..., target), or a dict with the target under "label" or "labels". A tuple's inputs are passed to the model
    by position. A dict's are passed by name, without the columns that forward() does not take.

    Args:
        model: any nn.Module. Its parameters are every worker's initial vector.
        loss: loss(output, target) returns the mean over the batch. A Hugging Face output is unwrapped first. If None, the model also
            receives the target, and returns the loss, a tuple of loss and scores, or an object with `loss` and `logits`.
        train, test: datasets with __len__ and __getitem__.
        labels: what --skew splits by: a sequence of ints or strings, a column name, or a function of a sample. The default is the
            targets. If they are not classes, all samples get the same label.
        test_labels: the same for the test set. The default is `labels`, unless that is a sequence.
        collate: turns a list of samples into a batch, like a DataLoader's collate_fn.
        eval_batch: samples per forward pass in evaluation.
        find_unused_parameters: a parameter that a batch does not reach has a zero gradient. Otherwise it is an error.

    Raises:
        Error: if an argument has the wrong type, or a dataset is empty.
    """

    def __init__(
        self,
        model,
        loss=None,
        train=None,
        test=None,
        labels=None,
        collate=None,
        *,
        test_labels=None,
        eval_batch=128,
        find_unused_parameters=False,
    ):
        if not isinstance(model, nn.Module):
            raise Error(f"model= must be an nn.Module, but has the type {type(model).__name__}")
        if loss is not None and (not callable(loss) or isinstance(loss, type)):
            raise Error(f"loss= must be a function or an instance of a module, but is {loss!r}")
        if not isinstance(eval_batch, int) or eval_batch < 1:
            raise Error(f"eval_batch= must be a positive integer, but is {eval_batch!r}")
        batches.check_dataset("train", train)
        batches.check_dataset("test", test)
        self.model, self.loss, self.train, self.test, self.collate = model, loss, train, test, collate
        self.labels, self.test_labels = labels, test_labels
        self.eval_batch, self.find_unused_parameters = eval_batch, find_unused_parameters


_Selection = namedtuple("_Selection", "part indices")


def _field(output, name):
    return output.get(name) if isinstance(output, Mapping) else getattr(output, name, None)


def _scores(output):
    """Returns the part of a model's output that may hold class scores."""
    if _field(output, "logits") is not None:
        return _field(output, "logits")
    parts = output if isinstance(output, (tuple, list)) else [output]
    return next((part for part in parts if torch.is_tensor(part) and part.dim() > 1), None)


def _own_loss(output):
    if _field(output, "loss") is not None:
        return _field(output, "loss")
    parts = output if isinstance(output, (tuple, list)) else []
    return next((part for part in parts if torch.is_tensor(part) and part.dim() == 0), output)


def _find_alignment(loss, scores, target):
    """Returns a function that maps (scores, target) to the shapes [..., classes] and [...], or None if these are not class scores.

    Shapes can be ambiguous, and Hugging Face's language models shift the target themselves. The cross-entropy nearest the loss decides.
    """
    if not (torch.is_tensor(scores) and torch.is_tensor(target)) or target.is_floating_point():
        return None

    def distance(align):
        s, t = align(scores, target)
        if s.shape[:-1] != t.shape or s.shape[-1] < 2 or t.numel() == 0:
            return math.inf
        counted = (t >= 0) & (t < s.shape[-1])
        return abs(nn.functional.cross_entropy(s[counted].float(), t[counted].long()) - loss).nan_to_num().item()

    def next_token(s, t):
        return s[:, :-1], t[:, 1:]

    candidates = (
        [lambda s, t: (s, t), lambda s, t: (s.movedim(1, -1), t), lambda s, t: (s, t.flatten())]
        if scores.dim() > 1
        else []
    )
    if scores.dim() == 3 and target.dim() == 2 and distance(next_token) < 1e-5 * abs(loss.item()):
        candidates.append(next_token)
    return min((align for align in candidates if distance(align) < math.inf), key=distance, default=None)


def _count_hits(scores, target):
    """Returns the top-1 hits, the top-5 hits and the number of targets that name a class. Ties go to the lower class; NaN is a miss."""
    counted = (target >= 0) & (target < scores.shape[-1])
    scores, target = scores[counted], target[counted].long()[:, None]
    own, classes = scores.gather(1, target), torch.arange(scores.shape[1], device=scores.device)
    rank = ((scores > own) | ((scores == own) & (classes < target))).sum(1)[~scores.isnan().any(1)]
    return (rank < 1).sum().item(), (rank < 5).sum().item(), len(target)


class TaskRunner:
    """Computes gradients and evaluations of a TorchTask for all workers of a rank. Vectors are flat float32 tensors on `device`.

    The constructor runs the model on a few training samples. Every method raises Error for a task that the suite cannot train.

    Attributes:
        tensors: (name, kind, rows, columns) for each tensor of the layout, with the running statistics last.
        has_accuracy: whether the model's outputs are class scores.
        eval_batch: the most samples to pass to evaluate().
    """

    def __init__(self, task, device="cpu"):
        if not isinstance(task, TorchTask):
            raise Error(f"task() must return a skewbench.TorchTask, but returned the type {type(task).__name__}")
        self._task, self._device, self.eval_batch = task, torch.device(device), task.eval_batch
        self._modules = {
            name: part.to(device)
            for name, part in (("", task.model), ("loss", task.loss))
            if isinstance(part, nn.Module)
        }
        self._is_training = None
        self._read_signature(getattr(task.model, "_orig_mod", task.model).forward)  # torch.compile hides the signature
        sample = self.batch("train", [i * len(task.train) // PROBE_SAMPLES for i in range(PROBE_SAMPLES)])
        key = (torch.initial_seed(),)

        def probe(is_training):
            return self._forward(self._load(sample, key)[0], is_training)

        self._align = _find_alignment(*probe(False))  # also gives lazy modules their parameters
        losses = []
        self._flat = FlatModule(
            self._modules, lambda: losses.append(probe(True)[0].item()), task.find_unused_parameters
        )
        if abs(probe(True)[0].item() - losses[0]) > 1e-5 * abs(losses[0]):
            warnings.warn(
                "the task keeps state outside its parameters and buffers, so results depend on the number of ranks"
            )
        self._flat.release()
        self._first_batch = self._load(sample, key)[0]
        self.tensors, self.has_accuracy = self._flat.tensors, self._align is not None

    def _read_signature(self, forward):
        try:
            arguments = inspect.signature(forward).parameters.values()
        except ValueError:  # TorchScript
            arguments = []
        self._names = [a.name for a in arguments if a.kind not in (a.VAR_POSITIONAL, a.VAR_KEYWORD)]
        self._takes_any_name = any(a.kind == a.VAR_KEYWORD for a in arguments)
        self._needs_position = any(a.name in self._names and a.default is a.empty for a in arguments)
        self._takes_one = len(arguments) == len(self._names) == 1

    def _seed(self, key):
        seed = int.from_bytes(hashlib.blake2b(repr(tuple(key)).encode(), digest_size=7).digest(), "little")
        torch.default_generator.manual_seed(seed)  # torch.manual_seed would visit every kind of device
        if self._device.type == "cuda":
            torch.cuda.manual_seed_all(seed)
        random.seed(seed)
        if "numpy" in sys.modules:
            sys.modules["numpy"].random.seed(
                seed >> 24
            )  # other bits than PyTorch takes, since both use the same generator

    def _load(self, batch, key):
        """Seeds the generators, and returns the batch on the device and its number of samples."""
        self._seed(key)
        if isinstance(batch, _Selection):
            count = len(batch.indices)
            if count:
                batch = (self._task.collate or batches.collate)(
                    batches.fetch(getattr(self._task, batch.part), batch.indices)
                )
        else:
            count = len(batch[0])
            if count and self._task.collate:
                batch = self._task.collate(list(zip(batch[0], batch[1].tolist())))
        if count == 0:
            raise Error("a worker has no samples for its batch")
        return batches.apply(lambda tensor: tensor.to(self._device), batch), count

    def _call_with_whole(self, batch):
        layer = self._task.model
        while type(layer) is nn.Sequential and len(layer):
            layer = layer[0]
        if type(layer).__module__.startswith("torch.nn.modules.") and not isinstance(layer, nn.Identity):
            remedy = (
                "pass loss="
                if self._task.loss is None
                else f"keep only the target and one input of the columns {list(batch)}"
            )
            raise Error(f"nn.{type(layer).__name__} takes one tensor and not a whole batch, so {remedy}")
        return self._task.model(batch)

    def _call_with_columns(self, batch):
        model, has_own_loss, key = self._task.model, self._task.loss is None, batches.target_key(batch)
        split_column = self._task.labels if isinstance(self._task.labels, str) else None
        tensors = {
            name: value for name, value in batch.items() if torch.is_tensor(value) and name not in (key, split_column)
        }
        named = {name: value for name, value in batch.items() if name in self._names and name != key}
        if not named and (self._needs_position or not self._takes_any_name):
            if self._takes_one and (has_own_loss or len(tensors) != 1 or self._names == ["batch"]):
                return self._call_with_whole(batch)
            return model(*tensors.values(), *([batch[key]] if has_own_loss and key else []))
        if has_own_loss and key:
            named[batches.target_key(self._names) or key] = batch[key]
        return model(**{**tensors, **named} if self._takes_any_name else named)

    def _call(self, batch):
        model = self._task.model
        if isinstance(batch, Mapping):
            return self._call_with_columns(batch)
        if not isinstance(batch, (tuple, list)):
            return model(batch)
        if len(batch) == 2 and isinstance(batch[0], Mapping) and len(self._names) > 1 and self._names[0] in batch[0]:
            return self._call_with_columns({**batch[0], "labels": batch[1]})
        if self._task.loss is not None:
            return model(*batch[:-1])
        return self._call_with_whole(batch) if self._takes_one and len(batch) > 1 else model(*batch)

    def _forward(self, batch, is_training):
        """Returns the loss, the scores and the target. The last two may be None."""
        if is_training != self._is_training:
            self._is_training = is_training
            for module in self._modules.values():
                module.train(is_training)
        target = batches.target_of(batch)
        if target is None and self._task.loss is not None:
            raise Error(
                "loss= needs a target, so a sample must be a tuple (inputs..., target) or a dict with the key 'label' or 'labels'"
            )
        with torch.set_grad_enabled(is_training):
            output = self._call(batch)
            if self._task.loss is None:
                loss = _own_loss(output)
            else:
                is_wrapped = (
                    _field(output, "logits") is not None and not isinstance(output, tuple) and type(output) is not dict
                )
                loss = self._task.loss(_scores(output) if is_wrapped else output, target)
        if not torch.is_tensor(loss) or loss.numel() != 1:
            found = f"shape {tuple(loss.shape)}" if torch.is_tensor(loss) else f"type {type(loss).__name__}"
            raise Error(f"the loss must be a scalar tensor, but has the {found}")
        return loss, _scores(output), target

    @functools.cached_property
    def _labels(self):
        task = self._task
        self._seed(())
        train = batches.read_labels("train", task.train, task.labels)
        if task.test_labels is not None:
            test = batches.read_labels("test", task.test, task.test_labels)
        elif task.labels is None or isinstance(task.labels, str) or callable(task.labels):
            test = batches.read_labels("test", task.test, task.labels)
        else:
            test = train[:1] * len(task.test)
        groups = [
            sorted(group, key=lambda label: (isinstance(label, str), label))
            for group in (set(train), set(test) - set(train))
        ]
        number = {label: i for i, label in enumerate(groups[0] + groups[1])}
        return {"train": [number[label] for label in train], "test": [number[label] for label in test]}

    def labels(self, part):
        """Returns the labels of "train" or "test", numbered from 0 in sorted order. Labels that only the test set has come last."""
        return self._labels[part]

    def fingerprint(self):
        """Returns 8 hex digits of the layout, the frozen parameters, the constant buffers, the datasets' sizes and a few samples."""
        digest = zlib.crc32(repr((self.tensors, len(self._task.train), len(self._task.test))).encode())
        tensors = list(self._flat.constants)
        batches.apply(tensors.append, self._first_batch)
        for tensor in tensors:
            if torch.is_tensor(tensor) and tensor.layout == torch.strided and tensor.numel():
                tensor = tensor.detach().cpu().contiguous()
                digest = zlib.crc32(
                    (ctypes.c_char * (tensor.numel() * tensor.element_size())).from_address(tensor.data_ptr()), digest
                )
        return f"{digest:08x}"

    def place(self, offsets):
        """Sets the first element of each of `tensors` in a flat vector."""
        self._flat.place(offsets)

    def initial_parameters(self, out):
        """Writes the model's initial values to `out`, with zeros in the gaps."""
        self._flat.write_initial(out)

    def batch(self, part, indices):
        """Selects samples of "train" or "test". They are loaded on use, so that random transforms draw from the worker's key."""
        return _Selection(part, indices.tolist() if hasattr(indices, "tolist") else list(indices))

    def gradient(self, x, batch, out, key):
        """Writes the gradient at x and the batch's statistics to `out`, and returns the loss.

        `batch` comes from batch(), or is a tuple (images, labels). `key` is (seed, worker, samples drawn earlier). It seeds the global
        generators of torch, random and numpy.
        """
        batch, count = self._load(batch, key)
        self._flat.bind(x, steps=key[2] // count)
        loss = self._forward(batch, True)[0]
        self._flat.check()
        self._flat.backward(loss, x, out)
        self._flat.release()
        return loss.item()

    def evaluate(self, x, batch):
        """Returns the sums of the loss, the top-1 hits and the top-5 hits. For sequences, hits are the samples times the token accuracy."""
        batch, count = self._load(batch, batch.indices[:1] if isinstance(batch, _Selection) else ())
        self._flat.bind(x)
        loss, scores, target = self._forward(batch, False)
        self._flat.check()
        self._flat.release()
        top1, top5, targets = _count_hits(*self._align(scores, target)) if self.has_accuracy else (0, 0, 0)
        return loss.item() * count, top1 * count / max(targets, 1), top5 * count / max(targets, 1)
