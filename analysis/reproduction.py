"""Own runs beside published numbers: which runs belong to a cell, what they say of it, and the table of both.

AGREES: our whole 95 % interval lies within the published value and the table's margin; OFF: wholly outside; UNDECIDED: anything else.
NOT COMPARABLE: the own set-up is another one, and a note says in what.
"""

import math
import re

import numpy as np

from analysis import campaign_lines, claims, layout, result_table
from analysis.published import STEPS, closest
from analysis.result_table import same, sampling_notes

AGREES, OFF, UNDECIDED, NOT_COMPARABLE, NOT_RUN = "AGREES", "OFF", "UNDECIDED", "NOT COMPARABLE", "NOT RUN"
SAME, TUNED = "ours, same rate", "ours, own rate"


def replaced(table, case):
    """The options that a case of the table's small twin has of its own; of another case none."""
    return table.replaced if case.run.path.parent.name == f"{table.name}-small" else ()


def fits(table, cell, case):
    """Whether a case has what `ours` asks of the cell's, but for what a small twin replaces. Steps are of quadratics, all else is not."""
    is_quadratics = not math.isnan(float(case.run.model.get("lowest_loss", "nan")))
    return is_quadratics == cell.metric.startswith(STEPS) and all(
        key in replaced(table, case) or any(same(case.options.get(key), value) for value in allowed)
        for key, allowed in cell.ours.items())


def own_cases(table, cell, cases):
    """{SAME or TUNED: the own cases, one per seed, that stand beside a cell}, by whether they have its learning rate; TUNED where that is
    not known. Of several set-ups the one with the fewest differences, then the most seeds, then the latest."""
    groups, best_rates = {}, cell.metric.startswith(STEPS)
    apart = r"/seed\d+|/file:[^/]+-seed\d+\.h5@\w+" + ("|/lr=[^/ ]+" if best_rates else "")  # case strings stay when options are added
    for case in cases:
        if cell.ours and case.run is not None and fits(table, cell, case):
            seed = int(case.options["seed"])
            is_same = same(case.options["lr"], cell.rates.get(seed, cell.rates.get(None))) and "lr" not in replaced(table, case)
            seeds = groups.setdefault((SAME if is_same else TUNED, re.sub(apart, "", case.name)), {})
            if not (best_rates and seed in seeds and number(cell, seeds[seed]) <= number(cell, case)):
                seeds[seed] = case  # a seed that ran twice counts once

    def merit(group):
        return -len(differences(cell, group[0])), len(group), max(case.run.started for case in group)

    return dict(sorted(((column, list(seeds.values())) for (column, _), seeds in groups.items()), key=lambda pair: merit(pair[1])))


def differences(cell, case):
    """[(option, published, ours)] where the own case is not what the paper used, its learning rate apart, and how long it went on after
    the steps that count."""
    apart = ("lr", "epochs") if cell.metric.startswith(STEPS) or cell.epoch else ("lr",)
    return [(key, value, case.options.get(key, "")) for key, value in {**cell.setup, **closest(cell.ours), **cell.differs}.items()
            if key not in apart and not same(case.options.get(key), value)]


def number(cell, case):
    return claims.number_of(case.run, cell.metric, cell.last, cell.epoch)


def _on_whole_test_set(cell, run):
    rows = slice(-cell.last, None) if cell.epoch is None else np.abs(run.rows["epoch"] - cell.epoch).argmin()
    return run.diverged or run.rows["full"][rows].all()


def rivals(against, group, cases):
    """Of each case of the group the one that differs in nothing but `against`, or None."""
    def rest(case):
        return {key: value for key, value in case.options.items() if key not in against and key not in result_table.NOT_PART_OF_A_CASE}

    others = [case for case in cases if case.finished and all(same(case.options.get(key), value) for key, value in against.items())]
    return [next((other for other in others if rest(other) == rest(case)), None) for case in group]


def interval(numbers, is_ratio=False):
    """(mean, lower, upper end) as claims have it: of ratios by their logarithms; one number has no ends."""
    scaled = np.log(numbers) if is_ratio else np.asarray(numbers)
    found = claims.interval(scaled) if len(scaled) > 1 else (float(scaled[0]), -math.inf, math.inf)
    return tuple(map(math.exp, found)) if is_ratio else found


def judge(published, low, high, margin):
    """The verdict on an interval; NaN decides nothing."""
    if published - margin <= low and high <= published + margin:
        return AGREES
    return OFF if high < published - margin or low > published + margin else UNDECIDED


