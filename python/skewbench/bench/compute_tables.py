"""The tables of the compute benchmarks' results."""

from __future__ import annotations

import math
import statistics
from collections.abc import Callable

from skewbench.bench import step_logs
from skewbench.bench.comm_results import grouped
from skewbench.bench.compute_results import (
    GPU_PHASES,
    ComputeResult,
    has_failed,
    has_time,
    has_valid_speed_up,
    is_ours,
    latest,
    median_text,
    speed_up,
    starred,
)
from skewbench.report.layout import Block, unique

NAMES = ("kernels", "steps", "pytorch", "requirements", "counts", "phases", "failures")  # and "rows"
BACK_ENDS = {
    "host/own": "skewbench's own CPU kernel",
    "host/suite": "skewbench's layer where it calls oneDNN, as training does",
    "host/onednn": "oneDNN, called directly",
    "host/pytorch": "PyTorch on the CPU",
    "device/hand": "skewbench's CUDA kernel, in version .vN",
    "device/vendor": "cuDNN",
    "device/pytorch": "PyTorch on the GPU",
}
PARTS = {
    "model": "one worker's forward pass, backward pass and update",
    "training": "a whole step of D-PSGD on a ring, per core",
    "device": "a whole step on a GPU, per worker; hand: our kernels; vendor: cuDNN",
    "overhead": "an algorithm's time beyond forward, backward and exchange, in a LeNet step",
    "memory": "the peak of all ranks, by workers, algorithm and topology",
    "start-up": "from the launch to the end of the first step",
}
STAR = "*: noisy, so unreliable"


def tables(result: ComputeResult) -> dict[str, Block]:
    """Returns the tables that have rows, by their NAMES. The first is the main one."""
    kernels, steps = latest(result.kernels), latest(result.steps)
    blocks = {
        "kernels": summary([row for row in kernels if is_ours(row) and has_time(row)]),
        "steps": _steps([row for row in steps if row["part"] in step_logs.STEP_PARTS]),
        "pytorch": _pytorch([row for row in steps if row["part"] == "pytorch"]),
        "requirements": _requirements([row for row in steps if row["part"] in ("overhead", "memory", "start-up")]),
        "counts": _counts([row for row in kernels if row["verdict"] == "EMULATED"]),
        "phases": _phases(result),
        "failures": _failures(list(filter(has_failed, result.rows))),
        "rows": _kernel_rows(result.kernels),
    }
    return {name: block for name, block in blocks.items() if block.rows}


def name_notes(rows: list[dict]) -> list[str]:
    """Explains the names of the kernels' rows, or the parts of the others."""
    used = {row.get("part") or row["name"].partition(".")[0] for row in rows}
    return [f"{name}: {meaning}" for name, meaning in (BACK_ENDS | PARTS).items() if name in used]


def _version_text(row: dict) -> str:
    """Names a kernel's version, with its precision unless that is float32: device/hand.v5 (tf32)."""
    is_plain = row["precision"] == "fp32" or row["precision"] in row["name"]
    return row["name"] if is_plain else f"{row['name']} ({row['precision']})"


def _block(title: str, groups: list[list[dict]], cells: Callable[..., dict], labels: int, notes: list[str]) -> Block:
    """Makes a line of `cells(*group)`. A column is left out if it is empty, or if it names the only processor."""
    lines = [{"processor": group[0]["processor"], **cells(*group)} for group in groups]
    header = list(dict.fromkeys(name for line in lines for name in line))
    kept = [name for name in header if any(line.get(name, "-") not in ("-", "") for line in lines)]
    if len({line["processor"] for line in lines}) == 1:
        title += f", on {lines[0]['processor']}"
        kept = [name for name in kept if name != "processor"]
    rows = [[line.get(name, "-") for name in kept] for line in lines]
    noisy = [number for number, row in enumerate(rows) if any(str(cell).endswith("*") for cell in row)]
    notes = [*name_notes([row for group in groups for row in group]), *notes, *([STAR] if noisy else [])]
    block = Block(title, kept, rows, len(set(header[: 1 + labels]) & set(kept)), notes)
    block.warn(["noisy"], noisy)
    return block


def _each(rows: list[dict]) -> list[list[dict]]:
    return [[row] for row in rows]


def summary(rows: list[dict]) -> Block:
    """Returns a line for each version of each operation. `rows` are ours, and have a time."""

    def cells(*members: dict) -> dict:
        judged = list(filter(has_valid_speed_up, members))
        ratios = list(map(speed_up, judged))
        shares = [row["roofline"] for row in members if row["verdict"] == "PASSED" and row["roofline"] > 0]
        baselines = unique((_baseline_text(row) for row in members if row["baseline"]), "+")
        is_noisy = any(row["verdict"] == "NOISY" for row in members)
        return {
            "operation": members[0]["operation"],
            "version": _version_text(members[0]),
            "baseline": baselines or "none",
            "speed-up": f"{statistics.geometric_mean(ratios):.2f}" if ratios else "NOISY" if baselines else "-",
            "range": f"{min(ratios):.2f}-{max(ratios):.2f}" if len(ratios) > 1 else "-",
            "roof": f"{100 * statistics.median(shares):.0f} %" if shares else "NOISY" if is_noisy else "-",
        }

    notes = [
        "speed-up: the fastest baseline's time / ours; geometric mean and range over layers, batches and cache states",
        "roof: the median fraction of the roofline; noisy rows count in neither",
    ]
    groups = [group for same in grouped(rows, "processor", "operation") for group in grouped(same, "name")]
    block = _block("Kernels", groups, cells, 3, notes)
    block.notes = name_notes([*rows, *(row["baseline"] for row in rows if row["baseline"])]) + notes
    return block


