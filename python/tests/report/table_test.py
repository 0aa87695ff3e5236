"""Tests the tables of a sweep against values computed by hand, and that missing and failed cases stay visible."""

import re
import subprocess

import numpy as np
import pytest

from skewbench import paths
from skewbench.report import layout, methods, result_table, table
from skewbench.report.result_table import Grid
from skewbench.results.outcome import Outcome
from skewbench.sweep import sweep_cases
from tests.report.example_sweep import GOOD, NAN, ExampleSweep

RISING = [[0.1, 0.1], [0.5, 0.7], [0.8, 0.9]]


@pytest.fixture
def runs(tmp_path):
    return ExampleSweep(tmp_path / "s")


def one_line(text):
    return " ".join(text.split())


def test_accuracies_come_from_the_last_evaluation(runs):
    runs.write([[0.1, 0.1], [0.6, 0.8], [0.7, 0.9]], average=[0.1, 0.75, 0.85])
    assert [runs.cell().accuracy_text(metric) for metric in ("mean", "worst", "average")] == ["80.0", "70.0", "85.0"]


def test_spread_over_seeds_is_the_sample_deviation(runs):
    for seed, value in enumerate((0.70, 0.72, 0.77)):
        runs.write([[0.1, 0.1], [value, value]], {"seed": str(seed)})
    # The mean is 73, and the squared deviations are 9 + 1 + 16. Divided by 2 that is 13, whose root is 3.606.
    assert runs.cell().accuracy_text("mean") == "73.0±3.6"


def test_a_cell_says_how_many_seeds_have_finished(runs):
    runs.write(options={"seed": "1"})
    text = runs.text({"seed": "1"}, {"seed": "2"})
    assert "90.0 (1/2)" in text
    assert "10 kB (1/2)" in text
    assert "(k/n): only k of n seeds have finished" in text


@pytest.mark.parametrize("format", layout.FORMATS)
@pytest.mark.parametrize(("usual", "other"), [(2, 1), (2, 3)])
def test_a_cell_shows_a_seed_count_that_differs_from_the_others(runs, format, usual, other):
    for algorithm, seeds in (("d2", usual), ("d_psgd", usual), ("sgp", other)):
        for seed in range(seeds):
            runs.write(options={"algorithm": algorithm, "seed": str(seed)})
    for block in [table.brief_block(runs.load(), runs.grid()), *tables(runs).values()]:
        assert [{f"(n={other})" in text for text in row[1:]} for row in block.rows] == [{False}, {False}, {True}]
        assert f"(n={other})" in layout.render(block, format)
        assert f"(n=k): the cell has k seeds; cells without a mark have {usual}" in block.notes


def test_seeds_with_different_learning_rates_are_not_averaged(runs):
    for seed, rate in (("1", "0.05"), ("2", "0.001")):
        runs.write(options={"seed": seed, "lr": rate})
    assert [row.options["lr"] for row in runs.grid().rows] == ["0.001", "0.05"]


def test_a_cost_ranges_from_the_previous_evaluation_to_the_first_at_the_target(runs):
    runs.write(RISING, payload_per_step=1_000_000, seconds_per_row=10, evaluation_seconds=2)
    cell = runs.cell()
    for target, expected in (
        (10, ["0 B", "0 s"]),
        (60, ["≤ 10 MB", "≤ 8.00 s"]),
        (60.1, ["10 MB to 20 MB", "8.00 s to 16.0 s"]),
        (90, ["not reached"] * 2),
    ):
        assert [cell.cost_text(target, cost) for cost in ("payload", "measured")] == expected


def test_a_target_that_only_some_seeds_reach_is_said_in_words(runs):
    for seed, value in enumerate((0.9, 0.9, 0.7)):
        runs.write([[0.1, 0.1], [value, value]], {"seed": str(seed)})
    assert runs.cell().cost_text(80, "payload") == "reached by 2 of 3"
    assert "k seeds reached the target" in runs.text()


def test_time_is_simulated_on_request_or_if_a_case_sets_that_clock(runs):
    runs.write(RISING)  # by the simulated time, the slower worker takes 2 s for an epoch
    assert re.search(r"training time:\n.*\nD-PSGD +8\.00 s to 16\.0 s", runs.text())
    assert re.search(r"simulated time:\n.*\nD-PSGD +2\.00 s to 4\.00 s", runs.text(clock="simulated"))
    runs.write(RISING, {"algorithm": "scadles", "stream": "uniform38"})
    assert re.search(r"simulated time:\n.*\nD-PSGD .* 4\.00 s\nScaDLES +uniform38 .* 4\.00 s", runs.text())
    assert "training time:" in runs.text(clock="measured")


