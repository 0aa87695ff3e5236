#!/usr/bin/env python3
"""Usage: jobs/train [--ranks N] [--build DIR] [OPTIONS] --out FILE.h5
Runs DIR/bin/train (bench/train/train_main.cc) under MPI; DIR defaults to build.
N defaults to the cores divided by --threads, or with --device cuda to the
visible GPUs, and to at most one per worker.
SIGUSR1 saves a checkpoint and exits with code 42. No rank outlives the command."""

import argparse
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from skewbench import Error
from skewbench.jobs.run import launch
from skewbench.paths import ROOT


def follow(process, requests):
    """Forwards a run's stderr until it exits. Hides the launcher's report on the exit code after an error or a request to stop."""
    hide_launcher = False
    for line in launch.watch(process, process.stderr):
        from_driver = line.startswith("train: ")
        hide_launcher = hide_launcher or from_driver or (requests and line.startswith("-----"))
        if from_driver or not hide_launcher:
            print(line, end="", file=sys.stderr, flush=True)
    return process.wait()


def main(arguments):
    parser = argparse.ArgumentParser(prog="train", add_help=False, allow_abbrev=False)
    parser.add_argument("-np", "--ranks", type=int)
    parser.add_argument("--build", default=ROOT / "build")
    own, options = parser.parse_known_args(arguments)
    if own.ranks is not None and own.ranks < 1:
        parser.error(f"--ranks must be positive, not {own.ranks}")
    program = os.path.relpath(Path(own.build) / "bin/train")
    if not os.access(program, os.X_OK):
        sys.exit(f"train: {program} is not built; run 'make {program}'")
    program = os.path.join(".", program)  # a launcher looks for a bare name in PATH
    if {"-h", "--help", "--help-all", "--version", "--list", "--show-case", "--show-config", "--show-configs"} & set(
        options
    ):
        if {"-h", "--help", "--help-all"} & set(options):
            print(__doc__, flush=True)
        os.execv(program, [program, *options])

    launch.catch_signals()
    requests = []
    signal.signal(signal.SIGUSR1, lambda number, _: requests.append(number))
    # Validate the options before starting a launcher.
    case = subprocess.run([program, *options, "--show-case"], stdout=subprocess.PIPE, text=True)
    if case.returncode != 0:
        return case.returncode
    if not case.stdout:  # only rank 0 prints
        sys.exit(f"train: jobs/train starts its own ranks, so start it once, or give {program} to srun or mpirun")
    threads = int((re.search(r"--threads[= ](\d+)", " ".join(options)) or [0, 1])[1])
    on_device = "device=cuda" in case.stdout.strip().split("/")
    ranks = own.ranks or min(launch.default_ranks(on_device, threads), int(re.search(r"/n(\d+)/", case.stdout)[1]))
    try:
        command = launch.find_launcher(program).start(
            [program, *options], ranks, bind=ranks * threads >= launch.cores(), threads=threads
        )
        process = subprocess.Popen(
            command,
            env=launch.environment(on_device),
            stdin=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            errors="replace",
            start_new_session=True,
        )
    except Error as error:
        sys.exit(f"train: {error}")
    try:
        signal.signal(signal.SIGTSTP, lambda *_: launch.suspend(process))
        signal.signal(signal.SIGUSR1, lambda number, _: (requests.append(number), launch.request_checkpoint(process)))
        if requests:
            launch.request_checkpoint(process)
        code = follow(process, requests)
    finally:
        launch.catch_signals(signal.SIG_IGN)
        launch.end(process)
        follow(process, requests)  # ranks report where they stopped
    if code < 0:
        print(f"train: the launcher was killed by {signal.Signals(-code).name}", file=sys.stderr)
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
