"""Draws an exact table, such as RelaySum's Figure 2, with the published step counts and ours."""

from __future__ import annotations

import statistics
from collections import defaultdict
from pathlib import Path

from skewbench.papers import summary
from skewbench.papers.comparison import CellResult
from skewbench.papers.published import PublishedTable

PUBLISHED: dict = {"marker": "o", "markersize": 8.5, "markerfacecolor": "none", "linestyle": "none"}
OURS: dict = {"marker": "o", "markersize": 3.5}


def draw(table: PublishedTable, results: list[CellResult], path: Path) -> None:
    """Writes the figure as SVG, PDF or PNG. Both sets of points are means over the seeds that we have run."""
    from skewbench.report import figure_style  # Matplotlib is slow to load

    columns = sorted({cell.column for cell in table.cells}, key=float)
    rows = defaultdict(list)
    for result in sorted(results, key=lambda result: float(result.cell.column)):
        rows[result.cell.row].append(result)
    styles = figure_style.algorithm_styles([row[0].cell.setup["algorithm"] for row in rows.values()])
    with figure_style.plt.rc_context(figure_style.STYLE):
        figure, (axis,), _ = figure_style.panels(1, table.axis, width=4.6, height=3.4)
        ends = []
        for (label, row), style in zip(rows.items(), styles):
            places = [columns.index(result.cell.column) for result in row]
            published = [_published_mean(result) for result in row]
            ours = [statistics.fmean(result.judgement.values.values()) for result in row]
            axis.plot(places, published, **(style | PUBLISHED))
            axis.plot(places, ours, **(style | OURS))
            ends.append(figure_style.LineEnd(published[-1], label, style | {"marker": ""}))
        axis.set(yscale="log", ylabel="steps to converge, on random quadratics", title=summary.equal_counts(results))
        axis.set_xticks(range(len(columns)), columns)
        figure_style.log_ticks(axis.yaxis)
        figure_style.name_lines(axis, ends)
        ink = {"color": figure_style.INK}
        figure_style.legend_below(figure, {f"published ({table.paper})": PUBLISHED | ink, "ours": OURS | ink})
        figure_style.save(figure, path)


def _published_mean(result: CellResult) -> float:
    assert result.cell.exact, "the table is exact"
    return statistics.fmean(result.cell.exact.steps[seed] for seed in result.judgement.values)
