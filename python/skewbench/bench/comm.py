"""The communication benchmark: chooses the ranks and rows of the program comm_bench."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
import sys
from pathlib import Path

from skewbench import Error
from skewbench.bench import comm_report, comm_results
from skewbench.bench.target import RESULTS, Step, Target
from skewbench.launch import launch
from skewbench.launch.launch import option_value
from skewbench.launch.progress import advise
from skewbench.report import layout
from skewbench.spinner import Spinner

WORKERS = 16  # comm_bench's default, unless there are more ranks
AXES = ("--topologies", "--workers", "--sizes", "--transports", "--operations")  # any of them replaces the survey
GPU_TRANSPORTS = ("mpi", "nccl")
HOST_ONLY_TRANSPORTS = {"shared", "baseline"}

QUICK_RESULT = RESULTS / "comm-quick.h5"
QUICK_SIZES = ("4KB", "1MB")
QUICK_ROWS = {  # (topology, transport, operation): its name in the table
    ("ring", "neighbours", "gossip"): "gossip on a ring, MPI neighbour collectives",
    ("ring", "mpi", "gossip"): "gossip on a ring, MPI point-to-point",
    ("ring", "shared", "gossip"): "gossip on a ring, shared memory",
    ("complete", "auto", "all_reduce"): "all-reduce, deterministic",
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
        ranks = launch.default_ranks(on_device=_uses_gpus(options))
    workers = [int(count) for count in re.findall(r"\d+", option_value(options, "--workers"))]
    return max(2, min([ranks, *workers]))


def run(target: Target, options: list[str], rank_counts: list[int], nodes: int | None, quick: bool) -> int:
    """Times the rows that comm_bench's `options` choose on each of the rank counts. Returns the exit code."""
    program = target.program("comm_bench")
    has_axes = len(rank_counts) > 1 or any(option_value(options, axis) for axis in AXES)
    has_cases = bool(option_value(options, "--case"))
    if quick and (has_axes or has_cases or option_value(options, "--memory")):
        raise Error("--quick has its own rows, on one number of ranks")
    if target.cluster and target.cluster.gpus_per_rank > 1:
        gpus_per_node = target.cluster.ranks_per_node * target.cluster.gpus_per_rank  # a rank uses only one
        target.cluster = dataclasses.replace(
            target.cluster, ranks_per_node=gpus_per_node, gpus_per_rank=1, threads_per_rank=1
        )
    if target.cluster and target.cluster.reserves_gpus:
        if has_axes or not has_cases:
            options = _with_gpu_defaults(options, has_axes)
        if not _uses_gpus(options):
            print("warning: the cluster file reserves GPUs, but these rows use none", file=sys.stderr)
    ranks = max(rank_counts, default=0) or default_ranks(target, options, nodes)
    if quick and not rank_counts and not target.cluster:
        ranks = min(ranks, WORKERS)
    if nodes and nodes > ranks:
        raise Error(f"{ranks} ranks are too few for {nodes} nodes")
    if ranks == 1:
        print("note: one rank sends no messages, so these times are computation alone", file=sys.stderr)

    if quick:
        options = _quick_options(ranks, options)
    if len(rank_counts) > 1:
        options = [*options, "--ranks=" + ",".join(map(str, rank_counts))]

    stem: str | Path = option_value(options, "--out")
    if not stem:
        stem = QUICK_RESULT.with_suffix("") if quick and not target.cluster else target.stem
        options = [*options, "--out", str(stem)]
    result = Path(f"{stem}.h5")

    def run_and_show(line: list[str]) -> int:
        if quick and result.absolute() == QUICK_RESULT:
            _remove_quick_result()
        is_new = not result.exists()  # otherwise comm_bench refuses to start
        with Spinner("Timing communication") if quick else contextlib.nullcontext():  # else each row is printed
            code = launch.run(line, quiet=quick, on_device=_uses_gpus(options))
        if not is_new or not result.exists():
            return code
        if quick and code != 0:
            raise Error(f"comm_bench ended with exit code {code}; `skewbench bench comm` shows each row")
        if quick:
            measured = comm_results.read(result)
            layout.show(quick_table(measured))
            show_network(measured)
        else:  # even after a failure, the result has the other rows
            print()
            report(comm_results.read(result))
        return code

    steps = [Step([program, *options], ranks, run=run_and_show)]
    if target.cluster:
        steps.append(Step([sys.executable, "-m", "skewbench", "report", result]))
    return target.start(steps, nodes)


