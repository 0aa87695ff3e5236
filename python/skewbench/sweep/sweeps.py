"""Turns sweeps into tasks for the runner, and reports the status of a sweep."""

from __future__ import annotations

import re
import sys
import time
from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path

from skewbench import Error, file_names
from skewbench.launch.progress import duration, say, spinner
from skewbench.names import Selection, counted
from skewbench.results import stored, user_code
from skewbench.results.outcome import CHOSEN_BY_CASE, Outcome, state_text
from skewbench.sweep import case_state, current_task, sweep_cases
from skewbench.sweep.case import Case
from skewbench.sweep.expansion import Sweep, cases_of, check_tasks, expand, untuned_choices, untuned_error
from skewbench.sweep.runner import Runner, archive
from skewbench.sweep.sweep_cases import RUNS
from skewbench.sweep.sweep_file import SweepFile
from skewbench.sweep.task import Task


@dataclass
class Part:
    """The cases of a sweep file whose names are in `selection`."""

    file: SweepFile
    selection: Selection = Selection()

    def sweep(self) -> Sweep:
        """Returns the cases that have a learning rate."""
        sweep = expand(self.file, untuned="skip")
        sweep.cases = [case for case in sweep.cases if case.name in self.selection]
        return sweep

    def untuned_cases(self) -> list[tuple[str, Case]]:
        """Returns the selected cases of untuned_choices(), each after its key."""
        untuned = untuned_choices(self.file)
        cases = cases_of(self.file, [choice for _, choice in untuned])
        return [(key, case) for (key, _), case in zip(untuned, cases) if case.name in self.selection]

    def searches(self) -> dict[str, dict]:
        """Returns those of SweepFile.untuned() that the cases need."""
        needed = {key for key, _ in self.untuned_cases()}
        return {key: choice for key, choice in self.file.untuned().items() if key in needed}


def load(file: SweepFile, selection: Selection, build_tasks: bool = False, allow_untuned: bool = False) -> Sweep:
    """Returns the selected cases of a sweep file. Raises Error if there are none, or one is untuned.

    With `build_tasks`, it runs the user's task(), to check that it is the one that was tuned.
    With `allow_untuned`, it leaves out the untuned cases and says so, provided that others remain.
    """
    with spinner("Preparing the cases"):
        check_rates(file, build_tasks)
        part = Part(file, selection)
        by_rate = re.search("lr(?!-)", str(selection), re.IGNORECASE)  # which any untuned case may come to match
        untuned = list(file.untuned() if by_rate else part.searches())
        sweep = part.sweep()
    if untuned and not (allow_untuned and sweep.cases):
        raise untuned_error(file, untuned[0])
    if not sweep.cases:
        raise selection.nothing_left(f"case of {file.path}")
    if untuned:
        say(f"Cases are left out, for lack of {counted(len(untuned), 'learning rate')}.")
        say(str(untuned_error(file, untuned[0])))
    elif not selection and not file.overrides:
        sweep_cases.check_findings(file, sweep.cases)
    _explain_chosen_values(sweep)
    return sweep


def _explain_chosen_values(sweep: Sweep) -> None:
    """Says if cases without files have run before, with the table's values where the driver chooses others."""
    files = map(file_names.FILE.fullmatch, (path.name for path in (RUNS / sweep.name).glob("*")))
    ids = {file["stem"].rpartition("-")[2] for file in files if file and file["kind"] != "log"}
    others = ids - {case.id for case in sweep.cases}
    count, options = 0, set()
    for case in sweep.cases:
        if case.id not in ids and file_names.run_id(case.name_with_table_values) in others:
            count += 1
            options.update(case.chosen_options)
    if count:
        lines = " and ".join(f'{name} = "{CHOSEN_BY_CASE[name]}"' for name in sorted(options))
        say(
            f"{count} of the cases have run with other values than the driver chooses for them, and count as new. "
            f"Their files stay. To use these instead, state {lines} in [defaults].",
            sys.stderr,
        )


def check_rates(file: SweepFile, build_tasks: bool = True) -> None:
    """Does check_tasks(). If a learning rate has expired with its task, its results are recorded as outdated too."""
    check_tasks(file, build_tasks)
    if file.untuned().keys() & file.current_tasks.keys():
        as_in_reports = Part(file.with_overrides([])).sweep()  # the copy has built no task
        outcomes = sweep_cases.find_cases(as_in_reports.cases, case_state.Folder(RUNS / file.name))
        for case, outcome in zip(as_in_reports.cases, outcomes):
            current_task.checked(case, outcome)


