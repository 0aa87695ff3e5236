"""The report of the compute benchmarks: its findings, and one self-contained HTML page."""

from __future__ import annotations

import collections
import contextlib
import math
import os
import statistics
from collections.abc import Iterator, Sequence
from pathlib import Path

from skewbench import paths
from skewbench.bench import compute_results, compute_tables, step_logs
from skewbench.bench.comm_results import grouped
from skewbench.bench.compute_results import ComputeResult, has_failed, has_valid_speed_up, is_ours, latest, speed_up
from skewbench.bench.target import Target
from skewbench.launch.progress import advise, spinner
from skewbench.names import counted
from skewbench.report import layout

LIBRARIES = {"onednn": "oneDNN", "pytorch": "PyTorch", "vendor": "cuDNN"}
MAX_LINES = 30  # of the kernels' table in the terminal
MAX_NAMED_OPERATIONS = 6


def findings(result: ComputeResult) -> list[str]:
    """Says what failed, and how fast the kernels and steps are. Only valid times enter these sentences."""
    texts = [_failure_finding(result)]
    for rows in grouped(latest(result.kernels), "processor"):
        texts += _kernel_findings(rows)
    for rows in grouped(latest(result.steps), "processor"):
        texts.append(" ".join(filter(None, [_step_finding(rows), _pytorch_finding(rows), _missed_finding(rows)])))
    passed = [phase for phase, (verdict, _) in result.phases.items() if verdict == "PASSED"]
    if passed:
        texts.append(f"These phases of the GPU test passed: {', '.join(passed)}.")
    return [text for text in [*texts, _trust_finding(result)] if text]


def _failure_finding(result: ComputeResult) -> str:
    sentences = []
    phases = [f"{name} ({status})" for name, (status, _) in result.phases.items() if status != "PASSED"]
    if phases:
        sentences.append(f"These phases of the GPU test did not pass: {', '.join(phases)}.")
    failed = list(filter(has_failed, result.rows))
    if failed:
        first = failed[0]
        sentences.append(f"{counted(len(failed), 'row')} failed, and no time is shown for a failed row.")
        sentences.append(f"The first is {first['verdict']}: {first['case']} ({first['reason']}).")
    return " ".join(sentences)


def _kernel_findings(rows: list[dict]) -> list[str]:
    processor = rows[0]["processor"] + (" (one core)" if rows[0]["place"] == "host" else "")
    paired = [row for row in rows if row["baseline"] and not is_ours(row["baseline"])]
    texts: list[str] = []
    for precision in ("fp32", "3xtf32", "tf32"):
        problems = grouped([row for row in paired if row["precision"] == precision], "operation", "shape", "n", "cache")
        problems = [versions for versions in problems if has_valid_speed_up(max(versions, key=speed_up))]
        if problems and texts:
            mean = statistics.geometric_mean(max(map(speed_up, versions)) for versions in problems)
            texts[0] += f" In {precision}, the mean speed-up is {mean:.2f}x."
        elif problems:
            texts.append(_speed_up_finding(processor, problems))
    valid = [row for row in rows if is_ours(row) and row["verdict"] == "PASSED"]
    if valid and not texts:
        shares = [row["roofline"] for row in valid if row["roofline"] > 0]
        share = f" The median of ours is {100 * statistics.median(shares):.0f} % of the roofline." if shares else ""
        texts.append(f"On {processor}, no kernel has a valid speed-up over a library.{share}")
    return texts


def _speed_up_finding(processor: str, problems: list[list[dict]]) -> str:
    """Each problem has the rows of our versions in one precision."""

    def mean(rows: list[dict]) -> str:
        return f"{statistics.geometric_mean(map(speed_up, rows)):.2f}x"

    best = [max(versions, key=speed_up) | {"family": versions[0]["operation"].split("/")[0]} for versions in problems]
    worst = min(best, key=speed_up)
    names = list(dict.fromkeys(LIBRARIES.get(name := row["baseline"]["back_end"], name) for row in best))
    library = names[0] if len(names) == 1 else f"the faster of {layout.listed(names)}"
    kernels = f"{worst['precision'].replace('fp32', 'float32')} kernels"
    subject = f"the fastest versions of our {kernels}" if max(map(len, problems)) > 1 else f"our {kernels}"
    text = f"On {processor}, {subject} have {mean(best)} the speed of {library}"
    text += f" (geometric mean of {len(best)} cases" if len(best) > 1 else " (1 case"
    families = sorted(grouped(best, "family"), key=len, reverse=True)[:MAX_NAMED_OPERATIONS]
    if len(families) > 1:
        text += "; " + ", ".join(f"{rows[0]['family']} {mean(rows)}" for rows in families)
    slower = sum(speed_up(row) < 1 for row in best)
    if not slower:
        return f"{text}). None is slower."
    where = f"{worst['operation']} of {worst['shape']} at batch {worst['n']:.0f}"
    return f"{text}). They are slower in {counted(slower, 'case')}, down to {mean([worst])} in {where}."


def _range_text(ratios: list[float]) -> str:
    return layout.unique((f"{min(ratios):.2f}x", f"{max(ratios):.2f}x"), " to ")