class Comparison:
    """A published table beside own cases."""

    def __init__(self, table, cases):
        self.table, self.cases, self.differ, self.outdated = table, cases, {}, 0
        self.beside = [(cell, own_cases(table, cell, cases)) for cell in table.cells]
        self.columns = [name for name in (SAME, TUNED) if any(name in own for _, own in self.beside)]

    def block(self, only_run=False):
        """One line a published cell; with `only_run` just those that have an own number, None without any."""
        if only_run and not self.columns:
            return None
        rows = [[cell.row_label, cell.column_label, published_text(cell.published),
                 *(text for name in self.columns or ["ours"] for text in self._texts(cell, own.get(name, [])))]
                for cell, own in self.beside if own or not only_run]
        header = ["", self.table.axis, "published", *(text for name in self.columns or ["ours"] for text in (name, "verdict"))]
        shown = [case for _, own in self.beside for group in own.values() for case in group]
        notes = sampling_notes(case.run.worker_counts for case in shown if any(cell.counts_points for cell in self.table.cells))
        notes += campaign_lines.notes(shown)
        if self.differ:
            notes.append(f"{NOT_COMPARABLE}: another set-up; published / ours: " + "; ".join(map(self._difference_text, self.differ)))
        if self.outdated:
            notes.append(f"OUTDATED: {self.outdated} of these results are of a driver that was built from other sources")
        more = [f"the whole table, with what it says about itself: make table TABLE={self.table.name}"] if only_run else self._notes()
        return layout.Block(self.table.title, header, rows, 2 + (len(self.columns) > 1), notes + more)

    def _texts(self, cell, group):
        """[mean, interval and number of seeds; verdict]"""
        if not group:
            return ["-", NOT_RUN if cell.ours else "no such method"]
        self.outdated += sum(case.outdated for case in group)
        found = differences(cell, group[0])
        group, against = [case for case in group if case.finished] or group, self.table.against
        if cell.counts_points and not all(_on_whole_test_set(cell, case.run) for case in group):
            found.append(("test images", "all", "a part"))
        for difference in found:
            self.differ.setdefault(difference, set()).add(cell.row_label)
        if not group[0].finished:
            return ["-", result_table.verdict_text(group)]
        numbers = [number(cell, case) for case in group]
        if against:
            others = [other and number(cell, other) for other in rivals(against, group, self.cases)]
            numbers = [own - other if cell.counts_points else other / own for own, other in zip(numbers, others) if other is not None]
        if not numbers:
            return ["-", f"no {closest(against).get('algorithm', 'rival')}"]
        if not np.isfinite(numbers).all():
            missed = np.isinf(numbers).sum()
            return [f"target missed {missed}/{len(numbers)}" if missed else "nan", NOT_COMPARABLE if found else UNDECIDED]
        middle, low, high = interval(numbers, is_ratio=bool(against) and not cell.counts_points)
        digits = 1 if abs(middle) < 100 else 0
        shown = f" [{low:.{digits}f}, {high:.{digits}f}]" if len(numbers) > 1 and not found else ""
        return [f"{middle:.{digits}f}{shown} n={len(numbers)}", NOT_COMPARABLE if found else self._verdict(cell, group, low, high)]

    def _verdict(self, cell, group, low, high):
        if not cell.published:
            return "DIVERGED" if any(case.run.diverged for case in group) else "unpublished"
        value, diverged = result_table.number(cell.published["value"]), [case.run.diverged for case in group]
        if value is None:  # the published run diverged
            return UNDECIDED if len(group) == 1 else AGREES if all(diverged) else UNDECIDED if any(diverged) else OFF
        return judge(value, low, high, cell.margin if cell.counts_points else abs(value) * cell.margin / 100)

    def _difference_text(self, difference):
        (key, theirs, ours), where = difference, self.differ[difference]
        compared = {cell.row_label for cell, own in self.beside if own}
        return f"{key} {theirs} / {ours or 'none'}" + ("" if where == compared else f" ({', '.join(sorted(where))})")

    def _notes(self):
        """What a reader must know of the numbers, those of the table file last."""
        table, counted, margins = self.table, {}, {}
        for cell in table.cells:
            how = "that round" if cell.epoch else "the last evaluation" if cell.last == 1 else f"mean of the last {cell.last} evaluations"
            name = cell.metric.partition("@")[0]
            counted[claims.METRICS.get(name, (name.replace("_", " "),))[0] + (f", {how}" if cell.counts_points else "")] = None
            margins[f"{cell.margin:g} " + ("%" if not cell.counts_points else "point" if cell.margin == 1 else "points")] = None
        metrics = (re.sub(r"round \d+", "that round", cell.published["metric"]) for cell in table.cells if cell.published)
        notes = ["published: " + " / ".join(dict.fromkeys(metrics)),
                 f"ours: {' / '.join(counted)}; [95 % interval of the mean] over n seeds; a run that diverged counts as guessing",
                 f"{AGREES}: the whole interval is within {' / '.join(margins)} of the published value; {OFF}: none of it is; {UNDECIDED}: "
                 "neither, or one seed"]
        if table.against:
            notes.append(f"ours are against the same case with {' '.join(table.against.values())}: accuracies less its own, else how many "
                         "times as much it takes")
        if table.assumed:
            notes.append("not published, so chosen for ours: " + ", ".join(f"{key} {value}" for key, value in table.assumed.items()))
        if not self.columns:
            notes.append(f"nothing has run yet: make sweep SWEEP=jobs/sweeps/papers/{table.name}.toml"
                         + ", or its twin for a laptop beside it" * bool(table.replaced))
        return notes + table.notes


def published_text(row):
    return row["value"] + (f" ± {row['std']}" if row["std"] else "") if row else "-"
