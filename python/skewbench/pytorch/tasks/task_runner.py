"""TaskRunner turns a TorchTask into the Task of bench/train/step/task.h."""

from __future__ import annotations

import contextlib
import ctypes
import functools
import hashlib
import math
import random
import sys
import warnings
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

import torch
from torch import Tensor, nn
from torch.overrides import TorchFunctionMode

import skewbench
from skewbench import Error
from skewbench.pytorch.tasks import batches, cross_entropy, model_outputs
from skewbench.pytorch.tasks.flat_module import STATISTIC_MOMENTUM, FlatModule, Probe, Reference, compute_reference
from skewbench.pytorch.tasks.model_inputs import ModelCaller
from skewbench.pytorch.tasks.modes import Modes
from skewbench.pytorch.tasks.non_finite import RecentBatches, Use
from skewbench.pytorch.tasks.scorer import ForwardPass, Loader, Scorer
from skewbench.pytorch.tasks.torch_task import TorchTask

PROBE_SAMPLES = 4
FIRST_CHECKED_BATCH = 32  # among the training batches of a rank; the interval then doubles
MAX_DECAY = 0.99995  # a statistic that keeps more is taken for a counter


@dataclass
class Selection:
    """Samples of the "train" or "test" set that are not loaded yet."""

    part: str
    indices: list[int]


def _is_list(source: object) -> bool:
    """Returns whether labels= or groups= lists values, and so says nothing about another dataset."""
    return not (source is None or isinstance(source, str) or callable(source))


def _numbering(train: list[int | str], test: list[int | str]) -> dict[int | str, int]:
    """Numbers labels in sorted order. Those of the test set alone come last."""

    def integers_first(label):
        return isinstance(label, str), label

    ordered = sorted(set(train), key=integers_first) + sorted(set(test) - set(train), key=integers_first)
    return {label: i for i, label in enumerate(ordered)}


