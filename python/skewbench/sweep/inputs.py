"""Finds the files that a case reads, and writes its published split and its STL-FW graph if they are missing."""

from __future__ import annotations

import hashlib
import os
import re
from pathlib import Path

from skewbench import Error, atomic_file, paths
from skewbench.file_names import LAUNCH
from skewbench.option_values import group_size
from skewbench.results import input_names
from skewbench.sweep import driver, driver_log

PYTHON_FILES = ("task", "model", "algorithm")  # the options that may name one
DATA_FILES = ("dataset", "topology", "skew", "init", "network", "absence")  # the options that take file:PATH
PUBLISHED_DATASETS = ("fashion_mnist", "cifar10", "cifar100")  # partitions/datasets/dataset_name.cc has their checksums


def driver_options(stated: dict) -> dict:
    """Drops the launch settings, and turns the names of splits, STL-FW and example tasks into files."""
    options = {name: value for name, value in stated.items() if name not in LAUNCH}
    if str(options.get("skew")).lower().startswith("split:"):
        options["skew"] = f"file:{_split_file(options)}"
    if str(options.get("topology")).lower().partition(":")[0] == "stl_fw":
        options["topology"] = f"file:{_stl_fw_file(options)}"
    for name in ("network", "absence"):
        if str(options.get(name)).endswith(".csv"):
            options[name] = "file:" + options[name].removeprefix("file:")
    for name in DATA_FILES:
        prefix, _, file = str(options.get(name)).partition("file:")  # the prefix may be spanning_tree:
        if Path.cwd() != paths.WORK and os.path.isfile(file):  # cases start in WORK
            options[name] = f"{prefix}file:{os.path.abspath(file)}"
    for name in PYTHON_FILES:
        if ".py" not in str(options.get(name)):
            continue
        options[name] = paths.resolve_example(options[name])
        if Path.cwd() != paths.WORK:  # cases start in WORK
            options[name] = os.path.join(Path.cwd(), options[name])
    return options


def _split_file(options: dict) -> Path:
    """Returns the file of the skew "split:NAME", and writes it if it is missing."""
    from skewbench.data import published_splits  # other sweeps need neither NumPy nor h5py

    name = options["skew"].lower().removeprefix("split:")
    if not {"dataset", "seed", "workers"} <= set(options):
        raise Error(f"the skew split:{name} needs a sweep file that states 'dataset', 'seed' and 'workers'")
    dataset = str(options["dataset"]).lower().partition("@")[0]
    try:
        workers, seed = int(str(options["workers"])), int(str(options["seed"]))
        path = paths.WORK / f"results/splits/{dataset}/n{workers}" / input_names.split_file(name, seed)
        if not path.exists():
            # Several jobs may read the sweep at once. They write the same split.
            published_splits.write(path, name, dataset, workers, seed, options.get("data"), overwrite=True)
    except (Error, ValueError, OSError) as error:
        raise Error(driver_log.with_sweep_options(f"split:{name} cannot be made: {error}")) from None
    return path


def _stl_fw_file(options: dict) -> Path:
    """Returns the file of the topology "stl_fw:DEGREE" for a case's own split, and writes it if it is missing."""
    from skewbench.data.graphs import (
        edge_list,  # other sweeps need no NumPy
        stl_fw,  # other sweeps need no NumPy
    )

    topology = options["topology"]
    degree = topology.partition(":")[2]
    if not re.fullmatch("[1-9][0-9]*", degree):
        raise Error(f"the topology {topology} needs a degree of at least 1, as in stl_fw:3")
    if "task" in options:
        raise Error(f"the topology {topology} needs a dataset of the suite, not the task {options['task']}")
    if group_size(str(options.get("algorithm"))) > 1:
        raise Error(f"the topology {topology} links workers, but {options['algorithm']} needs a graph of its groups")
    split = {name: options[name] for name in stl_fw.SPLIT_OPTIONS if name in options}
    (resolved,) = driver.resolve([split])
    if isinstance(resolved, Error):
        raise Error(f"{topology} cannot be made: {resolved}")
    folder = paths.WORK / "results/splits/graphs" / hashlib.sha256(os.fsencode(resolved.case)).hexdigest()[:16]
    path = folder / input_names.stl_fw_file(int(degree), int(resolved.config["seed"]))
    if path.exists():
        return path
    with_defaults = {name: resolved.config[name] for name in stl_fw.SPLIT_OPTIONS if name != "data"} | split
    try:
        text = edge_list.format_weights(stl_fw.mixing_matrix(stl_fw.class_counts(with_defaults), int(degree)))
    except Error as error:
        raise Error(f"{topology} cannot be made for {' '.join(driver.arguments(split))}: {error}") from None
    atomic_file.write_text(path, text, overwrite=True)  # several jobs may read the sweep at once
    return path
