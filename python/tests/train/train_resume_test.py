"""Resumes a stopped run with another length, or on another host."""

import os
import re
import signal
import subprocess

import h5py
import pytest

from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch
from skewbench.results import liveness
from skewbench.results.results_file import read_run
from tests.fixture import capture, wait_for, write_file
from tests.train.helpers import BITS, COMMAND, ENDLESS, SMALL, TRAIN, contents, words
from tools.testing import IS_FULL

SHORT = SMALL | {"epochs": "7steps", "eval-every": "1steps"}
LONGER = {"epochs": "5"}


def request_stop():
    """A request that is pending from the start stops the run after its second step."""
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    os.kill(os.getpid(), signal.SIGUSR1)


def train(out, changes, code=0):
    done = subprocess.run(
        [TRAIN, *words(SHORT | changes), "--out", out],
        env=launch.environment(),
        preexec_fn=request_stop if code == 42 else None,
        capture_output=True,
        text=True,
    )
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr


def assert_resumes_bit_identically(out, changes):
    assert "resuming after step 2 " in train(out, changes)
    train(out.with_name("whole.h5"), changes)
    (got, attributes), (want, wanted_attributes) = contents(out), contents(out.with_name("whole.h5"))
    assert attributes["case"] == wanted_attributes["case"]
    assert attributes["verdict"] == "PASSED", "diverged runs would have equal bits too"
    for name in BITS:
        assert got[name].tobytes() == want[name].tobytes(), name


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"lr-schedule": "warmup:3steps,cosine"},
        {"lr-schedule": "inverse:1,decay:3:0.1", "absence": "random:4:2", "eval-every": "0.3", "eval-full": "2"},
    ],
)
def test_an_extended_run_equals_an_uninterrupted_one(tmp_path, changes):
    train(tmp_path / "x.h5", changes, code=42)
    assert_resumes_bit_identically(tmp_path / "x.h5", changes | LONGER)


@pytest.mark.parametrize("statistics", ["local", "mixed"])
@pytest.mark.parametrize(
    "algorithm", ["all_reduce_sgd", "d_psgd", "relaysgd", "diloco:every=3", "fedavg:every=3,fraction=0.5"]
)
def test_int8_with_batch_norm_resumes_bit_identically(tmp_path, algorithm, statistics):
    changes = {"dataset": "synthetic:12x12x1,4,84,40", "model": "lenet5", "norm": "batch", "codec": "int8"}
    changes |= {"algorithm": algorithm, "running-stats": statistics}
    train(tmp_path / "x.h5", changes, code=42)
    assert_resumes_bit_identically(tmp_path / "x.h5", changes)


@pytest.mark.parametrize("algorithm", ["gaia", "dgc"])
def test_sparse_statistics_resume_bit_identically(tmp_path, algorithm):
    changes = {"dataset": "synthetic:12x12x1,4,84,40", "model": "lenet5", "norm": "batch"}
    changes |= {"algorithm": algorithm, "running-stats": "sparse"}
    train(tmp_path / "x.h5", changes, code=42)
    assert_resumes_bit_identically(tmp_path / "x.h5", changes)


@pytest.mark.parametrize(("second", "third"), [({}, LONGER), (LONGER, {})])
def test_later_evaluations_of_another_length_are_not_reused(tmp_path, second, third):
    out, changes = tmp_path / "x.h5", {"eval-full": "5"}
    train(out, changes, code=42)
    train(out, changes | second, code=42)
    (tmp_path / "x.step-4.checkpoint").unlink()  # as if it had been killed
    assert_resumes_bit_identically(out, changes | third)


@pytest.mark.parametrize(
    ("changes", "later", "reason"),
    [
        ({"lr-schedule": "cosine"}, LONGER, "--lr-schedule cosine, the learning rates"),
        ({"eval-every": "100%"}, LONGER, "--eval-every 100%, the evaluation steps"),
        ({"eval-full": "6"}, LONGER, "--eval-full 6"),
        ({"dataset": "synthetic:12x12x1,4,84,40", "model": "lenet", "norm": "batch_renorm"}, LONGER, "--norm batch_r"),
        ({}, {"epochs": "2steps"}, "has only 2 steps"),
        ({}, LONGER | {"seed": "2"}, "belongs to case"),
    ],
)
def test_a_run_that_cannot_be_extended_says_why(tmp_path, changes, later, reason):
    train(tmp_path / "x.h5", changes, code=42)
    assert reason in train(tmp_path / "x.h5", changes | later, code=1)
    assert (tmp_path / "x.step-2.checkpoint").exists()


