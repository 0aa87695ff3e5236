"""ScaDLES's Figs. 6 and 9 and Tables II and IV beside our stored runs, for results/summaries/scadles.md."""

from __future__ import annotations

import click
import numpy as np

from skewbench import Error
from skewbench.papers import published
from skewbench.report import layout
from skewbench.results import stored
from skewbench.results.run import Run

PUBLISHED = published.PUBLISHED / "scadles_streams.csv"
PUBLISHED_TABLES = published.PUBLISHED / "scadles_tables.csv"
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
GB_PER_SAMPLE = 3 / BYTES_PER_KB**2
STEP_SECONDS = {"ResNet-152": 1.2, "VGG-19": 1.6}  # published, for a batch of 64
SAMPLE_SECONDS = {"ResNet-152": 0.003, "VGG-19": 0.004}  # the computing part of that step, as in the sweep file
FASTEST = {"S1": "82", "S1'": "92", "S2": "494", "S2'": "300"}  # samples per second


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


def published_buffer(**wanted: str) -> float:
    """Returns the value of a row of Table II or IV."""
    return float(published.select(published.read_csv(PUBLISHED_TABLES), wanted, PUBLISHED_TABLES.name)["value"])


def buffered(runs: list[Run], algorithm: str, rate: str, sample_seconds: float) -> dict[int, float]:
    """Returns {step: samples in a worker's buffer}. Raises Error if there is no such run."""
    wanted = {"algorithm": algorithm, "stream": rate, "sample-time": f"{sample_seconds:g}"}
    for run in runs:
        if wanted.items() <= run.config.items():
            return dict(zip(run.rows["step"], run.recorded_means()["buffered_samples"]))
    raise Error(f"there is no run with {wanted} in results/stored/scadles-buffers.csv")


def table2(runs: list[Run]) -> layout.Block:
    """Returns the buffers of the baseline. The paper's formula does not subtract the samples that a worker has used."""
    rows = []
    for model, seconds in STEP_SECONDS.items():
        for rate in ("100", "600"):
            samples = buffered(runs, "all_reduce_sgd", rate, seconds / 64)
            for steps in (1_000, 10_000, 100_000):
                setting = f"t_iter={seconds}s; T={steps}; batch=64"
                theirs = published_buffer(table="Table II", skew_value=f"{rate} img/s", hyperparams=setting)
                sizes = [theirs, samples[steps] * GB_PER_SAMPLE, (samples[steps] + 64 * steps) * GB_PER_SAMPLE]
                rows.append([model, rate, f"{steps:,}", *(f"{size:.2f}" for size in sizes)])
    header = ["model", "samples per second", "steps", "published", "ours", "ours with the used samples"]
    return layout.Block("GB in a buffer without truncation", header, rows, labels=3)


def table4(runs: list[Run]) -> layout.Block:
    """Returns the truncated buffers of ScaDLES, which do not depend on the length of a run."""
    rows = []
    for stream, rate in FASTEST.items():
        for model, seconds in SAMPLE_SECONDS.items():
            theirs = published_buffer(table="Table IV", algorithm="truncation", skew_value=stream, model=model)
            *_, ours = buffered(runs, "scadles:buffer=truncated", rate, seconds).values()
            rows.append([stream, model, f"{theirs:,.0f}", f"{ours:,.0f}", f"{ours / theirs:.2f}"])
    header = ["stream", "model", "published", "ours, on the fastest stream", "ratio"]
    return layout.Block("Samples in a truncated buffer", header, rows, labels=2)


COMPARISONS = {  # by the paper's number: the sweep, and its table
    "6": ("scadles-streams", figure6),
    "9": ("scadles-streams", figure9),
    "II": ("scadles-buffers", table2),
    "IV": ("scadles-buffers", table4),
}


@click.command()
@click.argument("number", type=click.Choice(list(COMPARISONS)))
def main(number: str) -> None:
    """Print our values beside a figure or table of the paper, as Markdown."""
    sweep, compare = COMPARISONS[number]
    outcomes = stored.outcomes(sweep).values()
    block = compare([outcome.run for outcome in outcomes])
    block.notes += stored.notes(outcomes)
    layout.show(block, format="markdown")


if __name__ == "__main__":
    main()
