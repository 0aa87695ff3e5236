"""Tests who arrives when in a race, and its tables, on runs with chosen accuracies."""

import math
from types import SimpleNamespace

import numpy as np

from skewbench.analysis.report import race


def run_of(accuracy, period=1, diverged=False):
    """Has an evaluation every 10 steps, and sends 1,000 bytes before every `period`-th."""
    index = np.arange(len(accuracy))
    return SimpleNamespace(
        evaluations=len(accuracy),
        rows={"step": 10 * index, "loss_of_average": -1.0 * index},
        diverged=diverged,
        accuracy_percent=lambda: np.array(accuracy, float),
        payload_per_worker=lambda: 1000.0 * (index // period),
    )


def entrant(name, seconds_between, *runs):
    return race.Entrant(name, [race.timed(run, seconds_between * np.arange(run.evaluations), 80) for run in runs])


EARLY, LATE, NEVER = run_of([10, 80, 80, 80]), run_of([10, 70, 75, 81, 82, 83]), run_of([10, 70, 79, 78])


def test_a_lucky_evaluation_is_no_arrival():
    assert race.arrival(run_of([10, 81, 79, 81, 81, 79, 80, 81, 82, 70]), 80) == 6
    assert race.arrival(run_of([10, 70, 81, 81]), 80) is None
    assert race.arrival(run_of([10, 81, 81, math.nan]), 80) is None


def test_only_evaluations_after_communication_count():
    assert race.arrival(run_of([10, 85, 70, 85, 81, 40, 81, 40, 81], period=2), 80) == 4
    assert race.arrival(run_of([10, 81, 81, 81], period=100), 80) == 1  # it never sends


def test_a_model_that_has_not_changed_counts_once():
    run = run_of([10, 81, 81, 81, 70, 82, 83, 84])
    run.rows["loss_of_average"][1:4] = 0.5
    assert race.arrival(run, 80) == 5


def test_the_overview_counts_arrivals_on_every_network():
    races = {"a": [entrant("asynchronous", 1, EARLY, NEVER, NEVER)], "b": [entrant("asynchronous", 1, *[EARLY] * 3)]}
    assert race.overview(races, "").rows == [["asynchronous", "1-3 of 3", "missed", "→ 1.0"]]


def test_the_table_ranks_by_the_median_seed_and_shows_every_miss():
    entrants = [
        entrant("lucky once", 5, EARLY, NEVER, NEVER),
        entrant("slow", 4, EARLY, LATE, NEVER),
        entrant("quick", 2, EARLY, LATE, LATE),
    ]
    block = race.table(entrants, "")
    assert block.rows == [
        ["quick", "6.0", "2.0-6.0", 30, "3 kB"],
        ["slow", "12.0", "4.0-12.0, 1 missed", 30, "3 kB"],
        ["lucky once", "missed", "5.0, 2 missed", 30, "3 kB"],
    ]
    assert block.notes[1:] == ["lucky once: at best 79.0 %, ended after 15.0 s"]


def test_a_miss_that_ends_before_the_winner_arrives_is_not_beaten():
    entrants = [entrant("winner", 2, LATE), entrant("short", 1, NEVER), entrant("long", 3, NEVER)]
    entrants.append(entrant("diverged", 1, run_of([10, math.nan], diverged=True)))
    assert [each.name for each in race.undecided(entrants)] == ["short"]
    assert [row[2] for row in race.overview({"net": entrants}, "").rows] == ["→ 6.0", "?missed", "missed", "missed"]
