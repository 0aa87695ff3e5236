"""Tests the search for learning rates on curves with a known optimum, and `sweep tune` against the fake driver."""

import math
import re
import signal

import pytest

from skewbench import Error
from skewbench.results.outcome import Outcome
from skewbench.results.results_file import read_run
from skewbench.sweep import runner, sweep_file, tune
from tests.fixture import write_file
from tests.results.example_results import write_example
from tests.sweep.fake_driver import TRAIN, Workspace

TUNE = "[tune]\nlr = [0.1, 0.2, 0.4]\nepochs = 1\nholdout = 0\n"


@pytest.fixture
def work(tmp_path):
    return Workspace(tmp_path)


def rates(work):
    return sweep_file.load(work.file).tuned()


def test_without_accuracy_the_lowest_loss_wins(tmp_path):
    scores = []
    for rate, loss in {"0.1": math.nan, "0.2": 3, "0.4": 1, "0.8": 2}.items():
        path = write_example(tmp_path, {"lr": rate}, accuracy=[[math.nan] * 2] * 2, loss_of_average=[9, loss])
        run = read_run(path)
        scores.append(tune.trial_score(Outcome(run.config, run.case, run.verdict, run)))
    assert max(scores) == ((-1,), "loss 1")


def test_the_loss_decides_between_perfect_accuracies(tmp_path):
    keys = []
    for rate, loss in {"0.1": 2, "0.2": 1}.items():
        run = read_run(write_example(tmp_path, {"lr": rate}, accuracy=[[1, 1]] * 2, loss_of_average=[9, loss]))
        keys.append(tune.trial_score(Outcome(run.config, run.case, run.verdict, run)).key)
    assert (99.9,) < keys[0] < keys[1]


@pytest.mark.parametrize("distance_to_cliff", [1, 2, 100])
def test_a_single_peak_is_found_from_any_start(distance_to_cliff):
    tried = set()

    def score(index):
        tried.add(index)
        return -math.inf if index >= distance_to_cliff else -abs(index - 0.1)

    for start in range(-10, 11):
        tried.clear()
        assert tune.climb(score, start) == 0
        assert tune.MIN_TRIALS <= len(tried) <= abs(start) + 4


def test_a_second_peak_at_unstable_learning_rates_is_avoided():
    accuracy = dict(enumerate([60, 66, 72, 68, 66, 43.5, 43.7, 45.8, 46.3, 35]))  # relaysgd_grad with momentum
    for start in accuracy:
        assert tune.climb(lambda index: accuracy.get(index, 0), start) == 2


def test_ties_go_to_the_smaller_learning_rate():
    assert tune.climb(lambda index: -max(abs(index - 3), 1), 4) == 2


def test_a_flat_curve_is_an_error():
    with pytest.raises(Error, match="no learning rate"):
        tune.climb(lambda index: 10, 0)


def test_the_grid_extends_at_both_ends():
    extended = [tune.rate_at([0.1, 0.2, 0.6], index) for index in (-2, -1, 0, 2, 3, 4)]
    assert extended == [0.025, 0.05, 0.1, 0.6, 1.8, 5.4]


def test_a_sweep_takes_the_learning_rates_that_were_chosen_for_it(work):
    work.write(TUNE + '[[grid]]\nskew = ["iid", "label"]\n[[grid]]\nskew = "third"\nlr = 0.7\n')
    assert re.search("no learning rate has been chosen for skew=iid; .*tune", work.sweep("run", code=1))
    assert "2 of 2 learning rates" in work.sweep("tune", "--jobs", "2")
    assert rates(work) == {"skew=iid": 0.05, "skew=label": 0.05}  # below the grid's lower end
    assert "0.025: 80.00 %, 0.05: 85.00 %, 0.1: 80.00 %" in work.file.with_suffix(".rates.toml").read_text()
    assert work.starts() == ["iid"] * 5 + ["label"] * 4, "the second search waits for the first, and starts at its best"
    output = work.sweep("run", "--dry-run")
    assert re.findall(r"--lr (\S+)", output) == ["0.05", "0.05", "0.7"]
    assert "--epochs" not in output, "options of [tune] apply only to the search"
    assert re.findall(r"--lr (\S+)", work.sweep("run", "--dry-run", "--set", "lr=3")) == ["3"] * 3


