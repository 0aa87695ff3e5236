"""The commands of `skewbench paper` that start runs. They import on use, so that the others start at once."""

from __future__ import annotations

import math
import sys
from pathlib import Path

import click

from skewbench.jobs.commands import run_options


@click.command()
@click.argument("name")
@click.option("--smoke", is_flag=True, help="Run the table's small twin, which a laptop can.")
@click.option("--tune", is_flag=True, help="Also search our own learning rates where the paper publishes one.")
@run_options.jobs
@run_options.ranks
@run_options.only
@run_options.overrides
@run_options.store
@click.option("--cluster", metavar="FILE", help="Submit the cases to Slurm; see jobs/clusters/.")
@run_options.dry_run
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
    from skewbench.jobs.run import papers
    from skewbench.jobs.run.runner import Runner, Settings

    if cluster and store:
        raise click.UsageError("--store needs finished runs; give it without --cluster when the jobs have ended")
    parts = papers.table_parts(name, smoke, tune, only, overrides, needs_gpu_here=not (cluster or dry_run))
    if cluster:
        papers.submit_table(parts, cluster, dry_run)
        return
    runner = Runner(Settings(jobs, ranks, store=store))
    papers.run_table(runner, parts, dry_run)
    if not (dry_run or runner.is_stopped):
        click.echo(f"For the comparison: skewbench paper show {name}")
    sys.exit(runner.finish())


@click.command()
@click.option("--items", default="", metavar="N,N", help="Run only these items. [all]")
@run_options.jobs_on_all_cores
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
@run_options.overrides
@click.option("--file", type=click.Path(path_type=Path), help="Another queue. [jobs/papers/queue.toml]")
@click.option("--dry-run", is_flag=True, help="Show what is done and missing, and run nothing.")
def queue(
    items: str, jobs: int | None, hours: float, priority: str, overrides: list[str], file: Path | None, dry_run: bool
) -> None:
    """Run and store the missing runs, most valuable first.

    It works on a copy of the driver, so you can build meanwhile. Runs save a checkpoint every 2 minutes, and the same
    command resumes.
    """
    from skewbench.analysis.report import layout
    from skewbench.jobs.run import launch, queue
    from skewbench.jobs.run.runner import Runner, Settings

    chosen = queue.load(file or queue.PATH, items.replace(",", " ").split(), overrides)
    runner = Runner(Settings(jobs or launch.cores(), hours=hours, idle=priority == "idle", store=True))
    if not dry_run:
        queue.run(runner, chosen)
    if not runner.signal:
        layout.show(queue.overview(chosen))
    sys.exit(runner.finish())


def run_claims(paths: list[Path], jobs: int | None, overrides: list[str], store: bool) -> int:
    """Runs what these claim files lack, and returns the exit code. After a signal, it exits."""
    from skewbench.jobs.run import launch, papers
    from skewbench.jobs.run.runner import Runner, Settings

    runner = Runner(Settings(jobs or launch.cores(), store=store))
    papers.run_claims(runner, paths, overrides)
    if runner.signal:
        sys.exit(runner.finish())
    return runner.finish()
