"""Rebuilds splits of Fashion-MNIST and CIFAR-10 that papers drew with NumPy's generator, as files for `--skew file:`.

    build/venv/bin/python partitions/tools/published_splits.py dpa-0.1 --seed 0 --workers 16 --out split.h5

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

from skewbench.paths import BUILD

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
    raise ValueError(
        f"none of {MAX_DRAWS} draws with alpha {alpha:g} gives each of {workers} workers {smallest} samples"
    )


def dpa(random, labels, workers, alpha):
    """Returns the exact shards of DPA, Global Update Tracking and RelaySum: Dirichlet within groups of ten workers, then equal cuts."""
    if len(labels) % workers:
        raise ValueError(f"this split needs a number of workers that divides {len(labels)} samples, not {workers}")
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
        raise ValueError(
            f"the rule niid-classes needs 1 to {CLASSES} classes and {CLASSES} workers or more, not {count:g} and {workers}"
        )
    held = [
        (worker + np.append(0, 1 + random.permutation(CLASSES - 1))[: int(count)]) % CLASSES
        for worker in range(workers)
    ]
    parts = [
        np.array_split(random.permutation(np.flatnonzero(labels == label)), np.sum(np.equal(held, label)))
        for label in range(CLASSES)
    ]
    return [np.concatenate([parts[label].pop() for label in own]) for own in held]


RULES = {"dpa": dpa, "relaysum": dpa, "niid-dirichlet": niid_dirichlet, "niid-classes": niid_classes}
SEED_OFFSETS = {"relaysum": 100}  # epfml/relaysgd, train.py, adds this to the seed of a run
FORMS = "dpa-ALPHA, relaysum-ALPHA, niid-dirichlet-ALPHA, niid-classes-K"


def split(name, labels, workers, seed):
    """Returns each worker's sample indices for a name such as dpa-0.1. Raises ValueError."""
    rule, _, argument = name.rpartition("-")
    if rule not in RULES or not re.fullmatch(r"\d+(\.\d+)?", argument) or float(argument) == 0:
        raise ValueError(f"unknown split '{name}'; known: {FORMS}, each with a positive number")
    if not 1 <= workers <= len(labels) // 100:
        raise ValueError(f"a split of {len(labels)} samples needs 1 to {len(labels) // 100} workers, not {workers}")
    return RULES[rule](np.random.RandomState(seed + SEED_OFFSETS.get(rule, 0)), labels, workers, float(argument))


def _idx_labels(path):
    content = path.read_bytes()
    if content.startswith(b"\x1f\x8b"):
        content = gzip.decompress(content)
    return content[8:]


def _cifar10_labels(first_batch):
    record_bytes = 1 + 32 * 32 * 3  # a label and an image
    batches = [first_batch.with_name(f"data_batch_{number}.bin") for number in range(1, 6)]
    return b"".join(batch.read_bytes()[::record_bytes] for batch in batches)


# A file's name, its reader, and the CRC-32 of the training labels. MNIST's files have the names of Fashion-MNIST's.
DATASETS = {
    "fashion_mnist": ("train?labels*", _idx_labels, 0x2ED6E46A),
    "cifar10": ("data_batch_1.bin", _cifar10_labels, 0x4EE6AC62),
}


def read_labels(dataset, data=None, build=BUILD):
    """Returns a dataset's training labels from below `data`, or from the default folders in data_folder.h. Raises ValueError."""
    if dataset not in DATASETS:
        raise ValueError(f"published splits exist for {' and '.join(DATASETS)}, not for {dataset}")
    pattern, read, checksum = DATASETS[dataset]
    user = Path(os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")) / "skewbench"
    places = (
        [Path(data)]
        if data
        else [Path(share, "datasets") for share in (Path(build, "share"), user, "/usr/local/share", "/usr/share")]
    )
    for path in (path for depth in range(4) for place in places for path in place.glob("*/" * depth + pattern)):
        with contextlib.suppress(OSError, EOFError, zlib.error):
            labels = read(path)
            if zlib.crc32(labels) == checksum:
                return np.frombuffer(labels, dtype=np.uint8)
    advice = f"run make data DATASET={dataset}, or " if dataset == "cifar10" else ""
    raise ValueError(
        f"the training labels of {dataset} are not in {', '.join(map(str, places))}; {advice}name their folder with --data"
    )


def write(path, name, dataset, labels, workers, seed):
    """Writes a split atomically, in the format of partition_file.h. Its checksum covers the shards, not the HDF5 bytes."""
    shards = split(name, labels, workers, seed)
    indices, offsets = np.concatenate(shards).astype("<i8"), np.cumsum([0, *map(len, shards)]).astype("<i8")
    path.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=path.parent) as folder:
        with h5py.File(Path(folder, path.name), "w") as file:
            file.update(
                indices=indices,
                offsets=offsets,
                histogram=[np.bincount(labels[shard], minlength=CLASSES) for shard in shards],
            )
            file.attrs.update(
                schema="skewbench-partition",
                schema_version=1,
                dataset=dataset,
                spec=name,
                seed=seed,
                workers=workers,
                content_crc32=f"{zlib.crc32(indices.tobytes() + offsets.tobytes()):08x}",
            )
        os.replace(Path(folder, path.name), path)


def main():
    """Writes the split given on the command line."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("split", help=FORMS)
    parser.add_argument("--seed", type=int, default=0, help="seed of the run; DPA used 0 to 2, and RelaySum 1 to 3 [0]")
    parser.add_argument("--dataset", default="fashion_mnist", help=f"{' or '.join(DATASETS)} [fashion_mnist]")
    parser.add_argument("--workers", type=int, default=16, help="number of workers [16]")
    parser.add_argument("--data", help="folder of the dataset")
    parser.add_argument("--out", type=Path, required=True, help="file to write; must not exist")
    options = parser.parse_args()
    try:
        if options.out.exists():
            raise ValueError(f"{options.out} already exists and will not be overwritten")
        labels = read_labels(options.dataset, options.data)
        write(options.out, options.split, options.dataset, labels, options.workers, options.seed)
    except (ValueError, OSError) as error:
        sys.exit(f"published_splits: {error}")


if __name__ == "__main__":
    main()
