"""Stored runs: one row of results/stored/SWEEP.csv for each finished run. results/stored/README.md has the columns.

A case may have several rows, from a repeat or another revision. The first one counts. The suite's own runs
count as one version, which is never OUTDATED. A user's run is, like a result file, once the sources have changed.
"""

from __future__ import annotations

import contextlib
import csv
import functools
import hashlib
import io
import json
import os
import shlex
import sys
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import numpy as np

from skewbench import Error, atomic_file, paths
from skewbench.file_names import LAUNCH
from skewbench.option_values import NOT_PART_OF_A_CASE
from skewbench.results import builds, liveness, results_file, step_counts
from skewbench.results.input_names import stated_skew, stated_topology
from skewbench.results.outcome import CHOSEN_BY_CASE, Outcome
from skewbench.results.run import CLOCK, METRIC_PREFIX, Run
from skewbench.results.run import COLUMNS as DATASETS

FOLDER = paths.WORK / "results/stored"  # add() writes here
SHIPPED = paths.ROOT / "results/stored"  # the suite's own runs; in a clone, the same folder

COMM_TRACES = ".timetables.jsonl"  # beside the CSV of runs that have them
# {column: its key in Run.environment}
ENVIRONMENT = {"revision": "git_revision"} | {
    key: key for key in ("build", "instruction_set", "cpu", "compiler", "mpi", "onednn", "hdf5")
}
# {column with a number for each evaluation: significant digits}
CURVES = {
    "step": 17,
    "samples": 17,
    "evaluated_samples": 17,
    "full": 17,
    "epoch": 7,
    "payload_bytes": 15,
    "accuracy_mean": 8,
    "accuracy_worst": 8,
    "accuracy_best": 8,
    "accuracy_of_average": 8,
    "loss_of_average": 17,
    "consensus_distance": 4,
}
COLUMNS = [
    *("case", *ENVIRONMENT, "started", "core_seconds", "verdict", "warning", "digest"),
    *(*CURVES, "recorded", "lowest_loss", "evaluated_workers", "class_histogram", "options"),
]
HEADER = ",".join(COLUMNS) + "\n"
STAR = ("upload_bytes", "download_bytes")  # keys of the column `recorded`
WORST_CLASS = "accuracy_worst_class"  # another; older rows lack it
WORST_TO_END = "accuracy_worst_to_end"  # likewise


