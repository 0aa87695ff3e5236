"""Reads a training run's result file (results/schema.md) into a `Run`.

Whatever can be wrong with a file (foreign, truncated, of a later schema, rows that contradict each other) becomes one
`UnreadableResult` with one sentence, so that a folder with one bad file still gives a table, and says which file is not in it.
"""

from __future__ import annotations  # Python 3.9

import ctypes
import multiprocessing
import os
import re
from dataclasses import dataclass
from pathlib import Path

import h5py
import numpy as np

from analysis import sweep_file
from analysis.case_state import writer_may_live

SCHEMA = 2  # the latest; in 1 a text has a fixed length, which h5py takes for bytes
LONGEST_READ = 60.0  # seconds; a file takes some hundredths
UNFINISHED_NAME = re.compile(r"\.(running|interrupted-\d+)\.h5$")
# Datasets with a row per evaluation: their type, and whose values a row holds ("" for one value).
COLUMNS = {
    "epoch": (float, ""), "step": (int, ""), "samples": (int, ""), "train_loss": (float, ""), "evaluated_samples": (int, ""),
    "full": (int, ""), "loss": (float, "evaluated workers"), "accuracy": (float, "evaluated workers"),
    "accuracy_top5": (float, "evaluated workers"), "loss_of_average": (float, ""), "accuracy_of_average": (float, ""),
    "consensus_distance": (float, ""), "payload_bytes": (int, "workers"), "wire_bytes": (int, "workers"),
    "seconds_compute": (float, "ranks"), "seconds_exchange": (float, "ranks"), "seconds_wait": (float, "ranks"),
    "seconds_mix": (float, "ranks"), "seconds_evaluation": (float, "ranks"), "seconds_total": (float, ""),
}
CLOCK = "virtual_seconds"  # in the group `recorded`


class UnreadableResult(Exception):
    """One sentence: which file, and why nothing is read from it."""


@dataclass
class Run:
    """One result file. `rows` holds the datasets of the root that have one row per evaluation, all cut to the same length.

    `recorded`: {name: [E, workers]}, the virtual clock and what the algorithm recorded; `sentences` say what each is.
    """

    path: Path
    state: str  # complete, running (its process lives), interrupted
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
        """The case, and what tells this run from others of it."""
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
        """[E] in percent for one of cells.METRICS. A worker's NaN makes its row's mean and worst NaN."""
        if metric == "average":
            return 100 * self.rows["accuracy_of_average"]
        workers = self.accuracy_of_workers(metric)
        return workers.min(axis=1) if metric == "worst" else workers.mean(axis=1)

    def at_the_end(self, values, last=1):
        """Mean of `values` [E] over the `last` evaluations, fewer if there are fewer. The one before the first step counts only alone."""
        trained = np.count_nonzero(self.rows["step"])
        return float(np.mean(values[-min(last, max(1, trained)):]))

    def payload_per_worker(self):
        """[E] bytes sent so far, mean over all workers."""
        return self.rows["payload_bytes"].mean(axis=1)

    def payload_up_and_down(self):
        """[E, 2] bytes so far that a worker of a star sent to its centre and got from it, mean over the others; None elsewhere."""
        if self.topology.get("name") != "star":
            return None
        centre, others = self.rows["payload_bytes"][:, 0], self.rows["payload_bytes"][:, 1:]
        return np.stack([others.mean(axis=1), centre / others.shape[1]], axis=1)

    def seconds(self, clock="measured"):
        """[E] so far: `virtual`, of the slowest worker's clock (NaN in files without one), or `measured`, wall time without the
        evaluations, which every rank waits for: they measure, they do not train."""
        if clock == "virtual":
            return self.recorded[CLOCK].max(axis=1) if CLOCK in self.recorded else np.full(self.evaluations, np.nan)
        return self.rows["seconds_total"] - self.rows["seconds_evaluation"].max(axis=1)

    def steps_to_optimum(self, suboptimality):
        """Of the first evaluation at which the averaged model's loss is that close to the lowest there is; infinite if none is,
        NaN where nobody knows the lowest."""
        above = self.rows["loss_of_average"] - float(self.model.get("lowest_loss", "nan"))
        if np.isnan(above).all():
            return float("nan")
        return float(next(iter(self.rows["step"][above <= suboptimality]), np.inf))

    def label_skew(self):
        """Mean over workers of the total variation distance between its classes and all classes: 0 = equal mixes. None without classes."""
        histogram = self.class_histogram
        if histogram is None or histogram.sum() == 0:
            return None
        held = histogram[histogram.sum(axis=1) > 0]
        own = held / held.sum(axis=1, keepdims=True)
        everywhere = histogram.sum(axis=0) / histogram.sum()
        return float(0.5 * np.abs(own - everywhere).sum(axis=1).mean())


