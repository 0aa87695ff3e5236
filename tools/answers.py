"""Writes the known answers of results/answers.md: `make answers`.

Runs every algorithm and method of `train --list` on the problem in results/answers.json. Writes the models to
answers.csv, and the settings and mixing matrices back to answers.json.
"""

from __future__ import annotations

import functools
import json
import re
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import click
import h5py
import numpy as np

from skewbench import Error
from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch
from skewbench.paths import ROOT, program

RESULTS = ROOT / "results"
STEPS = 20
COMMON = {"lr": "0.05", "weight-decay": "0"}
SHORT_PERIOD = "4"  # replaces the default of every parameter called `every`, unless it is 1
# Further cases, and replacements for those whose defaults would leave a part of the rule unused.
CASES = {
    "d_psgd with Adam": "d_psgd --optimizer adam --weight-decay 0.1",
    "d_psgd with AdamW": "d_psgd --optimizer adamw --weight-decay 0.1",
    "d_psgd on Base-2": "d_psgd --topology base",
    "d_psgd with clipping": "d_psgd --clip-norm 1 --weight-decay 0.1",
    "d_psgd with cosine": "d_psgd --lr-schedule warmup:4,cosine",
    "d_psgd with local steps": "d_psgd:every=3 --topology exponential_one_peer",
    "dgc": "dgc --lr 0.01",  # it sums the updates, as gaia does
    "dgc official": "dgc:form=official,share=0.3 --weight-decay 0.1",
    "diloco": "diloco --optimizer adamw --weight-decay 0.1",
    "dpa": "dpa:a_start=0.5,a_end=0.01,a_epochs=20,b_epochs=3 --momentum 0.95 --lr 0.1 --lr-schedule ramp:5",
    "fedavg by epochs": "fedavg:epochs=4,momentum=reset --momentum 0",
    "fedbuff": "fedbuff:buffer=3 --sample-time 1,1.41,1.73,2.23,3.14 --latency 0",
    "FedNova": "fedavg:epochs=4,momentum=reset,nova=on --momentum 0",
    "FedNova with momentum": "fedavg:epochs=4,momentum=reset,nova=on --momentum-kind heavy_ball",
    "FedProx": "fedavg:mu=0.5 --momentum 0",
    "gaia": "gaia --lr 0.01",
    "local_relaysgd": "local_relaysgd:every=2,outer_rate=2 --topology binary_tree --codec sign",
    "push-sum": "sgp:exchanges=1 --topology binary_tree",  # unequal degrees move its weights away from 1
    "qg_gutm": "qg_gutm:mu=0.05",
    "qg_gutm without tracking": "qg_gutm:mu=0",  # "QG-DSGDm" in DPA's table
    "relaysgd": "relaysgd --topology binary_tree",  # on a ring it would use only the chain inside
    "relaysgd_grad": "relaysgd_grad --topology binary_tree",
    "RelaySum": "relaysgd --topology chain",  # one matrix cannot describe two trees
    "scadles": "scadles --stream 8,16,24,32,40",
    "scaffold": "scaffold --momentum 0",
    "sgp": "sgp:offsets=intended --topology exponential_one_peer",
    "skewscout": "skewscout:travel=4 --lr 0.01",
    "streaming_diloco": "streaming_diloco:fragments=2,alpha=0.5",
}
SETTINGS = ("lr", "lr-schedule", "optimizer", "momentum", "momentum-kind", "weight-decay", "codec", "stream")


@dataclass
class Trajectory:
    """What the driver records of one run."""

    models: np.ndarray  # [STEPS, workers, dimensions], after each step
    edges: np.ndarray  # rows of phase, lane, from and to; none for the complete graph
    topology: str  # the driver chooses one if none is named


@dataclass
class Answer:
    """The settings of a method, with all defaults spelled out, and its models [STEPS, workers, dimensions]."""

    settings: dict
    models: np.ndarray


