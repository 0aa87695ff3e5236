"""Compares training steps with PyTorch: python -m jobs.bench_pytorch [MODEL ...] [--build build] [--batch 32] [--repetitions 15]

build/bin/bench_train --turns and jobs/pytorch_steps.py alternate on the same networks, batch size and optimiser, with one thread each.
The first start installs PyTorch into BUILD/pytorch.
"""

import argparse
import contextlib
import json
import re
import runpy
import statistics
import subprocess
import sys
from pathlib import Path

if not __package__:  # started by path
    runpy.run_path(str(Path(__file__).resolve().with_name("bootstrap.py")))

from jobs import launch
from jobs.python_setup import output, pytorch

JOBS = Path(__file__).resolve().parent
LAYOUTS = ("channels_last", "contiguous_format")
TURN_SECONDS = 0.3


class StepTimer:
    """A subprocess that reads a number of training steps, runs them and prints the time per step."""

    def __init__(self, *command):
        self.process = subprocess.Popen([str(part) for part in command], env=launch.environment(), stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True, start_new_session=True)

    def read(self):
        while (line := self.process.stdout.readline()).startswith("#"):  # skip the heading
            pass
        if not line:
            raise RuntimeError(f"{self.process.args[0]} ended with exit code {self.process.wait()}")
        return line.rstrip()

    def end(self):
        self.process.stdin.close()  # the program exits at the end of its input
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(5)
        launch.end(self.process)

    def ask(self, line):
        print(line, file=self.process.stdin, flush=True)
        return float(self.read())


def compare(model, bench, python, options):
    """Prints a row. The ratio is the median over the turns, against the layout in which PyTorch is faster."""
    sides = [StepTimer(bench, "--turns", "--model", model, "--batch", options.batch)]
    try:
        if not (description := sides[0].read()).startswith("{"):
            raise RuntimeError(description)
        network = json.loads(description)
        for layout in LAYOUTS:
            sides.append(StepTimer(python, "-W", "ignore", JOBS / "pytorch_steps.py", options.batch, layout))
            if (parameters := sides[-1].ask(description)) != network["parameters"]:
                raise RuntimeError(f"{model} has {network['parameters']} parameters here and {parameters:.0f} in PyTorch")
        for side in sides:
            side.ask(1)  # warm-up, which creates the plans
        counts = [max(1, round(TURN_SECONDS / side.ask(1))) for side in sides]
        own, *others = zip(*([side.ask(count) for side, count in zip(sides, counts)] for _ in range(options.repetitions)))
    finally:
        for side in sides:
            side.end()
    here, *there = (options.batch / statistics.median(seconds) for seconds in (own, *others))
    ratio = min(statistics.median(theirs / ours for ours, theirs in zip(own, seconds)) for seconds in others)
    print(f"{model + '/' + network['norm']:<22}{here:>9.1f}{there[0]:>15.1f}{there[1]:>12.1f}{ratio:>8.2f}"
          f"{100 * here * network['flops'] / network['peak']:>11.0f}", flush=True)


def main(arguments):
    parser = argparse.ArgumentParser(description="Compare the speed of training steps with PyTorch.")
    parser.add_argument("models", nargs="*", metavar="MODEL", help="networks of bench_train --list [all]")
    parser.add_argument("--build", default="build", help="build folder [build]")
    parser.add_argument("--batch", type=int, default=32, help="samples per step [32]")
    parser.add_argument("--repetitions", type=int, default=15, help="measurements per median [15]")
    options = parser.parse_args(arguments)
    launch.catch_signals()  # exits through compare(), which stops the subprocesses
    build = Path(options.build).resolve()
    try:
        known = output(build / "bin/bench_train", "--list").split()
        if unknown := [model for model in options.models if model not in known]:
            raise RuntimeError(f"unknown network {', '.join(unknown)}; known: {', '.join(known)}")
        python = pytorch(build)
        version = output(python, "-W", "ignore", "-c", "import torch; print(torch.__version__)").strip()
        processor = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.M)
        print(f"# {processor[1] if processor else 'unknown processor'}; PyTorch {version} in two layouts")
        print(f"# one thread each, batch {options.batch}, alternating, medians of {options.repetitions}")
        print(f"{'# samples/s':<22}{'here':>9}{'channels last':>15}{'contiguous':>12}{'ratio':>8}{'% of peak':>11}")
        for model in options.models or known:
            compare(model, build / "bin/bench_train", python, options)
    except RuntimeError as error:
        sys.exit(f"bench_pytorch: {error}")
    print("# ratio: to PyTorch's better layout. Peak: the core's fused multiply-adds,")
    print("# measured in the same run; taps on the padding count as work.")


if __name__ == "__main__":
    main(sys.argv[1:])