class StoredRun(Run):
    """A Run with the mean, worst and best worker in place of all workers. Values that are not stored are NaN.

    `row` is {column: text}. Raises ValueError if it is damaged.
    """

    def __init__(self, row: dict[str, str], path: Path):
        count = len(row["step"].split())
        curves = {column: _numbers(row[column], count) for column in CURVES}
        curves["accuracy"] = curves["accuracy_mean"]
        rows = {}
        for name, (_, second_axis) in DATASETS.items():
            values = curves[name] if name in curves else np.full(count, np.nan)
            rows[name] = values[:, None] if second_axis else values
        recorded = {}
        for entry in row["recorded"].split(";"):
            name, text = entry.split("=")
            recorded[name] = _numbers(text, count)[:, None]
        self.worst_class = recorded.pop(WORST_CLASS, np.full((count, 1), np.nan))[:, 0]
        self._worst_to_end = recorded.pop(WORST_TO_END, None)
        environment = ENVIRONMENT | {"warning": "warning"}
        super().__init__(
            path=path,
            state="complete",
            case=row["case"],
            verdict=row["verdict"],
            started=row["started"],
            config=_config(row),
            environment={key: row[column] for column, key in environment.items() if row[column]},
            rows=rows,
            recorded=recorded,
            descriptions={name: name.replace("_", " ") for name in recorded},
            evaluated_workers=np.arange(int(row["evaluated_workers"])),
        )
        self.row = row
        self.sweep = path.stem
        self.revision = row["revision"]
        self.core_seconds = float(row["core_seconds"])
        self.worst_and_best = np.stack([curves["accuracy_worst"], curves["accuracy_best"]], axis=1)
        if row["lowest_loss"]:
            self.model["lowest_loss"] = str(float(row["lowest_loss"]))
        if row["class_histogram"]:
            self.class_histogram = np.array([counts.split() for counts in row["class_histogram"].split(";")], int)

    @property
    def is_shipped(self) -> bool:
        """Whether it is one of the suite's own runs. In a clone, the user's are in the same folder."""
        return builds.version(self) == builds.STORED and self.path.parent.resolve() == SHIPPED.resolve()

    @functools.cached_property
    def comm_trace(self) -> str:
        for text, ids in _read_comm_traces(self.path).items():
            if self.id in ids:
                return text
        return super().comm_trace

    def metric_of_workers(self, name: str) -> np.ndarray:
        return self.recorded[METRIC_PREFIX + name]  # only their mean is stored

    def accuracy_of_workers(self, metric: str = "mean") -> np.ndarray:
        if metric in ("top5", "own"):
            return super().accuracy_of_workers(metric)
        return 100 * self.worst_and_best

    def accuracy_percent(self, metric: str = "mean") -> np.ndarray:
        if metric == "mean":
            return 100 * self.rows["accuracy"][:, 0]
        if metric == "worst_class":
            return 100 * self.worst_class
        return super().accuracy_percent(metric)

    def worst_to_end(self) -> np.ndarray:
        if np.isnan(self.worst_and_best[-1, 0]):  # then all values are NaN, and none is stored
            return np.full(self.evaluations, np.nan)
        if self._worst_to_end is None:
            raise Error(
                f"the run {self.id} in {paths.relative(self.path)} lacks the worst worker's mean over several "
                "evaluations; delete its row and repeat its command with --store, which trains again if the result "
                "file is gone"
            )
        return 100 * self._worst_to_end[:, 0]

    def payload_up_and_down(self) -> np.ndarray | None:
        if STAR[0] not in self.recorded:
            return None
        return np.hstack([self.recorded[name] for name in STAR])

    def sweep_options(self) -> dict:
        """Returns the [[grid]] of a sweep file that runs this case again, without its launch settings.

        It states the options that are newer than the run too, so that the driver chooses none.
        """
        config = CHOSEN_BY_CASE | self.config
        switches = {"true": True, "false": False, "": False}
        options = {name: switches.get(value, value) for name, value in config.items() if name not in LAUNCH}
        options["skew"] = stated_skew(self.config)
        options["topology"] = stated_topology(self.config)
        if ".py@" in self.config["algorithm"]:
            options["algorithm"] = paths.EXAMPLES + self.config["algorithm"]
        if "task" in options:  # a result names the file without its folder, and fills in what the task defines
            is_whole_task = options["dataset"] == "own"
            task = paths.EXAMPLES + self.config["task"]
            del options["task"]
            options = {name: value for name, value in options.items() if name != "model" and value != "own"}
            options["task" if is_whole_task else "model"] = task
        return options


def runs(sweep: str | None = None) -> list[StoredRun]:
    """Returns the stored runs of a sweep, or of all sweeps, repeats included. Raises Error for a damaged file."""
    shipped = _runs_in(SHIPPED, sweep)
    if FOLDER.resolve() == SHIPPED.resolve():
        return shipped
    # A copy of a shipped run is no repeat.
    known = {(run.name, run.started) for run in shipped}
    return shipped + [run for run in _runs_in(FOLDER, sweep) if (run.name, run.started) not in known]


def _runs_in(folder: Path, sweep: str | None) -> list[StoredRun]:
    found = []
    for path in sorted(folder.glob(f"{sweep or '*'}.csv")):
        found += read(path)
    return found


def outcomes(sweep: str | None = None) -> dict[str, Outcome]:
    """Returns {case name: Outcome} with the first stored run of each case of a sweep, or of all sweeps.

    A case that two sweeps share is stored with the one that ran it first. So look up a sweep's cases in outcomes().
    """
    return outcomes_by_case(runs(sweep))


def outcomes_by_case(stored_runs: Iterable[Run]) -> dict[str, Outcome]:
    """Returns {case name: Outcome} with the first run of each case."""
    found = {}
    for run in stored_runs:
        if run.name not in found:
            found[run.name] = Outcome(run.config, run.case, run.verdict, run)
    return found


