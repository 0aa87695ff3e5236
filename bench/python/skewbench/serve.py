"""Serves a user's task to one rank of the driver, which starts `python -m skewbench.serve FILE ARGUMENTS FOLDER`.

bench/python/protocol.md lists the requests. PyTorch is imported within the first one, so that the rank can report a failure.
"""

import contextlib
import ctypes
import faulthandler
import inspect
import os
import platform
import random
import select
import socket
import sys
import threading
import traceback
import types
from pathlib import Path
from urllib.parse import quote

from . import Error
from .rank import Connection, tensor_at

SOCKET = 3  # kPythonSocket in bench/train/tasks/python_process.cc
CONSTANTS = {"True": True, "true": True, "False": False, "false": False, "None": None}


def parse_arguments(text):
    """Converts ":a=1,b=x%2Fy" to {"a": 1, "b": "x/y"}. Values are bool, None, int, float or str."""

    def convert(value):
        for kind in () if "_" in value else (int, float):  # Python would read the name 2020_01 as a number
            with contextlib.suppress(ValueError):
                return kind(value)
        return CONSTANTS.get(value, value.replace("%2F", "/"))

    return {key: convert(value) for key, _, value in (pair.partition("=") for pair in text[1:].split(",") if pair)}


def call_task(file, data, arguments):
    """Runs the file as a module that can import its neighbours, and returns task(data, **arguments)."""
    path = Path(file).absolute()
    module = types.ModuleType(
        f"skewbench_task_{path.stem}".replace(".", "_")
    )  # the file may be named like a package that it imports
    module.__file__, sys.modules[module.__name__], sys.argv = str(path), module, [file]
    sys.path.insert(0, str(path.parent))
    exec(
        compile(path.read_bytes(), str(path), "exec"), vars(module)
    )  # cached bytecode might not match the case's digits
    if not callable(getattr(module, "task", None)):
        raise Error(f"{file} must define a function task(data) that returns a skewbench.TorchTask")
    signature = inspect.signature(module.task)
    try:
        signature.bind(data, **arguments)
    except TypeError as error:
        raise Error(f"task{signature} in {file} does not match the arguments of --task: {error}") from None
    return module.task(data, **arguments)


class Server:
    """Has one method for each request. It takes the request's words and returns those of the reply."""

    def __init__(self, rank, file, arguments, folder):
        self._rank, self._file, self._arguments, self._folder = rank, file, parse_arguments(arguments), folder
        self._synchronise = lambda: None

    def answer(self, request, *words):
        """Carries out a request. The device has finished when this returns, so the rank may use the vectors on its own stream."""
        reply = getattr(self, "_" + request)(*words)
        self._synchronise()
        return reply or ()

    def _load(self, seed, threads, device, precision="fp32"):
        try:
            import torch
        except ImportError as error:
            raise Error(
                f"{sys.executable} cannot import PyTorch ({error}); choose another with 'make python PYTHON=...'"
            ) from None
        from .suite_data import Data
        from .torch_task import TaskRunner

        torch.set_num_threads(int(threads))
        # By default, PyTorch allows TF32 in convolutions but not in matrix products.
        torch.backends.cudnn.allow_tf32 = torch.backends.cuda.matmul.allow_tf32 = precision == "tf32"
        # LLVM's and Intel's OpenMP have just created this file, and would leave it behind if the process were killed.
        Path(f"/dev/shm/__KMP_REGISTERED_LIB_{os.getpid()}_{os.getuid()}").unlink(missing_ok=True)
        if device != "cpu":
            if not torch.cuda.is_available():
                raise Error(f"--device cuda: PyTorch {torch.__version__} of {sys.executable} cannot use a GPU")
            torch.cuda.set_device(device)
            torch.backends.cudnn.deterministic = True  # the user's file may override it
            self._synchronise = torch.cuda.synchronize
        self._seed = int(seed)
        with contextlib.suppress(ImportError):
            import numpy

            numpy.random.seed(self._seed % 2**32)
        random.seed(self._seed)
        torch.manual_seed(self._seed)
        data = self._data = Data(self._rank, self._seed, self._folder)
        task = call_task(self._file, data, self._arguments)
        runner = self._runner = TaskRunner(task, device)
        self._takes_images = (
            task.train is data.train and task.test is data.test and task.labels is None and task.test_labels is None
        )
        self._train_count = len(task.train)
        flags = int(runner.has_accuracy), int(self._takes_images)
        return platform.python_version(), torch.__version__, runner.fingerprint(), *flags, runner.eval_batch

    def _tensors(self):
        return [word for name, *rest in self._runner.tensors for word in (quote(name), *rest)]

    def _place(self, size, *offsets):
        self._size = int(size)
        self._runner.place([int(offset) for offset in offsets])

    def _labels(self, part):
        return self._runner.labels(part)

    def _initial(self, out):
        self._runner.initial_parameters(tensor_at(out, self._size))

    def _gradient(self, x, count, samples, labels, out, worker, before):
        batch, key = self._read_batch(int(count), samples, labels), (self._seed, int(worker), int(before))
        return [self._runner.gradient(tensor_at(x, self._size), batch, tensor_at(out, self._size), key)]

    def _evaluate(self, x, count, samples, labels):
        return self._runner.evaluate(tensor_at(x, self._size), self._read_batch(int(count), samples, labels))

    def _read_batch(self, count, samples, labels):
        if self._takes_images:
            return self._data.read_images(samples, count), tensor_at(labels, count, "int32").long()
        indices = tensor_at(samples, count, "int64")
        if indices[0] < self._train_count:
            return self._runner.batch("train", indices)
        return self._runner.batch("test", indices - self._train_count)


def describe(error, file):
    """Returns the traceback from the first frame outside this package, a form feed and one sentence."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_globals.get("__package__") == __package__:
        frames = frames.tb_next
    is_ours = isinstance(error, Error)
    above = "" if is_ours and not frames else "".join(traceback.format_exception(type(error), error, frames))
    text = str(error).strip().splitlines()[:1]
    return above + "\f" + ": ".join(text if is_ours else [f"{file} raised {type(error).__name__}", *text])


def exit_with_rank():
    """The kernel kills the rank's child. This covers a Python that a wrapper script has started as a child of its own."""
    hang_up = select.poll()
    hang_up.register(os.dup(SOCKET), select.POLLHUP)
    hang_up.poll()
    os._exit(1)


def keep_freed_memory():
    """Stops glibc from returning a batch's activations to the system, only to fault them in again for the next batch."""
    libc, trim_threshold, mmap_threshold = ctypes.CDLL(None), -1, -3  # from malloc.h
    if hasattr(libc, "mallopt") and not any(name.startswith("MALLOC_") for name in os.environ):
        libc.mallopt(trim_threshold, 2_000_000_000)
        libc.mallopt(mmap_threshold, 32 << 20)


def main(file, arguments, folder):
    """Answers requests until the rank closes the socket."""
    os.set_inheritable(SOCKET, False)
    faulthandler.enable(SOCKET, all_threads=False)
    threading.Thread(target=exit_with_rank, daemon=True).start()
    keep_freed_memory()
    sys.stdout.reconfigure(line_buffering=True)
    rank = Connection(socket.socket(fileno=SOCKET))
    server = Server(rank, file, arguments, folder)
    while True:
        request = rank.receive()
        try:
            reply = "done", *server.answer(*request)
        except BaseException as error:  # includes a sys.exit() in the user's code
            reply = "error", describe(error, file)
        rank.send(*reply)


if __name__ == "__main__":
    main(*sys.argv[1:])
