"""What `skewbench paper list` prints, and `skewbench paper show --details`. summary.py has the paper's grid."""

from __future__ import annotations

import math
import re
from collections import defaultdict

import numpy as np

from skewbench import Error, names
from skewbench.papers import comparison, costs, published, verdict
from skewbench.papers.comparison import RATES, SAME, CellResult
from skewbench.papers.published import PublishedCell, PublishedTable
from skewbench.papers.verdict import Judgement
from skewbench.report import metrics
from skewbench.report.intervals import Sample
from skewbench.report.layout import Block, unique
from skewbench.report.result_table import driver_warnings, sampling_notes
from skewbench.results import stored

LACKING = "?"  # in place of a published number that we do not have
DATA = {
    "cifar10": "skewbench data fetch cifar10",
    "cifar100": "skewbench data fetch cifar100",
    "file:imagenet.h5": "your own copy of ImageNet (docs/own_data.md)",
    "own": "see python/examples/README.md",
}


def list_block() -> Block:
    """Returns a row for each published table, with its stored runs and its cost. Those that ran come first."""
    known = costs.Costs()
    outcomes = comparison.stored_runs()
    with_results: list[list[str]] = []
    without: list[list[str]] = []
    processors: set[str] = set()
    for table in map(published.load_table, published.table_names()):
        results = comparison.compare(table, list(comparison.stored_for(table, outcomes).values()))
        runs = comparison.missing_runs(table, table.cells, results=[])
        done = len(runs) - len(comparison.missing_runs(table, table.cells, results))
        cost = known.estimate(runs)
        processors |= cost.processors
        data = next(dataset_name(cell) for cell in table.cells if cell.published)
        row = [table.name, data, f"{done} of {len(runs)}", cost.hours, _verdict_outlook(table)]
        if done:
            with_results.append(row)
        else:
            without.append(row)
    measured_on = ", ".join(sorted(processors))
    notes = [
        f"CPU hours: the core-hours of all runs on CPUs, estimated from speeds measured on {measured_on}. "
        "Quadratics take seconds a run. There is no estimate for GPUs",
        "verdict: whether runs can confirm or refute the published numbers. They cannot where the paper's set-up or "
        "number is not known, or the suite lacks its method or model",
    ]
    return Block("", ["table", "data", "our runs", "CPU hours", "verdict"], with_results + without, 2, notes)


def _verdict_outlook(table: PublishedTable) -> str:
    possible = [cell.can_get_verdict for cell in table.cells_in_paper]
    if all(possible):
        return "possible"
    return "in part" if any(possible) else "no"


def verdict_warnings(table: PublishedTable) -> list[str]:
    """Returns a note if some or all of the paper's cells cannot get a verdict, however many runs there are."""
    cells = table.cells_in_paper
    without = sum(not cell.can_get_verdict for cell in cells)
    if not without:
        return []
    if without < len(cells):
        return [f"{without} of the {len(cells)} cells of {table.name} cannot get a verdict"]
    reasons = [reason for reason in cells[0].no_verdict if all(reason in cell.no_verdict for cell in cells)]
    return [f"{table.name} cannot get a verdict" + (f": {'; '.join(reasons)}" if reasons else "")]


def lacking_notes(table: PublishedTable) -> list[str]:
    """Returns a note if we lack some of the paper's numbers."""
    lacking = sum(not cell.published for cell in table.cells_in_paper)
    if not lacking:
        return []
    return [f"({LACKING}) we lack {lacking} of the paper's numbers; to fill them in, see docs/papers.md"]


def dataset_name(cell: PublishedCell) -> str:
    """Returns the dataset as the paper names it, without its size."""
    return re.split(r" d=| \(", cell.published["dataset"])[0]


def table_blocks(table: PublishedTable, results: list[CellResult]) -> list[Block]:
    """Returns the published numbers beside ours: one Block for each learning rate that ran. The last has the notes."""
    rates = [rate for rate in RATES if any(result.rate == rate for result in results)]
    blocks = [_block_at_rate(table, results, rate) for rate in rates or [SAME]]
    blocks[-1].notes = [
        *_notes_on_runs(table, table.cells, results),
        *lacking_notes(table),
        *_notes_on_numbers(table, results),
        *_notes_on_verdicts(table, results),
        *table.notes,
    ]
    return blocks


