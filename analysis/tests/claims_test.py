"""Tests verdicts on findings: intervals against integrals of the t distribution, margins, and missing or diverged runs."""

import itertools
import math
import unittest
from unittest import mock

import numpy as np

from skewbench import Error
from skewbench.analysis.papers import claims, claims_page
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.results_file import read_run
from skewbench.analysis.sweeps import sweep_file
from skewbench.analysis.tests.example_results import write_example
from skewbench.analysis.tests.fixture import FolderTest

SEEDS = range(1, 6)


def cases(**axes):
    """A sweep_file.Case for every combination, named by its options."""
    found = []
    for values in itertools.product(*axes.values(), SEEDS):
        options = dict(zip([*axes, "seed"], values))
        found.append(
            sweep_file.Case(
                "/".join(f"{name}={value}" for name, value in options.items()),
                options,
                {name: str(value) for name, value in options.items()},
            )
        )
    return found


def rows(numbers, name="accuracy", **more):
    """The metrics of the cases `NAME/seed=N`, from {NAME: a number for each seed}."""
    return {
        text: {name: value, **more}
        for start, values in numbers.items()
        for seed, value in zip(SEEDS, values)
        if (text := f"{start}/seed={seed}")
    }


class StatisticsTest(unittest.TestCase):
    def test_quantiles_match_the_integrated_t_density(self):
        for freedom, quantile in enumerate(map(claims.t_quantile, range(1, 20)), 1):
            t = np.linspace(0, quantile, 20001)
            scale = math.exp(math.lgamma((freedom + 1) / 2) - math.lgamma(freedom / 2)) / math.sqrt(freedom * math.pi)
            density = scale * (1 + t**2 / freedom) ** (-(freedom + 1) / 2)
            below = 0.5 + float(((density[1:] + density[:-1]) / 2 * np.diff(t)).sum())
            self.assertAlmostEqual(below, 0.975, places=5)

    def test_interval_by_hand(self):
        # 1 to 5: mean 3, sample deviation sqrt(2.5), standard error sqrt(0.5)
        for found, wanted in zip(
            claims.interval([1, 2, 3, 4, 5]), (3, 3 - 2.7764451052 * 0.5**0.5, 3 + 2.7764451052 * 0.5**0.5)
        ):
            self.assertAlmostEqual(found, wanted, places=9)


class FindingTest(unittest.TestCase):
    TABLE = {
        "sentence": "a is better",
        "metric": "accuracy",
        "of": {"algorithm": "a"},
        "minus": {"algorithm": "b"},
        "above": 2,
    }

    def finding(self, **more):
        table = {**self.TABLE, **more}
        return claims.Finding(
            {key: value for key, value in table.items() if value is not None}, cases(algorithm=["a", "b", "c"]), "f"
        )

    def judge(self, a, b, c=(0,) * 5, name="accuracy", total=None, **more):
        finding = self.finding(**more)
        given = rows(
            {"algorithm=a": a, "algorithm=b": b, "algorithm=c": c},
            name,
            **({} if total is None else {"payload": total}),
        )
        with mock.patch.object(claims, "number_of", dict.get):
            return finding, finding.judge(given)

    def test_the_three_verdicts(self):
        b = (70, 60, 50, 40, 30)  # pairing cancels the effect of the seed
        for add, verdict in [
            ((3, 3.5, 4, 3.5, 3), "SEEN"),
            ((1, 0.5, 0, 0.5, 1), "NOT SEEN"),
            ((-3, -3.5, -4, -3.5, -3), "NOT SEEN"),
            ((1, 2, 3, 4, 5), "UNDECIDED"),
        ]:
            a = [x + y for x, y in zip(b, add)]
            self.assertEqual(self.judge(a, b)[1].verdict, verdict)
            opposite = {"SEEN": "NOT SEEN", "NOT SEEN": "SEEN"}.get(verdict, verdict)
            self.assertEqual(self.judge(a, b, above=None, below=2)[1].verdict, opposite)
        finding, effect = self.judge([x + 3 for x in b], b)
        self.assertEqual(finding.text(effect), "accuracy in %: 53.00 - 50.00 = 3.00 (3.00 to 3.00), claimed above 2")

    def test_a_difference_of_differences(self):
        finding, effect = self.judge(
            (80,) * 5,
            (70,) * 5,
            (60, 61, 62, 61, 60),
            of=[{"algorithm": "a"}, {"algorithm": "c"}],
            minus=[{"algorithm": "b"}, {"algorithm": "b"}],
        )
        self.assertAlmostEqual(effect.middle, 0.8)
        self.assertEqual(effect.verdict, "NOT SEEN")

    def test_ratios_use_geometric_means(self):
        finding, effect = self.judge(
            (1e6, 4e6, 2e6, 2e6, 2e6),
            (4e6, 4e6, 4e6, 4e6, 16e6),
            name="payload",
            metric="payload",
            minus=None,
            over={"algorithm": "b"},
            above=None,
            below=1,
        )
        self.assertAlmostEqual(effect.middle, 2 ** ((-2 + 0 - 1 - 1 - 3) / 5))
        mean, half = (
            -1.4 * math.log(2),
            2.7764451052 * math.log(2) * math.sqrt((0.36 + 1.96 + 0.16 + 0.16 + 2.56) / 4 / 5),
        )
        self.assertAlmostEqual(effect.high, math.exp(mean + half))
        self.assertEqual(effect.verdict, "UNDECIDED")

    def test_a_list_of_values_takes_the_minimum(self):
        effect = self.judge((80,) * 5, (70, 60, 70, 60, 70), (60, 70, 60, 70, 60), minus={"algorithm": ["b", "c"]})[1]
        self.assertEqual(effect.middle, 20)

    def test_the_least_favourable_rival_counts(self):
        for c, wanted in [
            ((75,) * 5, ("SEEN", 5)),
            ((60,) * 5, ("SEEN", 10)),
            ((79,) * 5, ("NOT SEEN", 1)),
            ((80, 80, 80, 80, 10), ("UNDECIDED", 14)),
        ]:
            effect = self.judge((80,) * 5, (70,) * 5, c, minus={}, each={"algorithm": ["b", "c"]})[1]
            self.assertEqual((effect.verdict, effect.middle), wanted)
        self.assertEqual(effect.variant, ", rival's algorithm c")

    def test_missing_or_nan_values_are_undecided(self):
        effect = self.judge((80, 80, math.nan, 80, 80), (10,) * 5)[1]
        self.assertEqual((effect.verdict, effect.reason), ("UNDECIDED", "a number is NaN"))
        effect = self.judge((80,) * 4, (10,) * 5)[1]
        self.assertEqual((effect.verdict, effect.seeds, effect.low), ("UNDECIDED", 4, 70))

    def test_a_target_that_is_never_reached(self):
        cheap, never = (1e6, 1.1e6, 1e6, 1.1e6, 1e6), (8e6, math.inf, 8e6, 8e6, 8e6)
        ratio = {
            "metric": "payload",
            "target": 80,
            "minus": None,
            "over": {"algorithm": "b"},
            "above": None,
            "below": 0.5,
            "name": "payload@80",
            "total": 9e6,
        }
        finding, effect = self.judge(cheap, never, **ratio)
        self.assertEqual(effect.verdict, "SEEN")  # the miss counts as the cost of the whole run
        self.assertAlmostEqual(effect.means[1], (8e6**4 * 9e6) ** 0.2, delta=1)
        effect = self.judge(never, cheap, **ratio)[1]
        self.assertEqual((effect.verdict, effect.reason), ("NOT SEEN", "the target is not reached on 1 of 5 seeds"))
        self.assertEqual(self.judge(never, never, **ratio)[1].verdict, "UNDECIDED")
        self.assertEqual(
            self.judge((8e6,) * 5, (math.inf,) * 5, **ratio)[1].verdict, "UNDECIDED"
        )  # the rival's cost is only a bound

    def test_invalid_findings_are_rejected(self):
        for more, sentence in [
            ({"abvoe": 1}, "unknown key 'abvoe'"),
            ({"below": 1}, "either 'above' or 'below'"),
            ({"of": None}, "needs"),
            ({"of": {"algorithm": "d"}}, "0 cases"),
            ({"of": {"seed": 1}}, "3 cases per seed, not 1"),
        ]:
            with self.subTest(more=more), self.assertRaisesRegex(Error, sentence):
                self.finding(**more)
        with self.assertRaisesRegex(Error, "has 2 seeds; a finding needs 3"):
            claims.Finding(self.TABLE, [case for case in cases(algorithm=["a", "b"]) if case.options["seed"] < 3], "f")


