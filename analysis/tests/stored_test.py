"""Tests the round trip between runs and CSV lines, and tables and reports built from lines alone."""

import concurrent.futures

import numpy as np

from skewbench import Error
from skewbench.analysis.figures import figures
from skewbench.analysis.papers import claims, published
from skewbench.analysis.report import layout, report_html, result_table, table
from skewbench.analysis.runs import stored, sweep_cases
from skewbench.analysis.runs.results_file import read_run
from skewbench.analysis.sweeps import sweep_file
from skewbench.analysis.tests.example_results import ExampleRuns

ACCURACY = [[0.1, 0.1, 0.1], [0.2, 0.3, 0.7]]


class LinesTest(ExampleRuns):
    def setUp(self):
        super().setUp()
        self.path = self.runs / "runs.csv"

    def run_of(self, accuracy=ACCURACY, options=None, **more):
        """Returns a Run that leaves no file."""
        path = self.write(accuracy, {key: str(value) for key, value in (options or {}).items()}, **more)
        run = read_run(path)
        path.unlink()
        return run

    def add(self, run):
        stored.append(self.path, stored.line_of(run))

    def rows(self, name):
        block = table.published_block(name, self.runs, lines=self.path)
        self.assertLessEqual(max(map(len, layout.as_text(block).splitlines())), 80)
        return {tuple(row[: block.labels]): row[block.labels + 1 :][:2] for row in block.rows}

    def test_the_first_line_of_a_case_gives_the_numbers_of_its_run(self):
        options = {"dataset": "file:Ann's birds.h5@12345678"}
        run = self.run_of(options=options, average=[0.1, 0.9])
        self.add(run)
        self.add(self.run_of([[0.1], [0.5]], options))
        (case,) = stored.cases(self.path).values()
        self.assertEqual(case.options["dataset"], options["dataset"])
        for metric in ("accuracy", "worst", "average", "payload@35", "steps", "virtual_seconds"):
            self.assertAlmostEqual(claims.number_of(case.run, metric), claims.number_of(run, metric), msg=metric)

    def test_a_line_of_a_star_keeps_both_directions(self):
        run = self.run_of()
        run.topology["name"], run.rows["payload_bytes"][-1] = "star", (300, 20)
        self.assertEqual(stored.run_of(stored.line_of(run)).payload_up_and_down()[-1].tolist(), [20, 300])

    def test_saving_adds_each_run_once(self):
        files = [self.write(ACCURACY, {"skew": skew}) for skew in ("iid", "label:100")]
        for chosen in (files[:1], files):
            stored.save(self.path, sweep_cases.load_runs(chosen, "").cases)
        self.assertEqual(len(stored.read(self.path)), 2)
        self.assertEqual([case.numbers("worst") for case in sweep_cases.load_runs([self.path], "").cases], [20, 20])

    def test_a_repeat_may_differ_in_time_but_not_in_one_bit(self):
        line, run = stored.line_of(self.run_of()), self.run_of(seconds_per_row=77)
        self.assertTrue(stored.same_digits(line, stored.line_of(run)))
        run.rows["loss"][1, 1] = np.nextafter(run.rows["loss"][1, 1], 1)
        self.assertFalse(stored.same_digits(line, stored.line_of(run)))

    def test_writers_lose_no_line_and_a_damaged_one_is_named(self):
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(self.add, [self.run_of()] * 12))
        self.assertEqual(len(stored.read(self.path)), 12)
        self.path.write_text(self.path.read_text() + "<<<<<<< HEAD\n")
        with self.assertRaisesRegex(Error, "line 14 of .* is damaged"):
            stored.read(self.path)

    def test_joined_files_are_read_and_incomplete_lines_are_rejected(self):
        line = stored.line_of(self.run_of([[0.1] * 16], {"workers": 16}))
        stored.append(self.path, line)
        self.path.write_text(2 * self.path.read_text())
        self.assertEqual(stored.read(self.path), [line, line])
        for damage in ({"core_seconds": ""}, {"options": line["options"][:-1]}, {"options": "workers=16"}):
            self.path.unlink()
            stored.append(self.path, line | damage)
            self.assertRaisesRegex(Error, "line 2 of .* is damaged", stored.read, self.path)

    def test_a_line_replaces_an_outdated_result_but_not_a_current_one(self):
        self.add(self.run_of(build="older"))
        for more, accuracy in (({"build": "older"}, 40), ({}, 90)):
            self.write([[0.1], [0.9]], **more)
            (case,) = stored.merge(self.sweep({}).cases, stored.cases(self.path))
            self.assertEqual((case.state, case.numbers("mean")), ("PASSED", accuracy))

    def test_seeds_on_their_own_splits_fill_a_table_and_a_report(self):
        sweep = published.SWEEPS / "dpa-fashion-mnist.toml"
        for options in sweep_file.stated_cases(sweep):
            if options["algorithm"] in ("d_psgd", "d2") and options["skew"] == "split:dpa-0.01" and options["seed"] < 3:
                seed = options["seed"]
                after = {"accuracy_after_gossip": ("", [[np.nan] * 16] * 6 + [[0.84 + seed / 1000] * 16])}
                run = self.run_of(
                    [[0.1], [0.1], [0.5], [0.5], [0.5], [0.5], [1]],
                    {**options, "skew": f"file:dpa-0.01-seed{seed}.h5@{seed:08}"},
                    recorded=after,
                )
                run.rows["full"][-5:] = 1
                self.add(run)
        rows = self.rows("dpa-fashion-mnist")
        self.assertEqual(rows["DSGD", "0.01"], ["60.0 ± 0.00 n=3", "OFF"])
        self.assertEqual(rows["DSGD, averaged", "0.01"], ["84.1 ± 0.10 n=3", "UNDECIDED"])
        self.assertEqual(
            [rows[label, "0.01"][1] for label in ("D2, lazy weights", "tracking")], ["unpublished", "NOT RUN"]
        )
        view = result_table.Grid(sweep_cases.load_sweep(sweep, self.runs, self.runs / "no driver", self.path).cases)
        self.assertEqual((result_table.tally(view.cases), view.skews), ("6 PASSED", ["split:dpa-0.01"]))
        self.assertIsNotNone(figures.accuracy_against_payload(view))

    def test_runs_at_chance_level_count_and_are_shown_as_failed(self):
        stated = [
            options
            for options in sweep_file.stated_cases(published.SWEEPS / "dpa-fashion-mnist.toml")
            if options["algorithm"].startswith(("dpa", "d2"))
            and options["skew"] == "split:dpa-0.01"
            and options["seed"] < 3
        ]
        for options in stated:
            accuracy = (0.7, None, 0.8)[options["seed"]] or 1 / self.run_of().class_histogram.shape[1]
            run = self.run_of(
                [[accuracy]] * 7,
                {**options, "skew": f"file:dpa-0.01-seed{options['seed']}.h5@0000000{options['seed']}"},
            )
            run.rows["full"][-5:] = 1
            self.add(run)
        block = table.published_block("dpa-fashion-mnist", self.runs, lines=self.path)
        rows = {row[0]: dict(zip(block.header, row)) for row in block.rows if row[1] == "0.01"}
        self.assertEqual(
            [rows[label]["failed"] for label in ("DPA", "D2, lazy weights", "tracking")], ["1 of 3", "1 of 3", ""]
        )
        mean = (70 + 100 / run.class_histogram.shape[1] + 80) / 3
        self.assertEqual(rows["DPA"]["difference"].split()[0], f"{mean - 83.15:+.2f}")

    def test_quadratics_keep_their_steps_at_published_and_at_tuned_rates(self):
        options = {
            "dataset": "quadratics",
            "algorithm": "relaysgd",
            "topology": "chain",
            "workers": 6,
            "momentum": 0,
            "weight-decay": 0,
        }
        for seed, rate, rows in (
            (1, 2 * 0.78125, 3),
            (2, 2 * 0.8984375, 3),
            (2, 2 * 0.78125, 2),  # the rate of another seed
            (12, 2 * 0.8984375, 3),
        ):  # the paper has 10 seeds, so this one takes the second rate again
            self.add(
                self.run_of(
                    [[np.nan]] * 9,
                    {**options, "seed": seed, "lr": rate},
                    lowest_loss=3,
                    loss_of_average=[3 + 6e-7] * rows + [3 + 4e-7] * (9 - rows),
                )
            )
        self.assertEqual(stored.read(self.path)[0]["step"], "0 30 80")
        rows = self.rows("relaysum-figure2")
        self.assertEqual(
            [rows["RelaySGD, chain", "6", rate][0] for rate in ("same", "own")], ["30.0 ± 0.00 n=3", "20.0 n=1"]
        )
        sweep = sweep_cases.SweepResults("s", self.folder, list(stored.cases(self.path).values()))
        self.assertIn("0123abc", report_html.page(sweep, result_table.Grid(sweep.cases), [], "", []))

    def test_one_run_fills_the_cells_of_the_rounds_that_it_reached(self):
        run = self.run_of(
            [[0.1], [0.7], [0.8]], sweep_file.stated_cases(published.SWEEPS / "fedavg-fashion-mnist.toml")[0]
        )
        run.rows["epoch"] *= 10.005
        self.add(run)
        rows = self.rows("fedavg-fashion-mnist")
        self.assertEqual([rows[f"round {number}", "iid"][0] for number in (1, 2, 3)], ["70.0 n=1", "80.0 n=1", "nan"])
