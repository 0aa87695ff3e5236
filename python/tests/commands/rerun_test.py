"""Tests `skewbench rerun` on a stored run of quadratics."""

import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import h5py
import pytest

from skewbench import Error
from skewbench.commands import rerun
from skewbench.report import layout
from skewbench.results import stored
from skewbench.results.results_file import read_run
from skewbench.sweep import driver, inputs
from tests.fixture import wait_for
from tools.testing import run_skewbench


@pytest.fixture
def store_run(cli, tmp_path, monkeypatch):
    """Trains quadratics with further options, stores the run below tmp_path, and returns it."""
    monkeypatch.setattr(stored, "FOLDER", tmp_path / "results/stored")

    def store(*options):
        cli("train", "--ranks", 1, "--dataset", "quadratics", *options, "--out", "mine.h5")
        run = read_run(tmp_path / "mine.h5")
        stored.add("mine", run)
        return run

    return store


def test_a_stored_run_takes_the_same_steps_again(tmp_path):
    """Another compiler or instruction set may round differently, so this does not demand bit-identity."""
    original = min(stored.runs("relaysum-figure2"), key=lambda run: run.rows["step"][-1])
    done = run_skewbench("rerun", original.id[:7], cwd=tmp_path)
    steps = str(int(original.rows["step"][-1]))
    assert ["steps", steps, steps] in [line.split() for line in done.stdout.splitlines()], done.stderr
    assert done.stdout.startswith(f"Training the stored run {original.id} again:")
    assert max(map(len, done.stdout.splitlines())) <= 80
    assert ("Bit-identical" in done.stdout) == (done.returncode == 0)


def test_only_bit_identical_results_pass(cli, store_run):
    run = store_run("--workers", 3, "--epochs", 7)
    assert "Bit-identical" in cli("rerun", run.id).stdout
    changed = cli("rerun", run.id, "--set", "lr=0.01", code=1).stdout
    assert "Mismatch in loss." in changed


def test_a_file_of_the_user_is_asked_for(cli, tmp_path, store_run):
    (tmp_path / "graphs").mkdir()
    (tmp_path / "graphs/edges.txt").write_text("0 1\n")
    graph = "file:graphs/edges.txt"
    run = store_run("--workers", 2, "--topology", graph)
    assert "without its folder" in cli("rerun", run.id, code=1).stdout
    assert "Bit-identical" in cli("rerun", run.id, "--set", f"topology={graph}").stdout


def test_the_python_files_of_stored_runs_are_found_from_any_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run_by_file = {}
    for run in stored.runs():
        for file in re.findall(r"\w+\.py@\w+", run.case):
            run_by_file[file] = run
    runs = list(run_by_file.values())
    assert len(runs) >= 5
    answers = driver.resolve([inputs.driver_options(run.sweep_options()) for run in runs])
    for run, answer in zip(runs, answers):
        assert not isinstance(answer, Error), answer
        assert answer.case == run.case


def test_an_interrupted_rerun_resumes_from_its_checkpoint(cli, tmp_path, store_run):
    run = store_run("--workers", 3, "--epochs", 1_000_000, "--eval-every", 100_000)
    folder = tmp_path / f"results/runs/rerun-{run.id}"
    arguments = ["rerun", run.id, "--ranks", "1"]
    with subprocess.Popen([sys.executable, "-m", "skewbench", *arguments], cwd=tmp_path) as process:
        wait_for(lambda: any("10%" in log.read_text() for log in folder.glob("*.log")))
        process.terminate()
    assert process.returncode == 128 + signal.SIGTERM
    output = cli(*arguments).stdout
    assert "Resumed from a checkpoint" in output
    assert "Bit-identical" in output
    assert not folder.exists()


def test_a_leftover_result_does_not_replace_training(cli, tmp_path, store_run):
    run = store_run("--workers", 3, "--epochs", 7)
    folder = tmp_path / f"results/runs/rerun-{run.id}"
    folder.mkdir(parents=True)
    with h5py.File(run.path, "r+") as file:
        file["environment"].attrs["compiler"] = "leftover"
    run.path.rename(folder / f"leftover-{run.id}.h5")
    assert "leftover" not in cli("rerun", run.id).stdout


def test_concurrent_reruns_take_turns(cli, store_run):
    run = store_run("--workers", 3, "--epochs", 200_000, "--eval-every", 100_000)
    with ThreadPoolExecutor() as pool:
        reruns = [pool.submit(cli, "rerun", run.id, "--ranks", 1) for _ in range(2)]
    for done in reruns:
        assert "Bit-identical" in done.result().stdout


def test_an_id_must_name_one_run():
    with pytest.raises(Error, match="IDs begin with 'a'"):
        rerun.find("a")
    with pytest.raises(Error, match="no stored run has the ID xyz"):
        rerun.find("xyz")


def test_the_comparison_cuts_no_value(monkeypatch):
    original = rerun.find("1b6aa2a7")
    monkeypatch.setattr(stored, "to_row", lambda _: original.row | {"instruction_set": "AVX-512 with bf16"})
    assert "AVX-512 with bf16" in layout.as_text(rerun.comparison(original, original))
