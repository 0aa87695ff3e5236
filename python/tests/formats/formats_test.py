"""Opens a file of each format that version 3.0 has written. Training is compared up to another processor's rounding."""

import csv
import os
import re
import shutil
from pathlib import Path

import numpy as np
import pytest

from skewbench.bench import comm_results
from skewbench.results import stored
from skewbench.results.results_file import read_run
from skewbench.results.run import COLUMNS
from skewbench.sweep import sweep_file
from skewbench.sweep.expansion import cases_of, expand

FILES = Path(__file__).parent / "3.0"
DATA = ["--dataset", "synthetic:3x3x1,3,96,30", "--workers", "3"]
CASE = (
    "train:synthetic:3x3x1,3,96,30/logistic/none/ring/n3/label:100/diloco:every=7/seed1"
    "/batch=4/epochs=6000steps/eval-every=1000steps/lr=0.001"
)
LOSSES = [1.098612308, 0.011128944, 0.008275270, 0.006867833, 0.006006150, 0.005416212, 0.004985973]
PAYLOAD = [0, 36352, 72960, 109568, 146176, 182784, 219392]
OLD_VALUES = ["shard-order=sequential", "class-split=fitted", "last-round=open"]  # which `study` got without asking


@pytest.fixture
def folder(tmp_path):
    shutil.copytree(FILES, tmp_path, dirs_exist_ok=True)
    os.utime(tmp_path / "unfinished.running.txt", (0, 0))  # a recent change would mean that it is still running
    return tmp_path


@pytest.mark.parametrize(
    "name, state, count", [("finished.h5", "complete", 7), ("unfinished.running.txt", "interrupted", 5)]
)
def test_a_result(folder, name, state, count):
    run = read_run(folder / name)
    assert (run.case, run.state, run.environment["version"], run.host) == (CASE, state, "3.0.0", "example")
    assert (run.config["lr"], run.config["shard-order"], run.topology["mean_route"]) == ("0.001", "sequential", "hub:0")
    assert run.model["parameters"] == "30"
    assert run.rows.keys() == COLUMNS.keys()
    assert run.rows["step"].tolist() == list(range(0, 1000 * count, 1000))
    assert run.rows["loss_of_average"] == pytest.approx(LOSSES[:count], abs=1e-9)
    assert run.payload_per_worker().tolist() == PAYLOAD[:count]
    assert run.accuracy_percent() == pytest.approx([100 / 3] + [100] * (count - 1))
    assert run.accuracy_by_class[0].tolist() == [1, 0, 0]
    assert run.seconds("simulated")[4] == pytest.approx(16.117708224)
    assert run.class_histogram.tolist() == [[32, 0, 0], [0, 32, 0], [0, 0, 32]]


def test_a_checkpoint_resumes_though_the_defaults_of_its_case_have_changed(folder, cli):
    before = read_run(folder / "unfinished.running.txt")
    command = ["train", "--ranks", 1, "--out", "unfinished.h5", "--if-changed", "resume"]
    options = [f"--{name}={before.config[name]}" for name in ("model", "skew", "algorithm", "batch", "lr")]
    refusal = cli(*command, *DATA, *options, "--epochs=6000steps", "--eval-every=1000steps", code=1).stderr
    assert "belongs to case" in " ".join(refusal.split())

    cli(*command, "--case", CASE)
    run = read_run(folder / "unfinished.h5")
    assert run.rows["seconds_total"][:5].tolist() == before.rows["seconds_total"].tolist(), "it has not started over"
    assert run.payload_per_worker().tolist() == PAYLOAD
    assert run.rows["loss_of_average"] == pytest.approx(LOSSES, rel=1e-3)
    assert run.rows["consensus_distance"][-1] == pytest.approx(8.3616e-05, rel=0.05)
    assert run.seconds("simulated")[-1] == pytest.approx(24.176665408)


def test_a_saved_model_and_a_partition_start_a_run(folder, cli):
    inputs = ["--init", "file:finished.h5", "--skew", "file:partition.h5"]
    cli("train", "--ranks", 1, *DATA, *inputs, "--model", "logistic", "--epochs", "1steps", "--out", "next.h5")
    run = read_run(folder / "next.h5")
    assert run.rows["loss_of_average"][0] == pytest.approx(LOSSES[-1], rel=1e-4)
    assert run.class_histogram.tolist() == [[16, 0, 16], [16, 16, 0], [0, 16, 16]]


def test_a_benchmark_result(folder):
    result = comm_results.read(folder / "comm.h5")
    with open(folder / "comm.csv", newline="") as file:
        table = list(csv.DictReader(file))
    assert [row["payload_bytes"] for row in result.rows] == [8192, 32768] * 2
    assert result.rows[0]["t_p50_s"] == 7.653593749998213e-07
    assert result.facts["placement"] == "example: 0"
    for row, texts in zip(result.rows, table):
        for column, text in texts.items():
            is_text = isinstance(row[column], str)
            np.testing.assert_equal(row[column], text if is_text else float(text or "nan"), column)


def test_tuned_learning_rates_stay_valid_for_their_cases(folder):
    sweep = expand(sweep_file.load(folder / "study.toml", OLD_VALUES))
    assert [case.text for case in sweep.cases] == [run.case for run in stored.read(folder / "study.csv")]
    assert [case.config["lr"] for case in sweep.cases] == ["0.2", "0.2"]
    assert expand(sweep_file.load(folder / "study.toml"), untuned="skip").cases == []


def test_stored_runs(folder):
    gossip, diloco = stored.read(folder / "study.csv")
    assert (gossip.id, diloco.id, gossip.revision[:8]) == ("13b3c457", "e8b4cec8", "2da518fe")
    assert gossip.accuracy_percent() == pytest.approx([12.5, 89.6875, 92.8125])
    assert diloco.accuracy_percent("worst") == pytest.approx([12.5, 25, 76.25])
    assert diloco.accuracy_percent("worst_class") == pytest.approx([0, 60, 40])
    assert diloco.seconds("simulated") == pytest.approx([0, 0.02, 0.040218432])
    assert diloco.payload_per_worker().tolist() == [0, 0, 576]
    assert diloco.class_histogram[0].tolist() == [0, 0, 0, 0, 19, 20, 1, 0]
    assert "between two averages" in diloco.environment["warning"]


def test_a_rerun_gets_no_newer_default(folder):
    runs = stored.read(folder / "study.csv")
    grid = [run.sweep_options() for run in runs]
    cases = cases_of(sweep_file.SweepFile({"name": "s", "grid": grid}), grid)
    assert [case.text for case in cases] == [run.case for run in runs]


def test_a_sweep_says_how_to_keep_the_results_of_former_defaults(folder, cli):
    results = folder / "results/runs/old"
    results.mkdir(parents=True)
    shutil.copy(folder / "finished.h5", results / f"any-{read_run(folder / 'finished.h5').id}.h5")
    config = read_run(folder / "finished.h5").config
    names = ("dataset", "model", "workers", "skew", "algorithm", "batch", "lr", "epochs", "eval-every")
    sweep = 'name = "old"\ngrid = [{}]\n[defaults]\n' + "".join(f'{name} = "{config[name]}"\n' for name in names)
    (folder / "old.toml").write_text(sweep)
    status = cli("sweep", "status", "old.toml")
    assert "1 missing" in status.stdout
    advice = re.findall(r'[\w-]+ = "\w+"', " ".join(status.stderr.split()))
    assert advice == ['last-round = "open"', 'shard-order = "sequential"']
    (folder / "old.toml").write_text(sweep + "\n".join(advice))
    assert "1 outdated" in cli("sweep", "status", "old.toml").stdout
