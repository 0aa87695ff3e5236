"""The tensors of a worker's flat vector, and how each gets into a user's module and out again."""

from __future__ import annotations

import math

import torch
from torch import Tensor, nn

from skewbench import Error
from skewbench.pytorch.tasks.module_state import SavedTensor, are_equal, summary

LARGEST_INTEGER = 2**23  # that survives float32 and the optimiser's moving average


class Entry:
    """A range of the vector, with its name in state_dict() and its initial value."""

    name: str
    kind: str
    initial: Tensor
    offset: int

    def view(self, vector: Tensor) -> Tensor:
        """Returns the tensor's range of a vector. Channels-last filters keep their order, as the suite's own have."""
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
    """The trainable parameter `key` of a layer.

    Attributes:
        is_written: whether the module writes to it. It then gets a copy: only the algorithm may change a vector.
    """

    def __init__(self, name: str, layer: nn.Module, key: str) -> None:
        self.name = name
        self.tensor = layer._parameters[key]
        self.is_written = False
        self._mask: Tensor | None = None  # where training leaves it unchanged, if it zeroes the rest
        is_in_norm_layer = any("Norm" in base.__name__ for base in type(layer).__mro__)
        if is_in_norm_layer and self.tensor.squeeze().dim() <= 1:
            self.kind = "norm_shift" if key in ("bias", "beta", "shift") else "norm_scale"
        else:
            self.kind = "weight" if self.tensor.dim() > 1 else "bias"

    def bytes(self) -> int:
        """Returns the size in the module."""
        return self.tensor.numel() * self.tensor.element_size()

    def bind(self, value: Tensor, copies: bool) -> None:
        """Gives the module a value, or a copy of it."""
        self._bound = value.to(self.initial.dtype, copy=copies)
        self.tensor.data = self._bound
        if hasattr(torch.autograd.graph, "increment_version"):  # since PyTorch 2.1
            torch.autograd.graph.increment_version(self.tensor)  # caches outside the module may rely on it
        self._version = self.tensor._version

    def _has_changed(self) -> bool:
        return self.tensor._version != self._version or self.tensor.data_ptr() != self._bound.data_ptr()

    def note_write(self, value: Tensor, is_training: bool) -> None:
        """Follows a probe at `value`. The first one in training must have no zeros. Raises Error as check_mask()."""
        if not self._has_changed() and are_equal(self.tensor.data, value):
            return
        self.is_written = True
        if is_training and self._mask is None:
            self._mask = self.tensor.data != 0
            if self._mask.all():
                self._refuse_write()
        if is_training:
            self.check_mask(value)

    def check_mask(self, value: Tensor) -> None:
        """Follows a forward pass in training at `value`. Raises Error if it wrote anything but its usual zeros.

        The write never reaches the vector. That makes no difference only for zeros that each batch writes again.
        """
        if self.is_written:
            expected = value.to(self.initial.dtype)
            if not are_equal(self.tensor.data, expected if self._mask is None else expected * self._mask):
                if value.isfinite().all():
                    self._refuse_write()

    def check_vector(self) -> None:
        """Follows any batch. Raises Error if it wrote to the parameter, although no probe did."""
        if not self.is_written and self._has_changed():
            self._refuse_write()

    def _refuse_write(self) -> None:
        raise Error(
            f"forward() wrote to parameter {self.name}, which only the algorithm may change; apply a constraint such "
            "as max_norm or clamp to a copy, and run an initialisation from data in task()"
        )


class Statistic(Entry):
    """A buffer, frozen parameter or Python number that training changes. It is table[key], and belongs to `owner`.

    `value` is what a batch has made of it, and `saved` what it was before, or None if there was no such tensor.

    Attributes:
        starts_unset: whether it has no usable value before the first batch. It is then missing, of another shape or
            not finite, as an observer's range is. The vector starts with zeros for it.
    """

    kind = "running_statistic"

    def __init__(
        self, name: str, owner: object, table: dict, key: str, value: Tensor, saved: SavedTensor | None
    ) -> None:
        self.name, self.owner, self._table, self._key, self._saved = name, owner, table, key, saved
        self.starts_unset = not saved or saved.value.shape != value.shape or not saved.value.isfinite().all()
        self.initial = saved.value if saved and not self.starts_unset else torch.zeros_like(value.detach())
        self._dtype = value.dtype
        if value.is_complex():
            raise Error(f"training changes buffer {name}, but a running statistic must be real")
        if not value.is_floating_point() and value.float().abs().max() > LARGEST_INTEGER:
            raise Error(f"training changes {name}, but a worker can keep integers only up to {LARGEST_INTEGER}")

    def is_persistent(self) -> bool:
        """Returns whether it is part of state_dict()."""
        return self._key not in getattr(self.owner, "_non_persistent_buffers_set", ())

    def summary(self) -> list[float]:
        """Returns a few numbers that describe the module's value."""
        return summary(self._table[self._key])

    def _converted(self, value: Tensor) -> Tensor:
        return (value if self._dtype.is_floating_point else value.float().round()).to(self._dtype, copy=True)

    def load(self, value: Tensor) -> None:
        """Copies a value into a module that has been reset."""
        if not self._saved:
            self._table[self._key] = self._converted(value)
        elif self.starts_unset or self._dtype != torch.float32:
            self._saved.tensor.data = self._converted(value)
        else:
            self._saved.memory.copy_(value)

    def read(self, old: Tensor) -> Tensor:
        """Returns the module's value as float32, after a batch that started from `old`. Raises Error if it has none."""
        value = self._table[self._key] if self._key in self._table else None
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
                "but what a worker keeps between batches must have a fixed one"
            )
        return value.detach().to(torch.float32, copy=True)


class Counter(Entry):
    """The Python number attributes[key], which each training batch changes. It is a running statistic too."""

    kind = "running_statistic"
    starts_unset = False
    owner = None

    def __init__(self, name: str, attributes: dict, key: str, is_integer: bool, device: torch.device) -> None:
        self.name, self._attributes, self._key, self._is_integer = name, attributes, key, is_integer
        number = attributes[key]
        if not math.isfinite(number) or (is_integer and abs(number) > LARGEST_INTEGER):
            raise Error(f"training changes {name}, so it must start finite and below {LARGEST_INTEGER}, not {number}")
        self.initial = torch.tensor(float(number), device=device)

    def load(self, value: Tensor) -> None:
        """Sets the attribute."""
        self._attributes[self._key] = int(value.round()) if self._is_integer else value.item()

    def read(self, old: Tensor) -> Tensor:
        """Returns the attribute as a tensor like `old`. Raises Error if an integer has become a fraction."""
        number = self._attributes[self._key]
        if self._is_integer and number != round(number):
            raise Error(f"{self.name} changed from an integer to {number}, so start it as a float")
        return old.new_tensor(float(number))
