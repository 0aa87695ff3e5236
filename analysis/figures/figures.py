"""Draws the figures of a sweep as SVG, PDF and PNG: those in FIGURES, and the values that algorithms recorded."""

import functools
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from skewbench.analysis.figures import over_the_run, speed_up_figure
from skewbench.analysis.figures.figure_style import (
    NAME_HEIGHT,
    STYLE,
    fixed_ticks,
    log_ticks,
    name_lines,
    panels,
    plt,
    ticker,
)
from skewbench.analysis.figures.series import lines_by_place, series_labels, series_looks
from skewbench.analysis.report import result_table


@dataclass
class Figure:
    name: str
    title: str
    caption: str
    svg: Path


def draw_figures(grid, folder):
    """Draws into `folder` and returns the Figures. Figures without data are omitted."""
    folder = Path(folder)
    folder.mkdir(parents=True, exist_ok=True)
    labels, looks = series_labels(grid), series_looks(grid)
    runs = {
        f"over_the_run_{number}": functools.partial(
            over_the_run.over_the_run, case=case, label=labels[row], look=looks[row]
        )
        for number, (row, case) in enumerate(over_the_run.drawn_cases(grid), 1)
    }
    figures = []
    with plt.rc_context(STYLE):
        for name, draw in {**FIGURES, **runs}.items():
            drawn = draw(grid)
            if drawn is None:
                continue
            figure, title, caption = drawn
            figure.canvas.draw()
            box = figure.get_tightbbox().padded(0.1)  # measured once for all three
            # A fixed date and salt keep the file the same for the same results.
            figure.savefig(folder / f"{name}.svg", bbox_inches=box, metadata={"Date": None})
            figure.savefig(folder / f"{name}.pdf", bbox_inches=box, metadata={"CreationDate": None})
            figure.savefig(folder / f"{name}.png", bbox_inches=box, dpi=200)
            plt.close(figure)
            figures.append(Figure(name, title, caption, folder / f"{name}.svg"))
    return figures


def _curves(grid, across, up, x_label, y_label, band=None, log_x=False, log_y=False):
    """Draws one panel per skew and worker count, with one line per series. Returns None without data."""
    drawn = {}
    for place, lines in lines_by_place(grid).items():
        for line in lines:
            x, y = line.mean_over_seeds(across), line.mean_over_seeds(up)
            good = np.isfinite(x) & np.isfinite(y) & (y > 0 if log_y else True) & (x > 0 if log_x else True)
            if good.any():
                drawn.setdefault(place, []).append((line, x[good], y[good], good))
    if not drawn:
        return None
    names = len({line.label for lines in drawn.values() for line, *_ in lines})
    figure, axes, columns = panels(len(drawn), x_label, height=max(2.4, 1.3 * names * NAME_HEIGHT), sharey=True)
    for number, (axis, ((skew, workers), lines)) in enumerate(zip(axes, drawn.items())):
        for line, x, y, good in lines:
            if band is not None:
                workers = np.concatenate([band(case.run)[: len(good)][good] for case in line.cases], axis=1)
                axis.fill_between(
                    x, workers.min(axis=1), workers.max(axis=1), color=line.look["color"], alpha=0.13, linewidth=0
                )
            axis.plot(x, y, **line.look)
            if line.diverged:
                axis.plot(x[-1], y[-1], marker="x", markersize=9, markeredgewidth=2, color=line.look["color"])
        axis.set_title(skew + (f"\n{workers} workers" if len({n for _, n in drawn}) > 1 else ""))
        if number % columns == 0:
            axis.set_ylabel(y_label)
    is_negative = any(y.min() < 0 for lines in drawn.values() for _, _, y, _ in lines)
    for name, log in (("x", log_x), ("y", log_y)):
        axes[0].set(
            **{f"{name}scale": "log"} if log else {f"{name}lim": (None if name == "y" and is_negative else 0, None)}
        )
        if log:
            log_ticks(getattr(axes[0], f"{name}axis"))
    if not log_x:
        axes[0].xaxis.set_major_locator(ticker.MaxNLocator(4, integer=across is _epoch))
    ends = {}
    for number, (axis, lines) in enumerate(zip(axes, drawn.values())):
        ends = {label: (None, *end[1:]) for label, end in ends.items()}
        ends.update(
            (line.label, (x[-1], y[-1], line.label + (" ×" if line.diverged else ""), line.look))
            for line, x, y, _ in lines
        )
        if (number + 1) % columns == 0 or number == len(drawn) - 1:
            name_lines(axis, list(ends.values()))
            ends = {}
    return figure


def _epoch(run):
    return run.rows["epoch"]


def _accuracy_against(grid, title, across, x_label, caption, **more):
    metric = result_table.METRICS[grid.metric]
    figure = _curves(
        grid, across, lambda run: run.accuracy_percent(grid.metric), x_label, f"accuracy, {metric} (%)", **more
    )
    return figure and (figure, f"Accuracy against {title}", f"Test accuracy of the {metric} against {caption}")


