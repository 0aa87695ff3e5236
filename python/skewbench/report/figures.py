"""The figures of a sweep. Each is a function of a Grid that returns a Drawing, or None if it has nothing to show."""

from __future__ import annotations

import textwrap
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from skewbench import Error
from skewbench.names import counted
from skewbench.report import curves, figure_style, findings_report, methods, speed_up, table, tuning, worker_graphs
from skewbench.report.curves import Curve, Quantity
from skewbench.report.figure_style import QUIET, LineEnd, patches, plt, ticker, transforms
from skewbench.report.findings import Claim
from skewbench.report.result_table import CLOCKS, Grid, count_range
from skewbench.results.input_names import stated_skew, stated_topology
from skewbench.results.run import CLOCK, METRIC_PREFIX, OWN_PREFIX, SHARE, STALENESS, Run
from skewbench.results.stored import StoredRun

EPOCHS = Quantity("epochs", lambda run: run.rows["epoch"])
PAYLOAD = Quantity("sent per worker (MB)", lambda run: run.payload_per_worker() / 1e6, log=True)
# Identical models are up to this far from their computed mean. Neural models train in float, these tasks in double.
FLOAT_ROUNDING = 1e-4
DOUBLE_ROUNDING = 1e-12
DOUBLE_MODELS = ("quadratics", "pca")
PARTICIPATION = {SHARE, STALENESS, "samples_seen", "rounds"}  # recorded values for which participation() stands
MAX_GRAPHS = 8
GRAPHS_IN_A_ROW = 4
MAX_BARS = 50  # in a panel; more values are drawn as dots
MARKER = {"markersize": 4.5}  # of a last value
CROSS: dict = {"marker": "x", "markersize": 6, "markeredgewidth": 1.8, "linestyle": "none", "zorder": 4}  # diverged
CROSS_SPACING = 0.11  # inches
TICK_CHARACTER = 0.065  # inches
LOSS_COLOUR = "#e5484d"
LARGE_LOSS = 10  # points; smaller losses never get the full colour, so that noise stays pale


@dataclass
class Drawing:
    """A figure with its texts."""

    figure: plt.Figure
    title: str
    caption: str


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


def _accuracy(grid: Grid) -> Quantity:
    label = "test accuracy (%)"
    if grid.metric != "mean":
        label += f"\n{grid.metric_name()}"
    return Quantity(label, lambda run: run.accuracy_percent(grid.metric))


def _time(grid: Grid) -> Quantity:
    def seconds(run: Run) -> np.ndarray:
        return np.where(run.rows["step"] > 0, run.seconds(grid.clock), 0)  # a log axis leaves out the start

    return Quantity(f"{CLOCKS[grid.clock]} (s)", seconds, log=True)


def _time_caption(grid: Grid) -> str:
    text = table.clock_description(grid)
    if grid.clock == "measured" and any(run.oversubscribed for run in grid.runs):
        text += " Some runs had more ranks than cores, so their times are unreliable."
    return text


def _has_sent_nothing(curve: Curve) -> bool:
    runs = curve.cell.finished
    return bool(runs) and not any(run.payload_per_worker().any() for run in runs)


def _progress(grid: Grid, across: Quantity, name: str, remark: str = "") -> Drawing | None:
    """Draws the accuracy, or the loss if the task has no classes."""
    if grid.has_accuracy:
        title, up, caption = "Accuracy", _accuracy(grid), f"Test accuracy ({grid.metric_name()})."
    else:
        is_negative = any((run.rows["loss_of_average"] < 0).any() for run in grid.runs)  # as a log-likelihood may be
        up = Quantity("loss", lambda run: run.rows["loss_of_average"], log=not is_negative)
        title, caption = "Loss", "Loss of the averaged model."
    lines = curves.all_curves(grid)
    silent = [curve for curve in lines if across is PAYLOAD and _has_sent_nothing(curve)]
    if silent:
        remark += " A horizontal line is the final value of runs that sent nothing."
    drawn = curves.draw(lines, across, up, levels=silent)
    if drawn is None:
        return None
    figure, seeds = drawn
    return Drawing(figure, f"{title} against {name}", f"{caption} {seeds} {remark}".strip())


