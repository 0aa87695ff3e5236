"""A progress indicator for slow commands. It writes only to stderr, and nothing if the work is short."""

from __future__ import annotations

import contextlib
import operator
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from typing import IO, TypeVar

Item = TypeVar("Item")

DELAY_SECONDS = 1.0  # before a terminal shows the spinner
LINE_SECONDS = 5.0  # between two lines in a log


class Spinner:
    """A context that shows `text` and the elapsed time: beside a spinner on a terminal, else as plain lines.

        with Spinner("Drawing the figures") as spinner:
            for figure in spinner.over(figures):
                draw(figure)

    Keep the text below 45 characters. Print nothing inside the context, and do not nest it.
    """

    def __init__(self, text: str) -> None:
        self._text = text
        self._done = 0
        self._total = 0
        self._started = time.monotonic()
        self._has_ended = threading.Event()
        if sys.stderr.isatty():
            self._thread = threading.Thread(target=self._animate, args=[self._live_display()], daemon=True)
        else:
            self._thread = threading.Thread(target=self._log, daemon=True)

    def __enter__(self) -> Spinner:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._has_ended.set()
        self._thread.join()

    def over(self, items: Iterable[Item], total: int | None = None) -> Iterator[Item]:
        """Yields the items, and shows their count. Give `total` if they have no length."""
        self._done = 0
        self._total = operator.length_hint(items) if total is None else total
        for item in items:
            yield item
            self._done += 1

    def _line(self) -> str:
        count = f"{self._done} of {self._total}, " if self._total else ""
        return f"{self._text}: {count}{time.monotonic() - self._started:.0f} s"

    def _log(self) -> None:
        with contextlib.suppress(OSError):  # a closed pipe must not stop the work
            while not self._has_ended.wait(LINE_SECONDS):
                print(self._line(), file=sys.stderr, flush=True)

    def _animate(self, display: contextlib.AbstractContextManager) -> None:
        if not self._has_ended.wait(DELAY_SECONDS):
            with contextlib.suppress(OSError), display:
                self._has_ended.wait()

    def _live_display(self) -> contextlib.AbstractContextManager:
        from rich import console, live, spinner, text  # imported late, because launch.py must load without rich

        icon = spinner.Spinner("line")
        return live.Live(
            get_renderable=lambda: text.Text(f"{icon.render(time.monotonic())} {self._line()}"),
            console=console.Console(stderr=True),
            transient=True,
            redirect_stdout=False,
        )


def print_lines(output: IO[str]) -> None:
    """Prints a program's output line by line, with a spinner during pauses."""
    while True:
        with Spinner("Working"):
            line = output.readline()
        if not line:
            return
        print(line, end="", flush=True)
