"""Tests that the published CSVs match their README, and that each table file selects existing rows and generates its cases."""

import collections
import re
import tempfile
from pathlib import Path
from unittest import mock

from skewbench import Error
from skewbench.analysis.papers import claims, papers, published, reproduction
from skewbench.analysis.report import layout, result_table
from skewbench.analysis.runs import sweep_cases
from skewbench.analysis.sweeps import sweep_file
from skewbench.analysis.tests.fixture import FolderTest


class PublishedFilesTest(FolderTest):
    def test_row_counts_are_those_of_the_readme(self):
        readme = (published.PUBLISHED / "files.md").read_text(encoding="utf-8")
        stated = {name: int(count) for name, count in re.findall(r"^- `(\w+\.csv)` \((\d+) row", readme, re.MULTILINE)}
        counted = {path.name: len(published.read_csv(path)) for path in published.PUBLISHED.glob("*.csv")}
        self.assertEqual(counted, stated)
        self.assertEqual(sum(counted.values()), 1935)

    def test_non_numeric_values_are_kept(self):
        rows = {path.name: published.read_csv(path) for path in published.PUBLISHED.glob("*.csv")}
        others = [
            (name, row["value"])
            for name, found in rows.items()
            for row in found
            if result_table.number(row["value"]) is None
        ]
        self.assertEqual(sum(value == "diverged" for _, value in others), 7)
        self.assertIn(("qsgd.csv", "2.8n+32"), others)
        self.assertEqual(len(others), 9)

    def test_seeds_and_kinds_of_spread_are_well_formed(self):
        for path in published.PUBLISHED.glob("*.csv"):
            for row in published.read_csv(path):
                self.assertIn(
                    row["std_kind"], ("", "sample", "population", "interval") if row["std"] else ("",), path.name
                )
                self.assertRegex(row["seeds"], r"^\d*$", path.name)

    def test_another_header_is_refused(self):
        path = self.folder / "other.csv"
        path.write_text("a,b\n1,2\n")
        with self.assertRaises(published.BadTable):
            published.read_csv(path)

    def test_every_table_names_existing_rows_once(self):
        names = published.table_names()
        self.assertLessEqual({"relaysum-table2", "quagmire-norms"}, set(names))
        for name in names:
            loaded = published.load_table(name)
            self.assertTrue(loaded.cells)
            self.assertLessEqual(
                {cell.metric.partition("@")[0] for cell in loaded.cells}, {*claims.METRICS, "buffered_samples"}
            )
            used = [id(cell.published) for cell in loaded.cells if cell.published]
            self.assertEqual(len(used), len(set(used)), name)

    def test_whole_tables_are_there(self):
        self.assertEqual(len(published.load_table("relaysum-table2").cells), 26)
        self.assertEqual(len(published.load_table("quagmire-norms").cells), 16)

    def test_an_unknown_table_is_refused_with_the_known_ones(self):
        with self.assertRaisesRegex(published.BadTable, "relaysum-table2"):
            published.load_table("relaysum")

    def test_a_filter_that_fits_no_row_is_refused(self):
        with tempfile.TemporaryDirectory() as folder, mock.patch.object(published, "TABLES", Path(folder)):
            (Path(folder) / "t.toml").write_text(
                'title = "t"\ncsv = "quagmire_cifar10_norms.csv"\nmetric = "accuracy"\nmargin = 1\nseeds = 1\n[[column]]\nlabel = "iid"\n'
                'published = { skew_value = "5" }\nours = {}\n[[row]]\nlabel = "BSP"\npublished = { algorithm = "BSP" }\nours = {}\n'
            )
            with self.assertRaisesRegex(published.BadTable, "0 published rows"):
                published.load_table("t")
            (Path(folder) / "t.toml").write_text('title = "t"\n')
            with self.assertRaisesRegex(published.BadTable, "t.toml lacks 'csv'"):
                published.load_table("t")

    def test_reasons_for_no_verdict_add_up_and_that_of_a_table_is_not_inherited(self):
        (self.folder / "parent.toml").write_text("""
            title = "t"
            csv = "quagmire_cifar10_norms.csv"
            metric = "accuracy"
            margin = 1
            seeds = 1
            no_verdict = "table"
            column = [{ label = "a", published = {} }, { label = "b", published = {}, no_verdict = "column" }]
            row = [{ label = "c", ours = { workers = 2 } }, { label = "d", ours = { workers = 3 }, no_verdict = "row" }]""")
        (self.folder / "child.toml").write_text('like = "parent"')
        with mock.patch.object(published, "TABLES", self.folder):
            parent, child = (
                [cell.no_verdict for cell in published.load_table(name).cells] for name in ("parent", "child")
            )
        self.assertEqual(child, [[], ["column"], ["row"], ["column", "row"]])
        self.assertEqual(parent, [["table", *reasons] for reasons in child])


