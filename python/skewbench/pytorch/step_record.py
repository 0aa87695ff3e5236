"""The record of one worker's step, from which a replica repeats it.

Every step is recorded, so its tensors are copied once, into memory that the replicas share, and are never serialised.
"""

from __future__ import annotations

import ctypes
import io
import mmap
import os
import zlib
from dataclasses import dataclass, field
from typing import NamedTuple

import torch
from torch import Tensor

from skewbench.pytorch import contents

ALIGNMENT = 64  # bytes, as in PyTorch's allocator; a kernel's rounding may depend on it
CHECKSUM_COLUMNS = 509  # of 8 bytes. A prime, so that no usual permutation keeps all values in their columns.
MIN_SUMMED_BYTES = 32 << 10


class Stored(NamedTuple):
    """A tensor in a RecordBuffer. Without `dtype`, it is the `shape[0]` bytes that torch.save() has written."""

    offset: int
    dtype: torch.dtype | None
    shape: tuple[int, ...]


@dataclass
class StepRecord:
    """The inputs of one worker's step, and the checksums of its outputs."""

    id: int
    samples: int
    step: int
    lr: float
    is_last_step: bool
    vector: Stored  # the parameters and the statistics
    state: dict[str, Stored]
    inboxes: list[tuple[tuple[int, ...], object]] = field(default_factory=list)  # senders and messages of each round
    replies: list[tuple[Stored, Stored | None]] = field(default_factory=list)  # each request's result and statistics
    checksums: list[int] = field(default_factory=list)  # of each request, each message and the final state


class RecordBuffer:
    """Holds the tensors of records. Create it before the replicas are forked. Only the pages in use take memory."""

    def __init__(self) -> None:
        size = os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE
        with open(ctypes.CDLL(None).memfd_create(b"skewbench-records", 0), "r+b") as file:
            file.truncate(size)
            self._memory = mmap.mmap(file.fileno(), size)
        self._address = ctypes.addressof(ctypes.c_char.from_buffer(self._memory))
        self.used = 0  # bytes; set it to 0 to drop all tensors

    def store(self, tensor: Tensor) -> Stored:
        """Copies a tensor."""
        if _is_plain(tensor) and not (tensor.requires_grad and tensor.is_leaf):
            offset = self._append(tensor.data_ptr(), tensor.numel() * tensor.element_size())
            return Stored(offset, tensor.dtype, tuple(tensor.shape))
        file = io.BytesIO()
        torch.save((tensor, tensor.grad) if tensor.is_leaf else (tensor.detach(), None), file)
        return Stored(self._append(file.getvalue(), file.tell()), None, (file.tell(),))

    def load(self, stored: Stored) -> Tensor:
        """Returns a stored tensor. It may be a view of the buffer."""
        offset, dtype, shape = stored
        if dtype is None:
            tensor, gradient = torch.load(io.BytesIO(self._memory[offset : offset + shape[0]]), weights_only=False)
            tensor.grad = gradient
            return tensor
        flat = torch.frombuffer(self._memory, dtype=dtype, count=torch.Size(shape).numel(), offset=offset)
        return flat if len(shape) == 1 else flat.view(shape)

    def _append(self, source: int | bytes, size: int) -> int:
        offset = self.used
        if offset + size > len(self._memory):
            raise MemoryError("the record of a step is larger than the memory; pass --replica-check sample")
        ctypes.memmove(self._address + offset, source, size)
        self.used += size + -size % ALIGNMENT
        return offset


def checksum(tensors: list[Tensor]) -> int:
    """Returns a checksum of the types, shapes and bits of tensors. It is several times faster than their CRC."""
    crc = 0
    for tensor in tensors:
        if not _is_plain(tensor):
            tensor = tensor.detach()
            if tensor.layout != torch.strided or not _is_plain(tensor := tensor.contiguous()):
                crc = zlib.crc32(b"%d" % (tensor.numel() and contents.checksum(tensor)), crc)
                continue
        crc = zlib.crc32(f"{tensor.dtype}{tensor.shape}".encode(), crc)
        memory = _bytes_of(tensor)
        if len(memory) >= MIN_SUMMED_BYTES:
            words = len(memory) // (8 * CHECKSUM_COLUMNS) * CHECKSUM_COLUMNS
            sums = torch.frombuffer(memory, dtype=torch.int64, count=words).view(-1, CHECKSUM_COLUMNS).sum(0)
            crc = zlib.crc32(_bytes_of(sums), crc)
            memory = memory[8 * words :]
        crc = zlib.crc32(memory, crc)
    return crc


def _bytes_of(tensor: Tensor) -> memoryview:
    return memoryview((ctypes.c_char * (tensor.numel() * tensor.element_size())).from_address(tensor.data_ptr()))


def _is_plain(tensor: Tensor) -> bool:
    """Returns whether a tensor has values, and they are just the bytes at its address."""
    if type(tensor) is not Tensor or tensor.layout != torch.strided or not tensor.is_cpu or tensor.is_nested:
        return False
    is_encoded = tensor.is_quantized or tensor.is_conj() or tensor.is_neg()
    return tensor.numel() > 0 and tensor.is_contiguous() and not is_encoded