def test_only_the_selected_cases_need_a_learning_rate(work):
    work.write(TUNE + '[[grid]]\nskew = ["iid", "label"]\n[[grid]]\nskew = "third"\nlr = 0.1\n')
    assert "1 finished" in work.sweep("run", "--only", "third")
    work.sweep("tune", "--only", "label")
    assert "2 finished" in work.sweep("run", "--skip", "iid")
    assert "left out" not in work.sweep("status", "--skip", "iid")
    assert re.search(r"(?s)left out, for lack of 1 learning rate.*skew=iid.*2 finished", work.sweep("status"))
    assert "no learning rate has been chosen for skew=iid" in work.sweep("status", "--only", "iid", code=1)
    assert "no learning rate has been chosen for skew=iid" in work.sweep("run", "--skip", "label", code=1)
    assert "no learning rate has been chosen for skew=iid" in work.sweep("run", "--only", "lr=0.05", code=1)


@pytest.mark.parametrize("table", ["", TUNE])
def test_a_selection_that_matches_no_search_leaves_the_file_alone(work, table):
    work.write(table + '[[grid]]\nskew = ["iid", "label"]\n')
    before = work.file.read_text()
    assert "matches 'lable'; the names look like 'skew=iid'" in work.sweep("tune", "--only", "lable", code=1)
    assert work.file.read_text() == before


def test_an_interrupted_search_reuses_its_trials(work):
    work.write(TUNE + '[[grid]]\nskew = ["iid", "hang"]\n')
    process = work.start("tune")
    work.hanging()
    work.interrupt(process, signal.SIGINT)
    assert list(rates(work)) == ["skew=iid"]
    work.sweep("tune")
    assert work.starts() == ["iid"] * 5 + ["hang"] * 5
    work.file.with_suffix(".rates.toml").unlink()
    assert "2 of 2 learning rates" in work.sweep("tune")
    assert len(work.starts()) == 10, "the trials are still there"


def test_searches_that_start_from_known_learning_rates_run_in_parallel(work):
    work.write(TUNE + '[[grid]]\nskew = ["iid", "hang"]\nworkers = [4, 8]\nepochs = 2\n')
    for key in ("epochs=2 skew=iid workers=4", "epochs=2 skew=hang workers=8"):
        file = sweep_file.load(work.file, ["skew=hang"])
        file.current_defaults[key] = {"batch": "32"}  # only the fake driver knows this skew
        file.save_rate(key, 0.1)
    process = work.start("tune", "--jobs", "2", "--set", "skew=hang")
    work.hanging(2)
    assert work.interrupt(process, signal.SIGINT).count("] interrupted") == 2


def test_a_failed_trial_affects_only_its_own_learning_rate(work):
    work.write(TUNE + '[[grid]]\nskew = ["fail", "iid"]\n')
    assert "the data ran away" in work.sweep("tune", code=1)
    assert list(rates(work)) == ["skew=iid"]


def test_a_search_continues_after_a_failed_trial(work):
    work.write(TUNE + '[[grid]]\nskew = "iid"\n')
    write_file(work.bin / "train", TRAIN.replace("case $skew in", "[ $lr != 0.05 ] || exit 1\ncase $skew in"))
    work.sweep("tune", code=1)
    write_file(work.bin / "train", TRAIN)
    work.sweep("tune")
    assert rates(work) == {"skew=iid": 0.05}
    assert len(work.starts()) == 5 + 1, "only the failed trial runs twice"


def test_a_learning_rate_names_the_overrides_that_it_was_tuned_with(work):
    work.write(TUNE + '[[grid]]\nskew = "iid"\n')
    work.sweep("tune", "--set", "workers=4")
    assert "workers was 4 and is 16" in work.sweep("run", code=1)
    assert "--lr 0.05" in work.sweep("run", "--dry-run", "--set", "workers=4")


def test_an_edited_helper_is_tuned_again_with_new_trials(cli, tmp_path):
    rule = "import knobs\ndef algorithm(w):\n    w.x = w.x - w.lr * knobs.GAIN * (yield w.mean(w.gradient()))\n"
    path = write_file(
        tmp_path / "s.toml",
        f"""name = "s"
        reason = "r"
        ranks = 1
        defaults = {{ dataset = "quadratics", workers = 2, topology = "complete", momentum = 0, epochs = 5 }}
        tune = {{ lr = [0.1, 1] }}
        grid = [{{ algorithm = "{write_file(tmp_path / "rule.py", rule)}" }}]
        """,
    )
    write_file(tmp_path / "knobs.py", "GAIN = 1")
    cli("sweep", "tune", path)
    (before,) = sweep_file.load(path).tuned().values()
    assert "weight-decay" in sweep_file.load(path).recorded_rates()[0].defaults
    write_file(tmp_path / "knobs.py", "GAIN = 0.1")
    refusal = cli("sweep", "run", path, code=1).stderr
    assert "knobs.py has changed" in " ".join(refusal.split())
    cli("sweep", "tune", path)
    assert list(sweep_file.load(path).tuned().values()) == [10 * before]


