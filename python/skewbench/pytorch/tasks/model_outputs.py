"""Finds the loss and the tensors in a model's output, which may nest tuples, dicts and objects."""

from __future__ import annotations

import copy
import dataclasses
import types
from collections.abc import Mapping, MutableMapping

import torch
from torch import Tensor

# The keys, indices or attributes that lead from an output to one of its tensors.
Path = tuple


def _field(output: object, name: str) -> object:
    if isinstance(output, Mapping):
        return output.get(name)
    return getattr(output, name, None)


def find_loss(output: object) -> object:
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


def children(output: object) -> dict:
    """Returns the items of a tuple, list or dict, or the attributes of a record. Anything else has none."""
    if isinstance(output, Mapping):
        return dict(output)
    if isinstance(output, (tuple, list)):
        return dict(enumerate(output))
    is_record = dataclasses.is_dataclass(output) or isinstance(output, types.SimpleNamespace)
    if is_record or (hasattr(output, "logits") and not torch.is_tensor(output)):
        return dict(getattr(output, "__dict__", {}))
    return {}


def find_tensors(output: object, path: Path = ()) -> dict[Path, Tensor]:
    """Returns all tensors of an output or a batch."""
    if torch.is_tensor(output):
        return {path: output}
    tensors = {}
    for key, part in children(output).items():
        tensors.update(find_tensors(part, (*path, key)))
    return tensors


def clone(output: object, device: torch.device | str | None = None) -> object:
    """Returns a copy of an output or a batch with detached copies of its tensors, by default on the same device."""
    if isinstance(output, Tensor):
        return output.detach().to(device, copy=True)
    parts = {key: clone(part, device) for key, part in children(output).items()}
    return with_children(output, parts)


def with_children(output: object, parts: dict) -> object:
    """Returns a copy of the output in which `parts` replace its children(). A read-only mapping becomes a dict."""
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
