"""Writes the known answers of results/answers.md: make answers

Runs every algorithm and method of `train --list` on the problem in results/answers.json. Writes the models to answers.csv, and the
settings and mixing matrices back to answers.json.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import h5py
import numpy as np

from skewbench.jobs.run import launch
from skewbench.paths import ROOT

RESULTS = ROOT / "results"
STEPS = 20
COMMON = {"lr": "0.05", "weight-decay": "0"}
SHORT_PERIOD = "4"  # replaces the default of every parameter called `every`
# Further cases, and replacements for those whose defaults would leave a part of the rule unused.
CASES = {
    "d_psgd with Adam": "d_psgd --optimizer adam --weight-decay 0.1",
    "d_psgd with AdamW": "d_psgd --optimizer adamw --weight-decay 0.1",
    "d_psgd on Base-2": "d_psgd --topology base",
    "dgc": "dgc --lr 0.01",  # it sums the updates, as gaia does
    "dgc official": "dgc:form=official,share=0.3 --weight-decay 0.1",
    "diloco": "diloco --optimizer adamw --weight-decay 0.1",
    "dpa": "dpa:a_start=0.5,a_end=0.01,a_epochs=20,b_epochs=3 --momentum 0.95 --lr 0.1 --lr-schedule ramp:5",
    "fedavg by epochs": "fedavg:epochs=4,momentum=reset --momentum 0",
    "FedNova": "fedavg:epochs=4,momentum=reset,nova=on --momentum 0",
    "FedNova with momentum": "fedavg:epochs=4,momentum=reset,nova=on --momentum-kind heavy_ball",
    "FedProx": "fedavg:mu=0.5 --momentum 0",
    "gaia": "gaia --lr 0.01",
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
}
SETTINGS = ("lr", "lr-schedule", "optimizer", "momentum", "momentum-kind", "weight-decay", "codec", "stream")


def typed(text):
    """Returns a number if the text is one, otherwise the text."""
    try:
        return json.loads(text)
    except ValueError:
        return text


class Driver:
    """Runs build/bin/train with options given as {name: text}."""

    def __init__(self, build):
        self.program, self.environment = Path(build) / "bin/train", launch.environment()
        self.listed = [line.split("\t") for line in self.run({}, "--list").splitlines()]

    def run(self, options, *flags):
        """Returns the output. Raises RuntimeError with the driver's message if it fails."""
        words = [word for name, value in options.items() for word in (f"--{name}", str(value))]
        done = subprocess.run(
            [self.program, *words, *flags], env=self.environment, capture_output=True, text=True, timeout=200
        )
        if done.returncode:
            raise RuntimeError(f"train {' '.join(words)}: {done.stderr.strip() or done.stdout.strip()}")
        return done.stdout

    def defaults(self, kind, prefix=""):
        """Returns {name: default} of the options, or of the parameters whose names start with `prefix`."""
        return {
            name[len(prefix) :]: found[1]
            for of, name, text in self.listed
            if of == kind and name.startswith(prefix) and (found := re.search(r"\(default: (.*?)(, in .*)?\)$", text))
        }

    def cases(self):
        """Returns {method: what follows --algorithm}."""
        cases = {name: name for kind, name, _ in self.listed if kind == "algorithm"}
        cases |= {
            name: re.match(r"--algorithm ([^(]*)", text)[1] for kind, name, text in self.listed if kind == "method"
        }
        return dict(sorted((cases | CASES).items(), key=lambda case: case[0].lower()))

    def train(self, problem, options):
        """Returns the models after each step, [STEPS, n, d], and the edges as rows of phase, lane, from and to (none for complete)."""
        with tempfile.TemporaryDirectory() as folder:
            with h5py.File(f"{folder}/problem.h5", "w") as file:
                file.update({name: np.array(values, float) for name, values in problem.items()})
            self.run(
                options
                | {
                    "dataset": f"file:{folder}/problem.h5",
                    "model": "quadratics",
                    "workers": len(problem["b"]),
                    "epochs": STEPS,
                    "eval-every": STEPS,
                    "out": f"{folder}/run.h5",
                },
                "--trajectory",
            )
            with h5py.File(f"{folder}/run.h5") as file:
                return file["trajectory"][1:], file["topology/edges"][()]


