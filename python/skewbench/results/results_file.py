"""Reads a result file (docs/schema.md) into a Run: HDF5 for a complete run, text for an unfinished one.

Any defect in a file raises UnreadableResult, so that callers can skip the file, report it and still print a table.
"""

from __future__ import annotations

import collections
import contextlib
import multiprocessing
import re
import zlib
from pathlib import Path

import h5py
import numpy as np

from skewbench import Error
from skewbench.hdf5_file import open_datasets, open_hdf5, read_attributes
from skewbench.results.liveness import writer_may_live
from skewbench.results.run import COLUMNS, Run

SCHEMA = 3
READ_TIMEOUT = 60.0  # seconds; a normal read takes a few thousandths
UNFINISHED_NAME = re.compile(r"\.(running|interrupted-\d+)\.txt$")
RECORDED = (float, "workers")  # the same for every dataset in the group `recorded`
GROUPS = ("config", "environment", "topology", "model")
MAIN_OPTIONS = ("dataset", "model", "norm", "topology", "workers", "skew", "algorithm", "seed", "lr", "batch", "epochs")
CASE_START = "train:{dataset}/{model}/{norm}/{topology}/n{workers}/{skew}/{algorithm}/seed{seed}"
HISTOGRAM = "partition/class_histogram"
EDGES = "topology/edges"
BY_CLASS = "accuracy_by_class"  # [E, classes]. Older files lack it, so it is not among the COLUMNS, which digests cover


class UnreadableResult(Error):
    """The message is one line with the file name and the reason."""


def read_run(path: Path | str) -> Run:
    """Returns the Run in one file. Raises UnreadableResult."""
    (found,) = read_runs([Path(path)])
    if isinstance(found, UnreadableResult):
        raise found
    return found


def read_runs(files: list[Path]) -> list[Run | UnreadableResult]:
    """Returns the Run in each file, or the reason why it has none. This is much faster than read_run() for each."""
    found = {path: _run_or_reason(_read_text, path) for path in files if UNFINISHED_NAME.search(path.name)}
    pending = [path for path in dict.fromkeys(files) if path not in found]
    while pending:
        answers = _read_in_child_process(pending)
        found.update(zip(pending, answers))
        del pending[: len(answers)]
    return [
        UnreadableResult(f"{path.name} cannot be read: {answer}") if isinstance(answer := found[path], str) else answer
        for path in files
    ]


def read_folder(folder: Path | str) -> tuple[list[Run], list[str]]:
    """Returns the runs of a folder sorted by name, and a message per skipped file.

    A missing folder counts as empty. `folder` may also be a single file.
    """
    folder = Path(folder)
    if folder.is_file():
        files = [folder]
    else:
        files = [path for path in sorted(folder.glob("*.*")) if _is_result(path.name)]
    found = read_runs(files)
    return [run for run in found if isinstance(run, Run)], [str(error) for error in found if not isinstance(error, Run)]


def _is_result(name: str) -> bool:
    return UNFINISHED_NAME.sub(".h5", name).endswith(".h5")


def _read_in_child_process(files: list[Path]) -> list[Run | str]:
    """Isolates HDF5, which can crash or hang on a damaged file. Answers for at least the first of the files.

    A damaged file may also corrupt the process. So no answer after a failure counts, and a crash is blamed on a file
    only if it was the first.
    """
    receiver, sender = multiprocessing.Pipe(duplex=False)

    def send_answers() -> None:
        receiver.close()  # so that it ends if its parent is killed
        with contextlib.suppress(BrokenPipeError):
            for path in files:
                sender.send(_run_or_reason(_read_hdf5, path))

    reader = multiprocessing.get_context("fork").Process(target=send_answers, daemon=True)
    reader.start()
    sender.close()
    answers: list[Run | str] = []
    try:
        for _ in files:
            answers.append(receiver.recv() if receiver.poll(READ_TIMEOUT) else "it is damaged (HDF5 hangs)")
            if isinstance(answers[-1], str):
                break
    except (EOFError, OSError):
        return answers or ["it is damaged (HDF5 crashes)"]
    finally:
        reader.kill()
        reader.join()
        receiver.close()
    return answers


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
        return _read_groups(path, file["/"])  # closing is faster once the objects of that function are gone


def _read_groups(path: Path, root: h5py.Group) -> Run:
    datasets = open_datasets(root)
    attributes = {key: str(value) for key, value in read_attributes(root, datasets).items()}
    _check_format(attributes)
    if attributes["status"] != "complete":
        raise ValueError(f"it has the name of a complete run but its status is '{attributes['status']}'")
    for name in GROUPS:
        group = root[name]
        members = open_datasets(group)
        datasets |= {f"{name}/{key}": dataset for key, dataset in members.items()}
        attributes |= {f"{name}/{key}": str(value) for key, value in read_attributes(group, members).items()}
    for name in ("partition", "recorded"):
        if root.id.links.exists(name.encode()):
            datasets |= {f"{name}/{key}": dataset for key, dataset in open_datasets(root[name]).items()}
    for name in root.get("recorded", ()):  # in the file's order
        description = read_attributes(h5py.Dataset(datasets[f"recorded/{name}"].id)).get("sentence", name)
        attributes[f"recorded/{name}/sentence"] = str(description)
    return _make_run(path, "complete", attributes, datasets)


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
        "evaluated workers": [datasets["evaluated_workers"].shape[0]],
        "classes": [datasets[HISTOGRAM].shape[-1] if HISTOGRAM in datasets else 0],
    }


def _make_run(path: Path, state: str, attributes: dict[str, str], datasets) -> Run:
    """Validates the contents of either format. `attributes` and `datasets` are keyed by HDF5 path."""
    shapes = _row_shapes(attributes, datasets)

    groups: dict[str, dict[str, str]] = collections.defaultdict(dict)
    for key, value in attributes.items():
        group, *names = key.split("/")
        if names:
            groups[group][names[0]] = value

    def column(name, kind, axis):
        return _checked(name, datasets[name], kind, [datasets["epoch"].shape[0], *shapes[axis]])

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
        recorded={name: column(f"recorded/{name}", *RECORDED) for name in groups["recorded"]},
        descriptions=groups["recorded"],
        evaluated_workers=_checked("evaluated_workers", datasets["evaluated_workers"], int, [None]),
        config=groups["config"],
        environment=groups["environment"],
        topology=groups["topology"],
        model=groups["model"],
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
    values = dataset.astype(kind)
    if name.startswith("recorded/") or "loss" in name:
        return values
    highest = 1 if "accuracy" in name else np.inf
    # NaN passes: a task without classes has no accuracy.
    impossible = values[(values < 0) | (values > highest) if highest == 1 else values < 0]
    if impossible.size:
        raise ValueError(f"its dataset '{name}' holds {impossible[0]:g}, outside the range 0 to {highest:g}")
    return values
