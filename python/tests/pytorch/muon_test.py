"""Tests the example Muon against formulas in NumPy."""

import functools
import math

import numpy as np
import pytest
import torch

from examples import muon
from skewbench import Error
from skewbench.pytorch import algorithm_runner
from skewbench.worker import Run, Worker

WORKERS, STEPS, LR, LENGTH = 3, 12, 0.1, 416
TENSORS = {"wide": (0, 12, 32), "bias": (384, 1, 16), "tall": (400, 8, 2)}  # offset, rows, columns
OPTIMA = np.random.default_rng(1).normal(size=(STEPS, WORKERS, LENGTH))


class Quadratics:
    """Stands in for a rank. The gradient at x is x - OPTIMA[step, worker]."""

    def __init__(self, tensors):
        argument, result = torch.zeros(2, LENGTH, dtype=torch.float64)
        self.run = Run(self, 1, WORKERS, LENGTH, argument, result, tensors=tensors, lr=LR)

    def ask(self, question, worker):
        self.run.result.copy_(self.run.argument - torch.from_numpy(OPTIMA[self.run.step, worker]))


def send(step, value):
    try:
        return step.send(value)
    except StopIteration:
        return None


def trained_models(tensors, **arguments):
    run = Quadratics(tensors).run
    models = torch.zeros(WORKERS, LENGTH, dtype=torch.float64)
    workers = [Worker(run, number, 1, model, torch.zeros(1)) for number, model in enumerate(models)]
    for run.step in range(STEPS):
        steps = [algorithm_runner._as_generator(functools.partial(muon.algorithm, **arguments), w) for w in workers]
        requests = [next(step) for step in steps]
        while requests[0]:
            values = [request.value for request in requests]
            if isinstance(values[0], tuple):
                mean = tuple(sum(parts) / WORKERS for parts in zip(*values))
            else:
                mean = sum(values) / WORKERS
            requests = [send(step, mean) for step in steps]
    return models.numpy()


def expected_matrix(offset, rows, columns, beta, ema, rank):
    """One worker with the mean gradient, and an SVD in place of the eigendecomposition."""
    weights, average, momentum, error = np.zeros((4, rows, columns))
    right = torch.randn(columns, rank, generator=torch.Generator().manual_seed(1), dtype=torch.float64).numpy()
    for step, optimum in enumerate(OPTIMA.mean(axis=1)):
        gradient = weights - optimum[offset : offset + rows * columns].reshape(rows, columns)
        if rank:
            error += gradient
            left, _ = np.linalg.qr(error @ right)
            right = error.T @ left
            gradient = left @ right.T
            error -= gradient
        momentum = beta * momentum + gradient
        u, singular, vt = np.linalg.svd(gradient + beta * momentum, full_matrices=False)
        damped = singular / np.hypot(singular, 1e-3 * singular[0])
        weights -= LR * 0.2 * math.sqrt(max(rows, columns)) * (u * damped) @ vt
        average += max(1 - ema, 4 / (step + 4)) * (weights - average)
    return average.flatten()


@pytest.mark.parametrize(
    ("tensors", "rank", "compressed"),
    [(TENSORS, 0, []), (TENSORS, 2, ["wide"]), (TENSORS, 5, []), ({"only": (0, 26, 16)}, 2, ["only"])],
)
def test_all_workers_follow_muon_on_the_mean_gradient(tensors, rank, compressed):
    expected = [expected_matrix(*place, 0.7, 0.6, rank if name in compressed else 0) for name, place in tensors.items()]
    models = trained_models(tensors, beta=0.7, ema=0.6, rank=rank)
    np.testing.assert_allclose(models[0], np.concatenate(expected), rtol=0, atol=1e-8, equal_nan=False)
    assert (models == models[0]).all()


def test_zero_stays_zero_and_divergence_shows_as_nan():
    assert (muon.orthogonalise(torch.zeros(3, 4)) == 0).all()
    for value in (math.nan, math.inf):
        assert muon.orthogonalise(torch.full((4, 3), value)).isnan().all()


@pytest.mark.parametrize("arguments", [{"beta": 1}, {"ema": math.nan}, {"rank": -1}, {"rank": 1.5}])
def test_an_argument_out_of_range_is_an_error(arguments):
    with pytest.raises(Error, match="Muon needs"):
        trained_models(TENSORS, **arguments)
