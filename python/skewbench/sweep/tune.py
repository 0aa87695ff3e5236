"""Searches the learning rates of a sweep with a [tune] table, and writes them to FILE.rates.toml (docs/sweeps.md).

The best one gives the highest final mean worker accuracy or, on quadratics, the fewest steps to the target.
Trials at 100 %, and other tasks without an accuracy, compare the averaged model's loss. A diverged run ranks last.
"""

from __future__ import annotations

import functools
import math
import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from skewbench import Error, atomic_file, file_names, paths, user_sources
from skewbench.file_names import LAUNCH
from skewbench.launch import cleanup
from skewbench.launch.progress import say
from skewbench.names import Selection
from skewbench.paths import WORK
from skewbench.results import user_code
from skewbench.results.outcome import Outcome
from skewbench.sweep import current_task
from skewbench.sweep.case import Case
from skewbench.sweep.expansion import ask_defaults, cases_of
from skewbench.sweep.sweep_file import SweepFile
from skewbench.sweep.task import Task

FOLDER = WORK / "results/tuning"
MIN_TRIALS = 4  # of climb(): its start, both neighbours, and a much lower index
MAX_MOVES = 30  # along the grid, before a search gives up
TUNING_SEED = 100  # of a new [tune] table, unless the sweep reports that seed
HOLDOUT_FRACTION = 0.1  # of the training set, unless [tune] states a holdout
MAX_HOLDOUT = 10_000  # enough for a standard error of half a point
# The options that decide the size of the training set, and a model that fits it. Some norms need several samples.
DATA_OPTIONS = ("dataset", "data", "task", "model", "seed", "device")


class TrialScore(NamedTuple):
    """The quality of a trial: a sort key, of which larger is better, and the same as text."""

    key: tuple
    text: str


class NotTried(Exception):
    """The search needs the score at the grid index in args[0]."""


def rate_at(rates: list[float], index: int) -> float:
    """Returns the learning rate at a grid index. The grid extends beyond both ends by its outermost ratio."""
    if 0 <= index < len(rates):
        return rates[index]
    if index < 0:
        end, inner, steps = rates[0], rates[1], -index
    else:
        end, inner, steps = rates[-1], rates[-2], index - len(rates) + 1
    return float(f"{end * (end / inner) ** steps:.4g}")


def climb(score: Callable[[int], object], start: int) -> int:
    """Climbs from `start` to an index that scores better than both neighbours. Ties go to the lower index.

    A much lower index must score worse too, because unstable learning rates can form a second peak.
    """
    best = lowest = start
    for _ in range(MAX_MOVES):
        lowest = min(lowest, best - 1)
        for index in (best - 1, best + 1, lowest - 3):
            if (score(index), -index) > (score(best), -best):
                best = index
                break
        else:
            return best
    raise Error(
        f"no learning rate is better than its neighbours after {MAX_MOVES} moves along the grid; "
        "state lr in the case's [[grid]], or remove the [tune] table"
    )


def trial_score(outcome: Outcome) -> TrialScore:
    """Returns the score of a finished trial."""
    if outcome.state == "DIVERGED":
        return TrialScore((-math.inf,), "diverged")
    run = outcome.required_run
    loss = run.rows["loss_of_average"][-1]
    steps = run.steps_to_optimum()
    if math.isfinite(steps):
        return TrialScore((-steps, 0), f"{steps:g} steps")
    if math.isinf(steps):  # it missed the target
        return TrialScore((-steps, -loss), f"{steps:g} steps")
    accuracy = float(run.accuracy_percent()[-1])
    if accuracy == 100:  # as on a small holdout, where many learning rates tie
        return TrialScore((accuracy, -loss), f"100.00 % and loss {loss:.4g}")
    if not math.isnan(accuracy):
        return TrialScore((accuracy,), f"{accuracy:.2f} %")
    return TrialScore((-math.inf if math.isnan(loss) else -loss,), f"loss {loss:.4g}")


