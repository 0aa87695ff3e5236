"""Tests the leaderboard's rules and scoring on synthetic runs."""

import math
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from skewbench import Error, paths
from skewbench.leaderboard import rules_file, scoring
from skewbench.leaderboard.rules_file import Target
from skewbench.results import stored

RULES = rules_file.read_rules()
WORKLOAD = replace(RULES.workloads["mlp16"], samples=800, target=Target(80))
MISS = math.inf


def make_run(accuracy, own=50.0):
    """Has an evaluation every 100 samples. Its loss is 100 minus the averaged model's accuracy."""
    average = np.array(accuracy, float)
    return SimpleNamespace(
        rows={"samples": 100 * np.arange(len(average)), "loss_of_average": 100 - average},
        accuracy_percent=lambda metric="mean": average if metric == "average" else np.full(len(average), own),
    )


def make_entry(name, *times_by_seed, division="communication"):
    """Each seed has a list of (seconds on network a, seconds on b), one for each setting."""
    timed_runs = []
    for seed, settings in zip(RULES.seeds, times_by_seed):
        for number, seconds in enumerate(settings):
            is_reached = seconds[0] != MISS
            run = make_run([10, 80 if is_reached else 69 + seed])
            timed_runs.append(
                scoring.TimedRun({"lr": number}, seed, run, 1 if is_reached else None, dict(zip("ab", seconds)))
            )
    return scoring.EntryResult(name, division, timed_runs)


def with_times(name, *times_by_seed):
    """Has one setting, which takes the same time on both networks."""
    return make_entry(name, *([(seconds, seconds)] for seconds in times_by_seed))


def make_result(*entries, baseline=(8, 8, 8)):
    reference = with_times(RULES.reference, *baseline)
    return scoring.WorkloadResult(WORKLOAD, ["a", "b"], [reference, *entries], RULES)


def test_the_averaged_model_reaches_the_target_at_its_first_crossing():
    run = make_run([10, math.nan, 79.99, 80, 60, 90], own=99)
    assert [scoring.target_index(run, Target(value)) for value in (80, 85, 95)] == [3, 5, None]
    assert [scoring.target_index(run, Target(value, is_loss=True)) for value in (20, 15, 5)] == [3, 5, None]


def test_each_network_takes_the_setting_with_the_lowest_median_time():
    each = make_entry("E", [(1, 7), (5, 2)], [(7, 7.5), (3, 8)], [(MISS, MISS), (4, 30)])
    assert (each.seconds("a"), each.seconds("b")) == (4, 7.5)
    assert (each.median_run("a").setting, each.median_run("b").setting) == ({"lr": 1}, {"lr": 0})
    assert [each.seconds("a", seed) for seed in RULES.seeds] == [5, 3, 4], "no seed has a setting of its own"


@pytest.mark.parametrize("earliest, marked", [(3.9, 2), (4, 1)])
def test_an_entry_is_the_only_fastest_if_its_time_precedes_the_others_previous_evaluations(earliest, marked):
    first, second = with_times("first", 4, 4, 4), with_times("second", 4.3, 4.3, 4.3)
    for timed in second.timed_runs:
        timed.earliest = dict.fromkeys("ab", earliest)
    table = scoring.times(make_result(first, second))
    assert sum(row[1].startswith("→") for row in table.rows) == marked
    assert bool(table.best) == (marked == 1)


def test_entries_tie_if_their_ranges_overlap_after_pairing_by_seed():
    entries = [with_times("steady", 2, 4, 8), with_times("noisy", 1, 5, 16), with_times("slow", 8, 16, 32)]
    (table,) = scoring.score_tables([make_result(*entries, baseline=(4, 8, 16))], "")
    assert [row[:4] for row in table.rows] == [
        ["steady", "2.00", "2.00-2.00", "1-2"],
        ["noisy", "1.60", "1.00-4.00", "1-3"],
        [RULES.reference, "1.00", "1.00-1.00", "2-3"],
        ["slow", "0.50", "0.50-0.50", "4"],
    ]


