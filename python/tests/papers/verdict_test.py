"""Tests intervals by hand and against SciPy, the reading of published spreads, and how the status counts."""

import dataclasses
import math

import pytest
from pytest import approx

from skewbench.papers import comparison, published, status, tables, verdict
from skewbench.papers.status import CellScore, ReproductionStatus
from skewbench.papers.verdict import Judgement
from skewbench.report import intervals, layout
from skewbench.report.intervals import Sample
from skewbench.results import stored

SEVEN_FAIL = [77] * 33 + [10] * 7


def cell_of(table, name):
    return next(cell for cell in published.load_table(table).cells if cell.name == name)


def judge(cell, numbers, **more):
    return verdict.judge(cell, dict(enumerate(numbers, 1)), **more)


def texts(cell, numbers, **more):
    return tables.judgement_texts(judge(cell, numbers, **more))


@pytest.fixture(scope="module")
def empty_status():
    return ReproductionStatus({})


def test_the_interval_of_a_mean_by_hand():
    half = 2.7764451052 * math.sqrt(0.5)  # 1 to 5 have the variance 2.5
    assert intervals.mean_interval([1, 2, 3, 4, 5]) == approx((3, 3 - half, 3 + half), abs=1e-9)
    assert math.isnan(intervals.mean_interval([1]).high)


@pytest.mark.parametrize(
    "values, published_value, margin, wanted",
    [
        ([89, 90, 91], 90, 2.5, "agrees"),  # 90 +- 4.3027 / sqrt(3) = 2.484
        ([89, 90, 91], 90, 2.4, "undecided"),
        ([89, 90, 91], 91, 2.5, "undecided"),
        ([89, 90, 91], 94, 1.5, "differs"),
        ([89, 90, 91], 86, 1.5, "differs"),
        ([89, 90, 91], 94, 1.6, "undecided"),
        ([90, math.nan], 90, 1, "undecided"),
        ([90], 90, 1, "undecided"),
        ([90, 90], 90, 1, "agrees"),
    ],
)
def test_agrees_off_or_undecided_by_hand(values, published_value, margin, wanted):
    assert verdict.decide(Sample.from_values(values), Sample(published_value), (-margin, margin)) == wanted


def test_seeds_needed_by_hand():  # 2.571 / sqrt(6) > 1 > 2.447 / sqrt(7)
    assert [verdict.seeds_needed(Sample(mean, 1, 3), Sample(0), (-1, 1)) for mean in (0, 1, 2)] == [7, None, 7]


@pytest.mark.parametrize(
    "table, cell, wanted",
    [
        ("dpa-fashion-mnist", "DPA/0.1", (90.13, 0.26 * 1.2247, 3)),
        ("fedavg-fashion-mnist", "round 1/iid", (78.5, 2.9 * 5**0.5 / 2.7764, 5)),
        ("fedavg-fashion-mnist", "round 50/2 classes", (71.61, 3.86, 5)),
        ("relaysum-figure2", "D2, ring/12", (43.1, 5.22, 10)),
        ("qgm-cifar10", "EvoNorm, DSGD/ring of 16: alpha 1", (88.88, 0, math.inf)),
    ],
)
def test_published_spreads_become_sample_deviations(table, cell, wanted):
    assert dataclasses.astuple(verdict.published_sample(cell_of(table, cell))) == approx(wanted, rel=1e-3)


def test_spreads_come_from_the_columns_and_not_from_the_text():
    cell = cell_of("dpa-fashion-mnist", "DPA/0.1")
    cell.published |= {"std_kind": "sample", "seeds": "7"}
    assert verdict.published_sample(cell) == Sample(90.13, 0.26, 7)


def test_two_samples_get_welchs_interval():
    ours = Sample.from_values([46, 35, 45, 50, 36, 42, 43, 44, 54, 49])
    assert intervals.difference(ours, Sample(43.1, 5.22, 10))[1:] == approx((-3.943, 6.543), abs=0.005)  # ttest_ind


def test_an_exact_cell_agrees_only_if_every_seed_is_equal():
    cell = cell_of("relaysum-figure2", "D2, ring/12")
    steps = cell.exact.steps
    assert verdict.judge(cell, steps).verdict == "agrees"
    assert verdict.judge(cell, {0: steps[0]}).verdict == "undecided"
    same_mean = {0: steps[0] + 1, 1: steps[1] - 1}
    for change in (same_mean, {0: math.nan, 1: math.inf}):
        judgement = verdict.judge(cell, steps | change)
        assert (judgement.verdict, judgement.equal) == ("differs", 8)


