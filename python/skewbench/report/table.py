"""The tables of a sweep, and its heading. docs/metrics.md defines the numbers."""

from __future__ import annotations

import collections
import functools
import math
import re
from collections.abc import Callable, Mapping
from typing import NamedTuple

import numpy as np

from skewbench.names import counted
from skewbench.report import cost_range, methods, setting, speed_up, stopping, table_notes, tuning
from skewbench.report.cost_range import Range
from skewbench.report.layout import Block, bytes_text, listed
from skewbench.report.result_table import (
    CLOCKS,
    METRICS,
    Cell,
    Grid,
    Row,
    driver_warnings,
    number,
    sample_size,
    sampling_notes,
    tally,
    worst_state,
)
from skewbench.report.skew_names import skew_name
from skewbench.report.sweep_results import SweepResults
from skewbench.report.table_notes import NO_CASE, OUTDATED_MARK, UNFINISHED, UNRANKED
from skewbench.results import stored
from skewbench.results.run import METRIC_PREFIX, OLD_CLOCK, OWN_SAMPLES, Run

DEFAULT_TARGET = 80.0  # percent
MAIN_SETTINGS = ("workers", "epochs", "batch", "lr")
SETTINGS = (*MAIN_SETTINGS, "lr-schedule", "momentum", "weight-decay", "init")
ROUTES = {"ring": "around a ring", "tree": "along a tree", "direct": "directly", "fastest": "by the fastest route"}

CellText = Callable[[Cell], str]


class Column(NamedTuple):
    """How a table formats a quantity, and how it finds the best cell."""

    text: CellText
    values: Callable[[Cell], list[float]] | None = None  # one for each seed; None if the cells cannot be ranked
    higher_is_better: bool = False
    ranges: Callable[[Cell], Range | None] | None = None  # in place of `values`, for a cost to a target


PAYLOAD = Column(Cell.payload_text, Cell.payloads)


def heading(sweep: SweepResults, grid: Grid, settings: tuple[str, ...] = SETTINGS) -> list[str]:
    """Returns two lines: the settings that all cases share, and the number of cases in each state."""
    parts = []
    for option in ("dataset", "model", *settings):
        values = grid.values(option)
        if len(values) != 1 or values[0] in ("", "own"):
            continue
        is_from_file = values[0].startswith("file:")
        if option == "init" and grid.values("norm") == ["own"] and not is_from_file:  # a task initialises its model
            continue
        parts.append(_setting_text(option, values[0]))
    title = f"{sweep.name}: {', '.join(parts)}" if parts else sweep.name
    count = counted(len(grid.cases), "case")
    return [title, f"{count}: {tally(grid.cases) or 'no results yet'}"]


def _setting_text(option: str, value: str) -> str:
    if option in ("dataset", "model"):
        return value
    if option == "epochs" and value.endswith("steps"):
        return value.replace("steps", " steps")
    return f"{option} {value}"


def clock_description(grid: Grid) -> str:
    """Says what the times are: the network and speeds of the simulation, or the machine that was measured."""
    if grid.clock == "measured":
        machines = {f"{run.environment.get('ranks')} on {run.environment.get('cpu')}" for run in grid.runs}
        return (
            "Training time is wall time without evaluation. "
            f"Device: {' or '.join(grid.values('device'))}. Ranks: {'; '.join(sorted(machines)) or 'none yet'}."
        )
    sentences = [_network_model_text(grid)] if grid.has_times else []
    sentences += [f"{note[0].upper()}{note[1:]}." for note in _old_clock_notes(grid)]
    return " ".join(sentences)


def _network_model_text(grid: Grid) -> str:
    configs = [run.config for run in grid.timed_runs] or [case.options for case in grid.cases]
    without_network = [config for config in configs if config.get("network") == "none"]

    def milliseconds(seconds: float) -> str:
        return f"{1000 * seconds:g} ms"

    links = [f"on the network {name}" for name in _distinct(configs, "network") if name != "none"]
    if without_network:
        latency = _stated(without_network, "latency", milliseconds)
        bandwidth = _stated(without_network, "bandwidth", lambda rate: bytes_text(rate) + "/s")
        links.append(f"with a latency of {latency} and a bandwidth of {bandwidth}")
    compute = _stated(configs, "sample-time", milliseconds)
    text = "Times are simulated, and are those of the slowest worker."
    text += f" Messages travel {' or '.join(links)}. Computing takes {compute} per sample."
    routes = sorted({_route_text(run) for run in grid.timed_runs} - {""})
    if routes:
        text += f" An all-reduce is sent {' or '.join(routes)}."
        if routes != [ROUTES["direct"]] and any(map(_may_encode_means, configs)):
            text += f" In bf16 or int8, it is always sent {ROUTES['direct']}."
    streams = [rate for rate in _distinct(configs, "stream") if rate != "none"]
    if streams:
        text += f" Samples arrive at a rate of {' or '.join(streams)} per second."
    return text


