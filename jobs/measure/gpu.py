"""Starts jobs/gpu/gpu_day, which tests and times a GPU, with this machine's MPI."""

from __future__ import annotations

import re
import shlex

from skewbench import Error
from skewbench.jobs.gpu import gpu_run
from skewbench.jobs.measure import train
from skewbench.jobs.measure.target import RESULTS, Step, Target, option_value
from skewbench.jobs.run import launch
from skewbench.jobs.setup import layout
from skewbench.paths import ROOT

TIMING_PHASES = "kernels,steps,pytorch,ncu"


def run(target: Target, options: list[str]) -> int:
    """Runs the phases that gpu_day's `options` choose, by default those that time the GPU. Returns the exit code."""
    only_lists = "--list" in options
    if not (target.cluster or target.dry_run or only_lists or launch.gpus()):
        raise Error("there is no CUDA device here; --cluster FILE submits to a node that has one")
    launcher = launch.find_launcher(target.program("train"))
    phases = option_value(options, "--phases") or TIMING_PHASES
    if re.search("tests|sanitizer", phases) and not target.dry_run:
        gpu_run.write_test_list(target.build)

    # Tests run side by side, so there are more ranks than cores. gpu_day adds -np.
    mpirun = launcher.command + launcher.options(launch.cores() + 1, bind=False)
    commit, changed = layout.git_state()
    command = [
        "env",
        f"GPU_DAY_BUILD={target.build}",
        f"GPU_DAY_MPIRUN={shlex.join(mpirun)}",
        f"GPU_DAY_REVISION={commit}, changed: {changed}",
        ROOT / "jobs/gpu/gpu_day",
        *("--full", "--minutes=120", f"--phases={phases}", f"--out={RESULTS}/gpu", f"--python={train.task_python()}"),
        *options,
    ]
    return target.start([Step(command, on_device=True)])
