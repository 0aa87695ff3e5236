"""Tests RelaySum's way of counting steps, on whole runs and on stored ones."""

import math

import numpy as np
import pytest

from skewbench.results import step_counts, stored
from skewbench.results.results_file import read_run
from tests.results.example_results import write_example

ABOVE, BELOW = 6e-7, 4e-7


# With max_steps 10,000, the authors check every early step, and later 10^(4k/999) = 989, 998, 1007 and 1016.
@pytest.mark.parametrize(
    "errors, first, plateau",
    [
        ([ABOVE] * 5 + [BELOW] * 5, 5, 7),
        ([ABOVE] * 992 + [BELOW] * 40, 998, 1016),
        ([ABOVE] * 992 + [BELOW] + [ABOVE] * 40, math.inf, math.inf),
        ([ABOVE, BELOW, 3e-7, 2e-7, 1.9e-7, 1.9e-7, 1.9e-7, 0], 1, 6),
        ([ABOVE] + [math.nan] * 5, math.inf, math.inf),
    ],
)
def test_only_the_checked_steps_count(tmp_path, errors, first, plateau):
    options = {"dataset": "quadratics:generator=relaysum", "workers": "1"}
    losses = 3 + np.array(errors)
    path = write_example(tmp_path, options, accuracy=[[math.nan]] * len(errors), loss_of_average=losses, lowest_loss=3)
    whole = read_run(path)
    whole.rows["step"] = np.arange(len(errors))
    for run in (whole, stored.StoredRun(stored.to_row(whole), path)):
        assert step_counts.count(run, 10_000, to_plateau=False) == first
        assert step_counts.count(run, 10_000, to_plateau=True) == plateau
