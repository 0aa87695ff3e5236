"""Arranges the cases of a sweep in a grid: a row for each set of options, a column for each skew, seeds in a cell."""

from __future__ import annotations

import math
import re
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass

import numpy as np

from skewbench.file_names import LAUNCH
from skewbench.option_values import NOT_PART_OF_A_CASE
from skewbench.report import cost_range, stopping
from skewbench.report.cost_range import Range
from skewbench.report.layout import bytes_text, time_text
from skewbench.results.outcome import CHOSEN_BY_CASE, STATES, Outcome, state_text
from skewbench.results.run import Run
from skewbench.results.stored import StoredRun

METRICS = {
    "mean": "mean worker",
    "worst": "worst worker",
    "average": "averaged model",
    "worst_class": "averaged model's worst class",
    "top5": "mean worker's top 5",
    "own": "mean worker on its own test samples",
}
CLOCKS = {"measured": "training time", "simulated": "simulated time"}
CLOCK_OPTIONS = ("sample-time", "network", "mean-route", "latency", "bandwidth", "stream")  # of the simulation
MAIN_OPTIONS = ("algorithm", "norm", "topology")
STRONGER_IF_SMALLER = ("dirichlet", "dirichlet-published", "classes", "quantity")  # skews, by their argument
WITHOUT_LABEL_SKEW = ("noise", "rotation", "quantity")  # what label_skew() measures there is sampling noise


@dataclass
class Cell:
    """The cases that differ only in their seed."""

    cases: list[Outcome]

    @property
    def runs(self) -> list[Run]:
        """The runs that have an evaluation, finished or not."""
        return [case.run for case in self.cases if case.run is not None and case.run.evaluations > 0]

    @property
    def diverged(self) -> int:
        """The number of seeds that diverged."""
        return sum(case.state == "DIVERGED" for case in self.cases)

    @property
    def finished(self) -> list[Run]:
        """The finished runs. There are none if any seed diverged, because a mean over the others would hide that."""
        if self.diverged:
            return []
        return [case.required_run for case in self.cases if case.finished]

    @property
    def drawn(self) -> list[Run]:
        """The runs of its curve: those that have finished or diverged. Without any, the unfinished ones."""
        return [case.required_run for case in self.cases if case.finished] or self.runs

    @property
    def is_in_progress(self) -> bool:
        """Whether some seed has an evaluation, and none has finished, diverged or failed."""
        has_ended = any(case.finished or case.state in ("DIVERGED", "FAILED") for case in self.cases)
        return bool(self.runs) and not has_ended

    def accuracies(self, metric: str) -> list[float]:
        """Returns the last accuracy of each finished run, in percent."""
        return [run.accuracy_percent(metric)[-1] for run in self.finished]

    def accuracy_text(self, metric: str) -> str:
        """Returns "88.6" for one seed, "88.6±0.2" for several, "(74.1)" before any has finished, or a state."""
        if self.is_in_progress:
            latest = [run.accuracy_percent(metric)[-1] for run in self.runs]
            return f"({np.mean(latest):.1f})"
        values = self.accuracies(metric)
        if not values:
            return self._state_text()
        mean = round(float(np.mean(values)), 5)  # a tie such as 74.35 must round alike from a result file and a CSV
        text = f"{mean:.1f}"
        if len(values) > 1 and not math.isnan(mean):
            text += f"±{np.std(values, ddof=1):.1f}"
        return text

    def loss_text(self) -> str:
        """Returns the last loss of the averaged model, as the mean over seeds."""
        losses = self.losses()
        if not losses:
            return self._state_text()
        return f"{np.mean(losses):.4g}"

    def metric_text(self, name: str, averaged_model: bool) -> str:
        """Returns the last value of a task's own metric, for the averaged model or the mean worker."""
        if not self.finished:
            return self._state_text()
        if any(name not in run.metric_names for run in self.finished):
            return "-"
        if averaged_model:
            values = [run.metric_of_average(name)[-1] for run in self.finished]
        else:
            values = [run.metric_of_workers(name)[-1].mean() for run in self.finished]
        return self._mean_text(values)

    def _mean_text(self, values: list[float]) -> str:
        text = f"{np.mean(values):.4g}"
        if len(values) > 1 and np.isfinite(values).all():
            text += f"±{np.std(values, ddof=1):.2g}"
        return text

    def own_text(self, name: str) -> str:
        """Returns the last score of the mean worker on its own test samples. An accuracy is in percent."""
        if not self.finished:
            return self._state_text()
        if any(name not in run.own_score_names for run in self.finished):
            return "-"
        if name == "accuracy":
            return self.accuracy_text("own")
        return self._mean_text([run.own_scores(name)[-1].mean() for run in self.finished])

    def payload_text(self) -> str:
        """Returns the bytes that a worker sent in the whole run, as the mean over workers and seeds."""
        sent = self.payloads()
        return bytes_text(float(np.mean(sent))) if sent else "-"

    def cost_range(self, target: float, cost: str, metric: str = "mean") -> Range | None:
        """Returns the range of cost_text(), or None if it has no number. Bytes on a star are up plus down."""
        runs = self.finished
        if not runs or any(stopping.reaching(run, target, metric) is None for run in runs):
            return None
        mean = np.mean([_cost_at_target(run, target, cost, metric) for run in runs], axis=0)
        return Range(*mean.reshape(2, -1).sum(axis=1)) if np.isfinite(mean).all() else None

    def losses(self) -> list[float]:
        """Returns the last loss of the averaged model in each finished run."""
        return [run.rows["loss_of_average"][-1] for run in self.finished]

    def payloads(self) -> list[float]:
        """Returns the mean bytes sent per worker in each finished run."""
        return [run.payload_per_worker()[-1] for run in self.finished]

    def cost_text(self, target: float, cost: str, metric: str = "mean") -> str:
        """Returns the `cost`, "payload" or one of CLOCKS, until the accuracy `metric` reached `target`."""
        if not self.finished:
            return self._state_text()
        if cost == "simulated" and any(run.has_old_clock for run in self.finished):
            return "-"
        reached = [run for run in self.finished if stopping.reaching(run, target, metric) is not None]
        missed = [run for run in self.finished if stopping.reaching(run, target, metric) is None]
        stops = list(filter(None, map(stopping.stopped_at, missed)))
        if len(stops) == len(self.finished):  # with their full length, they might have reached it
            return f"stopped at {stops[0]}"
        if not reached and not stops:
            return "not reached"
        if len(reached) < len(self.finished):  # a mean over only the successful seeds would be biased
            stopped = f", {len(stops)} stopped at {stops[0]}" if stops else ""
            return f"reached by {len(reached)} of {len(self.finished)}{stopped}"

        mean = np.mean([_cost_at_target(run, target, cost, metric) for run in reached], axis=0)
        if mean.ndim == 1:
            text = Range(*mean).text(time_text if cost in CLOCKS else bytes_text)
        else:
            text = f"↑{Range(*mean[:, 0]).text(bytes_text)} ↓{Range(*mean[:, 1]).text(bytes_text)}"
        if cost == "measured" and any(run.oversubscribed for run in reached):
            text += "*"
        return text

    def _state_text(self) -> str:
        if self.diverged and len(self.cases) > 1:
            return f"diverged {self.diverged}/{len(self.cases)}"
        return state_text(worst_state(self.cases))


