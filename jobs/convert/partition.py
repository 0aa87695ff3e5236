"""Converts lists of sample indices to the shards of `--skew file:`."""

from __future__ import annotations

import math
import re
from pathlib import Path
from typing import Any

import numpy as np

from skewbench import Error
from skewbench.jobs.convert import reading
from skewbench.jobs.convert.reading import Ambiguous, examples
from skewbench.jobs.graphs import programs

PADDING = -1
MAX_INDEX = 2**53  # floats are exact up to here
NOT_A_CLIENT = re.compile(r"train|test|label|offsets|indices|sizes|counts", re.IGNORECASE)


def read_labels(dataset: str, data: Path | None) -> tuple[str, np.ndarray | None]:
    """Returns a dataset's canonical name and training labels. Those of a task's own data are unknown."""
    if dataset.lower() == "own":
        return "own", None
    folder = ["--data", data] if data else []
    name, labels = programs.output("partition", "--labels", "--dataset", dataset, *folder).splitlines()
    return name, np.array(labels.split(), dtype=int)


def select(content: Any, keys: tuple[str, ...]) -> Any:
    """Follows each key, at the top of the file or else within every client. Raises Error."""
    for key in keys:
        entries = _by_name(content)
        if key in entries:
            content = entries[key]
        elif all(isinstance(entry, dict) and key in entry for entry in entries.values()):
            content = {name: entry[key] for name, entry in entries.items()}
        else:
            raise Error(f"it has no key '{key}', but {examples(entries)}")
    return content


def convert(content: Any, labels: np.ndarray | None, one_based: bool, notes: list[str]) -> list[np.ndarray]:
    """Returns the sample indices of each worker, and adds every change to `notes`. Raises Error."""
    is_leaf = isinstance(content, dict) and "user_data" in content
    clients = _leaf_clients(content, labels, notes) if is_leaf else _clients(content, labels, notes)
    shards = {name: _indices(name, clients[name], one_based) for name in reading.in_worker_order(clients)}
    padding = sum(len(clients[name]) - len(shard) for name, shard in shards.items())
    if padding:
        notes.append(f"Dropped entries of {PADDING}, null or NaN, as padding: {padding}.")
    empty = [name for name, shard in shards.items() if not len(shard)]
    if len(empty) == len(shards):
        raise Error("it has no sample index")
    if empty:
        notes.append(f"Dropped clients without samples: {examples(empty)}.")
    shards = {name: shard for name, shard in shards.items() if len(shard)}
    _check_coverage(np.concatenate(list(shards.values())), labels, one_based, notes)
    if is_leaf and labels is not None:
        _check_leaf_labels(shards, select(content, ("user_data", "y")), labels)
    reading.report_renumbering(list(shards), "clients", notes)
    sizes = [len(shard) for shard in shards.values()]
    notes.append(f"Workers: {len(shards)}. Shard size: {min(sizes)} to {max(sizes)}. Samples per epoch: {sum(sizes)}.")
    return list(shards.values())


def _by_name(content: Any) -> dict:
    if isinstance(content, list):
        return {str(number): entry for number, entry in enumerate(content)}
    if not isinstance(content, dict):
        raise Error(f"expected a list of sample indices for each client, not {content!r:.40}")
    return content


def _is_flat_list(value: Any) -> bool:
    return isinstance(value, list) and not any(isinstance(item, (list, dict)) for item in value)


def _is_padding(value: Any) -> bool:
    return value in (PADDING, None) or (isinstance(value, float) and math.isnan(value))