def graphs(grid: Grid) -> Drawing | None:
    """Draws the graphs of the runs, with each worker in the colours of its classes."""
    shown: list[tuple[Run, worker_graphs.Graph]] = []
    left_out = []
    for run in _runs_with_distinct_graphs(grid):
        if len(shown) == MAX_GRAPHS:
            left_out.append(f"Only the first {MAX_GRAPHS} graphs are drawn.")
            break
        try:
            shown.append((run, worker_graphs.load_graph(run)))
        except Error as error:
            left_out.append(f"The graph {_graph_name(run)} is not drawn: {error}.")
    if not shown:
        return None

    columns = 3 if len(shown) in (5, 6) else min(len(shown), GRAPHS_IN_A_ROW)
    size = 1.85 if columns == GRAPHS_IN_A_ROW else 2.3
    figure, panels, _ = figure_style.panels(len(shown), "", columns, width=size, height=size, gap=0.25, sharex=False)
    subtitles = [textwrap.fill(_graph_subtitle(run), 30, break_on_hyphens=False) for run, _ in shown]
    room = 27 if any("\n" in subtitle for subtitle in subtitles) else 17  # typographic points
    for panel, (run, graph), subtitle in zip(panels, shown, subtitles):
        worker_graphs.draw(panel, graph, run.class_histogram)
        panel.set_title(textwrap.fill(_graph_name(run), 24), loc="center", pad=room)
        panel.text(0.5, 1.03, subtitle, transform=panel.transAxes, ha="center", fontsize=8)
    return Drawing(figure, "The communication graphs", " ".join([*_graphs_caption(shown), *left_out]))


def _graph_name(run: Run) -> str:
    topology = stated_topology(run.config)
    return "no links" if topology == "none" else methods.topology_name(topology).partition("@")[0]


def _graph_subtitle(run: Run) -> str:
    workers = counted(int(run.config["workers"]), "worker")
    if run.group_size() > 1:
        workers += f" in groups of {run.group_size()}"
    return workers if run.class_histogram is None else f"{workers}, {stated_skew(run.config)}"


def _runs_with_distinct_graphs(grid: Grid) -> list[Run]:
    """Returns a run of each topology and skew, with its most workers. If these are many, only the strongest skews."""
    by_topology: dict[tuple[str, int], dict[str, Run]] = defaultdict(dict)
    for curve in curves.all_curves(grid):  # the most workers come last
        run = curve.cell.drawn[0]
        runs = by_topology[stated_topology(run.config), run.group_size()]
        if curve.workers <= worker_graphs.MAX_WORKERS or curve.skew not in runs:
            runs[curve.skew] = run
    series = [[runs[skew] for skew in grid.skews if skew in runs] for _, runs in sorted(by_topology.items())]
    if sum(map(len, series)) > GRAPHS_IN_A_ROW:
        return [runs[-1] for runs in series]
    return [run for runs in series for run in runs]


def _graphs_caption(shown: list[tuple[Run, worker_graphs.Graph]]) -> list[str]:
    sentences = ["Each disc is a worker, and each line a link in one or both directions."]
    histograms = [run.class_histogram for run, _ in shown if run.class_histogram is not None]
    if histograms:
        sentences.append("The colours are the classes that a worker holds, for one seed.")
    if not all(map(worker_graphs.has_slices, histograms)):
        sentences.append("Where slices would be too many, a worker's colours are blended.")
    if any(graph.other_links for _, graph in shown):
        sentences.append("Pale links are used in later steps, or belong to the second tree.")
    if any(graph.is_partial for _, graph in shown):
        sentences.append("Of a very dense graph, only one worker's links are drawn.")
    return sentences


def by_epochs(grid: Grid) -> Drawing | None:
    """The learning curves. There are none if by_skew() shows the only evaluation after the start."""
    if grid.has_accuracy and len(grid.skews) > 1 and all(run.evaluations <= 2 for run in grid.runs):
        return None
    return _progress(grid, EPOCHS, "epochs")


def by_bytes(grid: Grid) -> Drawing | None:
    """The learning curves against the payload."""
    return _progress(grid, PAYLOAD, "bytes", "Bytes are the payload on a worker's edges, as the mean over workers.")