def test_a_star_shows_upload_and_download_apart(runs):
    for seed, up in (("1", 1_000_000), ("2", 3_000_000)):
        options = {"topology": "star", "workers": "3", "seed": seed}
        runs.write([[0.1] * 3, [0.9] * 3], options, payload=[[0, 0, 0], [8_000_000, up, 3 * up]])
    # Up: the mean of 1, 3, 3 and 9. Down: 8 for two workers.
    assert runs.cell().cost_text(80, "payload") == "↑≤ 4 MB ↓≤ 4 MB"
    assert "↑ a worker's bytes" in runs.text()
    traffic = table.all_blocks(runs.load(), runs.grid())["traffic"]
    assert traffic.rows[0][-1] == "5.33 MB"  # 8 from the centre and 4 from each leaf
    for block in (traffic, table.brief_block(runs.load(), runs.grid())):
        assert "includes the centre" in " ".join(block.notes)


def test_a_sweep_may_have_a_target_for_each_skew(runs):
    for skew in ("iid", "label:100"):
        runs.write([[0.1, 0.1], [0.7, 0.7], [0.9, 0.9]], {"skew": skew}, payload_per_step=1_000_000)
    sweep = runs.load()
    sweep.targets = {"label:100": 60}
    cost = table.all_blocks(sweep, runs.grid())["cost"]
    assert cost.title.endswith("80 % (iid), 60 % (label:100)")
    assert cost.rows == [["D-PSGD", "10 MB to 20 MB", "≤ 10 MB", "8.00 s to 16.0 s", "≤ 8.00 s"]]
    cost = table.all_blocks(sweep, runs.grid(), target=60)["cost"]
    assert cost.title.endswith("reaches 60 %")
    assert cost.rows == [["D-PSGD", "≤ 10 MB", "≤ 10 MB", "≤ 8.00 s", "≤ 8.00 s"]]


def test_tuned_learning_rates_do_not_split_rows(runs):
    for skew, rate in (("iid", "0.1"), ("label:100", "0.05")):
        runs.write(options={"skew": skew, "lr": rate})
    assert len(runs.grid().rows) == 1
    assert "own learning rates, from 0.05 to 0.1" in runs.text()
    runs.write(options={"skew": "iid", "lr": "0.2"})  # now the rate is an axis of the sweep
    assert [row.options["lr"] for row in runs.grid().rows] == ["0.05", "0.1", "0.2"]


def test_nan_accuracy_is_shown_and_never_a_number(runs):
    runs.write([[0.1, 0.1], [0.9, NAN]])
    cell = runs.cell()
    assert [cell.accuracy_text(metric) for metric in result_table.METRICS] == ["nan"] * 6
    assert (cell.cost_text(5, "measured"), cell.cost_text(50, "measured")) == ("0 s", "not reached")


def test_a_nan_seed_spoils_the_mean(runs):
    runs.write(options={"seed": "1"})
    runs.write([[0.1, 0.1], [NAN, NAN]], {"seed": "2"})
    assert runs.cell().accuracy_text("mean") == "nan"


def test_a_task_without_classes_shows_its_loss(runs):
    with_classes = runs.write([[NAN, NAN]] * 2, average=[NAN, 0.75])
    assert "Loss" not in runs.text()
    with_classes.unlink()
    runs.write([[NAN, NAN]] * 2, {"dataset": "quadratics"}, loss_of_average=[2.0, 0.125])
    assert re.search(r"Loss of the averaged model[^0-9]*0\.125", runs.text())


def test_a_diverged_run_has_no_accuracy_and_no_speed(runs):
    runs.write(verdict="DIVERGED")
    assert (runs.cell().accuracy_text("mean"), runs.cell().cost_text(80, "measured")) == ("diverged", "diverged")
    assert "diverged: train:" in one_line(runs.text())


def test_one_diverged_seed_is_not_averaged_away(runs):
    runs.write(options={"seed": "1"})
    runs.write(options={"seed": "2"}, verdict="DIVERGED")
    assert runs.cell().accuracy_text("mean") == "diverged 1/2"