@pytest.mark.parametrize(
    "row, numbers, wanted",
    [
        ("DSGD", [85.9, 86, 86.1], ("undecided", "n/a (paper's spread)")),
        ("tracking", [83.4, 83.5, 83.6], ("undecided, lower", "n/a (near margin)")),
        ("QG-GUTm", [88.67, 89.67, 90.67], ("undecided", "7")),
    ],
)
def test_undecided_has_a_reason_and_a_side(row, numbers, wanted):
    shown = texts(cell_of("dpa-fashion-mnist", f"{row}/0.1"), numbers)
    assert (shown["verdict"], shown["seeds needed"]) == wanted


def test_failed_runs_count_in_the_interval_and_stand_beside_it():
    shown = texts(cell_of("dpa-fashion-mnist", "QG-DSGDm/0.01"), SEVEN_FAIL, failed=7)  # 76.977 +- 3.128
    assert (shown["verdict"], shown["difference"][:6], shown["failed"]) == ("differs", "-11.70", "7 of 40")


@pytest.mark.parametrize(
    "numbers, wanted", [([10, 10], "agrees"), ([80, 80], "differs"), ([10, 80], "undecided"), ([10], "undecided")]
)
def test_published_divergence_agrees_if_all_runs_fail(numbers, wanted):
    cell = cell_of("relaysum-chains", "D2, trees/alpha 0.01")
    assert judge(cell, numbers, failed=numbers.count(10)).verdict == wanted


def test_ratios_are_averaged_by_their_logarithms():
    shown = texts(cell_of("scadles-table4", "ResNet-152/S1"), [2238, 4 * 2238], is_ratio=True)
    assert (shown["ours"], shown["difference"][:7]) == ("4476.0 n=2", "+100.00")


def counted_rows(name):
    return [score.cell.row for score in status.score_cells(published.load_table(name), [])]


def test_cells_that_read_the_same_runs_count_once():
    dpa = counted_rows("dpa-fashion-mnist")
    assert len(dpa) == 14 and not any("averaged" in row for row in dpa)
    assert counted_rows("fedavg-fashion-mnist") == ["round 50", "round 50, BN", "round 10", "round 10"]


def test_of_cells_that_read_the_same_runs_one_that_can_get_a_verdict_counts():
    assert {row for row in counted_rows("scadles-table6") if "ResNet" in row} == {"ResNet-152, more"}


def test_the_verdict_at_the_papers_learning_rate_counts():
    table = published.load_table("quagmire-norms")
    own = comparison.CellResult(table.cells[0], comparison.TUNED, {}, [], Judgement("differs"))
    same = comparison.CellResult(table.cells[0], comparison.SAME, {}, [], Judgement("agrees"))
    for results, wanted in (([own, same], "agrees"), ([own], "differs")):
        assert status.score_cells(table, results)[0].judgement.verdict == wanted


def test_off_names_the_failed_runs():
    cell = cell_of("dpa-fashion-mnist", "QG-DSGDm/0.01")
    score = CellScore(None, cell, judge(cell, SEVEN_FAIL, failed=7))
    assert "is lower, and 7 of 40 runs fail" in status.explain(score)


def test_a_repeat_counts_only_if_all_its_runs_have_bit_identical_results():
    a, b, c = stored.runs("distilbert")[:3]
    other_b = stored.StoredRun(b.row | {"digest": "0"}, b.path)
    note = status.repeats_note([a, b, c, a, b, other_b])
    assert note.startswith("2 stored cases") and note.endswith(": 1 were bit-identical")


def test_without_runs_nothing_has_a_verdict(empty_status):
    _, *judged, not_run, no_verdict = empty_status.brief().rows[-1]
    assert (judged, not_run + no_verdict) == ([0, 0, 0], len(empty_status.scores))
    block = empty_status.by_table()
    rows = {row[0]: row[4:] for row in block.rows}
    assert [rows["dpa-fashion-mnist"], rows["quagmire-norms"], rows["qgm-cifar10"]] == [[12, 2], [14, 2], [0, 5]]
    assert max(map(len, layout.as_text(block).splitlines())) <= 80


def test_cells_without_a_verdict_cost_nothing(empty_status):
    runs = {row[0]: row[1] for row in empty_status.missing().rows}
    assert runs["quagmire-norms"] == 14 * 3
    assert "qgm-cifar10" not in runs


def test_every_cost_is_known_and_names_its_processor(empty_status):
    for name, _, hours, processors in empty_status.missing().rows:
        assert hours != "-" and processors, f"training_costs.toml lacks a network of {name}"


def test_the_reasons_account_for_every_result_that_ran():
    block = ReproductionStatus(comparison.stored_runs()).overview()
    for word, total in zip(("agree", "differ", "undecided"), block.rows[-1][1:]):
        assert sum(int(note.split()[0]) for note in block.notes if f" {word}: " in note) == total > 0
