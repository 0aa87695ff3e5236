"""Reads published numbers (results/published/*.csv) and the table files that map them to cases (analysis/tables/README.md).

as_sweep() derives a sweep from a table file, and reproduction.py compares its runs with the published numbers.
"""

import re
from csv import DictReader
from dataclasses import dataclass, field

from skewbench import Error
from skewbench.analysis.sweeps.toml_file import read_toml
from skewbench.paths import ROOT

PUBLISHED = ROOT / "results" / "published"
TABLES = ROOT / "analysis" / "tables"
SWEEPS = ROOT / "jobs" / "sweeps" / "papers"  # NAME.toml fills the table NAME; NAME-small.toml is its laptop version
FIELDS = (
    "paper,table,dataset,model,norm,topology,workers,skew_kind,skew_value,algorithm,hyperparams,metric,value,std,"
    "std_kind,seeds,epochs,source"
).split(",")
RATE = re.compile(
    r"\blr(?:=([\d.e|-]+)(?=;|$)| ([\d.]+)[ ;])"
)  # one rate for all seeds, or one per seed separated by |
ACCURACIES = {"accuracy": 1, "worst": 1, "average": 1, "after_gossip": 1, "top5": 5}  # metric: k of its top-k accuracy
STEPS = "steps@"  # steps to the optimum of quadratics; as in the paper, each seed uses its best learning rate


class BadTable(Error):
    """A table file or its CSV is missing or invalid."""


def read_csv(path):
    """Returns rows as {field: text}. Values remain text, because some are `diverged`, a formula or a sentence."""
    with open(path, newline="", encoding="utf-8-sig") as file:
        reader = DictReader(file)
        if tuple(reader.fieldnames or ()) != tuple(FIELDS):
            raise BadTable(f"{path} does not have the header of a published table")
        return list(reader)


@dataclass
class Cell:
    """One published number and the options of the cases that reproduce it."""

    row_label: str
    column_label: str
    published: dict  # the CSV row; empty for an unpublished cell
    metric: str  # METRIC or METRIC@TARGET of claims.number_of()
    margin: float  # in points of accuracy, else in % of the published value
    ours: dict  # {option: allowed values, the published one first}; empty if the suite lacks the algorithm
    setup: dict  # {option: value} for the rest of the paper's set-up
    no_verdict: list  # the reasons why no run can confirm or refute the published number; usually empty
    own: dict  # the options of `ours` and `setup` that not all cells of the table share
    seeds: list  # the seeds that we run
    rates: list  # the published learning rates: one for all seeds, one for each published seed, or none
    last: int  # number of final evaluations to average
    epoch: float  # epoch to compare at; None for the end of the run

    @property
    def counts_points(self):
        return self.metric in ACCURACIES

    def rate_of(self, seed):
        """Returns the published learning rate for one of our seeds, or None. Seeds beyond the paper's take its rates again, in turn."""
        if not self.rates:
            return None
        return self.rates[(seed - self.seeds[0]) % len(self.rates)]


@dataclass
class Table:
    name: str
    title: str
    cells: list
    setup: dict  # {option: value} shared by all cells, including `assumed`
    assumed: dict  # options that the paper does not state and that we had to choose
    against: dict  # options of the baseline case; empty if the numbers are absolute
    replaced: set  # options that the NAME-small sweep overrides
    notes: list = field(default_factory=list)
    axis: str = "skew"  # the quantity that varies across columns
    repeats: str = ""  # a table with nearly the same results, which the scoreboard counts instead


def table_names():
    return sorted(path.stem for path in TABLES.glob("*.toml"))


def _texts(options):
    return {
        key: [str(item) for item in value] if isinstance(value, list) else str(value) for key, value in options.items()
    }


def closest(ours):
    """Returns the published value of each option."""
    return {key: value[0] if isinstance(value, list) else value for key, value in ours.items()}


def load_table(name):
    """Returns a Table. Raises BadTable if the file is invalid or a filter does not match exactly one published row."""
    path = TABLES / f"{name}.toml"
    if not path.is_file():
        raise BadTable(f"there is no table '{name}'; known: {', '.join(table_names())}")
    try:
        return _read_table(name, path)
    except KeyError as missing:
        raise BadTable(f"{path.name} lacks {missing}, or names a column {missing} that its CSV does not have") from None


def read_sweep(path, children=()):
    """Returns a sweep file's contents, with the reason and defaults that it inherits through `like`. Raises Error."""
    content = read_toml(path)
    if not isinstance(like := content.get("like"), str) or not isinstance(
        defaults := content.get("defaults", {}), dict
    ):
        return content
    if like in children:
        raise Error(f"{path}: like = '{like}' forms a cycle")
    parent = read_sweep(SWEEPS / f"{like}.toml", (*children, like))
    return {"reason": parent.get("reason"), **content, "defaults": parent.get("defaults", {}) | defaults}


