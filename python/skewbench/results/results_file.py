"""Reads a result file (docs/schema.md) into a Run: HDF5 for a complete run, text for an unfinished one.

Any defect in a file raises UnreadableResult, so that callers can skip the file, report it and still print a table.
"""

from __future__ import annotations

import functools
import multiprocessing
import re
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

import h5py
import numpy as np

from skewbench import Error, paths, user_sources
from skewbench.file_names import full_name, run_id
from skewbench.hdf5_file import open_hdf5, read_attributes
from skewbench.results.liveness import writer_may_live

SCHEMA = 3
READ_TIMEOUT = 60.0  # seconds; a normal read takes a few hundredths
UNFINISHED_NAME = re.compile(r"\.(running|interrupted-\d+)\.txt$")
# The datasets with a row for each evaluation: element type and second axis ("" for none).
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
MAIN_OPTIONS = ("dataset", "model", "norm", "topology", "workers", "skew", "algorithm", "seed", "lr", "batch", "epochs")
CASE_START = "train:{dataset}/{model}/{norm}/{topology}/n{workers}/{skew}/{algorithm}/seed{seed}"
HISTOGRAM = "partition/class_histogram"
EDGES = "topology/edges"
BY_CLASS = "accuracy_by_class"  # [E, classes]. Older files lack it, so it is not among the COLUMNS, which digests cover
AFTER_GOSSIP = "accuracy_after_gossip"
CLOCK = "virtual_seconds"  # in the group `recorded`
SHARE, STALENESS = "share_of_updates", "staleness"  # in that group, if workers are sampled, absent or asynchronous
METRIC_PREFIX, OF_AVERAGE = "metric_", "_of_average"  # around the name of a task's own metric in that group
OWN_PREFIX, OWN_SAMPLES = "own_", "own_samples"  # the scores of --eval-own in that group, and what they are based on
# The target above the lowest loss. It is 1e-6 in RelaySum's figure 2, whose functions lack the factor 1/2 of ours.
SUBOPTIMALITY = 0.5e-6
# Describes the runs of has_old_clock() in messages.
OLD_CLOCK = "made with an older network model, which overstated latencies; train them again for their times"


def has_old_clock(config: Mapping[str, str]) -> bool:
    """Returns whether a result is from before latencies overlapped, which came with the option --network.

    Its simulated times are wrong. Its other values are right.
    """
    return "network" not in config


class UnreadableResult(Error):
    """The message is one line with the file name and the reason."""


