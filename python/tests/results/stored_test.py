"""Tests the round trip between runs and stored rows, and the tables and reports that are built from them."""

import concurrent.futures
import csv
import dataclasses
import re
import shutil
import zlib

import numpy as np
import pytest

from skewbench import Error, paths
from skewbench.papers import agreement, comparison, paper_runs, published, tables
from skewbench.report import figures, metrics, table
from skewbench.report.evaluations import evaluation_rows
from skewbench.report.result_table import Grid
from skewbench.results import results_file, stored
from skewbench.results.outcome import Outcome
from skewbench.sweep import sweep_cases
from skewbench.sweep.expansion import cases_of, expand
from skewbench.sweep.sweep_file import SweepFile
from tests.results.example_results import write_example

pytestmark = pytest.mark.usefixtures("no_runs")
ACCURACY = [[0.1, 0.1, 0.1], [0.2, 0.3, 0.7]]


@pytest.fixture
def make_run(tmp_path):
    """Returns a Run of two workers. Takes the arguments of write_example()."""

    def make(accuracy=ACCURACY, options=None, **more):
        texts = {name: str(value) for name, value in (options or {}).items()}
        path = write_example(tmp_path / "scratch", {"workers": "2"} | texts, accuracy=accuracy, **more)
        return results_file.read_run(path)

    return make


def test_the_examples_have_the_checksums_that_stored_runs_name():
    """After any edit of such a file, its runs could no longer be repeated."""
    named = set()
    for path in (paths.ROOT / "results/stored").glob("*.csv"):
        named.update(re.findall(r"/(\w+\.py)@([0-9a-f]{8})", path.read_text(encoding="utf-8")))
    examples = {path.name: path.read_bytes() for path in (paths.ROOT / "python/examples").glob("*.py")}
    expected = {(name, checksum) for name, checksum in named if name in examples}
    assert {name for name, _ in expected} >= {"distilbert.py", "gpt.py", "muon.py", "noloco.py", "sparseloco.py"}
    for name, checksum in expected:
        assert f"{zlib.crc32(examples[name]):08x}" == checksum, name


def test_the_first_run_of_a_case_counts_and_keeps_its_numbers(make_run):
    options = {"dataset": "file:Ann's birds.h5@12345678"}
    run = make_run(options=options, average=[0.1, 0.9])
    stored.add("s", run)
    stored.add("s", make_run([[0.1], [0.5]], options, started="2001-01-01T00:00:00Z"))
    assert len(stored.runs("s")) == 2
    (outcome,) = stored.outcomes().values()
    assert outcome.options["dataset"] == options["dataset"]
    for metric in ("accuracy", "worst", "average", "payload@35", "steps", "virtual_seconds"):
        assert metrics.metric_value(outcome.run, metric) == pytest.approx(metrics.metric_value(run, metric)), metric


def test_the_worst_class_is_stored_and_changes_no_digest(make_run):
    older = make_run()
    run = make_run(by_class=[[0] * 9 + [1], [np.nan, 0.25] + [0.5] * 8])
    before, now = (stored.StoredRun(stored.to_row(each), stored.FOLDER) for each in (older, run))
    assert metrics.metric_value(run, "worst_class") == metrics.metric_value(now, "worst_class") == 25
    assert np.isnan(metrics.metric_value(before, "worst_class")) and now.recorded.keys() == before.recorded.keys()
    assert stored.differences(before, run) == stored.differences(now, run) == []
    assert stored.differences(now, make_run(by_class=np.zeros((2, 10)))) == ["recorded"]
    reordered = now.row | {"recorded": ";".join(reversed(now.row["recorded"].split(";")))}
    assert reordered != now.row and stored.differences(stored.StoredRun(reordered, stored.FOLDER), run) == []