def read_run(path):
    """Reads one file; raises UnreadableResult. Another process does it: on damaged content HDF5 can crash, or loop for ever."""
    path = Path(path)
    receiver, sender = multiprocessing.Pipe(duplex=False)
    reader = multiprocessing.get_context("fork").Process(target=_send_run, args=(sender, path), daemon=True)
    reader.start()
    sender.close()
    try:
        found = receiver.recv() if receiver.poll(LONGEST_READ) else "it is damaged, HDF5 does not end"
    except EOFError:
        found = "it is damaged, HDF5 crashes"
    finally:
        reader.kill()
        reader.join()
        receiver.close()
    if isinstance(found, str):
        raise UnreadableResult(f"{path.name} cannot be read: {found}")
    return found


def _send_run(sender, path):
    """Sends the Run, or why there is none. A file whose name says `running` or `interrupted` is opened in SWMR mode."""
    unfinished = UNFINISHED_NAME.search(path.name) is not None
    try:
        with _open(path, unfinished) as file:
            run = _read_open_file(path, file)
        if unfinished:
            lives = path.name.endswith(".running.h5") and writer_may_live(path, run.pid_space, run.pid, run.started)
            run.state = "running" if lives else "interrupted"
        elif run.state != "complete":
            raise ValueError(f"it has the name of a complete run but its status is '{run.state}'")
        sender.send(run)
    except Exception as error:  # damaged content makes h5py and numpy raise whatever they like
        sender.send(" ".join(str(error).split()) or type(error).__name__)


def read_folder(folder, stem=None):
    """All runs of a folder, or those named `stem`, sorted by name, and one sentence per file that was skipped.

    A folder that is not there is empty; a file is a folder of one.
    """
    runs, skipped = [], []
    for path in [Path(folder)] if Path(folder).is_file() else sorted(Path(folder).glob("*.h5")):
        if stem not in (None, UNFINISHED_NAME.sub(".h5", path.name)[:-3]):
            continue
        try:
            runs.append(read_run(path))
        except UnreadableResult as error:
            skipped.append(str(error))
    return runs, skipped


def _open(path, unfinished):
    if not path.is_file() or path.stat().st_size == 0:
        raise ValueError("it is empty" if path.is_file() else "it is not a file")
    if not h5py.is_hdf5(path):
        raise ValueError("it is not an HDF5 file")
    if unfinished:
        try:
            return _open_growing(path)
        except OSError:
            pass  # its flags were cleared since: an ordinary file
    try:
        return h5py.File(path, "r")
    except BlockingIOError as error:
        raise BlockingIOError(error.errno, "it is open for writing in another program") from None


def _open_growing(path):
    """In SWMR mode. Metadata with a wrong checksum is read again for about 0.1 s (a writer may be at it), then the read fails.

    HDF5's own 100 attempts double their pause each: on a file that was cut off they never end. h5py does not pass the setting
    on, so HDF5 is asked itself, through the libraries that h5py has loaded.
    """
    access = h5py.h5p.create(h5py.h5p.FILE_ACCESS)
    attempts = 26  # pauses of 1, 2, 4 ... 2^25 nanoseconds
    if ctypes.CDLL(h5py.h5p.__file__).H5Pset_metadata_read_attempts(ctypes.c_int64(access.id), ctypes.c_uint(attempts)) < 0:
        raise RuntimeError("HDF5 does not limit its attempts to read")
    file = h5py.File(h5py.h5f.open(os.fsencode(path), h5py.h5f.ACC_RDONLY | h5py.h5f.ACC_SWMR_READ, fapl=access))
    if file.id.get_filesize() > path.stat().st_size:
        raise ValueError("it is truncated")
    return file


