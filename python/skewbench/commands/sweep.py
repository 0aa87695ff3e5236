"""`skewbench sweep`: a grid of cases."""

from __future__ import annotations

import sys

import click

from skewbench.commands import shared
from skewbench.launch.progress import advise, say
from skewbench.names import Selection
from skewbench.sweep import slurm, sweep_file, sweeps
from skewbench.sweep.runner import Runner, Settings
from skewbench.sweep.sweep_cases import as_submitted
from skewbench.sweep.tune import first_trials, with_tune_table


class SweepCommands(shared.Group):
    """Reports the missing subcommand if a file comes first."""

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple:
        if args[0].endswith(".toml"):
            ctx.fail(f"The subcommand is missing, as in `skewbench sweep run {args[0]}`.")
        return super().resolve_command(ctx, args)


@click.group(cls=SweepCommands)
def command() -> None:
    """Run a grid of cases, locally or on Slurm.

    \b
        skewbench sweep run jobs/sweeps/first.toml --jobs 2

    A sweep is a TOML file; docs/sweeps.md describes it.
    """


@command.command()
@click.argument("file")
@shared.jobs
@shared.ranks
@shared.cases
@shared.overrides
@click.option(
    "--timeout",
    type=click.FloatRange(min=0, min_open=True),
    metavar="SECONDS",
    help="Time limit per case. [from the file, else none]",
)
@click.option(
    "--again",
    metavar="outdated|all|REGEX",
    callback=shared.check_pattern,
    help="Replace the outdated results. `all` also repeats each case that runs your Python code, "
    "and REGEX does both for the matching cases.",
)
@shared.store
@shared.dry_run
def run(
    file: str,
    jobs: int | None,
    ranks: int | None,
    only: str,
    skip: str,
    overrides: list[str],
    timeout: float | None,
    again: str | None,
    store: bool,
    dry_run: bool,
) -> None:
    """Run the cases that have no result yet.

    Results and logs go to ./results/runs/NAME/. Ctrl-C saves checkpoints, and the same command resumes. A failed case
    does not stop the others; it sets the exit code to 1, and runs again next time.
    """
    sweep = sweeps.load(sweep_file.load(file, overrides), Selection(only, skip), build_tasks=not dry_run)
    pattern = "" if again in ("outdated", "all") else again
    runner = Runner(Settings(jobs, ranks, timeout, again=pattern, store=store))
    sweeps.run(runner, sweep, dry_run, repeated=None if again == "outdated" else pattern)
    if runner.is_stopped and again not in (None, "outdated"):
        say("To keep the new results when you resume, pass --again outdated instead.")
    if not (dry_run or sweep.brief or runner.is_stopped):
        advise("For a table and figures", ["report", file])
    sys.exit(runner.finish())


@command.command()
@click.argument("file")
@shared.cases
@shared.overrides
def status(file: str, only: str, skip: str, overrides: list[str]) -> None:
    """Count the cases by state, and show the errors of failed ones."""
    grid = as_submitted(sweep_file.load(file, overrides))
    sweeps.status(sweeps.load(grid, Selection(only, skip), allow_untuned=True))


@command.command()
@click.argument("file")
@shared.jobs
@shared.ranks
@shared.selection("learning rates whose key")
@shared.overrides
@click.option(
    "--holdout",
    type=click.IntRange(min=0),
    metavar="N",
    help="Training samples on which the trials of a new [tune] table are scored. [a tenth, at most 10,000]",
)
def tune(
    file: str, jobs: int | None, ranks: int | None, only: str, skip: str, overrides: list[str], holdout: int | None
) -> None:
    """Tune the learning rate of each case of a sweep.

    The file's [tune] table describes the search, and a file without one gets one. The learning rates go to
    NAME.rates.toml beside the file, and `sweep run` then uses them. They do not depend on --jobs.
    """
    selection = Selection(only, skip)
    grid = with_tune_table(sweep_file.load(file, overrides), holdout, selection)
    keys = grid.rate_keys()
    sweeps.check_rates(grid)
    choices = {key: choice for key, choice in grid.untuned().items() if key in selection}
    runner = Runner(Settings(jobs, ranks))
    runner.run(first_trials(grid, choices))
    say(f"{grid.rates_path}: {len(keys) - len(grid.untuned())} of {len(keys)} learning rates")
    if not grid.untuned():
        settings = [word for override in overrides for word in ("--set", override)]
        advise("To train with them", ["sweep", "run", file, *settings])
    sys.exit(runner.finish())


@command.command()
@click.argument("file")
@click.option("--cluster", required=True, metavar="FILE", help="The cluster's settings; see jobs/clusters/.")
@shared.cases
@shared.overrides
@click.option("--dry-run", is_flag=True, help="Print a summary and one job script, and submit nothing.")
def submit(file: str, cluster: str, only: str, skip: str, overrides: list[str], dry_run: bool) -> None:
    """Submit the cases that have no result yet to Slurm.

    Cases that are running or queued are skipped, so the same command resumes.
    """
    grid = sweep_file.load(file, overrides)
    if slurm.read_cluster(cluster).reserves_gpus:
        grid = grid.on_gpus()
    slurm.submit_sweep(sweeps.load(grid, Selection(only, skip), build_tasks=not dry_run), cluster, dry_run)
