"""ScaDLES's Figs. 6 and 9 beside our stored runs: the tables of results/summaries/scadles.md."""

from __future__ import annotations

import click
import numpy as np

from skewbench import Error
from skewbench.papers import published
from skewbench.report import layout
from skewbench.results import stored
from skewbench.results.run import Run

PUBLISHED = published.PUBLISHED / "scadles_streams.csv"
RATES = {  # samples per second of each worker, as in the sweep file
    "S1": "50,38,12,36,34,13,82,40",
    "S1'": "92,38,62,42,48,88,90,22,44,28",
    "S2'": "270,218,300,246,232,284,284,236,274,228",
}
METHODS = {"DDL": "all_reduce_sgd", "ScaDLES": "scadles"}  # the paper's name: our algorithm
MODELS = ("ResNet-152", "VGG-19")
INJECTIONS = {  # the paper's alpha and beta: our algorithm, as results spell it
    "0.5": "scadles:sharers=0.5",
    "0.25": "scadles:sharers=0.25,shared=0.25",
    "0.1": "scadles:sharers=0.1,shared=0.1",
    "0.05": "scadles:sharers=0.05,shared=0.05",
}
BYTES_PER_KB = 1024  # the paper counts 3 KB for an image of 3,072 bytes


def published_value(**wanted: str) -> float:
    """Returns the value of the published row whose columns have the `wanted` texts, in the unit of its metric."""
    return float(published.select(published.read_csv(PUBLISHED), wanted, PUBLISHED.name)["value"])


def published_seconds(stream: str, method: str, model: str) -> float:
    """Returns the mean seconds between two points of a curve in Fig. 6."""
    return published_value(metric="seconds_between_points", skew_value=stream, algorithm=method, model=model)


def published_kb(stream: str, fraction: str) -> tuple[float, float]:
    """Returns the least and the most KB that a step injects in Fig. 9."""
    setting = {"skew_value": stream, "hyperparams": f"alpha=beta={fraction}"}
    least = published_value(metric="KB_per_iteration_min", **setting)
    most = published_value(metric="KB_per_iteration_max", **setting)
    return least, most


def seconds_between_evaluations(run: Run) -> float:
    """Returns the mean simulated seconds between two evaluations. Like Fig. 6, it starts at the first of them."""
    after_start = run.seconds("simulated")[1:]
    return np.diff(after_start).mean()


def injected_kb(run: Run) -> np.ndarray:
    """Returns the KB that all workers inject in each step of a run that is evaluated after every step.

    The driver counts a sample once for each receiver. The paper counts it once, and so does this function.
    """
    workers = int(run.config["workers"])
    receivers = workers - 1
    sent_so_far = run.recorded["injected_bytes"].mean(axis=1) * workers  # a stored run keeps only the mean
    return np.diff(sent_so_far) / receivers / BYTES_PER_KB


def find_run(runs: list[Run], stream: str, algorithm: str) -> Run:
    """Returns the run of `algorithm` on a stream such as "S1". Raises Error."""
    for run in runs:
        if run.config["stream"] == RATES[stream] and run.config["algorithm"] == algorithm:
            return run
    raise Error(f"there is no run of {algorithm} on {stream} in results/stored/scadles-streams.csv")


def figure6(runs: list[Run]) -> layout.Block:
    """Returns the table of seconds for 200 steps."""
    rows = []
    for method, algorithm in METHODS.items():
        for stream in RATES:
            seconds = [published_seconds(stream, method, model) for model in MODELS]
            seconds.append(seconds_between_evaluations(find_run(runs, stream, algorithm)))
            rows.append([method, stream, *(f"{value:,.1f}" for value in seconds)])
    header = ["method", "stream", *(f"published, {model}" for model in MODELS), "ours"]
    return layout.Block("Seconds for 200 steps", header, rows, labels=2)


def _range_text(least: float, most: float) -> str:
    return f"{least:,.0f} to {most:,.0f}"


def figure9(runs: list[Run]) -> layout.Block:
    """Returns the table of KB injected in a step."""
    rows = []
    for stream in RATES:
        for fraction, algorithm in INJECTIONS.items():
            least, most = published_kb(stream, fraction)
            ours = injected_kb(find_run(runs, stream, algorithm))
            rows.append(
                [stream, fraction, _range_text(least, most), _range_text(ours.min(), ours.max()), f"{ours.mean():,.0f}"]
            )
    return layout.Block(
        "KB injected in a step", ["stream", "alpha = beta", "published", "ours", "our mean"], rows, labels=2
    )


@click.command()
@click.argument("figure", type=click.Choice(["6", "9"]))
def main(figure: str) -> None:
    """Print the table for a figure of the paper, as Markdown."""
    outcomes = stored.outcomes("scadles-streams").values()
    runs = [outcome.run for outcome in outcomes]
    block = figure6(runs) if figure == "6" else figure9(runs)
    block.notes += stored.notes(outcomes)
    layout.show(block, format="markdown")


if __name__ == "__main__":
    main()
