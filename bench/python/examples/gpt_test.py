"""Tests the GPT on two made-up books, which a stand-in for the program `bible` prints."""

import os
from unittest import mock

import torch
from examples import gpt

import skewbench
from skewbench.analysis.runs import results_file
from skewbench.analysis.sweeps import driver, sweep_file
from skewbench.analysis.tests.fixture import BUILD, FolderTest, capture
from skewbench.jobs.run import launch
from skewbench.paths import ROOT


class GptTest(FolderTest):
    def test_a_score_depends_on_earlier_characters_only(self):
        first, second = gpt.GPT(5, context=4, width=8, layers=2, heads=2)(torch.tensor([[0, 1, 2, 3], [0, 1, 4, 3]]))
        self.assertEqual(((first - second).abs().amax(1) > 1e-5).tolist(), [False, False, True, True])

    def test_windows_share_no_character_and_stay_in_their_book(self):
        alphabet, train, test = gpt.cut([b"abcdefg", b"h", b"ijk"], context=2)
        self.assertEqual((alphabet, train.books.tolist(), test.windows.tolist()), (11, [0, 2], [[0, 1, 2]]))
        self.assertEqual(
            [[part.tolist() for part in sample] for sample in train], [[[3, 4], [4, 5]], [[8, 9], [9, 10]]]
        )

    def test_a_missing_text_names_its_package(self):
        with (
            mock.patch.dict(os.environ, PATH=str(self.folder)),
            self.assertRaisesRegex(skewbench.Error, "bible-kjv-text"),
        ):
            gpt.task(None)

    def test_diloco_teaches_each_worker_the_book_of_the_other(self):
        program, out = self.folder / "bible", self.folder / "result.h5"
        program.write_text("#!/bin/sh\nseq -f '1Sm1:%g abcdefghi' 450\nseq -f '2Sm1:%g jklmnopqr' 450\n")
        program.chmod(0o755)
        options = sweep_file.load(ROOT / "jobs/sweeps/diloco.toml").stated_cases()[0] | {
            "task": f"{gpt.__file__}:context=8,width=16,layers=1",
            "workers": 2,
            "skew": "label:100",
            "algorithm": "diloco:every=5",
            "epochs": "60steps",
            "eval-every": "60steps",
            "lr-schedule": "constant",
            "out": out,
        }
        with mock.patch.dict(os.environ, PATH=f"{self.folder}:{os.environ['PATH']}"):
            code, text = capture([BUILD / "bin/train", *driver.arguments(options)], env=launch.environment())
        self.assertEqual(code, 0, text)
        run = results_file.read_run(out)
        self.assertEqual(run.class_histogram.tolist(), [[490, 0], [0, 490]])
        self.assertLess(run.rows["accuracy"][0].max(), 0.3)
        self.assertGreater(run.rows["accuracy"][-1].min(), 0.85)
