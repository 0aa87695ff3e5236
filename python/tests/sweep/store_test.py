"""Tests --store with the real driver on quadratics."""

import hashlib
import os
import re
import shutil
import signal
import subprocess
import sys

import h5py
import pytest

from skewbench import Error, paths
from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch, repository, signals
from skewbench.results import stored
from skewbench.results.results_file import read_run
from skewbench.sweep import runner
from skewbench.sweep.attempt import Attempt
from skewbench.toml_file import read_toml
from tests.fixture import TIMEOUT, capture, wait_for, write_file
from tests.sweep import fake_driver

REVISION = "0123456789abcdef0123456789abcdef01234567"
SWEEP = """name = "mine"
reason = "a test"
[defaults]
dataset = "quadratics"
workers = 4
momentum = 0
epochs = 20
[[grid]]
{}
"""
ENDLESS = "epochs = 1000000\neval-every = 1000000\nworkers = 512"


class Workspace:
    """A folder with a sweep, and a driver of a known revision."""

    def __init__(self, root):
        self.root = root
        write_file(root / "build/bin/revision", f"{REVISION} no\n")
        (root / "build/bin/train").symlink_to(paths.program("train"))
        self.environment = os.environ | {"SKEWBENCH_BUILD": str(root / "build")}

    def write(self, grid):
        write_file(self.root / "mine.toml", SWEEP.format(grid))

    def command(self, verb, *options):
        return [sys.executable, "-m", "skewbench", "sweep", verb, "mine.toml", "--ranks", "1", *options]

    def sweep(self, verb, *options, code=0):
        actual, output = capture(self.command(verb, *options), cwd=self.root, env=self.environment)
        assert actual == code, output
        return " ".join(output.split())

    def store(self, *options, code=0):
        return self.sweep("run", "--store", *options, code=code)

    def start(self, *options):
        command = self.command("run", "--store", *options)
        return subprocess.Popen(command, cwd=self.root, env=self.environment, stdout=subprocess.DEVNULL)

    def stored(self):
        return [run for path in sorted(self.root.glob("results/stored/*.csv")) for run in stored.read(path)]

    def files(self, pattern):
        return sorted(self.root.glob(f"results/runs/*/{pattern}"))

    def rank(self):
        """Waits for the rank of the only case, and returns its process ID."""
        (log,) = wait_for(lambda: self.files("*.log"))
        return int(wait_for(lambda: re.findall(r"start pid (\d+)", log.read_text()))[-1])


@pytest.fixture
def work(tmp_path):
    return Workspace(tmp_path)


def test_runs_follow_the_sweep_and_are_stored_once(work):
    work.write("seed = [3, 9, 1, 2, 4]")
    work.store("--dry-run")
    assert not (work.root / "results").exists()
    work.store("--only", "seed[1-3]")
    shutil.rmtree(work.root / "results/runs")
    assert "4 cases, 3 with a result, 1 to run" in work.store("--only", "seed[1-4]")
    runs = work.stored()
    assert [run.config["seed"] for run in runs] == list("3124")
    assert {run.revision for run in runs} == {REVISION}


def test_a_stored_run_of_other_sources_is_outdated_until_it_is_repeated(work):
    work.write("seed = 1")
    work.store()
    (run,) = work.stored()
    run.path.write_text(run.path.read_text().replace(run.row["build"], "earlier"))
    shutil.rmtree(work.root / "results/runs")
    assert "mine: 1 outdated" in work.store()
    run.path.write_text(run.path.read_text().replace(run.started, "2020-01-01T00:00:00Z"))
    assert "1 to run" in work.store("--again", "outdated")
    shutil.rmtree(work.root / "results/runs")
    assert "mine: 1 finished" in work.store()
    assert [one.row["build"] for one in work.stored()] == ["earlier", run.row["build"]]


def test_failures_and_missing_data_do_not_stop_it(work):
    work.write('dataset = "cifar10"\ndata = "build"\n[[grid]]\nseed = [1, 2]')
    assert "cifar10 is missing" in work.store(code=1)
    assert len(work.stored()) == 2


def test_runs_are_stored_at_their_tuned_learning_rate(work):
    work.write("seed = [1, 2]\n[tune]\nlr = [0.4, 0.8, 1.6]\nseed = 9")
    work.sweep("tune")
    work.store()
    (rate,) = read_toml(work.root / "mine.rates.toml")["tuned"][0]["rates"].values()
    assert [float(run.config["lr"]) for run in work.stored()] == [rate, rate], "the trials are not stored"


