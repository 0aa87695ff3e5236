"""Rebuilds splits of Fashion-MNIST and CIFAR-10 that papers drew with NumPy's generator, as files for `--skew file:`.

A sweep asks for them with `skew = "split:dpa-0.1"`, and a user with `skewbench data split --published dpa-0.1`.
The order of the random draws is the authors' and must not change.
"""

from __future__ import annotations

import contextlib
import gzip
import io
import itertools
import re
import zlib
from pathlib import Path

import numpy as np
from numpy.random import RandomState

from skewbench import Error, atomic_file, paths
from skewbench.data import fetch
from skewbench.hdf5_file import open_hdf5, write_attributes, write_dataset

CLASSES = 10
GROUP = 10  # workers that share a pool of samples in DPA's splits
MAX_DRAWS = 100_000

Shards = list[np.ndarray]  # the sample indices of each worker


def _dirichlet(
    random: RandomState, labels: np.ndarray, samples: np.ndarray, workers: int, alpha: float, smallest: int
) -> Shards:
    """Divides each class in Dirichlet proportions among the workers that still have less than an equal part.

    It draws again until every worker has `smallest` samples.
    """
    classes = [samples[labels[samples] == label] for label in range(CLASSES)]
    for _ in range(MAX_DRAWS):
        sizes = np.zeros(workers, dtype=int)
        cuts = []
        for members in classes:
            weights = random.dirichlet([alpha] * workers) * (sizes < len(samples) / workers)
            # If all weights underflow, the authors' code cuts at NaN, which gives the class to the last worker.
            ends = np.cumsum(weights / weights.sum()) if weights.sum() > 0 else np.zeros(workers)
            cuts.append((ends[:-1] * len(members)).astype(int))
            sizes += np.diff([0, *cuts[-1], len(members)])
        if sizes.min() >= smallest:
            parts_by_class = map(np.split, classes, cuts)
            return [np.concatenate(parts) for parts in zip(*parts_by_class)]
    raise Error(f"none of {MAX_DRAWS} draws with alpha {alpha:g} gives each of {workers} workers {smallest} samples")