def cell_block(table: PublishedTable, results: list[CellResult], name: str) -> Block:
    """Returns the runs behind the cell ROW/COLUMN. Raises Error if there is no such cell."""
    cells = {cell.name: cell for cell in table.cells}
    cell = cells.get(names.canonical_name(name, cells))
    if cell is None:
        example = names.nearest(name, cells) or table.cells[0].name
        raise Error(f"{table.name} has no cell '{name}'; name a row and a column, as in '{example}'")
    results = [result for result in results if result.cell is cell]
    rows = []
    notes = [f"published: {_published_text(cell)}"]
    for key in ("hyperparams", "source"):
        if cell.published.get(key):
            notes.append(f"{key}: {cell.published[key].replace('|', ' ')}")
    for result in results:
        for seed, outcome in sorted(result.runs.items()):
            value = result.judgement.values.get(seed, math.nan)
            origin = "stored" if isinstance(outcome.run, stored.StoredRun) else "yours"
            theirs = [cell.exact.steps[seed]] if cell.exact else []
            run_id = outcome.required_run.id
            rows.append([result.rate, seed, outcome.options["lr"], *theirs, f"{value:.5g}", run_id, origin])
        texts = [f"{column} {text}" for column, text in judgement_texts(result.judgement).items() if text]
        notes.append(f"at {RATES[result.rate]}: {'; '.join(texts)}")
    if results:
        notes.append("`skewbench rerun ID` trains a stored run again, and compares the two")
    notes += _notes_on_runs(table, [cell], results)
    values = ["published", "ours"] if cell.exact else ["ours"]
    block = Block(f"{table.name}: {cell.name}", ["lr source", "seed", "lr", *values, "ID", "run"], rows, 2, notes)
    block.warn(warnings(results))
    return block


def judgement_texts(judgement: Judgement, decimals: int = 2) -> dict[str, str]:
    """Returns the columns that show a Judgement. `decimals` are those of the difference."""
    word = judgement.verdict
    if word == verdict.UNDECIDED and judgement.side:
        word += f", {judgement.side}"
    difference = ""
    if judgement.difference:
        middle, low, high = judgement.difference
        difference = f"{middle:+.{decimals}f}"
        if len(judgement.values) > 1:
            difference += f" [{low:+.{decimals}f}, {high:+.{decimals}f}]"
    return {
        "ours": _summary(judgement),
        "difference": difference,
        "equal": "" if judgement.equal is None else f"{judgement.equal} of {len(judgement.values)}",
        "verdict": word,
        "failed": f"{judgement.failed} of {len(judgement.values)}" if judgement.failed else "",
        "seeds needed": str(judgement.seeds_needed or judgement.reason),
    }


def mean_text(judgement: Judgement) -> str:
    """Formats the mean of our numbers, or the geometric mean of ratios. It is empty if there are none."""
    values = list(judgement.values.values())
    if not values:
        return ""
    if np.isinf(values).any():
        return f"missed {np.isinf(values).sum()}/{len(values)}"
    mean = math.exp(np.log(values).mean()) if judgement.is_ratio else np.mean(values)
    return f"{mean:.1f}"


def _summary(judgement: Judgement) -> str:
    """Formats our mean with its standard deviation and the number of seeds."""
    values = list(judgement.values.values())
    text = mean_text(judgement)
    if not values or not np.isfinite(values).all():
        return text
    if not judgement.is_ratio and len(values) > 1:
        text += f" ± {Sample.from_values(values).deviation:.2f}"
    return f"{text} n={len(values)}"


def _published_text(cell: PublishedCell) -> str:
    if not cell.published:
        return LACKING if cell.is_in_paper else "-"
    return " ± ".join(filter(None, [cell.published["value"], cell.published["std"]]))


def _block_at_rate(table: PublishedTable, results: list[CellResult], rate: str) -> Block:
    judgements = {result.cell: result.judgement for result in results if result.rate == rate}
    texts = {cell: judgement_texts(judgements.get(cell) or verdict.without_runs(cell)) for cell in table.cells}
    columns = [column for column in texts[table.cells[0]] if any(row[column] for row in texts.values())]
    rows = []
    for cell in table.cells:
        rows.append([cell.row, cell.column, _published_text(cell), *(texts[cell][column] for column in columns)])
    renamed = {}
    if not any(cell.is_accuracy for cell in table.cells):
        renamed["difference"] = "difference in %"
    header = ["", table.axis, "published", *(renamed.get(column, column) for column in columns)]
    title = table.title
    if judgements:
        title += f"; at {RATES[rate]}"
    block = Block(title, header, rows, 2)
    for result in results:
        if result.rate == rate:
            block.warn(warnings([result]), [table.cells.index(result.cell)])
    return block


def outdated_notes(results: list[CellResult]) -> list[str]:
    """Returns notes if some of the user's runs are outdated, or if their cells leave out another version's."""
    outdated = {outcome.name for result in results for outcome in result.runs.values() if outcome.outdated}
    notes = [f"outdated: {len(outdated)} of your runs were produced by different sources"] if outdated else []
    cells = [result.cell.name for result in results if result.left_out]
    if cells:
        notes.append(f"{names.first_few(cells)}: only your latest build counts, without the seeds of other builds")
    return notes


def warnings(results: list[CellResult]) -> list[str]:
    """Returns the warnings for the CSV of these results."""
    texts = driver_warnings(outcome.required_run for result in results for outcome in result.runs.values())
    texts += outdated_notes(results)
    texts += [f"{verdict.NO_VERDICT}: {reason}" for result in results for reason in result.cell.no_verdict]
    if any(result.departures for result in results):
        texts.append(_departures_note(results))
    return texts


