"""The learning curves of RelaySum's Fig. 4, beside our stored runs."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import click
import numpy as np

from skewbench import Error
from skewbench.papers import published
from skewbench.report import layout
from skewbench.results import stored
from skewbench.results.input_names import stated_skew
from skewbench.results.run import Run

PUBLISHED = published.PUBLISHED / "relaysum_fig4_curves.csv"
SWEEPS = {"relaysum-figure4": 20, "relaysum-table2": 200}  # the epochs of their runs
METHODS = {  # the published curve: our algorithm, momentum and skew
    "all-reduce": ("all_reduce_sgd", 0.9, "iid"),
    "all-reduce without momentum": ("all_reduce_sgd", 0, "iid"),
    "RelaySGD": ("relaysgd", 0.9, "split:relaysum-0.01"),
}
STEPS_PER_EPOCH = 97  # the authors drop the short last batch


@dataclass
class Curve:
    """Test accuracy in % at the epochs that have a published value. Ours is the mean over the evaluated workers."""

    method: str
    epochs: list[int]
    published: np.ndarray
    ours: np.ndarray


def paired(method: str, run: Run, last_epoch: int) -> Curve:
    """Pairs a run's accuracies with the published ones. Raises Error if the run lacks one up to `last_epoch`."""
    ours = dict(zip(run.rows["step"] / STEPS_PER_EPOCH, run.accuracy_percent()))
    theirs = {}
    for row in published.read_csv(PUBLISHED):
        if row["algorithm"] == method and int(row["epochs"]) <= last_epoch:
            theirs[int(row["epochs"])] = float(row["value"])
    if missing := [epoch for epoch in theirs if epoch not in ours]:
        raise Error(f"the run {run.id} of {method} was not evaluated after epoch {missing[0]}")
    epochs = list(theirs)
    return Curve(method, epochs, np.array(list(theirs.values())), np.array([ours[at] for at in epochs]))


def curves(runs: list[Run], last_epoch: int) -> list[Curve]:
    """Returns a curve for each method that has a run, from its first one. Raises Error like paired()."""
    by_setup: dict[tuple[str, float, str], Run] = {}
    for run in runs:
        setup = (run.config["algorithm"], float(run.config["momentum"]), stated_skew(run.config))
        by_setup.setdefault(setup, run)
    return [paired(method, by_setup[setup], last_epoch) for method, setup in METHODS.items() if setup in by_setup]


def table(found: list[Curve], last_epoch: int) -> layout.Block:
    """Returns a row for each published value, and a note for each method without a curve."""
    rows = []
    for curve in found:
        for epoch, theirs, ours in zip(curve.epochs, curve.published, curve.ours):
            rows.append([curve.method, str(epoch), f"{theirs:.1f}", f"{ours:.1f}", f"{ours - theirs:+.1f}"])
    header = ["method", "epoch", "published", "ours", "difference"]
    missing = sorted(METHODS.keys() - {curve.method for curve in found})
    notes = [f"{method} has no stored run of {last_epoch} epochs" for method in missing]
    title = f"RelaySum Fig. 4: CIFAR-10, VGG-11, 16 workers, {last_epoch} epochs, accuracy in %"
    return layout.Block(title, header, rows, labels=2, notes=notes)


def draw(panels: dict[str, list[Curve]], path: Path) -> None:
    """Writes our curves over the published ones, as SVG, PDF or PNG. The keys are the titles of the panels."""
    from skewbench.report import figure_style  # Matplotlib is slow to load

    with figure_style.plt.rc_context(figure_style.STYLE):
        figure, axes, _ = figure_style.panels(len(panels), "epoch", width=3.2, height=2.8, sharey=True, sharex=False)
        for axis, (title, found) in zip(axes, panels.items()):
            styles = figure_style.algorithm_styles([METHODS[curve.method][0] for curve in found])
            for curve, style in zip(found, styles):
                band = {"color": style["color"], "linewidth": 6, "alpha": 0.25, "solid_capstyle": "round"}
                axis.plot(curve.epochs, curve.published, **band)
                axis.plot(curve.epochs, curve.ours, **style, label=curve.method)
            axis.set_title(title)
            axis.locator_params(axis="x", integer=True, steps=[1, 2, 4, 10], nbins=6)
        lines, methods = axes[0].get_legend_handles_labels()
        axes[-1].legend(lines, methods, title="lines: ours; wide bands: published", loc="lower right")
        axes[0].set_ylabel("test accuracy (%)")
        figure_style.save(figure, path)


@click.command()
@click.option("--figure", type=click.Path(dir_okay=False, path_type=Path), help="Also draw an SVG, PDF or PNG file.")
def main(figure: Path | None) -> None:
    """Print the published accuracies beside ours, as Markdown."""
    blocks = []
    panels = {}
    for sweep, epochs in SWEEPS.items():
        outcomes = stored.outcomes(sweep).values()
        found = curves([outcome.run for outcome in outcomes], epochs)
        block = table(found, epochs)
        block.notes += stored.notes(outcomes)
        blocks.append(block)
        panels[f"Trained for {epochs} epochs"] = found
    layout.show(*blocks, format="markdown")
    if figure:
        draw(panels, figure)


if __name__ == "__main__":
    main()
