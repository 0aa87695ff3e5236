"""Records all that a user's modules hold, so that each batch can start from the state of a fresh module.

State that cannot be put back, as in classes, global variables and closures, is refused.
"""

from __future__ import annotations

import collections
import contextlib
import functools
import operator
import random
import sys
import types
from collections.abc import Callable, Iterable, Iterator, Sized
from typing import TYPE_CHECKING, Union

import torch
from torch import Tensor, nn
from torch.nn.utils import parametrize
from torch.overrides import TorchFunctionMode
from torch.utils.data import Dataset

from skewbench import Error
from skewbench.pytorch.contents import LOGGERS
from skewbench.pytorch.reachable import survey
from skewbench.pytorch.tasks import model_outputs

if TYPE_CHECKING:
    import numpy as np

    RandomGenerator = Union[torch.Generator, random.Random, np.random.Generator, np.random.RandomState]

COMPARED_ELEMENTS = 4096  # of a constant, after each batch: a frozen backbone is too large to compare in full
KEPT_OUTSIDE = (
    "the same batch and parameters give different results, so the task keeps state in a global "
    "variable, a class, a closure or a generator; keep it in a buffer of the model instead"
)
# A Snapshot can put these back. refuse_outside() notices all other state.
_CONTAINERS = (dict, list, set, collections.deque)
_MODULE_TABLES = ("_parameters", "_buffers", "_modules")
_HOOK_TABLES = {key for key in vars(nn.Module()) if "hook" in key} | {"_non_persistent_buffers_set"}
_LIBRARIES = ("torch", "numpy", "logging", "threading", "datasets", "enum", "skewbench", *LOGGERS)  # not opened


def listed(names: Iterable[str]) -> str:
    """Returns "a, b, c and 2 more"."""
    names = list(names)
    others = f" and {len(names) - 3} more" if len(names) > 3 else ""
    return ", ".join(names[:3]) + others


def joined(path: str, key: object) -> str:
    """Returns the name of an attribute, as state_dict() spells it."""
    return f"{path}.{key}" if path else str(key)


def nearby(value: Tensor, generator: torch.Generator) -> Tensor:
    """Returns other values of the same sign and size. Zeros, as in a new adapter, become small."""
    noise = torch.rand(value.shape, generator=generator).to(value)
    return torch.where(value == 0, 0.001 + 0.01 * noise, value * (0.95 + 0.1 * noise))


def are_equal(a: Tensor, b: Tensor) -> bool:
    """Like torch.equal, but NaN equals NaN."""
    return torch.equal(a, b) or (a.shape == b.shape and bool(((a == b) | (a.isnan() & b.isnan())).all()))


@contextlib.contextmanager
def counting_writes_to_data() -> Iterator[None]:
    """Makes `.data` share its tensor's version counter. Then `weight.data.clamp_()` shows even if no value changes."""
    torch.Tensor.data = property(torch.Tensor.detach, torch.Tensor.data.__set__)
    try:
        yield
    finally:
        del torch.Tensor.data  # uncovers the base class's attribute


def summary(value: object, depth: int = 3) -> list[float]:
    """Returns a few numbers that differ if two values do. Objects of unknown types all look alike."""
    if isinstance(value, Tensor) and value.layout == torch.strided and not value.is_quantized:
        magnitudes = value.detach().flatten().abs() if value.is_complex() else value.detach().flatten().float()
        return [value.numel(), magnitudes.abs().sum().item(), magnitudes[::2].clamp(min=0).sum().item()]
    if isinstance(value, (int, float)):
        return [value]
    if isinstance(value, (str, bytes)) or not isinstance(value, Sized) or not isinstance(value, Iterable):
        return []
    members = value.values() if isinstance(value, dict) else value
    if depth == 0 or torch.is_tensor(value) or getattr(value, "ndim", 1) == 0:
        return []
    return [len(value), *(number for member in members for number in summary(member, depth - 1))]


