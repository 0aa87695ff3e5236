"""Converts lists of sample indices to the shards of `--skew file:`."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from skewbench import Error
from skewbench.data.convert import reading
from skewbench.data.convert.reading import Ambiguous
from skewbench.data.graphs import programs
from skewbench.names import first_few

PADDING = -1
MAX_CHOICES = 3  # that an error offers from a longer list
MAX_INDEX = 2**53  # floats are exact up to here
TABLE_HINT = "a table of samples and their clients needs --columns"


@dataclass(frozen=True)
class Options:
    """The options of `skewbench convert partition` that say how to read a file."""

    clients: str | None
    columns: tuple[str, str] | None
    one_based: bool | None
    zero_padded: bool
    allow_repeats: bool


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
            raise Error(f"it has no key '{key}', but {first_few(entries)}")
    return content


def convert(content: Any, labels: np.ndarray | None, options: Options, notes: list[str]) -> list[np.ndarray]:
    """Returns the sample indices of each worker, and adds every change to `notes`. Raises Error."""
    is_leaf = isinstance(content, dict) and "user_data" in content
    clients = _leaf_clients(content, labels, notes) if is_leaf else _clients(content, labels, options, notes)
    if options.zero_padded:
        _drop_trailing_zeros(clients, notes)
    shards = {name: _indices(name, clients[name], bool(options.one_based)) for name in reading.in_worker_order(clients)}
    padding = sum(len(clients[name]) - len(shard) for name, shard in shards.items())
    if padding:
        notes.append(f"Dropped entries of {PADDING}, null or NaN, as padding: {padding}.")
    empty = [name for name, shard in shards.items() if not len(shard)]
    if len(empty) == len(shards):
        raise Error("it has no sample index")
    if empty:
        notes.append(f"Dropped clients without samples: {first_few(empty)}.")
    shards = {name: shard for name, shard in shards.items() if len(shard)}
    _check_repeats(list(shards.values()), options, notes)
    used = np.unique(np.concatenate(list(shards.values())))
    has_known_base = options.one_based is not None or _is_flat_list(content) or (is_leaf and labels is not None)
    if used[0] > 0 and not has_known_base:
        raise Ambiguous("no client has sample 0, so it may count from 1", ["--one-based"], ["--zero-based"])
    if labels is not None:
        _check_coverage(used, len(labels), bool(options.one_based), notes)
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


def _may_hold_clients(value: Any) -> bool:
    """A list without repeats is the samples of one client. With them, it may be the client of each sample."""
    return not _is_flat_list(value) or bool(reading.repeated(value))


def _is_padding(value: Any) -> bool:
    return value in (PADDING, None) or (isinstance(value, float) and math.isnan(value))


def _clients(content: Any, labels: np.ndarray | None, options: Options, notes: list[str]) -> dict[str, list]:
    """Returns the list of each client, by its name."""
    if _is_flat_list(content):
        return _clients_from_assignment(content, labels, notes)
    entries = _by_name(content)
    metadata = [name for name, value in entries.items() if np.isscalar(value) and not re.search(r"\d", name)]
    if 0 < len(metadata) < len(entries):
        notes.append(f"Ignored keys without a list: {first_few(metadata)}.")
        entries = {name: value for name, value in entries.items() if name not in metadata}
    if options.clients is not None:
        entries = _matching(entries, options.clients, notes)
    values = list(entries.values())
    if len(values) == 1 and _may_hold_clients(values[0]):
        return _clients(values[0], labels, options, notes)  # a wrapper, as in an .npz file of one array
    if options.columns:
        return _clients_from_columns(_columns(entries), *options.columns)
    if options.clients is None:
        _check_names(entries)
    if all(map(_is_flat_list, values)):
        return entries
    if all(isinstance(value, dict) for value in values):
        entries = values[0]
    keys = [key for key, value in entries.items() if isinstance(value, (list, dict))]
    if not keys:
        raise Error(f"it has no list of sample indices under {first_few(entries)}; {TABLE_HINT}")
    raise Ambiguous(f"the training indices may be under {first_few(keys)}", *_first_choices("--key", keys))


def _first_choices(option: str, values: list[str]) -> list[list[str]]:
    return [[option, value] for value in values[:MAX_CHOICES]]


def _matching(entries: dict, pattern: str, notes: list[str]) -> dict:
    """Returns the entries whose names match. A single entry is a wrapper, and stays."""
    if len(entries) == 1:
        return entries
    try:
        kept = {name: value for name, value in entries.items() if re.fullmatch(pattern, name)}
    except re.error as error:
        raise Error(f"--clients is not a regular expression: {error}") from None
    if not kept:
        raise Error(f"--clients matches none of {first_few(entries)}")
    if len(kept) < len(entries):
        notes.append(f"Ignored keys that are not clients: {first_few(name for name in entries if name not in kept)}.")
    return kept


def _check_names(entries: dict) -> None:
    """Raises Ambiguous unless the keys differ only in their numbers. Other keys, such as `test`, may not be clients."""
    patterns = list(dict.fromkeys(map(reading.name_pattern, entries)))
    if len(patterns) <= 1:
        return
    numbered = [pattern for pattern in patterns if r"\d" in pattern]
    nested = [name for name, value in entries.items() if _may_hold_clients(value)]
    choices = _first_choices("--clients", numbered) if numbered else _first_choices("--key", nested)
    raise Ambiguous(f"not all of {first_few(entries)} may be clients", *choices, ["--clients", ".*"])


def _columns(entries: dict) -> dict[str, list]:
    """Returns the columns, if the entries may be the rows or the columns of a table."""
    values = list(entries.values())
    if not all(isinstance(value, (list, dict)) and len(value) == len(values[0]) for value in values):
        return {}
    if len(values) > 2 and all(map(str.isdecimal, entries)):
        if isinstance(values[0], list) and len(values[0]) != 2:
            return {}
        entries = {key: [_by_name(row).get(key) for row in values] for key in _by_name(values[0])}
    return entries if all(map(_is_flat_list, entries.values())) else {}


def _clients_from_columns(columns: dict[str, list], samples: str, owners: str) -> dict[str, list]:
    if samples == owners or not {samples, owners} <= set(columns):
        raise Error(f"--columns must name two columns of equal length, and it has {first_few(columns) or 'none'}")
    return _grouped(columns[samples], columns[owners])


def _clients_from_assignment(owners: list, labels: np.ndarray | None, notes: list[str]) -> dict[str, list]:
    if not reading.repeated(owners) or (labels is not None and len(owners) != len(labels)):
        raise Error(f"it is one list of {len(owners)} values; expected a list per client, or a client for every sample")
    notes.append("Read one list as the client of each sample.")
    return _grouped(list(range(len(owners))), owners)


def _grouped(samples: list, owners: list) -> dict[str, list]:
    clients: dict[str, list] = {}
    for sample, owner in zip(samples, owners):
        if not _is_padding(owner):
            clients.setdefault(str(owner), []).append(sample)
    return clients


def _drop_trailing_zeros(clients: dict[str, list], notes: list[str]) -> None:
    dropped = 0
    for values in clients.values():
        while values and values[-1] == 0:
            values.pop()
            dropped += 1
    notes.append(f"Dropped trailing zeros as padding, including sample 0 if it ends a list: {dropped}.")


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


def _check_repeats(shards: list[np.ndarray], options: Options, notes: list[str]) -> None:
    """Duplicates need --allow-repeats, because most arrays that are not sample indices have some."""
    used, counts = np.unique(np.concatenate(shards), return_counts=True)
    repeats = used[counts > 1] + bool(options.one_based)
    if not len(repeats):
        return
    if used.tolist() == [0, 1]:
        raise Error("it has only zeros and ones; turn each client's mask into indices with numpy.flatnonzero()")
    if not options.allow_repeats:
        hints = f"{TABLE_HINT}, and lists that are padded with zeros need --zero-padded"
        raise Ambiguous(f"it repeats the sample indices {first_few(repeats)}; {hints}", ["--allow-repeats"])
    notes.append(f"Samples that are listed repeatedly, and stay so: {len(repeats)}.")


def _check_coverage(used: np.ndarray, size: int, one_based: bool, notes: list[str]) -> None:
    if used[-1] >= size:
        raise Error(f"it has the index {used[-1] + one_based}, but the dataset has {size} training samples")
    if len(used) < size:
        notes.append(f"Samples on no worker: {size - len(used)} of {size}.")
