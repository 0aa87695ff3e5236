"""PyTorch's baselines for `bench kernels`. The CUDA half has not run on a GPU.

bench/kernels/pytorch.cc starts this script in an interpreter that perhaps has nothing but PyTorch, and sends it lines.
Each names a method of Server and its arguments. The reply is "done WORDS" or "error TEXT", and a zero byte.

The operations call ATen's operators directly, without modules or autograd. As in PyTorch's models, the residual and
the ReLU are separate passes. Each takes the benchmark's inputs and parameters, and returns its outputs by name.
"""

from __future__ import annotations

import ctypes
import gc
import itertools
import mmap
import socket
import statistics
import sys
import time
from collections.abc import Callable
from types import SimpleNamespace

try:
    import torch
except ImportError as error:
    IMPORT_ERROR = f"{sys.executable} cannot import it ({error})"
else:
    IMPORT_ERROR = ""
    aten = torch.ops.aten

SOCKET = 3  # kPythonSocket in bench/train/tasks/python_process.cc
M_TRIM_THRESHOLD, M_MMAP_MAX = -1, -4  # from malloc.h
WAKE_UP_SECONDS = 2e-3  # a shorter sample is repeated, because this process has slept and is slow at first
MAX_OVERHEAD = 0.5  # share of a call; above it, what remains after the subtraction is too uncertain
MAX_GPU_HERTZ = 3e9
RESERVE, MAX_DELAY_SECONDS = 1.5, 0.05  # as in bench/kernels/timer.cc


def conv2d_forward(a: SimpleNamespace) -> dict:
    return {"y": torch.conv2d(a.x, a.filter, None, a.stride, a.pad)}


def _conv2d_gradients(a: SimpleNamespace, x: torch.Tensor, weight: torch.Tensor, wanted: tuple[bool, ...]) -> tuple:
    geometry = (a.stride, a.stride), (a.pad, a.pad), (1, 1), False, (0, 0), 1
    return aten.convolution_backward.default(a.dy, x, weight, None, *geometry, wanted)


def conv2d_backward_input(a: SimpleNamespace) -> dict:
    return {"dx": _conv2d_gradients(a, a.like_dx, a.filter, (True, False, False))[0]}


def conv2d_backward_filter(a: SimpleNamespace) -> dict:
    return {"dfilter": _conv2d_gradients(a, a.x, a.like_dfilter, (False, True, False))[1]}


def _activated(a: SimpleNamespace, y: torch.Tensor) -> torch.Tensor:
    if a.residual is not None:
        y.add_(a.residual)
    return y.relu_() if a.relu else y


def _masked_dy(a: SimpleNamespace) -> torch.Tensor:
    return aten.threshold_backward.default(a.dy, a.y, 0) if a.relu else a.dy


def group_norm_forward(a: SimpleNamespace) -> dict:
    n, c, h, w = a.x.shape
    gamma, beta = (a.gamma, a.beta) if a.affine else (None, None)
    y, mean, rstd = torch.native_group_norm(a.x, gamma, beta, n, c, h * w, a.groups, a.eps)
    return {"y": _activated(a, y), "mean": mean, "rstd": rstd}


def group_norm_backward(a: SimpleNamespace) -> dict:
    n, c, h, w = a.x.shape
    dy, gamma, wanted = _masked_dy(a), a.gamma if a.affine else None, (True, bool(a.affine), bool(a.affine))
    dx, dgamma, dbeta = aten.native_group_norm_backward.default(
        dy, a.x, a.mean, a.rstd, gamma, n, c, h * w, a.groups, wanted
    )
    return {"dx": dx, "dresidual": dy, "dgamma": dgamma, "dbeta": dbeta}


def batch_norm_forward(a: SimpleNamespace) -> dict:
    y, mean, rstd = torch.native_batch_norm(a.x, a.gamma, a.beta, None, None, True, 0.1, a.eps)
    return {"y": _activated(a, y), "mean": mean, "rstd": rstd}


def batch_norm_inference(a: SimpleNamespace) -> dict:
    y, _, _ = torch.native_batch_norm(a.x, a.gamma, a.beta, a.mean, a.variance, False, 0.1, a.eps)
    return {"y": _activated(a, y)}