def mixing_matrices(driver, n, graph):
    """Returns one period of the matrices that the driver applies. Each local step lands on a unit vector, so the models are W itself."""
    topology, weights = graph.split()
    x, edges = driver.train(
        {"A": [np.eye(n)] * n, "b": np.eye(n), "x0": np.zeros(n)},
        {"algorithm": "d_psgd", "topology": topology, "weights": weights, "lr": 1, "momentum": 0, "weight-decay": 0},
    )
    if edges[:, 1].any():
        raise RuntimeError(f"{topology} splits a model over several graphs; choose another topology in CASES")
    return (x[: edges[:, 0].max(initial=0) + 1].round(14) + 0.0).tolist()


def run_case(driver, problem, case):
    """Returns the settings, with all defaults spelled out, and the models. Returns None for an algorithm that needs images."""
    algorithm, *words = case.split()
    name, _, given = algorithm.partition(":")
    given, defaults = (
        dict(pair.split("=") for pair in given.split(",") if pair),
        driver.defaults("parameter", f"{name}:"),
    )
    if "over" in defaults:
        defaults |= driver.defaults("parameter", f"{(defaults | given)['over']}:")
    if "every" in defaults and "epochs" not in given:
        given["every"] = SHORT_PERIOD
    options = COMMON | {option[2:]: value for option, value in zip(words[::2], words[1::2])}
    options["algorithm"] = f"{name}:{','.join(map('='.join, given.items()))}".rstrip(":")
    while True:
        try:
            x, _ = driver.train(problem, options)
            break
        except RuntimeError as error:
            if "works on images" in str(error):
                return None
            if "topology" in options or not (suggested := re.search(r"try --topology (\w+)", str(error))):
                raise
            options["topology"] = suggested[1]
    shown, options = dict.fromkeys([*SETTINGS, *options]), driver.defaults("option") | options
    settings = {
        option: typed(options[option]) for option in shown if option not in ("algorithm", "topology", "weights")
    }
    parameters = {key: typed(value) for key, value in (defaults | given).items()}
    return {
        "algorithm": name,
        "parameters": parameters,
        "graph": f"{options['topology']} {options['weights']}",
        **settings,
    }, x


def compute(build):
    """Returns the contents of answers.json, and {method: models [STEPS, n, d]}."""
    driver, problem = Driver(build), json.loads((RESULTS / "answers.json").read_text())["problem"]
    cases = driver.cases()
    with ThreadPoolExecutor(4) as pool:  # a run spends most of its time waiting for MPI to start
        runs = {
            name: run
            for name, run in zip(cases, pool.map(lambda case: run_case(driver, problem, case), cases.values()))
            if run
        }
        graphs = sorted({settings["graph"] for settings, _ in runs.values()})
        matrices = dict(zip(graphs, pool.map(lambda graph: mixing_matrices(driver, len(problem["b"]), graph), graphs)))
    methods = {name: settings for name, (settings, _) in runs.items()}
    return {"problem": problem, "graphs": matrices, "methods": methods}, {name: x for name, (_, x) in runs.items()}


def write(description, models):
    """Writes answers.json with one entry per line, and answers.csv with one step per line."""
    sections = [
        f' "{name}": {{\n' + ",\n".join(f'  "{key}": {json.dumps(value)}' for key, value in section.items()) + "\n }"
        for name, section in description.items()
    ]
    (RESULTS / "answers.json").write_text("{\n" + ",\n".join(sections) + "\n}\n")
    rows = [["method", "step", *(f"x{i}_{k}" for i, k in np.ndindex(np.shape(description["problem"]["b"])))]]
    for name, steps in models.items():
        rows += [
            [name, str(step), *(str(round(value, 9)) for value in x.ravel().tolist())]
            for step, x in enumerate(steps, start=1)
        ]
    (RESULTS / "answers.csv").write_text("".join(",".join(row) + "\n" for row in rows))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default="build", help="the build folder [build]")
    try:
        description, models = compute(parser.parse_args().build)
    except (RuntimeError, OSError) as error:
        sys.exit(f"answers: {error}")
    write(description, models)
    print(f"results/answers.csv: {STEPS} steps of {len(models)} methods")


if __name__ == "__main__":
    main()
