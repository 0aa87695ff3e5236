"""Gathers the stored runs and the user's own, for a published table."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from skewbench.papers import comparison
from skewbench.papers.published import PublishedTable
from skewbench.results import stored, user_code
from skewbench.results.outcome import Outcome
from skewbench.sweep import sweep_cases


class FoundRuns(NamedTuple):
    """Finished runs, and notes on those of the user's that have failed or cannot be read."""

    outcomes: list[Outcome]
    problems: list[str]


def own_runs(sweeps: Iterable[str]) -> FoundRuns:
    """Returns the user's runs of these sweeps, from results/runs, except those whose inputs were edited."""
    outcomes, problems = [], []
    for name in sweeps:
        results = sweep_cases.load_folder(sweep_cases.RUNS / name, check_build=True)
        outcomes += [outcome for outcome in results.cases if outcome.finished and not outcome.edited]
        edits = user_code.edits_text(results.cases)
        if edits:
            problems.append(f"omitted: outdated runs of {name}{edits}")
        problems += results.problems
    return FoundRuns(outcomes, problems)


def runs_of(table: PublishedTable) -> FoundRuns:
    """Returns the stored runs that may belong to a table, and the user's runs of its sweeps."""
    own = own_runs([table.name, *table.variants, table.smoke_name])
    known = comparison.stored_for(table, comparison.stored_runs())
    return FoundRuns(stored.merge(own.outcomes, known), own.problems)
