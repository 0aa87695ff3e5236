"""`skewbench report`: the tables, figures and HTML page of results."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import click

from skewbench import Error, names, paths
from skewbench.bench import result_kinds
from skewbench.commands import shared
from skewbench.launch.progress import spinner
from skewbench.report import answer, findings_report, layout, setting, table, tuning
from skewbench.report.result_table import METRICS, Grid
from skewbench.report.sweep_results import SweepResults
from skewbench.results.run import METRIC_PREFIX
from skewbench.sweep import sweep_cases

MAX_LINES = 80  # of tables in the terminal


@click.command()
@click.argument("sources", nargs=-1, required=True, metavar="FILE.toml|PATH...")
@click.option(
    "--format",
    type=click.Choice(layout.FORMATS),
    help="Print only the main table, in this format, and write nothing.",
)
@click.option("--brief", is_flag=True, help="Put accuracy and bytes into one table, the best method first.")
@click.option(
    "--table",
    "table_name",
    type=click.Choice(
        ["accuracy", "loss", "own", "cost", "traffic", "speed-up", "findings", *result_kinds.TABLE_NAMES]
    ),
    metavar="NAME",
    help="Print only this table, and write nothing: accuracy, loss, own, cost, traffic, speed-up or findings. "
    f"Of a benchmark: {', '.join(result_kinds.TABLE_NAMES)}.",
)
@shared.cases
@shared.columns
@shared.no_notes
@click.option(
    "--metric",
    metavar="NAME",
    default="mean",
    help="Accuracy in the figures, the summary and the LaTeX table: mean, worst, average (the averaged model), "
    "worst_class (its worst class), top5 or own (after --eval-own). "
    "A name from a task's metrics= prints only its table. [mean]",
)
@click.option(
    "--clock",
    type=click.Choice(["measured", "simulated"]),
    help="Which times to show. [simulated if a case sets a network model or is stored, else measured]",
)
@click.option(
    "--target",
    type=click.FloatRange(0, 100),
    metavar="PERCENT",
    help="Accuracy at which bytes and time are taken. [from the sweep file or --stop-at, else 80]",
)
@click.option(
    "--figures",
    "figure_formats",
    type=click.Choice(["svg", "pdf", "png"]),
    multiple=True,
    help="Write the figures in this format, in addition to SVG. May be repeated.",
)
@click.option(
    "--out",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="DIR",
    help="Folder of the report. [that of the sweep, else results/comparison]",
)
def command(
    sources: tuple[str, ...],
    format: str | None,
    brief: bool,
    table_name: str | None,
    only: str,
    skip: str,
    columns: str,
    no_notes: bool,
    metric: str,
    clock: str | None,
    target: float | None,
    figure_formats: tuple[str, ...],
    out: Path | None,
) -> None:
    """Make the tables, figures and HTML page of results.

    Give one sweep file, or any result files, folders and CSVs of stored runs. A sweep may be unfinished.
    Its [[finding]] tables get effect sizes and verdicts. Or give the results of a benchmark.

    \b
        skewbench report jobs/sweeps/first.toml
        skewbench report ring.h5 chain.h5 --out ring-or-chain
        skewbench report results/stored/scaling.csv --brief --format latex
    """
    if columns or no_notes:
        if out or figure_formats:
            raise Error("--columns and --no-notes print one table and write no files, so omit --out and --figures")
        format = format or "text"
    if (out or figure_formats) and (format or table_name):
        raise Error("--format and --table print one table and write no files, so omit them, or --out and --figures")

    def show(block: layout.Block) -> None:
        layout.show(*layout.trimmed([block], columns, no_notes), format=format or "text")

    selection = names.Selection(only, skip)
    benchmarks = result_kinds.identify(map(paths.find, sources))
    if benchmarks:
        if brief or metric != "mean" or clock or target is not None:
            raise Error("--brief, --metric, --clock and --target apply to training runs, not to benchmarks")
        if selection:
            raise Error("--only and --skip apply to training runs, not to benchmarks")
        kind, files = benchmarks
        if table_name or format:
            show(_benchmark_table(kind.tables(files), table_name))
        else:
            kind.report(files, out, figure_formats)
        return

    metric = names.canonical_name(metric, [*METRICS, "accuracy"])
    with spinner("Reading the runs"):
        sweep = _selected(load(sources), selection)
        grid = Grid(sweep.cases, metric if metric in METRICS else "mean", clock)
        blocks = table.all_blocks(sweep, grid, target)
    if metric not in (*METRICS, "accuracy", *grid.metric_names):
        raise Error(f"these runs have no metric '{metric}', only {', '.join([*METRICS, *grid.metric_names])}")
    if metric == "own" and not grid.own_score_names:
        raise Error("--metric own needs runs that were trained with --eval-own")
    if metric in grid.metric_names:
        if table_name or brief or out or figure_formats:
            raise Error(f"--metric {metric} prints only its own table, so omit --table, --brief, --figures and --out")
        table_name = METRIC_PREFIX + metric
    no_costs = table.why_no_costs(sweep, grid, target)
    if table_name == "cost" and no_costs:
        raise Error(no_costs)
    findings_are_main = format and not (table_name or brief)
    if sweep.claim and (table_name == "findings" or findings_are_main):
        if columns or no_notes:
            raise Error("findings are printed whole; give --columns and --no-notes with --brief or another --table")
        if format == "latex":
            show(replace(findings_report.block(sweep.claim), setting=setting.text(grid)))
        else:
            layout.show(findings_report.render(sweep.claim, format or "text"))
        return
    if table_name:
        table_name = names.canonical_name(table_name, blocks)
        if table_name not in blocks:
            raise Error(f"these runs have no table '{table_name}', only {', '.join(blocks)}")
        show(table.on_its_own(blocks[table_name], sweep, grid))
        return

    tables = list(blocks.values())
    is_brief = (brief or bool(sweep.brief)) and grid.has_accuracy
    if is_brief:
        tables.insert(0, table.brief_block(sweep, grid))
    if format == "latex" and grid.has_accuracy and not (is_brief or columns):
        print("% This table has one accuracy. --metric chooses another, and --table accuracy prints them together.")
        tables.insert(0, table.of_one_accuracy(blocks, grid))
    if format:
        show(table.on_its_own(tables[0], sweep, grid))
        return

    if no_costs:
        blocks["traffic"].notes.append(f"there is no table of costs: {no_costs}")
    shown: Sequence[layout.Block | str]
    if is_brief:
        shown = tables[:1]
        lines = [*table.heading(sweep, grid, table.MAIN_SETTINGS), sweep.brief]
    else:
        shown = _fitting(sweep, grid, tables)
        lines = [*table.heading(sweep, grid), table.clock_description(grid)]
    heading = "\n".join(layout.wrap(line) for line in lines if line)
    paragraphs = [*answer.summary(grid), " ".join(answer.cautions(grid))]
    layout.show(heading, *shown, *(_wrapped(text) for text in paragraphs if text))
    if sweep.claim:
        layout.show(f"\n{findings_report.render(sweep.claim)}")
    advice = tuning.advice(sweep, grid)
    if advice:
        layout.show(f"\n{layout.wrap(advice.text)}\n  {advice.command}")
    write(sweep, grid, tables, out or sweep.folder, figure_formats)


def _selected(sweep: SweepResults, selection: names.Selection) -> SweepResults:
    """Returns the selected cases, without the findings, which are statements about all of them."""
    if not selection:
        return sweep
    cases = [case for case in sweep.cases if case.name in selection]
    if not cases:
        raise selection.nothing_left("case", sweep.cases[0].name)
    note = f"{len(cases)} of {len(sweep.cases)} cases, selected by `{selection}`"
    return replace(sweep, cases=cases, claim=None, notes=[*sweep.notes, note])


def _benchmark_table(blocks: dict[str, layout.Block], table_name: str | None) -> layout.Block:
    table_name = table_name or next(iter(blocks))
    if table_name not in blocks:
        raise Error(f"this result has no table '{table_name}', only {', '.join(blocks)}")
    return blocks[table_name]


def _fitting(sweep: SweepResults, grid: Grid, tables: list[layout.Block]) -> Sequence[layout.Block | str]:
    """Returns all tables if they are short. Otherwise it returns at most the main one, with a hint."""
    if _line_count(tables) <= MAX_LINES:
        return tables
    main = table.brief_block(sweep, grid) if grid.has_accuracy else tables[0]
    if _line_count([main]) <= MAX_LINES:
        return [main, "The report has more tables. `--table NAME` prints one of them here."]
    return ["The tables are long, and are in the report. `--table NAME` prints one here."]


def _line_count(tables: list[layout.Block]) -> int:
    return sum(len(layout.as_text(block).splitlines()) for block in tables)


def _wrapped(text: str) -> str:
    """Keeps each % on the line of its number."""
    return layout.wrap(text.replace(" %", "\N{NO-BREAK SPACE}%")).replace("\N{NO-BREAK SPACE}", " ")


def load(sources: tuple[str, ...]) -> SweepResults:
    """Returns the results that the arguments name. Raises Error if there is no case."""
    if not any(source.endswith(".toml") for source in sources):
        sweep = sweep_cases.load_runs(sources, paths.WORK / "results/comparison", check_build=True)
        if len(sources) == 1:
            sweep.name = Path(sources[0]).resolve().stem
    elif len(sources) == 1:
        sweep = sweep_cases.load_sweep(sources[0])
    else:
        raise Error("a sweep file must be the only argument; to compare sweeps, name their folders in results/runs")
    if not sweep.cases:
        raise Error("; ".join([f"there is no result in {', '.join(sources)}", *sweep.notes]))
    return sweep


def write(
    sweep: SweepResults, grid: Grid, blocks: list[layout.Block], folder: Path, figure_formats: Sequence[str]
) -> None:
    """Writes the report, and says where it is."""
    with spinner("Drawing the figures"):
        from skewbench.report import report  # Matplotlib is slow to load, and tables do not need it

        report.write(sweep, grid, blocks, folder, figure_formats)
    if folder.is_relative_to(Path.cwd()):
        folder = folder.relative_to(Path.cwd())
    formats = ", ".join(sorted({"svg", *figure_formats})).upper() if figure_formats else "SVG; --figures pdf adds PDF"
    lines = [
        f"report:  {folder / 'report.html'}",
        f"figures: {folder / 'figures'}/ ({formats})",
        f"numbers: {folder / 'evaluations.csv'}",
    ]
    layout.show("\n" + "\n".join(lines))
