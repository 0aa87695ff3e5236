"""Runs the cases of published tables."""

from __future__ import annotations

import math

from skewbench import Error
from skewbench.launch import processors
from skewbench.launch.progress import say
from skewbench.names import Selection, counted
from skewbench.papers import costs, tables
from skewbench.papers.published import PublishedTable
from skewbench.sweep import slurm, sweeps
from skewbench.sweep.case import Case
from skewbench.sweep.expansion import check_tasks
from skewbench.sweep.runner import Runner
from skewbench.sweep.sweep_file import SweepFile
from skewbench.sweep.sweeps import Part
from skewbench.sweep.tune import MIN_TRIALS, first_trials, trial_case


def table_parts(
    name: str, files: list[SweepFile], tune: bool, selection: Selection, needs_gpu_here: bool, dry_run: bool
) -> list[Part]:
    """Returns those sweeps of a table that have a selected case. Raises Error.

    If one of them has published or assumed learning rates, untuned cases are left out, unless `tune` is set.
    """
    # The driver is not asked, since naming a case may need a dataset that is of no use without the GPU.
    devices = {str(options.get("device")).lower() for file in files for options in file.stated_cases()}
    wants_gpu = bool(devices & {"cuda", "gpu"})
    if wants_gpu and needs_gpu_here and not processors.gpus():
        raise Error(
            f"{name} is set up for a GPU, and this machine has none.\n"
            "  --smoke            runs a smoke test of the table\n"
            "  --set device=cpu   runs it on CPUs; `skewbench paper list` has the cost\n"
            "  --cluster FILE     submits it to Slurm"
        )
    has_fixed_rates = any("lr" in choice for file in files for choice in file.choices)
    parts = []
    for file in files:
        check_tasks(file, build=not dry_run)
        untuned = file.untuned()
        if untuned and not tune and has_fixed_rates:
            say(f"{file.name}: fixed learning rates only; --tune also searches for our own")
            file.choices = [choice for choice in file.choices if file.rate_key(choice) not in untuned]
        part = Part(file, selection)
        if part.sweep().cases or part.searches():
            parts.append(part)
    if not parts:
        raise selection.nothing_left(f"case of {name}")
    return parts


def _estimate(cases: list[Case]) -> costs.Estimate:
    configs = []
    for case in cases:
        files = {name: case.stated[name] for name in ("dataset", "task") if name in case.stated}  # no checksums
        configs.append(case.config | files)
    return costs.Costs().estimate(configs)


def say_outlook(runner: Runner, table: PublishedTable, parts: list[Part]) -> None:
    """Says what the cases without a result and their searches cost, and whether the table can get a verdict."""
    cases, trials = [], []
    for part in parts:
        cases += sweeps.without_result(runner, part.sweep())
        cases += [case for _, case in part.untuned_cases()]
        trials += [trial_case(part.file, choice, part.file.rates[0]) for choice in part.searches().values()]
    estimate = _estimate(cases)
    if not cases:
        say("Every selected case has a result.")
    elif not math.isnan(estimate.seconds):
        say(f"Training {counted(len(cases), 'case')} without a result takes {estimate.text()}.")
        if trials:
            hours = _estimate(MIN_TRIALS * trials).hours
            say(f"Searching {counted(len(trials), 'learning rate')} adds {hours} core-hours or more.")
    for warning in tables.verdict_warnings(table):
        say(f"{warning}.")


def run_table(runner: Runner, parts: list[Part], dry_run: bool) -> None:
    """Tunes the missing learning rates of each part, and runs it."""
    for part in parts:
        searches = part.searches()
        if searches:
            say(f"{part.file.name}: searching {counted(len(searches), 'learning rate')} first")
            trials = first_trials(part.file, searches)
            if dry_run:
                runner.print_commands(trials)
            else:
                runner.run(trials)
        if runner.is_stopped:
            return
        sweeps.run(runner, part.sweep(), dry_run)


def submit_table(parts: list[Part], cluster: str, dry_run: bool) -> None:
    """Submits the cases that have a learning rate to Slurm."""
    for part in parts:
        searches = part.searches()
        if searches:
            lacking = counted(len(searches), "learning rate")
            say(f"{part.file.name} lacks {lacking}; the search runs only without --cluster")
        sweep = part.sweep()
        if sweep.cases:
            slurm.submit_sweep(sweep, cluster, dry_run)
