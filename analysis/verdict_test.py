"""Tests intervals against SciPy's values, the reading of published spreads, and how the scoreboard counts verdicts."""

import collections
import dataclasses
import math
import unittest

import numpy as np
from numpy.testing import assert_allclose

from analysis import layout, published, reproduction, samples, scoreboard, verdict
from analysis.samples import Sample


def cell_of(table, row, column):
    return next(cell for cell in published.load_table(table).cells if (cell.row_label, cell.column_label) == (row, column))


def judge(cell, numbers, **more):
    return verdict.judge(cell, dict(enumerate(numbers, 1)), [False] * len(numbers), **more)


class SamplesTest(unittest.TestCase):
    def test_quantiles(self):
        found = [samples.t_quantile(freedom) for freedom in (1, 1.1, 2, 2.5, 9, 1000)]
        assert_allclose(found, [12.7062, 10.2768, 4.3027, 3.5747, 2.2622, 1.9623], atol=6e-5)

    def test_agrees_off_or_undecided_by_hand(self):
        ours = Sample.of([89, 90, 91])  # 90 +- 4.3027 / sqrt(3) = 2.484
        for value, margin, wanted in ((90, 2.5, "AGREES"), (90, 2.4, "UNDECIDED"), (91, 2.5, "UNDECIDED"), (94, 1.5, "OFF"),
                                      (86, 1.5, "OFF"), (94, 1.6, "UNDECIDED")):
            self.assertEqual(samples.judge(ours, Sample(value), (-margin, margin)), wanted, (value, margin))
        for values, wanted in (([90, math.nan], "UNDECIDED"), ([90], "UNDECIDED"), ([90, 90], "AGREES")):
            self.assertEqual(samples.judge(Sample.of(values), Sample(90), (-1, 1)), wanted, values)

    def test_seeds_needed_by_hand(self):  # 2.571 / sqrt(6) > 1 > 2.447 / sqrt(7)
        self.assertEqual([samples.seeds_needed(Sample(mean, 1, 3), Sample(0), (-1, 1)) for mean in (0, 1, 2)], [7, None, 7])


class VerdictTest(unittest.TestCase):
    def test_published_spreads_become_sample_deviations(self):
        for *where, wanted in (("dpa-fashion-mnist", "DPA", "0.1", (90.13, 0.26 * 1.2247, 3)),
                               ("fedavg-fashion-mnist", "round 1", "iid", (78.5, 2.9 * 5**0.5 / 2.7764, 5)),
                               ("fedavg-fashion-mnist", "round 50", "2 classes", (71.61, 3.86, 5)),
                               ("relaysum-figure2", "D2, ring", "12", (43.1, 5.22, 10)),
                               ("qgm-introduction", "ring, 16 workers", "alpha 1", (88.88, 0, math.inf))):
            assert_allclose(verdict.published_sample(cell_of(*where)), wanted, rtol=1e-3, err_msg=str(where))

    def test_only_seeds_that_share_a_rate_are_paired(self):
        cell, steps = cell_of("relaysum-figure2", "D2, ring", "12"), [46, 35, 45, 50, 36, 42, 43, 44, 54, 49]
        assert_allclose(judge(cell, steps).difference[1:], [-9.14883223, 15.18131483])  # ttest_ind(equal_var=False), in % of 43.1
        assert_allclose(judge(cell, steps, at_published_rates=True).difference[1:], [-1.41324399, 7.44572659])  # ttest_rel
        self.assertFalse(judge(cell_of("relaysum-figure2", "all-reduce", "12"), steps, at_published_rates=True).is_paired)

    def test_undecided_has_a_reason_and_a_side(self):
        for row, numbers, wanted in (("DSGD", [85.9, 86, 86.1], ["UNDECIDED", "none: wide"]),
                                     ("tracking", [83.4, 83.5, 83.6], ["UNDECIDED, lower", "none: margin"]),
                                     ("QG-GUTm", [88.67, 89.67, 90.67], ["UNDECIDED", "7"])):
            self.assertEqual(judge(cell_of("dpa-fashion-mnist", row, "0.1"), numbers).texts()[1::2], wanted)

    def test_a_method_that_sometimes_fails_is_not_off_from_itself(self):
        random, cell, outcomes = np.random.default_rng(1), cell_of("dpa-fashion-mnist", "QG-DSGDm", "0.01"), []
        for _ in range(300):
            runs = np.where(random.random(103) < 0.2, 10, random.normal(77, 4, 103))
            paper = {**cell.published, "value": str(runs[:3].mean()), "std": str(runs[:3].std())}
            outcomes.append(judge(dataclasses.replace(cell, published=paper), runs[3:], chance=10))
        self.assertLessEqual(np.mean([one.verdict == "OFF" for one in outcomes]), 0.05)
        self.assertGreater(np.mean([one.simpler[0] == "OFF" for one in outcomes]), 0.3)  # Welch's interval alone

    def test_survivors_and_failures_are_judged_apart(self):
        cell = cell_of("dpa-fashion-mnist", "QG-DSGDm", "0.1")  # 89.678 +- 0.273
        for numbers, wanted in (([89.7] * 40, ["AGREES", ""]),
                                ([89.7] * 39 + [10.9], ["UNDECIDED", "none: runs fail"]),
                                ([70] * 39 + [10], ["OFF", ""]),  # a failure must not hide wrong survivors
                                ([89.7] * 33 + [11.1] * 7, ["OFF", ""]),  # above chance level, so Welch's interval alone
                                ([89.7] * 11 + [10] * 29, ["UNDECIDED", "100"]),  # fisher_exact: 0.0295
                                ([89.7] * 10 + [10] * 30, ["OFF", ""]),  # 0.0232
                                ([10] * 5, ["OFF", ""])):
            outcome = judge(cell, numbers, chance=10)
            self.assertEqual((outcome.texts()[1::2], outcome.reason == verdict.MORE_SEEDS), (wanted, wanted[1].isdigit()), numbers)

    def test_failures_count_in_the_mean_if_the_paper_may_have_had_some(self):
        cell = cell_of("dpa-fashion-mnist", "QG-DSGDm", "0.01")
        for seeds, wanted in (([77, 77, 12], True), ([77, 77, 10], False), ([], False)):
            paper = {"value": str(np.mean(seeds or 77)), "std": str(np.std(seeds)) if seeds else ""}
            outcome = judge(dataclasses.replace(cell, published=cell.published | paper), [77, 78, 10], chance=10)
            self.assertEqual(outcome.of_survivors, wanted, seeds)

    def test_ratios_are_averaged_by_their_logarithms(self):
        outcome = judge(cell_of("skewscout-savings", "AlexNet", "label 60 %"), [19.9, 4 * 19.9], is_ratio=True)
        self.assertEqual((outcome.ours, round(outcome.difference[0])), ("39.8 n=2", 100))


