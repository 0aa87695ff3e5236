"""Tests results/answers.csv and answers.json against the driver, and runs the example in answers.md."""

import json
import re
import subprocess
import sys
import unittest

import numpy as np

from skewbench.analysis.tests.fixture import BUILD
from skewbench.jobs.dev import answers

STALE = "the known answers are out of date; if the change is intended, run `make answers`"


class Answers(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.description = json.loads((answers.RESULTS / "answers.json").read_text())
        cls.page = (answers.RESULTS / "answers.md").read_text()
        rows = np.loadtxt(answers.RESULTS / "answers.csv", str, delimiter=",", skiprows=1)
        cls.models = {name: rows[rows[:, 0] == name, 2:].astype(float) for name in rows[:, 0].tolist()}

    def test_the_driver_gives_the_committed_answers(self):
        description, models = answers.compute(BUILD)
        self.assertEqual(list(self.models), list(models), STALE)
        self.assertEqual(self.description["methods"], description["methods"], STALE)
        for name, matrices in description["graphs"].items():
            np.testing.assert_allclose(
                self.description["graphs"][name], matrices, rtol=0, atol=1e-13, err_msg=f"{name}: {STALE}"
            )
        for name, x in models.items():
            tolerance = 1e-8 if description["methods"][name]["codec"] == "none" else 1e-5
            self.assertLess(
                np.abs(self.models[name] - x.reshape(answers.STEPS, -1)).max(), tolerance, f"{name}: {STALE}"
            )

    def test_every_method_has_answers_or_a_reason(self):
        explained = re.findall(r"(?m)^- `(\w+)`", self.page.partition("## Not covered")[2])
        self.assertEqual(set(answers.Driver(BUILD).cases()) - set(self.models), set(explained), STALE)

    def test_the_problem_tells_different_settings_apart(self):
        methods = self.description["methods"]
        alike = {
            tuple(sorted(methods[name]["algorithm"] for name in (one, other)))
            for one in methods
            for other in methods
            if methods[one] != methods[other] and np.abs(self.models[one] - self.models[other]).max() < 1e-4
        }
        self.assertEqual(
            alike,
            {("all_reduce_sgd", "central_sgd"), ("decentlam", "qg_gutm")},  # identities that answers.md explains
            "two methods have the same answers; give one other settings in CASES of jobs/dev/answers.py",
        )

    def test_the_example_passes_and_catches_a_wrong_rule(self):
        example = re.search(r"(?s)```python\n(.*?)```", self.page)[1]
        self.assertLessEqual(len(example.splitlines()), 10)
        for code, error in ((example, "^$"), (example.replace("W @ (x -", "(W @ x -"), "AssertionError: step 1")):
            done = subprocess.run([sys.executable, "-c", code], cwd=answers.RESULTS, capture_output=True, text=True)
            self.assertRegex(done.stderr, error)


if __name__ == "__main__":
    unittest.main()
