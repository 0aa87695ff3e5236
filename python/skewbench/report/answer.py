"""The summary at the top of a report: what its runs show, and the caveats."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from dataclasses import dataclass

import numpy as np

from skewbench.report import methods, tuning
from skewbench.report.layout import listed
from skewbench.report.result_table import Cell, Grid
from skewbench.report.table_notes import OUTDATED_MARK, UNRANKED
from skewbench.results.outcome import Outcome

SMALL_LOSS = 3.0  # points of accuracy; only the wording depends on it


@dataclass
class Result:
    """The last accuracies, or the last losses, of a method's seeds."""

    method: str
    workers: int
    skew: str
    values: list[float]
    samples: float  # that a run has trained on
    cases: list[Outcome]

    @property
    def mean(self) -> float:
        return float(np.mean(self.values))


def summary(grid: Grid) -> list[str]:
    """Says which method is ahead, and what skew and more workers cost. Unfinished and diverged runs do not count."""
    results = _results(grid)
    if not results:
        return ["No run has a result to show."]
    if len(results) > 1 and grid.stops_at_target:
        return [UNRANKED]
    if len(grid.values("dataset")) > 1 or (not grid.has_accuracy and len(grid.values("model")) > 1):
        return ["These runs solve different tasks, so their last values do not rank them."]
    hardest = max(results, key=lambda result: (grid.skews.index(result.skew), result.workers))
    compared = [result for result in results if (result.skew, result.workers) == (hardest.skew, hardest.workers)]
    is_ranked = tuning.may_rank(grid, [case for result in compared for case in result.cases])
    found = [_ranking(grid, compared) if is_ranked else _span(grid, compared)]
    diverged = _diverged_methods(grid)
    if diverged:  # they may be the worst of all
        found.insert(0, f"{listed(diverged)} diverged. This summary leaves out every setting with a diverged seed.")
    if grid.has_accuracy:
        same_size = [result for result in results if result.workers == hardest.workers]
        found.append(_cost_of_skew(grid, same_size, compared, is_ranked))
        found.append(_cost_of_workers(grid, [result for result in results if result.skew == hardest.skew]))
    return [text for text in found if text]


def cautions(grid: Grid) -> list[str]:
    """Says what limits the findings: single seeds, a sorted split, and diverged, missing or outdated runs."""
    sentences = []
    seeds = [len(result.values) for result in _results(grid)]
    if seeds == [1]:
        sentences.append("This is one seed, and another would give a somewhat different number.")
    elif 1 in seeds:
        which = "Each number comes" if max(seeds) == 1 else "Some numbers come"
        sentences.append(f"{which} from one seed, so small differences may be chance.")
    if any(_has_sorted_labels_on_sparse_graph(case) for case in grid.cases):
        advice = "" if "random" in grid.values("shard-order") else ", so compare with --shard-order random"
        sentences.append(
            "In sequential shard order, a label split is sorted by class. On a sparse graph that can exaggerate "
            f"the cost of skew{advice}."
        )

    diverged = _diverged_methods(grid)
    if diverged:
        sentences.append(f"{_run_count_text(grid, Cell(grid.cases).diverged)} diverged: {listed(diverged)}.")
    states = Counter(case.state.lower() for case in grid.cases if not case.finished and case.state != "DIVERGED")
    if states:
        counts = ", ".join(f"{count} {state}" for state, count in states.most_common())
        sentences.append(f"{_run_count_text(grid, sum(states.values()))} did not finish: {counts}.")
    if any(run.environment.get("warning") for run in grid.runs):
        sentences.append("See the warning below the first table.")
    if any(case.outdated for case in grid.cases):
        sentences.append(f"Numbers with {OUTDATED_MARK} come from another version of the code.")
    return sentences


def _has_sorted_labels_on_sparse_graph(case: Outcome) -> bool:
    skew = case.options.get("skew", "")
    is_sorted = skew.startswith("label:") and skew != "label:0" and case.options.get("shard-order") != "random"
    family = case.options.get("topology", "").partition(":")[0]
    order_matters = family not in ("complete", "star", "none", "random_regular", "stl_fw")
    return is_sorted and order_matters and int(case.options.get("workers", 0)) > 3


def _diverged_methods(grid: Grid) -> list[str]:
    rows = [row for row in grid.rows if any(cell.diverged for cell in row.cells.values())]
    return list(dict.fromkeys(methods.label(grid, row) for row in rows))


def _run_count_text(grid: Grid, count: int) -> str:
    return "The run" if len(grid.cases) == 1 else f"{count} of {len(grid.cases)} runs"


def _results(grid: Grid) -> list[Result]:
    results = []
    for row in grid.rows:
        method = methods.label(grid, row)
        for skew, cell in row.cells.items():
            runs = cell.finished
            values = cell.accuracies(grid.metric) if grid.has_accuracy else cell.losses()
            if values and np.isfinite(values).all():
                samples = np.mean([run.rows["samples"][-1] for run in runs])
                results.append(Result(method, int(runs[0].config["workers"]), skew, values, samples, cell.cases))
    return results


