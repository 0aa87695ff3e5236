"""Trains from a script or notebook, and reads results as pandas DataFrames."""

from __future__ import annotations

import contextlib
import filecmp
import glob
import itertools
import os
import re
import shutil
import sys
import tempfile
import uuid
import warnings
import zlib
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING

import numpy
import pandas

from skewbench import Error
from skewbench.bench import comm_results, compute_results, peer_results, result_kinds
from skewbench.launch import processors
from skewbench.paths import IN_CLONE, ROOT
from skewbench.pytorch import assignments
from skewbench.report import evaluations
from skewbench.results import outdated_tasks, results_file, user_code
from skewbench.results.outcome import Outcome
from skewbench.results.run import CLOCK, OLD_CLOCK
from skewbench.results.stored import StoredRun
from skewbench.sweep import case_state, current_task, driver_log, grid, runner, sweep_cases
from skewbench.sweep.grid import Request

if TYPE_CHECKING:
    from skewbench.pytorch.tasks.torch_task import TorchTask

_DEFAULT_OUT = "results/runs/skewbench.train"
_CHANGED_CHECKPOINT = re.compile(r"(.+ changed since) .+\.checkpoint was written; pass if_changed=")
_MPI_BOX_RULE = "-" * 74  # Open MPI frames its own messages with it
_MESSAGE_PREFIXES = ("train: ", "skewbench: ")  # of the errors and warnings in a run's log
_PANDAS_VERSION = tuple(int(part) for part in pandas.__version__.split(".")[:2])
_EXACT_NUMBERS = {"float_precision": "round_trip"} if _PANDAS_VERSION < (3, 1) else {}  # the default since then
_FIRST_COLUMNS = ["epoch", "step", "accuracy", "loss", "train_loss"]  # pandas shows only the outer columns


def train(
    task: Callable | TorchTask | str | os.PathLike | list | None = None,
    *,
    cases: Iterable[dict] | None = None,
    out: str | os.PathLike | None = None,
    callback: Callable[[dict], object] | None = None,
    progress: bool = True,
    **options: object,
) -> pandas.DataFrame:
    """Trains one case or a grid under MPI, in new processes of this interpreter. The caller's model is not changed.

    Every call trains. After an interruption, the same call keeps the cases that had finished, and resumes the next one
    from its checkpoint. If your code, the data or the program has changed since, the option `if_changed` decides. By
    default that is an error with `out`; without `out`, the checkpoint moves to older-N and the case starts over.
    Functions are sent with cloudpickle, and the ranks import your modules from their files.

    Args:
        task: a function task(data) that returns a TorchTask, a TorchTask, or "FILE.py[:key=value,...]".
            None trains the built-in model that the option `model` names.
        cases: dicts of options that belong together, such as an algorithm and its topology. Each overrides `options`.
        out: a folder, or NAME.h5 for a single case; by default results/runs/skewbench.train. An earlier result of the
            same name first moves to the subfolder older-N. The column `file` names a hard link, .calls/ID/NAME.h5,
            which no later call moves or replaces.
        callback: receives each evaluation as it happens, as a dict with the columns of read(). An exception in it
            ends the run, and is passed on.
        progress: whether to print the runs' logs.
        **options: those of `skewbench train --help-all`, with underscores: workers=16, eval_every="50steps",
            ranks=2. True gives a flag, and None selects the default. `algorithm` may be a function algorithm(w), or a
            functools.partial of one. Lists of values, also of tasks, make a grid of all their combinations.

    Returns:
        One row per case and evaluation, with the columns of read(). A run that diverges has the `state` "DIVERGED".

    Raises:
        Error: before any training if the options of a case are rejected, or when a run fails. A traceback of the
            user's code is printed first. Finished cases keep their results. A run fails if it would ignore an
            assignment to one of your modules, such as `config.WIDTH = 64`.
        KeyboardInterrupt: after all processes of the run have ended.
    """
    if _is_inside_a_task():
        raise Error(
            "a file that the task loads calls skewbench.train; put that call under `if __name__ == '__main__':`"
        )
    if callback is not None and not callable(callback):
        raise Error(f"callback= must be a function, but has the type {type(callback).__name__}")
    folder, file = _split_destination(out)
    with _scratch_folder(folder) as scratch:
        requests = grid.expand({"task": task, **options}, cases, Path(scratch))
        if file and len(requests) > 1:
            raise Error(f"out={file} holds one case, but there are {len(requests)}; name a folder")
        environment = _python_variables() | _describe_modules(requests, Path(scratch))
        outcomes = []
        with _UnfinishedCall(folder, requests, Path(scratch)) as call:
            for number, request in enumerate(requests, start=1):
                if progress and len(requests) > 1:
                    print(f"[{number}/{len(requests)}] {request.label}", flush=True)
                request.environment = environment
                if file:
                    request.stem, request.shares_id = file.stem, True  # so that files of other names do not count
                monitor = _Monitor(
                    _result_file(folder, request), Path(scratch, f"{request.stem}.log"), callback, progress
                )
                outcome = call.finished_earlier(request)
                if outcome is None:
                    try:
                        outcome = _train_case(request, folder, monitor, progress)
                    except Error as error:
                        changed = _CHANGED_CHECKPOINT.match(str(error))
                        if not changed or out is not None or request.options.get("if-changed"):
                            raise
                        older = _archive_unfinished(_result_file(folder, request))
                        warnings.warn(f"{changed[1]} the checkpoint, which moves to {older}", stacklevel=2)
                        monitor.start_over()
                        outcome = _train_case(request, folder, monitor, progress)
                    call.keep(outcome)
                elif progress:
                    print("it has finished before the interruption", flush=True)
                monitor.deliver(outcome)
                outcomes.append(outcome)
    for outcome in outcomes:
        environment = outcome.required_run.environment
        if "warning" in environment:
            warnings.warn(f"{environment['warning']} (in {outcome.name})", stacklevel=2)
    for note in user_code.label_versions(outcomes):
        warnings.warn(note, stacklevel=2)
    return _frame(outcomes)


