"""Compares --algorithm powersgd with PyTorch's powerSGD_hook, from the same first factors.

The hook runs over gloo, with a thread for each worker. A worker's batch is its whole class, so no order matters.
"""

import runpy
import types
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import numpy as np
import torch
import torch.distributed as dist
from torch.distributed.algorithms.ddp_comm_hooks import powerSGD_hook as hooks
from torch.nn.utils import parameters_to_vector

from tests.train.helpers import SECONDS, RunTest, contents

FILE = Path(__file__).with_name("powersgd_fixture.py")
TASK = types.SimpleNamespace(**runpy.run_path(str(FILE)))
philox = runpy.run_path(str(FILE.with_name("networks_fixture.py")))["philox"]
WORKERS, STEPS, SEED = TASK.CLASSES, 12, 5
PURPOSE_CODEC = 7  # of base/philox.h
GROUPS = []  # kept alive: gloo aborts if a callback of the hook drops the last reference to its group


def normals(count):
    """Returns the first draws of Random(SEED, 0, 0, Purpose::codec).normal()."""
    words = philox((np.arange(count), PURPOSE_CODEC, 0, 0), SEED)
    radius, angle = ((words[:, 0::2] | words[:, 1::2] << 32) >> 11).T * 2.0**-53
    return torch.tensor(np.sqrt(-2 * np.log(1 - radius)) * np.cos(2 * np.pi * angle), dtype=torch.float32)


def hook_state(group, parameters, rank):
    """Returns a state that compresses from the first step, with the driver's first factors."""
    state = hooks.PowerSGDState(group, matrix_approximation_rank=rank)
    state.start_powerSGD_iter = 0  # the constructor wants 2, since DistributedDataParallel rebuilds its buckets
    shapes = [(len(tensor), tensor[0].numel()) for tensor in parameters]
    shapes = [shape for shape in shapes if hooks._should_compress(*shape, rank, state.min_compression_rate)[0]]
    lengths = [rank * columns for _, columns in shapes]
    state.q_memory_dict[0] = torch.cat([q.view(rank, -1).T.flatten() for q in normals(sum(lengths)).split(lengths)])
    state.p_memory_dict[0] = torch.empty(sum(rank * rows for rows, _ in shapes))
    return state


def views(vector, parameters):
    parts = vector.split([tensor.numel() for tensor in parameters])
    return [part.view_as(tensor) for part, tensor in zip(parts, parameters)]


def train_with_hook(worker, store, start, rank, make_optimizer):
    """Returns a worker's parameters after each step, and the numbers that the hook has sent."""
    group = dist.ProcessGroupGloo(store, worker, WORKERS, timedelta(seconds=SECONDS))
    GROUPS.append(group)
    model = TASK.network()
    parameters = list(model.parameters())
    torch.nn.utils.vector_to_parameters(torch.tensor(start, dtype=torch.float32), parameters)
    optimizer, state = make_optimizer(parameters), hook_state(group, parameters, rank)
    inputs, labels = TASK.samples()
    flat = torch.zeros(len(start))
    gradients = views(flat, parameters)
    for parameter, gradient in zip(parameters, gradients):
        parameter.grad = gradient
    bucket = types.SimpleNamespace(
        buffer=lambda: flat, gradients=lambda: gradients, index=lambda: 0, is_last=lambda: True
    )
    trajectory = []
    for _ in range(STEPS):
        flat.zero_()
        torch.nn.functional.cross_entropy(model(inputs[labels == worker]), labels[labels == worker]).backward()
        hooks.powerSGD_hook(state, bucket).wait()
        optimizer.step()
        trajectory.append(parameters_to_vector(parameters).detach().numpy())
    return np.array(trajectory), state.total_numel_after_compression


class AgainstTheHook(RunTest):
    def assert_agrees(self, rank, options, make_optimizer, ranks=1):
        out = self.folder / f"rank{rank}.h5"
        common = {"task": FILE, "workers": WORKERS, "batch": TASK.PER_CLASS, "skew": "label:100", "seed": SEED}
        common |= {"algorithm": f"powersgd:rank={rank}", "epochs": f"{STEPS}steps", "trajectory": ""}
        self.run_train({name: str(value) for name, value in (common | options).items()}, ranks, out)
        got = contents(out)[0]
        start, store = got["trajectory"][0, 0], dist.HashStore()
        with ThreadPoolExecutor(WORKERS) as pool:
            runs = list(pool.map(lambda i: train_with_hook(i, store, start, rank, make_optimizer), range(WORKERS)))
        for worker, (want, _) in enumerate(runs):
            self.assertGreater(np.abs(want[-1] - start).max(), 0.01)
            np.testing.assert_allclose(got["trajectory"][1:, worker], want, rtol=0, atol=2e-6)
        self.assertEqual(got["payload_bytes"][-1].sum(), 2 * (WORKERS - 1) * 4 * runs[0][1])

    def test_rank_1_with_plain_sgd(self):
        options = {"lr": 0.1, "momentum": 0, "weight-decay": 0}
        self.assert_agrees(1, options, lambda parameters: torch.optim.SGD(parameters, 0.1))

    def test_rank_2_with_adamw(self):
        options = {"lr": 0.002, "optimizer": "adamw", "weight-decay": 0.1}
        self.assert_agrees(2, options, lambda parameters: torch.optim.AdamW(parameters, 0.002, weight_decay=0.1))

    def test_rank_4_where_the_hook_takes_qr_with_momentum_on_two_ranks(self):
        options = {"lr": 0.02, "momentum": 0.9, "weight-decay": 0.01}
        theirs = {"lr": 0.02, "momentum": 0.9, "weight_decay": 0.01, "nesterov": True}
        self.assert_agrees(4, options, lambda parameters: torch.optim.SGD(parameters, **theirs), ranks=2)
