"""Spells a value of --skew for figures, and for tables in Markdown, LaTeX and HTML."""

from __future__ import annotations

import re

# {pattern of the value: its spelling}. No spelling has ": ", which would start a group of columns.
SPELLINGS = {
    "iid": "IID",
    "dirichlet:(.+)": r"Dirichlet α = \1",
    "dirichlet-published:(.+)": r"Dirichlet α = \1 (published split)",
    "label:(.+)": r"\1 % sorted by label",
    "label-mod": "disjoint classes",
    "classes:1": "1 class per worker",
    "classes:(.+)": r"\1 classes per worker",
    "quantity:(.+)": r"quantity skew, α = \1",
    "noise:(.+)": r"feature noise \1",
    "rotation:(.+)": r"rotation up to \1 degrees",
}


def skew_name(skew: str) -> str:
    """Returns a skew in words, such as "Dirichlet α = 0.1". Any other value, such as a user's file, stays as it is."""
    for pattern, spelling in SPELLINGS.items():
        match = re.fullmatch(pattern, skew)
        if match:
            return match.expand(spelling)
    return skew
