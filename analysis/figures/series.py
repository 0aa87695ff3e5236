"""Groups runs into the series of a figure, and gives each series a label and a style."""

from dataclasses import dataclass

import numpy as np

from skewbench.analysis.figures.figure_style import looks_of
from skewbench.analysis.report import result_table


@dataclass
class Line:
    """One series in one panel: a row of the grid and its finished or running cases."""

    row: tuple
    label: str
    look: dict
    cases: list

    def mean_over_seeds(self, values):
        """Returns the mean of `values(run)` over seeds for each evaluation, truncated to the shortest run."""
        series = [values(case.run) for case in self.cases]
        length = min(len(one) for one in series)
        return np.mean([one[:length] for one in series], axis=0)

    @property
    def diverged(self):
        return any(case.state == "DIVERGED" for case in self.cases)

    @property
    def finished(self):
        """The finished cases, or none if any seed diverged."""
        return [case for case in self.cases if case.finished and not self.diverged]


def series_labels(grid):
    """Returns {row: label}: the algorithm and the options that distinguish its rows, except for the worker count."""
    labels = {}
    for row in grid.rows:
        alike = [other for other in grid.rows if other[0] == row[0]]
        parts = [
            _option_text(option, row[column])
            for column, option in enumerate(grid.row_options)
            if column > 0 and option != "workers" and row[column] and len({other[column] for other in alike}) > 1
        ]
        labels[row] = row[0] + (f" ({', '.join(parts)})" if parts else "")
    return labels


def _option_text(option, value):
    if option == "norm":
        return "no norm" if value == "none" else f"{value} norm"
    return value if option in result_table.ROW_OPTIONS else f"{option} {value}"


def series_looks(grid):
    """Returns {row: plot arguments}. Rows that differ only in their worker count form one series."""
    series = {
        row: tuple(value for option, value in zip(grid.row_options, row) if option != "workers") for row in grid.rows
    }
    distinct = list(dict.fromkeys(series.values()))
    looks = dict(zip(distinct, looks_of([one[0] for one in distinct])))
    return {row: looks[one] for row, one in series.items()}


def lines_by_place(grid):
    """Returns {(skew, workers): Lines}, ordered by worker count and then by skew."""
    labels, looks = series_labels(grid), series_looks(grid)
    places = {}
    for skew in grid.skews:
        for row in grid.rows:
            begun = {}
            for case in grid.cells[row, skew].cases if (row, skew) in grid.cells else ():
                if case.run is not None and case.run.evaluations > 0:
                    begun.setdefault(int(case.options.get("workers") or 0), []).append(case)
            for workers, cases in begun.items():
                places.setdefault((skew, workers), []).append(Line(row, labels[row], looks[row], cases))
    return dict(sorted(places.items(), key=lambda item: item[0][1]))
