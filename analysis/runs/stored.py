"""Converts finished runs to and from lines of results/campaign/runs.csv. results/campaign/columns.md explains the columns.

A line is a dict of strings. A case may have several lines, from a repeat or another revision. Tables use the first.
"""

import copy
import csv
import fcntl
import functools
import hashlib
import io
import itertools
import os
import shlex
from pathlib import Path

import numpy as np

from skewbench import Error
from skewbench.analysis.runs import results_file
from skewbench.analysis.runs.outcome import NOT_PART_OF_A_CASE, SUBOPTIMALITY, Outcome
from skewbench.analysis.sweeps import sweep_file
from skewbench.paths import ROOT

PATH = ROOT / "results/campaign/runs.csv"
RENAMED = PATH.with_name("renamed.toml")
ENVIRONMENT = {
    "revision": "git_revision",
    **{key: key for key in ("build", "instruction_set", "cpu", "compiler", "mpi", "onednn", "hdf5")},
}
CURVES = {  # column: (significant digits, its value at each evaluation of a run)
    **{key: (17, lambda run, key=key: run.rows[key]) for key in ("step", "samples", "evaluated_samples", "full")},
    "epoch": (7, lambda run: run.rows["epoch"]),
    "payload_bytes": (15, lambda run: run.payload_per_worker()),
    "accuracy_mean": (8, lambda run: run.rows["accuracy"].mean(axis=1)),
    "accuracy_worst": (8, lambda run: run.rows["accuracy"].min(axis=1)),
    "accuracy_best": (8, lambda run: run.rows["accuracy"].max(axis=1)),
    "accuracy_of_average": (8, lambda run: run.rows["accuracy_of_average"]),
    "loss_of_average": (17, lambda run: run.rows["loss_of_average"]),
    "consensus_distance": (4, lambda run: run.rows["consensus_distance"]),
}
STAR = ("upload_bytes", "download_bytes")  # keys of the column `recorded`
COLUMNS = [
    "case",
    *ENVIRONMENT,
    "started",
    "core_seconds",
    "verdict",
    "warning",
    "digest",
    *CURVES,
    "recorded",
    "lowest_loss",
    "evaluated_workers",
    "class_histogram",
    "options",
]


def line_of(run, core_seconds=None):
    """Returns the line of a complete Run. `core_seconds` defaults to its wall time, times its ranks and threads."""
    if core_seconds is None:
        core_seconds = (
            run.rows["seconds_total"][-1] * int(run.environment["ranks"]) * int(run.environment.get("threads", 1))
        )
    steps = run.rows["step"]
    kept = np.isin(steps, [0, run.steps_to_optimum(SUBOPTIMALITY), steps[-1]] if "lowest_loss" in run.model else steps)
    recorded = {key: values.mean(axis=1) for key, values in run.recorded.items()} | {
        results_file.CLOCK: run.seconds("virtual")
    }
    if (star := run.payload_up_and_down()) is not None:
        recorded |= dict(zip(STAR, star.T))
    return {
        "case": run.case,
        **{column: run.environment.get(key, "unknown") for column, key in ENVIRONMENT.items()},
        "started": run.started,
        "core_seconds": f"{core_seconds:.1f}",
        "verdict": run.verdict,
        "warning": run.environment.get("warning", ""),
        "digest": _digest(run),
        **{column: _text(values(run)[kept], digits) for column, (digits, values) in CURVES.items()},
        "recorded": ";".join(f"{key}={_text(values[kept])}" for key, values in recorded.items()),
        "lowest_loss": run.model.get("lowest_loss", ""),
        "evaluated_workers": str(len(run.evaluated_workers)),
        "class_histogram": "" if run.class_histogram is None else ";".join(map(_text, run.class_histogram)),
        "options": shlex.join(
            f"{key}={value}" for key, value in sorted(run.config.items()) if key not in NOT_PART_OF_A_CASE
        ),
    }


def _text(values, digits=8):
    return " ".join(f"{value:.{digits}g}" for value in values)


