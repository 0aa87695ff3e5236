"""Compares the labels in a partition file with the dataset's, which shows whether both number the samples alike."""

from __future__ import annotations

import re
from typing import Any

import numpy as np

from skewbench import Error
from skewbench.data.convert import reading
from skewbench.table_file import column_key

LABEL_NAME = r"(.*label|.*class|target|category|(train)?(target|y))(s|es)?(id|ids|idx|index|name|names|train)?"
OTHER_LABELS = r"^n(um)?(of)?(label|class)|test|val|pred|nois|perclass"  # counts, and labels of something else


def is_label_name(name: str) -> bool:
    """Returns whether a column or a key holds labels."""
    key = column_key(name)
    return bool(re.fullmatch(LABEL_NAME, key)) and not re.search(OTHER_LABELS, key)


def compare(samples: np.ndarray, stated: list[Any], labels: np.ndarray, renumbered: bool, notes: list[str]) -> None:
    """Raises Error unless each sample has its stated label. Names of classes must stand for one class each."""
    texts = np.array([reading.plain_name(str(label)) for label in stated], dtype=str)
    is_stated = ~np.isin(np.char.lower(texts), [*reading.NO_VALUE, "nan"])
    samples, texts = samples[is_stated], texts[is_stated]
    if not len(samples):
        return
    known = labels.astype(str)
    differs = np.flatnonzero(texts != known[samples])
    if not len(differs):
        notes.append("All labels match the dataset's.")
        return
    pairs = set(zip(known[samples], texts))
    is_consistent = len(pairs) == len(set(known[samples])) and len(set(texts)) > 1
    are_names = not any(text.lstrip("-").isdecimal() for text in set(texts))
    if is_consistent and (are_names or renumbered):
        notes.append("The file names or numbers the classes in its own way, and its labels agree with the dataset's.")
        return
    if are_names or renumbered:
        raise Error("its labels do not follow the dataset's classes, so its indices count the samples in another order")
    first = differs[0]
    message = (
        f"it gives sample {samples[first]} the label {texts[first]}, but the dataset has {known[samples[first]]}, "
        f"and {len(differs)} of its {len(samples)} labels differ"
    )
    if any((np.take(known, samples + shift, mode="wrap") == texts).all() for shift in (-1, 1)):
        raise Error(f"{message}; they match if all indices move by one, so check --one-based and --zero-based")
    if is_consistent and len(samples) >= 2 * len(pairs):
        raise Error(f"{message}; if its author numbered the classes differently, pass --renumbered-classes")
    raise Error(f"{message}; its indices count the samples in another order, or those of another dataset")
