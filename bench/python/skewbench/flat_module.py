"""Runs one nn.Module on the flat vectors of many workers.

- A trainable parameter is a view of the worker's vector, and its .grad is a view of the gradient vector. It is a copy
  instead if it is not float32, or if forward() writes to it.
- A floating-point buffer that training changes is a running statistic. The module updates a copy of the worker's value.
- Frozen parameters and all other buffers stay in the module. Workers share them, so integer buffers are reset after
  each batch.
"""

from __future__ import annotations

import contextlib
import warnings
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import torch
from torch import Tensor, nn
from torch.nn.modules.batchnorm import _NormBase

from skewbench import Error

STATISTIC_MOMENTUM = 0.1  # Options::statistic_momentum in kernels/sgd/sgd.h


def _equal(a: Tensor, b: Tensor) -> bool:
    if a.layout != torch.strided:
        return True  # sparse buffers, such as a graph's adjacency, count as constants
    return torch.equal(a, b) or (a.shape == b.shape and torch.allclose(a, b, rtol=0, atol=0, equal_nan=True))


@contextlib.contextmanager
def _counting_writes_to_data():
    """Makes `.data` share its tensor's version counter. Then `weight.data.clamp_()` shows even if no value changes."""
    torch.Tensor.data = property(torch.Tensor.detach, torch.Tensor.data.__set__)
    try:
        yield
    finally:
        del torch.Tensor.data  # uncovers the base class's attribute


def _warn(message: str) -> None:
    warnings.warn(message, stacklevel=2)


class _Location(NamedTuple):
    """A tensor is the attribute `key` of `module`. `name` is its path from the top module."""

    name: str
    module: nn.Module
    key: str
    tensor: Tensor


class _Entry:
    """A parameter or buffer, with its place in the module and its initial value."""

    def __init__(self, location: _Location) -> None:
        self.name, self.module, self.key, self.tensor = location
        self.initial = self.tensor.detach().clone()
        self.version = self.tensor._version
        self.is_view = self.tensor.dtype == torch.float32
        self.offset = None

    def current(self) -> Tensor:
        return getattr(self.module, self.key)

    def is_written(self) -> bool:
        return self.tensor._version != self.version or not _equal(self.current(), self.initial)

    def is_resized(self) -> bool:
        return getattr(self.current(), "shape", None) != self.initial.shape

    def load(self, value: Tensor) -> None:
        """Copies a value into the module, even if forward() has replaced the tensor."""
        self.tensor.data.copy_(value)
        if self.current() is not self.tensor:
            setattr(self.module, self.key, self.tensor)
        if self.tensor.grad_fn is not None:
            self.tensor.detach_()

    def view(self, vector: Tensor) -> Tensor:
        """Returns the tensor's range of a vector. Channels-last filters keep their order, as the suite's own have."""
        flat = vector[self.offset : self.offset + self.initial.numel()]
        if self.initial.is_contiguous(memory_format=torch.channels_last):
            view = flat.as_strided(self.initial.shape, self.initial.stride())
        else:
            view = flat.view(self.initial.shape)
        return view.data  # with a version counter of its own

    def parameter_kind(self) -> str:
        is_in_norm_layer = any("Norm" in base.__name__ for base in type(self.module).__mro__)
        if is_in_norm_layer and self.initial.squeeze().dim() <= 1:
            return "norm_shift" if self.key in ("bias", "beta", "shift") else "norm_scale"
        return "weight" if self.initial.dim() > 1 else "bias"

    def describe(self, kind: str) -> tuple[str, str, int, int]:
        rows = self.initial.shape[0] if self.initial.dim() else 1
        return self.name, kind, rows, self.initial.numel() // rows

    def is_statistic(self) -> bool:
        # The probe may have skipped a norm layer, as stochastic depth does.
        is_tracked = isinstance(self.module, _NormBase) and self.module.training and self.key.startswith("running_")
        return self.tensor.is_floating_point() and (is_tracked or self.is_written())


