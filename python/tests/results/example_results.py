"""Writes example result files with chosen values, for the tests in this folder."""

import datetime
import os
import socket
from pathlib import Path

import h5py
import numpy as np

from skewbench.file_names import LAUNCH, variant
from skewbench.results import liveness
from skewbench.results.outcome import CHOSEN_BY_CASE
from skewbench.sweep.case import Case

DEFAULTS = {
    "dataset": "fashion_mnist",
    "data": "",
    "model": "lenet",
    "norm": "group",
    "workers": "16",
    "topology": "ring",
    "weights": "metropolis",
    "skew": "iid",
    "algorithm": "d_psgd",
    "lr": "0.05",
    "lr-schedule": "constant",
    "momentum": "0.9",
    "weight-decay": "0.0001",
    "batch": "32",
    "epochs": "3",
    "seed": "1",
    "device": "host",
    "kernels": "auto",
    "eval-every": "1",
    "eval-samples": "2000",
    "eval-workers": "64",
    "running-stats": "local",
    "augment": "none",
    "network": "none",
    "mean-route": "fastest",
}
POSITIONAL = ("dataset", "model", "norm", "topology", "workers", "skew", "algorithm", "seed")
BUILD = "0123456789abcdef"


def case_string(options):
    o = {**DEFAULTS, **options}
    more = "".join(
        f"/{key}={o[key]}"
        for key in sorted(o)
        if key not in (*POSITIONAL, *LAUNCH) and o[key] != (CHOSEN_BY_CASE | DEFAULTS).get(key)
    )
    return (
        f"train:{o['dataset']}/{o['model']}/{o['norm']}/{o['topology']}/n{o['workers']}/{o['skew']}/{o['algorithm']}"
        f"/seed{o['seed']}{more}"
    )


