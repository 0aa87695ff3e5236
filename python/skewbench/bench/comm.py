"""The communication benchmark: chooses the ranks and rows of the program comm_bench."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
import shlex
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from skewbench import Error
from skewbench.bench import comm_overview, comm_report, comm_results
from skewbench.bench.target import RESULTS, Step, Target
from skewbench.launch import foreground, processors
from skewbench.launch.progress import advise, spinner
from skewbench.limits import MAX_RANKS, require_at_most
from skewbench.option_values import option_value
from skewbench.paths import relative
from skewbench.report import layout
from skewbench.results import liveness

AXES = ("--topologies", "--workers", "--sizes", "--transports", "--operations", "--memory")
HOST_ONLY_TRANSPORTS = {"shared", "baseline"}
QUICK_RESULT = RESULTS / "comm-quick.h5"
MAX_QUICK_RANKS = 16  # more would take long to start
MIN_COMPARED_WORKERS = 16  # among a few workers, all graphs are alike


def default_ranks(target: Target, options: list[str], nodes: int | None) -> int:
    """Returns one rank per core or GPU, at least two, and at most one per worker. Rows named by --case get theirs."""
    named = re.findall(r"/n\d+/r(\d+)/", " ".join(options))
    if named:
        return max(map(int, named))
    if target.cluster:
        ranks = (nodes or target.cluster.nodes) * target.cluster.ranks_per_node
    else:
        ranks = processors.default_ranks(on_device=_uses_gpus(options))
    return max(2, min([ranks, *_worker_counts(options)]))


def run(target: Target, options: list[str], rank_counts: list[int], node_counts: list[int], quick: bool) -> int:
    """Times the rows that comm_bench's `options` choose on each of the rank or node counts. Returns the exit code.

    Raises Error if the counts contradict each other or --quick.
    """
    has_cases = bool(option_value(options, "--case"))
    is_scaling = len(rank_counts) > 1 or len(node_counts) > 1
    if quick and (is_scaling or has_cases or any(option_value(options, axis) for axis in AXES)):
        raise Error("--quick has its own rows, on one number of ranks")
    if is_scaling and has_cases:
        raise Error("--case names a whole row, so it takes one number of ranks and nodes")
    if target.cluster and target.cluster.gpus_per_rank > 1:
        gpus_per_node = target.cluster.ranks_per_node * target.cluster.gpus_per_rank  # a rank uses only one
        target.cluster = dataclasses.replace(
            target.cluster, ranks_per_node=gpus_per_node, gpus_per_rank=1, threads_per_rank=1
        )
    if target.cluster and target.cluster.reserves_gpus:
        if not has_cases:
            options = _with_device_memory(options)
        if not _uses_gpus(options):
            print("warning: the cluster file reserves GPUs, but these rows use none", file=sys.stderr)
    program = target.program("comm_bench", needs_cuda=_uses_gpus(options))

    nodes = max(node_counts, default=None)
    if target.cluster and len(node_counts) > 1:
        if rank_counts:
            raise Error(
                "several --nodes fill each node, so omit --ranks; `--nodes 8 --ranks 2,4,8` has one rank on each"
            )
        ranks_per_node = target.cluster.ranks_per_node
        if _worker_counts(options):  # a rank needs a worker
            ranks_per_node = min(ranks_per_node, max(_worker_counts(options)) // max(node_counts))
        # comm_bench puts a row on the fewest hosts that hold its ranks.
        rank_counts = [count * ranks_per_node for count in node_counts]
    ranks = max(rank_counts, default=0) or default_ranks(target, options, nodes)
    if quick and not rank_counts and not target.cluster:
        ranks = min(ranks, MAX_QUICK_RANKS)
    require_at_most(MAX_RANKS, ranks, "ranks", "the benchmark")
    if nodes and nodes > ranks:
        raise Error(f"{ranks} ranks are too few for {nodes} nodes")
    if ranks == 1:
        print("note: one rank sends no messages, so these times are computation alone", file=sys.stderr)

    if quick:
        options = ["--quick", *([] if option_value(options, "--seconds") else ["--seconds=0.07"]), *options]
    if is_scaling:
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
        output: list[str] = []  # held back, so that the table of all rows can come first
        measured = None
        try:
            code = _run_with_progress(line, _uses_gpus(options), output)
            measured = comm_results.read(result) if is_new and result.exists() else None
        finally:
            if not measured and not quick:
                print("".join(output), end="", flush=True)
        if not measured:
            return code
        if quick and code != 0:
            failed = filter(comm_results.has_failed, measured.rows)
            causes = "".join(f"\n{row['case']} is {row['verdict']}: {row['reason']}" for row in failed)
            raise Error(f"comm_bench ended with exit code {code}{causes}")
        if quick:
            layout.show(quick_table(measured), *map(layout.wrap, comm_report.answer(measured)))
            show_network(measured)
        else:  # even after a failure, the result has the other rows
            report(measured, printed_rows="".join(output).rstrip())
        if not has_cases and not option_value(options, "--memory") and processors.gpus():
            advise("\nThese times are for host memory. To time the GPUs", ["bench", "comm", "--memory", "device"])
        return code

    if not target.cluster:
        is_own_name = target.dry_run or stem == target.stem
        with contextlib.nullcontext() if is_own_name else _exclusive_use(result):
            return target.start([Step([program, *options], ranks, run=run_and_show)])

    target.check("comm_bench", options, ranks)
    draw = ["report", relative(result)]  # left to the user, since the job would hold all its nodes meanwhile
    heading = f"# For the figures: skewbench {shlex.join(draw)}"
    code = target.start([Step([program, *options], ranks, heading=heading)], nodes)
    if not target.dry_run:
        advise("When the job has ended, draw the figures", draw)
    return code


def _run_with_progress(line: list[str], on_device: bool, output: list[str]) -> int:
    """Runs comm_bench and appends its lines to `output`. Meanwhile, a terminal shows which series it is timing."""

    def keep(lines: Iterable[str]) -> None:
        status, unread = "Timing communication", iter(lines)
        while status:
            with spinner(status):
                status = ""
                for text in unread:
                    output.append(text)
                    if heading := re.match(r"# (\S+ on \S+, transport .*)", text):
                        status = f"Timing {heading[1]}"
                        break

    return foreground.run(line, on_device=on_device, reader=keep)


def _worker_counts(options: list[str]) -> list[int]:
    return [int(count) for count in re.findall(r"\d+", option_value(options, "--workers"))]


def _uses_gpus(options: list[str]) -> bool:
    memory_kinds = set(option_value(options, "--memory").lower().split(","))
    return bool(memory_kinds & {"device", "gpu", "cuda"} or re.search(r"/r\d+/device/", " ".join(options)))


def _with_device_memory(options: list[str]) -> list[str]:
    """Adds device memory, unless the options choose a memory, or only transports that need the host's."""
    if option_value(options, "--memory"):
        return options
    transports = set(option_value(options, "--transports").lower().split(","))
    memory_kinds = ["host"] if transports & HOST_ONLY_TRANSPORTS else []
    if transports - HOST_ONLY_TRANSPORTS:
        memory_kinds.append("device")
    return [*options, "--memory=" + ",".join(memory_kinds)]


