"""Compares our runs with published numbers: matches runs to cells, has verdict.py judge them, and builds the table."""

import math
import re

import numpy as np

from skewbench.analysis.papers import claims, costs, papers, verdict
from skewbench.analysis.papers.published import STEPS, SWEEPS, BadTable, closest, read_sweep
from skewbench.analysis.papers.verdict import AGREES, NO_VERDICT, NOT_COMPARABLE, OFF, UNDECIDED, Outcome
from skewbench.analysis.report import layout, result_table
from skewbench.analysis.report.result_table import same, sampling_notes
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.outcome import NOT_PART_OF_A_CASE

SAME, TUNED = "same", "own"  # the learning rate: the published one, or any other


def lines_for(table, lines):
    """Returns those of stored.cases() that may belong to a table: the ones with the dataset and model of one of its cells."""
    tasks = set()
    for cell in table.cells:
        options = table.setup | cell.own
        tasks.add(frozenset((key, options[key]) for key in ("dataset", "model") if key in options))
    return {name: case for name, case in lines.items() if any(task <= case.options.items() for task in tasks)}


def replaced(table, case):
    """Returns the options that the NAME-small sweep overrides, if the case belongs to that sweep."""
    return table.replaced if case.run.path.parent.name == f"{table.name}-small" else ()


def fits(table, cell, case):
    """Returns whether a case matches `cell.ours`, apart from replaced options. Quadratics match step counts and nothing else."""
    is_quadratics = not math.isnan(float(case.run.model.get("lowest_loss", "nan")))
    return is_quadratics == cell.metric.startswith(STEPS) and all(
        key in replaced(table, case) or any(same(case.options.get(key), value) for value in allowed)
        for key, allowed in cell.ours.items()
    )


def own_cases(table, cell, cases):
    """Returns {SAME or TUNED: the matching cases, one per seed}. SAME holds those at the published learning rate.
    Among several set-ups, prefers the fewest differences, then the most seeds, then the latest."""
    groups, best_rates = {}, cell.metric.startswith(STEPS)
    ignored = r"/seed\d+|/file:[^/]+-seed\d+\.h5@\w+" + (
        "|/lr=[^/ ]+" if best_rates else ""
    )  # case strings survive added options
    for case in cases:
        if cell.ours and case.run is not None and fits(table, cell, case):
            seed = int(case.options["seed"])
            is_same = same(case.options["lr"], cell.rate_of(seed)) and "lr" not in replaced(table, case)
            seeds = groups.setdefault((SAME if is_same else TUNED, re.sub(ignored, "", case.name)), {})
            if not (best_rates and seed in seeds and number(cell, seeds[seed]) <= number(cell, case)):
                seeds[seed] = case  # a seed that ran twice counts once

    def merit(group):
        return -len(differences(cell, group[0])), len(group), max(case.run.started for case in group)

    return dict(
        sorted(
            ((column, list(seeds.values())) for (column, _), seeds in groups.items()), key=lambda pair: merit(pair[1])
        )
    )


def differences(cell, case):
    """Returns [(option, published, ours)] for deviations from the paper, ignoring the learning rate and epochs that do not count."""
    ignored = ("lr", "epochs") if cell.metric.startswith(STEPS) or cell.epoch else ("lr",)
    return [
        (key, value, case.options.get(key, ""))
        for key, value in {**cell.setup, **closest(cell.ours)}.items()
        if key not in ignored and not same(case.options.get(key), value)
    ]


def number(cell, case):
    return claims.number_of(case.run, cell.metric, cell.last, cell.epoch)


def has_failed(cell, case):
    """Returns whether a run diverged, or its accuracy is within a point of chance level."""
    if cell.counts_points:  # a diverged run scores at chance level
        return number(cell, case) <= claims.chance_level(case.run, cell.metric) + 1
    return case.run.diverged


def _on_whole_test_set(cell, run):
    rows = slice(-cell.last, None) if cell.epoch is None else np.abs(run.rows["epoch"] - cell.epoch).argmin()
    return run.diverged or run.rows["full"][rows].all()


def baselines(against, group, cases):
    """Returns, for each case of the group, the case that differs only in the options `against`, or None."""

    def rest(case):
        return {
            key: value for key, value in case.options.items() if key not in against and key not in NOT_PART_OF_A_CASE
        }

    others = [
        case
        for case in cases
        if case.finished and all(same(case.options.get(key), value) for key, value in against.items())
    ]
    return [next((other for other in others if rest(other) == rest(case)), None) for case in group]


