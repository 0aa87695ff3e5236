"""Draws one run as small multiples: a panel for each value that the algorithm recorded, and one for the bytes sent."""

import textwrap

import numpy as np

from skewbench.analysis.figures.figure_style import panels, ticker
from skewbench.analysis.runs.results_file import CLOCK


def drawn_cases(grid):
    """Returns [(row, case)] with each cell's first seed that recorded more than the clock."""
    found = (
        (row, [case for case in cell.cases if case.run and case.run.evaluations and set(case.run.recorded) - {CLOCK}])
        for (row, _), cell in grid.cells.items()
    )
    return [(row, cases[0]) for row, cases in found if cases]


def over_the_run(grid, case, label, look):
    """Returns the figure, title and caption for one case."""
    run = case.run
    x, x_label = (
        (run.seconds("virtual"), "virtual time (s)") if grid.clock == "virtual" else (run.rows["epoch"], "epochs")
    )
    shown = {run.descriptions[name]: values for name, values in run.recorded.items() if name != CLOCK}
    payload = run.rows["payload_bytes"] / 1e6
    if run.payload_up_and_down() is None:
        shown["payload sent by a worker (MB)"] = payload
    else:
        shown["payload up, from a worker to the centre (MB)"] = payload[:, 1:]
        shown["payload down, from the centre to a worker (MB)"] = payload[:, :1] / (payload.shape[1] - 1)
    figure, axes, _ = panels(len(shown), x_label, width=2, height=1.7, gap=0.65)
    for axis, (sentence, values) in zip(axes, shown.items()):
        if not np.array_equal(values.min(axis=1), values.max(axis=1), equal_nan=True):
            axis.plot(x, values, color=look["color"], linewidth=0.7, alpha=0.55)
        axis.plot(x, values.mean(axis=1), **{**look, "markersize": 3})
        axis.set_title(textwrap.fill(sentence, 36), fontsize=9, fontweight="normal")
        axis.xaxis.set_major_locator(ticker.MaxNLocator(4))
        if not (values < 0).any():
            axis.set_ylim(bottom=0)
    return (
        figure,
        f"{label} at {case.options.get('skew', '')}, seed {case.options.get('seed', '')}",
        (
            "Recorded values and bytes sent at each evaluation. The thick line is the mean; thin lines show the workers if they differ."
        ),
    )
