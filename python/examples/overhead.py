"""Measures the overhead of a training step in CPU time, for a model in networks.py.

PyTorch's part is the forward pass, the loss and backward(). Everything else in both processes counts as the suite's,
including the optimiser and the mixing. Use one rank, since waiting for another takes processor time too.
python/skewbench/pytorch/README.md has the command.
"""

import atexit
import os
import time
from collections.abc import Callable

import networks
import torch

import skewbench

WARM_UP = 16  # gradients


class Stopwatch:
    """Reads the processor times of PyTorch, of all Python and of the rank before each forward pass."""

    def __init__(self):
        self.pytorch = 0.0
        self.readings = []  # None stands for an evaluation
        self.rank_clock = ~os.getppid() << 3 | 2  # what clock_getcpuclockid() returns on Linux

    def timed(self, function: Callable) -> Callable:
        """Returns a function whose time counts as PyTorch's."""

        def call(*arguments):
            start = time.process_time()
            result = function(*arguments)
            self.pytorch += time.process_time() - start
            return result

        return call

    def read(self, model: torch.nn.Module, _inputs: tuple) -> None:
        """Takes a reading; it is a forward pre-hook."""
        reading = self.pytorch, time.process_time(), time.clock_gettime(self.rank_clock)
        self.readings.append(reading if model.training else None)

    def report(self) -> None:
        """Prints the means over the intervals between two gradients that contain no evaluation."""
        intervals = []
        for first, second in zip(self.readings, self.readings[1:]):
            if first and second:
                intervals.append([end - start for start, end in zip(first, second)])
        intervals = intervals[WARM_UP:]
        if not intervals:
            print(f"overhead: the run is too short, as the first {WARM_UP} gradients do not count")
            return
        pytorch, python, rank = (1000 * sum(seconds) / len(intervals) for seconds in zip(*intervals))
        print(f"ms per gradient: PyTorch {pytorch:.2f}, our Python {python - pytorch:.2f}, driver {rank:.2f}")
        print(f"the suite's share: {100 * (1 - pytorch / (python + rank)):.1f} % over {len(intervals)} gradients")


def task(data: object, **arguments: object) -> skewbench.TorchTask:
    """Returns networks.task() with a stopwatch, which reports when the run ends."""
    measured = networks.task(data, **arguments)
    watch = Stopwatch()
    measured.model.register_forward_pre_hook(watch.read)
    measured.model.forward = watch.timed(measured.model.forward)
    measured.loss = watch.timed(measured.loss)
    torch.Tensor.backward = watch.timed(torch.Tensor.backward)
    atexit.register(watch.report)
    return measured
