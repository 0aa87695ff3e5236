"""TaskRunner turns a TorchTask into the Task of bench/train/tasks/task.h."""

from __future__ import annotations

import ctypes
import functools
import hashlib
import random
import sys
import zlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import torch
from torch import Tensor, nn

from skewbench import Error, batches, model_outputs
from skewbench.flat_module import FlatModule, Replay
from skewbench.model_inputs import ModelCaller
from skewbench.module_state import Modes
from skewbench.torch_task import TorchTask

PROBE_SAMPLES = 4


@dataclass
class Selection:
    """Samples of the "train" or "test" set that are not loaded yet."""

    part: str
    indices: list[int]


@dataclass
class ForwardPass:
    """What one batch gives. The scores and the target may be None."""

    loss: Tensor
    scores: Tensor | None
    target: object


class TaskRunner:
    """Computes the gradients and evaluations of all workers of a rank.

    Vectors are flat float32 tensors on `device`. The constructor runs the model on a few training samples. Every
    method raises Error for a task that the suite cannot train.

    Attributes:
        tensors: (name, kind, rows, columns) for each tensor of a vector, with the running statistics last.
        has_accuracy: whether the model's outputs are class scores.
        eval_batch: the most samples to pass to evaluate().
    """

    def __init__(self, task: TorchTask, device: str = "cpu") -> None:
        if not isinstance(task, TorchTask):
            raise Error(f"task() must return a skewbench.TorchTask, but returned the type {type(task).__name__}")
        self._task = task
        self._device = torch.device(device)
        self._modules = {"": task.model.to(device)}
        if isinstance(task.loss, nn.Module):
            self._modules["loss"] = task.loss.to(device)
        self._call_model = ModelCaller(task)
        self._probe_key = (torch.initial_seed(),)
        self._flat = None
        self._modes = Modes(self._modules)
        self.notes = list(self._modes.notes)
        self._probe()
        self.tensors = self._flat.tensors
        self.has_accuracy = self._align is not None
        self.eval_batch = task.eval_batch

    def _probe(self) -> None:
        """Runs the model on a few samples, to learn what its outputs mean and which tensors it changes."""
        self._share_module()
        evaluation = self._forward(self._spread_batch(PROBE_SAMPLES).load(), is_training=False)
        self._align = model_outputs.find_alignment(evaluation.loss, evaluation.scores, evaluation.target)
        self._flat.release()

    def _share_module(self) -> None:
        """Prepares the module to serve many workers, and notes the input that it does not use."""
        task = self._task
        probes = [self._spread_batch(PROBE_SAMPLES), self._spread_batch(PROBE_SAMPLES + 2, shift=1)]
        self._flat = FlatModule({"": task.model, "loss": task.loss}, self._modes, probes, task.find_unused_parameters)
        self.notes += self._flat.notes
        self._first_batch = probes[0].load()

        def compute(batch):
            for is_training in (True, False):
                self._forward(batch, is_training)
                self._flat.release()

        self.notes += self._call_model.describe_dropped(task.train[0], probes[0].load(), compute)
        if not batches.are_equal(self._first_batch, self._spread_batch(PROBE_SAMPLES).load()):
            self.notes.append(
                "the same samples differ when they are loaded again, so results depend on the number of ranks "
                "(let transforms and collate= draw from the global generators of torch, random or numpy)"
            )

    def _spread_batch(self, count: int, shift: int = 0) -> Replay:
        """Loads training samples that are evenly spread over the set."""
        size = len(self._task.train)
        key = self._probe_key
        batch, _ = self._load(self.batch("train", [(i * size // count + shift) % size for i in range(count)]), key)
        return self._replay(batch, key)

    def _replay(self, batch: object, key: Sequence[int]) -> Replay:
        def load():
            self._seed(key)
            return batches.apply(batches.copy_of, batch)  # forward() may write to its input

        return Replay(load, lambda samples, is_training: self._forward(samples, is_training).loss)

    def _seed(self, key: Iterable[int]) -> None:
        key_hash = hashlib.blake2b(repr(tuple(key)).encode(), digest_size=7)
        seed = int.from_bytes(key_hash.digest(), "little")
        torch.default_generator.manual_seed(seed)  # torch.manual_seed would visit every kind of device
        if self._device.type == "cuda":
            torch.cuda.manual_seed_all(seed)
        random.seed(seed)
        if "numpy" in sys.modules:
            sys.modules["numpy"].random.seed(seed >> 24)  # other bits than PyTorch takes: both use the same generator
        if self._flat:
            self._flat.seed_generators()

    def _load(self, batch: Selection | tuple[Tensor, Tensor], key: Iterable[int]) -> tuple[object, int]:
        """Seeds the generators, and returns the batch on the device and its number of samples."""
        self._seed(key)
        count = len(batch.indices if isinstance(batch, Selection) else batch[0])
        if count == 0:
            raise Error("a worker has no samples for its batch")
        if isinstance(batch, Selection):
            collate = self._task.collate or batches.collate
            batch = collate(batches.fetch(getattr(self._task, batch.part), batch.indices))
        elif self._task.collate:
            images, labels = batch
            batch = self._task.collate(list(zip(images, labels.tolist())))
        return batches.apply(lambda tensor: tensor.to(self._device), batch), count

    def _forward(self, batch: object, is_training: bool) -> ForwardPass:
        self._modes.set(is_training)
        target = batches.target_of(batch)
        if target is None and self._task.loss is not None:
            raise Error(
                "loss= needs a target, so a sample must be a tuple (inputs..., target) "
                "or a dict with the key 'label' or 'labels'"
            )
        with torch.set_grad_enabled(is_training):
            output = self._call_model(batch)
            if self._task.loss is None:
                loss = model_outputs.loss_of(output)
            else:
                loss = self._task.loss(model_outputs.unwrap(output), target)
        if not torch.is_tensor(loss):
            raise Error(f"the loss must be a scalar tensor, but has the type {type(loss).__name__}")
        if loss.numel() != 1:
            raise Error(f"the loss must be a scalar tensor, but has the shape {tuple(loss.shape)}")
        return ForwardPass(loss, model_outputs.scores_of(output), target)

    @functools.cached_property
    def _labels(self) -> dict[str, list[int]]:
        task = self._task
        self._seed(())
        train = batches.read_labels("train", task.train, task.labels)
        if task.test_labels is not None:
            test = batches.read_labels("test", task.test, task.test_labels)
        elif task.labels is None or isinstance(task.labels, str) or callable(task.labels):
            test = batches.read_labels("test", task.test, task.labels)
        else:
            test = train[:1] * len(task.test)

        def integers_first(label):
            return isinstance(label, str), label

        ordered = sorted(set(train), key=integers_first) + sorted(set(test) - set(train), key=integers_first)
        number = {label: i for i, label in enumerate(ordered)}
        return {"train": [number[label] for label in train], "test": [number[label] for label in test]}

    def labels(self, part: str) -> list[int]:
        """Returns the labels of "train" or "test", numbered in sorted order. Those of the test set alone come last."""
        return self._labels[part]

    def fingerprint(self) -> str:
        """Returns a hash of the layout, the constant tensors, the sizes of the datasets and a few samples."""
        checksum = zlib.crc32(repr((self.tensors, len(self._task.train), len(self._task.test))).encode())
        tensors = list(self._flat.constants)
        batches.apply(tensors.append, self._first_batch)
        for tensor in tensors:
            if torch.is_tensor(tensor) and tensor.layout == torch.strided and tensor.numel():
                tensor = tensor.detach().cpu().contiguous()
                byte_array = ctypes.c_char * (tensor.numel() * tensor.element_size())
                checksum = zlib.crc32(byte_array.from_address(tensor.data_ptr()), checksum)
        return f"{checksum:08x}"

    def place(self, offsets: Sequence[int]) -> None:
        """Sets the first element of each of `tensors` in a vector."""
        self._flat.place(offsets)

    def initial_parameters(self, out: Tensor) -> None:
        """Writes the model's initial values to the vector `out`, with zeros in the gaps."""
        self._flat.write_initial(out)

    def modules(self, x: Tensor | None = None) -> dict[str, nn.Module]:
        """Returns {"": model, "loss": loss, if it is a module}. With a vector `x`, they have its values.

        They are then in training mode like new modules, so that adapters are not merged into the frozen weights.
        """
        if x is not None:
            self._flat.bind(x)
        return self._modules

    def batch(self, part: str, indices: Iterable[int]) -> Selection:
        """Selects samples. They are loaded on use, so that random transforms draw from the worker's key."""
        return Selection(part, batches.as_list(indices))

    def gradient(self, x: Tensor, batch: Selection | tuple[Tensor, Tensor], out: Tensor, key: Sequence[int]) -> float:
        """Writes the gradient at the vector `x` and the batch's statistics to `out`, and returns the mean loss.

        `batch` comes from batch(), or is (images [count, C, H, W], labels [count]). `key` is (seed, worker, samples
        drawn earlier). It seeds the global generators of torch, random and numpy.
        """
        batch, _ = self._load(batch, key)
        self._flat.bind(x)
        loss = self._forward(batch, is_training=True).loss
        self._flat.finish_training(loss, x, out, self._replay(batch, key))
        return loss.item()

    def evaluate(self, x: Tensor, batch: Selection | tuple[Tensor, Tensor]) -> tuple[float, float, float]:
        """Returns the sums of the loss, the top-1 hits and the top-5 hits over a batch.

        For sequences, the hits are the number of samples times the accuracy per token.
        """
        key = batch.indices[:1] if isinstance(batch, Selection) else ()
        batch, count = self._load(batch, key)
        self._flat.bind(x)
        result = self._forward(batch, is_training=False)
        self._flat.release()
        loss_sum = result.loss.item() * count
        if not self.has_accuracy:
            return loss_sum, 0.0, 0.0
        top1, top5, targets = model_outputs.count_hits(*self._align(result.scores, result.target))
        return loss_sum, top1 * count / max(targets, 1), top5 * count / max(targets, 1)