def _read_table(name, path):
    content = read_toml(path)
    if "like" in content:
        content = {**read_toml(TABLES / f"{content['like']}.toml"), "notes": [], "no_verdict": "", **content}
    entries = [entry for csv in content["csv"].split() for entry in read_csv(PUBLISHED / csv)]
    shared, setup, assumed, against = (_texts(content.get(key, {})) for key in ("ours", "setup", "assumed", "against"))
    small = SWEEPS / f"{name}-small.toml"
    replaced = set(read_sweep(small)["defaults"]) if small.is_file() else set()
    table = Table(
        name,
        content["title"],
        [],
        {**setup, **assumed, **closest(shared)},
        assumed,
        against,
        replaced,
        content.get("notes", []),
        content.get("axis", "skew"),
        content.get("repeats", ""),
    )
    for row in content["row"]:
        for column in content["column"]:
            if column["label"] not in row.get("columns", [column["label"]]):
                continue
            wanted = {**content.get("published", {}), **column["published"], **row.get("published", {})}
            found = (
                [
                    entry
                    for entry in entries
                    if all(
                        value in entry[key] if key == "hyperparams" else value == entry[key]
                        for key, value in wanted.items()
                    )
                ]
                if "published" in row
                else [{}]
            )
            if len(found) != 1:
                raise BadTable(
                    f"{path.name}: {len(found)} published rows instead of one for '{row['label']}', {column['label']}"
                )
            keys = {"last": 1, "epoch": None, **content, **column, **row}
            seeds = keys["seeds"] if isinstance(keys["seeds"], list) else list(range(1, keys["seeds"] + 1))
            ours, extra = (_texts({**column.get(key, {}), **row.get(key, {})}) for key in ("ours", "setup"))
            rates = _rates(found[0], extra.pop("lr", ""), keys)
            allowed = {key: value if isinstance(value, list) else [value] for key, value in {**shared, **ours}.items()}
            table.cells.append(
                Cell(
                    row["label"],
                    column["label"],
                    found[0],
                    keys["metric"],
                    keys["margin"],
                    allowed if row["ours"] else {},
                    {**setup, **extra},
                    _no_verdict(content, column, row),
                    {**extra, **closest(ours)},
                    seeds,
                    rates,
                    keys["last"],
                    keys["epoch"],
                )
            )
    return table


def _no_verdict(content, column, row):
    """Returns Cell.no_verdict: the reasons of its table, its column and its row."""
    reasons = [part["no_verdict"] for part in (content, column, row) if part.get("no_verdict")]
    if not row["ours"]:
        reasons.append("the suite lacks this method")
    return reasons


def _rates(entry, otherwise, keys):
    """Returns Cell.rates from a row of the CSV. Rates of quadratics count only if the table says how they convert to ours."""
    stated = RATE.search(entry.get("hyperparams", ""))
    rates = (stated[1] or stated[2] if stated else otherwise).split("|")
    if not rates[0] or keys["metric"].startswith(STEPS) and "rate_factor" not in keys:
        return []
    if "rate_factor" in keys:
        rates = [str(keys["rate_factor"] * float(rate)) for rate in rates]
    return rates


def _at_published_rates(cell, options, seeds):
    """Returns the grids that run `options` at the cell's published learning rates."""
    if len(cell.rates) <= 1:
        return [{**options, "lr": rate} for rate in cell.rates]
    if not isinstance(seeds, list):
        seeds = [seeds]
    return [{**options, "lr": cell.rate_of(seed), "seed": seed} for seed in seeds]


def as_sweep(name, overrides, tunes):
    """Returns the ([defaults], [[grid]]) of a sweep that fills a table. Each cell runs at its published learning rate and, with
    `tunes`, at a tuned one (quadratics: only at the tuned one). `overrides` are the sweep's [defaults], which take precedence."""
    table, grids = load_table(name), []
    for cell in table.cells:
        for baseline in [{}, *([table.against] if table.against else [])] if cell.ours else []:
            options = {"seed": cell.seeds, **cell.own, **baseline}
            options = {key: value for key, value in options.items() if key not in overrides}
            if "lr" not in overrides and not (tunes and cell.metric.startswith(STEPS)):
                grids += _at_published_rates(cell, options, overrides.get("seed", cell.seeds))
            grids += [options] if tunes or "lr" in overrides else []
    if not grids:
        raise BadTable(f"{name} has no published learning rates: its sweep needs 'lr' in [defaults] or a [tune] table")
    defaults = {"eval-full": max(cell.last for cell in table.cells), **table.setup, **overrides}
    return defaults, [one for place, one in enumerate(grids) if one not in grids[:place]]
