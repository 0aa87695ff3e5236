"""Tests the progress that a slow command shows."""

import subprocess
import sys
import time

import pytest

from skewbench import spinner
from skewbench.spinner import Spinner


def shown_after_one_of_two(capsys) -> str:
    """Stays at the second of two items until that is shown. Returns all of stderr."""
    shown, stderr = "", sys.stderr
    with Spinner("Sorting") as wait:
        for item in wait.over("ab"):
            deadline = time.monotonic() + 60
            while item == "b" and "1 of 2" not in shown and time.monotonic() < deadline:
                time.sleep(0.01)
                shown = stderr.getvalue()
    printed = capsys.readouterr()
    assert printed.out == ""
    return printed.err


def test_a_pipe_gets_plain_lines(capsys, monkeypatch):
    monkeypatch.setattr(spinner, "LINE_SECONDS", 0.01)
    shown = shown_after_one_of_two(capsys)
    assert "Sorting: 1 of 2, " in shown
    assert shown.endswith(" s\n") and "\r" not in shown


def test_a_pause_between_a_programs_lines_is_shown(capsys, monkeypatch):
    monkeypatch.setattr(spinner, "LINE_SECONDS", 0.01)
    with subprocess.Popen("echo one; sleep 0.5; echo two", shell=True, stdout=subprocess.PIPE, text=True) as program:
        spinner.print_lines(program.stdout)
    printed = capsys.readouterr()
    assert printed.out == "one\ntwo\n"
    assert "Working: " in printed.err


def test_a_terminal_gets_a_spinner_that_is_erased(capsys, monkeypatch):
    monkeypatch.setattr(spinner, "DELAY_SECONDS", 0.01)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    shown = shown_after_one_of_two(capsys)
    assert "Sorting: 1 of 2, " in shown
    assert shown.endswith("\x1b[2K")


def test_short_work_shows_nothing_and_keeps_its_error(capsys, monkeypatch):
    monkeypatch.setattr(spinner, "LINE_SECONDS", 3600)
    with pytest.raises(KeyError), Spinner("Sorting"):
        raise KeyError
    assert capsys.readouterr().err == ""
