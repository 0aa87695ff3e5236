"""Runs one nn.Module on the flat vectors of many workers. A worker's state is the module's state_dict().

- In training, a float32 parameter is a view of the worker's vector, and its .grad is a view of the gradient vector.
- A persistent buffer or frozen parameter that training changes is a running statistic. The module updates a copy of
  the worker's value.
- Everything else is shared by a rank's workers. check() verifies that it does not affect results.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import torch
from torch import Tensor, nn
from torch.nn.modules.batchnorm import _NormBase

from skewbench import Error
from skewbench.pytorch import contents
from skewbench.pytorch.tasks.model_inputs import is_compiled
from skewbench.pytorch.tasks.modes import Modes, named_layers
from skewbench.pytorch.tasks.vector_entries import Parameter, SavedTensor, Slot, Statistic, are_equal

STATISTIC_MOMENTUM = 0.1  # Options::statistic_momentum in kernels/sgd/sgd.h
TOLERANCE = 1e-5  # relative, between two passes over one batch
LOOSE_TOLERANCE = 1e-2  # on a GPU, atomic additions have no fixed order; a JIT compiler may switch kernels
REFERENCE_SEED = 1  # of the parameters at which the replica and check() compute
HIDDEN_STATE = (
    "the same batch and parameters give different results, so the model or the loss keeps state outside state_dict(); "
    "keep it in a persistent buffer, clear caches of parameters in train(), and use the global random generators"
)


class Probe(NamedTuple):
    """A fixed batch. load() seeds the global generators, and returns a copy for loss(batch, is_training)."""

    load: Callable[[], object]
    loss: Callable[[object, bool], Tensor]

    def run(self, is_training: bool) -> Tensor:
        """Runs a forward pass, and returns the loss."""
        return self.loss(self.load(), is_training)


class Reference(NamedTuple):
    """The results of a new module on a probe, and a checksum of its initial parameters and the samples."""

    input_checksum: int
    results: list[float]


def compute_reference(modules: dict[str, nn.Module], probes: Sequence[Probe]) -> Reference:
    """Runs in the replica, on unused modules. It changes their parameters in place, as an optimiser does."""
    if _lazy_slots(modules):
        _materialise(modules, probes[0])
    input_checksum = _input_checksum(modules, probes[1])
    parameters = [slot.get() for slot in _slots(modules) if slot.is_trainable()]
    for parameter, value in zip(parameters, _perturb(parameters, REFERENCE_SEED)):
        parameter.detach().copy_(value)
    return Reference(input_checksum, _probe_results(probes[1], parameters))


class FlatModule:
    """Binds modules, given as {name prefix: module}, to flat float32 vectors. `modes` switches the same modules.

    The constructor runs two probes of different sizes, to find the tensors that the modules write to. It raises Error
    if workers cannot share the modules. Without the replica's `reference`, check() compares with its own first results.

    Attributes:
        tensors: (name, kind, rows, columns) for each tensor of a vector, with the running statistics last.
        constants: the frozen parameters and the buffers that stay in the module.
        first_results: the loss and the gradient norm of the initial model on the first probe.
        notes: log messages.
    """

    def __init__(
        self,
        modules: dict[str, nn.Module],
        modes: Modes,
        probes: Sequence[Probe],
        allow_unused: bool,
        reference: Reference | None,
    ) -> None:
        self._modules, self._modes, self._probe = modules, modes, probes[1]
        self._allow_unused = allow_unused
        self._view_cache: dict[int, tuple[list[Tensor], list[Tensor]]] = {}  # by the address of a vector
        self._is_bound = False
        for _, layer in named_layers(modules):
            if isinstance(layer, nn.RNNBase):
                layer.flatten_parameters = lambda: None  # would move the weights into a cuDNN buffer
        untrained = {slot.name: slot.get() for slot in _slots(modules) if not slot.get().requires_grad}
        written_first = _materialise(modules, probes[0])
        self.notes = []
        if reference and reference.input_checksum != _input_checksum(modules, self._probe):
            reference = None
            self.notes.append("the replica's model or samples differ, so the check for hidden state is weaker")

        self._parameters = [Parameter(slot) for slot in _slots(modules) if slot.is_trainable()]
        self._validate_parameters()
        self._find_statistics(probes)
        if written_first - self._written.keys():  # an initialisation from data, behind a Python flag
            raise Error(HIDDEN_STATE)
        self.tensors = [entry.describe() for entry in self._parameters + self._statistics]
        for entry in self._statistics:
            untrained.pop(entry.name, None)
        self.constants = [tensor for name, tensor in untrained.items() if not name.endswith("num_batches_tracked")]

        initial = [entry.initial for entry in self._parameters]
        self._tolerance = LOOSE_TOLERANCE if initial[0].is_cuda or is_compiled(modules[""]) else TOLERANCE
        self._reference_parameters = _perturb(initial, REFERENCE_SEED)
        self.first_results = _training_results(probes[0], self._reset(initial))
        self._expected = reference.results if reference else self._run_reference_probe()
        self._reset(initial)
        probes[0].run(is_training=False)  # fills the caches that check() must not depend on
        self.check()
        self._set_parameters(initial)

    def _validate_parameters(self) -> None:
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

    def _find_statistics(self, probes: Sequence[Probe]) -> None:
        """Sorts the untrained tensors into constants and written tensors. Running statistics are among the latter."""
        self._written: dict[str, SavedTensor] = {}  # restored after each batch
        self._constants: dict[str, SavedTensor] = {}
        for slot in _slots(self._modules):
            if slot.is_state() and not slot.is_trainable():
                self._constants[slot.name] = SavedTensor(slot)
        initial = [entry.initial for entry in self._parameters]
        perturbed = _perturb(initial, seed=0)
        other_values = self._record_writes(probes[1], perturbed, is_training=True)
        values = self._record_writes(probes[0], initial, is_training=True)
        self._record_writes(probes[0], perturbed, is_training=False)  # eval() may merge adapters into frozen weights
        self._statistics = _select_statistics(self._written, values, other_values)
        for saved in self._constants.values():
            saved.keep_a_sample()

    def _record_writes(self, probe: Probe, parameters: list[Tensor], is_training: bool) -> dict[str, Tensor]:
        """Runs a forward pass, and extends `_written`. Returns the values that the written tensors had after it."""
        declared = _declared_names(self._modules)
        self._set_parameters(parameters)
        with _counting_writes_to_data():
            probe.run(is_training)
        if is_training:
            self._check_parameter_set()
            for entry, value in zip(self._parameters, parameters):
                entry.require_unchanged(value)
        values = {}
        for slot in _slots(self._modules):
            if slot.is_trainable() or not slot.is_state():
                continue
            if slot.name not in self._written:
                saved = self._constants.get(slot.name) or SavedTensor.created_by_forward(slot, declared)
                if not saved.is_written() and not _is_norm_buffer(slot):
                    continue
                self._written[slot.name] = self._constants.pop(slot.name, saved)
            values[slot.name] = slot.get().detach().clone()
        self.release()
        return values

    def _reset(self, values: list[Tensor]) -> list[Tensor]:
        """Loads these parameter values and the initial statistics. Returns the module's parameters."""
        self.release()
        self._set_parameters(values)
        return [entry.tensor for entry in self._parameters]

    def _run_reference_probe(self) -> list[float]:
        results = _probe_results(self._probe, self._reset(self._reference_parameters))
        self.release()
        return results

    def initial_results(self, probe: Probe, is_training: bool) -> list[float]:
        """Returns the loss of the initial model and, in training, the norm of its gradient."""
        parameters = self._reset([entry.initial for entry in self._parameters])
        try:
            return _training_results(probe, parameters) if is_training else [probe.run(is_training=False).item()]
        finally:
            self.release()

    def check(self) -> None:
        """Raises Error if the batches so far have changed anything that affects results and is not in the vector."""
        self.release()
        self._check_parameter_set()
        for name, saved in self._constants.items():
            if saved.is_written() and not saved.is_resized():  # a table that grows is a cache
                raise Error(
                    f"{name} changed, but a running statistic must be a buffer that the first training batch writes "
                    "to, if only with add_(0); register a cache or a log with persistent=False"
                )
        self.require_same_results(self._run_reference_probe(), self._expected)

    def require_same_results(self, first: list[float], second: list[float]) -> None:
        """Raises Error if two passes over one batch differ by more than rounding. Both may have diverged."""
        for a, b in zip(first, second):
            is_close = math.isclose(a, b, rel_tol=self._tolerance, abs_tol=self._tolerance**2)
            if not is_close and (math.isfinite(a) or math.isfinite(b)):
                raise Error(HIDDEN_STATE)

    def _check_parameter_set(self) -> None:
        found = {slot.name: slot.get() for slot in _slots(self._modules) if slot.is_trainable()}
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

    def place(self, offsets: Sequence[int]) -> None:
        """Sets the offset of each of `tensors` in a flat vector."""
        self._view_cache.clear()
        for entry, offset in zip([*self._parameters, *self._statistics], offsets):
            entry.offset = offset

    def _views(self, vector: Tensor) -> tuple[list[Tensor], list[Tensor]]:
        """Returns the views of the parameters and those of the statistics."""
        address = vector.data_ptr()
        if address not in self._view_cache:
            parameters = [entry.view(vector) for entry in self._parameters]
            statistics = [entry.view(vector) for entry in self._statistics]
            self._view_cache[address] = parameters, statistics
        return self._view_cache[address]

    def write_initial(self, out: Tensor) -> None:
        """Writes the initial vector, with zeros as padding."""
        out.zero_()
        for entry in self._parameters + self._statistics:
            entry.view(out).copy_(entry.initial)

    def bind(self, x: Tensor, copy: bool = True) -> None:
        """Loads a worker's vector, in training mode. Evaluation needs a `copy`, as eval() may write to parameters."""
        if self._is_bound:
            self.release()
        self._is_bound = True
        parameters, statistics = self._views(x)
        self._set_parameters(parameters, copy)
        if statistics:
            self._set_statistics(statistics)

    def _set_parameters(self, values: list[Tensor], copy: bool = True) -> None:
        for entry, value in zip(self._parameters, values):
            entry.bind(value, copy)

    def _set_statistics(self, values: list[Tensor]) -> None:
        """A layer keeps its own unset buffers as long as the vector has only zeros for them."""
        pairs = list(zip(self._statistics, values))
        started = {entry.slot.layer for entry, value in pairs if entry.starts_unset and value.any()}
        for entry, value in pairs:
            if not entry.starts_unset or entry.slot.layer in started:
                entry.load(value)

    def release(self) -> None:
        """Ends a batch: returns to training mode, and restores the tensors that batches write to."""
        self._is_bound = False
        self._modes.set(True)
        for saved in self._written.values():
            saved.restore()

    def finish_training(self, loss: Tensor, x: Tensor, out: Tensor) -> None:
        """Follows a forward pass in training. Writes the gradient and the batch's statistics to `out`, and releases.

        Raises Error if a parameter was written to, or gets no gradient.
        """
        gradients, batch_statistics = self._views(out)
        out.zero_()
        try:
            self._backward(loss, gradients)
        except Exception:
            self._check_parameter_set()  # its message is more precise, if it applies
            raise
        # The optimiser computes old + STATISTIC_MOMENTUM (s - old). This s makes that the module's own update, whatever
        # its rule is. For batch norm with the default momentum, s is the batch's mean or variance.
        _, old_statistics = self._views(x)
        for statistic, old, view in zip(self._statistics, old_statistics, batch_statistics):
            torch.lerp(old, statistic.read(old), 1 / STATISTIC_MOMENTUM, out=view)
        self.release()

    def _backward(self, loss: Tensor, gradients: list[Tensor]) -> None:
        versions = []
        for entry, view in zip(self._parameters, gradients):
            entry.tensor.grad = view if entry.is_float32 else None
            versions.append(view._version)
        if loss.requires_grad:
            loss.backward()
        unused = []
        for entry, view, version in zip(self._parameters, gradients, versions):
            entry.require_unchanged()
            gradient = entry.tensor.grad
            if gradient is not None and gradient is not view:
                view.copy_(gradient.to_dense())
            if view._version == version:
                unused.append(entry.name)
        if unused and not self._allow_unused:
            others = f" and {len(unused) - 1} more" if len(unused) > 1 else ""
            raise Error(
                f"parameter {unused[0]}{others} got no gradient, "
                "so set requires_grad=False or pass find_unused_parameters=True"
            )


