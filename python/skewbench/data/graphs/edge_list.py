"""The text of a file for `--topology file:PATH`. comm/topology/README.md has the format."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np


def format_edges(edges: Iterable[tuple[int, int]], directed: bool = False) -> str:
    """Returns a graph without weights, so that `--weights` sets them. An edge is (sender, receiver)."""
    lines = ["directed\n"] if directed else []
    lines += [f"{sender} {receiver}\n" for sender, receiver in edges]
    return "".join(lines)


def format_weights(matrix: np.ndarray) -> str:
    """Returns a directed graph with its weights. Worker i gives the weight matrix[i, j] to the vector of j."""
    lines = ["directed\n", "weighted\n"]
    for sender, receiver in np.argwhere(matrix.T > 0):
        if sender != receiver:
            lines.append(f"{sender} {receiver} {float(matrix[receiver, sender])!r}\n")
    return "".join(lines)