def run_driver(*arguments: str) -> str:
    """Returns the driver's output. Raises Error with its message if it fails."""
    return launch.output(program("train"), *arguments, env=launch.environment(), timeout=200)


@functools.cache
def listed(kind: str) -> dict[str, str]:
    """Returns {name: description} of one kind of `train --list`."""
    rows = [line.split("\t") for line in run_driver("--list").splitlines()]
    return {name: description for row_kind, name, description in rows if row_kind == kind}


def defaults(kind: str, prefix: str = "") -> dict[str, str]:
    """Returns the defaults of the options, or of the parameters whose names start with `prefix`."""
    values = {}
    for name, description in listed(kind).items():
        default = re.search(r"\(default: (.*?)(, in .*)?\)$", description)
        if default and name.startswith(prefix):
            values[name.removeprefix(prefix)] = default[1]
    return values


def all_cases() -> dict[str, str]:
    """Returns {method: what follows --algorithm}, sorted by name."""
    cases = {name: name for name in listed("algorithm")}
    for name, description in listed("method").items():
        cases[name] = description.removeprefix("--algorithm ").partition("(")[0]
    cases.update(CASES)
    return {name: cases[name] for name in sorted(cases, key=str.lower)}


def train(problem: dict, options: dict) -> Trajectory:
    """Trains on the quadratics of `problem`, which has the arrays A, b and x0."""
    with tempfile.TemporaryDirectory() as folder:
        with h5py.File(f"{folder}/problem.h5", "w") as file:
            for name, values in problem.items():
                file[name] = np.array(values, float)
        options = {
            "weights": "metropolis",
            "last-round": "open",  # every step follows the method's rule
            **options,
            "dataset": f"file:{folder}/problem.h5",
            "model": "quadratics",
            "workers": len(problem["b"]),
            "epochs": STEPS,
            "eval-every": STEPS,
            "out": f"{folder}/run.h5",
        }
        arguments = ["--trajectory"]
        for name, value in options.items():
            arguments += [f"--{name}", str(value)]
        run_driver(*arguments)
        with h5py.File(f"{folder}/run.h5") as file:
            return Trajectory(
                file["trajectory"][1:], file["topology/edges"][()], read_attributes(file["config"])["topology"]
            )


def mixing_matrices(workers: int, graph: str) -> list:
    """Returns one period of the matrices that the driver applies for "TOPOLOGY WEIGHTS"."""
    topology, weights = graph.split()
    # Each local step lands on a unit vector, so the models after mixing are the matrix itself.
    problem = {"A": [np.eye(workers)] * workers, "b": np.eye(workers), "x0": np.zeros(workers)}
    plain_gossip = {"algorithm": "d_psgd", "lr": 1, "momentum": 0, "weight-decay": 0}
    trajectory = train(problem, {**plain_gossip, "topology": topology, "weights": weights})
    phases, lanes = trajectory.edges[:, 0], trajectory.edges[:, 1]
    if lanes.any():
        raise Error(f"{topology} splits a model over several graphs; choose another topology in CASES")
    period = phases.max(initial=0) + 1
    return (trajectory.models[:period].round(14) + 0.0).tolist()  # adding zero turns -0.0 into 0.0


def parse_value(text: str) -> float | str:
    """Returns a number if the text is one, otherwise the text."""
    try:
        return json.loads(text)
    except ValueError:
        return text


def parameter_defaults(algorithm: str, given: dict[str, str]) -> dict[str, str]:
    """Returns the defaults of an algorithm, and those of the algorithm that it runs over."""
    values = defaults("parameter", f"{algorithm}:")
    if "over" in values:
        inner_algorithm = given.get("over", values["over"])
        values.update(defaults("parameter", f"{inner_algorithm}:"))
    return values


