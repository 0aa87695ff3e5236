"""Tests verdicts on findings: margins, sums and ratios, and missing or diverged runs."""

import math
import re
from unittest.mock import Mock

import pytest
from pytest import approx

from skewbench import Error, paths
from skewbench.report import findings, findings_report, metrics
from skewbench.results import stored
from skewbench.results.outcome import Outcome
from skewbench.results.results_file import read_run
from skewbench.sweep import driver, sweep_cases, sweep_file
from skewbench.sweep.expansion import unnamed_cases
from skewbench.user_sources import TASK, Source
from tests.results.example_results import write_example

A, B, C = ({"algorithm": name} for name in "abc")
KEYS = {"statement": "a is better", "metric": "accuracy", "of": A, "minus": B, "above": 2}
RATIO = {"metric": "payload", "minus": None, "over": B, "above": None}
CLAIMS = [path for path in sorted(paths.ROOT.glob("jobs/claims/*.toml")) if ".rates" not in path.name]
WHOLE_RUN = 9e6  # the payload of a run that misses its target


@pytest.fixture
def judge(monkeypatch):
    """Returns the Finding on algorithms a, b and c, from a number for each seed. None is a run that is missing."""

    def metric_value(run, name):
        return WHOLE_RUN if math.isinf(run.value) and "@" not in name else run.value

    def finding(a, b, c=(0,) * 5, **changes):
        cases = []
        for algorithm, values in zip("abc", (a, b, c)):
            for seed, value in enumerate(values, 1):
                facts = {"case": "", "config": {}, "environment": {}, "user_sources": []}
                run = None if value is None else Mock(value=value, state="complete", evaluations=1, **facts)
                cases.append(Outcome({"algorithm": algorithm, "seed": str(seed)}, "", "PASSED", run))
        keys = {key: value for key, value in (KEYS | changes).items() if value is not None}
        findings.check_keys(keys, "f")
        return findings.Finding(keys, cases, "f")

    monkeypatch.setattr(metrics, "metric_value", metric_value)
    monkeypatch.setattr(metrics, "lowest_value", metric_value)
    return finding


@pytest.mark.parametrize(
    "gains, above, below",
    [
        ((3, 3.5, 4, 3.5, 3), "supported", "not supported"),
        ((1, 0.5, 0, 0.5, 1), "not supported", "supported"),
        ((-3, -3.5, -4, -3.5, -3), "not supported", "supported"),
        ((1, 2, 3, 4, 5), "inconclusive", "inconclusive"),
    ],
)
def test_the_three_verdicts(judge, gains, above, below):
    b = (70, 60, 50, 40, 30)  # pairing cancels the effect of the seed
    a = [value + gain for value, gain in zip(b, gains)]
    assert judge(a, b).effect.verdict == above
    assert judge(a, b, above=None, below=2).effect.verdict == below


def test_an_effect_shows_its_terms(judge):
    text = findings_report.effect_text(judge([53] * 5, [50] * 5))
    assert text == "accuracy in %: 53.00 - 50.00 = 3.00 (3.00 to 3.00), claimed above 2"


def test_a_difference_of_differences(judge):
    effect = judge([80] * 5, [70] * 5, (60, 61, 62, 61, 60), of=[A, C], minus=[B, B]).effect
    assert (effect.verdict, effect.interval.middle) == ("not supported", approx(0.8))


def test_ratios_use_geometric_means(judge):
    effect = judge((1e6, 4e6, 2e6, 2e6, 2e6), (4e6, 4e6, 4e6, 4e6, 16e6), **RATIO, below=1).effect
    mean = (-2 + 0 - 1 - 1 - 3) / 5  # of the binary logarithms
    half = 2.7764451052 * math.sqrt((0.36 + 1.96 + 0.16 + 0.16 + 2.56) / 4 / 5)
    assert effect.interval == approx((2**mean, 2 ** (mean - half), 2 ** (mean + half)))
    assert effect.verdict == "inconclusive"


def test_a_list_of_values_takes_the_minimum(judge):
    finding = judge([80] * 5, (70, 60, 70, 60, 70), (60, 70, 60, 70, 60), minus={"algorithm": ["b", "c"]})
    assert finding.effect.interval.middle == 20


