"""Converts lists of sample indices to the shards of `--skew file:`."""

from __future__ import annotations

import contextlib
import math
import re
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np

from skewbench import Error
from skewbench.data.convert import partition_table, reading
from skewbench.data.convert.labels import compare, is_label_name
from skewbench.data.convert.reading import Ambiguous
from skewbench.data.graphs import programs
from skewbench.names import first_few
from skewbench.table_file import column_key, is_number

PADDING = -1
MAX_CHOICES = 3  # that an error offers from a longer list
MAX_INDEX = 2**53  # floats are exact up to here
TABLE_HINT = "a table of samples and their clients needs --columns"
HELD_OUT = r"(?i)test|val(?!u)|eval|held|holdout"


@dataclass(frozen=True)
class Options:
    """The options of `skewbench convert partition` that say how to read a file."""

    clients: str | None
    columns: tuple[str, str] | None
    one_based: bool | None
    zero_padded: bool
    allow_repeats: bool
    merge_names: bool | None
    renumbered_classes: bool


def read_labels(dataset: str, data: Path | None) -> tuple[str, np.ndarray | None]:
    """Returns a dataset's canonical name and training labels. Those of a task's own data are unknown."""
    if dataset.lower() == "own":
        return "own", None
    folder = ["--data", data] if data else []
    name, labels = programs.output("partition", "--labels", "--dataset", dataset, *folder).splitlines()
    return name, np.array(labels.split(), dtype=int)


def read(path: Path, allow_pickle: bool, options: Options, notes: list[str]) -> tuple[Any, Options]:
    """Returns the content of a file, and the options with the columns of a text table. Raises Error."""
    try:
        return reading.read_object(path, allow_pickle), options
    except reading.NotAnObject:
        text = reading.read_text(path)
        if re.search(r"(?m)^\s*[\[{(]", text):
            raise
    content, columns = partition_table.read(text, options.columns, notes)
    return content, replace(options, columns=columns)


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


def convert(
    whole: Any, keys: tuple[str, ...], labels: np.ndarray | None, options: Options, notes: list[str]
) -> list[np.ndarray]:
    """Returns the sample indices of each worker, and adds every change to `notes`. Raises Error."""
    content = select(whole, keys)
    is_leaf = isinstance(content, dict) and "user_data" in content
    stated = _labels_beside(whole, keys)
    if is_leaf:
        clients, stated = _leaf_clients(content, labels, notes), [select(content, ("user_data", "y"))]
    else:
        clients = _clients(content, labels, options, stated, notes)
    reading.check_count(len(clients), reading.MAX_WORKERS, "clients")
    lengths = {name: len(values) for name, values in clients.items()}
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
    for candidate in stated:
        listed = _labelled_samples(candidate, clients, lengths, shards, labels) if labels is not None else None
        if listed and labels is not None:
            compare(*listed, labels, options.renumbered_classes, notes)
        elif is_leaf and labels is not None:
            raise Error("its clients do not have one label for each sample")
        else:
            notes.append("Its labels were not compared with the dataset's, which needs one for each sample in both.")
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
    return value in (PADDING, str(PADDING), None) or (isinstance(value, float) and math.isnan(value))


def _labels_beside(content: Any, keys: tuple[str, ...]) -> list:
    """Returns what keys such as `labels` hold, next to those that lead to the indices."""
    found = []
    for depth, key in enumerate(keys):
        entries = _by_name(content)
        siblings = entries if key in entries else next(iter(entries.values()), {})
        for name in filter(is_label_name, set(siblings) - {key}):
            for path in ((name, *keys[depth + 1 :]), (name,)):
                with contextlib.suppress(Error):
                    found.append(select(content, path))
                    break
        content = select(content, (key,))
    return found


def _labelled_samples(
    stated: Any, clients: dict[str, list], lengths: dict[str, int], shards: dict[str, np.ndarray], labels: np.ndarray
) -> tuple[np.ndarray, list] | None:
    """Returns samples and their labels, if `stated` has a label for each sample of the dataset or of each client."""
    if _is_flat_list(stated):
        return (np.arange(len(labels)), stated) if len(stated) == len(labels) else None
    lists = _by_name(stated) if isinstance(stated, (list, dict)) else {}
    if not all(_is_flat_list(lists.get(name)) and len(lists[name]) == lengths[name] for name in shards):
        return None
    listed = [label for name in shards for value, label in zip(clients[name], lists[name]) if not _is_padding(value)]
    return np.concatenate(list(shards.values())), listed


