"""One small table with a title and notes. layout.py renders it."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace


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
    legends: dict[str, str] = field(default_factory=dict)  # {note: header}, for notes that explain only one column
    best: set[tuple[int, int]] = field(default_factory=set)  # (row, column) of the cells that LaTeX sets in bold
    name: str = ""  # for the LaTeX label; the default is the title
    setting: str = ""  # what all rows share, for the LaTeX caption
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

    def with_columns(self, columns: Iterable[int]) -> Block:
        """Returns the table with these columns, which must be in their order."""
        kept = list(columns)
        return replace(
            self,
            header=[self.header[column] for column in kept],
            rows=[[row[column] for column in kept] for row in self.rows],
            labels=sum(column < self.labels for column in kept),
            best={(row, kept.index(column)) for row, column in self.best if column in kept},
        )

    def with_named_columns(self, wanted: Collection[str]) -> Block:
        """Returns the labels and the columns of these names. If one group is left, the title names it."""
        others = range(self.labels, len(self.header))
        named = [column for column in others if not set(wanted).isdisjoint(self.column_names(column))]
        block = self.with_columns([*range(self.labels), *named])
        block.notes = [note for note in self.notes if note not in self.legends or self.legends[note] in block.header]
        groups = [group for group, _ in block.groups() if group]
        if len(groups) == 1 and all(": " in name for name in block.header[self.labels :]):
            words = block.worded()
            title = f"{self.title} ({groups[0]})"
            block.in_words = self.in_words | dict(zip(block.names(), words.names()))
            block.in_words[title] = f"{words.title} ({groups[0]})"
            block.csv_headers = {name: self.csv_headers.get(old, old) for name, old in zip(block.names(), block.header)}
            block.title, block.header = title, block.names()
        return block