@pytest.mark.parametrize(
    "c, wanted",
    [
        ([75] * 5, ("supported", 5, C)),
        ([60] * 5, ("supported", 10, B)),
        ([79] * 5, ("not supported", 1, C)),
        ((80, 80, 80, 80, 10), ("inconclusive", 14, C)),
    ],
)
def test_the_least_favourable_baseline_counts(judge, c, wanted):
    effect = judge([80] * 5, [70] * 5, c, minus={}, each={"algorithm": ["b", "c"]}).effect
    assert (effect.verdict, effect.interval.middle, effect.variant) == wanted


def test_missing_or_nan_values_are_undecided(judge):
    effect = judge((80, 80, math.nan, 80, 80), [10] * 5).effect
    assert (effect.verdict, effect.reason) == ("inconclusive", "a number is NaN")
    assert "not positive" in judge([1] * 5, (1, 1, 0, 1, 1), **RATIO, below=1).effect.reason
    effect = judge((80, 80, 80, 80, None), [10] * 5).effect
    assert (effect.verdict, effect.seeds, effect.interval.low) == ("inconclusive", 4, 70)


def test_runs_on_different_data_are_not_paired(judge):
    cases = judge([80] * 5, [10] * 5).cases
    for case in cases:
        case.run.user_sources = [Source("new" if case is cases[0] else "old", "task", TASK, TASK)]
    effect = findings.Finding(KEYS, cases, "f").effect
    assert (effect.verdict, effect.reason) == ("inconclusive", "the runs differ in your modules or data")


def test_seeds_of_two_builds_are_not_pooled(judge):
    cases = judge([80] * 5, [10] * 5).cases
    for case in cases:
        case.run.environment = {"build": "new" if case.options["seed"] == "1" else "old"}
    effect = findings.Finding(KEYS, cases, "f").effect
    assert (effect.verdict, effect.reason) == ("inconclusive", "the runs differ in their build")


@pytest.mark.parametrize("evaluations, verdict", [(1, "inconclusive"), (2, "inconclusive"), (8, "supported")])
def test_a_verdict_on_a_cost_holds_for_its_whole_range(tmp_path, evaluations, verdict):
    cases = []
    for algorithm, payload in (("a", 10), ("b", 30)):
        for seed in "123":
            options = {"algorithm": algorithm, "seed": seed}
            accuracy = [[0.1]] * evaluations + [[0.9]]
            run = read_run(write_example(tmp_path, options, accuracy=accuracy, payload_per_step=payload))
            cases.append(Outcome(run.config, run.case, "PASSED", run))
    keys = {"statement": "a is cheaper", "metric": "payload", "target": 80, "of": A, "over": B, "below": 0.5}
    assert findings.Finding(keys, cases, "f").effect.verdict == verdict


def test_runs_of_two_versions_of_a_file_are_not_paired(judge):
    cases = judge([80] * 5, [10] * 5).cases
    for case in cases:
        case.run.case = "own/mine.py@0123abcd" if case is cases[0] else "own/mine.py@4567abcd"
    effect = findings.Finding(KEYS, cases, "f").effect
    assert (effect.verdict, effect.reason) == ("inconclusive", "the runs differ in the version of your file")


def test_a_target_that_is_never_reached(judge):
    cheap, misses = (1e6, 1.1e6, 1e6, 1.1e6, 1e6), (8e6, math.inf, 8e6, 8e6, 8e6)
    keys = RATIO | {"target": 80, "below": 0.5}
    effect = judge(cheap, misses, **keys).effect
    assert (effect.verdict, effect.means[1]) == ("supported", approx((8e6**4 * WHOLE_RUN) ** 0.2))
    effect = judge(misses, cheap, **keys).effect
    assert (effect.verdict, effect.reason) == ("not supported", "the target is not reached on 1 of 5 seeds")
    assert judge(misses, misses, **keys).effect.verdict == "inconclusive"
    assert (
        judge([8e6] * 5, [math.inf] * 5, **keys).effect.verdict == "inconclusive"
    )  # the baseline's cost is only a bound


@pytest.mark.parametrize("target, text", [(0.5e-6, "steps until 5e-07: "), (2, "steps until 2: stored runs have only")])
def test_stored_quadratics_have_one_target(target, text):
    run = stored.runs("relaysum-figure2")[0]
    cases = [Outcome(run.config | {"seed": seed}, run.case, "PASSED", run) for seed in "123"]
    keys = {"statement": "fast", "metric": "steps", "target": target, "of": {}, "below": 1e6}
    finding = findings.Finding(keys, cases, "f")
    assert findings_report.effect_text(finding).startswith(text)
    assert finding.effect.verdict == ("inconclusive" if target == 2 else "supported")