def _may_encode_means(config: Mapping[str, str]) -> bool:
    """Whether a run may all-reduce in bf16 or int8. A Python algorithm decides that in each call."""
    return config.get("codec", "").startswith(("bf16", "int8")) or ".py@" in config["algorithm"]


def _route_text(run: Run) -> str:
    route = run.mean_route
    if isinstance(run, stored.StoredRun):  # a row keeps the route that was asked for, and not the one that was taken
        route = run.config["mean-route"]
        if route == "fastest" and run.config["topology"] != "complete":  # the default, which gossip has too
            return ""
    kind, _, hub = route.partition(":")
    if kind == "hub":
        return f"through worker {hub}" if hub else "through one worker"
    return ROUTES.get(kind, route)


def _distinct(configs: list[dict[str, str]], option: str) -> list[str]:
    return sorted({config[option] for config in configs if option in config})


def _stated(configs: list[dict[str, str]], option: str, as_text: Callable[[float], str]) -> str:
    values = _distinct(configs, option)
    return " or ".join(value if number(value) is None else as_text(float(value)) for value in values)


def _old_clock_notes(grid: Grid) -> list[str]:
    """Returns a note if the times of some runs are left out."""
    untimed = len(grid.runs) - len(grid.timed_runs)
    return [f"no times for {untimed} of {len(grid.runs)} runs: they were {OLD_CLOCK}"] if untimed else []


def all_blocks(sweep: SweepResults, grid: Grid, target: float | None = None) -> dict[str, Block]:
    """Returns the tables that apply to a sweep, by name: accuracy (or loss), cost, own, metrics, traffic, speed-up.

    Costs are taken at `target` percent. For each skew, it defaults to [target], --stop-at or DEFAULT_TARGET.
    Only the first table is returned even if it has no number, since it shows the state of each case.
    """
    if grid.has_accuracy:
        metrics = ["mean", "worst", "average"]
        if grid.metric in ("top5", "worst_class"):
            metrics.append(grid.metric)
        columns = {grid.metric_name(metric): _accuracy_column(grid, metric) for metric in metrics}
        name, main = "accuracy", _block(grid, "Accuracy in %", columns)
    else:
        loss = Column(Cell.loss_text, Cell.losses)
        name, main = "loss", _block(grid, "Loss of the averaged model", {"loss": loss})
    main.notes += table_notes.main(sweep, grid)
    blocks = {name: main}

    if any(cell.finished for cell in grid.cells):
        if grid.has_accuracy and not why_no_costs(sweep, grid, target):
            blocks["cost"] = _cost_block(grid, _targets(sweep, grid, target))
        blocks |= _other_blocks(grid)
    for name, block in blocks.items():
        block.name, block.setting = f"{sweep.name} {name}", setting.text(grid)
        if name not in ("cost", "speed-up"):
            _note_stopping(block, grid)
        block.warn(sweep.problems)
    return blocks


def _note_stopping(block: Block, grid: Grid) -> None:
    """Takes the bold from a table of last values if the runs stop at a target, and says why."""
    if grid.stops_at_target and len(grid.cells) > 1:
        block.best.clear()
        block.notes.append(UNRANKED)
        block.warn([UNRANKED])


def why_no_costs(sweep: SweepResults, grid: Grid, target: float | None) -> str:
    """Returns advice if runs have finished but none reaches its target accuracy, or else an empty string."""
    targets = _targets(sweep, grid, target)
    metric = grid.cost_metric
    accuracies: list[float] = []
    for row in grid.rows:
        for skew, cell in row.cells.items():
            for run in cell.finished:
                if stopping.reaching(run, targets[skew], metric) is not None:
                    return ""
                accuracies += filter(math.isfinite, run.accuracy_percent(metric))
    if not accuracies:
        return ""
    stops = sorted({stopping.stopped_at(run) for cell in grid.cells for run in cell.finished} - {""})
    whose = "" if metric == "mean" else f" ({METRICS[metric]})"
    cause = f"--stop-at ended runs at {listed(stops)}; " if stops else ""
    return (
        f"no finished run reaches {_targets_text(targets)}, and the highest accuracy{whose} is "
        f"{max(accuracies):.1f} %; {cause}choose a lower --target"
    )


