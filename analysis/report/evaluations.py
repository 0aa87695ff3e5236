"""Writes runs as CSV, with one row per run and evaluation. metrics.md describes the columns.

As a program it serves skewbench.read: it takes NUL-separated paths on stdin, prints the CSV, and names skipped files on stderr.
"""

import csv
import os
import sys

from skewbench.analysis.runs import results_file, sweep_cases
from skewbench.analysis.runs.outcome import NOT_PART_OF_A_CASE


def write_csv(cases, path):
    """Writes the Outcomes that have a run. `path` may be a file descriptor."""
    options = sorted({key for case in cases for key in case.options} - NOT_PART_OF_A_CASE)
    recorded = sorted({name for case in cases if case.run for name in case.run.recorded} - {results_file.CLOCK})
    with open(path, "w", newline="", encoding="utf-8", errors="surrogateescape") as file:
        writer = csv.writer(file)
        writer.writerow(
            [
                "case",
                "state",
                *options,
                *results_file.COLUMNS,
                "accuracy_worst",
                "seconds_training",
                results_file.CLOCK,
                *recorded,
            ]
        )
        for case in cases:
            if case.run is None:
                continue
            columns = [values if values.ndim == 1 else values.mean(axis=1) for values in case.run.rows.values()]
            columns += [case.run.accuracy_percent("worst") / 100, case.run.seconds(), case.run.seconds("virtual")]
            columns += [
                case.run.recorded[name].mean(axis=1) if name in case.run.recorded else [""] * case.run.evaluations
                for name in recorded
            ]
            which = [case.case, case.state, *(case.options.get(key, "") for key in options)]
            writer.writerows([*which, *numbers] for numbers in zip(*columns))


def main():
    paths = [path for path in os.fsdecode(sys.stdin.buffer.read()).split("\0") if path]
    sweep = sweep_cases.load_runs(paths, "")
    if not sweep.cases:
        sys.exit(sweep.notes[0].removeprefix("not read: ") if sweep.notes else f"there is no result in {paths}")
    sys.stderr.writelines(f"{note}\n" for note in sweep.notes)
    for case in sweep.cases:
        case.options["file"] = case.run.path
    write_csv(sweep.cases, os.dup(sys.stdout.fileno()))


if __name__ == "__main__":
    main()