def test_the_worst_worker_is_chosen_after_averaging_over_evaluations(make_run):
    run = make_run([[0.1, 0.1], [0.2, 0.6], [0.9, 0.6], [0.7, 0.9]])
    for each in (run, stored.StoredRun(stored.to_row(run), stored.FOLDER)):
        values = [metrics.metric_value(each, "worst", last) for last in (1, 2, 3, 4)]
        assert values == pytest.approx([70, 75, 60, 60])  # step 0 does not count


def test_a_stored_run_without_accuracy_has_no_worst_worker(make_run):
    run = stored.StoredRun(stored.to_row(make_run(np.full((3, 2), np.nan))), stored.FOLDER)
    assert np.isnan(metrics.metric_value(run, "worst", last=2))


def test_an_older_row_has_its_worst_worker_only_at_single_evaluations(make_run):
    run = make_run([[0.1, 0.1], [0.9, 0.6], [0.7, 0.9]])
    row = stored.to_row(run)
    row["recorded"] = re.sub(f";{stored.WORST_TO_END}=[^;]*", "", row["recorded"])
    older = stored.StoredRun(row, stored.FOLDER / "s.csv")
    assert stored.differences(older, run) == []
    assert older.recorded.keys() == stored.StoredRun(stored.to_row(run), stored.FOLDER).recorded.keys()
    assert metrics.metric_value(older, "worst") == pytest.approx(70)
    with pytest.raises(Error, match=f"{run.id} in .*s.csv lacks the worst worker"):
        metrics.metric_value(older, "worst", last=2)


def test_a_run_with_many_workers_and_classes_is_read_back(make_run):
    run = make_run()
    run.class_histogram = np.ones((1024, 100), int)
    stored.add("s", run)
    assert stored.runs()[0].class_histogram.shape == (1024, 100)


def test_a_star_keeps_both_directions(make_run):
    run = make_run()
    run.topology["name"] = "star"
    run.rows["payload_bytes"][-1] = 300, 20
    stored.add("s", run)
    assert stored.runs()[0].payload_up_and_down()[-1].tolist() == [20, 300]


def test_each_run_is_added_once_to_the_file_of_its_sweep(make_run):
    runs = [make_run(options={"skew": skew}) for skew in ("iid", "label:100")]
    for run in [runs[0], *runs]:
        stored.add("s", run)
    stored.add("other", make_run(options={"seed": 2}))
    assert (len(stored.runs("s")), len(stored.outcomes("other")), len(stored.outcomes())) == (2, 1, 3)
    shown = sweep_cases.load_runs([stored.FOLDER / "s.csv"], "").cases
    assert [outcome.accuracy("worst") for outcome in shown] == [20, 20]


def test_an_installed_suite_reads_its_own_runs_before_the_users(make_run, tmp_path, monkeypatch):
    stored.add("s", make_run())
    monkeypatch.setattr(stored, "FOLDER", tmp_path / "own")
    stored.add("s", make_run([[0.1], [0.9]]))
    stored.add("s", make_run([[0.1], [0.9]], {"seed": 2}))
    assert [outcome.accuracy() for outcome in stored.outcomes("s").values()] == [40, 90]


def test_a_run_is_found_by_the_id_of_its_file_and_an_ambiguous_id_is_refused(make_run, monkeypatch):
    runs = [make_run(options={"seed": seed}) for seed in (1, 2)]
    for run in runs:
        stored.add("s", run)
    assert stored.find(runs[1].path.stem[-8:]).case == runs[1].case
    with pytest.raises(Error, match="no stored run has the ID 00000000"):
        stored.find("00000000")
    monkeypatch.setattr("skewbench.results.run.run_id", lambda name: "00000000")
    with pytest.raises(Error, match="ambiguous.*seed1.*seed2"):
        stored.find("00000000")


def test_a_repeat_may_differ_in_time_but_not_in_one_bit(make_run):
    stored.add("s", make_run())
    (first,) = stored.runs()
    repeat = make_run(seconds_per_row=77)
    assert stored.differences(first, repeat) == []
    repeat.rows["loss"][1, 1] = np.nextafter(repeat.rows["loss"][1, 1], 1)
    assert stored.differences(first, repeat) == ["digest"]


