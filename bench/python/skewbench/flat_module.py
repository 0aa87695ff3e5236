"""Runs one nn.Module on the flat vectors of many workers.

- A trainable parameter is a view of the worker's vector, and its .grad is a view of the gradient vector. It is a copy instead if it is not
  float32, or if forward() writes to it.
- A floating-point buffer that training changes is a running statistic. The module updates a copy of the worker's value.
- Frozen parameters and all other buffers stay in the module. Integer buffers are reset after each batch, because workers share them.
"""

import contextlib
import warnings

import torch
from torch import nn
from torch.nn.modules.batchnorm import _NormBase

from . import Error

STATISTIC_MOMENTUM = 0.1  # Options::statistic_momentum in kernels/sgd/sgd.h


def _equal(a, b):
    if a.layout != torch.strided:
        return True  # sparse buffers, such as a graph's adjacency, count as constants
    return torch.equal(a, b) or (a.shape == b.shape and torch.allclose(a, b, rtol=0, atol=0, equal_nan=True))


@contextlib.contextmanager
def _counting_writes_to_data():
    """Makes `.data` share its tensor's version counter, so that `weight.data.clamp_()` shows even if it changes no value."""
    torch.Tensor.data = property(torch.Tensor.detach, torch.Tensor.data.__set__)
    try:
        yield
    finally:
        del torch.Tensor.data  # uncovers the base class's attribute


class _Entry:
    """A parameter or buffer, with its place in the module and its initial value."""

    def __init__(self, name, owner, key, tensor):
        self.name, self.owner, self.key, self.tensor = name, owner, key, tensor
        self.initial = tensor.detach().clone()
        self.version = tensor._version
        self.is_view = tensor.dtype == torch.float32
        self.offset = None

    def current(self):
        return getattr(self.owner, self.key)

    def is_written(self):
        return self.tensor._version != self.version or not _equal(self.current(), self.initial)

    def is_resized(self):
        return getattr(self.current(), "shape", None) != self.initial.shape

    def load(self, value):
        """Copies a value into the module, even if forward() has replaced the tensor."""
        self.tensor.data.copy_(value)
        if self.current() is not self.tensor:
            setattr(self.owner, self.key, self.tensor)
        if self.tensor.grad_fn is not None:
            self.tensor.detach_()

    def view(self, vector):
        """Returns the tensor's range of a flat vector. Channels-last filters keep their order, which is that of the suite's own."""
        like, flat = self.initial, vector[self.offset : self.offset + self.initial.numel()]
        is_channels_last = like.is_contiguous(memory_format=torch.channels_last)
        view = flat.as_strided(like.shape, like.stride()) if is_channels_last else flat.view(like.shape)
        return view.data  # with a version counter of its own

    def row(self, kind=None):
        if (
            kind is None
            and any("Norm" in base.__name__ for base in type(self.owner).__mro__)
            and self.initial.squeeze().dim() <= 1
        ):
            kind = "norm_shift" if self.key in ("bias", "beta", "shift") else "norm_scale"
        rows = self.initial.shape[0] if self.initial.dim() else 1
        return self.name, kind or ("weight" if self.initial.dim() > 1 else "bias"), rows, self.initial.numel() // rows


