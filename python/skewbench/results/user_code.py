"""Tells apart the runs of different versions of the driver, and of the user's files, modules and tasks."""

from __future__ import annotations

import collections
import os
import re
import zlib
from collections.abc import Iterable
from typing import NamedTuple

from skewbench import file_checksum, user_sources
from skewbench.names import first_few
from skewbench.results import builds
from skewbench.results.outcome import Outcome
from skewbench.results.run import Run

OPTION = "sources"
BUILD = "build"
_VERSIONED_FILE = re.compile(r"([^/]+\.py)@([0-9a-f]{8})")  # a task or an algorithm in a case string


class _Version(NamedTuple):
    key: tuple  # versions with the same key should have the same checksum
    name: str
    checksum: str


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
        checksum = file_checksum.checksum(path) if f"/{name}@" in run.case else ""
        if checksum and f"{name}@{checksum}" not in versions:
            edited.append(name)
    return edited


def report_notes(outcomes: list[Outcome]) -> list[str]:
    """Says how tasks define their test loss, and which files have several versions."""
    notes = []
    versions = collections.defaultdict(set)
    for outcome in outcomes:
        if outcome.run is None:
            continue
        task = without_versions(outcome.options.get("model", ""))
        for note in outcome.run.environment.get("task_notes", "").splitlines():
            if note.startswith("the test loss"):
                notes.append(f"{task}: {note}")
        for version in file_versions(outcome.case):
            versions[without_versions(version)].add(version)
    for file, hashes in versions.items():
        if len(hashes) > 1:
            notes.append(f"{file} differs between these runs: the hash after @ identifies its {len(hashes)} versions")
    return list(dict.fromkeys(notes))


def unchecked_notes(outcomes: list[Outcome]) -> list[str]:
    """Names the tasks whose results count as current only because nobody has built them again."""
    unchecked = set()
    for outcome in outcomes:
        if outcome.run and task_checksums(outcome.run) and not outcome.edited:
            unchecked.add(without_versions(outcome.options.get("model", "")).partition(":")[0])
    if not unchecked:
        return []
    return [
        f"not checked, because it would run your code: whether {first_few(sorted(unchecked))} still builds the same "
        "samples and model (`sweep run` and `sweep submit` check that)"
    ]


def edits_text(outcomes: list[Outcome]) -> str:
    """Returns " (changed: FILE, ...)" for the user's files that make runs outdated, or "" if there is none."""
    edited = sorted({path for outcome in outcomes for path in outcome.edited})
    return f" (changed: {first_few(edited)})" if edited else ""


def ambiguous_versions(runs: Iterable[Run]) -> set[tuple]:
    """Returns a key for each build, module or task in which the runs differ. Only without any may they be pooled."""
    checksums = collections.defaultdict(set)
    for run in runs:
        for version in _versions(run):
            checksums[version.key].add(version.checksum)
    return {key for key, found in checksums.items() if len(found) > 1}


def label_versions(outcomes: list[Outcome]) -> list[str]:
    """Sets the option "sources" if runs differ in a build, module or task, to keep them apart. Returns a note."""
    with_run = [outcome for outcome in outcomes if outcome.run]
    with_run.sort(key=lambda outcome: (not outcome.outdated, outcome.required_run.started))
    ambiguous = ambiguous_versions(outcome.required_run for outcome in with_run)
    if not ambiguous:
        return []

    names: set[str] = set()
    latest = {}
    for outcome in with_run:
        differing = [version for version in _versions(outcome.required_run) if version.key in ambiguous]
        names.update("the driver" if version.name == BUILD else version.name for version in differing)
        outcome.options[OPTION] = latest[_method(outcome)] = _label(differing)
    for outcome in outcomes:
        outcome.options.setdefault(OPTION, latest.get(_method(outcome), ""))  # it has yet to run
    return [f"the runs had different versions of {first_few(sorted(names))}; the column '{OPTION}' distinguishes them"]


def one_version(outcomes: Iterable[Outcome]) -> list[Outcome]:
    """Returns the finished seeds of one case that share the best version: the user's own, current and latest."""

    def preference(outcome: Outcome) -> tuple:
        run = outcome.required_run
        return builds.version(run) != builds.STORED, not outcome.outdated, run.started

    outcomes = list(outcomes)
    best = [outcome.required_run for outcome in sorted(outcomes, key=preference)[-1:]]
    return [outcome for outcome in outcomes if not ambiguous_versions([*best, outcome.required_run])]


def task_checksums(run: Run) -> set[str]:
    """Returns the checksums of the samples and the model that a run's ranks have built. Built-in tasks have none."""
    return {source.checksum for source in run.user_sources if source.name == user_sources.TASK}


def task_key(config: dict) -> tuple:
    """Returns the options that task() or its first batch can see. Runs that agree in them should have one checksum."""
    names = ("model", "seed", "dataset", "pixels", "augment", "device", "precision", "init")
    return tuple(config.get(name) for name in names)


def _versions(run: Run) -> list[_Version]:
    """Returns what a run must share with others to be averaged or compared with them."""
    model = run.config.get("model")
    versions = [_Version((model, run.config.get("algorithm"), BUILD), BUILD, builds.version(run))]
    for source in run.user_sources:
        if source.path != user_sources.TASK:
            name = os.path.basename(source.path)
            versions.append(_Version((model, source.role, source.name), name, source.checksum))
            versions.append(_Version((model, source.path), name, source.checksum))
    if task_checksums(run):
        own = min(task_checksums(run))
        common = min((one.checksum for one in run.user_sources if one.name == user_sources.COMMON_TASK), default=own)
        versions.append(_Version(task_key(run.config | {"seed": None}), user_sources.TASK, common))
        versions.append(_Version((*task_key(run.config), common), user_sources.TASK, own))  # data of this seed alone
    return versions


def _label(versions: list[_Version]) -> str:
    texts = sorted({f"{version.name}@{version.checksum}" for version in versions})
    label = "+".join(texts)
    return f"{len(texts)} sources@{zlib.crc32(os.fsencode(label)):08x}" if len(texts) > 1 else label


def _method(outcome: Outcome) -> tuple:
    return outcome.options.get("model"), outcome.options.get("algorithm")
