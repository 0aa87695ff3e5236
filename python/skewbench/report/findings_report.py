"""Shows the findings of a sweep: as text, as a table, and as a figure with one row for each."""

from __future__ import annotations

import math
from collections import defaultdict
from typing import TYPE_CHECKING

from skewbench.report import layout, metrics
from skewbench.report.findings import INCONCLUSIVE, NOT_SUPPORTED, SUPPORTED, Claim, Finding, is_usable
from skewbench.report.layout import unique
from skewbench.report.result_table import driver_warnings, sampling_notes
from skewbench.results.outcome import OWN_MODELS
from skewbench.results.stored import StoredRun

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

COLOURS = {SUPPORTED: "#00764f", NOT_SUPPORTED: "#b3261e", INCONCLUSIVE: "#8a6100"}
GREY = "#8c959f"
POINTS = "points of accuracy"
POINT_TICKS = (-50, -20, -10, -5, -2, 0, 2, 5, 10, 20, 50)
OWN_RUNS = "runs are your own"
HEADER = ["effect", "95 % interval", "hypothesis", "verdict"]
ROW_INCHES = 0.4
ROWS_BELOW_PANEL = 1.6


def render(claim: Claim, format: str = "text") -> str:
    """Returns the findings in one of layout.FORMATS. Text and CSV also have the runs and calculation of each."""
    if format == "text":
        return _as_text(claim)
    if format == "csv":
        rows = [[*_as_row(one), scope_text(one), effect_text(one)] for one in claim.findings]
        table = layout.Block("", [*HEADER, "runs", "calculation"], rows)
        for row, finding in enumerate(claim.findings):
            table.warn([note for note in _run_notes(claim, [finding]) if not note.endswith(OWN_RUNS)], [row])
        return layout.as_csv(table)
    return layout.render(block(claim), format)


def block(claim: Claim) -> layout.Block:
    """Returns a table with the effect and the verdict of each finding."""
    rows = [_as_row(finding) for finding in claim.findings]
    scopes = dict.fromkeys(f"{_measure_text(finding)}: {scope_text(finding)}" for finding in claim.findings)
    return layout.Block(_title(claim), HEADER, rows, len(HEADER), [*scopes, *_notes(claim)], name="findings")


def _title(claim: Claim) -> str:
    source = f" ({claim.source})" if claim.source else ""
    return f"Claim{source}: {claim.statement}" if claim.statement else f"Findings{source}"


def _as_text(claim: Claim) -> str:
    lines = [layout.wrap(_title(claim))]
    for finding in claim.findings:
        lines.append(layout.wrap(f"{_effect_size(finding)}: {_measure_text(finding)}", "  "))
        texts = [f"{finding.effect.verdict}: {finding.statement}", scope_text(finding), effect_text(finding)]
        lines += [layout.wrap(text, " " * 6) for text in texts]
    lines += [layout.wrap(note, "  - ") for note in ["brackets hold 95 % intervals over paired seeds", *_notes(claim)]]
    return "\n".join(lines)


def _effect_size(finding: Finding) -> str:
    mean, interval = _measured(finding)
    return f"{mean} [{interval}]" if interval else mean


def _as_row(finding: Finding) -> list[str]:
    return [*_measured(finding), finding.statement, finding.effect.verdict]


def _measured(finding: Finding) -> list[str]:
    """Returns the mean effect with its unit, and its interval."""
    if finding.effect.reason:
        return [finding.effect.reason, ""]
    middle, low, high = _interval_texts(finding)
    unit = {"ratio": "x", POINTS: " points"}.get(_unit(finding), "")
    return [middle + unit, f"{low} to {high}"]


def _interval_texts(finding: Finding) -> list[str]:
    unit = "ratio" if finding.is_ratio else finding.metric
    return [_number_text(value, unit) for value in finding.effect.interval]


def _measure_text(finding: Finding) -> str:
    label = metrics.label(finding.metric, [case.run for case in finding.cases if case.run])
    if finding.target is None:
        return label
    is_distance = finding.cases[0].options.get("dataset", "").startswith(OWN_MODELS)  # from the lowest loss
    unit = "" if is_distance else " %"
    return f"{label} until {finding.target:g}{unit}"


def _notes(claim: Claim) -> list[str]:
    sampled = [case.options for finding in claim.findings for case in finding.cases if "eval-workers" in case.options]
    notes = sampling_notes((int(options["eval-workers"]), int(options["workers"])) for options in sampled)
    return notes + _run_notes(claim, claim.findings)


def _run_notes(claim: Claim, findings: list[Finding]) -> list[str]:
    cases = {id(case): case for finding in findings for case in finding.cases}.values()
    runs = [case.required_run for case in cases if is_usable(case)]
    notes = [f"WARNING: {warning}" for warning in driver_warnings(runs)]
    diverged = sum(run.diverged for run in runs)
    if diverged:
        notes.append(f"{diverged} of {len(cases)} runs diverged, and count at chance level")
    own = sum(not isinstance(run, StoredRun) for run in runs)
    if own:
        note = f"{own} of {len(cases)} {OWN_RUNS}"
        outdated = sum(case.outdated and is_usable(case) for case in cases)
        if outdated:
            note += f", and {outdated} of those are outdated: made by different code"
        notes.append(note)
    if len(runs) < len(cases):
        edited = any(case.edited for case in cases)
        command = f"skewbench sweep run {claim.path}{' --again outdated' if edited else ''}"
        notes.append(f"{len(cases) - len(runs)} of {len(cases)} runs are missing or outdated: `{command}`")
    return notes


