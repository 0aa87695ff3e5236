"""Tests estimated costs by hand, and that they name the processors behind them."""

import math
import unittest

from skewbench.analysis.papers import costs

KNOWN = costs.Costs(
    {
        "datasets": {"d": [1000, 300, 8]},
        "flops": {"small 8": 10, "large 8": 1000, "larger 8": 2000},
        "per_core": {"A": {"small 8": 100}, "B": {"large 8": 10}},
    }
)


def case(model, dataset="d"):
    """Returns a case of 4000 samples. Its 2 workers and their average evaluate 300 samples once and 30 twice, which counts as 360."""
    return {
        "dataset": dataset,
        "model": model,
        "workers": "2",
        "epochs": "4",
        "eval-every": "2",
        "eval-full": 1,
        "eval-samples": 30,
    }


class CostsTest(unittest.TestCase):
    def test_work_by_hand(self):
        small = case("small")
        self.assertEqual(
            (KNOWN.samples(small), KNOWN.operations(small), KNOWN.estimate([small])), (4000, 43600, (43.6, {"A"}))
        )

    def test_a_sum_names_all_its_processors(self):
        estimate = KNOWN.estimate([case("small"), case("large")])
        self.assertEqual(estimate.text(), "an estimated 0.13 core-hours, from speeds measured on A and B")

    def test_an_unmeasured_network_is_scaled_from_the_closest_and_names_its_processor(self):
        self.assertEqual(KNOWN.estimate([case("larger")]), (872, {"B"}))

    def test_an_unknown_network_or_dataset_has_no_estimate(self):
        for unknown in (case("other"), case("small", dataset="quadratics")):
            self.assertTrue(math.isnan(KNOWN.estimate([case("small"), unknown]).seconds), unknown)
