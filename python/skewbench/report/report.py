"""Writes the report of a sweep: its figures, a CSV of all evaluations, and one self-contained HTML page."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from skewbench.report import (
    answer,
    evaluations,
    figure_style,
    figures,
    findings_report,
    layout,
    report_folder,
    table,
    tuning,
)
from skewbench.report.html_template import fill_template
from skewbench.report.layout import bytes_text, time_text
from skewbench.report.result_table import METRICS, Grid
from skewbench.report.sweep_results import SweepResults
from skewbench.results.outcome import Outcome, state_text

PIXELS_PER_POINT = 1.6  # the same for all figures, so that their font sizes match
PHASES = ("compute", "exchange", "wait", "mix", "evaluation")


def write(
    sweep: SweepResults, grid: Grid, blocks: list[layout.Block], folder: Path, formats: Sequence[str] = ()
) -> None:
    """Writes figures/, evaluations.csv and report.html into `folder`.

    The first of `blocks` is the main table. Figures are written as SVG, and in the other `formats`.
    """
    with report_folder.replacing(folder) as draft:
        drawings = figures.draw_figures(grid, draft / "figures", sweep.claim, formats)
        evaluations.write_csv(sweep.cases, draft / "evaluations.csv", for_spreadsheets=True)
        write_page(
            "report/templates/report.html",
            draft,
            drawings,
            title=sweep.name,
            sweep=sweep,
            summary=answer.summary(grid),
            cautions=answer.cautions(grid),
            tuning=tuning.advice(sweep, grid),
            task=_task_text(grid),
            settings=[*table.heading(sweep, grid), table.clock_description(grid)],
            blocks=blocks,
            findings=findings_report,
            facts=_facts,
            state_text=state_text,
        )


def write_page(template: str, folder: Path, drawings: dict[str, figures.Drawing], **values: object) -> None:
    """Writes FOLDER/report.html from a template that extends page.html. The drawings are read from FOLDER/figures."""
    images = {name: _inline_svg(folder / "figures" / f"{name}.svg") for name in drawings}
    page = fill_template(template, drawings=drawings, images=images, **values)
    (folder / "report.html").write_text(page, encoding="utf-8", errors="replace")


def _task_text(grid: Grid) -> str:
    """Says in one sentence what was trained."""
    models, datasets, lengths = grid.values("model"), grid.values("dataset"), grid.values("epochs")
    text = f"The runs train {layout.listed(models)}" if len(grid.cases) > 1 else f"The run trains {models[0]}"
    if datasets not in (["own"], models):
        text += f" on {layout.listed(datasets)}"
    if len(lengths) == 1:
        length = lengths[0].replace("steps", " steps") if "steps" in lengths[0] else f"{lengths[0]} epochs"
        text += " for 1 epoch" if lengths == ["1"] else f" for {length}"
    if grid.has_accuracy and grid.metric == "mean":
        return f"{text}. An accuracy is the mean over the workers, at the end of training."
    return f"{text}."


def _inline_svg(path: Path) -> str:
    """Returns an SVG file as an element of the page: without outer references, and in the page's colours."""
    text = path.read_text(encoding="utf-8")
    box, width = re.findall(r'viewBox="(\S+ \S+ (\S+) \S+)"', text)[0]
    body = text.partition("</metadata>")[2].replace("xlink:href", "href")
    body = re.sub(r'(\bid="|href="#|url\(#)', rf"\g<1>{path.stem}-", body)  # ids must be unique in the page
    body = body.replace("fill: #ffffff", "fill: var(--paper)")
    body = body.replace(figure_style.INK, "var(--ink)").replace(figure_style.QUIET, "var(--quiet)")
    return f'<svg viewBox="{box}" style="--width: {float(width) * PIXELS_PER_POINT:.0f}px" role="img">{body}'


def _facts(case: Outcome) -> dict[str, str]:
    """Returns the details of one case, by name."""
    facts = {"reason": case.reason}
    run = case.run
    if run is None:
        return facts
    facts |= {"file": run.path.name, "started": run.started, "ended": run.ended}
    if run.evaluations:
        names = METRICS | {"worst": Grid([case]).metric_name("worst")}
        facts |= {name: f"{run.accuracy_percent(metric)[-1]:.2f} %" for metric, name in names.items()}
        facts["payload per worker"] = bytes_text(run.payload_per_worker()[-1])
        facts["wire bytes per worker"] = bytes_text(run.rows["wire_bytes"][-1].mean())
        facts["training time"] = time_text(run.seconds()[-1])
        facts["simulated time"] = time_text(run.seconds("simulated")[-1])
        for phase in PHASES:
            facts[f"{phase}, slowest rank"] = time_text(run.rows[f"seconds_{phase}"][-1].max())
    facts |= run.topology | run.model | run.environment
    return {name: text for name, text in facts.items() if not text.startswith("nan")}  # what was not measured