def by_time(grid: Grid) -> Drawing | None:
    """The learning curves against the grid's clock."""
    return _progress(grid, _time(grid), "time", _time_caption(grid))


def _distance_beyond_rounding(run: Run) -> np.ndarray:
    rounding = DOUBLE_ROUNDING if run.config["model"] in DOUBLE_MODELS else FLOAT_ROUNDING
    distance = run.rows["consensus_distance"]
    return np.where((distance > rounding) & (run.rows["step"] > 0), distance, 0)


def consensus(grid: Grid) -> Drawing | None:
    """How far the workers' models are apart. Mere rounding is left out, as it would stretch the axis over decades."""
    lines = curves.all_curves(grid)
    drawn = curves.draw(lines, EPOCHS, Quantity("consensus distance", _distance_beyond_rounding, log=True))
    if drawn is None:
        return None
    figure, seeds = drawn
    caption = f"Root mean square distance of the workers' parameters from their mean. {seeds}"
    apart = {curve.name for curve in lines if any(_distance_beyond_rounding(run).any() for run in curve.cell.drawn)}
    identical = sorted({curve.name for curve in lines if not curve.cell.diverged} - apart)
    if identical:
        caption += f" Not drawn, because the models agree up to rounding: {'; '.join(identical)}."
    return Drawing(figure, "Consensus distance", caption)


def _ended_curves(grid: Grid) -> list[Curve]:
    """Returns the curves with a finished or a diverged seed."""
    return [curve for curve in curves.all_curves(grid) if curve.cell.finished or curve.cell.diverged]


def _last_values(curve: Curve, quantity: Quantity) -> list[float]:
    """Returns a value for each finished seed, or only NaN if there is none."""
    return [quantity.values(run)[-1] for run in curve.cell.finished] or [np.nan]


def _last_mean(curve: Curve, quantity: Quantity) -> float:
    return float(np.mean(_last_values(curve, quantity)))


def _draw_last_values(panel: plt.Axes, quantity: Quantity, points: list[tuple[int, Curve]], ticks: list[int]) -> None:
    """Draws a line for each method through `points`, each an x and its curve. A tick without a value leaves a gap."""
    by_name: dict[str, dict[int, list[float]]] = defaultdict(dict)
    styles = {curve.name: curve.style for _, curve in points}
    diverged = defaultdict(list)
    for x, curve in points:
        by_name[curve.name][x] = _last_values(curve, quantity)
        if curve.cell.diverged:
            diverged[x].append(curve.style["color"])
    for name, values in by_name.items():
        seeds = [values.get(x, [np.nan]) for x in ticks]
        panel.plot(ticks, list(map(np.mean, seeds)), **styles[name] | MARKER)
        panel.vlines(ticks, list(map(min, seeds)), list(map(max, seeds)), color=styles[name]["color"], linewidth=0.9)
    assert isinstance(panel.figure, plt.Figure)
    for x, colours in diverged.items():
        for place, colour in enumerate(colours):
            inches = CROSS_SPACING * (place - (len(colours) - 1) / 2)
            shift = transforms.ScaledTranslation(inches, 0, panel.figure.dpi_scale_trans)
            panel.plot(x, 0, **CROSS, color=colour, transform=panel.get_xaxis_transform() + shift, clip_on=False)


def _line_ends(lines: list[Curve], quantity: Quantity) -> list[LineEnd]:
    """Returns each method at its most workers and strongest skew, the highest first. Diverged ones come last."""
    ends = {}
    for curve in lines:
        height = np.nan_to_num(_last_mean(curve, quantity), nan=-np.inf)
        ends[curve.name] = LineEnd(height, curve.name, curve.style | MARKER)
    return sorted(ends.values(), key=lambda end: -end.height)


def _name_last_values(panel: plt.Axes, lines: list[Curve], quantity: Quantity) -> None:
    ends = _line_ends(lines, quantity)
    if any(curve.cell.diverged for curve in lines):
        ends.append(LineEnd(-np.inf, "diverged", CROSS | {"color": figure_style.INK}))
    figure_style.name_lines(panel, ends)