def write_example(
    folder,
    options=None,
    *,
    accuracy,
    average=None,
    verdict="PASSED",
    state="complete",
    oversubscribed="no",
    warning=None,
    payload_per_step=1000,
    seconds_per_row=10.0,
    evaluation_seconds=2.0,
    histogram=None,
    pid=None,
    ranks=2,
    consensus=None,
    loss_of_average=None,
    lowest_loss=None,
    started=None,
    build=BUILD,
    payload=None,
    recorded=None,
    old_clock=False,
    mean_route=None,
    by_class=None,
    edges=None,
    stated=("lr",),
):
    """Writes one file into `folder` and returns its path.

    `accuracy` holds fractions, [evaluations, evaluated workers], from epoch 0. Top-5 errors are half of top-1 errors.
    An epoch has 10 steps and takes i + 1 simulated seconds on worker i. The last two rows use the full test set.
    Each worker sends `payload_per_step` bytes per step, unless `payload` gives cumulative bytes, [rows, workers].
    `recorded` is {name: (description, values [rows, workers])}. `state` is complete, running or interrupted.
    `by_class` is the accuracy [rows, 10]; without it, the file is like an older one.
    `options` may include ranks, nodes and mpi as well as driver options. Its command line names those `stated`.
    """
    config = {**DEFAULTS, **(options or {})}
    if old_clock:
        del config["network"], config["mean-route"]
    accuracy = np.asarray(accuracy, dtype=np.float64)
    evaluations, evaluated = accuracy.shape
    workers = int(config["workers"])
    epoch = np.arange(evaluations, dtype=np.float64)
    step = (10 * epoch).astype(np.int64)
    average = accuracy.mean(axis=1) if average is None else np.asarray(average, dtype=np.float64)
    full = np.array([evaluations - 1 - row < 2 and row > 0 for row in range(evaluations)], dtype=np.uint8)
    per_rank = np.ones((1, ranks))
    started = started or datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
    rows = {
        "epoch": epoch,
        "step": step,
        "samples": step * 32 * workers,
        "train_loss": np.where(epoch == 0, np.nan, 2.3 * np.exp(-epoch)),
        "evaluated_samples": np.where(full == 1, 10000, 2000),
        "full": full,
        "loss": 1 - accuracy,
        "accuracy": accuracy,
        "accuracy_top5": (1 + accuracy) / 2,
        "loss_of_average": 1 - average if loss_of_average is None else np.asarray(loss_of_average, dtype=np.float64),
        "accuracy_of_average": average,
        "consensus_distance": np.full(evaluations, 0.5)
        if consensus is None
        else np.asarray(consensus, dtype=np.float64),
        "payload_bytes": np.tile(step[:, None] * payload_per_step, (1, workers))
        if payload is None
        else np.asarray(payload),
        "wire_bytes": np.tile(step[:, None] * payload_per_step // 2, (1, workers)),
        "seconds_total": epoch * seconds_per_row,
    }
    for name, share in (("compute", 0.6), ("exchange", 0.1), ("wait", 0.05), ("mix", 0.05)):
        rows[f"seconds_{name}"] = share * epoch[:, None] * seconds_per_row * per_rank
    rows["seconds_evaluation"] = evaluation_seconds * epoch[:, None] * per_rank
    rows["seconds_evaluation"][:, 1:] /= 2  # rank 0 evaluates longest
    recorded = {
        "virtual_seconds": ("simulated time (s)", np.outer(epoch, 1.0 + np.arange(workers))),
        **(recorded or {}),
    }
    rows |= {f"recorded/{name}": np.asarray(values, dtype=np.float64) for name, (_, values) in recorded.items()}
    if by_class is not None:
        rows["accuracy_by_class"] = np.asarray(by_class, dtype=np.float64)
    if edges is not None:
        rows["topology/edges"] = np.asarray(edges, dtype=np.int32)
    if histogram is None:
        histogram = np.full((workers, 10), 60000 // (10 * workers), dtype=np.int64)

    case = case_string(config)
    suffix = {"complete": ".h5", "running": ".running.txt", "interrupted": ".interrupted-1.txt"}[state]
    path = Path(folder) / (Case(case, {}, config).stem + suffix)
    path.parent.mkdir(parents=True, exist_ok=True)
    done = state == "complete"
    groups = {
        "config": {name: value for name, value in config.items() if name not in LAUNCH},
        "environment": {
            "git_revision": "0123abc",
            "git_dirty": "no",
            "cpu": "a CPU",
            "cores": "2",
            "ranks": str(ranks),
            "oversubscribed": oversubscribed,
            "mpi": "an MPI",
            "onednn": "2.6.3",
            "hdf5": "1.10.8",
            "compiler": "g++ 12",
            "instruction_set": "AVX-512",
            "argv": " ".join(["train --case", case, *(f"--{name} {config[name]}" for name in stated)]),
            "build": build,
            "warning": warning or None,
            "variant": variant(config) or None,
        },
        "topology": {
            "name": config["topology"],
            "workers": config["workers"],
            "period": "1",
            "mean_route": mean_route,
            "lanes": "1",
            "diameter": "8",
            "max_degree": "2",
            "spectral_gap": "0.0507",
            "smallest_eigenvalue": "-0.333333",
        },
        "model": {
            "parameters": "79510",
            "vector_length": "79600",
            "flops_per_sample": "47700000",
            "lowest_loss": lowest_loss,
        },
    }
    attributes = {
        "schema": 3,
        "suite": "skewbench",
        "kind": "train",
        "case": case,
        "status": "complete" if done else "running",
        "verdict": verdict if done else "NOT_VERIFIED",
        "reason": "",
        "started_utc": started,
        "ended_utc": "2024-05-01T10:01:00Z" if done else "",
        "host": socket.gethostname(),
        "pid_space": liveness.pid_space(),
        "pid": os.getpid() if pid is None else pid,
        **{
            f"{group}/{key}": str(value)
            for group in groups
            for key, value in groups[group].items()
            if value is not None
        },
        **{f"recorded/{name}/sentence": sentence for name, (sentence, _) in recorded.items()},
    }
    (_write_hdf5 if done else _write_text)(path, attributes, np.arange(evaluated, dtype=np.int32), histogram, rows)
    return path


def _write_hdf5(path, attributes, evaluated_workers, histogram, rows):
    with h5py.File(path, "w", libver="latest") as file:
        file.update({"evaluated_workers": evaluated_workers, "partition/class_histogram": histogram, **rows})
        for key, value in attributes.items():
            parent, name = os.path.split(f"/{key}")
            (file[parent] if parent in file else file.create_group(parent)).attrs[name] = value


def _write_text(path, attributes, evaluated_workers, histogram, rows):
    def fields(*arrays):
        return "\t".join(" ".join(map(str, np.ravel(values))) for values in arrays)

    header = attributes | {
        "evaluated_workers": fields(evaluated_workers),
        "partition/class_histogram": fields(*histogram),
    }
    lines = [f"{key}\t{value}".replace("\\", r"\\").replace("\n", r"\n") for key, value in header.items()]
    path.write_text("\n".join([*lines, "", "\t".join(rows), *map(fields, *rows.values()), ""]), encoding="utf-8")