def checked_outcomes(stored_runs: Iterable[StoredRun], build_hashes: dict[str, str]) -> dict[str, Outcome]:
    """Returns {case name: Outcome} for {case name: hash of its current sources}, where a case has a stored run.

    The first current run counts. A case without one gets its first run, as outdated.
    """
    wanted = [run for run in stored_runs if run.name in build_hashes]
    found = outcomes_by_case(run for run in wanted if run.is_shipped or run.row["build"] == build_hashes[run.name])
    for name, outcome in outcomes_by_case(wanted).items():
        state = "OUTDATED" if outcome.state == "PASSED" else outcome.state
        found.setdefault(name, replace(outcome, state=state, outdated=True))
    return found


def find(run_id: str) -> Outcome:
    """Returns the stored run with this ID of 8 hex digits. Raises Error if there is none, or if cases share it."""
    found = outcomes_by_case(run for run in runs() if run.id == run_id.lower())
    if not found:
        raise Error(f"no stored run has the ID {run_id}; `skewbench paper show NAME --cell ROW/COLUMN` lists IDs")
    if len(found) > 1:
        raise Error(f"the ID {run_id} is ambiguous: it belongs to {' and '.join(found)}")
    return next(iter(found.values()))


class Writer:
    """Appends runs to the CSV of a sweep. It reads each row of that file once, whichever writer has added it."""

    def __init__(self, sweep: str):
        self._path = FOLDER / f"{sweep}.csv"
        self._known: set[tuple[str, str]] = set()  # the name and start of each run
        self._last_line = b""
        self._last_line_offset = 0

    def add(self, run: Run, core_seconds: float | None = None) -> None:
        """Stores a complete run, unless this very run is stored already. Another run of its case becomes a repeat.

        Writers hold a lock. A full disk leaves the file as it was, and the torn row of a killed writer is removed.
        `core_seconds` defaults to the run's wall time, times its ranks and threads.
        """
        line = io.StringIO()
        csv.DictWriter(line, COLUMNS, lineterminator="\n").writerow(to_row(run, core_seconds))
        self._path.parent.mkdir(parents=True, exist_ok=True)
        with liveness.exclusive_lock(self._path.with_name("writers.lock")):
            self._read_new_rows()
            if (run.name, run.started) in self._known:
                return
            if "timetable" in run.environment:
                _add_comm_trace(self._path, run)
            if self._last_line:
                separator = "" if self._last_line.endswith(b"\n") else "\n"
                atomic_file.append_text(self._path, separator + line.getvalue())
            else:
                _replace(self._path, HEADER + line.getvalue())

    def _read_new_rows(self) -> None:
        """Raises Error if one is damaged. It starts over if the last line that it knows has moved."""
        added = b""
        with contextlib.suppress(FileNotFoundError), open(self._path, "rb") as file:
            file.seek(self._last_line_offset)
            added = file.read()
        if not added.startswith(self._last_line):
            self._known, self._last_line, self._last_line_offset = set(), b"", 0
            return self._read_new_rows()
        torn = _torn_row(self._path, added)
        added = added.removesuffix(torn)
        content = HEADER.encode() + added[len(self._last_line) :] if self._last_line else added
        try:
            self._known.update((run.name, run.started) for run in _parse(self._path, content))
        except Error:
            _parse(self._path, self._path.read_bytes())  # raises it with the number of the line in the file
            raise
        if torn:
            os.truncate(self._path, self._last_line_offset + len(added))
        start = added.rfind(b"\n", 0, -1) + 1
        self._last_line, self._last_line_offset = added[start:], self._last_line_offset + start


def add(sweep: str, run: Run, core_seconds: float | None = None) -> None:
    """Stores a single run, as Writer.add() does."""
    Writer(sweep).add(run, core_seconds)


def _replace(path: Path, text: str) -> None:
    with atomic_file.writing(path, overwrite=True) as partial, open(partial, "w", newline="", encoding="utf-8") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())


def _add_comm_trace(rows: Path, run: Run) -> None:
    """Many runs share a communication trace, so it is kept once, with their IDs."""
    traces = _read_comm_traces(rows)
    if not any(run.id in ids for ids in traces.values()):  # the first run of a case counts
        traces = traces | {run.comm_trace: [*traces.get(run.comm_trace, []), run.id]}
    lines = [json.dumps({"runs": ids, "timetable": text}) + "\n" for text, ids in traces.items()]
    _replace(rows.with_suffix(COMM_TRACES), "".join(lines))


