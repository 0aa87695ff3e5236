"""Matches the cases of a sweep file with the result files and logs in results/runs/NAME/."""

import os
import re
from dataclasses import dataclass, field
from pathlib import Path

from skewbench import Error
from skewbench.analysis.report import result_table
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.outcome import Outcome
from skewbench.analysis.runs.results_file import UNFINISHED_NAME, UnreadableResult, read_folder, read_run
from skewbench.analysis.sweeps import case_state, sweep_file

RUNS = Path("results/runs")
TRAIN = Path(os.environ.get("SKEWBENCH_BUILD", "build")) / "bin/train"


@dataclass
class SweepResults:
    name: str
    folder: Path
    cases: list
    notes: list = field(default_factory=list)
    targets: dict = field(default_factory=dict)  # {skew: target accuracy in %} from the sweep file
    table: str = ""  # the published table that its cases fill
    brief: str = ""  # with this caption, the report prints one table only
    next: str = ""  # a command to suggest after the report


def load_sweep(path, runs=RUNS, train=TRAIN, lines=stored.PATH):
    """Loads a sweep with the results in its folder and in the campaign's file `lines`. Raises Error.

    The driver supplies the case strings. If it is not built, only the existing results are returned.
    """
    content = sweep_file.load(path)
    folder = Path(runs) / content["name"]
    found = stored.cases(lines, train)
    try:
        sweep = collect(
            folder.name, folder, sweep_file.read(path, train).cases, train, only_expected=bool(content.get("brief"))
        )
        names = [case.name for case in sweep.cases if case.name in found]
    except Error as error:  # campaign lines need no driver, no dataset and no tuned rates
        stated = sweep_file.stated_cases(path)
        names = [name for name, case in found.items() if any(states_case(options, case) for options in stated)]
        if Path(train).exists() and not names:
            raise
        sweep, reason = load_folder(folder), error if Path(train).exists() else f"{train} is not built"
        sweep.notes.append(f"{reason}: cases without a result are not shown, and outdated results cannot be detected")
    sweep.cases = stored.merge(sweep.cases, {name: found[name] for name in names})
    sweep.targets, sweep.table = content.get("target", {}), content.get("table", "")
    sweep.brief, sweep.next = content.get("brief", ""), content.get("next", "")
    return sweep


def states_case(options, case):
    """Returns whether a sweep's options name this case. Only the driver knows the defaults, so the sweep must state the main options."""
    needed = {"dataset", "algorithm", "topology", "workers", *re.findall(r"/([a-z-]+)=", case.case)}
    return needed <= options.keys() and all(
        result_table.same(case.options.get(key), str(value)) for key, value in options.items()
    )


def load_folder(folder, train=None):
    """Loads a folder of results without a sweep file. Outdated results are detected only if `train` is given."""
    return collect(Path(folder).name, Path(folder), [], train)


def load_runs(paths, folder, train=None):
    """Loads result files, folders and CSVs of lines as one SweepResults whose report goes to `folder`. Duplicate cases are labelled by file."""
    if absent := [str(path) for path in paths if not Path(path).exists()]:
        raise Error(f"there is no file or folder {', '.join(absent)}")
    parts = [
        SweepResults("", path, list(stored.cases(path).values())) if path.suffix == ".csv" else load_folder(path, train)
        for path in map(Path, paths)
    ]
    found = {(case.run.path.resolve(), case.name): case for part in parts for case in part.cases}
    alike = {}
    for case in found.values():
        alike.setdefault(case.name, []).append(case)
    for group in alike.values():
        names = (
            [how(case.run.path) for case in group]
            for how in (lambda path: path.stem, lambda path: path.parent.name, str)
        )
        for case, name in zip(group, next(names for names in names if len(set(names)) == len(group))):
            if len(group) > 1:
                case.options["file"] = name
    return SweepResults(
        "comparison", Path(folder), list(found.values()), [note for part in parts for note in part.notes]
    )


def collect(name, folder, expected, train=None, only_expected=False):
    """Returns a SweepResults with the outcomes of the `expected` cases. Other results get a note, and are appended unless `only_expected`."""
    runs, skipped = read_folder(folder)
    sweep = SweepResults(name, folder, [], [f"not read: {sentence}" for sentence in skipped])
    found, now = _best_run_per_case(runs, sweep.notes), case_state.Folder(folder)
    sweep.cases = [
        _case_of(found.pop(case.name), case.build_hash, now) if case.name in found else _without_run(case, now)
        for case in expected
    ]
    if only_expected and found:
        sweep.notes.append(f"results in this folder that are not in the sweep file, and not shown: {len(found)}")
        return sweep
    sweep.cases += [
        _case_of(run, build, now)
        for run, build in zip(found.values(), _builds_of(train, [run.case for run in found.values()]))
    ]
    if expected and found:
        sweep.notes.append("not in the sweep file: " + ", ".join(found))
    return sweep


def find_case(folder, case, now=None):
    """Returns the outcome of a case, reading only its own files. `now` is an optional case_state.Folder to reuse."""
    now = now or case_state.Folder(folder)
    found = _best_run_per_case(read_folder(folder, now.find(case))[0], [])
    return _case_of(found[case.name], case.build_hash, now) if case.name in found else _without_run(case, now)


def _best_run_per_case(runs, notes):
    best = {}
    for run in runs:
        if run.name in best:
            older, run = sorted(
                (best[run.name], run), key=lambda one: (one.state == "complete", one.state == "running", one.started)
            )
            notes.append(
                f"{older.path.name} ({older.state}) is left out: {run.path.name} is a complete or later run of the same case"
            )
        best[run.name] = run
    return best


def _case_of(run, build, now):
    """Converts a run to a Outcome. `build` is the current build hash, or None if unknown. `now` is a case_state.Folder."""
    outdated = build is not None and run.environment.get("build") != build
    state, reason = run.verdict, run.reason
    if run.state == "running":
        state, reason = "RUNNING", f"process {run.pid} on {run.host} since {run.started}"
    elif run.state == "interrupted":
        state, reason = now.state(UNFINISHED_NAME.sub("", run.path.name))
        if state == "MISSING":  # started by hand, so there is no log
            state, reason = "INTERRUPTED", ""
    elif run.evaluations == 0:
        state, reason = "NOT_VERIFIED", "no evaluation in a complete file"
    elif outdated and state == "PASSED":
        state = "OUTDATED"
    return Outcome(options=dict(run.config), case=run.case, state=state, run=run, reason=reason, outdated=outdated)


def _without_run(case, now):
    state, reason = now.state(now.find(case))
    path = now.folder / f"{case.stem}.h5"
    if path.exists():  # the driver will not overwrite it
        try:
            state, reason = "UNREADABLE", f"{path.name} holds another case: {read_run(path).name}"
        except UnreadableResult as error:
            state, reason = "UNREADABLE", str(error)
    return Outcome(options=dict(case.config), case=case.text, state=state, reason=reason)


def _builds_of(train, cases):
    """Returns the current build hash for each case string: None without a driver, and "" if the driver rejects the case."""
    if not cases or train is None or not Path(train).exists():
        return [None] * len(cases)
    answers = sweep_file.show_configs(train, [["--case", case] for case in cases])
    return ["" if isinstance(answer, Error) else answer[1] for answer in answers]
