"""Serves a user's task or algorithm to one rank of the driver, which starts one of these:

    python -m skewbench.pytorch.serve task FILE ARGUMENTS FOLDER auto|sample|all
    python -m skewbench.pytorch.serve algorithm FILE ARGUMENTS auto|sample|all

README.md lists the requests. The first one imports PyTorch, so that the rank can report a failure.
"""

from __future__ import annotations

import contextlib
import ctypes
import faulthandler
import gc
import importlib
import io
import os
import platform
import random
import select
import signal
import sys
import sysconfig
import threading
import traceback
import types
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import skewbench
from skewbench import Error, paths, user_sources
from skewbench.pytorch import assignments
from skewbench.pytorch.rank import Connection, tensor_at
from skewbench.pytorch.replica import Replica, protect_files
from skewbench.pytorch.user_file import load_function, parse_arguments
from skewbench.user_sources import Source

if TYPE_CHECKING:
    from skewbench.pytorch.saved_model import Writer
    from skewbench.pytorch.tasks.flat_module import Reference

SOCKET = 3  # kPythonSocket in bench/train/tasks/python_process.cc
M_TRIM_THRESHOLD, M_MMAP_THRESHOLD = -1, -3  # from malloc.h


def configure_pytorch(threads: int, device: str, precision: str) -> types.ModuleType:
    """Imports and returns PyTorch. Raises Error if it is missing, or cannot use the device."""
    gc.disable()  # the import makes many objects and little garbage
    try:
        import torch
    except ImportError as error:
        raise Error(
            f"{sys.executable} cannot import PyTorch ({error}); install it there, or run `make python` in a clone"
        ) from None
    finally:
        gc.freeze()
        gc.enable()
    torch.set_num_threads(threads)
    # By default, PyTorch allows TF32 in convolutions but not in matrix products.
    torch.backends.cudnn.allow_tf32 = torch.backends.cuda.matmul.allow_tf32 = precision == "tf32"
    # LLVM's and Intel's OpenMP have just created this file, and would leave it behind if the process were killed.
    Path(f"/dev/shm/__KMP_REGISTERED_LIB_{os.getpid()}_{os.getuid()}").unlink(missing_ok=True)
    if device != "cpu":
        if not torch.cuda.is_available():
            raise Error(f"--device cuda: PyTorch {torch.__version__} of {sys.executable} cannot use a GPU")
        torch.cuda.set_device(device)
        torch.backends.cudnn.deterministic = True  # the user's file may override it
    return torch


def seed_generators(seed: int) -> None:
    """Seeds the global generators of Python, NumPy and PyTorch, before the user's file runs."""
    import torch

    with contextlib.suppress(ImportError):
        import numpy

        numpy.random.seed(seed % 2**32)
    random.seed(seed)
    torch.manual_seed(seed)


