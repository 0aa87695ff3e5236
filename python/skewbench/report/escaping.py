"""Keeps text, such as the names of a user's files, from acting as markup in Markdown or as a formula in CSV."""

from __future__ import annotations

import re

CODE_SPAN = re.compile(r"(?<!`)(`+)(?!`).+?(?<!`)\1(?!`)")
# Markup wherever it stands: an escape, code, the start of HTML or of an entity, and _ unless it is within a word.
MARKUP = r"[\\`]|<(?=[A-Za-z/!?]|\S*@)|&(?=#?\w+;)|(?<![^\W_])_|_(?![^\W_])"
PAIRED = "*~$"  # markup only if a text has two
LINK = re.compile(r"\][(\[:]|\[[\^!]|^\[[ xX]\]")
BLOCK_START = re.compile(r"^(\d*)((?<=\d)[.)](?= |$)|(?<!\d)(?:[#>]|[-+*](?=[- ]|$)))")
FORMULA_START = re.compile(r"[\t\r]|\s*[-=+@]")
NUMBER = r"(\d+\.?\d*(e[-+]?\d+)?|inf|nan)"
# A signed number or interval as the tables print it, with its unit, or the dash of an empty cell.
SIGNED_NUMBER = re.compile(rf"-|[-+]{NUMBER}( (±|to) [-+]?{NUMBER})?( [a-z]+)?[ %*†‡]*")


def markdown_text(text: object, special: str = "") -> str:
    """Returns Markdown that shows the text as it is. The characters `special` have a meaning where it will stand."""
    text = str(text)
    return _escape_markdown(text, special + _active_characters(text))


def markdown_note(note: str) -> str:
    """Like markdown_text(), for an item of a list. Its commands in backticks become code."""
    note = re.sub(r"[\r\n]", " ", note).strip()
    special = _active_characters(note)
    parts, start = [], 0
    for span in CODE_SPAN.finditer(note):
        parts += [_escape_markdown(note[start : span.start()], special), span[0]]
        start = span.end()
    parts.append(_escape_markdown(note[start:], special))
    return BLOCK_START.sub(r"\1\\\2", "".join(parts))


def _active_characters(text: str) -> str:
    paired = "".join(character for character in PAIRED if text.count(character) > 1)
    return paired + ("[]" if LINK.search(text) else "")


def _escape_markdown(text: str, special: str) -> str:
    escaped = re.sub("|".join([MARKUP, *map(re.escape, special)]), r"\\\g<0>", text)
    return escaped.replace("\n", "&#10;").replace("\r", "&#13;")


def spreadsheet_cell(value: object) -> object:
    """Puts an apostrophe before a text that a spreadsheet would take for a formula. Numbers stay as they are."""
    if isinstance(value, str) and FORMULA_START.match(value) and not SIGNED_NUMBER.fullmatch(value):
        return f"'{value}"
    return value