def _result_file(folder: Path, request: Request) -> Path:
    return folder / f"{case_state.Folder(folder).find(request)}.h5"


def _archive_unfinished(file: Path) -> Path:
    """Moves the checkpoints and rows of a stopped run to the first older-N without its name, which it returns."""
    pattern = f"{glob.escape(file.stem)}.*"
    folders = (file.parent / f"older-{number}" for number in itertools.count(1))
    older = next(folder for folder in folders if not any(folder.glob(pattern)))
    try:
        older.mkdir(exist_ok=True)
        for path in list(file.parent.glob(pattern)):
            if path != file:
                path.rename(older / path.name)
    except OSError as error:
        raise Error(f"the outdated checkpoint cannot move to {older}: {error.strerror}") from None
    return older


class _Stopped(Error):
    """A signal has ended a run, which has left a checkpoint."""


class _UnfinishedCall:
    """Lists the results of a call in a file, which outlasts only an interruption. The same call then reuses them."""

    def __init__(self, folder: Path, requests: list[Request], scratch: Path) -> None:
        self._folder = folder
        call = grid.shorten(repr([(request.name, request.options) for request in requests]), scratch)
        self._links = folder.absolute() / outdated_tasks.CALLS
        self._list = self._links / f"{zlib.crc32(call.encode(errors='replace')):08x}.unfinished"

    def __enter__(self) -> _UnfinishedCall:
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> None:
        has_failed = isinstance(error, Error) and not isinstance(error, _Stopped)  # the fix may change any result
        if error is None or has_failed:
            self._list.unlink(missing_ok=True)

    def finished_earlier(self, request: Request) -> Outcome | None:
        """Returns the outcome of the interrupted call, unless it is outdated, or its file was deleted or replaced."""
        if not self._list.exists():
            return None
        outcome = sweep_cases.find_case(self._folder, request)
        if not outcome.complete:
            return None
        for name in self._list.read_text().split():
            link = self._links / name / outcome.required_run.path.name
            if link.exists() and filecmp.cmp(link, outcome.required_run.path):
                outcome.required_run.path = link
                return None if current_task.checked(request, outcome).outdated else outcome
        return None

    def keep(self, outcome: Outcome) -> None:
        """Lists a new result, and gives it a path that no later call uses."""
        run = outcome.required_run
        link = self._links / uuid.uuid4().hex[:12] / run.path.name  # `init=file:` puts the name into the case string
        try:
            link.parent.mkdir(parents=True)
            try:
                os.link(run.path, link)
            except OSError:  # FAT and many network drives have no links
                shutil.copy2(run.path, link)
            with open(self._list, "a") as names:
                print(link.parent.name, file=names)
        except OSError as error:
            shutil.rmtree(link.parent, ignore_errors=True)
            raise Error(f"{run.path} is complete, but {self._links} cannot be written: {error.strerror}") from None
        run.path = link


