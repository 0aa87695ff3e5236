"""`skewbench paper`: published tables and claims."""

from __future__ import annotations

import math
import sys
from pathlib import Path

import click

from skewbench.analysis.papers import agreement, claims, claims_report, comparison, published, tables
from skewbench.analysis.papers.scoreboard import Scoreboard
from skewbench.analysis.report import layout
from skewbench.jobs.commands import shared
from skewbench.jobs.run import launch, papers, queue
from skewbench.jobs.run.runner import Runner, Settings

format_option = click.option(
    "--format", type=click.Choice(layout.FORMATS), default="text", show_default=True, help="How to print tables."
)


@click.group()
def command() -> None:
    """Reproduce published tables and test the papers' claims."""


@command.command()
@click.argument("name")
@click.option("--smoke", is_flag=True, help="Run the table's small twin, which a laptop can.")
@click.option("--tune", is_flag=True, help="Also search our own learning rates where the paper publishes one.")
@shared.jobs
@shared.ranks
@shared.only
@shared.overrides
@shared.store
@click.option("--cluster", metavar="FILE", help="Submit the cases to Slurm; see jobs/clusters/.")
@shared.dry_run
def run(
    name: str,
    smoke: bool,
    tune: bool,
    jobs: int,
    ranks: int | None,
    only: str,
    overrides: list[str],
    store: bool,
    cluster: str | None,
    dry_run: bool,
) -> None:
    """Run the cases of a published table.

    Ctrl-C saves checkpoints, and the same command resumes. `skewbench paper list` estimates the cost.
    """
    if cluster and store:
        raise click.UsageError("--store needs finished runs; give it without --cluster when the jobs have ended")
    if cluster and (ranks or jobs > 1):
        raise click.UsageError("--ranks and --jobs are for this machine; with --cluster, its file sets them")
    parts = papers.table_parts(name, smoke, tune, only, overrides, needs_gpu_here=not (cluster or dry_run))
    if cluster:
        papers.submit_table(parts, cluster, dry_run)
        return
    runner = Runner(Settings(jobs, ranks, store=store))
    papers.run_table(runner, parts, dry_run)
    if not (dry_run or runner.is_stopped):
        click.echo(f"For the comparison: skewbench paper show {name}")
    sys.exit(runner.finish())


@command.command("queue")
@click.option("--items", default="", metavar="N,N", help="Run only these items. [all]")
@shared.jobs_on_all_cores
@click.option(
    "--hours",
    type=click.FloatRange(min=0, min_open=True),
    default=math.inf,
    metavar="H",
    help="Save checkpoints and stop after this time. [no limit]",
)
@click.option(
    "--priority", type=click.Choice(["idle", "normal"]), default="idle", help="Whether other programs go first. [idle]"
)
@shared.overrides
@click.option("--file", type=click.Path(path_type=Path), help="Another queue. [jobs/papers/queue.toml]")
@click.option("--dry-run", is_flag=True, help="Show what is done and missing, and run nothing.")
def run_queue(
    items: str, jobs: int | None, hours: float, priority: str, overrides: list[str], file: Path | None, dry_run: bool
) -> None:
    """Run and store the missing runs, most valuable first.

    It works on a copy of the driver, so you can build meanwhile. Runs save a checkpoint every 2 minutes, and the same
    command resumes.
    """
    chosen = queue.load(file or queue.PATH, items.replace(",", " ").split(), overrides)
    runner = Runner(Settings(jobs or launch.cores(), hours=hours, idle=priority == "idle", store=True))
    if not dry_run:
        queue.run(runner, chosen)
    if not runner.signal:
        layout.show(queue.overview(chosen))
    sys.exit(runner.finish())


@command.command("list")
@format_option
def list_tables(format: str) -> None:
    """List the published tables, and what each costs to run."""
    layout.show(tables.list_block(), format=format)


@command.command()
@click.argument("name")
@click.option("--cell", metavar="ROW/COLUMN", help="List the runs behind one cell.")
@format_option
def show(name: str, cell: str | None, format: str) -> None:
    """Print a table's published numbers beside ours.

    Ours come from the stored runs and from your own runs of the table.
    """
    table = published.load_table(name)
    found = comparison.runs_of(table)
    results = comparison.compare(table, found.outcomes)
    if cell:
        blocks = [tables.cell_block(table, results, cell)]
    else:
        blocks = tables.table_blocks(table, results)
    blocks[-1].notes = found.faults + blocks[-1].notes
    layout.show(*blocks, format=format)


@command.command()
@click.option("--brief", is_flag=True, help="Print only the counts by paper.")
@shared.figure
@format_option
def scoreboard(brief: bool, figure: Path | None, format: str) -> None:
    """Count the published numbers that our stored runs confirm.

    The figure sets each published accuracy against ours.
    """
    board = Scoreboard(comparison.stored_runs())
    if brief:
        layout.show(board.brief(), format=format)
    else:
        layout.show(board.overview(), board.by_table(), board.missing(), format=format)
    if figure:
        agreement.draw(board.accuracies(), figure)


@command.command("claims")
@click.argument("names", nargs=-1, metavar="[NAME]...")
@click.option("--run", is_flag=True, help="First run the cases that are missing.")
@shared.jobs_on_all_cores
@shared.overrides
@shared.store
@shared.figure
@format_option
def judge_claims(
    names: tuple[str, ...],
    run: bool,
    jobs: int | None,
    overrides: list[str],
    store: bool,
    figure: Path | None,
    format: str,
) -> None:
    """Judge the papers' claims from small runs.

    NAME is a file of jobs/claims, without .toml. The verdicts come from the
    stored runs and your own, and need no dataset.
    """
    if not run and (jobs or overrides or store):
        raise click.UsageError("--jobs, --set and --store need --run")
    runner = Runner(Settings(jobs or launch.cores(), store=store))
    if run:
        papers.run_claims(runner, claims.files(names), overrides)
    if runner.signal:
        sys.exit(runner.finish())
    judged = [claims.load(path) for path in claims.files(names)]
    layout.show(*claims_report.report(judged, format), format=format)
    if figure:
        claims_report.draw(judged, figure)
    sys.exit(runner.finish())
