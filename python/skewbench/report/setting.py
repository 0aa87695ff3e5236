"""Says what the cases of a table have in common, for a caption that must stand alone in a paper."""

from __future__ import annotations

from skewbench.names import counted
from skewbench.report import methods
from skewbench.report.layout import listed
from skewbench.report.result_table import Grid

# Any other value, such as a user's file, is shown as it is.
PUBLISHED_NAMES = {
    "ag_news": "AG News",
    "cifar10": "CIFAR-10",
    "cifar100": "CIFAR-100",
    "fashion_mnist": "Fashion-MNIST",
    "alexnet": "AlexNet",
    "googlenet": "GoogLeNet",
    "lenet": "LeNet",
    "lenet5": "LeNet-5",
    "lenet5_unpadded": "LeNet-5 (unpadded)",
    "logistic": "Logistic regression",
    "mlp": "MLP",
    "resnet18": "ResNet-18",
    "resnet20": "ResNet-20",
    "resnet50": "ResNet-50",
    "resnet152": "ResNet-152",
    "vgg11": "VGG-11",
    "vgg19": "VGG-19",
}


def text(grid: Grid) -> str:
    """Returns a sentence such as "MLP on Fashion-MNIST, 16 workers, 300 steps, batch size 32."."""

    def shared(option: str) -> str:
        values = grid.values(option)
        return values[0] if len(values) == 1 else ""

    def named(option: str) -> str:
        return listed([PUBLISHED_NAMES.get(value, value) for value in grid.values(option)] or ["?"])

    task = named("model")
    if shared("norm") not in ("", "none", "own"):
        task += f" with {shared('norm').removesuffix('_norm')} norm"
    if grid.values("dataset") != grid.values("model"):
        task += " on the task's own data" if shared("dataset") == "own" else f" on {named('dataset')}"
    parts = [task]
    if grid.varied and shared("algorithm"):
        parts.append(methods.name(shared("algorithm")))
    if shared("topology") not in ("", "none"):
        parts.append(f"topology {methods.topology_name(shared('topology'))}")
    if shared("workers"):
        parts.append(counted(int(shared("workers")), "worker"))
    if length := shared("epochs"):
        parts.append(length.replace("steps", " steps") if "steps" in length else counted(float(length), "epoch"))
    if shared("batch"):
        parts.append(f"batch size {shared('batch')}")
    return f"{', '.join(parts)}."
