"""Training steps in PyTorch, for jobs/measure/bench_pytorch.py: python pytorch_steps.py BATCH cpu|cuda

Reads a network as `bench_train --turns` prints it, and answers with its number of parameters. Every further line is a request,
"STEPS channels_last|contiguous_format eager|graph fp32|tf32". The answer is the mean time of these steps in seconds: forward, backward
and update of one batch, with one thread. The CUDA half has not run on a GPU.
"""

import functools
import json
import sys
import time

import torch
from torch import nn

MODULES = {
    "conv": lambda c, k, size, stride, pad, bias: nn.Conv2d(c, k, size, stride, pad, bias=bias),
    "linear": lambda c, k: nn.Linear(c, k),
    "group_norm": lambda c, groups, affine: nn.GroupNorm(groups, c, affine=affine),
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


class Network(nn.Module):
    """The layers of bench/train/models/architecture.h. Activation 0 is the images, and layer i writes activation i + 1."""

    def __init__(self, layers):
        super().__init__()
        layers[-1]["loss_weight"] = 1
        self.wiring = [
            [layer.pop(key, None) for key in ("kind", "input", "residual", "relu", "loss_weight")] for layer in layers
        ]
        self.layers = nn.ModuleList(MODULES[kind](**arguments) for (kind, *_), arguments in zip(self.wiring, layers))
        self.last_reader = {source: i for i, (_, *sources, _, _) in enumerate(self.wiring) for source in sources}

    def forward(self, images, labels):
        """The loss. Activations are freed after their last use, as in a network written by hand."""
        kept, loss = {0: images}, 0
        for i, (module, (kind, source, residual, relu, loss_weight)) in enumerate(zip(self.layers, self.wiring)):
            x, other = (kept.pop(at, None) if self.last_reader[at] == i else kept.get(at) for at in (source, residual))
            if other is None:
                y = module(x.flatten(1) if kind == "linear" else x)
            elif kind == "concatenation":
                y = torch.cat((x, other), 1)
            else:
                y = module(x + other) if kind == "relu" else module(x) + other
            kept[i + 1] = torch.relu_(y) if relu else y
            if loss_weight:
                loss += loss_weight * nn.functional.cross_entropy(y, labels)
        return loss


def captured(step):
    """Returns a function that replays `step` as a CUDA graph. PyTorch requires the warm-up to run on a side stream."""
    torch.cuda.synchronize()
    with torch.cuda.stream(torch.cuda.Stream()):
        for _ in range(3):
            step()
    torch.cuda.synchronize()
    graph = torch.cuda.CUDAGraph()
    with torch.cuda.graph(graph):
        step()
    return lambda tensors_of=step: graph.replay()  # the graph does not keep its tensors alive


def main(batch, device):
    torch.set_num_threads(1)
    torch.backends.cudnn.benchmark = True
    text, wait = input(), torch.cuda.synchronize if device == "cuda" else lambda: None

    @functools.lru_cache(maxsize=None)
    def make_step(layout, mode, _precision):  # a graph keeps the precision of its capture
        torch.manual_seed(1)
        description, layout = json.loads(text), getattr(torch, layout)
        network = Network(description["layers"]).to(device, memory_format=layout)
        images = torch.randn(int(batch), *description["image"]).to(device, memory_format=layout)
        labels = torch.randint(10, (int(batch),), device=device)
        optimizer = torch.optim.SGD(network.parameters(), lr=1e-3, momentum=0.9, weight_decay=1e-4, nesterov=True)

        def step():
            network(images, labels).backward()
            optimizer.step()
            optimizer.zero_grad(set_to_none=True)  # a capture must start without gradients

        return captured(step) if mode == "graph" else step

    print(sum(parameter.numel() for parameter in Network(json.loads(text)["layers"]).parameters()), flush=True)
    for steps, layout, mode, precision in map(str.split, sys.stdin):
        torch.backends.cudnn.allow_tf32 = torch.backends.cuda.matmul.allow_tf32 = precision == "tf32"
        step = make_step(layout, mode, precision)
        wait()
        start = time.perf_counter()
        for _ in range(int(steps)):
            step()
        wait()
        print((time.perf_counter() - start) / int(steps), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
