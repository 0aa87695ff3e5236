"""Names of a case's files, such as ring-d_psgd-label100-3f2a1c9e.h5: readable words, then hex digits that identify the case.

The words are the values that the sweep varies, so they change when it gains an axis. The digits never change.
`train --out FOLDER/` computes the same digits (bench/train/settings/case_string.cc).
"""

import hashlib
import re
import zlib

LONGEST_WORD, LONGEST_WORDS = (
    24,
    64,
)  # with digits and any suffix, a name stays below the 143-character limit of eCryptfs
FIRST = ("dataset", "model", "norm", "topology", "workers", "algorithm", "skew", "seed", "ranks", "nodes", "mpi")
STANDARD = ("topology", "algorithm", "skew")  # the words of a case outside a sweep
PREFIXES = {
    **dict.fromkeys(("dataset", "model", "norm", "mpi", *STANDARD), ""),
    "workers": "n",
}  # other values follow their option's name
FILE = re.compile(r"(?P<stem>[^.].*?)\.(?P<kind>h5|log|(?:running|interrupted-\d+)\.(?:txt|h5)|step-\d+\.checkpoint)")


def digits(name):
    """Returns the CRC-32 of a run's full name: the case string, and its variant after a space."""
    return f"{zlib.crc32(name.encode(errors='surrogateescape')):08x}"


def stem(name, config, options=()):
    """Returns a run's file name without its suffix. The values of `options` in `config` are the words, as many as fit."""
    options = options or STANDARD
    words = ""
    for option in (*FIRST, *re.findall(r"/([\w-]+)=", name)):
        if option in options and option in config:
            word = re.sub(r"(?<=[a-z])[:=](?=\d)", "", f"{PREFIXES.get(option, option)}:{config[option]}")
            word = re.sub(r"[^A-Za-z0-9.]+", "_", word).lstrip("_.")[:LONGEST_WORD].rstrip("_.")
            if word and len(words + word) <= LONGEST_WORDS:
                words += f"{word}-"
    return words + digits(name)


def long_stem(name):
    """Returns the stem that earlier versions gave a run, so that their results and checkpoints are still found."""
    case, *variant = re.split(r"[ ,](?=(?:ranks|nodes|mpi)=)", name)
    text = "_".join([re.sub("[/:]", "_", case), *(part.replace("mpi=", "mpi-").replace("=", "") for part in variant)])
    return (
        text
        if len(text) <= 225
        else f"{text[:216]}_{hashlib.sha256(text.encode(errors='surrogateescape')).hexdigest()[:8]}"
    )
