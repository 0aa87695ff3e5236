"""Case-insensitive lookup of names, with suggestions for misspelt ones, and lists and counts for messages."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from skewbench import Error

MIN_SIMILARITY = 0.7  # difflib's default of 0.6 would suggest running-stats for learning-rate
MIN_SUBSTRING_LENGTH = 3
MAX_LISTED = 3


@dataclass(frozen=True)
class Selection:
    """The names that match the regular expression `only` and not `skip`, in any letter case."""

    only: str = ""
    skip: str = ""

    def __contains__(self, name: str) -> bool:
        is_skipped = self.skip and re.search(self.skip, name, re.IGNORECASE)
        return bool(re.search(self.only, name, re.IGNORECASE)) and not is_skipped

    def __bool__(self) -> bool:
        """False if it selects all names."""
        return bool(self.only or self.skip)

    def __str__(self) -> str:
        return " ".join(f"--{name} '{pattern}'" for name, pattern in vars(self).items() if pattern)

    def nothing_left(self, what: str, example: str = "") -> Error:
        """Returns the Error for an empty selection. `what` is a text such as "case of a.toml"."""
        problem = f"is left by {self}" if self.skip else f"matches '{self.only}'"
        return Error(f"no {what} {problem}" + (f"; the names look like '{example}'" if example else ""))


def canonical_name(typed: str, known: Collection[str]) -> str:
    """Returns the known name that differs from `typed` only in letter case, or else `typed`."""
    if typed in known:
        return typed
    return next((name for name in known if name.lower() == typed.lower()), typed)


def in_lower_case(value: str) -> str:
    """Returns a value of an option, such as FedAvg:every=10, in lower case. One that names a file is left alone."""
    names_file = re.search(r"file:|\.py|\.csv", value, re.IGNORECASE)
    return value if names_file else value.lower()


def nearest(typed: str, known: Collection[str]) -> str | None:
    """Returns the shortest known name that contains `typed`, else the most similar one, else None."""
    text = plain(typed)
    containing = [name for name in known if text in plain(name)]
    if containing and len(text) >= MIN_SUBSTRING_LENGTH:
        return min(containing, key=len)
    by_plain_name = {plain(name): name for name in known}
    matches = difflib.get_close_matches(text, by_plain_name, n=1, cutoff=MIN_SIMILARITY)
    return by_plain_name[matches[0]] if matches else None


def unknown(what: str, typed: str, known: Collection[str]) -> Error:
    """Returns the Error for a name that is not known. It gives the nearest name if there is one, else all names."""
    names = sorted(known)
    hint = nearest(typed, names)
    if hint:
        return Error(f"unknown {what} '{typed}'; did you mean '{hint}'?")
    return Error(f"unknown {what} '{typed}'; known: {', '.join(names) or 'none'}")


def choose(what: str, typed: str, known: Collection[str]) -> str:
    """Returns the known name that matches `typed` in any letter case. Raises Error if there is none."""
    name = canonical_name(typed, known)
    if name not in known:
        raise unknown(what, typed, known)
    return name


def plain(name: str) -> str:
    """Returns the letters and digits of a name in lower case, so that "Local SGD" equals "local_sgd"."""
    return re.sub("[^a-z0-9]", "", name.lower())


def counted(count: float, noun: str) -> str:
    """Returns a text such as "1 host" or "2 hosts"."""
    return f"1 {noun}" if count == 1 else f"{count:.15g} {noun}s"


def first_few(values: Iterable) -> str:
    """Returns "a, b, c and 2 more"."""
    texts = [str(value) for value in values]
    more = f" and {len(texts) - MAX_LISTED} more" if len(texts) > MAX_LISTED else ""
    return ", ".join(texts[:MAX_LISTED]) + more
