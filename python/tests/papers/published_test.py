"""Tests the files of published numbers, the tables that select from them, and the sweeps that tables make."""

import collections
import csv
import math
import re

import pytest

from skewbench import Error, paths
from skewbench.option_values import same_value
from skewbench.papers import comparison, published, published_steps, verdict
from skewbench.report import metrics
from skewbench.sweep import driver, sweep_file
from skewbench.sweep.expansion import ask_defaults, expand

SMALL_TABLE = """
paper = "p"
title = "t"
csv = "quagmire_cifar10_norms.csv"
metric = "accuracy"
margin = 1
seeds = 1
"""


@pytest.fixture
def write_table(tmp_path, monkeypatch):
    monkeypatch.setattr(published, "TABLES", tmp_path)
    return lambda name, text: (tmp_path / f"{name}.toml").write_text(text)


@pytest.fixture
def splits_elsewhere(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "WORK", tmp_path)


def all_numbers():
    return [row for path in published.PUBLISHED.glob("*.csv") for row in published.read_csv(path)]


def sweep_named(table, name):
    return next(file for file in published.sweep_files(table) if file.name == name)


def test_the_readme_states_the_trust_of_every_file():
    readme = (published.PUBLISHED / "README.md").read_text(encoding="utf-8")
    stated = set(re.findall(r"(?m)^\| `(\w+\.csv)` \| [ABC]\b", readme))
    assert stated == {path.name for path in published.PUBLISHED.glob("*.csv")}


def test_only_a_spread_has_a_kind():
    assert not [row for row in all_numbers() if row["std_kind"] and not row["std"]]


@pytest.fixture
def fill_in(tmp_path, monkeypatch):
    """Completes the first row of a copy of qgm_cifar10.csv from `hyperparams` on. Returns the cell."""
    header, first, *others = (published.PUBLISHED / "qgm_cifar10.csv").read_text().splitlines()
    monkeypatch.setattr(published, "PUBLISHED", tmp_path)

    def fill(fields):
        (tmp_path / "qgm_cifar10.csv").write_text("\n".join([header, f"{first.rsplit(',', 8)[0]},{fields}", *others]))
        return published.load_table("qgm-cifar10").cells[0]

    return fill


@pytest.mark.parametrize(
    "rate", ["lr=0.4", "lr = 0.4", "lr 0.4", '"lr=0.4, momentum=0"', '"lr=0,4"', "LR: 0.4", "(learning rate 0.4)"]
)
def test_a_user_fills_in_a_number_and_its_learning_rate(fill_in, rate):
    empty = fill_in(",accuracy,,,,,,")
    assert (empty.is_in_paper, empty.published, empty.rate, empty.is_rate_assumed) == (True, {}, "0.8", True)
    filled = fill_in(f"{rate},accuracy,12.3,0.5,sample,3,,the paper")
    assert (filled.published["value"], filled.rate, filled.is_rate_assumed) == ("12.3", "0.4", False)
    assert set(empty.no_verdict) - set(filled.no_verdict) == {"the paper's learning rate is not known"}


def test_a_number_from_one_seed_counts_as_exact(fill_in):
    assert verdict.published_sample(fill_in(",accuracy,12.3,0,population,1,,")).count == math.inf


@pytest.mark.parametrize("fields", ["12.3 %,,,,,", "12,3,,,,,", "12.3,+-1,,,,", "12.3,1,std,,,", "12.3,1,,three,,"])
def test_a_malformed_number_is_refused_with_its_line(fill_in, fields):
    with pytest.raises(Error, match="qgm_cifar10.csv, line 2"):
        fill_in(f",accuracy,{fields}")


@pytest.mark.parametrize(
    "rate", ["lr=1,600", "lr=0.1,0.2", "lr=4 x 10^-1", "lr=0.4x", "lr=#N/A", "lr=1; lr=2", "#REF!"]
)
def test_a_malformed_learning_rate_is_refused_with_its_cell(fill_in, rate):
    with pytest.raises(Error, match="line 2, column 'hyperparams'"):
        fill_in(f'"{rate}",accuracy,12.3,,,,,')


