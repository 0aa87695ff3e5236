"""Builds a user's task again, to see whether it still has the samples and the model that a result was made from.

This runs the user's code, so only commands that train may call it: not status, reports or dry runs.
"""

from __future__ import annotations

import dataclasses
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from skewbench import paths, user_sources
from skewbench.launch import launch
from skewbench.results import outdated_tasks, user_code
from skewbench.results.outcome import Outcome
from skewbench.sweep import driver
from skewbench.sweep.case import Case

_LAUNCH_OPTIONS = ("ranks", "out", "trace", "save-model")


class BuiltTask(NamedTuple):
    """What a call of the user's task() has shown. It is empty for a case without a task, and after an error."""

    checksum: str = ""
    training_samples: int = 0
    error: str = ""


_tasks: dict[tuple, BuiltTask] = {}  # each command builds a task once


def checked(case: Case, outcome: Outcome) -> Outcome:
    """Returns the outcome, as outdated if the case's task is no longer that of its result, or cannot be built.

    It records what it finds, for the commands that do not build tasks.
    """
    if not outcome.complete or set(outcome.edited) - {user_sources.TASK}:
        return outcome
    run = outcome.required_run
    recorded = user_code.task_checksums(run)
    if not recorded:
        return outcome
    current = checksum(case)
    if current:  # a task that cannot be built here, as on a login node, says nothing about its data
        outdated_tasks.record(run, is_outdated=current not in recorded)
    if current in recorded:
        if outcome.edited and run.environment.get("build") == case.build_hash:  # the change was undone
            return dataclasses.replace(outcome, state=run.verdict, outdated=False, edited=[])
        return dataclasses.replace(outcome, edited=[])
    state = "OUTDATED" if outcome.state == "PASSED" else outcome.state
    return dataclasses.replace(outcome, state=state, outdated=True, edited=[user_sources.TASK])


def checksum(case: Case) -> str:
    """Returns the checksum of the case's task as it is now, or "" after a warning if the task cannot be built."""
    return built(case, warns=True).checksum


def built(case: Case, warns: bool = False) -> BuiltTask:
    """Returns the case's task as it is now, without training it."""
    key = case.options.get("task"), case.options.get("data"), user_code.task_key(case.config)
    if key not in _tasks:
        _tasks[key] = _build(case)
        if warns and _tasks[key].error:
            message = f"task() of {case.stem} cannot be built, so it counts as changed: {_tasks[key].error}"
            print(f"skewbench: {message}", file=sys.stderr)
    return _tasks[key]


def _build(case: Case) -> BuiltTask:
    """Goes through the driver, because a task may ask it for --dataset."""
    if not case.runs_user_code:  # the driver would train it
        return BuiltTask()
    options = {name: value for name, value in case.options.items() if name not in _LAUNCH_OPTIONS}
    with tempfile.TemporaryDirectory() as scratch:
        answer = Path(scratch, "checksum")
        process = subprocess.run(
            [str(paths.program("train")), *driver.arguments(options), f"--out={scratch}/unused.h5"],
            cwd=case.working_folder,
            env=launch.environment(case.on_device) | {user_sources.ANSWER_FILE: str(answer)},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
        )
        if answer.exists():
            task_checksum, samples = answer.read_text().split()
            return BuiltTask(task_checksum, int(samples))
    reason = process.stderr.rpartition("train: ")[2].partition("\n")[0]
    return BuiltTask(error=reason or f"exit code {process.returncode}")