def run_case(problem: dict, case: str) -> Answer | None:
    """Runs "ALGORITHM:PARAMETERS OPTIONS". Returns None for an algorithm that needs images or our random numbers."""
    specification, *words = case.split()
    algorithm, _, pairs = specification.partition(":")
    if algorithm == "ad_psgd":
        return None
    given = dict(pair.split("=") for pair in pairs.split(",") if pair)
    parameters = parameter_defaults(algorithm, given)
    if parameters.get("every", "1") != "1" and "epochs" not in given:
        given["every"] = SHORT_PERIOD
    parameters.update(given)

    options = dict(COMMON)
    for option, value in zip(words[::2], words[1::2]):
        options[option.removeprefix("--")] = value
    pairs = ",".join(f"{name}={value}" for name, value in given.items())
    options["algorithm"] = f"{algorithm}:{pairs}" if pairs else algorithm
    try:
        trajectory = train(problem, options)
    except Error as error:
        if "works on images" in str(error):
            return None
        raise
    if trajectory.topology != "none":  # which has no mixing matrix to show
        options["topology"] = trajectory.topology
    return Answer(describe(algorithm, parameters, options), trajectory.models)


def describe(algorithm: str, parameters: dict[str, str], options: dict[str, str]) -> dict:
    """Returns a method's entry in answers.json."""
    values = {**defaults("option"), **options}
    settings: dict[str, object] = {
        "algorithm": algorithm,
        "parameters": {name: parse_value(value) for name, value in parameters.items()},
        "graph": f"{values['topology']} {values['weights']}",
    }
    for name in (*SETTINGS, *options):
        if name not in ("algorithm", "topology", "weights"):
            settings[name] = parse_value(values[name])
    return settings


def compute() -> tuple[dict, dict[str, np.ndarray]]:
    """Returns the contents of answers.json, and {method: models [STEPS, workers, dimensions]}."""
    problem = json.loads((RESULTS / "answers.json").read_text())["problem"]
    workers = len(problem["b"])
    cases = all_cases()
    with ThreadPoolExecutor(4) as pool:  # a run spends most of its time waiting for MPI to start
        results = pool.map(functools.partial(run_case, problem), cases.values())
        answers = {name: answer for name, answer in zip(cases, results) if answer}
        graphs = sorted({answer.settings["graph"] for answer in answers.values()})
        matrices = pool.map(functools.partial(mixing_matrices, workers), graphs)
    description = {
        "problem": problem,
        "graphs": dict(zip(graphs, matrices)),
        "methods": {name: answer.settings for name, answer in answers.items()},
    }
    return description, {name: answer.models for name, answer in answers.items()}


def write_json(description: dict) -> None:
    """Writes answers.json with one entry per line."""
    sections = []
    for name, section in description.items():
        entries = ",\n".join(f'  "{key}": {json.dumps(value)}' for key, value in section.items())
        sections.append(f' "{name}": {{\n{entries}\n }}')
    (RESULTS / "answers.json").write_text("{\n" + ",\n".join(sections) + "\n}\n")


def write_csv(models: dict[str, np.ndarray], shape: tuple[int, ...]) -> None:
    """Writes answers.csv with one step per line. `shape` is (workers, dimensions)."""
    columns = [f"x{worker}_{dimension}" for worker, dimension in np.ndindex(shape)]
    lines = [",".join(["method", "step", *columns])]
    for name, steps in models.items():
        for step, values in enumerate(steps, start=1):
            cells = [str(round(value, 9)) for value in values.ravel().tolist()]
            lines.append(",".join([name, str(step), *cells]))
    (RESULTS / "answers.csv").write_text("\n".join(lines) + "\n")


@click.command()
def main() -> None:
    """Rewrite results/answers.csv and results/answers.json."""
    try:
        description, models = compute()
    except Error as error:
        raise click.ClickException(str(error)) from None
    write_json(description)
    write_csv(models, np.shape(description["problem"]["b"]))
    click.echo(f"results/answers.csv: {STEPS} steps of {len(models)} methods")


if __name__ == "__main__":
    main()