def _cost_at_target(run: Run, target: float, cost: str, metric: str) -> np.ndarray:
    """Returns the cost at both ends of its range. Bytes on a star are [up, down] at each."""
    ends = cost_range.ends(run.rows["step"], stopping.reaching(run, target, metric) or 0)
    if cost in CLOCKS:
        return np.where(run.rows["step"][ends] > 0, run.seconds(cost)[ends], 0)
    up_and_down = run.payload_up_and_down()
    if up_and_down is not None:
        return up_and_down[ends]
    return run.payload_per_worker()[ends]


@dataclass
class Row:
    """The cases that differ only in skew and seed."""

    options: dict[str, str]  # MAIN_OPTIONS, and those that vary in the grid
    cells: dict[str, Cell]  # by skew


class Grid:
    """All cases of a sweep, as `rows` and `skews`, the weakest skew first.

    `metric`, a key of METRICS, is the accuracy that figures and the answer show.
    `clock` is a key of CLOCKS. By default it is simulated if a case sets that clock or has no measured times.
    """

    def __init__(self, cases: Iterable[Outcome], metric: str = "mean", clock: str | None = None) -> None:
        self.cases = sorted(cases, key=lambda case: _natural(case.options.get("seed", "")))
        self.runs = Cell(self.cases).runs
        self.metric = metric
        self.clock = clock or self._default_clock()
        self.skews = sorted({case.options.get("skew", "") for case in self.cases}, key=self._skew_order)

        names = _row_options(self.cases)
        # These differ between the cases, but not within a cell, and are not among the options of a row.
        self.chosen = [name for name in CHOSEN_BY_CASE if name not in names and len(self.values(name)) > 1]
        rows: dict[tuple, Row] = {}
        for case in self.cases:
            options = {name: case.options.get(name, "") for name in names}
            row = rows.setdefault(tuple(map(_natural, options.values())), Row(options, {}))
            row.cells.setdefault(case.options.get("skew", ""), Cell([])).cases.append(case)
        self.rows = [rows[key] for key in sorted(rows)]
        self.varied = [name for name in names if len({row.options[name] for row in self.rows}) > 1]
        sizes = Counter(len(cell.cases) for cell in self.cells)
        self.usual_seeds = max(sizes, key=lambda size: (sizes[size], size), default=0)

    @property
    def cells(self) -> list[Cell]:
        return [cell for row in self.rows for cell in row.cells.values()]

    @property
    def has_accuracy(self) -> bool:
        """False for tasks without classes, such as quadratics."""
        return not self.runs or any(np.isfinite(run.rows["accuracy_of_average"]).any() for run in self.runs)

    @property
    def stops_at_target(self) -> bool:
        """Whether any case has --stop-at, so that final accuracies and losses do not rank the cases."""
        return bool(set(self.values("stop-at")) - {"none"})

    @property
    def stop_accuracies(self) -> dict[str, float]:
        """The lowest accuracy of --stop-at in %, by skew. The suite's stored runs do not set it."""
        found = defaultdict(list)
        for case in self.cases:
            if case.run is None or (isinstance(case.run, StoredRun) and case.run.is_shipped):
                continue
            if (percent := stopping.accuracy(case.run)) is not None:
                found[case.options.get("skew", "")].append(percent)
        return {skew: min(percents) for skew, percents in found.items()}

    @property
    def cost_metric(self) -> str:
        """The key of METRICS whose accuracy must reach the target of a cost. --stop-at tests the averaged model."""
        return "average" if self.stop_accuracies else "mean"

    @property
    def timed_runs(self) -> list[Run]:
        """The runs whose times on `clock` may be shown."""
        return [run for run in self.runs if self.clock != "simulated" or not run.has_old_clock]

    @property
    def has_times(self) -> bool:
        """False if there are runs, but none of them is among `timed_runs`."""
        return bool(self.timed_runs) or not self.runs

    @property
    def metric_names(self) -> list[str]:
        """The tasks' own metrics."""
        return sorted({name for run in self.runs for name in run.metric_names})

    @property
    def own_score_names(self) -> list[str]:
        """The values that runs with --eval-own have recorded."""
        return sorted({name for run in self.runs for name in run.own_score_names})

    def metric_name(self, metric: str | None = None) -> str:
        """Returns a key of METRICS in words, by default the grid's. The worst of a sample is "worst of 64"."""
        metric = metric or self.metric
        size = sample_size(self.runs) if metric == "worst" else ""
        return f"worst of {size}" if size else METRICS[metric]

    def values(self, option: str) -> list[str]:
        """Returns the distinct values of an option, in order."""
        return sorted({case.options[option] for case in self.cases if option in case.options}, key=_natural)

    def seed_mark(self, cell: Cell) -> str:
        """Returns " (2/3)" if a cell's numbers lack some of its seeds, or " (n=2)" if it has not `usual_seeds`."""
        seeds = len(cell.runs if cell.is_in_progress else cell.finished)
        if 0 < seeds < len(cell.cases):
            return f" ({seeds}/{len(cell.cases)})"
        return "" if seeds in (0, self.usual_seeds) else f" (n={seeds})"

    def seed_notes(self) -> list[str]:
        """Explains the marks of seed_mark() that occur."""
        marks = "".join(map(self.seed_mark, self.cells))
        notes = []
        if "/" in marks:
            has_started = any(cell.is_in_progress and "/" in self.seed_mark(cell) for cell in self.cells)
            notes.append(
                "(k/n): only k of n seeds have finished" + ("; (value) (k/n): k have started" if has_started else "")
            )
        if "n=" in marks:
            notes.append(f"(n=k): the cell has k seeds; cells without a mark have {self.usual_seeds}")
        return notes

    def label_skew(self, skew: str) -> float | None:
        """Returns the mean of Run.label_skew() over the runs with this skew, or None if none has classes."""
        cases = [case for case in self.cases if case.options.get("skew") == skew]
        distances = [run.label_skew() for run in Cell(cases).runs]
        measured = [distance for distance in distances if distance is not None]
        return float(np.mean(measured)) if measured else None

    def _default_clock(self) -> str:
        is_set = any(f"/{option}=" in case.case for case in self.cases for option in CLOCK_OPTIONS)
        is_untimed = any(np.isnan(run.seconds()).all() for run in self.runs)  # as stored runs are
        return "simulated" if is_set or is_untimed else "measured"

    def _skew_order(self, skew: str) -> tuple:
        """Sorts iid first, then by measured skew if it is known, then by family and strength."""
        family, _, argument = skew.partition(":")
        strength = number(argument) or 0.0
        if family in STRONGER_IF_SMALLER:
            strength = -strength
        measured = 0.0 if family in WITHOUT_LABEL_SKEW else self.label_skew(skew)
        return family != "iid", 1.0 if measured is None else measured, family, strength, argument


