"""All-reduce with the Muon optimiser and an exponential moving average of the weights.

    skewbench train --algorithm bench/python/examples/muon.py --momentum 0 --lr 0.03

Gradients are averaged before they are orthogonalised, so the update does not depend on which worker has which sample.
The algorithm has its own momentum, and does not use --momentum or --optimizer.

This is our design, after Jordan et al. 2024, "Muon: an optimizer for hidden layers in neural networks". It differs:

- It orthogonalises by an eigendecomposition, not by Newton-Schulz iterations.
- It does so for every tensor, with a bias as a matrix of one row. Muon leaves biases, embeddings and the head to AdamW.
- Weight decay is part of the gradient.
"""

import math
from collections.abc import Generator
from typing import Any

import torch
from torch import Tensor

from skewbench import Error
from skewbench.worker import Worker

UPDATE_RMS = 0.2  # root mean square of a full-rank update, in units of the learning rate
DAMPING = 1e-6  # added to all eigenvalues, as a fraction of the largest
EMA_WARMUP = 4  # step t has a weight of at least EMA_WARMUP / (t + EMA_WARMUP) in the average


def algorithm(w: Worker, beta: float = 0.6, ema: float = 0.85, rank: int = 0) -> Generator:
    """One step of one worker. The state "weights" is trained, and w.x, which is evaluated, is its moving average.

    Args:
        beta: the Nesterov momentum, in [0, 1).
        ema: the decay of the moving average, in [0, 1). 0 turns averaging off.
        rank: compress the gradients to this rank with PowerSGD. 0 turns compression off.

    Raises:
        Error: if an argument is out of range.
    """
    if not (0 <= beta < 1 and 0 <= ema < 1):
        raise Error(f"Muon needs beta and ema in [0, 1), not beta={beta} and ema={ema}")
    if not isinstance(rank, int) or rank < 0:
        raise Error(f"Muon needs an integer rank >= 0, not {rank}")
    weights, momentum = w.state("weights", w.x), w.state("momentum")
    gradient = yield from all_reduce(w, w.gradient(weights), rank)

    momentum.mul_(beta).add_(gradient)
    update = gradient + beta * momentum
    for matrix in w.tensors(update).values():
        matrix.copy_(UPDATE_RMS * math.sqrt(max(matrix.shape)) * orthogonalise(matrix))
    weights.sub_(update, alpha=w.lr)
    w.x.lerp_(weights, max(1 - ema, EMA_WARMUP / (w.step + EMA_WARMUP)))


def orthogonalise(matrix: Tensor) -> Tensor:
    """Returns U V^T for a matrix U S V^T, with small singular values damped. Zero stays zero; NaN or inf gives NaN."""
    rows, columns = matrix.shape
    if rows > columns:
        return orthogonalise(matrix.T).T
    gram = (matrix @ matrix.T).double()
    if not gram.isfinite().all():  # eigh would raise, and the run would fail instead of diverging
        return torch.full_like(matrix, math.nan)
    if not gram.any():
        return torch.zeros_like(matrix)
    eigenvalues, eigenvectors = torch.linalg.eigh(gram)
    scales = (eigenvalues.clamp(min=0) + DAMPING * eigenvalues.max()).rsqrt()
    inverse_root = (eigenvectors * scales) @ eigenvectors.T
    return inverse_root.to(matrix.dtype) @ matrix


def all_reduce(w: Worker, gradient: Tensor, rank: int) -> Generator[Any, Any, Tensor]:
    """Returns the workers' mean gradient [d]. A matrix is compressed if `rank` more than halves its size."""
    compressed = []
    for name, matrix in w.tensors(gradient).items():
        factor_size = rank * sum(matrix.shape)
        if 0 < factor_size < matrix.numel() / 2:
            compressed.append(name)
    if compressed:
        return (yield from powersgd(w, gradient, rank, compressed))
    return (yield w.mean(gradient))


def powersgd(w: Worker, gradient: Tensor, rank: int, compressed: list[str]) -> Generator[Any, Any, Tensor]:
    """Returns an estimate [d] of the mean gradient by PowerSGD with error feedback (Vogels et al., NeurIPS 2019).

    Each matrix named in `compressed` becomes left @ right.T, with `rank` columns in each factor. The others are exact.
    """
    error = w.state("error").add_(gradient)
    matrices = w.tensors(error)
    if w.step == 0:
        shared = torch.Generator().manual_seed(w.seed)
        for name in compressed:
            w.state(f"right {name}", torch.randn(matrices[name].shape[1], rank, generator=shared, dtype=error.dtype))

    projections = {name: matrices[name] @ w.state(f"right {name}") for name in compressed}
    means = yield from mean_by_name(w, matrices | projections)
    lefts = {name: torch.linalg.qr(means[name]).Q for name in compressed}
    rights = yield from mean_by_name(w, {name: matrices[name].T @ lefts[name] for name in compressed})
    for name in compressed:
        w.state(f"right {name}").copy_(rights[name])
        means[name] = lefts[name] @ rights[name].T

    estimate = torch.zeros_like(gradient)
    for name, matrix in w.tensors(estimate).items():
        matrix.copy_(means[name])
    error.sub_(estimate)
    return estimate


def mean_by_name(w: Worker, tensors: dict[str, Tensor]) -> Generator[Any, Any, dict[str, Tensor]]:
    """Returns {name: the tensor's mean over all workers}, from one all-reduce."""
    means = yield w.mean(*tensors.values())
    if len(tensors) == 1:
        means = [means]
    return dict(zip(tensors, means))
