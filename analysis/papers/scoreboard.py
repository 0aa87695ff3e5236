"""Counts the verdicts of all published tables, from the stored runs alone."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from skewbench.analysis.papers import agreement, comparison, costs, published, verdict
from skewbench.analysis.papers.comparison import RATES, CellResult
from skewbench.analysis.papers.published import PublishedCell, PublishedTable
from skewbench.analysis.papers.tables import data_of, unique
from skewbench.analysis.papers.verdict import AGREES, NO_VERDICT, NOT_RUN, OFF, UNDECIDED, Judgement
from skewbench.analysis.report.layout import Block
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.outcome import Outcome

COUNTED = {AGREES: "agree", OFF: "off", UNDECIDED: "undecided", NOT_RUN: "not run", NO_VERDICT: "no verdict"}
WORST_FIRST = (OFF, UNDECIDED, AGREES)


@dataclass
class CellScore:
    """A published number, and its verdicts from runs in the paper's set-up."""

    table: PublishedTable
    cell: PublishedCell
    by_rate: dict[str, Judgement]

    @property
    def worst(self) -> Judgement:
        """The Judgement that counts. Of two undecided ones, it is the one with the graver reason."""
        if not self.by_rate:
            return verdict.without_runs(self.cell)
        gravest_first = [*reversed(verdict.REASONS), ""]

        def place(judgement: Judgement) -> tuple[int, int]:
            return WORST_FIRST.index(judgement.verdict), gravest_first.index(judgement.reason)

        return min(self.by_rate.values(), key=place)


def scores_of(table: PublishedTable, results: list[CellResult]) -> list[CellScore]:
    """Returns the CellScores of a table. Of the cells that read the same runs, only one counts.

    It is one that can get a verdict, if there is any. Among those it is the one at the latest epoch, or else the first.
    """
    judged: dict[PublishedCell, dict[str, Judgement]] = defaultdict(dict)
    for result in results:
        if result.judgement.verdict in WORST_FIRST:
            judged[result.cell][result.rate] = result.judgement
    scores = {}
    for cell in sorted(table.cells, key=lambda cell: (bool(cell.no_verdict), -(cell.epoch or 0))):
        runs = frozenset(cell.own_options.items()) if cell.allowed else cell
        if cell.published and runs not in scores:
            scores[runs] = CellScore(table, cell, judged[cell])
    return list(scores.values())


def explain(score: CellScore) -> str:
    """Returns the reason for the verdict of a CellScore that has runs."""
    worst = score.worst
    if worst.verdict == AGREES:
        return f"our {_measure(score.cell)} is within {score.cell.margin_text}"
    if worst.verdict == OFF:
        return _explain_off(score)
    text = verdict.REASONS.get(worst.reason, "there is no number to compare")
    if worst.reason == verdict.MISSED:
        rates = [RATES[rate] for rate, one in score.by_rate.items() if one.reason == verdict.MISSED]
        text += f" at {' and '.join(rates)}"
    return text


def _explain_off(score: CellScore) -> str:
    worst = score.worst
    rates = [RATES[rate] for rate, one in score.by_rate.items() if one.verdict == OFF]
    only = "only " if len(rates) < len(score.by_rate) else ""
    text = f"our {_measure(score.cell)} is {worst.side or 'different'} {only}at {' and '.join(rates)}"
    if worst.difference and verdict.published_sample(score.cell).count == math.inf:
        text += ", but the paper gives no spread"
    if worst.failed:
        text += f", and {worst.failed} of {len(worst.values)} runs fail"
    return text


def _measure(cell: PublishedCell) -> str:
    if cell.is_accuracy:
        return "accuracy"
    return "step count" if cell.counts_steps else "saving"


def _paper_and_data(score: CellScore) -> str:
    """Leaves out the paper's year, so that the table fits 80 columns."""
    return f"{score.table.paper.partition(',')[0]}: {data_of(score.cell)}"


def _grouped(scores: Iterable[CellScore], key: Callable[[CellScore], str]) -> dict[str, list[CellScore]]:
    groups = defaultdict(list)
    for score in scores:
        groups[key(score)].append(score)
    return groups


def _counts(scores: list[CellScore]) -> list[int]:
    counts = Counter(score.worst.verdict for score in scores)
    return [counts[name] for name in COUNTED]


def _tally(judgements: Iterable[Judgement]) -> str:
    counts = Counter(judgement.verdict for judgement in judgements)
    return f"{counts[AGREES]} agree, {counts[OFF]} off, {counts[UNDECIDED]} undecided"


def repeats_note(runs: list[stored.StoredRun]) -> str:
    """Says how many cases were stored more than once, and how many of those gave the same bits each time."""
    by_case = defaultdict(list)
    for run in runs:
        if not run.is_void:
            by_case[run.name].append(run)
    repeated = [group for group in by_case.values() if len(group) > 1]
    same = 0
    for first, *others in repeated:
        if not any(stored.differences(first, other) for other in others):
            same += 1
    return f"{len(repeated)} stored cases ran again, also with later revisions: {same} gave the same bits"


