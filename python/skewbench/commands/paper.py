"""`skewbench paper`: published tables."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from skewbench import paths
from skewbench.commands import shared
from skewbench.launch.progress import advise, say, spinner
from skewbench.names import Selection
from skewbench.papers import (
    agreement,
    comparison,
    paper_runs,
    published,
    steps_figure,
    summary,
    table_figure,
    tables,
    training,
    verdict,
)
from skewbench.papers.status import ReproductionStatus
from skewbench.report import layout
from skewbench.sweep import slurm, sweep_cases
from skewbench.sweep.runner import Runner, Settings

format_option = click.option(
    "--format", type=click.Choice(layout.FORMATS), default="text", show_default=True, help="How to print tables."
)
READING = "Comparing the runs with the papers"


@click.group(cls=shared.Group)
def command() -> None:
    """Reproduce published tables."""


@command.command()
@click.argument("name")
@click.option("--smoke", is_flag=True, help="Run a scaled-down smoke test of the table.")
@click.option("--variant", default="", metavar="NAME", help="Run only this [variant.NAME] of the table's file.")
@click.option("--tune", is_flag=True, help="Also search our own learning rates where the table has one.")
@shared.jobs
@shared.ranks
@shared.cases
@shared.overrides
@shared.store
@click.option("--cluster", metavar="FILE", help="Submit the cases to Slurm; see jobs/clusters/.")
@shared.dry_run
def run(
    name: str,
    smoke: bool,
    variant: str,
    tune: bool,
    jobs: int | None,
    ranks: int | None,
    only: str,
    skip: str,
    overrides: list[str],
    store: bool,
    cluster: str | None,
    dry_run: bool,
) -> None:
    """Run the cases of a published table.

    Ctrl-C saves checkpoints, and the same command resumes. A dry run estimates the cost on CPUs,
    and says if the table cannot get a verdict.
    """
    if smoke and variant:
        raise click.UsageError("--smoke has no variants; give only one of --smoke and --variant")
    if cluster and store:
        raise click.UsageError("--store needs finished runs; give it without --cluster when the jobs have ended")
    if cluster and (ranks or jobs not in (None, 1)):
        raise click.UsageError("--ranks and --jobs are for this machine; with --cluster, its file sets them")
    table = published.load_table(name)
    name = table.name
    files = [file.with_overrides(overrides) for file in published.sweep_files(name, smoke, variant.lower())]
    if cluster and slurm.read_cluster(cluster).reserves_gpus:
        files = [file.on_gpus() for file in files]
    needs_gpu_here = not (cluster or dry_run)
    parts = training.table_parts(name, files, tune, Selection(only, skip), needs_gpu_here, dry_run)
    runner = Runner(Settings(jobs, ranks, store=store))
    if not (dry_run or smoke):
        training.say_outlook(runner, table, parts)
    if cluster:
        training.submit_table(parts, cluster, dry_run)
    else:
        training.run_table(runner, parts, dry_run)
    if dry_run and not smoke:  # last, or the commands would scroll it away
        training.say_outlook(runner, table, parts)
    counts_differ = False
    if not (cluster or dry_run or runner.is_stopped):
        if table.is_exact:
            counts_differ = report_step_counts(table)
        advise("For the comparison", ["paper", "show", name])
    sys.exit(runner.finish() or int(counts_differ))


def report_step_counts(table: published.PublishedTable) -> bool:
    """Compares the user's own runs of an exact table with the paper, and draws them. Stored runs do not count.

    Returns whether any step count differs from the published one.
    """
    with spinner(READING):
        results = comparison.compare(table, paper_runs.own_runs([table.name]).outcomes)
    results = [result for result in results if not result.departures]
    if not results:
        return False
    say(f"Your runs: {summary.equal_counts(results)}.")
    figure = sweep_cases.RUNS / table.name / "figure.svg"
    with spinner("Drawing the figure"):
        steps_figure.draw(table, results, figure)
    say(f"Figure: {paths.relative(figure)}")
    return any(result.judgement.verdict == verdict.DIFFERS for result in results)


@command.command("list")
@format_option
def list_tables(format: str) -> None:
    """List the published tables, our runs, and their cost."""
    with spinner(READING):
        block = tables.list_block()
    layout.show(block, format=format)
    if format == "text":
        advise("To see a table beside our runs", ["paper", "show", block.rows[0][0]])


@command.command()
@click.argument("name")
@click.option("--cell", metavar="ROW/COLUMN", help="List the runs behind one cell.")
@click.option("--details", is_flag=True, help="List each cell with its spread, difference and verdict.")
@shared.selection("cells whose name, ROW/COLUMN,")
@shared.columns
@shared.no_notes
@shared.figure
@format_option
def show(
    name: str,
    cell: str | None,
    details: bool,
    only: str,
    skip: str,
    columns: str,
    no_notes: bool,
    figure: Path | None,
    format: str,
) -> None:
    """Print a paper's table, with ours beside each number.

    Ours come from the stored runs and from your own runs of the table.
    """
    table = published.load_table(name)
    with spinner(READING):
        found = paper_runs.runs_of(table)
        results = comparison.compare(table, found.outcomes)
    table = table.selected(Selection(only, skip))
    results = [result for result in results if result.cell in table.cells]
    if cell:
        blocks = [tables.cell_block(table, results, cell)]
    elif details:
        blocks = tables.table_blocks(table, results)
    else:
        blocks = [summary.block(table, results)]
    blocks[-1].notes = found.problems + blocks[-1].notes
    blocks[-1].warn(found.problems)
    layout.show(*layout.trimmed(blocks, columns, no_notes), format=format)
    if format == "text" and not (cell or details or no_notes):
        advise("For spreads, verdicts, caveats and what to run", ["paper", "show", table.name, "--details"])
    if figure:
        with spinner("Drawing the figure"):
            if table.is_exact:
                steps_figure.draw(table, results, figure)
            else:
                table_figure.draw(table, results, figure)


@command.command()
@click.option("--brief", is_flag=True, help="Print only the counts by paper, in any format.")
@click.option("--details", is_flag=True, help="Print everything, as the formats other than text do.")
@shared.figure
@format_option
def status(brief: bool, details: bool, figure: Path | None, format: str) -> None:
    """Show the reproduction status of all published tables.

    The figure plots each published accuracy against ours.
    """
    is_summary = format == "text" and not details
    with spinner(READING):
        reproduction = ReproductionStatus(comparison.stored_runs())
        if brief or is_summary:
            blocks = [reproduction.brief()]
        else:
            blocks = [
                reproduction.overview(),
                reproduction.disagreements(),
                reproduction.by_table(),
                reproduction.missing(),
            ]
            blocks = [block for block in blocks if block.rows]
    layout.show(*blocks, format=format)
    if is_summary and not brief:
        advise("For the reasons, and the counts of each table", ["paper", "status", "--details"])
    if figure:
        with spinner("Drawing the figure"):
            agreement.draw(reproduction.accuracies(), figure)
