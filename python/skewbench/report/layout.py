"""One small table with a title and notes, rendered as terminal text, Markdown, LaTeX or CSV.

Bytes and times in tables are formatted here too.
"""

from __future__ import annotations

import collections
import csv
import io
import itertools
import re
import textwrap
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field, replace

import rich.console
import rich.table

from skewbench import names
from skewbench.report.escaping import markdown_note, markdown_text, spreadsheet_cell

WIDTH = 80
FORMATS = ("text", "markdown", "latex", "csv")  # what commands offer as --format
MAX_NAMES = 3  # in a sentence
GAP = 2  # spaces between two columns of text
TIME_UNITS = {"s": 1, "ms": 1e-3, "us": 1e-6}

LATEX = {
    **{character: "\\" + character for character in "&%$#_{}"},
    "\\": r"\textbackslash{}",
    "~": r"\textasciitilde{}",
    "^": r"\textasciicircum{}",
    "<": "$<$",
    ">": "$>$",
    "|": "$|$",
    "[": "{[}",  # after the end of a row, LaTeX takes [ and * for arguments
    "*": "{*}",
    "±": r"$\pm$",
    "×": r"$\times$",
    "·": r"$\cdot$",
    "−": "$-$",
    "≤": r"$\le$",
    "≥": r"$\ge$",
    "≈": r"$\approx$",
    "→": r"$\to$",
    "↑": r"$\uparrow$",
    "↓": r"$\downarrow$",
    "†": r"\dag{}",
    "‡": r"\ddag{}",
    "²": "$^2$",
    "α": r"$\alpha$",
    "ζ": r"$\zeta$",
    "θ": r"$\theta$",
    "µ": r"$\mu$",
}
# {pattern of a column's name: its heading in LaTeX}
LATEX_HEADINGS = {
    "iid": "IID",
    "alpha": "α",
    r"zeta\^2": "ζ²",
    "lr": "learning rate",
    "lr-schedule": "learning rate schedule",
    "batch": "batch size",
    "norm": "normalisation",
}


@dataclass
class Block:
    """A table. Its first `labels` columns name a row and are set flush left; the others are set flush right.

    Neighbouring headers of the form `group: name` share a heading, except in Markdown and CSV.
    """

    title: str
    header: list[str]
    rows: list[list]
    labels: int = 1
    notes: list[str] = field(default_factory=list)
    best: set[tuple[int, int]] = field(default_factory=set)  # (row, column) of the cells that LaTeX sets in bold
    name: str = ""  # for the LaTeX label; the default is the title
    # CSV has no notes. It has a last column with these warnings, by row, and these headers where notes explain one.
    warnings: dict[int, list[str]] = field(default_factory=dict)
    csv_headers: dict[str, str] = field(default_factory=dict)
    # Markdown, LaTeX and HTML have these texts in place of a title, header or note that names a value of --skew.
    in_words: dict[str, str] = field(default_factory=dict)

    def warn(self, texts: Iterable[str], rows: Iterable[int] | None = None) -> None:
        """Adds warnings to the CSV of some rows, or of all."""
        for text, row in itertools.product(texts, range(len(self.rows)) if rows is None else rows):
            self.warnings.setdefault(row, []).append(text)

    def is_warning(self, note: str) -> bool:
        """Returns whether a note is one of the warnings that even CSV keeps."""
        texts = {text for row in self.warnings.values() for text in row}
        return any(note.removeprefix("WARNING: ").startswith(text) for text in texts)

    def groups(self) -> list[tuple[str, int]]:
        """Returns the shared headings with the number of columns below each, or nothing if there are none."""
        groups = [str(name).rpartition(": ")[0] for name in self.header]
        if not any(groups):
            return []
        return [(group, len(list(members))) for group, members in itertools.groupby(groups)]

    def names(self) -> list[str]:
        """Returns the headers without their groups."""
        return [str(name).rpartition(": ")[2] for name in self.header]

    def worded(self) -> Block:
        """Returns the table with the texts of `in_words`."""
        title, *notes = [self.in_words.get(text, text) for text in [self.title, *self.notes]]
        return replace(self, title=title, header=[self.in_words.get(name, name) for name in self.header], notes=notes)

    def column_names(self, column: int) -> list[str]:
        """Returns the names that select a column: its group if it has one, its own name, and both together."""
        header = str(self.header[column])
        group, _, name = header.rpartition(": ")
        return [group, name, header] if group else [name]

    def with_columns(self, wanted: Collection[str]) -> Block:
        """Returns the labels and the columns of these names. If one group is left, the title names it."""
        others = range(self.labels, len(self.header))
        kept = [*range(self.labels), *(column for column in others if set(self.column_names(column)) & {*wanted})]
        block = replace(
            self,
            header=[self.header[column] for column in kept],
            rows=[[row[column] for column in kept] for row in self.rows],
            best={(row, kept.index(column)) for row, column in self.best if column in kept},
        )
        groups = [group for group, _ in block.groups() if group]
        if len(groups) == 1 and all(": " in name for name in block.header[self.labels :]):
            words = block.worded()
            title = f"{self.title} ({groups[0]})"
            block.in_words = self.in_words | dict(zip(block.names(), words.names()))
            block.in_words[title] = f"{words.title} ({groups[0]})"
            block.csv_headers = {name: self.csv_headers.get(old, old) for name, old in zip(block.names(), block.header)}
            block.title, block.header = title, block.names()
        return block