def test_writers_lose_no_row_and_a_damaged_one_is_named(make_run):
    run = make_run()
    repeats = [dataclasses.replace(run, started=str(number)) for number in range(12)]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(stored.add, ["s"] * 12, repeats))
    assert len(stored.runs()) == 12
    with open(stored.FOLDER / "s.csv", "a") as file:
        file.write("<<<<<<< HEAD\n")
    with pytest.raises(Error, match="line 14 of .*s.csv is damaged"):
        stored.runs()


def test_joined_files_are_read_and_incomplete_rows_are_rejected(make_run):
    stored.add("s", make_run([[0.1] * 16], {"workers": 16}))
    row = stored.runs()[0].row
    path = stored.FOLDER / "s.csv"
    path.write_text(2 * path.read_text())
    assert [run.row for run in stored.runs()] == [row, row]
    for damage in ({"core_seconds": ""}, {"options": row["options"][:-1]}, {"options": "workers=16"}):
        with open(path, "w", newline="") as file:
            csv.writer(file).writerows([stored.COLUMNS, (row | damage).values()])
        with pytest.raises(Error, match="line 2 of .* is damaged"):
            stored.runs()


def test_a_sweep_shows_own_results_and_stored_runs_for_the_other_cases(make_run, no_runs):
    defaults = {"workers": 2, "epochs": 3}
    file = SweepFile({"name": "s", "reason": "r", "defaults": defaults, "grid": [{"seed": [1, 2, 3, 4]}]})
    cases = expand(file).cases
    for case in cases[:3]:
        stored.add("another", dataclasses.replace(make_run(options={"seed": case.options["seed"]}), case=case.text))
    own = write_example(no_runs / "s", {"workers": "2"}, accuracy=[[0.1], [0.9]], build="older")
    assert results_file.read_run(own).case == cases[0].text
    (no_runs / "s" / f"{cases[2].stem}.log").write_text("# 2026-01-01T00:00:00Z exit 1\n")
    sweep = sweep_cases.load_sweep(file)
    shown = [(outcome.state, outcome.accuracy()) for outcome in sweep.cases]
    assert shown == [("OUTDATED", 90), ("OUTDATED", 40), ("FAILED", None), ("MISSING", None)]


@pytest.mark.parametrize("why", ["no learning rate has been chosen for seed=2", "epochs was 1 and is 3"])
def test_a_half_tuned_sweep_shows_the_cases_that_have_a_learning_rate(tmp_path, no_runs, why):
    content = {"name": "s", "reason": "r", "defaults": {"workers": 2, "epochs": 3}, "tune": {"lr": [0.1, 0.2]}}
    file = SweepFile(content | {"grid": [{"lr": 0.05}, {"seed": [2, 3]}]}, tmp_path / "s.rates.toml")
    if why.startswith("epochs"):
        file.with_overrides(["epochs=1"]).save_rate("seed=2", 0.1)
    write_example(no_runs / "s", {"workers": "2"}, accuracy=[[0.1], [0.9]], build="older")
    sweep = sweep_cases.load_sweep(file)
    assert [(outcome.state, outcome.accuracy()) for outcome in sweep.cases] == [("OUTDATED", 90)]
    (note,) = sweep.notes
    assert why in note and note.startswith("the report is incomplete, for lack of 2 learning rates;")


