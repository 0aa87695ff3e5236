"""Published numbers (results/published/*.csv), and the tables of them that own runs can fill (analysis/tables/*.toml; the README there says
what they hold).

A table file names the CSV, its rows and columns by filters on the CSV's fields, and the set-up of the own cases that belong to each.
as_sweep() makes a sweep from it, and analysis/reproduction.py sets the runs beside the numbers, so that no fact stands in two files.
"""

import re
from csv import DictReader
from dataclasses import dataclass, field
from pathlib import Path

from analysis.toml_file import SweepError, read_toml

ROOT = Path(__file__).resolve().parent.parent
PUBLISHED = ROOT / "results" / "published"
TABLES = ROOT / "analysis" / "tables"
SWEEPS = ROOT / "jobs" / "sweeps" / "papers"  # NAME.toml fills the table NAME, NAME-small.toml its twin for a laptop
FIELDS = ("paper,table,dataset,model,norm,topology,workers,skew_kind,skew_value,algorithm,hyperparams,metric,value,std,"
          "epochs,source").split(",")
RATE = re.compile(r"\blr(?:=([\d.e|-]+)(?=;|$)| ([\d.]+)[ ;])")  # one number for all seeds, or one for each with | between
ACCURACIES = {"accuracy": 1, "worst": 1, "average": 1, "after_gossip": 1, "top5": 5}  # metric: k of its top-k accuracy
STEPS = "steps@"  # to the optimum of quadratics: each seed has the learning rate that is best for it, as published


class BadTable(SweepError):
    """One sentence: which published table, and why it cannot be used."""


def read_csv(path):
    """Rows as {field: text}; values stay text, because some are `diverged`, a formula or a sentence."""
    with open(path, newline="", encoding="utf-8-sig") as file:
        reader = DictReader(file)
        if tuple(reader.fieldnames or ()) != tuple(FIELDS):
            raise BadTable(f"{path} does not have the header of a published table")
        return list(reader)


@dataclass
class Cell:
    """One published number, and what an own case beside it must have."""

    row_label: str
    column_label: str
    published: dict  # the row of the CSV; empty for a cell that nobody has published
    metric: str  # METRIC or METRIC@TARGET of claims.number_of()
    margin: float  # in points of accuracy, else in % of the published value
    ours: dict  # {option: allowed values, the published one first}; none: no algorithm of the suite is it
    setup: dict  # {option: value} of what the paper used besides
    differs: dict  # {what: what the paper used} that no option of the suite is: its cells are never comparable
    own: dict  # the options of `ours` and `setup` that not all cells of the table share
    rates: dict  # {seed: the published learning rate}, under None if all seeds share it; empty if it is not known
    last: int  # evaluations that an accuracy is the mean of
    epoch: float  # of the evaluation that counts; None for the end of the run

    @property
    def counts_points(self):
        return self.metric in ACCURACIES


@dataclass
class Table:
    name: str
    title: str
    seeds: list
    cells: list
    setup: dict  # {option: value} that all cells share, with what is assumed
    assumed: dict  # of that what is not published, and own runs had to choose
    against: dict  # options of the case that each cell is set against, none where its number stands for itself
    replaced: set  # options that its small twin has of its own
    notes: list = field(default_factory=list)
    axis: str = "skew"  # what the columns differ in


def table_names():
    return sorted(path.stem for path in TABLES.glob("*.toml"))


def _texts(options):
    return {key: [str(item) for item in value] if isinstance(value, list) else str(value) for key, value in options.items()}


def closest(ours):
    """Of each option the published value."""
    return {key: value[0] if isinstance(value, list) else value for key, value in ours.items()}


def load_table(name):
    """Raises BadTable, also where a filter does not name exactly one published row."""
    path = TABLES / f"{name}.toml"
    if not path.is_file():
        raise BadTable(f"there is no table '{name}'; known: {', '.join(table_names())}")
    try:
        return _read_table(name, path)
    except KeyError as missing:
        raise BadTable(f"{path.name} lacks {missing}, or names a column {missing} that its CSV does not have") from None