def _slots(modules: dict[str, nn.Module]) -> Iterator[Slot]:
    """Yields all buffers, and then all parameters. A tied tensor appears once."""
    layers = named_layers(modules)
    for table_name in ("_buffers", "_parameters"):
        seen = set()
        for path, layer in layers:
            table = getattr(layer, table_name)
            for key, tensor in list(table.items()):
                if tensor is not None and id(tensor) not in seen:
                    seen.add(id(tensor))
                    yield Slot(f"{path}.{key}" if path else key, layer, table, key)


def _declared_names(modules: dict[str, nn.Module]) -> dict[nn.Module, set[str]]:
    """Returns the names of each layer's buffers and parameters, including those that are None."""
    return {layer: {*layer._buffers.keys(), *layer._parameters.keys()} for _, layer in named_layers(modules)}


def _lazy_slots(modules: dict[str, nn.Module]) -> list[Slot]:
    return [slot for slot in _slots(modules) if nn.parameter.is_lazy(slot.get())]


def _materialise(modules: dict[str, nn.Module], probe: Probe) -> set[str]:
    """Lets a first batch create parameters, as lazy modules do. Undoes its writes, and returns their tensors' names."""
    lazy = _lazy_slots(modules)
    existing = {slot.name for slot in _slots(modules)}
    declared = _declared_names(modules)
    state = [SavedTensor(slot) for slot in _slots(modules) if slot.is_state()]
    probe.run(is_training=True)
    for slot in _lazy_slots(modules):
        raise Error(f"{slot.name} has no shape, because forward() does not call its lazy module")
    for slot in _slots(modules):
        if slot.name not in existing and slot.layer in declared and not slot.is_trainable():
            state.append(SavedTensor.created_by_forward(slot, declared))
    written = [saved for saved in state if saved.slot.is_state() and saved.is_written()]
    for saved in written:
        saved.restore()
    for slot in lazy:
        if isinstance(slot.layer, _NormBase):
            slot.layer.reset_running_stats()
    return {saved.slot.name for saved in written}


