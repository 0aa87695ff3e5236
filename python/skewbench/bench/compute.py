"""The compute benchmarks: kernels, training steps, the comparison with PyTorch, and the script gpu_day."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import statistics
import sys
import tempfile
import time
from pathlib import Path

from skewbench import Error
from skewbench.bench.target import RESULTS, Step, Target, run_check
from skewbench.hdf5_file import open_hdf5
from skewbench.launch import foreground, mpi_launcher, processors, repository
from skewbench.names import unknown
from skewbench.option_values import option_value
from skewbench.paths import BUILD, PACKAGE, ROOT

MEMORY_LIMIT_GB = {16: 1, 1024: 4}  # by workers
MEMORY_CASES = {"d_psgd": "ring", "relaysgd": "binary_tree", "all_reduce_sgd": "complete"}
MEMORY_HEADING = """\
# Peak memory of lenet/group on Fashion-MNIST, summed over {ranks} ranks, in GB
# state: worker arrays; buffers: exchange buffers; images: counted on each rank
#   workers, algorithm, topology        peak  state buffers images  required"""
START_UP_HEADING = """\
# Start-up of train: Fashion-MNIST, 16 workers on {ranks} ranks, from before mpirun
# through loading, first evaluation and first step to the end of a one-step run,
# excluding the final evaluation"""
START_UP_REPETITIONS = 5
START_UP_SECONDS = 2.0  # required
GPU_TIMING_PHASES = "kernels,steps,pytorch,ncu"


def kernels(target: Target, options: list[str]) -> int:
    """Times the kernels that bench_kernels' `options` choose. Returns the exit code."""
    place = "device" if target.cluster and target.cluster.reserves_gpus else "host"
    defaults = {"--shapes": ROOT / "bench/kernels/shapes", "--package": PACKAGE, "--place": place, "--out": target.stem}
    options = list(options)
    for name, value in defaults.items():
        if not option_value(options, name):
            options += [name, str(value)]
    needs_cuda = option_value(options, "--place").lower() in ("device", "gpu", "cuda") or "--needs-gpu" in options
    program = target.program("bench_kernels", needs_cuda)
    target.check("bench_kernels", options)
    return target.start([Step([program, *options])])


def training(target: Target, parts: list[str], ranks: int, data: str | None) -> int:
    """Measures the chosen parts. A missed requirement is only reported, and a wrong result gives exit code 1."""
    if target.cluster and target.cluster.reserves_gpus:
        print("note: this leaves the reserved GPUs idle; `skewbench bench gpu` times them", file=sys.stderr)
    bench = target.program("bench_train")
    data_options = ["--data", os.path.abspath(data)] if data else []
    steps = []
    if "models" in parts:
        steps.append(Step([bench]))
    if "training" in parts:
        steps.append(Step([bench, "--training"], ranks))
    if "memory" in parts:
        steps += _memory_steps(bench, ranks, data_options)
    for step in steps:
        target.check("bench_train", step.command[1:], step.ranks or 1)
    if "start-up" in parts and not target.cluster:
        # Step 0 needs one evaluation, since all workers are equal. Evaluating one worker keeps the run short.
        one_step = [target.program("train"), "--workers", 16, "--epochs", 0.01, "--eval-workers", 1, *data_options]
        steps.append(Step(one_step, ranks, heading=START_UP_HEADING.format(ranks=ranks), run=_time_start_up))
    if not steps:
        raise Error("start-up cannot be submitted; time it in an interactive job")
    return target.start(steps)


def _memory_steps(bench: Path, ranks: int, data_options: list[str]) -> list[Step]:
    """Each case gets fresh processes, because peak memory cannot be reset."""
    steps = []
    for workers, limit in MEMORY_LIMIT_GB.items():
        for algorithm, topology in MEMORY_CASES.items():
            case = ["--memory", workers, "--limit", limit, "--algorithm", algorithm, "--topology", topology]
            steps.append(Step([bench, *case, *data_options], ranks))
    steps[0].heading = MEMORY_HEADING.format(ranks=ranks)
    return steps


def _time_start_up(line: list[str]) -> int:
    """Times a one-step run, minus its final evaluation. This includes all of mpirun, so it is an upper bound."""
    seconds = []
    for _ in range(START_UP_REPETITIONS):
        with tempfile.TemporaryDirectory() as folder:
            result = Path(folder) / "one_step.h5"
            begin = time.monotonic()
            code = foreground.run([*line, "--out", result], quiet=True)
            wall = time.monotonic() - begin
            if code != 0:
                return code
            with open_hdf5(result, "r") as file:
                evaluation = file["seconds_evaluation"][:]
        seconds.append(wall - float((evaluation[-1] - evaluation[0]).min()))
    median = statistics.median(seconds)
    verdict = "reached" if median < START_UP_SECONDS else "MISSED"
    figures = f"PASSED    {median:.2f} s, the median of {len(seconds)} from {min(seconds):.2f} to {max(seconds):.2f} s"
    print(f"{figures:<63}< {START_UP_SECONDS:g} s: {verdict}")
    return 0


def task_python() -> str:
    """Returns the interpreter of PyTorch tasks."""
    chosen = os.environ.get("SKEWBENCH_PYTHON")
    if chosen:
        return chosen
    return shutil.which(str(BUILD / "bin/python")) or sys.executable


def compare_with_pytorch(
    target: Target, models: list[str], device: str | None, batch: int, repetitions: int, compiles: bool
) -> int:
    """Starts pytorch.py in the interpreter of tasks, by default on a GPU if there is one. Returns the exit code."""
    if not device:
        has_gpu = target.cluster.reserves_gpus if target.cluster else processors.gpus()
        device = "cuda" if has_gpu else "host"
    bench = target.program("bench_train", needs_cuda=device == "cuda")
    known = target.check("bench_train", ["--list"]).split()
    for model in (name.partition("/")[0] for name in models):
        if known and model not in known:
            raise unknown("model", model, known)
    command = [task_python(), PACKAGE / "bench/pytorch.py", bench, device, batch, repetitions, *models]
    return target.start([Step(command if compiles else [*command, "--no-compile"])])


def gpu_day(target: Target, options: list[str]) -> int:
    """Runs the phases that gpu_day's `options` choose, by default those that time the GPU. Returns the exit code."""
    only_lists = "--list" in options
    if not (target.cluster or target.dry_run or only_lists or processors.gpus()):
        raise Error("there is no CUDA device here; --cluster FILE submits to a node that has one")
    train = target.program("train", needs_cuda=True)
    if target.cluster:
        launcher = target.cluster.find_launcher(train)
    else:
        launcher = mpi_launcher.find_launcher(train, starts_now=not (target.dry_run or only_lists))
    phases = option_value(options, "--phases") or GPU_TIMING_PHASES

    commit, changed = repository.state()
    command = [
        "env",
        f"GPU_DAY_BUILD={target.build}",
        f"GPU_DAY_MPIRUN={shlex.join(launcher.shared_prefix())}",
        f"GPU_DAY_REVISION={commit}, changed: {changed}",
        ROOT / "jobs/gpu/gpu_day",
        *("--full", "--minutes=120", f"--phases={phases}", f"--out={RESULTS}/gpu", f"--python={task_python()}"),
        *options,
    ]
    if target.cluster and target.build.is_dir():  # a dry run may have no build
        planned = run_check([*command, "--list"])
        if only_lists:
            print(planned, end="")
            return 0
        for name in sorted(set(re.findall(r'"\$build"/bin/(\w+)', planned)) - {"train"}):
            target.program(name, needs_cuda=True)
    return target.start([Step(command, on_device=True)])
