"""Estimates the cost of runs from the measured speeds in training_costs.toml. A case is a dictionary of the driver's options."""

import math
from pathlib import Path
from typing import NamedTuple

from skewbench.analysis.report import result_table
from skewbench.analysis.sweeps.toml_file import read_toml

PATH = Path(__file__).resolve().parent / "training_costs.toml"


class Speed(NamedTuple):
    """Training samples per second on one core of a processor."""

    samples_per_second: float
    processor: str


class Estimate(NamedTuple):
    """Core-seconds, and the processors on which the speeds behind them were measured."""

    seconds: float
    processors: frozenset = frozenset()

    @property
    def hours(self):
        """The core-hours as text, with two digits."""
        rounded = float(f"{self.seconds / 3600:.2g}")
        return f"{rounded:,g}"

    @property
    def measured_on(self):
        """The processors as text."""
        return " and ".join(sorted(self.processors))

    def text(self):
        """Returns a phrase with the hours and the processors."""
        return f"an estimated {self.hours} core-hours, from speeds measured on {self.measured_on}"


UNKNOWN = Estimate(math.nan)


def total(estimates):
    """Returns the sum of a list of Estimates."""
    processors = frozenset(processor for one in estimates for processor in one.processors)
    return Estimate(sum(one.seconds for one in estimates), processors)


def _span(case, option, train):
    """Returns the training samples in a span that an option gives in epochs or as 118steps."""
    count, steps, _ = str(case.get(option, 1)).partition("steps")
    if steps:
        return float(count) * int(case["workers"]) * int(case["batch"])
    return float(count) * train


def _dataset_and_model(case):
    if "task" in case:
        name = result_table.task_name(case["task"])
        return name, name
    return case["dataset"], case.get("model")


class Costs:
    """The contents of training_costs.toml, or `content` in its place. Numbers are NaN where it lacks the dataset or the network."""

    def __init__(self, content=None):
        content = content or read_toml(PATH)
        self.datasets, self.flops = content["datasets"], content["flops"]
        self.speeds = {
            network: Speed(value, processor)
            for processor, measured in content["per_core"].items()
            for network, value in measured.items()
        }

    def _sizes(self, case):
        """Returns the training samples, test samples and image size of a case's dataset."""
        dataset, _ = _dataset_and_model(case)
        return self.datasets.get(dataset, [math.nan] * 3)

    def network(self, case):
        """Returns the key of a case's network, such as "lenet 32"."""
        _, model = _dataset_and_model(case)
        _, _, side = self._sizes(case)
        return f"{model} {side}"

    def samples(self, case):
        """Returns the number of samples that a case trains on."""
        train, _, _ = self._sizes(case)
        if math.isnan(train):
            return math.nan
        return _span(case, "epochs", train)

    def work(self, case):
        """Returns the work of a case in training samples. Evaluating a sample counts as a third of training on it."""
        train, test, _ = self._sizes(case)
        if math.isnan(train):
            return math.nan
        evaluations = self.samples(case) / _span(case, "eval-every", train) + 1
        whole = int(case["eval-full"])
        partial = max(0.0, evaluations - whole)
        models = min(int(case["workers"]), int(case.get("eval-workers", 64))) + 1  # plus the averaged model
        evaluated = models * (whole * test + partial * int(case.get("eval-samples", 2000)))
        return self.samples(case) + evaluated / 3

    def operations(self, case):
        """Returns the floating-point operations of a case."""
        return self.work(case) * self.flops.get(self.network(case), math.nan)

    def speed(self, network):
        """Returns the Speed of a network, or None. If it was not measured, it is scaled from the measured network closest in size."""
        if network in self.speeds:
            return self.speeds[network]
        if network not in self.flops:
            return None
        flops = self.flops[network]
        measured = [other for other in self.speeds if other in self.flops]
        closest = min(measured, key=lambda other: abs(math.log(self.flops[other] / flops)))
        samples_per_second, processor = self.speeds[closest]
        return Speed(samples_per_second * self.flops[closest] / flops, processor)

    def estimate(self, cases):
        """Returns the Estimate of these cases together, or UNKNOWN."""
        estimates = []
        for case in cases:
            speed = self.speed(self.network(case))
            if speed is None:
                return UNKNOWN
            estimates.append(Estimate(self.work(case) / speed.samples_per_second, frozenset([speed.processor])))
        return total(estimates)
