"""Runs the driver on SimGrid, and rewrites results/timings/simulation.csv."""

from __future__ import annotations

import csv
import subprocess
import sys
import tempfile
import typing
from pathlib import Path

import click

from analysis import communication
from analysis.communication import SimulatedStep
from skewbench import Error, paths
from skewbench.launch import repository

PROGRAM = paths.BUILD / "simgrid/train"
# A fat tree of full bisection. A message passes two or four links. Those within a host do not slow each other down.
PLATFORM = """<?xml version="1.0"?><!DOCTYPE platform SYSTEM "https://simgrid.org/simgrid.dtd">
<platform version="4.1">
  <cluster id="hosts" prefix="" suffix="" radical="0-{last_host}" speed="1Gf" bw="100Gbps" lat="0.5us"
    topology="FAT_TREE" topo_parameters="2;{hosts_per_switch},{switches};1,{hosts_per_switch};1,1"
    loopback_bw="400Gbps" loopback_lat="0.3us"/>
</platform>"""
SETTINGS = (
    # Only messages take time: their latency, and their bytes at a fair share of each link.
    "smpi/simulate-computation:no smpi/wtime:0 network/model:CM02 network/TCP-gamma:0 network/crosstraffic:no "
    # As by default, a message leaves only when its receive is posted. Otherwise those that follow each other to one
    # rank would share the link and all arrive at the end, whereas a real connection delivers one after the other.
    "smpi/async-small-thresh:0 smpi/send-is-detached-thresh:8192 "
    "smpi/privatization:no contexts/stack-size:1024 "
    # The defaults send from one rank to all. rab_rdb is Rabenseifner's all-reduce.
    "smpi/allreduce:rab_rdb smpi/bcast:binomial_tree smpi/gather:ompi_binomial smpi/allgather:bruck "
    "smpi/allgatherv:ompi_bruck"
)
TRAINING = "--batch 1 --eval-samples 10 --eval-full 0 --eval-every 100steps --exchange neighbours"
MLP = "--dataset synthetic:28x28x1,10,1024,20 --model mlp"  # 407 kB
METHODS = {
    "gossip": "--algorithm d_psgd --topology ring",
    "all_reduce": "--algorithm all_reduce_sgd --topology complete",
    "library": "--algorithm all_reduce_sgd --topology complete --all-reduce library",
}
CLUSTERS = ((2, 4), (4, 4), (8, 4), (16, 4), (32, 4), (4, 64))  # hosts, and the ranks of each
ONLY_GOSSIP = ((64, 4), (256, 4))  # an all-reduce takes too long to simulate


class Phase(typing.NamedTuple):
    """A line of end_phase() in bench/train/testing/simgrid/bridge.h."""

    name: str
    seconds: float
    messages: int
    sent_bytes: int
    collectives: int


def simulate(hosts: int, ranks_per_host: int, options: str, out: Path, steps: int | None = None) -> list[Phase]:
    """Trains with a worker on each rank, and returns the phases. Raises Error.

    With `steps`, the run is cut off after that many, and `out` is no whole result.
    """
    platform = out.with_suffix(".xml")
    per_switch = min(hosts, 16)
    platform.write_text(PLATFORM.format(last_host=hosts - 1, hosts_per_switch=per_switch, switches=hosts // per_switch))
    command = [PROGRAM, "--log=root.thres:warning", *(f"--cfg={setting}" for setting in SETTINGS.split())]
    command += [platform, ranks_per_host, *options.split(), "--workers", hosts * ranks_per_host, "--out", out]
    phases, log = [], ""
    with subprocess.Popen(map(str, command), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            for line in process.stdout:
                log += line
                if line.startswith("simulated "):
                    _, name, seconds, *counts = line.split()
                    phases.append(Phase(name, float(seconds), *map(int, counts)))
                if sum(phase.name == "step" for phase in phases) == steps:
                    return phases
            if process.wait() != 0:
                raise Error(f"the simulation ended with exit code {process.returncode}:\n{log}")
        finally:
            process.kill()
    return phases


def time_step(method: str, hosts: int, ranks_per_host: int, revision: str) -> SimulatedStep:
    """Returns the second step of a run. The first also makes communicators, and the third follows a poll."""
    print(f"{hosts} hosts of {ranks_per_host} ranks: {method}", file=sys.stderr)
    options = f"{TRAINING} {MLP} {METHODS[method]} --epochs 3steps"
    with tempfile.TemporaryDirectory() as folder:
        step = simulate(hosts, ranks_per_host, options, Path(folder, "run.h5"), steps=2)[-1]
    return SimulatedStep(method, hosts, ranks_per_host, step.seconds, step.messages, step.sent_bytes, revision)


@click.command()
def main() -> None:
    """Rewrite the record of simulated steps. Needs `make build/simgrid/train`."""
    if not PROGRAM.exists():
        sys.exit(f"record_simulation: there is no {PROGRAM}; install SimGrid, and run `make build/simgrid/train`")
    commit, is_changed = repository.state()
    revision = commit[:7] + (" with changes" if is_changed == "yes" else "")
    try:
        rows = [time_step(method, *cluster, revision) for cluster in CLUSTERS for method in METHODS]
        rows += [time_step("gossip", *cluster, revision) for cluster in ONLY_GOSSIP]
    except Error as error:
        sys.exit(f"record_simulation: {error}")
    with open(communication.SIMULATION, "w", newline="", encoding="utf-8") as file:
        csv.writer(file, lineterminator="\n").writerows([SimulatedStep._fields, *rows])


if __name__ == "__main__":
    main()
