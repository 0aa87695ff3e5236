"""Counts the verdicts of all published tables, from the committed runs alone (make scoreboard)."""

import argparse
import collections
import math
import signal
import sys
from typing import NamedTuple

from skewbench import Error
from skewbench.analysis.papers import costs, papers, published, reproduction, verdict
from skewbench.analysis.papers.reproduction import SAME, TUNED
from skewbench.analysis.papers.verdict import AGREES, NO_VERDICT, NOT_RUN, OFF, UNDECIDED
from skewbench.analysis.report import layout
from skewbench.analysis.runs import stored

COUNTED = {AGREES: "agree", OFF: "off", UNDECIDED: "undecided", NOT_RUN: "not run", NO_VERDICT: "no verdict"}
WORST_FIRST = (OFF, UNDECIDED, AGREES)
RATES = {SAME: "the paper's learning rates", TUNED: "learning rates that we tuned"}


class Result(NamedTuple):
    """A published cell, and {SAME or TUNED: verdict.Outcome} of the runs in the paper's set-up."""

    table: published.Table
    cell: published.Cell
    outcomes: dict

    @property
    def worst(self):
        """The Outcome that counts. Of two undecided ones, it is the one with the graver reason."""
        if not self.outcomes:
            return verdict.without_runs(self.cell)
        reasons = [*reversed(verdict.REASONS), ""]
        return min(self.outcomes.values(), key=lambda one: (WORST_FIRST.index(one.verdict), reasons.index(one.reason)))

    @property
    def paper(self):
        return papers.PAPERS[self.cell.published["paper"]]

    @property
    def data(self):
        return self.cell.published["dataset"].partition(" d=")[0]


def results_of(comparison):
    """Returns the Results of a table. Of the cells that read the same runs, only one counts.
    It is one that can get a verdict, if there is any. Among those it is the one at the latest epoch, or else the first."""

    def preference(pair):
        cell, _ = pair
        return bool(cell.no_verdict), -(cell.epoch or 0)

    found = {}
    for cell, outcomes in sorted(comparison.outcomes, key=preference):
        if cell.published:
            judged = {rate: one for rate, one in outcomes.items() if one.verdict in WORST_FIRST}
            found.setdefault(
                frozenset(cell.own.items()) if cell.ours else id(cell), Result(comparison.table, cell, judged)
            )
    return list(found.values())


def _grouped(items, key):
    groups = collections.defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups


def _counts(results):
    return [sum(result.worst.verdict == name for result in results) for name in COUNTED]


def _tally(verdicts):
    return ", ".join(f"{verdicts.count(name)} {word}" for name, word in COUNTED.items() if name in WORST_FIRST)


def _names(texts):
    return ", ".join(dict.fromkeys(texts))


def _methods(results):
    return _names(result.cell.row_label.partition(",")[0] for result in results)


def _measure(cell):
    if cell.counts_points:
        return "accuracy"
    if cell.metric.startswith(published.STEPS):
        return "step count"
    return "saving"


def _explain(results, reason):
    """Returns a phrase for each distinct reason(result), with its count unless all share it. A reason may contain {methods}."""
    groups = _grouped(results, reason)
    phrases = []
    for text, group in groups.items():
        count = f"in {len(group)}, " if len(groups) > 1 else ""
        phrases.append(count + text.format(methods=_methods(group)))
    return "; ".join(phrases)


def _why_off(result):
    worst = result.worst
    rates = [RATES[rate] for rate, one in result.outcomes.items() if one.verdict == OFF]
    only = "only " if len(rates) < len(result.outcomes) else ""
    text = f"our {_measure(result.cell)} is {worst.side or 'different'} {only}at {' and '.join(rates)}"
    if worst.difference and verdict.published_sample(result.cell).count == math.inf:
        text = "the paper gives one number without a spread"
    if worst.failed:
        text += f", and {worst.failures} runs fail"
    return text + " ({methods})"


def _why_undecided(result):
    reason = result.worst.reason
    text = verdict.REASONS.get(reason, "there is no number to compare")
    if reason == verdict.MISSED:
        rates = [RATES[rate] for rate, one in result.outcomes.items() if one.reason == reason]
        text += f" at {' and '.join(rates)} ({{methods}})"
    return text


def _explain_undecided(results):
    text = _explain(results, _why_undecided)
    shifted = sum(any(one.side for one in result.outcomes.values()) for result in results)
    if shifted:
        text += (
            f". Across these groups, {shifted} differ significantly from the paper, but perhaps by less than the margin"
        )
    return text


def _repeats(lines):
    """Returns a note on the cases that have several lines, or no note."""
    same = [
        all(not stored.differences(first, other) for other in others)
        for first, *others in _grouped(lines, lambda line: line.case).values()
        if others
    ]
    note = f"the campaign ran a sample of {len(same)} cases again, also with later revisions: {sum(same)} have the same digits"
    return [note] * bool(same)