def _task(runner: Runner, sweep: Sweep, case: Case, writer: stored.Writer) -> Task:
    def store(task: Task, outcome: Outcome) -> None:
        if not outcome.finished:
            return
        run = outcome.required_run
        if run.environment.get("git_dirty") != "no":
            raise Error(f"not stored: {run.path} has no revision, or its tree had changes; remove it to run it again")
        # A driver names the clone's revision even if it was built from older sources. Only --store checks that, and
        # only --store records a cost.
        if outcome.outdated and task.core_seconds() is None:
            raise Error(f"not stored: {run.path} came from other sources; remove it to run it again")
        if run.force_resumed:
            raise Error(f"not stored: {run.path} used if-changed=resume after a change; remove it to run it again")
        writer.add(run, task.core_seconds())

    return Task(case, RUNS / sweep.name, sweep.ranks, sweep.timeout, store if runner.settings.store else None)


def _stored_outcomes(runner: Runner, sweep: Sweep) -> dict[str, Outcome]:
    """Returns the stored runs by their case. They replace a run only for a runner that stores."""
    builds = {case.name: case.build_hash for case in sweep.cases}
    return stored.checked_outcomes(stored.runs(), builds) if runner.settings.store else {}


def without_result(runner: Runner, sweep: Sweep) -> list[Case]:
    """Returns the cases that lack a result for this runner, including those that are running or queued."""
    known = _stored_outcomes(runner, sweep)
    outcomes = read_outcomes(sweep, case_state.Folder(RUNS / sweep.name))
    return [case for case, outcome in zip(sweep.cases, outcomes) if not known.get(case.name, outcome).complete]


def run(runner: Runner, sweep: Sweep, dry_run: bool = False, repeated: str | None = None) -> None:
    """Runs the cases that lack a result. A runner that stores skips the stored cases, and stores all others.

    The cases of the user's code that match the pattern `repeated` start over, even if nothing seems to have changed.
    """
    began = time.monotonic()
    folder = RUNS / sweep.name
    snapshot = case_state.Folder(folder)
    known = _stored_outcomes(runner, sweep)
    writer = stored.Writer(sweep.name)
    tasks, multi_node = [], 0
    current = {name for name, outcome in known.items() if not runner.is_due(outcome)}
    cases = [case for case in sweep.cases if case.name not in current or case.runs_user_code]
    for case, outcome in zip(cases, sweep_cases.find_cases(cases, snapshot)):
        # Only a result shows a change of the user's modules or data. A stored run cannot.
        if case.name in current and not (outcome if dry_run else current_task.checked(case, outcome)).edited:
            continue
        if repeated is not None and case.runs_user_code and re.search(repeated, case.name):
            outcome = _start_over(case, outcome, folder, dry_run)
        if not dry_run:
            outcome = current_task.checked(case, outcome)
        known[case.name] = outcome
        if (case.nodes or 1) > 1 and not outcome.complete:
            multi_node += 1
        elif runner.settings.store or runner.is_due(outcome) or not outcome.complete:
            tasks.append(_task(runner, sweep, case, writer))  # if it is not due, the runner stores or explains it
    due = [task for task in tasks if runner.is_due(known[task.case.name])]
    if sweep.merged:
        say(f"{sweep.name}: merged {sweep.merged} repeated combinations")
    if multi_node:
        say(f"{multi_node} cases need several nodes; run them with `skewbench sweep submit`")
    if dry_run:
        runner.print_commands(due)
        explain_unchecked([known[case.name] for case in sweep.cases])
        return

    complete = sum(known[case.name].complete for case in sweep.cases)
    count = counted(len(sweep.cases), "case")
    say(f"{sweep.name}: {count}, {complete} with a result, {len(due)} to run, in {folder}")
    known |= {outcome.name: outcome for outcome in runner.run(tasks)}
    outcomes = [known[case.name] for case in sweep.cases]
    took = duration(time.monotonic() - began)
    if not due:
        say(f"{sweep.name}: {count_states(outcomes)}; there was nothing to run")
    elif len(due) < len(outcomes):
        say(f"{sweep.name}: {count_states(outcomes)}, after {took} for the {counted(len(due), 'remaining case')}")
    else:
        say(f"{sweep.name}: {count_states(outcomes)} in {took}")
    explain_kept_results(outcomes)
    for message in sweep_cases.missing_models(folder, sweep.cases):
        runner.fail(message)


