"""Finds or trains the runs of a race, and times them. jobs/leaderboard/rules.toml has the rules."""

from __future__ import annotations

import math
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np

from skewbench import Error, paths
from skewbench.cases import case_state, driver, inputs, sweep_cases
from skewbench.cases.case import Case
from skewbench.cases.expansion import Sweep, cases_of
from skewbench.report import race
from skewbench.results import stored
from skewbench.results.outcome import Outcome
from skewbench.results.results_file import Run, read_run
from skewbench.run import launch, replay, sweeps
from skewbench.run.runner import Runner
from skewbench.spinner import Spinner
from skewbench.sweeps.leaderboard_rules import Entry, Rules, Target, Workload, setting_text
from skewbench.sweeps.sweep_file import SweepFile

PROBE_STEPS = 20
LOSS_TOLERANCE = 1e-5  # relative; other processors round differently
EVALUATIONS_IN_A_DECADE = 24  # they lie 10 % apart


@dataclass
class Start:
    """One setting of an entry, with one seed."""

    entry: Entry
    setting: dict
    case: Case


class Field:
    """The runs that some entries need on one workload. A stored run counts before one of the user's own."""

    def __init__(self, workload: Workload, stated: list[tuple[Entry, dict, dict]]):
        """`stated` has each run's entry, setting and options. Raises Error if the driver refuses one."""
        self.workload = workload
        self.folder = sweep_cases.RUNS / workload.sweep
        grid = [options | {"timetable": True} for _, _, options in stated]
        file = SweepFile({"name": workload.sweep, "reason": "the race", "grid": grid}, path="the race")
        self.starts = []
        for (entry, setting, _), case in zip(stated, cases_of(file, grid)):
            self.starts.append(Start(entry, setting, case))
        self._stored = stored.outcomes(workload.sweep)

    @staticmethod
    def of_entries(workload: Workload, entries: list[Entry], rules: Rules) -> Field:
        """Returns the runs of the race itself."""
        stated = []
        for entry in entries:
            for setting in entry.settings.get(workload.name, []):
                stated += [(entry, setting, workload.case(setting, seed)) for seed in rules.seeds]
        return Field(workload, stated)

    @staticmethod
    def for_target(workload: Workload, reference: Entry, rules: Rules) -> Field:
        """Returns the runs that set the target."""
        settings = reference.settings[workload.name]
        stated = [(reference, each, workload.case_for_target(each, rules.target_seed)) for each in settings]
        return Field(workload, stated)

    def unstored(self) -> list[Start]:
        return [start for start in self.starts if start.case.name not in self._stored]

    def due(self, runner: Runner) -> list[Start]:
        """Returns the runs that have to be trained, each once."""
        now = case_state.Folder(self.folder)
        distinct = {start.case.name: start for start in self.unstored()}.values()
        return [start for start in distinct if runner.is_due(sweep_cases.find_case(self.folder, start.case, now))]

    def train(self, runner: Runner) -> None:
        """Trains what is due. A runner that stores also stores the user's finished runs."""
        starts = self.unstored() if runner.settings.store else self.due(runner)
        for start in starts:
            start.case.label = f"{start.entry.name}, {self._number_of(start)}, seed {start.case.config['seed']}"
        cases = {start.case.name: start.case for start in starts}
        if cases:
            sweeps.run(runner, Sweep(self.workload.sweep, ranks=1, cases=list(cases.values())))

    def runs(self) -> list[Run]:
        """Returns a run for each start. Raises Error if one has none."""
        now = case_state.Folder(self.folder)
        runs = []
        for start in self.starts:
            outcome = self._stored.get(start.case.name) or sweep_cases.find_case(self.folder, start.case, now)
            if not outcome.finished:
                raise Error(f"{start.entry.name} has no result for {start.case.name}: it is {outcome.state}")
            runs.append(outcome.required_run)
        first_of_seed: dict[str, Run] = {}
        for run in runs:
            _require_same_data(run, first_of_seed.setdefault(run.config["seed"], run))
        return runs

    def stored_outcomes(self) -> list[Outcome]:
        return [self._stored[start.case.name] for start in self.starts if start.case.name in self._stored]

    def check_start(self) -> None:
        """Takes one step. Raises Error if the initial model meets the target, or the stored runs had other data."""
        start = next((each for each in self.starts if each.case.name in self._stored), self.starts[0])
        run = _train_briefly(start.case, steps=1)
        if start.case.name in self._stored:
            _require_same_data(run, self._stored[start.case.name].required_run)
        if "stop-at" in start.case.options:
            _require_target_ahead(run, self.workload.target)

    def _number_of(self, start: Start) -> str:
        seed = start.case.config["seed"]
        alike = [other for other in self.starts if (other.entry, other.case.config["seed"]) == (start.entry, seed)]
        return f"setting {alike.index(start) + 1}"


def _require_same_data(run: Run, other: Run) -> None:
    """A case does not name the data that a task loads. With one seed, they show in the split and the first loss."""
    losses = [each.rows["loss_of_average"][0] for each in (run, other)]
    is_same_split = np.array_equal(np.asarray(run.class_histogram), np.asarray(other.class_histogram))
    if not is_same_split or not math.isclose(*losses, rel_tol=LOSS_TOLERANCE):
        raise Error(
            f"the data differ from those of the run {other.id} in {paths.relative(other.path)}: another split, or a "
            f"first loss of {losses[0]:.6g} instead of {losses[1]:.6g}; only runs on the same data can race"
        )


