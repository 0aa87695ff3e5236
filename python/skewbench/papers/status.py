"""The reproduction status of all published tables, from the stored runs alone."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from skewbench.papers import agreement, comparison, costs, published, verdict
from skewbench.papers.comparison import CellResult
from skewbench.papers.published import PublishedCell, PublishedTable
from skewbench.papers.tables import dataset_name, judgement_texts
from skewbench.papers.verdict import AGREES, DIFFERS, NO_VERDICT, NOT_RUN, UNDECIDED, Judgement
from skewbench.report.layout import Block, unique
from skewbench.results import stored
from skewbench.results.outcome import Outcome

COUNTED = {AGREES: "agree", DIFFERS: "differ", UNDECIDED: "undecided", NOT_RUN: "not run", NO_VERDICT: "no verdict"}
JUDGED = (AGREES, DIFFERS, UNDECIDED)


@dataclass
class CellScore:
    """A published number, and its verdict from runs in the paper's set-up."""

    table: PublishedTable
    cell: PublishedCell
    judgement: Judgement

    @property
    def is_judged(self) -> bool:
        return self.judgement.verdict in JUDGED


def score_cells(table: PublishedTable, results: list[CellResult]) -> list[CellScore]:
    """Returns the CellScores of a table. Of the cells that read the same runs, only one counts.

    It is one that can get a verdict, if there is any. Among those it is the one at the latest epoch, or else the first.
    """
    judged = comparison.main_results([result for result in results if result.judgement.verdict in JUDGED])
    scores = {}
    for cell in sorted(table.cells, key=lambda cell: (bool(cell.no_verdict), -(cell.epoch or 0))):
        runs = frozenset(cell.own_options.items()) if cell.allowed else cell
        if cell.published and runs not in scores:
            judgement = judged[cell].judgement if cell in judged else verdict.without_runs(cell)
            scores[runs] = CellScore(table, cell, judgement)
    return list(scores.values())


def explain(score: CellScore) -> str:
    """Returns the reason for the verdict of a CellScore that has runs."""
    cell, judgement = score.cell, score.judgement
    if judgement.verdict == UNDECIDED:
        return verdict.REASONS.get(judgement.reason, "there is no number to compare")
    if judgement.verdict == AGREES:
        return f"our {_measure(cell)} is {_tolerance(cell)}"
    text = f"our {_measure(cell)} is {judgement.side or 'different'}"
    if judgement.difference and verdict.published_sample(cell).count == math.inf:
        text += ", but the paper gives no spread"
    if judgement.failed:
        text += f", and {judgement.failed} of {len(judgement.values)} runs fail"
    return text


def _measure(cell: PublishedCell) -> str:
    if cell.is_accuracy:
        return "accuracy"
    return "step count" if cell.exact else "saving"


def _tolerance(cell: PublishedCell) -> str:
    return "equal on every seed" if cell.exact else f"within {cell.margin_text}"


def _tolerances(cells: list[PublishedCell]) -> str:
    """Returns the range of the margins of cells with the same measure."""
    narrowest = min(cell.margin for cell in cells)
    widest = max(cells, key=lambda cell: cell.margin)
    if widest.exact or widest.margin == narrowest:
        return _tolerance(widest)
    return f"within {narrowest:g} to {widest.margin_text}, depending on the table"


def _method(cell: PublishedCell) -> str:
    """Returns the part of a row's label that names the method: the published name, or else the first part."""
    parts = cell.row.split(", ")
    name = cell.published.get("algorithm", "")
    return name if name in parts else parts[0]


def _paper_and_data(score: CellScore) -> str:
    """Leaves out the paper's year, so that the table fits 80 columns."""
    return f"{score.table.paper.partition(',')[0]}: {dataset_name(score.cell)}"


def _grouped(scores: Iterable[CellScore], key: Callable[[CellScore], str]) -> dict[str, list[CellScore]]:
    groups = defaultdict(list)
    for score in scores:
        groups[key(score)].append(score)
    return groups


def _counts(scores: list[CellScore]) -> list[int]:
    counts = Counter(score.judgement.verdict for score in scores)
    return [counts[name] for name in COUNTED]


def _tally(judgements: Iterable[Judgement]) -> str:
    counts = Counter(judgement.verdict for judgement in judgements)
    return f"{counts[AGREES]} agree, {counts[DIFFERS]} differ, {counts[UNDECIDED]} undecided"


def repeats_note(runs: list[stored.StoredRun]) -> str:
    """Says how many cases were stored more than once, and how many of those were bit-identical."""
    by_case = defaultdict(list)
    for run in runs:
        by_case[run.name].append(run)
    repeated = [group for group in by_case.values() if len(group) > 1]
    same = 0
    for first, *others in repeated:
        if not any(stored.differences(first, other) for other in others):
            same += 1
    return f"{len(repeated)} stored cases ran again, also with later revisions: {same} were bit-identical"


