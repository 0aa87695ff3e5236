"""Summarises a sweep in one paragraph, computed from its numbers."""

import numpy as np

from skewbench.analysis.figures.series import series_labels
from skewbench.analysis.report.result_table import METRICS

SMALL_LOSS = 10.0  # points of accuracy; affects only the wording, since the numbers are always given


def summary(grid, brief=False):
    """Describes the accuracy that each series loses from the weakest to the strongest skew. `brief` gives a single sentence."""
    if len(grid.skews) < 2:
        return "All cases have the same skew, so its effect cannot be measured."
    if grid.without_classes():
        return "The task has no accuracy, so the table compares losses."
    even, uneven = grid.skews[0], grid.skews[-1]
    drops, diverged, unknown = [], [], []
    for row, label in series_labels(grid).items():
        label += f" with {dict(zip(grid.row_options, row))['workers']} workers" if "workers" in grid.row_options else ""
        pair = [grid.cell(row, skew) for skew in (even, uneven)]
        if any(case.state == "DIVERGED" for cell in pair if cell for case in cell.cases):
            diverged.append(label)
            continue
        seeds = [cell.accuracy(grid.metric) if cell else [] for cell in pair]
        if not all(seeds) or np.isnan(sum(seeds, [])).any():
            unknown.append(label)
            continue
        before, after = map(np.mean, seeds)
        drops.append((before - after, label, before, after, min(map(len, seeds))))
    sentences = []
    if any(case.outdated for case in grid.cases):
        sentences.append("Some of these numbers were produced by different sources (‡).")
    drops.sort()
    if drops and brief:
        sentences.append(f"From {even} to {uneven}, {_clauses(drops)}.")
    elif drops:
        kept = [drop for drop in drops if drop[0] <= SMALL_LOSS]
        lost = [drop for drop in drops if drop[0] > SMALL_LOSS]
        change = f"From {even} to {uneven} ({METRICS[grid.metric]}, last evaluation)"
        if kept:
            sentences.append(f"{change}, within {SMALL_LOSS:g} points of their {even} accuracy: {_list(kept)}.")
        if lost:
            sentences.append(
                f"{'Larger losses' if kept else f'{change}, all lose more than {SMALL_LOSS:g} points'}: {_list(lost)}."
            )
        fewest, most = min(drop[-1] for drop in drops), max(drop[-1] for drop in drops)
        if fewest == 1:
            sentences.append(
                f"{'One seed' if most == 1 else 'Some cells have one seed'}: differences of a point or two may be noise."
            )
    if diverged:
        sentences.append(f"Diverged at {even} or {uneven}: {', '.join(diverged)}.")
    if unknown:
        sentences.append(f"No conclusion for {', '.join(unknown)}: a result is missing for one of the two skews.")
    return " ".join(sentences)


def _clauses(drops):
    """Returns a text such as "a and b lose at most 1.2 points, while c loses 30 points and d loses 45 points"."""
    kept = [label for points, label, *_ in drops if points <= SMALL_LOSS]
    lost = [f"{label} loses {points:.0f} points" for points, label, *_ in drops[len(kept) :]]
    if not kept:
        return _join(lost)
    most = drops[len(kept) - 1][0]
    clause = f"{_join(kept)} {'lose' if len(kept) > 1 else 'loses'} " + (
        f"at most {most:.1f} points" if most > 0 else "nothing"
    )
    return f"{clause}, while {_join(lost)}" if lost else clause


def _join(words):
    return " and ".join(filter(None, [", ".join(words[:-1]), words[-1]]))


def _list(drops):
    return ", ".join(
        f"{label} {before:.1f} → {after:.1f} % ({after - before:+.1f})" for _, label, before, after, _ in drops
    )