class ScoreboardTest(unittest.TestCase):
    def test_cells_that_read_the_same_runs_count_once(self):
        dpa, fedavg = ([result.cell.row_label for result in scoreboard.results_of(reproduction.Comparison(published.load_table(name), []))]
                       for name in ("dpa-fashion-mnist", "fedavg-fashion-mnist"))
        self.assertEqual((len(dpa), [label for label in dpa if "averaged" in label]), (14, []))
        self.assertEqual(fedavg, ["round 50", "round 50, BN", "round 10", "round 10"])

    def test_the_worse_verdict_of_two_rates_counts(self):
        for same, own, wanted in (("AGREES", "OFF", "OFF"), ("OFF", "UNDECIDED", "OFF"), ("UNDECIDED", "AGREES", "UNDECIDED")):
            result = scoreboard.Result(None, None, {"same": verdict.Outcome(same), "own": verdict.Outcome(own)})
            self.assertEqual(result.worst.verdict, wanted)

    def test_each_undecided_result_names_its_own_reason(self):
        cell, wide = cell_of("relaysum-figure2", "SGP", "12"), verdict.Outcome("UNDECIDED", reason=verdict.TOO_WIDE)
        results = [scoreboard.Result(None, cell, {"same": verdict.Outcome("UNDECIDED", reason=reason), "own": wide})
                   for reason in (verdict.TOO_WIDE, verdict.AT_MARGIN, verdict.MISSED)]
        self.assertRegex(scoreboard._why_undecided(results), r"wider.*; in 1.*too close.*at the paper's learning rates \(SGP")

    def test_off_says_if_only_our_own_rates_cause_it(self):
        cell = cell_of("relaysum-figure2", "SGP", "12")
        for same, said in (("AGREES", True), ("OFF", False)):
            result = scoreboard.Result(None, cell, {"same": verdict.Outcome(same), "own": verdict.Outcome("OFF")})
            self.assertEqual("None is off at the paper's" in scoreboard._why_off([result]), said)

    def test_a_repeat_counts_only_if_all_its_lines_have_the_same_digits(self):
        lines = [collections.defaultdict(str, case=case, digest=digest) for case, digest in ("a1", "b1", "c1", "a1", "b1", "b2")]
        self.assertRegex(*scoreboard._repeats(lines), "of 2 cases .*: 1 have the same digits")
        self.assertEqual(scoreboard._repeats(lines[:3]), [])

    def test_without_runs_nothing_has_a_verdict(self):
        board = scoreboard.Scoreboard(published.ROOT / "absent.csv")
        self.assertEqual([row[1:] for row in board.brief().rows], [[0, 0, 0, len(board.results)]])
        self.assertLessEqual(max(map(len, layout.as_text(board.by_table()).splitlines())), 80)
