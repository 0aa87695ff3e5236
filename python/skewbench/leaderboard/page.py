"""The interactive leaderboard: one HTML file that interpolates a grid of simulated times.

Four sliders need only a two-dimensional grid F. If steps take c times as long and messages are s times as large,

    time = c * F(latency / c, bandwidth * c / s)
"""

from __future__ import annotations

import json
import math
from pathlib import Path

from skewbench.leaderboard.rules_file import leaderboard_entries
from skewbench.leaderboard.scoring import EntryResult, WorkloadResult
from skewbench.leaderboard.styles import entry_styles
from skewbench.report.html_template import fill_template

VENDOR = Path(__file__).parent / "templates/vendor"

# The ranges are powers of ten: of seconds, of bit/s, and of the factors s and c.
SLIDERS = {
    "latency": {"label": "Latency, one way", "min": -5, "max": 0, "value": -2},
    "bandwidth": {"label": "Bandwidth", "min": 6, "max": 11, "value": 8},
    "size": {"label": "Model size", "min": 0, "max": 4, "value": 0},
    "step": {"label": "Step time", "min": -2, "max": 2, "value": 0},
}
# The grid is sparse at the ends, where times are almost linear. The page extrapolates only below 10 bit/s.
LATENCIES = (1e-7, 1e-4, 1e-3, 3e-3, 0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30, 100)
BANDWIDTHS = (10, 1e2, 1e3, 1e4, 3e4, 1e5, 3e5, 1e6, 3e6, 1e7, 3e7, 1e8, 3e8, 1e9, 3e9, 1e10, 3e10, 1e11, 1e12, 1e13)
LEVELS_PER_DECADE = 1000  # times are stored as integer logarithms, which round by at most 0.12 %


def render(results: list[WorkloadResult], title: str, notes: list[str]) -> str:
    """Returns the page. The networks of each result must be the grid [LATENCIES][BANDWIDTHS]."""
    rules = results[0].rules
    data = {
        "latencies": LATENCIES,
        "bandwidths": BANDWIDTHS,
        "levelsPerDecade": LEVELS_PER_DECADE,
        "reference": rules.reference,
        "baselines": [entry.name for entry in leaderboard_entries(rules)],
        "styles": {name: style._asdict() for name, style in entry_styles(results).items()},
        "workloads": {result.workload.name: _workload_data(result) for result in results},
    }
    return fill_template(
        "leaderboard/templates/leaderboard.html",
        title=title,
        notes=notes,
        rules=rules,
        sliders=SLIDERS,
        data=json.dumps(data, separators=(",", ":")).replace("<", "\\u003c"),  # a name must not close the script tag
        chart_js=(VENDOR / "chart.min.js").read_text(encoding="utf-8"),
        chart_js_licence=(VENDOR / "LICENSE.txt").read_text(encoding="utf-8"),
    )


def _workload_data(result: WorkloadResult) -> dict:
    workload = result.workload
    run = result.reference.timed_runs[0].run
    _keyword, _workers, model_bytes = run.comm_trace.splitlines()[0].split()
    options = workload.options
    task = Path(options["task"]).name if "task" in options else f"{options['model']} on {run.config['dataset']}"
    entries = []
    for entry in result.entries:
        entries.append({"name": entry.name, "division": entry.division, "levels": _levels(entry, result.networks)})
    return {
        "description": f"{task}, {workload.workers} workers, skew {options['skew']}",
        "target": str(workload.target) if workload.target.is_loss else f"{workload.target} accuracy",
        "modelBytes": float(model_bytes),
        "batch": int(options["batch"]),
        "sampleSeconds": float(run.config["sample-time"]),
        "entries": entries,
    }


def _levels(entry: EntryResult, networks: list[str]) -> list[int] | None:
    """Returns the quantised time on each network, or None if the entry misses the target."""
    if math.isinf(entry.seconds(networks[0])):
        return None
    return [round(LEVELS_PER_DECADE * math.log10(entry.seconds(network))) for network in networks]
