"""Sets a table in LaTeX, so that it fits one column of a two-column paper.

A table that is too wide is rearranged, and loses nothing. Its headings and labels are broken into lines, a label that
follows from another becomes a note, the first labels become a line above their rows, and the columns are cut
into parts.
"""

from __future__ import annotations

import collections
import itertools
import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from skewbench.report import latex_text
from skewbench.report.block import Block
from skewbench.report.latex_text import escape, width

# In points. The class `article` has the narrowest column of the common ones, and the shortest.
COLUMN = 229.5
ROOM = COLUMN / 0.9  # a table may shrink from 8 points to 7.2
GAP = 6  # between two columns
PAGE_LINES = 54  # of a table and its notes, below the caption
LABEL_WIDTHS = range(200, 54, -5)  # at which labels may be broken into lines
MAX_NOTED_VALUES = 4  # of a label that becomes a note
BOLD_NOTE = "bold: the best value for a task and worker count; no significance test"
HEADINGS = {
    "iid": "IID",
    "alpha": "α",
    "zeta^2": "ζ²",
    "lr": "learning rate",
    "lr-schedule": "learning rate schedule",
    "batch": "batch size",
}
SELF_EXPLAINING = ("method", "topology")  # labels whose values need no heading in a line above their rows


@dataclass
class Arrangement:
    """A table whose first `lifted` labels stand in a line above their rows, and whose other columns are in `parts`."""

    block: Block
    lifted: int
    parts: list[list[int]]
    broken: dict[int, float] = field(default_factory=dict)  # the labels that are broken into lines, and their widths

    def column_width(self, column: int) -> float:
        return self.broken.get(column) or _column_width(self.block, column)

    def width(self, part: list[int]) -> float:
        return sum(self.column_width(column) + GAP for column in part) - GAP

    def row_lines(self, row: int) -> int:
        cells = [latex_text.lines(str(self.block.rows[row][column]), room) for column, room in self.broken.items()]
        return max(map(len, cells), default=1)

    def lifted_text(self, row: int) -> str:
        texts: list[str] = []
        for name, value in zip(self.block.names()[: self.lifted], self.block.rows[row]):
            value = re.sub(r"^(\d+)steps$", r"\1 steps", str(value))
            is_clear = not texts or name in SELF_EXPLAINING or value.endswith(" steps")
            if name == "norm" and value:
                texts.append(f"{'no' if value == 'none' else value.removesuffix('_norm')} norm")
            elif value:
                texts.append(value if is_clear else f"{_heading(name)} {value}")
        return ", ".join(texts)

    def sections(self) -> list[tuple[str, list[int]]]:
        """Returns each line of lifted labels, with its rows."""
        return [(text, list(rows)) for text, rows in itertools.groupby(range(len(self.block.rows)), self.lifted_text)]

    @property
    def height(self) -> float:
        """The number of lines, roughly."""
        body = sum(_line_count(text) + sum(map(self.row_lines, rows)) for text, rows in self.sections())
        return len(self.parts) * (3 + body) + sum(map(_line_count, self.block.notes))


def as_latex(block: Block) -> str:
    """Returns a `table` environment for booktabs and graphicx, or several if one page is too short."""
    block = block.worded()
    if block.best:
        block = replace(block, notes=[BOLD_NOTE, *block.notes])
    arrangement = min(_arrangements(block), key=_cost)
    label = "-".join(re.findall("[a-z0-9]+", (block.name or block.title or " ".join(block.names())).lower()))
    caption = latex_text.paragraph(". ".join(filter(None, [block.title, block.setting])))
    pages = _pages(arrangement)
    floats = []
    for number, tabulars in enumerate(pages):
        lines = [r"\begin{table}", r"\centering"]
        if number == 0:
            lines += [rf"\caption{{{caption}}}", rf"\label{{tab:{label}}}"]
        else:
            lines.append(rf"\caption{{Table~\ref{{tab:{label}}}, continued. {caption}}}")
        is_last = number == len(pages) - 1
        notes = arrangement.block.notes if is_last else ["continued in the next table, which has the notes"]
        floats.append("\n".join([*lines, *_box(tabulars, notes), r"\end{table}"]))
    return "\n\n".join(floats)


