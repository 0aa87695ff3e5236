"""Names of a case's files, such as ring-d_psgd-label100-3f2a1c9e.h5: readable words, then the run's ID.

The words are the values that the sweep varies, so they change when it gains an axis. The ID never changes.
`train --out FOLDER/` computes the same ID (bench/train/parsing/case_string.cc).
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Collection

LAUNCH = ("ranks", "nodes", "mpi")  # keys of a [[grid]] that are not options of the driver
# With the ID and any suffix, a name stays below the 143 characters that eCryptfs allows.
MAX_WORD_LENGTH = 24
MAX_PREFIX_LENGTH = 64
WORD_ORDER = ("dataset", "model", "norm", "topology", "workers", "algorithm", "skew", "seed", *LAUNCH)
DEFAULT_WORDS = ("topology", "algorithm", "skew")  # the words of a case outside a sweep
# The value of any other option follows the option's name.
PREFIXES = dict.fromkeys(("dataset", "model", "norm", "mpi", *DEFAULT_WORDS), "") | {"workers": "n"}
FILE = re.compile(r"(?P<stem>[^.].*?)\.(?P<kind>h5|log|running\.txt|interrupted-\d+\.txt|step-\d+\.checkpoint)")


def variant(config: dict) -> str:
    """Returns the launch settings of a run, such as "ranks=4,mpi=tcp", or an empty string."""
    return ",".join(f"{name}={config[name]}" for name in LAUNCH if name in config)


def full_name(case_string: str, config: dict) -> str:
    """Returns a run's unique name: its case string, and its variant after a space."""
    return f"{case_string} {variant(config)}".rstrip()


def run_id(name: str) -> str:
    """Returns the 8 hex digits that identify a run: the CRC-32 of its case string and variant."""
    return f"{zlib.crc32(name.encode(errors='surrogateescape')):08x}"


def stem(name: str, config: dict, options: Collection[str] = ()) -> str:
    """Returns a run's file name without its suffix. The words are the values of `options`, as many as fit."""
    options = options or DEFAULT_WORDS
    words = ""
    for option in (*WORD_ORDER, *re.findall(r"/([\w-]+)=", name)):
        if option not in options or option not in config:
            continue
        word = _word(option, config[option])
        if word and len(words + word) <= MAX_PREFIX_LENGTH:
            words += f"{word}-"
    return words + run_id(name)


def _word(option: str, value: str) -> str:
    word = f"{PREFIXES.get(option, option)}:{value}"
    word = re.sub(r"(?<=[a-z])[:=](?=\d)", "", word)  # label:100 -> label100
    word = re.sub(r"[^A-Za-z0-9.]+", "_", word)
    return word.lstrip("_.")[:MAX_WORD_LENGTH].rstrip("_.")
