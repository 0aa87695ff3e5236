"""Tests that the report is self-contained, covers partial sweeps and derives its summary from the numbers."""

import contextlib
import csv
import html.parser
import io
import re
import shutil
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import numpy as np

from skewbench.analysis.figures import figure_style, figures
from skewbench.analysis.figures.figure_style import plt
from skewbench.analysis.report import layout, report, result_table, summary, table
from skewbench.analysis.runs import sweep_cases
from skewbench.analysis.tests.example_results import ExampleRuns, write_example

NAN = float("nan")
SWEEP = [
    {"algorithm": algorithm, "skew": skew} for algorithm in ("d_psgd", "relaysgd") for skew in ("iid", "label:100")
]


class Page(html.parser.HTMLParser):
    """All tags, attributes and text of a page."""

    def __init__(self, text):
        super().__init__()
        self.tags, self.attributes, self.words = [], [], []
        self.feed(text)

    def handle_starttag(self, tag, attrs):
        self.tags.append(tag)
        self.attributes += attrs

    def handle_data(self, data):
        self.words.append(data)


class ReportTest(ExampleRuns):
    def report(self, *cases):
        sweep = self.sweep(*(cases or SWEEP))
        printed = io.StringIO()
        with contextlib.redirect_stdout(printed):
            report.report(sweep)
        return sweep, printed.getvalue(), (self.folder / "report.html").read_text(encoding="utf-8")

    def test_a_mixed_sweep_gives_every_case_and_figure_in_one_page(self):
        self.write([[0.1, 0.1], [0.9, 0.9]], {"algorithm": "d_psgd", "skew": "iid"})
        self.write(
            [[0.1, 0.1], [0.3, 0.2]], {"algorithm": "d_psgd", "skew": "label:100"}, histogram=np.array([[8, 0], [0, 8]])
        )
        self.write([[0.1, 0.1], [0.9, 0.8]], {"algorithm": "relaysgd", "skew": "iid"}, state="running")
        self.write([[0.1, 0.1], [0.9, 0.8]], {"data": "<script>x"})
        (self.folder / "bad.h5").write_bytes(b"x")
        sweep, printed, text = self.report()
        page = Page(text)
        words = "".join(page.words)
        for case in sweep.cases:
            self.assertIn(case.case, words)
        for state in ("PASSED", "RUNNING", "MISSING"):
            self.assertIn(state, words)
            self.assertIn(state, printed)
        self.assertIn("bad.h5", words)
        self.assertIn(str(self.folder / "report.html"), printed)
        # The page is self-contained, its ids are unique, and its references resolve.
        self.assertNotRegex(text, r"https?:|//\w+\.\w")
        self.assertFalse({"link", "script", "iframe", "img"} & set(page.tags))
        ids = [value for name, value in page.attributes if name == "id"]
        self.assertGreater(len(ids), 100)
        self.assertEqual(len(ids), len(set(ids)))
        references = {
            value
            for name, value in page.attributes
            if name in ("href", "src") and not value.startswith("data:image/png;base64,")
        }
        references |= {f"#{name}" for name in re.findall(r"url\(#([^)]+)\)", text)}
        self.assertEqual(references - {f"#{name}" for name in ids}, set())
        self.assertEqual(
            {path.name for path in (self.folder / "figures").iterdir()},
            {
                f"{name}.{ending}"
                for ending in ("svg", "pdf", "png")
                for name in (
                    "accuracy_against_skew",
                    "accuracy_against_epochs",
                    "accuracy_against_payload",
                    "accuracy_against_seconds",
                    "consensus_against_epochs",
                    "class_histograms",
                )
            },
        )

    def test_a_brief_report_is_one_table_a_sentence_and_the_next_command(self):
        for options, accuracy in zip(SWEEP, ([0.8, 0.8], [0.2, 0.4], [0.8, 0.8], [0.78, 0.8])):
            self.write([[0.1, 0.1], accuracy], options, payload_per_step=1_000_000)
        sweep, printed = self.sweep(*SWEEP), io.StringIO()
        sweep.brief, sweep.next = "A caption.", "make claims"
        with (
            contextlib.redirect_stdout(printed),
            mock.patch.dict(figures.FIGURES, {"skew": figures.accuracy_against_skew}, clear=True),
        ):
            report.report(sweep)
        _, _, rows, sentence, end = printed.getvalue().split("\n\n")
        self.assertEqual(
            [" ".join(row.split()) for row in rows.splitlines()[:3]],
            ["algorithm iid label:100 worst sent", "relaysgd 80.0 79.0 78.0 10 MB", "d_psgd 80.0 30.0 20.0 10 MB"],
        )
        self.assertEqual(
            " ".join(sentence.split()),
            "From iid to label:100, relaysgd loses at most 1.0 points, while d_psgd loses 50 points.",
        )
        self.assertRegex(end, r"^figure: .*skew.png.*\n.*\nreport: .*\nnext: +make claims\n$")
        self.assertLessEqual(max(map(len, printed.getvalue().replace(end, "").splitlines())), 80)

    def test_tables_name_unevaluated_workers_and_unequal_samples(self):
        self.write([[0.1, 0.1], [0.9, 0.9]], {"workers": "16"})
        self.write([[0.1, 0.1], [0.9, 0.9]])
        sweep = self.sweep()
        grid = result_table.Grid(sweep.cases)
        for block in (
            table.running_block(sweep.cases),
            table.brief_block(sweep, grid),
            *table.sweep_blocks(sweep, grid),
        ):
            self.assertIn("evaluated: 2 of 16", layout.as_text(block))
        self.assertIn("samples, from 640 to 5,120", layout.as_text(table.brief_block(sweep, grid)))

    def test_recorded_values_are_drawn_for_the_first_seed_of_a_cell(self):
        values = [[0, 0], [1, 2]]
        for seed in ("1", "2"):
            self.write(
                [[0.1, 0.1], [0.9, 0.9]],
                {"algorithm": "x", "seed": seed},
                recorded={"theta": ("θ in force", values), "held": ("samples held", values)},
            )
        self.write([[0.1, 0.1], [0.9, 0.9]])  # only the clock
        with mock.patch.object(plt.Axes, "set_title", autospec=True) as set_title:
            _, _, text = self.report({"algorithm": "x"}, {"algorithm": "x", "seed": "2"}, {})
        titles = [call.args[1] for call in set_title.call_args_list]
        self.assertEqual(
            [titles.count(title) for title in ("θ in force", "samples held", "payload sent by a worker (MB)")],
            [1, 1, 1],
        )
        self.assertEqual(len(list((self.folder / "figures").glob("over_the_run_*.svg"))), 1)
        self.assertIn("x at iid, seed 1", text)
        with open(self.folder / "evaluations.csv", newline="", encoding="utf-8") as file:
            self.assertEqual(
                [(row["theta"], row["virtual_seconds"]) for row in csv.DictReader(file)],
                [("0.0", "0.0"), ("1.5", "2.0"), ("0.0", "0.0"), ("1.5", "2.0"), ("", "0.0"), ("", "2.0")],
            )

    def test_scaling_is_drawn_for_several_worker_counts(self):
        for workers in ("2", "4"):
            self.write([[0.1] * int(workers), [0.9] * int(workers)], {"workers": workers})
        self.assertIsNotNone(figures.scaling(result_table.Grid(self.sweep().cases)))

    def test_a_comparison_shows_every_option_that_differs(self):
        few = self.write([[0.1, 0.1], [0.9, 0.7]], {"lr": "0.1"}, average=[0.1, 0.85])
        many = write_example(
            self.runs / "elsewhere", {"workers": "4", "skew": "label:100"}, accuracy=[[0.1] * 4, [0.5] * 4]
        )
        again = Path(shutil.copytree(self.folder, self.runs / "again")) / few.name
        out = self.runs / "out"
        printed = io.StringIO()
        with contextlib.redirect_stdout(printed), mock.patch.object(sweep_cases, "TRAIN", None):  # nothing is outdated
            code = report.main(
                ["--runs", *map(str, (few, many.parent, again, few)), "--out", str(out), "--metric", "average"]
            )
            self.assertEqual(code, 0)
        lines = [line.split() for line in printed.getvalue().splitlines()]
        self.assertIn(["file", "lr", "workers", "iid", "label:100"], lines)
        for name, value in (("s", "80.0"), ("again", "80.0")):
            self.assertIn([name, "0.1", "2", value, "·"], lines)
        self.assertIn(["0.05", "4", "·", "50.0"], lines)
        with open(out / "evaluations.csv", newline="", encoding="utf-8") as file:
            rows = list(csv.DictReader(file))
        self.assertEqual(
            [(row["workers"], row["epoch"], row["accuracy"][:4], row["accuracy_worst"]) for row in rows],
            [
                ("2", "0.0", "0.1", "0.1"),
                ("2", "1.0", "0.8", "0.7"),
                ("4", "0.0", "0.1", "0.1"),
                ("4", "1.0", "0.5", "0.5"),
                ("2", "0.0", "0.1", "0.1"),
                ("2", "1.0", "0.8", "0.7"),
            ],
        )
        self.assertIn("averaged model", (out / "report.html").read_text(encoding="utf-8"))

    def test_speed_up_is_drawn_where_ranks_are_stated(self):
        for is_stated in (False, True):
            self.assertFalse((self.folder / "figures/speed_up.svg").exists())
            for ranks in ("1", "2"):
                self.write(
                    [[0.1, 0.1], [0.9, 0.9]], {"ranks": ranks} if is_stated else {"seed": ranks}, ranks=int(ranks)
                )
            with contextlib.redirect_stdout(io.StringIO()):
                report.report(sweep_cases.load_folder(self.folder))
        self.assertIn("Speed-up by ranks", (self.folder / "report.html").read_text(encoding="utf-8"))

    def test_an_empty_sweep_one_case_nan_and_diverged_give_a_report(self):
        _, printed, text = self.report()
        self.assertIn("4 MISSING", printed)
        self.assertEqual(text.count("<details>"), 4)
        self.write([[NAN, NAN], [NAN, NAN]], {"dataset": "quadratics"})
        self.report({})
        self.write([[0.1, 0.1]], {"skew": "label:100"}, verdict="DIVERGED")
        _, printed, _ = self.report({}, {"skew": "label:100"})
        self.assertIn("diverged", printed)

    def test_pytorch_tasks_without_accuracy_are_reported_by_their_loss(self):
        cases = [
            {"dataset": "own", "model": task, "task": task, "skew": skew}
            for task, skew in (("a.py@1", "iid"), ("b.py@2", "label:9"))
        ]
        for options in cases:
            self.write([[NAN, NAN]] * 2, options, loss_of_average=[-1, -2.5])
        _, printed, text = self.report(*cases)
        self.assertRegex(printed, r"\na\.py@1 +-2\.5 ")
        self.assertNotIn("missing", printed)
        self.assertIn("Loss against bytes", text)

    def test_a_missing_sweep_file_ends_with_one_sentence(self):
        errors = io.StringIO()
        with contextlib.redirect_stderr(errors):
            self.assertEqual(report.main(["--sweep", str(self.runs / "absent.toml")]), 1)
        self.assertEqual(errors.getvalue().count("\n"), 1)


