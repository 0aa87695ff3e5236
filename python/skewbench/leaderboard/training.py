"""Finds or trains the leaderboard's runs, and simulates their times. jobs/leaderboard/rules.toml has the rules."""

from __future__ import annotations

import itertools
import math
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np

from skewbench import Error, paths
from skewbench.launch import launch, processors
from skewbench.launch.progress import spinner
from skewbench.leaderboard import replay, scoring
from skewbench.leaderboard.rules_file import Entry, Rules, Target, Workload, leaderboard_entries, setting_text
from skewbench.report import cost_range
from skewbench.results import stored, user_code
from skewbench.results.outcome import Outcome, state_text
from skewbench.results.results_file import read_run
from skewbench.results.run import Run
from skewbench.sweep import case_state, current_task, driver, driver_log, inputs, sweep_cases, sweeps
from skewbench.sweep.case import Case
from skewbench.sweep.expansion import Sweep, cases_of
from skewbench.sweep.runner import Runner
from skewbench.sweep.sweep_file import SweepFile

PROBE_STEPS = 20
LOSS_TOLERANCE = 1e-5  # relative; other processors round differently
EVALUATIONS_PER_DECADE = 24  # they lie 10 % apart

RunEnds = list[tuple[Run, int]]  # runs, each with a step whose time is wanted
Replay = Callable[[RunEnds, list[str]], list[list[float]]]  # returns their times on each of some networks


@dataclass
class Trial:
    """One setting of an entry, with one seed."""

    entry: Entry
    setting: dict
    case: Case
    stored: Outcome | None = None  # the stored run that stands for it


@dataclass
class TrainingCost:
    """Measured times of a case on one core."""

    startup_seconds: float
    seconds_per_sample: float  # for one sample on every worker
    seconds_per_evaluation: float


class LeaderboardRuns:
    """The runs that some entries need on one workload. Stored runs take precedence over local results."""

    def __init__(self, workload: Workload, specs: list[tuple[Entry, dict, dict]]):
        """`specs` has each run's entry, setting and options. Raises Error if the driver rejects one."""
        self.workload = workload
        self.folder = sweep_cases.RUNS / workload.sweep
        grid = [options | {"comm-trace": True} for _, _, options in specs]
        file = SweepFile({"name": workload.sweep, "grid": grid}, path="the leaderboard")
        cases = cases_of(file, grid)
        known = stored.checked_outcomes(stored.runs(workload.sweep), {case.name: case.build_hash for case in cases})
        self.trials = []
        for (entry, setting, _), case in zip(specs, cases):
            if ".py@" in case.config["algorithm"]:  # hidden shared state would be communication at no cost
                case.options["replica-check"] = "all"
            self.trials.append(Trial(entry, setting, case, known.get(case.name)))

    @staticmethod
    def for_entries(workload: Workload, entries: list[Entry], rules: Rules) -> LeaderboardRuns:
        """Returns the runs that are scored: each setting with each seed.

        A score comes from one version of the code. So a user's entry has stored runs for all trials, or for none.
        """
        specs = []
        for entry in entries:
            for setting in entry.settings.get(workload.name, []):
                specs += [(entry, setting, workload.case(setting, seed)) for seed in rules.seeds]
        group = LeaderboardRuns(workload, specs)
        baselines = leaderboard_entries(rules)
        for entry in entries:
            trials = [trial for trial in group.trials if trial.entry == entry]
            runs = [trial.stored.required_run for trial in trials if trial.stored and not trial.stored.outdated]
            if entry not in baselines and (len(runs) < len(trials) or user_code.ambiguous_versions(runs)):
                for trial in trials:
                    trial.stored = None
        return group

    @staticmethod
    def for_target(workload: Workload, reference: Entry, rules: Rules) -> LeaderboardRuns:
        """Returns the runs that set the target."""
        settings = reference.settings[workload.name]
        specs = [(reference, each, workload.case_for_target(each, rules.target_seed)) for each in settings]
        return LeaderboardRuns(workload, specs)

    def unstored(self) -> list[Trial]:
        return [trial for trial in self.trials if not trial.stored]

    def pending(self, runner: Runner) -> list[Trial]:
        """Returns the runs that have to be trained, each once."""
        distinct = list({trial.case.name: trial for trial in self.unstored()}.values())
        pending = []
        for trial, outcome in zip(distinct, self._local_outcomes(distinct)):
            if runner.is_due(current_task.checked(trial.case, outcome)):
                pending.append(trial)
        return pending

    def train(self, runner: Runner) -> None:
        """Trains the pending runs. With --store, it also stores those that had already finished."""
        trials = self.unstored() if runner.settings.store else self.pending(runner)
        for trial in trials:
            trial.case.label = (
                f"{trial.entry.name}, setting {self._setting_number(trial)}, seed {trial.case.config['seed']}"
            )
        cases = {trial.case.name: trial.case for trial in trials}
        if cases:
            sweeps.run(runner, Sweep(self.workload.sweep, ranks=1, cases=list(cases.values())))

    def runs(self) -> list[Run]:
        """Returns a run for each trial. Raises Error if one has none."""
        local = iter(self._local_outcomes(self.unstored()))
        runs = []
        for trial in self.trials:
            outcome = trial.stored or next(local)
            if not outcome.finished:
                raise Error(
                    f"{trial.entry.name} has no result for {trial.case.name}: it is {state_text(outcome.state)}"
                )
            runs.append(outcome.required_run)
        first_by_seed: dict[str, Run] = {}
        for run in runs:
            _require_same_data(run, first_by_seed.setdefault(run.config["seed"], run))
        return runs

    def stored_outcomes(self) -> list[Outcome]:
        return [trial.stored for trial in self.trials if trial.stored]

    def check_first_step(self) -> None:
        """Takes one step. Raises Error if the initial model meets the target, or the stored runs had other data."""
        trial = next((each for each in self.trials if each.stored), self.trials[0])
        run = _train_briefly(trial.case, steps=1)
        if trial.stored:
            _require_same_data(run, trial.stored.required_run)
        if "stop-at" in trial.case.options:
            _require_unmet_target(run, self.workload.target)

    def _local_outcomes(self, trials: list[Trial]) -> list[Outcome]:
        return sweep_cases.find_cases([trial.case for trial in trials], case_state.Folder(self.folder))

    def _setting_number(self, trial: Trial) -> int:
        seed = trial.case.config["seed"]
        same_seed = [other for other in self.trials if (other.entry, other.case.config["seed"]) == (trial.entry, seed)]
        return same_seed.index(trial) + 1


