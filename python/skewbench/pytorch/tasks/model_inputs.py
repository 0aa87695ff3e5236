"""Passes a batch to a user's model in the form that its forward() takes."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Callable, Mapping

import torch
from torch import nn
from torch.overrides import TorchFunctionMode

from skewbench import Error
from skewbench.pytorch.tasks import batches
from skewbench.pytorch.tasks.torch_task import TorchTask


def is_compiled(model: nn.Module) -> bool:
    """Returns whether a layer uses TorchScript or torch.compile."""
    for layer in model.modules():
        is_wrapped = isinstance(layer, torch.jit.ScriptModule) or hasattr(layer, "_orig_mod")
        if is_wrapped or getattr(layer, "_compiled_call_impl", None):
            return True
    return False


class _ReadTracker(TorchFunctionMode):
    """Collects the ids of the tensors that PyTorch's functions and methods receive."""

    def __init__(self) -> None:
        super().__init__()
        self.ids: set[int] = set()

    def __torch_function__(self, function, types, args=(), kwargs=None):
        self.ids.update(map(id, batches.columns([*args, kwargs or {}]).values()))
        return function(*args, **(kwargs or {}))


class ModelCaller:
    """Calls the model of a task with a batch: a tensor, a tuple (inputs..., target) or a dict of columns."""

    def __init__(self, task: TorchTask) -> None:
        self._model = task.model
        self._passed: set[int] | None = None  # the ids of what the model has received, while describe_dropped() runs
        self._model_computes_loss = task.loss is None
        splits = (task.labels, task.test_labels, task.groups, task.test_groups)
        self._split_columns = {column for column in splits if isinstance(column, str)}

        forward = getattr(task.model, "_orig_mod", task.model).forward  # torch.compile hides the signature
        try:
            arguments = list(inspect.signature(forward).parameters.values())
        except ValueError:  # TorchScript
            arguments = []
        named = [
            argument for argument in arguments if argument.kind not in (argument.VAR_POSITIONAL, argument.VAR_KEYWORD)
        ]
        self._names = [argument.name for argument in named]
        self._takes_kwargs = any(argument.kind == argument.VAR_KEYWORD for argument in arguments)
        self._has_required_argument = any(argument.default is argument.empty for argument in named)
        self._takes_one_argument = len(arguments) == len(named) == 1

    def __call__(self, batch: object) -> object:
        if isinstance(batch, Mapping):
            return self._call_with_columns(batch)
        if not isinstance(batch, (tuple, list)):
            return self._call(batch)
        if len(batch) == 2 and self._is_keyword_arguments(batch[0]):
            return self._call_with_columns({**batch[0], "labels": batch[1]})
        if not self._model_computes_loss:
            return self._call(*batch[:-1])
        if self._takes_one_argument and len(batch) > 1:
            return self._call_with_batch(batch)
        return self._call(*batch)

    def without_split_columns(self, samples: list) -> list[dict] | None:
        """Returns the samples without the columns that only labels= or groups= use, or None if there are none."""
        unused = self._split_columns - {*self._names, *batches.TARGET_KEYS}
        if not unused or not isinstance(samples, list) or not isinstance(samples[0], Mapping):
            return None
        return [{key: value for key, value in sample.items() if key not in unused} for sample in samples]

    def _call(self, /, *inputs: object, **named: object) -> object:
        if self._passed is not None:
            self._passed.update(map(id, batches.columns([*inputs, named]).values()))
        return self._model(*inputs, **named)

    def describe_dropped(self, sample: object, batch: object, compute: Callable[[object], None]) -> list[str]:
        """Returns log messages that name the columns that have no effect.

        `batch` was collated from samples like `sample`. compute(batch) calls this object and the loss.
        """
        columns = {name: value for name, value in batches.columns(batch).items() if name not in self._split_columns}
        is_opaque = is_compiled(self._model)
        reads = _ReadTracker()
        self._passed = set(map(id, batches.columns([batches.target_of(batch)]).values()))
        with contextlib.nullcontext() if is_opaque else reads:
            compute(batch)
        passed, self._passed = self._passed, None

        not_taken = [name for name, value in columns.items() if id(value) not in passed]
        tensors = {name: value for name, value in columns.items() if torch.is_tensor(value) and not is_opaque}
        not_read = [name for name, value in tensors.items() if id(value) in passed and id(value) not in reads.ids]
        not_collated = []
        if isinstance(sample, Mapping) and isinstance(batch, Mapping):
            renamed = batches.target_key(sample) if batches.target_key(batch) else None
            not_collated = [key for key in sample if key not in batch and key not in (renamed, *self._split_columns)]
        reasons = (
            (not_collated, "collate= returns nothing of that name"),
            (not_taken, f"forward({', '.join(self._names)}) has no argument of that name"),
            (not_read, "neither the model nor the loss reads it in a first batch"),
        )
        return [f"dropped input {', '.join(map(repr, names))}: {reason}" for names, reason in reasons if names]

    def _is_keyword_arguments(self, inputs: object) -> bool:
        return isinstance(inputs, Mapping) and len(self._names) > 1 and self._names[0] in inputs

    def _call_with_columns(self, batch: Mapping) -> object:
        target_key = batches.target_key(batch)
        passes_target = self._model_computes_loss and target_key is not None
        inputs = {name: value for name, value in batch.items() if name != target_key}
        named = {name: value for name, value in inputs.items() if name in self._names}
        for column in self._split_columns:
            inputs.pop(column, None)
        tensors = {name: value for name, value in inputs.items() if torch.is_tensor(value)}

        if named or (self._takes_kwargs and not self._has_required_argument):
            if passes_target:
                named[batches.target_key(self._names) or target_key] = batch[target_key]
            if self._takes_kwargs:
                named = {**tensors, **named}
            return self._call(**named)

        wants_all_columns = self._model_computes_loss or len(tensors) != 1 or self._names == ["batch"]
        if self._takes_one_argument and wants_all_columns:
            return self._call_with_batch(batch)
        if passes_target:
            return self._call(*tensors.values(), batch[target_key])
        return self._call(*tensors.values())

    def _call_with_batch(self, batch: Mapping | tuple | list) -> object:
        layer = self._model
        while type(layer) is nn.Sequential and len(layer):
            layer = layer[0]
        is_built_in = type(layer).__module__.startswith("torch.nn.modules.")
        if not is_built_in or isinstance(layer, nn.Identity):
            return self._call(batch)
        problem = f"nn.{type(layer).__name__} takes one tensor and not a whole batch"
        if self._model_computes_loss:
            raise Error(f"{problem}, so pass loss=")
        raise Error(f"{problem}, so keep only the target and one input of the columns {list(batch)}")
