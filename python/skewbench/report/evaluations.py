"""Writes runs as CSV, with one row for each run and evaluation. docs/metrics.md describes the columns."""

from __future__ import annotations

import csv
from pathlib import Path

from skewbench.option_values import NOT_PART_OF_A_CASE
from skewbench.report.escaping import spreadsheet_cell
from skewbench.results.outcome import Outcome
from skewbench.results.run import CLOCK, METRIC_PREFIX

ORIGIN = ("evaluated_workers", "build", "warning")  # the last columns of a run


def evaluation_rows(case: Outcome) -> list[dict]:
    """Returns a row for each evaluation of a case. Values of workers or ranks are averaged."""
    run = case.required_run
    columns = {name: values if values.ndim == 1 else values.mean(axis=1) for name, values in run.rows.items()}
    columns["accuracy_worst"] = run.accuracy_percent("worst") / 100
    columns["accuracy_worst_class"] = run.accuracy_percent("worst_class") / 100
    columns["seconds_training"] = run.seconds()
    for name, means in sorted(run.recorded_means().items()):
        short_name = name.removeprefix(METRIC_PREFIX)
        is_taken = short_name in {*columns, *run.recorded, *case.options, "case", "state", *ORIGIN}  # as "precision" is
        columns[name if is_taken else short_name] = means
    columns[CLOCK] = run.seconds("simulated")  # the slowest worker, not the mean
    options = {name: case.options[name] for name in sorted(case.options.keys() - NOT_PART_OF_A_CASE)}
    identity = {"case": case.case, "state": case.state, **options, "mean_route_taken": run.mean_route}
    origin = dict(zip(ORIGIN, [run.worker_counts[0], run.environment.get("build", ""), "; ".join(warnings(case))]))
    return [identity | dict(zip(columns, numbers)) | origin for numbers in zip(*columns.values())]


def warnings(case: Outcome) -> list[str]:
    """Returns what a reader of a case's rows must know, beyond its state."""
    run = case.required_run
    texts = [run.environment.get("warning", "")]
    evaluated, workers = run.worker_counts
    if evaluated < workers:
        texts.append(f"accuracy_worst is the worst of {evaluated} evaluated workers, not of all {workers}")
    if case.outdated and case.state != "OUTDATED":
        texts.append("outdated: made by different code")
    if run.oversubscribed:
        texts.append("more ranks than cores, so the measured times are unreliable")
    return list(filter(None, texts))


def write_csv(cases: list[Outcome], path: Path | str, for_spreadsheets: bool = False) -> None:
    """Writes the evaluations of all cases that have a run. For spreadsheets, no cell begins a formula."""
    rows = [row for case in cases if case.run is not None for row in evaluation_rows(case)]
    if for_spreadsheets:
        rows = [{spreadsheet_cell(name): spreadsheet_cell(value) for name, value in row.items()} for row in rows]
    names = dict.fromkeys(name for row in rows for name in row)
    with open(path, "w", newline="", encoding="utf-8", errors="surrogateescape") as file:
        writer = csv.DictWriter(file, list(names))
        writer.writeheader()
        writer.writerows(rows)
