"""One small table with a title and notes, rendered as terminal text, Markdown, LaTeX or CSV.

Bytes and times in tables are formatted here too.
"""

from __future__ import annotations

import collections
import csv
import io
import textwrap
from collections.abc import Callable, Iterable
from dataclasses import replace

import rich.console
import rich.table

from skewbench import names
from skewbench.report.block import Block
from skewbench.report.escaping import markdown_note, markdown_text, spreadsheet_cell
from skewbench.report.latex import as_latex

WIDTH = 80
FORMATS = ("text", "markdown", "latex", "csv")  # what commands offer as --format
MAX_NAMES = 3  # in a sentence
GAP = 2  # spaces between two columns of text
TIME_UNITS = {"s": 1, "ms": 1e-3, "us": 1e-6}


def trimmed(blocks: list[Block], columns: str = "", no_notes: bool = False) -> list[Block]:
    """Applies --columns and --no-notes. Raises Error for a column that none of the tables has."""
    if columns:
        known = {name for one in blocks for column in range(len(one.header)) for name in one.column_names(column)}
        wanted = [names.choose("column", name.strip(), known - {""}) for name in columns.split(",")]
        blocks = [block.with_named_columns(wanted) for block in blocks]
    if no_notes:
        blocks = [replace(block, notes=[note for note in block.notes if block.is_warning(note)]) for block in blocks]
    return blocks


def render(block: Block, format: str = "text") -> str:
    """Returns the table in one of FORMATS, without a final newline. CSV has warnings, but no title or notes."""
    renderers: dict[str, Callable[[Block], str]] = {
        "text": as_text,
        "markdown": as_markdown,
        "latex": as_latex,
        "csv": as_csv,
    }
    return renderers[format](block)


def show(*parts: Block | str, format: str = "text") -> None:
    """Prints tables and ready texts, with an empty line between them."""
    text = "\n\n".join(part if isinstance(part, str) else render(part, format) for part in parts)
    print(text, flush=True)


def bytes_text(count: float) -> str:
    """Formats bytes in decimal units with three digits, such as 1.23 MB."""
    for unit in ("B", "kB", "MB", "GB"):
        if abs(count) < 999.5:
            return f"{count:.3g} {unit}"
        count /= 1000
    return f"{count:.3g} TB"


def bandwidth_text(bytes_per_second: float) -> str:
    """Formats a link's bandwidth in bits, with three digits: 9.81 Mbit/s."""
    return bytes_text(8 * bytes_per_second).replace("B", "bit/s")


def time_text(seconds: float) -> str:
    """Formats a time with three digits: 4.04 ms."""
    if seconds == 0:
        return "0 s"
    unit = next((name for name, size in TIME_UNITS.items() if seconds >= 0.9995 * size), "us")
    value = seconds / TIME_UNITS[unit]
    if value < 9.995:
        return f"{value:.2f} {unit}"
    if value < 99.95:
        return f"{value:.1f} {unit}"
    return f"{value:.0f} {unit}"


def unique(texts: Iterable[str], separator: str = ", ") -> str:
    """Joins texts in their order, each one once."""
    return separator.join(dict.fromkeys(texts))


def listed(names: list[str]) -> str:
    """Returns "A", "A and B", or "A, B and 5 others"."""
    if len(names) > MAX_NAMES:
        names = [*names[: MAX_NAMES - 1], f"{len(names) - MAX_NAMES + 1} others"]
    return f"{', '.join(names[:-1])} and {names[-1]}" if len(names) > 1 else names[0]