class FlatModule:
    """Binds modules, given as {name prefix: module}, to flat vectors.

    `probe()` runs a forward pass in training mode. It reveals which tensors training writes to, and its changes to them are undone.
    """

    def __init__(self, modules, probe, allow_unused):
        self._modules, self._allow_unused, self._views = modules, allow_unused, {}
        owners = [owner for module in modules.values() for owner in module.modules()]
        for owner in owners:
            if isinstance(owner, nn.RNNBase):
                owner.flatten_parameters = lambda: None  # would move the weights into a buffer of cuDNN's
        cumulative = [o for o in owners if isinstance(o, _NormBase) and o.track_running_stats and o.momentum is None]
        self._parameters = [_Entry(*found) for found in self._trainable()]
        self._check_parameters()
        buffers = self._buffers()
        counts = [norm.num_batches_tracked.zero_() for norm in cumulative]
        with _counting_writes_to_data():
            probe()
        self._cumulative = [
            (norm, max(int(count), 1)) for norm, count in zip(cumulative, counts)
        ]  # with its calls per batch
        self._check_shapes()
        known = {entry.name for entry in buffers}
        buffers += [entry for entry in self._buffers() if entry.name not in known]
        self._classify([entry for entry in buffers if not entry.is_resized()])  # the others are caches
        self.tensors = [entry.row() for entry in self._parameters] + [
            entry.row("running_statistic") for entry in self._statistics
        ]

    def _walk(self, table):
        """Yields (name, owner, key, tensor) for the modules' "_parameters" or "_buffers". A tied tensor appears once."""
        seen = set()
        for prefix, module in self._modules.items():
            for path, owner in module.named_modules(prefix=prefix):
                for key, tensor in getattr(owner, table).items():
                    if tensor is not None and id(tensor) not in seen:
                        seen.add(id(tensor))
                        name = f"{path}.{key}" if path else key
                        if nn.parameter.is_lazy(tensor):
                            raise Error(f"{name} has no shape, because forward() does not call its lazy module")
                        if tensor.numel():
                            yield name, owner, key, tensor

    def _trainable(self):
        return [found for found in self._walk("_parameters") if found[-1].requires_grad]

    def _buffers(self):
        """Frozen parameters are included, because training may change them too, as it does a mean teacher's."""
        frozen = [found for found in self._walk("_parameters") if not found[-1].requires_grad]
        return [_Entry(*found) for found in [*self._walk("_buffers"), *frozen] if found[2] != "num_batches_tracked"]

    def _check_parameters(self):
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

    def _classify(self, buffers):
        for entry in self._parameters:
            entry.tensor.grad = None
            if entry.is_written():
                warnings.warn(f"forward() writes to parameter {entry.name}; the change lasts for one batch only")
                entry.is_view = False
                entry.load(entry.initial)
        self._statistics, self._watched, self.constants = [], [], []
        for entry in buffers:
            # The probe may have skipped a norm layer, as stochastic depth does.
            is_tracked = (
                isinstance(entry.owner, _NormBase) and entry.owner.training and entry.key.startswith("running_")
            )
            if entry.tensor.is_floating_point() and (is_tracked or entry.is_written()):
                if not entry.initial.isfinite().all():
                    raise Error(
                        f"training changes buffer {entry.name}, but a running statistic must start with finite values"
                    )
                self._statistics.append(entry)
            else:
                self.constants.append(entry.tensor)
                if not isinstance(
                    entry.tensor, nn.Parameter
                ):  # a frozen backbone is too large to compare after every batch
                    self._watched.append(entry)
        self.release()
        for entry in self._statistics:
            entry.load(entry.initial)

    def place(self, offsets):
        """Sets the first element of each of `tensors` in a flat vector."""
        self._views.clear()
        for entry, offset in zip(self._parameters + self._statistics, offsets):
            entry.offset = offset

    def _views_of(self, vector):
        """Returns the views of the parameters and those of the statistics."""
        address = vector.data_ptr()
        if address not in self._views:
            self._views[address] = [
                [entry.view(vector) for entry in entries] for entries in (self._parameters, self._statistics)
            ]
        return self._views[address]

    def write_initial(self, out):
        """Writes the initial vector, with zeros in the gaps."""
        out.zero_()
        for entry in self._parameters + self._statistics:
            entry.view(out).copy_(entry.initial)

    def bind(self, x, steps=0):
        """Makes the module that of a worker with the vector x, after `steps` batches."""
        parameters, statistics = self._views_of(x)
        for entry, view in zip(self._parameters, parameters):
            entry.tensor.data = view if entry.is_view else view.to(entry.initial.dtype, copy=True)
            entry.version = entry.tensor._version
        for entry, view in zip(self._statistics, statistics):
            entry.load(view)
        for norm, calls in self._cumulative:
            norm.num_batches_tracked.fill_(steps * calls)

    def check(self):
        """Follows a forward pass. Raises Error if it changed something that the layout has no place for."""
        self._check_shapes()
        for entry in self._parameters:
            if entry.is_view and entry.tensor._version != entry.version:
                raise Error(f"forward() wrote to parameter {entry.name}, which only the algorithm may change")
        for entry in self._statistics:
            if entry.is_resized():
                raise Error(f"running statistic {entry.name} no longer has the shape {tuple(entry.initial.shape)}")

    def _check_shapes(self):
        found = {name: tensor for name, _, _, tensor in self._trainable()}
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

    def release(self):
        """Ends a batch, so that the next worker sees nothing of it. Raises Error if a constant has changed."""
        for entry in self._watched:
            if entry.is_resized() or _equal(entry.current(), entry.initial):
                continue
            if entry.tensor.is_floating_point():
                raise Error(
                    f"buffer {entry.name} changed, but a running statistic must be written in the first training batch"
                )
            warnings.warn(
                f"buffer {entry.name} is reset after every batch; make it floating-point to give each worker its own"
            )
            entry.load(entry.initial)

    def backward(self, loss, x, out):
        """Writes the gradient of `loss` and the batch's statistics to `out`. Raises Error if a parameter gets no gradient."""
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
                f"parameter {unused[0]}{others} got no gradient, so set requires_grad=False or pass find_unused_parameters=True"
            )
        # The optimiser computes old + STATISTIC_MOMENTUM (s - old). This s makes that the module's own update, whatever its rule is.
        # For batch norm with the default momentum, s is the batch's mean or variance.
        for entry, old, view in zip(self._statistics, self._views_of(x)[1], statistics):
            torch.lerp(old, entry.current().detach().float(), 1 / STATISTIC_MOMENTUM, out=view)