def _start_over(case: Case, outcome: Outcome, folder: Path, dry_run: bool) -> Outcome:
    """Moves a case's result and checkpoints to older-N. Doing so before any training lets a plain run resume."""
    if not outcome.complete and outcome.state not in case_state.DUE:
        return outcome
    files = list(folder.glob(f"{case.stem}.step-*.checkpoint"))
    if outcome.complete:
        files.append(outcome.required_run.path)
    if not dry_run:
        for file in files:
            archive(file)
    return Outcome(case.config, case.text, "MISSING")


def explain_unchecked(outcomes: list[Outcome]) -> None:
    """Says which tasks a command that compares only files could not check."""
    for message in user_code.unchecked_notes(outcomes):
        say(message, sys.stderr)


def explain_kept_results(outcomes: list[Outcome]) -> None:
    """Says how to replace unreadable and outdated results, which no command overwrites by itself."""
    if any(outcome.state == "UNREADABLE" for outcome in outcomes):
        say("To run an unreadable case again, move its .h5 file away.")
    outdated = sum(outcome.outdated for outcome in outcomes)
    if outdated:
        edits = user_code.edits_text(outcomes)
        say(f"Outdated: {outdated} came from other sources{edits}")
        say("Move their files away and repeat the command. For a sweep file, `sweep run --again outdated` does both.")


def read_outcomes(sweep: Sweep, snapshot: case_state.Folder, build_tasks: bool = False) -> list[Outcome]:
    """Returns the outcome of each case. With `build_tasks`, it runs the user's task(), as the runner would."""
    with spinner("Reading the results"):
        outcomes = sweep_cases.find_cases(sweep.cases, snapshot)
        if build_tasks:
            outcomes = list(map(current_task.checked, sweep.cases, outcomes))
    return outcomes


def print_cases(sweep: Sweep, outcomes: list[Outcome], states: tuple[str, ...]) -> None:
    """Prints the cases that are in one of these states, each with its reason."""
    for case, outcome in zip(sweep.cases, outcomes):
        if outcome.state in states:
            say(f"{state_text(outcome.state):<11}  {case.label}")
            if outcome.reason:
                say(f"  {outcome.reason}")


def count_states(outcomes: list[Outcome]) -> str:
    """Returns a text such as "12 finished, 2 queued"."""
    counts = Counter(state_text(outcome.state) for outcome in outcomes)
    return ", ".join(f"{count} {state}" for state, count in sorted(counts.items()))


def _mark_edited(sweep: Sweep, outcomes: list[Outcome]) -> list[Outcome]:
    """Names the edited task and algorithm files. Returns the outcomes with their cases outdated instead of missing."""
    missing = {outcome.name for outcome in outcomes if outcome.state == "MISSING"}
    changed = sweep_cases.changed_files(RUNS / sweep.name, sweep.cases) if missing else {}
    outdated = missing & changed.keys()
    if outdated:
        files = ", ".join(sorted({file for name in outdated for file in changed[name]}))
        say(f"{files} changed after {len(outdated)} of the cases ran. `sweep run` or `submit` trains them again.")
    return [replace(outcome, state="OUTDATED") if outcome.name in outdated else outcome for outcome in outcomes]


def status(sweep: Sweep) -> None:
    """Prints each case that is running or needs attention, then the totals."""
    snapshot = case_state.Folder(RUNS / sweep.name)
    outcomes = read_outcomes(sweep, snapshot)
    print_cases(sweep, outcomes, ("RUNNING", "FAILED", "INTERRUPTED", "UNREADABLE", "DIVERGED"))
    summary = f"{sweep.name}: {count_states(_mark_edited(sweep, outcomes))}"
    states = {case.stem: "COMPLETE" if one.complete else one.state for case, one in zip(sweep.cases, outcomes)}
    seconds_left = snapshot.seconds_left(states)
    if seconds_left is not None and seconds_left > 0:
        summary += f"; about {duration(seconds_left)} left"
    say(summary)
    if "MISSING" in states.values():  # an edited input makes a new case, so its error is in the log of another
        rejected = [reason for reason in snapshot.failures() if re.search(r"does not match '.*@\w", reason)]
        if rejected:
            say(f"Earlier cases that failed because an input file changed: {len(rejected)}. The first:")
            say(f"  {rejected[0]}")
    if not snapshot.knows_jobs and any(state in case_state.DUE for state in states.values()):
        say("squeue does not answer, so the cases without a result may still be queued.")
    explain_kept_results(outcomes)
    explain_unchecked(outcomes)
