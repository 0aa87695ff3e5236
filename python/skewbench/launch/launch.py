"""Starts, signals and stops MPI programs, and sets up their environment.

It is also the interface to mpi_launcher.py, cleanup.py and processors.py.
It needs only the standard library, because make, the bundle's packer and ReFrame's interpreter import it.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from skewbench import Error, spinner
from skewbench.launch.cleanup import guard, process_folder, temporary_base
from skewbench.launch.mpi_launcher import (  # noqa: F401
    MPICH,
    OPENMPI,
    SRUN,
    Launcher,
    find_launcher,
    is_one_host,
    mpi_library,
)
from skewbench.launch.processors import cached_output, cores, cpu_quota, default_ranks, gpus, pool_size  # noqa: F401

CHECKPOINT_TIMEOUT = 600  # seconds for a last checkpoint, which follows up to two steps and may have gigabytes
NOTICE_DELAY = 5  # seconds after which a command reports that it is waiting for checkpoints
WAIT_NOTICE = f"waiting up to {CHECKPOINT_TIMEOUT / 60:g} min for checkpoints; press Ctrl-C to stop without them"
_SECONDS_TO_START = 10  # until a launcher has started its ranks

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
    env = _daemon_settings(command[0]) | env
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM, signal.SIGINT])
    try:
        return subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, start_new_session=True, **options)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


class ProcessEntry(NamedTuple):
    """The fields of /proc/PID/stat that identify a process tree."""

    name: str
    parent: int
    session: int


def processes() -> dict[int, ProcessEntry]:
    """Returns all live processes by their ids."""
    found = {}
    for path in Path("/proc").iterdir():
        if not path.name.isdigit():
            continue
        try:
            status = (path / "stat").read_text(errors="replace")
        except OSError:
            continue  # it has just exited
        name, _, fields = status.partition("(")[2].rpartition(")")
        state, parent, _, session = fields.split()[:4]
        if state != "Z":
            found[int(path.name)] = ProcessEntry(name, int(parent), int(session))
    return found


# By leader: its session, and those that its launcher opened. They are kept, because orphans cannot be traced.
_sessions: dict[int, set[int]] = {}


def session_members(leader: int) -> list[int]:
    """Returns the processes in the session of `leader`, and in those that MPICH 4.2 opens for its ranks.

    Sessions that other programs open, such as the guard's, are meant to survive and are left out.
    """
    table = processes()
    sessions = _sessions.setdefault(leader, {leader})
    while True:
        launchers = set()
        for pid, entry in table.items():
            if entry.session in sessions and entry.name.startswith(("mpi", "hydra")):
                launchers.add(pid)
        opened = {entry.session for entry in table.values() if entry.parent in launchers}
        if opened <= sessions:
            return [pid for pid, entry in table.items() if entry.session in sessions]
        sessions |= opened


def _exit_on_signal(number: int, _frame: object) -> None:
    sys.exit(128 + number)


def catch_signals(handler: Callable | signal.Handlers = _exit_on_signal) -> None:
    """Installs `handler` for the signals that ask a job to stop. SIGHUP stays ignored under nohup."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1):
        if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, handler)


def _mask_has(pid: int, mask: str, number: int) -> bool:
    """Checks whether a process blocks (`mask` is "SigBlk") or catches ("SigCgt") a signal. Raises OSError."""
    status = Path(f"/proc/{pid}/status").read_text(errors="replace")
    bit = 1 << (number - 1)
    return any(int(digits, 16) & bit for digits in re.findall(rf"{mask}:\s*(\w+)", status))


def _can_checkpoint(pid: int) -> bool:
    """Checks that a process is the driver, and that it blocks or catches SIGUSR1. Raises OSError."""
    is_driver = Path(f"/proc/{pid}/comm").read_bytes() == b"train\n"
    return is_driver and any(_mask_has(pid, mask, signal.SIGUSR1) for mask in ("SigBlk", "SigCgt"))


def _age_seconds(pid: int) -> float:
    """Returns the seconds since a process started, or 0 if it is gone."""
    try:
        start_ticks = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[19])
    except OSError:
        return 0.0
    return time.clock_gettime(time.CLOCK_BOOTTIME) - start_ticks / os.sysconf("SC_CLK_TCK")


def request_checkpoint(process: subprocess.Popen) -> None:
    """Sends SIGUSR1 to a rank under the launcher `process` as soon as one is ready: earlier it would be fatal.

    A launcher that has none after _SECONDS_TO_START is taken to have remote ranks, and forwards the signal to them.
    """
    deadline = time.monotonic() + _SECONDS_TO_START - _age_seconds(process.pid)
    while process.poll() is None:
        for member in sorted(session_members(process.pid)):
            with contextlib.suppress(OSError):
                if _can_checkpoint(member):
                    os.kill(member, signal.SIGUSR1)
                    return
        if time.monotonic() > deadline:
            process.send_signal(signal.SIGUSR1)
            return
        time.sleep(0.05)


def send_signal(number: int, targets: Iterable[int]) -> None:
    """Sends a signal to those of the processes that still exist."""
    for target in targets:
        with contextlib.suppress(ProcessLookupError):
            os.kill(target, number)


def suspend(process: subprocess.Popen) -> None:
    """Suspends `process`, its descendants and this process until SIGCONT. Ctrl-Z does not reach other sessions."""
    members = session_members(process.pid)
    send_signal(signal.SIGSTOP, [*members, os.getpid()])
    send_signal(signal.SIGCONT, members)


# The message of comm/exchange/watchdog.cc. slurm_job.sh looks for it too.
_TIMEOUT_REPORT = re.compile(r"(\w+): (a )?rank .*: timed out$")
_SECONDS_TO_EXIT = 10


