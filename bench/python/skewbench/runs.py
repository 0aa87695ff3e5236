"""Trains from a script or notebook, and reads results as pandas DataFrames."""

from __future__ import annotations

import ctypes
import glob
import os
import signal
import subprocess
import sys
import tempfile
import warnings
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING

import pandas

from skewbench import Error
from skewbench.analysis.report import evaluations
from skewbench.analysis.runs import sweep_cases
from skewbench.analysis.sweeps import case_state
from skewbench.paths import IN_CLONE, ROOT

if TYPE_CHECKING:
    from skewbench.torch_task import TorchTask

_PR_SET_PDEATHSIG = 1
_MESSAGE_PREFIXES = ("train: ", "skewbench: ")  # of the errors and warnings in a run's log
_FIRST_COLUMNS = ["epoch", "step", "accuracy", "loss", "train_loss"]  # pandas shows only the outer columns


def train(
    task: Callable | TorchTask | str | os.PathLike | None = None,
    *,
    out: str | os.PathLike | None = None,
    progress: bool = True,
    **options: object,
) -> pandas.DataFrame:
    """Trains one case under MPI, in new processes of this interpreter. The caller's model is not changed.

    Args:
        task: a function task(data) that returns a TorchTask, a TorchTask, or "FILE.py[:key=value,...]".
            None trains the built-in network that the option `model` names.
        out: the result file NAME.h5, or a folder. A result is never overwritten. By default no file is kept.
        progress: whether to print the run's log.
        **options: those of `skewbench train --help-all`, with underscores: workers=16, eval_every="50steps",
            ranks=2. True gives a flag, and None selects the default.

    Returns:
        One row per evaluation, with the columns of read(). A run that diverges has the `state` "DIVERGED".

    Raises:
        Error: if the run is rejected or fails. A traceback of the task's code is printed first.
        KeyboardInterrupt: after all processes of the run have ended.
    """
    if _is_inside_a_task():
        raise Error(
            "a file that the task loads calls skewbench.train; put that call under `if __name__ == '__main__':`"
        )
    folder, file = _split_destination(out)
    with _scratch_folder(folder) as scratch:
        if task is not None and not isinstance(task, (str, os.PathLike)):
            from skewbench import pickled_task  # imports PyTorch

            task = pickled_task.write(task, Path(scratch))
        folder = folder or Path(scratch)
        earlier_results = set(folder.glob("*.h5"))
        arguments = _arguments({**options, "task": task, "out": file or f"{folder}/"})
        exit_code, log = _run(arguments, progress)
        _report_messages(exit_code, [line.replace(f"{scratch}/", "") for line in log], progress)
        rows = read(file or set(folder.glob("*.h5")) - earlier_results)
    rows = rows[rows["case"].isin(log)].reset_index(drop=True)  # other runs may have finished in the folder meanwhile
    if out is None:
        return rows.drop(columns="file")
    return rows


def read(paths: str | os.PathLike | Iterable[str | os.PathLike]) -> pandas.DataFrame:
    """Reads result files. A file that cannot be read causes a warning.

    Args:
        paths: a file, a folder, a pattern such as "runs/**/*.h5", or a list of these. A folder includes its
            unfinished runs.

    Returns:
        One row per run and evaluation. analysis/metrics.md defines all columns; here they have underscores.

        epoch, step, samples: the progress.
        accuracy, loss: means over the workers' models. Accuracy is a fraction, or NaN for a task without classes.
        accuracy_worst, accuracy_of_average: those of the worst worker and of the averaged model.
        payload_bytes, seconds_training: the bytes sent per worker, and the seconds, since the start.
        file, case, state, algorithm, lr, ...: the file, the case string, its verdict and every option.

    Raises:
        Error: if a path matches nothing, or if no file can be read.
    """
    if isinstance(paths, (str, os.PathLike)):
        paths = [paths]
    files = [file for path in paths for file in _expand(path)]
    results = sweep_cases.load_runs(files, "")
    if not results.cases and results.notes:
        raise Error(results.notes[0].removeprefix("not read: "))
    if not results.cases:
        raise Error(f"there is no result in {', '.join(files)}")
    for note in results.notes:
        warnings.warn(note, stacklevel=2)

    for outcome in results.cases:
        outcome.options["file"] = outcome.run.path
    with tempfile.NamedTemporaryFile() as table:  # through text, so that pandas finds the type of each option
        evaluations.write_csv(results.cases, table.name)
        rows = pandas.read_csv(table.name, float_precision="round_trip", low_memory=False, encoding_errors="replace")
    rows = rows[[*_FIRST_COLUMNS, *rows.columns.drop(_FIRST_COLUMNS)]]
    return rows.rename(columns=lambda name: name.replace("-", "_"))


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
    return main_module is not None and main_module.name == "skewbench.serve"


