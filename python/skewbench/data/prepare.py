"""Converts a folder of images to one HDF5 file for --dataset file:NAME. An interrupted conversion resumes."""

from __future__ import annotations

import collections
import concurrent.futures
import contextlib
import ctypes
import functools
import itertools
import multiprocessing
import os
import signal
import sys
import time
import warnings
from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, TypeVar

import numpy as np
from rich.progress import MofNCompleteColumn, Progress

from skewbench import Error
from skewbench.data.bit_depth import Range, common_scale
from skewbench.data.image_folder import ImageFolder, LabelledImage
from skewbench.data.image_pixels import archive_images, fit, read_image, read_range
from skewbench.data.partial_file import PartialFile, Slot, digest, resume, write_at

# An interruption loses at most this much work.
COMMIT_IMAGES = 512
COMMIT_SECONDS = 5

Result = TypeVar("Result")


@dataclass
class Conversion:
    """The options of `skewbench data prepare`."""

    folder: Path
    out: Path
    size: int  # side of the test images, in pixels
    resize: int  # side of the training images, and the shorter side of every image after scaling
    threads: int
    grey: bool  # whether unreadable images become grey


class Converted(NamedTuple):
    problem: str  # why the image could not be read; usually empty
    changes: list[str]


def prepare(conversion: Conversion) -> None:
    """Writes the file, which is called OUT.partial until it is complete. Raises Error."""
    out = conversion.out
    _require_absent(out)
    if not out.parent.is_dir():
        raise Error(f"{out} cannot be written: there is no folder {out.parent}")
    warnings.filterwarnings("ignore", module="PIL")
    folder = ImageFolder(conversion.folder, conversion.resize)
    print(*folder.summary(), sep="\n", flush=True)
    with _reporting_lack_of_memory(conversion):
        scale, scaled_paths = _find_scale(folder, conversion)
    keys = _source_keys(folder, conversion, scale, scaled_paths)
    path = Path(f"{out}.partial")
    with resume(path, folder, (conversion.resize, conversion.size), keys) as partial:
        with _reporting_lack_of_memory(conversion):
            unreadable = _fill(partial, folder.train + folder.test, keys, conversion, scale)
        if unreadable and not conversion.grey:
            raise Error(
                f"{unreadable} of {len(keys)} images cannot be read: replace or remove them or add --grey, then resume"
            )
        partial.finish()
        _require_absent(out)
        path.rename(out)


def _require_absent(path: Path) -> None:
    if os.path.lexists(path):
        raise Error(f"{path} already exists and will not be overwritten")


@contextlib.contextmanager
def _reporting_lack_of_memory(conversion: Conversion) -> Iterator[None]:
    try:
        yield
    except (MemoryError, concurrent.futures.BrokenExecutor):
        raise Error(
            f"a process was killed or ran out of memory with --threads {conversion.threads}; "
            "the same command resumes, with any --threads"
        ) from None


def _find_scale(folder: ImageFolder, conversion: Conversion) -> tuple[Range, set[str]]:
    """Returns the scale of the 16-bit images, and their paths. Of other images it reads only the header."""
    paths = [sample.path for sample in folder.train + folder.test if sample.index is None]
    with contextlib.closing(_map(read_range, [folder.root / path for path in paths], conversion.threads)) as ranges:
        used = {path: each for path, each in zip(paths, ranges) if each}
    return common_scale(list(used.values()), len(paths)), set(used)


def _source_keys(folder: ImageFolder, conversion: Conversion, scale: Range, scaled_paths: set[str]) -> list[int]:
    """Returns a key for each image, which changes with its file, the requested sizes and the scale that it gets."""
    cached_stat = functools.lru_cache(1)(lambda path: os.stat(folder.root / path))  # an archive holds many images
    keys = []
    for samples, side in ((folder.train, conversion.resize), (folder.test, conversion.size)):
        for sample in samples:
            status = cached_stat(sample.path)
            source = (sample.path, sample.index, status.st_size, status.st_mtime_ns, conversion.resize, side)
            keys.append(digest(*source, *scale) if sample.path in scaled_paths else digest(*source))
    return keys


