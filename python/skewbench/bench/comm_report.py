"""The report of a comm_bench result: its findings, its tables and one self-contained HTML page."""

from __future__ import annotations

import collections
import math
from collections.abc import Callable, Sequence
from pathlib import Path

from skewbench.bench import codec_costs, comm_overview, comm_results, compare_peers, host_links
from skewbench.bench.comm_results import CommResult, has_times, why_noisy
from skewbench.report.layout import WIDTH, Block, time_text

PAGE_WIDTH = 120  # in characters


def findings(result: CommResult) -> list[str]:
    """Says whether compression pays, whether a link is slow, and whether the rows can be trusted."""
    if not result.rows:
        return []
    texts = [
        codec_costs.finding(codec_costs.compute_costs(result)),
        host_links.finding(result, host_links.read(result)),
        host_links.rank_finding(result),
        _trust_finding(result),
    ]
    return [text for text in texts if text]


def answer(result: CommResult) -> list[str]:
    """Returns the sentences below the opening table: gossip beside all-reduce, and what the peers' files lack."""
    texts = [comm_overview.finding(result), *result.peer_notes]
    if result.rows and result.peer_rows and not compare_peers.table(result):
        texts.append(f"No row of ours matches a peer's: {compare_peers.why_no_match(result, result)}.")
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


def tables(result: CommResult, width: int = PAGE_WIDTH) -> dict[str, Block]:
    """Returns the tables that apply, by name: overview, peers, codecs, links, rows and peer-rows."""
    blocks = {"overview": comm_overview.table(result, width)}
    ratios = compare_peers.table(result, width)
    if ratios:
        blocks["peers"] = ratios
    costs = codec_costs.compute_costs(result)
    if costs:
        blocks["codecs"] = codec_costs.table(costs)
    links = host_links.read(result)
    if host_links.slow_links(links):
        blocks["links"] = host_links.table(links)
    if result.rows:
        blocks["rows"] = _rows_table(result.rows)
    if result.peer_rows:
        blocks["peer-rows" if result.rows else "rows"] = _peer_rows_table(result.peer_rows)
    return blocks


def summary_tables(result: CommResult) -> list[Block]:
    """Returns what the terminal shows after the rows: ratios to peers, the largest codec rows, and slow links."""
    blocks = {name: block for name, block in tables(result, WIDTH).items() if name in ("peers", "codecs", "links")}
    if "codecs" in blocks:
        blocks["codecs"] = codec_costs.table(codec_costs.largest(codec_costs.compute_costs(result)))
    return list(blocks.values())


def _speed_text(bytes_per_second: float) -> str:
    return "-" if math.isnan(bytes_per_second) else f"{bytes_per_second / 1e9:.3g} GB/s"


def _row_cells(row: dict) -> dict[str, object]:
    def cell(value: float, as_text: Callable[[float], str]) -> str:
        return as_text(value) if has_times(row) and not math.isnan(value) else "-"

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
        "algbw": cell(row["algbw"], _speed_text),
        "busbw": cell(comm_results.busbw(row), _speed_text),
        "to other hosts": cell(row["busiest_host_bytes"], lambda sent: f"{sent / row['bytes']:.3g}"),
        "error": cell(row["codec_error"], comm_results.error_text),
        "status": row["verdict"],
        "note": why_noisy(row) or row["reason"],
        "case": row["case"],
    }


def _rows_table(rows: list[dict]) -> Block:
    cells = [_row_cells(row) for row in rows]
    ranks = "on the slowest rank" if rows[0]["timing"] == "default" else "averaged over the ranks"
    notes = [
        f"times are per round, {ranks}; p99 needs 100 single rounds (--iterations 100)",
        "algbw: size / mean; busbw: bytes on a worker's link / mean, or / p50 in an older file without a mean",
        "to other hosts: the bytes that the busiest host sends, in vectors of this size",
        *comm_results.noise_notes(rows),
    ]
    return Block("All rows", list(cells[0]), [list(row.values()) for row in cells], 2, notes)


def _peer_rows_table(rows: list[dict]) -> Block:
    cells = []
    for row in (row for series in comm_results.grouped(rows, "peer") for row in series):
        mean = time_text(row["t_mean_s"]) if has_times(row) else "-"
        speeds = [_speed_text(row["algbw"]), _speed_text(row["busbw"])]
        place = [comm_results.size_text(row["bytes"]), row["ranks"] or "-"]
        cells.append([row["peer"], *place, mean, *speeds, row["verdict"], row["memory"], row["version"] or "-"])
    notes = [
        "size: the vector of an all-reduce, or the message to each neighbour",
        "mean: the time of a call; for OSU's nonblocking calls, the column Pure Comm.",
        "algbw: size / mean; busbw needs the number of ranks; UNVERIFIED: the program ran without validation",
    ]
    header = ["program", "size", "ranks", "mean", "algbw", "busbw", "status", "memory", "version"]
    return Block("All rows of the peers", header, cells, 2, notes)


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
            answer=answer(result),
            findings=findings(result),
            has_own_rows=bool(result.rows),
            blocks=tables(result),
            facts=result.facts,
        )
