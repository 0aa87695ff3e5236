"""Trains from a script or notebook, and reads results as pandas DataFrames.

Both start the suite's programs, so the caller's interpreter loads neither MPI nor HDF5, nor the packages `jobs` and `analysis`.
"""

import ctypes
import glob
import io
import os
import signal
import subprocess
import sys
import tempfile
import warnings
from pathlib import Path

from skewbench.paths import ROOT

from . import Error

_STOPPED = 42  # the driver's exit code after SIGUSR1
_PR_SET_PDEATHSIG = 1


def train(task=None, *, out=None, progress=True, build=None, **options):
    """Trains one case under MPI and returns its evaluations, as read() does. The caller's model is not changed.

    Args:
        task: a function task(data) that returns a TorchTask, a TorchTask, or "FILE.py[:key=value,...]". None trains a built-in `model`.
        out: the result file NAME.h5, or a folder. An existing result is never overwritten. By default no file is kept.
        progress: whether to print the run's log.
        build: the build folder. The default is $SKEWBENCH_BUILD, or else the suite's `build`.
        **options: those of jobs/train, with underscores: workers=16, eval_every="50steps", ranks=2. None selects the default.

    Raises:
        Error: if the run is rejected or fails. A traceback of the task's code is printed first. A run that diverges is a result.
        KeyboardInterrupt: after all processes of the run have ended.
    """
    if getattr(getattr(sys.modules["__main__"], "__spec__", None), "name", "") == "skewbench.serve":
        raise Error(
            "a file that the task loads calls skewbench.train; put that call under `if __name__ == '__main__':`"
        )
    build = _build_folder(build)
    _pandas()  # fail before the run
    is_folder = out is None or Path(out).suffix != ".h5"
    home = None if out is None else Path(out).expanduser() if is_folder else Path(out).expanduser().parent
    try:
        if home:
            home.mkdir(parents=True, exist_ok=True)
        scratch = tempfile.TemporaryDirectory(
            prefix=".skewbench-", dir=home
        )  # ranks on other hosts can read the result's folder
    except OSError as error:
        raise Error(f"cannot write to {home or 'a temporary folder'}: {error.strerror}") from None
    with scratch:
        if task is not None and not isinstance(task, (str, os.PathLike)):
            from . import pickled_task

            task = pickled_task.write(task, Path(scratch.name))
        folder = home or Path(scratch.name)
        before = set(folder.glob("*.h5"))
        target = f"{folder}/" if is_folder else folder / Path(out).name
        log = _run(_arguments({**options, "task": task, "build": build, "out": target}), progress, scratch.name)
        rows = read(set(folder.glob("*.h5")) - before if is_folder else target, build=build)
    rows = rows[rows["case"].isin(log)].reset_index(drop=True)  # other runs may have finished in the folder meanwhile
    return rows if home else rows.drop(columns="file")


def read(paths, *, build=None):
    """Returns a DataFrame with one row for each run and evaluation. api.md lists the columns.

    `paths` is a file, a folder, a pattern such as "runs/**/*.h5", or a list of these. A folder includes its unfinished runs.
    A file that cannot be read causes a warning. Raises Error if a path matches nothing, or if no file can be read.
    """
    found = []
    for path in map(os.path.expanduser, [paths] if isinstance(paths, (str, os.PathLike)) else paths):
        if not (matches := [path] if os.path.exists(path) else sorted(glob.glob(path, recursive=True))):
            raise Error(f"no file or folder matches {path}")
        found += matches
    command = [_build_folder(build) / "venv/bin/python", ROOT / "jobs/bootstrap.py", "analysis.evaluations"]
    environment = {
        name: value for name, value in os.environ.items() if not name.startswith("PYTHON")
    }  # it may be another version
    done = subprocess.run(command, input=os.fsencode("\0".join(found)), capture_output=True, env=environment)
    notes = os.fsdecode(done.stderr).splitlines()
    if done.returncode:
        raise Error(notes[-1] if notes else f"the reader of results ended with exit code {done.returncode}")
    for note in notes:
        warnings.warn(note, stacklevel=2)
    rows = _pandas().read_csv(
        io.BytesIO(done.stdout), float_precision="round_trip", low_memory=False, encoding_errors="replace"
    )
    first = ["epoch", "step", "accuracy", "loss", "train_loss"]  # pandas shows only the outer columns
    return rows[[*first, *rows.columns.drop(first)]].rename(columns=lambda name: name.replace("-", "_"))


def _pandas():
    try:
        import pandas
    except ImportError:
        raise Error(f"pandas is missing; `make python PYTHON={sys.executable}` installs it") from None
    return pandas


def _build_folder(build):
    build = Path(build or os.environ.get("SKEWBENCH_BUILD") or ROOT / "build").expanduser().resolve()
    if not (build / "venv/bin/python").exists():
        raise Error(f"{build} is not a build folder; run `make python` in {ROOT}, or pass build=")
    return build


def _arguments(options):
    """{"eval_every": 2, "trajectory": True, "lr": None} -> ["--eval-every=2", "--trajectory"]"""
    return [
        f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}")
        for name, value in options.items()
        if value is not None and value is not False
    ]


def _run(arguments, progress, scratch):
    """Runs jobs/train with this interpreter as that of the task, and returns the lines of its log. Errors omit the folder `scratch`."""
    path = os.pathsep.join(filter(None, [str(ROOT / "bench/python"), os.environ.get("PYTHONPATH")]))
    environment = {**os.environ, "SKEWBENCH_PYTHON": sys.executable, "PYTHONPATH": path}
    prctl, log = ctypes.CDLL(None).prctl, []
    # The log passes through print(), because a notebook does not show what a child writes. SIGTERM ends the run if this process is killed.
    with subprocess.Popen(
        [sys.executable, ROOT / "jobs/train", *arguments],
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        start_new_session=True,
        preexec_fn=lambda: prctl(_PR_SET_PDEATHSIG, signal.SIGTERM),
    ) as process:
        try:
            for line in process.stdout:
                log.append(line.rstrip("\n"))
                if progress and not line.startswith("train: "):
                    print(line, end="", flush=True)
        except BaseException:
            process.terminate()
            process.communicate()
            raise
    sentences = [line.removeprefix("train: ").replace(f"{scratch}/", "") for line in log if line.startswith("train: ")]
    if process.returncode == _STOPPED:
        raise Error("the run was asked to stop; with out=, the same call resumes it from its checkpoint")
    if process.returncode:
        if not progress:
            sys.stderr.writelines(f"{line}\n" for line in log if not line.startswith(("train:", "epoch ")))
        raise Error(sentences[0] if sentences else f"the run ended with exit code {process.returncode}")
    for sentence in sentences:
        warnings.warn(sentence, stacklevel=3)
    return log
