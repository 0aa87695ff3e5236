"""`skewbench convert`: converts the graph, latency and partition files of other programs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from skewbench import Error, atomic_file
from skewbench.commands.shared import Group
from skewbench.data import published_splits
from skewbench.data.convert import partition, reading
from skewbench.data.graphs import programs
from skewbench.launch.progress import advise, command_text, spinner
from skewbench.report import layout

file_argument = click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
out_option = click.option(
    "--out", type=click.Path(path_type=Path), help="Output file. [named after FILE, in this folder]"
)
names_option = click.option(
    "--merge-names/--keep-names", default=None, help="Whether names that differ in case or blanks are one. [ask]"
)
BANDWIDTH_UNITS = ["bit/s", "kbit/s", "Mbit/s", "Gbit/s", "B/s", "KB/s", "MB/s", "GB/s"]


class Converter(click.Command):
    """Adds the file's name to an error, and the commands that resolve an ambiguity."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta["typed"] = ["convert", self.name, *args]
        return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except RecursionError:
            message = reading.TOO_DEEP
        except MemoryError:
            message = "it does not fit in memory"
        except Error as error:
            message = str(error)
            if isinstance(error, reading.Ambiguous) and error.choices:
                message += ". Run one of:" if len(error.choices) > 1 else ". To convert it anyway, run:"
                for options in error.choices:
                    message += "\n" + command_text(self._without(ctx.meta["typed"], options) + options)
        raise Error(f"cannot convert {ctx.params['file']}: {message}")

    def _without(self, typed: list[str], options: list[str]) -> list[str]:
        """Drops the typed values of these options, because an option may not have two."""
        with_value = [each for each in self.params if isinstance(each, click.Option) and not each.is_flag]
        counts = {each.opts[0]: each.nargs for each in with_value if each.opts[0] in options and not each.multiple}
        kept, words = [], iter(typed)
        for word in words:
            name, equals, _value = word.lower().partition("=")
            if name not in counts:
                kept.append(word)
            else:
                for _ in range(counts[name] - bool(equals)):
                    next(words)
        return kept


def _new_path(out: Path | None, file: Path, suffix: str) -> Path:
    out = out or Path(reading.uncompressed(file).stem + suffix)
    if out.exists():
        raise Error(f"{out} already exists and will not be overwritten; choose another --out")
    return out


def _report(notes: list[str], train_options: list[str]) -> None:
    for note in notes:
        click.echo(layout.wrap(note))
    advise("Train on it with", ["train", *train_options])


def _check_bandwidth(bandwidth: str) -> None:
    links = f"from,to,latency,bandwidth\na,b,1ms,{bandwidth}\n"
    try:
        programs.output("topology", "--network", "file:/dev/stdin", "--workers", 2, "--links", given=links)
    except Error as error:
        if "/dev/stdin" not in str(error):  # the program did not start
            raise
        raise Error(
            f"--bandwidth must be positive and have a unit, as in 1Gbit/s or 125MB/s, not '{bandwidth}'"
        ) from None


@click.group(cls=Group)
def command() -> None:
    """Import a graph, latency matrix or data partition.

    Each command reports what it drops, merges or renumbers.
    """


@command.command("topology", cls=Converter)
@file_argument
@out_option
@click.option("--directed/--undirected", default=None, help="How to read the edges. [from the file]")
@click.option("--header/--no-header", default=None, help="Whether the first line is a header. [from the file]")
@click.option(
    "--format",
    type=click.Choice(["edge-list", "matrix", "adjacency-list", "neighbour-list"]),
    help="Format of a text file. [if its shape allows only one]",
)
@click.option("--columns", nargs=2, metavar="FROM TO", help="Node columns of a table of edges. [from its header]")
@names_option
@click.option("--largest-component", is_flag=True, help="Drop the nodes outside the largest component.")
def convert_topology(file: Path, out: Path | None, **options: Any) -> None:
    """Convert a graph for --topology.

    FILE is an edge list, an adjacency matrix or list, a list of neighbours, GML or GraphML.
    """
    from skewbench.data.convert import topology  # NetworkX is slow to load

    out = _new_path(out, file, ".topology.txt")
    notes: list[str] = []
    with spinner("Converting the graph"):
        atomic_file.write_text(out, topology.convert(file, topology.Options(**options), notes), overwrite=False)
    _report(notes, ["--model", "mlp", "--topology", f"file:{out}"])


