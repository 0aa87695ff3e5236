"""Matches the cases of a sweep with the result files and logs in results/runs/NAME/, and with the stored runs."""

from __future__ import annotations

import collections
import contextlib
import os
import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from skewbench import Error, paths, user_sources
from skewbench.names import counted
from skewbench.report.findings import Claim, Finding
from skewbench.report.sweep_results import SweepResults, Tuning
from skewbench.results import outdated_tasks, stored, user_code
from skewbench.results.outcome import CHOSEN_BY_CASE, UNSTATED, Outcome
from skewbench.results.results_file import UNFINISHED_NAME, UnreadableResult, read_folder, read_run, read_runs
from skewbench.results.run import Run
from skewbench.sweep import case_state, driver, gres, sweep_file
from skewbench.sweep.case import Case
from skewbench.sweep.expansion import cases_of, expand, unnamed_cases, untuned_choices, untuned_error

RUNS = paths.WORK / "results/runs"
LEARNING_RATE = re.compile(r"/lr=[\d.e+-]+")  # in a case string


def as_submitted(file: sweep_file.SweepFile) -> sweep_file.SweepFile:
    """Returns the sweep on GPUs if its latest Slurm job reserved some, so that status and report find these cases."""
    scripts = [path for path in (RUNS / file.name).glob("slurm/*.sh") if path.stem.isdigit()]
    if not scripts:
        return file
    latest = max(scripts, key=lambda path: int(path.stem)).read_text(errors="replace")
    request = gres.read_request(re.findall(r"^#SBATCH (.*)", latest, re.MULTILINE))
    return file.on_gpus() if request.gpu_option else file


def load_sweep(file: sweep_file.SweepFile | Path | str) -> SweepResults:
    """Returns a sweep's own results in RUNS/NAME, and stored runs for the cases without one. Raises Error.

    The driver names the cases. Without it, or without the dataset, only the cases that have a run are returned.
    It never runs the user's code.
    """
    if not isinstance(file, sweep_file.SweepFile):
        file = as_submitted(sweep_file.load(file))
    is_brief = "brief" in file.content
    problem = None
    try:
        expected = _tuned_cases(file)
    except Error as error:
        expected, problem = unnamed_cases(file), error
    tuned = list(expected) if file.rate_keys() else []
    with contextlib.suppress(Error):  # the driver may be missing, and an untuned case may still lack its data
        tuned += cases_of(file, [choice for _, choice in untuned_choices(file)], skip_invalid=True)
    sweep = collect(file.name, RUNS / file.name, expected, stored.runs(), not problem, is_brief, tuned)
    if problem and driver.is_built() and not any(outcome.run for outcome in sweep.cases[: len(expected)]):
        raise problem
    sweep.claim = _claim(file, expected, sweep.cases)
    if problem:
        sweep.cases = list({outcome.name: outcome for outcome in sweep.cases if outcome.run}.values())
        sweep.notes.append(f"{problem}: cases without a result are not shown, and outdated results cannot be detected")
    elif untuned := list(file.untuned()):
        lacking = counted(len(untuned), "learning rate")
        sweep.notes.append(f"the report is incomplete, for lack of {lacking}; {untuned_error(file, untuned[0])}")
    sweep.notes += user_code.label_versions(sweep.cases)
    has_lr_in_grid = any("lr" in choice for choice in file.choices)
    sweep.tuning = Tuning(str(file.path), bool(file.tuned()), has_lr_in_grid)
    sweep.targets = file.content.get("target", {})
    sweep.brief = file.content.get("brief", "")
    return sweep


def _tuned_cases(file: sweep_file.SweepFile) -> list[Case]:
    """Returns the cases that have a learning rate. Raises Error if there are none, or if a claim lacks one."""
    cases = expand(file, untuned="skip").cases
    if (untuned := list(file.untuned())) and (not cases or "finding" in file.content):
        raise untuned_error(file, untuned[0])
    return cases


