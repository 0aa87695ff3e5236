"""Compares our runs with published numbers: matches runs to cells, judges them and builds the table.

AGREES: our whole 95 % interval is within the table's margin of the published value. OFF: it is entirely outside. UNDECIDED: neither.
NOT COMPARABLE: our set-up differs, and a note lists the differences.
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
    """Returns the options that the NAME-small sweep overrides, if the case belongs to that sweep."""
    return table.replaced if case.run.path.parent.name == f"{table.name}-small" else ()


def fits(table, cell, case):
    """Returns whether a case matches `cell.ours`, apart from replaced options. Quadratics match step counts and nothing else."""
    is_quadratics = not math.isnan(float(case.run.model.get("lowest_loss", "nan")))
    return is_quadratics == cell.metric.startswith(STEPS) and all(
        key in replaced(table, case) or any(same(case.options.get(key), value) for value in allowed)
        for key, allowed in cell.ours.items())


def own_cases(table, cell, cases):
    """Returns {SAME or TUNED: the matching cases, one per seed}. SAME holds those at the published learning rate.
    Among several set-ups, prefers the fewest differences, then the most seeds, then the latest."""
    groups, best_rates = {}, cell.metric.startswith(STEPS)
    ignored = r"/seed\d+|/file:[^/]+-seed\d+\.h5@\w+" + ("|/lr=[^/ ]+" if best_rates else "")  # case strings survive added options
    for case in cases:
        if cell.ours and case.run is not None and fits(table, cell, case):
            seed = int(case.options["seed"])
            is_same = same(case.options["lr"], cell.rates.get(seed, cell.rates.get(None))) and "lr" not in replaced(table, case)
            seeds = groups.setdefault((SAME if is_same else TUNED, re.sub(ignored, "", case.name)), {})
            if not (best_rates and seed in seeds and number(cell, seeds[seed]) <= number(cell, case)):
                seeds[seed] = case  # a seed that ran twice counts once

    def merit(group):
        return -len(differences(cell, group[0])), len(group), max(case.run.started for case in group)

    return dict(sorted(((column, list(seeds.values())) for (column, _), seeds in groups.items()), key=lambda pair: merit(pair[1])))


def differences(cell, case):
    """Returns [(option, published, ours)] for deviations from the paper, ignoring the learning rate and epochs that do not count."""
    ignored = ("lr", "epochs") if cell.metric.startswith(STEPS) or cell.epoch else ("lr",)
    return [(key, value, case.options.get(key, "")) for key, value in {**cell.setup, **closest(cell.ours), **cell.differs}.items()
            if key not in ignored and not same(case.options.get(key), value)]


def number(cell, case):
    return claims.number_of(case.run, cell.metric, cell.last, cell.epoch)


def _on_whole_test_set(cell, run):
    rows = slice(-cell.last, None) if cell.epoch is None else np.abs(run.rows["epoch"] - cell.epoch).argmin()
    return run.diverged or run.rows["full"][rows].all()


def baselines(against, group, cases):
    """Returns, for each case of the group, the case that differs only in the options `against`, or None."""
    def rest(case):
        return {key: value for key, value in case.options.items() if key not in against and key not in result_table.NOT_PART_OF_A_CASE}

    others = [case for case in cases if case.finished and all(same(case.options.get(key), value) for key, value in against.items())]
    return [next((other for other in others if rest(other) == rest(case)), None) for case in group]


def interval(numbers, is_ratio=False):
    """Returns (mean, low, high) like claims.interval(), on a log scale for ratios. A single value gives an unbounded interval."""
    scaled = np.log(numbers) if is_ratio else np.asarray(numbers)
    found = claims.interval(scaled) if len(scaled) > 1 else (float(scaled[0]), -math.inf, math.inf)
    return tuple(map(math.exp, found)) if is_ratio else found


def judge(published, low, high, margin):
    """Returns the verdict on an interval. NaN gives UNDECIDED."""
    if published - margin <= low and high <= published + margin:
        return AGREES
    return OFF if high < published - margin or low > published + margin else UNDECIDED


class Comparison:
    """A published table and the cases that match its cells."""

    def __init__(self, table, cases):
        self.table, self.cases, self.differ, self.outdated = table, cases, {}, 0
        self.matches = [(cell, own_cases(table, cell, cases)) for cell in table.cells]
        self.columns = [name for name in (SAME, TUNED) if any(name in own for _, own in self.matches)]

    def block(self, only_run=False):
        """Returns one row per published cell. `only_run` omits cells without a run, and gives None if none remain."""
        if only_run and not self.columns:
            return None
        rows = [[cell.row_label, cell.column_label, published_text(cell.published),
                 *(text for name in self.columns or ["ours"] for text in self._texts(cell, own.get(name, [])))]
                for cell, own in self.matches if own or not only_run]
        header = ["", self.table.axis, "published", *(text for name in self.columns or ["ours"] for text in (name, "verdict"))]
        shown = [case for _, own in self.matches for group in own.values() for case in group]
        notes = sampling_notes(case.run.worker_counts for case in shown if any(cell.counts_points for cell in self.table.cells))
        notes += campaign_lines.notes(shown)
        if self.differ:
            notes.append(f"{NOT_COMPARABLE}: different set-up; published / ours: " + "; ".join(map(self._difference_text, self.differ)))
        if self.outdated:
            notes.append(f"OUTDATED: {self.outdated} of these results were produced by different sources")
        more = [f"full table with notes: make table TABLE={self.table.name}"] if only_run else self._notes()
        return layout.Block(self.table.title, header, rows, 2 + (len(self.columns) > 1), notes + more)

    def _texts(self, cell, group):
        """Returns two texts: the mean with its interval and seed count, and the verdict."""
        if not group:
            return ["-", NOT_RUN if cell.ours else "no such method"]
        self.outdated += sum(case.outdated for case in group)
        found = differences(cell, group[0])
        group, against = [case for case in group if case.finished] or group, self.table.against
        if cell.counts_points and not all(_on_whole_test_set(cell, case.run) for case in group):
            found.append(("test images", "all", "a subset"))
        for difference in found:
            self.differ.setdefault(difference, set()).add(cell.row_label)
        if not group[0].finished:
            return ["-", result_table.verdict_text(group)]
        numbers = [number(cell, case) for case in group]
        if against:
            others = [other and number(cell, other) for other in baselines(against, group, self.cases)]
            numbers = [own - other if cell.counts_points else other / own for own, other in zip(numbers, others) if other is not None]
        if not numbers:
            return ["-", f"no {closest(against).get('algorithm', 'baseline')}"]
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
        compared = {cell.row_label for cell, own in self.matches if own}
        return f"{key} {theirs} / {ours or 'none'}" + ("" if where == compared else f" ({', '.join(sorted(where))})")

    def _notes(self):
        """Returns the notes below the table, ending with those of the table file."""
        table, counted, margins = self.table, {}, {}
        for cell in table.cells:
            how = "that round" if cell.epoch else "the last evaluation" if cell.last == 1 else f"mean of the last {cell.last} evaluations"
            name = cell.metric.partition("@")[0]
            counted[claims.METRICS.get(name, (name.replace("_", " "),))[0] + (f", {how}" if cell.counts_points else "")] = None
            margins[f"{cell.margin:g} " + ("%" if not cell.counts_points else "point" if cell.margin == 1 else "points")] = None
        metrics = (re.sub(r"round \d+", "that round", cell.published["metric"]) for cell in table.cells if cell.published)
        notes = ["published: " + " / ".join(dict.fromkeys(metrics)),
                 f"ours: {' / '.join(counted)}; [95 % interval of the mean] over n seeds; a diverged run scores at chance level",
                 f"{AGREES}: the whole interval is within {' / '.join(margins)} of the published value; {OFF}: none of it is; {UNDECIDED}: "
                 "neither, or one seed"]
        if table.against:
            notes.append(f"ours are relative to the same case with {' '.join(table.against.values())}: accuracy as ours minus baseline, "
                         "cost as baseline divided by ours")
        if table.assumed:
            notes.append("not published, so assumed: " + ", ".join(f"{key} {value}" for key, value in table.assumed.items()))
        if not self.columns:
            notes.append(f"nothing has run yet: make sweep SWEEP=jobs/sweeps/papers/{table.name}.toml"
                         + ", or its -small version on a laptop" * bool(table.replaced))
        return notes + table.notes


def published_text(row):
    return row["value"] + (f" ± {row['std']}" if row["std"] else "") if row else "-"
