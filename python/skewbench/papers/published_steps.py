"""Reads RelaySum's runs on quadratics, seed by seed, from a row of results/published/relaysum_*_quadratics.csv."""

from __future__ import annotations

import math
from dataclasses import dataclass

from skewbench import Error
from skewbench.results import step_counts

RUN_LENGTH = 1.1  # ours, relative to the published count, so that a slightly larger count would show


@dataclass
class PublishedSteps:
    """The published runs behind one number. The last two fields are arguments of step_counts.count()."""

    steps: dict[int, int]  # by seed
    rates: dict[int, float]  # the learning rate that each seed ran with
    max_steps: int
    to_plateau: bool

    def options(self, seed: int) -> dict:
        """Returns the driver's options that differ between the seeds. On quadratics an epoch is one step."""
        return {"seed": seed, "lr": self.rates[seed], "epochs": math.ceil(RUN_LENGTH * self.steps[seed])}


def read(row: dict[str, str]) -> PublishedSteps:
    """Returns the runs that a row's `hyperparams` list. Raises Error if they are incomplete."""
    try:
        return _parse(row)
    except (KeyError, ValueError):
        raise Error(
            f"a published step count needs seeds, a tuned lr and steps for each, and max_steps in "
            f"{step_counts.MAX_STEPS}, not '{row.get('hyperparams', '')}'"
        ) from None


def _parse(row: dict[str, str]) -> PublishedSteps:
    fields = dict(field.split("=") for field in row["hyperparams"].split("; "))
    first, _, last = fields["seeds"].partition("-")
    seeds = range(int(first), int(last or first) + 1)
    steps = [int(text) for text in fields.get("steps by seed", row["value"]).split("|")]
    max_steps = int(fields["max_steps"])
    if max_steps not in step_counts.MAX_STEPS:
        raise ValueError(max_steps)
    to_plateau = row["metric"].startswith("steps to a plateau")
    factor = 1 if to_plateau else 2  # the authors' tune_fastest() reports half of the learning rate that it ran
    rates = [factor * float(text) for text in fields["tuned lr"].split("|")]
    if len(rates) == 1:
        rates *= len(seeds)
    if not len(seeds) == len(steps) == len(rates):
        raise ValueError(seeds)
    return PublishedSteps(dict(zip(seeds, steps)), dict(zip(seeds, rates)), max_steps, to_plateau)