def _read_table(name, path):
    content = read_toml(path)
    if "like" in content:
        content = {**read_toml(TABLES / f"{content['like']}.toml"), "notes": [], **content}
    entries = [entry for csv in content["csv"].split() for entry in read_csv(PUBLISHED / csv)]
    seeds = content["seeds"] if isinstance(content["seeds"], list) else list(range(1, content["seeds"] + 1))
    shared, setup, assumed, against = (_texts(content.get(key, {})) for key in ("ours", "setup", "assumed", "against"))
    twin = SWEEPS / f"{name}-small.toml"
    replaced = set(read_toml(twin)["defaults"]) if twin.is_file() else set()
    table = Table(name, content["title"], seeds, [], {**setup, **assumed, **closest(shared)}, assumed,
                  against, replaced, content.get("notes", []), content.get("axis", "skew"))
    for row in content["row"]:
        for column in content["column"]:
            if column["label"] not in row.get("columns", [column["label"]]):
                continue
            wanted = {**content.get("published", {}), **column["published"], **row.get("published", {})}
            found = [entry for entry in entries if all(value in entry[key] if key == "hyperparams" else value == entry[key]
                                                       for key, value in wanted.items())] if "published" in row else [{}]
            if len(found) != 1:
                raise BadTable(f"{path.name}: {len(found)} published rows instead of one for '{row['label']}', {column['label']}")
            keys = {"last": 1, "epoch": None, **content, **column, **row}
            ours, besides = (_texts({**column.get(key, {}), **row.get(key, {})}) for key in ("ours", "setup"))
            rates = _rates(found[0], besides.pop("lr", ""), seeds, keys)
            allowed = {key: value if isinstance(value, list) else [value] for key, value in {**shared, **ours}.items()}
            table.cells.append(Cell(row["label"], column["label"], found[0], keys["metric"], keys["margin"], allowed if row["ours"] else {},
                                    {**setup, **besides}, content.get("differs", {}), {**besides, **closest(ours)}, rates, keys["last"],
                                    keys["epoch"]))
    return table


def _rates(entry, otherwise, seeds, keys):
    """Returns Cell.rates from a row of the CSV. Rates of quadratics count only if the table says how they convert to ours."""
    stated = RATE.search(entry.get("hyperparams", ""))
    rates = (stated[1] or stated[2] if stated else otherwise).split("|")
    if not rates[0] or keys["metric"].startswith(STEPS) and "rate_factor" not in keys:
        return {}
    if "rate_factor" in keys:
        rates = [str(keys["rate_factor"] * float(rate)) for rate in rates]
    return dict(zip(seeds if len(rates) > 1 else [None], rates))


def as_sweep(name, above, tunes):
    """([defaults], [[grid]]) of a sweep whose cases fill a table, each cell at its published learning rate and, if the sweep `tunes`, at
    one of its own; on quadratics at that alone. `above`: the sweep's own [defaults], which go above whatever the table says."""
    table, grids = load_table(name), []
    for cell in table.cells:
        for beside in [{}, *([table.against] if table.against else [])] if cell.ours else []:
            options = {"seed": table.seeds, **cell.own, **beside}
            options = {key: value for key, value in options.items() if key not in above}
            if "lr" not in above and not (tunes and cell.metric.startswith(STEPS)):
                grids += [{**options, "lr": rate} | ({} if seed is None else {"seed": seed}) for seed, rate in cell.rates.items()
                          if seed in (None, above.get("seed", seed))]
            grids += [options] if tunes or "lr" in above else []
    if not grids:
        raise BadTable(f"{name} has no published learning rates: its sweep needs 'lr' in [defaults] or a [tune] table")
    defaults = {"eval-full": max(cell.last for cell in table.cells), **table.setup, **above}
    return defaults, [one for place, one in enumerate(grids) if one not in grids[:place]]
