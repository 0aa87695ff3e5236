"""The first 20 epochs of RelaySum's Fig. 4 beside our stored runs, as a table and a figure."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import click
import numpy as np

from skewbench import Error
from skewbench.analysis.papers import published
from skewbench.analysis.report import layout
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.results_file import Run

PUBLISHED = published.PUBLISHED / "relaysum_fig4_curves.csv"
SWEEP = "relaysum-figure4"
METHODS = {"all-reduce": "all_reduce_sgd", "RelaySGD": "relaysgd"}  # the paper's name: our algorithm
STEPS_PER_EPOCH = 97  # the authors drop the short last batch


@dataclass
class Curve:
    """Test accuracy in % at the epochs that have a published value. Ours is the mean over the evaluated workers."""

    method: str
    epochs: list[int]
    published: np.ndarray
    ours: np.ndarray


def curves(runs: list[Run]) -> list[Curve]:
    """Returns a curve for each method that has a run. Raises Error if a run was not evaluated at a published epoch."""
    numbers = published.read_csv(PUBLISHED)
    found = []
    for method, algorithm in METHODS.items():
        run = next((run for run in runs if run.config["algorithm"] == algorithm), None)
        if run is None:
            continue
        theirs = {int(row["epochs"]): float(row["value"]) for row in numbers if row["algorithm"] == method}
        ours = dict(zip(run.rows["step"] / STEPS_PER_EPOCH, run.accuracy_percent()))
        if missing := [epoch for epoch in theirs if epoch not in ours]:
            raise Error(f"the run {run.id} of {algorithm} was not evaluated after epoch {missing[0]}")
        epochs = list(theirs)
        found.append(Curve(method, epochs, np.array(list(theirs.values())), np.array([ours[at] for at in epochs])))
    return found


def table(found: list[Curve]) -> layout.Block:
    """Returns a row for each published value, and a note for each method without a curve."""
    rows = []
    for curve in found:
        for epoch, theirs, ours in zip(curve.epochs, curve.published, curve.ours):
            rows.append([curve.method, str(epoch), f"{theirs:.1f}", f"{ours:.1f}", f"{ours - theirs:+.1f}"])
    header = ["method", "epoch", "published", "ours", "difference"]
    missing = sorted(METHODS.keys() - {curve.method for curve in found})
    notes = [f"{method} has no stored run yet" for method in missing]
    title = "RelaySum Fig. 4: CIFAR-10, VGG-11, 16 workers, accuracy in %"
    return layout.Block(title, header, rows, labels=2, notes=notes)


def draw(found: list[Curve], path: Path) -> None:
    """Writes our curves over the published ones, as SVG, PDF or PNG."""
    from skewbench.analysis.figures import figure_style  # Matplotlib is slow to load

    with figure_style.plt.rc_context(figure_style.STYLE):
        figure, (axis,), _ = figure_style.panels(1, "epoch", width=4.2, height=2.8)
        for curve in found:
            look = figure_style.look_of(METHODS[curve.method])
            band = {"color": look["color"], "linewidth": 6, "alpha": 0.25, "solid_capstyle": "round"}
            axis.plot(curve.epochs, curve.published, **band, label=f"{curve.method}, published")
            axis.plot(curve.epochs, curve.ours, **look, label=f"{curve.method}, ours")
        axis.set(ylabel="test accuracy (%)", xticks=sorted({epoch for curve in found for epoch in curve.epochs}))
        axis.legend(loc="best")
        figure_style.save(figure, path)


@click.command()
@click.option("--figure", type=click.Path(dir_okay=False, path_type=Path), help="Also draw an SVG, PDF or PNG file.")
def main(figure: Path | None) -> None:
    """Print the published accuracies beside ours, as Markdown."""
    outcomes = stored.outcomes(SWEEP).values()
    found = curves([outcome.run for outcome in outcomes])
    block = table(found)
    block.notes += stored.notes(outcomes)
    layout.show(block, format="markdown")
    if figure:
        draw(found, figure)


if __name__ == "__main__":
    main()