class Modes:
    """Switches modules, given as {name prefix: module}, between evaluation and training. They start in training.

    Layers that are in eval mode at the start stay so in training. If all of a model's are, as after from_pretrained(),
    only its frozen parts do.

    Attributes:
        notes: sentences for the log that say so.
    """

    def __init__(self, modules: dict[str, nn.Module]) -> None:
        self._modules = list(modules.values())
        model = modules[""]
        layers = [pair for prefix, module in modules.items() for pair in module.named_modules(prefix=prefix)]
        self._kept = {name: layer for name, layer in layers if not getattr(layer, "training", True)}
        self.notes = []
        if not any(getattr(layer, "training", False) for layer in model.modules()):
            thawed = set(model.modules()) - {part for layer in _frozen_parts(model) for part in layer.modules()}
            self._kept = {name: layer for name, layer in self._kept.items() if layer not in thawed}
            self.notes.append(
                "the whole model is in eval mode, so training calls train() on all but its frozen parts "
                "(to choose, call model.train() in task(), and then eval() on the parts that shall stay so)"
            )
        self._outermost = {
            name: layer for name, layer in self._kept.items() if not name or name.rpartition(".")[0] not in self._kept
        }
        if self._kept and not self.notes:
            inner = {part for layer in self._kept.values() for child in layer.children() for part in child.modules()}
            names = [name or "the model" for name, layer in self._kept.items() if layer not in inner]
            self.notes.append(
                f"training leaves {listed(names)} in eval mode, without "
                "dropout or batch statistics (to train with them, call train() on that part in task())"
            )
        self._others = [layer for name, layer in layers if name not in self._kept]
        self._is_training = False
        self.set(True)

    def set(self, is_training: bool) -> None:
        """Calls train() or eval(), unless the modules are in that mode."""
        if is_training == self._is_training:
            return
        self._is_training = is_training
        for module in self._modules:
            if is_training:
                module.train()
            else:
                module.eval()
        if is_training and self._kept:
            training = [layer for layer in self._others if layer.training]  # train() may be overridden
            for layer in self._outermost.values():
                layer.eval()
            for layer in training:
                if not layer.training:  # it lies within a kept layer
                    layer.train()
            for layer in self._kept.values():
                layer.training = False


def _frozen_parts(model: nn.Module) -> Iterator[nn.Module]:
    for layer in model.modules():
        are_trainable = [parameter.requires_grad for parameter in layer.parameters()]
        if are_trainable and not any(are_trainable):
            yield layer


class SavedTensor:
    """A tensor with a copy of its value."""

    def __init__(self, name: str, tensor: Tensor) -> None:
        self.name = name
        self.tensor = tensor
        self.value = tensor.detach().clone()
        self.memory = tensor.data
        self._version = _version_of(tensor)
        self._is_leaf = tensor.is_leaf
        self._index: tuple = (...,)  # the elements that `value` holds

    def keep_a_sample(self) -> None:
        """Frees most of a large copy. restore() is then impossible."""
        if self.value.numel() > COMPARED_ELEMENTS:
            generator = torch.Generator().manual_seed(0)
            places = [torch.randint(size, (256,), generator=generator) for size in self.value.shape]
            self._index = tuple(place.to(self.value.device) for place in places)
            self.value = self.value[self._index]

    def is_written(self) -> bool:
        """Returns whether the tensor has been written to, resized or given other memory."""
        tensor = self.tensor
        if _version_of(tensor) != self._version or tensor.data_ptr() != self.memory.data_ptr():
            return True
        return tensor.shape != self.memory.shape or not are_equal(self.memory[self._index], self.value)

    def restore(self) -> None:
        """Undoes all of that."""
        self.memory.copy_(self.value)
        self.tensor.data = self.memory
        if self._is_leaf and not self.tensor.is_leaf:
            self.tensor.detach_()
        self._version = _version_of(self.tensor)


def _version_of(tensor: Tensor) -> int:
    return 0 if tensor.is_inference() else tensor._version


