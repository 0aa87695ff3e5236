"""Finds the loss and the class scores in the output of a user's model, and counts correct predictions."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping

import torch
from torch import Tensor, nn

# Maps scores and targets to the shapes [..., classes] and [...].
Alignment = Callable[[Tensor, Tensor], tuple[Tensor, Tensor]]


def _field(output: object, name: str) -> object:
    if isinstance(output, Mapping):
        return output.get(name)
    return getattr(output, name, None)


def scores_of(output: object) -> Tensor | None:
    """Returns the part of an output that may hold class scores."""
    logits = _field(output, "logits")
    if logits is not None:
        return logits
    parts = output if isinstance(output, (tuple, list)) else [output]
    for part in parts:
        if torch.is_tensor(part) and part.dim() > 1:
            return part
    return None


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


def _classes_last(scores, target):
    return scores, target


def _classes_second(scores, target):
    return scores.movedim(1, -1), target


def _flat_target(scores, target):
    return scores, target.flatten()


def _next_token(scores, target):
    return scores[:, :-1], target[:, 1:]


def _distance_to_cross_entropy(loss: Tensor, scores: Tensor, target: Tensor) -> float:
    """Returns infinity unless the scores are [..., classes] and the targets [...]."""
    if scores.shape[:-1] != target.shape or scores.shape[-1] < 2 or target.numel() == 0:
        return math.inf
    counted = (target >= 0) & (target < scores.shape[-1])
    cross_entropy = nn.functional.cross_entropy(scores[counted].float(), target[counted].long())
    return abs(cross_entropy - loss).nan_to_num().item()


def find_alignment(loss: Tensor, scores: object, target: object) -> Alignment | None:
    """Returns how the scores belong to the targets, or None if they are not class scores.

    Shapes can be ambiguous, and Hugging Face's language models shift the target themselves. So the alignment whose
    cross-entropy is nearest to the loss is chosen.
    """
    if not torch.is_tensor(scores) or not torch.is_tensor(target) or target.is_floating_point() or scores.dim() < 2:
        return None
    distances = {}
    for align in (_classes_last, _classes_second, _flat_target):
        distances[align] = _distance_to_cross_entropy(loss, *align(scores, target))
    if scores.dim() == 3 and target.dim() == 2:
        distance = _distance_to_cross_entropy(loss, *_next_token(scores, target))
        if distance < 1e-5 * abs(loss.item()):
            distances[_next_token] = distance
    nearest = min(distances, key=distances.get)
    return nearest if distances[nearest] < math.inf else None


def count_hits(scores: Tensor, target: Tensor) -> tuple[int, int, int]:
    """Returns the top-1 hits, the top-5 hits and the number of targets that name a class.

    `scores` is [..., classes] and `target` is [...]. Ties go to the lower class. A NaN score is a miss.
    """
    counted = (target >= 0) & (target < scores.shape[-1])
    scores = scores[counted]
    target = target[counted].long()[:, None]
    target_score = scores.gather(1, target)
    classes = torch.arange(scores.shape[1], device=scores.device)
    beats_target = (scores > target_score) | ((scores == target_score) & (classes < target))
    place = beats_target.sum(1)[~scores.isnan().any(1)]
    return (place < 1).sum().item(), (place < 5).sum().item(), len(target)