def check_findings(file: sweep_file.SweepFile, cases: list[Case]) -> None:
    """Raises Error if a finding does not fit the file's cases, so that nobody learns it only after training."""
    _claim(file, cases, [Outcome(case.config, case.text, "MISSING") for case in cases])


def _claim(file: sweep_file.SweepFile, cases: list[Case], outcomes: list[Outcome]) -> Claim | None:
    """Judges the findings of a file. They select cases by options as the file spells them."""
    if "finding" not in file.content:
        return None
    distinct = {}
    for case, outcome in zip(cases, outcomes):
        options = outcome.options | case.stated
        distinct[frozenset(options.items())] = replace(outcome, options=options)
    findings = []
    for number, keys in enumerate(file.content["finding"], 1):
        findings.append(Finding(keys, list(distinct.values()), f"{file.path} [[finding]] number {number}"))
    return Claim(str(file.path), file.content.get("reason", ""), file.content.get("source", ""), findings)


def match_runs(cases: list[Case], runs: Iterable[Run]) -> list[Run | None]:
    """Returns the first of `runs` for each case, or None.

    A case that the driver has named matches by that name. Any other matches by the options that it states.
    """
    names = {case.name for case in cases}
    are_named = all(case.text for case in cases)
    by_name = stored.outcomes_by_case(run for run in runs if not are_named or run.name in names)
    by_seed = collections.defaultdict(list)  # only to shorten the search
    for outcome in by_name.values():
        by_seed[outcome.options["seed"]].append(outcome)
    matches = []
    for case in cases:
        if case.text:
            match = by_name.get(case.name)
        else:
            candidates = by_seed[case.stated.get("seed", UNSTATED["seed"])]
            match = next((outcome for outcome in candidates if outcome.is_stated_by(case.stated)), None)
        matches.append(match.run if match else None)
    return matches


def load_folder(folder: Path | str, check_build: bool = False) -> SweepResults:
    """Returns the results in a folder, or in one file. With `check_build`, the driver detects outdated ones."""
    return collect(Path(folder).name, Path(folder), [], check_build=check_build)


def load_runs(sources: Iterable[Path | str], folder: Path | str, check_build: bool = False) -> SweepResults:
    """Joins result files, folders and CSVs of stored runs for a report that goes to `folder`. Raises Error.

    Runs of the same case and version get the option "file", which distinguishes them.
    """
    found = [paths.find(source) for source in sources]
    absent = [str(source) for source in found if not source.exists()]
    if absent:
        raise Error(f"there is no file or folder {', '.join(absent)}")
    outcomes: list[Outcome] = []
    notes = []
    files = [source for source in found if source.suffix != ".csv" and source.is_file()]
    read = dict(zip(files, read_runs(files)))
    hashes = _build_hashes([run for run in read.values() if isinstance(run, Run)]) if check_build else None
    for source in found:
        answer = read.get(source)
        if isinstance(answer, Run):
            outcomes.append(_outcome_without_case(answer, hashes, case_state.Folder(source)))
        elif answer:
            notes.append(f"not read: {answer}")
        elif source.suffix == ".csv":
            stored_runs = stored.read(source)
            outcomes += stored.outcomes_by_case(stored_runs).values()
        else:
            part = load_folder(source, check_build)
            outcomes += part.cases
            notes += part.notes
    distinct = {(outcome.required_run.path.resolve(), outcome.name): outcome for outcome in outcomes}
    outcomes = list(distinct.values())
    notes += user_code.label_versions(outcomes)
    by_setting = collections.defaultdict(list)
    for outcome in outcomes:
        by_setting[re.sub(r"/seed\d+", "", outcome.name), outcome.options.get(user_code.OPTION)].append(outcome)
    for seeds in by_setting.values():
        if len({outcome.name for outcome in seeds}) < len(seeds):
            _label_by_file(seeds)
    return SweepResults("comparison", Path(folder), outcomes, notes)


