"""Serves a user's task to one rank of the driver, which starts `python -m skewbench.serve FILE ARGUMENTS FOLDER`.

bench/python/protocol.md lists the requests. The first one imports PyTorch, so that the rank can report a failure.
"""

from __future__ import annotations

import contextlib
import ctypes
import faulthandler
import inspect
import os
import platform
import random
import select
import sys
import threading
import traceback
import types
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import quote

from skewbench import Error
from skewbench.rank import Connection, tensor_at

SOCKET = 3  # kPythonSocket in bench/train/tasks/python_process.cc
M_TRIM_THRESHOLD, M_MMAP_THRESHOLD = -1, -3  # from malloc.h
CONSTANTS = {"True": True, "true": True, "False": False, "false": False, "None": None}


def _parse_value(text: str) -> object:
    if "_" not in text:  # Python would read the name 2020_01 as a number
        for number_type in (int, float):
            with contextlib.suppress(ValueError):
                return number_type(text)
    return CONSTANTS.get(text, text.replace("%2F", "/"))


def parse_arguments(text: str) -> dict[str, object]:
    """Converts ":a=1,b=x%2Fy" to {"a": 1, "b": "x/y"}. Values are bool, None, int, float or str."""
    arguments = {}
    for pair in filter(None, text[1:].split(",")):
        key, _, value = pair.partition("=")
        arguments[key] = _parse_value(value)
    return arguments


def call_task(file: str, data: object, arguments: dict[str, object]) -> object:
    """Runs the file as a module that can import its neighbours, and returns task(data, **arguments)."""
    path = Path(file).absolute()
    name = f"skewbench_task_{path.stem}".replace(".", "_")  # the file may be named like a package that it imports
    module = types.ModuleType(name)
    module.__file__ = str(path)
    sys.modules[name] = module
    sys.argv = [file]
    sys.path.insert(0, str(path.parent))
    code = compile(path.read_bytes(), str(path), "exec")  # cached bytecode might not match the hash in the case
    exec(code, vars(module))
    if not callable(getattr(module, "task", None)):
        raise Error(f"{file} must define a function task(data) that returns a skewbench.TorchTask")
    signature = inspect.signature(module.task)
    try:
        signature.bind(data, **arguments)
    except TypeError as error:
        raise Error(f"task{signature} in {file} does not match the arguments of --task: {error}") from None
    return module.task(data, **arguments)


def configure_pytorch(threads: int, device: str, precision: str) -> types.ModuleType:
    """Imports and returns PyTorch. Raises Error if it is missing, or cannot use the device."""
    try:
        import torch
    except ImportError as error:
        raise Error(
            f"{sys.executable} cannot import PyTorch ({error}); install it there, or run `make python` in a clone"
        ) from None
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


class Server:
    """Has one method for each request. It takes the request's words and returns those of the reply."""

    def __init__(self, rank: Connection, file: str, arguments: str, folder: str) -> None:
        self._rank = rank
        self._file = file
        self._arguments = parse_arguments(arguments)
        self._folder = folder
        self._synchronise = lambda: None

    def answer(self, request: str, *words: str) -> Sequence:
        """Carries out a request, and waits for the device. The rank may then use the vectors on its own stream."""
        reply = getattr(self, "_" + request)(*words)
        self._synchronise()
        return reply or ()

    def _load(self, seed, threads, device, precision="fp32"):
        torch = configure_pytorch(int(threads), device, precision)
        from skewbench.suite_data import Data
        from skewbench.task_runner import TaskRunner

        if device != "cpu":
            self._synchronise = torch.cuda.synchronize
        self._seed = int(seed)
        with contextlib.suppress(ImportError):
            import numpy

            numpy.random.seed(self._seed % 2**32)
        random.seed(self._seed)
        torch.manual_seed(self._seed)

        self._data = Data(self._rank, self._seed, self._folder)
        task = call_task(self._file, self._data, self._arguments)
        self._runner = TaskRunner(task, device)
        has_suite_data = task.train is self._data.train and task.test is self._data.test
        self._takes_images = has_suite_data and task.labels is None and task.test_labels is None
        self._train_count = len(task.train)
        return (
            platform.python_version(),
            torch.__version__,
            self._runner.fingerprint(),
            int(self._runner.has_accuracy),
            int(self._takes_images),
            self._runner.eval_batch,
        )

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

    def _initial(self, out):
        self._runner.initial_parameters(tensor_at(out, self._size))

    def _gradient(self, x, count, samples, labels, out, worker, before):
        batch = self._read_batch(int(count), samples, labels)
        key = (self._seed, int(worker), int(before))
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


def describe(error: BaseException, file: str) -> str:
    """Returns the traceback from the first frame outside this package, a form feed and the message."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_globals.get("__package__") == __package__:
        frames = frames.tb_next
    trace = "".join(traceback.format_exception(type(error), error, frames))
    message = str(error).strip().splitlines()[:1]
    if not isinstance(error, Error):
        message.insert(0, f"{file} raised {type(error).__name__}")
    elif not frames:
        trace = ""
    return trace + "\f" + ": ".join(message)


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


def main(file: str, arguments: str, folder: str) -> None:
    """Answers requests until the rank closes the socket."""
    os.set_inheritable(SOCKET, False)
    faulthandler.enable(SOCKET, all_threads=False)
    threading.Thread(target=exit_with_rank, daemon=True).start()
    keep_freed_memory()
    sys.stdout.reconfigure(line_buffering=True)
    rank = Connection(SOCKET)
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
