"""Saves a sweep's figures. Each is a function of a Grid that returns a Drawing, or None if it has nothing to show."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from skewbench.report import curves, figure_style, findings_report
from skewbench.report.figure_style import Drawing, plt
from skewbench.report.final_figures import by_ranks, by_skew, by_workers, points_lost
from skewbench.report.findings import Claim
from skewbench.report.progress_figures import by_bytes, by_epochs, by_time, consensus
from skewbench.report.result_table import Grid
from skewbench.report.run_figures import participation, recorded_values
from skewbench.report.setup_figures import classes, graphs
from skewbench.results.run import CLOCK, SHARE, STALENESS, Run

PARTICIPATION = {SHARE, STALENESS, "samples_seen", "rounds"}  # recorded values for which participation() stands
# In the order of the report. A function's name is that of its files.
FIGURES = (by_skew, graphs, points_lost, by_workers, by_epochs, by_bytes, by_time, consensus, by_ranks, classes)


def draw_figures(
    grid: Grid, folder: Path, claim: Claim | None = None, formats: Sequence[str] = ()
) -> dict[str, Drawing]:
    """Writes each figure that has data to FOLDER/NAME.svg and in the other `formats`, and returns them by name."""
    return save_drawings(_drawings(grid, claim), folder, formats)


def save_drawings(
    named: Iterator[tuple[str, Drawing | None]], folder: Path, formats: Sequence[str] = ()
) -> dict[str, Drawing]:
    """Runs a generator of drawings in the common style, and saves them."""
    folder.mkdir(parents=True, exist_ok=True)
    drawings = {}
    with plt.rc_context(figure_style.STYLE):
        for name, drawing in named:
            if drawing is not None:
                files = [folder / f"{name}.{kind}" for kind in sorted({"svg", *formats})]
                figure_style.save(drawing.figure, *files)
                drawings[name] = drawing
    return drawings


def _drawings(grid: Grid, claim: Claim | None = None) -> Iterator[tuple[str, Drawing | None]]:
    if claim:
        caption = "Runs are paired by seed. A hollow mark means that seeds are missing."
        yield "findings", Drawing(findings_report.draw(claim), "Findings", caption)
    for draw in FIGURES:
        yield draw.__name__, draw(grid)
    recording = [curve for curve in curves.all_curves(grid) if _has_other_values(curve.cell.drawn[0])]
    for number, curve in enumerate(recording, 1):
        yield f"recorded_{number}", recorded_values(grid, curve)
    uneven = [curve for curve in curves.all_curves(grid) if SHARE in curve.cell.drawn[0].recorded]
    for number, curve in enumerate(uneven, 1):
        yield f"participation_{number}", participation(curve)


def _has_other_values(run: Run) -> bool:
    """Returns whether the run has recorded something that only recorded_values() would show."""
    others = run.recorded.keys() - {CLOCK}
    return bool(others - PARTICIPATION if SHARE in others else others)
