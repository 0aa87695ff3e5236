"""The report of a comm_bench result: its findings, its tables and one self-contained HTML page."""

from __future__ import annotations

import collections
import math
from collections.abc import Callable, Sequence
from pathlib import Path

from skewbench.bench import codec_costs, comm_results, host_links
from skewbench.bench.comm_results import CommResult, has_times, why_noisy
from skewbench.report.layout import Block, time_text


def findings(result: CommResult) -> list[str]:
    """Says whether compression pays, whether a link is slow, and whether the rows can be trusted."""
    texts = [
        codec_costs.finding(codec_costs.compute_costs(result)),
        host_links.finding(result, host_links.read(result)),
        host_links.rank_finding(result),
        _trust_finding(result),
    ]
    return [text for text in texts if text]


def _trust_finding(result: CommResult) -> str:
    rows = result.rows
    timed = [row for row in rows if has_times(row)]
    noisy = [row for row in timed if why_noisy(row)]
    verified = [row for row in timed if row["verdict"] != "UNVERIFIED"]
    sentences = [f"{len(verified)} of {len(rows)} rows were timed and verified."]
    if "incomplete" in result.facts:
        sentences.append("The benchmark has not finished, so later rows are missing.")
    if result.facts.get("dropped"):
        sentences.append(f"Impossible combinations were dropped: {result.facts['dropped']}.")
    if result.facts.get("gpu_affinity"):
        sentences.append(f"There were {result.facts['gpu_affinity']}.")
    if len(verified) < len(timed):
        sentences.append(f"UNVERIFIED: {len(timed) - len(verified)} (their codec has no reference).")
    others = collections.Counter(row["verdict"] for row in rows if not has_times(row))
    sentences += [f"{status}: {count}." for status, count in others.items()]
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


def summary_tables(result: CommResult) -> list[Block]:
    """Returns what the terminal shows after the rows: the codecs at their largest size, and slow links."""
    blocks = tables(result)
    del blocks["rows"]
    if "codecs" in blocks:
        blocks["codecs"] = codec_costs.table(codec_costs.largest(codec_costs.compute_costs(result)))
    return list(blocks.values())


def _row_cells(row: dict) -> dict[str, object]:
    def cell(value: float, as_text: Callable[[float], str]) -> str:
        return as_text(value) if has_times(row) and not math.isnan(value) else "-"

    def speed_text(bytes_per_second: float) -> str:
        return f"{bytes_per_second / 1e9:.3g} GB/s"

    return {
        "operation": comm_results.operation_text(row),
        "transport": row["transport"] + (" (device)" if row["memory"] == "device" else ""),
        "size": comm_results.size_text(row["bytes"]),
        "workers": row["workers"],
        "ranks": row["ranks"],
        "hosts": row["hosts"] or "-",
        "p50": comm_results.median_text(row),
        "mean": cell(row["t_mean_s"], time_text),
        "p99": cell(row["t_p99_s"], time_text),
        "algbw": cell(row["algbw"], speed_text),
        "busbw": cell(comm_results.busbw(row), speed_text),
        "to other hosts": cell(row["busiest_host_bytes"], lambda sent: f"{sent / row['bytes']:.3g}"),
        "error": cell(row["codec_error"], comm_results.error_text),
        "status": row["verdict"],
        "note": why_noisy(row) or row["reason"],
        "case": row["case"],
    }


def _rows_table(rows: list[dict]) -> Block:
    cells = [_row_cells(row) for row in rows]
    notes = [
        "times are per round, on the slowest rank; p99 needs 100 single rounds (--iterations 100)",
        "algbw: size / mean; busbw: bytes on a worker's link / mean, or / p50 in an older file without a mean",
        "to other hosts: the bytes that the busiest host sends, in vectors of this size",
        *comm_results.noise_notes(rows),
    ]
    return Block("All rows", list(cells[0]), [list(row.values()) for row in cells], 3, notes)


def write(result: CommResult, folder: Path, formats: Sequence[str] = ()) -> None:
    """Writes figures/ and report.html into `folder`. Figures are written as SVG, and in the other `formats`."""
    from skewbench.bench import comm_figure  # Matplotlib is slow to load, and tables do not need it
    from skewbench.report import figures, report, report_folder

    with report_folder.replacing(folder) as draft:
        drawings = figures.save_drawings(comm_figure.drawings(result), draft / "figures", formats)
        report.write_page(
            "bench/templates/comm.html",
            draft,
            drawings,
            title=result.path.stem,
            findings=findings(result),
            blocks=tables(result),
            facts=result.facts,
        )