def _train_case(request: Request, folder: Path, monitor: _Monitor, progress: bool) -> Outcome:
    """Trains a case in `folder`, and returns its outcome."""
    file = _result_file(folder, request)
    archived = None
    if os.path.lexists(file):
        try:
            results_file.read_run(file)
        except results_file.UnreadableResult as error:  # it may be any file of the user's
            raise Error(f"{file} will not be overwritten, but {error}; choose another out=") from None
        archived = runner.archive(file)
        if progress:
            print(f"the earlier result is now {archived}", flush=True)

    ranks = request.requested_ranks or (processors.default_ranks(True, 1) if request.on_device else None)
    task = runner.Task(request, folder, ranks, log=monitor.log_file)
    outcome = runner.Runner(runner.Settings()).run_embedded(task, monitor.poll)
    if archived and not outcome.complete and not monitor.has_evaluated:  # the driver has rejected the run
        archived.rename(file)
    monitor.finish(outcome)
    if outcome.edited:
        warnings.warn(f"{file} is already outdated{user_code.edits_text([outcome])}", stacklevel=3)
    return outcome


class _Monitor:
    """Follows the run that writes `file`: prints its log, and passes each evaluation to the callback once."""

    def __init__(self, file: Path, log_file: Path, callback: Callable[[dict], object] | None, progress: bool) -> None:
        self.log_file = log_file
        self.has_evaluated = False
        self._text_file = file.with_suffix(".running.txt")
        self._callback = callback
        self._progress = progress
        self._delivered = 0
        self._log_offset = 0
        self._is_in_mpi_box = False
        self._lines: list[str] = []
        self._output: list[str] = []  # the lines that are neither errors, warnings nor the launcher's

    def start_over(self) -> None:
        """Forgets the messages of an attempt that the driver has rejected."""
        self.log_file.unlink()
        self._log_offset = 0
        self._lines, self._output = [], []

    def poll(self) -> None:
        """Handles the new lines of the log."""
        if not self.log_file.exists():
            return
        with open(self.log_file, "rb") as log:
            log.seek(self._log_offset)
            lines = log.read().split(b"\n")[:-1]
        for line in lines:
            self._log_offset += len(line) + 1
            self._handle(grid.shorten(line.decode(errors="replace"), self.log_file.parent))

    def _handle(self, line: str) -> None:
        line, progress = driver_log.split_progress(line)
        if case_state.LOG_MARK.match(line) or (progress and not line):
            return
        self._lines.append(line)
        if line == _MPI_BOX_RULE:
            self._is_in_mpi_box = not self._is_in_mpi_box
        elif not self._is_in_mpi_box and not line.startswith(_MESSAGE_PREFIXES):
            self._output.append(line)
            if self._progress:
                print(line, flush=True)
        if progress and progress.evaluated_at is not None:
            self.has_evaluated = True
            if self._callback:
                with contextlib.suppress(results_file.UnreadableResult):  # the run has just finished
                    run = results_file.read_run(self._text_file)
                    self.deliver(Outcome(run.config, run.case, "RUNNING", run))

    def finish(self, outcome: Outcome) -> None:
        """Turns the messages in the log into warnings, or into an Error if the run has left no result."""
        if outcome.state == "INTERRUPTED":
            raise _Stopped("the run was asked to stop; the same call resumes from its checkpoint")
        messages = [line.partition(": ")[2] for line in self._lines if line.startswith(_MESSAGE_PREFIXES)]
        output = "" if self._progress else "".join(f"{line}\n" for line in self._output)
        if not outcome.complete:
            sys.stderr.write(output)  # it may hold a traceback
            cause = driver_log.first_cause(self._lines).removeprefix("train: ")
            distinct = dict.fromkeys(filter(None, [cause, *messages]))
            message = re.sub(r"--if-changed (\w+)", r'if_changed="\1"', "; ".join(distinct))
            raise Error(message or f"{outcome.state.lower()}: {outcome.reason.partition('; log: ')[0]}")
        sys.stderr.writelines(re.findall(r"^NOTE: .*\n", driver_log.unwrapped(output), re.MULTILINE))
        for message in messages:
            warnings.warn(message, stacklevel=4)

    def deliver(self, outcome: Outcome) -> None:
        """Passes on the rows that the callback has not seen."""
        if self._callback is None or outcome.required_run.evaluations <= self._delivered:
            return
        for row in _frame([outcome]).iloc[self._delivered :].to_dict("records"):
            self._delivered += 1
            self._callback(row)


