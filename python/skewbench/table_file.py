"""Reads tables as people and spreadsheets save them.

docs/convert.md lists the forms, and base/table_file.h reads the same ones.
"""

from __future__ import annotations

import codecs
import csv
import itertools
import re
import unicodedata
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from skewbench import Error

ENCLOSED = r'"[^"]*"|\([^)]*\)|\{.*\}'  # a quoted name, or a tuple or the edge attributes of NetworkX
SPREADSHEET_ERROR = re.compile(r"#(?:N/[A-Z]|NV|Н/Д|[^a-z\s,;]+[!?])|Err:\d+")  # and its translations
COMMENT_LINE = re.compile(rf'\s*(?:%|```|"# |(?!(?:{SPREADSHEET_ERROR.pattern})(?:[,;\t]|$)|#[,;]\w)#)')
NUMBER = r"[+-]?(?:\d+(?:[.,]\d+|\.)?|\.\d+)(?:[eE][+-]?\d+)?"
NUMBER_WORD = re.compile(rf"{NUMBER}|inf|nan")
MAY_GROUP_THOUSANDS = re.compile(r"[+-]?[1-9]\d{0,2}[.,]\d{3}")
SAMPLED_LINES = 1000  # that decide on the delimiter
TOTALS = ("total", "totals", "grandtotal", "sum")


class Row(list):
    """The cells of a row, and the number of its first line."""

    __slots__ = ("line",)

    def __init__(self, cells: Iterable[str], line: int) -> None:
        super().__init__(cells)
        self.line = line

    @property
    def filled(self) -> list[str]:
        return list(filter(None, self))


class AmbiguousNumber(Error):
    """A number such as 1,200 in a table whose other numbers do not tell its meaning."""


def decode(content: bytes) -> str:
    """Decodes UTF-8, UTF-16 with a byte order mark, or Latin-1. All lines end in a line feed."""
    try:
        text = content.decode("utf-16" if content[:2] in (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE) else "utf-8-sig")
    except UnicodeDecodeError:
        text = content.decode("latin-1")
    if "\0" in text:
        raise Error("it is not a text file, because it has zero bytes; save it as CSV in UTF-8")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def is_number(text: str) -> bool:
    """Returns whether float() accepts the text, with a decimal point or comma."""
    try:
        float(text.replace(",", "."))
    except ValueError:
        return False
    return True


def column_key(name: str) -> str:
    """Returns the letters and digits of a column's name in lower case, so that "Std kind" equals "std_kind"."""
    return re.sub(r"[\W_]", "", unicodedata.normalize("NFKC", name).casefold())


def delimiter_of(text: str) -> str | None:
    """Returns the tab, semicolon or comma that most lines have, or None if blanks separate the cells."""
    every_line = (match[0] for match in re.finditer(".+", text))
    data = (line for line in every_line if line.strip("\t;, \n") and not COMMENT_LINE.match(line))
    lines = list(map(_with_delimiters_only, itertools.islice(data, SAMPLED_LINES)))
    counts = {delimiter: sum(delimiter in line for line in lines) for delimiter in "\t;,"}
    best = max(counts, key=counts.__getitem__)
    return best if counts[best] and (best in lines[-1] or 2 * counts[best] > len(lines)) else None


def _with_delimiters_only(line: str) -> str:
    """Replaces what may hide a delimiter: enclosed text, a trailing comment and decimal commas."""
    if any(mark in line for mark in '"({#'):
        line = re.sub(rf"{ENCLOSED}|\s#\s.*", "x", line)
    line = line.strip()
    return re.sub(r"(?<=\d),(?=\d)", ".", line) if "," in line and (";" in line or "\t" in line) else line


def _numbers_between_blanks(line: str) -> list[str]:
    """Returns the words of a line if all are numbers, and else none."""
    words = line.split()
    return words if all(map(NUMBER_WORD.fullmatch, set(words))) else []


def read_rows(text: str, has_trailing_comments: bool = True) -> Iterator[Row]:
    """Yields the rows that are not empty or comments, without the blanks around their cells. Raises Error."""
    delimiter = delimiter_of(text)
    lines = enumerate((match[0] for match in re.finditer(".*\n|.+", text)), 1)

    def with_following(line: str, number: int) -> Iterator[str]:  # csv asks for more only within quotes
        yield line
        yield from (following for _, following in lines)
        raise Error(f"line {number} has a quote that is not closed")

    for number, line in lines:
        if COMMENT_LINE.match(line):
            continue
        numbers = line
        if "#" in line and has_trailing_comments:
            line = re.sub(r'("[^"]*")|\s#\s.*', r"\1", line)
            numbers = line if SPREADSHEET_ERROR.search(line) else line.partition("#")[0]
        may_have_blanks = " " in line.strip() and (delimiter != "\t" or "\t\t" not in line)
        if may_have_blanks and (words := _numbers_between_blanks(numbers)):
            cells = words  # whatever separates the other lines
        elif delimiter is None:
            cells = [word.strip('"') for word in re.findall(rf"{ENCLOSED}|\S+", line)]
        else:
            try:
                cells = next(csv.reader(with_following(line, number), delimiter=delimiter, skipinitialspace=True))
            except csv.Error as error:
                raise Error(f"line {number} cannot be read: {error}") from None
        stripped = {cell: cell.strip() for cell in set(cells)}  # the many zeros of a matrix share one string
        row = Row(map(stripped.__getitem__, cells), number)
        if any(row):
            yield row