def _read_comm_traces(rows: Path) -> dict[str, list[str]]:
    """Returns {communication trace: the IDs of its runs} for a CSV of stored runs. Callers must not change it."""
    path = rows.with_suffix(COMM_TRACES)
    return _parse_comm_traces(path, path.read_bytes()) if path.exists() else {}


@functools.lru_cache(maxsize=8)
def _parse_comm_traces(path: Path, content: bytes) -> dict[str, list[str]]:
    try:
        return {line["timetable"]: line["runs"] for line in map(json.loads, content.splitlines())}
    except (ValueError, KeyError, TypeError) as error:
        raise Error(f"{paths.relative(path)} is damaged: {error}") from None


def differences(stored_run: StoredRun, run: Run) -> list[str]:
    """Returns the columns in which two runs differ. There are none if the runs are bit-identical.

    A digest includes the simulated time. So for runs of different clocks, only the other stored values count.
    """
    rows = [stored_run.row, to_row(run)]
    rows = [row | {"recorded": ";".join(sorted(row["recorded"].split(";")))} for row in rows]  # a row has any order
    if stored_run.has_old_clock != run.has_old_clock:
        rows = [_without(row, CLOCK) | {"digest": ""} for row in rows]
    for optional in (WORST_CLASS, WORST_TO_END):
        if not all(f"{optional}=" in row["recorded"] for row in rows):
            rows = [_without(row, optional) for row in rows]
    return [column for column in ("verdict", "digest", *CURVES, "recorded") if rows[0][column] != rows[1][column]]


def _without(row: dict[str, str], recorded: str) -> dict[str, str]:
    others = [entry for entry in row["recorded"].split(";") if not entry.startswith(f"{recorded}=")]
    return row | {"recorded": ";".join(others)}


def merge(own: list[Outcome], stored: dict[str, Outcome]) -> list[Outcome]:
    """Returns the `own` outcomes, and the `stored` ones for all cases that have neither finished nor failed."""
    names = {outcome.name for outcome in own}
    merged = [outcome for name, outcome in stored.items() if name not in names]
    for outcome in own:
        if outcome.has_ended:
            merged.append(outcome)
        else:
            merged.append(stored.get(outcome.name, outcome))
    return merged


def notes(shown: Iterable[Outcome]) -> list[str]:
    """Returns a note on the origin of the stored runs among these outcomes, if there are any."""
    found = {outcome.name: outcome.run for outcome in shown if isinstance(outcome.run, StoredRun)}
    if not found:
        return []
    files = sorted({paths.relative(run.path).removeprefix(f"{paths.ROOT}/") for run in found.values()})
    revisions = sorted({run.revision[:7] or "unknown" for run in found.values()})
    return [f"runs from {', '.join(files)}: {len(found)}, of revision {', '.join(revisions)}"]


def read(path: Path) -> list[StoredRun]:
    """Returns the runs of one CSV in their order. Callers share them, and must not change them. Raises Error."""
    return list(_parse_whole_rows(Path(path), Path(path).read_bytes()))


@functools.lru_cache(maxsize=64)
def _parse_whole_rows(path: Path, content: bytes) -> list[StoredRun]:
    torn = _torn_row(path, content)
    found = _parse(path, content.removesuffix(torn))
    if torn:
        print(f"note: the last row of {paths.relative(path)} is incomplete, and is left out", file=sys.stderr)
    return found


def _torn_row(path: Path, content: bytes) -> bytes:
    """Returns the start of a row that ends the content, or b"". Its writer is still at work, or was killed."""
    _, newline, last = content.rpartition(b"\n")
    try:
        _parse(path, HEADER.encode() + last)
    except Error:
        return last if newline else b""
    return b""


def _parse(path: Path, content: bytes) -> list[StoredRun]:
    csv.field_size_limit(max(csv.field_size_limit(), len(content)))  # a curve or a histogram may exceed the default
    reader = csv.reader(io.StringIO(content.decode("utf-8-sig", "replace"), newline=""), strict=True)
    found = []
    try:
        if next(reader, COLUMNS) != COLUMNS:
            raise ValueError("it is not the header of stored runs")
        for fields in reader:
            if not fields or fields == COLUMNS:  # joined files repeat the header
                continue
            if len(fields) != len(COLUMNS):
                raise ValueError(f"it has {len(fields)} of {len(COLUMNS)} columns")
            found.append(StoredRun(dict(zip(COLUMNS, fields)), path))
    except (ValueError, csv.Error) as error:
        raise Error(f"line {reader.line_num} of {paths.relative(path)} is damaged: {error}") from None
    return found