def _digest(run):
    """Hashes every bit of every row, except for measured times and wire bytes, which depend on the machine and the ranks."""
    rows = {key: values for key, values in run.rows.items() if not key.startswith(("seconds_", "wire_"))} | run.recorded
    digest = hashlib.sha256()
    for key in sorted(rows):
        digest.update(
            np.where(np.isnan(rows[key]), np.nan, rows[key]).astype("<f8").tobytes()
        )  # one bit pattern for all NaNs
    return digest.hexdigest()[:16]


def same_digits(one, other):
    """Returns whether the runs of two lines computed the same numbers, including those that a line omits."""
    return all(one[column] == other[column] for column in ("verdict", "digest", *CURVES, "recorded"))


def read(path=PATH):
    """Returns all lines in the order of the file; none if there is no file. Raises Error for a damaged line."""
    return [dict(line) for line, _ in _lines_and_runs(path)]


def _lines_and_runs(path):
    return _parse(path, Path(path).read_bytes(), tuple(_renames())) if Path(path).exists() else []


@functools.lru_cache(maxsize=8)
def _parse(path, content, _renamings):
    """Returns [(line, LineRun)]. The cache lets many tables share one pass over a file."""
    with io.StringIO(content.decode("utf-8-sig", "replace"), newline="") as file:
        reader, lines = csv.reader(file, strict=True), []
        try:
            if next(reader, COLUMNS) != COLUMNS:
                raise ValueError("it is not the header of a campaign's runs")
            for fields in (row for row in reader if row and row != COLUMNS):  # joined files repeat the header
                if len(fields) != len(COLUMNS):
                    raise ValueError(f"it has {len(fields)} of {len(COLUMNS)} columns")
                line = dict(zip(COLUMNS, fields))
                lines.append((line, run_of(line, path)))
                float(line["core_seconds"])
        except (ValueError, csv.Error) as error:
            raise Error(f"line {reader.line_num} of {sweep_file.relative(path)} is damaged: {error}") from None
    return lines