def _uses_gpus(options: list[str]) -> bool:
    memory_kinds = set(option_value(options, "--memory").lower().split(","))
    return bool(memory_kinds & {"device", "gpu", "cuda"} or re.search(r"/r\d+/device/", " ".join(options)))


def _with_gpu_defaults(options: list[str], has_axes: bool) -> list[str]:
    """Adds device memory, and both MPI and NCCL, unless the options choose otherwise. The survey has both anyway."""
    transports = option_value(options, "--transports").lower()
    if not option_value(options, "--memory"):
        named = set(transports.split(","))
        memory_kinds = ["host"] if named & HOST_ONLY_TRANSPORTS else []
        if named - HOST_ONLY_TRANSPORTS:
            memory_kinds.append("device")
        options = [*options, "--memory=" + ",".join(memory_kinds)]
    if has_axes and not transports and _uses_gpus(options):
        options = [*options, "--transports=" + ",".join(GPU_TRANSPORTS)]
    return options


def _quick_options(ranks: int, options: list[str]) -> list[str]:
    memory, rows = "host", list(QUICK_ROWS)
    if _uses_gpus(options):
        memory = "device"
        rows = sorted({(topology, name, operation) for topology, _, operation in rows for name in GPU_TRANSPORTS})
    cases = []
    for topology, transport, operation in rows:
        for size in QUICK_SIZES:
            cases.append(f"{topology}/n{max(WORKERS, ranks)}/r{ranks}/{memory}/{transport}/{operation}/{size}")
    seconds = [] if option_value(options, "--seconds") else ["--seconds=0.1"]
    return [*(f"--case={case}" for case in cases), *seconds, *options]


def _remove_quick_result() -> None:
    """Removes the files of an earlier --quick. Any other result stays, and comm_bench then refuses its name."""
    lines = QUICK_RESULT.with_suffix(".jsonl")  # written first, with the command line
    if not lines.is_file() or not re.search(rb"--case=\S+/all_reduce_library/", lines.read_bytes()):
        return
    if not QUICK_RESULT.exists() or comm_results.find([QUICK_RESULT]):
        for suffix in (".h5", ".csv", ".jsonl"):
            QUICK_RESULT.with_suffix(suffix).unlink(missing_ok=True)


def quick_table(result: comm_results.CommResult) -> layout.Block:
    """Returns the median times of --quick, with a column for each size."""
    times: dict[str, list[str]] = {name: [] for name in QUICK_ROWS.values()}
    for row in result.rows:
        name = QUICK_ROWS[row["topology"], row["transport"], row["operation"]]
        times[name].append(comm_results.median_text(row))
    first = result.rows[0]
    title = f"One round of averaging among {first['workers']} workers on {first['ranks']} MPI ranks, median time"
    sizes = [comm_results.size_text(row["bytes"]) for row in result.rows[: len(QUICK_SIZES)]]
    samples = min(row["samples"] for row in result.rows if comm_results.has_times(row))
    notes = comm_results.noise_notes(result.rows)
    notes.append(f"At least {samples} samples each, all verified. `skewbench bench comm` times more.")
    rows = [[name, *cells] for name, cells in times.items()]
    return layout.Block(title, ["vector per worker", *sizes], rows, notes=notes)


def report(result: comm_results.CommResult, folder: Path | None = None) -> None:
    """Prints the findings of a result, and writes its report into `folder`, by default NAME-report beside it."""
    folder = folder or result.path.with_name(f"{result.path.stem}-report")
    tables = [block for name, block in comm_report.tables(result).items() if name != "rows"]
    layout.show(*tables, *map(layout.wrap, comm_report.findings(result)))
    with Spinner("Drawing the figures"):
        comm_report.write(result, folder)
    print(f"\nresult: {os.path.relpath(result.path)}")
    print(f"report: {os.path.relpath(folder / 'report.html')}")
    show_network(result)


def show_network(result: comm_results.CommResult) -> None:
    """Prints a command that uses the network file of a result, or why it should not be used."""
    attributes = result.facts
    if result.network_file is None or not result.network_file.is_file():
        if attributes["ranks"] == "1":
            print("no network file: a link needs two ranks")
        return
    if result.is_noisy:
        print("\nThis run was noisy, so do not predict times from its network file.")
        print("Repeat it on idle hosts, with a core for each rank.")
        return
    path = os.path.relpath(result.network_file)
    workers = max(WORKERS, len(attributes["placement"].split(", ")))  # among a few workers, all graphs are alike
    purpose = f"\nTo compare graphs for {workers} workers that each have a link like the measured ones"
    advise(purpose, ["topology", "--compare", "--workers", str(workers), "--model", "40MB", "--network", path])