@pytest.mark.parametrize(
    "seeds, changes, message",
    [
        (5, {"abvoe": 1}, "'abvoe'; did you mean 'above'"),
        (5, {"below": 1}, "either 'above' or 'below'"),
        (5, {"over": B}, "both 'minus' and 'over'"),
        (5, {"of": None}, "needs"),
        (5, {"metric": "steps@80"}, "with the key 'target'"),
        (5, RATIO | {"above": 0}, "positive for a ratio, not 0"),
        (5, {"above": "2"}, "'above' has the wrong type"),
        (5, {"minus": {"algorithm": []}}, "empty list"),
        (5, {"of": {"algorithm": "d"}}, "0 cases"),
        (5, {"of": {"seed": 1}}, "3 cases per seed, not 1"),
        (2, {}, "has 2 seeds; a finding needs at least 3"),
        (3, {"minus": C}, "cannot be paired"),
    ],
)
def test_invalid_findings_are_rejected(judge, seeds, changes, message):
    with pytest.raises(Error, match=message):
        judge([1] * seeds, [1] * seeds, **changes)


def example_run(folder, **more):
    return read_run(write_example(folder, {"workers": "2"}, accuracy=[[0.1, 0.1], [0.7, 0.9], [0.9, 0.9]], **more))


def test_metrics_at_the_end_and_at_a_target(tmp_path):
    run = example_run(tmp_path)
    assert metrics.metric_value(run, "accuracy") == approx(90)
    assert metrics.metric_value(run, "accuracy", last=3) == approx(85)  # without the evaluation before the first step
    values = [metrics.metric_value(run, name) for name in ("payload", "payload@80", "payload@95", "steps@80")]
    assert values == [20000, 10000, math.inf, 10]
    quadratics = example_run(tmp_path, lowest_loss=1, loss_of_average=[2, 1.01, 1.0005])
    assert metrics.metric_value(quadratics, "steps@1e-3") == 20
    assert metrics.metric_value(quadratics, "loss") == 1.0005


def test_metrics_at_an_epoch(tmp_path):
    run = example_run(tmp_path)
    assert metrics.metric_value(run, "accuracy", epoch=1) == approx(80)
    assert math.isnan(metrics.metric_value(run, "accuracy", epoch=3))


def test_a_diverged_run_has_chance_accuracy_and_misses_targets(tmp_path):
    run = example_run(tmp_path, verdict="DIVERGED")
    assert [metrics.metric_value(run, "accuracy"), metrics.metric_value(run, "payload@80")] == [10, math.inf]
    assert math.isnan(metrics.metric_value(run, "payload"))


def test_a_diverged_run_without_classes_has_no_chance_accuracy(tmp_path):
    run = example_run(tmp_path, verdict="DIVERGED")
    run.class_histogram = None
    assert math.isnan(metrics.metric_value(run, "accuracy"))


def test_an_unknown_metric_is_rejected(tmp_path):
    with pytest.raises(Error, match="unknown metric 'acuracy'; did you mean 'accuracy'"):
        metrics.metric_value(example_run(tmp_path), "acuracy")


def test_only_a_star_has_an_upload(tmp_path):
    with pytest.raises(Error, match="payload_up needs the topology star, not ring"):
        metrics.metric_value(example_run(tmp_path), "payload_up")


def test_stored_and_own_runs_of_the_stated_cases_count_without_a_driver(tmp_path, no_runs, monkeypatch):
    monkeypatch.setattr(paths, "BUILD", tmp_path / "no build")
    path = tmp_path / "claim.toml"
    path.write_text("""
        name = "claim"
        reason = "It learns."
        source = "a paper"
        defaults = { dataset = "fashion_mnist", workers = 2, algorithm = "d_psgd", topology = "ring" }
        grid = [{ seed = [1, 2, 3, 4, 5] }]
        finding = [{ statement = "good", metric = "accuracy", of = {}, above = 80 }]""")

    def write(folder, seed, accuracy, **options):
        options |= {"workers": "2", "seed": str(seed)}
        return write_example(folder, options, accuracy=[[0.1, 0.1], [accuracy] * 2])

    def page():
        return findings_report.render(sweep_cases.load_sweep(path).claim, "markdown")

    for seed in (1, 2, 3, 4):
        stored.add("another-sweep", read_run(write(tmp_path, seed, 0.9)))
    write(no_runs / "claim", 5, 0.2, lr="0.4")  # another case
    write(no_runs / "claim", 5, 0.2, skew="label:100")  # and so is this, though the file states no skew
    assert re.search(r"(?s)good \| inconclusive .* only 4 of 5 seeds.* `skewbench sweep run .*claim.toml`", page())
    assert "fashion_mnist, lenet, 2 workers, 3 epochs, only 4" in page()  # the missing case states fewer options
    write(no_runs / "claim", 5, 0.9)
    assert "| 90.00 points | 90.00 to 90.00 | good | supported |" in page()
    assert "- accuracy in %: fashion_mnist, lenet, 2 workers, 3 epochs, 5 seeds" in page()
    assert "1 of 5 runs are your own" in page()


