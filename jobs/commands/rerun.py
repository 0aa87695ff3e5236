"""`skewbench rerun`: a stored run, trained again."""

from __future__ import annotations

import sys

import click

from skewbench.analysis.report import layout
from skewbench.analysis.runs import stored
from skewbench.jobs.commands import run_options
from skewbench.jobs.run import rerun
from skewbench.jobs.run.progress import duration, say
from skewbench.jobs.run.runner import Runner, Settings


@click.command()
@click.argument("run_id", metavar="ID")
@run_options.ranks
@run_options.overrides
def command(run_id: str, ranks: int | None, overrides: list[str]) -> None:
    """Train a stored run again, and compare the two.

    ID is the run's 8 hex digits, or enough of the first ones. `skewbench paper show NAME --cell ROW/COLUMN` lists
    them. The exit code is 1 if any bit differs.
    """
    original = rerun.find(run_id)
    say(original.case)
    say(f"It took about {duration(max(1, original.core_seconds))} on one core.")
    runner = Runner(Settings(ranks=ranks))
    again = rerun.train_again(runner, original, overrides)
    if again is None:
        sys.exit(runner.finish() or 1)
    layout.show(rerun.comparison(original, again))
    differences = stored.differences(original, again)
    if not differences:
        say("SAME BITS in every evaluation of every worker")
        return
    say(f"DIFFERENT BITS in {', '.join(differences)}")
    say("Another revision, instruction set, compiler or oneDNN may round differently.")
    say("If one of them differs, compare the change with the spread over seeds.")
    sys.exit(1)
