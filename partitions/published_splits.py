"""Rebuilds splits of Fashion-MNIST that papers drew with NumPy's generator, as files for `--skew file:`.

    build/venv/bin/python partitions/published_splits.py dpa-0.1 --seed 0 --workers 16 --out split.h5

A sweep needs no such call: `skew = "split:dpa-0.1"` gives each case the file of its seed (jobs/sweeps.md).
"""

import argparse
import contextlib
import gzip
import os
import re
import sys
import tempfile
import zlib
from pathlib import Path

import h5py
import numpy as np

DATASET, LABELS_CRC = "fashion_mnist", 0x2ED6E46A  # the checksum distinguishes it from MNIST, which has the same file name
CLASSES, GROUP, MAX_DRAWS = 10, 10, 100_000


def _dirichlet(random, labels, samples, workers, alpha, smallest):
    """Divides each class of `samples` in Dirichlet proportions among the workers that still have less than an equal part.
    Draws again until every worker has `smallest` samples."""
    classes = [samples[labels[samples] == label] for label in range(CLASSES)]
    for _ in range(MAX_DRAWS):
        sizes, cuts = np.zeros(workers, dtype=int), []
        for members in classes:
            weights = random.dirichlet([alpha] * workers) * (sizes < len(samples) / workers)
            # If all weights underflow, the authors' code cuts at NaN, which gives the class to the last worker.
            ends = np.cumsum(weights / weights.sum()) if weights.sum() > 0 else np.zeros(workers)
            cuts.append((ends[:-1] * len(members)).astype(int))
            sizes += np.diff([0, *cuts[-1], len(members)])
        if sizes.min() >= smallest:
            return [np.concatenate(parts) for parts in zip(*map(np.split, classes, cuts))]
    raise ValueError(f"none of {MAX_DRAWS} draws with alpha {alpha:g} gives each of {workers} workers {smallest} samples")


def dpa(random, labels, workers, alpha):
    """Returns the exact shards of DPA and Global Update Tracking: Dirichlet within groups of ten workers, then equal cuts."""
    if len(labels) % workers:
        raise ValueError(f"the rule dpa needs a number of workers that divides {len(labels)} samples, not {workers}")
    firsts, shards = range(0, workers, GROUP), []
    pools = np.split(random.permutation(len(labels)), int(GROUP / workers * len(labels)) * np.arange(1, len(firsts)))
    for first, pool in zip(firsts, pools):
        members = min(GROUP, workers - first)
        shards += _dirichlet(random, labels, pool, members, alpha, max(1, len(pool) // (2 * members)))
    return np.split(np.concatenate(shards), workers)


def niid_dirichlet(random, labels, workers, alpha):
    """Returns unequal shards by the Dirichlet rule of NIID-Bench. The draws are our own."""
    return _dirichlet(random, labels, random.permutation(len(labels)), workers, alpha, smallest=10)


def niid_classes(random, labels, workers, count):
    """Returns shards by the rule "#C=count" of NIID-Bench: worker i has class i and draws the others. The draws are our own."""
    if count not in range(1, CLASSES + 1) or workers < CLASSES:
        raise ValueError(f"the rule niid-classes needs 1 to {CLASSES} classes and {CLASSES} workers or more, not {count:g} and {workers}")
    held = [(worker + np.append(0, 1 + random.permutation(CLASSES - 1))[:int(count)]) % CLASSES for worker in range(workers)]
    parts = [np.array_split(random.permutation(np.flatnonzero(labels == label)), np.sum(np.equal(held, label))) for label in range(CLASSES)]
    return [np.concatenate([parts[label].pop() for label in own]) for own in held]


RULES = {"dpa": dpa, "niid-dirichlet": niid_dirichlet, "niid-classes": niid_classes}
FORMS = "dpa-ALPHA, niid-dirichlet-ALPHA, niid-classes-K"


def split(name, labels, workers, seed):
    """Returns each worker's sample indices for a name such as dpa-0.1. Raises ValueError."""
    rule, _, argument = name.rpartition("-")
    if rule not in RULES or not re.fullmatch(r"\d+(\.\d+)?", argument) or float(argument) == 0:
        raise ValueError(f"unknown split '{name}'; known: {FORMS}, each with a positive number")
    if not 1 <= workers <= len(labels) // 100:
        raise ValueError(f"a split of {len(labels)} samples needs 1 to {len(labels) // 100} workers, not {workers}")
    return RULES[rule](np.random.RandomState(seed), labels, workers, float(argument))


def read_labels(data=None, build=Path(__file__).resolve().parent.parent / "build"):
    """Returns the training labels from below `data`, or from the default folders in data_folder.h. Raises ValueError."""
    user = Path(os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")) / "skewbench"
    places = [Path(data)] if data else [Path(share, "datasets") for share in (Path(build, "share"), user, "/usr/local/share", "/usr/share")]
    for path in (path for depth in range(4) for place in places for path in place.glob("*/" * depth + "train?labels*")):
        with contextlib.suppress(OSError, EOFError, zlib.error):
            content = path.read_bytes()
            labels = (gzip.decompress(content) if content.startswith(b"\x1f\x8b") else content)[8:]
            if zlib.crc32(labels) == LABELS_CRC:
                return np.frombuffer(labels, dtype=np.uint8)
    raise ValueError(f"the training labels of {DATASET} are not in {', '.join(map(str, places))}; specify their folder with --data")


def write(path, name, labels, workers, seed):
    """Writes a split atomically, in the format of partition_file.h. Its checksum covers the shards, not the HDF5 bytes."""
    shards = split(name, labels, workers, seed)
    indices, offsets = np.concatenate(shards).astype("<i8"), np.cumsum([0, *map(len, shards)]).astype("<i8")
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=path.parent) as folder:
        with h5py.File(Path(folder, path.name), "w") as file:
            file.update(indices=indices, offsets=offsets, histogram=[np.bincount(labels[shard], minlength=CLASSES) for shard in shards])
            file.attrs.update(schema="skewbench-partition", schema_version=1, dataset=DATASET, spec=name, seed=seed, workers=workers,
                              content_crc32=f"{zlib.crc32(indices.tobytes() + offsets.tobytes()):08x}")
        os.replace(Path(folder, path.name), path)


def main():
    """Writes the split given on the command line."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("split", help=FORMS)
    parser.add_argument("--seed", type=int, default=0, help="seed of NumPy's RandomState; DPA used 0, 1 and 2 [0]")
    parser.add_argument("--workers", type=int, default=16, help="number of workers [16]")
    parser.add_argument("--data", help="folder of the dataset")
    parser.add_argument("--out", type=Path, required=True, help="file to write; must not exist")
    options = parser.parse_args()
    try:
        if options.out.exists():
            raise ValueError(f"{options.out} already exists and will not be overwritten")
        write(options.out, options.split, read_labels(options.data), options.workers, options.seed)
    except (ValueError, OSError) as error:
        sys.exit(f"published_splits: {error}")


if __name__ == "__main__":
    main()