def _notes_on_runs(table: PublishedTable, cells: list[PublishedCell], results: list[CellResult]) -> list[str]:
    """Says where the runs of these cells come from, which are missing, and why some get no verdict."""
    outcomes = [outcome for result in results for outcome in result.runs.values()]
    notes = stored.notes(outcomes)
    if any(cell.is_accuracy and cell.metric != "average" for cell in cells):
        notes += sampling_notes(outcome.required_run.worker_counts for outcome in outcomes)
    notes += outdated_notes(results)
    for reason in dict.fromkeys(reason for cell in cells for reason in cell.no_verdict):
        affected = [cell for cell in cells if reason in cell.no_verdict]
        notes.append(f"{verdict.NO_VERDICT}{_for_cells(affected, cells)}: {reason}")
    if any(result.departures for result in results):
        notes.append(_departures_note(results))
    missing = comparison.missing_runs(table, cells, results)
    if missing:
        notes.append(_missing_note(table, missing))
    return notes


def _for_cells(some: list[PublishedCell], cells: list[PublishedCell]) -> str:
    """Names a whole row by its label, and any other cell as ROW/COLUMN. All cells need no names."""
    other_rows = {cell.row for cell in cells if cell not in some}
    if not other_rows:
        return ""
    labels = [cell.name if cell.row in other_rows else cell.row for cell in some]
    return " for " + unique((f"'{label}'" for label in labels), " and ")


def _departures_note(results: list[CellResult]) -> str:
    rows = defaultdict(set)
    for result in results:
        for departure in result.departures:
            rows[departure].add(result.cell.row)
    all_rows = {result.cell.row for result in results}
    parts = []
    for departure, its_rows in rows.items():
        where = "" if its_rows == all_rows else f" ({', '.join(sorted(its_rows))})"
        parts.append(f"{departure.option} {departure.published} / {departure.ours}{where}")
    return f"{verdict.NOT_COMPARABLE}: different set-up; published / ours: {'; '.join(parts)}"


def _missing_note(table: PublishedTable, missing: list[dict]) -> str:
    note = f"missing runs: {len(missing)}"
    estimate = costs.Costs().estimate(missing)
    if not math.isnan(estimate.seconds):
        note += f", {estimate.text()}"
    for dataset in sorted({run["dataset"] for run in missing} & DATA.keys()):
        note += f". Data: {DATA[dataset]}"
    return f"{note}. Command: skewbench paper run {table.name}"


def _notes_on_numbers(table: PublishedTable, results: list[CellResult]) -> list[str]:
    """Says what the paper measured, and what we measure."""
    theirs = [re.sub(r"round \d+", "that round", cell.published["metric"]) for cell in table.cells if cell.published]
    runs = [outcome.required_run for result in results for outcome in result.runs.values()]
    ours = [_metric_text(cell, metrics.label(cell.metric, runs)) for cell in table.cells]
    notes = [
        f"published: {unique(theirs, ' / ')}",
        f"ours: {unique(ours, ' / ')}; mean ± standard deviation of n seeds",
    ]
    if table.against:
        notes.append(
            f"ours are relative to the same case with {' '.join(table.against.values())}: "
            "accuracy as ours minus baseline, cost as baseline divided by ours"
        )
    if table.assumed:
        assumed = ", ".join(f"{option} {value}" for option, value in table.assumed.items())
        notes.append(f"not published, so assumed: {assumed}")
    return notes


def _metric_text(cell: PublishedCell, label: str) -> str:
    if not cell.is_accuracy:
        return label
    if cell.epoch:
        return f"{label}, that round"
    if cell.last == 1:
        return f"{label}, the last evaluation"
    return f"{label}, mean of the last {cell.last} evaluations"


def _notes_on_verdicts(table: PublishedTable, results: list[CellResult]) -> list[str]:
    """Explains the verdict and the columns after it."""
    if table.is_exact:
        return ["agrees: every seed has the published step count; differs: at least one has not"]
    margins = unique((cell.margin_text for cell in table.cells), " / ")
    notes = [
        f"agrees: the whole 95 % interval of ours minus published is within {margins}; differs: none of it is; "
        "undecided: neither; lower, higher: the interval excludes zero"
    ]
    compared = [result for result in results if result.judgement.difference]
    if any(verdict.published_sample(result.cell).count == math.inf for result in compared):
        notes.append("a published value without a known spread and number of seeds counts as exact")
    if any(result.judgement.failed for result in results):
        notes.append("failed: runs that diverged, or ended within a point of chance level. They count like all others")
    reasons = {result.judgement.reason for result in results}
    if any(reasons):
        meanings = "".join(f". '{key}': {text}" for key, text in verdict.REASONS.items() if key in reasons)
        notes.append(f"seeds needed: our total for a verdict, if our mean and spread stay as they are{meanings}")
    if results:
        notes.append(f"the runs of a cell: skewbench paper show {table.name} --cell '{results[0].cell.name}'")
    return notes