class TaskServer:
    """Has one method for each request. It takes the request's words and returns those of the reply."""

    def __init__(self, rank: Connection, file: str, arguments: str, folder: str, replica_check: str) -> None:
        self._replica_check = replica_check
        self._rank = rank
        self._file = file
        self._arguments = parse_arguments(arguments)
        self._folder = folder
        self._synchronise = lambda: None
        self._initial_model: str | None = None
        self._model_writer: Writer | None = None
        self._task_checksums: dict[str, str] = {}  # of TASK and COMMON_TASK
        self._modules = user_sources.ImportedModules("task", file)
        self.assignments = assignments.Check("task", file)

    def answer(self, request: str, *words: str) -> Sequence:
        """Handles a request, and waits for the device. The rank may then use the vectors on its own stream."""
        reply = getattr(self, "_" + request)(*words)
        self._synchronise()
        return reply or ()

    def sources(self, earlier: list[Source]) -> list[Source]:
        """Completes the check for hidden state, and returns the checksums of the user's modules and of the task."""
        self._runner.check()
        tasks = [Source(crc, "task", name, user_sources.TASK) for name, crc in self._task_checksums.items() if crc]
        return self._modules.sources(earlier) + tasks

    def _start_from(self, path):
        self._initial_model = os.fsdecode(bytes.fromhex(path))

    def _load(self, seed, threads, device, precision):
        seed, options = int(seed), (int(threads), device, precision)
        torch = configure_pytorch(int(threads), "cpu", precision)  # CUDA must not be initialised before a fork
        importlib.import_module("skewbench.pytorch.tasks.task_runner")  # once for all processes
        if user_sources.ANSWER_FILE in os.environ:
            checksum = self._build(seed, *options)
            Path(os.environ[user_sources.ANSWER_FILE]).write_text(f"{checksum} {self._train_count}")
            os._exit(0)
        is_common = seed == user_sources.COMMON_SEED
        common, reference, replica_error = "", None, None
        if not is_common:
            with contextlib.suppress(Error), contextlib.closing(Replica(self)) as replica:
                common = replica.call("_build", user_sources.COMMON_SEED, *options)
        try:
            with contextlib.closing(Replica(self)) as replica:
                reference = replica.call("_reference", seed, *options)
        except Error as error:
            replica_error = error  # if this process fails too, it has the traceback
        checksum = self._build(seed, *options, reference)
        if replica_error:
            raise replica_error
        self._task_checksums = {
            user_sources.TASK: checksum,
            user_sources.COMMON_TASK: checksum if is_common else common,
        }
        return (
            platform.python_version(),
            torch.__version__,
            self._fingerprint,
            int(self._runner.has_accuracy),
            int(self._takes_images),
            self._runner.eval_batch,
        )

    def _make_task(self, seed: int, threads: int, device: str, precision: str) -> tuple[Any, int]:
        """Calls the user's task(). Returns its result, and the checksum of its modules before --init."""
        torch = configure_pytorch(threads, device, precision)
        from skewbench.pytorch.tasks import task_checksum
        from skewbench.pytorch.tasks.suite_data import Data
        from skewbench.pytorch.tasks.torch_task import TorchTask

        if device != "cpu":
            self._synchronise = torch.cuda.synchronize
        self._seed = seed
        seed_generators(self._seed)

        self._rank.use_in_this_process()
        self._data = Data(self._rank, self._seed, self._folder)
        function = load_function(self._file, "task", self._arguments)
        if not skewbench.is_replica:
            self.assignments.update()  # before the task can change a variable
        task = function(self._data, **self._arguments)
        modules_checksum = task_checksum.modules_checksum(task) if isinstance(task, TorchTask) else 0
        if self._initial_model and isinstance(task, TorchTask):
            from skewbench.pytorch import saved_model

            saved_model.start_from(self._initial_model, task.model, task.loss)
        if skewbench.is_replica:
            protect_files()
        return task, modules_checksum

    def _reference(self, seed: int, threads: int, device: str, precision: str) -> Reference:
        from skewbench.pytorch.tasks.task_runner import ModelRunner

        task, _ = self._make_task(seed, threads, device, precision)
        return ModelRunner(task, device).reference()

    def _build(self, seed: int, threads: int, device: str, precision: str, reference: Reference | None = None) -> str:
        """Creates the TaskRunner, and returns the checksum of the task's samples and model."""
        from skewbench.pytorch.tasks import task_checksum
        from skewbench.pytorch.tasks.task_runner import TaskRunner

        task, modules_checksum = self._make_task(seed, threads, device, precision)
        self._runner = TaskRunner(task, device, reference, self._replica_check)
        seed_generators(self._seed)
        samples_checksum = task_checksum.samples_checksum(task, self._runner.samples_repeat)
        self._samples_checksum = samples_checksum
        self._fingerprint = self._runner.fingerprint()  # the ranks compare it, as they do the initial parameters
        if self._runner.samples_repeat:
            self._fingerprint += f"{samples_checksum:08x}"
        has_suite_data = task.train is self._data.train and task.test is self._data.test
        self._takes_images = has_suite_data and task.labels is None and task.test_labels is None
        self._train_count = len(task.train)
        results_checksum = task_checksum.results_checksum(self._runner.first_results)
        return f"{modules_checksum ^ samples_checksum ^ results_checksum:08x}"

    def _samples(self):
        return [f"{self._samples_checksum:08x}"]

    def _metrics(self):
        return [int(self._runner.evaluations_add_up), *self._runner.metric_names]

    def _notes(self):
        return [note + "\n" for note in self._runner.notes]

    def _one_sample(self, part):
        return [self._runner.why_not_one_sample[part]]

    def _tensors(self):
        words = []
        for name, kind, rows, columns in self._runner.tensors:
            words += [quote(name), kind, rows, columns]
        return words

    def _place(self, size, *offsets):
        self._size = int(size)
        self._runner.place([int(offset) for offset in offsets])

    def _labels(self, part):
        return self._runner.labels(part)

    def _groups(self, part):
        return self._runner.groups(part)

    def _knows_test_labels(self):
        return [int(self._runner.knows_test_labels())]

    def _initial(self, out):
        self._runner.initial_parameters(tensor_at(out, self._size))

    def _gradient(self, x, count, samples, labels, out, worker, before):
        batch = self._read_batch(int(count), samples, labels)
        key = (self._seed, int(worker), int(before))
        return [self._runner.gradient(tensor_at(x, self._size), batch, tensor_at(out, self._size), key)]

    def _evaluate(self, x, count, samples, labels, is_last):
        batch = self._read_batch(int(count), samples, labels)
        return self._runner.evaluate(tensor_at(x, self._size), batch, is_last == "1")

    def _savable(self):
        from skewbench.pytorch import saved_model

        statistics = {name for name, kind, _, _ in self._runner.tensors if kind == "running_statistic"}
        for prefix, module in self._runner.modules().items():
            saved_model.require_savable(module, prefix, statistics)

    def _save(self, x, path, group):
        from skewbench.pytorch import saved_model

        if self._model_writer is None:
            self._model_writer = saved_model.Writer(os.fsdecode(bytes.fromhex(path)))
        self._model_writer.write(group, self._runner.modules(tensor_at(x, self._size)))

    def _decay_of_statistics(self):
        return [self._runner.decay_of_statistics(self._size)]

    def _class_shares(self):
        return self._runner.class_shares

    def _class_counts(self):
        return [number for counts in self._runner.class_counts for number in counts]

    def _read_batch(self, count, samples, labels):
        if self._takes_images:
            return self._data.read_images(samples, count), tensor_at(labels, count, "int32").long()
        indices = tensor_at(samples, count, "int64")
        if indices[0] < self._train_count:
            return self._runner.batch("train", indices)
        return self._runner.batch("test", indices - self._train_count)