def _ranking(grid: Grid, compared: list[Result]) -> str:
    compared = sorted(compared, key=lambda result: result.mean, reverse=grid.has_accuracy)
    best, last = compared[0], compared[-1]
    opening = _opening(grid, best)
    whose = _whose(grid)
    leaders = [result.method for result in compared if _value(grid, result) == _value(grid, best)]
    if len(leaders) == len(compared):
        who = _subject(leaders, "tie" if len(leaders) > 1 else "end")
        quantity = "an accuracy" if grid.has_accuracy else "a loss"
        return f"{opening}{who} with {quantity} of {_value(grid, best)}{whose}."

    quantity = "highest accuracy" if grid.has_accuracy else "lowest loss"
    verb = "tie for" if len(leaders) > 1 else "has"
    sentences = [f"{opening}{listed(leaders)} {verb} the {quantity}{whose}: {_value(grid, best)}."]
    close = [other.method for other in compared[len(leaders) :] if _may_be_chance(best, other)]
    if len(compared) == 2:
        sentences.append(f"{last.method} has {_value(grid, last)}.")
        if close:
            sentences.append("The difference may be chance.")
    else:
        if close:
            sentences.append(f"{'Their' if len(leaders) > 1 else 'Its'} lead over {listed(close)} may be chance.")
        lowest = [result.method for result in compared if _value(grid, result) == _value(grid, last)]
        sentences.append(f"{_subject(lowest, 'come')} last, with {_value(grid, last)}.")
        if len(lowest) == 1 and last.method in close and len(last.values) > 1:
            sentences.append(f"Its seeds range from {min(last.values):.3g} to {max(last.values):.3g}.")
    samples = [result.samples for result in compared]
    if max(samples) > 1.1 * min(samples):
        sentences.append("The methods did not train on equally many samples.")
    return " ".join(sentences)


def _span(grid: Grid, compared: list[Result]) -> str:
    """Describes the results without ranking their methods."""
    lowest, *_, highest = sorted(compared, key=lambda result: result.mean)
    values = " to ".join(dict.fromkeys([_value(grid, lowest), _value(grid, highest)]))
    quantity = "an accuracy" if grid.has_accuracy else "a loss"
    return f"{_opening(grid, lowest)}the {len(compared)} methods end with {quantity} of {values}{_whose(grid)}."


def _whose(grid: Grid) -> str:
    return f" ({grid.metric_name()})" if grid.has_accuracy and grid.metric != "mean" else ""


def _opening(grid: Grid, result: Result) -> str:
    """Returns the words that state a result's skew and workers, such as "On IID data, "."""
    if not grid.has_accuracy and grid.skews == ["iid"]:  # such a task may differ between workers by its own means
        return f"With {result.workers} workers, "
    text = "On IID data" if result.skew == "iid" else f"At the skew {result.skew}"
    return f"{text} with {result.workers} workers, " if "workers" in grid.varied else f"{text}, "


def _subject(names: list[str], verb: str) -> str:
    return f"{listed(names)} {verb}" if len(names) > 1 else f"{names[0]} {verb}s"


def _value(grid: Grid, result: Result) -> str:
    return f"{round(result.mean, 5):.1f} %" if grid.has_accuracy else f"{result.mean:.4g}"  # rounded as in the tables


def _cost_of_skew(grid: Grid, results: list[Result], hardest: list[Result], is_ranked: bool) -> str:
    """Compares each of `hardest` with the same method at the weakest skew of `results`."""
    weakest = min((result.skew for result in results), key=grid.skews.index)
    before = {result.method: result for result in results if result.skew == weakest}
    pairs = [(before[after.method], after) for after in hardest if after.method in before]
    if not pairs or weakest == hardest[0].skew:
        return ""
    losses = {after.method: start.mean - after.mean for start, after in pairs}
    names = sorted(losses, key=lambda name: losses[name])
    robust = [name for name in (names if is_ranked else losses) if losses[name] < SMALL_LOSS]
    workers = f" with {hardest[0].workers} workers" if "workers" in grid.varied else ""
    opening = f"From {weakest} to {hardest[0].skew}{workers},"
    if not is_ranked and len(names) > 1 and len(robust) < len(names):
        return f"{opening} the methods lose {losses[names[0]]:.1f} to {losses[names[-1]]:.1f} points."
    sentences = []
    if len(robust) < len(names):
        start, worst = max(pairs, key=lambda pair: losses[pair[1].method])
        verb = "loses the most:" if len(names) > 1 else "loses"
        sentences.append(f"{worst.method} {verb} {losses[worst.method]:.1f} points.")
        if _may_be_chance(start, worst):
            sentences.append("That may be chance.")
    if robust:
        sentences.append(f"{_subject(robust, 'lose')} less than {SMALL_LOSS:g} points.")
    elif len(names) > 1:
        sentences.append(f"{names[0]} loses the least: {losses[names[0]]:.1f} points.")
    return f"{opening} {' '.join(sentences)}"


def _cost_of_workers(grid: Grid, results: list[Result]) -> str:
    """Describes the method whose accuracy changes most from its fewest to its most workers."""
    series = defaultdict(list)
    for result in sorted(results, key=lambda result: result.workers):
        series[result.method].append(result)
    pairs = [(members[0], members[-1]) for members in series.values() if members[0].workers < members[-1].workers]
    if not pairs:
        return ""
    few, many = max(pairs, key=lambda pair: abs(pair[0].mean - pair[1].mean))
    skew = f" at {few.skew}" if len(grid.skews) > 1 else ""
    change = f"{few.method} goes from {few.mean:.1f} to {many.mean:.1f} %"
    text = f"From {few.workers} to {many.workers} workers{skew}, {change}."
    return f"{text} That may be chance." if _may_be_chance(few, many) else text


def _may_be_chance(one: Result, other: Result) -> bool:
    """Student's t test, two-sided at 5 %. It cannot judge two single seeds, of which cautions() warns."""
    degrees = len(one.values) + len(other.values) - 2
    if degrees == 0:
        return False
    from scipy import special  # it is slow to load, and tables do not need it

    squares = sum(np.var(result.values) * len(result.values) for result in (one, other))
    error = math.sqrt(squares / degrees * (1 / len(one.values) + 1 / len(other.values)))
    return abs(one.mean - other.mean) <= special.stdtrit(degrees, 0.975) * error