def _read_open_file(path, file):
    attributes = {key: _text(value) for key, value in file.attrs.items()}
    if "schema" not in attributes or attributes.get("suite") != "skewbench":
        raise ValueError("it is an HDF5 file but not a result of skewbench, without suite and schema attributes of ours")
    if not 1 <= int(attributes["schema"]) <= SCHEMA:
        raise ValueError(f"it has schema {attributes['schema']}, and this analysis is older: it reads schemas up to {SCHEMA}")
    if attributes.get("kind") != "train":
        raise ValueError(f"it holds a '{attributes.get('kind', '')}' result, not a training run")
    groups = {group: {key: _text(value) for key, value in file[group].attrs.items()}
              for group in ("config", "environment", "topology", "model")}
    stated = groups["environment"].get("variant", "")  # ranks=4,mpi=tcp: from here on like options of the driver
    groups["config"] |= dict(pair.partition("=")[::2] for pair in stated.split(",") if pair)
    workers, evaluated_workers = int(groups["config"]["workers"]), file["evaluated_workers"][:]
    rows, recorded = _read_rows(path, file, {"workers": workers, "evaluated workers": len(evaluated_workers),
                                             "ranks": int(groups["environment"]["ranks"])})
    histogram = _read(file["partition/class_histogram"], int, [workers, None]) if "partition/class_histogram" in file else None
    return Run(
        path=path, state=attributes["status"], case=attributes["case"], verdict=attributes["verdict"],
        reason=attributes.get("reason", ""), started=attributes["started_utc"], ended=attributes.get("ended_utc", ""),
        host=attributes.get("host", ""), pid=int(file.attrs.get("pid", 0)), rows=rows, recorded=recorded,
        sentences={key: _text(file["recorded"][key].attrs.get("sentence", key)) for key in recorded}, evaluated_workers=evaluated_workers,
        class_histogram=histogram, pid_space=attributes.get("pid_space", ""), **groups,
    )


def _read_rows(path, file, widths):
    """Those of the root, and those of `recorded`.

    Between two flushes of a running file one dataset may already be a row longer than another: all are cut to the shortest.
    """
    recorded = [f"recorded/{key}" for key in file.get("recorded", ())]
    columns = COLUMNS | dict.fromkeys(recorded, (float, "workers"))
    if "accuracy_top5" not in file:  # older drivers did not measure it
        del columns["accuracy_top5"]
    length = min(_whole_rows(path, file[key]) for key in columns)
    found = {key: _read(file[key], kind, [None, widths[whose]] if whose else [None], length) for key, (kind, whose) in columns.items()}
    found.setdefault("accuracy_top5", np.full_like(found["accuracy"], np.nan))
    if not np.all(np.diff(found["epoch"]) > 0):
        raise ValueError("its epochs do not rise from row to row")
    return {key: found[key] for key in COLUMNS}, {key.partition("/")[2]: found[key] for key in recorded}


def _whole_rows(path, dataset):
    """How many rows come before the first chunk that reaches beyond the end of a file that was cut off: HDF5 reads zeros there."""
    chunks = []
    if dataset.chunks:
        dataset.id.chunk_iter(chunks.append)
    size = path.stat().st_size
    return min([len(dataset), *(chunk.chunk_offset[0] for chunk in chunks if chunk.byte_offset + chunk.size > size)])


def _read(dataset, kind, shape, length=None):
    """The first `length` rows as `kind`, float or int. Refused: another shape (None fits any length), and numbers that cannot be."""
    fits = len(dataset.shape) == len(shape) and all(wanted in (None, found) for wanted, found in zip(shape, dataset.shape))
    if not fits or not np.can_cast(dataset.dtype, kind, "same_kind"):
        wanted = " x ".join("any" if size is None else str(size) for size in shape)
        raise ValueError(f"its dataset '{dataset.name}' is {dataset.dtype} of shape {dataset.shape}, not {kind.__name__} of {wanted}")
    values = dataset[:length].astype(kind)
    own = dataset.name.startswith("/recorded/")  # an algorithm's own values may be anything
    lowest, highest = -np.inf if own or "loss" in dataset.name else 0, 1 if "accuracy" in dataset.name and not own else np.inf
    impossible = values[(values < lowest) | (values > highest)]  # a NaN is neither: a task without classes has no accuracy
    if impossible.size:
        raise ValueError(f"its dataset '{dataset.name}' holds {impossible[0]:g}, which is not from {lowest:g} to {highest:g}")
    return values


def _text(value):
    if isinstance(value, bytes):
        return value.rstrip(b"\0").decode("utf-8", "replace")
    return str(value).rstrip("\0")
