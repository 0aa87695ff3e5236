"""Tests that `skewbench data split` agrees with `train`, and that a failure leaves no file."""

import resource
import signal
import subprocess
import sys

import h5py
import pytest

from skewbench import Error
from skewbench.data import published_splits
from skewbench.paths import program
from tests.fixture import capture

DATA = ["--dataset=synthetic:4x4x1,10,400,20", "--workers=8"]


@pytest.mark.parametrize(
    "options", [["--skew=classes:2"], ["--skew=classes:2", "--class-split=fitted"], ["--skew=label:100"]]
)
def test_the_defaults_are_those_of_train(options, tmp_path):
    out = tmp_path / "run.h5"
    training = ["--model=logistic", "--batch=2", "--epochs=1steps", f"--out={out}"]
    assert capture([program("train"), *DATA, *options, *training])[0] == 0
    _, output = capture([program("partition"), *DATA, *options, "--counts"])
    with h5py.File(out) as file:
        counts = file["partition/class_histogram"][()]
    assert counts.tolist() == [list(map(int, line.split())) for line in output.splitlines()]
    assert (set(counts.sum(axis=1)) == {50}) == ("--class-split=fitted" not in options)


def limit_files():
    """Makes writes fail as on a full disk."""
    signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1000, 1000))


def test_a_failed_write_is_an_error_and_leaves_no_file(tmp_path):
    split = [program("partition"), "--dataset=synthetic:1x1x1,10,40000,10"]
    script = """import pathlib, numpy; from skewbench.data.published_splits import write_shards
write_shards(pathlib.Path("a.h5"), [numpy.arange(40000)], None, "own", "converted", seed=0)"""
    for command, prepare, message in [
        ([*split, "--figure=a.svg"], limit_files, "File too large"),
        ([*split, "--out=a.h5"], limit_files, "File too large"),
        ([sys.executable, "-Bc", script], limit_files, "File too large: 'a.h5'"),
        ([*split, "--out=a.h5", "--figure=missing/a.svg"], None, "missing"),
    ]:
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, preexec_fn=prepare)
        assert done.returncode == 1 and message in done.stderr
        assert not list(tmp_path.iterdir())


def test_a_split_that_appears_meanwhile_is_kept(tmp_path):
    path = tmp_path / "split.h5"
    path.write_text("of another command")
    with pytest.raises(Error, match="already exists"):
        published_splits.write_shards(path, [[0], [1]], None, "own", "converted", seed=0)
    assert path.read_text() == "of another command"