def accuracy_against_epochs(grid):
    if grid.metric == "average":
        return _accuracy_against(grid, "epochs", _epoch, "epochs", "epochs.")
    return _accuracy_against(
        grid,
        "epochs",
        _epoch,
        "epochs",
        "epochs; band = lowest to highest worker.",
        band=lambda run: run.accuracy_of_workers(grid.metric),
    )


def accuracy_against_payload(grid):
    return _accuracy_against(
        grid,
        "bytes",
        lambda run: run.payload_per_worker() / 1e6,
        "payload sent per worker (MB)",
        "the payload sent per worker (mean over workers; every directed edge counts, regardless of placement).",
        log_x=True,
    )


def accuracy_against_seconds(grid):
    return _accuracy_against(
        grid, "time", lambda run: run.seconds(grid.clock), f"{result_table.CLOCKS[grid.clock]} (s)", _time_caption(grid)
    )


def _time_caption(grid):
    if grid.clock == "virtual":
        return "the slowest worker's virtual time."
    unreliable = any(case.run is not None and case.run.oversubscribed for case in grid.cases)
    return "wall time without evaluation." + (
        " Some runs had more ranks than cores, so their times are unreliable." if unreliable else ""
    )


def _loss_against(grid, title, across, x_label, **more):
    """For tasks without classes only. The axis is logarithmic unless a loss is negative, as a log-likelihood may be."""
    if not grid.without_classes():
        return None
    is_negative = any((case.run.rows["loss_of_average"] < 0).any() for case in grid.cases if case.run)
    figure = _curves(
        grid,
        across,
        lambda run: run.rows["loss_of_average"],
        x_label,
        "loss of the averaged model",
        log_y=not is_negative,
        **more,
    )
    return figure and (figure, f"Loss against {title}", "Loss of the averaged model.")


def loss_against_epochs(grid):
    return _loss_against(grid, "epochs", _epoch, "epochs")


def loss_against_payload(grid):
    return _loss_against(
        grid, "bytes", lambda run: run.payload_per_worker() / 1e6, "payload sent per worker (MB)", log_x=True
    )


def consensus_against_epochs(grid):
    figure = _curves(
        grid, _epoch, lambda run: run.rows["consensus_distance"], "epochs", "consensus distance", log_y=True
    )
    distances = {}
    for line in (line for lines in lines_by_place(grid).values() for line in lines):
        distances.setdefault(line.label, []).extend(case.run.rows["consensus_distance"].max() for case in line.cases)
    zero = sorted(label for label, highest in distances.items() if not any(highest))
    caption = "Root mean square distance of the workers' parameters to their mean."
    return figure and (
        figure,
        "Consensus distance",
        caption + (f" Exactly zero, not drawn: {', '.join(zero)}." if zero else ""),
    )


def accuracy_against_skew(grid):
    """Draws one column per skew. The series are offset so that their ranges do not overlap."""
    places = lines_by_place(grid)
    if len({skew for skew, _ in places}) < 2 or len({workers for _, workers in places}) != 1:
        return None
    skews = [skew for skew, _ in places]
    present = [row for row in grid.rows if any(line.row == row for lines in places.values() for line in lines)]
    width = max(1, 3 / len(skews), 0.2 + 0.07 * len(present), 0.07 * max(map(len, skews)))  # inches
    figure, (axis,), _ = panels(1, width=len(skews) * width, height=max(2.5, 1.3 * len(present) * NAME_HEIGHT))
    ends = []
    for place, row in enumerate(present):
        dots = []  # column, mean, lowest and highest worker
        for column, line in (
            (column, line) for column, lines in enumerate(places.values()) for line in lines if line.row == row
        ):
            if workers := [case.run.accuracy_of_workers(grid.metric)[-1] for case in line.finished]:
                dots.append(
                    (
                        column,
                        np.mean([case.numbers(grid.metric) for case in line.finished]),
                        np.min(workers),
                        np.max(workers),
                    )
                )
                label, look = line.label, line.look
        dots = [dot for dot in dots if np.isfinite(dot).all()]
        if not dots:
            continue
        columns, mean, low, high = np.transpose(dots)
        x = columns + 0.5 / len(present) * (place - (len(present) - 1) / 2)
        axis.vlines(x, low, high, color=look["color"], alpha=0.55, linewidth=2.5)
        axis.plot(x, mean, **{**look, "linestyle": "none"})
        for i in range(len(x) - 1):
            apart = columns[i + 1] - columns[i] > 1  # the line spans a skew without a value
            axis.plot(
                x[i : i + 2],
                mean[i : i + 2],
                color=look["color"],
                linestyle=look["linestyle"],
                linewidth=0.9,
                alpha=0.4 if apart else 1,
            )
        ends.append((x[-1], mean[-1], label, look))
    if not ends:
        plt.close(figure)
        return None
    measured = [grid.label_skew(skew) for skew in skews]
    axis.set_xticks(
        range(len(skews)),
        [skew + (f"\n{value:.2f}" if value is not None else "") for skew, value in zip(skews, measured)],
    )
    axis.set_xlim(-0.45, len(skews) - 0.55)
    axis.set_ylim(bottom=0)
    axis.grid(axis="x", visible=False)
    axis.set(xlabel="split, and its label skew (0 to 1)", ylabel="test accuracy (%)")
    name_lines(axis, ends)
    return (
        figure,
        "Accuracy against skew",
        (
            f"Last evaluation: dot = {result_table.METRICS[grid.metric]}, bar = range of the workers. Below each skew is the distance of a "
            "worker's class distribution from the global one (total variation, mean over workers; 0 = identical, near 1 = disjoint classes). "
            "A pale line spans a skew without a value. Diverged and unfinished runs are not drawn."
        ),
    )