def _row_options(cases: list[Outcome]) -> list[str]:
    """Returns MAIN_OPTIONS, and the other options that vary among the cases that have them."""
    values = defaultdict(set)
    for case in cases:
        for name, value in case.options.items():
            values[name].add(value)
    # A run from before an option existed differs from every case whose string names that option.
    # So does a case without a launch setting from one that has it.
    for name in values:
        if name in LAUNCH and any(name not in case.options for case in cases):
            values[name].add("")
        is_named = any(f"/{name}=" in case.case for case in cases)
        if is_named and any(case.run is not None and name not in case.options for case in cases):
            values[name].add("")
    ignored = {*MAIN_OPTIONS, *NOT_PART_OF_A_CASE, "skew", "seed", "task"}  # `model` names the task too
    varied = [name for name in values.keys() - ignored if len(values[name]) > 1]
    # Rows are sorted in this order. Options that were tuned for each number of workers must not shuffle those.
    options = [*MAIN_OPTIONS, *sorted(varied, key=lambda name: (name != "workers", name))]

    def combinations(*names: str) -> int:
        return len({tuple(case.options.get(name, "") for name in names) for case in cases})

    # A value that is tuned or chosen for each cell would put each cell in its own row.
    # What the driver has chosen follows from the other options, so it needs no column either.
    for name in (*CHOSEN_BY_CASE, "lr"):
        others = [other for other in options if other != name]
        if others == options or combinations(*others, "skew") < combinations(*options, "skew"):
            continue
        is_default = name != "lr" and not any(case.states(name) for case in cases)
        if is_default or combinations(*others) < combinations(*options):
            options = others
    return options