class SummaryTest(unittest.TestCase):
    def paragraph(self, accuracies, **more):
        with tempfile.TemporaryDirectory() as folder:
            for (algorithm, skew), value in accuracies.items():
                write_example(
                    folder,
                    {"workers": "2", "algorithm": algorithm, "skew": skew},
                    accuracy=[[0.1, 0.1], [value, value]],
                    **more.get(algorithm, {}),
                )
            return summary.summary(result_table.Grid(sweep_cases.load_folder(folder).cases))

    def test_drops_are_computed_and_sorted(self):
        paragraph = self.paragraph(
            {
                ("d_psgd", "iid"): 0.88,
                ("d_psgd", "label:100"): 0.30,
                ("relaysgd", "iid"): 0.857,
                ("relaysgd", "label:100"): 0.792,
                ("all_reduce_sgd", "iid"): 0.886,
                ("all_reduce_sgd", "label:100"): 0.89,
            }
        )
        self.assertIn("all_reduce_sgd 88.6 → 89.0 % (+0.4), relaysgd 85.7 → 79.2 % (-6.5)", paragraph)
        self.assertIn("Larger losses: d_psgd 88.0 → 30.0 % (-58.0)", paragraph)
        self.assertIn("One seed:", paragraph)

    def test_nothing_is_claimed_about_missing_nan_or_diverged(self):
        paragraph = self.paragraph(
            {
                ("d_psgd", "iid"): 0.88,
                ("relaysgd", "iid"): NAN,
                ("relaysgd", "label:100"): 0.8,
                ("x", "iid"): 0.9,
                ("x", "label:100"): 0.9,
            },
            x={"verdict": "DIVERGED"},
        )
        self.assertNotIn("→", paragraph)
        self.assertIn("Diverged at iid or label:100: x", paragraph)
        self.assertIn("No conclusion for d_psgd, relaysgd", paragraph)

    def test_a_single_skew_gives_no_conclusion(self):
        self.assertIn("the same skew", self.paragraph({("d_psgd", "iid"): 0.9}))


