"""Lists the published tables that the suite can reproduce, and their cost: python -m analysis.papers. NOTES explains the columns."""

import math
import re
import signal

from analysis import gpu_model, layout, published, result_table, sweep_cases, sweep_file

GPU = "A100"
COSTS = published.ROOT / "analysis" / "training_costs.toml"
COUNTS, TIMES = ((1e9, "G"), (1e6, "M"), (1e3, "k")), ((3600, "h"), (60, "min"), (1, "s"))
TOOK = re.compile(r"^# \S+ exit 0 after ([\d.]+) s$", re.MULTILINE)
PAPERS = {"QuasiGlobal-ICML2021": "Quasi-Global Momentum, 2021", "RelaySum-NeurIPS2021": "RelaySum, 2021",
          "Quagmire-arXiv2019": "Non-IID Data Quagmire, 2020", "Quagmire-ICML2020": "Non-IID Data Quagmire, 2020",
          "ScaDLES-BigData2022": "ScaDLES, 2022", "DPA-NeurIPS2026": "DPA, 2026", "FLBenchmark-2026": "FLBenchmark, 2026"}
DATA = {"fashion_mnist": "Fashion-MNIST, which make installs", "file:imagenet.h5": "your own copy of ImageNet (partitions/README.md)",
        "own": "see bench/python/examples/README.md", **{name: f"make data DATASET={name}" for name in ("cifar10", "cifar100")}}
NOTES = ["Quantizing Data for Distributed Learning, 2020: no table; only the abstract was available, and it has no numbers",
         "omitted: ScaDLES Tables I to III (the rates of --stream, a formula and a set-up) and Figs. 7 and 9 (buffers and bytes that "
         "follow from the rates); RelaySum's companion plot to Fig. 2, which is not in the paper",
         f"{GPU}: a predicted lower bound, not measured: all operations at the float32 peak (analysis/gpus.toml)",
         "1 core: from the measured throughput of one AVX-512 core (analysis/training_costs.toml); -: not measured",
         "took: total logged time of the runs in results/runs, on however many cores they used",
         "NAME-small is a reduced version for a laptop; quadratics need none",
         "make sweep SWEEP=jobs/sweeps/papers/NAME.toml, or make slurm; then make table TABLE=NAME"]


def cases_of(path):
    """Returns the options of each case of a sweep file, ignoring learning rates. Does not need the driver."""
    found = [{name: value for name, value in options.items() if name != "lr"} for options in sweep_file.stated_cases(path)]
    return [one for place, one in enumerate(found) if one not in found[:place]]


def _samples(case, option, train):
    """Returns the training samples in a span that an option gives in epochs or as 118steps."""
    count, steps, _ = str(case.get(option, 1)).partition("steps")
    return float(count) * (int(case["workers"]) * int(case["batch"]) if steps else train)


def work(cases, costs):
    """Returns the total (training samples, operations, core-seconds), NaN if unknown. Evaluating a sample costs a third of training."""
    samples, operations, seconds = 0.0, 0.0, 0.0
    for case in cases:
        if "task" in case:
            case = case | dict.fromkeys(("dataset", "model"), result_table.task_name(case["task"]))
        if case["dataset"] not in costs["datasets"]:  # quadratics
            return math.nan, math.nan, math.nan
        train, test, side = costs["datasets"][case["dataset"]]
        network, drawn, whole = f"{case['model']} {side}", _samples(case, "epochs", train), int(case["eval-full"])
        others = max(0.0, drawn / _samples(case, "eval-every", train) + 1 - whole)
        models = min(int(case["workers"]), int(case.get("eval-workers", 64))) + 1  # plus the averaged model
        evaluated = models * (whole * test + others * int(case.get("eval-samples", 2000)))
        samples += drawn
        operations += (drawn + evaluated / 3) * costs["flops"].get(network, math.nan)
        seconds += (drawn + evaluated / 3) / costs["per_core"].get(network, math.nan)
    return samples, operations, seconds


def core_seconds(cases, costs=None):
    """Returns the time of work(), with an estimate for networks whose speed was not measured. It is NaN for quadratics."""
    costs = costs or sweep_file.read_toml(COSTS)
    flops, speeds = costs["flops"], costs["per_core"]

    def speed(per_sample):  # small networks reach far lower FLOP rates, so take the slower of the two measured ones closest in size
        closest = sorted(speeds.keys() & flops.keys(), key=lambda network: abs(math.log(flops[network] / per_sample)))[:2]
        return min(flops[network] * speeds[network] for network in closest) / per_sample

    return work(cases, costs | {"per_core": {network: speed(count) for network, count in flops.items()} | speeds})[2]


def core_hours(seconds):
    """Formats an estimate in hours with two digits, or zero as a dash."""
    return f"{float(f'{seconds / 3600:.2g}'):,g}" if seconds else "-"


def took(name, runs=sweep_cases.RUNS):
    """Returns the total seconds of a sweep's finished runs, from their logs."""
    logs = (path.read_text(errors="replace") for path in (runs / name).glob("*.log"))
    return sum(float(seconds) for log in logs for seconds in TOOK.findall(log)) or math.nan


def amount(number, units):
    """Formats a number in the largest unit that fits, or NaN as a dash. `units` are (size, name), largest first."""
    if math.isnan(number):
        return "-"
    size, name = next((unit for unit in units if number >= unit[0]), units[-1])
    return f"{number / size:.0f} {name}" if number >= 10 * size else f"{number / size:.2g} {name}"


def block(runs=sweep_cases.RUNS):
    """Returns the table with one row per sweep, grouped by paper."""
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
    return layout.Block("", ["", "cells", "cases", "samples", GPU, "1 core", "took"], rows, 1, NOTES)


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # `| head` ends it quietly
    print(layout.as_text(block()))