@pytest.mark.parametrize(
    "invalid",
    [[], [{"dataset": "file:/no/such/images.h5"}], [{"skew": "split:qgm-1"}]],
    ids=["alone", "beside a case without its data", "beside a case whose split cannot be made"],
)
def test_a_result_leaves_the_report_when_its_learning_rate_expires(tmp_path, no_runs, invalid):
    content = {"name": "s", "reason": "r", "defaults": {"workers": 2, "epochs": 3}, "tune": {"lr": [0.1, 0.2]}}
    file = SweepFile(content | {"grid": [{"lr": 0.05}, *invalid, {"seed": [2]}]}, tmp_path / "s.rates.toml")
    file.with_overrides(["epochs=1"]).save_rate("seed=2", 0.05)
    for seed in "12":
        write_example(no_runs / "s", {"workers": "2", "seed": seed}, accuracy=[[0.1], [0.9]], build="older")
    sweep = sweep_cases.load_sweep(file)
    assert [(one.options["seed"], one.state, one.accuracy()) for one in sweep.cases] == [("1", "OUTDATED", 90)]
    assert sweep.notes[0] == "results in this folder at other or expired learning rates, and not shown: 1"
    assert not sweep.tuning.is_tuned, "so the report warns if the methods share a learning rate"


def test_the_suites_runs_have_unique_ids_and_can_be_stated_again():
    runs = []
    for path in (paths.ROOT / "results/stored").glob("*.csv"):
        runs += stored.read(path)
    assert len({run.id for run in runs}) == len({run.name for run in runs}) > 3000
    # A renamed option or a changed default would orphan them. Published splits and STL-FW need a dataset.
    samples = {run.sweep: run for run in runs if "/file:" not in run.case}.values()
    grid = [run.sweep_options() for run in samples]
    cases = cases_of(SweepFile({"name": "s", "reason": "r", "grid": grid}), grid)
    assert [case.text for case in cases] == [run.case for run in samples]


def table_rows(name):
    """Returns {(rate, ROW/COLUMN): {column: text}} of a published table."""
    table = published.load_table(name)
    results = comparison.compare(table, paper_runs.runs_of(table).outcomes)
    return {(result.rate, result.cell.name): tables.judgement_texts(result.judgement) for result in results}


def store_dpa(make_run, algorithms, curve_of_seed, recorded_of_seed=lambda seed: None):
    """Stores three seeds of these algorithms at alpha 0.01, each on its own split. Returns the sweep file."""
    (file,) = published.sweep_files("dpa-fashion-mnist")
    for options in file.stated_cases():
        seed = options["seed"]
        if options["algorithm"].partition(":")[0] in algorithms and options["skew"] == "split:dpa-0.01" and seed < 3:
            own_split = {"skew": f"file:dpa-0.01-seed{seed}.h5@{seed:08}"}
            run = make_run(curve_of_seed(seed), options | own_split, recorded=recorded_of_seed(seed))
            run.rows["full"][-5:] = 1
            stored.add(file.name, run)
    return file


def test_seeds_on_their_own_splits_fill_a_table_and_a_report_without_a_driver(make_run, tmp_path, monkeypatch):
    def after_gossip(seed):
        return {"accuracy_after_gossip": ("", [[np.nan] * 16] * 6 + [[0.84 + seed / 1000] * 16])}

    monkeypatch.setattr(paths, "BUILD", tmp_path / "no build")
    monkeypatch.setattr(paths, "WORK", tmp_path)
    file = store_dpa(make_run, ("d_psgd", "d2"), lambda seed: [[0.1]] * 2 + [[0.5]] * 4 + [[1]], after_gossip)
    rows = {cell: (texts["ours"], texts["verdict"]) for (_, cell), texts in table_rows(file.name).items()}
    assert rows["DSGD/0.01"] == ("60.0 ± 0.00 n=3", "differs")
    assert rows["DSGD, averaged/0.01"] == ("84.1 ± 0.10 n=3", "undecided")
    assert rows["D2, lazy weights/0.01"][1] == "unpublished"
    assert "tracking/0.01" not in rows
    grid = Grid(sweep_cases.load_sweep(file).cases)
    assert [outcome.state for outcome in grid.cases] == ["PASSED"] * 6
    assert {outcome.options["skew"] for outcome in grid.cases} == {"split:dpa-0.01"}
    assert figures.by_bytes(grid) is not None