def _box(tabulars: list[str], notes: list[str]) -> list[str]:
    """The notes share a box with the numbers, so that they shrink alike if the paper's font is wider."""
    pieces = list(tabulars)
    if notes:
        texts = "\n".join(rf"\hangindent=1em {latex_text.note(note)}\par" for note in notes)
        pieces.append(f"\\parbox{{\\linewidth}}{{\\raggedright\\smallskip\n{texts}}}")
    return [
        rf"\smallskip\footnotesize\setlength{{\tabcolsep}}{{{GAP / 2:g}pt}}",
        r"\resizebox{\ifdim\width>\linewidth\linewidth\else\width\fi}{!}{\begin{tabular}{@{}c@{}}",
        " \\\\\n".join(pieces),
        r"\end{tabular}}",
    ]


def _cost(arrangement: Arrangement) -> tuple:
    """Prefers one that fits, then the one closest to the plain table, and then the shortest."""
    needed = max(ROOM, *map(arrangement.width, arrangement.parts))
    if arrangement.lifted or len(arrangement.parts) > 1:
        return needed, True, arrangement.height
    return needed, False, bool(arrangement.broken), -arrangement.block.labels


def _arrangements(block: Block) -> Iterator[Arrangement]:
    for variant in _with_fewer_labels(block):
        yield _with_broken_labels(variant)
        for lifted in range(min(variant.labels, len(variant.header) - 1) + 1):
            yield Arrangement(variant, lifted, _parts(variant, lifted))


def _with_broken_labels(block: Block) -> Arrangement:
    """Returns the whole table, with its labels as wide as they can be."""
    columns = list(range(len(block.header)))
    natural = [_column_width(block, column) for column in columns]
    narrowest = []
    for texts in list(zip(map(_heading, block.names()), *block.rows))[: block.labels]:
        narrowest.append(max(width(word) for text in texts for word in latex_text.lines(str(text), 0)))
    for room in LABEL_WIDTHS:
        broken = {column: max(room, least) for column, least in enumerate(narrowest) if natural[column] > room}
        if sum(broken.get(column, natural[column]) + GAP for column in columns) - GAP <= ROOM:
            break
    return Arrangement(block, 0, [columns], broken)


def _with_fewer_labels(block: Block) -> Iterator[Block]:
    """Yields the table, and again each time that one more of its labels has become a note, the widest first."""
    yield block
    for column in sorted(range(1, block.labels), key=lambda column: -_column_width(block, column)):
        notes = filter(None, (_label_as_note(block, column, source) for source in range(column)))
        if note := min(notes, key=len, default=""):
            rest = block.with_columns(other for other in range(len(block.header)) if other != column)
            yield from _with_fewer_labels(replace(rest, notes=[note, *block.notes]))
            return


def _label_as_note(block: Block, column: int, source: int) -> str:
    """Returns a note such as "codec: sign for CHOCO-SGD; otherwise none", if the label `source` decides `column`."""
    pairs = dict.fromkeys((str(row[source]), str(row[column])) for row in block.rows)
    keys = collections.defaultdict(list)
    for key, value in pairs:
        keys[value].append(key)
    is_decided = len({key for key, _ in pairs}) == len(pairs) < len(block.rows)
    if not is_decided or not 1 < len(keys) <= MAX_NOTED_VALUES:
        return ""
    names = block.names()
    prefix = "" if names[source] in SELF_EXPLAINING else f"{_heading(names[source])} "
    *values, usual = sorted(keys, key=lambda value: len(keys[value]))
    texts = [f"{value or 'not set'} for {prefix}{', '.join(keys[value])}" for value in values]
    return f"{_heading(names[column])}: {'; '.join(texts)}; otherwise {usual or 'not set'}"


def _parts(block: Block, lifted: int) -> list[list[int]]:
    """Cuts the columns into parts that fit, between groups if it can. Each part repeats the labels."""
    labels = list(range(lifted, block.labels))
    others = range(block.labels, len(block.header))
    parts = [list(labels)]
    for _, members in itertools.groupby(others, lambda column: str(block.header[column]).rpartition(": ")[0]):
        group = list(members)
        for added in [group, *([column] for column in group[1:])]:
            if parts[-1] != labels and _width(block, parts[-1] + added) > ROOM:
                parts.append(list(labels))
            parts[-1].append(added[0])
    return parts