class Comparison:
    """A published table with our runs. For each cell, `matches` holds (cell, {rate: cases}) and `outcomes` (cell, {rate: Outcome})."""

    def __init__(self, table, cases):
        self.table, self.cases, self.differ, self.outdated = table, cases, {}, 0
        self.matches = [(cell, own_cases(table, cell, cases)) for cell in table.cells]
        self.rates = [name for name in (SAME, TUNED) if any(name in own for _, own in self.matches)]
        self.outcomes = [
            (cell, {rate: self._outcome(cell, group) for rate, group in own.items()}) for cell, own in self.matches
        ]

    def block(self, only_run=False):
        """Returns one row per published cell and rate. `only_run` omits cells without a run, and gives None if none remain."""
        if only_run and not self.rates:
            return None
        both = len(self.rates) > 1
        rows = [
            [
                cell.row_label,
                cell.column_label,
                *[rate] * both,
                published_text(cell.published),
                *own.get(rate, verdict.without_runs(cell)).texts(),
            ]
            for rate in self.rates or [SAME]
            for cell, own in self.outcomes
            if rate in own or not only_run
        ]
        header = [
            "",
            self.table.axis,
            *["rate"] * both,
            "published",
            f"ours, {self.rates[0]} rate" if len(self.rates) == 1 else "ours",
            "verdict",
            "difference" + " in %" * (not any(cell.counts_points for cell in self.table.cells)),
            "failed",
            "seeds needed",
        ]
        header, rows = _without_empty_columns(header, rows, 2 + both)
        shown = [case for _, own in self.matches for group in own.values() for case in group]
        notes = sampling_notes(
            case.run.worker_counts for case in shown if any(cell.counts_points for cell in self.table.cells)
        )
        notes += stored.notes(shown)
        notes += _no_verdict_notes([cell for cell, own in self.outcomes if own or not only_run])
        if self.differ:
            notes.append(
                f"{NOT_COMPARABLE}: different set-up; published / ours: "
                + "; ".join(map(self._difference_text, self.differ))
            )
        if self.outdated:
            notes.append(f"OUTDATED: {self.outdated} of these results were produced by different sources")
        more = [f"full table with notes: make table TABLE={self.table.name}"] if only_run else self._notes()
        return layout.Block(self.table.title, header, rows, 2 + both, notes + more)

    def cell_block(self, name):
        """Returns the seeds behind the cell ROW/COLUMN, and where each run is kept. Raises BadTable if there is no such cell."""
        names = [f"{cell.row_label}/{cell.column_label}" for cell in self.table.cells]
        if name not in names:
            raise BadTable(f"{self.table.name} has no cell '{name}'; name its row and column, as in '{names[0]}'")
        (cell, own), (_, outcomes) = self.matches[names.index(name)], self.outcomes[names.index(name)]
        rows, notes = [], [f"published: {published_text(cell.published)}"]
        notes += [
            f"{key}: {cell.published[key].replace('|', ' ')}"
            for key in ("hyperparams", "source")
            if cell.published.get(key)
        ]
        for rate in filter(own.get, self.rates):
            for seed, case in sorted({int(case.options["seed"]): case for case in own[rate]}.items()):
                where = (
                    f"skewbench rerun {case.run.id}" if isinstance(case.run, stored.StoredRun) else case.run.path.name
                )
                rows.append([rate, seed, case.options["lr"], f"{outcomes[rate].values.get(seed, math.nan):.5g}", where])
            notes.append(f"ours, {rate} rate: " + "; ".join(filter(None, outcomes[rate].texts()[:3])))
            if outcomes[rate].failed:
                notes[-1] += f"; {outcomes[rate].failures} runs failed"
        notes += stored.notes(case for group in own.values() for case in group) + self._missing_notes([cell])
        notes += _no_verdict_notes([cell])
        return layout.Block(f"{self.table.name}: {name}", ["rate", "seed", "lr", "ours", "run"], rows, 2, notes)

    def missing(self, cells):
        """Returns the options of each run that these cells still lack in the paper's set-up, at one learning rate."""
        table, found = self.table, {}
        defaults = read_sweep(SWEEPS / f"{table.name}.toml").get("defaults", {})
        for cell, outcomes in self.outcomes:
            if cell.ours and cell in cells:
                done = {seed for one in outcomes.values() if one.verdict != NOT_COMPARABLE for seed in one.values}
                for own in (
                    cell.own | other | {"seed": seed}
                    for seed in cell.seeds
                    if seed not in done
                    for other in ({}, table.against)
                ):
                    found.setdefault(frozenset(own.items()), {"eval-full": cell.last, **table.setup, **own, **defaults})
        return list(found.values())

    def _missing_notes(self, cells):
        """Returns a note on the runs that these cells lack, with their cost, data and command, or no note."""
        runs = self.missing(cells)
        if not runs:
            return []
        note = f"missing runs: {len(runs)}"
        estimate = costs.Costs().estimate(runs)
        if not math.isnan(estimate.seconds):
            note += f", {estimate.text()}"
        judged = self.missing([cell for cell in cells if not cell.no_verdict])
        if len(judged) < len(runs):
            note += f". Of these runs, {len(runs) - len(judged)} belong to cells without a verdict"
        for data in sorted({papers.DATA[run["dataset"]] for run in runs if run["dataset"] in papers.DATA}):
            note += f". Data: {data}"
        return [f"{note}. Command: {self._command(cells)}"]

    def _command(self, cells):
        """Returns the commands that run these cells."""
        sweep = f"SWEEP=jobs/sweeps/papers/{self.table.name}.toml"
        needs_rates = any(not cell.rates or cell.metric.startswith(STEPS) for cell in cells)
        if needs_rates and "tune" in read_sweep(SWEEPS / f"{self.table.name}.toml"):
            return f"make tune {sweep}, then make sweep {sweep}"
        return f"make sweep {sweep}"

    def _outcome(self, cell, group):
        self.outdated += sum(case.outdated for case in group)
        found = differences(cell, group[0])
        group, against = [case for case in group if case.finished] or group, self.table.against
        if cell.counts_points and not all(_on_whole_test_set(cell, case.run) for case in group):
            found.append(("test images", "all", "a subset"))
        for difference in found:
            self.differ.setdefault(difference, set()).add(cell.row_label)
        if not group[0].finished:
            return Outcome(result_table.verdict_text(group))
        values = {int(case.options["seed"]): number(cell, case) for case in group}
        if against:
            others = [other and number(cell, other) for other in baselines(against, group, self.cases)]
            values = {
                seed: own - other if cell.counts_points else other / own
                for (seed, own), other in zip(values.items(), others)
                if other is not None
            }
        if not values:
            return Outcome(f"no {closest(against).get('algorithm', 'baseline')}")
        is_ratio = bool(against) and not cell.counts_points
        failed = sum(has_failed(cell, case) for case in group if int(case.options["seed"]) in values)
        if found:
            return Outcome(NOT_COMPARABLE, verdict.summary(list(values.values()), is_ratio), values, failed)
        return verdict.judge(cell, values, failed, is_ratio)

    def _difference_text(self, difference):
        (key, theirs, ours), where = difference, self.differ[difference]
        compared = {cell.row_label for cell, own in self.matches if own}
        return f"{key} {theirs} / {ours or 'none'}" + ("" if where == compared else f" ({', '.join(sorted(where))})")

    def _notes(self):
        """Returns the notes below the table, ending with those of the table file."""
        table, counted, margins = self.table, {}, {}
        for cell in table.cells:
            how = (
                "that round"
                if cell.epoch
                else "the last evaluation"
                if cell.last == 1
                else f"mean of the last {cell.last} evaluations"
            )
            name = cell.metric.partition("@")[0]
            counted[
                claims.METRICS.get(name, (name.replace("_", " "),))[0] + (f", {how}" if cell.counts_points else "")
            ] = None
            margins[margin_text(cell)] = None
        metrics = (
            re.sub(r"round \d+", "that round", cell.published["metric"]) for cell in table.cells if cell.published
        )
        notes = [
            *self._missing_notes(table.cells),
            "published: " + " / ".join(dict.fromkeys(metrics)),
            f"ours: {' / '.join(counted)}; mean ± standard deviation of n seeds"
            + "; a diverged run scores at chance level" * any(cell.counts_points for cell in table.cells),
            f"{AGREES}: the whole 95 % interval of ours minus published is within {' / '.join(margins)}; {OFF}: none of it is; "
            f"{UNDECIDED}: neither; lower, higher: the interval excludes zero",
            *self._verdict_notes(),
        ]
        if table.against:
            notes.append(
                f"ours are relative to the same case with {' '.join(table.against.values())}: accuracy as ours minus baseline, "
                "cost as baseline divided by ours"
            )
        if table.assumed:
            notes.append(
                "not published, so assumed: " + ", ".join(f"{key} {value}" for key, value in table.assumed.items())
            )
        return notes + table.notes

    def _verdict_notes(self):
        """Returns notes on the columns after the verdict, and on rows that lie on one side of the paper."""
        outcomes = [(cell, rate, one) for cell, own in self.outcomes for rate, one in own.items()]
        judged = [(cell, rate, one) for cell, rate, one in outcomes if one.difference or one.reason]
        notes = sorted({_interval_note(cell) for cell, _, _ in judged})
        if any(one.failed for _, _, one in outcomes):
            notes.append(
                "failed: runs that diverged, or ended within a point of chance level. They count like all others"
            )
        notes += _seeds_needed_notes({one.reason for _, _, one in judged})
        notes += _one_sign_notes(judged)
        if judged:
            cell = judged[0][0]
            notes.append(
                f"the seeds of a cell: make table TABLE={self.table.name} CELL='{cell.row_label}/{cell.column_label}'"
            )
        return notes