def _last_values_caption(grid: Grid, lines: list[Curve]) -> str:
    seeds = count_range(len(curve.cell.finished) for curve in lines if curve.cell.finished)
    text = "One seed." if seeds == "1" else f"Means over {seeds} seeds. Whiskers span the lowest to the highest seed."
    if any(curve.cell.diverged for curve in lines):
        text += " A cross on the axis means that a seed diverged."
    if any(not cell.finished and not cell.diverged for cell in grid.cells):
        text += " Unfinished runs are not drawn."
    if grid.stops_at_target:
        text += " Some runs stop at a target, so these values do not rank the methods."
    return text


def _skew_panels(
    skews: list[str], counts: list[int], min_width: float, height: float
) -> tuple[plt.Figure, list[plt.Axes], int]:
    """Returns figure_style.panels() with a panel for each number of workers, and the skews at x = 0, 1, ..."""
    labels = []
    for skew in skews:
        parts = figure_style.drawable(skew).split(":", 1)
        labels.append("\n".join(textwrap.fill(part, 10) for part in parts))
    longest = max(len(line) for label in labels for line in label.splitlines())
    width = max(len(skews) * longest * TICK_CHARACTER, min_width)
    columns = len(counts) if len(counts) <= 4 else 3
    figure, panels, _ = figure_style.panels(len(counts), "", columns, width, height, gap=0.2, sharey=True)
    for panel, count in zip(panels, counts):
        panel.set(title=counted(count, "worker"), xlim=(-0.5, len(skews) - 0.5))
        panel.set_xticks(range(len(skews)), labels, fontsize=8.5)
        panel.grid(axis="x", visible=False)
    return figure, panels, columns


def by_skew(grid: Grid) -> Drawing | None:
    """The last accuracy against skew, with a line for each method and a panel for each number of workers."""
    accuracy = _accuracy(grid)
    lines = [curve for curve in _ended_curves(grid) if curve.cell.diverged or np.isfinite(_last_mean(curve, accuracy))]
    skews = [skew for skew in grid.skews if any(curve.skew == skew for curve in lines)]
    if len(skews) < 2 or not any(curve.cell.finished for curve in lines):
        return None

    counts = sorted({curve.workers for curve in lines})
    figure, panels, columns = _skew_panels(skews, counts, min_width=3.2 if len(counts) == 1 else 1.6, height=2.8)
    for panel, count in zip(panels, counts):
        points = [(skews.index(curve.skew), curve) for curve in lines if curve.workers == count]
        _draw_last_values(panel, accuracy, points, list(range(len(skews))))
    for panel in panels[::columns]:
        panel.set_ylabel(accuracy.label)
    for panel in panels[-columns:]:
        panel.set_xlabel("skew, mild to strong")
    _name_last_values(panels[columns - 1], lines, accuracy)

    caption = f"Test accuracy ({grid.metric_name()}) at the last evaluation. {_last_values_caption(grid, lines)}"
    distances = [f"{distance:.2f} for {skew}" for skew in skews if (distance := grid.label_skew(skew)) is not None]
    if distances:
        caption += f" The mean total variation distance of a worker's classes from all data is {', '.join(distances)}."
    return Drawing(figure, "Accuracy against skew", caption)


