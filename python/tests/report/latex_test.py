"""Tests that LaTeX tables fit a column and lose nothing. With pdflatex, it measures them."""

import re
import shutil
import subprocess

import pytest
from click.testing import CliRunner

from skewbench import paths
from skewbench.commands.report import command
from skewbench.report import layout
from skewbench.report.layout import Block

SWEEPS = ("first", "overview", "accuracy_lost", "scaling")
# It logs by how much each table shrinks.
PAPER = r"""\documentclass[twocolumn]{article}
\usepackage{booktabs,graphicx}
\let\shrink\resizebox
\renewcommand\resizebox[3]{\sbox0{#3}\typeout{WIDTH \the\wd0\space OF \the\linewidth}\shrink{#1}{#2}{#3}}
\begin{document}Text.
%s
\end{document}"""
AWKWARD = Block(
    "a_b & 5 % #1", ["name", "value"], [['`x` "y" ---z\n\n\\end{table}', 1]], notes=["run `a --b_c`", "my`old`.py"]
)


def report(sweep, *options):
    arguments = [str(paths.ROOT / f"results/stored/{sweep}.csv"), *options]
    return CliRunner().invoke(command, arguments, catch_exceptions=False).stdout


@pytest.fixture(autouse=True)
def no_driver(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "BUILD", tmp_path / "absent")


def test_the_default_table_has_one_accuracy_and_names_the_setting():
    text = report("first", "--format", "latex", "--metric", "worst")
    assert r"\caption{Accuracy in \% (worst of 8). LeNet-5 (unpadded) on Fashion-MNIST, 32 workers, 160 steps" in text
    assert r"39.1$\pm$0.9" in text and r"46.6$\pm$0.4" not in text and "--table accuracy" in text
    assert r"46.6$\pm$0.4" in report("first", "--format", "latex", "--table", "accuracy")


def test_a_wide_table_keeps_every_label_and_number():
    rows = [
        [method, steps, "a-very-long-schedule:" * 3 + str(steps), *(f"{steps}.{column}±0.1" for column in range(9))]
        for method in ("A", "B")
        for steps in (30, 60)
    ]
    text = layout.as_latex(Block("", ["method", "steps", "schedule", *"abcdefghi"], rows, 3))
    assert re.search(r"schedule: \S+:30 for steps 30; otherwise \S+:60", text.replace(r"\allowbreak{}", ""))
    for steps in (30, 60):
        assert all(text.count(rf"{steps}.{column}$\pm$0.1") == 2 for column in range(9))
    assert text.count(r"\toprule") == 2


def test_a_label_that_follows_from_no_other_stays_with_its_row():
    rows = [[method, f"{'long ' * 12}{variant}", *["88.8±0.1"] * 6] for method in "AB" for variant in "xy"]
    text = layout.as_latex(Block("", ["method", "variant", *"abcdef"], rows, 2))
    assert re.findall(r"(\w), variant [a-z ]+ (\w)\b\\strut", text) == [("A", "x"), ("A", "y"), ("B", "x"), ("B", "y")]


def test_a_long_table_continues_and_has_each_row_once():
    text = layout.as_latex(Block("Long", ["row", "value"], [[f"r{row}", row] for row in range(130)], notes=["a note"]))
    assert re.findall(r"(?m)^r(\d+) &", text) == list(map(str, range(130)))
    assert text.count(r"\begin{table}") == 3 and text.count("a note") == text.count(r"\label") == 1


def test_commands_become_code_and_names_stay_text():
    text = layout.as_latex(AWKWARD)
    assert r"run \texttt{a -{}-b\_c}" in text and r"my\textasciigrave{}old\textasciigrave{}.py" in text
    assert "`" not in text and "-{}-{}-z" in text and "\n\n" not in text


@pytest.mark.skipif(not shutil.which("pdflatex"), reason="needs pdflatex")
def test_the_stored_sweeps_fit_a_column_at_7_points_or_more(tmp_path):
    tables = [report(sweep, "--format", "latex") for sweep in SWEEPS] + [layout.as_latex(AWKWARD)]
    (tmp_path / "paper.tex").write_text(PAPER % "\\clearpage\n".join(tables))
    done = subprocess.run(["pdflatex", "-interaction=batchmode", "paper.tex"], cwd=tmp_path, capture_output=True)
    log = (tmp_path / "paper.log").read_text(errors="replace")
    if "booktabs.sty' not found" in log:
        pytest.skip("needs the LaTeX package booktabs")
    assert done.returncode == 0 and "Overfull" not in log and "Float too large" not in log, log
    widths = re.findall(r"WIDTH ([\d.]+)pt ?OF ([\d.]+)pt", log)
    assert len(widths) >= len(tables) and all(8 * float(column) / float(table) >= 7 for table, column in widths)
