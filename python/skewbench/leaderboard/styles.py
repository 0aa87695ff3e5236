"""The colours and hatching of the leaderboard's entries, in its map and on its page."""

from __future__ import annotations

from typing import NamedTuple

from skewbench.leaderboard.scoring import WorkloadResult
from skewbench.report.colours import algorithm_colour


class EntryStyle(NamedTuple):
    """Entries with the same algorithm share its colour. All but the first, variant 0, are hatched."""

    colour: str
    variant: int


def entry_styles(results: list[WorkloadResult]) -> dict[str, EntryStyle]:
    """Returns the style of each entry, by name."""
    styles: dict[str, EntryStyle] = {}
    for result in results:
        for entry in result.entries:
            colour = algorithm_colour(entry.timed_runs[0].run.config["algorithm"])
            variant = sum(style.colour == colour for style in styles.values())
            styles.setdefault(entry.name, EntryStyle(colour, variant))
    return styles
