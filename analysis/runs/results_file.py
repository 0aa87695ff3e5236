"""Reads a result file (results/schema.md) into a `Run`: HDF5 for a complete run, text for an unfinished one.

Any defect in a file raises `UnreadableResult`, so that callers can skip the file, report it and still print a table.
"""

from __future__ import annotations  # Python 3.9

import multiprocessing
import re
from dataclasses import dataclass
from pathlib import Path

import h5py
import numpy as np

from skewbench.analysis.sweeps import sweep_file
from skewbench.analysis.sweeps.case_state import writer_may_live

SCHEMA = 3  # the latest; results/schema.md says how the earlier ones differ
READ_TIMEOUT = 60.0  # seconds; a normal read takes a few hundredths
UNFINISHED_NAME = re.compile(r"\.(running|interrupted-\d+)\.(txt|h5)$")  # older drivers wrote .h5
# The per-evaluation datasets: element type and second axis ("" for none).
COLUMNS = {
    "epoch": (float, ""),
    "step": (int, ""),
    "samples": (int, ""),
    "train_loss": (float, ""),
    "evaluated_samples": (int, ""),
    "full": (int, ""),
    "loss": (float, "evaluated workers"),
    "accuracy": (float, "evaluated workers"),
    "accuracy_top5": (float, "evaluated workers"),
    "loss_of_average": (float, ""),
    "accuracy_of_average": (float, ""),
    "consensus_distance": (float, ""),
    "payload_bytes": (int, "workers"),
    "wire_bytes": (int, "workers"),
    "seconds_compute": (float, "ranks"),
    "seconds_exchange": (float, "ranks"),
    "seconds_wait": (float, "ranks"),
    "seconds_mix": (float, "ranks"),
    "seconds_evaluation": (float, "ranks"),
    "seconds_total": (float, ""),
}
RECORDED = (float, "workers")  # the same for every dataset in the group `recorded`
GROUPS = ("config", "environment", "topology", "model")
HISTOGRAM = "partition/class_histogram"
CLOCK = "virtual_seconds"  # in the group `recorded`


class UnreadableResult(Exception):
    """The message is one line with the file name and the reason."""


@dataclass
class Run:
    """One result file. `rows` holds the root datasets that have one row for each of the E evaluations.

    `recorded` is {name: [E, workers]}: the virtual clock and the algorithm's statistics. `sentences` holds their descriptions.
    """

    path: Path
    state: str  # complete, running (its process is alive) or interrupted
    case: str
    verdict: str
    reason: str
    started: str
    ended: str
    host: str
    pid: int
    pid_space: str
    config: dict
    environment: dict
    topology: dict
    model: dict
    rows: dict
    recorded: dict
    sentences: dict
    evaluated_workers: np.ndarray
    class_histogram: np.ndarray | None = None

    @property
    def name(self):
        """The case string, followed by the variant if there is one."""
        return sweep_file.full_name(self.case, self.config)

    @property
    def evaluations(self):
        return len(self.rows["epoch"])

    @property
    def worker_counts(self):
        """(evaluated workers, all workers)"""
        return len(self.evaluated_workers), int(self.config["workers"])

    @property
    def oversubscribed(self):
        return self.environment.get("oversubscribed") == "yes"

    @property
    def diverged(self):
        return self.verdict == "DIVERGED"

    def accuracy_of_workers(self, metric="mean"):
        """[E, evaluated workers] in percent; top-5 for the metric `top5`."""
        return 100 * self.rows["accuracy_top5" if metric == "top5" else "accuracy"]

    def accuracy_percent(self, metric="mean"):
        """[E] in percent for one of result_table.METRICS. A worker's NaN makes its row's mean and worst NaN."""
        if metric == "average":
            return 100 * self.rows["accuracy_of_average"]
        workers = self.accuracy_of_workers(metric)
        return workers.min(axis=1) if metric == "worst" else workers.mean(axis=1)

    def at_the_end(self, values, last=1):
        """Mean of `values` [E] over at most `last` final evaluations. The initial evaluation counts only if it is the only one."""
        trained = np.count_nonzero(self.rows["step"])
        return float(np.mean(values[-min(last, max(1, trained)) :]))

    def payload_per_worker(self):
        """[E] bytes sent so far, mean over all workers."""
        return self.rows["payload_bytes"].mean(axis=1)

    def payload_up_and_down(self):
        """[E, 2] cumulative bytes to and from the centre of a star, mean over the leaves. None for other topologies."""
        if self.topology.get("name") != "star":
            return None
        centre, others = self.rows["payload_bytes"][:, 0], self.rows["payload_bytes"][:, 1:]
        return np.stack([others.mean(axis=1), centre / others.shape[1]], axis=1)

    def seconds(self, clock="measured"):
        """[E] elapsed time. `virtual` is the slowest worker's virtual clock (NaN if the file has none). `measured` is wall time
        without evaluation."""
        if clock == "virtual":
            return self.recorded[CLOCK].max(axis=1) if CLOCK in self.recorded else np.full(self.evaluations, np.nan)
        return self.rows["seconds_total"] - self.rows["seconds_evaluation"].max(axis=1)

    def steps_to_optimum(self, suboptimality):
        """Step of the first evaluation at which the averaged model's loss is within `suboptimality` of the optimum.
        Infinite if there is none, NaN if the optimum is unknown."""
        above = self.rows["loss_of_average"] - float(self.model.get("lowest_loss", "nan"))
        if np.isnan(above).all():
            return float("nan")
        return float(next(iter(self.rows["step"][above <= suboptimality]), np.inf))

    def label_skew(self):
        """Mean total variation distance between a worker's class distribution and the global one. None without classes."""
        histogram = self.class_histogram
        if histogram is None or histogram.sum() == 0:
            return None
        held = histogram[histogram.sum(axis=1) > 0]
        own = held / held.sum(axis=1, keepdims=True)
        overall = histogram.sum(axis=0) / histogram.sum()
        return float(0.5 * np.abs(own - overall).sum(axis=1).mean())