def drop_incomplete_entries(groups: list[LeaderboardRuns], rules: Rules) -> list[str]:
    """Removes the entries of entries.toml that lack stored runs, and returns a note for each.

    Showing the leaderboard must not start hours of training. An entry is removed from all groups, because an absent
    workload would be scored as a miss. Raises Error if the reference is incomplete.
    """
    notes = []
    # A harder target has no stored runs: the user has asked for new ones.
    standard = [group for group in groups if group.workload.stop_at == rules.workloads[group.workload.name].stop_at]
    unstored = {group.workload.name: group.unstored() for group in standard}
    for entry in leaderboard_entries(rules):
        incomplete = []
        for workload, trials in unstored.items():
            if any(trial.entry == entry for trial in trials):
                incomplete.append(workload)
        if not incomplete:
            continue
        reason = f"lacks stored runs on {', '.join(incomplete)}; `skewbench leaderboard --store` trains them"
        if entry.name == rules.reference:
            raise Error(f"{entry.name} {reason}")
        notes.append(f"{entry.name} is left out: it {reason}")
        for group in groups:
            group.trials = [trial for trial in group.trials if trial.entry != entry]
    return notes


def _require_same_data(run: Run, other: Run) -> None:
    """Compares the partition and initial loss of two runs with one seed: a case does not identify a task's data."""
    losses = [each.rows["loss_of_average"][0] for each in (run, other)]
    is_same_split = np.array_equal(np.asarray(run.class_histogram), np.asarray(other.class_histogram))
    if not is_same_split or not math.isclose(*losses, rel_tol=LOSS_TOLERANCE):
        raise Error(
            f"the data differ from those of the run {other.id} in {paths.relative(other.path)}: another split, or a "
            f"first loss of {losses[0]:.6g} instead of {losses[1]:.6g}; only runs on the same data are comparable"
        )


def _require_unmet_target(run: Run, target: Target) -> None:
    if scoring.target_index(run, target) == 0:
        raise Error(f"the initial model meets the target, which is {target}; an accuracy is written as in 87%")


def without_invalid_settings(entry: Entry, workload: Workload, rules: Rules) -> tuple[Entry, list[str]]:
    """Returns an entry without the settings that cannot run on this workload, and the reason for each."""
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