class SweepTest(FolderTest):
    def test_a_table_makes_the_cases_that_fill_it(self):
        table, (defaults, grids) = (
            published.load_table("relaysum-table2"),
            published.as_sweep("relaysum-table2", {"batch": 4}, True),
        )
        self.assertEqual((defaults["model"], defaults["batch"], defaults["eval-full"]), ("vgg11_relaysum", 4, 2))
        self.assertEqual(len(grids), 2 * len(table.cells))  # at the published rate and at a tuned one
        self.assertIn(
            {
                "algorithm": "relaysgd",
                "topology": "double_binary_trees",
                "momentum": "0",
                "skew": "split:relaysum-0.1",
                "seed": [1, 2, 3],
                "lr": "0.6",
            },
            grids,
        )

    def test_the_sweep_overrides_the_table(self):
        defaults, grids = published.as_sweep("relaysum-table2", {"lr": 0.02, "seed": 7}, False)
        self.assertEqual((defaults["lr"], defaults["seed"]), (0.02, 7))
        self.assertFalse([grid for grid in grids if "lr" in grid or "seed" in grid])

    def test_seeds_beyond_the_published_ones_take_their_rates_again(self):
        _, grids = published.as_sweep("relaysum-figure2", {"seed": [1, 2, 11, 12]}, False)
        rates = [float(grid["lr"]) for grid in grids if (grid["topology"], grid["workers"]) == ("chain", "6")]
        self.assertEqual(rates, [2 * 0.78125, 2 * 0.8984375] * 2)

    def test_a_sweep_inherits_and_overrides_defaults(self):
        (self.folder / "a.toml").write_text('like = "relaysum-table2-small"\ndefaults.batch = 3\n')
        defaults = published.read_sweep(self.folder / "a.toml")["defaults"]
        self.assertEqual((defaults["batch"], defaults["workers"], defaults["model"]), (3, 8, "lenet"))

    def test_the_driver_accepts_every_small_sweep(self):
        twins = sorted(published.SWEEPS.glob("*-small.toml"))
        self.assertGreater(len(twins), 10)
        for path in twins:
            cases = sweep_file.read(path, sweep_cases.TRAIN.resolve()).cases
            self.assertEqual(len(cases), len(papers.cases_of(path)), path)
            self.assertEqual(len({case.stem for case in cases if len(case.stem) <= 73}), len(cases), "names of files")
            written = {case.config["algorithm"] for case in cases}  # default parameters are omitted, as in result files
            for cell in published.load_table(path.stem[: -len("-small")]).cells:
                if "algorithm" in cell.ours:
                    self.assertTrue(
                        written & set(cell.ours["algorithm"]), f"{path.stem} has no case for {cell.ours['algorithm']}"
                    )

    def test_the_driver_spells_the_options_of_full_sweeps_as_their_tables_do(self):
        for name, count in (
            ("dpa-fashion-mnist", 145),
            ("fedavg-fashion-mnist", 20),
            ("relaysum-figure2", 300),
            ("relaysum-figure2-published-rates", 300),
            ("../accuracy_lost", 1470),
            ("relaysum-table2", 156),
            ("quagmire-norms", 96),
            ("quagmire-models", 192),
            ("scadles-figure6", 96),
        ):
            stated = [
                {**options, "skew": "iid"} for options in sweep_file.stated_cases(published.SWEEPS / f"{name}.toml")
            ]  # no splits
            self.assertEqual(len(stated), count, name)
            for options, answer in zip(
                stated, sweep_file.show_configs(sweep_cases.TRAIN.resolve(), [*map(sweep_file.arguments, stated)])
            ):
                self.assertNotIsInstance(answer, Error)
                self.assertEqual(
                    [key for key, value in options.items() if not result_table.same(answer[2][key], str(value))],
                    [],
                    name,
                )

    def test_a_row_may_have_seeds_of_its_own(self):
        seeds = collections.defaultdict(list)
        for options in sweep_file.stated_cases(published.SWEEPS / "dpa-fashion-mnist.toml"):
            seeds[options["algorithm"], options["skew"].removeprefix("split:dpa-")].append(options["seed"])
        self.assertEqual(
            [seeds["qg_gutm:mu=0", "0.1"], seeds["qg_gutm:mu=0", "0.01"], seeds["d2", "0.01"]],
            [[*range(5)], [*range(40)], [*range(5)]],
        )
        comparison = reproduction.Comparison(table := published.load_table("dpa-fashion-mnist"), [])
        self.assertEqual(
            len(comparison.missing([cell for cell in table.cells if cell.row_label == "QG-DSGDm"])), 5 + 40
        )

    def test_tuned_rates_add_cases_to_those_at_published_rates(self):
        small = (published.SWEEPS / "relaysum-table2-small.toml").read_text().replace("lr = 0.02\n", "")
        path = self.folder / "sweep.toml"
        path.write_text(f"{small}\n[tune]\nlr = [0.1, 0.2]\n")
        self.assertEqual(len(sweep_file.read(path, sweep_cases.TRAIN.resolve()).cases), 26)
        path.with_suffix(".rates.toml").write_text(
            '"algorithm=d2 momentum=0 skew=split:relaysum-1 topology=ring" = 0.07\n'
        )
        cases = sweep_file.read(path, sweep_cases.TRAIN.resolve()).cases
        self.assertEqual(len(cases), 27)
        self.assertEqual(sum(case.config["lr"] == "0.07" for case in cases), 1)


class PapersTest(FolderTest):
    def test_the_list_fits_a_terminal_and_shows_logged_times(self):
        (self.folder / "qgm-introduction").mkdir()
        for name, seconds in (("a", 100), ("b", 20)):
            (self.folder / f"qgm-introduction/{name}.log").write_text(
                f"# 2000-01-01T00:00:00Z exit 0 after {seconds}.0 s\n"
            )
        text = layout.as_text(papers.block(self.folder))
        self.assertRegex(text, r"(?m)^  qgm-introduction .* 2 min$")
        self.assertRegex(text, r"(?ms)^  quagmire-norms  [^\n]* h (\w) .* \1: 2.6 GHz Xeon")
        self.assertEqual([line for line in text.splitlines() if len(line) > 80], [])
