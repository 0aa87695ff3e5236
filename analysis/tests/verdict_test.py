"""Tests intervals against SciPy's values, the reading of published spreads, and how the scoreboard counts verdicts."""

import collections
import math
import unittest

from numpy.testing import assert_allclose

from skewbench.analysis.papers import published, reproduction, samples, scoreboard, verdict
from skewbench.analysis.papers.samples import Sample
from skewbench.analysis.report import layout


def cell_of(table, row, column):
    return next(
        cell for cell in published.load_table(table).cells if (cell.row_label, cell.column_label) == (row, column)
    )


def judge(cell, numbers, **more):
    return verdict.judge(cell, dict(enumerate(numbers, 1)), **more)


class SamplesTest(unittest.TestCase):
    def test_quantiles(self):
        found = [samples.t_quantile(freedom) for freedom in (1, 1.1, 2, 2.5, 9, 1000)]
        assert_allclose(found, [12.7062, 10.2768, 4.3027, 3.5747, 2.2622, 1.9623], atol=6e-5)

    def test_agrees_off_or_undecided_by_hand(self):
        ours = Sample.of([89, 90, 91])  # 90 +- 4.3027 / sqrt(3) = 2.484
        for value, margin, wanted in (
            (90, 2.5, "AGREES"),
            (90, 2.4, "UNDECIDED"),
            (91, 2.5, "UNDECIDED"),
            (94, 1.5, "OFF"),
            (86, 1.5, "OFF"),
            (94, 1.6, "UNDECIDED"),
        ):
            self.assertEqual(samples.judge(ours, Sample(value), (-margin, margin)), wanted, (value, margin))
        for values, wanted in (([90, math.nan], "UNDECIDED"), ([90], "UNDECIDED"), ([90, 90], "AGREES")):
            self.assertEqual(samples.judge(Sample.of(values), Sample(90), (-1, 1)), wanted, values)

    def test_seeds_needed_by_hand(self):  # 2.571 / sqrt(6) > 1 > 2.447 / sqrt(7)
        self.assertEqual(
            [samples.seeds_needed(Sample(mean, 1, 3), Sample(0), (-1, 1)) for mean in (0, 1, 2)], [7, None, 7]
        )


class VerdictTest(unittest.TestCase):
    def test_published_spreads_become_sample_deviations(self):
        for *where, wanted in (
            ("dpa-fashion-mnist", "DPA", "0.1", (90.13, 0.26 * 1.2247, 3)),
            ("fedavg-fashion-mnist", "round 1", "iid", (78.5, 2.9 * 5**0.5 / 2.7764, 5)),
            ("fedavg-fashion-mnist", "round 50", "2 classes", (71.61, 3.86, 5)),
            ("relaysum-figure2", "D2, ring", "12", (43.1, 5.22, 10)),
            ("qgm-introduction", "ring, 16 workers", "alpha 1", (88.88, 0, math.inf)),
        ):
            assert_allclose(verdict.published_sample(cell_of(*where)), wanted, rtol=1e-3, err_msg=str(where))

    def test_spreads_come_from_the_columns_and_not_from_the_text(self):
        cell = cell_of("dpa-fashion-mnist", "DPA", "0.1")
        cell.published |= {"std_kind": "sample", "seeds": "7"}
        self.assertEqual(verdict.published_sample(cell), (90.13, 0.26, 7))

    def test_seeds_at_published_rates_get_the_two_sample_interval(self):
        cell, steps = cell_of("relaysum-figure2", "D2, ring", "12"), [46, 35, 45, 50, 36, 42, 43, 44, 54, 49]
        assert_allclose(
            judge(cell, steps).difference[1:], [-9.149, 15.181], atol=0.01
        )  # ttest_ind(equal_var=False), in % of 43.1
        self.assertEqual(judge(cell, steps * 10).verdict, "UNDECIDED")  # more seeds than the paper has rates

    def test_undecided_has_a_reason_and_a_side(self):
        for row, numbers, wanted in (
            ("DSGD", [85.9, 86, 86.1], ["UNDECIDED", "none: wide"]),
            ("tracking", [83.4, 83.5, 83.6], ["UNDECIDED, lower", "none: margin"]),
            ("QG-GUTm", [88.67, 89.67, 90.67], ["UNDECIDED", "7"]),
        ):
            self.assertEqual(judge(cell_of("dpa-fashion-mnist", row, "0.1"), numbers).texts()[1::3], wanted)

    def test_failed_runs_count_in_the_interval_and_stand_beside_it(self):
        cell = cell_of("dpa-fashion-mnist", "QG-DSGDm", "0.01")  # 76.977 +- 3.128
        _, word, difference, failed, _ = judge(cell, [77] * 33 + [10] * 7, failed=7).texts()
        self.assertEqual((word, difference[:6], failed), ("OFF", "-11.70", "7 of 40"))

    def test_published_divergence_agrees_if_all_runs_fail(self):
        cell = cell_of("relaysum-chains", "D2, trees", "alpha 0.01")
        for numbers, wanted in (([10, 10], "AGREES"), ([80, 80], "OFF"), ([10, 80], "UNDECIDED"), ([10], "UNDECIDED")):
            self.assertEqual(judge(cell, numbers, failed=numbers.count(10)).verdict, wanted, numbers)

    def test_ratios_are_averaged_by_their_logarithms(self):
        outcome = judge(cell_of("scadles-table4", "ResNet-152", "S1"), [2238, 4 * 2238], is_ratio=True)
        self.assertEqual((outcome.ours, round(outcome.difference[0])), ("4476 n=2", 100))


