"""Prints a sweep's table, or a published table with our values next to it.

build/venv/bin/python -m skewbench.analysis.report.table --sweep jobs/sweeps/first.toml [--target 80] [--last 2] [--markdown]
build/venv/bin/python -m skewbench.analysis.report.table --runs results/runs/first another.h5
build/venv/bin/python -m skewbench.analysis.report.table --table relaysum-table2
"""

import argparse
import signal
import sys
import textwrap
from pathlib import Path

from skewbench import Error
from skewbench.analysis.papers import published
from skewbench.analysis.report import layout, result_table, speed_up
from skewbench.analysis.runs import stored, sweep_cases

OUTDATED = "‡"
STANDARD_TARGET = 80.0
HEADING_OPTIONS = (
    "dataset",
    "model",
    "init",
    "workers",
    "epochs",
    "batch",
    "lr",
    "lr-schedule",
    "momentum",
    "weight-decay",
)


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="analysis.table", description=__doc__.splitlines()[0])
    what = add_arguments(parser)
    what.add_argument(
        "--table", metavar="NAME", help="compare with a published table: " + ", ".join(published.table_names())
    )
    parser.add_argument("--cell", metavar="ROW/COLUMN", help="with --table: list the seeds of one cell")
    parser.add_argument("--markdown", action="store_true", help="print Markdown instead of terminal text")
    parser.add_argument("--brief", action="store_true", help="print only the final accuracy, bytes and loss")
    parser.add_argument("--only", metavar="WORD", help="print only the tables with WORD in their title, and no heading")
    parser.add_argument("--save", metavar="FILE.csv", help="add one line per finished run to a file that --runs reads")
    options = parser.parse_args(arguments)
    if options.table and (options.brief or options.save):
        parser.error("--brief and --save need --sweep or --runs")
    if options.cell and not options.table:
        parser.error("--cell needs --table")
    render = layout.as_markdown if options.markdown else layout.as_text
    try:
        if options.table:
            blocks = [published_block(options.table, train=True, lines=True, cell=options.cell)]
            lines = []
        else:
            sweep = load(options)
            lines = [heading_text(sweep), "", ""]
            view = result_table.Grid(sweep.cases, options.metric, options.clock)
            if options.brief and sweep.cases and not view.without_classes():
                blocks = [
                    brief_block(sweep, view, options.last),
                    _loss_block(view, view.rows),
                    _block(view, view.rows, "Bytes sent per worker", {"sent": result_table.Cell.payload_text}),
                ]
            else:
                blocks = sweep_blocks(sweep, view, options.target, options.last, wide=options.markdown)
            if options.save:
                stored.save(options.save, sweep.cases)
        if options.only:
            lines, blocks = [], [block for block in blocks if options.only.lower() in block.title.lower()]
            if not blocks:
                raise Error(f"no table has '{options.only}' in its title")
    except (Error, OSError) as error:
        print(f"table: {error}", file=sys.stderr)
        return 1
    print("\n".join(lines) + "\n\n".join(render(block) for block in blocks))
    return 0


def add_arguments(parser):
    """Adds the options that table and report share. Returns the required group of input options."""
    parser.add_argument(
        "--target",
        type=float,
        metavar="PERCENT",
        help="target accuracy for bytes and time [from the sweep file, else 80]",
    )
    parser.add_argument(
        "--last", type=int, default=1, choices=(1, 2), help="number of final evaluations to average [1]"
    )
    parser.add_argument(
        "--metric",
        default="mean",
        choices=result_table.METRICS,
        help="accuracy in the figures and summary: mean worker (default), worst worker, averaged model or top-5; "
        "tables always show the first three",
    )
    parser.add_argument(
        "--clock", choices=result_table.CLOCKS, help="clock for times [virtual if a case configures it, else measured]"
    )
    what = parser.add_mutually_exclusive_group(required=True)
    what.add_argument("--sweep", metavar="FILE.toml", help="the cases of a sweep, missing ones included")
    what.add_argument("--runs", metavar="PATH", nargs="+", help="result files, folders, or CSVs of table --save")
    return what


def load(options, folder="."):
    """Loads the Sweep that the options select. The report of --runs goes to `folder`. Raises Error."""
    return (
        sweep_cases.load_sweep(options.sweep)
        if options.sweep
        else sweep_cases.load_runs(options.runs, folder, check_build=True)
    )


def published_block(name, runs=sweep_cases.RUNS, train=None, lines=None, cell=None):
    """Returns a published table, or one `cell`, with our values from every folder in `runs` and from the campaign's file `lines`."""
    table = published.load_table(name)
    cases, skipped = [], []
    for folder in sorted(path for path in Path(runs).glob("*") if path.is_dir()):
        sweep = sweep_cases.load_folder(folder, train)
        cases += sweep.cases
        skipped += sweep.notes
    if lines:
        cases = stored.merge(cases, reproduction.lines_for(table, stored.outcomes(name)))
    comparison = reproduction.Comparison(table, cases)
    block = comparison.cell_block(cell) if cell else comparison.block()
    block.notes += skipped
    return block


