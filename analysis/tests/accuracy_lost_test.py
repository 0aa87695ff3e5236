"""Tests the choice of settings and the pairing of seeds on made-up runs, and the budget of bytes on the committed ones."""

from skewbench import Error
from skewbench.analysis.papers import accuracy_lost
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.results_file import read_run
from skewbench.analysis.sweeps import sweep_file
from skewbench.analysis.tests.example_results import ExampleRuns

DEFAULTS = {"dataset": "fashion_mnist", "model": "mlp", "workers": 16, "skew": "iid"}


class AccuracyLostTest(ExampleRuns):
    def setUp(self):
        super().setUp()
        self.sweep, self.lines = self.runs / "lost.toml", self.runs / "runs.csv"
        self.sweep.write_text('name = "lost"\nreason = "a test"\n[tune]\nseed = 100\n')
        self.add_table("[defaults]", DEFAULTS)
        self.add({1: 0.9, 2: 0.8, 3: 0.7}, algorithm="all_reduce_sgd", topology="complete")

    def add_table(self, title, options):
        self.sweep.write_text(
            self.sweep.read_text() + title + "".join(f"\n{key} = {value!r}" for key, value in options.items()) + "\n"
        )

    def add(self, accuracies, score=50, lr=0.1, diverged=(), **choice):
        """Adds a setting whose tuned rate is 0.1, and runs at the rate `lr` that end at {seed: accuracy}."""
        choice = {"algorithm": "d_psgd", "topology": "ring", "momentum": 0, "epochs": "10steps"} | choice
        self.add_table("[[grid]]", choice | {"seed": [1, 2, 3]})
        with open(self.sweep.with_suffix(".rates.toml"), "a") as rates:
            rates.write(
                f'"{sweep_file.owner_of(choice, {})}" = 0.1  # 0.05: 20.00 %, 0.1: {score:.2f} %, 0.2: 30.00 %\n'
            )
        for seed, accuracy in accuracies.items():
            options = {key: str(value) for key, value in (DEFAULTS | choice | {"seed": seed, "lr": lr}).items()}
            path = self.write(
                [[0.1], [accuracy]],
                options,
                verdict="DIVERGED" if seed in diverged else "PASSED",
                histogram=[[1] * 10] * 16,
            )
            stored.append(self.lines, stored.line_of(read_run(path)))

    def cell(self, equal="steps"):
        return accuracy_lost.loss_table(accuracy_lost.read(self.sweep, self.lines), equal).rows[1][2]

    def test_runs_are_paired_by_seed(self):
        self.add({2: 0.76, 3: 0.64})
        self.assertEqual(self.cell(), "5.0 ± 12.7")  # 4 and 6 points; t = 12.706

    def test_tuning_chooses_the_momentum_even_if_the_test_set_disagrees(self):
        self.add({1: 0.89, 2: 0.79}, score=60)
        self.add({1: 0.87, 2: 0.77}, score=61, momentum=0.9)
        self.assertEqual(self.cell(), "3.0 ± 0.0")

    def test_equal_bytes_take_the_shortened_runs(self):
        self.add({1: 0.89, 2: 0.79}, score=60)
        self.add({1: 0.88, 2: 0.78}, epochs="5steps")
        self.assertEqual([self.cell("steps"), self.cell("bytes")], ["1.0 ± 0.0", "2.0 ± 0.0"])
        accuracy_lost.draw(accuracy_lost.read(self.sweep, self.lines), self.runs / "lost.svg")
        self.assertIn("d_psgd, ring", (self.runs / "lost.svg").read_text())

    def test_a_diverged_run_counts_and_is_marked(self):
        self.add({1: 0.9, 2: 0.8}, diverged=[2])
        self.assertRegex(self.cell(), "^35.0 ± .*†$")

    def test_runs_at_another_rate_do_not_count(self):
        self.add({1: 0.9, 2: 0.8}, lr=0.2)
        self.assertEqual(self.cell(), "-")

    def test_an_untuned_setting_is_rejected(self):
        self.add_table("[[grid]]", {"algorithm": "d2", "seed": 1})
        self.assertRaisesRegex(Error, "no tuned rate for algorithm=d2", self.cell)

    def test_committed_runs_at_equal_bytes_send_as_much_as_gossip_on_a_ring(self):
        sent = {
            method: accuracy_lost.megabytes(row)
            for method, row in accuracy_lost.choose(accuracy_lost.read(), "bytes").items()
        }
        for method, megabytes in sent.items():
            least = 0 if method[0] == "fedavg" else 0.93  # trees and all-reduce send 15/16 as much
            self.assertTrue(least < megabytes / sent["d_psgd", "ring"] < 1.001, f"{method} sends {megabytes} MB")