def _require_target_ahead(run: Run, target: Target) -> None:
    if race.arrival(run, target) == 0:
        raise Error(f"the initial model meets the target, which is {target}; an accuracy is written as in 87%")


def without_refused(entry: Entry, workload: Workload, rules: Rules) -> tuple[Entry, list[str]]:
    """Returns an entry without the settings that cannot run on this workload, and a sentence for each of them."""
    settings = entry.settings.get(workload.name, [])
    answers = driver.resolve([inputs.driver_options(workload.case(each, rules.seeds[0])) for each in settings])
    kept, reasons = [], []
    for setting, answer in zip(settings, answers):
        if isinstance(answer, Error):
            reason = str(answer).removeprefix("train: ")
        elif answer.config["algorithm"].partition(":")[0] in rules.barred:
            reason = "it can send samples, which must stay with their worker"
        else:
            kept.append(setting)
            continue
        reasons.append(f"{entry.name} cannot run {workload.name} with {setting_text(setting)}: {reason}")
    return replace(entry, settings=entry.settings | {workload.name: kept}), reasons


def core_seconds(starts: list[Start]) -> float:
    """Estimates the time to train these runs to the end of their budget, from a few steps of each entry.

    Raises Error if an entry cannot be trained.
    """
    firsts: dict[tuple[str, str, str], Case] = {}
    for start in starts:
        firsts.setdefault((start.entry.name, start.case.config["model"], start.case.config["workers"]), start.case)
    with Spinner("Estimating the time to train") as spinner, ThreadPoolExecutor(launch.cores()) as pool:
        costs = dict(zip(firsts, spinner.over(pool.map(_probe, firsts.values()), len(firsts))))
    seconds = 0.0
    for start in starts:
        config = start.case.config
        of_start, of_sample, of_evaluation = costs[start.entry.name, config["model"], config["workers"]]
        steps = _steps(start.case)
        evaluations = min(steps, 10 + EVALUATIONS_IN_A_DECADE * max(0, math.log10(steps / 10)))
        seconds += of_start + steps * int(config["batch"]) * of_sample + evaluations * of_evaluation
    return seconds


def _steps(case: Case) -> int:
    return int(case.config["epochs"].removesuffix("steps"))


def _probe(case: Case) -> tuple[float, float, float]:
    """Returns the seconds that one core takes to start a case, for one sample of every worker, and to evaluate."""
    began = time.monotonic()
    run = _train_briefly(case, min(PROBE_STEPS, _steps(case)))
    seconds = time.monotonic() - began
    evaluating = run.rows["seconds_evaluation"].max(axis=1)
    training = run.seconds()[-1] - run.seconds()[0]
    of_sample = training / (run.rows["step"][-1] * int(case.config["batch"]))
    return seconds - training - evaluating[-1], of_sample, evaluating[-1] - evaluating[0]


def _train_briefly(case: Case, steps: int) -> Run:
    with tempfile.TemporaryDirectory() as folder:
        result = Path(folder) / "probe.h5"
        options = case.options | {"epochs": f"{steps}steps", "eval-every": f"{steps}steps", "out": result}
        environment = launch.environment(case.on_device)
        try:
            launch.output(paths.program("train"), *driver.arguments(options), env=environment, cwd=paths.WORK)
        except Error as error:
            printed = str(error).partition("` failed: ")[2]
            reason = driver.failure_reason(printed.splitlines()) or str(error)
            raise Error(driver.with_sweep_options(reason)) from None
        return read_run(result)


def timed(field: Field, networks: list[str], route: str, rules: Rules) -> race.Race:
    """Returns the race on these networks. Raises Error if a run is missing, or a network is invalid."""
    workload = field.workload
    entrants: dict[str, race.Entrant] = {}
    arrived = []
    for start, run in zip(field.starts, field.runs()):
        _require_target_ahead(run, workload.target)
        index = race.arrival(run, workload.target)
        seconds = dict.fromkeys(networks, math.inf)
        attempt = race.Attempt(start.setting, int(start.case.config["seed"]), run, index, seconds)
        entrant = entrants.setdefault(start.entry.name, race.Entrant(start.entry.name, start.entry.division, []))
        entrant.attempts.append(attempt)
        if index is not None:
            arrived.append(attempt)
    ends = [(attempt.run, int(attempt.run.rows["step"][attempt.arrival])) for attempt in arrived]

    def time_on(network: str) -> None:
        times = replay.seconds_to_averaged_model(ends, network, workload.workers, route, rules.placements)
        for attempt, seconds in zip(arrived, times):
            attempt.seconds[network] = seconds

    with Spinner(f"Timing the runs of {workload.name}") as spinner, ThreadPoolExecutor(launch.cores()) as pool:
        list(spinner.over(pool.map(time_on, networks), len(networks)))
    return race.Race(workload, networks, list(entrants.values()), rules)