def batch_norm_backward(a: SimpleNamespace, is_training: bool = True) -> dict:
    dx, dgamma, dbeta = aten.native_batch_norm_backward.default(
        _masked_dy(a), a.x, a.gamma, a.mean, a.variance, a.mean, a.rstd, is_training, a.eps, (True, True, True)
    )
    return {"dx": dx, "dgamma": dgamma, "dbeta": dbeta}


OPERATIONS: dict[str, Callable[[SimpleNamespace], dict]] = {
    "conv2d/forward": conv2d_forward,
    "conv2d/backward_input": conv2d_backward_input,
    "conv2d/backward_filter": conv2d_backward_filter,
    "group_norm/forward": group_norm_forward,
    "group_norm/backward": group_norm_backward,
    "batch_norm/forward": batch_norm_forward,
    "batch_norm/inference": batch_norm_inference,
    "batch_norm/backward": batch_norm_backward,
    "batch_norm/backward_frozen": lambda a: batch_norm_backward(a, is_training=False),
}


def _shared_tensor(memory: mmap.mmap, offset: str, extents: str) -> torch.Tensor:
    """Returns a view of a vector, or of an NHWC array whose `extents` are n,c,h,w. The offset counts floats."""
    floats = torch.frombuffer(memory, dtype=torch.float32)[int(offset) :]
    if "," not in extents:
        return floats[: int(extents)]
    n, c, h, w = map(int, extents.split(","))
    return floats[: n * h * w * c].view(n, h, w, c).permute(0, 3, 1, 2)


class Row:
    """One operation, on copies of its inputs. `words` are NAME=NUMBER and NAME:in|out:OFFSET:EXTENTS."""

    def __init__(self, file: str, copies: str, device: str, layout: str, operation: str, *words: str) -> None:
        self._operation = OPERATIONS[operation]
        self._device = device
        self._layout = getattr(torch, layout)
        with open(file, "r+b") as opened:
            memory = mmap.mmap(opened.fileno(), 0)
        common: dict[str, object] = {"residual": None}
        self._inputs: dict[str, torch.Tensor] = {}
        self._outputs: dict[str, torch.Tensor] = {}
        for word in words:
            if "=" in word:
                name, number = word.split("=")
                common[name] = int(number) if number.isdigit() else float(number)
                continue
            name, role, offset, extents = word.split(":")
            (self._inputs if role == "in" else self._outputs)[name] = _shared_tensor(memory, offset, extents)
        # A convolution's gradient takes its shape and layout from an argument whose values are not read.
        common |= {f"like_{name}": self._empty_like(tensor) for name, tensor in self._outputs.items()}
        self._copies = [self._copy_inputs(common) for _ in range(int(copies))]
        first = {name: x for name, x in self._operation(self._copies[0]).items() if x is not None}
        self._results = [{name: x.clone() for name, x in first.items()} for _ in self._copies]
        self._turns = itertools.cycle(range(int(copies)))
        self._queueing_seconds = 0.0  # to enqueue one call, in the last sample
        self._minimal = self._shrunk(self._copies[0])

    def _shrunk(self, copy: SimpleNamespace) -> SimpleNamespace:
        """Returns the same arguments for one pixel, with one channel per group."""
        minimal = SimpleNamespace(**vars(copy) | {"pad": 0})
        c = getattr(copy, "groups", 1)
        for name, x in vars(copy).items():
            if isinstance(x, torch.Tensor):
                setattr(minimal, name, torch.ones((1, c, 1, 1) if x.dim() == 4 else c))
        return minimal

    def _overhead(self) -> float:
        """Returns the seconds that Python, dispatch and allocation add to a call on the CPU."""
        seconds = []
        for _ in range(9):
            start = time.perf_counter()
            self._operation(self._minimal)
            seconds.append(time.perf_counter() - start)
        return statistics.median(seconds)

    def why_not_timed(self) -> str:
        if self._device == "cpu":
            self._overhead()  # warms up
            if self._overhead() > MAX_OVERHEAD * self._awake_call(1):
                return "right, but too small to time beside Python's overhead"
        return ""

    def _empty_like(self, tensor: torch.Tensor) -> torch.Tensor:
        layout = self._layout if tensor.dim() == 4 else torch.contiguous_format
        return torch.empty(tensor.shape, device=self._device, memory_format=layout)

    def _copy_inputs(self, common: dict) -> SimpleNamespace:
        copy = SimpleNamespace(**common | {name: self._empty_like(x).copy_(x) for name, x in self._inputs.items()})
        if "variance" in self._inputs:
            copy.rstd = (copy.variance.double() + copy.eps).rsqrt().float()  # as the forward pass would have saved it
        return copy

    def check(self) -> None:
        """Runs once, and writes the outputs and the inputs to the shared memory."""
        copy = self._copies[0]
        results = self._operation(copy)
        if "variance" in self._outputs:
            results["variance"] = results["rstd"].double() ** -2 - copy.eps
        for name, shared in (self._inputs | self._outputs).items():
            shared.copy_((results[name] if name in self._outputs else getattr(copy, name)).reshape(shared.shape))

    def _call(self, calls: int) -> float:
        """Returns the host's time. A call reuses the memory of its copy's last results, as cold as its inputs."""
        results = self._results
        start = time.perf_counter()
        for turn in itertools.islice(self._turns, calls):
            results[turn].clear()
            results[turn] = self._operation(self._copies[turn])
        return time.perf_counter() - start

    def _awake_call(self, calls: int) -> float:
        awake = time.perf_counter() + WAKE_UP_SECONDS
        while True:
            seconds = self._call(calls)
            if time.perf_counter() > awake:
                return seconds

    def seconds(self, calls: int) -> float:
        """Returns the time of some calls, without PyTorch's overhead. A GPU is kept waiting until all are enqueued."""
        if self._device == "cpu":
            seconds = self._awake_call(calls)
            return seconds - min(calls * self._overhead(), MAX_OVERHEAD * seconds)
        start, end = torch.cuda.Event(enable_timing=True), torch.cuda.Event(enable_timing=True)
        torch.cuda._sleep(int(MAX_GPU_HERTZ * min(RESERVE * calls * self._queueing_seconds, MAX_DELAY_SECONDS)))
        start.record()
        self._queueing_seconds = self._call(calls) / calls
        end.record()
        end.synchronize()
        return start.elapsed_time(end) / 1000


