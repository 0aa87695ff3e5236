"""Tells the user what a slow command is doing. It writes to stderr only, and nothing at all if the work is short."""

from __future__ import annotations

import contextlib
import operator
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from typing import IO, TypeVar

Item = TypeVar("Item")

REDRAW_SECONDS = 1.0  # on a terminal
LINE_SECONDS = 5.0  # elsewhere
BAR_WIDTH = 12
CLEAR_LINE = "\r\x1b[K"


class Waiting:
    """A context that shows `text` and the time so far: as one changing line on a terminal, else as plain lines.

        with Waiting("Drawing the figures") as waiting:
            for figure in waiting.over(figures):
                draw(figure)

    Keep the text below 45 characters. Print nothing inside the context, and do not nest it.
    """

    def __init__(self, text: str) -> None:
        self._text = text
        self._done = 0
        self._total = 0
        self._on_terminal = sys.stderr.isatty()
        self._has_ended = threading.Event()
        self._thread = threading.Thread(target=self._show_until_the_end, daemon=True)

    def __enter__(self) -> Waiting:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._has_ended.set()
        self._thread.join()

    def over(self, items: Iterable[Item], total: int | None = None) -> Iterator[Item]:
        """Yields the items, and counts them for a bar. Give `total` if they have no length."""
        self._done = 0
        self._total = operator.length_hint(items) if total is None else total
        for item in items:
            yield item
            self._done += 1

    def _show_until_the_end(self) -> None:
        began = time.monotonic()
        is_drawn = False
        with contextlib.suppress(OSError):  # a closed pipe must not stop the work
            while not self._has_ended.wait(REDRAW_SECONDS if self._on_terminal else LINE_SECONDS):
                line = self._line(time.monotonic() - began)
                _write(CLEAR_LINE + line if self._on_terminal else line + "\n")
                is_drawn = self._on_terminal
            if is_drawn:
                _write(CLEAR_LINE)

    def _line(self, seconds: float) -> str:
        if not self._total:
            return f"{self._text}: {seconds:.0f} s"
        line = f"{self._text}: {self._done} of {self._total}, {seconds:.0f} s"
        if not self._on_terminal:
            return line
        bar = "#" * (BAR_WIDTH * self._done // self._total)
        return f"[{bar:<{BAR_WIDTH}}] {line}"


def print_lines(output: IO[str]) -> None:
    """Prints a program's output as it comes. Between two lines, it shows that the program still works."""
    while True:
        with Waiting("Working"):
            line = output.readline()
        if not line:
            return
        print(line, end="", flush=True)


def _write(text: str) -> None:
    print(text, end="", file=sys.stderr, flush=True)