@pytest.mark.parametrize("delimiter, encoding", [(";", "utf-8-sig"), ("\t", "utf-16")])
def test_a_table_from_a_spreadsheet_has_the_same_cells(tmp_path, monkeypatch, delimiter, encoding):
    def cells():
        return [(cell.name, cell.published, cell.rate) for cell in published.load_table("relaysum-table2").cells]

    clean = cells()
    with open(published.PUBLISHED / "relaysum_cifar10_tables.csv", newline="") as file:
        header, *rows = csv.reader(file)
    rows = [[re.sub(r"^(\d+)\.(\d+)$", r"\1,\2", cell) for cell in row] for row in rows]
    rows = [["note", *reversed([name.title() for name in header])], *(["x", *reversed(row)] for row in rows)]
    with open(tmp_path / "relaysum_cifar10_tables.csv", "w", newline="", encoding=encoding) as file:
        csv.writer(file, delimiter=delimiter).writerows([["Table 2, by hand"], [], *rows])
    monkeypatch.setattr(published, "PUBLISHED", tmp_path)
    assert cells() == clean


def test_another_header_is_refused(tmp_path):
    (tmp_path / "other.csv").write_text("a,b\n1,2\n")
    with pytest.raises(Error, match="header"):
        published.read_csv(tmp_path / "other.csv")


def test_every_table_names_known_metrics_and_each_number_once():
    for table in map(published.load_table, published.table_names()):
        assert {cell.metric.partition("@")[0] for cell in table.cells} <= {*metrics.LABELS, "buffered_samples"}
        used = [id(cell.published) for cell in table.cells if cell.published]
        assert len(used) == len(set(used)) > 0, table.name


def test_whole_tables_are_there():
    assert len(published.load_table("relaysum-table2").cells) == 26
    assert len(published.load_table("quagmire-norms").cells) == 16
    grid = published.load_table("qgm-cifar10").cells_in_paper
    assert (len(grid), sum(bool(cell.published) for cell in grid)) == (54, 5)


@pytest.mark.parametrize("name", ["relaysum", "relaysum-figure2.rates"])
def test_an_unknown_table_is_refused_with_a_known_one(name):
    with pytest.raises(Error, match=f"unknown table '{name}'; .*relaysum-"):
        published.load_table(name)


def test_a_filter_that_fits_no_row_is_refused(write_table):
    cell = """
    column = [{ label = "iid", published = { skew_value = "5" } }]
    row = [{ label = "BSP", published = { algorithm = "BSP" }, ours = {} }]"""
    write_table("t", SMALL_TABLE + cell)
    with pytest.raises(Error, match="'BSP/iid': 0 published numbers"):
        published.load_table("t")
    write_table("t", 'title = "t"')
    with pytest.raises(Error, match="t.toml lacks the key 'csv'"):
        published.load_table("t")


def test_reasons_for_no_verdict_add_up_and_that_of_a_table_is_not_inherited(write_table):
    cells = """
    no_verdict = "table"
    column = [{ label = "a" }, { label = "b", no_verdict = "column" }]
    row = [{ label = "c", ours = { workers = 2 } }, { label = "d", ours = { workers = 3 }, no_verdict = "row" }]"""
    write_table("parent", SMALL_TABLE + cells)
    write_table("child", 'like = "parent"')
    parent, child = ([cell.no_verdict for cell in published.load_table(name).cells] for name in ("parent", "child"))
    assert child == [[], ["column"], ["row"], ["column", "row"]]
    assert parent == [["table", *reasons] for reasons in child]


def test_a_table_makes_the_cases_that_fill_it():
    file = sweep_named("relaysum-table2", "relaysum-table2")
    assert [file.defaults[key] for key in ("model", "device", "eval-full")] == ["vgg11_relaysum", "cuda", 2]
    assert len(file.content["grid"]) == 2 * 26  # at the published rate and at a tuned one
    options = {"algorithm": "relaysgd", "topology": "double_binary_trees:pytorch", "momentum": "0", "lr": "0.6"}
    assert options | {"skew": "split:relaysum-0.1", "seed": [1, 2, 3]} in file.content["grid"]


def test_variants_follow_their_table_and_are_not_inherited():
    names = [file.name for file in published.sweep_files("quagmire-norms")]
    assert names == [
        "quagmire-norms",
        "quagmire-more-seeds",
        "quagmire-two-workers",
        "quagmire-script-values",
        "quagmire-gaia-threshold",
    ]
    assert [file.name for file in published.sweep_files("quagmire-models")] == ["quagmire-models"]


def test_a_variant_can_come_only_by_its_name():
    assert [file.name for file in published.sweep_files("relaysum-table2")] == ["relaysum-table2"]
    (file,) = published.sweep_files("relaysum-table2", variant="relaysum-figure4")
    assert (file.defaults["epochs"], len(file.stated_cases())) == ("1940steps", 26)
    with pytest.raises(Error, match="no variant 'figure4'"):
        published.sweep_files("relaysum-table2", variant="figure4")