class Server:
    """Has one method for each request, which returns the reply."""

    _row: Row

    def start(self) -> str:
        if IMPORT_ERROR:
            raise ImportError(IMPORT_ERROR)
        torch.set_num_threads(1)
        # PyTorch allocates its outputs. If glibc returned them to the system, every call would pay for page faults.
        libc = ctypes.CDLL(None)
        libc.mallopt(M_TRIM_THRESHOLD, 2**31 - 1)
        libc.mallopt(M_MMAP_MAX, 0)
        gc.disable()
        return torch.__version__

    def why_no_gpu(self) -> str:
        try:
            torch.ones(1, device="cuda").item()
        except (AssertionError, RuntimeError) as error:
            return f"PyTorch {torch.__version__} cannot use this GPU ({error}); name another with SKEWBENCH_PYTHON"
        return ""

    def load(self, *words: str) -> str:
        vars(self).pop("_row", None)  # frees its memory first
        self._row = Row(*words)
        return self._row.why_not_timed()

    def check(self) -> str:
        self._row.check()
        return ""

    def time(self, calls: str) -> str:
        return repr(self._row.seconds(int(calls)))


def main() -> None:
    """Answers requests until the benchmark closes the socket."""
    server, connection = Server(), socket.socket(fileno=SOCKET)
    for line in connection.makefile("r", encoding="utf-8"):
        request, *words = line.split()
        try:
            reply = f"done {getattr(server, request)(*words)}"
        except Exception as error:
            reply = f"error {str(error) or repr(error)}"
        connection.sendall(reply.replace("\n", " ").encode(errors="replace") + b"\0")


if __name__ == "__main__":
    main()