def test_a_running_case_is_shown_in_brackets(runs):
    runs.write([[0.1, 0.1], [0.5, 0.7]], state="running")
    assert (runs.cell().accuracy_text("mean"), runs.cell().cost_text(80, "payload")) == ("(60.0)", "running")
    assert "(in brackets): not finished" in runs.text()


def test_a_complete_run_replaces_an_interrupted_one_with_a_note(runs):
    runs.write([[0.1, 0.1], [0.5, 0.7]], state="interrupted")
    runs.write()
    assert runs.cell().accuracy_text("mean") == "90.0"
    assert "interrupted-1" in runs.text()


def test_an_outdated_result_is_marked(runs):
    runs.write(build="of other sources")
    text = runs.text({})
    assert "90.0‡" in text
    assert "‡ outdated" in text


def test_strong_and_weak_scaling_are_relative_to_the_fewest_ranks(runs):
    # Ten steps of 32 samples per worker. Evaluations take 2 s.
    for ranks, workers, seconds, nodes in ((1, 4, 10, 1), (2, 4, 5, 1), (2, 4, 8, 2), (4, 4, 4, 1), (2, 8, 12.5, 1)):
        options = {"workers": str(workers), "ranks": str(ranks), "nodes": str(nodes)}
        runs.write(GOOD, options, ranks=ranks, seconds_per_row=seconds + 2, oversubscribed="yes" if ranks > 2 else "no")
    assert [" ".join(row) for row in table.all_blocks(runs.load(), runs.grid())["speed-up"].rows] == [
        "strong, 4 workers 1 1.00 s 128 1.00 100 %",
        "strong, 4 workers 2 500 ms 256 2.00 100 %",
        "strong, 4 workers 4 400 ms* 320* 2.50* 62 %*",
        "weak, 4 workers per rank 1 1.00 s 128 1.00 100 %",
        "weak, 4 workers per rank 2 1.25 s 205 1.60 80 %",
    ]


def test_runs_with_and_without_a_launch_setting_are_not_averaged(runs):
    runs.write(GOOD)
    runs.write(GOOD, {"mpi": "tcp"})
    assert [row.options["mpi"] for row in runs.grid().rows] == ["", "tcp"]


def test_oversubscribed_times_are_marked(runs):
    runs.write(oversubscribed="yes")
    assert runs.cell().cost_text(80, "measured") == "≤ 8.00 s*"
    assert "unreliable" in runs.text()


def test_a_warning_is_shown_once(runs):
    for seed in ("1", "2"):
        runs.write(options={"seed": seed}, warning="a codec that diverges")
    assert runs.text().count("WARNING: a codec that diverges") == 1


def test_a_warning_of_some_runs_names_them(runs):
    runs.write(options={"seed": "1"})
    runs.write(options={"seed": "2"}, warning="at chance level")
    assert re.search(r"at chance level \(in train:\S*/seed2\S*\)", " ".join(runs.text().split()))


def test_a_run_from_before_an_option_existed_is_no_seed_of_one_that_uses_it():
    def outcome(case, **options):
        return Outcome({"algorithm": "d_psgd", "skew": "iid", **options}, case, "PASSED", run=object())

    cases = [outcome("train:a/seed1", seed="1"), outcome("train:a/seed2/clip-norm=1", seed="2", **{"clip-norm": "1"})]
    assert "clip-norm" in result_table._row_options(cases)


def test_missing_failed_and_unexpected_cases_are_all_shown(runs):
    runs.write(options={"skew": "iid"})
    runs.write(options={"skew": "label:50"})
    failed = runs.write(options={"skew": "label:20"})
    failed.unlink()
    failed.with_suffix(".log").write_text(
        "# 2024-05-01T10:00:00Z start pid 1 on host: train\n# 2024-05-01T10:00:01Z failed: train: no such file\n"
    )
    text = one_line(runs.text({"skew": "iid"}, {"skew": "label:20"}, {"skew": "label:100"}))
    assert "method iid label:50 label:20 label:100 D-PSGD 90.0 90.0 failed missing" in text
    assert "train: no such file" in text
    assert "not in the sweep file" in text


