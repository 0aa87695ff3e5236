"""Reads a published table, jobs/papers/NAME.toml, and makes the sweeps that fill it.

docs/papers.md describes the format. The paper's numbers come from the CSV files in results/published.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from skewbench import Error, names, paths, table_file
from skewbench.limits import MAX_CASES, require_at_most
from skewbench.names import Selection, counted
from skewbench.papers import published_steps
from skewbench.papers.published_steps import PublishedSteps
from skewbench.report import metrics
from skewbench.sweep.sweep_file import SweepFile
from skewbench.table_file import Numbers, Table, column_key
from skewbench.toml_file import as_list, read_toml

PUBLISHED = paths.ROOT / "results/published"
TABLES = paths.ROOT / "jobs/papers"
CSV_HEADER = (
    "paper,table,dataset,model,norm,topology,workers,skew_kind,skew_value,algorithm,hyperparams,metric,value,std,"
    "std_kind,seeds,epochs,source"
)
NUMBER = r"-?\d*\.?\d+(e[+-]?\d+)?"
FIELD_FORMS = {  # a pattern, and the same in words; each field may also be empty
    "value": (f"{NUMBER}|diverged", "a number or 'diverged'"),
    "std": (NUMBER, "a number"),
    "std_kind": ("sample|population|interval", "sample, population or interval"),
    "seeds": (r"\d+", "a whole number"),
}
NOT_INHERITED = ("notes", "no_verdict", "run", "variant")
NUMERIC_FIELDS = ("workers", "skew_value", "value", "std", "seeds", "epochs")  # or text, unless FIELD_FORMS has them
# In `hyperparams`: "lr=0.1" or "lr 0.1". The value runs to the next word, so that none of it is overlooked.
PUBLISHED_RATE = re.compile(
    r"(?i)\b(?:lr|learning[ _]rate)[\s=:]*(?:of |is )?((?![a-z_]|-[a-z])[^\s;]+(?:\s+(?:[x×*e] ?)?[-\d][^\s;]*)*)"
)


@dataclass(eq=False)
class PublishedCell:
    """One number of a paper, and the options of the cases that reproduce it."""

    row: str
    column: str
    is_in_paper: bool  # or else we added it
    published: dict[str, str]  # its row in the CSV; empty if we added the cell, or lack its number
    metric: str  # as metrics.metric_value() takes it, like `last` and `epoch`
    last: int
    epoch: float | None
    margin: float  # in points of accuracy, or else in % of the published value
    allowed: dict[str, list[str]]  # what makes a run belong to this cell; empty if the suite lacks the method
    setup: dict[str, str]  # every option that the paper states
    own_options: dict[str, str]  # those that come from its row and column
    seeds: list[int]
    rate: str | None  # the published learning rate, if all seeds share one, or else the assumed one
    is_rate_assumed: bool
    no_verdict: list[str]  # the reasons why no run can confirm or refute the number
    exact: PublishedSteps | None  # the paper's single runs, if ours must equal them seed by seed

    @property
    def name(self) -> str:
        return f"{self.row}/{self.column}"

    @property
    def can_get_verdict(self) -> bool:
        return bool(self.published) and not self.no_verdict

    @property
    def is_accuracy(self) -> bool:
        return self.metric in metrics.TOP_K

    @property
    def margin_text(self) -> str:
        if not self.is_accuracy:
            return f"{self.margin:g} %"
        return counted(self.margin, "point")

    def learning_rate(self, seed: int) -> str | None:
        """Returns the published or assumed learning rate for a seed, or None."""
        if self.exact and seed in self.exact.rates:
            return str(self.exact.rates[seed])
        return self.rate


@dataclass
class PublishedTable:
    """The contents of a table's file."""

    name: str
    paper: str
    title: str
    axis: str  # what varies across the columns
    columns: list[str]
    cells: list[PublishedCell]
    setup: dict[str, str]  # the options that all cells share, with `assumed`
    assumed: dict[str, str]  # our choices where the paper is silent
    against: dict[str, str]  # the options of the baseline run, if the numbers are relative to one
    notes: list[str]
    run: dict  # this and the next two: sections in the format of a sweep file
    variants: dict[str, dict]
    smoke: dict

    @property
    def cells_in_paper(self) -> list[PublishedCell]:
        return [cell for cell in self.cells if cell.is_in_paper]

    @property
    def is_exact(self) -> bool:
        return all(cell.exact for cell in self.cells)

    @property
    def smoke_name(self) -> str:
        return f"{self.name}-small"

    def selected(self, selection: Selection) -> PublishedTable:
        """Returns the table with only the cells of these names. Raises Error if none of the paper's is left."""
        if not selection:
            return self
        cells = [cell for cell in self.cells if cell.name in selection]
        if not any(cell.is_in_paper for cell in cells):
            raise selection.nothing_left(f"published cell of {self.name}", self.cells[0].name)
        columns = [column for column in self.columns if any(cell.column == column for cell in cells)]
        return replace(self, cells=cells, columns=columns)


