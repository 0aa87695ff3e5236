"""Finds the name that a user means. The compiled programs follow the same rules."""

from __future__ import annotations

import re
from collections.abc import Collection

from skewbench import Error

MAX_EDITS = 2
SHORTEST_PART = 3  # characters that a name must share with a text that it merely contains


def spelling(typed: str, known: Collection[str]) -> str:
    """Returns the known name that differs from `typed` only in letter case, or else `typed`."""
    if typed in known:
        return typed
    return next((name for name in known if name.lower() == typed.lower()), typed)


def in_lower_case(value: str) -> str:
    """Returns a value of an option, such as FedAvg:every=10, in lower case. One that names a file is left alone."""
    names_file = re.search(r"file:|\.py|\.csv", value, re.IGNORECASE)
    return value if names_file else value.lower()


def nearest(typed: str, known: Collection[str]) -> str | None:
    """Returns the shortest known name that contains `typed`, else one that is a few edits away, else None."""
    text = plain(typed)
    containing = [name for name in known if text in plain(name)]
    if containing and len(text) >= SHORTEST_PART:
        return min(containing, key=len)
    allowed_edits = min(len(text) // 3, MAX_EDITS)
    edits = {name: _edit_distance(text, plain(name)) for name in known}
    return min((name for name in known if edits[name] <= allowed_edits), key=lambda name: edits[name], default=None)


def unknown(what: str, typed: str, known: Collection[str]) -> Error:
    """Returns the Error for a name that is not known. It gives the nearest name if there is one, else all names."""
    names = sorted(known)
    hint = nearest(typed, names)
    if hint:
        return Error(f"unknown {what} '{typed}'; did you mean '{hint}'?")
    return Error(f"unknown {what} '{typed}'; known: {', '.join(names) or 'none'}")


def choose(what: str, typed: str, known: Collection[str]) -> str:
    """Returns the known name that `typed` spells in any letter case. Raises Error if there is none."""
    name = spelling(typed, known)
    if name not in known:
        raise unknown(what, typed, known)
    return name


def plain(name: str) -> str:
    """Returns the letters and digits of a name in lower case, so that "Local SGD" equals "local_sgd"."""
    return re.sub("[^a-z0-9]", "", name.lower())


def _edit_distance(a: str, b: str) -> int:
    """Counts the insertions, deletions, replacements and swaps of neighbours that turn `a` into `b`."""
    edits = [[max(i, j) for j in range(len(b) + 1)] for i in range(len(a) + 1)]  # of a[:i] and b[:j]
    for i in range(1, len(a) + 1):
        for j in range(1, len(b) + 1):
            replaced = edits[i - 1][j - 1] + (a[i - 1] != b[j - 1])
            edits[i][j] = min(replaced, edits[i - 1][j] + 1, edits[i][j - 1] + 1)
            if i > 1 and j > 1 and a[i - 1] == b[j - 2] and a[i - 2] == b[j - 1]:
                edits[i][j] = min(edits[i][j], edits[i - 2][j - 2] + 1)
    return edits[-1][-1]