def _grouped_dirichlet(random: RandomState, labels: np.ndarray, workers: int, alpha: float) -> np.ndarray:
    """Divides a pool of samples within each group of workers. Returns all samples, ordered by their worker."""
    firsts = range(0, workers, GROUP)
    pool_size = int(GROUP / workers * len(labels))
    pools = np.split(random.permutation(len(labels)), pool_size * np.arange(1, len(firsts)))
    shards = []
    for first, pool in zip(firsts, pools):
        members = min(GROUP, workers - first)
        shards += _dirichlet(random, labels, pool, members, alpha, smallest=max(1, len(pool) // (2 * members)))
    return np.concatenate(shards)


def dpa(random: RandomState, labels: np.ndarray, workers: int, alpha: float) -> Shards:
    """The exact shards of DPA, Global Update Tracking and RelaySum: Dirichlet within groups, then equal cuts."""
    if len(labels) % workers:
        raise Error(f"this split needs a number of workers that divides {len(labels)} samples, not {workers}")
    return np.split(_grouped_dirichlet(random, labels, workers, alpha), workers)


def qgm(random: RandomState, labels: np.ndarray, workers: int, alpha: float) -> Shards:
    """The exact shards of Quasi-Global Momentum: as dpa(), but the samples that equal cuts leave over are dropped."""
    shard_size = int(1 / workers * len(labels))  # rounded as by the authors
    return np.split(_grouped_dirichlet(random, labels, workers, alpha)[: workers * shard_size], workers)


def niid_dirichlet(random: RandomState, labels: np.ndarray, workers: int, alpha: float) -> Shards:
    """Unequal shards by the Dirichlet rule of NIID-Bench. The draws are our own."""
    return _dirichlet(random, labels, random.permutation(len(labels)), workers, alpha, smallest=10)


def niid_classes(random: RandomState, labels: np.ndarray, workers: int, count: float) -> Shards:
    """The rule "#C=count" of NIID-Bench: worker i has class i and draws the others. The draws are our own."""
    if count not in range(1, CLASSES + 1) or workers < CLASSES:
        raise Error(
            f"the rule niid-classes needs 1 to {CLASSES} classes and {CLASSES} workers or more, "
            f"not {count:g} and {workers}"
        )
    held = []  # the classes of each worker
    for worker in range(workers):
        offsets = np.append(0, 1 + random.permutation(CLASSES - 1))
        held.append((worker + offsets[: int(count)]) % CLASSES)
    parts = []  # of each class, one for each worker that holds it
    for label in range(CLASSES):
        members = random.permutation(np.flatnonzero(labels == label))
        parts.append(np.array_split(members, np.sum(np.equal(held, label))))
    return [np.concatenate([parts[label].pop() for label in own]) for own in held]


RULES = {"dpa": dpa, "relaysum": dpa, "qgm": qgm, "niid-dirichlet": niid_dirichlet, "niid-classes": niid_classes}
SEED_OFFSETS = {"relaysum": 100}  # epfml/relaysgd, train.py, adds this to the seed of a run
FORMS = "dpa-ALPHA, relaysum-ALPHA, qgm-ALPHA, niid-dirichlet-ALPHA, niid-classes-K"


def is_known(name: str) -> bool:
    """Returns whether a name has one of the FORMS, with a positive number."""
    rule, _, argument = name.rpartition("-")
    return rule in RULES and bool(re.fullmatch(r"\d+(\.\d+)?", argument)) and float(argument) > 0


def split(name: str, labels: np.ndarray, workers: int, seed: int) -> Shards:
    """Returns each worker's sample indices for a name such as dpa-0.1. Raises Error."""
    rule, _, argument = name.rpartition("-")
    if not is_known(name):
        raise Error(f"unknown split '{name}'; known: {FORMS}, each with a positive number")
    if not 1 <= workers <= len(labels) // 100:
        raise Error(f"a split of {len(labels)} samples needs 1 to {len(labels) // 100} workers, not {workers}")
    random = RandomState(seed + SEED_OFFSETS.get(rule, 0))
    return RULES[rule](random, labels, workers, float(argument))


def _idx_labels(path: Path) -> bytes:
    content = path.read_bytes()
    if content.startswith(b"\x1f\x8b"):
        content = gzip.decompress(content)
    return content[8:]


def _cifar10_labels(first_batch: Path) -> bytes:
    record_bytes = 1 + 32 * 32 * 3  # a label and an image
    batches = [first_batch.with_name(f"data_batch_{number}.bin") for number in range(1, 6)]
    return b"".join(batch.read_bytes()[::record_bytes] for batch in batches)


# A file's name, its reader, and the CRC-32 of the training labels. MNIST's files have the names of Fashion-MNIST's.
DATASETS = {
    "fashion_mnist": ("train?labels*", _idx_labels, 0x2ED6E46A),
    "cifar10": ("data_batch_1.bin", _cifar10_labels, 0x4EE6AC62),
}


def read_labels(dataset: str, data: Path | str | None = None) -> np.ndarray:
    """Returns the training labels from below `data`, or from the folders of data_folder.h. Raises Error."""
    if dataset not in DATASETS:
        raise Error(f"published splits exist for {' and '.join(DATASETS)}, not for {dataset}")
    pattern, read, checksum = DATASETS[dataset]
    places: list[Path | str] = [
        paths.BUILD / "share/datasets",
        fetch.user_folder(),
        "/usr/local/share/datasets",
        "/usr/share/datasets",
    ]
    if data:
        places = [data]
    for depth, place in itertools.product(range(4), places):
        for path in Path(place).glob("*/" * depth + pattern):
            with contextlib.suppress(OSError, EOFError, zlib.error):
                labels = read(path)
                if zlib.crc32(labels) == checksum:
                    return np.frombuffer(labels, dtype=np.uint8)
    raise Error(
        f"the training labels of {dataset} are not in {', '.join(map(str, places))}; "
        f"run `skewbench data fetch {dataset}`, or name their folder with --data"
    )


def write(
    path: Path,
    name: str,
    dataset: str,
    workers: int,
    seed: int,
    data: Path | str | None = None,
    overwrite: bool = False,
) -> None:
    """Writes the published split of that name. Raises Error."""
    labels = read_labels(dataset, data)
    write_shards(path, split(name, labels, workers, seed), labels, dataset, name, seed, overwrite)


def write_shards(
    path: Path, shards: Shards, labels: np.ndarray | None, dataset: str, spec: str, seed: int, overwrite: bool = False
) -> None:
    """Writes a split atomically, as partition_file.h defines. Its checksum covers the shards, not the HDF5 bytes."""
    indices = np.concatenate(shards).astype("<i8")
    offsets = np.cumsum([0, *map(len, shards)]).astype("<i8")
    if labels is None:
        histogram = [np.array([len(shard)]) for shard in shards]
    else:
        classes = int(labels.max()) + 1
        histogram = [np.bincount(labels[shard], minlength=classes) for shard in shards]
    content = io.BytesIO()  # HDF5 crashes on a file that a full disk keeps it from closing
    with open_hdf5(content, "w") as file:
        write_dataset(file, "indices", indices)
        write_dataset(file, "offsets", offsets)
        write_dataset(file, "histogram", np.array(histogram))
        write_attributes(
            file,
            schema="skewbench-partition",
            schema_version=1,
            dataset=dataset,
            spec=spec,
            seed=seed,
            workers=len(shards),
            content_crc32=f"{zlib.crc32(indices.tobytes() + offsets.tobytes()):08x}",
        )
    with atomic_file.writing(path, overwrite=overwrite) as partial:
        partial.write_bytes(content.getbuffer())