def read_run(path):
    """Returns the Run in one file. Raises UnreadableResult."""
    path = Path(path)
    found = _run_or_error(path) if UNFINISHED_NAME.search(path.name) else _read_in_child_process(path)
    if isinstance(found, str):
        raise UnreadableResult(f"{path.name} cannot be read: {found}")
    return found


def read_folder(folder, stem=None):
    """Returns the runs of a folder (all, or those named `stem`) sorted by name, and one message per skipped file.

    A missing folder counts as empty. `folder` may also be a single file.
    """
    folder, runs, skipped = Path(folder), [], []
    unfinished = (path for path in folder.glob("*.txt") if UNFINISHED_NAME.search(path.name))
    for path in [folder] if folder.is_file() else sorted([*folder.glob("*.h5"), *unfinished]):
        if stem not in (None, UNFINISHED_NAME.sub(".h5", path.name)[:-3]):
            continue
        try:
            runs.append(read_run(path))
        except UnreadableResult as error:
            skipped.append(str(error))
    return runs, skipped


def _read_in_child_process(path):
    """Isolates HDF5, which can crash or hang on a damaged file."""
    receiver, sender = multiprocessing.Pipe(duplex=False)
    reader = multiprocessing.get_context("fork").Process(target=lambda: sender.send(_run_or_error(path)), daemon=True)
    reader.start()
    sender.close()
    try:
        return receiver.recv() if receiver.poll(READ_TIMEOUT) else "it is damaged (HDF5 hangs)"
    except EOFError:
        return "it is damaged (HDF5 crashes)"
    finally:
        reader.kill()
        reader.join()
        receiver.close()


def _run_or_error(path):
    try:
        if not path.is_file() or path.stat().st_size == 0:
            return "it is empty" if path.is_file() else "it is not a file"
        if not UNFINISHED_NAME.search(path.name):
            return _read_hdf5(path)
        return (
            _read_text(path) if path.suffix == ".txt" else "it is an unfinished result in the format of an older driver"
        )
    except BlockingIOError:
        return "it is open for writing in another program"
    except KeyError as error:
        return f"it is incomplete: {error}"
    except Exception as error:  # h5py and numpy raise many types on damaged input
        return " ".join(str(error).split()) or type(error).__name__


def _read_hdf5(path):
    if not h5py.is_hdf5(path):
        raise ValueError("it is not an HDF5 file")
    with h5py.File(path, "r") as file:
        attributes = {key: _text(value) for key, value in file.attrs.items()}
        _check_format(attributes)
        if attributes["status"] != "complete":
            raise ValueError(f"it has the name of a complete run but its status is '{attributes['status']}'")
        for name in (*GROUPS, *(f"recorded/{key}" for key in file.get("recorded", ()))):
            attributes |= {f"{name}/{key}": _text(value) for key, value in file[name].attrs.items()}
        return _make_run(path, "complete", attributes, file)


