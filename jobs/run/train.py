"""Trains one case: starts the driver (bench/train/train_main.cc) under MPI, and sees that no rank outlives it."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from dataclasses import dataclass

from skewbench import Error, paths
from skewbench.jobs.run import launch

DEFAULT_FOLDER = paths.WORK / "results/runs/train"


@dataclass
class Launch:
    """The command line that starts a case's ranks."""

    command: list[str]
    on_device: bool


def driver() -> str:
    """Returns the driver's path. It is relative where that is shorter, because results store their command line."""
    path = paths.program("train")
    if path.is_relative_to(os.getcwd()):
        return os.path.join(".", os.path.relpath(path))  # a launcher looks for a bare name in PATH
    return str(path)


def option_value(options: list[str], name: str) -> str | None:
    """Returns the value of `--name VALUE` or `--name=VALUE`, or None if the option is absent."""
    for word, next_word in zip(options, [*options[1:], ""]):
        if word == name:
            return next_word
        if word.startswith(f"{name}="):
            return word.partition("=")[2]
    return None


def plan(options: list[str], ranks: int | None = None) -> Launch:
    """Has the driver check its options, and chooses the launch line. Exits with the driver's code if it refuses."""
    program = driver()
    check = subprocess.run([program, *options, "--show-case"], stdout=subprocess.PIPE, text=True)
    if check.returncode != 0:
        sys.exit(check.returncode)
    case = check.stdout.strip()
    if not case:  # only rank 0 prints
        raise Error(f"`skewbench train` starts its own ranks, so start it once, or give {program} to srun or mpirun")

    threads = int(option_value(options, "--threads") or 1)
    on_device = "device=cuda" in case.split("/")
    if ranks is None:
        workers = int(re.search(r"/n(\d+)/", case)[1])
        ranks = min(launch.default_ranks(on_device, threads), workers)
    fills_machine = ranks * threads >= launch.cores()
    command = launch.find_launcher(program).start([program, *options], ranks, bind=fills_machine, threads=threads)
    return Launch(command, on_device)


class Training:
    """One run of the driver. From its creation on, SIGUSR1 asks for a checkpoint and a stop."""

    def __init__(self) -> None:
        self.process: subprocess.Popen | None = None
        self.stop_requested = False
        launch.catch_signals()
        signal.signal(signal.SIGUSR1, self._request_stop)

    def run(self, planned: Launch) -> int:
        """Trains, and returns the exit code as a shell would: 0, 1 after an error, or 42 after SIGUSR1."""
        self.process = subprocess.Popen(
            planned.command,
            env=launch.environment(planned.on_device),
            stdin=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            errors="replace",
            start_new_session=True,
        )
        try:
            signal.signal(signal.SIGTSTP, lambda *_: launch.suspend(self.process))
            if self.stop_requested:
                launch.request_checkpoint(self.process)
            self._forward_errors()
            code = self.process.wait()
        finally:
            launch.catch_signals(signal.SIG_IGN)
            launch.end(self.process)
            self._forward_errors()  # ranks report where they stopped
        if code >= 0:
            return code
        print(f"train: the launcher was killed by {signal.Signals(-code).name}", file=sys.stderr)
        return 128 - code

    def _request_stop(self, *_) -> None:
        self.stop_requested = True
        if self.process is not None:
            launch.request_checkpoint(self.process)

    def _forward_errors(self) -> None:
        """Copies the run's stderr, without the launcher's report on the exit code after an error or a stop."""
        hide_launcher = False
        for line in launch.watch(self.process, self.process.stderr):
            from_driver = line.startswith("train: ")
            if from_driver or (self.stop_requested and line.startswith("-----")):
                hide_launcher = True
            if from_driver or not hide_launcher:
                print(line, end="", file=sys.stderr, flush=True)
