"""Measures what results/summaries/communication.md shows, and writes its record. Needs root for the four hosts, and about two minutes.

build/venv/bin/python -m skewbench.jobs.measure.record_communication
"""

import argparse
import csv
import json
import sys
import tempfile
from pathlib import Path

import numpy as np

from skewbench import Error
from skewbench.analysis.comm import communication
from skewbench.analysis.runs import results_file
from skewbench.jobs.measure import hosts
from skewbench.jobs.run import launch

EAGER_LIMIT = 1_100_000  # bytes; with Open MPI's default, the two directions of a TCP link take turns
CODECS = [
    "--operations",
    "gossip,gossip:qsgd,gossip:ternary,gossip:sign,gossip:top_k,gossip:random_k",
    "--sizes",
    "4MB",
    "--seconds",
    "3",
]
SCHEMES = {"d_psgd": "ring", "relaysgd": "double_binary_trees", "all_reduce_sgd": "complete"}
WORKERS = (4, 16, 64, 256, 1024, 4096)
TRAINING = [
    "--dataset",
    "synthetic:8x8x1,10,32768,100",
    "--model",
    "logistic",
    "--batch",
    "8",
    "--epochs",
    "70steps",
    "--eval-every",
    "10steps",
    "--eval-samples",
    "10",
    "--eval-full",
    "0",
    "--eval-workers",
    "4",
]  # 650 parameters


def run(launcher, command, ranks):
    """Runs an MPI program without its output. Raises Error if it fails."""
    words = [str(word) for word in command]
    print(f"{ranks} ranks: {Path(words[0]).name} {' '.join(words[1:-2])}", flush=True)
    code = launch.run(launcher.start(words, ranks), quiet=True)
    if code != 0:
        raise Error(f"{' '.join(words)} ended with exit code {code}")


def circumstances(facts):
    """Returns the columns that describe the program and the machine, from a result's attributes."""
    revision = facts["git_revision"][:7]
    if facts["git_dirty"] == "yes":
        revision += " with changes"
    return {"revision": revision, "cpu": facts["cpu"], "cores": launch.cores(), "mpi": facts["mpi"].partition(",")[0]}


def time_rounds(part, launcher, program, ranks, options):
    """Returns a row of the record for each row of one call of comm_bench."""
    with tempfile.TemporaryDirectory() as folder:
        run(launcher, [program, "--topologies", "ring", *options, "--out", f"{folder}/rows"], ranks)
        facts, *rows = map(json.loads, Path(folder, "rows.jsonl").read_text().splitlines())
    found = []
    for row in rows:
        if row["verdict"] != "PASSED":
            raise Error(f"{row['case']} is {row['verdict']}: {row['reason']}")
        found.append(
            {
                "part": part,
                "operation": row["operation"],
                "transport": row["transport"],
                "workers": row["workers"],
                "ranks": ranks,
                "vector_bytes": row["bytes"],
                "seconds": f"{row['t_p50_s']:.4g}",
                "payload_bytes": row["payload_bytes"] // row["workers"],
                "wire_bytes": row["wire_bytes"],
                **circumstances(facts),
            }
        )
    return found


def time_steps(launcher, program, algorithm, workers):
    """Returns the row of the record for one short training run on two ranks. Its time is the median over the spans between evaluations."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "run.h5")
        options = ["--algorithm", algorithm, "--topology", SCHEMES[algorithm], "--workers", workers, *TRAINING]
        run(launcher, [program, *options, "--out", path], 2)
        result = results_file.read_run(path)
    steps = result.rows["step"]
    seconds = np.median(np.diff(result.seconds()) / np.diff(steps))
    return {
        "part": "steps",
        "operation": algorithm,
        "transport": result.config["exchange"],
        "workers": workers,
        "ranks": 2,
        "vector_bytes": 4 * int(result.model["vector_length"]),
        "seconds": f"{seconds:.4g}",
        "payload_bytes": round(result.rows["payload_bytes"][-1].mean() / steps[-1]),
        "wire_bytes": round(result.rows["wire_bytes"][-1].sum() / steps[-1]),
        **circumstances(result.environment),
    }


def measure(build):
    """Returns all rows of the record. Raises Error."""
    bench, train = build / "bin/comm_bench", build / "bin/train"
    rows = []
    with hosts.Hosts(4, rate="1gbit") as cluster:
        launcher = cluster.launcher(bench, eager_limit=EAGER_LIMIT)
        sizes = ["--transports", "neighbours,mpi,baseline", "--sizes", "4:4M:4", "--seconds", "0.7"]
        rows += time_rounds("four_hosts", launcher, bench, 4, ["--workers", "4", *sizes])
        rows += time_rounds("codecs_on_four_hosts", launcher, bench, 4, ["--workers", "4", *CODECS])
    launcher = launch.find_launcher(bench)
    sizes = ["--transports", "shared,neighbours,mpi,baseline", "--sizes", "4:16M:4"]
    rows += time_rounds("one_host", launcher, bench, 2, ["--workers", "4", *sizes])
    rows += time_rounds("codecs", launcher, bench, 1, ["--workers", "8", *CODECS])
    for algorithm in SCHEMES:
        for workers in WORKERS:
            rows.append(time_steps(launcher, train, algorithm, workers))
    return rows


def main():
    parser = argparse.ArgumentParser(prog="record_communication", description=__doc__.splitlines()[0])
    parser.add_argument("--build", type=Path, default=Path("build"), help="the build folder [build]")
    options = parser.parse_args()
    launch.catch_signals()  # exits through launch.run(), which ends the ranks
    try:
        rows = measure(options.build.resolve())
    except Error as error:
        sys.exit(f"record_communication: {error}")
    with open(communication.RECORD, "w", newline="", encoding="utf-8") as file:
        writer = csv.DictWriter(file, rows[0], lineterminator="\n")
        writer.writeheader()
        writer.writerows(rows)
    communication.draw_figures(communication.read())


if __name__ == "__main__":
    main()