class ScoreboardTest(unittest.TestCase):
    def test_cells_that_read_the_same_runs_count_once(self):
        dpa, fedavg = (
            [
                result.cell.row_label
                for result in scoreboard.results_of(reproduction.Comparison(published.load_table(name), []))
            ]
            for name in ("dpa-fashion-mnist", "fedavg-fashion-mnist")
        )
        self.assertEqual((len(dpa), [label for label in dpa if "averaged" in label]), (14, []))
        self.assertEqual(fedavg, ["round 50", "round 50, BN", "round 10", "round 10"])

    def test_of_cells_that_read_the_same_runs_one_that_can_get_a_verdict_counts(self):
        results = scoreboard.results_of(reproduction.Comparison(published.load_table("scadles-table6"), []))
        self.assertEqual(
            {result.cell.row_label for result in results if result.worst.verdict == "NOT RUN"}, {"ResNet-152, more"}
        )

    def test_the_worse_verdict_of_two_rates_counts(self):
        for same, own, wanted in (
            ("AGREES", "OFF", "OFF"),
            ("OFF", "UNDECIDED", "OFF"),
            ("UNDECIDED", "AGREES", "UNDECIDED"),
        ):
            result = scoreboard.Result(None, None, {"same": verdict.Outcome(same), "own": verdict.Outcome(own)})
            self.assertEqual(result.worst.verdict, wanted)

    def test_each_undecided_result_names_its_own_reason(self):
        cell, wide = cell_of("relaysum-figure2", "SGP", "12"), verdict.Outcome("UNDECIDED", reason=verdict.TOO_WIDE)
        results = [
            scoreboard.Result(None, cell, {"same": verdict.Outcome("UNDECIDED", reason=reason), "own": wide})
            for reason in (verdict.TOO_WIDE, verdict.AT_MARGIN, verdict.MISSED)
        ]
        self.assertRegex(
            scoreboard._explain_undecided(results), r"wider.*; in 1.*too close.*at the paper's learning rates \(SGP"
        )

    def test_off_says_if_only_our_own_rates_cause_it(self):
        cell = cell_of("relaysum-figure2", "SGP", "12")
        for same, said in (("AGREES", True), ("OFF", False)):
            result = scoreboard.Result(None, cell, {"same": verdict.Outcome(same), "own": verdict.Outcome("OFF")})
            self.assertEqual("only at learning rates that we tuned" in scoreboard._why_off(result), said)

    def test_off_names_the_failed_runs(self):
        cell = cell_of("dpa-fashion-mnist", "QG-DSGDm", "0.01")
        result = scoreboard.Result(None, cell, {"same": judge(cell, [77] * 33 + [10] * 7, failed=7)})
        self.assertIn("is lower at the paper's learning rates, and 7 of 40 runs fail", scoreboard._why_off(result))

    def test_a_repeat_counts_only_if_all_its_lines_have_the_same_digits(self):
        lines = [
            collections.defaultdict(str, case=case, digest=digest)
            for case, digest in ("a1", "b1", "c1", "a1", "b1", "b2")
        ]
        self.assertRegex(*scoreboard._repeats(lines), "of 2 cases .*: 1 have the same digits")
        self.assertEqual(scoreboard._repeats(lines[:3]), [])

    def test_without_runs_nothing_has_a_verdict(self):
        board = scoreboard.Scoreboard(published.ROOT / "absent.csv")
        ((_, *judged, not_run, no_verdict),) = board.brief().rows
        self.assertEqual((judged, not_run + no_verdict), ([0, 0, 0], len(board.results)))
        rows = {row[0].strip(): row[4:6] for row in board.by_table().rows}
        self.assertEqual(
            [rows["dpa-fashion-mnist"], rows["quagmire-norms"], rows["qgm-introduction"]], [[12, 2], [12, 4], [0, 5]]
        )
        self.assertLessEqual(max(map(len, layout.as_text(board.by_table()).splitlines())), 80)

    def test_cells_without_a_verdict_cost_nothing(self):
        runs = {row[0]: row[1] for row in scoreboard.Scoreboard(published.ROOT / "absent.csv").missing().rows}
        self.assertEqual(runs["quagmire-norms"], 12 * 3)
        self.assertNotIn("qgm-introduction", runs)

    def test_every_cost_is_known_and_names_its_processor(self):
        board = scoreboard.Scoreboard(published.ROOT / "absent.csv")
        for name, _, hours, processors in board.missing().rows:
            self.assertTrue(hours != "nan" and processors, f"training_costs.toml lacks a network of {name}")
        self.assertRegex(board.brief().notes[0], "core-hours, from speeds measured on .*Xeon.* and .*EPYC")