def class_histograms(grid):
    """Draws one heat map per skew, from the first case that has a histogram."""
    shown = {}
    for case in grid.cases:
        if case.run is not None and case.run.class_histogram is not None:
            shown.setdefault(case.options.get("skew"), case.run.class_histogram)
    if not shown:
        return None
    figure, axes, columns = panels(
        len(shown), "class", height=2.4, sharey=len({held.shape for held in shown.values()}) == 1
    )
    most = max(held.max() for held in shown.values())
    for number, (axis, skew) in enumerate(zip(axes, (skew for skew in grid.skews if skew in shown))):
        image = axis.imshow(shown[skew], cmap="Blues", vmin=0, vmax=most, aspect="auto", interpolation="nearest")
        axis.set_title(skew)
        axis.grid(visible=False)
        axis.xaxis.set_major_locator(ticker.MaxNLocator(5, integer=True))
        axis.yaxis.set_major_locator(ticker.MaxNLocator(6, integer=True))
        if number % columns == 0:
            axis.set_ylabel("worker")
    figure.colorbar(image, ax=axes, label="training samples", pad=0.02, fraction=0.1 / columns).outline.set_visible(
        False
    )
    return figure, "Classes per worker", "Training samples of each class that a worker holds."


def scaling(grid):
    """Draws training time and accuracy against the number of workers, if it varies, with one row of panels per skew."""
    series = {}  # {skew: {label: (look, {workers: (seconds, accuracy)})}}
    for (skew, workers), lines in lines_by_place(grid).items():
        for line in lines:
            if line.finished and workers > 0:
                points = series.setdefault(skew, {}).setdefault(line.label, (line.look, {}))[1]
                points[workers] = [
                    np.mean([value(case) for case in line.finished])
                    for value in (lambda case: case.run.seconds(grid.clock)[-1], lambda case: case.numbers(grid.metric))
                ]
    if not any(len(points) > 1 for lines in series.values() for _, points in lines.values()):
        return None
    counts = sorted({workers for lines in series.values() for _, points in lines.values() for workers in points})
    height = max(2.4, 1.3 * max(map(len, series.values())) * NAME_HEIGHT)
    figure, axes, _ = panels(2 * len(series), "workers", columns=2, height=height, gap=0.6, sharey="col")
    for left, right, (skew, lines) in zip(axes[::2], axes[1::2], series.items()):
        for look, points in lines.values():
            seconds, accuracy = np.transpose(
                [points.get(workers, (np.nan, np.nan)) for workers in counts]
            )  # a gap, not a line across it
            left.plot(counts, seconds, **look)
            right.plot(counts, accuracy, **look)  # next to the labels, because these lines differ most
        for axis, label in (
            (left, f"{result_table.CLOCKS[grid.clock]} (s)"),
            (right, f"accuracy, {result_table.METRICS[grid.metric]} (%)"),
        ):
            axis.set(title=skew, ylabel=label, xscale="log", ylim=(0, None))
            fixed_ticks(axis.xaxis, counts)
            axis.yaxis.set_major_locator(ticker.MaxNLocator(5))
    for right, lines in zip(axes[1::2], series.values()):
        name_lines(
            right, [(max(points), points[max(points)][1], label, look) for label, (look, points) in lines.items()]
        )
    return (
        figure,
        "Scaling",
        (
            f"Total training time and accuracy ({result_table.METRICS[grid.metric]}) at the last evaluation, against the number of workers; "
            f"diverged and unfinished runs are not drawn. Time is {_time_caption(grid)}"
        ),
    )


FIGURES = {
    "accuracy_against_skew": accuracy_against_skew,
    "accuracy_against_epochs": accuracy_against_epochs,
    "accuracy_against_payload": accuracy_against_payload,
    "accuracy_against_seconds": accuracy_against_seconds,
    "loss_against_epochs": loss_against_epochs,
    "loss_against_payload": loss_against_payload,
    "consensus_against_epochs": consensus_against_epochs,
    "scaling": scaling,
    "speed_up": speed_up_figure.figure,
    "class_histograms": class_histograms,
}