@dataclass
class Run:
    """One result file, with E evaluations. docs/schema.md explains every value."""

    path: Path
    state: str  # complete, running (its process is alive) or interrupted
    case: str  # the case string
    verdict: str
    started: str  # ISO 8601, UTC
    config: dict[str, str]  # every option of the driver, and the launch settings of its variant
    environment: dict[str, str]
    rows: dict[str, np.ndarray]  # the datasets of COLUMNS, each [E] or [E, second axis]
    recorded: dict[str, np.ndarray]  # each [E, workers]: the simulated time and the algorithm's statistics
    descriptions: dict[str, str]  # of the values in `recorded`
    evaluated_workers: np.ndarray
    class_histogram: np.ndarray | None = None  # [workers, classes]
    accuracy_by_class: np.ndarray | None = None  # [E, classes] of the averaged model; not in older and stored runs
    file_edges: np.ndarray | None = None  # [edges, 4] of a graph from a file, whose name does not define them
    topology: dict[str, str] = field(default_factory=dict)
    model: dict[str, str] = field(default_factory=dict)
    reason: str = ""  # for the verdict
    ended: str = ""
    host: str = ""
    pid: int = 0

    @property
    def name(self) -> str:
        """The case string, followed by the variant if there is one."""
        return full_name(self.case, self.config)

    @property
    def id(self) -> str:
        """The 8 hex digits that end its file name."""
        return run_id(self.name)

    @property
    def evaluations(self) -> int:
        return len(self.rows["epoch"])

    @property
    def worker_counts(self) -> tuple[int, int]:
        """(evaluated workers, all workers)"""
        return len(self.evaluated_workers), int(self.config["workers"])

    @property
    def has_old_clock(self) -> bool:
        return has_old_clock(self.config)

    @property
    def mean_route(self) -> str:
        """The simulated all-reduce algorithm, such as "hub:3". Empty without an all-reduce, and for a stored run."""
        return self.topology.get("mean_route", "")

    @property
    def comm_trace(self) -> str:
        """The trace of --comm-trace, as in comm/topology/comm_trace.h. Raises Error for a run without it."""
        if "timetable" not in self.environment:
            raise Error(f"{paths.relative(self.path)} lacks the communication trace of run {self.id}; train it again")
        return self.environment["timetable"]

    @property
    def oversubscribed(self) -> bool:
        return self.environment.get("oversubscribed") == "yes"

    @property
    def force_resumed(self) -> bool:
        """Whether `--if-changed resume` loaded a checkpoint that did not match the run's program or inputs."""
        history = self.environment.get("continued", "")
        return "has changed" in history or "have changed" in history

    @functools.cached_property
    def user_sources(self) -> list[user_sources.Source]:
        """The checksums of the user's modules and task."""
        return user_sources.parse(self.environment.get("user_sources", ""))

    @property
    def diverged(self) -> bool:
        return self.verdict == "DIVERGED"

    def lacks_model(self, wanted: str | None) -> bool:
        """Returns whether --save-model `wanted` would have stored a model that this run has not. None is "none"."""
        if wanted in (None, "none") or self.diverged:
            return False
        return self.environment.get("save_model") not in (wanted, "all")

    @property
    def lowest_loss(self) -> float:
        """The loss at the optimum of quadratics, or NaN for any other task."""
        return float(self.model.get("lowest_loss", "nan"))

    def accuracy_of_workers(self, metric: str = "mean") -> np.ndarray:
        """[E, evaluated workers] in %; top-5 for the metric "top5". "own" has the workers of own_scores()."""
        if metric == "own":
            return 100 * self.own_scores("accuracy")
        return 100 * self.rows["accuracy_top5" if metric == "top5" else "accuracy"]

    def accuracy_percent(self, metric: str = "mean") -> np.ndarray:
        """[E] in %: of the "mean" or "worst" worker, the "average" model, or mean "top5" or "own". NaN propagates.

        "worst_class" is the averaged model's, among the classes that have test samples.
        """
        if metric == "worst_class":
            if self.accuracy_by_class is None:
                return np.full(self.evaluations, np.nan)
            return 100 * np.fmin.reduce(self.accuracy_by_class, axis=1, initial=np.nan)
        if metric == "average":
            return 100 * self.rows["accuracy_of_average"]
        if metric == "worst":
            return self.accuracy_of_workers().min(axis=1)
        return self.accuracy_of_workers(metric).mean(axis=1)

    def worst_to_end(self) -> np.ndarray:
        """[E] in %: the minimum over workers of their mean accuracy from each evaluation to the last one."""
        sums = np.cumsum(self.accuracy_of_workers()[::-1], axis=0)[::-1]
        return sums.min(axis=1) / np.arange(self.evaluations, 0, -1)

    @property
    def metric_names(self) -> list[str]:
        """The names in the task's metrics=, apart from the accuracy."""
        names = [name.removeprefix(METRIC_PREFIX) for name in self.recorded if name.startswith(METRIC_PREFIX)]
        return sorted(name for name in names if not name.endswith(OF_AVERAGE))

    def metric_of_workers(self, name: str) -> np.ndarray:
        """[E, evaluated workers] for one of `metric_names`."""
        return self.recorded[METRIC_PREFIX + name][:, self.evaluated_workers]

    def metric_of_average(self, name: str) -> np.ndarray:
        """[E] for one of `metric_names`: its value for the averaged model."""
        return self.recorded[METRIC_PREFIX + name + OF_AVERAGE][:, 0]

    @property
    def own_score_names(self) -> list[str]:
        """What --eval-own has recorded: "accuracy", "loss" and "metric_NAME". Empty without that option."""
        if self.config.get("eval-own") != "true":
            return []
        names = [name for name in self.recorded if name.startswith(OWN_PREFIX) and name != OWN_SAMPLES]
        return sorted(name.removeprefix(OWN_PREFIX) for name in names)

    def own_scores(self, name: str) -> np.ndarray:
        """[E, workers that have own test samples] for one of `own_score_names`. For another name, NaN [E, 1]."""
        if name not in self.own_score_names or not self.recorded[OWN_SAMPLES].any():
            return np.full((self.evaluations, 1), np.nan)
        return self.recorded[OWN_PREFIX + name][:, self.recorded[OWN_SAMPLES].any(axis=0)]

    def recorded_means(self) -> dict[str, np.ndarray]:
        """Each of `recorded` as [E], the mean over the workers. Workers that were not scored are left out.

        The staleness is weighted by the shares of the workers that have delivered an update.
        """
        means = {name: values.mean(axis=1) for name, values in self.recorded.items()}
        if SHARE in self.recorded and STALENESS in self.recorded:
            weights = np.where(np.isnan(self.recorded[STALENESS]), 0, self.recorded[SHARE])
            staleness = np.nan_to_num(self.recorded[STALENESS])
            with np.errstate(invalid="ignore"):  # NaN before the first update
                means[STALENESS] = (weights * staleness).sum(axis=1) / weights.sum(axis=1)
        for name in self.metric_names:
            means[METRIC_PREFIX + name] = self.metric_of_workers(name).mean(axis=1)
            means[METRIC_PREFIX + name + OF_AVERAGE] = self.metric_of_average(name)
        for name in self.own_score_names:
            means[OWN_PREFIX + name] = self.own_scores(name).mean(axis=1)
        if AFTER_GOSSIP in self.recorded:  # NaN for other workers, and before the last step
            means[AFTER_GOSSIP] = np.ma.masked_invalid(self.recorded[AFTER_GOSSIP]).mean(axis=1).filled(np.nan)
        return means

    def payload_per_worker(self) -> np.ndarray:
        """[E] bytes sent so far, mean over all workers."""
        return self.rows["payload_bytes"].mean(axis=1)

    def payload_up_and_down(self) -> np.ndarray | None:
        """[E, 2] bytes so far to and from the centre of a star, mean over the leaves. None on other topologies."""
        if self.topology.get("name") != "star":
            return None
        centre = self.rows["payload_bytes"][:, 0]
        leaves = self.rows["payload_bytes"][:, 1:]
        return np.stack([leaves.mean(axis=1), centre / leaves.shape[1]], axis=1)

    def seconds(self, clock: str = "measured") -> np.ndarray:
        """[E] seconds so far: "measured" wall time without evaluation, or the slowest worker's "virtual" time.

        Times that the run lacks are NaN, and so are those of the old clock.
        """
        if clock != "virtual":
            return self.rows["seconds_total"] - self.rows["seconds_evaluation"].max(axis=1)
        if CLOCK not in self.recorded or self.has_old_clock:
            return np.full(self.evaluations, np.nan)
        return self.recorded[CLOCK].max(axis=1)

    def steps_to_optimum(self) -> float:
        """Step of the first evaluation at which the averaged model's loss is within SUBOPTIMALITY of the optimum.

        It is infinite if there is none, and NaN if the optimum is unknown.
        """
        excess = self.rows["loss_of_average"] - self.lowest_loss
        if np.isnan(excess).all():
            return np.nan
        steps = self.rows["step"][excess <= SUBOPTIMALITY]
        return float(steps[0]) if len(steps) else np.inf

    def label_skew(self) -> float | None:
        """Mean total variation distance between a worker's classes and those of all. None without classes."""
        histogram = self.class_histogram
        if histogram is None or histogram.sum() == 0:
            return None
        with_samples = histogram[histogram.sum(axis=1) > 0]
        own = with_samples / with_samples.sum(axis=1, keepdims=True)
        overall = histogram.sum(axis=0) / histogram.sum()
        return float(0.5 * np.abs(own - overall).sum(axis=1).mean())


