"""Lists the published tables that own runs can fill, and what each takes:

    build/venv/bin/python -m analysis.papers

GPU time is predicted, the least that the operations can take at its documented peak (analysis/gpus.toml); that of a core follows from the
samples a second that one was measured at; `took` is what the sweep's runs in results/runs have taken here, by their logs.
"""

import math
import re
import signal

from analysis import gpu_model, layout, published, sweep_cases, sweep_file

GPU = "A100"
COSTS = published.ROOT / "analysis" / "training_costs.toml"
COUNTS, TIMES = ((1e9, "G"), (1e6, "M"), (1e3, "k")), ((3600, "h"), (60, "min"), (1, "s"))
TOOK = re.compile(r"^# \S+ exit 0 after ([\d.]+) s$", re.MULTILINE)
PAPERS = {"QuasiGlobal-ICML2021": "Quasi-Global Momentum, 2021", "RelaySum-NeurIPS2021": "RelaySum, 2021",
          "Quagmire-arXiv2019": "Non-IID Data Quagmire, 2020", "Quagmire-ICML2020": "Non-IID Data Quagmire, 2020",
          "ScaDLES-BigData2022": "ScaDLES, 2022", "DPA-NeurIPS2026": "DPA, 2026", "FLBenchmark-2026": "FLBenchmark, 2026"}
NOTES = ["Quantizing Data for Distributed Learning, 2020: no table; nothing but its abstract could be read, which has no number",
         "not here: ScaDLES Tables I to III, which are rates (--stream has them), a formula and a set-up, and Figs. 7 and 9, buffers and "
         "bytes that follow from the rates; RelaySum's companion plot of Fig. 2, which the paper does not show",
         f"{GPU}: predicted, not measured: all operations at the peak of its float32 units, so the least it can be",
         "a core: by the samples a second that one with AVX-512 was measured at (analysis/training_costs.toml); -: not measured",
         "took: what the runs that are here took, by their logs, on as many cores as they had",
         "NAME-small is the way from sweep to table on a laptop; quadratics are small as they are",
         "make sweep SWEEP=jobs/sweeps/papers/NAME.toml, or make slurm; then make table TABLE=NAME"]


def cases_of(path):
    """Every case of a sweep file that fills a table, at one learning rate each, as its options; without the driver."""
    found = [{name: value for name, value in options.items() if name != "lr"} for options in sweep_file.stated_cases(path)]
    return [one for place, one in enumerate(found) if one not in found[:place]]


def _samples(case, option, train):
    """Returns the training samples in a span that an option gives in epochs or as 118steps."""
    count, steps, _ = str(case.get(option, 1)).partition("steps")
    return float(count) * (int(case["workers"]) * int(case["batch"]) if steps else train)


def work(cases, costs):
    """(training samples, operations, seconds of a core) of all cases, NaN for what is not known. An evaluated sample costs a third."""
    samples, operations, seconds = 0.0, 0.0, 0.0
    for case in cases:
        if case["dataset"] not in costs["datasets"]:  # quadratics
            return math.nan, math.nan, math.nan
        train, test, side = costs["datasets"][case["dataset"]]
        network, drawn, whole = f"{case['model']} {side}", _samples(case, "epochs", train), int(case["eval-full"])
        others = max(0.0, drawn / _samples(case, "eval-every", train) + 1 - whole)
        models = min(int(case["workers"]), int(case.get("eval-workers", 64))) + 1  # with the average
        evaluated = models * (whole * test + others * int(case.get("eval-samples", 2000)))
        samples += drawn
        operations += (drawn + evaluated / 3) * costs["flops"].get(network, math.nan)
        seconds += (drawn + evaluated / 3) / costs["per_core"].get(network, math.nan)
    return samples, operations, seconds


def took(name, runs=sweep_cases.RUNS):
    """Seconds that the finished runs of a sweep have taken here."""
    logs = (path.read_text(errors="replace") for path in (runs / name).glob("*.log"))
    return sum(float(seconds) for log in logs for seconds in TOOK.findall(log)) or math.nan


def amount(number, units):
    """3 digits at most and the largest unit that fits: units are (size, name), the largest first; - for NaN."""
    if math.isnan(number):
        return "-"
    size, name = next((unit for unit in units if number >= unit[0]), units[-1])
    return f"{number / size:.0f} {name}" if number >= 10 * size else f"{number / size:.2g} {name}"


def block(runs=sweep_cases.RUNS):
    """A line a sweep, those of a paper below its name."""
    costs, gpu, papers = sweep_file.read_toml(COSTS), gpu_model.load_gpus()[GPU], {}
    for name in published.table_names():
        table = published.load_table(name)
        rows = papers.setdefault(PAPERS[table.cells[0].published["paper"]], [])
        for sweep in filter(lambda sweep: (published.SWEEPS / f"{sweep}.toml").is_file(), (name, f"{name}-small")):
            cases = cases_of(published.SWEEPS / f"{sweep}.toml")
            samples, operations, seconds = work(cases, costs)
            on_gpu = math.nan if math.isnan(operations) or sweep != name else gpu_model.predict(gpu, 0, 0, operations, 0, False).seconds
            rows.append([f"  {sweep}", sum(bool(cell.published) for cell in table.cells), len(cases), amount(samples, COUNTS),
                         *(amount(time, TIMES) for time in (on_gpu, seconds, took(sweep, runs)))])
    rows = [row for paper, found in papers.items() for row in ([paper, *[""] * 6], *found)]
    return layout.Block("", ["", "cells", "cases", "samples", GPU, "a core", "took"], rows, 1, NOTES)


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # `| head` ends it quietly
    print(layout.as_text(block()))
