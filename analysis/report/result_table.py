"""A sweep's cases, and the cells of its table: one row per set of options, one column per skew, seeds within a cell."""

from __future__ import annotations  # Python 3.9

import math
import re
from dataclasses import dataclass

import numpy as np

from skewbench.analysis.runs.outcome import NOT_PART_OF_A_CASE, STATES

ROW_OPTIONS = ("algorithm", "norm", "topology")
METRICS = {"mean": "mean worker", "worst": "worst worker", "average": "averaged model", "top5": "mean worker's top 5"}
CLOCKS = {"measured": "training time", "virtual": "virtual time"}
OWN_CLOCK = re.compile(
    r"/(sample-time|latency|bandwidth|stream)="
)  # matches case strings that configure the virtual clock


@dataclass
class Cell:
    """The cases, one per seed, that share a row and a column."""

    cases: list

    @property
    def skew(self):
        return self.cases[0].options.get("skew", "")

    def accuracy(self, metric, last=1):
        """Returns the accuracy of each finished case that did not diverge."""
        return [case.numbers(metric, last) for case in self.cases if case.finished and case.state != "DIVERGED"]

    def accuracy_text(self, metric, last=1):
        """Formats the cell: 88.6, 88.6±0.2, 88.6±0.2 (2/3) if a seed is missing, (74.1) if unfinished, nan, or a state such as failed."""
        total = len(self.cases)
        diverged = sum(case.state == "DIVERGED" for case in self.cases)
        if diverged:  # a mean over the survivors would hide it
            return "diverged" if total == 1 else f"diverged {diverged}/{total}"
        if values := self.accuracy(metric, last):
            spread = f"±{np.std(values, ddof=1):.1f}" if len(values) > 1 and not np.isnan(values).any() else ""
            mean = round(
                float(np.mean(values)), 5
            )  # a tie such as 74.35 must round alike from a result file and from a CSV
            return f"{mean:.1f}{spread}" + (f" ({len(values)}/{total})" if len(values) < total else "")
        begun = [
            value
            for case in self.cases
            if case.state in ("RUNNING", "INTERRUPTED") and (value := case.numbers(metric)) is not None
        ]
        return f"({np.mean(begun):.1f})" if begun else worst_state(self.cases).lower()

    def loss_text(self):
        """Loss of the averaged model at the last evaluation, mean over finished seeds, for tasks without an accuracy."""
        if any(case.state == "DIVERGED" for case in self.cases):
            return "diverged"
        values = [case.run.rows["loss_of_average"][-1] for case in self.cases if case.finished]
        return f"{np.mean(values):.4g}" if values else worst_state(self.cases).lower()

    def cost_text(self, target, cost):
        """Formats the cost (`payload` or one of CLOCKS) until the mean worker first reached `target` percent.

        Examples: "-" if never, "- (1/3)" on one of three seeds, "12 MB (2/3)" on both seeds that have run, "↑1 MB ↓12 MB" on a star.
        """
        tried = [case for case in self.cases if case.run is not None]
        reached = [value for case in tried if (value := cost_to_target(case, target, cost)) is not None]
        if not tried:
            return worst_state(self.cases).lower()
        share = f" ({len(reached)}/{len(self.cases)})" if 0 < len(reached) < len(self.cases) else ""
        if len(reached) < len(tried):
            return "-" + share
        mean = np.mean(reached, axis=0)
        if np.ndim(mean):
            text = f"↑{bytes_text(mean[0])} ↓{bytes_text(mean[1])}"
        else:
            text = bytes_text(mean) if cost == "payload" else seconds_text(mean)
        marked = cost == "measured" and any(case.run.oversubscribed for case in tried)
        return text + ("*" if marked else "") + share

    def payload_text(self):
        """Bytes that a worker sent in the whole run, as the mean over workers and finished cases."""
        sent = [case.run.payload_per_worker()[-1] for case in self.cases if case.finished and case.state != "DIVERGED"]
        return bytes_text(np.mean(sent)) if sent else "-"

    @property
    def outdated(self):
        return any(case.outdated for case in self.cases)


def cost_to_target(case, target, cost):
    """Returns the cost at the first evaluation with a mean accuracy of at least `target` percent, without interpolation.

    Bytes on a star are [up, down]. Returns None if the target is never reached or the run diverged.
    """
    if case.run is None or case.run.evaluations == 0 or case.state == "DIVERGED":
        return None
    rows = np.flatnonzero(case.run.accuracy_percent() >= target)  # a NaN is never >= target
    if len(rows) == 0:
        return None
    if cost != "payload":
        return case.run.seconds(cost)[rows[0]]
    apart = case.run.payload_up_and_down()
    return (case.run.payload_per_worker() if apart is None else apart)[rows[0]]


def worst_state(cases):
    return min((case.state for case in cases), key=lambda state: STATES.index(state) if state in STATES else -1)


def sampling_notes(counts):
    """Returns a note if some workers were not evaluated. `counts` holds (evaluated workers, workers) of each run."""
    parts = [f"{evaluated} of {workers}" for evaluated, workers in sorted(set(counts)) if evaluated < workers]
    return [f"only a sample of the workers was evaluated: {', '.join(parts)}"] if parts else []


def tally(cases):
    """Counts the cases by state, as in "2 FAILED, 12 PASSED"."""
    states = [case.state for case in cases]
    return ", ".join(f"{states.count(state)} {state}" for state in STATES if state in states)


