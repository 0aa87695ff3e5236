"""`skewbench train`: one case."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys

import click

from skewbench import Error, paths
from skewbench.jobs.run import train

# The driver answers these by itself, without MPI.
QUERIES = {"--help-all", "--version", "--list", "--show-case", "--show-config", "--show-configs"}


class TrainCommand(click.Command):
    """Adds the driver's options to the help."""

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        try:
            driver_help = subprocess.run([train.driver(), "--help"], stdout=subprocess.PIPE, text=True).stdout
        except Error as error:
            formatter.write(f"\nThe other options are the driver's, but {error}.\n")
            return
        _title, _, options = driver_help.partition("\n\n")
        formatter.write(f"\n{options}")


def _with_found_example(word: str) -> str:
    """Lets `--task bench/python/examples/FILE.py` work from any folder."""
    example = re.fullmatch(r"(--task=)?(bench/python/examples/\w+\.py)(.*)", word)
    if not example:
        return word
    option, file, arguments = example.groups("")
    return f"{option}{paths.find(file)}{arguments}"


@click.command(cls=TrainCommand, context_settings={"ignore_unknown_options": True})
@click.option(
    "--ranks",
    type=click.IntRange(min=1),
    metavar="N",
    help="MPI processes. Results do not depend on it. [one per core or GPU, at most one per worker]",
)
@click.option("--dry-run", is_flag=True, help="Check the options and print the launch line.")
@click.argument("options", nargs=-1, type=click.UNPROCESSED, metavar="")
def command(ranks: int | None, dry_run: bool, options: tuple[str, ...]) -> None:
    """Train one case and write its result file.

    \b
        skewbench train --workers 8 --topology ring --skew dirichlet:0.1

    Defaults are in brackets, and `skewbench list` shows the names to choose from. Without --out, the result goes to
    results/runs/train/. SIGUSR1 saves a checkpoint and stops with exit code 42; the same command then resumes.
    """
    options = [_with_found_example(word) for word in options]
    if QUERIES.intersection(options):
        os.execv(train.driver(), [train.driver(), *options])

    folder = os.path.relpath(train.DEFAULT_FOLDER)
    uses_default_folder = train.option_value(options, "--out") is None
    if uses_default_folder:
        options = ["--out", f"{folder}/", *options]
    if dry_run:
        click.echo(shlex.join(train.plan(options, ranks).command))
        return

    training = train.Training()
    planned = train.plan(options, ranks)
    if uses_default_folder:
        os.makedirs(folder, exist_ok=True)
    code = training.run(planned)
    if uses_default_folder and code == 0:
        click.echo(f"For a table and figures: skewbench report {shlex.quote(folder)}")
    sys.exit(code)