def _no_verdict_notes(cells):
    """Returns a note for each reason why some of these cells get no verdict."""
    notes = []
    for reason in dict.fromkeys(reason for cell in cells for reason in cell.no_verdict):
        affected = [cell for cell in cells if reason in cell.no_verdict]
        if len(affected) == len(cells):
            notes.append(f"{NO_VERDICT}: {reason}")
        else:
            notes.append(f"{NO_VERDICT} for {_places(affected, cells)}: {reason}")
    return notes


def _places(some, cells):
    """Names `some` of the `cells`: a whole row by its label, any other cell as ROW/COLUMN."""
    other_rows = {cell.row_label for cell in cells if cell not in some}
    names = [
        f"{cell.row_label}/{cell.column_label}" if cell.row_label in other_rows else cell.row_label for cell in some
    ]
    return " and ".join(f"'{name}'" for name in dict.fromkeys(names))


def _interval_note(cell):
    if verdict.published_sample(cell).count == math.inf:
        return "a published value without a known spread and number of seeds counts as exact"
    return "difference: with Welch's interval, from our seeds and the paper's"


def _seeds_needed_notes(reasons):
    """Returns a note that explains these keys of verdict.REASONS, or no note."""
    if not any(reasons):
        return []
    sentences = ["seeds needed: our total for a verdict, if our mean and spread stay as they are"]
    sentences += [
        f"'{key}': {text}" for key, text in verdict.REASONS.items() if key in reasons and key != verdict.MORE_SEEDS
    ]
    return [". ".join(sentences)]


def _one_sign_notes(judged):
    """Returns a note on the rows whose differences all have one sign, or no note. `judged` holds (cell, rate, Outcome)."""
    rows = {}
    for cell, rate, one in judged:
        rows.setdefault(f"{cell.row_label} at the {rate} rate", []).extend(one.difference[:1])
    shifted = [
        f"{row} ({min(found):+.1f} to {max(found):+.1f})"
        for row, found in rows.items()
        if len(found) >= 5 and min(found) * max(found) > 0
    ]  # fewer cells are often on one side by chance
    if not shifted:
        return []
    return ["all differences of a row have one sign: " + "; ".join(shifted)]


def _without_empty_columns(header, rows, labels):
    """Returns the header and the rows with only the first `labels` columns and those that have an entry."""
    kept = [place for place in range(len(header)) if place < labels or any(row[place] for row in rows)]
    return [header[place] for place in kept], [[row[place] for place in kept] for row in rows]


def margin_text(cell):
    return f"{cell.margin:g} " + ("%" if not cell.counts_points else "point" if cell.margin == 1 else "points")


def published_text(row):
    return row["value"] + (f" ± {row['std']}" if row["std"] else "") if row else "-"
