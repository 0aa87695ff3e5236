"""Tests results/answers.csv and answers.json against the driver, and runs the example in answers.md."""

import itertools
import json
import re
import subprocess
import sys

import numpy as np
import pytest

from tools import answers

STALE = "the known answers are out of date; if the change is intended, run `make answers`"
DESCRIPTION = json.loads((answers.RESULTS / "answers.json").read_text())
PAGE = (answers.RESULTS / "answers.md").read_text(encoding="utf-8")


@pytest.fixture(scope="module")
def committed():
    """Returns {method: models [steps, workers * dimensions]}."""
    rows = np.loadtxt(answers.RESULTS / "answers.csv", str, delimiter=",", skiprows=1)
    return {name: rows[rows[:, 0] == name, 2:].astype(float) for name in rows[:, 0].tolist()}


def test_the_driver_gives_the_committed_answers(committed):
    description, models = answers.compute()
    assert list(committed) == list(models), STALE
    assert DESCRIPTION["methods"] == description["methods"], STALE
    for name, matrices in description["graphs"].items():
        np.testing.assert_allclose(DESCRIPTION["graphs"][name], matrices, 0, 1e-13, err_msg=f"{name}: {STALE}")
    for name, steps in models.items():
        tolerance = 1e-8 if description["methods"][name]["codec"] == "none" else 1e-5
        assert np.abs(committed[name] - steps.reshape(answers.STEPS, -1)).max() < tolerance, f"{name}: {STALE}"


def test_every_method_has_answers_or_a_reason(committed):
    explained = re.findall(r"(?m)^- `(\w+)`", PAGE.partition("## Not covered")[2])
    assert set(answers.all_cases()) - set(committed) == set(explained), STALE


def test_the_problem_tells_different_settings_apart(committed):
    methods = DESCRIPTION["methods"]
    alike = set()
    for one, other in itertools.combinations(methods, 2):
        if methods[one] != methods[other] and np.abs(committed[one] - committed[other]).max() < 1e-4:
            alike.add(tuple(sorted([methods[one]["algorithm"], methods[other]["algorithm"]])))
    all_reduces = itertools.combinations(["all_reduce_sgd", "central_sgd", "powersgd"], 2)
    identities = {*all_reduces, ("decentlam", "qg_gutm")}  # answers.md explains them
    assert alike == identities, "two methods have the same answers; give one other settings in CASES of answers.py"


def test_the_example_passes_and_catches_a_wrong_rule():
    def error_output(code):
        return subprocess.run([sys.executable, "-c", code], cwd=answers.RESULTS, capture_output=True, text=True).stderr

    example = re.search(r"(?s)```python\n(.*?)```", PAGE)[1]
    assert len([line for line in example.splitlines() if line]) <= 10
    assert error_output(example) == ""
    assert "AssertionError: step 1" in error_output(example.replace("W @ (x -", "(W @ x -"))