def scope_text(finding: Finding) -> str:
    """Names the runs behind a verdict, as in "fashion_mnist, mlp, 16 workers, 1200 steps, only 4 of 10 seeds"."""

    def values(option: str) -> str:
        texts = [case.options[option].partition(":")[0] for case in finding.cases if option in case.options]
        return unique(texts, " and ")

    length = values("epochs").replace("steps", " steps")
    if length and "steps" not in length:
        length += " epoch" if length == "1" else " epochs"
    seeds = f"{finding.seeds} seeds"
    if finding.lacks_seeds:
        seeds = f"only {finding.effect.seeds} of {seeds}"
    return unique(filter(None, [values("dataset"), values("model"), f"{values('workers')} workers", length, seeds]))


def effect_text(finding: Finding) -> str:
    """Formats an effect, as in "accuracy in %: 81.20 - 75.10 = 6.10 (4.90 to 7.30), claimed above 2"."""
    what = _measure_text(finding)
    for option, value in finding.effect.variant.items():
        what += f", baseline's {option} {value}"
    side = "above" if finding.is_above else "below"
    return f"{what}: {finding.effect.reason or _calculation(finding)}, claimed {side} {finding.margin:g}"


def _calculation(finding: Finding) -> str:
    """Shows the terms only if there are two."""
    middle, low, high = _interval_texts(finding)
    result = f"{middle} ({low} to {high})"
    if list(finding.signs) != [1, -1]:
        return result
    own, baseline = (_number_text(mean, finding.metric) for mean in finding.effect.means)
    return f"{own} {'/' if finding.is_ratio else '-'} {baseline} = {result}"


def _number_text(value: float, metric: str) -> str:
    if metric.startswith("payload"):
        return layout.bytes_text(value)
    if metric in metrics.TOP_K:
        return f"{value:.2f}"
    three_digits = float(f"{value:.3g}")
    return f"{three_digits:g}"


def draw(claim: Claim) -> Figure:
    """Returns the figure, with one panel for each unit. A hollow mark means that seeds are missing."""
    from skewbench.report.figure_style import log_ticks, plt  # Matplotlib is slow to load

    panels = defaultdict(list)
    for finding in claim.findings:
        panels[_unit(finding)].append(finding)
    height = sum(len(rows) + ROWS_BELOW_PANEL for rows in panels.values())
    figure = plt.figure(figsize=(4.4, ROW_INCHES * height))
    top = height
    for unit, rows in panels.items():
        axis = figure.add_axes((0, (top - len(rows)) / height, 1, len(rows) / height))
        top -= len(rows) + ROWS_BELOW_PANEL
        _set_scale(axis, unit, rows)
        for place, finding in enumerate(rows):
            _draw_row(axis, place, finding)
        if unit == "ratio":
            log_ticks(axis.xaxis)
    figure.axes[0].set_title("Effects: mean and 95 % interval", loc="left")
    return figure


def _unit(finding: Finding) -> str:
    if finding.is_ratio:
        return "ratio"
    if finding.metric in metrics.TOP_K:
        return POINTS
    return metrics.label(finding.metric)


def _set_scale(axis: Axes, unit: str, findings: list[Finding]) -> None:
    ends = [end for finding in findings for end in (*finding.effect.interval, finding.margin) if not math.isnan(end)]
    low, high = min(ends), max(ends)
    axis.set(ylim=(len(findings) - 0.5, -0.5), yticks=[], xlabel=f"{unit} (shaded: claimed range)")
    axis.spines["left"].set_visible(False)
    axis.axvline(1 if unit == "ratio" else 0, color=GREY, linewidth=1)
    if unit == "ratio":
        axis.set_xscale("log")
        axis.set_xlim(low / 1.15, high * 1.15)
        return
    if unit == POINTS:  # effects of 1 and of 50 points share the axis
        axis.set_xscale("symlog", linthresh=2, linscale=0.5)
        axis.set(xticks=POINT_TICKS, xticklabels=POINT_TICKS, xlabel=f"{axis.get_xlabel()}; logarithmic beyond ±2")
    space = 0.05 * (high - low) or 1
    axis.set_xlim(min(low, 0) - space, high + space)


def _draw_row(axis: Axes, place: int, finding: Finding) -> None:
    def write(text: str, x: float, below: float = 0, fontsize: int = 9, **style: object) -> None:
        label = axis.text(x, place + below, text, transform=axis.get_yaxis_transform(), va="center", fontsize=fontsize)
        label.set(**style)

    effect = finding.effect
    middle, low, high = effect.interval
    colour = COLOURS[effect.verdict]
    left, right = axis.get_xlim()
    edge = right if finding.is_above else left
    axis.fill_betweenx([place - 0.38, place + 0.38], finding.margin, edge, color=GREY, alpha=0.2, linewidth=0)
    axis.plot([low, high], [place, place], color=colour, linewidth=2.4, solid_capstyle="butt")
    face = "white" if finding.lacks_seeds else colour
    axis.plot([middle], [place], color=colour, marker="o", markersize=5.5, markerfacecolor=face)
    write(finding.statement, -0.02, below=-0.18, ha="right")
    write(scope_text(finding), -0.02, below=0.2, fontsize=8, ha="right", alpha=0.75)
    write(_effect_size(finding), 1.02, below=-0.18, weight="bold")
    write(effect.verdict, 1.02, below=0.2, fontsize=8, color=colour)
