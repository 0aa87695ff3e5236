"""The contents of a training run, and the metrics that follow from them. results_file.py reads it from a file."""

from __future__ import annotations

import functools
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np

from skewbench import Error, paths, user_sources
from skewbench.file_names import full_name, run_id
from skewbench.option_values import group_size

# The datasets with a row for each evaluation: element type and second axis ("" for none).
COLUMNS = {
    "epoch": (float, ""),
    "step": (int, ""),
    "samples": (int, ""),
    "train_loss": (float, ""),
    "evaluated_samples": (int, ""),
    "full": (int, ""),
    "loss": (float, "evaluated workers"),
    "accuracy": (float, "evaluated workers"),
    "accuracy_top5": (float, "evaluated workers"),
    "loss_of_average": (float, ""),
    "accuracy_of_average": (float, ""),
    "consensus_distance": (float, ""),
    "payload_bytes": (int, "workers"),
    "wire_bytes": (int, "workers"),
    "seconds_compute": (float, "ranks"),
    "seconds_exchange": (float, "ranks"),
    "seconds_wait": (float, "ranks"),
    "seconds_mix": (float, "ranks"),
    "seconds_evaluation": (float, "ranks"),
    "seconds_total": (float, ""),
}
AFTER_GOSSIP = "accuracy_after_gossip"
CLOCK = "virtual_seconds"  # in the group `recorded`
SHARE, STALENESS = "share_of_updates", "staleness"  # in that group, if workers are sampled, absent or asynchronous
METRIC_PREFIX, OF_AVERAGE = "metric_", "_of_average"  # around the name of a task's own metric in that group
OWN_PREFIX, OWN_SAMPLES = "own_", "own_samples"  # the scores of --eval-own in that group, and what they are based on
# The target above the lowest loss. It is 1e-6 in RelaySum's figure 2, whose functions lack the factor 1/2 of ours.
SUBOPTIMALITY = 0.5e-6
# Describes the runs of has_old_clock() in messages.
OLD_CLOCK = "made with an older network model, which overstated latencies; train them again for their times"


def has_old_clock(config: Mapping[str, str]) -> bool:
    """Returns whether a result is from before latencies overlapped, which came with the option --network.

    Its simulated times are wrong. Its other values are right.
    """
    return "network" not in config


