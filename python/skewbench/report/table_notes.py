"""The notes below the tables of a sweep."""

from __future__ import annotations

from skewbench.names import first_few
from skewbench.report import methods
from skewbench.report.result_table import Grid, count_range, driver_warnings, sampling_notes
from skewbench.report.sweep_results import SweepResults
from skewbench.results import stored, user_code
from skewbench.results.outcome import CHOSEN_BY_CASE, Outcome, state_text

OUTDATED_MARK = "‡"
NO_CASE = "·"
UNFINISHED = "(in brackets): not finished, the latest evaluation so far"
UNRANKED = "These runs stop when they reach a target, so their last values do not rank them."


def sampling(grid: Grid) -> list[str]:
    """Returns a note if accuracies come from a sample of the workers."""
    return sampling_notes(run.worker_counts for run in grid.runs) if grid.has_accuracy else []


def centre(grid: Grid) -> list[str]:
    """Returns a note for the bytes sent per worker, if some runs have a star. Their costs to a target differ."""
    return ["on a star, the mean of the bytes sent includes the centre"] if "star" in grid.values("topology") else []


def main(sweep: SweepResults, grid: Grid) -> list[str]:
    """Returns the notes of the main table: how it was measured, what its marks mean, and what went wrong."""
    notes = sampling(grid) + _method_notes(grid) + _chosen_notes(grid) + marks(grid)
    notes += warnings(grid)
    for case in grid.cases:
        if case.state not in ("PASSED", "MISSING", "RUNNING", "OUTDATED"):
            reason = f" ({case.reason})" if case.reason else ""
            notes.append(f"{state_text(case.state)}: {case.name}{reason}")
    notes += stored.notes(grid.cases) + user_code.report_notes(grid.cases) + user_code.unchecked_notes(grid.cases)
    return notes + sweep.notes


def warnings(grid: Grid) -> list[str]:
    """Returns each warning once. It names its first runs, unless all runs have it."""
    notes = []
    for warning in driver_warnings(grid.runs):
        names = [run.name for run in grid.runs if run.environment.get("warning") == warning]
        where = first_few(names)
        notes.append(f"WARNING: {warning}" if len(names) == len(grid.runs) else f"WARNING: {warning} (in {where})")
    return notes


def _method_notes(grid: Grid) -> list[str]:
    runs = [run for cell in grid.cells for run in cell.finished]
    if not runs:
        return []
    part = "the whole" if all(run.rows["full"][-1] for run in runs) else "a subset of the"
    data = "held-out part of the training set" if set(grid.values("holdout")) - {"0"} else "test set"
    sizes = sorted({int(run.rows["evaluated_samples"][-1]) for run in runs})
    notes = [f"the last evaluation, on {part} {data} ({', '.join(map(str, sizes))} samples)"]

    samples = [int(run.rows["samples"][-1]) for run in runs]
    if max(samples) > 1.1 * min(samples):
        notes.append(f"cases trained on different numbers of samples, from {min(samples):,} to {max(samples):,}")

    seeds = count_range(len(cell.finished) for cell in grid.cells if cell.finished)
    if seeds == "1":
        notes.append("one seed")
    elif grid.has_accuracy:
        notes.append(f"± is the sample standard deviation over {seeds} seeds")
    else:
        notes.append(f"mean over {seeds} seeds")

    rates = grid.values("lr")
    if len(rates) > 1:
        notes.append(f"cases have their own learning rates, from {rates[0]} to {rates[-1]}")
    return notes


def _chosen_notes(grid: Grid) -> list[str]:
    """Names the values of the options that the rows do not show, and which cases have them."""
    parts = []
    for option in grid.chosen:
        for value in sorted(set(grid.values(option)) - {CHOSEN_BY_CASE[option]}):
            cases = [case for case in grid.cases if case.options.get(option) == value]
            parts.append(f"{option} {value} ({_shared_text(grid, cases)})")
    return [f"some cases have {', '.join(parts)}"] if parts else []


def _shared_text(grid: Grid, cases: list[Outcome]) -> str:
    """Describes some of a grid's cases by the values that set them apart."""
    parts, matching = [], grid.cases
    for option in ("algorithm", "topology", "skew", user_code.OPTION):
        values = sorted({case.options.get(option, "") for case in cases})
        narrowed = [case for case in matching if case.options.get(option, "") in values]
        if len(narrowed) < len(matching) and "" not in values:
            parts.append(first_few(list(map(methods.name, values)) if option == "algorithm" else values))
            matching = narrowed
    return "; ".join(parts) or f"{len(cases)} of {len(grid.cases)}"


def marks(grid: Grid) -> list[str]:
    """Explains the marks in a grid's cells."""
    notes = []
    if any(cell.is_in_progress for cell in grid.cells):
        notes.append(UNFINISHED)
    notes += grid.seed_notes()
    if len(grid.cells) < len(grid.rows) * len(grid.skews):
        notes.append(f"a dot ({NO_CASE}) means that there is no such case")
    return notes + outdated(grid)


def outdated(grid: Grid) -> list[str]:
    """Returns a note if some runs are outdated."""
    if not any(case.outdated for case in grid.cases):
        return []
    command = "skewbench sweep run FILE --again outdated"
    edits = user_code.edits_text(grid.cases)
    return [f"{OUTDATED_MARK} outdated: made by different code{edits}; `{command}` repeats them"]