def _is_norm_buffer(slot: Slot) -> bool:
    """Training writes to these, even if the probes skip their layer, as stochastic depth may."""
    is_tracked = slot.key.startswith("running_") or slot.key == "num_batches_tracked"
    return is_tracked and isinstance(slot.layer, _NormBase) and slot.layer.training


def _is_unused_counter(slot: Slot) -> bool:
    """PyTorch's normalisation layers read num_batches_tracked only with momentum=None."""
    if slot.key != "num_batches_tracked" or not isinstance(slot.layer, _NormBase):
        return False
    return type(slot.layer).forward.__module__.startswith("torch.nn.") and slot.layer.momentum is not None


def _select_statistics(
    written: dict[str, SavedTensor], values: dict[str, Tensor], other_values: dict[str, Tensor]
) -> list[Statistic]:
    """Separates running statistics from caches, by their values after two different training batches."""
    statistics = []
    resized = []
    for name, value in values.items():
        saved, other = written[name], other_values.get(name, value)
        if _is_unused_counter(saved.slot) or value.numel() == 0:
            continue
        if not saved.is_new and saved.value.shape == value.shape:
            is_constant_mask = not value.isfinite().all() and are_equal(value, other)
            if not is_constant_mask:
                statistics.append(Statistic(saved, value))
        elif other.shape == value.shape and not are_equal(value, other):
            statistics.append(Statistic(saved, value))
        elif other.shape == value.shape and not saved.is_new:
            resized.append(Statistic(saved, value))
    layers = {entry.slot.layer for entry in statistics if entry.starts_unset}  # a layer resizes its buffers together
    return statistics + [entry for entry in resized if entry.slot.layer in layers]