@dataclass
class Run:
    """One result file, with E evaluations. docs/schema.md explains every value."""

    path: Path
    state: str  # complete, running (its process is alive) or interrupted
    case: str  # the case string
    verdict: str
    started: str  # ISO 8601, UTC
    config: dict[str, str]  # every option of the driver, and the launch settings of its variant
    environment: dict[str, str]
    rows: dict[str, np.ndarray]  # the datasets of COLUMNS, each [E] or [E, second axis]
    recorded: dict[str, np.ndarray]  # each [E, workers]: the simulated time and the algorithm's statistics
    descriptions: dict[str, str]  # of the values in `recorded`
    evaluated_workers: np.ndarray
    class_histogram: np.ndarray | None = None  # [workers, classes]
    accuracy_by_class: np.ndarray | None = None  # [E, classes] of the averaged model; not in older and stored runs
    file_edges: np.ndarray | None = None  # [edges, 4] of a graph from a file, whose name does not define them
    topology: dict[str, str] = field(default_factory=dict)
    model: dict[str, str] = field(default_factory=dict)
    reason: str = ""  # for the verdict
    ended: str = ""
    host: str = ""
    pid: int = 0

    @property
    def name(self) -> str:
        """The case string, followed by the variant if there is one."""
        return full_name(self.case, self.config)

    @property
    def id(self) -> str:
        """The 8 hex digits that end its file name."""
        return run_id(self.name)

    @property
    def evaluations(self) -> int:
        return len(self.rows["epoch"])

    @property
    def worker_counts(self) -> tuple[int, int]:
        """(evaluated workers, all workers)"""
        return len(self.evaluated_workers), int(self.config["workers"])

    @property
    def has_old_clock(self) -> bool:
        return has_old_clock(self.config)

    @property
    def mean_route(self) -> str:
        """The simulated all-reduce algorithm, such as "hub:3". Empty without an all-reduce, and for a stored run."""
        return self.topology.get("mean_route", "")

    @property
    def comm_trace(self) -> str:
        """The trace of --comm-trace, as in comm/topology/comm_trace.h. Raises Error for a run without it."""
        if "timetable" not in self.environment:
            raise Error(f"{paths.relative(self.path)} lacks the communication trace of run {self.id}; train it again")
        return self.environment["timetable"]

    @property
    def oversubscribed(self) -> bool:
        return self.environment.get("oversubscribed") == "yes"

    @property
    def force_resumed(self) -> bool:
        """Whether `--if-changed resume` loaded a checkpoint that did not match the run's program or inputs."""
        history = self.environment.get("continued", "")
        return "has changed" in history or "have changed" in history

    @functools.cached_property
    def user_sources(self) -> list[user_sources.Source]:
        """The checksums of the user's modules and task."""
        return user_sources.parse(self.environment.get("user_sources", ""))

    @property
    def diverged(self) -> bool:
        return self.verdict == "DIVERGED"

    def lacks_model(self, wanted: str | None) -> bool:
        """Returns whether --save-model `wanted` would have stored a model that this run has not. None is "none"."""
        if wanted in (None, "none") or self.diverged:
            return False
        return self.environment.get("save_model") not in (wanted, "all")

    @property
    def lowest_loss(self) -> float:
        """The loss at the optimum of quadratics, or NaN for any other task."""
        return float(self.model.get("lowest_loss", "nan"))

    def accuracy_of_workers(self, metric: str = "mean") -> np.ndarray:
        """[E, evaluated workers] in %; top-5 for the metric "top5". "own" has the workers of own_scores()."""
        if metric == "own":
            return 100 * self.own_scores("accuracy")
        return 100 * self.rows["accuracy_top5" if metric == "top5" else "accuracy"]

    def accuracy_percent(self, metric: str = "mean") -> np.ndarray:
        """[E] in %: of the "mean" or "worst" worker, the "average" model, or mean "top5" or "own". NaN propagates.

        "worst_class" is the averaged model's, among the classes that have test samples.
        """
        if metric == "worst_class":
            if self.accuracy_by_class is None:
                return np.full(self.evaluations, np.nan)
            return 100 * np.fmin.reduce(self.accuracy_by_class, axis=1, initial=np.nan)
        if metric == "average":
            return 100 * self.rows["accuracy_of_average"]
        if metric == "worst":
            return self.accuracy_of_workers().min(axis=1)
        return self.accuracy_of_workers(metric).mean(axis=1)

    def worst_to_end(self) -> np.ndarray:
        """[E] in %: the minimum over workers of their mean accuracy from each evaluation to the last one."""
        sums = np.cumsum(self.accuracy_of_workers()[::-1], axis=0)[::-1]
        return sums.min(axis=1) / np.arange(self.evaluations, 0, -1)

    @property
    def metric_names(self) -> list[str]:
        """The names in the task's metrics=, apart from the accuracy."""
        names = [name.removeprefix(METRIC_PREFIX) for name in self.recorded if name.startswith(METRIC_PREFIX)]
        return sorted(name for name in names if not name.endswith(OF_AVERAGE))

    def metric_of_workers(self, name: str) -> np.ndarray:
        """[E, evaluated workers] for one of `metric_names`."""
        return self.recorded[METRIC_PREFIX + name][:, self.evaluated_workers]

    def metric_of_average(self, name: str) -> np.ndarray:
        """[E] for one of `metric_names`: its value for the averaged model."""
        return self.recorded[METRIC_PREFIX + name + OF_AVERAGE][:, 0]

    @property
    def own_score_names(self) -> list[str]:
        """What --eval-own has recorded: "accuracy", "loss" and "metric_NAME". Empty without that option."""
        if self.config.get("eval-own") != "true":
            return []
        names = [name for name in self.recorded if name.startswith(OWN_PREFIX) and name != OWN_SAMPLES]
        return sorted(name.removeprefix(OWN_PREFIX) for name in names)

    def own_scores(self, name: str) -> np.ndarray:
        """[E, workers that have own test samples] for one of `own_score_names`. For another name, NaN [E, 1]."""
        if name not in self.own_score_names or not self.recorded[OWN_SAMPLES].any():
            return np.full((self.evaluations, 1), np.nan)
        return self.recorded[OWN_PREFIX + name][:, self.recorded[OWN_SAMPLES].any(axis=0)]

    def recorded_means(self) -> dict[str, np.ndarray]:
        """Each of `recorded` as [E], the mean over the workers. Workers that were not scored are left out.

        The staleness is weighted by the shares of the workers that have delivered an update.
        """
        means = {name: values.mean(axis=1) for name, values in self.recorded.items()}
        if SHARE in self.recorded and STALENESS in self.recorded:
            weights = np.where(np.isnan(self.recorded[STALENESS]), 0, self.recorded[SHARE])
            staleness = np.nan_to_num(self.recorded[STALENESS])
            with np.errstate(invalid="ignore"):  # NaN before the first update
                means[STALENESS] = (weights * staleness).sum(axis=1) / weights.sum(axis=1)
        for name in self.metric_names:
            means[METRIC_PREFIX + name] = self.metric_of_workers(name).mean(axis=1)
            means[METRIC_PREFIX + name + OF_AVERAGE] = self.metric_of_average(name)
        for name in self.own_score_names:
            means[OWN_PREFIX + name] = self.own_scores(name).mean(axis=1)
        if AFTER_GOSSIP in self.recorded:  # NaN for other workers, and before the last step
            means[AFTER_GOSSIP] = np.ma.masked_invalid(self.recorded[AFTER_GOSSIP]).mean(axis=1).filled(np.nan)
        return means

    def payload_per_worker(self) -> np.ndarray:
        """[E] bytes sent so far, mean over all workers."""
        return self.rows["payload_bytes"].mean(axis=1)

    def group_size(self) -> int:
        """The workers of a group, if the topology links groups. Otherwise 1."""
        return group_size(self.config["algorithm"])

    def payload_up_and_down(self) -> np.ndarray | None:
        """[E, 2] bytes so far to and from the centre of a star, mean over the leaves. None on other topologies."""
        if self.topology.get("name") != "star" or self.group_size() > 1:
            return None
        centre = self.rows["payload_bytes"][:, 0]
        leaves = self.rows["payload_bytes"][:, 1:]
        return np.stack([leaves.mean(axis=1), centre / leaves.shape[1]], axis=1)

    def seconds(self, clock: str = "measured") -> np.ndarray:
        """[E] seconds so far: "measured" wall time without evaluation, or the slowest worker's "simulated" time.

        Times that the run lacks are NaN, and so are those of the old clock.
        """
        if clock != "simulated":
            return self.rows["seconds_total"] - self.rows["seconds_evaluation"].max(axis=1)
        if CLOCK not in self.recorded or self.has_old_clock:
            return np.full(self.evaluations, np.nan)
        return self.recorded[CLOCK].max(axis=1)

    def steps_to_optimum(self) -> float:
        """Step of the first evaluation at which the averaged model's loss is within SUBOPTIMALITY of the optimum.

        It is infinite if there is none, and NaN if the optimum is unknown.
        """
        excess = self.rows["loss_of_average"] - self.lowest_loss
        if np.isnan(excess).all():
            return np.nan
        steps = self.rows["step"][excess <= SUBOPTIMALITY]
        return float(steps[0]) if len(steps) else np.inf

    def label_skew(self) -> float | None:
        """Mean total variation distance between a worker's classes and those of all. None without classes."""
        histogram = self.class_histogram
        if histogram is None or histogram.sum() == 0:
            return None
        with_samples = histogram[histogram.sum(axis=1) > 0]
        own = with_samples / with_samples.sum(axis=1, keepdims=True)
        overall = histogram.sum(axis=0) / histogram.sum()
        return float(0.5 * np.abs(own - overall).sum(axis=1).mean())
