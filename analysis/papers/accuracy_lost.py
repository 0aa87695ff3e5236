"""Accuracy lost against exact averaging, by skew: the tables and the figure of jobs/sweeps/accuracy_lost.toml.

A method is an algorithm on a topology. At each skew it takes the momentum that scored better in tuning, so test accuracy selects nothing.
Its loss is the difference from all-reduce with the same seed, which has the same split and initial weights.
"""

import argparse
import collections
import math
import re
import sys
from dataclasses import dataclass, field

import numpy as np

from skewbench import Error
from skewbench.analysis.papers import claims
from skewbench.analysis.report import layout
from skewbench.analysis.runs import stored
from skewbench.analysis.sweeps import sweep_file
from skewbench.paths import ROOT

SWEEP = ROOT / "jobs/sweeps/accuracy_lost.toml"
REFERENCE = ("all_reduce_sgd", "complete")
METRICS = {"accuracy": "mean worker", "worst": "worst worker", "average": "averaged model"}
SHORT = {"exponential_one_peer": "one-peer exp.", "double_binary_trees": "two trees", "classes:1": "1 class"}
SPARSE = ("ring", "chain")  # the upper row of the figure


@dataclass
class Setting:
    """The runs that differ only in their seed. `score` is the held-out accuracy in % of the tuned rate."""

    options: dict
    score: float
    runs: dict = field(default_factory=dict)  # by seed

    @property
    def method(self):
        return self.options["algorithm"].partition(":")[0], self.options["topology"]

    @property
    def steps(self):
        return int(self.options["epochs"].removesuffix("steps"))

    def values(self, metric):
        """Returns {seed: the value at the end}. A diverged run has the accuracy of chance."""
        return {seed: claims.number_of(run, metric) for seed, run in self.runs.items()}


def read(path=SWEEP):
    """Returns the Settings of a sweep with their runs from a CSV. Raises Error if a learning rate is not tuned."""
    file = sweep_file.load(path)
    table, rates = file.content, file.rates_path
    text = rates.read_text(encoding="utf-8") if rates.exists() else ""
    tuned = {
        owner: (rate, float(score))
        for owner, rate, score in re.findall(r'(?m)^"(.*)" = (\S+) +#.* \2: ([\d.]+) %', text)
    }
    similar, settings = collections.defaultdict(list), {}
    for case in stored.outcomes().values():
        similar[case.options["algorithm"], case.options["skew"], int(case.options["seed"])].append(case)
    for choice in (choice for grid in table["grid"] for choice in sweep_file.combinations(grid)):
        if (owner := file.rate_key(choice)) not in tuned:
            raise Error(f"{rates} has no tuned rate for {owner}; run make campaign")
        options = table["defaults"] | choice | {"lr": tuned[owner][0]}
        setting = settings.setdefault(owner, Setting(options, tuned[owner][1]))
        for case in similar[options["algorithm"], options["skew"], options["seed"]]:
            if case.is_stated_by(options):
                setting.runs[options["seed"]] = case.run
    return list(settings.values())


def choose(settings, equal):
    """Returns {method: {skew: its best Setting}} for the methods that have every skew.

    `equal` is "steps" for a method's full-length runs, or "bytes" for its shortest, which the sweep cuts to a common budget.
    """
    chosen = collections.defaultdict(lambda: collections.defaultdict(list))
    for setting in settings:
        chosen[setting.method][setting.options["skew"]].append(setting)
    sign = 1 if equal == "steps" else -1
    return {
        method: {skew: max(row[skew], key=lambda one: (sign * one.steps, one.score)) for skew in chosen[REFERENCE]}
        for method, row in chosen.items()
        if row.keys() == chosen[REFERENCE].keys()
    }


def lost(setting, reference, metric):
    """Returns the points lost with each seed that both Settings have."""
    ours, exact = setting.values(metric), reference.values(metric)
    return [exact[seed] - ours[seed] for seed in ours if seed in exact]


def _interval(values):
    return claims.interval(values) if len(values) > 1 else (math.nan,) * 3


def _cell(values, setting):
    mean, _, high = _interval(values)
    mark = "†" if any(run.diverged for run in setting.runs.values()) else ""
    return "-" if math.isnan(mean) else f"{round(mean, 1) + 0:.1f} ± {high - mean:.1f}{mark}"


def _short(name):
    return SHORT.get(name, name.replace("dirichlet:", "α "))


def _notes(rows):
    diverged = any("†" in text for row in rows for text in row)
    return [
        "± is the 95 % t interval over seeds" + "; † includes a diverged run, which scores at chance level" * diverged
    ]


def _set_up(chosen):
    counts = [
        len(lost(setting, chosen[REFERENCE][skew], "accuracy"))
        for row in chosen.values()
        for skew, setting in row.items()
    ]
    seeds = " to ".join(map(str, sorted({min(counts), max(counts)})))
    return (
        "{dataset}, {model}, {workers} workers".format(**next(iter(chosen[REFERENCE].values())).options)
        + f", {seeds} seeds"
    )


def megabytes(row):
    """Returns the most that the mean worker sent in any run of {skew: Setting}."""
    return max(
        (run.payload_per_worker()[-1] / 1e6 for setting in row.values() for run in setting.runs.values()),
        default=math.nan,
    )