def test_a_seed_on_which_the_baseline_misses_has_a_finite_score():
    results = [make_result(with_times("E", 4, 4, 4), baseline=(8, 8, MISS))]
    assert scoring.paired_range("E", results) == pytest.approx((2, 4))
    assert scoring.paired_range(RULES.reference, results) == (1, 1)


def test_an_open_entry_is_ranked_apart_and_must_beat_all_to_win():
    each = make_result(make_entry("open", *[[(1, 6)]] * 3, division="open"), with_times("sgd", 4, 4, 4))
    names = [[row[0] for row in table.rows] for table in scoring.score_tables([each], "")]
    assert names == [["sgd", RULES.reference], ["open", "sgd"]]
    assert [row[:3] for row in scoring.times(each).rows[:2]] == [["open", "→ 1", "6"], ["sgd", "→ 4", "→ 4"]]


def test_the_score_is_a_geometric_mean_in_which_nothing_is_worse_than_a_miss():
    lucky_once = make_entry("lucky", [(1, 1)], [(MISS, MISS)], [(MISS, MISS)])
    results = [make_result(make_entry("quick", *[[(1, 4)]] * 3), make_entry("late", *[[(2, 800)]] * 3), lucky_once)]
    assert scoring.score_tables(results, "")[0].rows == [
        ["quick", "4.00", "4.00-4.00", "1-2", "4.00"],
        [RULES.reference, "1.00", "1.00-1.00", "2-4", "1.00"],
        ["late", "1.00", "1.00-1.00", "2-4", "1.00"],
        ["lucky", "0.25", "0.25-8.00", "1-4", "0.25"],
    ]
    assert scoring.score("quick", [*results, make_result()]) == pytest.approx(1), (
        "a workload that is not entered is a miss"
    )


def test_the_times_mark_the_winner_and_say_how_close_a_miss_came():
    block = scoring.times(
        make_result(make_entry("never", *[[(MISS, MISS)]] * 3), make_entry("quick", *[[(9, 99), (1.5, 16)]] * 3))
    )
    assert block.rows == [
        ["quick", "→ 1.5", "16", "50 %"],
        [RULES.reference, "8", "→ 8", "50 %"],
        ["never", "missed", "missed", "(71.0 %)"],
    ]
    assert block.notes[2:] == ["quick on a: --lr 1", "All-reduce on b: --lr 0"]


def test_the_best_scores_and_times_are_marked_for_latex():
    first = make_result(make_entry("quick", *[[(0.5, 9)]] * 3))
    (scores,) = scoring.score_tables([first, make_result()], "")
    assert scores.rows[1] == ["quick", "0.97", "0.97-0.97", "2", "3.77", "-"]
    assert scores.best == {(0, 1), (1, 4), (0, 5)}
    times = scoring.times(first)
    assert {times.rows[row][column] for row, column in times.best} == {"→ 0.5", "→ 8"}


def test_a_target_is_the_median_settings_best_score_within_three_eighths_of_the_budget():
    runs = [make_run([10, 50, 71.26, 60, 99]), make_run([10, 20, 30, 40, 99]), make_run([10, 90, 90, 90, 99])]
    assert scoring.target_from(runs, WORKLOAD) == Target(71.3)
    assert scoring.target_from(runs, replace(WORKLOAD, target=Target(1, is_loss=True))) == Target(28.7, is_loss=True)
    with pytest.raises(Error, match="no further than 10 %"):
        scoring.target_from([make_run([10, 9, 10, 8, 99])], WORKLOAD)


def test_the_budget_is_in_samples():
    assert [WORKLOAD.case({"batch": batch}, seed=1)["epochs"] for batch in (5, 16)] == ["10steps", "3steps"]
    with pytest.raises(Error, match="800 samples are less than one step of 16 workers with batches of 64"):
        WORKLOAD.case({"batch": 64}, seed=1)


