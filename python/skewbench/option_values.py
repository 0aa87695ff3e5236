"""Compares the options of two cases."""

from __future__ import annotations

import re
from collections.abc import Sequence

from skewbench.file_names import LAUNCH

NOT_PART_OF_A_CASE = {"out", "data", "case", "list", "show-case", "trajectory", "timeout"}
# These say where a case runs and what it writes. A change of any other option needs a new learning rate.
KEEP_THE_RATE = {
    *NOT_PART_OF_A_CASE,
    *LAUNCH,
    *("device", "threads", "kernels", "exchange", "reorder-ranks", "replica-check"),
    *("checkpoint-every", "if-changed", "preflight", "save-model", "comm-trace", "trace"),
}


def as_text(value: object) -> str:
    """Returns a value of a sweep file as a result file spells it."""
    return str(value).lower() if isinstance(value, bool) else str(value)


def as_texts(options: dict) -> dict[str, str]:
    return {name: as_text(value) for name, value in options.items()}


def same_value(left: str | None, right: str | None) -> bool:
    """Compares two values of an option: numbers as numbers (0.10 equals 0.1), and tasks by task_name()."""
    if left is None or right is None or left == right:
        return left == right
    both_have_hashes = "@" in left and "@" in right
    if ".py" in left and not both_have_hashes:
        return task_name(left) == task_name(right)
    try:
        return float(left) == float(right)
    except ValueError:
        return False


def task_name(text: str) -> str:
    """Returns a PyTorch task with its arguments, without the folder of a sweep file and the hash of a result."""
    return re.sub(r"^[^:]*?([^/:]+\.py)(@\w+)?", r"\1", text)


def option_value(options: Sequence[str], name: str) -> str:
    """Returns the last value of one of a program's options, or an empty string."""
    words = [part for option in options for part in option.split("=", 1)]
    values = [value for word, value in zip(words, words[1:]) if word.lower() == name]
    return values[-1] if values else ""


def group_size(algorithm: str) -> int:
    """Returns the parameter `group` of a built-in algorithm, or 1."""
    group = re.match(r"\w+:(?:.*,)?\s*group\s*=\s*(\d+)", algorithm, re.IGNORECASE)
    return int(group[1]) if group else 1