class _SavedContainer:
    """A dict, list, set or deque with a shallow copy. An object's attributes are such a dict."""

    def __init__(self, name: str, container: dict | list | set | collections.deque, holds_attributes: bool) -> None:
        self._name = name
        self.container = container
        self._holds_attributes = holds_attributes
        self._members = list(container)
        self._values = list(container.values()) if isinstance(container, dict) else self._members

    def is_changed(self) -> bool:
        values = self.container.values() if isinstance(self.container, dict) else self.container
        return len(values) != len(self._values) or not all(map(operator.is_, values, self._values))

    def changes(self) -> dict[str, object]:
        """Returns the present value of what has changed, by name."""
        if not self._holds_attributes or not isinstance(self.container, dict):
            return {self._name: self.container}
        before = dict(zip(self._members, self._values))
        keys = [key for key in {**before, **self.container} if not _is_same(self.container.get(key), before.get(key))]
        return {joined(self._name, key): self.container.get(key) for key in keys}

    def restore(self) -> None:
        self.container.clear()
        if isinstance(self.container, dict):
            for key, value in zip(self._members, self._values):
                self.container[key] = value
        elif isinstance(self.container, set):
            self.container.update(self._members)
        else:
            self.container.extend(self._members)


def _is_same(a: object, b: object) -> bool:
    return a is b or (type(a) is type(b) and type(a) in (int, float, str) and a == b)


class Snapshot:
    """The state that is reachable from some objects, given as {name prefix: object}, by attributes and containers.

    Raises Error for an iterator, which cannot be rewound.

    Attributes:
        tensors: a SavedTensor for each dense tensor, by the tensor's id.
        numbers: (attributes, key) for each attribute that is an int or a float, by name.
        generators: the random generators, by name.
    """

    def __init__(self, roots: dict[str, object]) -> None:
        self.tensors: dict[int, SavedTensor] = {}
        self.numbers: dict[str, tuple[dict, str]] = {}
        self.generators: dict[str, RandomGenerator] = {}
        self._containers: list[_SavedContainer] = []
        self._method_caches: set[functools._lru_cache_wrapper] = set()
        self._seen: dict[int | type, object] = {}
        self._queue: collections.deque[tuple[str, object]] = collections.deque()
        for prefix, root in roots.items():  # registered tensors and layers come first, to get their usual names
            if isinstance(root, nn.Module):
                self._queue.extend([*root.named_parameters(prefix), *root.named_buffers(prefix)])
                self._queue.extend(root.named_modules(prefix=prefix))
        self._queue.extend(roots.items())
        while self._queue:
            self._visit(*self._queue.popleft())

    def _visit(self, name: str, value: object) -> None:
        if value is None or isinstance(value, (str, int, float)) or id(value) in self._seen:
            return
        self._seen[id(value)] = value
        if isinstance(value, Tensor):
            if not nn.parameter.is_lazy(value) and value.layout == torch.strided and not value.is_meta:
                self.tensors[id(value)] = SavedTensor(name, value)
        elif isinstance(value, _generator_types()):
            self.generators[name] = value
        elif isinstance(value, nn.Module):
            self._visit_attributes(name, value)
        elif isinstance(value, (tuple, *_CONTAINERS)):
            if not isinstance(value, tuple):
                self._containers.append(_SavedContainer(name, value, holds_attributes=False))
            items = value.items() if isinstance(value, dict) else enumerate(value)
            self._queue.extend((f"{name}[{key!r}]", item) for key, item in items)
        elif isinstance(value, Iterator) and not hasattr(value, "write"):
            raise Error(
                f"the iterator {name} would be shared by a rank's workers, so keep its position in a buffer instead"
            )
        elif _is_writable_array(value):
            self._queue.append((name, torch.from_numpy(value)))
        elif _is_plain_object(value):
            self._visit_attributes(name, value)

    def _visit_attributes(self, name: str, owner: object) -> None:
        attributes = vars(owner)
        self._containers.append(_SavedContainer(name, attributes, holds_attributes=True))
        for base in type(owner).__mro__:
            if base not in self._seen:
                self._seen[base] = base
                self._method_caches.update(filter(_is_method_cache, vars(base).values()))
        for key, value in attributes.items():
            if type(value) in (int, float):
                self.numbers[joined(name, key)] = attributes, key
            elif key in _MODULE_TABLES and isinstance(value, dict):
                self._containers.append(_SavedContainer(name, value, holds_attributes=True))
            elif key not in _HOOK_TABLES or value:
                self._queue.append((joined(name, key), value))

    def changes(self) -> dict[str, object]:
        """Returns the present value of each attribute that was replaced and each container that was changed."""
        changes = {}
        for saved in self._containers:
            if saved.is_changed():
                changes.update(saved.changes())
        return changes

    def restore_attributes(self) -> None:
        """Undoes changes(), and empties the caches of functools and parametrize. Tensors keep their values."""
        for saved in self._containers:
            if saved.is_changed():
                saved.restore()
        for cache in self._method_caches:
            cache.cache_clear()
        parametrize._cache.clear()

    def seed_generators(self) -> None:
        """Seeds the generators from the global one of `random`."""
        for generator in self.generators.values():
            seed = random.getrandbits(32)
            if isinstance(generator, torch.Generator):
                generator.manual_seed(seed)
            elif hasattr(generator, "bit_generator"):
                generator.bit_generator.state = type(generator.bit_generator)(seed).state
            else:
                generator.seed(seed)