REAL = """name = "s"
ranks = 1
defaults = { model = "logistic", workers = 2, epochs = "2steps", seed = 1 }
tune = { lr = [0.0001, 0.1] }
grid = [{ dataset = "synthetic:4x4x1,10,805,50" }]
"""


def test_trials_hold_out_a_tenth_by_default(cli, tmp_path):
    path = write_file(tmp_path / "s.toml", REAL)
    assert "1 of 1 learning rates" in cli("sweep", "tune", path).stdout
    assert {read_run(trial).config["holdout"] for trial in tmp_path.glob("results/tuning/s/*.h5")} == {"81"}
    assert "--holdout" not in cli("sweep", "run", path, "--dry-run").stdout


NEEDS_TWO_SAMPLES = """import torch
from skewbench import TorchTask

class Model(torch.nn.Linear):
    def forward(self, x):
        return super().forward(x).squeeze()

def task(data):
    samples = [(torch.tensor([k / 15, 1.0]), k % 2) for k in range(15)]
    metrics = {"second": lambda output, target: float(output[1, 0])}
    return TorchTask(model=Model(2, 2), loss=torch.nn.CrossEntropyLoss(), train=samples, test=samples, metrics=metrics)
"""


@pytest.mark.parametrize(
    "options, holdout",
    [
        ({"task": "mine.py"}, 2),
        ({"dataset": "synthetic:4x4x1,2,20,4", "model": "resnet20", "norm": "evo_norm_first", "batch": 4}, 2),
        ({"dataset": "synthetic:4x4x1,2,8,4", "model": "logistic", "algorithm": "fedavg:fraction=0.5"}, 1),
    ],
)
def test_the_holdout_is_found_for_tiny_data_and_any_model(tmp_path, monkeypatch, options, holdout):
    if "task" in options:
        pytest.importorskip("torch")
        options = {"task": str(write_file(tmp_path / "mine.py", NEEDS_TWO_SAMPLES))}
    monkeypatch.setattr(tune, "FOLDER", tmp_path)
    content = {"name": "s", "defaults": {"workers": 2}, "grid": [options], "tune": {"lr": [1, 2]}}
    file = sweep_file.SweepFile(content, tmp_path / "r.toml")
    (task,) = tune.first_trials(file, file.untuned())
    if task.log:
        (task,) = task.then(task, runner.Runner(runner.Settings()).run_embedded(task, lambda: None))
    assert task.case.options["holdout"] == holdout


def test_a_failure_to_measure_the_training_set_names_its_log(work):
    work.write('[tune]\nlr = [0.1, 0.2]\n[[grid]]\nskew = "iid"\n')
    write_file(
        work.bin / "train", TRAIN.replace("  fail)", "  iid)").replace("holdout;", "holdout batch;"), executable=True
    )
    log = re.search(r"log:\s+(.*)", work.sweep("tune", code=1))[1]
    assert "the data ran away" in (work.root / log).read_text()


@pytest.mark.parametrize(
    "case, table, is_valid",
    [
        ({}, {}, False),
        ({"holdout": 0}, {}, False),
        ({}, {"holdout": 0}, True),
        ({"holdout": 50}, {}, True),
        ({"dataset": "quadratics"}, {}, True),
    ],
)
def test_a_learning_rate_from_the_test_set_needs_the_files_consent(tmp_path, case, table, is_valid):
    content = {"name": "s", "defaults": case, "grid": [{"skew": "iid"}], "tune": {"lr": [1, 2]} | table}
    stated = "".join(f'case.{name} = "{value}"\n' for name, value in case.items()) or "case = {}\n"
    rates_path = write_file(tmp_path / "r.toml", f'[[tuned]]\n{stated}trials.lr = "1 2"\nrates."skew=iid" = 2')
    file = sweep_file.SweepFile(content, rates_path)
    assert bool(file.tuned()) == is_valid
    assert is_valid or "chosen on the test set" in file.why_untuned("skew=iid")
