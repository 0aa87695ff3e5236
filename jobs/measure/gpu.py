"""Starts jobs/gpu/gpu_day, which tests and times a GPU, with this machine's MPI."""

from __future__ import annotations

import re
import shlex
import subprocess
from pathlib import Path

from skewbench import Error
from skewbench.jobs.measure import train
from skewbench.jobs.measure.target import RESULTS, Step, Target, option_value
from skewbench.jobs.run import launch
from skewbench.paths import ROOT

TIMING_PHASES = "kernels,steps,pytorch,ncu"


def revision() -> tuple[str, str]:
    """Returns the commit and whether files differ from it, "yes" or "no". Both are "unknown" outside a clone."""

    def git(*words: str) -> str:
        return subprocess.check_output(["git", "--git-dir=.git", *words], cwd=ROOT, text=True, stderr=subprocess.PIPE)

    try:
        return git("rev-parse", "HEAD").strip(), "yes" if git("status", "--porcelain") else "no"
    except (OSError, subprocess.CalledProcessError):
        return "unknown", "unknown"


def write_test_list(build: Path) -> None:
    """Writes BUILD/gpu/tests.txt for gpu_day: one run per line, with the rank count of an MPI test."""
    lines = []
    for folder in ("kernels", "comm", "bench"):
        for source in sorted((ROOT / folder).rglob("*_test.cc"), reverse=True):
            name = source.relative_to(ROOT).with_suffix("").as_posix()
            if not name.endswith(("_cuda_test", "_cuda_mpi_test")) or name.startswith("kernels/cuda_on_cpu/"):
                continue
            stated = re.search(r"^// ranks: *(\d[\d ]*)$", source.read_text(encoding="utf-8"), re.MULTILINE)
            lines += [f"{name} {ranks}\n" for ranks in stated[1].split()] if stated else [f"{name}\n"]
    (build / "gpu").mkdir(exist_ok=True)
    (build / "gpu/tests.txt").write_text("".join(lines))


def run(target: Target, options: list[str]) -> int:
    """Runs the phases that gpu_day's `options` choose, by default those that time the GPU. Returns the exit code."""
    only_lists = "--list" in options
    if not (target.cluster or target.dry_run or only_lists or launch.gpus()):
        raise Error("there is no CUDA device here; --cluster FILE submits to a node that has one")
    launcher = launch.find_launcher(target.program("train"))
    phases = option_value(options, "--phases") or TIMING_PHASES
    if re.search("tests|sanitizer", phases) and not target.dry_run:
        write_test_list(target.build)

    # Tests run side by side, so there are more ranks than cores. gpu_day adds -np.
    mpirun = launcher.command + launcher.options(launch.cores() + 1, bind=False)
    commit, changed = revision()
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