def _fill(
    partial: PartialFile, samples: list[LabelledImage], keys: list[int], conversion: Conversion, scale: Range
) -> int:
    """Converts the missing images and shows the progress. Returns the number of unreadable ones."""
    missing = np.flatnonzero(partial.keys != np.array(keys, np.uint64)).tolist()
    present = len(samples) - len(missing)
    if present:
        print(f"{present} images are already converted", flush=True)
    partial.commit({number: 0 for number in missing if partial.keys[number]})  # their files have changed
    work = [(samples[number], partial.slot(number)) for number in missing]
    if samples[0].index is None:
        results = _map(
            functools.partial(_convert_file, partial.descriptor, conversion, scale), work, conversion.threads
        )
    else:
        results = _convert_archives(partial.descriptor, conversion, work)

    unreadable = 0
    changes: collections.Counter[str] = collections.Counter()
    written: dict[int, int] = {}
    committed = time.monotonic()
    # Without a thread that refreshes it, because the converting processes are forked.
    progress = Progress(*Progress.get_default_columns(), MofNCompleteColumn(), auto_refresh=False)
    with progress, contextlib.closing(results), contextlib.ExitStack() as at_end:
        at_end.callback(partial.commit, written)
        bar = progress.add_task("images", total=len(samples), completed=present)
        for number, converted in zip(missing, results):
            progress.advance(bar)
            changes.update(converted.changes)
            if converted.problem:
                unreadable += 1
                print(converted.problem + ("; replaced with grey" if conversion.grey else ""), file=sys.stderr)
            else:
                written[number] = keys[number]
            if len(written) == COMMIT_IMAGES or time.monotonic() - committed >= COMMIT_SECONDS:
                partial.commit(written)
                written.clear()
                committed = time.monotonic()
                progress.refresh()
    for change, count in sorted(changes.items()):
        print(f"{count} images were {change}")
    return unreadable


def _map(function: Callable[..., Result], work: Sequence, threads: int) -> Generator[Result, None, None]:
    """Yields in order. It uses processes, because small images spend much of their time in the interpreter."""
    count = max(1, min(threads, len(work)))
    pool: concurrent.futures.Executor
    try:
        context = multiprocessing.get_context("fork")
        pool = concurrent.futures.ProcessPoolExecutor(count, context, _end_with_parent, (os.getpid(),))
    except (OSError, NotImplementedError):  # /dev/shm has no room for semaphores
        pool = concurrent.futures.ThreadPoolExecutor(count)
    chunk = min(32, 1 + len(work) // (16 * count))
    try:
        yield from pool.map(function, work, chunksize=chunk)
    finally:
        pool.shutdown(cancel_futures=True)


def _convert_file(descriptor: int, conversion: Conversion, scale: Range, item: tuple[LabelledImage, Slot]) -> Converted:
    """Writes one image, or grey if it cannot be read."""
    sample, slot = item
    try:
        image, changes = read_image(conversion.folder / sample.path, scale)
    except Error as error:
        write_at(descriptor, b"\x80" * slot.bytes, slot.offset)
        return Converted(str(error), [])
    write_at(descriptor, fit(image, conversion.resize, slot.side).tobytes(), slot.offset)
    return Converted("", changes)


def _convert_archives(
    descriptor: int, conversion: Conversion, work: list[tuple[LabelledImage, Slot]]
) -> Generator[Converted, None, None]:
    """Converts in order, with one archive in memory at a time."""
    for (path, side), items in itertools.groupby(work, key=_archive_key):
        images = archive_images(conversion.folder / path, conversion.resize, side)
        for sample, slot in items:
            write_at(descriptor, images[sample.index].tobytes(), slot.offset)
            yield Converted("", [])
        del images  # before the next archive is read


def _archive_key(item: tuple[LabelledImage, Slot]) -> tuple[str, int]:
    sample, slot = item
    return sample.path, slot.side


def _end_with_parent(parent: int) -> None:
    """Makes the kernel kill this process when its parent dies, and leaves Ctrl-C to the parent."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    ctypes.CDLL(None).prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG
    if os.getppid() != parent:
        os._exit(1)
