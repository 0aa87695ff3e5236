"""Tests how runs are matched to published cells and judged."""

import types

from skewbench.analysis.papers import published, reproduction
from skewbench.analysis.report import layout, table
from skewbench.analysis.runs import sweep_cases
from skewbench.analysis.tests.example_results import write_example
from skewbench.analysis.tests.fixture import FolderTest

# The set-up of the paper behind quagmire-norms.
SETUP = {
    "dataset": "cifar10",
    "lr": "0.01",
    "epochs": "128",
    "batch": "20",
    "lr-schedule": "decay:64:0.1,decay:96:0.1",
    "weight-decay": "5e-4",
    "momentum-kind": "heavy_ball",
    "running-stats": "mixed",
    "pixels": "0..255-mean",
}


class CompareTest(FolderTest):
    def write(self, options, accuracy, folder="first", **more):
        options = {
            "algorithm": "all_reduce_sgd",
            "topology": "complete",
            "workers": "5",
            "dataset": "cifar10",
            **options,
        }
        write_example(self.folder / folder, options, accuracy=[[0.1] * 5, [accuracy] * 5], **more)

    def rows(self, name="quagmire-norms"):
        block = table.published_block(name, self.folder)
        return {(row[0], row[1]): row[2:5] for row in block.rows}, layout.as_text(block)

    def test_cells_without_a_run_say_not_run(self):
        rows, text = self.rows()
        self.assertEqual(rows["BSP, GroupNorm", "iid"], ["78.9", "-", "NOT RUN"])
        self.assertEqual(text.count("78.9"), 1)
        self.assertEqual([line for line in text.splitlines() if len(line) > 80], [])

    def test_stored_runs_of_every_network_reach_their_table(self):
        models = ["alexnet", "googlenet", "lenet", "resnet20_quagmire"]
        lines = {
            model: types.SimpleNamespace(options={"dataset": "cifar10", "model": model}) for model in [*models, "mlp"]
        }
        for name, wanted in (
            ("quagmire-models", models),
            ("skewscout-savings", models[:2]),
            ("quagmire-norms", ["lenet"]),
        ):
            self.assertEqual(list(reproduction.lines_for(published.load_table(name), lines)), wanted, name)

    def write_as_published(self, accuracies, **more):
        for seed, accuracy in enumerate(accuracies, 1):
            self.write({**SETUP, "seed": str(seed)}, accuracy, **more)

    def test_the_same_set_up_gets_a_verdict_by_the_interval_of_its_seeds(self):
        self.write_as_published([0.788, 0.790, 0.792])  # 79.0 +- 4.3027 * 0.2 / sqrt(3)
        rows, text = self.rows()
        self.assertEqual(rows["BSP, GroupNorm", "iid"], ["78.9", "79.0 ± 0.20 n=3", "AGREES"])
        self.assertIn("+0.10 [-0.40, +0.60]", text)

    def test_only_runs_in_the_published_set_up_reduce_what_is_missing(self):
        self.write_as_published([0.788, 0.790])
        self.write({**SETUP, "norm": "batch", "epochs": "1"}, 0.5)
        self.assertRegex(
            " ".join(self.rows()[1].split()),
            r"missing runs: 46, .* \d+ core-hours, from speeds measured on 2.6 GHz Xeon.* 12 belong"
            r" to .*DATASET=cifar10. Command: make sweep",
        )
        self.assertIn("missing runs: 20,", self.rows("fedavg-fashion-mnist")[1])  # its 18 cells share 4 cases

    def test_a_cell_lists_its_seeds(self):
        self.write_as_published([0.788, 0.790])
        block = table.published_block("quagmire-norms", self.folder, cell="BSP, GroupNorm/iid")
        self.assertEqual([row[1:4] for row in block.rows], [[1, "0.01", "78.8"], [2, "0.01", "79"]])
        self.assertRaisesRegex(
            published.BadTable, "no cell 'BSP'", table.published_block, "quagmire-norms", self.folder, cell="BSP"
        )

    def test_a_cell_without_a_verdict_shows_our_number_and_the_reason(self):
        for seed, accuracy in enumerate([0.781, 0.782, 0.783], 1):  # these would agree
            self.write({**SETUP, "algorithm": "gaia", "norm": "batch", "lr": "0.002", "seed": str(seed)}, accuracy)
        rows, text = self.rows()
        self.assertEqual(rows["Gaia, BatchNorm", "iid"], ["78.2", "78.2 ± 0.10 n=3", "NO VERDICT"])
        self.assertEqual(
            [rows[label, "iid"][2] for label in ("DGC, BatchNorm", "DGC, GroupNorm")], ["NO VERDICT", "NOT RUN"]
        )
        self.assertIn(
            "NO VERDICT for 'Gaia, BatchNorm' and 'DGC, BatchNorm': another algorithm", " ".join(text.split())
        )

    def test_one_seed_is_undecided(self):
        self.write_as_published([0.789])
        self.assertEqual(self.rows()[0]["BSP, GroupNorm", "iid"], ["78.9", "78.9 n=1", "UNDECIDED"])

    def test_another_set_up_is_shown_and_explained_but_not_compared(self):
        self.write({**SETUP, "dataset": "fashion_mnist", "norm": "batch", "skew": "label-mod"}, 0.371)
        rows, text = self.rows()
        self.assertEqual(rows["BSP, BatchNorm", "label 100 %"], ["67.1", "37.1 n=1", "NOT COMPARABLE"])
        self.assertIn("dataset cifar10 / fashion_mnist", " ".join(text.split()))
        self.assertNotIn("epochs 128", text)

    def test_the_closest_set_up_is_chosen(self):
        self.write({**SETUP, "dataset": "fashion_mnist"}, 0.90, "first")
        self.write_as_published([0.76, 0.80], folder="second")
        rows, _ = self.rows()
        self.assertTrue(rows["BSP, GroupNorm", "iid"][1].startswith("78.0 ±"), rows)

    def test_published_and_other_learning_rates_are_two_rows(self):
        common = {
            "algorithm": "relaysgd",
            "topology": "double_binary_trees",
            "skew": "dirichlet-published:1",
            "momentum": "0",
        }
        for rate, accuracy in (("1.2", 0.80), ("0.3", 0.85)):
            self.write({**common, "lr": rate}, accuracy)
        text = self.rows("relaysum-table2")[1]
        self.assertRegex(
            text, r"(?s)RelaySGD +alpha 1 +same +87.4 ± 0.14 +80.0 n=1.*RelaySGD +alpha 1 +own +87.4 ± 0.14 +85.0 n=1"
        )
        self.assertEqual([line for line in text.splitlines() if len(line) > 80], [])

    def test_evaluations_on_a_part_of_the_test_set_are_not_compared(self):
        self.write({"workers": "16", "momentum": "0"}, 0.80)  # the example's first evaluation is on a subset
        self.assertIn("test images all / a subset", " ".join(self.rows("relaysum-table2")[1].split()))
        self.assertNotIn("test images", self.rows()[1])

    def test_steps_on_quadratics_are_counted_to_half_the_published_distance(self):
        options = {
            "dataset": "quadratics",
            "algorithm": "relaysgd",
            "topology": "chain",
            "workers": "6",
            "momentum": "0",
            "weight-decay": "0",
        }
        runs = [
            ("1", "1", [9, 3 + 0.9e-6, 3 + 0.4e-6]),
            ("2", "2", [9, 3 + 0.4e-6, 3]),
            ("2", "3", [9, 4, 3]),
        ]  # after 0, 10 and 20 steps
        for seed, rate, losses in runs:
            write_example(
                self.folder / "q",
                {**options, "seed": seed, "lr": rate},
                accuracy=[[float("nan")] * 6] * 3,
                loss_of_average=losses,
                lowest_loss=3,
            )
        rows, text = self.rows("relaysum-figure2")
        self.assertEqual(rows["RelaySGD, chain", "6"][:2], ["20.8 ± 1.23", "15.0 ± 7.07 n=2"])
        self.assertNotIn("accuracy", text)
        write_example(
            self.folder / "q",
            {**options, "algorithm": "all_reduce_sgd", "topology": "complete"},
            accuracy=[[float("nan")] * 6] * 3,
            lowest_loss=3,
        )
        self.assertEqual(self.rows("relaysum-table2")[0]["all-reduce", "iid"][1:], ["-", "NOT RUN"])

    def test_a_diverged_run_counts_as_chance_accuracy(self):
        self.write(SETUP, 0.80, verdict="DIVERGED")
        self.assertEqual(self.rows()[0]["BSP, GroupNorm", "iid"], ["78.9", "10.0 n=1", "UNDECIDED"])
        self.assertRegex(self.rows()[1], r"-68.90 +1 of 1")

    def test_a_sweep_shows_the_published_cells_that_belong_to_it(self):
        self.write({"dataset": "fashion_mnist"}, 0.80)
        sweep = sweep_cases.load_folder(self.folder / "first")
        self.assertIsNone(table.paper_block(sweep))
        sweep.table = "quagmire-norms"
        self.assertEqual([row[-1] for row in table.paper_block(sweep).rows], ["NOT COMPARABLE"])

    def test_a_ratio_pairs_runs_that_differ_only_in_the_algorithm(self):
        options = {**SETUP, "model": "alexnet", "norm": "none", "skew": "label:60", "lr": "0.001"}
        self.write(
            {**options, "algorithm": "skewscout:updates=mean", "all-reduce": "fixed_order"}, 0.80, payload_per_step=100
        )
        self.assertEqual(self.rows("skewscout-savings")[0]["AlexNet", "label 60 %"], ["19.9", "-", "no all_reduce_sgd"])
        self.write({**options, "seed": "2"}, 0.80)
        self.write({**options, "all-reduce": "library"}, 0.80, folder="library")
        self.assertEqual(self.rows("skewscout-savings")[0]["AlexNet", "label 60 %"], ["19.9", "-", "no all_reduce_sgd"])
        self.write(options, 0.80, payload_per_step=1000)
        self.assertEqual(self.rows("skewscout-savings")[0]["AlexNet", "label 60 %"], ["19.9", "10.0 n=1", "NO VERDICT"])

    def test_a_small_sweep_fills_the_cells_of_the_models_it_replaces(self):
        options = {**SETUP, "algorithm": "fedavg", "dataset": "fashion_mnist"}  # with LeNet and group norm
        self.write(options, 0.60, "other")
        self.assertEqual(self.rows("quagmire-models")[0]["AlexNet, FedAvg", "iid"][1:], ["-", "NOT RUN"])
        self.write(options, 0.60, "quagmire-models-small")
        self.assertEqual(self.rows("quagmire-models")[0]["AlexNet, FedAvg", "iid"][1:], ["60.0 n=1", "NOT COMPARABLE"])
