"""Separates runs that have read different versions of the user's modules or data files."""

from __future__ import annotations

import collections
import os
import re
import zlib

from skewbench import user_sources
from skewbench.names import first_few
from skewbench.results.outcome import Outcome
from skewbench.results.results_file import Run

OPTION = "sources"
_VERSIONED_FILE = re.compile(r"([^/]+\.py)@([0-9a-f]{8})")  # a task or an algorithm in a case string


def file_versions(case_name: str) -> list[str]:
    """Returns the Python files of a case with their hashes, such as ["mine.py@3f2a1c9e"]."""
    return [match[0] for match in _VERSIONED_FILE.finditer(case_name)]


def without_versions(text: str) -> str:
    """Removes the hashes of Python files from a case name, or from one of its file_versions()."""
    return _VERSIONED_FILE.sub(r"\1", text)


def edited_files(run: Run) -> list[str]:
    """Returns the task and algorithm files in a run's command line that still exist, but with other contents."""
    versions = file_versions(run.case)
    edited = []
    for path in re.findall(r"[^ =']+\.py\b", run.environment.get("argv", "")):
        name = os.path.basename(path)
        checksum = user_sources.checksum(path) if f"/{name}@" in run.case else ""
        if checksum and f"{name}@{checksum}" not in versions:
            edited.append(name)
    return edited


def report_notes(outcomes: list[Outcome]) -> list[str]:
    """Says how tasks define their test loss, which files have several versions, and what was not checked."""
    notes = []
    versions = collections.defaultdict(set)
    unchecked = set()
    for outcome in outcomes:
        if outcome.run is None:
            continue
        task = without_versions(outcome.options.get("model", ""))
        for note in outcome.run.environment.get("task_notes", "").splitlines():
            if note.startswith("the test loss"):
                notes.append(f"{task}: {note}")
        for version in file_versions(outcome.case):
            versions[without_versions(version)].add(version)
        if task_checksums(outcome.run) and not outcome.task_is_verified and not outcome.edited:
            unchecked.add(task.partition(":")[0])
    for file, hashes in versions.items():
        if len(hashes) > 1:
            notes.append(f"{file} differs between these runs: the hash after @ identifies its {len(hashes)} versions")
    if unchecked:
        notes.append(
            f"not checked, because it would run your code: whether {first_few(sorted(unchecked))} still builds the "
            "same data and model (`sweep status` and skewbench.train check that)"
        )
    return list(dict.fromkeys(notes))


def edits_text(outcomes: list[Outcome]) -> str:
    """Returns " (changed: FILE, ...)" for the user's files that make runs outdated, or "" if there is none."""
    edited = sorted({path for outcome in outcomes for path in outcome.edited})
    return f" (changed: {first_few(edited)})" if edited else ""


def label_versions(outcomes: list[Outcome]) -> list[str]:
    """Sets the option "sources" if runs of one model differ in a file, so that no row averages them. Returns a note."""
    by_model = collections.defaultdict(list)
    for outcome in outcomes:
        by_model[outcome.options.get("model")].append(outcome)
    names: set[str] = set()
    for same_model in by_model.values():
        conflicting = _conflicting([source for outcome in same_model for source in _sources(outcome)])
        names.update(os.path.basename(source.path) for source in conflicting)
        if conflicting:
            _label(same_model, conflicting)
    current = {outcome.options.get(OPTION, "") for outcome in outcomes if not outcome.edited}
    for outcome in _with_older_task(outcomes):
        if outcome.options.get(OPTION, "") in current or user_sources.TASK in outcome.edited:
            names.add(user_sources.TASK)
            outcome.options[OPTION] = f"{user_sources.TASK}@{min(task_checksums(outcome.required_run))}"
    for outcome in _with_inconsistent_seeds(outcomes):
        names.add(user_sources.TASK)
        version = f"{user_sources.COMMON_TASK}@{_common_checksum(outcome.required_run)}"
        outcome.options[OPTION] = f"{outcome.options.get(OPTION, '')}+{version}".removeprefix("+")
    if not names:
        return []
    for outcome in outcomes:
        outcome.options.setdefault(OPTION, "")
    return [f"the runs read different versions of {first_few(sorted(names))}; the column '{OPTION}' distinguishes them"]