def _clients(
    content: Any, labels: np.ndarray | None, options: Options, stated: list, notes: list[str]
) -> dict[str, list]:
    """Returns the list of each client, by its name. Adds the labels that it passes to `stated`."""
    if _is_flat_list(content):
        return _clients_from_assignment(_one_spelling(content, options, notes), labels, notes)
    entries = _by_name(content)
    metadata = [name for name, value in entries.items() if np.isscalar(value) and not re.search(r"\d", name)]
    if 0 < len(metadata) < len(entries):
        notes.append(f"Ignored keys without a list: {first_few(metadata)}.")
        entries = {name: value for name, value in entries.items() if name not in metadata}
    if options.clients is not None:
        stated += [value for name, value in entries.items() if is_label_name(name) and not options.columns]
        entries = _matching(entries, options.clients, notes)
    values = list(entries.values())
    if len(values) == 1 and _may_hold_clients(values[0]):
        return _clients(values[0], labels, options, stated, notes)  # a wrapper, as in an .npz file of one array
    if options.columns:
        return _clients_from_columns(_columns(entries), options, stated, notes)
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


def _may_be_training_indices(key: str) -> bool:
    return not re.search(HELD_OUT, key) and not is_label_name(key)


def _first_choices(option: str, keys: list[str]) -> list[list[str]]:
    return [[option, key] for key in filter(_may_be_training_indices, keys)][:MAX_CHOICES]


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
    if all(map(_may_be_training_indices, entries)):
        choices.append(["--clients", ".*"])
    raise Ambiguous(
        f"not all of {first_few(entries)} may be clients, so it needs --clients, --key or --columns", *choices
    )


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


def _clients_from_columns(
    columns: dict[str, list], options: Options, stated: list, notes: list[str]
) -> dict[str, list]:
    names = {column_key(name): name for name in columns}
    samples, owners = (name if name in columns else names.get(column_key(name), name) for name in options.columns or ())
    if samples == owners or not {samples, owners} <= set(columns):
        raise Error(f"--columns must name two columns of equal length, and it has {first_few(columns) or 'none'}")
    clients = _one_spelling(columns[owners], options, notes)
    stated += [_grouped(columns[name], clients) for name in columns if is_label_name(name) and name != samples]
    return _grouped(columns[samples], clients)


def _one_spelling(owners: list, options: Options, notes: list[str]) -> list:
    merged = reading.merged_spellings((name for name in owners if isinstance(name, str)), options.merge_names, notes)
    return [merged.get(name, name) for name in owners]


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
    notes.append("Took the first number of each LEAF sample as its index.")
    for samples in clients.values():
        for position, sample in enumerate(samples):
            number = re.search(r"\d+", Path(sample).name) if isinstance(sample, str) else None
            if number:
                samples[position] = int(number[0])
    return clients


def _indices(client: str, values: list, one_based: bool) -> np.ndarray:
    first = int(one_based)
    indices = []
    for value in values:
        if _is_padding(value):
            continue
        number = float(value) if is_number(str(value)) and "," not in str(value) else np.nan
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
        hints = f"{TABLE_HINT}, lists that are padded with zeros need --zero-padded, and others --allow-repeats"
        raise Ambiguous(f"it repeats the sample indices {first_few(repeats)}; {hints}", *_repeat_choices(shards))
    notes.append(f"Samples that are listed repeatedly, and stay so: {len(repeats)}.")


def _repeat_choices(shards: list[np.ndarray]) -> list[list[str]]:
    """Lists of one length may be padded, or be the rows or columns of a table."""
    if len(set(map(len, shards))) > 1:
        return [["--allow-repeats"]]
    trimmed = np.concatenate([np.trim_zeros(shard, "b") for shard in shards])
    if len(shards[0]) > partition_table.MAX_COLUMNS and len(np.unique(trimmed)) == len(trimmed):
        return [["--zero-padded"]]
    has_column_of_clients = any(2 * len(np.unique(shard)) <= len(shard) for shard in shards)
    return [] if has_column_of_clients or len(shards[0]) <= partition_table.MAX_COLUMNS else [["--allow-repeats"]]


def _check_coverage(used: np.ndarray, size: int, one_based: bool, notes: list[str]) -> None:
    if used[-1] >= size:
        raise Error(f"it has the index {used[-1] + one_based}, but the dataset has {size} training samples")
    if len(used) < size:
        notes.append(f"Samples on no worker: {size - len(used)} of {size}.")
