"""The colour of each algorithm, in figures and on pages."""

from __future__ import annotations

import colorsys
import math
import re
import zlib

# Each colour has at least 3:1 contrast on white and on near-black. The first four are distinguishable with red-green
# blindness. Markers follow this order, and distinguish similar colours.
COLOURS = {
    "all_reduce_sgd": "#6e7781",  # the reference stays neutral
    "d_psgd": "#d55e00",
    "qg_dsgdm_n": "#b5478f",
    "relaysgd": "#0b7bc0",
    "gradient_tracking": "#00936b",
    "d2": "#7242d8",
    "sgp": "#a29600",
    "fedavg": "#c6002a",
    "relaysgd_grad": "#24a2ba",
    "choco": "#666600",
    "slowmo": "#a27efc",
    "gaia": "#00a800",
    "dgc": "#96543c",
    "dpa": "#fc5484",
    "qg_gutm": "#006c78",
    "decentlam": "#ba84a2",
    "scaffold": "#3696fc",
    "diloco": "#de5ad2",
    "skewscout": "#185ae4",
    "central_sgd": "#725496",
    "scadles": "#a84ed2",
    "data_quantization": "#007e00",
    "splitnn": "#7e78c0",
    "no_communication": "#a08a6c",
    "powersgd": "#c98200",
    "streaming_diloco": "#8f3fa8",
    "muon": "#12877f",
    "sparseloco": "#6f9a1e",
    "noloco": "#d9705f",
    "local_relaysgd": "#4a63c8",
}


def algorithm_name(algorithm: str) -> str:
    """Strips the parameters from a value of --algorithm, and the folder, suffix and hash from a Python file."""
    python_file = re.search(r"([^/:]+)\.py(?=[@:]|$)", algorithm)
    return python_file[1] if python_file else algorithm.partition(":")[0]


def algorithm_number(algorithm: str) -> int:
    """Returns the position of a value of --algorithm in COLOURS, or a hash of its name."""
    name = algorithm_name(algorithm)
    return list(COLOURS).index(name) if name in COLOURS else zlib.crc32(name.encode(errors="replace"))


def algorithm_colour(algorithm: str) -> str:
    """Returns the colour of a value of --algorithm as #rrggbb. Unknown names get a hue by hash."""
    name = algorithm_name(algorithm)
    if name in COLOURS:
        return COLOURS[name]
    angle = algorithm_number(algorithm)
    channels = colorsys.yiq_to_rgb(0.44, 0.2 * math.cos(angle), 0.2 * math.sin(angle))
    return "#" + "".join(f"{round(255 * channel):02x}" for channel in channels)
