"""Tests how long an interrupted runner waits for its cases' checkpoints. The clock and the cases are simulated."""

import math
import signal
from unittest.mock import Mock

import pytest

from skewbench.sweep import runner
from skewbench.sweep.case import Case

NOTICE = "waiting up to 10 min for checkpoints; press Ctrl-C to stop without them\n"
UNSAVED = "stopping without a last checkpoint: ring\n"


class SlowAttempt:
    """An attempt that exits `saves_after` seconds after its start. It keeps one core busy."""

    def __init__(self, saves_after):
        self.seconds = 0
        self.saves_after = saves_after
        self.process = Mock(returncode=None)
        self.has_resumed = False

    def has_exited(self):
        return self.seconds >= self.saves_after

    def core_seconds(self):
        return self.seconds


@pytest.fixture
def task(tmp_path):
    return runner.Task(Case("ring/iid/d_psgd/seed1", {}, label="ring"), tmp_path)


@pytest.fixture
def stop(task, monkeypatch, capsys):
    """Returns a function that presses Ctrl-C at second 0, and sends further `signals` at the seconds of their keys."""

    def seconds_and_messages(saves_after=math.inf, signals=None, killed_after=None, **settings):
        attempt = SlowAttempt(saves_after)
        busy = runner.Runner(runner.Settings(**settings))
        busy._jobs = {0: runner.RunningTask(task, attempt, earlier_core_seconds=0)}

        def pass_a_second(_):
            attempt.seconds += 1
            assert attempt.seconds < 1000, "the runner waits for ever"
            if attempt.seconds == killed_after:
                raise SystemExit
            if signals and attempt.seconds in signals:
                busy._note_signal(signals[attempt.seconds], None)

        monkeypatch.setattr(runner, "time", Mock(monotonic=lambda: attempt.seconds, sleep=pass_a_second))
        monkeypatch.setattr(runner.signals, "request_checkpoint", Mock())
        monkeypatch.setattr(runner.signals, "terminate_ranks", Mock())
        monkeypatch.setattr(busy, "_collect", Mock())
        busy._note_signal(signal.SIGINT, None)
        busy._stop_jobs()
        return attempt.seconds, capsys.readouterr().err

    return seconds_and_messages


def test_a_quick_checkpoint_needs_no_notice(stop):
    assert stop(saves_after=4) == (4, "")


def test_a_slow_checkpoint_is_waited_for(stop):
    assert stop(saves_after=500) == (500, NOTICE)


def test_a_case_that_hangs_is_given_up_and_named(stop):
    assert stop() == (601, NOTICE + UNSAVED)
    runner.signals.terminate_ranks.assert_called_once()


def test_only_a_ctrl_c_after_the_notice_ends_the_wait(stop):
    assert stop(signals={2: signal.SIGINT, 20: signal.SIGTERM, 30: signal.SIGINT}) == (30, NOTICE + UNSAVED)


def test_the_time_limit_holds_during_the_wait(stop):
    assert stop(timeout=3) == (4, UNSAVED)


def test_a_case_that_records_its_trajectory_is_not_waited_for(stop, task):
    task.case.options["trajectory"] = True
    assert stop() == (0, "")


def test_the_wait_counts_as_processor_time(stop, task):
    stop(saves_after=90, store=True)
    assert task.core_seconds() == 90


def test_a_runner_that_is_killed_while_it_waits_has_saved_that_time(stop, task):
    with pytest.raises(SystemExit):
        stop(killed_after=91, store=True)
    assert task.core_seconds() == 90
