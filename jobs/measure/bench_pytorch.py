"""Compares training steps with PyTorch: python -m skewbench.jobs.measure.bench_pytorch [MODEL ...] [--device host|cuda] [--python INTERPRETER]

build/bin/bench_train --turns and jobs/measure/pytorch_steps.py alternate on the same networks, batch size and optimiser, with one thread each.
On a GPU, PyTorch runs eagerly and as a CUDA graph, and both sides in FP32 and TF32. PyTorch is installed into BUILD if necessary.
"""

import argparse
import contextlib
import itertools
import json
import os
import re
import statistics
import subprocess
import sys
from pathlib import Path

from skewbench.jobs.run import launch
from skewbench.jobs.setup.python_setup import output, pytorch
from skewbench.paths import ROOT

JOBS = ROOT / "jobs"
LAYOUTS = ("channels_last", "contiguous_format")
TURN_SECONDS = 0.3
CUDA_PROBE = """import sys, torch
torch.cuda.is_available() or sys.exit(f"PyTorch {torch.__version__} cannot use this GPU or its driver; name another with PYTHON=PATH")"""


class StepTimer:
    """A subprocess that reads a number of training steps, runs them and prints the time per step."""

    def __init__(self, *command):
        self.process = subprocess.Popen(
            [str(part) for part in command],
            env=launch.environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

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


def take_turns(model, bench, python, options):
    """Returns the network and the seconds per step of every turn: ours by precision, PyTorch's by (layout, mode, precision)."""
    on_device = options.device == "cuda"
    modes, precisions = (("eager", "graph"), ("fp32", "tf32")) if on_device else (("eager",), ("fp32",))
    with contextlib.ExitStack() as stack:
        sides = {}
        for precision in precisions:
            device = ["--device", "cuda", "--workers", 2, "--precision", precision] if on_device else []
            ours = StepTimer(bench, "--turns", "--model", model, "--batch", options.batch, *device)
            stack.callback(ours.end)
            sides[precision] = ours, ""
            if not (description := ours.read()).startswith("{"):
                raise RuntimeError(description)
        theirs = StepTimer(
            python, "-W", "ignore", JOBS / "pytorch_steps.py", options.batch, "cuda" if on_device else "cpu"
        )
        stack.callback(theirs.end)
        sides |= {variant: (theirs, " ".join(variant)) for variant in itertools.product(LAYOUTS, modes, precisions)}
        network = json.loads(description)
        if (parameters := theirs.ask(description)) != network["parameters"]:
            raise RuntimeError(f"{model} has {network['parameters']} parameters here and {parameters:.0f} in PyTorch")

        def turn(counts):
            return {name: side.ask(f"{counts[name]} {variant}") for name, (side, variant) in sides.items()}

        turn(dict.fromkeys(sides, 3))  # warm-up: one step creates plans, and the next two capture graphs
        counts = {
            name: max(1, round(TURN_SECONDS / seconds)) for name, seconds in turn(dict.fromkeys(sides, 1)).items()
        }
        return network, [turn(counts) for _ in range(options.repetitions)]


def rows(model, network, turns, batch):
    """Yields a model's rows. A ratio is the median over the turns, against the layout in which PyTorch is faster."""

    def speed(side):
        return batch / statistics.median(turn[side] for turn in turns)

    def ratio(mode, precision):
        return min(
            statistics.median(turn[layout, mode, precision] / turn[precision] for turn in turns) for layout in LAYOUTS
        )

    name = f"{model + '/' + network['norm']:<22}"
    if "tf32" not in turns[0]:
        last, contiguous = (speed((layout, "eager", "fp32")) for layout in LAYOUTS)
        yield (
            f"{name}{speed('fp32'):>9.1f}{last:>15.1f}{contiguous:>12.1f}{ratio('eager', 'fp32'):>8.2f}"
            f"{100 * speed('fp32') * network['flops'] / network['peak']:>11.0f}"
        )
        return
    for precision in ("fp32", "tf32"):
        yield f"{name}{precision}{speed(precision):>11.0f}" + "".join(
            f"{max(speed((layout, mode, precision)) for layout in LAYOUTS):>13.0f}{ratio(mode, precision):>7.2f}"
            for mode in ("eager", "graph")
        )


def python_with_cuda(named, build):
    """Returns `named`, else the interpreter of `make python` or python3 if its PyTorch can use the GPU, else one that it installs."""
    for python in [] if named else [build / "bin/python", "python3"]:
        with contextlib.suppress(RuntimeError, OSError):
            return python_with_cuda(python, build)
    python = named or pytorch(build, with_cuda=True)
    output(python, "-W", "ignore", "-c", CUDA_PROBE)
    return python


def main(arguments):
    parser = argparse.ArgumentParser(description="Compare the speed of training steps with PyTorch.")
    parser.add_argument("models", nargs="*", metavar="MODEL", help="networks of bench_train --list [all]")
    parser.add_argument("--build", default="build", help="build folder [build]")
    parser.add_argument("--batch", type=int, default=32, help="samples per step [32]")
    parser.add_argument("--repetitions", type=int, default=15, help="measurements per median [15]")
    parser.add_argument("--device", choices=("host", "cuda"), help="[cuda if there is a GPU]")
    parser.add_argument(
        "--python", type=os.path.expanduser, help="an interpreter that has PyTorch [find or install one]"
    )
    options = parser.parse_args(arguments)
    launch.catch_signals()  # exits through take_turns(), which stops the subprocesses
    build = Path(options.build).resolve()
    bench, options.device = build / "bin/bench_train", options.device or ("cuda" if launch.gpus() else "host")
    try:
        known = output(bench, "--list").split()
        if unknown := [model for model in options.models if model not in known]:
            raise RuntimeError(f"unknown network {', '.join(unknown)}; known: {', '.join(known)}")
        if options.device == "cuda":  # try the device before any download
            machine = (
                output(bench, "--device", "cuda", "--turns", "--model", "logistic", text="")
                .splitlines()[0]
                .removeprefix("# ")
            )
            python = python_with_cuda(options.python, build)
            columns = f"{'here':>15}{'eager':>13}{'ratio':>7}{'CUDA graph':>13}{'ratio':>7}"
            note = "Our steps upload their batch; PyTorch's\n# batch stays on the GPU."
        else:
            machine = (
                re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.M) or [0, "unknown processor"]
            )[1]
            python = options.python or pytorch(build)
            columns = f"{'here':>9}{'channels last':>15}{'contiguous':>12}{'ratio':>8}{'% of peak':>11}"
            note = (
                "Peak: the core's fused multiply-adds,\n# measured in the same run; taps on the padding count as work."
            )
        version = output(python, "-W", "ignore", "-c", "import torch; print(torch.__version__)").strip()
        print(f"# {machine}; PyTorch {version} in two layouts")
        print(f"# one thread each, batch {options.batch}, alternating, medians of {options.repetitions}")
        print(f"{'# samples/s':<22}{columns}", flush=True)
        for model in options.models or known:
            print(*rows(model, *take_turns(model, bench, python, options), options.batch), sep="\n", flush=True)
    except (RuntimeError, OSError) as error:
        sys.exit(f"bench_pytorch: {error}")
    print(f"# ratio: to PyTorch's better layout. {note}")


if __name__ == "__main__":
    main(sys.argv[1:])