def points_lost(grid: Grid) -> Drawing | None:
    """A heat map of the accuracy that each method loses against its own runs on IID data."""
    accuracy = _accuracy(grid)
    ended = _ended_curves(grid)
    on_iid = {(curve.name, curve.workers): _last_mean(curve, accuracy) for curve in ended if curve.skew == "iid"}
    lines, losses = [], []
    for curve in ended:
        baseline = on_iid.get((curve.name, curve.workers), np.nan)
        if curve.skew != "iid" and np.isfinite(baseline):
            lines.append(curve)
            losses.append(baseline - _last_mean(curve, accuracy))
    if not np.isfinite(losses).any():
        return None

    names = [end.name for end in _line_ends(lines, accuracy)]
    if grid.stops_at_target or not tuning.is_ranked(grid):
        names.sort()
    skews = [skew for skew in grid.skews if any(curve.skew == skew for curve in lines)]
    counts = sorted({curve.workers for curve in lines})
    figure, panels, _ = _skew_panels(skews, counts, min_width=1, height=0.28 * len(names))
    full_colour = max(np.nanmax(losses), LARGE_LOSS)
    for curve, loss in zip(lines, losses):
        panel, x, y = panels[counts.index(curve.workers)], skews.index(curve.skew), names.index(curve.name)
        if curve.cell.diverged:
            panel.plot(x, y, **CROSS, color=figure_style.INK)
        elif np.isfinite(loss):
            opacity = 0.05 + 0.8 * max(loss, 0) / full_colour  # not a pale colour, so that it suits a dark page too
            panel.add_artist(patches.Rectangle((x - 0.49, y - 0.47), 0.98, 0.94, facecolor=LOSS_COLOUR, alpha=opacity))
            panel.text(x, y, f"{round(loss, 1) + 0.0:.1f}", ha="center", va="center_baseline")  # -0.0 + 0.0 is 0.0
    for panel in panels:
        panel.set_yticks(range(len(names)), list(map(figure_style.drawable, names)))
        panel.set(ylim=(len(names) - 0.5, -0.5), frame_on=False)
        panel.tick_params(length=0)
        panel.grid(visible=False)
    figure.suptitle(
        "points of accuracy lost against IID data",
        x=0,
        y=1 + 0.5 / figure.get_figheight(),
        ha="left",
        fontsize="medium",
    )

    caption = (
        f"Test accuracy ({grid.metric_name()}) on IID data minus that at each skew, in percentage points. "
        "Both are means over the finished seeds of the same method and number of workers. A negative number is a gain."
    )
    if any(curve.cell.diverged for curve in lines):
        caption += " A cross means that a seed diverged."
    if len(lines) < len(names) * len(skews) * len(counts):
        caption += " An empty cell lacks one of the two accuracies."
    if len(names) < len({curve.name for curve in ended}):
        caption += " Only methods with both IID and skewed runs are shown."
    return Drawing(figure, "Accuracy lost against IID data", caption)


def by_workers(grid: Grid) -> Drawing | None:
    """The last accuracy and the total time against the number of workers, with a column of panels for each skew."""
    ended = _ended_curves(grid)
    finished = [curve for curve in ended if curve.cell.finished]
    skews = [skew for skew in grid.skews if any(curve.skew == skew for curve in finished)]
    lines = [curve for curve in ended if curve.skew in skews]
    counts = sorted({curve.workers for curve in lines})
    accuracy, time = _accuracy(grid), _time(grid)
    quantities = [quantity for quantity in (accuracy, time) if _is_known_at_each_skew(quantity, finished)]
    if len(counts) < 2 or not quantities:
        return None

    columns = len(skews)
    width = curves.PANEL_WIDTHS[1] if columns == 1 else 1.8
    figure, panels, _ = figure_style.panels(len(quantities) * columns, "", columns, width, 2.1, sharey="row")
    for row, quantity in enumerate(quantities):
        for panel, skew in zip(panels[row * columns :], skews):
            panel.set(title=skew, xscale="log", xlabel="workers")
            panel.tick_params(labelbottom=True)
            points = [(curve.workers, curve) for curve in lines if curve.skew == skew]
            _draw_last_values(panel, quantity, points, counts)
        panels[row * columns].set(ylabel=quantity.label, ylim=(0 if quantity is time else None, None))
    panels[0].set_xlim(counts[0] / 1.2, counts[-1] * 1.2)
    figure_style.fixed_ticks(panels[0].xaxis, counts)
    _name_last_values(panels[columns - 1], lines, quantities[0])

    caption = f"Values at the last evaluation. {_last_values_caption(grid, lines)} "
    if grid.has_accuracy:
        caption += f"The accuracy is that of the {grid.metric_name()}. "
    return Drawing(figure, "Scaling with the number of workers", caption + _time_caption(grid))


def _is_known_at_each_skew(quantity: Quantity, lines: list[Curve]) -> bool:
    known = [curve for curve in lines if np.isfinite(_last_mean(curve, quantity))]
    return {curve.skew for curve in known} == {curve.skew for curve in lines}