def test_results_are_shown_without_a_driver(runs, tmp_path, monkeypatch):
    runs.write()
    monkeypatch.setattr(paths, "BUILD", tmp_path / "absent")
    path = tmp_path / "s.toml"
    path.write_text('name = "s"\nreason = "r"\n[[grid]]\nskew = ["iid", "label:20"]\n')
    monkeypatch.setattr(sweep_cases, "RUNS", tmp_path)
    sweep = sweep_cases.load_sweep(path)
    assert [case.state for case in sweep.cases] == ["PASSED"]
    assert "is not built" in sweep.notes[0]


def test_an_option_that_only_some_cases_have_adds_no_row(runs):
    runs.write(options={"lr": "0.1", "threads": "2"})
    assert Grid(runs.load({"lr": "0.02"}).cases).varied == ["lr"]


def test_a_corrupt_file_becomes_a_note(runs):
    runs.write()
    (runs.folder / "bad.h5").write_bytes(b"x")
    assert "not read: bad.h5" in runs.text()


def test_columns_go_from_even_to_uneven(runs):
    for skew in ("label:100", "dirichlet:0.1", "iid", "dirichlet:10", "label:20"):
        runs.write(options={"skew": skew}, histogram=np.ones((2, 2), dtype=np.int64))
    assert runs.grid().skews == ["iid", "dirichlet:10", "dirichlet:0.1", "label:20", "label:100"]


def test_measured_skew_orders_mixed_kinds_but_sampling_noise_does_not(runs):
    own_class = {"iid": 51, "noise:0.1": 53, "noise:0.5": 52, "label:20": 60, "dirichlet:0.1": 85, "label:100": 100}
    for skew, samples in own_class.items():
        runs.write(options={"skew": skew}, histogram=np.array([[samples, 100 - samples], [100 - samples, samples]]))
    assert runs.grid().skews == list(own_class)


def test_terminal_text_fits_80_columns(runs):
    for algorithm, norm, topology in (("all_reduce_sgd", "batch", "complete"), ("relaysgd", "group", "binary_tree")):
        for skew in ("iid", "dirichlet:0.1", "label:100", "dirichlet-published:0.01"):
            runs.write(options={"algorithm": algorithm, "norm": norm, "topology": topology, "skew": skew})
    text = runs.text()
    assert max(map(len, text.splitlines())) <= 80
    assert text.count("dirichlet-published:0.01") == 6  # no column is lost


def test_top5_is_a_column_on_request(runs):
    runs.write([[0.1, 0.1], [0.9, 0.7]], average=[0.1, 0.85])  # top 5: 95 and 85 %
    block = table.all_blocks(runs.load(), runs.grid())["accuracy"]
    assert block.header == ["method", "mean worker: iid", "worst worker: iid", "averaged model: iid"]
    assert table.all_blocks(runs.load(), runs.grid("top5"))["accuracy"].rows == [
        ["D-PSGD", "80.0", "70.0", "85.0", "90.0"]
    ]


def test_tables_name_unevaluated_workers_and_unequal_samples(runs):
    runs.write(options={"workers": "16"})
    runs.write()
    brief = table.brief_block(runs.load(), runs.grid())
    blocks = table.all_blocks(runs.load(), runs.grid())
    for block in (brief, blocks["accuracy"], blocks["cost"]):
        assert "evaluated: 2 of 16" in layout.as_text(block)
    assert "samples, from 640 to 5,120" in layout.as_text(brief)


def test_bytes_have_three_digits():
    texts = [layout.bytes_text(count) for count in (0, 999, 1000, 12_345_678, 2.5e9)]
    assert texts == ["0 B", "999 B", "1 kB", "12.3 MB", "2.5 GB"]


def test_tables_name_methods_and_graphs_as_the_literature_does(runs):
    runs.write(options={"algorithm": "qg_dsgdm_n", "topology": "social_network"})
    runs.write(options={"algorithm": "fedavg:every=5", "topology": "complete"})
    for block in table.all_blocks(runs.load(), runs.grid()).values():
        assert [row[:2] for row in block.rows] == [["FedAvg (every=5)", "complete"], ["QG-DSGDm-N", "social network"]]


@pytest.mark.parametrize(("option", "values"), [("workers", "4 16 32"), ("epochs", "50steps 300steps 1200steps")])
def test_a_brief_table_keeps_the_order_of_a_numeric_axis(runs, option, values):
    for algorithm, accuracies in (("d_psgd", (0.6, 0.85, 0.3)), ("relaysgd", (0.8, 0.7, 0.9))):
        for value, accuracy in zip(values.split(), accuracies):
            runs.write([[0.1, 0.1], [accuracy] * 2], {"algorithm": algorithm, option: value})
    brief = table.brief_block(runs.load(), runs.grid())
    assert [row[brief.labels] for row in brief.rows] == ["80.0", "70.0", "90.0", "60.0", "85.0", "30.0"]


