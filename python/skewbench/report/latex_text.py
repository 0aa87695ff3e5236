"""Text in LaTeX: how it is escaped, and how wide it will be."""

from __future__ import annotations

import re

from skewbench.report.escaping import CODE_SPAN

SYMBOLS = {
    **{character: "\\" + character for character in "&%$#_{}"},
    "\\": r"\textbackslash{}",
    "~": r"\textasciitilde{}",
    "^": r"\textasciicircum{}",
    "`": r"\textasciigrave{}",
    '"': r'\texttt{"}',
    "\n": " ",
    "\r": " ",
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
LONG_WORD = 25  # characters; a longer word, such as a case string, may be broken after its punctuation
# {characters: their width in points}, in Computer Modern at 8 points
WIDTHS = {".,:;'il[]|·!": 2.4, " -fjIrst()": 3.1, "±=+<>≤≥→%mwMW": 6.8}
CAPITAL_WIDTH, OTHER_WIDTH = 6.1, 4.3
EM = 8.5
BOLD = 1.14  # times as wide


def escape(text: object) -> str:
    """Returns LaTeX that prints the text as it is."""
    escaped = "".join(SYMBOLS.get(character, character) for character in str(text))
    return re.sub("-(?=-)", "-{}", escaped)  # LaTeX would join an option's hyphens into a dash


def paragraph(text: str) -> str:
    """Like escape(), for a text that LaTeX breaks into lines."""
    pieces = []
    for word in text.split(" "):
        parts = re.split("(?<=[/,:_])(?=.)", word) if len(word) > LONG_WORD else [word]
        pieces.append(r"\allowbreak{}".join(map(escape, parts)))
    return " ".join(pieces)


def note(text: str) -> str:
    """Like paragraph(). Commands in backticks are set as code, but backticks within a word are part of a name."""
    pieces, start = [], 0
    for span in CODE_SPAN.finditer(text):
        if not re.search(r"[^\s(]$", text[: span.start()]) and not re.match(r"\.?\w", text[span.end() :]):
            pieces += [paragraph(text[start : span.start()]), rf"\texttt{{{paragraph(span[0].strip('`'))}}}"]
            start = span.end()
    return "".join([*pieces, paragraph(text[start:])])


def width(text: object) -> float:
    """Estimates the width of a text in points."""
    total = 0.0
    for character in re.sub(" +", " ", str(text).strip()):
        usual = CAPITAL_WIDTH if character.isupper() else OTHER_WIDTH
        total += next((points for group, points in WIDTHS.items() if character in group), usual)
    return total


def lines(text: str, room: float) -> list[str]:
    """Breaks a heading into lines of `room` points, if its words allow. "α = 0.1" and "100 %" stay whole."""
    first, *others = re.split("(?<!=) (?![=%])", text)
    broken = [first]
    for word in others:
        if width(f"{broken[-1]} {word}") <= room:
            broken[-1] += f" {word}"
        else:
            broken.append(word)
    return broken