@pytest.mark.parametrize("text", ["", "0", "-1", "nan", "inf", "101%", "87 percent"])
def test_a_wrong_target_is_rejected(text):
    with pytest.raises(Error, match="a target is an accuracy such as 87%"):
        Target.parse(text)


@pytest.mark.parametrize(
    ("table", "message"),
    [
        ("mlp16 = [" + '"--algorithm d2", ' * 6 + "]", "may have 1 to 5 settings, not 6"),
        ('mlp16 = ["--algorithm d2 --workers 2"]', "cannot set --workers"),
        ('mlp16 = ["--algorithm d2 --lr"]', "must be pairs"),
        ('mlp16 = ["--algorithm d2 --lr 1 --lr 2"]', "no option twice"),
        ('mlp16 = ["--lr 1"]', "with --algorithm"),
        ('mlp16 = "--algorithm d2"', "must be a list of strings"),
        ('mlp61 = ["--algorithm d2"]', "mlp61"),
        ('mlp16 = ["--algorithm d2"]\ngpt = ["--algorithm choco"]', "one algorithm, not choco and d2"),
        ('mlp16 = ["--algorithm a/x.py", "--algorithm b/x.py"]', "one algorithm"),
        ('division = "opn"', "did you mean 'open'"),
        ("trials.gpt = [" + '"--algorithm d2", ' * 13 + "]", "trials: gpt may have 0 to 12 settings, not 13"),
        ("trials = 3", "trials must be a table"),
        ("", "a list of settings for each workload"),
    ],
)
def test_an_entry_that_breaks_the_rules_is_rejected(tmp_path, table, message):
    path = tmp_path / "mine.toml"
    path.write_text(f"[mine]\n{table}\n")
    with pytest.raises(Error, match=message):
        rules_file.read_entries(path, RULES)


@pytest.mark.parametrize("names", [("FedAvg", "fedavg:every=2"), ("x.py:k=1", "./x.py@0123abcd:k=2")])
def test_parameters_and_spellings_do_not_make_a_second_algorithm(tmp_path, names):
    path = tmp_path / "mine.toml"
    path.write_text(f'[mine]\nmlp16 = ["--algorithm {names[0]}", "--algorithm {names[1]}"]\n')
    assert len(rules_file.read_entries(path, RULES)[0].settings["mlp16"]) == 2


def test_a_new_entry_of_the_leaderboard_must_list_its_trials(tmp_path, monkeypatch):
    path = tmp_path / "entries.toml"
    monkeypatch.setattr(rules_file, "ENTRIES", path)
    path.write_text('[new]\ngpt = ["--algorithm d2"]\n')
    with pytest.raises(Error, match="new must list its tuning runs as trials.gpt"):
        rules_file.leaderboard_entries(RULES)
    path.write_text(path.read_text() + "trials.gpt = []\n")
    assert rules_file.leaderboard_entries(RULES)[0].trials == {"gpt": []}


def test_the_communication_division_has_five_different_settings_for_each_entry_and_workload():
    for entry in rules_file.leaderboard_entries(RULES):
        if entry.division == "open":
            continue
        counts = {name: len(set(map(rules_file.setting_text, settings))) for name, settings in entry.settings.items()}
        assert counts == dict.fromkeys(RULES.workloads, RULES.settings), entry.name


def test_the_page_has_the_stored_losses_of_the_languages():
    page = (paths.ROOT / "python/examples/README.md").read_text(encoding="utf-8")
    for topology in ("ring", "complete"):
        runs = [run for run in stored.runs("languages") if run.config["topology"] == topology]
        cells = []
        for skew in ("iid", "label:100"):
            losses = [run.rows["loss_of_average"][-1] for run in runs if run.config["skew"] == skew]
            cells.append(f"{np.mean(losses):.2f} ({min(losses):.2f} to {max(losses):.2f})")
        assert f"| {' | '.join(cells)} |" in page