def test_learning_rates_that_follow_the_workers_do_not_shuffle_them(runs):
    for workers, rate in (("4", "0.2"), ("8", "0.05"), ("16", "0.1")):
        runs.write(options={"workers": workers, "lr": rate})
    assert [row.options["workers"] for row in runs.grid().rows] == ["4", "8", "16"]


def test_every_algorithm_of_the_driver_has_a_published_name():
    listing = subprocess.check_output([paths.program("train"), "--list"], text=True)
    assert set(re.findall(r"^algorithm\t(\w+)", listing, re.MULTILINE)) == methods.NAMES.keys()


def test_a_label_names_what_sets_its_row_apart(runs):
    for options in (
        {"algorithm": "all_reduce_sgd", "topology": "complete", "norm": "batch"},
        {"algorithm": "all_reduce_sgd", "topology": "complete"},
        {"algorithm": "choco:step=0.4", "codec": "sign", "lr": "0.01"},
        {"topology": "social_network", "lr": "0.1"},
        {"topology": "social_network", "lr": "0.2"},
    ):
        runs.write(options={"codec": "none", **options})
    grid = runs.grid()
    assert [methods.label(grid, row) for row in grid.rows] == [
        "All-reduce (batch norm)",
        "All-reduce (group norm)",
        "CHOCO-SGD (step=0.4, ring, sign)",
        "D-PSGD (social network, lr 0.1)",
        "D-PSGD (social network, lr 0.2)",
    ]


def test_a_case_that_failed_midway_is_not_shown_as_unfinished(runs):
    path = runs.write([[0.1, 0.1], [0.5, 0.7]], state="interrupted")
    assert runs.cell().accuracy_text("mean") == "(60.0)"
    path.with_name(path.name.replace("interrupted-1.txt", "log")).write_text("# 2026-01-01T00:00:00Z exit 1\n")
    assert runs.cell().accuracy_text("mean") == "failed"
    assert "in brackets" not in runs.text()


def test_a_cell_names_a_verdict_other_than_passed(runs):
    runs.write(options={"seed": "1"})
    runs.write(options={"seed": "2"}, verdict="NOT_VERIFIED")
    for block in table.all_blocks(runs.load(), runs.grid()).values():
        assert all(text.endswith(" not_verified") for text in block.rows[0][1:])


def tables(runs, target=None):
    return table.all_blocks(runs.load(), runs.grid(), target)


def bold_cells(block):
    return re.findall(r"\\textbf\{(.*?)\}", layout.as_latex(block))


def test_latex_has_readable_headings_a_label_and_the_best_values_in_bold(runs):
    for algorithm, final, payload in (("d2", [0.7, 1], 900), ("d_psgd", [0.82, 0.82], 2000), ("sgp", [0.5, 0.5], 10)):
        runs.write([[0.1, 0.1], final], {"algorithm": algorithm, "skew": "dirichlet:0.1"}, payload_per_step=payload)
    text = layout.as_latex(tables(runs)["accuracy"])
    assert re.search(r"method & .*Dirichlet.*\$\\alpha\$ = 0.1", text) and r"\label{tab:s-accuracy}" in text
    assert bold_cells(table.brief_block(runs.load(), runs.grid())) == ["85.0", "82.0", "100 B"]


@pytest.mark.parametrize("slower, bold", [(1100, []), (1250, ["50 kB"])])
def test_only_a_cost_below_the_ranges_of_all_others_is_bold(runs, slower, bold):
    for algorithm, payload in (("d2", 1000), ("sgp", slower)):
        runs.write([[0.1, 0.1]] * 5 + [[0.9, 0.9]], {"algorithm": algorithm}, payload_per_step=payload)
    assert bold_cells(tables(runs)["cost"]) == bold