def _split_destination(out: str | os.PathLike | None) -> tuple[Path | None, Path | None]:
    """Returns the folder and the file that `out` names."""
    if out is None:
        return None, None
    path = Path(out).expanduser()
    if path.suffix == ".h5":
        return path.parent, path
    return path, None


def _scratch_folder(parent: Path | None) -> tempfile.TemporaryDirectory:
    """Makes a folder for the pickled task. It lies beside the result, where ranks on other hosts can read it."""
    try:
        if parent:
            parent.mkdir(parents=True, exist_ok=True)
        return tempfile.TemporaryDirectory(prefix=".skewbench-", dir=parent)
    except OSError as error:
        raise Error(f"cannot write to {parent or 'a temporary folder'}: {error.strerror}") from None


def _arguments(options: dict) -> list[str]:
    """Converts {"eval_every": 2, "trajectory": True, "lr": None} to ["--eval-every=2", "--trajectory"]."""
    arguments = []
    for name, value in options.items():
        option = "--" + name.replace("_", "-")
        if value is True:
            arguments.append(option)
        elif value is not None and value is not False:
            arguments.append(f"{option}={value}")
    return arguments


def _run(arguments: list[str], progress: bool) -> tuple[int, list[str]]:
    """Runs `skewbench train`, which takes over the signals of its process. Returns its exit code and log."""
    environment = {**os.environ, "SKEWBENCH_PYTHON": sys.executable}
    if IN_CLONE:
        folders = [str(ROOT / "bench/python"), os.environ.get("PYTHONPATH")]
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, folders))
    prctl = ctypes.CDLL(None).prctl
    log = []
    with subprocess.Popen(
        [sys.executable, "-m", "skewbench", "train", *arguments],
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        start_new_session=True,
        preexec_fn=lambda: prctl(_PR_SET_PDEATHSIG, signal.SIGTERM),  # ends the run if this process is killed
    ) as process:
        try:
            for line in process.stdout:
                log.append(line.rstrip("\n"))
                if progress and not line.startswith(_MESSAGE_PREFIXES):
                    print(line, end="", flush=True)  # a notebook does not show what a child writes
        except BaseException:
            process.terminate()
            process.communicate()
            raise
    return process.returncode, log


def _report_messages(exit_code: int, log: list[str], was_printed: bool) -> None:
    """Turns the messages in a run's log into warnings, or into an Error if the run failed."""
    messages = [line.partition(": ")[2] for line in log if line.startswith(_MESSAGE_PREFIXES)]
    if exit_code == 0:
        for message in messages:
            warnings.warn(message, stacklevel=3)
        return
    if exit_code == case_state.CHECKPOINT:
        raise Error("the run was asked to stop; with out=, the same call resumes it from its checkpoint")
    if not was_printed:  # it may hold a traceback
        sys.stderr.writelines(f"{line}\n" for line in log if not line.startswith((*_MESSAGE_PREFIXES, "epoch ")))
    raise Error(messages[0] if messages else f"the run ended with exit code {exit_code}")