class Scoreboard:
    """The CellScores of all tables. `outcomes` are those of comparison.stored_runs(). Raises Error."""

    def __init__(self, outcomes: dict[str, Outcome]) -> None:
        self.tables = [published.load_table(name) for name in published.table_names()]
        self.results = {}
        self.scores = []
        for table in self.tables:
            if not table.repeats:
                runs = list(comparison.stored_for(table, outcomes).values())
                self.results[table.name] = comparison.compare(table, runs)
                self.scores += scores_of(table, self.results[table.name])

    def accuracies(self) -> list[agreement.Point]:
        """Returns every published accuracy that ran at full scale, also where several read the same runs."""
        points = []
        for table in self.tables:
            points += agreement.points_of(table, self.results.get(table.name, []))
        return points

    def brief(self) -> Block:
        """Returns a row for each paper and dataset that has run, and one for all others."""
        rows, others = [], []
        for label, scores in _grouped(self.scores, _paper_and_data).items():
            if any(score.by_rate for score in scores):
                rows.append([label, *_counts(scores)])
            else:
                others += scores
        if others:
            data, _ = Counter(data_of(score.cell) for score in others).most_common(1)[0]
            rows.append([f"others, mostly {data}", *_counts(others)])
        rows.append(["total", *_counts(self.scores)])
        by_measure = _grouped([score for score in self.scores if score.by_rate], lambda score: _measure(score.cell))
        margins = []
        for measure, scores in by_measure.items():
            margins.append(f"{unique((score.cell.margin_text for score in scores), ' or ')} of {measure}")
        notes = [
            f"agree: within {', or '.join(margins) or 'a margin'}, with 95 % confidence",
            "no verdict: the paper's set-up is not known, or the suite lacks its method or network",
        ]
        return Block("", ["published numbers", *COUNTED.values()], rows, 1, notes)

    def overview(self) -> Block:
        """Returns the brief table, with the reasons for all verdicts."""
        block = self.brief()
        judged = [score for score in self.scores if score.by_rate]
        by_verdict = _grouped(judged, lambda score: score.worst.verdict)
        for name, word in COUNTED.items():
            for reason, scores in _grouped(by_verdict[name], explain).items():
                methods = unique(score.cell.row.partition(",")[0] for score in scores)
                block.notes.append(f"{len(scores)} {word}: {reason} ({methods})")
        shifted = [score for score in by_verdict[UNDECIDED] if any(one.side for one in score.by_rate.values())]
        if shifted:
            block.notes.append(
                f"{len(shifted)} of the undecided differ significantly from the paper, but perhaps within the margin"
            )
        if self.accuracies():
            summary = agreement.summary(self.accuracies())
            block.notes.append(f"with the cells that share runs or get no verdict: {summary}")
        return block

    def by_table(self) -> Block:
        """Returns a row for each table, with notes on how results are counted."""
        rows, notes = [], []
        for name, scores in _grouped(self.scores, lambda score: score.table.name).items():
            rows.append([name, *_counts(scores)])
            twice = [score for score in scores if len(score.by_rate) > 1]
            if twice:
                note = f"{name} ran at two rates, and the worse verdict counts"
                for rate, text in RATES.items():
                    note += f". At {text}: {_tally(score.by_rate[rate] for score in twice)}"
                notes.append(note)
        notes += [self._left_out_note(), repeats_note(stored.runs())]
        return Block("By table", ["table", *COUNTED.values()], rows, 1, notes)

    def _left_out_note(self) -> str:
        sizes = {table.name: sum(bool(cell.published) for cell in table.cells) for table in self.tables}
        counted = {score.cell for score in self.scores}
        sharing = sum(sizes[name] for name in self.results) - len(counted)
        others = [result for results in self.results.values() for result in results if result.cell not in counted]
        note = (
            f"{len(counted)} of {sum(sizes.values())} published cells count. Left out: {sharing} that read the same "
            f"runs as another cell ({_tally(result.judgement for result in others)})"
        )
        for table in self.tables:
            if table.repeats:
                note += f"; {sizes[table.name]} of {table.name}, which nearly repeats {table.repeats}"
        return note

    def missing(self) -> Block:
        """Returns a row for each table that lacks runs, with their estimated cost."""
        wanted = [score for score in self.scores if not score.cell.no_verdict and not score.cell.counts_steps]
        missing = {}
        for name, scores in _grouped(wanted, lambda score: score.table.name).items():
            cells = [score.cell for score in scores]
            missing[name] = comparison.missing_runs(scores[0].table, cells, self.results[name])
        missing["total"] = [run for runs in missing.values() for run in runs]
        known, rows = costs.Costs(), []
        for name, runs in missing.items():
            if runs:
                estimate = known.estimate(runs)
                rows.append([name, len(runs), estimate.hours, estimate.measured_on])
        notes = [
            "left out: cells without a verdict, and quadratics, which take seconds each",
            "a network whose speed was not measured is scaled from the one closest in size",
        ]
        header = ["table", "runs", "core-hours", "speed measured on"]
        return Block("Missing runs, and their estimated cost", header, rows, 1, notes)
