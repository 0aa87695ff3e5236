"""The names of the files that stand for the skew split:NAME and the topology stl_fw:DEGREE.

Each seed has its own file, and a result knows it only as file:NAME@CHECKSUM. So these names are part of the format of
results. They are reserved: a file of any other name is the user's own.
"""

from __future__ import annotations

import re


def split_file(name: str, seed: int) -> str:
    """Returns the file name of a published split, such as dpa-0.1."""
    return f"{name}-seed{seed}.h5"


def stl_fw_file(degree: int, seed: int) -> str:
    """Returns the file name of a graph that STL-FW has chosen."""
    return f"stl_fw-{degree}-seed{seed}.txt"


def stated_skew(config: dict) -> str:
    """Returns a run's skew as a sweep file states it. This undoes split_file()."""
    file = re.fullmatch(r"file:(?P<name>.+)-seed(?P<seed>\d+)\.h5@\w+", config["skew"])
    if not file or file["seed"] != str(config.get("seed")):
        return config["skew"]
    from skewbench.data.published_splits import is_known  # its imports are slow

    return f"split:{file['name']}" if is_known(file["name"]) else config["skew"]


def stated_topology(config: dict) -> str:
    """Returns a run's topology as a sweep file states it. This undoes stl_fw_file()."""
    file = re.fullmatch(r"file:stl_fw-(?P<degree>\d+)-seed(?P<seed>\d+)\.txt@\w+", config["topology"])
    return f"stl_fw:{file['degree']}" if file and file["seed"] == str(config.get("seed")) else config["topology"]