def task_checksums(run: Run) -> set[str]:
    """Returns the checksums of the samples and the model that a run's ranks have built. Built-in tasks have none."""
    return {source.checksum for source in run.user_sources if source.name == user_sources.TASK}


def task_key(config: dict) -> tuple:
    """Returns the options that task() or its first batch can see. Runs that agree in them should have one checksum."""
    names = ("model", "seed", "dataset", "pixels", "augment", "device", "precision", "init")
    return tuple(config.get(name) for name in names)


def _with_older_task(outcomes: list[Outcome]) -> list[Outcome]:
    """Returns the outcomes whose task differs from the current one, or from that of a later run."""
    known = [(outcome, outcome.run) for outcome in outcomes if outcome.run and task_checksums(outcome.run)]
    known.sort(key=lambda pair: (not pair[0].edited, pair[1].started))
    latest = {task_key(run.config): task_checksums(run) for _, run in known}
    return [
        outcome
        for outcome, run in known
        if user_sources.TASK in outcome.edited or task_checksums(run).isdisjoint(latest[task_key(run.config)])
    ]


def _common_checksum(run: Run) -> str:
    """Returns the checksum of a run's task under the common seed. The fallback is that of its own seed."""
    common = {source.checksum for source in run.user_sources if source.name == user_sources.COMMON_TASK}
    return min(common or task_checksums(run))


def _with_inconsistent_seeds(outcomes: list[Outcome]) -> list[Outcome]:
    """Returns the outcomes that cannot be shown to have the task of the other seeds: the current one, or the latest."""
    groups = collections.defaultdict(list)
    for outcome in outcomes:
        if outcome.run and task_checksums(outcome.run):
            groups[task_key(outcome.run.config | {"seed": ""}), outcome.options.get(OPTION, "")].append(outcome)
    inconsistent = []
    for group in groups.values():
        newest = max(group, key=lambda outcome: (outcome.task_is_verified, outcome.required_run.started))
        expected = _common_checksum(newest.required_run)
        unchecked = [outcome for outcome in group if not outcome.task_is_verified]
        inconsistent += [outcome for outcome in unchecked if _common_checksum(outcome.required_run) != expected]
    return inconsistent


def _sources(outcome: Outcome) -> list[user_sources.Source]:
    """Excludes the task's checksum, which differs between seeds."""
    sources = outcome.run.user_sources if outcome.run else []
    return [source for source in sources if source.path != user_sources.TASK]


def _conflicting(sources: list[user_sources.Source]) -> set[user_sources.Source]:
    """Returns the sources whose name or path also occurs with another checksum."""
    by_name = collections.defaultdict(set)
    by_path = collections.defaultdict(set)
    for source in sources:
        by_name[source.role, source.name].add(source.checksum)
        by_path[source.path].add(source.checksum)
    return {one for one in sources if len(by_name[one.role, one.name] | by_path[one.path]) > 1}


def _label(outcomes: list[Outcome], conflicting: set[user_sources.Source]) -> None:
    current = {}  # by algorithm, for the cases that have yet to run
    for outcome in outcomes:
        own = conflicting.intersection(_sources(outcome))
        versions = sorted({f"{os.path.basename(source.path)}@{source.checksum}" for source in own})
        label = "+".join(versions)
        if len(versions) > 1:
            label = f"{len(versions)} files@{zlib.crc32(os.fsencode(label)):08x}"
        outcome.options[OPTION] = label
        if outcome.run and not outcome.outdated:
            current[outcome.options.get("algorithm")] = label
    for outcome in outcomes:
        if not outcome.run:
            outcome.options[OPTION] = current.get(outcome.options.get("algorithm"), "")
