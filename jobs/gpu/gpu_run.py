"""Starts gpu_day in a clone, with this machine's MPI: python -m skewbench.jobs.gpu.gpu_run [BUILD OPTION ...]

Without arguments it only checks that there is a GPU, so that make can stop before it compiles.
"""

import shlex
import subprocess
import sys
from pathlib import Path

from skewbench import Error
from skewbench.jobs.dev import run_tests
from skewbench.jobs.run import launch

ROOT = run_tests.ROOT


def revision():
    """Returns the commit and whether files differ from it, "yes" or "no". Both are "unknown" outside a clone."""
    try:
        commit, changes = (
            subprocess.check_output(["git", "--git-dir=.git", *words], cwd=ROOT, text=True, stderr=subprocess.DEVNULL)
            for words in (["rev-parse", "HEAD"], ["status", "--porcelain"])
        )
    except (OSError, subprocess.CalledProcessError):
        return "unknown", "unknown"
    return commit.strip(), "yes" if changes else "no"


def write_test_list(build):
    """Writes BUILD/gpu/tests.txt for gpu_day: one line per run, with the rank count of an MPI test. Kernels come first."""
    programs = dict.fromkeys(run.source for run in run_tests.cuda_runs(ROOT, build, False, "gpu") if run.source)
    lines = [
        f"{source.relative_to(ROOT).with_suffix('')} {ranks}".strip() + "\n"
        for source in reversed(programs)
        for ranks in run_tests.ranks_line(source, False) or [""]
    ]
    (build / "gpu").mkdir(exist_ok=True)
    (build / "gpu/tests.txt").write_text("".join(lines))


def main(arguments):
    if not arguments:
        return 0 if launch.gpus() else "gpu_run: there is no CUDA device"
    build = Path(arguments[0]).resolve()
    try:
        launcher = launch.find_launcher(build / "bin/train")
        environment = launch.environment(on_device=True)
    except Error as error:
        return f"gpu_run: {error}"
    write_test_list(build)
    mpirun = launcher.start(
        [], launch.cores() + 1, bind=False
    )  # tests run side by side, so expect more ranks than cores
    del mpirun[len(launcher.command) : len(launcher.command) + 2]  # gpu_day adds -np
    environment.update(
        GPU_DAY_BUILD=str(build), GPU_DAY_MPIRUN=shlex.join(mpirun), GPU_DAY_REVISION=", changed: ".join(revision())
    )
    process = subprocess.Popen([ROOT / "jobs/gpu/gpu_day", *arguments[1:]], env=environment)
    launch.catch_signals(lambda *_: process.terminate())
    return process.wait()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
