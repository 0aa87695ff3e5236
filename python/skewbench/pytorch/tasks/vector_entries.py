"""The tensors of a worker's flat vector, and how they are loaded into a module and read back."""

from __future__ import annotations

from typing import NamedTuple

import torch
from torch import Tensor, nn

from skewbench import Error

MAX_INTEGER = 2**23  # that survives float32 and the optimiser's moving average
MAX_COMPARED_ELEMENTS = 4096  # of a constant; a frozen backbone is too large to keep a copy of
_increment_version = getattr(torch.autograd.graph, "increment_version", lambda tensor: None)  # since PyTorch 2.1


def are_equal(a: Tensor, b: Tensor) -> bool:
    """Like torch.equal, but NaN equals NaN."""
    return torch.equal(a, b) or (a.shape == b.shape and bool(((a == b) | (a.isnan() & b.isnan())).all()))


class Slot(NamedTuple):
    """The location of a parameter or buffer. `table` is the layer's _parameters or _buffers."""

    name: str  # as in state_dict()
    layer: nn.Module
    table: dict
    key: str

    def get(self) -> Tensor:
        """Returns the current tensor, or None."""
        return self.table[self.key] if self.key in self.table else None  # TorchScript's tables have no get()

    def is_trainable(self) -> bool:
        """Returns whether it holds a parameter that needs a gradient."""
        return self.key in self.layer._parameters and self.get().requires_grad and self.get().numel() > 0

    def is_state(self) -> bool:
        """Returns whether it holds a dense, initialised tensor of state_dict()."""
        tensor = self.get()
        if tensor is None or nn.parameter.is_lazy(tensor) or tensor.is_meta or tensor.layout != torch.strided:
            return False
        return self.key not in getattr(self.layer, "_non_persistent_buffers_set", ())


class SavedTensor:
    """The tensor in a slot, with a copy of its value."""

    def __init__(self, slot: Slot) -> None:
        self.slot = slot
        self.tensor = slot.get()
        self.value = self.tensor.detach().clone()
        self.memory = self.tensor.data
        self.is_new = False
        self._was_declared = True
        self._version = self._current_version()
        self._index: tuple = (...,)  # the elements that `value` holds

    @classmethod
    def created_by_forward(cls, slot: Slot, declared: dict[nn.Module, set[str]]) -> SavedTensor:
        """restore() sets such a tensor to None if its layer had `declared` the name, and otherwise removes it."""
        saved = cls(slot)
        saved.is_new = True
        saved._was_declared = slot.key in declared.get(slot.layer, ())
        return saved

    def _current_version(self) -> int:
        return 0 if self.tensor.is_inference() else self.tensor._version

    def keep_a_sample(self) -> None:
        """Frees most of a large copy. restore() is then impossible."""
        if self.value.numel() > MAX_COMPARED_ELEMENTS:
            generator = torch.Generator().manual_seed(0)
            indices = [torch.randint(size, (256,), generator=generator) for size in self.value.shape]
            self._index = tuple(index.to(self.value.device) for index in indices)
            self.value = self.value[self._index]

    def is_resized(self) -> bool:
        """Returns whether the slot no longer holds state of the saved shape."""
        return not self.slot.is_state() or self.slot.get().shape != self.memory.shape

    def is_written(self) -> bool:
        """Returns whether the tensor has been created, replaced, resized or written to."""
        if self.is_new or self.slot.get() is not self.tensor or self.is_resized():
            return True
        if self._current_version() != self._version or self.tensor.data_ptr() != self.memory.data_ptr():
            return True
        return not are_equal(self.memory[self._index], self.value)

    def restore(self) -> None:
        """Undoes all of those changes."""
        table, key = self.slot.table, self.slot.key
        if not self._was_declared:
            table.pop(key, None)
        elif self.is_new:
            table[key] = None
        else:
            self.tensor.data = self.memory.copy_(self.value)
            if not self.tensor.is_leaf:
                self.tensor.detach_()
            table[key] = self.tensor


