"""A case that the runner is to train: its files, what follows it, and the CPU time of its attempts."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from skewbench import atomic_file
from skewbench.results.outcome import Outcome
from skewbench.sweep.attempt import Attempt
from skewbench.sweep.case import Case


@dataclass
class Task:
    """A case to run, with the folder of its files. `then` gets its outcome, and may return tasks to run next."""

    case: Case
    folder: Path
    ranks: int | None = None
    timeout: float | None = None
    then: Callable[[Task, Outcome], list[Task] | None] | None = None
    again: bool = False  # an outdated result is replaced, whatever the settings say
    log: Path | None = None  # replaces the log beside the result
    shows_accuracy: bool = True
    fraction_saved: float = field(default=0.0, init=False)  # the work in its checkpoint

    def file(self, suffix: str) -> Path:
        """Returns the path of one of the case's files."""
        return self.folder / f"{self.case.stem}.{suffix}"

    @property
    def log_file(self) -> Path:
        """The file that gets the output of the run."""
        return self.log or self.file("log")

    def core_seconds(self) -> float | None:
        """Returns the CPU time of all attempts that led to the result, or None if it is unknown."""
        try:
            return float(self.file("cost").read_text())
        except (OSError, ValueError):
            return None

    @property
    def is_timed(self) -> bool:
        """Whether the sweep varies ranks or MPI settings, which only measured time tells apart."""
        return bool(self.case.variant)


@dataclass
class RunningTask:
    """A task that is running."""

    task: Task
    attempt: Attempt
    earlier_core_seconds: float
    is_announced: bool = False

    def save_cost(self) -> None:
        """Writes the CPU time so far beside the log. A resumed run adds that of the attempts before it."""
        if self.attempt.process.returncode is not None:
            return  # the launcher was reaped, and its times are gone
        seconds = self.attempt.core_seconds()
        if self.attempt.has_resumed:
            seconds += self.earlier_core_seconds
        elif self.earlier_core_seconds and not self.attempt.has_trained:
            return  # it may still resume
        with contextlib.suppress(OSError):
            atomic_file.write_text(self.task.file("cost"), f"{seconds:.2f}\n", overwrite=True)
