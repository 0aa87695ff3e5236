"""Accuracy lost against all-reduce, by skew: the tables and the figure of results/summaries/accuracy_lost.md.

A method is an algorithm on a topology. At each skew it takes the momentum that scored better in tuning, so test
accuracy selects nothing. Its loss is the difference from all-reduce with the same seed, split and initial weights.
"""

from __future__ import annotations

import math
import re
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import click
import numpy as np

from skewbench import Error
from skewbench.papers import paper_runs
from skewbench.paths import ROOT
from skewbench.report import layout, methods, metrics
from skewbench.report.intervals import mean_interval
from skewbench.results import stored
from skewbench.results.run import Run
from skewbench.sweep import sweep_file
from skewbench.sweep.expansion import unnamed_cases
from skewbench.sweep.sweep_cases import match_runs

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from skewbench.report.figure_style import LineEnd

SWEEP = ROOT / "jobs/sweeps/accuracy_lost.toml"
METRICS = {"accuracy": "mean worker", "worst": "worst worker", "average": "averaged model"}
SHORT = {"exponential_one_peer": "one-peer exp.", "double_binary_trees": "two trees", "classes:1": "1 class"}
SPARSE = ("ring", "chain")  # the upper row of the figure
# A line of a rates file. Its comment lists each learning rate that was tried, with its score.
TUNED_RATE = re.compile(r'^"(?P<key>.*)" = (?P<rate>\S+) +#.* (?P=rate): (?P<score>[\d.]+) %', re.MULTILINE)


class Method(NamedTuple):
    algorithm: str
    topology: str


REFERENCE = Method("all_reduce_sgd", "complete")


@dataclass
class Setting:
    """The runs that differ only in their seed."""

    options: dict[str, str]
    score: float  # the held-out accuracy in % of its tuned learning rate
    runs: dict[str, Run] = field(default_factory=dict)  # by seed

    @property
    def method(self) -> Method:
        return Method(self.options["algorithm"].partition(":")[0], self.options["topology"])

    @property
    def steps(self) -> int:
        return int(self.options["epochs"].removesuffix("steps"))

    def values(self, metric: str) -> dict[str, float]:
        """Returns the accuracy at the end, by seed. A diverged run has chance accuracy."""
        return {seed: metrics.metric_value(run, metric) for seed, run in self.runs.items()}

    def lost(self, reference: Setting, metric: str) -> list[float]:
        """Returns the points lost with each seed that both Settings have."""
        ours, exact = self.values(metric), reference.values(metric)
        return [exact[seed] - ours[seed] for seed in ours if seed in exact]


def read(path: Path = SWEEP) -> list[Setting]:
    """Returns the Settings of a sweep, with their runs. Raises Error if a learning rate is not tuned."""
    file = sweep_file.load(path)
    untuned = list(file.untuned())
    if untuned:
        raise Error(f"{path} has no tuned learning rate for {untuned[0]}")
    lines = TUNED_RATE.finditer(file.rates_path.read_text(encoding="utf-8"))
    scores = {line["key"]: float(line["score"]) for line in lines}
    own = [outcome.required_run for outcome in paper_runs.own_runs([file.name]).outcomes]
    cases = unnamed_cases(file)
    settings = {}
    for choice, case, run in zip(file.choices, cases, match_runs(cases, [*own, *stored.runs()])):
        key = file.rate_key(choice)
        options = run.config | case.stated if run else case.stated
        setting = settings.setdefault(key, Setting(options, scores[key]))
        if run:
            setting.runs[options["seed"]] = run
    return list(settings.values())


def choose(settings: list[Setting], equal: str) -> dict[Method, dict[str, Setting]]:
    """Returns the best Setting at each skew, for the methods that have every skew.

    `equal` is "steps" for a method's full-length runs, or "bytes" for its shortest, which the sweep cuts to a budget.
    """

    def sort_key(setting: Setting) -> tuple[int, float]:
        return setting.steps if equal == "steps" else -setting.steps, setting.score

    best = defaultdict(dict)
    for setting in settings:
        row, skew = best[setting.method], setting.options["skew"]
        if skew not in row or sort_key(setting) > sort_key(row[skew]):
            row[skew] = setting
    skews = best[REFERENCE].keys()
    return {method: {skew: row[skew] for skew in skews} for method, row in best.items() if row.keys() == skews}


def megabytes(row: dict[str, Setting]) -> float:
    """Returns the largest mean payload per worker in any run of a method."""
    sent = [run.payload_per_worker()[-1] for setting in row.values() for run in setting.runs.values()]
    return max(sent, default=math.nan) / 1e6


def loss_table(settings: list[Setting], equal: str, metric: str = "accuracy") -> layout.Block:
    """Returns a row for each method. That of all-reduce holds its accuracy, and the others hold the points lost."""
    chosen = choose(settings, equal)
    exact = chosen[REFERENCE]
    rows = []
    for method, row in chosen.items():
        if method == REFERENCE:
            name = f"{methods.name(method.algorithm)}, %"
            cells = [_cell(list(setting.values(metric).values()), setting) for setting in row.values()]
        else:
            name = methods.name(method.algorithm)
            cells = [_cell(setting.lost(exact[skew], metric), setting) for skew, setting in row.items()]
        steps = next(iter(row.values())).steps
        rows.append([name, _short(method.topology), *cells, str(steps), f"{megabytes(row):.0f}"])
    title = f"Points of accuracy lost against all-reduce at equal {equal}: {METRICS[metric]}"
    header = ["algorithm", "topology", *map(_short, exact), "steps", "MB sent"]
    return layout.Block(title, header, rows, 2, [_setup_text(chosen), _note(rows)])