class Entry:
    """A range of the vector, with its name in state_dict() and its initial value."""

    name: str
    kind: str
    initial: Tensor
    offset: int

    def view(self, vector: Tensor) -> Tensor:
        """Returns the tensor's range of a vector. Channels-last filters keep their order, as in built-in models."""
        flat = vector[self.offset : self.offset + self.initial.numel()]
        if self.initial.is_contiguous(memory_format=torch.channels_last):
            view = flat.as_strided(self.initial.shape, self.initial.stride())
        else:
            view = flat.view(self.initial.shape)
        return view.data  # with a version counter of its own

    def describe(self) -> tuple[str, str, int, int]:
        """Returns the name, kind, rows and columns."""
        rows = self.initial.shape[0] if self.initial.dim() else 1
        return self.name, self.kind, rows, self.initial.numel() // rows


class Parameter(Entry):
    """A trainable parameter."""

    def __init__(self, slot: Slot) -> None:
        self.name = slot.name
        self.tensor = slot.get()
        self.initial = self.tensor.detach().clone()
        self.is_float32 = self.tensor.dtype == torch.float32
        is_in_norm_layer = any("Norm" in base.__name__ for base in type(slot.layer).__mro__)
        if is_in_norm_layer and self.tensor.squeeze().dim() <= 1:
            self.kind = "norm_shift" if slot.key in ("bias", "beta", "shift") else "norm_scale"
        else:
            self.kind = "weight" if self.tensor.dim() > 1 else "bias"

    def bind(self, value: Tensor, copy: bool) -> None:
        """Makes the parameter a view or a copy of `value`."""
        if copy or not self.is_float32:
            value = value.to(self.initial.dtype, copy=True)
        self.tensor.data = self._bound = value
        _increment_version(self.tensor)  # caches may rely on it
        self._version = self.tensor._version

    def require_unchanged(self, value: Tensor | None = None) -> None:
        """Raises Error if the parameter was written to since bind(), or differs from `value`."""
        is_written = self.tensor._version != self._version or self.tensor.data_ptr() != self._bound.data_ptr()
        if is_written or (value is not None and not are_equal(self.tensor.data, value)):
            raise Error(
                f"forward() wrote to parameter {self.name}, which only the algorithm may change; apply a mask or a "
                "constraint such as max_norm to a copy, and run an initialisation from data in task()"
            )


class Statistic(Entry):
    """A buffer or frozen parameter that training changes. `saved` is from before a batch, and `value` from after it.

    Attributes:
        starts_unset: whether it has no usable value before the first batch. It is then missing, of another shape or
            not finite, as an observer's range is. The vector starts with zeros for it.
    """

    kind = "running_statistic"

    def __init__(self, saved: SavedTensor, value: Tensor) -> None:
        self.name, self.slot, self._saved = saved.slot.name, saved.slot, saved
        self.starts_unset = saved.is_new or saved.value.shape != value.shape or not saved.value.isfinite().all()
        self.initial = torch.zeros_like(value) if self.starts_unset else saved.value
        self._dtype = value.dtype
        if value.is_complex():
            raise Error(f"training changes buffer {self.name}, but a running statistic must be real")
        if not value.is_floating_point() and value.float().abs().max() > MAX_INTEGER:
            raise Error(f"training changes {self.name}, but a worker can keep integers only up to {MAX_INTEGER}")

    def _converted(self, value: Tensor) -> Tensor:
        return (value if self._dtype.is_floating_point else value.float().round()).to(self._dtype, copy=True)

    def load(self, value: Tensor) -> None:
        """Copies a value into a module that has been reset."""
        if self._saved.is_new:
            self.slot.table[self.slot.key] = self._converted(value)
        elif self.starts_unset or self._dtype != torch.float32:
            self._saved.tensor.data = self._converted(value)
        else:
            self._saved.memory.copy_(value)

    def read(self, old: Tensor) -> Tensor:
        """Returns the module's value as float32, after a batch that started from `old`. Raises Error if it has none."""
        value = self.slot.get()
        if value is not None and value.shape != self.initial.shape:
            value = None
        if self.starts_unset and not old.any():
            if value is None or not value.isfinite().any():
                return old  # the batch has skipped the layer
            if not value.isfinite().all():
                raise Error(
                    f"buffer {self.name} is still partly infinite or NaN after a batch, "
                    "so start it with finite values, such as 1e30 for infinity"
                )
        if value is None:
            raise Error(
                f"buffer {self.name} no longer has the shape {tuple(self.initial.shape)}, "
                "but a worker's state must have a fixed shape"
            )
        return value.detach().to(torch.float32, copy=True)
