"""Converts a folder of images to one HDF5 file for --dataset file:NAME. After an interruption, the same command resumes."""

import argparse
import collections
import concurrent.futures
import contextlib
import ctypes
import datetime
import fcntl
import functools
import hashlib
import itertools
import multiprocessing
import os
import signal
import sys
import time
import warnings
import zlib
from pathlib import Path

import h5py
import numpy as np

from skewbench.jobs.run import launch  # before h5py: see analysis/__init__.py
from skewbench.partitions.tools.image_folder import ImageFolder
from skewbench.partitions.tools.image_pixels import DataError, archive_images, fit, read_image
from skewbench.paths import ROOT

PARTS = ("train", "test")
COMMIT_EVERY = 512  # images


def write_at(descriptor, data, offset):
    """Writes all of `data`. After a short write, the next call raises the underlying error."""
    while data:
        written = os.pwrite(descriptor, data, offset)
        data, offset = data[written:], offset + written


def open_locked(path):
    """Opens or creates a file and locks it against other runs."""
    file = open(os.open(path, os.O_RDWR | os.O_CREAT, 0o666), "r+b", buffering=0)
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise DataError(f"{path} is open in another program") from None
    except OSError:
        pass  # some cluster file systems have no locks
    if not os.path.samestat(os.fstat(file.fileno()), os.stat(path)):
        raise DataError(f"{path} was replaced by another program")
    return file


class PartialFile:
    """The unfinished output. It is preallocated and pixel writes bypass HDF5, so killing the process cannot corrupt it.

    Images are numbered across train and test. `keys` identifies the source of each image that is on disk, and is 0 for the others.
    """

    def __init__(self, file):
        self.file, self.descriptor = file, file.fileno()
        with h5py.File(file) as content:
            self.layout = content.attrs["layout"]
            self.keys, self.keys_offset = content["source_keys"][()], content["source_keys"].id.get_offset()
            self.parts = [
                (images.id.get_offset(), *images.shape[:2]) for images in (content[f"{part}/images"] for part in PARTS)
            ]

    def slot(self, number):
        """Returns the offset of an image in the file and its side in pixels."""
        for offset, count, side in self.parts:
            if number < count:
                return offset + number * 3 * side * side, side
            number -= count

    def read(self, number):
        """Returns the pixels of an image."""
        offset, side = self.slot(number)
        return os.pread(self.descriptor, 3 * side * side, offset)

    def commit(self, keys):
        """Records {number: key} once the pixels of these images are on disk."""
        if keys:
            os.fdatasync(self.descriptor)
            self.keys[list(keys)] = np.array(list(keys.values()), self.keys.dtype)
            write_at(
                self.descriptor,
                self.keys[min(keys) : max(keys) + 1].tobytes(),
                self.keys_offset + min(keys) * self.keys.itemsize,
            )

    def finish(self):
        """Adds the CRC-32 of labels, groups and pixels, which names the file in a case (value_name.h)."""
        with h5py.File(self.file) as content:
            numbers = [
                content[name][()].tobytes()
                for name in ("train/labels", "train/groups", "test/labels")
                if name in content
            ]
        crc = 0
        for data in itertools.chain(numbers, map(self.read, range(len(self.keys)))):
            crc = zlib.crc32(data, crc)
        with h5py.File(self.file, "r+") as content:
            content.attrs["content_crc32"] = f"{crc:08x}"
        os.fsync(self.descriptor)


def digest(*values):
    """Returns a 64-bit hash that is never 0."""
    return int.from_bytes(hashlib.blake2b(ascii(values).encode(), digest_size=8).digest(), "little") | 1


def source_keys(folder, options):
    """Returns a key for each image, which changes with its file and with the requested sizes."""
    status = functools.lru_cache(1)(lambda path: os.stat(folder.root / path))
    return [
        digest(path, index, status(path).st_size, status(path).st_mtime_ns, options.resize, side)
        for samples, side in ((folder.train, options.resize), (folder.test, options.size))
        for path, _, _, index in samples
    ]


