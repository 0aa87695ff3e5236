"""Turns sweeps into tasks for the runner, and says how far a sweep has come."""

from __future__ import annotations

import re
import time

from skewbench import Error
from skewbench.analysis.runs import stored, sweep_cases
from skewbench.analysis.runs.outcome import Outcome
from skewbench.analysis.sweeps import case_state
from skewbench.analysis.sweeps.case import Case
from skewbench.analysis.sweeps.sweep_file import Sweep
from skewbench.jobs.run import storing
from skewbench.jobs.run.progress import duration, say
from skewbench.jobs.run.runner import Runner, Task, tally
from skewbench.paths import WORK

RUNS = WORK / "results/runs"


def select(sweep: Sweep, only: str) -> list[Case]:
    """Returns the cases whose name matches the pattern `only`. Raises Error if there are none."""
    cases = [case for case in sweep.cases if re.search(only, case.name)]
    if not cases:
        raise Error(f"no case of {sweep.name} matches '{only}'")
    return cases


def tasks_of(sweep: Sweep, cases: list[Case], store: bool) -> list[Task]:
    """Returns a task for each case. With `store`, the run is stored when it has finished."""

    def store_run(task: Task, outcome: Outcome) -> None:
        if store and outcome.finished:
            storing.store(sweep.name, outcome.run, task.core_seconds())

    return [Task(case, RUNS / sweep.name, sweep.ranks, sweep.timeout, store_run) for case in cases]


def run(runner: Runner, sweep: Sweep, cases: list[Case], dry_run: bool = False) -> None:
    """Runs those cases that lack a result. A runner that stores skips the stored cases, and stores all others."""
    store = runner.settings.store
    began = time.monotonic()
    folder = RUNS / sweep.name
    if sweep.merged:
        say(f"{sweep.name}: merged {sweep.merged} repeated combinations")
    known = stored.outcomes() if store else {}
    snapshot = case_state.Folder(folder)
    due, too_large = [], 0
    for case in cases:
        if case.name in known:
            continue
        outcome = sweep_cases.find_case(folder, case, snapshot)
        known[case.name] = outcome
        if (case.nodes or 1) > 1 and not outcome.complete:
            too_large += 1
        elif store or runner.is_due(outcome) or not outcome.complete:  # the runner reports what it cannot start
            due.append(case)
    if too_large:
        say(f"{too_large} cases need several nodes; run them with `skewbench sweep submit`")
    tasks = tasks_of(sweep, due, store)
    if dry_run:
        runner.print_commands([task for task in tasks if runner.is_due(known[task.case.name])])
        return

    complete = sum(known[case.name].complete for case in cases)
    to_run = sum(runner.is_due(known[case.name]) for case in due)
    say(f"{sweep.name}: {len(cases)} cases, {complete} with a result, {to_run} to run, in {folder}")
    for outcome in runner.run(tasks):
        known[outcome.name] = outcome
    outcomes = [known[case.name] for case in cases]
    say(f"{sweep.name}: {tally([outcome.state for outcome in outcomes])} in {duration(time.monotonic() - began)}")
    outdated = sum(outcome.outdated for outcome in outcomes)
    if outdated:
        say(f"OUTDATED: {outdated} came from other sources; --again all runs them again")


def status(sweep: Sweep, cases: list[Case]) -> None:
    """Prints each running, failed or interrupted case, then the totals. It opens no result file."""
    snapshot = case_state.Folder(RUNS / sweep.name)
    states = {}
    for case in cases:
        state, reason = snapshot.state(snapshot.find(case))
        states[case.stem] = state
        if state in ("RUNNING", "FAILED", "INTERRUPTED"):
            say(f"{state:<11}  {case.label}")
            say(f"  {reason}")
    summary = f"{sweep.name}: {tally(list(states.values()))}"
    seconds_left = snapshot.seconds_left(states)
    if seconds_left is not None and seconds_left > 0:
        summary += f"; about {duration(seconds_left)} left"
    say(summary)
