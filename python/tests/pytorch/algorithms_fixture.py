"""The algorithms that algorithms_test.py runs. `rule` names one of the functions."""

import os
import random
import signal
import time

import torch

import skewbench

RESIDUALS = {}


def d_psgd(w):
    h = w.local_step()
    inbox = yield h
    w.x = h + sum(weight * (other - h) for weight, other in inbox)


def gradient_tracking(w):
    correction = w.state("correction")
    update = w.local_step() - w.x
    tracked = update + correction
    moved = w.x + tracked
    inbox = yield moved, tracked
    w.x = moved + sum(weight * (other - moved) for weight, (other, _) in inbox)
    correction[:] = tracked + sum(weight * (other - tracked) for weight, (_, other) in inbox) - update


def tracking_of_gradients(w):
    correction = w.state("correction")
    gradient = w.gradient()
    tracked = gradient + correction
    inbox = yield w.x, tracked
    w.x += sum(weight * (other - w.x) for weight, (other, _) in inbox)
    w.x = w.local_step(tracked)
    correction[:] = tracked + sum(weight * (other - tracked) for weight, (_, other) in inbox) - gradient


def fedavg(w):
    w.x = w.local_step()
    if w.step % 3 == 2:
        w.x = yield w.mean(w.x)


def fedavg_to_the_end(w):
    w.x = w.local_step()
    if w.step % 3 == 2 or w.is_last_step:
        w.x = yield w.mean(w.x)


def bf16_all_reduce(w):
    w.x = w.local_step((yield w.mean(w.gradient(), codec="bf16")))


def int8_all_reduce(w):
    w.x = w.local_step((yield w.mean(w.gradient(), codec="int8", group=3)))


def everything(w):
    """Uses all that a worker has, and never the optimiser. It asks for a checkpoint in step $SKEWBENCH_STOP_AT."""
    if os.environ.get("SKEWBENCH_STOP_AT") == str(w.step):
        os.kill(os.getpid(), signal.SIGTERM)  # a scheduler signals every process, including the replica
        if not skewbench.is_replica:
            os.kill(os.getppid(), signal.SIGUSR1)
            time.sleep(1.1)  # ranks look for the request about once a second
    w.log("gaps", w.x.count_nonzero() - sum(part.count_nonzero() for part in w.tensors(w.x).values()))
    momentum, count = w.state("momentum"), w.state("count", 0)
    ahead = w.x + 0.01 * w.gradient() + 1e-4  # also in the gaps
    momentum.mul_(0.5).add_(w.gradient(ahead))
    count += 1
    w.x -= w.lr * momentum + 1e-4 * random.random() * torch.randn(w.x.shape, generator=w.generator)
    largest = w.x.abs().topk(1 + w.step % 3).indices
    inbox = yield torch.tensor([w.id], dtype=torch.int8), largest, w.x[largest].half()
    for sender, (weight, (number, indices, values)) in zip(w.senders, inbox):
        assert number == sender
        values *= weight  # another receiver of this message must not see that
        w.x[indices] = (1 - weight) * w.x[indices] + values
    samples, w.x = yield w.mean(torch.tensor(float(w.samples)), w.x)
    w.log("samples", samples * w.workers)
    w.log("count", count)
    w.log("length", len(w.x))


def idle_and_forgetful(w):
    """Only worker 0 computes a gradient, in every second step. Its momentum is lost."""
    momentum = w.state("momentum")
    if w.id == 0 and w.step % 2 == 0:
        updated = 0.9 * momentum + w.gradient()
        w.log("length", len(updated))
    yield momentum


def one_ends_early(w):
    if w.id < 6 or w.step < 2:
        yield w.x


def one_raises(w):
    yield w.x
    w.x[:] = 1 / (w.id - 6)


def hidden_residual(w):
    if w.id == 0:
        RESIDUALS[w.id] = RESIDUALS.get(w.id, 0) + w.gradient()
        w.x -= w.lr * RESIDUALS[w.id]
    yield w.x


def algorithm(w, rule):
    yield from globals()[rule](w)


algorithm.logs = ["samples", "count", "gaps", "length"]