def create(file, folder, options, layout):
    """Writes everything but the pixels and returns the PartialFile."""
    write_at(
        file.fileno(), bytes((1 << 16) + 16 * len(folder.train + folder.test)), 0
    )  # h5py cannot recover from a full disk
    file.truncate(0)
    with h5py.File(file, "w", alignment_threshold=1 << 16, alignment_interval=4096) as content:
        content.attrs["layout"] = layout
        content.attrs["classes"] = "\n".join(folder.classes).encode(errors="backslashreplace").decode()
        content["source_keys"] = np.zeros(len(folder.train) + len(folder.test), np.uint64)
        if len(folder.groups) > 1:
            content.attrs["groups"] = "\n".join(folder.groups).encode(errors="backslashreplace").decode()
            content["train/groups"] = np.array([sample.group for sample in folder.train], np.int32)
        for part, samples, side in zip(PARTS, (folder.train, folder.test), (options.resize, options.size)):
            content[f"{part}/labels"] = np.array([sample.label for sample in samples], np.int32)
            allocated = h5py.h5p.create(h5py.h5p.DATASET_CREATE)
            allocated.set_alloc_time(h5py.h5d.ALLOC_TIME_EARLY)
            content.create_dataset(
                f"{part}/images", (len(samples), side, side, 3), np.uint8, dcpl=allocated, fill_time="never"
            )
    return PartialFile(file)


def resume(path, folder, options, keys):
    """Opens or creates the PartialFile. If images were added or removed, the finished ones are copied to a file that replaces it."""
    file, finished = open_locked(path), {}
    layout = f"{digest(options.resize, options.size, folder.train, folder.test):016x}"
    if path.stat().st_size:
        try:
            earlier = PartialFile(file)
        except (OSError, KeyError):
            raise DataError(f"{path} cannot be resumed: remove it to start again") from None
        if earlier.layout == layout:
            return earlier
        finished = {key: number for number, key in enumerate(earlier.keys.tolist()) if key}
        if finished and finished.keys().isdisjoint(keys):
            raise DataError(f"{path} was started with other images or sizes: remove it to start again")
    replacement = path.with_suffix(".rebuild")
    try:
        partial = create(open_locked(replacement), folder, options, layout)
        kept = {number: key for number, key in enumerate(keys) if key in finished}
        for number, key in kept.items():
            write_at(partial.descriptor, earlier.read(finished[key]), partial.slot(number)[0])
        partial.commit(kept)
        replacement.replace(path)
    finally:
        replacement.unlink(missing_ok=True)
    return partial


