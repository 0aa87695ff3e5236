"""Names the rows of a grid as the literature does, such as "CHOCO-SGD (ring, sign)"."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

from skewbench.report.result_table import Grid, Row

NAMES = {
    "ad_psgd": "AD-PSGD",
    "all_reduce_sgd": "All-reduce",
    "central_sgd": "Parameter server",
    "choco": "CHOCO-SGD",
    "d2": "D²",
    "d_psgd": "D-PSGD",
    "data_quantization": "Data quantization",
    "decentlam": "DecentLaM",
    "dgc": "DGC",
    "diloco": "DiLoCo",
    "dpa": "DPA",
    "fedavg": "FedAvg",
    "fedbuff": "FedBuff",
    "gaia": "Gaia",
    "gradient_tracking": "Gradient tracking",
    "local_relaysgd": "Local RelaySGD",
    "no_communication": "No communication",
    "powersgd": "PowerSGD",
    "qg_dsgdm_n": "QG-DSGDm-N",
    "qg_gutm": "QG-GUTm",
    "relaysgd": "RelaySGD",
    "relaysgd_grad": "RelaySGD/Grad",
    "scadles": "ScaDLES",
    "scaffold": "SCAFFOLD",
    "sgp": "SGP",
    "skewscout": "SkewScout",
    "slowmo": "SlowMo",
    "splitnn": "SplitNN",
    "streaming_diloco": "Streaming DiLoCo",
}


def name(algorithm: str, details: Sequence[str] = ()) -> str:
    """Returns the published name of a value of --algorithm, with its parameters and any `details` in brackets."""
    key, _, parameters = algorithm.partition(":")
    inside = ", ".join(part for part in [*parameters.split(","), *details] if part)
    title = NAMES.get(key, key)
    if ".py@" in key:
        title = key.partition(".py@")[0]
    return f"{title} ({inside})" if inside else title


def label(grid: Grid, row: Row, without: Sequence[str] = ()) -> str:
    """Returns the name of a row's method, with the options that set the row apart, except the worker count."""
    details = []
    for option in grid.varied:
        if option not in ("algorithm", "workers", *without) and _is_distinguishing(grid, row, option):
            details.append(_option_text(option, row.options[option]))
    if _has_other_versions(grid, row):
        details.append("version " + row.options["algorithm"].partition(":")[0].rpartition("@")[2])
    return name(row.options["algorithm"], details)


def column_text(grid: Grid, row: Row, option: str) -> str:
    """Returns a row's value of an option, for a table that has a column for each option."""
    if option == "algorithm":
        return label(grid, row, without=grid.varied)
    if option == "topology":
        return topology_name(row.options[option])
    return row.options[option]


def topology_name(topology: str) -> str:
    """Returns a value of --topology in words."""
    if topology.startswith("spanning_tree:"):
        return "tree of " + topology_name(topology.removeprefix("spanning_tree:"))
    if topology.startswith("file:"):
        return topology
    topology = re.sub(r"^random_regular:(\d+)$", r"random \1-regular", topology)
    return topology.replace("stl_fw:", "STL-FW of degree ").replace("_", " ")


def _has_other_versions(grid: Grid, row: Row) -> bool:
    """Returns whether another row has an algorithm in Python of the same name, from an edited file."""
    file, _, version = row.options["algorithm"].partition(":")[0].partition(".py@")
    others = {other.options["algorithm"].partition(":")[0] for other in grid.rows} - {f"{file}.py@{version}"}
    return any(other.startswith(f"{file}.py@") for other in others)


def _is_distinguishing(grid: Grid, row: Row, option: str) -> bool:
    value = row.options[option]
    if not value or (option, value) in (("codec", "none"), ("topology", "complete"), ("topology", "none")):
        return False
    if option == "topology":
        return True
    if option in ("lr", "lr-schedule"):  # values that were merely tuned per method are not part of the name
        blank = {"lr": None, option: None}
        alike = [other for other in grid.rows if other.options | blank == row.options | blank]
        return any(other.options[option] != value for other in alike)
    same_algorithm = [other for other in grid.rows if other.options["algorithm"] == row.options["algorithm"]]
    usual_value, _ = Counter(other.options[option] for other in grid.rows).most_common(1)[0]
    return value != usual_value or any(other.options[option] != value for other in same_algorithm)


def _option_text(option: str, value: str) -> str:
    if option == "norm":
        return "no norm" if value == "none" else f"{value.removesuffix('_norm')} norm"
    if option == "topology" and not value.startswith("file:"):
        return topology_name(value)
    if option == "epochs" and value.endswith("steps"):
        return value.replace("steps", " steps")
    if option == "shard-order":
        return "random order" if value == "random" else value
    if option in ("codec", "sources"):
        return value
    return f"{option} {value}"
