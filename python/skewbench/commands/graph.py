"""`skewbench graph`: graphs that are chosen for a network or for a split."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Callable
from pathlib import Path

import click

from skewbench import Error
from skewbench.cases import driver
from skewbench.commands.shared import Group
from skewbench.graphs import by_delay, edge_list, programs, stl_fw
from skewbench.report import layout
from skewbench.run.progress import advise
from skewbench.waiting import Waiting

SIZE_PREFIXES = {"": 1, "K": 1e3, "M": 1e6, "G": 1e9, "T": 1e12}
MAX_WORKERS = 512  # `topology --compare` times no more on a network


def shared_options(needs_network: bool) -> Callable:
    """Returns a decorator that adds the options of all graphs."""
    options = [
        click.option(
            "--out", type=click.Path(path_type=Path), required=True, help="The file to write. It must not exist."
        ),
        click.option("--workers", type=click.IntRange(2, MAX_WORKERS), default=16, metavar="N", help="[16]"),
        click.option("--network", required=needs_network, metavar="NAME|FILE.csv", help="As in `skewbench train`."),
        click.option("--model", default="407KB", metavar="SIZE", help="A message's size. [407KB, the MLP's]"),
        click.option("--compute", default="0ms", metavar="TIME", help="Computation in the predicted step. [0ms]"),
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


def describe(text: str, workers: int, network: str | None, model: str, compute: str) -> list[str]:
    """Returns sentences with what the program `topology` says about an edge list. Raises Error."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "graph.txt")
        path.write_text(text)
        facts = programs.output("topology", f"file:{path}", workers).splitlines()[-1]
        _phase, _lane, edges, kind, degrees, diameter, gap, *_ = facts.split()
        degree = degrees.replace("..", " to ")
        edges += " links" if kind == "pairs" else " directed edges"
        lines = [f"{workers} workers, {edges}, degree {degree}, diameter {diameter}, spectral gap {gap}."]
        if network:
            question = ["--compare", "--network", network, "--model", model, "--compute", compute]
            table = programs.output("topology", f"file:{path}", workers, *question)
            step = re.findall(r"(?m)^file +\S+ \S*?B *\S+ \S*?B *(\S+ \S+)", table)[0]  # follows two sizes
            lines.append(f"On {network}, a step with messages of {model} and {compute} of computation takes {step}.")
            lines += programs.network_warnings(network, workers)
    return lines


def write(
    text: str, train_options: dict, out: Path, workers: int, network: str | None, model: str, compute: str
) -> None:
    """Writes an edge list, describes it, and prints a command that trains on it. Raises Error if `out` exists."""
    with Waiting("Describing the graph"):
        lines = describe(text, workers, network, model, compute)  # bad options leave no file
    try:
        with open(out, "x", encoding="utf-8") as file:
            file.write(text)
    except FileExistsError:
        raise Error(f"{out} already exists and will not be overwritten") from None
    options = {"topology": f"file:{out}", "workers": workers, "network": network or False, **train_options}
    for line in lines:
        click.echo(layout.wrap(line))
    advise("Train on it with", ["train", "--model", "mlp", *driver.arguments(options)])


@click.group(cls=Group)
def command() -> None:
    """Choose a graph for a network or for a split.

    Each command writes a file for --topology file:PATH.
    """


@command.command()
@shared_options(needs_network=True)
def tree(out: Path, workers: int, network: str, model: str, compute: str) -> None:
    """Write the minimum spanning tree of a network, by delay."""
    with Waiting("Searching the tree"):
        edges = by_delay.spanning_tree(by_delay.delays(network, workers, size_in_bytes(model)))
    write(edge_list.of_edges(edges), {"algorithm": "relaysgd"}, out, workers, network, model, compute)


@command.command()
@shared_options(needs_network=True)
@click.option("--directed", is_flag=True, help="Send one way only. A step then takes the mean delay, not the longest.")
def tour(directed: bool, out: Path, workers: int, network: str, model: str, compute: str) -> None:
    """Write a short ring through a network (Christofides, 2-opt)."""
    with Waiting("Searching a short ring"):
        order = by_delay.tour(by_delay.delays(network, workers, size_in_bytes(model)))
    text = edge_list.of_edges(by_delay.ring(order, directed), directed)
    write(text, {"algorithm": "d_psgd"}, out, workers, network, model, compute)


@command.command("stl-fw")
@click.option("--degree", type=click.IntRange(min=1), required=True, metavar="K", help="Most senders of a worker.")
@click.option("--skew", required=True, help="This and the next five name the split, as in `skewbench train`.")
@click.option("--shard-order", metavar="ORDER")
@click.option("--dataset")
@click.option("--data", metavar="FOLDER")
@click.option("--seed", metavar="N")
@click.option("--holdout", metavar="N")
@shared_options(needs_network=False)
def for_split(
    degree: int, out: Path, workers: int, network: str | None, model: str, compute: str, **split: object
) -> None:
    """Write a graph whose weights even out the classes (STL-FW).

    It suits one split, so another seed needs another graph. --network only times it.
    """
    split = {name.replace("_", "-"): value for name, value in split.items() if value is not None}
    split["workers"] = workers
    with Waiting("Fitting the graph to the split"):
        text = edge_list.of_weights(stl_fw.mixing_matrix(stl_fw.class_counts(split), degree))
    write(text, {"algorithm": "d_psgd", **split}, out, workers, network, model, compute)
