"""`skewbench list`: the names that the driver knows, as tables."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

import click
from rich import box
from rich.console import Console
from rich.table import Table
from rich.text import Text

from skewbench import paths
from skewbench.jobs.run import launch


@dataclass
class Kind:
    """A kind of name."""

    key: str  # the first column of `train --list`
    usage: str
    in_overview: bool = True


KINDS = {
    "algorithms": Kind("algorithm", "--algorithm NAME[:KEY=VALUE,...]"),
    "methods": Kind("method", "names from the literature, and the options that give them"),
    "topologies": Kind("topology", "--topology NAME"),
    "skews": Kind("skew", "--skew NAME"),
    "codecs": Kind("codec", "--codec NAME[:KEY=VALUE,...]"),
    "networks": Kind("network", "--network NAME"),
    "models": Kind("model", "--model NAME"),
    "norms": Kind("norm", "--norm NAME"),
    "datasets": Kind("dataset", "--dataset NAME"),
    "weights": Kind("weights", "--weights NAME", in_overview=False),
    "transports": Kind("exchange", "--exchange NAME", in_overview=False),
    "kernels": Kind("operation", "--device cuda --kernels hand:NAME=VERSION,...", in_overview=False),
}
PARAMETER = re.compile(r"(?P<help>.*) \(default: (?P<default>.*?), in (?P<range>.*)\)")


@dataclass
class Entry:
    """A name, with its description and those of its parameters."""

    key: str
    name: str
    description: str
    parameters: dict[str, str] = field(default_factory=dict)


def read_entries() -> list[Entry]:
    """Asks the driver for all names."""
    listing = launch.output(paths.program("train"), "--list")
    entries = []
    for line in listing.splitlines():
        key, name, description = line.split("\t")
        if key == "parameter":  # OWNER:NAME, below its owner
            entries[-1].parameters[name.partition(":")[2]] = description
        else:
            entries.append(Entry(key, name, description))
    return entries


def overview(entries: list[Entry]) -> Table:
    """Returns a table with the bare names of the common kinds."""
    table = Table(box=None, show_header=False, pad_edge=False, padding=(0, 1, 1, 1))
    table.add_column(style="bold")
    for title, kind in KINDS.items():
        if kind.in_overview:
            names = [re.split(r"[:\[]", entry.name)[0] for entry in entries if entry.key == kind.key]
            table.add_row(title, ", ".join(names))
    return table


def details(entries: list[Entry]) -> Table:
    """Returns a table of names and descriptions. Parameters follow their name, with their defaults."""
    table = Table(box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False)
    table.add_column("name", overflow="fold", max_width=33)
    table.add_column("description", overflow="fold")
    has_parameters = any(entry.parameters for entry in entries)
    for entry in entries:
        if has_parameters and table.row_count:
            table.add_row()
        table.add_row(Text(entry.name, "bold"), entry.description)
        for name, description in entry.parameters.items():
            parts = PARAMETER.fullmatch(description)
            table.add_row(f"  {name}={parts['default']}", f"{parts['help']}; in {parts['range']}")
    return table


@click.command(epilog=f"KIND is one of {', '.join(KINDS)}.")
@click.argument("kind", required=False, type=click.Choice(list(KINDS)), metavar="[KIND]")
def command(kind: str | None) -> None:
    """List the names that `skewbench train` and sweep files accept.

    Without KIND, shows the names alone. With KIND, describes each name and its parameters.
    """
    console = Console(markup=False, highlight=False, emoji=False)
    entries = read_entries()
    if kind is None:
        others = [title for title in KINDS if not KINDS[title].in_overview]
        console.print(overview(entries))
        console.print(f"\nDescriptions and parameters: skewbench list KIND\nFurther kinds: {', '.join(others)}")
        console.print("Example: skewbench train --algorithm relaysgd --topology chain --skew label:100")
        return
    console.print(f"{kind.capitalize()}: {KINDS[kind].usage}\n")
    console.print(details([entry for entry in entries if entry.key == KINDS[kind].key]))
