"""Tests `skewbench race`: the times of stored runs against real ones, and the training of a guest."""

import csv
import re

import numpy as np
import pytest

from skewbench import Error
from skewbench.analysis.report import race as report
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.results_file import read_run
from skewbench.analysis.sweeps import driver, sweep_file
from skewbench.jobs.run import launch, race
from skewbench.paths import ROOT, program

# The short tour is a, c, b, d.
LINKS = "from,to,latency,bandwidth\n" + "".join(
    f"{pair[0]},{pair[1]},{latency}ms,1Gbit/s\n"
    for pair, latency in {"ab": 900, "ac": 10, "ad": 10, "bc": 10, "bd": 10, "cd": 900}.items()
)
DATASET = "synthetic:8x8x1,4,400,40"
TINY = {
    "name": "tiny",
    "reason": "a test",
    "defaults": {"dataset": DATASET, "model": "mlp", "workers": 4, "epochs": "12steps", "eval-every": "2steps"},
    "tune": {"lr": [0.1, 0.2], "holdout": 40, "epochs": "4steps"},
    "grid": [{"algorithm": "d_psgd", "topology": "ring", "lr": 0.1, "seed": 1}],
}


def trained(options, path):
    launch.output(program("train"), *driver.arguments(options | {"out": path}), env=launch.environment())
    return read_run(path)


def test_a_stored_run_is_timed_like_a_real_one_along_the_tour(tmp_path, monkeypatch):
    monkeypatch.setattr(stored, "FOLDER", tmp_path / "stored")
    (tmp_path / "links.csv").write_text(LINKS)
    network = race.with_tour(str(tmp_path / "links.csv"), 4, tmp_path)
    file = race.entry_list(sweep_file.SweepFile(TINY), "iid", [], {}, "")
    (case,) = race.unstored(file)
    stored.add("tiny", trained(case.options, tmp_path / "plain.h5"))
    real = trained(case.options | {"network": network.toured}, tmp_path / "toured.h5")

    ((entrant,),) = race.results(file, [network], target=101)
    np.testing.assert_array_equal(entrant.median.seconds, real.seconds("virtual"))
    assert entrant.median.seconds[-1] == pytest.approx(12 * (0.032 + 0.010), rel=0.05)  # no link of 900 ms

    row = stored.runs("tiny")[0].row
    with open(tmp_path / "stored/tiny.csv", "w", newline="") as output:
        csv.writer(output).writerows([row.keys(), (row | {"payload_bytes": row["step"]}).values()])
    with pytest.raises(Error, match="sent other bytes"):
        race.results(file, [network], target=101)


def test_a_guest_is_announced_tuned_and_trained_once(cli, tmp_path):
    settings = [f"dataset={DATASET}", "workers=4", "seed=1", "epochs=30steps", "holdout=40", "eval-samples=40"]
    arguments = ["race", "--algorithm", "d2", "--only", "nobody", "--target", 100, "--network", "ethernet"]
    arguments += [f"--set={setting}" for setting in settings]
    printed = cli(*arguments, SKEWBENCH_WORK=str(tmp_path)).stdout
    assert printed.startswith("To train: 1 runs and about 5 trials")
    assert re.search(r"(?m)^D² \(ring\) ", printed)
    assert (tmp_path / "results/runs/race/race.svg").exists()
    assert cli(*arguments, "--dry-run", SKEWBENCH_WORK=str(tmp_path)).stdout == "Nothing needs training.\n"


def test_the_page_follows_from_the_stored_runs_and_the_clock():
    """Timing all entrants takes a minute, so the page has no generated blocks. This checks its cheapest row."""
    file = race.entry_list(sweep_file.load(race.SWEEP), "dirichlet:0.01", [], {}, "^All-reduce$")
    names = ["data_centre", "ethernet", "gaia", "regions", "edge"]
    try:
        races = race.results(file, [race.Network(name, name) for name in names], target=80)
    except Error as error:
        if "fashion" not in str(error).lower():
            raise
        pytest.skip(str(error))
    (row,) = report.overview(dict(zip(names, races)), "").rows
    assert f"| {' | '.join(row)} |" in (ROOT / "results/summaries/race.md").read_text(encoding="utf-8")
