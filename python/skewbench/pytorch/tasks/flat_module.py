"""Runs one nn.Module on the flat vectors of many workers, as if each had a module of its own.

- A trainable parameter is a view of the worker's vector, and its .grad is a view of the gradient vector. It is a copy
  instead if it is not float32, or if the module writes to it.
- A buffer, frozen parameter or counter that training changes is a running statistic. The module updates a copy of the
  worker's value.
- All else is put back after each batch, so the next one meets a fresh module. A module that would compute something
  else without that is refused.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import torch
from torch import Tensor, nn
from torch.nn.modules.batchnorm import _NormBase
from torch.overrides import TorchFunctionMode

from skewbench import Error
from skewbench.pytorch.tasks import cross_entropy, module_state
from skewbench.pytorch.tasks.module_state import (
    Modes,
    SavedTensor,
    Snapshot,
    are_equal,
    counting_writes_to_data,
    joined,
    listed,
    summary,
)
from skewbench.pytorch.tasks.vector_entries import Counter, Parameter, Statistic

STATISTIC_MOMENTUM = 0.1  # Options::statistic_momentum in kernels/sgd/sgd.h
FIRST_RECHECK = 32  # training batches of a rank; the interval then doubles
TOLERANCE, GPU_TOLERANCE = 1e-5, 1e-2  # between two passes; atomic additions have no fixed order


class Replay(NamedTuple):
    """One batch. load() seeds the global generators, always alike, and returns a copy for loss(batch, is_training)."""

    load: Callable[[], object]
    loss: Callable[[object, bool], Tensor]


class _Trace(NamedTuple):
    """Summaries of what some batches gave and of what the second left in the module, and all changes at the end."""

    results: list[float]
    state: dict[str, list[float]]
    after_evaluation: list[str]


class FlatModule:
    """Binds modules, given as {name prefix: module}, to flat float32 vectors. `modes` switches the same modules.

    The constructor replays two batches of different sizes at two vectors, to learn what the modules change. It raises
    Error if workers cannot share them. A value of `modules` may also be a loss that is no nn.Module.

    Attributes:
        tensors: (name, kind, rows, columns) for each tensor of a vector, with the running statistics last.
        constants: the frozen parameters and the buffers that stay in the module.
        first_results: the loss and the gradient's norm of the first model on the first probe.
        notes: sentences for the log.
    """

    def __init__(self, modules: dict[str, object], modes: Modes, probes: Sequence[Replay], allow_unused: bool) -> None:
        self._modules = {prefix: module for prefix, module in modules.items() if isinstance(module, nn.Module)}
        self._roots, self._modes, self._probe = modules, modes, probes[1]
        self._allow_unused = allow_unused
        self._views: dict[int, tuple[list[Tensor], list[Tensor]]] = {}  # by the address of a vector
        self._is_bound = False
        self._batches = 0
        for _, layer in self._layers():
            if isinstance(layer, nn.RNNBase):
                layer.flatten_parameters = lambda: None  # would move the weights into a buffer of cuDNN's
        self._build(modules, probes[0])
        self._parameters = [Parameter(name, layer, key) for name, layer, key in self._trainable()]
        self._check_parameters()
        for entry in self._parameters:
            entry.initial = self._snapshot.tensors.pop(id(entry.tensor)).value
        self._tolerance = GPU_TOLERANCE if self._parameters[0].initial.is_cuda else TOLERANCE
        self._statistics: list[Statistic | Counter] = []
        self._written: dict[int, SavedTensor] = {}  # the saved tensors that some batch writes to, by id
        self._harmless: set[str] = set()  # the attributes that training may change

        generator = torch.Generator().manual_seed(0)
        first = [entry.initial for entry in self._parameters]
        second = [module_state.nearby(value, generator) for value in first]
        self._discover(first, second, *probes)
        trainable = {entry.name: entry.tensor for entry in self._parameters}
        module_state.refuse_caches(trainable, lambda watcher: self._evaluate(second, probes[0], watcher))
        self._constants = [saved for key, saved in self._snapshot.tensors.items() if key not in self._written]
        steps = [(first, probes[0]), (second, probes[0]), (first, probes[1]), (second, probes[0])]
        self.first_results = self._verify(steps, [entry.initial for entry in self._statistics])[:2]
        self._check_outside(second, [entry.initial for entry in self._statistics], probes[0])
        self._set_parameters(first)

        for saved in self._constants:
            saved.keep_a_sample()
        statistics = {entry.name for entry in self._statistics}
        outside = [(name, key, table[key]) for name, _, table, key in self._untrained() if name not in statistics]
        self.constants = [tensor for _, key, tensor in outside if key != "num_batches_tracked"]
        self.tensors = [entry.describe() for entry in self._parameters + self._statistics]
        generators = listed(self._snapshot.generators)
        self.notes = [f"the generator {generators} is seeded anew for each batch"] if generators else []

    def _layers(self) -> Iterator[tuple[str, nn.Module]]:
        for prefix, module in self._modules.items():
            yield from module.named_modules(prefix=prefix)

    def _walk(self, table: str) -> Iterator[tuple[str, nn.Module, str, Tensor]]:
        """Yields name, layer, key and tensor for the "_parameters" or "_buffers". A tied tensor appears once."""
        seen = set()
        for path, layer in self._layers():
            for key, tensor in getattr(layer, table).items():
                if tensor is not None and id(tensor) not in seen:
                    seen.add(id(tensor))
                    yield joined(path, key), layer, key, tensor

    def _trainable(self) -> list[tuple[str, nn.Module, str]]:
        found = self._walk("_parameters")
        return [(name, layer, key) for name, layer, key, tensor in found if tensor.requires_grad and tensor.numel()]

    def _untrained(self) -> Iterator[tuple[str, nn.Module, dict, str]]:
        """Yields buffers and frozen parameters. Training may change the latter too, as it does a mean teacher's."""
        for name, layer, key, _ in self._walk("_buffers"):
            yield name, layer, layer._buffers, key
        for name, layer, key, tensor in self._walk("_parameters"):
            if not tensor.requires_grad:
                yield name, layer, layer._parameters, key

    def _build(self, roots: dict[str, object], probe: Replay) -> None:
        """Lets the first batch create parameters, as lazy modules do, and then takes the snapshot."""

        def lazy_tensors():
            tensors = [*self._walk("_parameters"), *self._walk("_buffers")]
            return {name: layer for name, layer, _, tensor in tensors if nn.parameter.is_lazy(tensor)}

        def trainable_names():
            return [name for name, _, _, tensor in self._walk("_parameters") if tensor.requires_grad]

        self._snapshot = Snapshot(roots)
        lazy, names = lazy_tensors(), trainable_names()
        self._run(probe, is_training=True)
        for name in lazy_tensors():
            raise Error(f"{name} has no shape, because forward() does not call its lazy module")
        for saved in self._snapshot.tensors.values():
            if saved.is_written():
                saved.restore()
        if not lazy and names == trainable_names():
            self._snapshot.restore_attributes()
            return
        for layer in lazy.values():
            if isinstance(layer, _NormBase):
                layer.reset_running_stats()
        self._snapshot = Snapshot(roots)

    def _check_parameters(self) -> None:
        if not self._parameters:
            raise Error("the model has no trainable parameters")
        names: dict[int, str] = {}
        for entry in self._parameters:
            tensor = entry.tensor
            if not tensor.is_floating_point() or tensor.layout != torch.strided:
                raise Error(f"parameter {entry.name} must be real and dense, but is {tensor.dtype} and {tensor.layout}")
            other = names.setdefault(tensor.data_ptr(), entry.name)
            if other != entry.name:
                raise Error(
                    f"parameters {other} and {entry.name} share memory, but tied weights must be the same nn.Parameter"
                )

    def _discover(self, first: list[Tensor], second: list[Tensor], batch: Replay, other_batch: Replay) -> None:
        """Finds out which tensors and numbers the module writes to, and which of them are running statistics."""
        aliases = self._aliases()
        original = {name: table[key] for name, _, table, key in self._untrained()}

        for _, layer, table, key in self._untrained():
            if isinstance(layer, _NormBase) and layer.training and key == "num_batches_tracked":
                self._written[id(table[key])] = self._snapshot.tensors[id(table[key])]  # even if the probes skip it

        self._observe(second, other_batch, is_training=True)
        other_values = {name: table[key].detach().clone() for name, _, table, key in self._changed_buffers(original)}
        self._reset()
        self._observe(first, batch, is_training=True)
        for name in aliases.keys() - self._snapshot.changes().keys():
            raise Error(f"{name} shares memory with parameter {aliases[name]}, so derive it inside forward() instead")
        buffers = self._buffer_statistics(original, other_values)
        first_values = [entry.summary() for entry in buffers]
        numbers = {name: table[key] for name, (table, key) in self._snapshot.numbers.items() if key in table}
        self._observe(first, batch, is_training=True)
        counters = {name: type(value) is int for name, value in numbers.items() if self._has_counted(name, value)}
        pairs = zip(buffers, first_values)
        self._statistics = [entry for entry, value in pairs if not self._is_cache(entry, value)]
        self._reset()
        for name, is_integer in counters.items():
            attributes, key = self._snapshot.numbers[name]
            self._statistics.append(Counter(name, attributes, key, is_integer, first[0].device))

    def _evaluate(self, parameters: list[Tensor], batch: Replay, watcher: TorchFunctionMode) -> None:
        def loss(samples, is_training):
            with cross_entropy.recording(watcher):
                return batch.loss(samples, is_training)

        self._observe(parameters, Replay(batch.load, loss), is_training=False)
        self._reset()

    def _check_outside(self, parameters: list[Tensor], statistics: list[Tensor], batch: Replay) -> None:
        """Raises Error for state that no reset reaches."""
        self._trace([([entry.initial for entry in self._parameters], self._probe)], statistics, resets=True)
        steps = [(parameters, batch)]
        module_state.refuse_outside(self._roots, lambda: self._trace(steps, statistics, True).results, self._agree)

    def _is_cache(self, entry: Statistic, before: list[float]) -> bool:
        """Follows a repeated batch. Recognises tables that a layer recomputes when it notes a new length."""
        if entry.is_persistent() or entry.summary() != before:
            return False
        changes = self._snapshot.changes()
        numbers = self._snapshot.numbers.items()
        return any(attributes is vars(entry.owner) and name in changes for name, (attributes, _) in numbers)

    def _has_counted(self, name: str, before: float) -> bool:
        table, key = self._snapshot.numbers[name]
        now = table.get(key, math.nan)
        return all(type(value) in (int, float) and math.isfinite(value) for value in (before, now)) and now != before

    def _aliases(self) -> dict[str, str]:
        """Returns the tensors that share a parameter's memory. They would not follow it to a worker's vector."""
        owners = {entry.tensor.untyped_storage().data_ptr(): entry for entry in self._parameters}
        aliases = {}
        for saved in self._snapshot.tensors.values():
            entry = owners.get(saved.tensor.untyped_storage().data_ptr())
            if entry and 0 <= saved.tensor.data_ptr() - entry.tensor.data_ptr() < entry.bytes():
                aliases[saved.name] = entry.name
        return aliases

    def _observe(self, parameters: list[Tensor], batch: Replay, is_training: bool) -> None:
        """Runs a forward pass, and notes what it writes to."""
        self._set_parameters(parameters)
        with counting_writes_to_data():
            self._run(batch, is_training)
        if is_training:
            self._check_shapes()
        for entry, value in zip(self._parameters, parameters):
            entry.note_write(value, is_training)
        self._written.update((key, saved) for key, saved in self._snapshot.tensors.items() if saved.is_written())

    def _run(self, batch: Replay, is_training: bool) -> Tensor:
        samples = batch.load()
        self._snapshot.seed_generators()
        return batch.loss(samples, is_training)

    def _changed_buffers(self, original: dict[str, Tensor]) -> Iterator[tuple[str, nn.Module, dict, str]]:
        for name, layer, table, key in self._untrained():
            tensor = table[key]
            is_norm = isinstance(layer, _NormBase) and layer.training
            if is_norm and key == "num_batches_tracked" and type(layer).forward.__module__.startswith("torch.nn."):
                is_changed = layer.momentum is None  # otherwise nothing reads it
            elif is_norm and key.startswith("running_"):
                is_changed = True  # the probe may have skipped the layer, as stochastic depth does
            else:
                is_changed = tensor is not original.get(name) or id(tensor) in self._written
            if is_changed and tensor.layout == torch.strided and tensor.numel():
                yield name, layer, table, key

    def _buffer_statistics(self, original: dict[str, Tensor], other_values: dict[str, Tensor]) -> list[Statistic]:
        """Tells running statistics from caches, after a training batch. `other_values` are those after another."""
        statistics = []
        resized = []
        for name, layer, table, key in self._changed_buffers(original):
            value, saved = table[key], self._snapshot.tensors.get(id(original.get(name)))
            if saved:
                self._written[id(saved.tensor)] = saved
            entry = Statistic(name, layer, table, key, value, saved)
            other = other_values.get(name, value)
            if saved and saved.value.shape == value.shape:
                is_constant_mask = not value.isfinite().all() and are_equal(value, other)
                if not is_constant_mask:
                    statistics.append(entry)
            elif other.shape == value.shape and not are_equal(value, other):
                statistics.append(entry)
            elif other.shape == value.shape and saved:
                resized.append(entry)
        layers = {entry.owner for entry in statistics if entry.starts_unset}  # a layer resizes its buffers together
        return statistics + [entry for entry in resized if entry.owner in layers]

    def _verify(self, steps: list[tuple[list[Tensor], Replay]], statistics: list[Tensor]) -> list[float]:
        """Raises Error unless a module that is reset before each batch computes what an undisturbed one does.

        A step is the parameters and a batch. The first two have the same batch, and the last is also evaluated twice.
        Returns the results of the steps.
        """
        own = self._trace(steps, statistics, resets=False)
        fresh = self._trace(steps, statistics, resets=True)
        names = [name for name in own.state if not self._agree(own.state[name], fresh.state.get(name, []))]
        if not self._agree(own.results, fresh.results):
            names = names or list(own.state) or own.after_evaluation
            if not names or not self._agree(fresh.results, self._trace(steps, statistics, resets=True).results):
                raise Error(module_state.KEPT_OUTSIDE)
        if names:
            raise Error(
                f"the model carries {listed(names)} from one batch to the next, which a rank's workers would share; "
                "compute it anew in each forward(), remove it if it is only a log, or use register_buffer() with a "
                "fixed shape and let every training batch write to it, if only with add_(0)"
            )
        return fresh.results

    def _agree(self, a: list[float], b: list[float]) -> bool:
        def is_close(x, y):
            return math.isclose(x, y, rel_tol=self._tolerance) or (math.isnan(x) and math.isnan(y))

        return len(a) == len(b) and all(map(is_close, a, b))

    def _trace(self, steps: list[tuple[list[Tensor], Replay]], statistics: list[Tensor], resets: bool) -> _Trace:
        trace = _Trace([], {}, [])
        for number, (parameters, batch) in enumerate(steps):
            if resets or number == 0:
                self._renew(parameters, statistics)
            else:
                for entry, value in zip(self._parameters, parameters):
                    entry.tensor.detach().copy_(value)  # as an optimiser does
            loss = self._run(batch, is_training=True)
            trace.results.extend([loss.item(), self._gradient_norm(loss)])
            statistics = [entry.read(old) for entry, old in zip(self._statistics, statistics)]
            trace.results.extend(summary(statistics))
            self._harmless.update(self._snapshot.changes())
            if number == 1:
                trace.state.update((name, summary(value)) for name, value in self._changes().items())
        for _ in range(2):
            if resets:
                self._renew(parameters, statistics)
            else:
                self._set_statistics(statistics)  # evaluation never changes a worker's, although observers try to
            trace.results.append(self._run(batch, is_training=False).item())
        self._check_constants()
        trace.after_evaluation.extend(self._changes())
        self._reset()
        return trace

    def _renew(self, parameters: list[Tensor], statistics: list[Tensor]) -> None:
        self._reset()
        self._set_parameters(parameters)
        self._set_statistics(statistics)

    def _gradient_norm(self, loss: Tensor) -> float:
        if loss.requires_grad:
            loss.backward()
        norms = []
        for entry in self._parameters:
            if entry.tensor.grad is not None:
                norms.append(entry.tensor.grad.to_dense().float().norm().item())
            entry.tensor.grad = None
        return math.hypot(*norms)

    def _changes(self) -> dict[str, object]:
        """Returns what a batch has left in the module, apart from the running statistics."""
        changes = {saved.name: saved.tensor for saved in self._written.values() if saved.is_written()}
        changes.update(self._snapshot.changes())
        for entry in self._statistics:
            changes.pop(entry.name, None)
        routine = ("num_batches_tracked", "training")
        return {name: value for name, value in changes.items() if name.rpartition(".")[2] not in routine}

    def _set_parameters(self, values: list[Tensor]) -> None:
        for entry, value in zip(self._parameters, values):
            entry.tensor.grad = None
            entry.bind(value, copies=True)

    def _set_statistics(self, values: list[Tensor]) -> None:
        """A layer keeps its own unset buffers as long as the vector has only zeros for them."""
        pairs = list(zip(self._statistics, values))
        started = {entry.owner for entry, value in pairs if entry.starts_unset and value.any()}
        for entry, value in pairs:
            if not entry.starts_unset or entry.owner in started:
                entry.load(value)

    def _reset(self) -> None:
        self._is_bound = False
        self._modes.set(True)
        self._snapshot.restore_attributes()
        for saved in self._written.values():
            saved.restore()
        for entry in self._parameters:
            entry.tensor.requires_grad = True

    def place(self, offsets: Sequence[int]) -> None:
        """Sets the first element of each of `tensors` in a flat vector."""
        self._views.clear()
        for entry, offset in zip([*self._parameters, *self._statistics], offsets):
            entry.offset = offset

    def _views_of(self, vector: Tensor) -> tuple[list[Tensor], list[Tensor]]:
        """Returns the views of the parameters and those of the statistics."""
        address = vector.data_ptr()
        if address not in self._views:
            parameters = [entry.view(vector) for entry in self._parameters]
            statistics = [entry.view(vector) for entry in self._statistics]
            self._views[address] = parameters, statistics
        return self._views[address]

    def write_initial(self, out: Tensor) -> None:
        """Writes the initial vector, with zeros in the gaps."""
        out.zero_()
        for entry in self._parameters + self._statistics:
            entry.view(out).copy_(entry.initial)

    def bind(self, x: Tensor) -> None:
        """Makes the module that of a worker with the vector x, in training mode."""
        if self._is_bound:
            self._reset()
        self._is_bound = True
        parameters, statistics = self._views_of(x)
        for entry, view in zip(self._parameters, parameters):
            entry.bind(view, copies=entry.is_written)
        self._set_statistics(statistics)

    def seed_generators(self) -> None:
        """Seeds the modules' own generators from the global one of `random`."""
        self._snapshot.seed_generators()

    def _check_shapes(self) -> None:
        found = {name: layer._parameters[key] for name, layer, key in self._trainable()}
        for entry in self._parameters:
            tensor = found.pop(entry.name, None)
            if tensor is not None and tensor.shape != entry.initial.shape:
                raise Error(
                    f"parameter {entry.name} changed shape from {tuple(entry.initial.shape)} to {tuple(tensor.shape)}"
                )
            if tensor is not entry.tensor:
                raise Error(
                    f"forward() replaced, removed or froze parameter {entry.name}, but the set of parameters is fixed"
                )
        if found:
            raise Error(f"forward() added parameter {next(iter(found))}, but the set of parameters is fixed")

    def release(self) -> None:
        """Ends a batch, so that the next worker sees nothing of it. Raises Error if a constant has changed."""
        for entry in self._parameters:
            entry.check_vector()
        self._check_constants()
        self._reset()

    def _check_constants(self) -> None:
        for saved in self._constants:
            if saved.is_written():
                raise Error(
                    f"{saved.name} changed, but a running statistic must be a buffer that the first training batch "
                    "writes to, if only with add_(0)"
                )

    def finish_training(self, loss: Tensor, x: Tensor, out: Tensor, batch: Replay) -> None:
        """Follows a forward pass in training. Writes the gradient and the batch's statistics to `out`, and releases.

        Raises Error if a parameter gets no gradient, or if the batch changed something that a vector has no place for.
        """
        self._check_shapes()
        parameters, old_statistics = self._views_of(x)
        for entry, view in zip(self._parameters, parameters):
            entry.check_mask(view)
        self._backward(loss, out)
        # The optimiser computes old + STATISTIC_MOMENTUM (s - old). This s makes that the module's own update, whatever
        # its rule is. For batch norm with the default momentum, s is the batch's mean or variance.
        for statistic, old, view in zip(self._statistics, old_statistics, self._views_of(out)[1]):
            torch.lerp(old, statistic.read(old), 1 / STATISTIC_MOMENTUM, out=view)
        changes = self._snapshot.changes().keys() - {entry.name for entry in self._statistics}
        self.release()
        # A batch may change more than the probes did, and what was harmless may begin to matter after a warm-up.
        self._batches += 1
        is_due = self._batches >= FIRST_RECHECK and math.log2(self._batches).is_integer()
        if changes and (is_due or not changes <= self._harmless):
            self._verify([(parameters, batch)] * 2, old_statistics)
        if is_due:
            self._check_outside(parameters, old_statistics, batch)

    def _backward(self, loss: Tensor, out: Tensor) -> None:
        gradients, _ = self._views_of(out)
        out.zero_()
        for entry, view in zip(self._parameters, gradients):
            entry.tensor.grad = view if entry.initial.dtype == torch.float32 else None
        versions = [view._version for view in gradients]
        if loss.requires_grad:
            loss.backward()
        unused = []
        for entry, view, version in zip(self._parameters, gradients, versions):
            if entry.tensor.grad is not None and entry.tensor.grad is not view:
                view.copy_(entry.tensor.grad.to_dense())
            if view._version == version:
                unused.append(entry.name)
        if unused and not self._allow_unused:
            others = f" and {len(unused) - 1} more" if len(unused) > 1 else ""
            raise Error(
                f"parameter {unused[0]}{others} got no gradient, "
                "so set requires_grad=False or pass find_unused_parameters=True"
            )