def worst_state(cases: Iterable[Outcome]) -> str:
    """Returns the state that comes first in STATES. One that is not listed there counts as worse than all."""
    return min((case.state for case in cases), key=_state_order)


def tally(cases: Iterable[Outcome]) -> str:
    """Counts the cases by state, as in "2 failed, 12 finished"."""
    counts = Counter(case.state for case in cases)
    return ", ".join(f"{counts[state]} {state_text(state)}" for state in sorted(counts, key=_state_order))


def _state_order(state: str) -> int:
    return STATES.index(state) if state in STATES else -1


def sampling_notes(counts: Iterable[tuple[int, int]]) -> list[str]:
    """Returns a note if some workers were not evaluated. `counts` holds (evaluated workers, workers) of each run."""
    parts = [f"{evaluated} of {workers}" for evaluated, workers in sorted(set(counts)) if evaluated < workers]
    return [f"only a sample of the workers was evaluated: {', '.join(parts)}"] if parts else []


def sample_size(runs: Iterable[Run]) -> str:
    """Returns how many workers the runs evaluated, as count_range() does, or "" if each evaluated all of them."""
    counts = {run.worker_counts for run in runs}
    is_sampled = any(evaluated < workers for evaluated, workers in counts)
    return count_range(evaluated for evaluated, _ in counts) if is_sampled else ""


def driver_warnings(runs: Iterable[Run]) -> list[str]:
    """Returns the distinct warnings that the driver has recorded in these runs."""
    return sorted({run.environment.get("warning", "") for run in runs} - {""})


def count_range(counts: Iterable[int]) -> str:
    """Returns "3" if all counts are 3, or else a range such as "2 to 5"."""
    lowest, *others = sorted(set(counts))
    return f"{lowest} to {others[-1]}" if others else str(lowest)


def number(text: str) -> float | None:
    """Parses a finite number, or returns None."""
    try:
        value = float(text)
    except ValueError:
        return None
    return value if math.isfinite(value) else None


def _natural(text: str) -> tuple:
    """Sorts numbers by their value, and before words. That holds within a text too, as in 300steps or every=10."""
    if number(text) is not None:
        return ("", number(text)), text
    parts = re.split(r"(\d+(?:\.\d+)?)", text)  # the numbers are at the odd places
    return tuple(float(part) if place % 2 else part for place, part in enumerate(parts)), text