def wrap(text: str, head: str = "", width: int = WIDTH) -> str:
    """Breaks a text into lines, never within a word or path. The lines after the first are indented like `head`."""
    indent = " " * len(head)
    return textwrap.fill(
        text, width, initial_indent=head, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def as_text(block: Block, width: int = WIDTH) -> str:
    """Returns plain text. A table wider than `width` is cut into parts, each of which repeats the labels."""
    parts = []
    for heading, group in _by_group(block):
        for part in _cut(group, width):
            parts.append(heading + _text_part(part))
    if block.title:
        parts.insert(0, wrap(block.title, width=width))
    notes = [wrap(note, "- ", width) for note in block.notes]
    return "\n".join(["\n\n".join(parts), *notes])


def _by_group(block: Block) -> list[tuple[str, Block]]:
    """Returns a heading and a table for each group of columns."""
    if not block.groups():
        return [("", block)]
    columns = collections.defaultdict(list)
    for column in range(block.labels, len(block.header)):
        group = str(block.header[column]).rpartition(": ")[0]
        columns[f"{group}:\n" if group else ""].append(column)
    plain = Block("", block.names(), block.rows, block.labels)
    return [(heading, plain.with_columns([*range(block.labels), *members])) for heading, members in columns.items()]


def _cut(block: Block, width: int) -> list[Block]:
    widths = [GAP + max(len(str(cell)) for cell in column) for column in zip(block.header, *block.rows)]
    room = width + GAP - sum(widths[: block.labels])
    if block.labels > 2 and max(widths[block.labels :], default=0) > room:
        return _cut(_numbered(block), width)

    parts: list[list[int]] = [[]]
    for column in range(block.labels, len(widths)):
        if parts[-1] and sum(widths[other] for other in [*parts[-1], column]) > room:
            parts.append([])
        parts[-1].append(column)
    return [block.with_columns([*range(block.labels), *part]) for part in parts]


def _numbered(block: Block) -> Block:
    """For labels that are too wide to repeat: only a row number and the first label stay in front."""

    def reordered(cells: list) -> list:
        return [cells[0], *cells[block.labels :], *cells[1 : block.labels]]

    rows = [[number, *reordered(row)] for number, row in enumerate(block.rows, 1)]
    return Block("", ["#", *reordered(block.header)], rows, labels=2)


def _text_part(block: Block) -> str:
    table = rich.table.Table(box=None, pad_edge=False)
    for column, name in enumerate(block.header):
        table.add_column(str(name), justify="left" if column < block.labels else "right")
    for row in block.rows:
        table.add_row(*map(str, row))
    # The console is wide and plain, so that the text is the same on every terminal and no number is cut.
    output = io.StringIO()
    console = rich.console.Console(file=output, width=10_000, height=25, color_system=None, markup=False, emoji=False)
    console.print(table)
    return "\n".join(line.rstrip() for line in output.getvalue().splitlines())


def as_markdown(block: Block) -> str:
    """Returns a GitHub table, with the title in bold and the notes as a list."""

    def line(cells: list) -> str:
        return "| " + " | ".join(markdown_text(cell, "|") for cell in cells) + " |"

    block = block.worded()
    rule = "|" + "---|" * block.labels + "--:|" * (len(block.header) - block.labels)
    parts = ["\n".join([line(block.header), rule, *map(line, block.rows)])]
    if block.title:
        parts.insert(0, f"**{markdown_text(block.title.strip(), '*')}**")
    if block.notes:
        parts.append("\n".join(f"- {markdown_note(note)}" for note in block.notes))
    return "\n\n".join(parts)


def as_csv(block: Block) -> str:
    """Returns the header and the rows, with a last column `warning` if any row has one."""
    header, rows = [block.csv_headers.get(name, name) for name in block.header], block.rows
    if block.warnings:
        header.append("warning")
        rows = [[*row, unique(block.warnings.get(index, []), "; ")] for index, row in enumerate(rows)]
    return "\n".join(map(_csv_line, [header, *rows]))


def _csv_line(cells: list) -> str:
    output = io.StringIO()
    csv.writer(output).writerow(map(spreadsheet_cell, cells))  # it quotes only the characters of its own line end
    return output.getvalue().removesuffix("\r\n")