def collect(
    name: str,
    folder: Path,
    expected: list[Case],
    stored_runs: Sequence[stored.StoredRun] = (),
    check_build: bool = False,
    only_expected: bool = False,
    tuned: Sequence[Case] = (),
) -> SweepResults:
    """Returns the outcomes of the `expected` cases and then, unless `only_expected`, of the folder's other runs.

    One of `stored_runs` stands in for an expected case that has neither finished nor failed.
    It omits the other runs that differ from one of the `tuned` cases at most in learning rate and Python files.
    """
    runs, skipped = read_folder(folder)
    now = case_state.Folder(folder)
    problems = [f"not read: {message}" for message in skipped]
    if not expected:  # an expected case has its failure as its outcome
        problems += _failure_notes(now)
    notes = list(problems)
    found = _best_run_per_case(runs, notes)
    own_runs = match_runs(expected, sorted(found.values(), key=lambda run: run.started, reverse=True))
    outcomes = [_case_outcome(case, run, now) for case, run in zip(expected, own_runs)]
    for run in filter(None, own_runs):
        found.pop(run.name, None)
    superseded = {name: found.pop(name) for name in _superseded(list(found.values()), expected)}
    if superseded:
        outcomes = _with_superseded(expected, outcomes, superseded, now, notes)
    checked = stored.checked_outcomes(stored_runs, {case.name: case.build_hash for case in expected if case.text})
    for index, (case, match) in enumerate(zip(expected, match_runs(expected, stored_runs))):
        if match and not outcomes[index].has_ended:
            outcomes[index] = checked.get(case.name) or Outcome(match.config, match.case, match.verdict, match)
        outcomes[index] = replace(outcomes[index], stated=case.stated.keys())
    found = _without_untuned_runs(found, tuned, notes)
    others = list(found.values())
    are_named = any(case.text for case in expected)  # or else one of the others may belong to the sweep
    if others and are_named and only_expected:
        notes.append(f"results in this folder that are not in the sweep file, and not shown: {len(others)}")
        return SweepResults(name, folder, outcomes, notes, problems=problems)
    if others and are_named:
        notes.append("not in the sweep file: " + ", ".join(found))
    hashes = _build_hashes(others) if check_build else None
    outcomes += [_outcome_without_case(run, hashes, now) for run in others]
    return SweepResults(name, folder, outcomes, notes, problems=problems)


def _outcome_without_case(run: Run, hashes: dict[str, str] | None, now: case_state.Folder) -> Outcome:
    """`hashes` are those of _build_hashes(), or None if the sources are not to be checked."""
    edited = user_sources.changed(run.user_sources)
    if hashes is None:
        return _run_outcome(run, None, now, edited)
    return _run_outcome(run, hashes.get(run.case), now, edited + user_code.edited_files(run))


def changed_files(folder: Path, cases: list[Case]) -> dict[str, list[str]]:
    """Returns {case name: Python files} for the cases that have a result from an earlier version of these files."""
    cases = [case for case in cases if case.runs_user_code]
    if not cases:
        return {}
    runs = sorted(read_folder(folder)[0], key=lambda run: run.started)
    latest = {user_code.without_versions(name): name for name in _superseded(runs, cases)}
    changed = {}
    for case in cases:
        earlier = latest.get(user_code.without_versions(case.name))
        if earlier:
            changed[case.name] = _differing_files(case.name, earlier)
    return changed


def _differing_files(name: str, other_name: str) -> list[str]:
    versions = set(user_code.file_versions(name)) - set(user_code.file_versions(other_name))
    return sorted(map(user_code.without_versions, versions))


def _superseded(runs: list[Run], cases: list[Case]) -> list[str]:
    """Returns the names of the runs that differ from one of `cases` only in Python files or in chosen defaults."""
    names = {case.name for case in cases}
    unversioned = set(map(user_code.without_versions, names | {case.name_with_table_values for case in cases}))
    return [run.name for run in runs if run.name not in names and user_code.without_versions(run.name) in unversioned]


