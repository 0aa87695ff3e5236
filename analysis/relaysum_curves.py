"""RelaySum's Fig. 4 beside our stored runs of 20 epochs, and beside our unfinished runs of Table 2."""

from __future__ import annotations

import csv
from dataclasses import dataclass
from pathlib import Path

import click
import numpy as np

from skewbench import Error
from skewbench.papers import published
from skewbench.paths import ROOT
from skewbench.report import layout
from skewbench.results import stored
from skewbench.results.results_file import Run

PUBLISHED = published.PUBLISHED / "relaysum_fig4_curves.csv"
UNFINISHED = ROOT / "results/summaries/relaysum_table2_unfinished.csv"
SWEEP = "relaysum-figure4"
METHODS = {  # the published curve: our algorithm and momentum
    "all-reduce": ("all_reduce_sgd", 0.9),
    "all-reduce without momentum": ("all_reduce_sgd", 0),
    "RelaySGD": ("relaysgd", 0.9),
}
UNFINISHED_METHODS = {"relaysgd": "RelaySGD", "qg_dsgdm_n": "quasi-global momentum"}
STEPS_PER_EPOCH = 97  # the authors drop the short last batch
STORED_EPOCHS = 20

Evaluations = list[dict[str, str]]  # the rows of one run in UNFINISHED


@dataclass
class Curve:
    """Test accuracy in % at the epochs that have a published value. Ours is the mean over the evaluated workers."""

    method: str
    epochs: list[int]
    published: np.ndarray
    ours: np.ndarray


def paired(method: str, ours: dict[float, float], last_epoch: int, run_name: str) -> Curve:
    """Pairs our accuracies by epoch with the published ones. Raises Error if ours lack one up to `last_epoch`."""
    theirs = {}
    for row in published.read_csv(PUBLISHED):
        if row["algorithm"] == method and int(row["epochs"]) <= last_epoch:
            theirs[int(row["epochs"])] = float(row["value"])
    if missing := [epoch for epoch in theirs if epoch not in ours]:
        raise Error(f"{run_name} was not evaluated after epoch {missing[0]}")
    epochs = list(theirs)
    return Curve(method, epochs, np.array(list(theirs.values())), np.array([ours[at] for at in epochs]))


def curves(runs: list[Run]) -> list[Curve]:
    """Returns a curve for each method that has a run. Raises Error if a run was not evaluated at a published epoch."""
    by_setup = {(run.config["algorithm"], float(run.config["momentum"])): run for run in runs}
    found = []
    for method, (algorithm, momentum) in METHODS.items():
        run = by_setup.get((algorithm, momentum))
        if run is None:
            continue
        ours = dict(zip(run.rows["step"] / STEPS_PER_EPOCH, run.accuracy_percent()))
        found.append(paired(method, ours, STORED_EPOCHS, f"the run {run.id} of {algorithm}"))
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


def unfinished_runs() -> dict[tuple[str, str], Evaluations]:
    """Returns the evaluations of each unfinished run, by method and attempt."""
    runs: dict[tuple[str, str], Evaluations] = {}
    with open(UNFINISHED, newline="", encoding="utf-8") as file:
        for row in csv.DictReader(file):
            runs.setdefault((UNFINISHED_METHODS[row["algorithm"]], row["attempt"]), []).append(row)
    return runs


def unfinished_curve(method: str, evaluations: Evaluations) -> Curve:
    """Returns the curve of an unfinished run. It has no epochs if the paper's figure lacks the method."""
    ours: dict[float, float] = {int(row["epoch"]): 100 * float(row["accuracy_mean"]) for row in evaluations}
    return paired(method, ours, int(evaluations[-1]["epoch"]), f"the unfinished run of {method}")


def longest_curve(method: str, runs: dict[tuple[str, str], Evaluations]) -> Curve:
    """Returns the curve of the method's attempt that reached the latest epoch."""
    attempts = [evaluations for (name, _), evaluations in runs.items() if name == method]
    longest = max(attempts, key=lambda evaluations: int(evaluations[-1]["epoch"]))
    return unfinished_curve(method, longest)


def unfinished_table(runs: dict[tuple[str, str], Evaluations]) -> layout.Block:
    """Returns a row for each run: its last evaluation, and its largest distance from the published curve."""
    rows = []
    for (method, attempt), evaluations in runs.items():
        last = evaluations[-1]
        accuracies = [f"{100 * float(last[name]):.1f}" for name in ("accuracy_worst", "accuracy_mean")]
        curve = unfinished_curve(method, evaluations)
        distance = f"{np.abs(curve.ours - curve.published).max():.1f}" if curve.epochs else "-"
        rows.append([f"{method}, α {last['alpha']}", attempt, last["epoch"], *accuracies, distance])
    header = ["method", "attempt", "epoch", "worst worker", "mean worker", "largest distance from Fig. 4"]
    return layout.Block("Last evaluations of the unfinished runs, accuracy in %", header, rows, labels=2)


def draw(panels: dict[str, list[Curve]], path: Path) -> None:
    """Writes our curves over the published ones, as SVG, PDF or PNG. The keys are the titles of the panels."""
    from skewbench.figures import figure_style  # Matplotlib is slow to load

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
@click.option("--unfinished", is_flag=True, help="Print how far the runs of Table 2 came instead.")
@click.option("--figure", type=click.Path(dir_okay=False, path_type=Path), help="Also draw an SVG, PDF or PNG file.")
def main(unfinished: bool, figure: Path | None) -> None:
    """Print the published accuracies beside ours, as Markdown."""
    outcomes = stored.outcomes(SWEEP).values()
    found = curves([outcome.run for outcome in outcomes])
    long_runs = unfinished_runs()
    if unfinished:
        block = unfinished_table(long_runs)
    else:
        block = table(found)
        block.notes += stored.notes(outcomes)
    layout.show(block, format="markdown")
    if figure:
        longest = longest_curve("RelaySGD", long_runs)
        title = f"The first {longest.epochs[-1]} of 200 epochs"
        draw({f"Runs of {STORED_EPOCHS} epochs": found, title: [longest]}, figure)


if __name__ == "__main__":
    main()
