"""The task that serve_test.py trains. Each rank runs $SKEWBENCH_EVENT in its twentieth training batch."""

import os

import torch
from torch import nn

import skewbench

RANK_ENVIRONMENT = dict(
    line.partition("=")[::2] for line in open(f"/proc/{os.getppid()}/environ", errors="replace").read().split("\0")
)
RANK = int(RANK_ENVIRONMENT.get("OMPI_COMM_WORLD_RANK") or RANK_ENVIRONMENT.get("PMI_RANK", 0))


class Logistic(nn.Linear):
    """The PyTorch version of --model logistic."""

    def reset_parameters(self):
        nn.init.zeros_(self.weight)
        nn.init.zeros_(self.bias)

    def forward(self, images):
        return super().forward(images.permute(0, 2, 3, 1).flatten(1))


def is_shared(tensor):
    """Returns whether the tensor is in an arena."""
    ranges = [line.split()[0].split("-") for line in open("/proc/self/maps") if "memfd:skewbench" in line]
    return any(int(start, 16) <= tensor.data_ptr() < int(end, 16) for start, end in ranges)


def task(data, kind="own", classes=4):
    if kind == "own":
        inputs = torch.randn(124, 4)
        samples = list(zip(inputs, inputs[:, :classes].argmax(1)))
        train, test = samples[:84], samples[84:]
        model = nn.Sequential(nn.Linear(4, 16), nn.BatchNorm1d(16), nn.Dropout(0.2), nn.Linear(16, 4))
    else:
        model = Logistic(torch.Size(data.shape).numel(), data.classes)
        train, test = (
            part if kind == "feed" else torch.utils.data.Subset(part, range(len(part)))
            for part in (data.train, data.test)
        )
    addresses = []

    def count_batch(model, _):
        if len(addresses) == 20:
            return
        if model.training and (addresses or is_shared(next(model.parameters()))):  # not the probes at the start
            weight = next(model.parameters())
            addresses.append(weight.data_ptr())
            if len(addresses) == 20:
                exec(os.environ.get("SKEWBENCH_EVENT", ""), {**globals(), "weight": weight, "addresses": addresses})

    model.register_forward_pre_hook(count_batch)
    exec(os.environ.get("ON_LOADING", ""))
    return skewbench.TorchTask(model, nn.functional.cross_entropy, train, test)
