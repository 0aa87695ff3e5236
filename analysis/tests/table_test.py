"""Tests sweep tables against hand-computed values, and checks that missing and failed cases stay visible."""

import contextlib
import io
import re
import unittest

import numpy as np

from skewbench.analysis.report import layout, result_table, table
from skewbench.analysis.runs import sweep_cases
from skewbench.analysis.tests.example_results import ExampleRuns, case_string

NAN = float("nan")


class TableTest(ExampleRuns):
    def one_cell(self, sweep=None):
        grid = result_table.Grid((sweep or self.sweep()).cases)
        self.assertEqual(len(grid.cells), 1)
        return next(iter(grid.cells.values()))

    def text(self, sweep, **more):
        grid = result_table.Grid(sweep.cases, more.pop("metric", "mean"), more.pop("clock", None))
        return "\n".join(layout.as_text(block) for block in table.sweep_blocks(sweep, grid, **more))

    def test_accuracies_come_from_the_last_evaluation(self):
        self.write([[0.1, 0.1], [0.6, 0.8], [0.7, 0.9]], average=[0.1, 0.75, 0.85])
        cell = self.one_cell()
        self.assertEqual(
            [cell.accuracy_text(metric) for metric in ("mean", "worst", "average")], ["80.0", "70.0", "85.0"]
        )
        self.assertEqual(
            [cell.accuracy_text(metric, last=2) for metric in ("mean", "worst", "average")], ["75.0", "65.0", "80.0"]
        )

    def test_spread_over_seeds_is_the_sample_deviation(self):
        for seed, value in enumerate((0.70, 0.72, 0.77)):
            self.write([[0.1, 0.1], [value, value]], {"seed": str(seed)})
        # mean 73, squared deviations 9 + 1 + 16, over 2: 13, whose root is 3.606
        self.assertEqual(self.one_cell().accuracy_text("mean"), "73.0±3.6")

    def test_bytes_and_seconds_at_the_first_row_at_or_above_the_target(self):
        self.write(
            [[0.1, 0.1], [0.5, 0.7], [0.8, 0.9]], payload_per_step=1_000_000, seconds_per_row=10, evaluation_seconds=2
        )
        cell = self.one_cell()
        self.assertEqual((cell.cost_text(60, "payload"), cell.cost_text(60, "measured")), ("10 MB", "8.0 s"))
        self.assertEqual((cell.cost_text(60.1, "payload"), cell.cost_text(60.1, "measured")), ("20 MB", "16.0 s"))
        self.assertEqual((cell.cost_text(90, "payload"), cell.cost_text(90, "measured")), ("-", "-"))

    def test_time_is_virtual_on_request_or_if_a_case_configures_it(self):
        accuracy = [[0.1, 0.1], [0.5, 0.7], [0.8, 0.9]]  # by the virtual clock the slower worker takes 2 s per epoch
        self.write(accuracy)
        self.assertRegex(self.text(self.sweep(), target=80), r"Training time until .*\n\n.*\nd_psgd +16\.0 s")
        self.assertRegex(
            self.text(self.sweep(), target=80, clock="virtual"), r"Virtual time until .*\n\n.*\nd_psgd +4\.0 s"
        )
        self.write(accuracy, {"algorithm": "scadles", "stream": "uniform38"})
        self.assertRegex(
            self.text(self.sweep(), target=80), r"Virtual time until .*\n\n.*\nd_psgd +4\.0 s\nscadles +4\.0 s"
        )
        self.assertIn("Training time until", self.text(self.sweep(), clock="measured"))

    def test_a_star_shows_upload_and_download_separately(self):
        for seed, up in (("1", 1_000_000), ("2", 3_000_000)):
            self.write(
                [[0.1] * 3, [0.9] * 3],
                {"topology": "star", "workers": "3", "seed": seed},
                payload=[[0, 0, 0], [8_000_000, up, 3 * up]],
            )
        self.assertEqual(
            self.one_cell().cost_text(80, "payload"), "↑4 MB ↓4 MB"
        )  # up: means of 1 and 3, 3 and 9; down: 8 for two workers
        self.assertIn("↑ a worker's bytes", self.text(self.sweep()))

    def test_a_sweep_may_have_a_target_for_each_skew(self):
        for skew in ("iid", "label:100"):
            self.write([[0.1, 0.1], [0.7, 0.7], [0.9, 0.9]], {"skew": skew}, payload_per_step=1_000_000)
        sweep = self.sweep()
        sweep.targets = {"label:100": 60}
        self.assertRegex(
            self.text(sweep),
            r"Payload per worker until .* 80 % \(iid\), 60 % \(label:100\)\n\n.*\nd_psgd +20 MB +10 MB",
        )
        self.assertRegex(self.text(sweep, target=60), r"Payload per worker until .* 60 %\n\n.*\nd_psgd +10 MB +10 MB")
        wide = layout.as_markdown(table.sweep_blocks(sweep, result_table.Grid(sweep.cases), wide=True)[1])
        self.assertIn("| d_psgd | 20 MB | 16.0 s | 10 MB | 8.0 s |", wide)

    def test_tuned_learning_rates_do_not_split_rows(self):
        for skew, rate in (("iid", "0.1"), ("label:100", "0.05")):
            self.write([[0.1, 0.1], [0.9, 0.9]], {"skew": skew, "lr": rate})
        self.assertEqual(len(result_table.Grid(self.sweep().cases).rows), 1)
        self.assertIn("own learning rate, from 0.05 to 0.1", " ".join(self.text(self.sweep()).split()))
        self.write([[0.1, 0.1], [0.9, 0.9]], {"skew": "iid", "lr": "0.2"})  # an axis of the sweep
        self.assertEqual(len(result_table.Grid(self.sweep().cases).rows), 3)

    def test_a_target_reached_on_some_seeds_only(self):
        self.write([[0.1, 0.1], [0.9, 0.9]], {"seed": "1"})
        self.write([[0.1, 0.1], [0.7, 0.7]], {"seed": "2"})
        self.assertEqual(self.one_cell().cost_text(80, "payload"), "- (1/2)")

    def test_nan_accuracy_is_shown_and_never_a_number(self):
        self.write([[0.1, 0.1], [0.9, NAN]])
        cell = self.one_cell()
        self.assertEqual([cell.accuracy_text(metric) for metric in result_table.METRICS], ["nan"] * 4)
        self.assertEqual((cell.cost_text(5, "measured"), cell.cost_text(50, "measured")), ("0.0 s", "-"))

    def test_a_task_without_classes_shows_its_loss(self):
        with_classes = self.write([[NAN, NAN], [NAN, NAN]], average=[NAN, 0.75])
        self.assertNotIn("Loss", self.text(self.sweep()))
        self.write([[NAN, NAN], [NAN, NAN]], {"dataset": "quadratics"}, loss_of_average=[2.0, 0.125])
        with_classes.unlink()
        self.assertRegex(self.text(self.sweep()), r"Loss of the averaged model[^0-9]*0\.125")

    def test_a_nan_seed_spoils_the_mean(self):
        self.write([[0.1, 0.1], [0.9, 0.9]], {"seed": "1"})
        self.write([[0.1, 0.1], [NAN, NAN]], {"seed": "2"})
        self.assertEqual(self.one_cell().accuracy_text("mean"), "nan")

    def test_a_diverged_run_has_no_accuracy_and_no_speed(self):
        self.write([[0.1, 0.1], [0.85, 0.85]], verdict="DIVERGED")
        cell = self.one_cell()
        self.assertEqual((cell.accuracy_text("mean"), cell.cost_text(80, "measured")), ("diverged", "-"))
        self.assertIn("DIVERGED", self.text(self.sweep()))

    def test_one_diverged_seed_is_not_averaged_away(self):
        self.write([[0.1, 0.1], [0.9, 0.9]], {"seed": "1"})
        self.write([[0.1, 0.1], [0.2, 0.2]], {"seed": "2"}, verdict="DIVERGED")
        self.assertEqual(self.one_cell().accuracy_text("mean"), "diverged 1/2")
        self.assertEqual(result_table.verdict_text(self.sweep().cases), "DIVERGED 1/2")

    def test_a_running_case_is_shown_in_brackets(self):
        self.write([[0.1, 0.1], [0.5, 0.7]], state="running")
        self.assertEqual(self.one_cell().accuracy_text("mean"), "(60.0)")
        self.assertIn("RUNNING", self.text(self.sweep()))

    def test_a_complete_run_replaces_an_interrupted_one_with_a_note(self):
        self.write([[0.1, 0.1], [0.5, 0.7]], state="interrupted")
        self.write([[0.1, 0.1], [0.8, 0.8]])
        sweep = self.sweep()
        self.assertEqual([case.state for case in sweep.cases], ["PASSED"])
        self.assertIn("interrupted-1", sweep.notes[0])

    def test_strong_and_weak_scaling_are_relative_to_the_fewest_ranks(self):
        """Ten steps of 32 samples per worker; evaluations take 2 s."""
        for ranks, workers, seconds, nodes in (
            (1, 4, 10, 1),
            (2, 4, 5, 1),
            (2, 4, 8, 2),
            (4, 4, 4, 1),
            (2, 8, 12.5, 1),
        ):
            self.write(
                [[0.1, 0.1], [0.9, 0.9]],
                {"workers": str(workers), "ranks": str(ranks), "nodes": str(nodes)},
                ranks=ranks,
                seconds_per_row=seconds + 2,
                oversubscribed="yes" if ranks > 2 else "no",
            )
        text = self.text(self.sweep()).partition("Speed-up by ranks")[2]
        self.assertEqual(
            [" ".join(line.split()) for line in text.splitlines() if re.match("strong, |weak, ", line)],
            [
                "strong, 4 workers 1 1.00 s 128 1.00 100 %",
                "strong, 4 workers 2 500 ms 256 2.00 100 %",
                "strong, 4 workers 4 400 ms* 320* 2.50* 62 %*",
                "weak, 4 workers per rank 1 1.00 s 128 1.00 100 %",
                "weak, 4 workers per rank 2 1.25 s 205 1.60 80 %",
            ],
        )

    def test_oversubscribed_times_are_marked(self):
        self.write([[0.1, 0.1], [0.9, 0.9]], oversubscribed="yes")
        self.assertEqual(self.one_cell().cost_text(80, "measured"), "8.0 s*")
        self.assertIn("unreliable", self.text(self.sweep()))

    def test_a_warning_is_shown_once(self):
        for seed in ("1", "2"):
            self.write([[0.1, 0.1], [0.2, 0.2]], {"seed": seed}, warning="a codec that diverges")
        self.assertEqual(self.text(self.sweep()).count("WARNING: a codec that diverges"), 1)

    def test_missing_failed_and_unexpected_cases_are_all_shown(self):
        options = {"skew": "iid"}
        self.write([[0.1, 0.1], [0.9, 0.9]], options)
        self.write([[0.1, 0.1], [0.9, 0.9]], {"skew": "label:50"})
        failed = case_string({"workers": "2", "skew": "label:20"}).replace("/", "_").replace(":", "_")
        (self.folder / f"{failed}.log").write_text(
            "# 2024-05-01T10:00:00Z start pid 1 on host: mpirun -np 2 build/bin/train --workers 2 --skew label:20 --out x.h5\n"
            "train: no such file\n# 2024-05-01T10:00:01Z failed: train: no such file\n"
        )
        sweep = self.sweep({"skew": "iid"}, {"skew": "label:20"}, {"skew": "label:100"})
        self.assertEqual(
            {case.options["skew"]: case.state for case in sweep.cases},
            {"iid": "PASSED", "label:20": "FAILED", "label:100": "MISSING", "label:50": "PASSED"},
        )
        self.assertEqual(len(sweep.cases), 4)
        text = " ".join(self.text(sweep).split())
        for word in ("missing", "failed", "train: no such file", "not in the sweep file", "label:100"):
            self.assertIn(word, text)
        self.assertEqual(
            len(result_table.Grid(sweep.cases).rows), 1
        )  # defaults known only from result files add no row

    def test_results_are_shown_without_a_driver(self):
        self.write([[0.1, 0.1], [0.9, 0.9]])
        path = self.runs / "s.toml"
        path.write_text('name = "s"\nreason = "r"\n[[grid]]\nskew = ["iid", "label:20"]\n')
        sweep = sweep_cases.load_sweep(path, self.runs, self.runs / "absent")
        self.assertEqual([case.state for case in sweep.cases], ["PASSED"])
        self.assertIn("is not built", sweep.notes[0])

    def test_older_results_add_rows_only_for_options_that_differ(self):
        self.write([[0.1, 0.1], [0.9, 0.9]], {"lr": "0.1"})
        sweep = self.sweep({"lr": "0.02"})
        self.assertEqual([case.state for case in sweep.cases], ["MISSING", "PASSED"])
        self.assertEqual(result_table.Grid(sweep.cases).row_options, (*result_table.ROW_OPTIONS, "lr"))

    def test_a_corrupt_file_becomes_a_note(self):
        self.write([[0.1, 0.1], [0.9, 0.9]])
        (self.folder / "bad.h5").write_bytes(b"x")
        self.assertIn("not read: bad.h5", self.text(self.sweep()))

    def test_columns_go_from_even_to_uneven(self):
        for skew in ("label:100", "dirichlet:0.1", "iid", "dirichlet:10", "label:20"):
            self.write([[0.1, 0.1], [0.9, 0.9]], {"skew": skew}, histogram=np.ones((2, 2), dtype=np.int64))
        self.assertEqual(
            result_table.Grid(self.sweep().cases).skews,
            ["iid", "dirichlet:10", "dirichlet:0.1", "label:20", "label:100"],
        )

    def test_differing_options_split_rows(self):
        for lr in ("0.1", "0.01"):
            self.write([[0.1, 0.1], [0.9, 0.9]], {"lr": lr})
        self.assertEqual([row[-1] for row in result_table.Grid(self.sweep().cases).rows], ["0.01", "0.1"])

    def test_terminal_text_fits_80_columns(self):
        for algorithm, norm, topology in (
            ("all_reduce_sgd", "batch", "complete"),
            ("relaysgd", "group", "double_binary_trees"),
        ):
            for skew in ("iid", "dirichlet:0.1", "label:100", "dirichlet-published:0.01"):
                for seed in ("1", "2"):
                    self.write(
                        [[0.1, 0.1], [0.9, 0.7]],
                        {"algorithm": algorithm, "norm": norm, "topology": topology, "skew": skew, "seed": seed},
                    )
        text = self.text(self.sweep()) + "\n" + table.heading_text(self.sweep())
        self.assertEqual([line for line in text.splitlines() if len(line) > 80], [])
        self.assertEqual(text.count("dirichlet-published:0.01"), 5)  # includes a column that moved to a second part

    def test_an_empty_sweep_and_one_case(self):
        self.assertIn("no results yet", self.text(self.sweep()))
        self.assertIn("MISSING", self.text(self.sweep({"skew": "iid"})))
        self.write([[0.1, 0.1], [0.9, 0.7]])
        self.assertIn("80.0", self.text(self.sweep()))

    def test_markdown_has_the_three_metrics_of_each_skew_as_columns(self):
        self.write([[0.1, 0.1], [0.9, 0.7]], average=[0.1, 0.85])
        sweep = self.sweep()
        block = table.sweep_blocks(sweep, result_table.Grid(sweep.cases), wide=True)[0]
        lines = layout.as_markdown(block).splitlines()
        self.assertIn("| algorithm | iid: mean | iid: worst | iid: average |", lines)
        self.assertIn("| d_psgd | 80.0 | 70.0 | 85.0 |", lines)

    def test_top5_is_a_column_on_request(self):
        self.write([[0.1, 0.1], [0.9, 0.7]])  # top-5: 95 and 85 %
        sweep = self.sweep()
        self.assertNotIn("top 5", self.text(sweep))
        self.assertRegex(self.text(sweep, metric="top5"), r"Accuracy of the mean worker's top 5 in %[^0-9]*90\.0")
        lines = layout.as_markdown(
            table.sweep_blocks(sweep, result_table.Grid(sweep.cases, "top5"), wide=True)[0]
        ).splitlines()
        self.assertIn("| d_psgd | 80.0 | 70.0 | 80.0 | 90.0 |", lines)

    def test_bad_sweep_files_end_with_one_sentence(self):
        bad = []
        for number, content in enumerate(
            (b"name = ", b"", b"\xff", b'name = "s"\nreason = "r"\n[grid]\nskew = "iid"\n')
        ):
            bad.append(self.runs / f"{number}.toml")
            bad[-1].write_bytes(content)
        for path in (*bad, self.runs / "absent.toml"):
            errors = io.StringIO()
            with contextlib.redirect_stderr(errors):
                self.assertEqual(table.main(["--sweep", str(path)]), 1)
            self.assertTrue(errors.getvalue().startswith(f"table: {path}"))
            self.assertEqual(errors.getvalue().count("\n"), 1)


class NumbersTest(unittest.TestCase):
    def test_a_text_table_is_split_only_if_too_wide(self):
        for width, parts in ((12, 1), (11, 2)):  # "a" + space, then twice two spaces and three letters
            text = layout.as_text(layout.Block("", ["a", "bbb", "ccc"], [["1", "2", "3"]], 1), width)
            self.assertEqual(text.count("a"), parts)

    def test_bytes(self):
        self.assertEqual(
            [result_table.bytes_text(count) for count in (0, 999, 1000, 12_345_678, 2.5e9)],
            ["0 B", "999 B", "1 kB", "12.3 MB", "2.5 GB"],
        )

    def test_same(self):
        self.assertTrue(result_table.same("0.10", "0.1"))
        self.assertFalse(result_table.same("nan", "0"))
        self.assertFalse(result_table.same(None, "0"))
        self.assertFalse(result_table.same("ring", "chain"))
        for other, is_same in (
            ("folder/a.py:n=1", True),
            ("folder/a.py", False),
            ("folder/ba.py:n=1", False),
            ("a.py@5678:n=1", False),
        ):
            self.assertEqual(result_table.same("a.py@1234:n=1", other), is_same, other)
