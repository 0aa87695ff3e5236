"""Gathers the stored runs and the user's own, for a published table or a claim."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from skewbench.papers import claims, comparison
from skewbench.papers.published import PublishedTable
from skewbench.results import stored, user_code
from skewbench.results.outcome import Outcome
from skewbench.sweep import case_state, driver, sweep_cases
from skewbench.sweep.expansion import expand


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


def judged_claim(path: Path) -> claims.Claim:
    """Returns a claim file, judged from the stored runs and the user's runs of its sweep. Raises Error."""
    file = claims.load_claim_sweep(path)
    own = own_runs([file.name]).outcomes
    if own and driver.is_built():  # it names the whole case, with the hashes of the user's files
        now = case_state.Folder(sweep_cases.RUNS / file.name)
        by_name = {outcome.name: outcome for outcome in own}
        cases = [case for case in expand(file, untuned="skip").cases if case.name in by_name]
        own = [by_name[case.name] for case in cases if not sweep_cases.find_case(now.folder, case, now).edited]
    return claims.load(path, own)
