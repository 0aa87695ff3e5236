"""Tests that algorithms and tasks in Python are timed on other networks as if they had been trained there."""

import csv

import pytest

from skewbench.launch import launch
from skewbench.paths import program
from skewbench.results.results_file import read_run
from skewbench.sweep import driver

TINY = {"dataset": "synthetic:4x4x1,4,400,40", "workers": 4, "epochs": "9steps", "eval-every": "1steps"}
# With gradients of zero, it would never gossip.
BY_THE_GRADIENT = """
def algorithm(w):
    size = yield w.mean(w.gradient().norm()[None])
    w.x = w.local_step()
    if size > 0.01 and w.step % 2:
        yield w.x.half()
"""
TASK = """
import skewbench, torch
def task(data):
    net = torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(16, 4))
    return skewbench.TorchTask(net, torch.nn.functional.cross_entropy, data.train, data.test)
"""
REGRESSION = """
import skewbench, torch
def task(data):
    x = torch.randn(600, 3)
    samples = torch.utils.data.TensorDataset(x, x.sum(1, keepdim=True))
    return skewbench.TorchTask(torch.nn.Linear(3, 1), torch.nn.functional.mse_loss, samples, samples)
"""


def drive(options):
    return launch.output(program("train"), *driver.arguments(TINY | options), env=launch.environment())


@pytest.mark.parametrize(("option", "source"), [("algorithm", BY_THE_GRADIENT), ("task", TASK)])
def test_time_on_prints_the_simulated_time_of_a_real_run(tmp_path, option, source):
    (tmp_path / "mine.py").write_text(source)
    options = {option: tmp_path / "mine.py"} | ({} if option == "task" else {"model": "logistic"})
    drive(options | {"network": "edge", "out": tmp_path / "real.h5"})
    real = read_run(tmp_path / "real.h5")
    rows = list(csv.DictReader(drive(options | {"time-on": "edge"}).splitlines()))
    assert [float(row["virtual_seconds"]) for row in rows] == real.seconds("simulated")[1:].tolist()
    assert [float(row["payload_bytes"]) for row in rows] == real.payload_per_worker()[1:].tolist()


@pytest.mark.full
def test_a_task_without_classes_has_a_target_loss(cli, tmp_path):
    (tmp_path / "mine.py").write_text(REGRESSION)
    arguments = ["--task=mine.py", "--skew=iid", "--set=workers=2", "--samples=2048", "--only=^all-reduce"]
    printed = cli("leaderboard", *arguments).stdout
    assert "mlp16: simulated seconds to a loss of" in printed and "Custom workload with workers 2" in printed