def verdict_text(cases):
    """Returns the worst state of the cases, with a count unless all share it."""
    worst = worst_state(cases)
    count = sum(case.state == worst for case in cases)
    return worst if count == len(cases) else f"{worst} {count}/{len(cases)}"


class Grid:
    """All cells of a sweep. `rows` are tuples with the values of `row_options`. `skews` are ordered from weakest to strongest.

    `metric`, one of METRICS, selects the accuracy for the figures and the summary. Tables show all of them, but top-5 only on request.
    `clock` is one of CLOCKS. It defaults to the virtual clock if any case configures it.
    """

    def __init__(self, cases, metric="mean", clock=None):
        self.cases = list(cases)
        self.metric, self.metrics = metric, [name for name in METRICS if name in (metric, "mean", "worst", "average")]
        untimed = any(
            case.finished and np.isnan(case.run.seconds()).all() for case in self.cases
        )  # lines of the campaign
        self.clock = clock or (
            "virtual" if untimed or any(OWN_CLOCK.search(case.case or "") for case in self.cases) else "measured"
        )
        self.row_options = (*ROW_OPTIONS, *_further_row_options(self.cases))
        cells = {}
        for case in self.cases:
            row = tuple(case.options.get(option, "") for option in self.row_options)
            cells.setdefault((row, case.options.get("skew", "")), []).append(case)
        self.cells = {
            place: Cell(sorted(cases, key=lambda case: _natural(case.options.get("seed", ""))))
            for place, cases in cells.items()
        }
        self.rows = sorted({row for row, _ in cells}, key=lambda row: [_natural(value) for value in row])
        self.skews = sorted({skew for _, skew in cells}, key=self._skew_order)

    def cell(self, row, skew):
        """Returns a Cell, or None if the sweep has no such case."""
        return self.cells.get((row, skew))

    def row_cases(self, row):
        return [case for (its_row, _), cell in self.cells.items() if its_row == row for case in cell.cases]

    def label_skew(self, skew):
        """Returns the mean of Run.label_skew() over the runs with this skew, or None if none has a class histogram."""
        values = [
            value
            for case in self.cases
            if case.options.get("skew") == skew
            and case.run is not None
            and (value := case.run.label_skew()) is not None
        ]
        return float(np.mean(values)) if values else None

    def without_classes(self):
        """Returns whether there are runs and none has a finite accuracy, as with quadratics."""
        runs = [case.run for case in self.cases if case.run is not None and case.run.evaluations > 0]
        return bool(runs) and not any(np.isfinite(run.rows["accuracy_of_average"]).any() for run in runs)

    def constant_options(self):
        """Returns the options that have the same value in all cases."""
        first = max((case.options for case in self.cases), key=len, default={})
        return {
            key: value
            for key, value in first.items()
            if all(case.options.get(key, value) == value for case in self.cases)
        }

    def _skew_order(self, skew):
        """Sort key: iid first, then by measured skew if known, then by family and strength."""
        name, _, argument = skew.partition(":")
        strength = number(argument)
        if strength is not None and name.startswith("dirichlet"):
            strength = -strength  # a smaller concentration is a stronger skew
        measured = self.label_skew(skew)
        return (name != "iid", measured if measured is not None else 1.0, name, strength or 0.0, argument)


def _further_row_options(cases):
    """Returns the other options that vary between cases. An option that a case lacks, as with older drivers, does not count as varying."""
    values = {}
    for case in cases:
        for key, value in case.options.items():
            values.setdefault(key, set()).add(value)
    known = {*ROW_OPTIONS, "skew", "seed", "task", *NOT_PART_OF_A_CASE}  # `model` names the task too
    further = sorted(key for key, found in values.items() if len(found) > 1 and key not in known)
    return [key for key in further if key != "lr" or not _rates_are_tuned(cases, further)]


def _rates_are_tuned(cases, further):
    """Returns whether each cell and seed has one learning rate, and listing it as an option would split rows."""

    def count(*options):
        return len({tuple(case.options.get(option) for option in options) for case in cases})

    others = [*ROW_OPTIONS, *(key for key in further if key != "lr")]
    return count(*others, "skew", "seed") == count(*others, "skew", "seed", "lr") and count(*others) < count(
        *others, "lr"
    )


def number(text):
    """Parses a finite float, or returns None."""
    try:
        value = float(text)
    except ValueError:
        return None
    return value if math.isfinite(value) else None


def task_name(text):
    """Returns a PyTorch task with its arguments, but without the folder that a sweep states and the digits that a result has."""
    return re.sub(r"^[^:]*?([^/:]+\.py)(@\w+)?", r"\1", text)


def same(left, right):
    """Compares two option values, numerically if possible (0.10 equals 0.1), and tasks by task_name(). Either may be None."""
    if left is None or right is None or left == right:
        return left == right
    if ".py" in left and not ("@" in left and "@" in right):
        return task_name(left) == task_name(right)
    left = number(left)
    return left is not None and left == number(right)


def _natural(text):
    value = number(text)
    return (1, 0.0, text) if value is None else (0, value, text)


def bytes_text(count):
    """Formats bytes in decimal units with three digits, such as 1.23 MB."""
    for unit in ("B", "kB", "MB", "GB", "TB"):
        if abs(count) < 999.5 or unit == "TB":
            break
        count /= 1000
    return f"{count:.0f} B" if unit == "B" else f"{count:.3g} {unit}"


def seconds_text(seconds):
    return f"{seconds:.1f} s" if seconds < 100 else f"{seconds:.0f} s"