def read(paths: str | os.PathLike | Iterable[str | os.PathLike], by: str | None = None) -> pandas.DataFrame:
    """Reads result files. A file that cannot be read causes a warning.

    It never runs your code, so it cannot check that a task still builds the same data and model. The frame's
    `attrs["notes"]` names such tasks, and those whose test loss is a mean over batches.

    Args:
        paths: a file, a folder, a pattern such as `runs/**/*.h5`, or a list of these. A folder includes its
            unfinished runs.
        by: "class" or "worker" gives a row for each of them instead, with file, case, state, epoch and step. A class
            has the averaged model's `accuracy`, NaN without test samples. A worker has all that was recorded of it,
            such as `share_of_updates` and `staleness`. Stored runs have neither.

    Returns:
        One row per run and evaluation. docs/metrics.md defines all columns; here they have underscores.

        - epoch, step, samples: the progress.
        - accuracy, loss: means over the workers' models. Accuracy is a fraction, or NaN for a task without classes.
        - accuracy_worst: that of the worst of the `evaluated_workers`, a sample if there are more than eval_workers.
        - accuracy_of_average: that of the averaged model.
        - accuracy_worst_class: that of the averaged model on its worst class.
        - NAME, NAME_of_average: each of the task's metrics=, as the mean over workers and for the averaged model.
        - payload_bytes, seconds_training: the bytes sent per worker, and the seconds, since the start.
        - virtual_seconds, mean_route_taken: the slowest worker's simulated time, and its all-reduce algorithm.
        - file, case, state, algorithm, lr, ...: the file, the case string, its verdict and every option. The state is
          "OUTDATED" if a module of yours that the run has imported is different now.
        - data_skew: the option `skew`. Other names that pandas uses, such as a metric `median`, get a trailing `_`.
        - build, warning: the hash of the driver's sources, and the run's warnings.
        - sources: only if runs had different builds, or versions of such a module or of a task's data. It names them.

        Results of `skewbench bench comm` give one row per case instead: `file`, and the columns of docs/schema.md.
        The output of OSU or nccl-tests gives those that apply, and names each series in the column `peer`.
        So do those of `bench kernels`, `train` and `gpu`, with the columns that docs/compute_reports.md names.

    Raises:
        Error: if a path matches nothing, if no file can be read, or if no run has values `by` class or worker.
    """
    if by not in (None, "class", "worker"):
        raise Error(f"by= must be 'class' or 'worker', but is {by!r}")
    if isinstance(paths, (str, os.PathLike)):
        paths = [paths]
    files = [file for path in paths for file in _expand(path)]
    is_compute = all(compute_results.find(Path(file)) for file in files)
    found = result_kinds.identify(map(Path, files)) if is_compute else None  # a folder may have other results too
    if found and found[0] is result_kinds.COMPUTE:
        if by:
            raise Error(f"results of a benchmark have no values by {by}")
        return pandas.DataFrame(compute_results.records(compute_results.read(found[1])))
    logs = [file for file in files if peer_results.is_peer_output(file)]
    benchmarks = comm_results.find(file for file in files if file not in logs)
    if benchmarks or (logs and logs == files):
        if by:
            raise Error(f"results of `bench comm` have no values by {by}")
        rows = [{**row, "file": str(file)} for file in benchmarks for row in comm_results.read(file).rows]
        if logs:
            peers = peer_results.read([Path(file) for file in logs])
            rows += peers.peer_rows
            for note in peers.peer_notes:
                warnings.warn(note, stacklevel=2)
        return pandas.DataFrame(rows).rename(columns=_column_name)
    results = sweep_cases.load_runs(files, "")
    if not results.cases and results.notes:
        raise Error(results.notes[0].removeprefix("not read: "))
    if not results.cases:
        raise Error(f"there is no result in {', '.join(files)}")
    old = sum(case.required_run.has_old_clock for case in results.cases)
    if old:
        results.notes.append(f"virtual_seconds is NaN for {old} runs: they were {OLD_CLOCK}")
    for note in results.notes:
        warnings.warn(note, stacklevel=2)
    if by:
        return _frame_by(results.cases, by)
    rows = _frame(results.cases)
    rows.attrs["notes"] += user_code.unchecked_notes(results.cases)
    return rows