@contextlib.contextmanager
def _counting_writes_to_data() -> Iterator[None]:
    """Makes `.data` share its tensor's version counter. Then `weight.data.clamp_()` shows even if no value changes."""
    torch.Tensor.data = property(torch.Tensor.detach, torch.Tensor.data.__set__)
    try:
        yield
    finally:
        del torch.Tensor.data  # uncovers the base class's attribute


def _perturb(parameters: list[Tensor], seed: int) -> list[Tensor]:
    """Returns other values of the same sign, magnitude and strides. Zeros, as in a new adapter, become small."""
    generator = torch.Generator().manual_seed(seed)
    values = []
    for parameter in parameters:
        value = parameter.detach().clone()
        noise = torch.rand(value.shape, generator=generator, device="cpu").to(value)
        values.append(value.copy_(torch.where(value == 0, 0.001 + 0.01 * noise, value * (0.95 + 0.1 * noise))))
    return values


def _input_checksum(modules: dict[str, nn.Module], probe: Probe) -> int:
    parameters = [slot.get().detach() for slot in _slots(modules) if slot.is_trainable()]
    return contents.checksum([parameters, probe.load()])


def _training_results(probe: Probe, parameters: list[Tensor]) -> list[float]:
    """Returns the training loss and the gradient norm."""
    for parameter in parameters:
        parameter.grad = None
    loss = probe.run(is_training=True)
    if loss.requires_grad:
        loss.backward()
    norms = []
    for parameter in parameters:
        if parameter.grad is not None:
            norms.append(parameter.grad.to_dense().float().norm().item())
        parameter.grad = None
    return [loss.item(), math.hypot(*norms)]


def _probe_results(probe: Probe, parameters: list[Tensor]) -> list[float]:
    """Returns the evaluation loss and _training_results(). Evaluation is first, as training may clear a stale cache."""
    return [probe.run(is_training=False).item(), *_training_results(probe, parameters)]