def table_names() -> list[str]:
    """Returns the names of all published tables."""
    stems = sorted(path.stem for path in TABLES.glob("*.toml"))
    return [name for name in stems if not name.endswith(".rates")]


def sweep_names() -> list[str]:
    """Returns the names of the sweeps that `paper run` starts at full scale, for all tables."""
    sweeps = []
    for name in table_names():
        sweeps += [name, *_variants_to_run(read_toml(TABLES / f"{name}.toml").get("variant", {}))]
    return sweeps


def _variants_to_run(variants: dict[str, dict]) -> dict[str, dict]:
    return {name: section for name, section in variants.items() if not section.get("only_by_name")}


def read_csv(path: Path) -> list[dict[str, str]]:
    """Returns the rows of a file of published numbers. Values remain text, because some are `diverged`.

    Raises Error for a malformed row.
    """
    try:
        table, positions = _find_table(table_file.decode(path.read_bytes()).replace("\N{NO-BREAK SPACE}", " "))
        for row in table.rows:
            if len(row) <= max(positions.values()):  # a missing comma would move a number to another column
                raise Error(f"line {row.line} has {len(row)} of the {len(table.header)} values of the header")
        numbers = Numbers(cell for field in NUMERIC_FIELDS for cell in table.cells(positions[field]))
        columns = [table.parsed(index, partial(_parse_field, field, numbers)) for field, index in positions.items()]
    except Error as error:
        raise Error(f"{path}, {error}") from None
    return [dict(zip(positions, cells)) for cells in zip(*columns)]


def _find_table(text: str) -> tuple[Table, dict[str, int]]:
    """Returns the table, and the position of each field."""
    rows = list(table_file.read_rows(text, has_trailing_comments=False))
    fields = {column_key(field): field for field in CSV_HEADER.split(",")}
    table = Table.below(rows, lambda row: 2 * len(fields.keys() & set(map(column_key, row))) > len(fields))
    if not table:
        raise Error(f"no line is the header {CSV_HEADER}")
    positions = {field: index for field in fields.values() if (index := table.index(field)) is not None}
    if len(positions) < len(fields):
        raise Error(f"the header lacks {names.first_few(field for field in fields.values() if field not in positions)}")
    table.reject_totals()
    return table, positions


def _parse_field(field: str, numbers: Numbers, cell: str) -> str:
    if field == "hyperparams":
        _rate_in(cell)
    text = numbers.plain(cell) if field in NUMERIC_FIELDS else cell
    if not text or field not in FIELD_FORMS:
        return text
    text = text.lower()
    if field == "seeds" and re.fullmatch(NUMBER, text) and float(text).is_integer():
        text = str(int(float(text)))
    pattern, words = FIELD_FORMS[field]
    if not re.fullmatch(pattern, text):
        raise Error(f"it must be {words}, not '{cell}'")
    return text


def _rate_in(hyperparams: str) -> str | None:
    """Returns the learning rate, or None for none, one per seed or a formula. Raises Error if it is malformed."""
    rates = set()
    for typed in PUBLISHED_RATE.findall(hyperparams):
        text = Numbers([]).plain(re.sub(r"(?i)[,.)]+$|,[a-z_]{2}.*", "", typed)).lower()
        if re.fullmatch(NUMBER, text) and not text.startswith("-"):
            rates.add(text)
        elif re.search(r"[\d#]", text) and not re.fullmatch(rf"{NUMBER}((\|{NUMBER})+|\*[a-z]{{2}}.*)", text):
            raise Error(f"the learning rate must be one number, as in lr=0.4, not '{typed}'")
    if len(rates) > 1:
        raise Error(f"it has several learning rates: {names.first_few(sorted(rates))}")
    return rates.pop() if rates else None


