"""LeNet-5, ResNet-20 and VGG-11 in PyTorch, as references for the models in bench/train/models/.

    skewbench train --task python/examples/networks.py:model=resnet20,norm=group --dataset fashion_mnist

They have the same flat vector as the built-in models, element for element, but PyTorch's default initial values.
They are written by hand so that networks_test.py checks the wiring as well as the kernels.
"""

import torch
from torch import nn

import skewbench

NORMS = {"none": nn.Identity, "group": lambda channels: nn.GroupNorm(2, channels), "batch": nn.BatchNorm2d}


def conv_norm(inputs: int, outputs: int, size: int, norm: str, stride: int = 1, pad: int = 0) -> nn.Module:
    conv = nn.Conv2d(inputs, outputs, size, stride, pad, bias=norm == "none")
    return nn.Sequential(conv.to(memory_format=torch.channels_last), NORMS[norm](outputs))


class FlattenPixels(nn.Module):
    """Flattens in the suite's order: height, width, channel."""

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return x.permute(0, 2, 3, 1).flatten(1)


def lenet5(channels: int, classes: int, norm: str) -> nn.Module:
    return nn.Sequential(
        conv_norm(channels, 6, 5, norm, pad=2),
        nn.ReLU(),
        nn.MaxPool2d(2),
        conv_norm(6, 16, 5, norm),
        nn.ReLU(),
        nn.MaxPool2d(2),
        FlattenPixels(),
        nn.LazyLinear(120),
        nn.ReLU(),
        nn.Linear(120, 84),
        nn.ReLU(),
        nn.Linear(84, classes),
    )


class Block(nn.Module):
    """A basic residual block. It halves the resolution where it doubles the channels."""

    def __init__(self, inputs, outputs, norm):
        super().__init__()
        stride = outputs // inputs
        self.shortcut = nn.Identity() if stride == 1 else conv_norm(inputs, outputs, 1, norm, stride)
        self.first = conv_norm(inputs, outputs, 3, norm, stride, pad=1)
        self.second = conv_norm(outputs, outputs, 3, norm, pad=1)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return (self.second(self.first(x).relu()) + self.shortcut(x)).relu()


def resnet20(channels: int, classes: int, norm: str) -> nn.Module:
    widths = [16] * 4 + [32] * 3 + [64] * 3
    blocks = [Block(inputs, outputs, norm) for inputs, outputs in zip(widths, widths[1:])]
    stem = conv_norm(channels, 16, 3, norm, pad=1)
    return nn.Sequential(stem, nn.ReLU(), *blocks, nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(64, classes))


def vgg11(channels: int, classes: int, norm: str) -> nn.Module:
    layers = []
    for stage in ([64], [128], [256, 256], [512, 512], [512, 512]):
        for width in stage:
            layers += [conv_norm(channels, width, 3, norm, pad=1), nn.ReLU()]
            channels = width
        layers.append(nn.MaxPool2d(2, ceil_mode=True))
    hidden = [nn.Dropout(), nn.LazyLinear(512), nn.ReLU(), nn.Dropout(), nn.Linear(512, 512), nn.ReLU()]
    return nn.Sequential(*layers, FlattenPixels(), *hidden, nn.Linear(512, classes))


MODELS = {"lenet5": lenet5, "resnet20": resnet20, "vgg11": vgg11}


def task(data, model="resnet20", norm="group") -> skewbench.TorchTask:
    """Returns the reference model for `--model MODEL --norm NORM`, on the suite's --dataset."""
    for name, value, known in (("model", model, MODELS), ("norm", norm, NORMS)):
        if value not in known:
            raise skewbench.Error(f"{name} must be one of {', '.join(known)}, not {value}")
    net = MODELS[model](data.shape[0], data.classes, norm)
    return skewbench.TorchTask(model=net, loss=nn.functional.cross_entropy, train=data.train, test=data.test)
