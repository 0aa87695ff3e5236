"""The options that the commands of the runner share."""

from __future__ import annotations

import re

import click

POSITIVE = click.IntRange(min=1)


def check_pattern(_context: click.Context, _option: click.Parameter, pattern: str | None) -> str | None:
    """Rejects a text that is no regular expression."""
    try:
        re.compile(pattern or "")
    except re.error as error:
        raise click.BadParameter(f"'{pattern}' is not a regular expression: {error}") from None
    return pattern


def check_overrides(_context: click.Context, _option: click.Parameter, texts: tuple[str, ...]) -> list[str]:
    """Rejects a text without an equals sign."""
    for text in texts:
        if "=" not in text:
            raise click.BadParameter(f"expected OPTION=VALUE, not '{text}'")
    return list(texts)


jobs = click.option("--jobs", type=POSITIVE, default=1, metavar="N", help="Cases side by side. [1]")
jobs_on_all_cores = click.option("--jobs", type=POSITIVE, metavar="N", help="Cases side by side. [one per core]")
ranks = click.option(
    "--ranks",
    type=POSITIVE,
    metavar="N",
    help="MPI processes per case, at most its workers. [from the file, else cores or GPUs / jobs]",
)
only = click.option(
    "--only", default="", metavar="REGEX", callback=check_pattern, help="Take the cases whose case string matches."
)
overrides = click.option(
    "--set",
    "overrides",
    multiple=True,
    metavar="OPTION=VALUE",
    callback=check_overrides,
    help="Override an option of `skewbench train` in every case.",
)
store = click.option("--store", is_flag=True, help="Add finished runs to results/stored, and skip stored cases.")
dry_run = click.option("--dry-run", is_flag=True, help="Print the launch lines, and start nothing.")
