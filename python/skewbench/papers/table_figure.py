"""Draws a table of accuracies as bars, published beside ours, with a panel for each column."""

from __future__ import annotations

import math
import statistics
from pathlib import Path
from typing import TYPE_CHECKING

from skewbench import Error
from skewbench.papers import comparison, summary
from skewbench.papers.comparison import CellResult
from skewbench.papers.published import PublishedTable

if TYPE_CHECKING:
    from matplotlib.axes import Axes

BAR = 0.38  # thickness; rows are 1 apart
PUBLISHED, OURS = "#8c959f", "#0b7bc0"


def draw(table: PublishedTable, results: list[CellResult], path: Path) -> None:
    """Writes the figure as SVG, PDF or PNG. Raises Error if the table has no accuracies."""
    from skewbench.report import figure_style  # Matplotlib is slow to load

    cells = [cell for cell in table.cells if cell.published and cell.is_accuracy]
    if not cells or table.against:
        raise Error(f"{table.name} has no published accuracies, so there is nothing to draw")
    shown = comparison.main_results([result for result in results if result.cell in cells])
    rows = list(dict.fromkeys(cell.row for cell in cells))
    columns = list(dict.fromkeys(cell.column for cell in cells))
    with figure_style.plt.rc_context(figure_style.STYLE):
        figure, axes, _ = figure_style.panels(
            len(columns), "accuracy (%)", len(columns), width=2.8, height=0.42 * len(rows), gap=0.6, sharey=True
        )
        for cell in cells:
            axis, place = axes[columns.index(cell.column)], rows.index(cell.row)
            text = cell.published["value"]
            _bar(axis, place - BAR / 2, 0 if text == "diverged" else float(text), text, PUBLISHED)
            _bar(axis, place + BAR / 2, *_ours(shown.get(cell)), OURS)
        for axis, column in zip(axes, columns):
            title = column if ": " in column else f"{table.axis}: {column}"
            axis.set(title=title, xlim=(0, 100), ylim=(len(rows) - 0.5, -0.5))
            axis.set_yticks(range(len(rows)), rows)
            axis.grid(False)
        legend: dict = {
            "published": {"color": PUBLISHED, "linewidth": 7},
            "ours, mean of n seeds": {"color": OURS, "linewidth": 7},
        }
        legend |= {note: {"linewidth": 0} for note in summary.explain_marks(list(shown.values()))}
        figure_style.legend_below(figure, legend)
        figure_style.save(figure, path)


def _ours(result: CellResult | None) -> tuple[float, str]:
    """Returns the length and the label of our bar."""
    if not result:
        return 0, "not run"
    values = result.judgement.values.values()
    mean = statistics.fmean(values)
    if math.isnan(mean):  # a run has ended before the cell's epoch
        return 0, "not reached"
    return mean, f"{mean:.1f}, n={len(values)}{summary.marks(result)}"


def _bar(axis: Axes, place: float, length: float, label: str, colour: str) -> None:
    axis.bar_label(axis.barh(place, length, BAR, color=colour), [label], padding=3, fontsize=8)