def test_cases_are_stored_once_by_two_commands(work):
    work.write("seed = [1, 2, 3]")
    other = work.start()
    work.store()
    assert other.wait(TIMEOUT) == 0
    assert sorted(run.config["seed"] for run in work.stored()) == ["1", "2", "3"]


def test_every_signal_leaves_a_checkpoint_and_no_process(work):
    work.write(ENDLESS)

    def latest_step():
        return max((int(path.stem.rpartition("-")[2]) for path in work.files("*.checkpoint")), default=0)

    step = 0
    for number, code in ((signal.SIGKILL, -9), (signal.SIGINT, 130), (signal.SIGTERM, 143)):
        process = work.start("--set", "checkpoint-every=0.005")
        wait_for(lambda earlier=step: latest_step() > earlier)
        session = os.getsid(work.rank())
        process.send_signal(number)
        assert process.wait(TIMEOUT) == code
        wait_for(lambda own=session: not signals.session_members(own))
        log = work.files("*.log")[0].read_text()
        assert (f"resuming after step {step} " in log) == (step > 0)
        assert ("stopped on request" in log) == (code > 0)
        (cost,) = work.files("*.cost")
        assert (float(cost.read_text() or 0) > 5000) == (step > 0), "a resumed run adds to its processor time"
        cost.write_text("5000")
        step = latest_step()


def test_cpu_time_includes_a_rank_that_the_launcher_did_not_wait_for(tmp_path):
    launcher = ["sh", "-c", "while :; do :; done & exec sleep 1000"]
    attempt = Attempt(launcher, tmp_path / "case.log", launch.environment())
    try:
        wait_for(lambda: attempt.core_seconds() >= 0.2)
        os.killpg(attempt.process.pid, signal.SIGKILL)
        wait_for(lambda: not signals.session_members(attempt.process.pid))
        seconds = attempt.core_seconds()
        assert seconds >= 0.2
        assert attempt.core_seconds() == seconds
    finally:
        attempt.end()
        attempt.close_log("interrupted")


def test_it_runs_a_copy_of_the_driver(work):
    work.write(ENDLESS)
    process = work.start()
    work.rank()
    driver = re.search(r"(\S+/bin/train) ", work.files("*.log")[0].read_text())[1]
    process.kill()
    process.wait()
    assert driver.startswith("/") and not driver.startswith(str(work.root))
    wait_for(lambda: not os.path.exists(driver))


def test_only_runs_of_a_clean_revision_are_stored(work):
    work.write("seed = 1")
    train = work.root / "build/bin/train"
    train.unlink()
    shutil.copy(paths.program("train"), train)
    write_file(train.with_name("revision"), f"{REVISION} yes\n")
    assert "the driver was not built from 0123456" in work.store(code=1)
    work.sweep("run")
    write_file(train.with_name("revision"), f"{REVISION} no\n")
    assert "not stored: " in work.store(code=1)
    assert work.stored() == []
    work.files("*.h5")[0].unlink()
    work.store()
    (cost,) = work.files("*.cost")
    assert [run.core_seconds for run in work.stored()] == [round(float(cost.read_text()), 1)]


def test_a_run_of_a_stale_driver_is_not_stored(tmp_path):
    """It names the revision that the clone had then, but not the one that it was built from."""
    work = fake_driver.Workspace(tmp_path)
    work.write('[[grid]]\nskew = "iid"\n')
    write_file(work.bin / "revision", f"{REVISION} no\n")
    write_file(work.results / f"{fake_driver.stem('iid')}.cost", "5000")  # of an earlier attempt with --store
    work.sweep("run")
    write_file(work.bin / "built", "second")
    assert "came from other sources" in " ".join(work.sweep("run", "--store", code=1).split())
    assert not (tmp_path / "results/stored").exists()


def test_a_force_resumed_run_is_not_stored(work):
    """Its first steps came from another program or other data, so its revision would not reproduce it."""
    work.write("seed = [1, 2, 3]")
    work.store()
    shutil.rmtree(work.root / "results/stored")
    for path in work.files("*.h5"):
        change = {"1": "the program has", "2": "the data have", "3": "--epochs"}[read_run(path).config["seed"]]
        with h5py.File(path, "r+") as result:
            result["environment"].attrs["continued"] = f"1 rank to step 2, then {change} changed"
    assert "if-changed=resume" in work.store(code=1)
    assert [run.config["seed"] for run in work.stored()] == ["3"]