def settings_table(settings: list[Setting], metric: str = "accuracy") -> layout.Block:
    """Returns the accuracy, learning rate and number of seeds of every Setting, with those that lost in tuning."""
    skews = list(dict.fromkeys(setting.options["skew"] for setting in settings))
    cells = defaultdict(dict)
    for setting in settings:
        algorithm, topology = setting.method
        labels = (algorithm, _short(topology), str(setting.steps), setting.options["momentum"])
        accuracy = _cell(list(setting.values(metric).values()), setting)
        cells[labels][setting.options["skew"]] = f"{accuracy} ({setting.options['lr']}, {len(setting.runs)})"
    rows = [[*labels, *(row.get(skew, "") for skew in skews)] for labels, row in cells.items()]
    header = ["algorithm", "topology", "steps", "momentum", *map(_short, skews)]
    return layout.Block(f"Accuracy in % (learning rate, seeds): {METRICS[metric]}", header, rows, 4, [_note(rows)])


def _cell(values: list[float], setting: Setting) -> str:
    mean, _, high = mean_interval(values)
    if math.isnan(mean):
        return "-"
    mark = "†" if any(run.diverged for run in setting.runs.values()) else ""
    rounded = round(mean, 1) + 0.0  # adding zero turns -0.0 into 0.0
    return f"{rounded:.1f} ± {high - mean:.1f}{mark}"


def _short(name: str) -> str:
    return SHORT.get(name, name.replace("dirichlet:", "α "))


def _note(rows: list[list[str]]) -> str:
    note = "± is the 95 % t interval over seeds"
    if any("†" in text for row in rows for text in row):
        note += "; † includes a diverged run, which scores at chance level"
    return note


def _setup_text(chosen: dict[Method, dict[str, Setting]]) -> str:
    exact = chosen[REFERENCE]
    counts = [len(row[skew].runs.keys() & exact[skew].runs.keys()) for row in chosen.values() for skew in exact]
    seeds = str(min(counts)) if min(counts) == max(counts) else f"{min(counts)} to {max(counts)}"
    options = next(iter(exact.values())).options
    return f"{options['dataset']}, {options['model']}, {options['workers']} workers, {seeds} seeds"


def draw(settings: list[Setting], path: Path, metric: str = "accuracy") -> None:
    """Writes the figure: equal steps on the left, equal bytes on the right, and the sparsest graphs above."""
    from skewbench.report import figure_style  # Matplotlib is slow to load

    by_steps, by_bytes = choose(settings, "steps"), choose(settings, "bytes")
    steps = next(iter(by_steps[REFERENCE].values())).steps
    budget = max(map(megabytes, by_bytes.values()))
    with figure_style.plt.rc_context(figure_style.STYLE):
        figure, axes, _ = figure_style.panels(4, "skew (α: Dirichlet)", width=3.1, height=2.2, sharey=True)
        axes[0].set_yscale("symlog", linthresh=1, linscale=0.5)
        figure_style.fixed_ticks(axes[0].yaxis, [-10, -1, 0, 1, 2, 5, 10, 20, 50])
        for (left, right), graphs, sparse in ((axes[:2], "Ring or chain", True), (axes[2:], "Other topologies", False)):
            _draw_panel(left, by_steps, sparse, metric)
            left.set(title=f"{graphs}, equal steps ({steps:,})", ylabel="points lost (log scale above 1)")
            figure_style.name_lines(right, _draw_panel(right, by_bytes, sparse, metric))
            right.set_title(f"Equal bytes (at most {budget:.0f} MB a worker)")
        title = f"Accuracy lost against all-reduce ({METRICS[metric]}): {_setup_text(by_bytes)}, 95 % bands"
        figure.text(0, 1.09, title, fontsize=10.5)
        figure_style.save(figure, path)


def _draw_panel(axis: Axes, chosen: dict[Method, dict[str, Setting]], sparse: bool, metric: str) -> list[LineEnd]:
    """Draws the methods on sparse graphs, or the others. Returns the ends of their lines, for name_lines()."""
    from skewbench.report import figure_style

    exact = chosen[REFERENCE]
    places = range(len(exact))
    ends = []
    for method, row in chosen.items():
        if method == REFERENCE or (method.topology in SPARSE) != sparse:
            continue
        mean, low, high = np.transpose([mean_interval(row[skew].lost(exact[skew], metric)) for skew in exact])
        style = figure_style.algorithm_style(method.algorithm)
        axis.plot(places, mean, **style)
        axis.fill_between(places, low, high, color=style["color"], alpha=0.15, linewidth=0)
        if not math.isnan(mean[-1]):
            name = f"{methods.name(method.algorithm)}, {_short(method.topology)}"
            ends.append(figure_style.LineEnd(mean[-1], name, style))
    axis.axhline(0, color=figure_style.QUIET, linewidth=1)
    axis.set_xticks(places, list(map(_short, exact)))
    axis.tick_params(labelbottom=True)
    return ends


@click.command()
@click.argument("table", type=click.Choice(["steps", "bytes", "all"]), default="steps")
@click.option("--metric", type=click.Choice(list(METRICS)), default="accuracy", help="Whose accuracy counts.")
@click.option("--format", type=click.Choice(layout.FORMATS), default="text")
@click.option("--figure", type=click.Path(dir_okay=False, path_type=Path), help="Also draw an SVG, PDF or PNG file.")
def main(table: str, metric: str, format: str, figure: Path | None) -> None:
    """Print the accuracy lost at equal steps or at equal bytes, or list all settings."""
    settings = read()
    block = settings_table(settings, metric) if table == "all" else loss_table(settings, table, metric)
    layout.show(block, format=format)
    if figure:
        draw(settings, figure, metric)


if __name__ == "__main__":
    main()
