"""`skewbench list`: the available algorithms, topologies, models and other components."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, field

import click
from rich import box
from rich.console import Console
from rich.table import Table
from rich.text import Text

from skewbench import Error, names
from skewbench.sweep import driver


@dataclass
class Kind:
    """A category of components, such as algorithms."""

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


@dataclass
class Entry:
    """A name, with its description and those of its parameters."""

    key: str
    name: str
    description: str
    algorithm: str  # that a method uses
    paper: str = ""  # a link
    parameters: dict[str, driver.Listed] = field(default_factory=dict)

    @property
    def bare_name(self) -> str:
        """The name without its argument: "label" for "label:PERCENT"."""
        return re.split(r"[:\[]", self.name)[0]


def read_entries() -> list[Entry]:
    """Returns the driver's names, each with its paper and parameters."""
    entries: list[Entry] = []
    for each in driver.listed():
        if each.kind == "parameter":  # below its owner
            entries[-1].parameters[each.name.partition(":")[2]] = each
        elif each.kind == "paper":
            entries[-1].paper = each.description
        elif each.kind != "option":
            entries.append(Entry(each.kind, each.name, each.description, each.owner))
    return entries


def overview(entries: list[Entry]) -> Table:
    """Returns a table with the bare names of the common kinds."""
    table = Table(box=None, show_header=False, pad_edge=False, padding=(0, 1, 1, 1))
    table.add_column(style="bold")
    for title, kind in KINDS.items():
        if kind.in_overview:
            table.add_row(title, ", ".join(entry.bare_name for entry in entries if entry.key == kind.key))
    return table


def summaries(entries: list[Entry]) -> Table:
    """Returns a table of names and descriptions."""
    table = Table(box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False)
    table.add_column("name", overflow="fold", max_width=34, style="bold")
    table.add_column("description", overflow="fold")
    for entry in entries:
        table.add_row(entry.name, entry.description)
    return table


def parameters(entry: Entry) -> Table:
    """Returns a table of an entry's parameters, with their defaults and ranges."""
    table = Table(box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False)
    table.add_column("parameter and default", overflow="fold")
    table.add_column("meaning", overflow="fold")
    for name, parameter in entry.parameters.items():
        table.add_row(f"{name}={parameter.default}", f"{parameter.description}; in {parameter.range}")
    return table


def find(typed: str, entries: list[Entry], what: str) -> list[Entry]:
    """Returns the entries that match a name, ignoring case and punctuation. Raises Error if there is none."""
    wanted = names.plain(typed.partition(":")[0])
    found = [entry for entry in entries if names.plain(entry.bare_name) == wanted]
    if found:
        return found
    hint = names.nearest(typed, [*(entry.bare_name for entry in entries), *KINDS])
    advice = f"did you mean '{hint}'?" if hint else "`skewbench list` shows the known ones"
    raise Error(f"'{typed}' is not {what}; {advice}")


def explain(console: Console, entry: Entry, entries: list[Entry]) -> None:
    """Prints one name: what it is, its paper, how to choose it, and its parameters."""
    if entry.key == "method":
        console.print(f"{entry.name} is {entry.description}\n")
        entry = next(other for other in entries if (other.key, other.name) == ("algorithm", entry.algorithm))
    kind = next(kind for kind in KINDS.values() if kind.key == entry.key)
    console.print(Text.assemble((entry.name, "bold"), f": {entry.description}"))
    if entry.paper:
        console.print(f"Paper: {entry.paper}", overflow="fold")
    console.print(f"Usage: {kind.usage.replace('NAME', entry.name, 1)}")
    if entry.parameters:
        console.print()
        console.print(parameters(entry))


def print_overview(console: Console, entries: list[Entry]) -> None:
    """Prints the bare names, and how to learn more."""
    others = [title for title in KINDS if not KINDS[title].in_overview]
    console.print(overview(entries))
    console.print(f"\nFurther kinds: {', '.join(others)}")
    console.print("Describe a kind:  skewbench list algorithms")
    console.print("Explain one name: skewbench list relaysgd")


@click.command(epilog=f"KIND is one of {', '.join(KINDS)}.")
@click.argument("first", required=False, metavar="[KIND]")
@click.argument("second", required=False, metavar="[NAME]")
def command(first: str | None, second: str | None) -> None:
    """List the names that `skewbench train` and sweep files accept.

    \b
        skewbench list               all names
        skewbench list algorithms    each name of a kind, with a description
        skewbench list relaysgd      one name, with its paper and parameters
    """
    console = Console(markup=False, highlight=False, emoji=False)
    entries = read_entries()
    if first is None:
        print_overview(console, entries)
        return
    titles = {word: title for title, kind in KINDS.items() for word in (title, kind.key)}
    if first.lower() not in titles and second is None:
        found = find(first, entries, "a known name")
    else:
        title = titles[names.choose("kind", first, titles)]
        members = [entry for entry in entries if entry.key == KINDS[title].key]
        if second is None:
            console.print(f"{title.capitalize()}: {KINDS[title].usage}\n")
            console.print(summaries(members))
            console.print(f"\nMore on one name: skewbench list {shlex.quote(members[0].bare_name)}")
            return
        found = find(second, members, f"among the {title}")
    for number, entry in enumerate(found):
        if number > 0:
            console.print()
        explain(console, entry, entries)