def watch(process: subprocess.Popen, lines: Iterable[str]) -> Iterator[str]:
    """Yields `lines`, the error output of the launcher `process`, and kills it 10 s after a rank has timed out.

    Open MPI's launcher waits for all hosts to confirm the end of a run, even for one that is cut off.
    """
    killed = threading.Event()

    def kill():
        if process.poll() is None:
            killed.set()
            send_signal(signal.SIGKILL, session_members(process.pid))

    timer = threading.Timer(_SECONDS_TO_EXIT, kill)
    timer.daemon = True
    program = None  # that timed out
    for line in lines:
        report = _TIMEOUT_REPORT.match(line)
        if report and not program:
            program = report[1]
            timer.start()
        yield line
    if killed.is_set():
        waiting = f"the launcher was still waiting {_SECONDS_TO_EXIT} s after the timeout"
        yield f"{program}: {waiting}; a host may be cut off\n"


def run(command: Sequence, quiet: bool = False, on_device: bool = False) -> int:
    """Runs a program, stops any processes that it leaves behind, and returns its exit code as a shell would."""
    sys.stdout.flush()
    stdout = subprocess.PIPE if sys.stdout.isatty() else None  # a terminal shows the time between two lines
    process = subprocess.Popen(
        [str(part) for part in command],
        env=environment(on_device),
        stdin=subprocess.DEVNULL,
        text=True,
        errors="replace",
        stdout=subprocess.DEVNULL if quiet else stdout,
        stderr=subprocess.PIPE,
        start_new_session=True,
    )
    assert process.stderr
    errors = _without_exit_report(watch(process, process.stderr))
    forwarders = [threading.Thread(target=sys.stderr.writelines, args=[errors], daemon=True)]
    if process.stdout:
        forwarders.append(threading.Thread(target=spinner.print_lines, args=[process.stdout], daemon=True))
    for forwarder in forwarders:
        forwarder.start()
    try:
        code = process.wait()
    finally:
        end(process)
        for forwarder in forwarders:
            forwarder.join(5)
    return code if code >= 0 else 128 - code


def _without_exit_report(lines: Iterable[str]) -> Iterator[str]:
    """Drops the boxes in which Open MPI says that a rank's exit code is not 0. The rank has printed the error."""
    box: list[str] = []
    for line in lines:
        is_rule = line.startswith("-" * 20)
        if not box and not is_rule:
            yield line
            continue
        box.append(line)
        if is_rule and len(box) > 1:
            if not re.search(r"non-zero (exit code|status)", "".join(box)):
                yield from box
            box = []
    yield from box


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


def option_value(options: Sequence[str], name: str) -> str:
    """Returns the last value of one of a program's options, or an empty string."""
    words = [part for option in options for part in option.split("=", 1)]
    values = [value for word, value in zip(words, words[1:]) if word.lower() == name]
    return values[-1] if values else ""


def local_ranks(leader: int) -> list[int]:
    """Returns the ranks on this host under the launcher `leader`: those of Open MPI, and the driver's with any MPI."""
    members = session_members(leader)
    ranks = []
    for pid, entry in processes().items():
        with contextlib.suppress(OSError):
            if pid in members and entry.name == "train":
                ranks.append(pid)
            elif entry.parent == leader and b"\0OMPI_COMM_WORLD_RANK=" in Path(f"/proc/{pid}/environ").read_bytes():
                ranks.append(pid)
    return ranks


def terminate_ranks(process: subprocess.Popen) -> list[int]:
    """Sends SIGTERM to local_ranks() and returns them. They report their state, and save a checkpoint unless they hang.

    A terminated launcher would kill them too early, and that of Open MPI 5 would drop their output.
    """
    ranks = local_ranks(process.pid)
    send_signal(signal.SIGTERM, ranks)
    return ranks


def _has_ended(process: subprocess.Popen, seconds: float) -> bool:
    """Waits up to `seconds` for a process and its descendants to end."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if process.poll() is not None and not session_members(process.pid):
            return True
        time.sleep(0.05)
    return False


def stop_with_checkpoint(process: subprocess.Popen) -> None:
    """Terminates the ranks and waits for them, until CHECKPOINT_TIMEOUT or a Ctrl-C that follows the notice."""
    if not local_ranks(process.pid):  # they are remote, or have yet to start
        request_checkpoint(process)
    ranks = terminate_ranks(process)
    if _has_ended(process, NOTICE_DELAY):
        return
    send_signal(signal.SIGCONT, ranks)  # a suspended rank can neither save nor report
    deadline = time.monotonic() + CHECKPOINT_TIMEOUT
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    with contextlib.suppress(KeyboardInterrupt):
        with contextlib.suppress(OSError):  # the first Ctrl-C may have ended a `tee`
            print(WAIT_NOTICE, file=sys.stderr)
        while not _has_ended(process, 1) and time.monotonic() < deadline:
            if ranks and not local_ranks(process.pid):
                break  # the launcher may wait for an unreachable host
    signal.signal(signal.SIGINT, handler)
    send_signal(signal.SIGKILL, local_ranks(process.pid))


def end(process: subprocess.Popen, grace: float = 5.0) -> None:
    """Stops a process that leads a session, and its descendants: SIGTERM, then SIGKILL after `grace` seconds."""
    if process.poll() is not None:
        send_signal(signal.SIGTERM, session_members(process.pid))
    elif not terminate_ranks(process):
        is_blocked = _mask_has(process.pid, "SigBlk", signal.SIGTERM)  # by start_training()
        process.send_signal(signal.SIGHUP if is_blocked else signal.SIGTERM)
    if not _has_ended(process, grace):
        send_signal(signal.SIGKILL, session_members(process.pid))
        _has_ended(process, 5.0)