@contextlib.contextmanager
def _exclusive_use(result: Path) -> Iterator[None]:
    """Makes commands with the same result take turns, so that none removes or shows that of another."""
    lock = result.with_name(f".{result.name}.lock")
    lock.parent.mkdir(parents=True, exist_ok=True)
    try:
        with liveness.exclusive_lock(lock):
            yield
    finally:
        lock.unlink(missing_ok=True)


def _remove_quick_result() -> None:
    """Removes the files of an earlier --quick. Any other result stays, and comm_bench then refuses its name."""
    lines = QUICK_RESULT.with_suffix(".jsonl")  # written first, with the command line
    quick_options = rb" --quick |--case=\S+/all_reduce_library/"  # of this version, or of 2.0
    if not lines.is_file() or not re.search(quick_options, lines.read_bytes()):
        return
    if not QUICK_RESULT.exists() or comm_results.find([QUICK_RESULT]):
        for suffix in (".h5", ".csv", ".jsonl"):
            QUICK_RESULT.with_suffix(suffix).unlink(missing_ok=True)


def quick_table(result: comm_results.CommResult) -> layout.Block:
    """Returns the opening table with all rows of --quick, which has no report."""
    block = comm_overview.table(result, all_series=True)
    samples = min(row["samples"] for row in result.rows if comm_results.has_times(row))
    block.notes.append("neighbours: MPI neighbour collectives; auto: shared memory within a host")
    block.notes.append(f"At least {samples} samples each, all verified. `skewbench bench comm` times more.")
    return block


def report(
    result: comm_results.CommResult, folder: Path | None = None, formats: Sequence[str] = (), printed_rows: str = ""
) -> None:
    """Prints the findings of a result, and writes its report into `folder`, by default NAME-report beside it.

    `printed_rows`, the output of comm_bench, follows the opening table.
    """
    folder = folder or result.path.with_name(f"{result.path.stem}-report")
    layout.show(
        comm_overview.table(result),
        *map(layout.wrap, comm_report.answer(result)),
        *filter(None, [printed_rows]),
        *comm_report.summary_tables(result),
        *map(layout.wrap, comm_report.findings(result)),
    )
    with spinner("Drawing the figures"):
        comm_report.write(result, folder, formats)
    print(f"\nresult: {os.path.relpath(result.path)}" if result.rows else "")
    print(f"report: {os.path.relpath(folder / 'report.html')}")
    if result.rows:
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
        print("Repeat it on idle hosts, with a core or GPU for each rank.")
        return
    path = os.path.relpath(result.network_file)
    workers = max(MIN_COMPARED_WORKERS, len(attributes["placement"].split(", ")))
    purpose = f"\nTo compare graphs for {workers} workers on these hosts"
    advise(purpose, ["topology", "--compare", "--workers", str(workers), "--model", "40MB", "--network", path])
