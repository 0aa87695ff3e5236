"""Times training steps against PyTorch: python pytorch.py BENCH_TRAIN host|cuda BATCH REPETITIONS [MODEL[/NORM]...]

`skewbench bench pytorch` and gpu_day start this script in an interpreter that has PyTorch, and perhaps nothing else.
`bench_train --turns` and pytorch_steps.py alternate on the same model, batch and optimiser, with one thread each.
On a CPU, PyTorch runs eagerly and, unless --no-compile is among the arguments, with torch.compile. bf16 is eager.
On a GPU, PyTorch runs eagerly and as a CUDA graph, and both sides in FP32 and TF32.
"""

from __future__ import annotations

import contextlib
import functools
import importlib.util
import itertools
import json
import os
import re
import statistics
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

LAYOUTS = ("channels_last", "contiguous_format")
MODES: dict[str, tuple[str, ...]] = {"host": ("eager", "compiled"), "cuda": ("eager", "graph")}
PRECISIONS = {"host": ("fp32",), "cuda": ("fp32", "tf32")}
SAMPLE_SECONDS = 0.3
# The other side ignores these too (bench/harness/environment.cc).
ONEDNN_VARIABLES = "(ONEDNN|DNNL|MKLDNN|TORCH_MKLDNN)_(?!VERBOSE|JIT_PROFIL).*|TORCH_ALLOW_TF32_CUBLAS_OVERRIDE"
COLUMNS = {
    "host": f"{'here':>9}{'eager':>9}{'compiled':>9}{'ratio':>7}{'bf16':>9}{'ratio':>7}{'% peak':>8}",
    "cuda": f"{'here':>15}{'eager':>13}{'ratio':>7}{'CUDA graph':>13}{'ratio':>7}",
}
NOTES = {
    "host": "The first ratio is to its fastest float32\n"
    "# mode; bf16 is eager autocast. Peak: the core's fused multiply-adds, measured\n"
    "# in the same run; taps on the padding count as work.",
    "cuda": "Our steps upload their batch; PyTorch's\n# batch stays on the GPU.",
}


class NativeTimer:
    """The program `bench_train --turns`. It describes its model, and then times as many steps as it is asked for."""

    def __init__(self, process: subprocess.Popen):
        self.process = process
        self.description = json.loads(self._read())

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


def time_interleaved(bench: str, model: str, device: str, batch: int, repetitions: int) -> tuple[dict, list[dict]]:
    """Returns the model's description and the seconds per step of each repetition.

    Our times are keyed by precision, and PyTorch's by (layout, mode, precision).
    """
    if TYPE_CHECKING:
        from skewbench.bench import pytorch_steps
    else:
        import pytorch_steps  # beside this script

    timers: dict[str | tuple[str, str, str], Callable[[int], float]] = {}
    with contextlib.ExitStack() as stack:
        for precision in PRECISIONS[device]:
            command = [bench, "--turns", "--model", model, "--batch", str(batch)]
            if device == "cuda":
                command += ["--device", "cuda", "--workers", "2", "--precision", precision]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            ours = NativeTimer(stack.enter_context(process))
            timers[precision] = ours.seconds_per_step

        variants = list(itertools.product(LAYOUTS, MODES[device], PRECISIONS[device]))
        if device == "host" and pytorch_steps.has_bf16():
            variants += [(layout, "eager", "bf16") for layout in LAYOUTS]
        for variant in variants:
            step = pytorch_steps.make_step(ours.description, batch, device, *variant)
            timers[variant] = functools.partial(pytorch_steps.seconds_per_step, step, device, variant[-1])

        for timer in timers.values():
            timer(3)  # warm-up: one step creates plans or compiles, and the next two capture graphs
        counts = {side: max(1, round(SAMPLE_SECONDS / timer(1))) for side, timer in timers.items()}
        samples = []
        for _ in range(repetitions):
            samples.append({side: timer(counts[side]) for side, timer in timers.items()})
    return ours.description, samples


