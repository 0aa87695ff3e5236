"""Prints the table of a sweep or of any runs, draws figures, writes a CSV and one self-contained report.html.

    build/venv/bin/python -m skewbench.analysis.report.report --sweep jobs/sweeps/first.toml [--target 80] [--last 2] [--metric average] [--clock virtual]
    build/venv/bin/python -m skewbench.analysis.report.report --runs a.h5 b.h5 folder --out results/comparison

The report of an incomplete sweep covers the available results and lists the missing ones.
"""

import argparse
import signal
import sys

from skewbench import Error
from skewbench.analysis.figures import figures
from skewbench.analysis.report import evaluations, layout, report_html, result_table, summary, table


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="analysis.report", description=__doc__.splitlines()[0])
    table.add_arguments(parser)
    parser.add_argument(
        "--out", default="results/comparison", metavar="FOLDER", help="output folder for --runs; sweeps use their own"
    )
    options = parser.parse_args(arguments)
    try:
        sweep = table.load(options, options.out)
        report(sweep, options.target, options.last, options.metric, options.clock)
    except Error as error:
        print(f"report: {error}", file=sys.stderr)
        return 1
    except OSError as error:
        print(f"report: cannot write the report of {sweep.name}: {error}", file=sys.stderr)
        return 1
    return 0


def report(sweep, target=None, last=1, metric="mean", clock=None):
    """Prints the table, then draws and writes into the sweep's folder."""
    grid = result_table.Grid(sweep.cases, metric, clock)
    paragraph = summary.summary(grid)
    if sweep.brief and sweep.cases and not grid.without_classes():
        heading, _ = table.heading(sweep, ("dataset", "model", "workers", "epochs", "batch", "lr"))
        parts = [
            f"\n{layout.wrap(heading)}\n{layout.wrap(sweep.brief)}",
            layout.as_text(table.brief_block(sweep, grid, last)),
            layout.wrap(summary.summary(grid, brief=True)),
        ]
    else:
        parts = [
            table.heading_text(sweep),
            *map(layout.as_text, table.sweep_blocks(sweep, grid, target, last)),
            layout.wrap(paragraph),
        ]
    print("\n\n".join(parts), end="\n\n", flush=True)
    drawn = figures.draw_figures(grid, sweep.folder / "figures")
    page = sweep.folder / "report.html"
    text = report_html.page(sweep, grid, table.sweep_blocks(sweep, grid, target, last, wide=True), paragraph, drawn)
    page.write_text(text, encoding="utf-8", errors="surrogateescape")
    evaluations.write_csv(sweep.cases, sweep.folder / "evaluations.csv")
    if drawn:
        print(f"figure:  {drawn[0].svg.with_suffix('.png')} (also .svg, .pdf)")
    print(f"numbers: {sweep.folder / 'evaluations.csv'}")
    print(f"report:  {page}")
    if sweep.next:
        print(f"next:    {sweep.next}")


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # exit quietly under `| head`
    sys.exit(main())
