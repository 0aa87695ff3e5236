"""Trains on the RelaySum paper's own quadratics, and demands its published step counts."""

import math

import h5py
import pytest

from skewbench import paths
from skewbench.launch import launch
from skewbench.papers import published, published_steps
from skewbench.results import step_counts
from skewbench.results.results_file import read_run
from skewbench.sweep import driver

ALGORITHMS = {"SGP": "sgp:offsets=intended", "DP-SGD (gossip)": "d_psgd", "RelaySGD/Grad": "relaysgd_grad"}
TOPOLOGIES = {"exponential": "exponential_one_peer", "tree": "binary_tree", "ring": "ring", "chain": "chain"}


@pytest.mark.parametrize(
    "table, only, runs",
    [("relaysum-figure2", "/n24/.*/seed3/", 6), ("relaysum-appendix-quadratics", "zeta2=0.1,", 8)],
)
def test_a_run_of_each_row_has_the_published_step_count(cli, tmp_path, table, only, runs):
    output = cli("paper", "run", table, "--only", only).stdout
    conclusion = f"{runs} of {runs} step counts equal the published ones"
    assert f"Your runs: {conclusion}" in output
    assert conclusion in (tmp_path / "results/runs" / table / "figure.svg").read_text()


def test_a_different_step_count_fails_the_command(cli, tmp_path):
    command = ("paper", "run", "relaysum-appendix-quadratics", "--only", "zeta2=0.1,.*/chain/")
    cli(*command)
    (result,) = (tmp_path / "results/runs").glob("*/*.h5")
    with h5py.File(result, "r+") as file:
        file["loss_of_average"][:] += 1
    assert "0 of 1 step counts" in cli(*command, code=1).stdout


def runs_outside_the_tables():
    """Yields (options, PublishedSteps) for SGP at five more worker counts, and for seed 0 of the companion plot."""
    for row in published.read_csv(published.PUBLISHED / "relaysum_fig2_quadratics.csv"):
        exact, workers = published_steps.read(row), int(row["workers"])
        if row["table"].startswith("companion"):
            dataset, seeds = f"quadratics:zeta2={row['skew_value']},distance=10,generator=relaysum", [0]
        elif (row["algorithm"], row["skew_value"]) == ("SGP", "1") and math.log2(workers).is_integer():
            dataset, seeds = "quadratics:generator=relaysum", exact.steps
        else:
            continue
        method = {"algorithm": ALGORITHMS[row["algorithm"]], "topology": TOPOLOGIES[row["topology"]]}
        for seed in seeds:
            yield {"dataset": dataset, "workers": workers} | method | exact.options(seed), exact


@pytest.mark.full
def test_further_counts_of_the_notebook_are_equal_too(tmp_path):
    runs = list(runs_outside_the_tables())
    assert len(runs) == 50 + 108
    for number, (options, exact) in enumerate(runs):
        path = tmp_path / f"{number}.h5"
        options |= {"momentum": 0, "weight-decay": 0, "eval-workers": 1, "out": path}
        launch.output(paths.program("train"), *driver.arguments(options))
        steps = step_counts.count(read_run(path), exact.max_steps, exact.to_plateau)
        assert steps == exact.steps[options["seed"]], options
        path.unlink()
