"""Measures the suite's share of a training step in processor time, for a network of networks.py. ../protocol.md has the command.

PyTorch's part is the forward pass, the loss and backward(). Everything else in both processes counts as the suite's, including the
optimiser and the mixing. Use one rank, since waiting for another takes processor time too.
"""

import atexit
import os
import time

import networks
import torch

WARM_UP = 16  # gradients


class Stopwatch:
    """Reads the processor times of PyTorch, of all Python and of the rank before each forward pass."""

    def __init__(self):
        self.pytorch, self.readings = 0.0, []
        self.rank_clock = ~os.getppid() << 3 | 2  # what clock_getcpuclockid() returns on Linux

    def timed(self, function):
        """Returns a function whose time counts as PyTorch's."""

        def call(*arguments):
            start = time.process_time()
            result = function(*arguments)
            self.pytorch += time.process_time() - start
            return result

        return call

    def read(self, model, _):
        self.readings.append(
            (self.pytorch, time.process_time(), time.clock_gettime(self.rank_clock)) if model.training else None
        )

    def report(self):
        """Prints the means over the intervals between two gradients that contain no evaluation."""
        pairs = [(first, second) for first, second in zip(self.readings, self.readings[1:]) if first and second][
            WARM_UP:
        ]
        if not pairs:
            return print(f"overhead: the run is too short, as the first {WARM_UP} gradients do not count")
        pytorch, python, rank = (
            1000 * sum(second[i] - first[i] for first, second in pairs) / len(pairs) for i in range(3)
        )
        print(f"ms per gradient: PyTorch {pytorch:.2f}, our Python {python - pytorch:.2f}, driver {rank:.2f}")
        print(f"the suite's share: {100 * (1 - pytorch / (python + rank)):.1f} % over {len(pairs)} gradients")


def task(data, **arguments):
    """Returns networks.task() with a stopwatch, which reports when the run ends."""
    measured, watch = networks.task(data, **arguments), Stopwatch()
    measured.model.register_forward_pre_hook(watch.read)
    measured.model.forward, measured.loss = watch.timed(measured.model.forward), watch.timed(measured.loss)
    torch.Tensor.backward = watch.timed(torch.Tensor.backward)
    atexit.register(watch.report)
    return measured