class NumbersTest(FolderTest):
    def number(self, name, last=1, **more):
        path = write_example(self.folder, {"workers": "2"}, accuracy=[[0.1, 0.1], [0.7, 0.9], [0.9, 0.9]], **more)
        return claims.number_of(read_run(path), name, last)

    def test_at_the_end_and_at_a_target(self):
        self.assertAlmostEqual(self.number("accuracy"), 90)
        self.assertAlmostEqual(self.number("accuracy", last=3), 85)  # without the evaluation before the first step
        self.assertEqual(
            [self.number(name) for name in ("payload", "payload@80", "payload@95", "steps@80")],
            [20000, 10000, math.inf, 10],
        )
        self.assertEqual(self.number("steps@1e-3", lowest_loss=1, loss_of_average=[2, 1.01, 1.0005]), 20)

    def test_a_diverged_run_has_chance_accuracy_and_misses_targets(self):
        found = [self.number(name, verdict="DIVERGED") for name in ("accuracy", "payload@80", "payload")]
        self.assertEqual(found[:2], [10, math.inf])
        self.assertTrue(math.isnan(found[2]))


class PageTest(FolderTest):
    def add(self, seed, accuracy, **options):
        path = write_example(
            self.folder, {"workers": "2", "seed": str(seed), **options}, accuracy=[[0.1, 0.1], [accuracy] * 2]
        )
        stored.append(self.folder / claims.CSV, stored.line_of(read_run(path)))

    def test_the_latest_line_of_each_stated_case_counts(self):
        path = self.folder / "claim.toml"
        path.write_text(
            'name = "claim"\nreason = "It learns."\nsource = "a paper"\n[[grid]]\ndataset = "fashion_mnist"\nworkers = 2\n'
            'algorithm = "d_psgd"\ntopology = "ring"\nseed = [1, 2, 3, 4, 5]\n'
            '[[finding]]\nsentence = "good"\nmetric = "accuracy"\nof = {}\nabove = 80\n'
        )
        for seed, accuracy in ((1, 0.2), (1, 0.9), (2, 0.9), (3, 0.9), (4, 0.9)):
            self.add(seed, accuracy)
        self.add(5, 0.2, lr="0.4")  # another case
        self.assertRegex(claims_page.page([path], self.folder), r"good \| \*\*UNDECIDED.* only 4 of 5 seeds")
        self.add(5, 0.9)
        self.assertIn(
            "| good | **SEEN** | fashion_mnist, lenet, 2 workers, 3 epochs, 5 seeds | accuracy in %: 90.00 (90.00 to 90.00)",
            claims_page.page([path], self.folder),
        )