def with_tune_table(file: SweepFile, holdout: int | None, selection: Selection) -> SweepFile:
    """Returns the sweep with a [tune] table. If it had none, one is appended to its file.

    The new table's trials validate on `holdout` training samples, or on the default number.
    Raises Error, without changing the file, if its table has another holdout, or if `selection` has nothing to tune.
    """
    if "tune" in file.content and holdout not in (None, file.tune.get("holdout")):
        raise Error(f"{file.path} already has a [tune] table; set holdout = {holdout} there, or omit --holdout")
    choices = [choice for choice in file.choices if "lr" not in choice | file.overrides]
    if not choices:
        raise Error(f"{file.path} has no learning rate to tune, because each [[grid]] or --set states 'lr'")
    table = {} if "tune" in file.content else _tune_table(file, choices, holdout)
    if table:
        file = file.with_content({"tune": table})
    keys = list(file.rate_keys())
    if not any(key in selection for key in keys):
        raise selection.nothing_left(f"learning rate of {file.path}", example=keys[0])
    if table:
        _check_writable(file)
        lines = "".join(f"{name} = {value}\n" for name, value in table.items())
        atomic_file.append_text(paths.find(file.path), f"\n[tune]\n{lines}")
        say(f"Added a [tune] table to {file.path}.")
    return file


def _tune_table(file: SweepFile, choices: list[dict], holdout: int | None) -> dict:
    """Returns a table with a grid around the current learning rate of the first of `choices`."""
    stated = {} if holdout is None else {"holdout": holdout}
    rate = float(cases_of(file, [choice | stated for choice in choices])[0].config["lr"])
    table: dict = {"lr": [float(f"{factor * rate:g}") for factor in (0.5, 1, 2)], **stated}
    seeds = [(file.defaults | choice).get("seed") for choice in file.choices]
    if None not in seeds:
        table["seed"] = max(TUNING_SEED, *(int(str(seed)) + 1 for seed in seeds))
    return table


def _check_writable(file: SweepFile) -> None:
    path = file.rates_path
    assert path, "a sweep that is tuned has a rates file"
    if not os.access(path if path.exists() else path.parent, os.W_OK):
        raise Error(f"{path} cannot be written: copy the sweep file to a folder of your own")


@functools.cache  # searches on the same data share their run
def _scratch_folder() -> Path:
    return Path(cleanup.process_folder())


def trial_case(file: SweepFile, choice: dict, rate: float) -> Case:
    """Returns the case that tries a learning rate for a choice."""
    (case,) = cases_of(file.for_trials(), [choice | file.tune | {"lr": rate}])
    return case


