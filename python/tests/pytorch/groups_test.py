"""Tests of groups=, and of the scores on a worker's own test samples."""

import h5py
import numpy as np
import pandas
import pytest
import torch
from torch import nn

import skewbench
from skewbench.paths import program
from skewbench.pytorch.tasks.model_inputs import ModelCaller
from skewbench.pytorch.tasks.task_runner import TaskRunner
from skewbench.report import table
from skewbench.report.result_table import Grid
from skewbench.sweep import sweep_cases
from tests.fixture import capture

# "eve" writes no test sample, and "zoe" no training sample.
TRAIN_WRITERS = ["ann"] * 20 + ["bob"] * 9 + ["cy"] * 8 + ["eve"] * 18
TEST_WRITERS = ["zoe", "cy", "ann", "bob", "ann"] * 3
TASK = f"""
import skewbench, torch

def samples(writers):
    inputs = torch.randn(len(writers), 3, generator=torch.Generator().manual_seed(len(writers)))
    return [dict(input=x, label=int(x.argmax()), writer=writer) for x, writer in zip(inputs, writers)]

TRAIN, TEST = samples({TRAIN_WRITERS}), samples({TEST_WRITERS})

def task(data, **options):
    options.setdefault("groups", "writer")
    return skewbench.TorchTask(torch.nn.Linear(3, 3), torch.nn.functional.cross_entropy, TRAIN, TEST, **options)
"""
NAMES = {}
exec(TASK, NAMES)


def test_workers_hold_whole_groups_and_are_scored_on_them(tmp_path):
    (tmp_path / "writers.py").write_text(TASK)
    out = tmp_path / "run.h5"
    options = dict(workers=3, ranks=2, batch=4, epochs="4steps", eval_samples=3, save_model="all", progress=False)
    rows = skewbench.train(tmp_path / "writers.py", skew="groups", eval_own=True, out=out, **options)
    with h5py.File(out) as file:
        assert file["partition/groups"][:].tolist() == [[0, 0], [1, 2], [2, 2], [3, 1]]
        assert file["partition/samples"][:].tolist() == [20, 18, 17]
        assert file["recorded/own_samples"][:].tolist() == [[6, 0, 6]] * len(rows)
        own_loss, own_accuracy = file["recorded/own_loss"][-1], file["recorded/own_accuracy"][-1]
        whole_loss = file["loss"][-1]

    def loss_of(worker, writers):
        model = nn.Linear(3, 3)
        model.load_state_dict(skewbench.load(out, worker))
        samples = [sample for sample in NAMES["TEST"] if sample["writer"] in writers]
        inputs, labels = torch.stack([s["input"] for s in samples]), torch.tensor([s["label"] for s in samples])
        return nn.functional.cross_entropy(model(inputs), labels).item()

    assert own_loss == pytest.approx([loss_of(0, {"ann"}), np.nan, loss_of(2, {"bob", "cy"})], rel=1e-6, nan_ok=True)
    assert whole_loss[0] == pytest.approx(loss_of(0, TEST_WRITERS), rel=1e-6)
    assert rows.own_accuracy.iloc[-1] == own_accuracy[[0, 2]].mean()
    sweep = sweep_cases.load_folder(out)
    block = table.all_blocks(sweep, Grid(sweep.cases, "own"))["own"]
    assert block.rows[0][1] == f"{100 * rows.own_accuracy.iloc[-1]:.1f}"
    assert any("up to 1 in a run" in note for note in block.notes)


def test_the_column_of_groups_is_no_input_of_the_model():
    task = NAMES["task"](None)
    batch = dict(input=torch.ones(2, 3), label=torch.tensor([0, 1]), writer=torch.tensor([7, 8]))
    assert ModelCaller(task)._call_with_columns(batch).equal(task.model(batch["input"]))


def test_groups_take_the_forms_of_labels():
    def groups(**options):
        runner = TaskRunner(NAMES["task"](None, **options))
        return runner.groups("train")[18:22], runner.groups("test")[:5]

    expected = [0, 0, 1, 1], [4, 2, 0, 1, 0]
    assert groups(groups=lambda sample: sample["writer"]) == expected
    assert groups(groups=np.array(TRAIN_WRITERS), test_groups=TEST_WRITERS) == expected
    assert groups(groups=TRAIN_WRITERS) == (expected[0], [])
    assert groups(groups=None) == ([], [])
    with pytest.raises(skewbench.Error, match="55 samples but 15 groups"):
        groups(groups=TEST_WRITERS)


def test_held_out_samples_keep_their_groups_and_labels_decide_otherwise(tmp_path):
    with h5py.File(tmp_path / "images.h5", "w") as file:
        for seed, part in enumerate(("train", "test")):
            file[f"{part}/images"] = np.random.default_rng(seed).integers(256, size=(40, 2, 2, 1), dtype=np.uint8)
            file[f"{part}/labels"] = np.arange(40) % 5 // 4  # a fifth has label 1
        file["train/groups"] = np.repeat([7, 3], [10, 30])

    def own_samples(name, *options):
        case = [f"--dataset=file:{tmp_path}/images.h5", "--model=logistic", "--workers=2", "--batch=2", "--eval-own"]
        code, output = capture([program("train"), *case, *options, f"--out={tmp_path}/{name}.h5"])
        if code:
            return output
        with h5py.File(tmp_path / f"{name}.h5") as file:
            return file["recorded/own_samples"][-1], file["partition/samples"][:]

    own, trained = own_samples("held", "--skew=groups", "--holdout=8")
    assert (own + trained).tolist() == [30, 10]
    assert own_samples("labels", "--skew=label-mod")[0].tolist() == [32, 8]
    assert "needs the groups of the test samples" in own_samples("none", "--skew=groups")
    assert "changes no test image" in own_samples("none", "--skew=rotation:90")


def test_a_container_of_groups_is_read_by_position_or_refused():
    def groups(source):
        return TaskRunner(NAMES["task"](None, groups=source)).groups("train")

    assert groups(dict(reversed(list(enumerate(TRAIN_WRITERS))))) == groups(TRAIN_WRITERS)
    assert groups(pandas.Series(TRAIN_WRITERS, index=range(0, 110, 2))) == groups(TRAIN_WRITERS)
    for source in (set(range(55)), dict(enumerate(TRAIN_WRITERS, 1)), pandas.Series(TRAIN_WRITERS)[::-1]):
        with pytest.raises(skewbench.Error, match="pass a list"):
            groups(source)


def test_a_collator_need_not_know_the_column_of_groups():
    def collate(samples):
        return {key: torch.stack([torch.as_tensor(each[key]) for each in samples]) for key in samples[0]}

    assert TaskRunner(NAMES["task"](None, collate=collate)).has_accuracy
