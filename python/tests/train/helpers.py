"""Small cases and base classes for the tests that start the driver."""

import functools
import gzip
import re
import shlex
import struct
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import h5py

from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch, mpi_launcher, signals
from skewbench.paths import BUILD, ROOT
from skewbench.sweep.driver_log import unwrapped

EVALUATION_ROW = re.compile(r"\d+%( +\S+){5} +\S+ \w?B +[\d:]+")
TRAIN = BUILD / "bin/train"
COMMAND = [sys.executable, "-m", "skewbench", "train"]
SECONDS = 200  # hang limit; a 2 s run took 60 s on two cores shared with four other jobs

# Seven workers divide unevenly among the ranks. An epoch has 84 / (7 * 3) = 4 steps.
SMALL = {
    "dataset": "synthetic:8x8x1,4,84,40",
    "model": "mlp",
    "norm": "none",
    "workers": "7",
    "batch": "3",
    "lr": "0.1",
    "skew": "dirichlet:0.5",
    "eval-samples": "20",
    "eval-every": "0.5",
    "epochs": "2",
}
WORKERS, STEPS, EVALUATIONS = 7, 8, 5
ALL_REDUCE = ("algorithm", "all_reduce_sgd"), ("topology", "complete")
QUADRATICS = {"dataset": "quadratics", "workers": "5", "epochs": "40", "eval-every": "10", "trajectory": ""}
ENDLESS = {**SMALL, "epochs": "1000000", "eval-every": "1000000"}

# Datasets that depend only on the case.
BITS = (
    "epoch",
    "step",
    "samples",
    "train_loss",
    "evaluated_samples",
    "full",
    "loss",
    "accuracy",
    "accuracy_top5",
    "loss_of_average",
    "accuracy_of_average",
    "accuracy_by_class",
    "consensus_distance",
    "payload_bytes",
)


def words(options):
    """Returns the command line for {option: value}. An empty value stands for a flag."""
    line = []
    for name, value in options.items():
        line.append(f"--{name}")
        if value:
            line.append(value)
    return line


def contents(path):
    """Returns the datasets and the attributes of the root group."""
    with h5py.File(path, "r") as file:
        return {name: item[()] for name, item in file.items() if isinstance(item, h5py.Dataset)}, read_attributes(file)


def is_evaluation(line):
    """Whether a line of the driver's log is a row of its table."""
    return bool(EVALUATION_ROW.search(line))


def rows_of(arrays, count):
    return {name: arrays[name][:count] for name in BITS}


class RunTest(unittest.TestCase):
    """For runs under MPI that must succeed. The tests of a class share a `folder`."""

    @classmethod
    def setUpClass(cls):
        if not TRAIN.exists():
            raise AssertionError(f"{TRAIN} is not built")
        cls.launcher = mpi_launcher.find_launcher(TRAIN)
        folder = tempfile.TemporaryDirectory()
        cls.addClassCleanup(folder.cleanup)
        cls.folder = Path(folder.name)

    @classmethod
    def start(cls, options, ranks, out, train=(str(TRAIN),), launcher=None, **how):
        program = (launcher or cls.launcher).start([*train, *words(options), "--out", str(out)], ranks, bind=False)
        return subprocess.Popen(
            program,
            **{"cwd": ROOT, "env": launch.environment()} | how,
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )

    @classmethod
    def run_train(cls, options, ranks, out):
        process = cls.start(options, ranks, out)
        try:
            output, _ = process.communicate(timeout=SECONDS)
        except subprocess.TimeoutExpired:
            signals.end(process, 1)
            raise AssertionError(f"hangs: {shlex.join(process.args)}") from None
        if process.returncode != 0:
            raise AssertionError(f"exit code {process.returncode}: {output}")
        return unwrapped(output)

    @classmethod
    @functools.cache
    def result(cls, ranks, *changes):
        """Runs SMALL with these (option, value) pairs and returns the result's path. Cached."""
        path = cls.folder / f"{ranks}_{len(list(cls.folder.iterdir()))}.h5"
        cls.run_train({**SMALL, **dict(changes)}, ranks, path)
        return path

    def assert_bit_identical(self, got, want):
        for name in BITS:
            self.assertEqual(got[name].shape, want[name].shape, name)
            self.assertEqual(got[name].tobytes(), want[name].tobytes(), f"{name}: {got[name]} instead of {want[name]}")


