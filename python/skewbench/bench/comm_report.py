"""The report of a comm_bench result: its findings, its tables and one self-contained HTML page."""

from __future__ import annotations

import collections
import math
from collections.abc import Callable
from pathlib import Path

from skewbench.bench import codec_costs, comm_results, host_links
from skewbench.bench.comm_results import CommResult, has_times, why_noisy
from skewbench.report.layout import Block, bytes_text, time_text


def findings(result: CommResult) -> list[str]:
    """Says whether compression pays, whether a link is slow, and whether the rows can be trusted."""
    return [
        codec_costs.finding(codec_costs.compute_costs(result)),
        host_links.finding(result, host_links.read(result)),
        _trust_finding(result),
    ]


def _trust_finding(result: CommResult) -> str:
    rows = result.rows
    timed = [row for row in rows if has_times(row)]
    noisy = [row for row in timed if why_noisy(row)]
    sentences = [f"{len(timed)} of {len(rows)} rows were timed and verified."]
    if "incomplete" in result.facts:
        sentences.append("The benchmark has not finished, so later rows are missing.")
    others = collections.Counter(row["verdict"] for row in rows if not has_times(row))
    sentences += [f"{verdict}: {count}." for verdict, count in others.items()]
    if noisy:
        sentences.append(f"NOISY: {len(noisy)} (in the first, {why_noisy(noisy[0])}).")
        sentences.append("Their times are unreliable, and the measured links may be too.")
    elif any("cpu_share" not in row for row in rows):
        sentences.append("This older file does not record whether they were disturbed.")
    elif timed:
        sentences.append("None is noisy.")
    return " ".join(sentences)


def tables(result: CommResult) -> dict[str, Block]:
    """Returns the tables that apply, by name: codecs, links and rows."""
    blocks = {}
    costs = codec_costs.compute_costs(result)
    if costs:
        blocks["codecs"] = codec_costs.table(costs)
    links = host_links.read(result)
    if host_links.slow_links(links):
        blocks["links"] = host_links.table(links)
    blocks["rows"] = _rows_table(result.rows)
    return blocks


def _rows_table(rows: list[dict]) -> Block:
    def cell(row: dict, column: str, as_text: Callable[[float], str]) -> str:
        value = row.get(column, math.nan)
        return as_text(value) if has_times(row) and not math.isnan(value) else "-"

    lines = []
    for row in rows:
        samples = cell(row, "samples", str)
        if has_times(row) and row.get("rounds_per_sample", 1) > 1:
            samples += f" × {row['rounds_per_sample']}"
        times = [cell(row, "t_min_s", time_text), comm_results.median_text(row), cell(row, "t_p99_s", time_text)]
        sent = cell(row, "busiest_worker_bytes", bytes_text)
        bandwidth = cell(row, "bandwidth", lambda speed: bytes_text(speed) + "/s")
        lines.append([row["case"], why_noisy(row) or row["reason"], samples, *times, sent, bandwidth])
    notes = [
        "times are per round, on the slowest rank; bytes and busbw are those of the busiest worker",
        "n × k: n samples, each the mean of k short rounds; p99 needs 100 single rounds (--iterations 100)",
        *comm_results.noise_notes(rows),
    ]
    return Block("All rows", ["case", "note", "samples", "min", "p50", "p99", "bytes", "busbw"], lines, 2, notes)


def write(result: CommResult, folder: Path) -> None:
    """Writes figures/ and report.html into `folder`."""
    from skewbench.bench import comm_figure  # Matplotlib is slow to load, and tables do not need it
    from skewbench.report import figures, report

    drawings = figures.save_drawings(comm_figure.drawings(result), folder / "figures")
    report.write_page(
        "bench/templates/comm.html",
        folder,
        drawings,
        title=result.path.stem,
        findings=findings(result),
        blocks=tables(result),
        facts=result.facts,
    )