def core_seconds(trials: list[Trial]) -> float:
    """Estimates the time to train these runs to the end of their budget, from a few steps of each entry.

    Raises Error if an entry cannot be trained.
    """
    probes: dict[tuple[str, str, str], Case] = {}
    for trial in trials:
        probes.setdefault((trial.entry.name, trial.case.config["model"], trial.case.config["workers"]), trial.case)
    with spinner("Estimating the time to train"), ThreadPoolExecutor(processors.pool_size()) as pool:
        costs = dict(zip(probes, pool.map(_probe, probes.values())))
    seconds = 0.0
    for trial in trials:
        config = trial.case.config
        cost = costs[trial.entry.name, config["model"], config["workers"]]
        steps = _steps(trial.case)
        evaluations = min(steps, 10 + EVALUATIONS_PER_DECADE * max(0, math.log10(steps / 10)))
        seconds += cost.startup_seconds
        seconds += steps * int(config["batch"]) * cost.seconds_per_sample
        seconds += evaluations * cost.seconds_per_evaluation
    return seconds


def _steps(case: Case) -> int:
    return int(case.config["epochs"].removesuffix("steps"))


def _probe(case: Case) -> TrainingCost:
    began = time.monotonic()
    run = _train_briefly(case, min(PROBE_STEPS, _steps(case)))
    seconds = time.monotonic() - began
    evaluating = run.rows["seconds_evaluation"].max(axis=1)
    training = run.seconds()[-1] - run.seconds()[0]
    return TrainingCost(
        startup_seconds=seconds - training - evaluating[-1],
        seconds_per_sample=training / (run.rows["step"][-1] * int(case.config["batch"])),
        seconds_per_evaluation=evaluating[-1] - evaluating[0],
    )


def _train_briefly(case: Case, steps: int) -> Run:
    with tempfile.TemporaryDirectory() as folder:
        result = Path(folder) / "probe.h5"
        options = case.options | {"epochs": f"{steps}steps", "eval-every": f"{steps}steps", "out": result}
        environment = launch.environment(case.on_device)
        try:
            launch.output(paths.program("train"), *driver.arguments(options), env=environment, cwd=paths.WORK)
        except Error as error:
            printed = str(error).partition("` failed: ")[2]
            reason = driver_log.failure_reason(printed.splitlines()) or str(error)
            raise Error(driver_log.with_sweep_options(reason)) from None
        return read_run(result)


def simulate(group: LeaderboardRuns, networks: list[str], route: str, rules: Rules) -> scoring.WorkloadResult:
    """Returns the times to target on these networks. Raises Error if a run is missing, or a network is invalid."""

    def replay_on(ends: RunEnds, part: list[str]) -> list[list[float]]:
        workers = group.workload.workers
        return [replay.seconds_to_averaged_model(ends, network, workers, route, rules.placements) for network in part]

    return _simulate(group, networks, replay_on, rules)


def simulate_grid(
    group: LeaderboardRuns, latencies: Sequence[float], bandwidths: Sequence[float], route: str, rules: Rules
) -> scoring.WorkloadResult:
    """Like simulate(), on uniform networks: one for each latency in seconds and bandwidth in bit/s.

    The result's networks are in row-major order, [latency][bandwidth].
    """
    points = {str(point): point for point in itertools.product(latencies, bandwidths)}

    def replay_on(ends: RunEnds, part: list[str]) -> list[list[float]]:
        return replay.seconds_on_uniform_links(ends, [points[name] for name in part], group.workload.workers, route)

    return _simulate(group, list(points), replay_on, rules)


def _simulate(group: LeaderboardRuns, networks: list[str], replay_on: Replay, rules: Rules) -> scoring.WorkloadResult:
    workload = group.workload
    entries: dict[str, scoring.EntryResult] = {}
    successful = []
    for trial, run in zip(group.trials, group.runs()):
        _require_unmet_target(run, workload.target)
        index = scoring.target_index(run, workload.target)
        seconds = dict.fromkeys(networks, math.inf)
        timed = scoring.TimedRun(trial.setting, int(trial.case.config["seed"]), run, index, seconds)
        entry = entries.setdefault(trial.entry.name, scoring.EntryResult(trial.entry.name, trial.entry.division, []))
        entry.timed_runs.append(timed)
        if index is not None:
            successful.append(timed)
    ends = []
    for timed in successful:
        steps = timed.run.rows["step"]
        ends += [(timed.run, int(step)) for step in steps[cost_range.ends(steps, timed.target_index or 0)]]

    def time_on(part: list[str]) -> None:
        for network, times in zip(part, replay_on(ends, part)):
            for timed, earliest, seconds in zip(successful, times[::2], times[1::2]):
                timed.earliest[network], timed.seconds[network] = earliest, seconds

    threads = min(processors.pool_size(), len(networks))
    parts = [networks[first::threads] for first in range(threads)]
    with spinner(f"Timing the runs of {workload.name}"), ThreadPoolExecutor(processors.pool_size()) as pool:
        list(pool.map(time_on, parts))
    return scoring.WorkloadResult(workload, networks, list(entries.values()), rules)