# Small enough to train in a moment.
TINY = {
    "dataset": "synthetic:8x8x1,4,64,16",
    "model": "mlp",
    "norm": "none",
    "workers": "4",
    "batch": "8",
    "eval-samples": "8",
    "epochs": "1",
}


def small(**changes):
    """Returns the command line of TINY with these changes."""
    return [word for name, value in {**TINY, **changes}.items() for word in (f"--{name}", value)]


def idx(dims, payload, magic=None):
    """Returns the bytes of an IDX file."""
    return struct.pack(f">I{len(dims)}I", magic if magic is not None else 0x800 + len(dims), *dims) + payload


def write_images(folder, images=60000, **changes):
    """Writes black images as Debian's Fashion-MNIST package does. `changes` replaces the bytes of single files."""
    names = {}
    for split, count in (("train", images), ("t10k", 10000)):
        names[f"{split}_images"] = (f"{split}-images-idx3-ubyte.gz", lambda n=count: idx([n, 28, 28], bytes(n * 784)))
        names[f"{split}_labels"] = (
            f"{split}-labels-idx1-ubyte.gz",
            lambda n=count: idx([n], bytes(i % 10 for i in range(n))),
        )
    for key, (name, content) in names.items():
        data = changes[key] if key in changes else gzip.compress(content(), 1)
        if data is not None:
            (folder / name).write_bytes(data)


class TrainTest(unittest.TestCase):
    """For runs that may fail. Each test has a `folder`, and in it an empty folder `out`."""

    program = TRAIN

    @classmethod
    def setUpClass(cls):
        if not TRAIN.exists():
            raise AssertionError(f"{TRAIN} is not built")
        cls.launcher = mpi_launcher.find_launcher(TRAIN)

    def setUp(self):
        temporary = tempfile.TemporaryDirectory()
        self.addCleanup(temporary.cleanup)
        self.folder = Path(temporary.name).resolve()
        self.out = self.folder / "out"
        self.out.mkdir()

    def run_train(self, *options, ranks=None, environment=()):
        """Returns the exit code, stdout and stderr. With `ranks`, the first item lists every rank's exit code."""
        program = [str(self.program), *options]
        if ranks:
            codes = self.folder / "codes"
            codes.unlink(missing_ok=True)
            script = f"{shlex.join(program)}; echo $? >>{shlex.quote(str(codes))}"
            program = self.launcher.start(["bash", "-c", script], ranks, bind=False)
        process = subprocess.Popen(
            program,
            cwd=ROOT,
            env={**launch.environment(), **dict(environment)},
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )
        try:
            output, errors = process.communicate(timeout=SECONDS)
        except subprocess.TimeoutExpired:
            signals.end(process, 1)
            self.fail(f"hangs: {shlex.join(program)}")
        code = [int(text) for text in codes.read_text().split()] if ranks else process.returncode
        return code, unwrapped(output), errors

    def assert_refused(self, expected_message, *options, ranks=None, environment=(), out="x.h5"):
        """Expects exactly one error line, which matches the regular expression `expected_message`."""
        line = [*options, "--out", str(self.out / out)] if out else list(options)
        before = {path: path.read_bytes() for path in self.out.iterdir()}
        code, output, errors = self.run_train(*line, ranks=ranks, environment=environment)
        with self.subTest(options=options):
            if ranks:
                self.assertEqual(len(code), ranks, errors)
                self.assertNotIn(0, code, errors)
            else:
                self.assertEqual(code, 1, output + errors)
            own = [line for line in errors.splitlines() if line.startswith("train: ")]  # libraries may print lines too
            self.assertEqual(len(own), 1, errors)
            self.assertNotIn("MPI_ABORT", errors)
            self.assertRegex(own[0], expected_message)
            self.assertEqual({path: path.read_bytes() for path in self.out.iterdir()}, before)


def rank_of(process):
    """Returns the MPI rank in a process's environment, or None for the launcher."""
    try:
        found = re.search(
            rb"\0(?:OMPI_COMM_WORLD_RANK|PMI_RANK)=(\d+)\0", Path(f"/proc/{process}/environ").read_bytes()
        )
    except OSError:
        return None
    return int(found[1]) if found else None