def _numbers(text: str, count: int) -> np.ndarray:
    values = np.array(text.split(), dtype=float)
    if count == 0 or len(values) != count:
        raise ValueError(f"a column has {len(values)} numbers for {count} evaluations")
    return values


def _config(row: dict[str, str]) -> dict[str, str]:
    text = row["options"]
    words = shlex.split(text) if "'" in text else text.split()  # shlex is slow
    config = dict(word.split("=", 1) for word in words)
    results_file.check_config(config, row["case"])  # or else a truncated row could pass for another case
    return config


def to_row(run: Run, core_seconds: float | None = None) -> dict[str, str]:
    """Returns {column: text} for a complete run."""
    if isinstance(run, StoredRun):
        return run.row
    if core_seconds is None:
        cores = int(run.environment["ranks"]) * int(run.environment.get("threads", 1))
        core_seconds = run.rows["seconds_total"][-1] * cores
    kept = _kept_evaluations(run)
    curves = run.rows | {
        "payload_bytes": run.payload_per_worker(),
        "accuracy_mean": run.rows["accuracy"].mean(axis=1),
        "accuracy_worst": run.rows["accuracy"].min(axis=1),
        "accuracy_best": run.rows["accuracy"].max(axis=1),
    }
    histogram: Iterable[np.ndarray] = [] if run.class_histogram is None else run.class_histogram
    options = [f"{name}={value}" for name, value in sorted(run.config.items()) if name not in NOT_PART_OF_A_CASE]
    return {
        "case": run.case,
        **{column: run.environment.get(key, "unknown") for column, key in ENVIRONMENT.items()},
        "started": run.started,
        "core_seconds": f"{core_seconds:.1f}",
        "verdict": run.verdict,
        "warning": run.environment.get("warning", ""),
        "digest": _digest(run),
        **{column: _text(curves[column][kept], digits) for column, digits in CURVES.items()},
        "recorded": ";".join(f"{name}={_text(values[kept])}" for name, values in _recorded(run).items()),
        "lowest_loss": run.model.get("lowest_loss", ""),
        "evaluated_workers": str(len(run.evaluated_workers)),
        "class_histogram": ";".join(_text(counts) for counts in histogram),
        "options": shlex.join(options),
    }


def _kept_evaluations(run: Run) -> np.ndarray:
    """[E] bool. Quadratics have thousands of evaluations: we keep the first, the last and those at the target."""
    steps = run.rows["step"]
    if "lowest_loss" not in run.model:
        return np.full(len(steps), True)
    kept = [0, run.steps_to_optimum(), steps[-1]]
    if "generator=relaysum" in run.config["dataset"]:
        kept += step_counts.steps_to_store(run)
    return np.isin(steps, kept)


def _recorded(run: Run) -> dict[str, np.ndarray]:
    recorded = run.recorded_means()
    recorded[CLOCK] = run.seconds("simulated")
    up_and_down = run.payload_up_and_down()
    if up_and_down is not None:
        recorded.update(zip(STAR, up_and_down.T))
    for name, percent in ((WORST_CLASS, run.accuracy_percent("worst_class")), (WORST_TO_END, run.worst_to_end())):
        if np.isfinite(percent).any():
            recorded[name] = percent / 100
    return recorded


def _text(values: np.ndarray, digits: int = 8) -> str:
    return " ".join(f"{value:.{digits}g}" for value in values)


def _digest(run: Run) -> str:
    """Hashes every bit of a run, except for measured times and wire bytes, which depend on machine and ranks."""
    arrays = {name: values for name, values in run.rows.items() if not name.startswith(("seconds_", "wire_"))}
    digest = hashlib.sha256()
    for _, values in sorted((arrays | run.recorded).items()):
        with_one_nan = np.where(np.isnan(values), np.nan, values)  # NaN has many bit patterns
        digest.update(with_one_nan.astype("<f8").tobytes())
    return digest.hexdigest()[:16]