def _with_superseded(
    cases: list[Case], outcomes: list[Outcome], runs: dict[str, Run], now: case_state.Folder, notes: list[str]
) -> list[Outcome]:
    """Shows one version of each edited file: the previous one until a case of the current one has started.

    The defaults that the driver chooses count as one more file. Runs of different versions thus never share a table.
    """
    started = [outcome.name for outcome in outcomes if outcome.state not in ("MISSING", "QUEUED")]
    have_run = set(map(user_code.without_versions, [*started, *runs]))
    with_choice = [case for case in cases if case.chosen_options]
    earlier = [case for case in with_choice if user_code.without_versions(case.name_with_table_values) in have_run]
    shows_earlier = earlier and not any(user_code.without_versions(case.name) in have_run for case in with_choice)
    current = {version for outcome in outcomes for version in user_code.file_versions(outcome.name)}
    pending = current.difference(*map(user_code.file_versions, started))
    previous = {}  # by file name
    for run in sorted(runs.values(), key=lambda run: (run.state == "complete", run.started)):
        for version in set(user_code.file_versions(run.name)) - current:
            previous[user_code.without_versions(version)] = version

    def before_edit(text: str) -> str:
        for version in pending:
            text = text.replace(version, previous.get(user_code.without_versions(version), version))
        return text

    hidden = dict(runs)
    shown = []
    for case, outcome in zip(cases, outcomes):
        table_values = {option: CHOSEN_BY_CASE[option] for option in case.chosen_options if shows_earlier}
        name = before_edit(case.name_with_table_values if table_values else outcome.name)
        if name in hidden:
            edited = _differing_files(outcome.name, name) + _defaults_text(table_values)
            shown.append(_run_outcome(hidden.pop(name), None, now, edited))
        else:
            outcome.options = {option: before_edit(value) for option, value in outcome.options.items()} | table_values
            shown.append(outcome)
    if hidden:
        changed = sorted(previous) + _defaults_text({option for case in earlier for option in case.chosen_options})
        notes.append(f"{', '.join(changed)} changed; results of other versions, not shown: {len(hidden)}")
    return shown


def _defaults_text(options: Iterable[str]) -> list[str]:
    return [f"the default of {option}" for option in sorted(options)]


def _without_untuned_runs(runs: dict[str, Run], tuned: Sequence[Case], notes: list[str]) -> dict[str, Run]:
    def setting(name: str) -> str:
        return LEARNING_RATE.sub("", user_code.without_versions(name))

    settings = {setting(name) for case in tuned for name in (case.name, case.name_with_table_values)}
    kept = {name: run for name, run in runs.items() if setting(name) not in settings}
    if hidden := len(runs) - len(kept):
        notes.append(f"results in this folder at other or expired learning rates, and not shown: {hidden}")
    return kept


def _failure_notes(now: case_state.Folder) -> list[str]:
    reasons = now.failures()
    if not reasons:
        return []
    return [f"FAILED without a result: {len(reasons)} of your runs in {paths.relative(now.folder)}, first {reasons[0]}"]


def find_case(folder: Path, case: Case, now: case_state.Folder | None = None) -> Outcome:
    """Returns the outcome of one case, as find_cases() does. `now` is a snapshot of the folder to reuse."""
    return find_cases([case], now or case_state.Folder(folder))[0]


def find_cases(cases: list[Case], now: case_state.Folder) -> list[Outcome]:
    """Returns the outcome of each case, reading only their own files.

    It compares files only; current_task.checked() also compares the task's samples and model.
    """
    own_files = [now.result_files(now.find(case)) for case in cases]
    files = [path for each in own_files for path in each]
    # _case_outcome() explains a damaged result.
    readable = {path: run for path, run in zip(files, read_runs(files)) if isinstance(run, Run)}
    outcomes = []
    for case, each in zip(cases, own_files):
        runs = [readable[path] for path in each if path in readable]
        outcomes.append(_case_outcome(case, _best_run_per_case(runs, []).get(case.name), now))
    return outcomes


