"""Tests how a sweep's progress is read from the driver's log, added up, and shown."""

import re
import sys
from unittest.mock import Mock

import pytest

from skewbench import paths
from skewbench.launch import launch, progress
from skewbench.sweep import runner
from skewbench.sweep.attempt import Attempt
from skewbench.sweep.case import Case
from tests.fixture import TIMEOUT, wait_for


def at_step(step, first=0):
    return f' 40% (text for people) # progress {{"step": {step}, "steps": 1000, "first_step": {first}}}'


def attempt_of(command, folder):
    attempt = Attempt(command, folder / "case.log", launch.environment())
    assert attempt.process.wait(TIMEOUT) == 0
    attempt.end()
    attempt.close_log("exit 0")
    return attempt


@pytest.mark.parametrize(
    ("log", "fraction"),
    [
        ("50% of the samples", 0),
        (f"{at_step(330)}\na warning", 0.33),
        (f"{at_step(330)}\n{at_step(405)}", 0.405),
        (f"{at_step(330)}\n{at_step(405)[:-9]}", 0.33),
        ('my # progress {"loss": 1}', 0),
    ],
    ids=["text", "warning", "two records", "half a record", "another record"],
)
def test_a_case_is_as_far_as_its_last_line_of_progress(tmp_path, log, fraction):
    assert attempt_of(["echo", log], tmp_path).fraction_done == fraction


def test_the_log_of_the_real_driver_fills_the_bar(tmp_path):
    options = "--dataset quadratics --workers 2 --epochs 2 --json --out".split()
    assert attempt_of([str(paths.program("train")), *options, f"{tmp_path}/"], tmp_path).fraction_done == 1


def test_the_real_driver_reports_the_step_from_which_it_resumes(tmp_path):
    options = "--dataset quadratics --workers 2 --epochs 5000000steps --eval-every 1000000steps --json --out".split()
    command = [str(paths.program("train")), *options, str(tmp_path / "x.h5")]
    for has_resumed in (False, True):
        attempt = Attempt(command, tmp_path / "case.log", launch.environment())
        wait_for(lambda own=attempt: own.has_trained)
        attempt.end()
        attempt.close_log("interrupted")
        assert attempt.has_resumed == has_resumed


@pytest.fixture
def show_at(monkeypatch):
    """Shows, at a given second, four cases: one is done, one is half done, and two wait."""
    busy = runner.Runner(runner.Settings())
    busy._outcomes = [Mock()]
    attempt = Mock(fraction_done=0.5, fraction_resumed=0, seconds=7)
    busy._jobs = {0: runner.RunningTask(Mock(case=Mock(label="iid")), attempt, 0)}
    busy._waiting = [Mock(fraction_saved=0), Mock(fraction_saved=0)]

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


def test_work_from_checkpoints_does_not_shorten_the_time_left(tmp_path, monkeypatch):
    def job(*lines):
        attempt = attempt_of(["echo", "\n".join(lines)], tmp_path)
        return runner.RunningTask(runner.Task(Mock(label="iid"), tmp_path), attempt, 0)

    def text():
        return busy._progress()[-1][1].strip()

    monkeypatch.setattr(runner, "time", Mock(monotonic=lambda: 10))
    monkeypatch.setattr(runner.sweep_cases, "find_case", lambda *_: Mock(state="PASSED", finished=False))
    busy = runner.Runner(runner.Settings())
    start = [at_step(750, first=750)]
    busy._jobs = {0: job(*start)}
    assert text() == "10 s  0 of 1 cases"
    busy._jobs = {0: job(*start, at_step(800, first=750))}
    assert text() == "10 s  0 of 1 cases, about 40 s left"
    busy._collect(job(*start))
    busy._jobs = {0: job(at_step(250))}
    assert text() == "10 s  1 of 2 cases, about 15 s left"


@pytest.mark.parametrize(("has_checkpoint", "left"), [(True, "15 s"), (False, "30 s")])
def test_a_case_that_has_not_begun_needs_only_the_time_after_its_checkpoint(
    tmp_path, monkeypatch, has_checkpoint, left
):
    task = runner.Task(Case("ring/iid/d_psgd/seed1", {}), tmp_path)
    (tmp_path / f"earlier_words-{task.case.id}.log").write_text(at_step(750))
    if has_checkpoint:
        (tmp_path / f"earlier_words-{task.case.id}.step-750.checkpoint").touch()
    busy = runner.Runner(runner.Settings())
    monkeypatch.setattr(runner.cleanup, "catch_signals", Mock())
    monkeypatch.setattr(runner, "time", Mock(monotonic=lambda: 0))
    monkeypatch.setattr(busy, "_work", Mock())
    busy.run([task])
    runner.time.monotonic = lambda: 10
    busy._jobs = {0: runner.RunningTask(Mock(), Mock(fraction_done=0.5, fraction_resumed=0, seconds=10), 0)}
    assert busy._progress()[-1][1].endswith(f"about {left} left")

    starting = Mock(has_trained=False, fraction_done=0, fraction_resumed=0, seconds=0)
    busy._jobs[1] = runner.RunningTask(busy._waiting.pop(), starting, 0)
    assert busy._progress()[-1][1].endswith(f"about {left} left")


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
