"""`skewbench rerun`: reproduces a stored run."""

from __future__ import annotations

import shutil
import sys

import click

from skewbench import Error
from skewbench.commands import shared
from skewbench.launch.progress import duration, say, spinner
from skewbench.report import layout
from skewbench.results import liveness, stored
from skewbench.results.run import Run
from skewbench.results.stored import StoredRun
from skewbench.sweep import sweep_cases
from skewbench.sweep.expansion import expand
from skewbench.sweep.runner import Runner, Settings, Task
from skewbench.sweep.sweep_file import SweepFile

# {column of a stored run: its name for the user}
RESULTS = {
    "step": "steps",
    "accuracy_mean": "mean accuracy",
    "accuracy_worst": "worst accuracy",
    "loss_of_average": "loss",
    "payload_bytes": "bytes sent",
}
ORIGIN = {"instruction_set": "instruction set", "compiler": "compiler", "onednn": "oneDNN"}
REVISION_DIGITS = 16
BIT_IDENTICAL = "Bit-identical: all results of all workers match the stored run."
VALUES_MATCH = "All stored values match. Simulated times were not compared."
LONG_RUN_SECONDS = 10  # of CPU time; longer runs print a time estimate


def find(prefix: str) -> StoredRun:
    """Returns the stored run whose ID starts with `prefix`. Raises Error unless there is exactly one."""
    ids = sorted({run.id for run in stored.runs() if run.id.startswith(prefix.lower())})
    if len(ids) > 1:
        raise Error(f"{len(ids)} IDs begin with '{prefix}', such as {ids[0]} and {ids[1]}; give more digits")
    run = stored.find(ids[0] if ids else prefix).run
    assert isinstance(run, StoredRun)
    return run


def case_lines(case: str) -> str:
    """Breaks a case string after its slashes, so that it fits a terminal."""
    return layout.wrap(case.replace("/", "/ "), "  ").replace("/ ", "/")


def train_again(runner: Runner, original: StoredRun, overrides: list[str]) -> Run | None:
    """Returns the new run, or None if it failed or was stopped. Only then do its log and checkpoint remain."""
    content = {"name": "rerun", "grid": [original.sweep_options()]}
    (case,) = expand(SweepFile(content, overrides=overrides)).cases
    if case.options.get("save-model", "none") != "none":
        raise Error("a rerun keeps no file; to get the model, use `skewbench train --case CASE --save-model average`")
    case.label = original.id
    folder = sweep_cases.RUNS / f"rerun-{case.id}"
    folder.parent.mkdir(parents=True, exist_ok=True)
    if sweep_cases.find_case(folder, case).state == "RUNNING":
        say("Waiting for another rerun of this case to end.")
    with liveness.exclusive_lock(folder.with_name(f".{folder.name}.lock")):
        for leftover in folder.glob(f"*{case.id}.h5"):  # the runner would return it without training
            leftover.unlink()
        outcomes = runner.run([Task(case, folder)])
        if not outcomes or not outcomes[0].finished:
            return None
        shutil.rmtree(folder, ignore_errors=True)
    return outcomes[0].run


def comparison(original: StoredRun, again: Run) -> layout.Block:
    """Returns the last evaluation and the origin of both runs."""
    before, now = original.row, stored.to_row(again)
    rows = []
    for column, name in RESULTS.items():
        values = [before[column].split()[-1], now[column].split()[-1]]
        if values != ["nan", "nan"]:
            rows.append([name, *values])
    rows.append(["revision", before["revision"][:REVISION_DIGITS], now["revision"][:REVISION_DIGITS]])
    rows += [[name, before[column], now[column]] for column, name in ORIGIN.items()]
    return layout.Block("", ["", "stored", "now"], rows, 1)


def differences_text(columns: list[str]) -> str:
    """Names the columns of stored.differences() in plain words."""
    named = [RESULTS[column] for column in columns if column in RESULTS]
    return ", ".join(named) or "results that the table does not show"


@click.command()
@click.argument("run_id", metavar="ID")
@shared.ranks
@shared.overrides
def command(run_id: str, ranks: int | None, overrides: list[str]) -> None:
    """Reproduce a stored run and compare the results.

    ID is the run's 8 hex digits, or a unique prefix. `skewbench paper show NAME --cell ROW/COLUMN` lists
    them. The exit code is 1 if a result differs.

    Ctrl-C saves a checkpoint below ./results/runs/, and the same command resumes.
    """
    with spinner("Reading the stored runs"):
        original = find(run_id)
    say(f"Training the stored run {original.id} again:")
    click.echo(case_lines(original.case))
    if original.core_seconds >= LONG_RUN_SECONDS:
        say(f"Expect about {duration(original.core_seconds)} on one core.")
    runner = Runner(Settings(ranks=ranks))
    again = train_again(runner, original, overrides)
    if again is None:
        if runner.failures and "file:" in original.case:
            say("A stored run names a file of your own without its folder. Add that, as in --set OPTION=file:PATH.")
        sys.exit(runner.finish() or 1)
    click.echo()
    layout.show(comparison(original, again))
    click.echo()
    if "continued" in again.environment:
        say(f"Resumed from a checkpoint. Earlier attempts: {again.environment['continued']}.")
    differences = stored.differences(original, again)
    if not differences:
        say(VALUES_MATCH if original.has_old_clock else BIT_IDENTICAL)
        return
    say(f"Mismatch in {differences_text(differences)}.")
    if original.row["build"] != again.environment["build"]:
        say("The sources have changed since the stored run. docs/changelog.md lists the methods that have changed.")
    say("Another instruction set, compiler or oneDNN may round differently.")
    say("If one of them differs, compare the change with the spread over seeds.")
    sys.exit(1)