def append(path, line):
    """Adds a line. Writers take turns, and a reader or a crash sees the file either with the whole line or without it."""
    path = Path(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path.with_suffix(".lock"), "a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        before = path.read_text(encoding="utf-8").rstrip("\n") if path.exists() else ""
        with open(path.with_suffix(".partial"), "w", newline="", encoding="utf-8") as file:
            file.write((before or ",".join(COLUMNS)) + "\n")
            csv.DictWriter(file, COLUMNS, lineterminator="\n").writerow(line)
            file.flush()
            os.fsync(file.fileno())
        os.replace(file.name, path)


def save(path, shown):
    """Adds a line for each finished Outcome that has a result file and is not yet in the CSV. Raises Error."""
    present = cases(path)
    for case in shown:
        if case.finished and case.name not in present and not isinstance(case.run, LineRun):
            append(path, line_of(case.run))


@functools.lru_cache(maxsize=None)
def _renames():
    return list(sweep_file.read_toml(RENAMED).items()) if RENAMED.exists() else []


def _rename(options, pair):
    (old, _, old_value), (name, _, value) = (text.partition("=") for text in pair)
    if old not in options or (old_value and not f"{options[old]}:".startswith(f"{old_value}:")):
        return options
    value = value + str(options[old]).removeprefix(old_value) if old_value else options[old]
    return {key: options[key] for key in options if key != old} | ({name: value} if name else {})


def renamed(options):
    """Returns the options of an earlier revision with their current names."""
    return functools.reduce(_rename, _renames(), options)


def as_options(config):
    """Returns the full configuration of a run as options for sweep_file.arguments()."""
    return {name: {"true": True, "false": False, "": False}.get(value, value) for name, value in config.items()}


def present_names(train, configs):
    """Returns the case string that the driver `train` gives to each full configuration, or the Error that rejects it."""
    answers = sweep_file.show_configs(train, [sweep_file.arguments(as_options(config)) for config in configs])
    return [answer if isinstance(answer, Error) else answer[0] for answer in answers]


def spellings(options):
    """Returns current options as they are, and as they were written before each renaming."""
    return itertools.accumulate((pair[::-1] for pair in reversed(_renames())), _rename, initial=options)


class LineRun(results_file.Run):
    """A Run with only the mean, worst and best worker instead of per-worker values. Values that a line omits are NaN."""

    extremes = None  # [E, 2]: the accuracies of the worst and the best worker
    line = None  # its number in the file, set by cases()

    def accuracy_of_workers(self, metric="mean"):
        return super().accuracy_of_workers(metric) if metric == "top5" else 100 * self.extremes

    def accuracy_percent(self, metric="mean"):
        return 100 * self.rows["accuracy"][:, 0] if metric == "mean" else super().accuracy_percent(metric)

    def payload_up_and_down(self):
        return np.hstack([self.recorded[key] for key in STAR]) if STAR[0] in self.recorded else None


def run_of(line, path=PATH):
    """Returns the LineRun of a line. Raises ValueError if the line is damaged."""

    def numbers(text):
        values = np.array(text.split(), dtype=float)
        if not 0 < len(values) == count:
            raise ValueError(f"a column has {len(values)} numbers for {count} evaluations")
        return values

    count = len(line["step"].split())
    curves = {column: numbers(line[column]) for column in CURVES}
    curves["accuracy"] = curves["accuracy_mean"]
    rows = {
        key: curves.get(key, np.full(count, np.nan)).reshape((count, 1) if whose else count)
        for key, (_, whose) in results_file.COLUMNS.items()
    }
    recorded = {key: numbers(text)[:, None] for key, text in (part.split("=") for part in line["recorded"].split(";"))}
    words = shlex.split(line["options"]) if "'" in line["options"] else line["options"].split()  # shlex is slow
    config = renamed(dict(word.partition("=")[::2] for word in words))
    # A line ends with the number of workers, so a truncated line could pass for another case.
    if f"n{config.get('workers')}" not in line["case"].split("/") or not {
        "dataset",
        "model",
        "norm",
        "algorithm",
        "epochs",
    } <= set(config):
        raise ValueError("its options are incomplete")
    run = LineRun(
        path=Path(path),
        state="complete",
        case=line["case"],
        verdict=line["verdict"],
        reason="",
        started=line["started"],
        ended="",
        host="",
        pid=0,
        pid_space="",
        config=config,
        topology={},
        rows=rows,
        recorded=recorded,
        environment={
            key: line[column] for column, key in {**ENVIRONMENT, "warning": "warning"}.items() if line[column]
        },
        model={"lowest_loss": str(float(line["lowest_loss"]))} if line["lowest_loss"] else {},
        sentences={key: key.replace("_", " ") for key in recorded},
        evaluated_workers=np.arange(int(line["evaluated_workers"])),
    )
    run.extremes = np.stack([curves["accuracy_worst"], curves["accuracy_best"]], axis=1)
    if line["class_histogram"]:
        run.class_histogram = np.array([counts.split() for counts in line["class_histogram"].split(";")], dtype=int)
    return run


def cases(path=PATH, train=None, latest=False):
    """Returns {name: Outcome} with the first or `latest` line of each case. A line states its revision: it is never OUTDATED.

    If the driver `train` is built, the cases get its names, which may have changed since their lines were written.
    """
    found, runs = {}, [copy.copy(run) for _, run in _lines_and_runs(path)[:: -1 if latest else 1]]
    for number, run in enumerate(runs[:: -1 if latest else 1], 2):
        run.line = number
    names = present_names(train, [run.config for run in runs]) if runs and train and Path(train).exists() else []
    for run, name in itertools.zip_longest(runs, names):
        run.case = name if isinstance(name, str) else run.case
        found.setdefault(run.name, Outcome(dict(run.config), run.case, run.verdict, run))
    return found


def merge(own, lines):
    """Merges `lines`, a subset of cases(), into the cases `own`. A line replaces a case that is unfinished or OUTDATED."""
    names = {case.name for case in own}
    return [
        *(line for name, line in lines.items() if name not in names),
        *(case if case.finished and not case.outdated else lines.get(case.name, case) for case in own),
    ]


def notes(shown):
    """Returns a note on the origin of the cases that come from campaign lines, if there are any."""
    runs = {case.name: case.run for case in shown if isinstance(case.run, LineRun)}.values()
    revisions = ", ".join(sorted({run.environment.get("git_revision", "unknown")[:7] for run in runs}))
    files = ", ".join(sorted({sweep_file.relative(run.path) for run in runs}))
    return [f"runs from {files}: {len(runs)}, of revision {revisions}"] if runs else []