def load_table(name: str) -> PublishedTable:
    """Returns the table jobs/papers/NAME.toml. Raises Error unless each cell selects exactly one published number."""
    name = names.choose("table", name, table_names())
    content = _read_with_parent(name)
    try:
        assumed = _as_text(content.get("assumed", {}))
        return PublishedTable(
            name=name,
            cells=_read_cells(content, f"{name}.toml"),
            columns=[column["label"] for column in content["column"]],
            paper=content["paper"],
            title=content["title"],
            axis=content.get("axis", "skew"),
            setup=_as_text(content.get("setup", {})) | assumed | _as_text(content.get("ours", {})),
            assumed=assumed,
            against=_as_text(content.get("against", {})),
            notes=content.get("notes", []),
            run=content.get("run", {}),
            variants=content.get("variant", {}),
            smoke=content.get("smoke", {}),
        )
    except KeyError as key:
        raise Error(f"{name}.toml lacks the key {key}, or its CSV lacks that column") from None


def _read_with_parent(name: str) -> dict:
    content = read_toml(TABLES / f"{name}.toml")
    if "like" not in content:
        return content
    parent = read_toml(TABLES / f"{content['like']}.toml")
    if "smoke" in parent and "smoke" in content:
        content["smoke"]["defaults"] = parent["smoke"]["defaults"] | content["smoke"].get("defaults", {})
    inherited = {key: value for key, value in parent.items() if key not in NOT_INHERITED}
    return inherited | content


def _as_text(options: dict) -> dict[str, str]:
    """Returns each value as text. Of a list of allowed values it takes the first, which is the published one."""
    return {key: str(as_list(value)[0]) for key, value in options.items()}


def _read_cells(content: dict, where: str) -> list[PublishedCell]:
    numbers = [number for file in as_list(content["csv"]) for number in read_csv(PUBLISHED / file)]
    require_at_most(MAX_CASES, len(content["row"]) * len(content["column"]), "cells", where)
    cells = []
    cases = 0
    for row in content["row"]:
        for column in content["column"]:
            if "columns" in row and column["label"] not in row["columns"]:
                continue
            number = {}
            if "published" in row:
                wanted = content.get("published", {}) | column["published"] | row["published"]
                number = select(numbers, wanted, f"{where}, cell '{row['label']}/{column['label']}'")
            cells.append(_make_cell(content, row, column, number))
            cases += len(cells[-1].seeds)
            require_at_most(MAX_CASES, cases, "cases or more", where)
    return cells


def select(numbers: list[dict], wanted: dict, where: str) -> dict[str, str]:
    """Returns the one row of a CSV with the wanted values. A part of `hyperparams` is enough. Raises Error."""
    for key, value in wanted.items():
        if key == "hyperparams":
            numbers = [number for number in numbers if value in number[key]]
        else:
            numbers = [number for number in numbers if _is_same(value, number[key])]
    if len(numbers) != 1:
        raise Error(f"{where}: {len(numbers)} published numbers match instead of one")
    return numbers[0]


def _is_same(wanted: str, cell: str) -> bool:
    """A spreadsheet saves 1.0 as 1."""
    if all(re.fullmatch(NUMBER, str(text).lower()) for text in (wanted, cell)):
        return float(wanted) == float(cell)
    return str(wanted).casefold() == cell.casefold()


