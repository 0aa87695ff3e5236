"""Prints the progress of running cases: a line for each event, bars or a spinner, and the next command."""

from __future__ import annotations

import contextlib
import os
import shlex
import sys
import textwrap
from typing import TextIO

from skewbench.paths import relative

WIDTH = 80
BAR_WIDTH = 12


def duration(seconds: float) -> str:
    """Returns a time such as "12 s", "3 min 05 s" or "2 h 10 min"."""
    minutes, seconds = divmod(round(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    if hours:
        return f"{hours} h {minutes:02} min"
    if minutes:
        return f"{minutes} min {seconds:02} s"
    return f"{seconds} s"


def say(text: str, stream: TextIO | None = None) -> None:
    """Prints a line, wrapped between words. A full disk or a closed pipe does not stop the runner."""
    lines = textwrap.wrap(relative(text), WIDTH, subsequent_indent="  ", break_on_hyphens=False, break_long_words=False)
    write("\n".join(lines) + "\n", stream or sys.stdout)


def note(message: str) -> None:
    """Prints a notice to stderr."""
    print(f"note: {message}", file=sys.stderr)


def write(text: str, stream: TextIO) -> bool:
    """Writes and flushes. If that fails, it returns False and discards the stream's further output."""
    try:
        print(text, end="", file=stream, flush=True)
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
        return False
    return True


def advise(purpose: str, arguments: list[str]) -> None:
    """Prints what a command of skewbench is for, and below it the command, so that it can be pasted."""
    print(f"{purpose}:", command_text(arguments), sep="\n", flush=True)


def command_text(arguments: list[str]) -> str:
    """Returns an indented command of skewbench, broken into lines as a shell allows."""
    lines = ["  skewbench"]
    for part in _options_with_values(arguments):
        if len(f"{lines[-1]} {part} \\") > WIDTH:
            lines[-1] += " \\"
            lines.append("   ")
        lines[-1] += f" {part}"
    return "\n".join(lines)


def _options_with_values(arguments: list[str]) -> list[str]:
    parts: list[str] = []
    for word in map(shlex.quote, arguments):
        if parts and not word.startswith("--"):
            parts[-1] += f" {word}"
        else:
            parts.append(word)
    return parts


def spinner(text: str) -> contextlib.AbstractContextManager:
    """Returns a context in which a terminal shows `text` beside a spinner, on stderr. Elsewhere it shows nothing."""
    if not sys.stderr.isatty():
        return contextlib.nullcontext()
    from rich.console import Console
    from rich.live import Live
    from rich.status import Status
    from rich.text import Text

    # On its own, Status would send what is printed to stdout to stderr.
    status = Status(Text(text), spinner="line")
    return Live(status, console=Console(stderr=True, soft_wrap=True), transient=True, redirect_stdout=False)


class Bars:
    """A context in which a terminal shows bars below the printed lines. Elsewhere it shows nothing."""

    def __init__(self) -> None:
        self.visible = sys.stdout.isatty()
        if not self.visible:
            return
        # Rich is slow to load, and a log does not need it.
        from rich.console import Console
        from rich.progress import BarColumn, Progress, TextColumn
        from rich.table import Column

        console = Console(soft_wrap=True)
        text_width = max(1, console.width - BAR_WIDTH - 4)  # an echoed ^C must not wrap, or a bar stays behind
        self._progress = Progress(
            BarColumn(bar_width=BAR_WIDTH),
            TextColumn("{task.description}", markup=False, table_column=Column(no_wrap=True, max_width=text_width)),
            console=console,
            auto_refresh=False,
            transient=True,
        )

    def __enter__(self) -> Bars:
        if self.visible:
            self._progress.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self.visible:
            with contextlib.suppress(OSError):  # the terminal has hung up
                self._progress.stop()

    def show(self, bars: list[tuple[float, str]]) -> None:
        """Replaces the bars. Each is the fraction that is done, and a text."""
        if not self.visible:
            return
        for task in self._progress.task_ids[len(bars) :]:
            self._progress.remove_task(task)
        with contextlib.suppress(OSError):
            while len(self._progress.tasks) < len(bars):
                self._progress.add_task("", total=1)
            for task, (fraction, text) in zip(self._progress.task_ids, bars):
                self._progress.update(task, completed=fraction, description=text)
            self._progress.refresh()