def trimmed(blocks: list[Block], columns: str = "", no_notes: bool = False) -> list[Block]:
    """Applies --columns and --no-notes. Raises Error for a column that none of the tables has."""
    if columns:
        known = {name for one in blocks for column in range(len(one.header)) for name in one.column_names(column)}
        wanted = [names.choose("column", name.strip(), known - {""}) for name in columns.split(",")]
        blocks = [block.with_columns(wanted) for block in blocks]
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
    return [(heading, _select(plain, members)) for heading, members in columns.items()]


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
    return [_select(block, part) for part in parts]


def _numbered(block: Block) -> Block:
    """For labels that are too wide to repeat: only a row number and the first label stay in front."""

    def reordered(cells: list) -> list:
        return [cells[0], *cells[block.labels :], *cells[1 : block.labels]]

    rows = [[number, *reordered(row)] for number, row in enumerate(block.rows, 1)]
    return Block("", ["#", *reordered(block.header)], rows, labels=2)


def _select(block: Block, columns: list[int]) -> Block:
    """Returns the labels and the given other columns."""
    kept = [*range(block.labels), *columns]
    header = [block.header[column] for column in kept]
    rows = [[row[column] for column in kept] for row in block.rows]
    return Block("", header, rows, block.labels)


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


def as_latex(block: Block) -> str:
    """Returns a `table` environment for booktabs and graphicx, with the title as caption. A wide table shrinks."""
    block = block.worded()
    lines = [r"\begin{table}", r"\centering"]
    label = "-".join(re.findall("[a-z0-9]+", (block.name or block.title or " ".join(block.names())).lower()))
    lines += [rf"\caption{{{_escape_latex(block.title)}}}", rf"\label{{tab:{label}}}"]
    alignment = "l" * block.labels + "r" * (len(block.header) - block.labels)
    lines.append(r"\resizebox{\ifdim\width>\linewidth\linewidth\else\width\fi}{!}{%")
    lines += [rf"\begin{{tabular}}{{{alignment}}}", r"\toprule"]
    if block.groups():
        groups = [rf"\multicolumn{{{count}}}{{c}}{{{_escape_latex(group)}}}" for group, count in block.groups()]
        lines.append(" & ".join(groups) + r" \\")
    lines += [" & ".join(map(_latex_heading, block.names())) + r" \\", r"\midrule"]
    lines += [_latex_row(block, row) for row in range(len(block.rows))]
    lines += [r"\bottomrule", r"\end{tabular}}"]
    if block.best:
        lines.append(r"\par{\footnotesize bold: the best value for a task and worker count; no significance test\par}")
    lines += [rf"\par{{\footnotesize {_escape_latex(note)}\par}}" for note in block.notes]
    return "\n".join([*lines, r"\end{table}"])


def _escape_latex(text: object) -> str:
    escaped = "".join(LATEX.get(character, character) for character in str(text))
    return escaped.replace("--", "-{}-")  # LaTeX would join an option's hyphens into a dash


def _latex_heading(name: str) -> str:
    for pattern, heading in LATEX_HEADINGS.items():
        match = re.fullmatch(pattern, name)
        if match:
            return _escape_latex(match.expand(heading))
    return _escape_latex(name)


def _latex_row(block: Block, row: int) -> str:
    cells = []
    for column, value in enumerate(block.rows[row]):
        text = _escape_latex(value)
        cells.append(rf"\textbf{{{text}}}" if (row, column) in block.best else text)
    return " & ".join(cells) + r" \\"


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