class Search:
    """The search for one learning rate. `key` names it in the rates file, and `choice` holds its [[grid]] values."""

    def __init__(self, file: SweepFile, key: str, choice: dict):
        _check_writable(file)
        self.file = file
        self.key = key
        self.options = {name: value for name, value in choice.items() if name not in LAUNCH}
        self.holdout: dict[str, int] = {}  # the option, if the search chooses it
        self.dependents: list[Search] = []  # the searches that start from this one's result
        self.start = len(file.rates) // 2
        self.scores: dict[int, TrialScore] = {}
        self.sources: set[user_sources.Source] = set()  # those that the trials have read

    def start_at(self, rate: float) -> None:
        """Makes the search start at the grid index that is closest to a learning rate."""
        indices = range(-MAX_MOVES, len(self.file.rates) + MAX_MOVES)
        self.start = min(indices, key=lambda index: abs(math.log(self._rate(index) / rate)))

    def next_tasks(self) -> list[Task]:
        """Climbs as far as the known scores allow. Returns the next trial or, at the top, those of the dependents."""
        if self.file.needs_holdout(self.options) and not self.holdout:
            return self._measure_training_set()
        try:
            best = climb(self._known_score, self.start)
        except NotTried as missing:
            return [self._trial(missing.args[0])]
        self._save(best)
        return self._start_dependents(best)

    def _rate(self, index: int) -> float:
        return rate_at(self.file.rates, index)

    def _known_score(self, index: int) -> tuple:
        if index not in self.scores:
            raise NotTried(index)
        return self.scores[index].key

    def _measure_training_set(self) -> list[Task]:
        """Returns the first trial, with the holdout set, or a run of one step that sets it.

        A user's task is only built, because its model or metrics may fail on a small holdout. Any other case needs
        the run. So does a task that cannot be built, whose run then reports the error.
        """

        def hold_out_from(samples: int) -> list[Task]:
            self.holdout = {"holdout": min(math.ceil(HOLDOUT_FRACTION * samples), MAX_HOLDOUT)}
            return self.next_tasks()

        def record(_task: Task, outcome: Outcome) -> list[Task]:
            if not outcome.finished:
                return self._start_dependents(self.start)
            rows = outcome.required_run.rows
            return hold_out_from(round(rows["samples"][-1] / rows["epoch"][-1]) + 1)  # it has held out one

        trial = self.file.defaults | self.options | self.file.tune | self.file.for_trials().overrides
        options = {name: trial[name] for name in DATA_OPTIONS if name in trial}
        options |= {"workers": 1, "batch": 1, "epochs": "1steps", "holdout": 1}
        (case,) = cases_of(SweepFile({"name": self.file.name, "grid": [options]}, path=self.file.path), [options])
        if samples := current_task.built(case).training_samples:
            return hold_out_from(samples)
        case.label = "the size of the training set"
        log = FOLDER / self.file.name / f"{case.stem}.log"
        log.parent.mkdir(parents=True, exist_ok=True)
        return [Task(case, _scratch_folder(), then=record, log=log, shows_accuracy=False)]

    def _trial(self, index: int) -> Task:
        def record(_task: Task, outcome: Outcome) -> list[Task]:
            if not outcome.finished:
                return self._start_dependents(self.start)
            if outcome.edited:
                raise Error(f"the sources of {self.key} were edited during a trial{user_code.edits_text([outcome])}")
            self.sources.update(outcome.required_run.user_sources)
            self.scores[index] = trial_score(outcome)
            return self.next_tasks()

        case = trial_case(self.file, self.options | self.holdout, self._rate(index))
        case.stem = file_names.stem(case.name, case.config, [*self.options, "lr"])
        short_key = re.sub(r"\b(algorithm|skew|topology)=", "", self.key)  # their values are unambiguous
        case.label = f"{short_key} lr={self._rate(index):g}"
        table = self.file.content
        return Task(case, FOLDER / table["name"], table.get("ranks"), table.get("timeout"), record, again=True)

    def _start_dependents(self, index: int) -> list[Task]:
        tasks = []
        for dependent in self.dependents:
            dependent.start = index
            tasks += dependent.next_tasks()
        return tasks

    def _save(self, best: int) -> None:
        say(f"chose lr {self._rate(best):g} for {self.key}")
        ask_defaults(self.file, {self.key: self.file.rate_keys()[self.key]})
        if self.key in self.file.tuned():  # a concurrent search has finished first
            return
        tried = ", ".join(f"{self._rate(index):g}: {score.text}" for index, score in sorted(self.scores.items()))
        self.file.save_rate(self.key, self._rate(best), tried, self.sources)


def most_similar(key: str, others: list[str]) -> str:
    """Returns the key that shares the most values with `key`, and the last on a tie. Seeds do not count."""
    values = {value for value in key.split() if not value.startswith("seed=")}
    return max(reversed(others), key=lambda other: len(values.intersection(other.split())))


def first_trials(file: SweepFile, choices: dict[str, dict]) -> list[Task]:
    """Returns the first trials of the searches for {key: choice}. Raises Error if the rates file is not writable.

    A search waits for the most similar earlier case and starts at its learning rate, so the results do not depend on
    --jobs. The searches of a claim all start in the middle of the grid, because two claims that share a case must
    find the same learning rate.
    """
    recorded = {rate.key: rate.value for rate in file.recorded_rates()}
    tuned = {key: rate for key, rate in recorded.items() if key not in choices} | file.tuned()
    searches: dict[str, Search] = {}
    ready = []
    for key, choice in choices.items():
        if key in recorded:
            say(file.why_untuned(key))
        search = Search(file, key, choice)
        earlier = [] if "finding" in file.content else [*tuned, *searches]
        predecessor = most_similar(key, earlier) if earlier else None
        if predecessor in tuned:
            search.start_at(tuned[predecessor])
        if predecessor in searches:
            searches[predecessor].dependents.append(search)
        else:
            ready.append(search)
        searches[key] = search
    return [task for search in ready for task in search.next_tasks()]
