"""`skewbench paper`: published tables and claims. The commands import on use, because SciPy is slow to load."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from skewbench.analysis.report import layout
from skewbench.jobs.commands import paper_runs, run_options

format_option = click.option(
    "--format", type=click.Choice(layout.FORMATS), default="text", show_default=True, help="How to print tables."
)


@click.group()
def command() -> None:
    """Reproduce published tables and test the papers' claims."""


command.add_command(paper_runs.run)
command.add_command(paper_runs.queue)


@command.command("list")
@format_option
def list_tables(format: str) -> None:
    """List the published tables, and what each costs to run."""
    from skewbench.analysis.papers import tables

    layout.show(tables.list_block(), format=format)


@command.command()
@click.argument("name")
@click.option("--cell", metavar="ROW/COLUMN", help="List the runs behind one cell.")
@format_option
def show(name: str, cell: str | None, format: str) -> None:
    """Print a table's published numbers beside ours.

    Ours come from the stored runs and from your own runs of the table.
    """
    from skewbench.analysis.papers import comparison, published, tables

    table = published.load_table(name)
    results = comparison.compare(table, comparison.runs_of(table))
    if cell:
        layout.show(tables.cell_block(table, results, cell), format=format)
    else:
        layout.show(*tables.table_blocks(table, results), format=format)


@command.command()
@click.option("--brief", is_flag=True, help="Print only the counts by paper.")
@format_option
def scoreboard(brief: bool, format: str) -> None:
    """Count the published numbers that our stored runs confirm."""
    from skewbench.analysis.papers import comparison
    from skewbench.analysis.papers.scoreboard import Scoreboard

    board = Scoreboard(comparison.stored_runs())
    if brief:
        layout.show(board.brief(), format=format)
    else:
        layout.show(board.overview(), board.by_table(), board.missing(), format=format)


@command.command("claims")
@click.argument("names", nargs=-1, metavar="[NAME]...")
@click.option("--run", is_flag=True, help="First run the cases that are missing.")
@run_options.jobs_on_all_cores
@run_options.overrides
@run_options.store
@click.option("--figure", type=click.Path(dir_okay=False, path_type=Path), help="Also draw an SVG, PDF or PNG file.")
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
    from skewbench.analysis.papers import claims, claims_report

    code = paper_runs.run_claims(claims.files(names), jobs, overrides, store) if run else 0
    judged = [claims.load(path) for path in claims.files(names)]
    layout.show(*claims_report.report(judged, format), format=format)
    if figure:
        claims_report.draw(judged, figure)
    sys.exit(code)