def _frame_by(outcomes: list[Outcome], by: str) -> pandas.DataFrame:
    """Returns a row for each run, evaluation and "class" or "worker". Runs without such values cause a warning."""
    frames = []
    for outcome in outcomes:
        run = outcome.required_run
        columns = {}
        if by == "worker":
            columns = run.recorded
        elif run.accuracy_by_class is not None:
            columns = {"accuracy": run.accuracy_by_class}
        first = next(iter(columns.values()), None)
        if first is None or first.size == 0 or isinstance(run, StoredRun):
            continue
        evaluation, number = numpy.indices(first.shape).reshape(2, -1)
        progress = {name: run.rows[name][evaluation] for name in ("epoch", "step")}
        values = {name: table.ravel() for name, table in columns.items()}
        if run.has_old_clock:
            values.pop(CLOCK, None)
        identity = {"file": str(run.path), "case": outcome.case, "state": outcome.state}
        identity["build"] = run.environment.get("build", "")
        frames.append(pandas.DataFrame({**progress, by: number, **values, **identity}))
    if not frames:
        raise Error(f"none of these {len(outcomes)} runs has values by {by}")
    if len(frames) < len(outcomes):
        warnings.warn(f"{len(outcomes) - len(frames)} of {len(outcomes)} runs have no values by {by}", stacklevel=3)
    return pandas.concat(frames, ignore_index=True).rename(columns=_column_name)


def _frame(outcomes: list[Outcome]) -> pandas.DataFrame:
    for outcome in outcomes:
        outcome.options["file"] = outcome.required_run.path
    with tempfile.NamedTemporaryFile() as table:  # through text, so that pandas finds the type of each option
        evaluations.write_csv(outcomes, table.name)
        texts = {"build": str, "warning": str}  # a hash may look like a number
        rows = pandas.read_csv(table.name, dtype=texts, low_memory=False, encoding_errors="replace", **_EXACT_NUMBERS)
    rows = rows[[*_FIRST_COLUMNS, *rows.columns.drop(_FIRST_COLUMNS)]]
    rows.attrs["notes"] = user_code.report_notes(outcomes)
    rows.attrs["notes"] += dict.fromkeys(text for outcome in outcomes for text in evaluations.warnings(outcome))
    return rows.rename(columns=_column_name)


def _column_name(name: str) -> str:
    """Returns a name that works as an attribute of a frame and of a row. `frame.skew` is a method of pandas."""
    name = "data_skew" if name == "skew" else name.replace("-", "_")
    is_shadowed = hasattr(pandas.DataFrame, name) or hasattr(pandas.Series, name)
    return f"{name}_" if is_shadowed else name


def _expand(path: str | os.PathLike) -> list[str]:
    path = os.path.expanduser(path)
    if os.path.exists(path):
        return [path]
    matches = sorted(glob.glob(path, recursive=True))
    if not matches:
        raise Error(f"no file or folder matches {path}")
    return matches


def _is_inside_a_task() -> bool:
    main_module = getattr(sys.modules["__main__"], "__spec__", None)
    return main_module is not None and main_module.name == "skewbench.pytorch.serve"


def _split_destination(out: str | os.PathLike | None) -> tuple[Path, Path | None]:
    """Returns the folder and the file that `out` names."""
    path = Path(_DEFAULT_OUT if out is None else out).expanduser()
    if path.suffix == ".h5":
        return path.parent, path
    return path, None


def _scratch_folder(parent: Path) -> tempfile.TemporaryDirectory:
    """Makes a folder for the pickled task. It lies beside the result, where ranks on other hosts can read it."""
    try:
        parent.mkdir(parents=True, exist_ok=True)
        return tempfile.TemporaryDirectory(prefix=".skewbench-", dir=parent)
    except OSError as error:
        raise Error(f"cannot write to {parent}: {error.strerror}; choose another out=") from None


def _describe_modules(requests: list[Request], scratch: Path) -> dict[str, str]:
    """Returns the environment variable with which the ranks compare their modules with those of this process."""
    if not any(request.runs_user_code for request in requests):
        return {}
    script = os.path.basename(getattr(sys.modules["__main__"], "__file__", None) or "")
    file = scratch.absolute() / "caller.pickle"
    try:
        assignments.describe_caller(file, runs_main_script=any(f"/{script}@" in one.text for one in requests))
    except OSError as error:
        raise Error(f"cannot write to {scratch.parent}: {error.strerror}") from None
    return {assignments.CALLER_FILE: str(file)}


def _python_variables() -> dict[str, str]:
    """Returns the environment variables that make the driver use this interpreter and this package."""
    variables = {"SKEWBENCH_PYTHON": sys.executable}
    if IN_CLONE:
        folders = [os.environ.get("PYTHONPATH"), str(ROOT / "python")]  # last, because it also has tools/ and tests/
        variables["PYTHONPATH"] = os.pathsep.join(filter(None, folders))
    return variables