class ModelRunner:
    """Loads the batches of a task, and runs its model and loss on them."""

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
        self._modes = Modes(self._modules)

    def reference(self) -> Reference:
        """Returns the replica's results for a TaskRunner. The model is unusable afterwards."""
        return compute_reference(self._modules, self._probes())

    def _probes(self) -> list[Probe]:
        return [self._make_probe(PROBE_SAMPLES), self._make_probe(PROBE_SAMPLES + 2, shift=1)]

    def _spread_samples(self, count: int, shift: int = 0) -> Selection:
        size = len(self._task.train)
        return Selection("train", [(i * size // count + shift) % size for i in range(count)])

    def _make_probe(self, count: int, shift: int = 0) -> Probe:
        """Loads training samples that are evenly spread over the set."""
        key = self._probe_key
        batch, _ = self._load(self._spread_samples(count, shift), key)

        def load():
            self._seed(key)
            return batches.apply(batches.copy_of, batch)  # forward() may write to its input

        return Probe(load, lambda samples, is_training: self._forward(samples, is_training).loss)

    def _seed(self, key: Iterable[int]) -> None:
        key_hash = hashlib.blake2b(repr(tuple(key)).encode(), digest_size=7)
        seed = int.from_bytes(key_hash.digest(), "little")
        torch.default_generator.manual_seed(seed)  # torch.manual_seed would visit every kind of device
        if self._device.type == "cuda":
            torch.cuda.manual_seed_all(seed)
        random.seed(seed)
        if "numpy" in sys.modules:
            sys.modules["numpy"].random.seed(seed >> 24)  # other bits than PyTorch takes: both use the same generator

    def _save_generators(self) -> Callable[[], None]:
        """Returns a function that puts back the current state of the generators that _seed() seeds."""
        states = [(torch.set_rng_state, torch.get_rng_state()), (random.setstate, random.getstate())]
        if self._device.type == "cuda":
            states.append((torch.cuda.set_rng_state, torch.cuda.get_rng_state()))
        if "numpy" in sys.modules:
            states.append((sys.modules["numpy"].random.set_state, sys.modules["numpy"].random.get_state()))

        def restore():
            for set_state, state in states:
                set_state(state)

        return restore

    def _load(self, batch: Selection | tuple[Tensor, Tensor], key: Iterable[int]) -> tuple[object, int]:
        """Seeds the generators, and returns the batch on the device and its number of samples."""
        self._seed(key)
        count = len(batch.indices if isinstance(batch, Selection) else batch[0])
        if count == 0:
            raise Error("a worker has no samples for its batch")
        if isinstance(batch, Selection):
            samples = self._collate(batches.fetch(getattr(self._task, batch.part), batch.indices))
        elif self._task.collate:
            images, labels = batch
            samples = self._task.collate(list(zip(images, labels.tolist())))
        else:
            images, labels = batch
            return (images.to(self._device), labels.to(self._device)), count
        return batches.apply(lambda tensor: tensor.to(self._device), samples), count

    def _collate(self, samples: list) -> object:
        """Calls collate=. If that fails, it tries again without the columns that only serve to split the data."""
        collate = self._task.collate
        if not collate:
            return batches.collate(samples)
        bare = self._call_model.without_split_columns(samples)
        try:
            return collate(samples)
        except Exception:  # a stock collator cannot turn a writer's name into a tensor
            if bare is None:
                raise
            return collate(bare)

    def _forward(self, batch: object, is_training: bool, recorder: TorchFunctionMode | None = None) -> ForwardPass:
        """Runs the model and the loss. `recorder` sees the calls of whichever computes the loss."""
        self._modes.set(is_training)
        target = batches.target_of(batch)
        if target is None and self._task.loss is not None:
            raise Error(
                "loss= needs a target, so a sample must be a tuple (inputs..., target) "
                "or a dict with the key 'label' or 'labels'"
            )
        with torch.set_grad_enabled(is_training):
            if self._task.loss is None:
                with cross_entropy.recording(recorder):
                    output = self._call_model(batch)
                loss = model_outputs.find_loss(output)
            else:
                output = model_outputs.unwrap(self._call_model(batch))
                with cross_entropy.recording(recorder):
                    loss = self._task.loss(output, target)
        if not isinstance(loss, Tensor):
            raise Error(f"the loss must be a scalar tensor, but has the type {type(loss).__name__}")
        if loss.numel() != 1:
            raise Error(f"the loss must be a scalar tensor, but has the shape {tuple(loss.shape)}")
        return ForwardPass(loss, output)


class TaskRunner(ModelRunner):
    """Computes the gradients and evaluations of all workers of a rank.

    Vectors are flat float32 tensors on `device`. The constructor runs the model on a few training samples. Every
    method raises Error for a task that the suite cannot train. `reference` comes from the replica, and
    `replica_check` is the value of --replica-check.

    Attributes:
        tensors: (name, kind, rows, columns) for each tensor of a vector, with the running statistics last.
        has_accuracy, metric_names, evaluations_add_up: see Scorer.
        first_results: see FlatModule.
        samples_repeat: whether samples are the same when they are loaded again.
        eval_batch: the most samples to pass to evaluate(), or one more if it cannot take a single sample.
        why_not_one_sample: for "train" and "test", how the model fails on a batch of one sample, or "".
    """

    def __init__(
        self, task: TorchTask, device: str = "cpu", reference: Reference | None = None, replica_check: str = "auto"
    ) -> None:
        super().__init__(task, device)
        self._check_all = replica_check == "all"
        self._repeats_forward = replica_check == "auto"
        self._batch_count = 0
        self._has_unchecked_batches = False
        self._notes = list(self._modes.notes)
        self._recent = RecentBatches(task, self._load_again, self._fails)
        for probe in (self._spread_samples(PROBE_SAMPLES), self._spread_samples(PROBE_SAMPLES + 2, shift=1)):
            self._remember(probe, self._probe_key, is_training=True, is_probe=True)
        with self._recent.examined_on_error():
            self._share_module(reference)
        if not all(map(math.isfinite, self._flat.first_results)):  # a NaN would hide the running statistics
            self._recent.examine()
        self.why_not_one_sample = {"train": self._try_one_sample(True), "test": self._try_one_sample(False)}
        if self.why_not_one_sample["test"]:
            self._notes.append(
                "evaluation merges a last batch of one sample into the batch before it, "
                f"because {self.why_not_one_sample['test']}"
            )
        self.tensors = self._flat.tensors
        self.first_results = self._flat.first_results
        with self._recent.examined_on_error():
            self._scorer = Scorer(task, self._forward, lambda at: self._loader(self.batch("test", at), is_probe=True))
        self._flat.release()
        self.has_accuracy = self._scorer.has_accuracy
        self.metric_names = self._scorer.metric_names
        self.evaluations_add_up = self._scorer.adds_up
        self.eval_batch = task.eval_batch

    @property
    def notes(self) -> list[str]:
        """Messages for the log and the result file. An evaluation can add one."""
        return self._notes + self._scorer.notes

    def _share_module(self, reference: Reference | None) -> None:
        """Prepares the module to serve many workers, and notes the input that it does not use."""
        task = self._task
        probes = self._probes()
        self._flat = FlatModule(self._modules, self._modes, probes, task.find_unused_parameters, reference)
        self._notes += self._flat.notes
        self._first_batch = probes[0].load()

        def compute(batch):
            for is_training in (True, False):
                self._forward(batch, is_training)
                self._flat.release()

        self._notes += self._call_model.describe_dropped(task.train[0], probes[0].load(), compute)
        self.samples_repeat = batches.have_equal_values(self._first_batch, self._make_probe(PROBE_SAMPLES).load())
        if not self.samples_repeat:
            self._notes.append(
                "the same samples differ when they are loaded again, so results depend on the number of ranks "
                "and may count as outdated "
                "(let transforms and collate= draw from the global generators of torch, random or numpy)"
            )

    def _try_one_sample(self, is_training: bool) -> str:
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                self._forward(self._make_probe(1).load(), is_training)
        except Exception as error:  # batch norm raises a ValueError, and squeeze() leads to all kinds
            first_line = str(error).strip().partition("\n")[0]
            return f"the model fails on one sample ({type(error).__name__}: {first_line})"
        finally:
            self._flat.release()
        return ""

    @functools.cached_property
    def _labels(self) -> dict[str, list[int]]:
        task = self._task
        self._seed(())
        train = batches.read_labels("train", task.train, task.labels)
        if self.knows_test_labels():
            test = batches.read_labels("test", task.test, task.labels if task.test_labels is None else task.test_labels)
        else:
            test = train[:1] * len(task.test)
        number = _numbering(train, test)
        return {"train": [number[label] for label in train], "test": [number[label] for label in test]}

    def knows_test_labels(self) -> bool:
        """Returns False if labels("test") are only placeholders, because labels= is a list for the training set."""
        return self._task.test_labels is not None or not _is_list(self._task.labels)

    @functools.cached_property
    def _train_groups(self) -> list[int | str]:
        self._seed(())
        return batches.read_labels("train", self._task.train, self._task.groups, "group")

    def groups(self, part: str) -> list[int]:
        """Returns the groups of "train" or "test", numbered like labels(). It is empty if the task names none."""
        task = self._task
        if task.groups is None:
            return []
        groups = self._train_groups
        if part == "test":
            if task.test_groups is None and _is_list(task.groups):
                return []
            source = task.groups if task.test_groups is None else task.test_groups
            self._seed(())
            groups = batches.read_labels("test", task.test, source, "group")
        number = _numbering(self._train_groups, groups)
        return [number[group] for group in groups]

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
        """Sets the offset of each of `tensors` in a vector."""
        self._flat.place(offsets)
        statistics = [at for at, (_, kind, _, _) in zip(offsets, self.tensors) if kind == "running_statistic"]
        self._parameter_range = slice(min(statistics, default=None))

    def initial_parameters(self, out: Tensor) -> None:
        """Writes the model's initial values to the vector `out`, with zeros as padding."""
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

    def gradient(
        self, x: Tensor, batch: Selection | tuple[Tensor, Tensor], out: Tensor, key: Sequence[int]
    ) -> float | None:
        """Writes the gradient at the vector `x` and the batch's statistics to `out`, and returns the mean loss.

        `batch` comes from batch(), or is (images [count, C, H, W], labels [count]). `key` is (seed, worker, samples
        drawn earlier). It seeds the global generators of torch, random and numpy. The loss is None if it is a mean
        over no targets.
        """
        self._batch_count += 1
        self._has_unchecked_batches = True
        count = self._batch_count
        self._remember(batch, key, is_training=True)
        with self._recent.examined_on_error():
            if self._check_all or (count >= FIRST_CHECKED_BATCH and count & (count - 1) == 0):
                loss = self._train_and_check(x, batch, out, key)
            elif self._repeats_forward:
                loss = self._train_and_repeat_forward(x, batch, out, key)
            else:
                samples, _ = self._load(batch, key)
                loss = self._train(x, samples, out)
        if math.isnan(loss) and self._is_empty_mean(x, batch, out, key):
            return None
        if not math.isfinite(loss):
            self._recent.examine()
        return loss

    def _train(self, x: Tensor, samples: object, out: Tensor) -> float:
        self._flat.bind(x, copy=False)
        loss = self._forward(samples, is_training=True).loss
        self._flat.finish_training(loss, x, out)
        return loss.item()

    def _train_and_repeat_forward(
        self, x: Tensor, batch: Selection | tuple[Tensor, Tensor], out: Tensor, key: Sequence[int]
    ) -> float:
        """Trains on the batch, and computes its loss again. That finds state which matters only in rare batches."""
        samples, _ = self._load(batch, key)
        same_samples = batches.apply(batches.copy_of, samples)  # forward() may write to its input
        restore_generators = self._save_generators()
        loss = self._train(x, samples, out)
        restore_generators()
        self._flat.bind(x, copy=False)
        with _as_replica():
            same_loss = self._forward(same_samples, is_training=True).loss.item()
        self._flat.release()
        try:
            self._flat.require_same_results([loss], [same_loss])
        except Error:
            self.check()  # its message is more precise, if it applies
            raise
        return loss

    def _train_and_check(
        self, x: Tensor, batch: Selection | tuple[Tensor, Tensor], out: Tensor, key: Sequence[int]
    ) -> float:
        """Trains on the batch before and after check(). That finds state which matters only at the worker's vector."""
        same_batch = batch if isinstance(batch, Selection) else (batch[0].clone(), batch[1].clone())
        samples, _ = self._load(batch, key)
        original_samples = batches.apply(batches.copy_of, samples)  # forward() may write to its input
        loss = self._train(x, samples, out)
        results = [loss, out.norm().item()]
        self.check()
        with _as_replica():
            samples, _ = self._load(same_batch, key)
            if self.samples_repeat and batches.have_equal_values(samples, original_samples):
                self._flat.require_same_results(results, [self._train(x, samples, out), out.norm().item()])
        return loss

    def check(self) -> None:
        """Raises Error if the batches so far have left hidden state that affects results."""
        if self._has_unchecked_batches:
            with _as_replica():
                self._flat.check()
            self._has_unchecked_batches = False

    def decay_of_statistics(self, size: int) -> float:
        """Returns the fraction of its old value that the slowest running statistic keeps in a batch, at least 0.9.

        A moving average that sees one batch again and again updates less each time, by that factor. `size` is the
        length of a vector.
        """
        x, gradient = torch.zeros(size, device=self._device), torch.zeros(size, device=self._device)
        self.initial_parameters(x)
        statistics = slice(self._parameter_range.stop, None)
        batch = self.batch("train", [i * len(self._task.train) // PROBE_SAMPLES for i in range(PROBE_SAMPLES)])
        updates = []
        for _ in range(3):
            self.gradient(x, batch, gradient, self._probe_key)
            updates.append(STATISTIC_MOMENTUM * (gradient - x)[statistics])
            x[statistics] += updates[-1]
        first, second = updates[1] / updates[0], updates[2] / updates[1]
        is_average = (second < MAX_DECAY) & ((first - second).abs() < 0.01 * (1 - second))
        return max([1 - STATISTIC_MOMENTUM, *second[is_average].tolist()])

    def _is_empty_mean(
        self, x: Tensor, batch: Selection | tuple[Tensor, Tensor], out: Tensor, key: Sequence[int]
    ) -> bool:
        """Repeats a training batch whose loss was NaN, and returns whether a mean over no targets is the cause.

        PyTorch's own losses then have a finite gradient. A NaN in the gradient `out` always counts as divergence.
        """
        recorder = cross_entropy.LossRecorder()
        self._flat.bind(x)
        with _as_replica():
            self._forward(self._load(batch, key)[0], True, recorder)
        self._flat.release()
        return recorder.saw_empty_mean and bool(out[self._parameter_range].isfinite().all())

    def _remember(
        self, batch: Selection | tuple[Tensor, Tensor], key: Sequence[int], is_training: bool, is_probe: bool = False
    ) -> None:
        if isinstance(batch, Selection):  # the suite's images are finite
            self._recent.add(Use(batch.part, batch.indices, key, is_training, is_probe))

    def _load_again(self, use: Use) -> object:
        return self._load(Selection(use.part, use.indices), use.key)[0]

    def _fails(self, use: Use, samples: object) -> bool:
        """Returns whether the samples make the initial model raise, or give a loss or gradient that is not finite."""
        recorder = cross_entropy.LossRecorder()
        probe = Probe(lambda: samples, lambda batch, is_training: self._forward(batch, is_training, recorder).loss)
        self._seed(use.key)
        try:
            if hasattr(self, "_flat"):
                loss, *norm = self._flat.initial_results(probe, use.is_training)
            else:  # its constructor has failed
                loss, norm = probe.run(use.is_training).item(), []
        except Exception:
            return True
        return not all(map(math.isfinite, norm if recorder.saw_empty_mean else [loss, *norm]))

    def _loader(self, batch: Selection | tuple[Tensor, Tensor], is_probe: bool = False) -> Loader:
        key = batch.indices[:1] if isinstance(batch, Selection) else ()
        self._remember(batch, key, is_training=False, is_probe=is_probe)
        return lambda: self._load(batch, key)

    def evaluate(self, x: Tensor, batch: Selection | tuple[Tensor, Tensor], is_last: bool = True) -> tuple[float, ...]:
        """Adds a batch to the evaluation of the vector `x`.

        After the last batch, it returns the sums of the loss, the top-1 hits and the top-5 hits, then the weight that
        divides the first and the number of targets that divides the others, then the metrics. Before, it returns ().
        """
        self._flat.bind(x)
        with self._recent.examined_on_error():
            is_finite = self._scorer.add(self._loader(batch))
        self._flat.release()
        if not is_finite:
            self._recent.examine()
        sums = self._scorer.finish() if is_last else ()
        self._has_unchecked_batches = True
        if is_last and self._check_all:
            self.check()
        return sums

    @property
    def class_shares(self) -> list[float]:
        """The distinct shares of the classes among the targets of the last evaluation. Empty if they are unknown."""
        return self._scorer.class_shares

    @property
    def class_counts(self) -> list[tuple[int, int, int]]:
        """(class, targets, top-1 hits) for each class in the last evaluation. Empty if they are unknown."""
        return self._scorer.class_counts


@contextlib.contextmanager
def _as_replica() -> Iterator[None]:
    """Lets the user's code skip its side effects in a pass that only repeats another."""
    was_replica, skewbench.is_replica = skewbench.is_replica, True
    try:
        yield
    finally:
        skewbench.is_replica = was_replica
