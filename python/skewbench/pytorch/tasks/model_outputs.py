"""Takes apart the output of a user's model: its loss, and the tensors in its tuples, dicts and objects."""

from __future__ import annotations

import copy
import dataclasses
import types
from collections.abc import Callable, Mapping, MutableMapping

import torch
from torch import Tensor

# The keys, indices or attributes that lead from an output to one of its tensors.
Path = tuple


def _field(output: object, name: str) -> object:
    if isinstance(output, Mapping):
        return output.get(name)
    return getattr(output, name, None)


def loss_of(output: object) -> object:
    """Returns the loss of a model that computes its own."""
    loss = _field(output, "loss")
    if loss is not None:
        return loss
    if isinstance(output, (tuple, list)):
        for part in output:
            if torch.is_tensor(part) and part.dim() == 0:
                return part
    return output


def unwrap(output: object) -> object:
    """Returns the logits of a Hugging Face output. Any other output, such as a plain dict, is returned as it is."""
    logits = _field(output, "logits")
    if logits is None or isinstance(output, tuple) or type(output) is dict:
        return output
    return logits


def parts_of(output: object) -> dict:
    """Returns the items of a tuple, list or dict, or the attributes of a record. Anything else has none."""
    if isinstance(output, Mapping):
        return dict(output)
    if isinstance(output, (tuple, list)):
        return dict(enumerate(output))
    is_record = dataclasses.is_dataclass(output) or isinstance(output, types.SimpleNamespace)
    if is_record or (hasattr(output, "logits") and not torch.is_tensor(output)):
        return dict(getattr(output, "__dict__", {}))
    return {}


def tensors_of(output: object, path: Path = ()) -> dict[Path, Tensor]:
    """Returns all tensors of an output or a batch."""
    if torch.is_tensor(output):
        return {path: output}
    tensors = {}
    for key, part in parts_of(output).items():
        tensors.update(tensors_of(part, (*path, key)))
    return tensors


def map_tensors(function: Callable[[Path, Tensor], object], output: object, path: Path = ()) -> object:
    """Returns a copy of the output with function(path, tensor) in the place of each tensor."""
    if torch.is_tensor(output):
        return function(path, output)
    parts = {key: map_tensors(function, part, (*path, key)) for key, part in parts_of(output).items()}
    return with_parts(output, parts)


def with_parts(output: object, parts: dict) -> object:
    """Returns a copy of the output in which `parts` replace its parts_of(). A read-only mapping becomes a dict."""
    if not parts:
        return output
    if hasattr(output, "_fields"):
        return type(output)(*parts.values())
    if isinstance(output, (tuple, list)):
        return type(output)(parts.values())
    if isinstance(output, Mapping) and not isinstance(output, MutableMapping):
        return parts
    output = copy.copy(output)
    for key, part in parts.items():
        if isinstance(output, MutableMapping):
            output[key] = part
        else:
            vars(output)[key] = part
    return output