def read_run(path: Path | str) -> Run:
    """Returns the Run in one file. Raises UnreadableResult."""
    path = Path(path)
    if UNFINISHED_NAME.search(path.name):
        found = _run_or_reason(_read_text, path)
    else:
        found = _read_in_child_process(path)
    if isinstance(found, str):
        raise UnreadableResult(f"{path.name} cannot be read: {found}")
    return found


def read_folder(folder: Path | str) -> tuple[list[Run], list[str]]:
    """Returns the runs of a folder sorted by name, and a message per skipped file.

    A missing folder counts as empty. `folder` may also be a single file.
    """
    folder = Path(folder)
    if folder.is_file():
        files = [folder]
    else:
        files = [path for path in sorted(folder.glob("*.*")) if _is_result(path.name)]
    runs, skipped = [], []
    for path in files:
        try:
            runs.append(read_run(path))
        except UnreadableResult as error:
            skipped.append(str(error))
    return runs, skipped


def _is_result(name: str) -> bool:
    return UNFINISHED_NAME.sub(".h5", name).endswith(".h5")


def _read_in_child_process(path: Path) -> Run | str:
    """Isolates HDF5, which can crash or hang on a damaged file."""
    receiver, sender = multiprocessing.Pipe(duplex=False)
    context = multiprocessing.get_context("fork")
    reader = context.Process(target=lambda: sender.send(_run_or_reason(_read_hdf5, path)), daemon=True)
    reader.start()
    sender.close()
    try:
        if not receiver.poll(READ_TIMEOUT):
            return "it is damaged (HDF5 hangs)"
        return receiver.recv()
    except EOFError:
        return "it is damaged (HDF5 crashes)"
    finally:
        reader.kill()
        reader.join()
        receiver.close()