def by_ranks(grid: Grid) -> Drawing | None:
    """Speed-up and efficiency, with a row of panels for each kind of scaling."""
    kinds = defaultdict(list)
    for series in speed_up.all_series(grid):
        kinds[series.kind].append(series)
    if not kinds:
        return None
    points = [point for members in kinds.values() for series in members for point in series.points]
    counts = sorted({point.ranks for point in points})

    figure, panels, _ = figure_style.panels(2 * len(kinds), "ranks", columns=2, gap=0.7)
    for left, right, (kind, members) in zip(panels[::2], panels[1::2], kinds.items()):
        ends = []
        styles = figure_style.algorithm_styles([series.points[0].options["algorithm"] for series in members])
        for series, style in zip(members, styles):
            _draw_scaling(left, right, series, style)
            ends.append(LineEnd(series.efficiency(series.points[-1]), series.name, style))
        left.set(title=f"{kind} scaling", ylabel="speed-up", xscale="log", yscale="log")
        right.set(ylabel="efficiency (%)", ylim=(0, 1.05 * right.get_ylim()[1]))
        figure_style.fixed_ticks(left.xaxis, counts)
        figure_style.fixed_ticks(left.yaxis, [count / counts[0] for count in counts])
        figure_style.name_lines(right, ends)

    sentences = [speed_up.DEFINITION, "Thin grey lines show perfect scaling."]
    sentences += [f"{kind.capitalize()} scaling: {speed_up.KINDS[kind]}." for kind in kinds]
    if any(point.oversubscribed for point in points):
        sentences.append("Hollow markers: more ranks than cores, so the times are unreliable.")
    return Drawing(figure, "Speed-up by ranks", " ".join(sentences))


def _draw_scaling(left: plt.Axes, right: plt.Axes, series: speed_up.Scaling, style: dict) -> None:
    ranks = np.array([point.ranks for point in series.points])
    left.plot(ranks, ranks / ranks[0], color=QUIET, linewidth=0.7)
    right.axhline(100, color=QUIET, linewidth=0.7)
    for panel, value in ((left, series.speed_up), (right, series.efficiency)):
        panel.plot(ranks, [value(point) for point in series.points], **style)
        for point in series.points:
            if point.oversubscribed:
                panel.plot(point.ranks, value(point), **{**style, "markersize": 6, "markerfacecolor": "white"})


def classes(grid: Grid) -> Drawing | None:
    """A heat map for each skew, from its run with the most workers."""
    histograms: dict[str, np.ndarray] = {}
    for curve in reversed(curves.all_curves(grid)):
        if curve.cell.drawn[0].class_histogram is not None:
            histograms.setdefault(curve.skew, curve.cell.drawn[0].class_histogram)
    if not histograms:
        return None
    skews = [skew for skew in grid.skews if skew in histograms]
    most = max(histogram.max() for histogram in histograms.values())

    figure, panels, columns = figure_style.panels(len(skews), "class", width=2.4, gap=0.45)
    for panel, skew in zip(panels, skews):
        image = panel.imshow(histograms[skew], cmap="Blues", vmin=0, vmax=most, aspect="auto", interpolation="nearest")
        panel.set_title(skew)
        panel.grid(visible=False)
        panel.xaxis.set_major_locator(ticker.MaxNLocator(10, integer=True))
        panel.yaxis.set_major_locator(ticker.MaxNLocator(6, integer=True, steps=[1, 2, 4, 8]))
    for panel in panels[::columns]:
        panel.set_ylabel("worker")
    scale = figure.colorbar(image, ax=panels, label="training samples", pad=0.02, fraction=0.1 / columns)
    scale.ax.spines["outline"].set_visible(False)
    return Drawing(figure, "Classes per worker", "Training samples of each class that a worker holds, for one seed.")


