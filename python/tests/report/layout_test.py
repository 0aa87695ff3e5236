"""Tests the formats of a table."""

import csv
import io
import os
import re
import subprocess
import sys

from skewbench.report import layout
from skewbench.report.html_template import fill_template
from skewbench.report.layout import Block

AWKWARD = Block("50 % of α", ["name_1", "iid: a", "iid: b"], [["[b]x|y, <i>", "1.0±0.1", 7]], notes=["*: a & b"])


def test_text_is_aligned_and_takes_no_cell_for_markup():
    block = Block("Title", ["name", "value"], [["[red]:smile:", 1], ["b", 22.5]], notes=["a note"])
    assert layout.render(block).splitlines() == [
        "Title",
        "",
        "name          value",
        "[red]:smile:      1",
        "b              22.5",
        "- a note",
    ]


def test_text_is_cut_only_if_too_wide():
    block = Block("", ["a", "bbb", "ccc"], [["1", "2", "3"]])
    assert layout.as_text(block, width=11).count("a") == 1
    assert layout.as_text(block, width=10).count("a") == 2


def test_text_has_a_part_for_each_group():
    block = Block("", ["a", "x: 1", "x: 2", "y: 1"], [["r", 5, 6, 7]])
    assert layout.as_text(block) == "x:\na  1  2\nr  5  6\n\ny:\na  1\nr  7"


def test_text_with_wide_labels_fits_the_terminal():
    rows = [["x" * 30, "y" * 30, "z" * 30, value] for value in ("7.5", "8.5")]
    text = layout.as_text(Block("", list("abcd"), rows, labels=3))
    assert max(map(len, text.splitlines())) <= 80
    assert re.search(r"(?s)\n2 +x+ +8.5 +y+\n.*\n2 +x+ +z+", text)


def test_markdown_escapes_bars():
    assert "|---|--:|--:|\n| [b]x\\|y, \\<i> | 1.0±0.1 | 7 |\n\n- *: a & b" in layout.render(AWKWARD, "markdown")


def test_latex_keeps_both_hyphens_of_an_option():
    assert "-{}-lr 0.1" in layout.as_latex(layout.Block("", ["a"], [[1]], notes=["--lr 0.1"]))


def test_latex_is_ascii_with_booktabs_rules():
    text = layout.render(AWKWARD, "latex")
    assert text.isascii()
    assert r"\caption{50 \% of $\alpha$}" in text
    assert text.splitlines()[6:13] == [
        r"\begin{tabular}{@{}lrr@{}}",
        r"\toprule",
        r"\multicolumn{1}{c}{} & \multicolumn{2}{c}{iid} \\",
        r"name\_1 & a & b \\",
        r"\midrule",
        r"{[}b]x$|$y, $<$i$>$ & 1.0$\pm$0.1 & 7 \\",
        r"\bottomrule",
    ]
    assert r"{*}: a \& b" in text
    assert r"\caption{\#1 \{\$\} \textbackslash{}}" in layout.as_latex(Block("#1 {$} \\", ["a"], []))


def test_csv_holds_the_cells_alone():
    rows = list(csv.reader(io.StringIO(layout.render(AWKWARD, "csv"))))
    assert rows == [AWKWARD.header, ["[b]x|y, <i>", "1.0±0.1", "7"]]


def test_html_is_escaped_and_marks_failures():
    assert "&lt;i&gt;" in fill_template("report/templates/table.html", block=AWKWARD)
    diverged = Block("", ["a", "b"], [["x", "diverged"]])
    assert '<td class="failed">diverged' in fill_template("report/templates/table.html", block=diverged)


def test_printing_survives_an_ascii_locale():
    program = (
        "from skewbench import __main__; from skewbench.report import layout; from skewbench import cli;"
        r"cli.main = lambda: layout.show('\u03b1 1\u00b12 D\u00b2 \u4e2d \udcff'); __main__.main()"
    )
    environment = {**os.environ, "LC_ALL": "C", "PYTHONIOENCODING": "ascii"}
    assert subprocess.check_output([sys.executable, "-c", program], env=environment) == b"alpha 1+-2 D2 ? \xff\n"
