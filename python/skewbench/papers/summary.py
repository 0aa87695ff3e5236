"""What `skewbench paper show` prints by default: the paper's grid, with ours beside each published value."""

from __future__ import annotations

import math

from skewbench.papers import comparison, costs, tables
from skewbench.papers.comparison import CellResult
from skewbench.papers.published import PublishedCell, PublishedTable
from skewbench.report.layout import Block, unique

MARKS = {
    "!": "not comparable: from a smoke test, or with other options than the table's",
    "*": "our set-up differs from the paper's, or the paper's is not fully known",
    "†": "at a learning rate of our own",
    "‡": "includes runs that diverged, or ended near chance level",
}


def block(table: PublishedTable, results: list[CellResult]) -> Block:
    """Returns the paper's grid, with notes on how to read it. Without runs, it has only the published numbers."""
    shown = comparison.main_results([result for result in results if result.cell.is_in_paper])
    labels = dict.fromkeys(cell.row for cell in table.cells_in_paper)
    columns = {}
    for column in table.columns:
        cells = [cell for cell in table.cells_in_paper if cell.column == column]
        if cells:
            columns[column] = _column_texts(cells, shown)
    rows = [[label, *(texts.get(label, "") for texts in columns.values())] for label in labels]
    corner = f"{table.axis} →" if table.axis else ""
    notes = [*_legend(table, list(shown.values())), *tables.lacking_notes(table), *_notes_on_runs(table, results)]
    grid = Block(table.title, [corner, *columns], rows, 1, notes, name=table.name)
    for index, label in enumerate(labels):
        in_row = [result for cell, result in shown.items() if cell.row == label]
        grid.warn(explain_marks(in_row) + tables.warnings(in_row), [index])
    return grid


def _column_texts(cells: list[PublishedCell], shown: dict[PublishedCell, CellResult]) -> dict[str, str]:
    """Returns "published / ours" for each row of a column, with the slashes below each other."""
    theirs = {cell.row: cell.published.get("value", tables.LACKING) for cell in cells}
    if not shown:
        return theirs
    ours = {cell.row: _ours(shown.get(cell)) for cell in cells}
    width = max(map(len, ours.values()))
    return {row: f"{theirs[row]} / {ours[row]:>{width}}" for row in theirs}


def _ours(result: CellResult | None) -> str:
    if not result:
        return "-"
    return (tables.mean_text(result.judgement) or "-") + marks(result)


def equal_counts(results: list[CellResult]) -> str:
    """Says how many runs of an exact table, of those in the paper's set-up, have the published step count."""
    equal = runs = 0
    for result in results:
        if result.judgement.equal is not None:
            equal += result.judgement.equal
            runs += len(result.judgement.values)
    return f"{equal} of {runs} step counts equal the published ones"


def marks(result: CellResult) -> str:
    """Returns the keys of MARKS that apply to a result."""
    text = ""
    if result.departures:
        text += "!"
    elif result.cell.no_verdict:
        text += "*"
    if result.rate == comparison.TUNED:
        text += "†"
    if result.judgement.failed:
        text += "‡"
    return text


def explain_marks(results: list[CellResult]) -> list[str]:
    """Returns a note for each mark that these results have."""
    used = "".join(map(marks, results))
    return [f"({mark}) {meaning}" for mark, meaning in MARKS.items() if mark in used]


def _legend(table: PublishedTable, results: list[CellResult]) -> list[str]:
    if not results:
        return ["these are the published numbers; we have no runs"]
    counts = [len(result.judgement.values) for result in results]
    seeds = unique(map(str, (min(counts), max(counts))), " to ")
    notes = ["published / ours, from one seed" if seeds == "1" else f"published / ours, the mean of {seeds} seeds"]
    if any(result.judgement.is_ratio for result in results):
        notes[0] += "; of ratios, the geometric mean"
    if table.is_exact:
        notes.append(equal_counts(results))
    return notes + explain_marks(results)


def _notes_on_runs(table: PublishedTable, results: list[CellResult]) -> list[str]:
    notes = tables.verdict_warnings(table) + tables.outdated_notes(results)
    missing = comparison.missing_runs(table, table.cells_in_paper, results)
    if missing:
        count = "1 run is" if len(missing) == 1 else f"{len(missing)} runs are"
        notes.append(f"{count} missing{_cost_text(missing)}")
    return notes


def _cost_text(runs: list[dict]) -> str:
    estimate = costs.Costs().estimate(runs)
    if math.isnan(estimate.seconds):
        return ""
    return f", which would take an estimated {estimate.hours} core-hours on CPUs"
