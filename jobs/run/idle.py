"""Background work on idle cores: processes at the lowest priority that pause for benchmarks and tests.

    python3 -m skewbench.jobs.run.idle COMMAND...     # runs the command, and pauses all background work on this machine meanwhile

A pause is a shared lock on a folder. The kernel releases it when its holder ends, so a killed holder leaves nothing paused.
"""

import contextlib
import fcntl
import functools
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from skewbench.jobs.run import launch

# Tests replace both, so that `make test` does not pause the campaigns that it tests.
LOCK = Path(os.environ.get("SKEWBENCH_PAUSE_LOCK") or Path("/tmp", "skewbench-pause"))
BENCHMARKS = os.environ.get("SKEWBENCH_PAUSE_FOR", "bench_kernels bench_train comm_bench").split()
_probing = threading.Lock()


@functools.lru_cache(maxsize=1)
def _benchmark_runs(_second):
    return any(name in BENCHMARKS for name, *_ in launch.processes().values())


def is_paused():
    """Returns whether a command holds the pause, or a benchmark program was started by hand."""
    with _probing:
        with contextlib.suppress(OSError):  # no command has created the folder yet
            descriptor = os.open(LOCK, os.O_RDONLY | os.O_DIRECTORY)
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                fcntl.flock(descriptor, fcntl.LOCK_UN)  # another thread's fork may keep the descriptor open
            except BlockingIOError:
                return True
            finally:
                os.close(descriptor)
        return _benchmark_runs(int(time.monotonic()))


def _lower(pid):
    """Gives a process the lowest priority. Linux divides the CPU between sessions first, so its session needs a nice value too."""
    with contextlib.suppress(OSError):
        for thread in map(int, os.listdir(f"/proc/{pid}/task")):
            os.setpriority(os.PRIO_PROCESS, thread, 19)
            os.sched_setscheduler(thread, os.SCHED_IDLE, os.sched_param(0))
    with contextlib.suppress(OSError):
        while not (group := Path(f"/proc/{pid}/autogroup")).read_text().endswith(" 19\n"):
            try:
                group.write_text("19")
                return
            except BlockingIOError:  # non-root users are limited to one change per 0.1 s
                time.sleep(0.02)


class Process:
    """A background command in its own session, with its output in the file `log`. `forks`: whether it starts other processes."""

    lowest_priority = True

    def __init__(self, command, log, environment, cwd, forks=True):
        with open(log, "wb") as output:
            self.process = subprocess.Popen(
                command,
                cwd=cwd,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self.forks, self.paused = forks, False

    def _members(self):
        return {self.process.pid, *(launch.session_members(self.process.pid) if self.forks else [])}

    def _pause(self, paused):
        signalled = set()
        while paused != self.paused and (members := self._members() - signalled):  # a member may have forked meanwhile
            launch.send_signal(signal.SIGSTOP if paused else signal.SIGCONT, members)
            signalled |= members
        self.paused = paused

    def core_seconds(self):
        """Returns the processor time of the command and its children. Valid until the process is reaped."""
        ticks = 0
        for member in self._members():
            with contextlib.suppress(OSError):
                ticks += sum(map(int, Path(f"/proc/{member}/stat").read_bytes().rpartition(b")")[2].split()[11:15]))
        return ticks / os.sysconf("SC_CLK_TCK")

    def watch(self, must_stop, every_second=lambda: None):
        """Pauses and resumes the command as needed until it ends or must_stop() is true. Does not reap the process."""
        begin = due = time.monotonic()
        self._pause(True)  # until its priority is set
        while not must_stop() and not os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
            paused = is_paused()
            if not paused and time.monotonic() >= due:
                for member in self._members() if self.lowest_priority else []:  # MPICH opens a session for each rank
                    _lower(member)
                every_second()
                due = time.monotonic() + 1
            self._pause(paused)
            time.sleep(0.01 if time.monotonic() < begin + 1 else 0.1)
        self._pause(False)


if __name__ == "__main__":
    with contextlib.suppress(OSError):  # the folder exists, or cannot be created
        LOCK.mkdir()
        LOCK.chmod(0o755)
    with contextlib.suppress(OSError):
        held = os.open(LOCK, os.O_RDONLY | os.O_DIRECTORY)
        fcntl.flock(held, fcntl.LOCK_SH)
        os.set_inheritable(held, True)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    os.execvp("env", ["env", *sys.argv[1:]])