class StyleTest(unittest.TestCase):
    def test_labels_move_apart_as_little_as_possible(self):
        np.testing.assert_allclose(figure_style.spread([0.5, 0.9], 0.1), [0.5, 0.9])
        np.testing.assert_allclose(figure_style.spread([0.52, 0.5], 0.1), [0.56, 0.46])
        positions = sorted(figure_style.spread([0.98, 0.99, 1.0, 0.2], 0.1))
        self.assertTrue(all(b - a > 0.0999 for a, b in zip(positions, positions[1:])))
        self.assertLessEqual(positions[-1], 1)

    def test_no_two_lines_look_the_same(self):
        looks = figure_style.looks_of(["x", "relaysgd", *["d_psgd"] * 30])
        self.assertEqual(len({(look["color"], look["linestyle"], look["marker"]) for look in looks}), 32)

    def test_an_algorithm_has_its_own_colour_in_any_company(self):
        names = [*figure_style.COLOURS, "mine", "yours"]
        colours = [look["color"] for look in figure_style.looks_of(names)]
        self.assertEqual(len(set(colours)), len(names))
        for name, colour in zip(names, colours):
            self.assertEqual([look["color"] for look in figure_style.looks_of([f"{name}:mu=0", name])], [colour] * 2)

    def test_a_table_with_wide_labels_fits_the_terminal(self):
        text = layout.as_text(
            layout.Block("", list("abcd"), [["x" * 30, "y" * 30, "z" * 30, value] for value in ("7.5", "8.5")], 3)
        )
        self.assertLessEqual(max(map(len, text.splitlines())), 80)
        self.assertRegex(text, r"(?s)\n2 x+ +8.5\n.*\n2 x+ +y+\n.*\n2 x+ +z+")