def _make_cell(content: dict, row: dict, column: dict, number: dict) -> PublishedCell:
    keys = content | column | row
    own_ours = column.get("ours", {}) | row["ours"]
    own_setup = _as_text(column.get("setup", {}) | row.get("setup", {}))
    rate = _published_rate(number, stated_rate=own_setup.pop("lr", None))
    is_rate_assumed = rate is None and "assumed_lr" in keys
    if is_rate_assumed:
        rate = str(keys["assumed_lr"])
    ours = content.get("ours", {}) | own_ours
    allowed = {key: [str(item) for item in as_list(value)] for key, value in ours.items()}
    no_verdict = [part["no_verdict"] for part in (content, column, row) if "no_verdict" in part]
    if is_rate_assumed:
        no_verdict.append("the paper's learning rate is not known")
    if not row["ours"]:
        allowed = {}
        no_verdict.append("the suite lacks this method")
    exact = published_steps.read(number) if content.get("exact") else None
    seeds = list(exact.steps) if exact else keys["seeds"]
    if isinstance(seeds, int):
        require_at_most(MAX_CASES, seeds, "seeds", f"the cell '{row['label']}/{column['label']}'")
        seeds = list(range(1, seeds + 1))
    return PublishedCell(
        row=row["label"],
        column=column["label"],
        is_in_paper=bool(number),
        published=number if number.get("value") else {},
        metric="steps" if exact else keys["metric"],
        last=keys.get("last", 1),
        epoch=keys.get("epoch"),
        margin=0 if exact else keys["margin"],
        allowed=allowed,
        setup=_as_text(content.get("setup", {})) | own_setup | _as_text(ours),
        own_options=own_setup | _as_text(own_ours),
        seeds=seeds,
        rate=None if exact else rate,
        is_rate_assumed=is_rate_assumed,
        no_verdict=no_verdict,
        exact=exact,
    )


def _published_rate(number: dict, stated_rate: str | None) -> str | None:
    """Returns the learning rate in a row of the CSV, or else the one that the table's file states."""
    return _rate_in(number.get("hyperparams", "")) or stated_rate


def sweep_files(name: str, smoke: bool = False, variant: str = "") -> list[SweepFile]:
    """Returns the sweeps that fill a table: the one named as the table, and then its variants. Raises Error.

    With `smoke` it returns only the smoke test, NAME-small. With `variant` it returns only that one.
    A variant that is `only_by_name` must be requested by name.
    """
    table = load_table(name)
    name = table.name
    if smoke and not table.smoke:
        raise Error(f"{name} has no smoke test, because a laptop can run it at full scale")
    if variant and variant not in table.variants:
        raise Error(f"{name} has no variant '{variant}'")
    if smoke:
        sections = {table.smoke_name: table.smoke}
    elif variant:
        sections = {variant: table.variants[variant]}
    else:
        sections = {name: table.run} | _variants_to_run(table.variants)
    rates_folder = TABLES if paths.IN_CLONE else paths.WORK  # an installed suite may be read-only
    files = []
    for sweep, section in sections.items():
        content = _sweep_content(table, sweep, section)
        files.append(SweepFile(content, rates_folder / f"{sweep}.rates.toml", path=f"jobs/papers/{name}.toml"))
    return files


def _sweep_content(table: PublishedTable, name: str, section: dict) -> dict:
    """Returns the contents of a sweep file for a section of a table. Without a grid, it gets the cases of all cells."""
    sweep = section | {"name": name}
    sweep.pop("only_by_name", None)
    if "grid" in section:
        return sweep
    overrides = section.get("defaults", {})
    grids = []
    for cell in table.cells:
        for grid in _cell_grids(cell, table.against, overrides, tunes="tune" in section):
            if grid not in grids:
                grids.append(grid)
    if not grids:
        raise Error(f"{table.name} has no published learning rates, so {name} must state or tune 'lr'")
    evaluations = max(cell.last for cell in table.cells)
    return sweep | {"defaults": {"eval-full": evaluations} | table.setup | overrides, "grid": grids}


def _cell_grids(cell: PublishedCell, against: dict, overrides: dict, tunes: bool) -> list[dict]:
    """A cell runs at its published or assumed learning rate, and at a tuned one if the sweep tunes."""
    if not cell.allowed:
        return []
    if cell.exact:
        return [cell.own_options | cell.exact.options(seed) | overrides for seed in cell.seeds]
    grids = []
    for baseline in ({}, against):
        options = {"seed": cell.seeds} | cell.own_options | baseline
        options = {key: value for key, value in options.items() if key not in overrides}
        if "lr" in overrides:
            grids.append(options)
            continue
        if cell.rate:
            grids.append(options | {"lr": cell.rate})
        if tunes:
            grids.append(options)
    return grids
