"""The figures of a sweep. Each is a function of a Grid that returns a Drawing, or None if it has nothing to show."""

from __future__ import annotations

import textwrap
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from skewbench import Error, file_checksum
from skewbench.report import curves, figure_style, findings_report, methods, speed_up, table, worker_graphs
from skewbench.report.curves import Curve, Quantity
from skewbench.report.figure_style import QUIET, plt, ticker
from skewbench.report.findings import Claim
from skewbench.report.result_table import CLOCKS, METRICS, Grid, count_range
from skewbench.results.input_names import stated_skew, stated_topology
from skewbench.results.results_file import CLOCK, METRIC_PREFIX, OWN_PREFIX, SHARE, STALENESS, Run
from skewbench.results.stored import StoredRun

EPOCHS = Quantity("epochs", lambda run: run.rows["epoch"])
PAYLOAD = Quantity("sent per worker (MB)", lambda run: run.payload_per_worker() / 1e6, log=True)
# Identical models are up to this far from their computed mean. Neural models train in float, these tasks in double.
FLOAT_ROUNDING = 1e-4
DOUBLE_ROUNDING = 1e-12
DOUBLE_MODELS = ("quadratics", "pca")
PARTICIPATION = {SHARE, STALENESS, "samples_seen", "rounds"}  # recorded values for which participation() stands
DRAWN = ".drawn"  # in a folder of figures: a line "CHECKSUM NAME" for each file of the last report
MAX_GRAPHS = 8
GRAPHS_IN_A_ROW = 4
MAX_BARS = 50  # in a panel; more values are drawn as dots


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
    """Runs a generator of drawings in the common style, and saves them in place of the folder's earlier figures."""
    folder.mkdir(parents=True, exist_ok=True)
    _remove_earlier_figures(folder)
    drawings = {}
    with plt.rc_context(figure_style.STYLE), open(folder / DRAWN, "w", buffering=1, encoding="utf-8") as drawn:
        for name, drawing in named:
            if drawing is not None:
                files = [folder / f"{name}.{kind}" for kind in sorted({"svg", *formats})]
                figure_style.save(drawing.figure, *files)
                drawn.writelines(f"{file_checksum.checksum(str(file))} {file.name}\n" for file in files)
                drawings[name] = drawing
    return drawings


def _remove_earlier_figures(folder: Path) -> None:
    """Files that the user has added or edited stay."""
    if not (folder / DRAWN).exists():
        return
    for line in (folder / DRAWN).read_text(encoding="utf-8", errors="replace").splitlines():
        checksum, _, name = line.partition(" ")
        file = folder / Path(name).name
        if file.is_file() and file_checksum.checksum(str(file)) == checksum:
            file.unlink(missing_ok=True)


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
        label += f"\n{METRICS[grid.metric]}"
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
        title, up, caption = "Accuracy", _accuracy(grid), f"Test accuracy ({METRICS[grid.metric]})."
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
    workers = "1 worker" if run.config["workers"] == "1" else f"{run.config['workers']} workers"
    return workers if run.class_histogram is None else f"{workers}, {stated_skew(run.config)}"


def _runs_with_distinct_graphs(grid: Grid) -> list[Run]:
    """Returns a run of each topology and skew, with its most workers. If these are many, only the strongest skews."""
    by_topology: dict[str, dict[str, Run]] = defaultdict(dict)
    for curve in curves.all_curves(grid):  # the most workers come last
        run = curve.cell.drawn[0]
        runs = by_topology[stated_topology(run.config)]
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
    """The learning curves."""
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


def _finished_curves(grid: Grid) -> list[Curve]:
    return [curve for curve in curves.all_curves(grid) if curve.cell.finished]


def _draw_over_seeds(panel: plt.Axes, x: list[float], seeds: list[list[float]], style: dict) -> None:
    """Draws the mean at each x, and whiskers from the lowest to the highest seed."""
    panel.plot(x, [np.mean(values) for values in seeds], **style)
    for position, values in zip(x, seeds):
        if len(values) > 1:
            panel.plot([position] * 2, [min(values), max(values)], color=style["color"], marker="_", linewidth=1)


def _whiskers_caption(lines: list[Curve]) -> str:
    seeds = count_range(len(curve.cell.finished) for curve in lines)
    return "One seed." if seeds == "1" else f"Means over {seeds} seeds. Whiskers span the lowest to the highest seed."