def _targets(sweep: SweepResults, grid: Grid, target: float | None) -> dict[str, float]:
    """Returns the target accuracy in % for each skew."""
    if target is None:
        stated = grid.stop_accuracies | sweep.targets
        return {skew: stated.get(skew, DEFAULT_TARGET) for skew in grid.skews}
    return dict.fromkeys(grid.skews, target)


def _targets_text(targets: dict[str, float], spell: Callable[[str], str] = str) -> str:
    distinct = set(targets.values())
    if len(distinct) == 1:
        return f"{distinct.pop():g} %"
    return ", ".join(f"{value:g} % ({spell(skew)})" for skew, value in targets.items())


def _accuracy_column(grid: Grid, metric: str) -> Column:
    values = functools.partial(Cell.accuracies, metric=metric)
    return Column(functools.partial(Cell.accuracy_text, metric=metric), values, higher_is_better=True)


def _other_blocks(grid: Grid) -> dict[str, Block]:
    blocks = {}
    if grid.own_score_names:
        blocks["own"] = _own_block(grid)
    for name in grid.metric_names:
        blocks[METRIC_PREFIX + name] = _metric_block(grid, name)
    blocks["traffic"] = _block(grid, "Bytes sent per worker", {"sent": PAYLOAD})
    blocks["traffic"].notes += table_notes.centre(grid) + grid.seed_notes()
    if speed_up.all_series(grid):
        blocks["speed-up"] = speed_up.block(grid)
    return blocks


def brief_block(sweep: SweepResults, grid: Grid) -> Block:
    """Returns a sweep in one table, the best method first if there is one: accuracies, and the bytes sent."""
    strongest = grid.skews[-1]
    labels = ["workers"] if "workers" in grid.varied else []
    rows = _best_first(grid) if tuning.is_ranked(grid) and not grid.stops_at_target else grid.rows
    block = Block(f"Accuracy in % ({grid.metric_name()})", ["method", *labels], [], 1 + len(labels), name=sweep.name)
    block.setting = setting.text(grid)
    for row in rows:
        block.rows.append([methods.label(grid, row), *(row.options[option] for option in labels)])
    for skew in grid.skews:
        _add_column(block, grid, skew, rows, skew, _accuracy_column(grid, grid.metric))
    _add_column(block, grid, "worst", rows, strongest, _accuracy_column(grid, "worst"))
    _add_column(block, grid, "sent", rows, strongest, PAYLOAD)
    worst = grid.metric_name("worst")
    if sample_size(grid.runs):
        block.csv_headers["worst"] = worst
        worst += " workers"
    for header, meaning in (("worst", f"the {worst}"), ("sent", "mean bytes per worker")):
        legend = f"{header}: {meaning} at "
        block.legends[legend + strongest] = header
        block.in_words[legend + strongest] = legend + skew_name(strongest)
    block.legends |= dict.fromkeys(table_notes.centre(grid), "sent")
    block.notes = [*block.legends, *table_notes.main(sweep, grid)]
    _note_stopping(block, grid)
    _warn_of_rows(block, grid, rows)
    block.warn(sweep.problems)
    return block


def of_one_accuracy(blocks: dict[str, Block], grid: Grid) -> Block:
    """Returns the columns of the grid's metric, from the tables of all_blocks()."""
    if grid.metric == "own" and "own" in blocks:
        own = blocks["own"]
        return own.with_named_columns(["accuracy in %"]) if "accuracy" in grid.own_score_names and own.groups() else own
    return blocks["accuracy"].with_named_columns([grid.metric_name("mean" if grid.metric == "own" else None)])


def on_its_own(block: Block, sweep: SweepResults, grid: Grid) -> Block:
    """Returns a table that is printed without the rest of the report, with the warnings that apply to it."""
    notes = table_notes.warnings(grid) + table_notes.outdated(grid)
    advice = None if tuning.is_ranked(grid) else tuning.advice(sweep, grid)
    if advice:
        notes.append(f"{advice.text} `{advice.command}`")
        block.warn(notes[-1:])
    block.notes += [note for note in notes if note not in block.notes]
    return block