def _run_or_reason(read, path: Path) -> Run | str:
    try:
        if not path.is_file():
            return "it is not a file"
        if path.stat().st_size == 0:
            return "it is empty"
        return read(path)
    except BlockingIOError:
        return "it is open for writing in another program"
    except KeyError as error:
        return f"it is incomplete: {error}"
    except Exception as error:  # h5py and numpy raise many types on damaged input
        return " ".join(str(error).split()) or type(error).__name__


def _read_hdf5(path: Path) -> Run:
    if not h5py.is_hdf5(path):
        raise ValueError("it is not an HDF5 file")
    with open_hdf5(path, "r") as file:
        attributes = {key: str(value) for key, value in read_attributes(file).items()}
        _check_format(attributes)
        if attributes["status"] != "complete":
            raise ValueError(f"it has the name of a complete run but its status is '{attributes['status']}'")
        recorded = [f"recorded/{name}" for name in file.get("recorded", ())]
        attributes |= {f"{name}/sentence": name.removeprefix("recorded/") for name in recorded}  # unless it has one
        for name in (*GROUPS, *recorded):
            attributes |= {f"{name}/{key}": str(value) for key, value in read_attributes(file[name]).items()}
        return _make_run(path, "complete", attributes, file)


def _read_text(path: Path) -> Run:
    content = path.read_bytes()
    header, _, table = content.decode(errors="replace").partition("\n\n")
    attributes: dict[str, str] = {}
    for line in header.split("\n"):
        key, _, escaped = line.partition("\t")
        attributes[key] = re.sub(r"\\(.)", lambda escape: escape[1].replace("n", "\n"), escaped)
    _check_format(attributes)
    if "\n" not in table:
        raise ValueError("its header is truncated")
    names, *rows, _torn_row = (line.split("\t") for line in table.split("\n"))
    if any(len(row) != len(names) for row in rows):
        raise ValueError("a row has the wrong number of columns")
    if names[-1] == "crc32":  # older files lack it
        _verify_checksums(content)
        names.pop()

    datasets = {"evaluated_workers": np.array(attributes["evaluated_workers"].split(), int)}
    if attributes[HISTOGRAM]:
        datasets[HISTOGRAM] = np.array([counts.split() for counts in attributes[HISTOGRAM].split("\t")], int)
    shapes = _row_shapes(attributes, datasets)
    for index, name in enumerate(names):
        kind, axis = (float, "classes") if name == BY_CLASS else COLUMNS.get(name, RECORDED)
        datasets[name] = np.array([row[index].split() for row in rows], kind).reshape(len(rows), *shapes[axis])
    writer = attributes["pid_space"], int(attributes["pid"]), attributes["started_utc"]
    is_running = path.name.endswith(".running.txt") and writer_may_live(path, *writer)
    return _make_run(path, "running" if is_running else "interrupted", attributes, datasets)


def _verify_checksums(content: bytes) -> None:
    """The last field of a row is the CRC-32 of everything before the first row, followed by the row's other fields."""
    first_row = content.index(b"\n", content.index(b"\n\n") + 2) + 1
    of_header = zlib.crc32(content[:first_row])
    for line in content[first_row:].split(b"\n")[:-1]:
        fields, _, checksum = line.rpartition(b"\t")
        if checksum != b"%08x" % zlib.crc32(fields, of_header):
            raise ValueError("it is damaged (a checksum does not match)")


def _check_format(attributes: dict[str, str]) -> None:
    if "latency_s" in attributes:
        raise ValueError("it is a result of `bench comm`, which must be named on its own")
    if "schema" not in attributes or attributes.get("suite") != "skewbench":
        raise ValueError("it is not a skewbench result")
    if int(attributes["schema"]) != SCHEMA:
        raise ValueError(f"it has schema {attributes['schema']}, but this version reads schema {SCHEMA}")
    if attributes.get("kind") != "train":
        raise ValueError(f"it holds a '{attributes.get('kind', '')}' result, not a training run")