class AlgorithmServer:
    """Loads the algorithm, and leaves all further requests to an AlgorithmRunner."""

    def __init__(self, rank: Connection, file: str, arguments: str, replica_check: str) -> None:
        self._replica_check = replica_check
        self._rank = rank
        self._file = file
        self._arguments = parse_arguments(arguments)
        self._modules = user_sources.ImportedModules("algorithm", file)
        self.assignments = assignments.Check("algorithm", file)

    def answer(self, request: str, *words: str) -> Sequence:
        """Handles a request, and returns the words of the reply."""
        if request == "load":
            return self._load(*words)
        return getattr(self._runner, request)(*words) or ()

    def sources(self, earlier: list[Source]) -> list[Source]:
        """Completes the check for hidden state, and returns the checksums of the user's modules."""
        self._check.flush()
        return self._modules.sources(earlier)

    def repeat(self, *arguments: Any) -> list[int]:
        """Runs AlgorithmRunner.repeat() in the replica."""
        return self._runner.repeat(*arguments)

    def _load(self, seed, threads, workers, bits, parameters, size, argument, result):
        torch = configure_pytorch(int(threads), "cpu", "fp32")
        from skewbench.pytorch.algorithm_runner import REPLICAS, ReplicaCheck
        from skewbench.worker import Run

        argument, result = (tensor_at(address, int(parameters), f"float{bits}") for address in (argument, result))
        self._run = Run(self._rank, int(seed), int(workers), int(size), argument, result)
        replicas = [Replica(self) for _ in range(REPLICAS[self._replica_check])]
        self._check = ReplicaCheck(self._run, replicas, is_sampling=self._replica_check == "sample")
        replica_error = None
        try:
            for replica in replicas:  # first, as the user's file may truncate its logs
                replica.call("_build_replica", int(threads))
        except Error as error:
            replica_error = error  # if this process fails too, it has the traceback
        self._build(self._check)
        if replica_error:
            raise replica_error
        return platform.python_version(), torch.__version__, *self._run.logs

    def _build_replica(self, threads):
        configure_pytorch(threads, "cpu", "fp32")
        self._run.argument = self._run.argument.clone()  # the original is the rank's memory
        self._build(check=None)
        protect_files()

    def _build(self, check):
        from skewbench.pytorch.algorithm_runner import AlgorithmRunner

        seed_generators(self._run.seed)
        function = load_function(self._file, "algorithm", self._arguments)
        self._runner = AlgorithmRunner(function, self._arguments, self._run, check)