def test_a_sweep_overrides_the_table():
    (file,) = published.sweep_files("relaysum-table2", smoke=True)
    assert {(case["lr"], case["seed"], case["workers"]) for case in file.stated_cases()} == {(0.02, 1, 8)}


def test_a_smoke_test_inherits_and_overrides_defaults():
    (file,) = published.sweep_files("scadles-figure8", smoke=True)
    assert file.name == "scadles-figure8-small"
    assert [file.defaults[key] for key in ("workers", "batch", "model")] == [10, 16, "lenet"]


def test_a_table_without_a_smoke_test_says_so():
    with pytest.raises(Error, match="no smoke test"):
        published.sweep_files("dpa-fashion-mnist", smoke=True)


@pytest.mark.parametrize("old, new", [("seeds=0-9", "seeds=0-8"), ("=20000", "=500"), ("tuned lr", "rate")])
def test_incomplete_step_counts_are_refused(old, new):
    row = published.load_table("relaysum-figure2").cells[0].published
    with pytest.raises(Error, match="a published step count needs"):
        published_steps.read(row | {"hyperparams": row["hyperparams"].replace(old, new)})


def test_a_row_may_have_seeds_of_its_own():
    seeds = collections.defaultdict(list)
    for options in sweep_named("dpa-fashion-mnist", "dpa-fashion-mnist").stated_cases():
        seeds[options["algorithm"], options["skew"].removeprefix("split:dpa-")].append(options["seed"])
    assert seeds["qg_gutm:mu=0", "0.1"] == seeds["d2", "0.01"] == list(range(5))
    assert seeds["qg_gutm:mu=0", "0.01"] == list(range(40))
    table = published.load_table("dpa-fashion-mnist")
    cells = [cell for cell in table.cells if cell.row == "QG-DSGDm"]
    assert len(comparison.missing_runs(table, cells, [])) == 5 + 40


def test_the_driver_accepts_every_smoke_test(splits_elsewhere):
    tables = [table for table in map(published.load_table, published.table_names()) if table.smoke]
    assert len(tables) > 10
    for table in tables:
        (file,) = published.sweep_files(table.name, smoke=True)
        cases = expand(file).cases
        assert len(cases) == len(file.stated_cases()), table.name
        assert len({case.stem for case in cases if len(case.stem) <= 73}) == len(cases), "names of files"
        written = {case.config["algorithm"] for case in cases}  # without default parameters, as in result files
        for cell in table.cells:
            assert written & set(cell.allowed["algorithm"]), f"{table.name} has no case for {cell.name}"


@pytest.mark.parametrize(
    "name, count",
    [
        ("dpa-fashion-mnist", 145),
        ("fedavg-fashion-mnist", 20),
        ("relaysum-figure2", 300),
        ("relaysum-appendix-quadratics", 26),
        ("relaysum-table2", 156),
        ("quagmire-norms", 96 + 4 + 1 + 8 + 2),
        ("quagmire-models", 192),
        ("qgm-cifar10", 2 * 54 * 3 + 3),
        ("scadles-figure6", 96),
        ("jobs/sweeps/accuracy_lost.toml", 725),
    ],
)
def test_the_driver_spells_options_as_the_full_sweeps_do(name, count):
    files = [sweep_file.load(name)] if name.endswith(".toml") else published.sweep_files(name)
    stated = [options | {"skew": "iid"} for file in files for options in file.stated_cases()]  # needs no splits
    assert len(stated) == count
    for options, resolved in zip(stated, driver.resolve(stated)):
        assert not isinstance(resolved, Error)
        assert [key for key, value in options.items() if not same_value(resolved.config[key], str(value))] == []


def test_tuned_learning_rates_add_cases_to_those_at_published_rates(tmp_path, splits_elsewhere):
    file = sweep_named("quagmire-norms", "quagmire-norms").with_overrides(["dataset=fashion_mnist"])
    file.rates_path = tmp_path / "rates.toml"
    assert len(expand(file, untuned="skip").cases) == 16 * 3
    ask_defaults(file, file.rate_keys())
    file.save_rate("algorithm=gaia:threshold=0.1 norm=group skew=iid", 0.07)
    rates = [case.config["lr"] for case in expand(file, untuned="skip").cases]
    assert (len(rates), rates.count("0.07")) == (17 * 3, 3)


def test_an_installed_suite_keeps_new_learning_rates_outside_itself(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "IN_CLONE", False)
    monkeypatch.setattr(paths, "WORK", tmp_path)
    assert published.sweep_files("relaysum-table2")[0].rates_path == tmp_path / "relaysum-table2.rates.toml"