def test_a_run_in_a_folder_names_the_file_that_it_could_extend(tmp_path):
    train(f"{tmp_path}/", {}, code=42)
    _, output = capture([*COMMAND, "--ranks=1", *words(SHORT | LONGER), "--out=./"], cwd=tmp_path)
    assert_resumes_bit_identically(tmp_path / re.search(r"NOTE: to extend .* --out (\S+)", output)[1], LONGER)


def test_ctrl_c_saves_a_checkpoint_although_it_ends_the_reader_of_the_log(tmp_path):
    command = [TRAIN, *words(ENDLESS), "--out", tmp_path / "x.h5"]
    with subprocess.Popen(command, env=launch.environment(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as run:
        next(line for line in run.stdout if line.startswith(b"done "))
        run.stdout.close()
        run.send_signal(signal.SIGINT)
    assert run.returncode == 42
    assert any(tmp_path.glob("*.checkpoint"))


def test_a_stopped_run_releases_its_lock_for_other_hosts(tmp_path):
    train(tmp_path / "x.h5", {}, code=42)
    assert not liveness.writer_may_live(tmp_path / "x.running.txt", "another host", 1, "")
    assert liveness.file_age(tmp_path / "x.running.txt") > liveness.MAX_CLOCK_SKEW, "another host would wait"


@pytest.mark.skipif(not IS_FULL, reason="waits a minute for the lock")
def test_the_lock_of_a_dead_host_expires_although_its_clock_was_ahead(tmp_path):
    lock = write_file(tmp_path / "x.running.txt", "suite\tskewbench\npid\t1\npid_space\tother\n\n")
    os.utime(lock, (0, lock.stat().st_mtime + 300))
    train(tmp_path / "x.h5", {})


@pytest.mark.parametrize("clock_lag", [0, 300])
@pytest.mark.parametrize("is_alive", [False, True])
def test_a_run_waits_to_see_whether_a_job_on_another_host_is_alive(tmp_path, is_alive, clock_lag):
    lock = write_file(tmp_path / "x.running.txt", "suite\tskewbench\npid\t1\npid_space\tother\njob\t7 restart 0\n\n")
    heartbeat = lock.stat().st_mtime - clock_lag
    os.utime(lock, (0, heartbeat))
    command = [TRAIN, *words(SHORT), "--out", tmp_path / "x.h5"]
    with subprocess.Popen(command, env=launch.environment(), stdout=subprocess.PIPE, text=True) as process:
        assert "for the lock of job 7" in process.stdout.readline()
        os.utime(lock, (0, heartbeat + 1 if is_alive else 0))
        wait_for(lambda: process.poll() is not None)
    assert process.returncode == (1 if is_alive else 0)


def test_a_sampled_replica_check_does_not_resume_as_a_full_one(tmp_path):
    full = {"replica-check": "all"}
    train(tmp_path / "sampled.h5", {}, code=42)
    assert "--replica-check has changed since" in train(tmp_path / "sampled.h5", full, code=1)
    train(tmp_path / "sampled.h5", full | {"if-changed": "resume"})
    train(tmp_path / "full.h5", full, code=42)
    assert_resumes_bit_identically(tmp_path / "full.h5", full)
    for name, recorded in ("sampled.h5", None), ("full.h5", "all"):
        with h5py.File(tmp_path / name) as file:
            assert read_attributes(file["environment"]).get("replica_check") == recorded
    assert read_run(tmp_path / "sampled.h5").force_resumed
    assert not read_run(tmp_path / "full.h5").force_resumed


def test_a_full_replica_check_resumes_as_a_sampled_one(tmp_path):
    train(tmp_path / "full.h5", {"replica-check": "all"}, code=42)
    assert_resumes_bit_identically(tmp_path / "full.h5", {})
