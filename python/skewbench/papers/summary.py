"""What `skewbench paper show` prints by default: the published value, ours with its spread, and the difference."""

from __future__ import annotations

import math

from skewbench.papers import comparison, costs, tables, verdict
from skewbench.papers.comparison import CellResult
from skewbench.papers.published import PublishedTable
from skewbench.report.layout import Block, unique

MARKS = {
    "*": "our set-up differs from the paper's, or the paper's is not fully known",
    "†": "at a learning rate of our own",
    "‡": "includes runs that diverged, or ended near chance level",
}


def block(table: PublishedTable, results: list[CellResult]) -> Block:
    """Returns a row for each published number, with notes on how to read them."""
    shown = comparison.main_results([result for result in results if result.cell.published])
    compared = "equal" if table.is_exact else "difference"
    header = ["", table.axis, "published"]
    if shown:
        header += ["ours", compared]
    rows = []
    for cell in table.cells:
        if not cell.published:
            continue
        row = [cell.row, cell.column, cell.published["value"]]
        if cell in shown:
            texts = tables.judgement_texts(shown[cell].judgement, decimals=1)
            ours = texts["ours"].replace(" ± ", "±")  # leaves room for the marks in 80 columns
            row += [(ours or "-") + marks(shown[cell]), texts[compared] or "-"]
        elif shown:
            row += ["-", "-"]
        rows.append(row)
    notes = [*_legend(table, list(shown.values())), *_notes_on_runs(table, results)]
    return Block(table.title, header, rows, 2, notes, name=table.name)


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
    if result.departures or result.cell.no_verdict:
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
        return []
    notes = ["ours: mean ± standard deviation of n seeds"]
    if any(result.judgement.is_ratio for result in results):
        notes[0] += "; of ratios, the geometric mean"
    if table.is_exact:
        notes.append(equal_counts(results))
    compared = [result.cell for result in results if result.judgement.difference]
    if compared:
        units = unique(("points" if cell.is_accuracy else "%" for cell in compared), " or ")
        notes.append(f"difference: ours minus published, in {units}, with its 95 % interval")
    if any(verdict.published_sample(cell).count == math.inf for cell in compared):
        notes.append("a published value without a known spread counts as exact")
    return notes + explain_marks(results)


def _notes_on_runs(table: PublishedTable, results: list[CellResult]) -> list[str]:
    notes = tables.outdated_notes(results)
    cells = [cell for cell in table.cells if cell.published]
    missing = comparison.missing_runs(table, cells, results)
    if missing:
        count = "1 run is" if len(missing) == 1 else f"{len(missing)} runs are"
        notes.append(f"{count} missing{_cost_text(missing)}")
    return notes


def _cost_text(runs: list[dict]) -> str:
    estimate = costs.Costs().estimate(runs)
    if math.isnan(estimate.seconds):
        return ""
    return f", which would take an estimated {estimate.hours} core-hours"