def test_the_accuracy_after_gossip_is_a_mean_over_the_evaluated_workers(make_run):
    values = [[np.nan] * 4, [0.6, np.nan, 0.8, np.nan]]
    run = make_run([[0.1, 0.1], [0.5, 0.5]], {"workers": 4}, recorded={"accuracy_after_gossip": ("", values)})
    stored.add("subset", run)
    (outcome,) = stored.outcomes("subset").values()
    assert metrics.metric_value(run, "after_gossip") == pytest.approx(70)
    assert metrics.metric_value(outcome.run, "after_gossip") == pytest.approx(70)


def test_runs_at_chance_level_count_and_are_shown_as_failed(make_run):
    store_dpa(make_run, ("dpa", "d2"), lambda seed: [[(0.7, 0.1, 0.8)[seed]]] * 7)
    rows = {cell: texts for (_, cell), texts in table_rows("dpa-fashion-mnist").items()}
    assert rows["DPA/0.01"]["failed"] == rows["D2, lazy weights/0.01"]["failed"] == "1 of 3"
    assert rows["DPA/0.01"]["difference"].split()[0] == f"{(70 + 10 + 80) / 3 - 83.15:+.2f}"


def test_quadratics_keep_the_first_and_last_evaluation_and_the_one_at_the_target(make_run):
    losses = [3 + 6e-7] * 3 + [3 + 4e-7] * 6
    stored.add("mine", make_run([[np.nan]] * 9, {"dataset": "quadratics"}, lowest_loss=3, loss_of_average=losses))
    assert stored.runs()[0].row["step"] == "0 30 80"


def test_one_run_fills_the_cells_of_the_rounds_that_it_reached(make_run):
    (file,) = published.sweep_files("fedavg-fashion-mnist")
    run = make_run([[0.1], [0.7], [0.8]], file.stated_cases()[0])
    run.rows["epoch"] *= 10.005
    stored.add(file.name, run)
    rows = {cell: texts["ours"] for (_, cell), texts in table_rows(file.name).items()}
    assert [rows[f"round {number}/iid"] for number in (1, 2, 3)] == ["70.0 n=1", "80.0 n=1", "nan"]
    fedavg = published.load_table(file.name)
    points = agreement.accuracy_points(fedavg, comparison.compare(fedavg, paper_runs.runs_of(fedavg).outcomes))
    assert points and np.isfinite([point.ours for point in points]).all()


def test_a_copy_of_the_shipped_runs_is_not_counted_again(tmp_path, monkeypatch):
    shipped = paths.ROOT / "results/stored"
    monkeypatch.setattr(stored, "SHIPPED", shipped)
    monkeypatch.setattr(stored, "FOLDER", tmp_path / "copied")
    count = len(stored.runs("scaling"))
    stored.FOLDER.mkdir()
    shutil.copy(shipped / "scaling.csv", stored.FOLDER)
    assert len(stored.runs("scaling")) == count > 0


def test_times_of_the_old_clock_are_left_out_of_a_table(make_run):
    def cost_table():
        sweep = sweep_cases.load_runs([stored.FOLDER / "s.csv"], "")
        grid = Grid(sweep.cases)
        return table.all_blocks(sweep, grid, target=30)["cost"], table.clock_description(grid)

    stored.add("s", make_run(old_clock=True))
    assert np.isnan(metrics.curve(stored.runs()[0], "virtual_seconds")).all()
    block, heading = cost_table()
    assert block.rows == [["D-PSGD", "≤ 10 kB"]]
    assert heading.startswith("No times for 1 of 1 runs")

    stored.add("s", make_run(options={"algorithm": "sgp"}))
    block, heading = cost_table()
    assert block.rows == [["D-PSGD", "≤ 10 kB", "-"], ["SGP", "≤ 10 kB", "≤ 2.00 s"]]
    assert "no times for 1 of 2 runs" in block.notes[-1]