def _row_shapes(attributes: dict[str, str], datasets) -> dict[str, list[int]]:
    return {
        "": [],
        "workers": [int(attributes["config/workers"])],
        "ranks": [int(attributes["environment/ranks"])],
        "evaluated workers": [len(datasets["evaluated_workers"])],
        "classes": [datasets[HISTOGRAM].shape[-1] if HISTOGRAM in datasets else 0],
    }


def _make_run(path: Path, state: str, attributes: dict[str, str], datasets) -> Run:
    """Validates the contents of either format. `attributes` and `datasets` are keyed by HDF5 path."""
    shapes = _row_shapes(attributes, datasets)

    def group(name):
        return {key.split("/")[1]: value for key, value in attributes.items() if key.startswith(f"{name}/")}

    def column(name, kind, axis):
        return _checked(name, datasets[name], kind, [len(datasets["epoch"]), *shapes[axis]])

    run = Run(
        path=path,
        state=state,
        case=attributes["case"],
        verdict=attributes["verdict"],
        reason=attributes.get("reason", ""),
        started=attributes["started_utc"],
        ended=attributes.get("ended_utc", ""),
        host=attributes.get("host", ""),
        pid=int(attributes.get("pid", 0)),
        rows={name: column(name, kind, axis) for name, (kind, axis) in COLUMNS.items()},
        recorded={name: column(f"recorded/{name}", *RECORDED) for name in group("recorded")},
        descriptions=group("recorded"),
        evaluated_workers=datasets["evaluated_workers"][:],
        **{name: group(name) for name in GROUPS},
    )
    if not np.all(np.diff(run.rows["epoch"]) > 0):
        raise ValueError("its epochs are not increasing")
    if HISTOGRAM in datasets:
        run.class_histogram = _checked(HISTOGRAM, datasets[HISTOGRAM], int, [*shapes["workers"], None])
    if EDGES in datasets and "file:" in run.config["topology"]:
        run.file_edges = _checked(EDGES, datasets[EDGES], int, [None, 4])
    if BY_CLASS in datasets:
        run.accuracy_by_class = column(BY_CLASS, float, "classes")
    check_config(run.config, run.case)
    _check_attributes(run)
    # A variant such as ranks=4,mpi=tcp counts like options of the driver.
    variant = re.findall(r"([^,=]+)=?([^,]*)", run.environment.get("variant", ""))
    run.config.update((name, value) for name, value in variant if name not in MAIN_OPTIONS)
    return run


def check_config(config: dict[str, str], case: str) -> None:
    """Raises ValueError unless a run's options include the main ones, and agree with its case string."""
    missing = [name for name in MAIN_OPTIONS if name not in config]
    if missing:
        raise ValueError(f"its options are incomplete: {', '.join(missing)}")
    expected = CASE_START.format_map(config)
    for part in case.split("/")[expected.count("/") + 1 :]:
        name = part.partition("=")[0]
        expected += f"/{name}={config.get(name)}"
    if expected != case:
        raise ValueError(f"its options give {expected}, but its case is {case}")


def _check_attributes(run: Run) -> None:
    """Parses the attributes that are otherwise parsed on first use."""
    for name in ("user_sources", "lowest_loss"):
        try:
            getattr(run, name)
        except (TypeError, ValueError):
            raise ValueError(f"its attribute '{name}' is malformed") from None


def _checked(name: str, dataset, kind: type, shape: list[int | None]) -> np.ndarray:
    """Returns a dataset as an array, if its type, shape and range are right. None in `shape` matches any length."""
    sizes_fit = all(wanted in (None, found) for wanted, found in zip(shape, dataset.shape))
    if len(dataset.shape) != len(shape) or not sizes_fit or not np.can_cast(dataset.dtype, kind, "same_kind"):
        wanted = " x ".join("any" if size is None else str(size) for size in shape)
        raise ValueError(
            f"its dataset '{name}' is {dataset.dtype} of shape {dataset.shape}, not {kind.__name__} of shape {wanted}"
        )
    values = dataset[:].astype(kind)
    if name.startswith("recorded/") or "loss" in name:
        return values
    highest = 1 if "accuracy" in name else np.inf
    impossible = values[(values < 0) | (values > highest)]  # NaN passes: a task without classes has no accuracy
    if impossible.size:
        raise ValueError(f"its dataset '{name}' holds {impossible[0]:g}, outside the range 0 to {highest:g}")
    return values
