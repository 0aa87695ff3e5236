"""Runs the steps of a benchmark locally, submits them to Slurm, or prints them. A job is checked first."""

from __future__ import annotations

import contextlib
import io
import os
import secrets
import shlex
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from skewbench import Error, atomic_file, paths
from skewbench.launch import cleanup, foreground, mpi_launcher
from skewbench.launch.progress import say, write
from skewbench.sweep import cluster_file, slurm

RESULTS = paths.WORK / "results/bench"


@dataclass
class Step:
    """One call of a program."""

    command: list
    ranks: int = 0  # 0: without an MPI launcher
    on_device: bool = False
    heading: str = ""  # printed before the program's output
    run: Callable[[list[str]], int] | None = None  # outside Slurm, runs the launch line in place of foreground.run()


def _unique_stem(name: str) -> Path:
    """Returns the path of a new measurement's files, without their suffix. Two commands may start in one second."""
    return RESULTS / f"{name}-{time.strftime('%Y%m%d-%H%M%S')}-{secrets.token_hex(3)}"


def run_check(command: list) -> str:
    """Runs a command that checks a job, without GPUs. Returns its output, and shows its warnings. Raises its Error."""
    environment = os.environ | {"CUDA_VISIBLE_DEVICES": ""}
    try:
        done = subprocess.run(
            list(map(str, command)), env=environment, capture_output=True, text=True, errors="replace"
        )
    except OSError as error:
        raise Error(f"{command[0]} cannot be started: {error.strerror}") from None
    if done.returncode:
        raise Error(done.stderr.strip() or f"{command[0]} ended with exit code {done.returncode}")
    for line in done.stderr.splitlines():
        say(line, sys.stderr)
    return done.stdout


class Target:
    """Where a benchmark runs: on this machine, or on the cluster of a cluster file."""

    def __init__(self, name: str, cluster_path: str | None = None, dry_run: bool = False):
        self.name = name
        self.dry_run = dry_run
        self.cluster = slurm.read_cluster(cluster_path) if cluster_path else None
        if self.cluster and not dry_run:
            slurm.require_slurm()
        self.build = self.cluster.build if self.cluster else paths.BUILD
        self.stem = _unique_stem(name)
        self.output = self.stem.with_suffix(".out")  # what a job prints
        self.keeps_output = False  # whether a local run writes that file too
        self.has_submitted = False
        self._has_warned = False
        self._needs_gpu = False

    def program(self, name: str, needs_cuda: bool = False) -> Path:
        """Returns the path of a compiled program. Raises Error if it is not built, except in a dry run.

        The same holds if a job needs CUDA, and the program has none.
        """
        path = self.build / "bin" / name
        if self.cluster:
            self.cluster.require(path, self.dry_run, needs_cuda)
            paths.require_current(path)
            self._needs_gpu |= needs_cuda
        elif not self.dry_run:
            paths.program(name)
        return path

    def check(self, name: str, options: list, ranks: int = 1) -> str:
        """Raises Error if the program `name` would reject its options in a job of `ranks` ranks. Returns its output.

        It asks this machine's build, since that of the compute nodes may not run here. A local run needs no check.
        """
        if not self.cluster:
            return ""
        program = paths.BUILD / "bin" / name
        if self.dry_run and not program.exists():
            if not self._has_warned:
                say(f"warning: the options are not checked without {program}", sys.stderr)
            self._has_warned = True
            return ""
        return run_check([paths.program(name), f"--check={ranks}", *options])

    def start(self, steps: list[Step], nodes: int | None = None) -> int:
        """Runs, submits or prints the steps. A failed step does not stop the others. Returns the exit code."""
        if self.cluster:
            self._submit(self.cluster, steps, nodes)
            return 0
        cleanup.catch_signals()  # exits through foreground.run(), which ends the ranks
        failure = 0
        for step in steps:
            failure = self._run(step) or failure
        return failure

    def _launch_line(self, step: Step, nodes: int | None = None) -> list[str]:
        command = [str(word) for word in step.command]
        if not step.ranks:
            return command
        if self.cluster:
            return self.cluster.launch_prefix(Path(command[0]), step.ranks, nodes=nodes) + command
        return mpi_launcher.find_launcher(command[0], starts_now=not self.dry_run).start(command, step.ranks)

    def _run(self, step: Step) -> int:
        line = self._launch_line(step)
        if self.dry_run:
            print(shlex.join(line))
            return 0
        if step.heading:
            self._show(f"{step.heading}\n")
        if not self.keeps_output:
            return step.run(line) if step.run else foreground.run(line, on_device=step.on_device)
        if not step.run:
            return foreground.run(line, on_device=step.on_device, reader=self._show_lines)
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            code = step.run(line)
        self._show(printed.getvalue())
        return code

    def _show_lines(self, output: IO[str]) -> None:
        for line in foreground.awaited_lines(output):
            self._show(line)

    def _show(self, text: str) -> None:
        write(text, sys.stdout)
        if self.keeps_output:
            try:
                self.output.parent.mkdir(parents=True, exist_ok=True)
                with open(self.output, "a", encoding="utf-8") as file:
                    file.write(text)
            except OSError as error:  # the measurements go on
                self.keeps_output = False
                say(f"warning: {self.output} cannot be written: {error.strerror}", sys.stderr)

    def _submit(self, cluster: slurm.Cluster, steps: list[Step], nodes: int | None) -> None:
        if self._needs_gpu:
            cluster.note_missing_gpus()
        ranks = max(1, *(step.ranks for step in steps))
        options = [f"--job-name=bench-{self.name}", slurm.output_option(RESULTS, self.output.name)]
        lines = []
        for step in steps:
            lines += [f"echo {shlex.quote(line)}" for line in step.heading.splitlines()]
            lines.append(f"{shlex.join(self._launch_line(step, nodes))} || status=$?")
        text = cluster.header(cluster.allocation(ranks, nodes), options) + cluster_file.oversubscription_comment(lines)
        text += cluster_file.script_text(["status=0", *lines, "exit $status"])
        if self.dry_run:
            print(text, end="")
            return
        script = self.stem.with_suffix(".sh")
        atomic_file.write_text(script, text, overwrite=False)
        job = slurm.sbatch(script)
        self.has_submitted = True
        print(f"`squeue -j {job}` shows whether the job is still waiting, and why")
        print(f"bench {self.name}: job {job} will write {self.output.relative_to(paths.WORK)}")
