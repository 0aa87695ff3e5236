"""Tests how analysis/check_clock.py reads the time of steps from a trace."""

import pytest

from analysis import check_clock


def span(rank, name, step, seconds):
    return {"tid": rank + 1, "name": name, "ts": 1e6 * seconds, "args": {"step": step}}


def test_only_the_chosen_steps_count_and_the_clocks_of_ranks_need_not_agree():
    events = [{"name": "process_name", "args": {"name": "a case"}}]
    for rank, begins in enumerate(([50, 60, 61, 62], [57, 67, 68, 70])):
        events.append(span(rank, "evaluation", 1, 0))
        for step, seconds in enumerate(begins, 1):
            events += [span(rank, "compute", step, seconds), span(rank, "compute", step, seconds + 0.1 * step)]
        events.append(span(rank, "evaluation", 5, 99))
    assert check_clock.traced_seconds(events, after=1, until=3) == pytest.approx(3)
