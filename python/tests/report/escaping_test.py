"""Names from users stay text in Markdown and in CSV. markdown-it, which comes with rich, is the reference."""

import csv
import io
import random

import pytest
from markdown_it import MarkdownIt

from skewbench.report import evaluations, layout
from tests.report.example_sweep import ExampleSweep

NAMES = ["<img src=x>", "__init__", "[a](b)", "![a](b)", "*a*", "~~a~~", "&amp;", "a\\", "a\\|b", "a\n# b", "<1@b.c>"]
NAMES += ["# a", "> a", "1. a", "- a", "---", "<div", "[a]: b", "a`b"]
PIECES = [*"*_<>[]()\\|&;!~#-.:1a ", "<b>", "](", "&lt;"]
TABLE_TAGS = {"", "p", "strong", "table", "thead", "tbody", "tr", "th", "td", "ul", "li"}


def shown(block):
    """Returns the texts that a reader sees, and requires that they are plain."""
    tokens = MarkdownIt("commonmark").enable(["table", "strikethrough"]).parse(layout.as_markdown(block))
    assert {token.tag for token in tokens} <= TABLE_TAGS
    lines = [token.children for token in tokens if token.type == "inline"]
    assert {part.type for line in lines[1:] for part in line} == {"text"}
    return ["".join(part.content for part in line) for line in lines]


def test_names_stay_text_in_markdown():
    draws = random.Random(1)
    for name in NAMES + ["".join(draws.choices(PIECES, k=6)).strip() for _ in range(500)]:
        block = layout.Block(f"of {name} runs", [name], [[name]], notes=[name])
        assert shown(block) == [block.title, name, name, name.replace("\n", " ")]


def test_ordinary_text_and_the_commands_of_notes_are_unchanged():
    block = layout.Block("", ["d_psgd"], [["<1 [2, 3] 4*"]], notes=["`skewbench report __a__.toml` has <b>"])
    lines = layout.as_markdown(block).splitlines()
    assert lines == ["| d_psgd |", "|---|", "| <1 [2, 3] 4* |", "", "- `skewbench report __a__.toml` has \\<b>"]


@pytest.mark.parametrize("name", ["=1+1", "+A1", "-1+1", "@SUM(1)", "\t=1", "\r=1", " =1"])
def test_no_cell_is_a_formula(name):
    others = [-1.5, "-1.5", "-2e-05", "+3", "-1.2 ± 0.3", "-0.4 to -0.1", "-2 points", "-", "a\r=1"]
    text = layout.as_csv(layout.Block("", [name], [[name, *others]]))
    assert list(csv.reader(io.StringIO(text, newline=""))) == [[f"'{name}"], [f"'{name}", *map(str, others)]]


def test_the_exported_evaluations_have_the_apostrophe(tmp_path):
    runs = ExampleSweep(tmp_path / "s")
    runs.write(options={"model": "=1+1"})
    evaluations.write_csv(runs.load().cases, tmp_path / "rows.csv", for_spreadsheets=True)
    assert {row["model"] for row in csv.DictReader((tmp_path / "rows.csv").read_text().splitlines())} == {"'=1+1"}