def loss_table(settings, equal, metric="accuracy"):
    """Returns a layout.Block with a row for each method. The first holds the accuracy of all-reduce, the others the points lost."""
    chosen, rows = choose(settings, equal), []
    for method, row in chosen.items():
        cells = [
            _cell(
                list(one.values(metric).values())
                if method == REFERENCE
                else lost(one, chosen[REFERENCE][skew], metric),
                one,
            )
            for skew, one in row.items()
        ]
        name = method[0] + ", %" * (method == REFERENCE)
        rows.append([name, _short(method[1]), *cells, str(next(iter(row.values())).steps), f"{megabytes(row):.0f}"])
    return layout.Block(
        f"Points of accuracy lost against all-reduce at equal {equal}: {METRICS[metric]}",
        ["algorithm", "topology", *map(_short, chosen[REFERENCE]), "steps", "MB sent"],
        rows,
        2,
        [_set_up(chosen), *_notes(rows)],
    )


def settings_table(settings, metric="accuracy"):
    """Returns a layout.Block with the accuracy, rate and seed count of every Setting, including those that lost in tuning."""
    skews, cells = list(dict.fromkeys(one.options["skew"] for one in settings)), collections.defaultdict(dict)
    for one in settings:
        labels = one.method[0], _short(one.method[1]), str(one.steps), str(one.options["momentum"])
        cells[labels][one.options["skew"]] = (
            f"{_cell(list(one.values(metric).values()), one)} ({one.options['lr']}, {len(one.runs)})"
        )
    rows = [[*labels, *(row.get(skew, "") for skew in skews)] for labels, row in cells.items()]
    return layout.Block(
        f"Accuracy in % (learning rate, seeds): {METRICS[metric]}",
        ["algorithm", "topology", "steps", "momentum", *map(_short, skews)],
        rows,
        4,
        _notes(rows),
    )


def draw(settings, path, metric="accuracy"):
    """Writes the figure: equal steps on the left, equal bytes on the right, and the sparsest topologies in the upper row."""
    from skewbench.analysis.figures import figure_style  # tables need no matplotlib, which is slow to import

    with figure_style.plt.rc_context(figure_style.STYLE):
        figure, axes, _ = figure_style.panels(4, "skew (α: Dirichlet)", width=3.1, height=2.2, sharey=True)
        axes[0].set_yscale("symlog", linthresh=1, linscale=0.5)
        figure_style.fixed_ticks(axes[0].yaxis, [-10, -1, 0, 1, 2, 5, 10, 20, 50])
        labels = {}
        for axis, (is_sparse, equal) in zip(
            axes, ((row, column) for row in (True, False) for column in ("steps", "bytes"))
        ):
            chosen, ends = choose(settings, equal), []
            exact = chosen[REFERENCE]
            for (algorithm, topology), row in chosen.items():
                if row is not exact and (topology in SPARSE) == is_sparse:
                    mean, low, high = np.transpose([_interval(lost(row[skew], exact[skew], metric)) for skew in exact])
                    axis.plot(mean, **(look := figure_style.look_of(algorithm)))
                    axis.fill_between(range(len(mean)), low, high, color=look["color"], alpha=0.15, linewidth=0)
                    ends.append((len(mean) - 1, mean[-1], f"{algorithm}, {_short(topology)}", look))
            axis.axhline(0, color=figure_style.QUIET, linewidth=1)
            axis.set_xticks(range(len(exact)), list(map(_short, exact)))
            axis.tick_params(labelbottom=True)
            if equal == "steps":
                axis.set(
                    title=f"{'Ring or chain' if is_sparse else 'Other graphs'}, equal steps ({next(iter(exact.values())).steps:,})",
                    ylabel="points lost (log scale above 1)",
                )
            else:
                axis.set_title(f"Equal bytes (at most {max(map(megabytes, chosen.values())):.0f} MB a worker)")
                labels[axis] = [end for end in ends if not math.isnan(end[1])]
        for axis, ends in labels.items():  # only now is the shared scale settled
            figure_style.name_lines(axis, ends)
        figure.text(
            0,
            1.09,
            f"Accuracy lost against all-reduce by the {METRICS[metric]}: {_set_up(chosen)}, 95 % bands",
            fontsize=10.5,
        )
        figure.savefig(path, metadata={"Date": None} if str(path).endswith(".svg") else None)
        figure_style.plt.close(figure)


def main():
    parser = argparse.ArgumentParser(
        prog="analysis.accuracy_lost", description="Print the accuracy lost against all-reduce, by skew."
    )
    parser.add_argument(
        "table",
        nargs="?",
        choices=("steps", "bytes", "all"),
        default="steps",
        help="compare at equal steps or bytes, or list every setting [steps]",
    )
    parser.add_argument(
        "--metric", choices=METRICS, default="accuracy", help="mean worker, worst worker or averaged model [accuracy]"
    )
    parser.add_argument("--markdown", action="store_true", help="print Markdown")
    parser.add_argument("--figure", metavar="FILE", help="write the figure instead, as .svg, .pdf or .png")
    options = parser.parse_args()
    try:
        settings = read()
        if options.figure:
            return draw(settings, options.figure, options.metric)
    except (Error, OSError, ValueError) as error:
        sys.exit(f"{parser.prog}: {error}")
    block = (
        settings_table(settings, options.metric)
        if options.table == "all"
        else loss_table(settings, options.table, options.metric)
    )
    print(layout.as_markdown(block) if options.markdown else layout.as_text(block))


if __name__ == "__main__":
    main()
