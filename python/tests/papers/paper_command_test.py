"""Tests the commands of `skewbench paper` that only read: they need neither programs nor datasets."""

import csv
import re

import pytest
from click.testing import CliRunner

from skewbench import Error
from skewbench.commands.paper import command
from skewbench.papers import comparison, published, summary
from skewbench.papers.status import ReproductionStatus
from skewbench.report import layout
from skewbench.sweep import sweep_cases
from tests.fixture import write_file


def paper(*arguments):
    return CliRunner().invoke(command, arguments, catch_exceptions=False).output


def test_list_as_csv_names_the_tables():
    names = [row["table"] for row in csv.DictReader(paper("list", "--format", "csv").splitlines())]
    assert "relaysum-table2" in names


def test_show_prints_the_published_number_beside_ours():
    shown = paper("show", "dpa-fashion-mnist", "--format=markdown")
    assert "| alpha → | 0.1 | 0.01 |" in shown and "| DSGD | 85.974 / 86.4 | 74.310 /  73.0 |" in shown
    assert "ea753809" in paper("show", "dpa-fashion-mnist", "--cell", "dsgd/0.1")


def test_show_selects_cells_and_columns():
    selection = ["--only", "DSGD/", "--skip", r"^QG|/0\.01", "--no-notes", "--format=markdown"]
    assert paper("show", "dpa-fashion-mnist", *selection).endswith(
        "| alpha → | 0.1 |\n|---|--:|\n| DSGD | 85.974 / 86.4 |\n"
    )
    details = paper("show", "dpa-fashion-mnist", *selection, "--details", "--columns", "Published,verdict")
    assert details.endswith("| published | verdict |\n|---|---|--:|--:|\n| DSGD | 0.1 | 85.974 ± 2.374 | undecided |\n")
    with pytest.raises(Error, match="matches 'Adam'; the names look like 'tracking/0.1'"):
        paper("show", "dpa-fashion-mnist", "--only", "Adam")
    with pytest.raises(Error, match="unknown column 'verdikt'; did you mean 'verdict'"):
        paper("show", "dpa-fashion-mnist", "--details", "--columns", "verdikt")


def test_a_table_keeps_its_caveats_whichever_columns_it_shows():
    assert "published: figure labels" in paper("show", "quagmire-norms", "--details", "--columns", "verdict")


def test_show_gives_differences_and_verdicts_on_request():
    shown = paper("show", "DPA-Fashion-MNIST")
    assert "76.977 / 64.6‡" in shown and "the mean of 5 to 40 seeds" in shown and "undecided" not in shown
    details = paper(*shown.splitlines()[-1].split()[2:])
    assert "86.4 ± 1.53 n=5" in details and "undecided" in details


@pytest.mark.parametrize("name, runs", [("relaysum-figure2", 300), ("relaysum-appendix-quadratics", 26)])
def test_the_stored_step_counts_equal_the_published_ones(tmp_path, monkeypatch, name, runs):
    monkeypatch.setattr(sweep_cases, "RUNS", tmp_path)
    assert f"- {runs} of {runs} step counts equal" in paper("show", name, "--figure", str(tmp_path / "figure.svg"))
    assert "RelaySGD, chain" in (tmp_path / "figure.svg").read_text()


@pytest.mark.parametrize("name", published.table_names())
def test_a_table_without_runs_shows_its_published_numbers(name):
    table = published.load_table(name)
    block = summary.block(table, results=[])
    shown = {(row[0], column): text for row in block.rows for column, text in zip(block.header[1:], row[1:]) if text}
    assert shown == {(cell.row, cell.column): cell.published.get("value", "?") for cell in table.cells_in_paper}
    assert max(map(len, layout.as_text(block).splitlines())) <= 80
    assert "runs are missing" in block.notes[-1]


def test_one_missing_run_is_singular(monkeypatch):
    missing_runs = comparison.missing_runs
    monkeypatch.setattr(comparison, "missing_runs", lambda *arguments: missing_runs(*arguments)[:1])
    assert summary.block(published.load_table("quagmire-norms"), results=[]).notes[-1].startswith("1 run is missing")


