"""`skewbench topology`: the program of comm/topology/topology_main.cc."""

from __future__ import annotations

import subprocess
import sys

import click

from skewbench import paths
from skewbench.waiting import Waiting


@click.command(add_help_option=False, context_settings={"ignore_unknown_options": True})
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def command(arguments: tuple[str, ...]) -> None:
    """Describe and compare communication graphs."""
    words = ["skewbench topology", *(arguments or ["--help"])]
    with Waiting("Analysing the graphs"):
        done = subprocess.run(words, executable=paths.program("topology"), capture_output=True)
    click.echo(done.stdout, nl=False)
    click.echo(done.stderr, nl=False, err=True)
    sys.exit(done.returncode)