class FlatModule:
    """Binds modules, given as {name prefix: module}, to flat float32 vectors.

    `probe()` runs a forward pass in training mode. It reveals which tensors training writes to, and is then undone.

    Attributes:
        tensors: (name, kind, rows, columns) for each tensor of a vector, with the running statistics last.
        constants: the frozen parameters and the buffers that stay in the module.
    """

    def __init__(self, modules: dict[str, nn.Module], probe: Callable[[], None], allow_unused: bool) -> None:
        self._modules = modules
        self._allow_unused = allow_unused
        self._views = {}  # by the address of a vector
        cumulative_norms = []  # their running statistics depend on the number of batches so far
        for layer in nn.ModuleList(modules.values()).modules():
            if isinstance(layer, nn.RNNBase):
                layer.flatten_parameters = lambda: None  # would move the weights into a buffer of cuDNN's
            if isinstance(layer, _NormBase) and layer.track_running_stats and layer.momentum is None:
                layer.num_batches_tracked.zero_()
                cumulative_norms.append(layer)
        self._parameters = [_Entry(location) for location in self._trainable()]
        self._check_parameters()
        buffers = self._buffers()

        with _counting_writes_to_data():
            probe()
        self._calls_per_batch = [(norm, max(int(norm.num_batches_tracked), 1)) for norm in cumulative_norms]
        self._check_shapes()
        known = {entry.name for entry in buffers}
        buffers += [entry for entry in self._buffers() if entry.name not in known]
        self._copy_written_parameters()
        self._classify([entry for entry in buffers if not entry.is_resized()])  # the others are caches
        self.tensors = [entry.describe(entry.parameter_kind()) for entry in self._parameters]
        self.tensors += [entry.describe("running_statistic") for entry in self._statistics]

    def _walk(self, table: str) -> Iterator[_Location]:
        """Yields the "_parameters" or "_buffers" of all layers. A tied tensor appears once."""
        seen = set()
        for prefix, module in self._modules.items():
            for path, layer in module.named_modules(prefix=prefix):
                for key, tensor in getattr(layer, table).items():
                    if tensor is None or id(tensor) in seen:
                        continue
                    seen.add(id(tensor))
                    name = f"{path}.{key}" if path else key
                    if nn.parameter.is_lazy(tensor):
                        raise Error(f"{name} has no shape, because forward() does not call its lazy module")
                    if tensor.numel():
                        yield _Location(name, layer, key, tensor)

    def _trainable(self) -> list[_Location]:
        return [location for location in self._walk("_parameters") if location.tensor.requires_grad]

    def _buffers(self) -> list[_Entry]:
        """Frozen parameters are included, because training may change them too, as it does a mean teacher's."""
        frozen = [location for location in self._walk("_parameters") if not location.tensor.requires_grad]
        locations = [*self._walk("_buffers"), *frozen]
        return [_Entry(location) for location in locations if location.key != "num_batches_tracked"]

    def _check_parameters(self) -> None:
        if not self._parameters:
            raise Error("the model has no trainable parameters")
        names = {}
        for entry in self._parameters:
            tensor = entry.tensor
            if not tensor.is_floating_point() or tensor.layout != torch.strided:
                raise Error(f"parameter {entry.name} must be real and dense, but is {tensor.dtype} and {tensor.layout}")
            other = names.setdefault(tensor.data_ptr(), entry.name)
            if other != entry.name:
                raise Error(
                    f"parameters {other} and {entry.name} share memory, but tied weights must be the same nn.Parameter"
                )

    def _copy_written_parameters(self) -> None:
        """A parameter that the probe wrote to cannot be a view, because only the algorithm may change a vector."""
        for entry in self._parameters:
            entry.tensor.grad = None
            if entry.is_written():
                _warn(f"forward() writes to parameter {entry.name}; the change lasts for one batch only")
                entry.is_view = False
                entry.load(entry.initial)

    def _classify(self, buffers: list[_Entry]) -> None:
        """Tells running statistics from constants, and undoes the probe's changes to both."""
        self._statistics = []
        self._watched = []
        self.constants = []
        for entry in buffers:
            if not entry.is_statistic():
                self.constants.append(entry.tensor)
                # A frozen backbone is too large to compare after every batch.
                if not isinstance(entry.tensor, nn.Parameter):
                    self._watched.append(entry)
            elif entry.initial.isfinite().all():
                self._statistics.append(entry)
            else:
                raise Error(
                    f"training changes buffer {entry.name}, but a running statistic must start with finite values"
                )
        self.release()
        for entry in self._statistics:
            entry.load(entry.initial)

    def place(self, offsets: Sequence[int]) -> None:
        """Sets the first element of each of `tensors` in a flat vector."""
        self._views.clear()
        for entry, offset in zip(self._parameters + self._statistics, offsets):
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

    def bind(self, x: Tensor, steps: int = 0) -> None:
        """Makes the module that of a worker with the vector x, after `steps` batches."""
        parameters, statistics = self._views_of(x)
        for entry, view in zip(self._parameters, parameters):
            entry.tensor.data = view if entry.is_view else view.to(entry.initial.dtype, copy=True)
            entry.version = entry.tensor._version
        for entry, view in zip(self._statistics, statistics):
            entry.load(view)
        for norm, calls in self._calls_per_batch:
            norm.num_batches_tracked.fill_(steps * calls)

    def check(self) -> None:
        """Follows a forward pass. Raises Error if it changed something that the layout has no place for."""
        self._check_shapes()
        for entry in self._parameters:
            if entry.is_view and entry.tensor._version != entry.version:
                raise Error(f"forward() wrote to parameter {entry.name}, which only the algorithm may change")
        for entry in self._statistics:
            if entry.is_resized():
                raise Error(f"running statistic {entry.name} no longer has the shape {tuple(entry.initial.shape)}")

    def _check_shapes(self) -> None:
        found = {location.name: location.tensor for location in self._trainable()}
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
        for entry in self._watched:
            if entry.is_resized() or _equal(entry.current(), entry.initial):
                continue
            if entry.tensor.is_floating_point():
                raise Error(
                    f"buffer {entry.name} changed, but a running statistic must be written in the first training batch"
                )
            _warn(f"buffer {entry.name} is reset after every batch; make it floating-point to give each worker its own")
            entry.load(entry.initial)

    def backward(self, loss: Tensor, x: Tensor, out: Tensor) -> None:
        """Writes the gradient and the batch's statistics to `out`. Raises Error if a parameter gets no gradient."""
        gradients, statistics = self._views_of(out)
        out.zero_()
        for entry, view in zip(self._parameters, gradients):
            entry.tensor.grad = view if entry.is_view else None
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
        # The optimiser computes old + STATISTIC_MOMENTUM (s - old). This s makes that the module's own update, whatever
        # its rule is. For batch norm with the default momentum, s is the batch's mean or variance.
        _, old_statistics = self._views_of(x)
        for entry, old, view in zip(self._statistics, old_statistics, statistics):
            torch.lerp(old, entry.current().detach().float(), 1 / STATISTIC_MOMENTUM, out=view)
