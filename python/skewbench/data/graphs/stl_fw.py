"""STL-FW: a sparse graph whose weights give each worker's neighbourhood the class proportions of all workers.

Source: Le Bars et al., "Refined convergence and topology learning for decentralized SGD with heterogeneous data",
AISTATS 2023, Algorithm 2.

A case names its graph by the file's hash, so the weights must be bit-identical on every machine. That is why
there is no matrix product here, whose rounding depends on the BLAS.
"""

from __future__ import annotations

import math

import numpy as np

from skewbench import Error
from skewbench.data.graphs import programs

# The options of `train` that decide a split.
SPLIT_OPTIONS = ("dataset", "data", "skew", "shard-order", "class-split", "workers", "seed", "holdout")
LAMBDA = 0.1  # the weight of the distance from the complete graph
TIE_BREAK = 1e-9  # far above rounding, and below the costs that a single sample makes


def class_counts(split: dict) -> np.ndarray:
    """Returns the training samples [worker, class] of a case. `split` has SPLIT_OPTIONS. Raises Error."""
    arguments = [f"--{name}={value}" for name, value in split.items()]
    lines = programs.output("partition", "--counts", *arguments).splitlines()
    return np.array([line.split() for line in lines], dtype=np.int64)


def mixing_matrix(counts: np.ndarray, degree: int) -> np.ndarray:
    """Returns doubly stochastic weights W [receiver, sender] with at most `degree` senders and receivers a worker.

    With the class proportions P of class_counts() and the matrix U of all 1/n, it takes `degree` Frank-Wolfe steps
    from the identity to minimise |(W - U) P|^2 + LAMBDA |W - U|^2. Each step mixes in one permutation.

    Raises:
        Error: if a worker has no samples, or if the graph does not connect all workers.
    """
    from scipy.optimize import linear_sum_assignment

    workers = len(counts)
    sizes = counts.sum(axis=1, keepdims=True)
    if not sizes.all():
        raise Error(f"STL-FW needs the class proportions of every worker, but worker {sizes.argmin()} has no samples")
    proportions = counts / sizes
    surplus = proportions - [math.fsum(column) / workers for column in proportions.T]  # (I - U) P
    identity = np.eye(workers)
    # Workers with equal label distributions cause ties. Fixed noise breaks them alike in every SciPy version.
    noise = TIE_BREAK * np.random.RandomState(0).random_sample((workers, workers))

    matrix, bias = identity, surplus  # W and (W - U) P
    for _ in range(degree):
        spread = matrix - 1 / workers
        gradient = LAMBDA * spread
        for class_bias, class_proportions in zip(bias.T, proportions.T):
            gradient += np.outer(class_bias, class_proportions)
        _, senders = linear_sum_assignment(gradient + noise)
        matrix_change, bias_change = identity[senders] - matrix, surplus[senders] - bias
        descent = -(_inner(bias, bias_change) + LAMBDA * _inner(spread, matrix_change))
        if descent <= TIE_BREAK * workers:  # the minimum is reached, and a further edge would get no weight
            break
        curvature = _inner(bias_change, bias_change) + LAMBDA * _inner(matrix_change, matrix_change)
        gamma = min(1.0, descent / curvature)
        matrix, bias = matrix + gamma * matrix_change, bias + gamma * bias_change
    _require_connected(matrix, degree)
    return matrix


def _inner(left: np.ndarray, right: np.ndarray) -> float:
    return math.fsum((left * right).ravel())


def _require_connected(matrix: np.ndarray, degree: int) -> None:
    from scipy.sparse.csgraph import connected_components

    groups, _ = connected_components(matrix > 0, connection="strong")
    if groups > 1:
        raise Error(
            f"STL-FW of degree {degree} leaves the {len(matrix)} workers in {groups} groups "
            "that are not connected; use a higher degree"
        )