def git(clone, *words):
    author = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    subprocess.run(["git", "-C", clone, *author, *words], check=True, capture_output=True)


@pytest.mark.skipif(not shutil.which("git"), reason="git is not installed")
def test_a_driver_has_the_revision_only_if_its_sources_are_committed(tmp_path, monkeypatch):
    monkeypatch.setattr(repository, "ROOT", tmp_path)
    monkeypatch.setattr(repository, "BUILD", tmp_path / "build")
    monkeypatch.setattr(paths, "BUILD", tmp_path / "build")
    source = tmp_path / "bench/train/train_main.cc"

    def build():
        listing = f"{hashlib.sha256(source.read_bytes()).hexdigest()}  bench/train/train_main.cc\n"
        write_file(tmp_path / "build/bin/train", f"code\0{listing}\0code", executable=True)

    def assert_refused(message):
        with pytest.raises(Error, match=message):
            runner.copy_driver()

    write_file(source, "first")
    build()
    assert_refused("the driver has none")
    git(tmp_path, "init")
    git(tmp_path, "add", "bench")
    git(tmp_path, "commit", "-m", "first")
    write_file(tmp_path / "results/stored/mine.csv", "")
    assert re.fullmatch(r"\w{40,} no\n", (runner.copy_driver() / "bin/revision").read_text())
    if os.geteuid() == 0:
        os.chown(tmp_path, 65534, 65534)  # git distrusts a clone of another user
        runner.copy_driver()
        os.chown(tmp_path, 0, 0)
    write_file(source, "second")
    build()
    assert_refused("Commit your changes")
    write_file(source, "third")
    git(tmp_path, "commit", "-am", "committed, but not built")
    assert_refused("make build")


def test_the_real_driver_lists_its_sources():
    sources = repository._sources(paths.program("train"))
    assert re.fullmatch("[0-9a-f]{64}", sources["bench/train/algorithms/d_psgd.cc"])


@pytest.mark.skipif(not shutil.which("git"), reason="git is not installed")
@pytest.mark.parametrize("changed, dirty", [("results/stored/mine.csv", "no"), ("Makefile", "yes")])
def test_stored_runs_do_not_make_the_tree_dirty(tmp_path, monkeypatch, changed, dirty):
    write_file(tmp_path / "tools/setup/checksum_sources.sh", "#!/bin/sh\necho same", executable=True)
    write_file(tmp_path / ".gitignore", "build\n")
    git(tmp_path, "init")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "-m", "first")
    write_file(tmp_path / changed, "")
    train = repository.copy_build(paths.program("train"), tmp_path / "build")
    write_file(train.with_name(".train.sources"), "same\n")
    out = tmp_path / "build/run.h5"
    code, output = capture([train, "--dataset", "quadratics", "--epochs", "1steps", "--out", out])
    assert code == 0, output
    with h5py.File(out) as result:
        assert read_attributes(result["environment"])["git_dirty"] == dirty
    monkeypatch.setattr(repository, "ROOT", tmp_path)
    assert repository.state()[1] == dirty, "Slurm jobs record this answer instead of the driver's"


@pytest.mark.parametrize("sources, revision", [("same", REVISION), ("other", "unknown")])
def test_a_driver_takes_the_revision_from_its_sweep_unless_it_was_built_again(tmp_path, monkeypatch, sources, revision):
    train = repository.copy_build(paths.program("train"), tmp_path / "build")
    write_file(train.with_name(".train.sources"), f"{sources}\n")
    monkeypatch.setattr(repository, "sources_checksum", lambda: "same")
    monkeypatch.setattr(repository, "state", lambda: (REVISION, "no"))
    told = [f"{name}={value}" for name, value in repository.state_for_drivers().items()]
    out = tmp_path / "run.h5"
    code, output = capture(["env", *told, train, "--dataset", "quadratics", "--epochs", "1steps", "--out", out])
    assert code == 0, output
    with h5py.File(out) as result:
        assert read_attributes(result["environment"])["git_revision"] == revision


def test_cuda_headers_count_as_sources_of_the_driver():
    assert any(name.endswith(".cuh") for name in repository._sources(paths.program("train")))
