"""Limits on what a file or an option may ask for. docs/limits.md states them."""

from __future__ import annotations

from skewbench import Error

MAX_CASES = 50_000
MAX_JOBS = 4096  # on one machine
MAX_RANKS = 65_536  # as many as workers; a node needs a rank, so this limits nodes too
MAX_NESTING = 32
MAX_TOML_BYTES = 2_000_000


def require_at_most(limit: int, count: int, what: str, where: object) -> None:
    """Raises Error if `count` exceeds the limit. `what` is a plural, such as "cases"."""
    if count > limit:
        amount = f"{count:,}" if count <= 10**18 else "over 10^18"
        raise Error(f"{where} asks for {amount} {what}, and the limit is {limit:,}")