def test_a_run_that_starts_at_chance_level_and_then_learns_has_not_failed():
    table = published.load_table("fedavg-fashion-mnist")
    runs = comparison.stored_for(table, comparison.stored_runs())
    results = comparison.compare(table, list(runs.values()))
    (early,) = [one.judgement for one in results if (one.cell.row, one.cell.column) == ("round 1", "2 classes")]
    assert min(early.values.values()) < 11
    assert early.failed == 0


def test_show_tells_of_own_runs_that_failed_or_cannot_be_read(tmp_path, monkeypatch):
    monkeypatch.setattr(sweep_cases, "RUNS", tmp_path)
    folder = tmp_path / "qgm-cifar10"
    for stem in ("a-00000001", "b-00000002", "c-00000003"):
        write_file(folder / f"{stem}.log", "# 2001-01-01T00:00:00Z failed: out of memory")
    write_file(folder / "c-00000003.h5", "")
    shown = paper("show", "qgm-cifar10", "--format=markdown")
    assert f"FAILED without a result: 2 of your runs in {folder}, first out of memory; log: {folder}/a-" in shown
    assert "not read: c-00000003.h5" in shown
    assert "FAILED without a result" in paper("show", "qgm-cifar10")


def test_a_number_that_differs_is_shown_with_its_interval():
    rows = ReproductionStatus(comparison.stored_runs()).disagreements().rows
    assert ["dpa-fashion-mnist", "QG-DSGDm/0.01", "-12.3 [-21.9, -2.7]"] in rows


def test_the_brief_status_is_short():
    lines = paper("status").splitlines()
    assert lines[0].split()[2:5] == ["agree", "differ", "undecided"] and len(lines) <= 15


def test_the_status_gives_the_range_of_its_margins():
    note = ReproductionStatus(comparison.stored_runs()).brief().notes[0]
    assert note.startswith("agree: accuracy within 1 to 3 points, depending on the table; step count equal on every")


def test_the_status_names_methods_also_where_a_row_begins_with_its_model():
    notes = " ".join(ReproductionStatus(comparison.stored_runs()).overview().notes)
    assert "Gaia" in notes and "LeNet" not in notes


def test_the_figure_of_a_table_labels_its_bars_and_missing_cells(tmp_path):
    figure = tmp_path / "figure.svg"
    paper("show", "dpa-fashion-mnist", "--figure", str(figure))
    labels = re.findall("<!-- (.*) -->", figure.read_text())
    assert labels[labels.index("85.974") + 1] == "86.4, n=5"
    assert "not run" in labels and f"(‡) {summary.MARKS['‡']}" in labels
    with pytest.raises(Error, match="no published accuracies"):
        paper("show", "skewscout-savings", "--figure", str(figure))


def test_the_status_sets_published_accuracies_against_ours(tmp_path):
    points = {point.name: point for point in ReproductionStatus(comparison.stored_runs()).accuracies()}
    dsgd = points["DSGD, alpha 0.1"]
    assert (dsgd.published, round(dsgd.ours, 1), dsgd.runs) == (85.974, 86.4, 5)
    assert "DPA-1G, alpha 0.1" not in points and "all-reduce, alpha 0.1" not in points, "not run, and not published"
    assert points["round 10, split iid"].paper == "FLBenchmark, 2026 (no verdict)"
    paper("status", "--brief", "--figure", str(tmp_path / "figure.svg"))
    assert "QG-DSGDm, alpha 0.01: 7 of 40 runs fail" in (tmp_path / "figure.svg").read_text()
    assert "22 accuracies, median distance 0.3 points" in (tmp_path / "figure.svg").read_text(), "of DPA alone"
    with pytest.raises(Error, match="--figure must end in"):
        paper("status", "--figure", "figure.xyz")


def test_options_that_would_be_ignored_are_refused():
    assert "for this machine" in paper("run", "relaysum-figure2", "--cluster", "my.toml", "--ranks", "4")
