"""Tests the choice of settings and the pairing of seeds on made-up runs, and the budget of bytes on the stored ones."""

import pytest

from analysis import accuracy_lost
from skewbench import Error
from skewbench.results import stored
from skewbench.results.results_file import read_run
from skewbench.sweep import sweep_file
from tests.results.example_results import write_example

DEFAULTS = {"norm": "group", "dataset": "fashion_mnist", "model": "mlp", "workers": 16, "skew": "iid"}
GOSSIP = {"algorithm": "d_psgd", "topology": "ring", "momentum": 0, "epochs": "10steps"}


class MadeUpSweep:
    """A sweep file with its rates and stored runs. It starts with those of all-reduce."""

    def __init__(self, folder):
        self.path = folder / "lost.toml"
        self.path.write_text('name = "lost"\nreason = "a test"\n[tune]\nlr = [0.1, 0.2]\nseed = 100\n')
        self.add_table("[defaults]", DEFAULTS)
        self.add({1: 0.9, 2: 0.8, 3: 0.7}, algorithm="all_reduce_sgd", topology="complete")

    def add_table(self, title, options):
        with open(self.path, "a") as file:
            print(title, *(f"{key} = {value!r}" for key, value in options.items()), sep="\n", file=file)

    def add(self, accuracies, score=50, lr=0.1, diverged=(), **changes):
        """Adds a setting whose tuned rate is 0.1, and runs at the rate `lr` that end at {seed: accuracy}."""
        choice = GOSSIP | changes
        self.add_table("[[grid]]", choice | {"seed": [1, 2, 3]})
        key = " ".join(f"{name}={value}" for name, value in sorted(choice.items()))
        sweep_file.load(self.path).save_rate(key, 0.1, f"0.05: 20.00 %, 0.1: {score:.2f} %, 0.2: 30.00 %")
        for seed, accuracy in accuracies.items():
            options = {name: str(value) for name, value in (DEFAULTS | choice | {"seed": seed, "lr": lr}).items()}
            verdict = "DIVERGED" if seed in diverged else "PASSED"
            path = write_example(self.path.parent, options, accuracy=[[0.1], [accuracy]], verdict=verdict)
            stored.add("lost", read_run(path))

    def cell(self, equal="steps"):
        return accuracy_lost.loss_table(accuracy_lost.read(self.path), equal).rows[1][2]


@pytest.fixture
def sweep(tmp_path, no_runs):
    return MadeUpSweep(tmp_path)


def test_runs_are_paired_by_seed(sweep):
    sweep.add({2: 0.76, 3: 0.64})
    assert sweep.cell() == "5.0 ± 12.7"  # 4 and 6 points; t = 12.706


def test_tuning_chooses_the_momentum_even_if_the_test_set_disagrees(sweep):
    sweep.add({1: 0.89, 2: 0.79}, score=60)
    sweep.add({1: 0.87, 2: 0.77}, score=61, momentum=0.9)
    assert sweep.cell() == "3.0 ± 0.0"


def test_equal_bytes_take_the_shortened_runs(sweep, tmp_path):
    sweep.add({1: 0.89, 2: 0.79}, score=60)
    sweep.add({1: 0.88, 2: 0.78}, epochs="5steps")
    assert [sweep.cell("steps"), sweep.cell("bytes")] == ["1.0 ± 0.0", "2.0 ± 0.0"]
    accuracy_lost.draw(accuracy_lost.read(sweep.path), tmp_path / "lost.svg")
    assert ", ring" in (tmp_path / "lost.svg").read_text()


def test_a_diverged_run_counts_and_is_marked(sweep):
    sweep.add({1: 0.9, 2: 0.8}, diverged=[2])
    assert sweep.cell().startswith("35.0 ± ") and sweep.cell().endswith("†")


def test_runs_at_another_learning_rate_do_not_count(sweep):
    sweep.add({1: 0.9, 2: 0.8}, lr=0.2)
    assert sweep.cell() == "-"


def test_an_untuned_setting_is_rejected(sweep):
    sweep.add_table("[[grid]]", {"algorithm": "d2", "seed": 1})
    with pytest.raises(Error, match="no tuned learning rate for algorithm=d2"):
        sweep.cell()


def test_stored_runs_at_equal_bytes_send_as_much_as_gossip_on_a_ring():
    chosen = accuracy_lost.choose(accuracy_lost.read(), "bytes")
    budget = accuracy_lost.megabytes(chosen["d_psgd", "ring"])
    for method, row in chosen.items():
        least = 0 if method.algorithm == "fedavg" else 0.93  # trees and all-reduce send 15/16 as much
        assert least < accuracy_lost.megabytes(row) / budget < 1.001, method
