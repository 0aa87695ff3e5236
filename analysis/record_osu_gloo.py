"""Times skewbench, OSU and Gloo in turns on two ranks, and rewrites results/timings/osu_gloo.csv."""

from __future__ import annotations

import csv
import subprocess
import sys
import tempfile
from pathlib import Path

import click

from analysis import communication
from analysis.communication import PeerTiming
from analysis.record_communication import bench_result, environment_columns
from skewbench import Error, paths
from skewbench.bench import peer_formats
from skewbench.launch import cleanup, launch, mpi_launcher

RANKS = 2
SIZES = [4**power for power in range(1, 13)]
NONBLOCKING = "osu_ineighbor_alltoall"
OSU_OPTIONS = {
    "osu_neighbor_alltoall": "-N graph:pair.txt",  # OSU's ring needs three ranks
    NONBLOCKING: "-N graph:pair.txt",
    "osu_allreduce": "-l",  # in place
}


def output_of(command: list[str], folder: Path, **variables: str) -> str:
    """Returns what a command prints. Raises Error if it fails."""
    done = subprocess.run(command, cwd=folder, env=launch.environment() | variables, text=True, capture_output=True)
    if done.returncode != 0:
        raise Error(f"{' '.join(command)} ended with exit code {done.returncode}: {done.stderr}")
    return done.stdout


def run_osu(launcher: mpi_launcher.Launcher, program: Path, **variables: str) -> str:
    options = [*OSU_OPTIONS[program.name].split(), "-T", "mpi_float", "-m", f"{SIZES[0]}:{SIZES[-1]}"]
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "pair.txt").write_text("0,1\n1,0\n")
        return output_of(launcher.start([program, *options], RANKS), Path(folder), **variables)


def take_turn(turn: int, programs: dict[str, Path]) -> tuple[list[PeerTiming], dict[str, str]]:
    """Runs each benchmark once. Returns the rows, and the output of each program of OSU."""
    launcher = mpi_launcher.find_launcher(paths.program("comm_bench"))
    outputs = {name: run_osu(launcher, programs[name]) for name in OSU_OPTIONS}
    funneled = run_osu(launcher, programs[NONBLOCKING], OMPI_MPI_THREAD_LEVEL="1")  # Open MPI's MPI_Init reads it
    ours = bench_result(launcher, RANKS, f"--timing osu --sizes {','.join(map(str, SIZES))}")
    gloo = output_of([sys.executable, "-m", "analysis.gloo_latency", *map(str, SIZES)], paths.ROOT)

    machine = environment_columns(ours.facts)
    revision = machine.pop("revision")
    found = [(f"{row['operation']}/{row['transport']}", row["bytes"], row["t_mean_s"], revision) for row in ours.rows]
    for name, output in [*outputs.items(), (f"{NONBLOCKING}/funneled", funneled)]:
        (run,) = peer_formats.runs(output.splitlines())
        found += [(name, each.size, each.seconds, f"OSU {run.version}") for each in run.timings if each.size in SIZES]
    for operation, size, seconds, version in csv.reader(gloo.splitlines()):
        found.append((f"gloo_{operation}", int(size), float(seconds), version))
    rows = [
        PeerTiming(turn, name, size, float(f"{time:.4g}"), version, **machine) for name, size, time, version in found
    ]
    return rows, outputs


@click.command()
@click.argument("osu", type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path))
@click.option("--turns", type=click.IntRange(min=1), default=5, show_default=True)
@click.option("--append", is_flag=True, help="Keep the recorded turns.")
def main(osu: Path, turns: int, append: bool) -> None:
    """Record our times beside those of OSU and Gloo. Needs PyTorch.

    OSU is a folder with the programs of the OSU micro-benchmarks 7, built with the same MPI as skewbench.
    Their output of the last turn is kept beside the record.
    """
    cleanup.catch_signals()
    programs = {path.name: path for path in osu.rglob("osu_*") if path.name in OSU_OPTIONS}
    if missing := OSU_OPTIONS.keys() - programs.keys():
        sys.exit(f"record_osu_gloo: {osu} lacks {', '.join(sorted(missing))}")
    rows = communication.read(communication.PEERS, PeerTiming) if append else []
    first = 1 + max((row.turn for row in rows), default=0)
    try:
        results = [take_turn(turn, programs) for turn in range(first, first + turns)]
    except Error as error:
        sys.exit(f"record_osu_gloo: {error}")
    communication.write(communication.PEERS, rows + [row for new, _ in results for row in new])
    for name, output in results[-1][1].items():
        communication.PEERS.with_name(f"{name}.txt").write_text(output)


if __name__ == "__main__":
    main()
