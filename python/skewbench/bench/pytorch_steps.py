"""The training steps of `bench_train --turns`, in PyTorch. The CUDA half has not run on a GPU."""

from __future__ import annotations

import contextlib
import sys
import time
from collections.abc import Callable

import torch
from torch import nn


class EvoNorm(nn.Module):
    """EvoNorm-S0, as kernels/evo_norm/evo_norm.h defines it."""

    def __init__(self, c: int, groups: int):
        super().__init__()
        self.groups = groups
        self.scale = nn.Parameter(torch.ones(c))
        self.shift = nn.Parameter(torch.zeros(c))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        variance = x.unflatten(1, (self.groups, -1)).var((2, 3, 4))
        factor = torch.rsqrt(variance + 1e-5).repeat_interleave(x.shape[1] // self.groups, 1) * self.scale
        return torch.addcmul(self.shift[:, None, None], nn.functional.silu(x), factor[:, :, None, None])


MODULES = {
    "conv": lambda c, k, size, stride, pad, bias: nn.Conv2d(c, k, size, stride, pad, bias=bias),
    "linear": lambda c, k: nn.Linear(c, k),
    "group_norm": lambda c, groups, affine: nn.GroupNorm(groups, c, affine=affine),
    "batch_norm": lambda c, affine: nn.BatchNorm2d(c, affine=affine),
    "evo_norm": EvoNorm,
    "max": lambda window, stride, pad, ceil: nn.MaxPool2d(window, stride, pad, ceil_mode=ceil),
    "average": lambda window, stride, pad, ceil: nn.AvgPool2d(
        window, stride, pad, ceil_mode=ceil, count_include_pad=False
    ),
    "global_average": lambda **_: nn.AdaptiveAvgPool2d(1),
    "response_norm": nn.LocalResponseNorm,
    "dropout": nn.Dropout,
    "relu": nn.ReLU,
    "concatenation": nn.Identity,
}


class Layer(nn.Module):
    """A layer of bench/train/models/architecture.h. `input` and `residual` are the numbers of activations."""

    def __init__(
        self,
        kind: str,
        input: int | None = None,
        residual: int | None = None,
        relu: bool = False,
        loss_weight: float = 0,
        **arguments: object,
    ):
        super().__init__()
        self.kind, self.relu, self.loss_weight = kind, relu, loss_weight
        self.sources = (input, residual)
        self.module = MODULES[kind](**arguments)

    def forward(self, x: torch.Tensor, other: torch.Tensor | None) -> torch.Tensor:
        if other is None:
            y = self.module(x.flatten(1) if self.kind == "linear" else x)
        elif self.kind == "concatenation":
            y = torch.cat((x, other), 1)
        elif self.kind == "relu":
            y = self.module(x + other)
        else:
            y = self.module(x) + other
        return torch.relu_(y) if self.relu else y


class Model(nn.Module):
    """Activation 0 is the images, and layer i writes activation i + 1."""

    def __init__(self, layers: list[dict]):
        super().__init__()
        self.layers = nn.ModuleList(Layer(**layer) for layer in layers)
        self.layers[-1].loss_weight = 1
        self.last_reader = {source: i for i, layer in enumerate(self.layers) for source in layer.sources}

    def forward(self, images: torch.Tensor, labels: torch.Tensor) -> torch.Tensor:
        """Returns the loss. Activations are freed after their last use, as in a model written by hand."""
        activations = {0: images}
        loss = 0
        for i, layer in enumerate(self.layers):
            # forward() skips the hooks of a call, which a model written by hand would not have for this wrapper.
            activations[i + 1] = layer.forward(*(activations.get(source) for source in layer.sources))
            for source in layer.sources:
                if self.last_reader[source] == i:
                    activations.pop(source, None)
            if layer.loss_weight:
                loss += layer.loss_weight * nn.functional.cross_entropy(activations[i + 1], labels)
        return loss


def _captured(step: Callable) -> Callable:
    """Returns a function that replays `step` as a CUDA graph. PyTorch requires the warm-up to run on a side stream."""
    torch.cuda.synchronize()
    with torch.cuda.stream(torch.cuda.Stream()):
        for _ in range(3):
            step()
    torch.cuda.synchronize()
    graph = torch.cuda.CUDAGraph()
    with torch.cuda.graph(graph):
        step()
    return lambda keep_alive=step: graph.replay()  # the graph does not keep its tensors alive


def _set_precision(precision: str) -> None:
    torch.backends.cudnn.allow_tf32 = precision == "tf32"
    torch.backends.cuda.matmul.allow_tf32 = precision == "tf32"


def has_bf16() -> bool:
    """Whether the processor has instructions for bf16. PyTorch's substitute is far slower than float32."""
    return torch.ops.mkldnn._is_mkldnn_bf16_supported()


def make_step(description: dict, batch: int, device: str, layout: str, mode: str, precision: str) -> Callable:
    """Returns a function for the forward pass, backward pass and update of one batch, with one thread."""
    torch.set_num_threads(1)
    torch.manual_seed(1)
    torch.backends.cudnn.benchmark = True
    _set_precision(precision)  # a graph keeps the precision of its capture
    torch_device = "cuda" if device == "cuda" else "cpu"
    memory_format = getattr(torch, layout)
    model = Model(description["layers"]).to(torch_device, memory_format=memory_format)
    parameters = sum(parameter.numel() for parameter in model.parameters())
    if parameters != description["parameters"]:
        sys.exit(f"the model has {description['parameters']} parameters here and {parameters} in PyTorch")
    images = torch.randn(batch, *description["image"]).to(torch_device, memory_format=memory_format)
    labels = torch.randint(10, (batch,), device=torch_device)
    optimizer = torch.optim.SGD(model.parameters(), lr=1e-3, momentum=0.9, weight_decay=1e-4, nesterov=True)

    if mode == "compiled":
        model.compile(dynamic=False)

    def step() -> None:
        with torch.autocast("cpu", torch.bfloat16) if precision == "bf16" else contextlib.nullcontext():
            loss = model(images, labels)
        loss.backward()
        optimizer.step()
        optimizer.zero_grad(set_to_none=True)  # a capture must start without gradients

    return _captured(step) if mode == "graph" else step


def seconds_per_step(step: Callable, device: str, precision: str, steps: int) -> float:
    """Returns the mean time of some steps."""
    _set_precision(precision)
    if device == "cuda":
        torch.cuda.synchronize()
    start = time.perf_counter()
    for _ in range(steps):
        step()
    if device == "cuda":
        torch.cuda.synchronize()
    return (time.perf_counter() - start) / steps