def describe(error: BaseException, file: str) -> str:
    """Returns the traceback from the first frame outside this package, a form feed and the message.

    For an Error, only the last line of the user's code that led to it takes the place of the traceback.
    """
    message = str(error).strip().splitlines()[:1]
    if isinstance(error, Error):
        libraries = (*map(sysconfig.get_path, ("stdlib", "purelib", "platlib")), os.path.dirname(skewbench.__file__))
        own = [
            frame
            for frame in traceback.extract_tb(error.__traceback__)
            if not any(map(Path(frame.filename).is_relative_to, libraries))
        ]
        return "".join(traceback.format_list(own[-1:])) + "\f" + "".join(message)
    frames = error.__traceback__
    while frames and str(frames.tb_frame.f_globals.get("__package__")).partition(".")[0] == "skewbench":
        frames = frames.tb_next
    trace = "".join(traceback.format_exception(type(error), error, frames))
    return trace + "\f" + ": ".join([f"{file} raised {type(error).__name__}", *message])


def exit_with_rank() -> None:
    """Ends this process with the rank. The kernel does so only for the rank's child, which may be a wrapper script."""
    hang_up = select.poll()
    hang_up.register(os.dup(SOCKET), select.POLLHUP)
    hang_up.poll()
    os._exit(1)


def keep_freed_memory() -> None:
    """Stops glibc from returning a batch's activations to the system, only to fault them in again."""
    libc = ctypes.CDLL(None)
    if hasattr(libc, "mallopt") and not any(name.startswith("MALLOC_") for name in os.environ):
        libc.mallopt(M_TRIM_THRESHOLD, 2_000_000_000)
        libc.mallopt(M_MMAP_THRESHOLD, 32 << 20)


def survive_sigterm() -> None:
    """Lets the rank finish its step and save a checkpoint when a scheduler signals all processes of a job.

    Child processes keep the default action, which multiprocessing needs to end them.
    """
    signal.signal(signal.SIGTERM, lambda *_: None)
    os.register_at_fork(after_in_child=lambda: signal.signal(signal.SIGTERM, signal.SIG_DFL))


def main(kind: str, file: str, *more: str) -> None:
    """Answers requests until the rank closes the socket."""
    os.set_inheritable(SOCKET, False)
    faulthandler.enable(SOCKET, all_threads=False)
    threading.Thread(target=exit_with_rank, daemon=True).start()
    survive_sigterm()
    keep_freed_memory()
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    rank = Connection(SOCKET)
    server = {"task": TaskServer, "algorithm": AlgorithmServer}[kind](rank, file, *more)
    while True:
        request = rank.receive()
        try:
            if request[0] == "load":
                paths.require_submitted_package()
            if request[0] == "sources":  # precedes every checkpoint and the result
                sources = server.sources(user_sources.parse(" ".join(request[1:])))
                reply = "done", *(source.word() for source in sources)
            else:
                reply = "done", *server.answer(*request)
            server.assignments.update()
        except BaseException as error:  # includes a sys.exit() in the user's code
            reply = "error", describe(error, file)
        rank.send(*reply)


if __name__ == "__main__":
    main(*sys.argv[1:])