def _warn_of_rows(block: Block, grid: Grid, rows: list[Row]) -> None:
    """Gives CSV what the notes of the other formats say about single rows."""
    names_a_range = " to " in sample_size(grid.runs) and any("worst" in name for name in block.header)
    for index, row in enumerate(rows):
        cases = Cell([case for cell in row.cells.values() for case in cell.cases])
        texts = driver_warnings(cases.runs)
        if names_a_range:
            texts += sampling_notes(run.worker_counts for run in cases.runs)
        if any(case.outdated for case in cases.cases):
            texts.append(f"{OUTDATED_MARK} outdated: made by different code")
        if any(cell.is_in_progress for cell in row.cells.values()):
            texts.append(UNFINISHED)
        if any("*" in text for text in block.rows[index][block.labels :]):
            texts.append(speed_up.OVERSUBSCRIBED)
        block.warn(texts, [index])


def _best_first(grid: Grid) -> list[Row]:
    """Sorts by the accuracy at the strongest skew. Rows that differ only along a numeric axis stay in its order."""
    axes = ["workers", *(option for option in grid.varied if _is_numeric_axis(grid, option))]
    series = collections.defaultdict(list)
    for row in grid.rows:
        series[methods.label(grid, row, without=axes)].append(row)

    def sort_key(rows: list[Row]) -> float:
        return np.mean([np.nan_to_num(_mean_accuracy(grid, row, grid.skews[-1])) for row in rows])

    return [row for rows in sorted(series.values(), key=sort_key, reverse=True) for row in rows]


def _is_numeric_axis(grid: Grid, option: str) -> bool:
    """Returns whether one method has run with at least three numbers for an option. Two are rather two methods."""
    values = collections.defaultdict(set)
    for row in grid.rows:
        if re.fullmatch(r"\d[\d.e-]*(steps)?", row.options[option]):
            values[methods.label(grid, row, without=[option])].add(row.options[option])
    return any(len(numbers) >= 3 for numbers in values.values())


def _own_block(grid: Grid) -> Block:
    columns = {}
    for name in grid.own_score_names:
        text = functools.partial(Cell.own_text, name=name)
        if name == "accuracy":
            columns["accuracy in %"] = _accuracy_column(grid, "own")._replace(text=text)
        else:
            columns[name.removeprefix(METRIC_PREFIX)] = Column(text)
    title = "Mean over workers, each on its own test samples"
    block = _block(grid, title if len(columns) > 1 else f"{title}: {next(iter(columns))}", columns)
    block.notes.append("the last evaluation; all workers weigh the same, however many samples they have")
    runs = [run for run in grid.runs if run.own_score_names]
    most_without = max((np.count_nonzero(run.recorded[OWN_SAMPLES][-1] == 0) for run in runs), default=0)
    if most_without:
        block.notes.append(f"workers without own test samples are left out: up to {most_without} in a run")
    block.notes += table_notes.marks(grid)
    return block


def _metric_block(grid: Grid, name: str) -> Block:
    columns = {
        METRICS["mean"]: Column(functools.partial(Cell.metric_text, name=name, averaged_model=False)),
        METRICS["average"]: Column(functools.partial(Cell.metric_text, name=name, averaged_model=True)),
    }
    block = _block(grid, f"{name} at the last evaluation", columns)
    block.notes += sampling_notes(run.worker_counts for run in grid.runs) + table_notes.marks(grid)
    if any(len(cell.finished) > 1 for cell in grid.cells):
        block.notes.append("± is the sample standard deviation over seeds")
    return block


def _cost_column(targets: dict[str, float], cost: str, metric: str) -> Column:
    def target(cell: Cell) -> float:
        return targets[cell.cases[0].options["skew"]]

    return Column(
        lambda cell: cell.cost_text(target(cell), cost, metric),
        ranges=lambda cell: cell.cost_range(target(cell), cost, metric),
    )


