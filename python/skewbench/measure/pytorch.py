"""Times training steps beside PyTorch: python pytorch.py BENCH_TRAIN host|cuda BATCH REPETITIONS [MODEL...]

`skewbench bench pytorch` and gpu_day start this script in an interpreter that has PyTorch, and perhaps nothing else.
`bench_train --turns` and pytorch_steps.py alternate on the same network, batch and optimiser, with one thread each.
On a GPU, PyTorch runs eagerly and as a CUDA graph, and both sides in FP32 and TF32.
"""

from __future__ import annotations

import contextlib
import functools
import importlib.util
import itertools
import json
import re
import statistics
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

LAYOUTS = ("channels_last", "contiguous_format")
MODES = {"host": ("eager",), "cuda": ("eager", "graph")}
PRECISIONS = {"host": ("fp32",), "cuda": ("fp32", "tf32")}
TURN_SECONDS = 0.3
COLUMNS = {
    "host": f"{'here':>9}{'channels last':>15}{'contiguous':>12}{'ratio':>8}{'% of peak':>11}",
    "cuda": f"{'here':>15}{'eager':>13}{'ratio':>7}{'CUDA graph':>13}{'ratio':>7}",
}
NOTES = {
    "host": "Peak: the core's fused multiply-adds,\n# measured in the same run; taps on the padding count as work.",
    "cuda": "Our steps upload their batch; PyTorch's\n# batch stays on the GPU.",
}


class OwnSteps:
    """The program `bench_train --turns`. It describes its network, and then times as many steps as it is asked for."""

    def __init__(self, process: subprocess.Popen):
        self.process = process
        self.network = json.loads(self._read())

    def _read(self) -> str:
        assert self.process.stdout
        for line in self.process.stdout:
            if line.startswith(("INCORRECT", "DIVERGED")):
                sys.exit(line.rstrip())
            if not line.startswith("#"):
                return line
        sys.exit(f"bench_train ended with exit code {self.process.wait()}")

    def seconds_per_step(self, steps: int) -> float:
        print(steps, file=self.process.stdin, flush=True)
        return float(self._read())


def take_turns(bench: str, model: str, device: str, batch: int, repetitions: int) -> tuple[dict, list[dict]]:
    """Returns the network, and each turn's seconds per step: ours by precision, theirs by (layout, mode, precision)."""
    if TYPE_CHECKING:
        from skewbench.measure import pytorch_steps
    else:
        import pytorch_steps  # beside this script

    timers: dict[str | tuple[str, str, str], Callable[[int], float]] = {}
    with contextlib.ExitStack() as stack:
        for precision in PRECISIONS[device]:
            command = [bench, "--turns", "--model", model, "--batch", str(batch)]
            if device == "cuda":
                command += ["--device", "cuda", "--workers", "2", "--precision", precision]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            ours = OwnSteps(stack.enter_context(process))
            timers[precision] = ours.seconds_per_step

        for variant in itertools.product(LAYOUTS, MODES[device], PRECISIONS[device]):
            step = pytorch_steps.make_step(ours.network, batch, device, *variant)
            timers[variant] = functools.partial(pytorch_steps.seconds_per_step, step, device, variant[-1])

        for timer in timers.values():
            timer(3)  # warm-up: one step creates plans, and the next two capture graphs
        counts = {side: max(1, round(TURN_SECONDS / timer(1))) for side, timer in timers.items()}
        turns = []
        for _ in range(repetitions):
            turns.append({side: timer(counts[side]) for side, timer in timers.items()})
    return ours.network, turns


def rows(model: str, network: dict, turns: list[dict], device: str, batch: int) -> list[str]:
    """Returns a model's rows. A ratio is the median over the turns, against the layout in which PyTorch is faster."""

    def speed(side: str | tuple) -> float:
        return batch / statistics.median(turn[side] for turn in turns)

    def ratio(layout: str, mode: str, precision: str) -> float:
        return statistics.median(turn[layout, mode, precision] / turn[precision] for turn in turns)

    name = f"{model}/{network['norm']}"
    if device == "host":
        last, contiguous = (speed((layout, "eager", "fp32")) for layout in LAYOUTS)
        least = min(ratio(layout, "eager", "fp32") for layout in LAYOUTS)
        percent = 100 * speed("fp32") * network["flops"] / network["peak"]
        return [f"{name:<22}{speed('fp32'):>9.1f}{last:>15.1f}{contiguous:>12.1f}{least:>8.2f}{percent:>11.0f}"]

    lines = []
    for precision in PRECISIONS[device]:
        line = f"{name:<22}{precision}{speed(precision):>11.0f}"
        for mode in MODES[device]:
            theirs = max(speed((layout, mode, precision)) for layout in LAYOUTS)
            least = min(ratio(layout, mode, precision) for layout in LAYOUTS)
            line += f"{theirs:>13.0f}{least:>7.2f}"
        lines.append(line)
    return lines


def output(*command: str) -> str:
    """Returns what a program prints. Exits if it fails, after the program has said why."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit(done.returncode)
    return done.stdout


def machine(bench: str, device: str) -> str:
    """Returns the name of the processor or GPU. Exits if bench_train cannot use the GPU."""
    if device == "cuda":
        heading = output(bench, "--device", "cuda", "--turns", "--model", "logistic")
        return heading.splitlines()[0].removeprefix("# ")
    found = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return found[1] if found else "unknown processor"


def main(bench: str, device: str, batch: str, repetitions: str, *models: str) -> None:
    """Prints the table, a row as soon as it is measured."""
    known = output(bench, "--list").split()
    for model in models:
        if model not in known:
            sys.exit(f"unknown network {model}; known: {', '.join(known)}")
    name = machine(bench, device)
    if not importlib.util.find_spec("torch"):
        sys.exit(f"{sys.executable} has no PyTorch; run `make python`, or set SKEWBENCH_PYTHON")
    import torch

    if device == "cuda" and not torch.cuda.is_available():
        sys.exit(f"PyTorch {torch.__version__} cannot use this GPU or its driver; name another with SKEWBENCH_PYTHON")
    if device == "cuda" and torch.cuda.get_device_capability() < (8, 0):
        PRECISIONS[device] = ("fp32",)  # TF32 needs Ampere

    print(f"# {name}; PyTorch {torch.__version__} in two layouts")
    print(f"# one thread each, batch {batch}, alternating, medians of {repetitions}")
    print(f"{'# samples/s':<22}{COLUMNS[device]}", flush=True)
    for model in models or known:
        network, turns = take_turns(bench, model, device, int(batch), int(repetitions))
        print(*rows(model, network, turns, device, int(batch)), sep="\n", flush=True)
    print(f"# ratio: to PyTorch's better layout. {NOTES[device]}")


if __name__ == "__main__":
    main(*sys.argv[1:])
