"""`skewbench topology`: describes and compares topologies, and builds them for a network or a data partition."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import click

from skewbench import Error, atomic_file, paths
from skewbench.commands.shared import Group, ProgramCommand, write_program_options
from skewbench.data.graphs import by_delay, edge_list, programs, stl_fw
from skewbench.launch.progress import advise, spinner
from skewbench.report import layout
from skewbench.report.layout import time_text
from skewbench.sweep import driver

SIZE_PREFIXES = {"": 1, "K": 1e3, "M": 1e6, "G": 1e9, "T": 1e12}
MAX_WORKERS = 512  # `topology --compare` accepts no more with --network


def shared_options(needs_network: bool) -> Callable:
    """Returns a decorator that adds the options of all commands that build a topology."""
    options = [
        click.option(
            "--out", type=click.Path(path_type=Path), required=True, help="The file to write. It must not exist."
        ),
        click.option("--workers", type=click.IntRange(2, MAX_WORKERS), default=16, metavar="N", help="[16]"),
        click.option("--network", required=needs_network, metavar="NAME|FILE.csv", help="As in `skewbench train`."),
        click.option("--model", default="407KB", metavar="SIZE", help="Message size. [407KB, the size of the MLP]"),
        click.option("--compute", default="0ms", metavar="TIME", help="Compute time per step. [0ms]"),
    ]

    def decorate(function: Callable) -> Callable:
        for option in reversed(options):
            function = option(function)
        return function

    return decorate


def size_in_bytes(text: str) -> float:
    """Parses a size such as 40MB. Raises Error."""
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([KMGT]?)B", text)
    if not match:
        raise Error(f"--model must be a size with a unit (B, KB, MB, GB, TB), as in 40MB, not '{text}'")
    return float(match[1]) * SIZE_PREFIXES[match[2]]


def summary(text: str, workers: int, network: str | None, model: str, compute: str) -> list[str]:
    """Returns lines with the graph properties and the predicted step time of an edge list. Raises Error."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "graph.txt")
        path.write_text(text)
        prediction = ["--compare", "--network", network, "--model", model, "--compute", compute] if network else []
        graph = json.loads(programs.output("topology", f"file:{path}", workers, "--json", *prediction))
    edges = f"{graph['edges'] // 2} links" if graph["symmetric"] else f"{graph['edges']} directed edges"
    degree = " to ".join(map(str, sorted({graph["min_degree"], graph["max_degree"]})))
    diameter, gap = ("-" if graph[name] is None else graph[name] for name in ("diameter", "gap"))
    lines = [f"{workers} workers, {edges}, degree {degree}, diameter {diameter}, spectral gap {gap}."]
    if network:
        step = time_text(graph["step_s"])
        lines.append(f"On {network}, a step with messages of {model} and {compute} of computation takes {step}.")
        lines += programs.network_warnings(network, workers)
    return lines


def write(
    text: str, train_options: dict, out: Path, workers: int, network: str | None, model: str, compute: str
) -> None:
    """Writes an edge list, describes it, and prints a command that trains on it. Raises Error if `out` exists."""
    with spinner("Describing the graph"):
        lines = summary(text, workers, network, model, compute)  # bad options leave no file
    atomic_file.write_text(out, text, overwrite=False)
    options = {"topology": f"file:{out}", "workers": workers, "network": network or False, **train_options}
    for line in lines:
        click.echo(layout.wrap(line))
    advise("Train on it with", ["train", "--model", "mlp", *driver.arguments(options)])


class TopologyCommands(Group):
    """Makes `describe` the default subcommand."""

    ignore_unknown_options = True

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple:
        if args[0].lower() not in self.commands:
            args = ["describe", *args]
        return super().resolve_command(ctx, args)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        write_program_options("topology", formatter)


@click.group(cls=TopologyCommands, subcommand_metavar="[NAME WORKERS | COMMAND [ARGS]...]")
def command() -> None:
    """Describe, compare and build communication topologies.

    \b
        skewbench topology ring 16
        skewbench topology --compare --workers 16 --network regions --model 40MB
        skewbench topology tree --network regions --out tree.txt

    The commands below write a file for --topology file:PATH.
    """


@command.command(cls=ProgramCommand, program="topology", hidden=True)
def describe(options: tuple[str, ...]) -> None:
    """Print the edges, degrees, diameter and spectral gap of a topology."""
    with spinner("Analysing the topologies"):
        arguments = ["skewbench topology", *options]
        done = subprocess.run(arguments, executable=paths.program("topology"), capture_output=True)
    click.echo(done.stdout, nl=False)
    click.echo(done.stderr, nl=False, err=True)
    sys.exit(done.returncode)


@command.command()
@shared_options(needs_network=True)
def tree(out: Path, workers: int, network: str, model: str, compute: str) -> None:
    """Write the minimum spanning tree of a network, by delay."""
    with spinner("Computing the spanning tree"):
        edges = by_delay.spanning_tree(by_delay.delays(network, workers, size_in_bytes(model)))
    write(edge_list.format_edges(edges), {"algorithm": "relaysgd"}, out, workers, network, model, compute)


@command.command()
@shared_options(needs_network=True)
@click.option("--directed", is_flag=True, help="Send one way only. A step then takes the mean delay, not the longest.")
def tour(directed: bool, out: Path, workers: int, network: str, model: str, compute: str) -> None:
    """Write a low-delay ring for a network (Christofides, 2-opt)."""
    with spinner("Computing the tour"):
        order = by_delay.tour(by_delay.delays(network, workers, size_in_bytes(model)))
    text = edge_list.format_edges(by_delay.ring(order, directed), directed)
    write(text, {"algorithm": "d_psgd"}, out, workers, network, model, compute)


@command.command("stl-fw")
@click.option("--degree", type=click.IntRange(min=1), required=True, metavar="K", help="Maximum in-degree.")
@click.option("--skew", required=True, help="This and the next six options are those of `skewbench train`.")
@click.option("--shard-order", metavar="ORDER")
@click.option("--class-split", metavar="METHOD")
@click.option("--dataset")
@click.option("--data", metavar="FOLDER")
@click.option("--seed", metavar="N")
@click.option("--holdout", metavar="N")
@shared_options(needs_network=False)
def learn_topology(
    degree: int, out: Path, workers: int, network: str | None, model: str, compute: str, **split: object
) -> None:
    """Learn a topology from the label distribution (STL-FW).

    The topology is specific to one data partition, and so to one seed. --network only adds a predicted step time.
    """
    split = {name.replace("_", "-"): value for name, value in split.items() if value is not None}
    split["workers"] = workers
    with spinner("Learning the topology"):
        text = edge_list.format_weights(stl_fw.mixing_matrix(stl_fw.class_counts(split), degree))
    write(text, {"algorithm": "d_psgd", **split}, out, workers, network, model, compute)