def test_options_that_the_driver_chooses_leave_a_method_in_one_row(runs):
    for algorithm, chosen in (("d_psgd", {}), ("d2", {"weights": "lazy"}), ("fedavg", {"last-round": "average"})):
        runs.write(options={"algorithm": algorithm, **chosen})
        runs.write(options={"algorithm": algorithm, "skew": "label:100", "shard-order": "random", **chosen})
    brief = table.brief_block(runs.load(), runs.grid())
    assert [row[:3] for row in brief.rows] == [[name, "90.0", "90.0"] for name in ("D²", "D-PSGD", "FedAvg")]
    assert (
        "some cases have shard-order random (label:100), weights lazy (D²), last-round average (FedAvg)" in brief.notes
    )
    runs.write(options={"algorithm": "d2"}, stated=["weights"])
    assert "weights" in runs.grid().varied


def test_ties_are_bold_and_tasks_are_ranked_separately(runs):
    cells = [("a", "d2", NAN), ("a", "dgc", 0.9), ("a", "sgp", 0.9001), ("b", "d2", 0.4), ("b", "sgp", 0.5)]
    for dataset, algorithm, value in cells:
        runs.write([[0.1, 0.1], [value, value]], {"algorithm": algorithm, "dataset": dataset})
    block = tables(runs)["accuracy"]
    best = [block.rows[row][column] for row, column in block.best if column == block.labels]
    assert sorted(best) == ["50.0", "90.0", "90.0"]


def test_tables_without_a_number_are_left_out(runs):
    missing = runs.load({"seed": "1"})
    assert list(table.all_blocks(missing, Grid(missing.cases))) == ["accuracy"]
    runs.write(RISING)
    assert "cost" in tables(runs, target=80) and "cost" not in tables(runs, target=90)
    assert "reaches 90 %, and the highest accuracy is 85.0 %" in table.why_no_costs(runs.load(), runs.grid(), 90)


def test_costs_follow_the_accuracy_of_stop_at(runs):
    low = [[0.1, 0.1], [0.2, 0.2], [0.3, 0.3]]
    # 100 * 0.57 is below 57. FedAvg meets the target within a round, and stops at its end.
    averages = {"d_psgd": [0.1, 0.4, 0.57], "fedavg": [0.1, 0.6, 0.7], "sgp": [0.1, 0.2, 0.3]}
    for algorithm, average in averages.items():
        runs.write(low, {"algorithm": algorithm, "stop-at": "57%"}, average=average)
    cost = tables(runs)["cost"]
    assert cost.title == "Cost until the averaged model's accuracy reaches 57 %"
    assert cost.title in layout.as_csv(cost)
    assert [row[1] for row in cost.rows] == ["10 kB to 20 kB", "10 kB to 20 kB", "not reached"]
    assert [row[1] for row in tables(runs, 60)["cost"].rows] == ["stopped at 57 %", "10 kB to 20 kB", "not reached"]
    assert "--stop-at ended runs at 57 %" in table.why_no_costs(runs.load(), runs.grid(), 99)


def test_a_run_that_stopped_at_a_loss_has_not_missed_an_accuracy(runs):
    runs.write(options={"stop-at": "0.5"}, loss_of_average=[2, 0.4])
    assert runs.cell().cost_text(95, "payload") == "stopped at loss 0.5"
    runs.write([[0.1, 0.1], [1, 1]], {"stop-at": "0.5", "seed": "2"})
    assert runs.cell().cost_text(95, "payload") == "reached by 1 of 2, 1 stopped at loss 0.5"


def test_our_stored_runs_have_the_costs_of_the_mean_worker():
    sweep = sweep_cases.load_runs([str(paths.ROOT / "results/stored/leaderboard-mlp16.csv")], paths.WORK)
    assert table.all_blocks(sweep, Grid(sweep.cases))["cost"].title.endswith("mean worker accuracy reaches 80 %")


def test_last_values_do_not_rank_runs_that_stop_at_a_target(runs):
    for algorithm, value, sent in (("d_psgd", 0.9, 1000), ("relaysgd", 0.95, 10)):
        runs.write([[0.1, 0.1], [value, value]], {"algorithm": algorithm, "stop-at": "90%"}, payload_per_step=sent)
    brief = table.brief_block(runs.load(), runs.grid())
    assert [row[0] for row in brief.rows] == ["D-PSGD", "RelaySGD"]
    for block in (brief, tables(runs)["accuracy"], tables(runs)["traffic"]):
        assert not block.best
        for format in layout.FORMATS:
            assert "their last values do not rank them" in one_line(layout.render(block, format))
