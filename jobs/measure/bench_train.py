"""Measures the time and memory of training: python -m skewbench.jobs.measure.bench_train [--build build] [--data DIR] [--only networks,training,...]

Runs every mode of build/bin/bench_train and times the start-up of build/bin/train. Each memory case gets fresh processes, because
peak memory cannot be reset. A missed requirement is only reported. A wrong result or peak gives exit code 1.
"""

import argparse
import statistics
import sys
import tempfile
import time
from pathlib import Path

from skewbench import Error
from skewbench.jobs.run import launch
from skewbench.jobs.run.launch import run

RANKS = 2
MEMORY = [(16, 1), (1024, 4)]  # workers, GB allowed
MEMORY_CASES = [("d_psgd", "ring"), ("relaysgd", "binary_tree"), ("all_reduce_sgd", "complete")]
START_UPS, START_UP_SECONDS = 5, 2.0


def networks(bench, **_):
    return run([bench])


def training(bench, launcher, **_):
    return run(launcher.start([bench, "--training"], RANKS))


def memory(bench, launcher, data, **_):
    print(f"# Peak memory of lenet/group on Fashion-MNIST, summed over {RANKS} ranks, in GB")
    print("#   workers, algorithm, topology        peak  state buffers images  required")
    codes = []
    for workers, limit in MEMORY:
        for algorithm, topology in MEMORY_CASES:
            case = ["--memory", workers, "--limit", limit, "--algorithm", algorithm, "--topology", topology]
            codes.append(run(launcher.start([bench, *case, *data], RANKS)))
    print("# state: worker arrays; buffers: exchange buffers; images: once per rank")
    return max(codes)


def start_up(train, launcher, data, **_):
    """Times a one-step run, minus its final evaluation. This includes all of mpirun, so it is an upper bound."""
    import h5py  # slow to load, and only needed here

    seconds = []
    for _ in range(START_UPS):
        with tempfile.TemporaryDirectory() as folder:
            result = Path(folder) / "one_step.h5"
            # Step 0 needs one evaluation, since all workers are equal. Evaluating one worker afterwards keeps the run short.
            case = ["--workers", 16, "--epochs", 0.01, "--eval-workers", 1, *data, "--out", result]
            begin = time.monotonic()
            code = run(launcher.start([train, *case], RANKS), quiet=True)
            wall = time.monotonic() - begin
            if code != 0:
                return code
            with h5py.File(result, "r") as file:
                evaluation = file["seconds_evaluation"][:]
            seconds.append(wall - float((evaluation[-1] - evaluation[0]).min()))
    middle = statistics.median(seconds)
    verdict = "reached" if middle < START_UP_SECONDS else "MISSED"
    print(f"# Start-up of train: Fashion-MNIST, 16 workers on {RANKS} ranks, from before mpirun")
    print("# through loading, first evaluation and first step to the end of a one-step run,")
    print("# excluding the final evaluation")
    figures = f"PASSED    {middle:.2f} s, the median of {START_UPS} from {min(seconds):.2f} to {max(seconds):.2f} s"
    print(f"{figures:<63}< {START_UP_SECONDS:g} s: {verdict}")
    return 0


PARTS = {"networks": networks, "training": training, "memory": memory, "start-up": start_up}


def main(arguments):
    parser = argparse.ArgumentParser(description="Measure the time and memory of training.")
    parser.add_argument("--build", default="build", help="build folder [build]")
    parser.add_argument("--data", default="", metavar="DIR", help="folder of Fashion-MNIST, if not the default")
    parser.add_argument("--only", default=",".join(PARTS), metavar="LIST", help=f"a subset of {','.join(PARTS)} [all]")
    options = parser.parse_args(arguments)
    chosen = options.only.split(",")
    for name in chosen:
        if name not in PARTS:
            parser.error(f"--only {name}: choose from {', '.join(PARTS)}")
    bench, train = (Path(options.build).resolve() / "bin" / name for name in ("bench_train", "train"))
    try:
        launcher = launch.find_launcher(bench)
    except Error as error:
        sys.exit(f"bench_train.py: {error}")
    launch.catch_signals()  # exits through run(), which ends the ranks
    data = ["--data", options.data] if options.data else []
    codes = [PARTS[name](bench=bench, train=train, launcher=launcher, data=data) for name in chosen]
    return 1 if any(codes) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