def _heading(name: str) -> str:
    return HEADINGS.get(name, name)


def _column_width(block: Block, column: int) -> float:
    """Returns the width of a column whose heading is broken after each word."""
    widths = list(map(width, latex_text.lines(_heading(block.names()[column]), 0)))
    for index, row in enumerate(block.rows):
        widths.append(width(row[column]) * (latex_text.BOLD if (index, column) in block.best else 1))
    return max(widths)


def _width(block: Block, columns: list[int]) -> float:
    return sum(_column_width(block, column) + GAP for column in columns) - GAP


def _line_count(text: str) -> int:
    return math.ceil(width(text) / COLUMN)


def _pages(arrangement: Arrangement) -> list[list[str]]:
    """Returns the tabulars of each float. A float ends between two sections if it can."""
    count = math.ceil(arrangement.height / PAGE_LINES)
    note_lines = sum(map(_line_count, arrangement.block.notes))
    limit = PAGE_LINES if count == 1 else min(PAGE_LINES - note_lines, arrangement.height / count + 4)
    limit = max(limit, PAGE_LINES / 3)  # even if the notes fill a page
    pages: list[list[str]] = [[]]
    used = 0
    for part in arrangement.parts:
        sections: list[tuple[str, list[int]]] = []
        used += 3
        for text, all_rows in arrangement.sections():
            size = int(limit / 2) if text else 1
            for rows in (all_rows[start : start + size] for start in range(0, len(all_rows), size)):
                needed = _line_count(text) + sum(map(arrangement.row_lines, rows))
                if count > 1 and used + needed > limit:
                    pages[-1] += [_tabular(arrangement, part, sections)] if sections else []
                    pages.append([])
                    sections, used = [], 3
                sections.append((text, rows))
                used += needed
        pages[-1].append(_tabular(arrangement, part, sections))
    return list(filter(None, pages))


def _tabular(arrangement: Arrangement, columns: list[int], sections: list[tuple[str, list[int]]]) -> str:
    block = arrangement.block.with_columns(columns)
    alignment = "l" * block.labels + "r" * (len(columns) - block.labels)
    spare = max(COLUMN - arrangement.width(columns), 0) / len(columns)
    gap = ""
    if arrangement.lifted:  # its lines may fill the width, and the last column alone would then take the rest
        gap, spare = rf"@{{\hspace{{{GAP + spare * len(columns) / max(len(columns) - 1, 1):.1f}pt}}}}", 0
    lines = [rf"\begin{{tabular}}{{@{{}}{gap.join(alignment)}@{{}}}}", r"\toprule"]
    if block.groups():
        lines.append(_row([rf"\multicolumn{{{count}}}{{c}}{{{escape(group)}}}" for group, count in block.groups()]))
    headings = []
    for column, name in enumerate(block.names()):
        texts = latex_text.lines(_heading(name), arrangement.column_width(columns[column]) + spare)
        stacked = r"\\".join(rf"{escape(text)}\vphantom{{ly}}" for text in texts)
        headings.append(escape(texts[0]) if len(texts) == 1 else rf"\shortstack[{alignment[column]}]{{{stacked}}}")
    lines += [_row(headings), r"\midrule"]
    for text, rows in sections:
        if text:
            box = rf"\parbox[t]{{\linewidth}}{{\raggedright\itshape {latex_text.paragraph(text)}\strut}}"
            lines.append(_row([rf"\multicolumn{{{len(columns)}}}{{@{{}}l@{{}}}}{{{box}}}"]))
        lines += [_row([_cell(arrangement, row, column) for column in columns]) for row in rows]
    return "\n".join([*lines, r"\bottomrule", r"\end{tabular}"])


def _cell(arrangement: Arrangement, row: int, column: int) -> str:
    text = escape(arrangement.block.rows[row][column])
    if (row, column) in arrangement.block.best:
        text = rf"\textbf{{{text}}}"
    if column in arrangement.broken:
        room = arrangement.broken[column] / latex_text.EM
        text = rf"\parbox[t]{{{room:.1f}em}}{{\raggedright\hangindent=0.5em {text}\strut}}"
    return text


def _row(cells: list[str]) -> str:
    return " & ".join(cells) + r" \\"