def _read_text(path):
    header, _, table = path.read_bytes().decode(errors="replace").partition("\n\n")
    lines = (line.partition("\t") for line in header.split("\n"))
    attributes = {key: re.sub(r"\\(.)", lambda escape: escape[1].replace("n", "\n"), value) for key, _, value in lines}
    _check_format(attributes)
    if "\n" not in table:
        raise ValueError("its header is truncated")
    names, *rows, _torn = (line.split("\t") for line in table.split("\n"))
    if any(len(row) != len(names) for row in rows):
        raise ValueError("a row has the wrong number of columns")

    datasets = {"evaluated_workers": np.array(attributes["evaluated_workers"].split(), int)}
    if attributes[HISTOGRAM]:
        datasets[HISTOGRAM] = np.array([counts.split() for counts in attributes[HISTOGRAM].split("\t")], int)
    shapes = _row_shapes(attributes, datasets)
    for index, name in enumerate(names):
        kind, axis = COLUMNS.get(name, RECORDED)
        datasets[name] = np.array([row[index].split() for row in rows], kind).reshape(len(rows), *shapes[axis])
    owner = attributes["pid_space"], int(attributes["pid"]), attributes["started_utc"]
    is_running = path.name.endswith(".running.txt") and writer_may_live(path, *owner)
    return _make_run(path, "running" if is_running else "interrupted", attributes, datasets)


def _check_format(attributes):
    if "schema" not in attributes or attributes.get("suite") != "skewbench":
        raise ValueError("it is not a skewbench result")
    if not 1 <= int(attributes["schema"]) <= SCHEMA:
        raise ValueError(f"it has schema {attributes['schema']}, but this version reads only schemas up to {SCHEMA}")
    if attributes.get("kind") != "train":
        raise ValueError(f"it holds a '{attributes.get('kind', '')}' result, not a training run")


def _row_shapes(attributes, datasets):
    return {
        "": [],
        "workers": [int(attributes["config/workers"])],
        "ranks": [int(attributes["environment/ranks"])],
        "evaluated workers": [len(datasets["evaluated_workers"])],
    }


def _make_run(path, state, attributes, datasets):
    """Validates the contents of either format. `attributes` and `datasets` are keyed by HDF5 path."""

    def group(name):
        return {key.split("/")[1]: value for key, value in attributes.items() if key.startswith(f"{name}/")}

    def column(name, kind, axis):
        if name == "accuracy_top5" and name not in datasets:  # older drivers did not measure it
            return np.full(datasets["accuracy"].shape, np.nan)
        return _checked(name, datasets[name], kind, [len(datasets["epoch"]), *shapes[axis]])

    shapes, groups = _row_shapes(attributes, datasets), {name: group(name) for name in GROUPS}
    variant = groups["environment"].get("variant", "")  # such as ranks=4,mpi=tcp; treated like driver options
    groups["config"] |= dict(pair.partition("=")[::2] for pair in variant.split(",") if pair)
    rows = {name: column(name, *layout) for name, layout in COLUMNS.items()}
    if not np.all(np.diff(rows["epoch"]) > 0):
        raise ValueError("its epochs are not increasing")
    histogram = (
        _checked(HISTOGRAM, datasets[HISTOGRAM], int, [*shapes["workers"], None]) if HISTOGRAM in datasets else None
    )
    return Run(
        path=path,
        state=state,
        case=attributes["case"],
        verdict=attributes["verdict"],
        reason=attributes.get("reason", ""),
        started=attributes["started_utc"],
        ended=attributes.get("ended_utc", ""),
        host=attributes.get("host", ""),
        pid=int(attributes.get("pid", 0)),
        pid_space=attributes.get("pid_space", ""),
        rows=rows,
        recorded={name: column(f"recorded/{name}", *RECORDED) for name in group("recorded")},
        sentences=group("recorded"),
        evaluated_workers=datasets["evaluated_workers"][:],
        class_histogram=histogram,
        **groups,
    )


def _checked(name, dataset, kind, shape):
    """Returns a dataset as an array of `kind`. Rejects a wrong type or shape (None matches any length) and out-of-range values."""
    fits = len(dataset.shape) == len(shape) and all(
        wanted in (None, found) for wanted, found in zip(shape, dataset.shape)
    )
    if not fits or not np.can_cast(dataset.dtype, kind, "same_kind"):
        wanted = " x ".join("any" if size is None else str(size) for size in shape)
        raise ValueError(
            f"its dataset '{name}' is {dataset.dtype} of shape {dataset.shape}, not {kind.__name__} of shape {wanted}"
        )
    values = dataset[:].astype(kind)
    unbounded = name.startswith("recorded/") or "loss" in name
    lowest, highest = (-np.inf, np.inf) if unbounded else (0, 1 if "accuracy" in name else np.inf)
    impossible = values[
        (values < lowest) | (values > highest)
    ]  # NaN passes, because a task without classes has no accuracy
    if impossible.size:
        raise ValueError(f"its dataset '{name}' holds {impossible[0]:g}, outside the range {lowest:g} to {highest:g}")
    return values


def _text(value):
    if isinstance(value, bytes):
        return value.rstrip(b"\0").decode("utf-8", "replace")
    return str(value).rstrip("\0")
