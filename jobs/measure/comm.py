"""The communication benchmark: chooses the ranks and rows of the program comm_bench."""

from __future__ import annotations

import contextlib
import os
import re
import sys
from pathlib import Path

from skewbench import Error
from skewbench.analysis.comm import comm_results
from skewbench.analysis.report import layout
from skewbench.analysis.waiting import Waiting
from skewbench.jobs.measure.target import RESULTS, Step, Target
from skewbench.jobs.run import launch
from skewbench.jobs.run.launch import option_value
from skewbench.jobs.run.progress import advise

WORKERS = 16  # comm_bench's default; it cannot use more ranks than workers
AXES = ("--topologies", "--workers", "--sizes", "--transports", "--operations", "--memory", "--case")
# Replaces comm_bench's own survey where that has too few workers.
LARGE_SURVEY = ["--transports=shared,neighbours,mpi", "--operations=gossip,all_reduce", "--sizes=4:16M:4"]

QUICK_SIZES = ("4KB", "1MB")
QUICK_ROWS = {  # (topology, transport, operation): its name in the table
    ("ring", "neighbours", "gossip"): "gossip on a ring, MPI neighbour collectives",
    ("ring", "mpi", "gossip"): "gossip on a ring, MPI point-to-point",
    ("ring", "shared", "gossip"): "gossip on a ring, shared memory",
    ("complete", "auto", "all_reduce"): "all-reduce, the same bits on any ranks",
    ("complete", "auto", "all_reduce_library"): "all-reduce, MPI_Allreduce",
}


def default_ranks(target: Target, options: list[str], nodes: int | None) -> int:
    """Returns one rank per core or GPU, at least two, and at most one per worker. Rows named by --case get theirs."""
    named = re.findall(r"/n\d+/r(\d+)/", " ".join(options))
    if named:
        return max(map(int, named))
    if target.cluster:
        ranks = (nodes or target.cluster.nodes) * target.cluster.ranks_per_node
    else:
        ranks = launch.default_ranks(on_device="device" in option_value(options, "--memory"))
    workers = [int(count) for count in re.findall(r"\d+", option_value(options, "--workers"))]
    return max(2, min([ranks, *workers]))


def run(target: Target, options: list[str], rank_counts: list[int], nodes: int | None, quick: bool) -> int:
    """Times the rows that comm_bench's `options` choose on each of the rank counts. Returns the exit code."""
    program = target.program("comm_bench")
    names_rows = any(option_value(options, axis) for axis in AXES)
    if quick and (names_rows or len(rank_counts) > 1):
        raise Error("--quick has its own rows, on one number of ranks")
    ranks = max(rank_counts, default=0) or default_ranks(target, options, nodes)
    if quick and not rank_counts and not target.cluster:
        ranks = min(ranks, WORKERS)
    if nodes and nodes > ranks:
        raise Error(f"{ranks} ranks are too few for {nodes} nodes")
    if ranks == 1:
        print("note: one rank sends no messages, so these times are computation alone", file=sys.stderr)

    if quick:
        options = _quick_options(ranks, options)
    elif ranks > WORKERS and not option_value(options, "--workers") and not option_value(options, "--case"):
        options = [*options, f"--workers={ranks}", *([] if names_rows else LARGE_SURVEY)]
    if len(rank_counts) > 1:
        options = [*options, "--ranks=" + ",".join(map(str, rank_counts))]

    stem: str | Path = option_value(options, "--out")
    if not stem:
        stem = RESULTS / "comm-quick" if quick and not target.cluster else target.stem
        options = [*options, "--out", str(stem)]
    result = Path(f"{stem}.h5")

    def run_and_show(line: list[str]) -> int:
        with Waiting("Timing communication") if quick else contextlib.nullcontext():  # else each row is printed
            code = launch.run(line, quiet=quick, on_device=on_device)
        if code == 0 and quick:
            layout.show(quick_table(comm_results.read(result)))
            show_network(result)
        elif code == 0:
            draw(result)
        elif quick:
            raise Error(f"comm_bench ended with exit code {code}; `skewbench bench comm` shows each row")
        return code

    on_device = "device" in option_value(options, "--memory") or "/device/" in " ".join(options)
    steps = [Step([program, *options], ranks, run=run_and_show)]
    if target.cluster:
        steps.append(Step([sys.executable, "-m", "skewbench", "bench", "comm", "--draw", result]))
    return target.start(steps, nodes)


def _quick_options(ranks: int, options: list[str]) -> list[str]:
    cases = []
    for topology, transport, operation in QUICK_ROWS:
        for size in QUICK_SIZES:
            cases.append(f"{topology}/n{max(WORKERS, ranks)}/r{ranks}/host/{transport}/{operation}/{size}")
    seconds = [] if option_value(options, "--seconds") else ["--seconds=0.1"]
    return [*(f"--case={case}" for case in cases), *seconds, *options]


def quick_table(result: comm_results.CommResult) -> layout.Block:
    """Returns the median times of --quick, with a column for each size."""
    times: dict[str, list[str]] = {name: [] for name in QUICK_ROWS.values()}
    for row in result.rows:
        name = QUICK_ROWS[row["topology"], row["transport"], row["operation"]]
        times[name].append(comm_results.median_text(row))
    first = result.rows[0]
    title = f"One round of averaging among {first['workers']} workers on {first['ranks']} MPI ranks, median time"
    sizes = [comm_results.size_text(row["bytes"]) for row in result.rows[: len(QUICK_SIZES)]]
    notes = ["Every result was checked. `skewbench bench comm` times more sizes and graphs."]
    if first["oversubscribed"]:
        notes.insert(0, "*: oversubscribed. There are more ranks than cores, so times are unreliable.")
    rows = [[name, *cells] for name, cells in times.items()]
    return layout.Block(title, ["vector per worker", *sizes], rows, notes=notes)


def draw(result: Path) -> None:
    """Draws the figures of a result file beside it, and names the files and its network."""
    with Waiting("Drawing the figures"):
        from skewbench.analysis.comm import comm_figure  # Matplotlib is slow to load

        figures = comm_figure.draw(comm_results.read(result), result.with_suffix(""))
    print(f"\nresult: {os.path.relpath(result)}")
    for figure in figures:
        print(f"figure: {os.path.relpath(figure)}")
    if not figures:
        print("no figure: it needs several --sizes")
    show_network(result)


def show_network(result: Path) -> None:
    """Prints a command that uses the network file of a result, or why there is none."""
    facts = comm_results.read(result).facts
    if not facts.get("network"):
        if facts["ranks"] == "1":
            print("no network file: a link needs two ranks")
        return
    path = os.path.relpath(result.parent / facts["network"])
    workers = max(WORKERS, len(facts["placement"].split(", ")))  # among a few workers, all graphs are alike
    purpose = f"\nTo compare graphs for {workers} workers that each have a link like the measured ones"
    advise(purpose, ["topology", "--compare", "--workers", str(workers), "--model", "40MB", "--network", path])