def missing_models(folder: Path, cases: list[Case]) -> list[str]:
    """Returns a message for each case that has finished earlier, without the model that its `save-model` asks for."""
    saving = [case for case in cases if case.options.get("save-model") is not None]
    messages = []
    for case, outcome in zip(saving, find_cases(saving, case_state.Folder(folder))):
        wanted = case.options["save-model"]
        if outcome.complete and outcome.required_run.lacks_model(wanted):
            path = paths.relative(outcome.required_run.path)
            messages.append(f"{path} was made without --save-model {wanted}; move it away to train its case again")
    return messages


def _label_by_file(outcomes: list[Outcome]) -> None:
    """Sets the option "file" to a part of the paths that separates repeats of a case, into as few rows as possible."""
    names = [outcome.name for outcome in outcomes]
    files = [outcome.required_run.path for outcome in outcomes]
    choices = [
        [file.stem for file in files],
        [file.parent.name for file in files],
        [str(file.parent) for file in files],
        [str(file) for file in files],
    ]
    separating = [labels for labels in choices if len(set(zip(labels, names))) == len(outcomes)]
    labels = min(separating, key=lambda labels: len(set(labels)))
    for outcome, label in zip(outcomes, labels):
        outcome.options["file"] = label


def _best_run_per_case(runs: list[Run], notes: list[str]) -> dict[str, Run]:
    def priority(run):
        return run.state == "complete", run.state == "running", run.started

    best: dict[str, Run] = {}
    for run in runs:
        if run.name in best:
            worse, run = sorted((best[run.name], run), key=priority)
            notes.append(
                f"{worse.path.name} ({worse.state}) is left out: "
                f"{run.path.name} is a complete or later run of the same case"
            )
        best[run.name] = run
    return best


def _case_outcome(case: Case, run: Run | None, now: case_state.Folder) -> Outcome:
    path = now.folder / f"{now.find(case)}.h5"
    is_complete = run is not None and run.state == "complete"
    if not is_complete and os.path.lexists(path):  # the driver will not overwrite it
        try:
            run = read_run(path)  # the run may just have finished
        except UnreadableResult as error:
            return Outcome(case.config, case.text, "UNREADABLE", reason=str(error))
        if run.name != case.name:
            return Outcome(case.config, case.text, "UNREADABLE", reason=f"{path.name} holds another case: {run.name}")
    if run is not None:
        return _run_outcome(
            run, case.build_hash or None, now, user_sources.changed(run.user_sources, case.search_folders)
        )
    state, reason = now.state(case.stem)
    return Outcome(case.config, case.text, state, reason=reason)


def _run_outcome(run: Run, build_hash: str | None, now: case_state.Folder, edited: list[str]) -> Outcome:
    """`build_hash` is that of the current sources, if known. `edited` are the user's inputs that have changed."""
    edited = edited + outdated_tasks.edits(run)
    outdated = bool(edited) or (build_hash is not None and run.environment.get("build") != build_hash)
    state, reason = run.verdict, run.reason
    stem = UNFINISHED_NAME.sub("", run.path.name)
    is_job = run.environment.get("job") != "none"
    if run.state == "running" and not (is_job and now.is_known_to_slurm(stem)):  # a heartbeat outlasts a killed job
        state, reason = "RUNNING", f"process {run.pid} on {run.host} since {run.started}"
    elif run.state != "complete":
        state, reason = now.state(stem)
        if state == "MISSING":  # started by hand, so there is no log
            state, reason = "INTERRUPTED", ""
    elif run.evaluations == 0:
        state, reason = "NOT_VERIFIED", "no evaluation in a complete file"
    elif outdated and state == "PASSED":
        state = "OUTDATED"
    return Outcome(run.config, run.case, state, run, reason, outdated, edited)


def _build_hashes(runs: list[Run]) -> dict[str, str]:
    """Returns {case string: hash of the current sources}, with "" for a case that the driver rejects."""
    if not runs or not driver.is_built():
        return {}
    hashes = {}
    for run, resolved in zip(runs, driver.resolve([{"case": run.case} for run in runs])):
        hashes[run.case] = "" if isinstance(resolved, Error) else resolved.build_hash
    return hashes