def by_skew(grid: Grid) -> Drawing | None:
    """The last accuracy at each skew, with the spread over seeds and the spread over workers drawn apart."""
    lines = [curve for curve in _finished_curves(grid) if np.isfinite(curve.cell.accuracies(grid.metric)).all()]
    if len({curve.skew for curve in lines}) < 2 or len({curve.workers for curve in lines}) > 1:
        return None
    by_name = defaultdict(list)
    for curve in lines:
        by_name[curve.name].append(curve)

    column_width = max(5.4 / len(grid.skews), 0.12 * len(by_name), 0.08 * max(map(len, grid.skews)))
    figure, (panel,), _ = figure_style.panels(1, width=len(grid.skews) * column_width)
    styles = {curve.name: {**curve.style, "linestyle": "none", "markersize": 5} for curve in lines}
    has_bars = False
    for place, (name, members) in enumerate(by_name.items()):
        offset = 0.75 * ((place + 0.5) / len(by_name) - 0.5)  # side by side, so that no bar hides another
        x = [grid.skews.index(curve.skew) + offset for curve in members]
        style = styles[name]
        for position, curve in zip(x, members):
            workers = [run.accuracy_of_workers(grid.metric)[-1] for run in curve.cell.finished]
            worst, best = np.mean([(values.min(), values.max()) for values in workers], axis=0)
            panel.vlines(position, worst, best, color=style["color"], alpha=0.25, linewidth=8)
            has_bars |= worst < best
        _draw_over_seeds(panel, x, [curve.cell.accuracies(grid.metric) for curve in members], style)

    panel.set_xticks(range(len(grid.skews)), [figure_style.drawable(_skew_tick(grid, skew)) for skew in grid.skews])
    panel.set(xlim=(-0.5, len(grid.skews) - 0.5), ylim=(0, None), ylabel=_accuracy(grid).label)
    panel.grid(axis="x", visible=False)
    for column in range(1, len(grid.skews)):
        panel.axvline(column - 0.5, color=QUIET, linewidth=0.6)
    figure_style.legend_below(figure, styles)

    caption = f"Markers show the {METRICS[grid.metric]} at the last evaluation. {_whiskers_caption(lines)} "
    if has_bars:
        caption += "Pale bars span the worst to the best worker, each as the mean over seeds. "
    caption += (
        "Label skew is the total variation distance of a worker's classes from those of all, as the mean over workers. "
        "Diverged and unfinished runs are not drawn."
    )
    return Drawing(figure, "Accuracy against skew", caption)


def _skew_tick(grid: Grid, skew: str) -> str:
    measured = grid.label_skew(skew)
    return skew if measured is None else f"{skew}\nlabel skew {measured:.2f}"


def by_workers(grid: Grid) -> Drawing | None:
    """The last accuracy and the total time against the number of workers, with a column of panels for each skew."""
    lines = _finished_curves(grid)
    series = defaultdict(list)
    for curve in lines:
        series[curve.skew, curve.name].append(curve)
    if all(len(members) < 2 for members in series.values()):
        return None

    quantities = [_accuracy(grid), _time(grid)]
    quantities = [quantity for quantity in quantities if _is_known_at_each_skew(quantity, lines)]
    if not quantities:
        return None

    skews = [skew for skew in grid.skews if any(curve.skew == skew for curve in lines)]
    columns = len(skews)
    figure, panels, _ = figure_style.panels(len(quantities) * columns, "workers", columns, height=1.9, sharey="row")
    for row, quantity in enumerate(quantities):
        for (skew, _), members in series.items():
            panel = panels[row * columns + skews.index(skew)]
            seeds = [[quantity.values(run)[-1] for run in curve.cell.finished] for curve in members]
            _draw_over_seeds(panel, [curve.workers for curve in members], seeds, members[0].style)
            panel.set(title=skew, xscale="log")
        panels[row * columns].set(ylabel=quantity.label, ylim=(0, None))
    figure_style.fixed_ticks(panels[0].xaxis, sorted({curve.workers for curve in lines}))
    curves.add_legend(figure, lines)
    caption = f"Values at the last evaluation. {_whiskers_caption(lines)} "
    if grid.has_accuracy:
        caption += f"The accuracy is that of the {METRICS[grid.metric]}. "
    caption += f"Diverged and unfinished runs are not drawn. {_time_caption(grid)}"
    return Drawing(figure, "Scaling with the number of workers", caption)


def _is_known_at_each_skew(quantity: Quantity, lines: list[Curve]) -> bool:
    known = [curve for curve in lines if all(np.isfinite(quantity.values(run)[-1]) for run in curve.cell.finished)]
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
            ends.append(figure_style.LineEnd(series.efficiency(series.points[-1]), series.name, style))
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

    across = _time(grid) if grid.clock == "virtual" and not run.has_old_clock else EPOCHS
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
FIGURES = (graphs, by_workers, by_epochs, by_skew, by_bytes, by_time, consensus, by_ranks, classes)