def rows(model: str, description: dict, samples: list[dict], device: str, batch: int) -> list[str]:
    """Returns a model's rows. A ratio is the median over the samples, against the layout in which PyTorch is faster."""

    def speed(side: str | tuple) -> float:
        return batch / statistics.median(sample[side] for sample in samples)

    def ratio(layout: str, mode: str, precision: str) -> float:
        ours = "fp32" if precision == "bf16" else precision
        return statistics.median(sample[layout, mode, precision] / sample[ours] for sample in samples)

    name = f"{model.partition('/')[0]}/{description['norm']}"
    if device == "host":
        variants = [side for side in samples[0] if isinstance(side, tuple)]

        def best_speed(mode: str, precision: str) -> str:
            speeds = [speed(variant) for variant in variants if variant[1:] == (mode, precision)]
            return f"{max(speeds):.1f}" if speeds else "-"

        def least_ratio(precision: str) -> str:
            ratios = [ratio(*variant) for variant in variants if variant[2] == precision]
            return f"{min(ratios):.2f}" if ratios else "-"

        percent = 100 * speed("fp32") * description["flops"] / description["peak"]
        fp32 = f"{best_speed('eager', 'fp32'):>9}{best_speed('compiled', 'fp32'):>9}{least_ratio('fp32'):>7}"
        bf16 = f"{best_speed('eager', 'bf16'):>9}{least_ratio('bf16'):>7}"
        return [f"{name:<22}{speed('fp32'):>9.1f}{fp32}{bf16}{percent:>8.0f}"]

    lines = []
    for precision in PRECISIONS[device]:
        line = f"{name:<22}{precision}{speed(precision):>11.0f}"
        for mode in MODES[device]:
            theirs = max(speed((layout, mode, precision)) for layout in LAYOUTS)
            min_ratio = min(ratio(layout, mode, precision) for layout in LAYOUTS)
            line += f"{theirs:>13.0f}{min_ratio:>7.2f}"
        lines.append(line)
    return lines


def output(*command: str) -> str:
    """Returns what a program prints. Exits if it fails, after the program has printed its error."""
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


def main(bench: str, device: str, batch: str, repetitions: str, *arguments: str) -> None:
    """Prints the table, a row as soon as it is measured."""
    models = [argument for argument in arguments if argument != "--no-compile"]
    if "--no-compile" in arguments:
        MODES["host"] = ("eager",)
    known = output(bench, "--list").split()
    for model in models:
        if model.partition("/")[0] not in known:
            sys.exit(f"unknown model {model}; known: {', '.join(known)}")
        output(bench, "--check", "1", "--model", model)
    name = machine(bench, device)
    if not importlib.util.find_spec("torch"):
        sys.exit(f"{sys.executable} has no PyTorch; run `make python`, or set SKEWBENCH_PYTHON")
    for variable in filter(re.compile(ONEDNN_VARIABLES).fullmatch, list(os.environ)):
        del os.environ[variable]
    if "SKEWBENCH_MAX_CPU_ISA" in os.environ:
        os.environ["DNNL_MAX_CPU_ISA"] = os.environ["SKEWBENCH_MAX_CPU_ISA"]
    import torch

    if device == "cuda" and not torch.cuda.is_available():
        sys.exit(f"PyTorch {torch.__version__} cannot use this GPU or its driver; name another with SKEWBENCH_PYTHON")
    if device == "cuda" and torch.cuda.get_device_capability() < (8, 0):
        PRECISIONS[device] = ("fp32",)  # TF32 needs Ampere

    print(f"# {name}; PyTorch {torch.__version__} in two layouts")
    print(f"# one thread each, batch {batch}, alternating, medians of {repetitions}")
    print(f"{'# samples/s':<22}{COLUMNS[device]}", flush=True)
    for model in models or known:
        torch.compiler.reset()  # after a few variants of one function, PyTorch would stop compiling it
        description, samples = time_interleaved(bench, model, device, int(batch), int(repetitions))
        print(*rows(model, description, samples, device, int(batch)), sep="\n", flush=True)
    print(f"# PyTorch is in its better layout. {NOTES[device]}")


if __name__ == "__main__":
    main(*sys.argv[1:])