def heading(sweep, options=HEADING_OPTIONS):
    """Returns two unwrapped lines: the sweep's settings and the count of its cases by state."""
    constant = result_table.Grid(sweep.cases).constant_options()
    if constant.get("norm") == "own":  # a PyTorch task initialises its model, and may bring its data
        constant = {key: value for key, value in constant.items() if key != "init" and value != "own"}
    parts = [
        constant[key] if key in ("dataset", "model") else f"{key} {constant[key]}"
        for key in options
        if constant.get(key)
    ]
    tally = result_table.tally(sweep.cases) or "no results yet"
    return sweep.name + (": " + ", ".join(parts) if parts else ""), f"{len(sweep.cases)} cases: {tally}"


def heading_text(sweep):
    return "\n".join(
        line for part in heading(sweep) for line in textwrap.wrap(part, layout.WIDTH, break_on_hyphens=False)
    )


def sweep_blocks(sweep, grid, target=None, last=1, wide=False):
    """Returns the tables of a sweep, one Block per metric, followed by any published table. `wide` merges the metrics into columns.

    `target` is the accuracy in % at which costs are taken. It defaults to the sweep file's value for each skew, or else 80.
    """
    if not sweep.cases:
        return [layout.Block(f"{sweep.name}: no results yet", [""], [], 1, notes_of(sweep, grid, last))]
    targets = {skew: sweep.targets.get(skew, STANDARD_TARGET) if target is None else target for skew in grid.skews}
    until = f"until the mean worker reaches {_target_text(targets)}"
    time = result_table.CLOCKS[grid.clock]
    accuracy = {metric: lambda cell, metric=metric: cell.accuracy_text(metric, last) for metric in grid.metrics}
    cost = {
        "payload": lambda cell: cell.cost_text(targets[cell.skew], "payload"),
        "time": lambda cell: cell.cost_text(targets[cell.skew], grid.clock),
    }
    verdict = any(case.state != "PASSED" for case in grid.cases)  # if all passed, the heading is enough
    if grid.without_classes():
        blocks = [_loss_block(grid, grid.rows, verdict)]
    elif wide:
        blocks = [
            _block(
                grid,
                grid.rows,
                "Accuracy in %: " + ", ".join(result_table.METRICS[metric] for metric in accuracy),
                accuracy,
                verdict,
            ),
            _block(grid, grid.rows, f"Payload per worker and {time} {until}", cost),
        ]
    else:
        blocks = [
            _block(grid, grid.rows, f"Accuracy of the {result_table.METRICS[metric]} in %", {metric: text}, verdict)
            for metric, text in accuracy.items()
        ]
        blocks += [
            _block(grid, grid.rows, f"{title} {until}", {name: cost[name]})
            for name, title in (("payload", "Payload per worker"), ("time", time.capitalize()))
        ]
    if not grid.without_classes():
        blocks[-1].notes += cost_notes(grid)
    blocks[0 if wide or grid.without_classes() else len(accuracy) - 1].notes += notes_of(sweep, grid, last)
    return [*blocks, *filter(None, [speed_up.block(grid)])]


def brief_block(sweep, grid, last=1):
    """Returns the sweep as one table: accuracy at each skew, the worst worker at the strongest skew, and bytes sent. Best rows first."""

    def strongest(row):
        return grid.cell(row, grid.skews[-1])

    def accuracy(row):
        values = strongest(row).accuracy(grid.metric, last) if strongest(row) else []
        return sum(values) / max(1, len(values))

    rows = sorted(grid.rows, key=accuracy, reverse=True)
    block = _block(
        grid,
        rows,
        f"Accuracy of the {result_table.METRICS[grid.metric]} in %",
        {grid.metric: lambda cell: cell.accuracy_text(grid.metric, last)},
    )
    block.header += ["worst", "sent"]
    for row, texts in zip(rows, block.rows):
        texts += [
            _cell_text(strongest(row), text)
            for text in (lambda cell: cell.accuracy_text("worst", last), result_table.Cell.payload_text)
        ]
    block.notes += [
        f"worst: the worst worker; sent: mean bytes per worker; both at {grid.skews[-1]}",
        *notes_of(sweep, grid, last),
    ]
    return block


def running_block(all_cases):
    """Returns the progress table of a running sweep: the rows with a result, without verdicts."""
    grid = result_table.Grid(all_cases)
    rows = [row for row in grid.rows if any(case.run for case in grid.row_cases(row))]
    if grid.without_classes():
        return _loss_block(grid, rows)
    return _block(
        grid, rows, "Accuracy of the mean worker in %, so far", {"mean": lambda cell: cell.accuracy_text("mean")}
    )


def _loss_block(grid, rows, verdict=False):
    return _block(
        grid, rows, "Loss of the averaged model, last evaluation", {"loss": result_table.Cell.loss_text}, verdict
    )


