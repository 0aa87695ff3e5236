"""The output of `skewbench data prepare` while it is unfinished. docs/own_data.md has the format."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, NamedTuple

import h5py
import numpy as np

from skewbench import Error
from skewbench.data.image_folder import ImageFolder

PARTS = ("train", "test")


class Slot(NamedTuple):
    """The place of a square RGB image in the file."""

    offset: int
    side: int

    @property
    def bytes(self) -> int:
        return 3 * self.side * self.side


class PartialFile:
    """A preallocated HDF5 file. Pixel writes bypass HDF5, so killing the process cannot corrupt it.

    Images are numbered across train and test. `keys` identifies the source of each image that is on disk, and is 0
    for the others.
    """

    def __init__(self, file: BinaryIO):
        self.file = file
        self.descriptor = file.fileno()
        with h5py.File(file) as content:
            self.layout = content.attrs["layout"]
            self.keys = content["source_keys"][()]
            self.keys_offset = content["source_keys"].id.get_offset()
            self.train_count = len(content["train/images"])
            images = [content[f"{part}/images"] for part in PARTS]
            self.first_slots = [Slot(dataset.id.get_offset(), dataset.shape[1]) for dataset in images]

    def slot(self, number: int) -> Slot:
        first = self.first_slots[0]
        if number >= self.train_count:
            first = self.first_slots[1]
            number -= self.train_count
        return Slot(first.offset + number * first.bytes, first.side)

    def read(self, number: int) -> bytes:
        slot = self.slot(number)
        return os.pread(self.descriptor, slot.bytes, slot.offset)

    def commit(self, keys: dict[int, int]) -> None:
        """Records {number: key} once the pixels of these images are on disk."""
        if not keys:
            return
        os.fdatasync(self.descriptor)
        self.keys[list(keys)] = np.array(list(keys.values()), self.keys.dtype)
        first, last = min(keys), max(keys)
        write_at(self.descriptor, self.keys[first : last + 1].tobytes(), self.keys_offset + first * self.keys.itemsize)

    def finish(self) -> None:
        """Adds the CRC-32 of labels, groups and pixels, which names the file in a case (value_name.h)."""
        crc = 0
        dimensions = []  # the CRC alone would miss a reshape
        with h5py.File(self.file) as content:
            for name in ("train/labels", "train/groups", "test/labels"):
                if name in content:
                    crc = zlib.crc32(content[name][()].tobytes(), crc)
                    dimensions += content[name].shape
            dimensions += content["train/images"].shape + content["test/images"].shape
        for number in range(len(self.keys)):
            crc = zlib.crc32(self.read(number), crc)
        with h5py.File(self.file, "r+") as content:
            content.attrs["content_shapes"] = " ".join(map(str, dimensions))
            content.attrs["content_crc32"] = f"{crc:08x}"
        os.fsync(self.descriptor)


def digest(*values: object) -> int:
    """Returns a 64-bit hash that is never 0."""
    return int.from_bytes(hashlib.blake2b(ascii(values).encode(), digest_size=8).digest(), "little") | 1


def write_at(descriptor: int, data: bytes, offset: int) -> None:
    """Writes all of `data`. After a short write, the next call raises the underlying error."""
    while data:
        written = os.pwrite(descriptor, data, offset)
        data = data[written:]
        offset += written


@contextlib.contextmanager
def resume(path: Path, folder: ImageFolder, sides: tuple[int, int], keys: list[int]) -> Iterator[PartialFile]:
    """Opens or creates the file for training and test images with these sides, and locks it until the block ends.

    If images were added or removed, the finished ones are copied to a file that replaces it.
    """
    layout = f"{digest(*sides, folder.train, folder.test):016x}"
    with _open_locked(path) as file:
        earlier = _read_earlier(file, path)
        if earlier and earlier.layout == layout:
            yield earlier
            return
        finished = {}  # {key: number in the earlier file}
        if earlier:
            finished = {key: number for number, key in enumerate(earlier.keys.tolist()) if key}
        if finished and finished.keys().isdisjoint(keys):
            raise Error(f"{path} was started with other images or sizes: remove it to start again")
        replacement = path.with_suffix(".rebuild")
        with _open_locked(replacement) as rebuilt:
            try:
                partial = _create(rebuilt, folder, sides, layout)
                kept = {number: key for number, key in enumerate(keys) if key in finished}
                if earlier:
                    for number, key in kept.items():
                        write_at(partial.descriptor, earlier.read(finished[key]), partial.slot(number).offset)
                partial.commit(kept)
                replacement.replace(path)
            finally:
                replacement.unlink(missing_ok=True)
            file.close()  # frees the space of the replaced file
            yield partial


def _read_earlier(file: BinaryIO, path: Path) -> PartialFile | None:
    if not path.stat().st_size:
        return None
    try:
        return PartialFile(file)
    except (OSError, KeyError):
        raise Error(f"{path} cannot be resumed: remove it to start again") from None


def _create(file: BinaryIO, folder: ImageFolder, sides: tuple[int, int], layout: str) -> PartialFile:
    """Writes everything but the pixels."""
    count = len(folder.train) + len(folder.test)
    write_at(file.fileno(), bytes((1 << 16) + 16 * count), 0)  # a trial, since h5py cannot recover from a full disk
    file.truncate(0)
    with h5py.File(file, "w", alignment_threshold=1 << 16, alignment_interval=4096) as content:
        content.attrs["layout"] = layout
        content.attrs["classes"] = _as_lines(folder.classes)
        content["source_keys"] = np.zeros(count, np.uint64)
        if len(folder.groups) > 1:
            content.attrs["groups"] = _as_lines(folder.groups)
            content["train/groups"] = np.array([sample.group for sample in folder.train], np.int32)
        for part, samples, side in zip(PARTS, (folder.train, folder.test), sides):
            content[f"{part}/labels"] = np.array([sample.label for sample in samples], np.int32)
            allocated = h5py.h5p.create(h5py.h5p.DATASET_CREATE)
            allocated.set_alloc_time(h5py.h5d.ALLOC_TIME_EARLY)
            shape = (len(samples), side, side, 3)
            content.create_dataset(f"{part}/images", shape, np.uint8, dcpl=allocated, fill_time="never")
    return PartialFile(file)


def _as_lines(names: list[str]) -> str:
    return "\n".join(names).encode(errors="backslashreplace").decode()


def _open_locked(path: Path) -> BinaryIO:
    """Opens or creates a file and locks it against other runs."""
    file = os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT, 0o666), "r+b", buffering=0)
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise Error(f"{path} is open in another program") from None
    except OSError:
        pass  # some cluster file systems have no locks
    if not os.path.samestat(os.fstat(file.fileno()), os.stat(path)):
        raise Error(f"{path} was replaced by another program")
    return file