def end_with_parent(parent):
    """Makes the kernel kill this process when its parent dies, and leaves Ctrl-C to the parent."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    ctypes.CDLL(None).prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG
    if os.getppid() != parent:
        os._exit(1)


def convert_file(descriptor, options, path, slot):
    """Writes one image, or grey if it cannot be read. Returns the problem, if any, and the changes made."""
    offset, side = slot
    try:
        image, changes = read_image(options.folder / path)
    except DataError as error:
        write_at(descriptor, b"\x80" * (3 * side * side), offset)
        return str(error), []
    write_at(descriptor, fit(image, options.resize, side).tobytes(), offset)
    return None, changes


def convert_files(descriptor, options, samples, slots):
    """Yields the results of convert_file in order. Uses processes, because small images spend much of their time in the interpreter."""
    count = max(1, min(options.threads, len(samples)))
    try:
        pool = concurrent.futures.ProcessPoolExecutor(
            count, multiprocessing.get_context("fork"), end_with_parent, (os.getpid(),)
        )
    except (OSError, NotImplementedError):  # /dev/shm has no room for semaphores
        pool = concurrent.futures.ThreadPoolExecutor(count)
    try:
        yield from pool.map(
            functools.partial(convert_file, descriptor, options),
            (sample.path for sample in samples),
            slots,
            chunksize=min(32, 1 + len(samples) // (16 * count)),
        )
    finally:
        pool.shutdown(cancel_futures=True)


def convert_archives(descriptor, options, samples, slots):
    """Works like convert_files, with one archive in memory at a time."""
    for (path, side), members in itertools.groupby(zip(samples, slots), lambda pair: (pair[0].path, pair[1][1])):
        images = archive_images(options.folder / path, options.resize, side)
        for sample, (offset, _) in members:
            write_at(descriptor, images[sample.index].tobytes(), offset)
            yield None, []
        del images


def fill(partial, samples, options, keys):
    """Converts the missing images and shows the progress. Returns the number of unreadable ones."""
    missing = np.flatnonzero(partial.keys != np.array(keys, np.uint64)).tolist()
    if present := len(samples) - len(missing):
        print(f"{present} images are already converted")
    partial.commit({number: 0 for number in missing if partial.keys[number]})  # their files have changed
    convert = convert_files if samples[0].index is None else convert_archives
    results = convert(partial.descriptor, options, [samples[number] for number in missing], map(partial.slot, missing))
    unreadable, changed, written = 0, collections.Counter(), {}
    start = shown = time.monotonic()
    with contextlib.closing(results), contextlib.ExitStack() as at_end:
        at_end.callback(partial.commit, written)
        for count, (number, (problem, changes)) in enumerate(zip(missing, results), 1):
            changed.update(changes)
            if problem:
                unreadable += 1
                print(f"prepare: {problem}{'; replaced with grey' * options.grey}", file=sys.stderr)
            else:
                written[number] = keys[number]
            is_due = time.monotonic() - shown >= 5 or count == len(missing)
            if is_due or len(written) == COMMIT_EVERY:
                partial.commit(written)
                written.clear()
            if is_due:
                shown = time.monotonic()
                speed = count / (shown - start)
                left = datetime.timedelta(seconds=round((len(missing) - count) / speed))
                print(
                    f"{present + count} of {len(samples)} images, {speed:.0f} per second"
                    + (f", {left} left" if left else "")
                )
    for change, count in sorted(changed.items()):
        print(f"{count} images were {change}")
    return unreadable


def require_absent(path):
    """Raises DataError if the output already exists."""
    if os.path.lexists(path):
        raise DataError(f"{path} already exists and will not be overwritten")


def prepare(options):
    """Writes options.out, which is called OUT.partial until it is complete."""
    require_absent(options.out)
    if not options.out.parent.is_dir():
        raise DataError(f"{options.out} cannot be written: there is no folder {options.out.parent}")
    folder = ImageFolder(options.folder, options.resize)
    print(
        f"{len(folder.train)} images for training and {len(folder.test)} for testing, in {len(folder.classes)} classes"
        + f" and {len(folder.groups)} groups" * (len(folder.groups) > 1),
        *folder.omissions(),
        sep="\n",
    )
    print("classes: " + ", ".join(folder.classes[:6]) + ", ..." * (len(folder.classes) > 6))
    if untested := sorted({sample.label for sample in folder.train} - {sample.label for sample in folder.test}):
        print(f"WARNING: no test image for {len(untested)} of the classes, such as {folder.classes[untested[0]]}")
    if len(folder.classes) == 1:
        print(
            f"WARNING: {folder.classes[0]} is the only class; --from should name the folder that holds the class folders"
        )
    path, keys = Path(f"{options.out}.partial"), source_keys(folder, options)
    partial = resume(path, folder, options, keys)
    if (unreadable := fill(partial, folder.train + folder.test, options, keys)) and not options.grey:
        raise DataError(
            f"{unreadable} of {len(keys)} images cannot be read: replace or remove them or add --grey, then resume"
        )
    partial.finish()
    require_absent(options.out)
    path.rename(options.out)


def main(arguments):
    parser = argparse.ArgumentParser(prog="prepare", description=__doc__, allow_abbrev=False)
    parser.error = lambda sentence: sys.exit(f"prepare: {sentence}")
    parser.add_argument(
        "--from",
        dest="folder",
        type=Path,
        required=True,
        help="folder with one folder per class, or laid out like ImageNet, Tiny ImageNet or ImageNet-32",
    )
    parser.add_argument("--size", type=int, required=True, help="height and width of the network's input, in pixels")
    parser.add_argument(
        "--resize", type=int, help="length of the shorter side after scaling, and size of the training images [--size]"
    )
    parser.add_argument("--out", type=Path, required=True, help="file to write; must not exist")
    parser.add_argument(
        "--threads", type=int, default=launch.cores(), help="images decoded at a time [all usable cores: %(default)s]"
    )
    parser.add_argument("--grey", action="store_true", help="replace unreadable images with grey ones")
    header = (ROOT / "kernels/base/version.h").read_text()
    parser.add_argument("--version", action="version", version="skewbench " + header.split('"')[1])
    options = parser.parse_args(arguments)
    options.resize = options.size if options.resize is None else options.resize
    for name, least in (("size", 1), ("resize", options.size), ("threads", 1)):
        if not least <= getattr(options, name) <= 4095:
            parser.error(f"--{name} must be between {least} and 4095, not {getattr(options, name)}")
    sys.stdout.reconfigure(errors="backslashreplace", line_buffering=True)
    warnings.filterwarnings("ignore", module="PIL")
    try:
        prepare(options)
    except DataError as error:
        parser.error(error)
    except OSError as error:
        parser.error(f"{error.filename or options.out}: {error.strerror or error}")
    except (MemoryError, concurrent.futures.BrokenExecutor):
        parser.error(
            f"a process was killed or ran out of memory with --threads {options.threads}; rerun with any --threads to resume"
        )
    except KeyboardInterrupt:
        print("prepare: interrupted; the same command resumes", file=sys.stderr)
        sys.exit(130)


if __name__ == "__main__":
    main(sys.argv[1:])
