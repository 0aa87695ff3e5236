"""The connection to this process's rank: messages and shared memory. See README.md."""

from __future__ import annotations

import ctypes
import functools
import mmap
import os
import socket
import threading
from typing import TYPE_CHECKING

from skewbench import Error

if TYPE_CHECKING:
    import torch

_DLPACK_DEVICES = {"host": 1, "cuda": 2}
# A type is a code and a number of bits.
_DLPACK_TYPES = {"int32": (0, 32), "int64": (0, 64), "uint8": (1, 8), "float32": (2, 32), "float64": (2, 64)}
_CAPSULE_NAME = b"dltensor"  # must outlive the capsules
_LAZY_PEER_ACCESS = 1  # the only flag of cuIpcOpenMemHandle


class Connection:
    """Receives lines from the rank, and sends it messages that end with a zero byte."""

    def __init__(self, descriptor: int) -> None:
        self._socket = socket.socket(fileno=descriptor)
        self._lines = self._socket.makefile("r", encoding="utf-8")
        self._process = os.getpid()
        self.lock = threading.RLock()

    def send(self, *words: object) -> None:
        """Sends words, separated by spaces."""
        message = " ".join(map(str, words)).replace("\0", "")
        self._socket.sendall(message.encode(errors="replace") + b"\0")

    def receive(self) -> list[str]:
        """Returns the words of the next line. Raises SystemExit when the rank has finished."""
        line = self._lines.readline()
        if not line:
            raise SystemExit
        return line.split()

    def ask(self, *words: object) -> list[str]:
        """Returns the rank's answer to a question. Raises Error in a forked process."""
        if os.getpid() != self._process:
            raise Error("data.train and data.test cannot be read in a child process, so use num_workers=0")
        with self.lock:
            self.send(*words)
            return self.receive()

    def use_in_this_process(self) -> None:
        """Allows ask() in a forked process. The parent must wait for that process."""
        self._process = os.getpid()


class _ManagedTensor(ctypes.Structure):
    """DLManagedTensor of dlpack.h, flattened, followed by its one dimension."""

    _fields_ = [
        ("data", ctypes.c_void_p),
        ("device_type", ctypes.c_int32),
        ("device_id", ctypes.c_int32),
        ("ndim", ctypes.c_int32),
        ("code", ctypes.c_uint8),
        ("bits", ctypes.c_uint8),
        ("lanes", ctypes.c_uint16),
        ("shape", ctypes.c_void_p),
        ("strides", ctypes.c_void_p),
        ("byte_offset", ctypes.c_uint64),
        ("manager", ctypes.c_void_p),
        ("deleter", ctypes.c_void_p),
        ("count", ctypes.c_int64),
    ]


class _IpcHandle(ctypes.Structure):
    _fields_ = [("bytes", ctypes.c_uint8 * 64)]


def _keep_forever(value):
    """PyTorch may still refer to mapped memory while the interpreter shuts down."""
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(value))
    return value


@functools.cache
def _map_file(path: str) -> int:
    with open(path, "r+b") as file:
        first_byte = ctypes.c_char.from_buffer(mmap.mmap(file.fileno(), 0))
    return ctypes.addressof(_keep_forever(first_byte))


@functools.cache
def open_ipc_handle(handle: str, library: str = "libcuda.so.1") -> int:
    """Maps a CUDA allocation, given in hex, into the current context and returns its address. Not verified on a GPU."""
    pointer = ctypes.c_uint64()
    by_value = _IpcHandle.from_buffer_copy(bytes.fromhex(handle))
    code = ctypes.CDLL(library).cuIpcOpenMemHandle_v2(ctypes.byref(pointer), by_value, _LAZY_PEER_ACCESS)
    if code != 0:
        raise Error(f"the rank's device memory cannot be mapped: cuIpcOpenMemHandle returned error {code}")
    return pointer.value


def bytes_at(address: str, count: int) -> torch.Tensor:
    """Returns a tensor of bytes at `host:FILE:OFFSET`. Unlike tensor_at(), it does not cache the tensor."""
    kind, file, offset = address.split(":")
    whole = tensor_at(f"{kind}:{file}:0", _file_size(file), "uint8")
    return whole[int(offset) : int(offset) + count]


_file_size = functools.cache(os.path.getsize)


@functools.cache
def tensor_at(address: str, count: int, dtype: str = "float32") -> torch.Tensor:
    """Returns a tensor [count] that shares the rank's memory at `host:FILE:OFFSET` or `cuda:HANDLE:OFFSET`."""
    import torch.utils.dlpack

    kind, where, offset = address.split(":")
    managed = _keep_forever(_ManagedTensor(ndim=1, lanes=1, count=count))
    managed.code, managed.bits = _DLPACK_TYPES[dtype]
    managed.device_type = _DLPACK_DEVICES[kind]
    if kind == "cuda":
        managed.data = open_ipc_handle(where) + int(offset)
        managed.device_id = torch.cuda.current_device()
    else:
        managed.data = _map_file(where) + int(offset)
    managed.shape = ctypes.addressof(managed) + _ManagedTensor.count.offset
    signature = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.c_char_p, ctypes.c_void_p)
    make_capsule = signature(("PyCapsule_New", ctypes.pythonapi))
    capsule = make_capsule(ctypes.addressof(managed), _CAPSULE_NAME, None)
    return torch.utils.dlpack.from_dlpack(capsule)