class Scoreboard:
    """The Results of all tables, from a CSV of campaign lines. Raises Error."""

    def __init__(self):
        lines, self.tables = stored.outcomes(), list(map(published.load_table, published.table_names()))
        self.comparisons = {
            table.name: reproduction.Comparison(table, list(reproduction.lines_for(table, lines).values()))
            for table in self.tables
            if not table.repeats
        }
        self.results = [result for comparison in self.comparisons.values() for result in results_of(comparison)]
        self.repeats = _repeats(stored.runs())
        self.run = [result for result in self.results if result.outcomes]

    def _missing_runs(self):
        """Returns {table name: the options of each run that it lacks}. Cells without a verdict and quadratics are left out."""
        wanted = [
            result
            for result in self.results
            if not result.cell.no_verdict and not result.cell.metric.startswith(published.STEPS)
        ]
        missing = {
            name: self.comparisons[name].missing([result.cell for result in group])
            for name, group in _grouped(wanted, lambda result: result.table.name).items()
        }
        return {name: runs for name, runs in missing.items() if runs}

    def _why_not_run(self, _):
        runs = [run for of_table in self._missing_runs().values() for run in of_table]
        if not runs:
            return "they are quadratics, which take seconds each"
        return f"they need {costs.Costs().estimate(runs).text()}"

    def brief(self):
        """Returns a row for each paper and dataset with a run, one for all others, and the reasons."""
        groups = _grouped(self.results, lambda result: f"{result.paper}: {result.data}")
        begun = {label: group for label, group in groups.items() if any(result.outcomes for result in group)}
        if rest := [result for label, group in groups.items() if label not in begun for result in group]:
            begun[
                f"all others, mostly on {collections.Counter(result.data for result in rest).most_common(1)[0][0]}"
            ] = rest
        margins = " or ".join(
            dict.fromkeys(f"{reproduction.margin_text(result.cell)} of {_measure(result.cell)}" for result in self.run)
        )
        verdicts = _grouped(self.results, lambda result: result.worst.verdict)
        reasons = {
            AGREES: lambda results: f"ours is within a margin of {margins}, with 95 % confidence ({_methods(results)})",
            OFF: lambda results: _explain(results, _why_off),
            UNDECIDED: _explain_undecided,
            NOT_RUN: self._why_not_run,
            NO_VERDICT: lambda _: "the paper's set-up is not known, or the suite lacks its method or network",
        }
        notes = [
            f"{len(verdicts[name])} {word}: {reasons[name](verdicts[name])}."
            for name, word in COUNTED.items()
            if verdicts[name]
        ]
        return layout.Block(
            "",
            ["published results, at full scale", *COUNTED.values()],
            [[label, *_counts(group)] for label, group in begun.items()],
            1,
            notes,
        )

    def by_table(self):
        """Returns a row for each table, grouped by paper, with notes on how results are counted."""
        rows, notes = [], []
        for paper, of_paper in _grouped(self.results, lambda result: result.paper).items():
            rows.append([paper, *[""] * len(COUNTED)])
            for name, group in _grouped(of_paper, lambda result: result.table.name).items():
                rows.append([f"  {name}", *_counts(group)])
                if both := [result for result in group if len(result.outcomes) > 1]:
                    notes.append(
                        f"{name} ran at two rates, and the worse verdict counts. "
                        + ". ".join(
                            f"At {text}: {_tally([result.outcomes[rate].verdict for result in both])}"
                            for rate, text in RATES.items()
                        )
                    )
        cells = {table.name: sum(bool(cell.published) for cell in table.cells) for table in self.tables}
        counted = {id(result.cell) for result in self.results}
        others = [
            one.verdict
            for comparison in self.comparisons.values()
            for cell, outcomes in comparison.outcomes
            if id(cell) not in counted
            for one in outcomes.values()
        ]
        notes.append(
            f"{len(counted)} of {sum(cells.values())} published cells count. Left out: "
            f"{sum(map(cells.get, self.comparisons)) - len(counted)} that read the same runs as another cell ({_tally(others)})"
            + "".join(
                f"; {cells[table.name]} of {table.name}, which nearly repeats {table.repeats}"
                for table in self.tables
                if table.repeats
            )
        )
        rows.append(["total", *_counts(self.results)])
        return layout.Block("By table", ["", *COUNTED.values()], rows, 1, notes + self.repeats)

    def missing(self):
        """Returns a row for each table that lacks runs, with their estimated cost."""
        known, rows = costs.Costs(), []
        for name, runs in self._missing_runs().items():
            estimate = known.estimate(runs)
            rows.append([name, len(runs), estimate.hours, estimate.measured_on])
        notes = [
            "left out: cells without a verdict, and quadratics, which take seconds each",
            "a network whose speed was not measured is scaled from the one closest in size (analysis/papers/training_costs.toml)",
        ]
        return layout.Block(
            "Missing runs, and their estimated cost", ["", "runs", "core-hours", "speed measured on"], rows, 1, notes
        )


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="analysis.scoreboard", description=__doc__)
    parser.add_argument("--brief", action="store_true", help="leave out the counts and costs by table")
    parser.add_argument("--markdown", action="store_true", help="print Markdown instead of terminal text")
    options = parser.parse_args(arguments)
    try:
        board = Scoreboard()
        blocks = [board.brief()] if options.brief else [board.brief(), board.by_table(), board.missing()]
    except (Error, OSError) as error:
        print(f"scoreboard: {error}", file=sys.stderr)
        return 1
    print("\n\n".join(map(layout.as_markdown if options.markdown else layout.as_text, blocks)))
    return 0


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # exit quietly under `| head`
    sys.exit(main())
