"""Tests the GPT on two made-up books, which a stand-in for the program `bible` prints."""

import os

import pytest
import torch
from examples import gpt

import skewbench
from skewbench.analysis.runs import results_file
from skewbench.analysis.sweeps import sweep_file
from skewbench.analysis.tests.fixture import capture, write_file
from skewbench.jobs.cases import driver
from skewbench.paths import ROOT, program

BIBLE = "#!/bin/sh\nseq -f '1Sm1:%g abcdefghi' 450\nseq -f '2Sm1:%g jklmnopqr' 450\n"


def test_a_score_depends_on_earlier_characters_only():
    first, second = gpt.GPT(5, context=4, width=8, layers=2, heads=2)(torch.tensor([[0, 1, 2, 3], [0, 1, 4, 3]]))
    assert ((first - second).abs().amax(1) > 1e-5).tolist() == [False, False, True, True]


def test_windows_share_no_character_and_stay_in_their_book():
    alphabet, train, test = gpt.cut([b"abcdefg", b"h", b"ijk"], context=2)
    assert (alphabet, train.books.tolist(), test.windows.tolist()) == (11, [0, 2], [[0, 1, 2]])
    assert [[part.tolist() for part in sample] for sample in train] == [[[3, 4], [4, 5]], [[8, 9], [9, 10]]]


def test_a_missing_text_names_its_package(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(skewbench.Error, match="bible-kjv-text"):
        gpt.task(None)


def test_diloco_teaches_each_worker_the_book_of_the_other(tmp_path, monkeypatch):
    write_file(tmp_path / "bible", BIBLE, executable=True)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    options = sweep_file.load(ROOT / "jobs/sweeps/diloco.toml").stated_cases()[0] | {
        "task": f"{gpt.__file__}:context=8,width=16,layers=1",
        "workers": 2,
        "skew": "label:100",
        "algorithm": "diloco:every=5",
        "epochs": "60steps",
        "eval-every": "60steps",
        "lr-schedule": "constant",
        "out": tmp_path / "result.h5",
    }
    code, output = capture([program("train"), *driver.arguments(options)])
    assert code == 0, output
    run = results_file.read_run(tmp_path / "result.h5")
    assert run.class_histogram.tolist() == [[490, 0], [0, 490]]
    assert run.rows["accuracy"][0].max() < 0.3
    assert run.rows["accuracy"][-1].min() > 0.85