def _generator_types() -> tuple[type[RandomGenerator], ...]:
    numpy = sys.modules.get("numpy")
    if numpy:
        return torch.Generator, random.Random, numpy.random.Generator, numpy.random.RandomState
    return torch.Generator, random.Random


def _is_writable_array(value: object) -> bool:
    numpy = sys.modules.get("numpy")
    if not numpy or type(value) is not numpy.ndarray or not value.flags.carray:
        return False
    return value.dtype.name in ("float32", "float64", "int32", "int64", "uint8", "bool")


def _is_method_cache(value: object) -> bool:
    return type(value).__name__ == "_lru_cache_wrapper"


def _is_plain_object(value: object) -> bool:
    if isinstance(value, (type, types.FunctionType, types.MethodType, types.ModuleType, Dataset)):
        return False
    return hasattr(value, "__dict__") and type(value).__module__.partition(".")[0] not in _LIBRARIES


class _Operands(TorchFunctionMode):
    """Collects the ids of the tensors from which others are computed."""

    def __init__(self) -> None:
        super().__init__()
        self.ids: set[int] = set()

    def __torch_function__(self, function, types, arguments=(), options=None):
        result = function(*arguments, **(options or {}))
        if torch.is_tensor(result):
            self.ids.update(map(id, model_outputs.find_tensors([*arguments, options]).values()))
        return result


def refuse_caches(parameters: dict[str, Tensor], evaluate: Callable[[TorchFunctionMode], None]) -> None:
    """Raises Error if only the first of two equal evaluations uses a parameter. None may have come before."""
    first, second = _Operands(), _Operands()
    for operands in (first, second):
        evaluate(operands)
    cached = [name for name, tensor in parameters.items() if id(tensor) in first.ids - second.ids]
    if cached:
        raise Error(
            f"evaluation keeps what it computed from {listed(cached)} in a class, a global variable or a closure, "
            "which a rank's workers would share; keep it in an attribute of the module instead"
        )


def refuse_outside(roots: dict[str, object], run: Callable[[], list[float]], agree: Callable[..., bool]) -> None:
    """Raises Error if a batch depends on the one before, or if its repetition changes anything that `roots` reach.

    run() returns the results of a batch, and resets the modules. Another batch must have come before.
    """
    variables = [(name or "model", root) for name, root in roots.items()]
    results = run()
    parts = [part for found in survey(variables).values() for part in found.objects]
    leaves = [part for part in parts if isinstance(part, Tensor) and part.is_leaf and part.grad is not None]

    def checksums():
        for leaf in leaves:  # such as a teacher's outside the model, whose gradient nobody uses
            leaf.grad = None
        return {name: found.checksum for name, found in survey(variables).items()}

    before = checksums()
    if not agree(results, run()):
        raise Error(KEPT_OUTSIDE)
    changed = [name for name, now in checksums().items() if now != before.get(name, now)]
    if changed:
        raise Error(
            f"each batch changes something in {listed(reversed(changed))}, which a rank's workers would share; "
            "remove it if it is only a log, or keep it in a number or a buffer of the module"
        )