def _clients(content: Any, labels: np.ndarray | None, notes: list[str]) -> dict[str, list]:
    """Returns the list of each client, by its name."""
    if _is_flat_list(content):
        return _clients_of_assignment(content, labels, notes)
    entries = _by_name(content)
    metadata = [name for name, value in entries.items() if np.isscalar(value) and not re.search(r"\d", name)]
    if 0 < len(metadata) < len(entries):
        notes.append(f"Ignored keys without a list: {examples(metadata)}.")
        entries = {name: value for name, value in entries.items() if name not in metadata}
    values = list(entries.values())
    if len(values) == 1 and (not _is_flat_list(values[0]) or reading.repeated(values[0])):
        return _clients(values[0], labels, notes)  # a wrapper, as in an .npz file of one array
    patterns = {re.sub(r"\d+", "0", name) for name in entries}
    has_sections = len(patterns) > 1 and any(map(NOT_A_CLIENT.search, patterns))
    if not has_sections and all(map(_is_flat_list, values)):
        return entries
    if not has_sections and all(isinstance(value, dict) for value in values):
        entries = values[0]
    keys = [key for key, value in entries.items() if isinstance(value, (list, dict))]
    if not keys:
        raise Error(f"it has no list of sample indices under {examples(entries)}")
    choices = [["--key", key] for key in keys]
    raise Ambiguous(f"the training indices may be under {examples(keys)}", *choices[: reading.MAX_EXAMPLES])


def _clients_of_assignment(owners: list, labels: np.ndarray | None, notes: list[str]) -> dict[str, list]:
    if not reading.repeated(owners) or (labels is not None and len(owners) != len(labels)):
        raise Error(f"it is one list of {len(owners)} values; expected a list per client, or a client for every sample")
    notes.append("Read one list as the client of each sample.")
    clients: dict[str, list] = {}
    for sample, owner in enumerate(owners):
        if not _is_padding(owner):
            clients.setdefault(str(owner), []).append(sample)
    return clients


def _leaf_clients(content: dict, labels: np.ndarray | None, notes: list[str]) -> dict[str, list]:
    """LEAF's format has samples, not indices. If they are file names, only the labels can confirm their numbers."""
    clients = select(content, ("user_data", "x"))
    if labels is None:
        return clients
    notes.append("Took the first number of each LEAF sample as its index. All labels match.")
    for samples in clients.values():
        for position, sample in enumerate(samples):
            number = re.search(r"\d+", Path(sample).name) if isinstance(sample, str) else None
            if number:
                samples[position] = int(number[0])
    return clients


def _check_leaf_labels(shards: dict[str, np.ndarray], stated: dict[str, list], labels: np.ndarray) -> None:
    for name, shard in shards.items():
        if len(shard) != len(stated[name]):
            raise Error(f"client {name} has {len(shard)} samples, but {len(stated[name])} labels")
        for sample, label in zip(shard, stated[name]):
            if label not in (labels[sample], str(labels[sample])):
                raise Error(f"it gives sample {sample} the label {label}, but the dataset has {labels[sample]}")


def _indices(client: str, values: list, one_based: bool) -> np.ndarray:
    first = int(one_based)
    indices = []
    for value in values:
        if _is_padding(value):
            continue
        number = float(value) if reading.is_number(str(value)) else np.nan
        if not (first <= number < MAX_INDEX and number.is_integer()):
            raise Error(f"client {client} has {value!r:.40}, which is not a sample index counted from {first}")
        indices.append(int(number) - first)
    return np.array(indices, dtype=np.int64)


def _check_coverage(indices: np.ndarray, labels: np.ndarray | None, one_based: bool, notes: list[str]) -> None:
    used, counts = np.unique(indices, return_counts=True)
    if used.tolist() == [0, 1] and len(indices) > 2:
        raise Error("it has only zeros and ones; turn each client's mask into indices with numpy.flatnonzero()")
    if len(used) < len(indices):
        notes.append(f"Samples that are listed repeatedly, and stay so: {np.sum(counts > 1)}.")
    if labels is None:
        return
    if used[-1] >= len(labels):
        message = f"it has the index {used[-1] + one_based}, but the dataset has {len(labels)} training samples"
        if used[0] > 0 and used[-1] == len(labels) and not one_based:
            raise Ambiguous(message, ["--one-based"])
        raise Error(message)
    if len(used) < len(labels):
        notes.append(f"Samples on no worker: {len(labels) - len(used)} of {len(labels)}.")
