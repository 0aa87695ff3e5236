"""Starts programs, and sets up the environment that MPI needs.

It needs only the standard library, because the build, the bundle's packer and ReFrame's interpreter import it.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from skewbench import Error
from skewbench.launch.cleanup import guard, process_folder, temporary_base
from skewbench.launch.mpi_launcher import is_one_host
from skewbench.launch.processors import cached_output

# Folders for the session files and shared memory of Open MPI 4 and 5. A killed launcher leaves these files behind.
PLACES = (
    "OMPI_MCA_orte_tmpdir_base",
    "OMPI_MCA_btl_vader_backing_directory",
    "PRTE_MCA_prte_tmpdir_base",
    "OMPI_MCA_btl_sm_backing_directory",
)
# In a task of srun, such as the shell of `srun -n 4 --pty`, a single rank would try to join the other tasks by these.
_OUTER_RANK = re.compile(
    r"SLURM_(STEP_NUM_TASKS|STEP_ID|PROCID|LOCALID)|PMI_(FD|PORT|ID|JOBID|RANK|SIZE)|PMIX_(ID|NAMESPACE|RANK|SERVER_.*)"
)
# Some MPIs link UCX, which spends 0.4 s of each start on memory hooks that only its own transports need.
_NO_UCX_HOOKS = {"UCX_MEM_EVENTS": "no"}


def _one_host_settings(on_device: bool) -> dict[str, str]:
    settings = {
        # Many containers forbid single copies, which causes a warning per message.
        "OMPI_MCA_btl_vader_single_copy_mechanism": "none",
    }
    if not on_device:  # most clusters read device memory through UCX, which ob1 excludes
        settings["OMPI_MCA_pml"] = "ob1"  # Open MPI would choose the same, 0.2 s later
    if "SLURM_JOB_ID" in os.environ:  # else mpirun may ask for a job step, and wait for the cores that this step holds
        settings.update(dict.fromkeys(("OMPI_MCA_ras", "OMPI_MCA_plm", "PRTE_MCA_ras", "PRTE_MCA_plm"), "^slurm"))
    if not shutil.which("ssh"):  # Open MPI 4 would insist on it, and never use it
        settings["OMPI_MCA_plm"] = "isolated"
    if not all(name in os.environ for name in PLACES):
        settings.update(dict.fromkeys(PLACES, process_folder("/dev/shm")))
    return settings


def _multi_host_settings() -> dict[str, str]:
    base = temporary_base("/dev/shm", "/tmp")  # other hosts lack this process's folder
    if base == "/dev/shm":
        return {}
    return {name: base for name in PLACES if "backing" in name}


def environment(on_device: bool = False) -> dict[str, str]:
    """Returns an MPI environment that keeps the user's settings. Processes started with it never outlive this one."""
    values = _one_host_settings(on_device) if is_one_host() else _multi_host_settings()
    if os.geteuid() == 0:
        values.update(OMPI_ALLOW_RUN_AS_ROOT="1", OMPI_ALLOW_RUN_AS_ROOT_CONFIRM="1")
    token, _ = guard()
    values.update(os.environ, SKEWBENCH_OWNER=token)
    return {name: value for name, value in values.items() if not _OUTER_RANK.fullmatch(name)}


def query_environment() -> dict[str, str]:
    """Returns the environment for a program that answers a question, and sends no messages."""
    return _NO_UCX_HOOKS | os.environ


def _daemon_settings(launcher: str) -> dict[str, str]:
    """Returns the variables that block SIGTERM in the daemons of Open MPI 4 and 5 on the nodes of a Slurm job."""
    path = shutil.which(launcher) or ""
    if "SLURM_JOB_ID" not in os.environ or not Path(path).name.startswith("mpi") or " " in path:
        return {}
    if "--block-signal" not in cached_output("env", "--help"):  # before coreutils 8.31
        return {}
    settings = {}
    for name, variable in (("orted", "OMPI_MCA_orte_launch_agent"), ("prted", "PRTE_MCA_prte_launch_agent")):
        daemon = Path(path).absolute().with_name(name)
        if daemon.exists():
            settings[variable] = f"env --block-signal=TERM,INT {daemon}"
    return settings


def start_training(command: Sequence[str], env: dict[str, str], **options: Any) -> subprocess.Popen:
    """Starts the driver or its launcher in a new session, with SIGTERM and SIGINT blocked. `options` are for Popen.

    Slurm and systemd may signal all processes of a job, and the launcher would then kill the ranks before they have
    saved a checkpoint. exec_launcher() of slurm_job.sh does the same.
    """
    has_one_rank = Path(command[0]).name == "train"  # more ranks need a launcher
    env = (_NO_UCX_HOOKS if has_one_rank else _daemon_settings(command[0])) | env
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM, signal.SIGINT])
    try:
        return subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, start_new_session=True, **options)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def output(*command: object, **options: Any) -> str:
    """Returns what a program prints. `options` are those of subprocess.run(). Raises Error if it fails."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, capture_output=True, text=True, errors="replace", **options)
    except OSError as error:
        raise Error(f"{words[0]} cannot be started: {error.strerror}") from None
    if done.returncode != 0:
        reason = done.stderr.strip() or done.stdout.strip() or f"exit code {done.returncode}"
        raise Error(f"`{shlex.join(words)}` failed: {reason}")
    return done.stdout