@command.command("network", cls=Converter)
@file_argument
@out_option
@click.option("--unit", type=click.Choice(["s", "ms", "us", "km"]), help="Latency unit; 200 km = 1 ms. [required]")
@click.option("--round-trip/--one-way", default=None, help="Round-trip times are halved. [required]")
@click.option("--bandwidth", metavar="RATE", help="Such as 1Gbit/s, for all links. [from a column]")
@click.option("--sites", nargs=2, metavar="FROM TO", help="Site columns of a table of links. [from its header]")
@click.option("--column", metavar="NAME", help="Latency column of a table of links or a graph.")
@click.option("--bandwidth-column", metavar="NAME", help="Its bandwidth column; --bandwidth fills the gaps.")
@click.option(
    "--bandwidth-unit", type=click.Choice(BANDWIDTH_UNITS), metavar="UNIT", help="Such as Mbit/s. [from the column]"
)
@click.option("--decimal-comma/--decimal-point", default=None, help="How to read 1,200. [from the other numbers]")
@names_option
@click.option("--header/--no-header", default=None, help="Whether a matrix starts with site names. [from the file]")
@click.option("--shortest-paths", is_flag=True, help="Route over other sites where a link is missing.")
def convert_network(file: Path, out: Path | None, shortest_paths: bool, **given: Any) -> None:
    """Convert latencies for --network.

    FILE is a square matrix (text, JSON or NumPy), a table with a row per link, GML or GraphML.
    """
    from skewbench.data.convert import links, network  # NetworkX is slow to load

    out = _new_path(out, file, ".network.csv")
    options = links.Options(**given)
    if options.unit is None or options.round_trip is None:
        example = [] if options.unit else ["--unit", "ms"]
        if not options.bandwidth and not links.may_have_bandwidths(file):
            example += ["--bandwidth", "1Gbit/s"]
        choices = [[*example, "--round-trip"], [*example, "--one-way"]] if options.round_trip is None else [example]
        raise reading.Ambiguous("it needs --unit, and --round-trip or --one-way; adjust the values below", *choices)
    if options.bandwidth is not None:
        _check_bandwidth(options.bandwidth)
    notes: list[str] = []
    with spinner("Converting the latencies"):
        graph = network.read_links(file, options, notes)
        network.fill_missing_links(graph, shortest_paths, notes)
        atomic_file.write_text(out, network.links_text(graph, options.bandwidth, notes), overwrite=False)
    _report(notes, ["--model", "mlp", "--network", f"file:{out}", "--workers", str(len(graph))])


@command.command("partition", cls=Converter)
@file_argument
@out_option
@click.option("--dataset", metavar="NAME", required=True, help="As in `skewbench train`; `own` for a task's data.")
@click.option("--data", type=click.Path(path_type=Path), help="The folder of the dataset.")
@click.option("--key", "keys", metavar="NAME", multiple=True, help="Key of the indices in a nested file. Repeatable.")
@click.option("--clients", metavar="REGEX", help="The keys that are clients. [all, if they are numbered]")
@click.option("--columns", nargs=2, metavar="SAMPLE CLIENT", help="Table columns, by name or zero-based index.")
@click.option("--one-based/--zero-based", default=None, help="The index of the first sample. [0 if it occurs]")
@click.option("--zero-padded", is_flag=True, help="Drop the zeros at the end of each list.")
@click.option("--allow-repeats", is_flag=True, help="Keep samples that are listed more than once.")
@names_option
@click.option("--renumbered-classes", is_flag=True, help="The file's labels number the dataset's classes differently.")
@click.option("--allow-pickle", is_flag=True, help="Load pickled objects. Only for files that you trust.")
def convert_partition(
    file: Path,
    out: Path | None,
    dataset: str,
    data: Path | None,
    keys: tuple[str, ...],
    allow_pickle: bool,
    **given: Any,
) -> None:
    """Convert lists of sample indices for --skew.

    FILE has a list for each client, or a row for each sample: CSV, JSON, a Python literal, .npy, .npz or .pkl.
    """
    out = _new_path(out, file, ".partition.h5")
    notes: list[str] = []
    with spinner("Converting the partition"):
        content, options = partition.read(file, allow_pickle, partition.Options(**given), notes)
        name, labels = partition.read_labels(dataset, data)
        shards = partition.convert(content, keys, labels, options, notes)
        published_splits.write_shards(out, shards, labels, dataset=name, spec="converted", seed=0)
    model = ["--task", "TASK.py"] if labels is None else ["--model", "mlp", "--dataset", dataset]
    folder = ["--data", str(data)] if data else []
    _report(notes, [*model, *folder, "--workers", str(len(shards)), "--skew", f"file:{out}"])