def _cost_block(grid: Grid, targets: dict[str, float]) -> Block:
    metric = grid.cost_metric
    columns = {"bytes per worker": _cost_column(targets, "payload", metric)}
    if grid.has_times:
        columns[CLOCKS[grid.clock]] = _cost_column(targets, grid.clock, metric)
    cost = "Cost" if grid.has_times else "Bytes per worker"
    whose = "mean worker" if metric == "mean" else "averaged model's"
    opening = f"{cost} until the {whose} accuracy reaches "
    block = _block(grid, opening + _targets_text(targets), columns)
    block.in_words[block.title] = opening + _targets_text(targets, skew_name)
    block.notes.append("taken at the first evaluation that reaches the target, as the mean over seeds")
    if metric == "average":
        block.notes.append("a run that --stop-at ended at this target or a lower one counts until its end")
        block.warn([block.title])  # CSV has no title
    if any("stopped at" in text for row in block.rows for text in row[block.labels :]):
        block.notes.append("stopped at: --stop-at ended the run before it reached the target of this table")
    if any(" to " in text or "≤" in text for row in block.rows for text in row[block.labels :]):
        block.notes.append("a to b, ≤ b: the target was reached between two evaluations; --eval-every narrows that")
    block.notes += table_notes.sampling(grid) + grid.seed_notes() + _old_clock_notes(grid)
    if any(text.startswith("reached by") for row in block.rows for text in row):
        block.notes.append("reached by k of n: k seeds reached the target and the others did not, so there is no mean")
    if "star" in grid.values("topology"):
        block.notes.append("↑ a worker's bytes to the centre of its star, ↓ bytes back; means exclude the centre")
    if grid.clock == "measured" and any(run.oversubscribed for run in grid.runs):
        block.notes.append(speed_up.OVERSUBSCRIBED)
    return block


def _block(grid: Grid, title: str, quantities: Mapping[str, Column]) -> Block:
    """Returns a table with the options that vary as its labels, and a column for each quantity and skew."""
    labels = grid.varied or ["algorithm"]
    header = ["method" if option == "algorithm" else option for option in labels]
    rows = [[methods.column_text(grid, row, option) for option in labels] for row in grid.rows]
    block = Block(title, header, rows, len(labels))
    for name, column in quantities.items():
        for skew in grid.skews:
            _add_column(block, grid, f"{name}: {skew}" if len(quantities) > 1 else skew, grid.rows, skew, column)
    _warn_of_rows(block, grid, grid.rows)
    return block


def _add_column(block: Block, grid: Grid, name: str, rows: list[Row], skew: str, column: Column) -> None:
    for index in _best_rows(grid, rows, skew, column):
        block.best.add((index, len(block.header)))
    block.header.append(name)
    if name.endswith(skew):
        block.in_words[name] = name.removesuffix(skew) + skew_name(skew)
    for row, texts in zip(rows, block.rows):
        texts.append(_cell_text(grid, row, skew, column.text))


def _best_rows(grid: Grid, rows: list[Row], skew: str, column: Column) -> list[int]:
    """Returns the indices of the best rows for each task and worker count, where they may be ranked."""
    groups: dict[tuple, dict[int, Cell]] = collections.defaultdict(dict)
    for index, row in enumerate(rows):
        if skew in row.cells:
            task = row.options.get("dataset"), row.options.get("model"), row.options.get("workers")
            groups[task][index] = row.cells[skew]
    best = []
    for cells in groups.values():
        if len(cells) > 1 and tuning.may_rank(grid, [case for cell in cells.values() for case in cell.cases]):
            best += _best_cells(cells, column)
    return best


def _best_cells(cells: dict[int, Cell], column: Column) -> list[int]:
    """Means that print alike are tied. Ranges that overlap have no best."""
    if column.ranges:
        ranges = {index: cost for index, cell in cells.items() if (cost := column.ranges(cell))}
        return cost_range.lowest(ranges) if ranges else []
    means, printed = {}, {}
    for index, cell in cells.items():
        values = column.values(cell) if column.values else []
        if values and np.isfinite(values).all():
            means[index] = float(np.mean(values))
            printed[index] = column.text(cell).partition("±")[0]
    ranking = sorted(means, key=lambda index: means[index], reverse=column.higher_is_better)
    return [index for index in ranking if printed[index] == printed[ranking[0]]]


def _cell_text(grid: Grid, row: Row, skew: str, text: CellText) -> str:
    if skew not in row.cells:
        return NO_CASE
    cell = row.cells[skew]
    shown = text(cell) + grid.seed_mark(cell)
    if any(case.outdated for case in cell.cases):
        shown += OUTDATED_MARK
    doubtful = [case for case in cell.cases if case.finished and case.state not in ("PASSED", "OUTDATED", "DIVERGED")]
    if doubtful:
        shown += f" {worst_state(doubtful).lower()}"
    return shown


def _mean_accuracy(grid: Grid, row: Row, skew: str) -> float:
    values = row.cells.get(skew, Cell([])).accuracies(grid.metric)
    return float(np.mean(values)) if values else math.nan
