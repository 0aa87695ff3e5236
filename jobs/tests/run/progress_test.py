"""Tests how a sweep's progress is read from the driver's log, added up, and shown."""

import re
import sys
from unittest.mock import Mock

import pytest

from skewbench import paths
from skewbench.analysis.tests.fixture import TIMEOUT
from skewbench.jobs.run import launch, progress, runner
from skewbench.jobs.run.attempt import Attempt

ROW = " 33%       1.00       85.3       83.9       85.9       0.12  95.2 MB      0:12"


def fraction_after(command, folder):
    attempt = Attempt(command, folder / "case.log", launch.environment())
    assert attempt.process.wait(TIMEOUT) == 0
    attempt.end()
    attempt.close_log("exit 0")
    return attempt.fraction_done


@pytest.mark.parametrize(
    ("log", "fraction"),
    [("50% of the samples", 0), (f"{ROW}\na warning", 0.33), (f"{ROW}\n 40%  (step 4 of 10)", 0.4)],
    ids=["text", "row", "step"],
)
def test_a_case_is_as_far_as_its_last_line_of_progress(tmp_path, log, fraction):
    assert fraction_after(["echo", log], tmp_path) == fraction


def test_the_log_of_the_real_driver_fills_the_bar(tmp_path):
    options = "--dataset quadratics --workers 2 --epochs 2 --out".split()
    assert fraction_after([str(paths.program("train")), *options, f"{tmp_path}/"], tmp_path) == 1


@pytest.fixture
def show_at(monkeypatch):
    """Shows, at a given second, four cases: one is done, one is half done, and two wait."""
    busy = runner.Runner(runner.Settings())
    busy._outcomes = [Mock()]
    busy._jobs = {0: runner.RunningTask(Mock(case=Mock(label="iid")), Mock(fraction_done=0.5, seconds=7), 0)}
    busy._waiting = [Mock(), Mock()]

    def show(second, bars):
        monkeypatch.setattr(runner, "time", Mock(monotonic=lambda: second))
        busy._show_progress(bars)

    return show


def test_a_silent_log_gets_a_line_of_progress_ever_more_rarely(show_at, capsys):
    for second in (9, 12, 21, 300, 330):
        show_at(second, progress.Bars())
    printed = capsys.readouterr()
    assert printed.out == ""
    assert printed.err.splitlines() == [
        "after 12 s: 1 of 4 cases, about 20 s left",
        "after 5 min 00 s: 1 of 4 cases, about 8 min 20 s left",
    ]


def test_the_bars_are_filled_to_their_fractions(show_at, monkeypatch, capsys):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setattr(progress, "BAR_WIDTH", 16)
    # Without colours, only the filled part of a bar is drawn.
    for name, value in {"NO_COLOR": "1", "FORCE_COLOR": "1", "TERM": "xterm", "COLUMNS": "80"}.items():
        monkeypatch.setenv(name, value)
    with progress.Bars() as bars:
        show_at(12, bars)
    plain = re.sub(r"\x1b\[[\d;?]*[a-zA-Z]", "", capsys.readouterr().out)
    drawn = [(len(bar), text.strip()) for bar, text in re.findall("(━+)([^\r\n]*)", plain)]
    assert drawn[-2:] == [(8, "7 s  iid"), (6, "12 s  1 of 4 cases, about 20 s left")]