def test_across_clocks_the_other_stored_values_are_compared(make_run):
    stored.add("s", make_run(old_clock=True))
    (old,) = stored.runs()
    repeat = make_run()
    repeat.recorded["virtual_seconds"] /= 2
    assert stored.differences(old, repeat) == []
    repeat.rows["loss_of_average"][1] = np.nextafter(repeat.rows["loss_of_average"][1], 1)
    assert stored.differences(old, repeat) == ["loss_of_average"]


def test_the_network_and_the_route_are_named(make_run):
    run = make_run(options={"network": "gaia", "sample-time": 0.002}, mean_route="hub:1")
    outcome = Outcome(run.config, run.case, run.verdict, run)
    assert table.clock_description(Grid([outcome])) == (
        "Times are simulated, and are those of the slowest worker. Messages travel on the network gaia. "
        "Computing takes 2 ms per sample. An all-reduce is sent through worker 1."
    )
    assert evaluation_rows(outcome)[0]["mean_route_taken"] == "hub:1"


@pytest.mark.parametrize("options", [{"algorithm": "mine.py@12345678"}, {"codec": "int8"}])
def test_the_route_of_encoded_means_is_named_too(make_run, options):
    run = make_run(options={"network": "gaia", **options}, mean_route="ring")
    text = table.clock_description(Grid([Outcome(run.config, run.case, run.verdict, run)]))
    assert text.endswith(f"In bf16 or int8, it is always sent {table.ROUTES['direct']}.")


def test_a_writer_appends_and_parses_each_row_once(make_run, monkeypatch):
    run = make_run()
    repeats = [dataclasses.replace(run, started=f"{number:02}") for number in range(20)]
    parsed = []
    parse = stored.StoredRun
    monkeypatch.setattr(stored, "StoredRun", type("Counted", (parse,), {}))
    monkeypatch.setattr(stored.StoredRun, "__init__", lambda *row: parsed.append(1) or parse.__init__(*row))
    path = stored.FOLDER / "s.csv"
    writer, files = stored.Writer("s"), set()
    for repeat in repeats:
        writer.add(repeat)
        files.add(path.stat().st_ino)
    assert (len(parsed), len(files)) == (19, 1)


def test_a_writer_sees_the_rows_of_others_and_edits(make_run):
    run = make_run()
    first, second, third = (dataclasses.replace(run, started=name) for name in "abc")
    path = stored.FOLDER / "s.csv"
    writer = stored.Writer("s")
    writer.add(first)
    stored.add("s", second)
    writer.add(second)
    header, _, row = path.read_text().splitlines()
    path.write_text(f"{header}\n{row}")
    writer.add(first)
    writer.add(second)
    assert [run.started for run in stored.runs("s")] == ["b", "a"]
    with open(path, "a") as file:
        file.write(row[:50] + "\n")
    with pytest.raises(Error, match="line 4 of .*s.csv is damaged"):
        writer.add(third)


def test_the_torn_row_of_a_killed_writer_is_left_out_and_replaced(make_run, capsys):
    run = make_run([[0.1] * 16], {"workers": 16})
    first, second = (dataclasses.replace(run, started=name) for name in "ab")
    path = stored.FOLDER / "s.csv"
    survivor = stored.Writer("s")
    survivor.add(first)
    survivor.add(first)
    size = path.stat().st_size
    stored.add("s", second)
    whole = path.read_bytes()
    for end, writer in ((size + 1, survivor), (size + 200, stored.Writer("s")), (len(whole) - 2, stored.Writer("s"))):
        path.write_bytes(whole[:end])
        assert [run.started for run in stored.runs("s") + stored.runs("s")] == ["a", "a"]
        assert capsys.readouterr().err.count("s.csv is incomplete") == 1
        writer.add(second)
        assert path.read_bytes() == whole
