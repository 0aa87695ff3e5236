"""`skewbench topology`: the program of comm/topology/topology_main.cc."""

from __future__ import annotations

import os

import click

from skewbench import paths


@click.command(add_help_option=False, context_settings={"ignore_unknown_options": True})
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def command(arguments: tuple[str, ...]) -> None:
    """Describe and compare communication graphs."""
    os.execv(paths.program("topology"), ["skewbench topology", *(arguments or ["--help"])])
