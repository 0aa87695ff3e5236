"""A published table on one screen: laid out as in the paper, with our number beside each of its own."""

from __future__ import annotations

import math

import numpy as np

from skewbench.analysis.papers import comparison, costs, verdict
from skewbench.analysis.papers.comparison import RATES, CellResult
from skewbench.analysis.papers.published import PublishedCell, PublishedTable
from skewbench.analysis.papers.tables import unique
from skewbench.analysis.papers.verdict import Judgement
from skewbench.analysis.report import layout

SIGNS = {verdict.AGREES: "=", verdict.OFF: "≠", verdict.UNDECIDED: "?"}
NO_SIGN = "/"
MISSED = "miss"


def text(table: PublishedTable, results: list[CellResult]) -> str:
    """Returns the title, a grid for each learning rate that ran, and what the signs mean."""
    results = [result for result in results if result.cell.published]
    lines = [layout.wrap(table.title)]
    for rate, description in RATES.items():
        judgements = {result.cell: result.judgement for result in results if result.rate == rate}
        if judgements:
            lines += ["", f"Published and ours, at {description}:", layout.as_text(_grid(table, judgements))]
    if not results:
        lines += ["", "The published numbers. We have no run of this table.", layout.as_text(_grid(table, {}))]
    notes = [*_legend(table, results), *_notes_on_runs(table, results)]
    return "\n".join([*lines, *map(layout.wrap, notes)])


def _grid(table: PublishedTable, judgements: dict[PublishedCell, Judgement]) -> layout.Block:
    cells = [cell for cell in table.cells if cell.published]
    columns = list(dict.fromkeys(cell.column for cell in cells))
    rows: dict[str, dict[str, str]] = {}
    for cell in cells:
        row = rows.setdefault(cell.row, dict.fromkeys(columns, ""))
        row[cell.column] = _cell_text(cell, judgements.get(cell))
    return layout.Block("", [table.axis, *columns], [[label, *row.values()] for label, row in rows.items()])


def _cell_text(cell: PublishedCell, judgement: Judgement | None) -> str:
    try:
        theirs = _number_text(float(cell.published["value"]))
    except ValueError:  # a word, such as "diverged"
        theirs = cell.published["value"]
    if judgement is None or not judgement.values:
        return theirs
    values = list(judgement.values.values())
    mean = math.exp(np.log(values).mean()) if judgement.is_ratio else float(np.mean(values))
    return f"{theirs} {SIGNS.get(judgement.verdict, NO_SIGN)} {_number_text(mean)}"


def _number_text(value: float) -> str:
    if math.isinf(value):
        return MISSED
    if 0 < abs(value) < 1:
        return f"{value:.2g}"
    return f"{value:.1f}" if abs(value) < 100 else f"{value:.0f}"


def _legend(table: PublishedTable, results: list[CellResult]) -> list[str]:
    if not results:
        return []
    verdicts = {result.judgement.verdict for result in results}
    notes = []
    if verdicts & SIGNS.keys():
        margins = unique((result.cell.margin_text for result in results), " or ")
        notes.append(f"= agrees within {margins}, ≠ is off, ? is undecided, at 95 % confidence.")
    if verdict.NOT_COMPARABLE in verdicts:
        notes.append(f"{NO_SIGN} has no verdict, because the set-up of our runs is not the paper's.")
    elif verdicts - SIGNS.keys():
        notes.append(f"{NO_SIGN} has no verdict; the details say why.")
    if any(math.isinf(value) for result in results for value in result.judgement.values.values()):
        notes.append(f"{MISSED}: some of our runs never reach the target.")
    if any(result.judgement.failed for result in results):
        notes.append("Some of our means include runs that diverged, or ended near chance level.")
    if len({result.cell for result in results}) < sum(bool(cell.published) for cell in table.cells):
        notes.append("A single number is the paper's; we have no run of it.")
    return notes


def _notes_on_runs(table: PublishedTable, results: list[CellResult]) -> list[str]:
    notes = []
    outdated = {outcome.name for result in results for outcome in result.runs.values() if outcome.outdated}
    if outdated:
        notes.append(f"OUTDATED: {len(outdated)} of your runs were produced by different sources.")
    cells = [cell for cell in table.cells if cell.published]
    missing = comparison.missing_runs(table, cells, results)
    if missing:
        notes.append(f"{len(missing)} runs are missing{_cost_text(missing)}.")
    return notes


def _cost_text(runs: list[dict]) -> str:
    estimate = costs.Costs().estimate(runs)
    if math.isnan(estimate.seconds):
        return ""
    return f", which would take an estimated {estimate.hours} core-hours"