STATED = {"dataset": "synthetic", "algorithm": "d_psgd", "topology": "ring", "workers": 4, "seed": 1}


def test_options_state_a_run_only_if_the_driver_gives_them_its_case():
    models = [{}, *({"model": name} for name in ("lenet", "logistic", "mlp", "resnet20"))]
    tables = [STATED | model | norm for model in models for norm in ({}, {"norm": "none"}, {"norm": "batch"})]
    tables += [STATED | {"dataset": name} for name in ("quadratics", "pca")]
    cases = driver.resolve(tables)
    for run in cases:
        outcome = Outcome(run.config, run.case, "PASSED")
        assert [outcome.is_stated_by(options) for options in tables] == [one.case == run.case for one in cases]


def test_a_run_at_the_default_learning_rate_does_not_stand_in_for_a_tuned_one():
    (case,) = driver.resolve([STATED])
    file = sweep_file.SweepFile({"name": "c", "reason": "r", "tune": {"lr": [1, 2]}, "grid": [STATED]})
    run = Mock(config=case.config, case=case.case)
    assert sweep_cases.match_runs(unnamed_cases(file), [run]) == [None]
    assert sweep_cases.match_runs(unnamed_cases(file.with_overrides([f"lr={case.config['lr']}"])), [run]) == [run]


@pytest.mark.parametrize("path", CLAIMS, ids=lambda path: path.stem)
def test_every_claim_has_its_stored_runs(path, tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "BUILD", tmp_path / "no build")
    monkeypatch.setattr(sweep_cases, "RUNS", tmp_path)
    assert not any(finding.lacks_seeds for finding in sweep_cases.load_sweep(path).claim.findings)


def test_the_report_of_a_claim_needs_no_driver_and_shows_calculations_and_a_figure(cli, tmp_path):
    output = cli("report", "jobs/claims/streams.toml", SKEWBENCH_BUILD=str(tmp_path)).stdout
    assert "4.59x [4.12 to 5.1]" in output and "claimed above 3" in " ".join(output.split()) and "missing" not in output
    folder = tmp_path / "results/runs/streams"
    assert "ScaDLES is over 3x faster" in (folder / "figures/findings.svg").read_text()
    assert "claimed above 3" in (folder / "report.html").read_text()


def test_a_finding_that_selects_no_case_is_rejected_before_training(cli, tmp_path):
    (tmp_path / "mine.toml").write_text("""
        name = "mine"
        grid = [{ dataset = "quadratics", workers = 4, seed = [1, 2, 3] }]
        finding = [{ statement = "low", metric = "loss", of = { workers = 5 }, below = 1 }]""")
    assert "matches 0 cases" in cli("sweep", "run", "mine.toml", code=1).stderr
    assert not list(tmp_path.rglob("*.h5"))


def test_a_users_sweep_is_tuned_trained_and_judged(cli, tmp_path):
    (tmp_path / "mine.toml").write_text("""
        name = "mine"
        defaults = { dataset = "quadratics", algorithm = "D_PSGD", momentum = 0, epochs = 20 }
        tune = { lr = [0.4, 0.8, 1.6], seed = 100 }
        grid = [{ workers = 4, seed = [1, 2, 3] }]
        finding = [{ statement = "twenty", metric = "steps", of = { algorithm = "D_PSGD" }, above = 19 }]""")
    cli("sweep", "tune", "mine.toml")
    assert "3 of 3 runs are missing" in cli("report", "mine.toml", "--table", "findings").stdout
    cli("sweep", "run", "mine.toml")
    assert "| 20 | 20 to 20 | twenty | supported |" in cli("report", "mine.toml", "--format", "markdown").stdout
