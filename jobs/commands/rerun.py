"""`skewbench rerun`: a stored run, trained again."""

from __future__ import annotations

import shutil
import sys
import tempfile
from pathlib import Path

import click

from skewbench import Error
from skewbench.analysis.report import layout
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.results_file import Run
from skewbench.analysis.runs.stored import StoredRun
from skewbench.analysis.sweeps.sweep_file import SweepFile
from skewbench.jobs.commands import shared
from skewbench.jobs.run.progress import duration, say
from skewbench.jobs.run.runner import Runner, Settings, Task

RESULTS = ("step", "accuracy_mean", "accuracy_worst", "loss_of_average", "payload_bytes")
ORIGIN = ("revision", "instruction_set", "compiler", "onednn")
SAME_BITS = "SAME BITS in every evaluation of every worker"
SAME_VALUES = "SAME VALUES in every stored evaluation"


def find(prefix: str) -> StoredRun:
    """Returns the stored run whose ID begins like this. Raises Error unless there is exactly one."""
    ids = sorted({run.id for run in stored.runs() if run.id.startswith(prefix.lower())})
    if len(ids) > 1:
        raise Error(f"{len(ids)} IDs begin with '{prefix}', such as {ids[0]} and {ids[1]}; give more digits")
    return stored.find(ids[0] if ids else prefix).run


def train_again(runner: Runner, original: StoredRun, overrides: list[str]) -> Run | None:
    """Returns the new run, or None if it failed or was stopped. Only a failure leaves files: its log."""
    content = {"name": "rerun", "reason": "a comparison", "grid": [original.sweep_options()]}
    (case,) = SweepFile(content, overrides=overrides).sweep().cases
    if case.options.get("save-model", "none") != "none":
        raise Error("a rerun keeps no file; to get the model, use `skewbench train --case CASE --save-model average`")
    case.label = original.id
    folder = Path(tempfile.mkdtemp(prefix="skewbench_rerun_"))
    outcomes = runner.run([Task(case, folder)])
    if not runner.failures:
        shutil.rmtree(folder)
    return outcomes[0].run if outcomes and outcomes[0].finished else None


def comparison(original: StoredRun, again: Run) -> layout.Block:
    """Returns the last evaluation and the origin of both runs."""
    before, now = original.row, stored.row_of(again)
    rows = []
    for column in RESULTS:
        values = [before[column].split()[-1], now[column].split()[-1]]
        if values != ["nan", "nan"]:
            rows.append([f"last {column}", *values])
    origin = ORIGIN if original.has_old_clock else ("digest", *ORIGIN)
    rows += [[column, before[column][:16], now[column][:16]] for column in origin]
    return layout.Block("", ["", "stored", "now"], rows, 1)


@click.command()
@click.argument("run_id", metavar="ID")
@shared.ranks
@shared.overrides
def command(run_id: str, ranks: int | None, overrides: list[str]) -> None:
    """Train a stored run again, and compare the two.

    ID is the run's 8 hex digits, or enough of the first ones. `skewbench paper show NAME --cell ROW/COLUMN` lists
    them. The exit code is 1 if any bit differs. For a run of the older virtual clock, its other stored values count.
    """
    original = find(run_id)
    say(original.case)
    say(f"It took about {duration(max(1, original.core_seconds))} on one core.")
    runner = Runner(Settings(ranks=ranks))
    again = train_again(runner, original, overrides)
    if again is None:
        if runner.failures and "file:" in original.case:
            say("A stored run names a file of your own without its folder. Add that, as in --set OPTION=file:PATH.")
        sys.exit(runner.finish() or 1)
    layout.show(comparison(original, again))
    differences = stored.differences(original, again)
    if original.has_old_clock:
        say("The stored digest includes an older virtual clock, so the other stored values are compared.")
    if not differences:
        say(SAME_VALUES if original.has_old_clock else SAME_BITS)
        return
    say(f"DIFFERENT BITS in {', '.join(differences)}")
    say("Another revision, instruction set, compiler or oneDNN may round differently.")
    say("If one of them differs, compare the change with the spread over seeds.")
    sys.exit(1)
