"""One attempt to run a case: its processes, its log and its CPU time."""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import socket
import subprocess
import tempfile
import threading
import time
from collections import deque
from pathlib import Path

import psutil

from skewbench.launch import cleanup, foreground, launch, signals
from skewbench.paths import WORK
from skewbench.results import liveness
from skewbench.sweep import driver_log


class Attempt:
    """A launcher in a session of its own. Its output goes to `log`, between marks that case_state.py reads.

    Errors in writing the log are ignored, so that a full disk fails only what needs the disk.
    """

    def __init__(self, command: list[str], log: Path, environment: dict[str, str], cwd: Path = WORK):
        self.has_resumed = False
        self.has_trained = False
        self.fraction_done = 0.0
        self.fraction_resumed = 0.0  # the work of earlier attempts
        self._output: deque[str] = deque(maxlen=driver_log.KEPT_LINES)
        self._started = time.monotonic()
        self._core_seconds = 0.0
        self._log = open(log, "ab", buffering=0)

        # Concurrent launchers would race for a shared session folder.
        own_folder = cleanup.process_folder("/dev/shm")
        self._session_folder = tempfile.mkdtemp(dir=own_folder)
        places = {name: self._session_folder for name in launch.PLACES if environment.get(name) == own_folder}
        self.process = launch.start_training(
            command, environment | places, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        origin = f"pid {self.process.pid} on {socket.gethostname()} in {liveness.pid_space()}"
        self._mark(f"start {origin}: {shlex.join(command)}")
        self._reader = threading.Thread(target=self._read_output, daemon=True)
        self._reader.start()

    @property
    def seconds(self) -> float:
        """The wall time since the start."""
        return time.monotonic() - self._started

    def has_exited(self) -> bool:
        """Checks the launcher without reaping it, so that core_seconds() can still read its times."""
        if self.process.returncode is not None:
            return True
        return os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    def core_seconds(self) -> float:
        """Returns the CPU time of the launcher and its ranks. Valid until end().

        Call it regularly. After a non-zero exit, as for a checkpoint, mpirun kills the other ranks without waiting
        for them, and their times vanish. So this returns the highest total that it has seen.
        """
        launcher = self.process.pid
        descendants = sorted(set(signals.session_members(launcher)) - {launcher})
        seconds = 0.0
        for member in [launcher, *descendants]:  # parents first, or a rank that ends meanwhile would count twice
            with contextlib.suppress(psutil.Error):
                times = psutil.Process(member).cpu_times()
                seconds += times.user + times.system + times.children_user + times.children_system
        self._core_seconds = max(self._core_seconds, seconds)
        return self._core_seconds

    def end(self) -> None:
        """Stops whatever is left of the processes, and reads the rest of their output."""
        signals.end(self.process)
        self._reader.join(5)
        shutil.rmtree(self._session_folder, ignore_errors=True)

    def failure(self) -> str:
        """Returns the error of an attempt that exited without a result."""
        return driver_log.with_sweep_options(driver_log.failure_reason(self._output.copy(), self.process.returncode))

    def close_log(self, mark: str) -> None:
        """Writes the last mark, which says how the attempt ended."""
        self._mark(mark)
        self._log.close()

    def _mark(self, text: str) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        self._write(f"# {now} {text}")

    def _write(self, line: str) -> None:
        with contextlib.suppress(OSError, ValueError):
            self._log.write(f"{line}\n".encode(errors="surrogateescape"))

    def _read_output(self) -> None:
        assert self.process.stdout
        with self.process.stdout as output:
            lines = (raw.decode(errors="replace") for raw in output)
            for line in map(str.rstrip, foreground.watch(self.process, lines)):
                self._write(line)
                self._output.append(line)
                _, progress = driver_log.split_progress(line)
                if progress:
                    self.fraction_done = progress.fraction_done
                    self.fraction_resumed = progress.first_step / progress.steps
                    self.has_resumed = progress.first_step > 0
                    self.has_trained = True