def recorded_values(grid: Grid, curve: Curve) -> Drawing:
    """The first seed of a curve, with a panel for each value that its algorithm recorded and for the bytes sent."""
    run = curve.cell.drawn[0]
    shown = {run.descriptions[name]: values for name, values in run.recorded.items() if name != CLOCK}
    for name in run.metric_names:
        shown[run.descriptions[METRIC_PREFIX + name]] = run.metric_of_workers(name)
    for name in run.own_score_names:
        shown[run.descriptions[OWN_PREFIX + name]] = run.own_scores(name)
    up_and_down = run.payload_up_and_down()
    if up_and_down is None:
        shown["payload sent by a worker (MB)"] = run.rows["payload_bytes"] / 1e6
    else:
        up, down = np.hsplit(up_and_down / 1e6, 2)
        shown["payload up, from a worker to the centre (MB)"] = up
        shown["payload down, from the centre to a worker (MB)"] = down
    shown = {description: values for description, values in shown.items() if np.isfinite(values).any()}

    across = _time(grid) if grid.clock == "simulated" and not run.has_old_clock else EPOCHS
    x = across.values(run)
    figure, panels, _ = figure_style.panels(len(shown), across.label, height=1.7, gap=0.65)
    for panel, (description, values) in zip(panels, shown.items()):
        if np.ptp(values, axis=1).any():
            panel.plot(x, values, color=curve.style["color"], linewidth=0.6, alpha=0.5)
        panel.plot(x, values.mean(axis=1), **curve.style)
        panel.set_title(textwrap.fill(description, 36), fontsize=9, fontweight="normal")
        panel.xaxis.set_major_locator(ticker.MaxNLocator(4))
        if not (values < 0).any():
            panel.set_ylim(bottom=0)
    caption = "What the run recorded. The thick line is the mean; thin lines show the workers if they differ."
    return Drawing(figure, f"{curve.name} at {curve.skew}, seed {run.config['seed']}", caption)


def participation(curve: Curve) -> Drawing | None:
    """The last evaluation of a curve's first seed: the workers' shares and staleness, and the accuracy by class."""
    run = curve.cell.drawn[0]
    if isinstance(run, StoredRun):  # it has only means
        return None
    shown = [("share of the updates (%)", "worker", 100 * run.recorded[SHARE][-1], 100 / curve.workers)]
    caption = f"After {run.rows['epoch'][-1]:.3g} epochs. Dashed lines: an equal share"
    if STALENESS in run.recorded:
        shown.append(("mean staleness", "worker", run.recorded[STALENESS][-1], run.recorded_means()[STALENESS][-1]))
        caption += "; the mean staleness, weighted by the shares"
    if run.accuracy_by_class is not None and np.isfinite(run.accuracy_percent("worst_class")[-1]):
        by_class, overall = 100 * run.accuracy_by_class[-1], run.accuracy_percent("average")[-1]
        shown.append(("averaged model's accuracy (%)", "class", by_class, overall))
        caption += "; the accuracy on all classes"

    figure, panels, _ = figure_style.panels(len(shown), height=1.7, gap=0.5, sharex=False)
    for panel, (title, across, values, level) in zip(panels, shown):
        _draw_by_number(panel, values, curve.style["color"])
        panel.axhline(level, color=figure_style.INK, linewidth=0.9, linestyle="--")
        panel.set_title(title, fontsize=9, fontweight="normal")
        panel.set(xlabel=across, ylim=(0, 100 if across == "class" else None))
    if any(np.isnan(values).any() for _, _, values, _ in shown):
        caption += ". A cross on the axis marks a worker without updates, or a class without test samples"
    title = f"Participation in {curve.name} at {curve.skew}, {curve.workers} workers, seed {run.config['seed']}"
    return Drawing(figure, title, caption + ".")


def _draw_by_number(panel: plt.Axes, values: np.ndarray, colour: str) -> None:
    """Draws a value for each worker or class. A cross distinguishes NaN from 0."""
    numbers = np.arange(len(values))
    is_known = ~np.isnan(values)
    if len(values) <= MAX_BARS:
        panel.bar(numbers[is_known], values[is_known], color=colour)
    else:
        panel.plot(numbers, values, ".", color=colour, markersize=2.5, clip_on=False)
    if not is_known.all():
        panel.plot(numbers[~is_known], 0 * numbers[~is_known], "x", color=QUIET, markersize=4, clip_on=False)
    panel.xaxis.set_major_locator(ticker.MaxNLocator(11 if len(values) <= 10 else 5, integer=True, steps=[1, 2, 5, 10]))
    panel.grid(axis="x", visible=False)


# In the order of the report. A function's name is that of its files.
FIGURES = (by_skew, graphs, points_lost, by_workers, by_epochs, by_bytes, by_time, consensus, by_ranks, classes)
