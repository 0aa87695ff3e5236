"""Lists the published tables that the suite can reproduce, and their cost: python -m skewbench.analysis.papers.papers. NOTES explains the columns."""

import math
import re
import signal
import string

from skewbench.analysis import gpu_model
from skewbench.analysis.papers import costs, published
from skewbench.analysis.report import layout
from skewbench.analysis.runs import sweep_cases
from skewbench.analysis.sweeps import sweep_file

GPU = "A100"
COUNTS, TIMES = ((1e9, "G"), (1e6, "M"), (1e3, "k")), ((3600, "h"), (60, "min"), (1, "s"))
TOOK = re.compile(r"^# \S+ exit 0 after ([\d.]+) s$", re.MULTILINE)
PAPERS = {
    "QuasiGlobal-ICML2021": "Quasi-Global Momentum, 2021",
    "RelaySum-NeurIPS2021": "RelaySum, 2021",
    "Quagmire-arXiv2019": "Non-IID Data Quagmire, 2020",
    "Quagmire-ICML2020": "Non-IID Data Quagmire, 2020",
    "ScaDLES-BigData2022": "ScaDLES, 2022",
    "DPA-NeurIPS2026": "DPA, 2026",
    "FLBenchmark-2026": "FLBenchmark, 2026",
}
DATA = {
    "fashion_mnist": "Fashion-MNIST, which make installs",
    "file:imagenet.h5": "your own copy of ImageNet (partitions/README.md)",
    "own": "see bench/python/examples/README.md",
    **{name: f"make data DATASET={name}" for name in ("cifar10", "cifar100")},
}
NOTES = [
    "Quantizing Data for Distributed Learning, 2020: no table; only the abstract was available, and it has no numbers",
    "omitted: ScaDLES Tables I to III (the rates of --stream, a formula and a set-up) and Fig. 7 (buffers that follow from "
    "the rates); RelaySum's companion plot to Fig. 2, which is not in the paper",
    "ScaDLES Fig. 9 and the times of Fig. 6 need no training: see results/summaries/scadles-streams.md",
    f"{GPU}: a predicted lower bound, not measured: all operations at the float32 peak (analysis/gpus.toml)",
    "took: total logged time of the runs in results/runs, on however many cores they used",
    "NAME-small is a reduced version for a laptop; quadratics need none",
    "make sweep SWEEP=jobs/sweeps/papers/NAME.toml, or make slurm; then make table TABLE=NAME",
]


def cases_of(path):
    """Returns the options of each case of a sweep file, ignoring learning rates. Does not need the driver."""
    found = [
        {name: value for name, value in options.items() if name != "lr"} for options in sweep_file.stated_cases(path)
    ]
    return [one for place, one in enumerate(found) if one not in found[:place]]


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


def _on_gpu(cases, known):
    """Returns the text of the column GPU."""
    operations = sum(map(known.operations, cases))
    if math.isnan(operations):
        return "-"
    return amount(gpu_model.predict(gpu_model.load_gpus()[GPU], 0, 0, operations, 0, False).seconds, TIMES)


def _on_one_core(cases, known, letters):
    """Returns the text of the column "1 core": the time, and the letter of each processor behind it."""
    if any(known.network(case) not in known.speeds for case in cases):
        return "-"
    estimate = known.estimate(cases)
    marks = sorted(letters[processor] for processor in estimate.processors)
    return f"{amount(estimate.seconds, TIMES)} {''.join(marks)}"


def block(runs=sweep_cases.RUNS):
    """Returns the table with one row per sweep, grouped by paper."""
    known, papers = costs.Costs(), {}
    processors = sorted({speed.processor for speed in known.speeds.values()})
    letters = dict(zip(processors, string.ascii_lowercase))
    for name in published.table_names():
        table = published.load_table(name)
        rows = papers.setdefault(PAPERS[table.cells[0].published["paper"]], [])
        for sweep in filter(lambda sweep: (published.SWEEPS / f"{sweep}.toml").is_file(), (name, f"{name}-small")):
            cases = cases_of(published.SWEEPS / f"{sweep}.toml")
            on_gpu = _on_gpu(cases, known) if sweep == name else "-"
            rows.append(
                [
                    f"  {sweep}",
                    sum(bool(cell.published) for cell in table.cells),
                    len(cases),
                    amount(sum(map(known.samples, cases)), COUNTS),
                    on_gpu,
                    _on_one_core(cases, known, letters),
                    amount(took(sweep, runs), TIMES),
                ]
            )
    rows = [row for paper, found in papers.items() for row in ([paper, *[""] * 6], *found)]
    legend = "; ".join(f"{letter}: {processor}" for processor, letter in letters.items())
    note = f"1 core: an estimate from the speed measured on a processor (analysis/papers/training_costs.toml). {legend}; -: not measured"
    return layout.Block("", ["", "cells", "cases", "samples", GPU, "1 core", "took"], rows, 1, [note, *NOTES])


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # `| head` ends it quietly
    print(layout.as_text(block()))