def _step_finding(rows: list[dict]) -> str:
    valid = [row for row in rows if row["part"] in step_logs.STEP_PARTS and row["verdict"] == "PASSED"]
    if not valid:
        return ""
    first = valid[0]
    text = f"On {first['processor']}, {first['name'].split()[0]} trains {first['samples']} samples/s"
    text += " per core" if first["part"] == "training" else ""
    text += f" at {first['percent']} % of the peak ({step_logs.setting_text(first)})."
    for members in grouped([row for row in valid if "kernels" in row], "precision"):
        ratios = [ratio for row in members if not math.isnan(ratio := compute_tables.cudnn_speed_up(row, valid))]
        if ratios:
            text += f" Our {members[0]['precision']} steps have {_range_text(ratios)} the speed of those with cuDNN."
    return text


def _pytorch_finding(rows: list[dict]) -> str:
    ratios = []
    for row in (row for row in rows if "cells" in row):
        columns = list(zip(["", *row["columns"]], row["columns"], row["cells"]))
        own = [float(cell) for before, name, cell in columns if name == "ratio" and before != "bf16" and cell != "-"]
        ratios += [min(own)] if own else []
    if not ratios:
        return ""
    return f"Steps on {rows[0]['processor']} have {_range_text(ratios)} the speed of PyTorch's fastest measured mode."


def _missed_finding(rows: list[dict]) -> str:
    required = [row for row in rows if row["verdict"] == "PASSED" and row.get("required")]
    missed = [row["case"] for row in required if "MISSED" in row["required"]]
    if not required:
        return ""
    example = f" The first that misses it is: {missed[0]}." if missed else ""
    return f"{len(required) - len(missed)} of {counted(len(required), 'valid row')} met their requirement.{example}"


def _trust_finding(result: ComputeResult) -> str:
    rows = result.rows
    counts = collections.Counter(row["verdict"] for row in rows)
    if not rows:
        return "Nothing was timed. `skewbench bench gpu` times the kernels and steps."
    sentences = [f"{counts['PASSED']} of {counted(len(rows), 'row')} passed."]
    if counts["EMULATED"]:
        sentences.append(f"EMULATED: {counts['EMULATED']}, which are correct, but say nothing about a GPU's speed.")
    if counts["NOISY"]:
        reason = next(row["reason"] for row in rows if row["verdict"] == "NOISY")
        sentences.append(f"NOISY: {counts['NOISY']}, which enter no mean or range (in the first, {reason}).")
    if counts["SKIPPED"]:
        sentences.append(f"SKIPPED: {counts['SKIPPED']}.")
    skipped = [row for row in result.kernels if row["verdict"] == "SKIPPED" and not is_ours(row)]
    for first, *_ in grouped(skipped, "back_end"):
        library = LIBRARIES.get(first["back_end"], first["back_end"])
        sentences.append(f"{library} is missing as a baseline in some (in the first, {first['reason']}).")
    if repeats := len(rows) - len(latest(rows)):
        sentences.append(f"Of a repeated case, the last row counts; that leaves out {repeats}.")
    if result.unfinished:
        sentences.append(f"Rows are missing from the unfinished {layout.unique(map(str, result.unfinished))}.")
    return " ".join(sentences)


def report(files: list[Path], folder: Path | None = None, formats: Sequence[str] = ()) -> None:
    """Prints the findings of some results, and writes their report into `folder`."""
    result = compute_results.read(files)
    layout.show(*map(layout.wrap, findings(result)))
    ours = [row for row in latest(result.kernels) if row["baseline"] and not is_ours(row["baseline"])]
    for table in map(compute_tables.summary, grouped(ours, "processor")):
        is_short = len(table.rows) <= MAX_LINES
        layout.show(f"\n{layout.as_text(table)}" if is_short else "\n`report --table kernels` prints each version.")
    _write(result, folder, formats)


@contextlib.contextmanager
def following(target: Target, source: Path) -> Iterator[None]:
    """Reports what the block has measured into a file or folder. If it has submitted a job, says how to do that."""

    def modified() -> dict[Path, int]:
        return {path: path.stat().st_mtime_ns for path in compute_results.find(source)}

    before = modified()
    yield
    if target.has_submitted:
        advise("When the job has ended, draw the report", ["report", paths.relative(source)])
    elif modified() != before:
        print()
        report([Path(os.path.relpath(source))])


def _write(result: ComputeResult, folder: Path | None, formats: Sequence[str]) -> None:
    """Writes figures/ and report.html into `folder`, by default beside the result, and says where the page is."""
    from skewbench.bench import compute_figure  # Matplotlib is slow to load, and tables do not need it
    from skewbench.report import figures, report, report_folder

    first = result.files[0]
    if result.phases:
        title, default = first.resolve().parent.name, first.parent / "report"
    elif len(result.files) == 1:
        title, default = first.stem, first.with_name(f"{first.stem}-report")
    else:
        title, default = layout.listed([path.stem for path in result.files]), paths.WORK / "results/comparison"
    folder = folder or default
    with spinner("Drawing the figures"), report_folder.replacing(folder) as draft:
        report.write_page(
            "bench/templates/compute.html",
            draft,
            figures.save_drawings(compute_figure.drawings(result), draft / "figures", formats),
            title=title,
            findings=findings(result),
            blocks=compute_tables.tables(result),
            facts={"files": ", ".join(map(str, result.files)), **result.facts},
        )
    print(f"\nreport: {os.path.relpath(folder / 'report.html')}")
