"""Tests the race's rules, and who arrives when, on runs with chosen scores."""

import math
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from skewbench import Error, paths
from skewbench.analysis.report import race
from skewbench.analysis.runs import stored
from skewbench.analysis.sweeps import race_rules
from skewbench.analysis.sweeps.race_rules import Target

RULES = race_rules.read_rules()
WORKLOAD = replace(RULES.workloads["mlp16"], samples=800, target=Target(80))
MISS = math.inf


def run_of(accuracy, own=50.0):
    """Has an evaluation every 100 samples. Its loss is 100 minus the averaged model's accuracy."""
    average = np.array(accuracy, float)
    return SimpleNamespace(
        rows={"samples": 100 * np.arange(len(average)), "loss_of_average": 100 - average},
        accuracy_percent=lambda metric="mean": average if metric == "average" else np.full(len(average), own),
    )


def entrant(name, *of_seeds):
    """Each seed has a list of (seconds on network a, seconds on b), one for each setting."""
    attempts = []
    for seed, settings in enumerate(of_seeds):
        for number, seconds in enumerate(settings):
            has_arrived = seconds[0] != MISS
            run = run_of([10, 80 if has_arrived else 70 + seed])
            attempts.append(
                race.Attempt({"lr": number}, seed, run, 1 if has_arrived else None, dict(zip("ab", seconds)))
            )
    return race.Entrant(name, attempts)


def race_of(*entrants):
    reference = entrant(RULES.reference, *[[(8, 8)]] * 3)
    return race.Race(WORKLOAD, ["a", "b"], [reference, *entrants], RULES)


def test_the_averaged_model_arrives_at_its_first_score_that_meets_the_target():
    run = run_of([10, math.nan, 79.99, 80, 60, 90], own=99)
    assert [race.arrival(run, Target(value)) for value in (80, 85, 95)] == [3, 5, None]
    assert [race.arrival(run, Target(value, is_loss=True)) for value in (20, 15, 5)] == [3, 5, None]


def test_each_network_takes_the_fastest_setting_of_a_seed_and_then_the_median_seed():
    each = entrant("E", [(1, 9), (5, 2)], [(7, 7), (3, 8)], [(MISS, MISS), (4, 30)])
    assert (each.seconds("a"), each.seconds("b")) == (3, 7)
    assert (each.counted("a").setting, each.counted("b").setting) == ({"lr": 1}, {"lr": 0})


def test_the_score_is_a_geometric_mean_in_which_nothing_is_worse_than_a_miss():
    lucky_once = entrant("lucky", [(1, 1)], [(MISS, MISS)], [(MISS, MISS)])
    races = [race_of(entrant("quick", *[[(1, 4)]] * 3), entrant("late", *[[(2, 800)]] * 3), lucky_once)]
    assert race.board(races, "").rows == [
        ["quick", "4.00", "4.00-4.00", 2, "4.00"],
        [RULES.reference, "1.00", "1.00-1.00", 0, "1.00"],
        ["late", "1.00", "1.00-1.00", 0, "1.00"],
        ["lucky", "0.25", "0.25-8.00", 0, "0.25"],
    ]
    assert race.score("quick", [*races, race_of()]) == pytest.approx(1), "a workload that is not entered is a miss"


def test_the_times_mark_the_winner_and_say_how_close_a_miss_came():
    block = race.times(race_of(entrant("never", *[[(MISS, MISS)]] * 3), entrant("quick", *[[(9, 99), (1.5, 16)]] * 3)))
    assert block.rows == [
        ["quick", "→ 1.5", "16", "50 %"],
        [RULES.reference, "8", "→ 8", "50 %"],
        ["never", "missed", "missed", "(71.0 %)"],
    ]
    assert block.notes[1:] == ["first on a: --lr 1", "first on b: --lr 0"]


def test_a_target_is_the_median_settings_best_score_within_three_eighths_of_the_budget():
    runs = [run_of([10, 50, 71.26, 60, 99]), run_of([10, 20, 30, 40, 99]), run_of([10, 90, 90, 90, 99])]
    assert race.target_from(runs, WORKLOAD) == Target(71.3)
    assert race.target_from(runs, replace(WORKLOAD, target=Target(1, is_loss=True))) == Target(28.7, is_loss=True)
    with pytest.raises(Error, match="no further than 10 %"):
        race.target_from([run_of([10, 9, 10, 8, 99])], WORKLOAD)


def test_the_budget_is_in_samples():
    assert [WORKLOAD.case({"batch": batch}, seed=1)["epochs"] for batch in (5, 16)] == ["10steps", "3steps"]
    with pytest.raises(Error, match="800 samples are less than one step of 16 workers with batches of 64"):
        WORKLOAD.case({"batch": 64}, seed=1)


@pytest.mark.parametrize("text", ["", "0", "-1", "nan", "inf", "101%", "87 percent"])
def test_a_wrong_target_is_refused(text):
    with pytest.raises(Error, match="a target is an accuracy such as 87%"):
        Target.parse(text)


@pytest.mark.parametrize(
    ("table", "sentence"),
    [
        ("mlp16 = [" + '"--algorithm d2", ' * 6 + "]", "may have 1 to 5 settings, not 6"),
        ('mlp16 = ["--algorithm d2 --workers 2"]', "cannot set --workers"),
        ('mlp16 = ["--algorithm d2 --lr"]', "must be pairs"),
        ('mlp16 = ["--algorithm d2 --lr 1 --lr 2"]', "no option twice"),
        ('mlp16 = ["--lr 1"]', "with --algorithm"),
        ('mlp16 = "--algorithm d2"', "must be a list of texts"),
        ('mlp61 = ["--algorithm d2"]', "mlp61"),
        ("", "a list of settings for each workload"),
    ],
)
def test_an_entry_that_breaks_the_rules_is_refused(tmp_path, table, sentence):
    path = tmp_path / "mine.toml"
    path.write_text(f"[mine]\n{table}\n")
    with pytest.raises(Error, match=sentence):
        race_rules.read_entries(path, RULES)


def test_every_standing_entry_has_five_different_settings_for_each_workload():
    for entry in race_rules.read_entries(race_rules.ENTRIES, RULES):
        counts = {name: len(set(map(race_rules.setting_text, settings))) for name, settings in entry.settings.items()}
        assert counts == dict.fromkeys(RULES.workloads, RULES.settings), entry.name


def test_the_page_has_the_stored_losses_of_the_languages():
    page = (paths.ROOT / "results/summaries/race.md").read_text(encoding="utf-8")
    for topology in ("ring", "complete"):
        runs = [run for run in stored.runs("languages") if run.config["topology"] == topology]
        cells = []
        for skew in ("iid", "label:100"):
            losses = [run.rows["loss_of_average"][-1] for run in runs if run.config["skew"] == skew]
            cells.append(f"{np.mean(losses):.2f} ({min(losses):.2f} to {max(losses):.2f})")
        assert f"| {' | '.join(cells)} |" in page