def _baseline_text(row: dict) -> str:
    return "our v1" if is_ours(row["baseline"]) else row["baseline"]["back_end"]


def cudnn_speed_up(row: dict, steps: list[dict]) -> float:
    """Returns the speed of a step with our CUDA kernels over that with cuDNN's, or NaN without two valid times."""
    same = ("processor", "name", "batch", "workers", "precision", "graph", "streams")
    if row.get("kernels") == "hand" and row["verdict"] == "PASSED":
        for other in steps:
            is_valid = other.get("kernels") == "vendor" and other["verdict"] == "PASSED"
            if is_valid and all(other.get(key) == row.get(key) for key in same):
                return other["t_p50_s"] / row["t_p50_s"]
    return math.nan


def _steps(rows: list[dict]) -> Block:
    def cells(row: dict) -> dict:
        ratio = cudnn_speed_up(row, rows)
        return {
            "part": row["part"],
            "model": row["name"],
            "setting": step_logs.setting_text(row),
            "status": row["verdict"],
            "step": median_text(row),
            "samples/s": starred(row.get("samples", ""), row),
            "% of peak": starred(row.get("percent", ""), row),
            "vs cuDNN": "-" if math.isnan(ratio) else f"{ratio:.2f}",
            "required": row.get("required") if row["verdict"] == "PASSED" and row.get("required") else "-",
            "phases in ms": starred(row["phases"], row) if row["phases"] else "-",
        }

    notes = ["% of peak can exceed 100, since kernels may skip padding or use Winograd's algorithm"]
    if any(row.get("kernels") == "vendor" for row in rows):
        notes.append("vs cuDNN: the speed over that of the same setting with vendor kernels")
    fallbacks = unique(fallback for row in rows for fallback in row.get("fallbacks", []))
    if fallbacks:
        notes.append(f"vendor rows use our kernels for: {fallbacks}")
    return _block("Training steps", _each(rows), cells, 3, notes)


def _pytorch(rows: list[dict]) -> Block:
    def cells(row: dict) -> dict:
        line = {"model": row["name"], "setting": step_logs.setting_text(row), "status": row["verdict"]}
        columns = row.get("columns", [])
        for before, name, cell in zip(["", *columns], columns, row.get("cells", [])):
            ratio = "ratio" if before in ("compiled", "contiguous") else f"ratio to {before}"
            line[{"here": "skewbench", "ratio": ratio}.get(name, name)] = cell
        return line

    notes = [
        "PyTorch is in its better memory layout; a ratio above 1 means that skewbench is faster",
        "the measurements alternate, and are not checked for noise",
    ]
    return _block("Samples per second beside PyTorch", _each(rows), cells, 2, notes)


def _requirements(rows: list[dict]) -> Block:
    def cells(row: dict) -> dict:
        return {
            "part": row["part"],
            "case": ", ".join(filter(None, [row["name"], step_logs.setting_text(row)])),
            "status": row["verdict"],
            "measured": starred(" ".join(row.get("value", "").split()), row),
            "required": row["required"] if row["verdict"] == "PASSED" else "-",
        }

    return _block("Overhead, memory and start-up", _each(rows), cells, 2, [])


def _counts(rows: list[dict]) -> Block:
    def cells(row: dict) -> dict:
        requested = row["bytes_read"] + row["bytes_written"]
        return {
            "case": row["case"],
            "instructions": f"{row['instructions']:.0f}",
            "bytes": f"{requested:.0f}",
            "vs. min": f"{requested / row['bytes']:.2f}" if row["bytes"] else "-",
        }

    notes = ["these are counts, not GPU timings; vs. min: the requested bytes / the compulsory ones"]
    return _block("Emulated kernels", _each(rows), cells, 1, notes)


def _phases(result: ComputeResult) -> Block:
    rows = [[phase, *result.phases.get(phase, ("not run", ""))] for phase in GPU_PHASES if result.phases]
    return Block("Phases of the GPU test", ["phase", "status", "commands"], rows, 1, ["PHASE.txt has each one's log"])


def _failures(rows: list[dict]) -> Block:
    def cells(row: dict) -> dict:
        return {"case": row["case"], "reason": row["reason"], "file": str(row["file"]), "status": row["verdict"]}

    return _block("Rows that failed", _each(rows), cells, 3, [])


def _kernel_rows(rows: list[dict]) -> Block:
    has_several_files = len(grouped(rows, "file")) > 1

    def cells(row: dict) -> dict:
        def number(value: float, text: str) -> str:
            return starred(text, row) if value > 0 else "-"

        ratio = f"{speed_up(row):.2f}" + "*" * (not has_valid_speed_up(row)) if row["baseline"] else "-"
        return {
            "case": row["case"],
            "status": row["verdict"],
            "p50": median_text(row),
            "GFLOP/s": number(row["gflops"], f"{row['gflops']:.1f}"),
            "GB/s": number(row["gbps"], f"{row['gbps']:.2f}"),
            "roof %": number(row["roofline"], f"{100 * row['roofline']:.0f}"),
            "speed-up": ratio,
            "baseline": row["baseline"]["name"] if row["baseline"] else "-",
            "variant": row["idea"],
            "note": row["reason"],
            "file": str(row["file"]) if has_several_files else "",
        }

    notes = ["a case is OPERATION/DIRECTION/MODEL.LAYER/n:BATCH/PLACE/VERSION/CACHE; cold arrays miss the cache"]
    return _block("All kernel rows", _each(rows), cells, 1, notes)
