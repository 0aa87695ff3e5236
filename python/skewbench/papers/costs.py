"""Estimates the cost of runs from the speeds in training_costs.toml. A case is a dictionary of the driver's options."""

from __future__ import annotations

import math
from dataclasses import dataclass

from skewbench.option_values import task_name
from skewbench.paths import PACKAGE
from skewbench.toml_file import read_toml

PATH = PACKAGE / "papers/training_costs.toml"


@dataclass
class Estimate:
    """Core-seconds, or NaN, and the processors on which the speeds behind them were measured."""

    seconds: float
    processors: frozenset[str] = frozenset()

    @property
    def hours(self) -> str:
        """The core-hours with two digits, or a dash."""
        if math.isnan(self.seconds):
            return "-"
        rounded = float(f"{self.seconds / 3600:.2g}")
        return f"{rounded:,g}"

    @property
    def measured_on(self) -> str:
        return " and ".join(sorted(self.processors))

    def text(self) -> str:
        return f"an estimated {self.hours} core-hours on CPUs, from speeds measured on {self.measured_on}"


class Costs:
    """The contents of training_costs.toml, or `content` in its place. What it lacks gives NaN."""

    def __init__(self, content: dict | None = None) -> None:
        content = content or read_toml(PATH)
        self.datasets = content["datasets"]
        self.flops = content["flops"]
        self.speeds: dict[str, tuple[float, str]] = {}  # model: (training samples a second on a core, processor)
        for processor, measured in content["per_core"].items():
            self.speeds |= {model: (speed, processor) for model, speed in measured.items()}

    def estimate(self, cases: list[dict]) -> Estimate:
        """Returns the cost of these cases together."""
        seconds, processors = 0.0, set()
        for case in cases:
            model = self._model_key(case)
            if model not in self.speeds and model not in self.flops:
                return Estimate(math.nan)
            speed, processor = self._speed(model)
            seconds += self._work(case) / speed
            processors.add(processor)
        return Estimate(seconds, frozenset(processors))

    def _speed(self, model: str) -> tuple[float, str]:
        """A model that was not measured is scaled from the measured one closest in size."""
        if model in self.speeds:
            return self.speeds[model]
        factors = {other: self.flops[other] / self.flops[model] for other in self.speeds if other in self.flops}
        closest = min(factors, key=lambda other: abs(math.log(factors[other])))
        speed, processor = self.speeds[closest]
        return speed * factors[closest], processor

    def _sizes(self, case: dict) -> list[float]:
        """Returns the training samples, test samples and image size of a case's dataset."""
        dataset = task_name(case["task"]) if "task" in case else case["dataset"]
        return self.datasets.get(dataset, [math.nan] * 3)

    def _model_key(self, case: dict) -> str:
        model = task_name(case["task"]) if "task" in case else case.get("model")
        _, _, image_size = self._sizes(case)
        return f"{model} {image_size}"

    def _work(self, case: dict) -> float:
        """Returns the work of a case in training samples. Evaluating a sample counts as a third of training on it."""
        train, test, _ = self._sizes(case)
        if math.isnan(train):
            return math.nan
        trained = _samples_in(case, "epochs", train)
        evaluations = trained / _samples_in(case, "eval-every", train) + 1
        whole = min(int(case["eval-full"]), math.ceil(evaluations))
        partial = max(0.0, evaluations - whole)
        models = min(int(case["workers"]), int(case.get("eval-workers", 64))) + 1  # with the averaged model
        evaluated = models * (whole * test + partial * int(case.get("eval-samples", 2000)))
        return trained + evaluated / 3


def _samples_in(case: dict, option: str, epoch: float) -> float:
    """Returns the training samples in a span that an option gives in epochs, as 118steps, as 30s or as 10%."""
    span = str(case.get(option, 1))
    if span.endswith("steps"):
        return float(span.removesuffix("steps")) * int(case["workers"]) * int(case["batch"])
    if span.endswith(("s", "%")):  # the number of such evaluations is not known, so only the last one counts
        return math.inf
    return float(span) * epoch