def _block(grid, rows, title, numbers, verdict=False):
    """Builds a Block. `numbers` maps names to functions that format a Cell; each gives one column per skew."""
    # Show only the options that differ between rows.
    labels = [column for column in range(len(grid.row_options)) if len({row[column] for row in grid.rows}) > 1] or [0]
    header = [
        *(grid.row_options[column] for column in labels),
        *(f"{skew}: {name}" if len(numbers) > 1 else skew for skew in grid.skews for name in numbers),
    ]
    table = [
        [
            *(row[column] for column in labels),
            *(_cell_text(grid.cell(row, skew), text) for skew in grid.skews for text in numbers.values()),
            *([result_table.verdict_text(grid.row_cases(row))] if verdict else []),
        ]
        for row in rows
    ]
    notes = (
        []
        if grid.without_classes()
        else result_table.sampling_notes(case.run.worker_counts for case in grid.cases if case.run)
    )
    return layout.Block(title, header + ["verdict"] * verdict, table, len(labels), notes)


def _cell_text(cell, text):
    return "·" if cell is None else text(cell) + (OUTDATED if cell.outdated else "")


def _target_text(targets):
    """Formats targets as "80 %" or "80 % (iid), 60 % (label:100)"."""
    if len(set(targets.values())) == 1:
        return f"{next(iter(targets.values())):g} %"
    return ", ".join(f"{target:g} % ({skew})" for skew, target in targets.items())


def notes_of(sweep, grid, last):
    """Returns the notes below an accuracy table, including missing cases and skipped files."""
    notes = []
    finished = [case for case in sweep.cases if case.finished]
    if finished:
        which = "the last evaluation" if last == 1 else f"mean of the last {last} evaluations"
        sizes = sorted({int(size) for case in finished for size in case.run.rows["evaluated_samples"][-last:]})
        whole = all(case.run.rows["full"][-last:].all() for case in finished)
        of = (
            "test set"
            if all(case.options.get("holdout", "0") == "0" for case in finished)
            else "held-out part of the training set"
        )
        notes.append(
            f"{which}, on {'the whole' if whole else 'a subset of the'} {of} ({', '.join(map(str, sizes))} samples)"
        )
        seen = [int(case.run.rows["samples"][-1]) for case in finished if case.state != "DIVERGED"]
        if seen and max(seen) > 1.1 * min(seen):
            notes.append(f"cases trained on different numbers of samples, from {min(seen):,} to {max(seen):,}")
        seeds = max(len(cell.cases) for cell in grid.cells.values())
        notes.append(
            "one seed"
            if seeds == 1
            else f"mean over {seeds} seeds"
            if grid.without_classes()
            else f"± is the sample standard deviation over {seeds} seeds"
        )
    texts = {cell.accuracy_text(metric, last) for cell in grid.cells.values() for metric in grid.metrics}
    if any(text.startswith("(") for text in texts):
        notes.append("(in brackets): not finished, the latest evaluation so far")
    if any(text.endswith(")") and "(" in text[1:] for text in texts):
        notes.append("(k/n): only k of n seeds have finished")
    if "nan" in texts and not grid.without_classes():
        notes.append("nan: a worker's accuracy is not a number")
    rates = sorted({float(case.options["lr"]) for case in sweep.cases if "lr" in case.options})
    if len(rates) > 1 and "lr" not in grid.row_options:
        notes.append(f"each cell has its own learning rate, from {rates[0]:g} to {rates[-1]:g}")
    if any((row, skew) not in grid.cells for row in grid.rows for skew in grid.skews):
        notes.append("·: no such case")
    if outdated := sum(case.outdated for case in sweep.cases):
        notes.append(
            f"{OUTDATED} OUTDATED: {outdated} {'result' if outdated == 1 else 'results'} produced by different "
            "sources; rerun with make sweep SWEEP=FILE AGAIN=all"
        )
    for warning in sorted(
        {case.run.environment["warning"] for case in sweep.cases if case.run and "warning" in case.run.environment}
    ):
        notes.append(f"WARNING: {warning}")
    for case in sweep.cases:
        if case.state not in ("PASSED", "RUNNING", "OUTDATED"):
            notes.append(f"{case.state}: {case.name}" + (f" ({case.reason})" if case.reason else ""))
    return notes + stored.notes(sweep.cases) + sweep.notes


def cost_notes(grid):
    time = "wall time without evaluation" if grid.clock == "measured" else "the slowest worker's virtual time"
    notes = [
        f"payload: encoded bytes sent over the worker's edges, mean over workers; time: {time}; both at "
        "the first evaluation that reaches the target; -: never reached; (k/n): on k of n seeds"
    ]
    if any(case.options.get("topology") == "star" for case in grid.cases):
        notes.append("↑ a worker's bytes to the centre of its star, ↓ bytes back; means exclude the centre")
    if grid.clock == "measured" and any(case.run is not None and case.run.oversubscribed for case in grid.cases):
        notes.append("*: more ranks than cores, so this time is unreliable")
    return notes


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # exit quietly under `| head`
    sys.exit(main())
