"""Tests the spinner that a slow command shows."""

import sys

from skewbench.launch.progress import spinner


def test_a_pipe_gets_nothing(capsys, monkeypatch):
    monkeypatch.setenv("FORCE_COLOR", "1")
    with spinner("Sorting"):
        pass
    assert capsys.readouterr() == ("", "")


def test_a_terminal_gets_a_spinner_that_is_erased_and_stdout_keeps_its_lines(capsys, monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    with spinner("Sorting [red]"):
        print("a result")
    printed = capsys.readouterr()
    assert printed.out == "a result\n"
    assert "Sorting [red]" in printed.err
    assert printed.err.endswith("\x1b[2K")