class ReproductionStatus:
    """The CellScores of all tables. `outcomes` are those of comparison.stored_runs(). Raises Error."""

    def __init__(self, outcomes: dict[str, Outcome]) -> None:
        self.tables = [published.load_table(name) for name in published.table_names()]
        self.results = {}
        self.scores = []
        for table in self.tables:
            runs = list(comparison.stored_for(table, outcomes).values())
            self.results[table.name] = comparison.compare(table, runs)
            self.scores += score_cells(table, self.results[table.name])

    def accuracies(self) -> list[agreement.Point]:
        """Returns every published accuracy that ran at full scale, also where several read the same runs."""
        points = []
        for table in self.tables:
            points += agreement.accuracy_points(table, self.results[table.name])
        return points

    def brief(self) -> Block:
        """Returns a row for each paper and dataset that has run, and one for all others."""
        rows, others = [], []
        for label, scores in _grouped(self.scores, _paper_and_data).items():
            if any(score.is_judged for score in scores):
                rows.append([label, *_counts(scores)])
            else:
                others += scores
        if others:
            data, _ = Counter(dataset_name(score.cell) for score in others).most_common(1)[0]
            rows.append([f"others, mostly {data}", *_counts(others)])
        rows.append(["total", *_counts(self.scores)])
        by_measure = _grouped([score for score in self.scores if score.is_judged], lambda score: _measure(score.cell))
        margins = []
        for measure, scores in by_measure.items():
            margins.append(f"{measure} {_tolerances([score.cell for score in scores])}")
        notes = [
            f"agree: {'; '.join(margins) or 'within a margin'}. A margin must hold with 95 % confidence",
            "no verdict: the paper's set-up is not known, or the suite lacks its method or model",
        ]
        return Block("", ["published numbers", *COUNTED.values()], rows, 1, notes)

    def overview(self) -> Block:
        """Returns the brief table, with the reasons for all verdicts."""
        block = self.brief()
        judged = [score for score in self.scores if score.is_judged]
        by_verdict = _grouped(judged, lambda score: score.judgement.verdict)
        for name, word in COUNTED.items():
            for reason, scores in _grouped(by_verdict[name], explain).items():
                methods = unique(_method(score.cell) for score in scores)
                block.notes.append(f"{len(scores)} {word}: {reason} ({methods})")
        shifted = [score for score in by_verdict[UNDECIDED] if score.judgement.side]
        if shifted:
            block.notes.append(
                f"{len(shifted)} of the undecided differ significantly from the paper, but perhaps within the margin"
            )
        for paper, points in agreement.by_paper(self.accuracies()).items():
            block.notes.append(f"{paper}, all that ran: {agreement.summary(points)}")
        return block

    def disagreements(self) -> Block:
        """Returns the numbers that differ from the published ones by more than their margin."""
        rows = []
        for score in self.scores:
            if score.judgement.verdict == DIFFERS:
                difference = judgement_texts(score.judgement, decimals=1)["difference"]
                rows.append([score.table.name, score.cell.name, difference or explain(score)])
        notes = ["difference: ours minus published, with its 95 % interval; in points for accuracies, otherwise in %"]
        return Block("Numbers that differ", ["table", "cell", "difference"], rows, 2, notes)

    def by_table(self) -> Block:
        """Returns a row for each table, with notes on how results are counted."""
        rows = []
        for name, scores in _grouped(self.scores, lambda score: score.table.name).items():
            rows.append([name, *_counts(scores)])
        notes = [self._left_out_note(), repeats_note(stored.runs())]
        return Block("By table", ["table", *COUNTED.values()], rows, 1, notes)

    def _left_out_note(self) -> str:
        total = sum(bool(cell.published) for table in self.tables for cell in table.cells)
        counted = {score.cell for score in self.scores}
        sharing = total - len(counted)
        others = [result for results in self.results.values() for result in results if result.cell not in counted]
        return (
            f"{len(counted)} of {total} published cells count. Left out: {sharing} that read the same "
            f"runs as another cell ({_tally(result.judgement for result in others)})"
        )

    def missing(self) -> Block:
        """Returns a row for each table that lacks runs, with their estimated cost."""
        wanted = [score for score in self.scores if not score.cell.no_verdict and not score.cell.exact]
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
            "a model whose speed was not measured is scaled from the one closest in size",
        ]
        header = ["table", "runs", "core-hours", "speed measured on"]
        return Block("Missing runs, and their estimated cost", header, rows, 1, notes)