def without_title(rows: list[Row]) -> list[Row]:
    """Drops the first rows, if they have only text, are narrower than the table, and share no cell with it."""
    width = max(len(row.filled) for row in rows[:SAMPLED_LINES])
    start = 0
    for row, following in zip(rows, rows[1:]):
        cells = row.filled
        is_narrow = len(cells) == 1 < width or len(cells) < width - 1 or cells == ["sep="]
        if not is_narrow or any(map(is_number, cells)) or following.line > SAMPLED_LINES:
            break
        if any(cell in other for other in itertools.islice(rows, start + 1, SAMPLED_LINES) for cell in cells):
            break
        start += 1
    return rows[start:]


@dataclass
class Table:
    """The rows below a header. A row may be shorter than the header."""

    header: Row
    rows: list[Row]
    row_word: str = "line"  # in errors

    @classmethod
    def below(cls, rows: list[Row], is_header: Callable[[Row], bool]) -> Table | None:
        """Returns the table below the first header, or None. What precedes it is a title. Raises Error."""
        start = next((index for index, row in enumerate(rows[:SAMPLED_LINES]) if is_header(row)), None)
        if start is None:
            return None
        header = rows[start]
        values = {cell for row in rows[start + 1 : SAMPLED_LINES] for cell in row.filled}
        for row in rows[:start]:
            if len(row.filled) >= len(header.filled) and any(is_number(cell) or cell in values for cell in row):
                raise Error(f"line {row.line} looks like a row of the table, but is above its header")
        body = [row for row in rows[start + 1 :] if row != header]  # joined files repeat the header
        has_one_width = len(set(map(len, body))) == 1  # or else an empty cell at the end shows a decimal comma
        for row in body:
            if len(row) > len(header) and (any(row[len(header) :]) or not has_one_width):
                raise Error(f"line {row.line} has {len(row)} values, but the header has {len(header)} columns")
        return cls(header, body)

    def reject_totals(self) -> None:
        """Raises Error if the last row sums the others."""
        names = [row[0] for row in self.rows]
        if names and column_key(names[-1]) in TOTALS and names.count(names[-1]) == 1:
            raise Error(f"line {self.rows[-1].line} is a row of totals; delete it")

    def index(self, name: str) -> int | None:
        """Returns the position of a column, in any letter case, or None. Raises Error if several match."""
        found = [index for index, cell in enumerate(self.header) if cell == name]
        found = found or [index for index, cell in enumerate(self.header) if column_key(cell) == column_key(name)]
        if len(found) > 1:
            raise Error(f"line {self.header.line} has several columns '{name}'")
        return found[0] if found else None

    def cells(self, index: int) -> list[str]:
        """Returns a column as it is."""
        return [row[index] if index < len(row) else "" for row in self.rows]

    def parsed(self, index: int, parse: Callable[[str], object] = str) -> list:
        """Returns parse() of each cell of a column. Adds the line and the column to an Error."""
        values = []
        for row, cell in zip(self.rows, self.cells(index)):
            try:
                values.append(parse(checked(cell)))
            except Error as error:
                raise type(error)(f"{self.row_word} {row.line}, column '{self.header[index]}': {error}") from None
        return values


def checked(cell: str) -> str:
    """Returns a cell. Raises Error if it is a spreadsheet's error, such as #N/A."""
    if SPREADSHEET_ERROR.fullmatch(cell):
        raise Error(f"{cell} is a spreadsheet's error")
    return cell


def required(cell: str) -> str:
    """Returns a cell. Raises Error if it is empty or a spreadsheet's error."""
    if not cell:
        raise Error("the cell is empty")
    return checked(cell)


class Numbers:
    """The notation of a table's numbers. Without a `decimal_mark`, its unambiguous numbers decide what 1,200 is."""

    def __init__(self, cells: Iterable[str], decimal_mark: str | None = None) -> None:
        self.decimal_mark = decimal_mark
        found = (re.match(r"[+-]?\d*([.,])\d+(?![.,\d])", cell) for cell in cells)
        self.marks = {number[1] for number in found if number and not MAY_GROUP_THOUSANDS.fullmatch(number[0])}

    def plain(self, text: str) -> str:
        """Returns a number with a decimal point and no grouping, and other text as it is. Raises AmbiguousNumber."""
        if MAY_GROUP_THOUSANDS.fullmatch(text):
            mark = text[-4]
            if self.decimal_mark:
                return text.replace(mark, "." if mark == self.decimal_mark else "")
            if self.marks - {mark} or (mark == "," and not self.marks):
                raise AmbiguousNumber(f"'{text}' may be {text.replace(mark, '.')} or {text.replace(mark, '')}")
        grouped = re.fullmatch(r"[1-9]\d{0,2}([.,\s])\d{3}(?:\1\d{3})*(?:(?!\1)[.,]\d+)?", text)
        if grouped and not MAY_GROUP_THOUSANDS.fullmatch(text):
            text = text.replace(grouped[1], "")
        return text.replace(",", ".") if re.fullmatch(NUMBER, text) else text
