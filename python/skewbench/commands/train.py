"""`skewbench train`: starts the driver (bench/train/train_main.cc) under MPI, and cleans up its ranks on exit."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import click

from skewbench import Error, file_names, paths
from skewbench.commands.shared import RANKS, ProgramCommand, error_text
from skewbench.launch import cleanup, foreground, launch, mpi_launcher, processors, progress, signals
from skewbench.option_values import option_value
from skewbench.sweep.driver_log import KEPT_LINES, first_cause

DEFAULT_FOLDER = paths.WORK / "results/runs/train"
# The driver answers these by itself, without MPI.
QUERIES = {"--help-all", "--version", "--list", "--show-case", "--show-config", "--show-configs"}
INTERRUPTED = "Interrupted. The same command starts again, from a checkpoint if there is one."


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


def resolve_case(options: Sequence[str]) -> str:
    """Validates the options and returns their case string. Exits with the driver's code if it rejects them."""
    program = driver()
    command = [program, *options, "--show-case"]
    check = subprocess.run(command, env=launch.query_environment(), capture_output=True, text=True, errors="replace")
    sys.stderr.write(error_text(check.stderr))
    if check.returncode != 0:
        sys.exit(check.returncode)
    if not check.stdout.strip():  # only rank 0 prints
        raise Error(f"`skewbench train` starts its own ranks, so start it once, or give {program} to srun or mpirun")
    return check.stdout.strip()


def unused_folder(run_name: str) -> Path:
    """Returns DEFAULT_FOLDER, or the first of FOLDER-2, FOLDER-3 and so on that has no result of this run yet."""
    folder = DEFAULT_FOLDER
    number = 1
    while any(folder.glob(f"*-{file_names.run_id(run_name)}.h5")):
        number += 1
        folder = DEFAULT_FOLDER.with_name(f"{DEFAULT_FOLDER.name}-{number}")
    return folder


def suggest_extending_runs(case: str, folder: Path) -> None:
    """Says how to extend the runs in `folder` that have a checkpoint, and differ from `case` only in --epochs."""
    length = re.compile(r"/epochs=[^/]*")
    stems = {path.name.rpartition(".step-")[0] for path in folder.glob("*.step-*.checkpoint")}
    for stem in sorted(stems):
        with contextlib.suppress(OSError):
            text = (folder / f"{stem}.running.txt").read_text(errors="replace")
            other = re.search(r"^case\t(.*)", text, re.MULTILINE)
            is_own = stem.endswith(file_names.run_id(case))
            if other and not is_own and length.sub("", other[1]) == length.sub("", case):
                out = shlex.quote(os.path.relpath(folder / f"{stem}.h5"))
                click.echo(f"NOTE: to extend the unfinished run with these options instead, pass --out {out}")


def worker_count(case: str) -> int:
    """Returns the number of workers in a case string."""
    return int(re.findall(r"/n(\d+)/", case)[0])


def plan(case: str, options: Sequence[str], ranks: int | None, dry_run: bool) -> Launch:
    """Builds the launch command."""
    program = driver()
    threads = int(option_value(options, "--threads") or 1)
    on_device = "device=cuda" in case.split("/")
    if ranks is None:
        ranks = min(processors.default_ranks(on_device, threads), worker_count(case))
    fills_machine = ranks * threads >= processors.cores()
    launcher = mpi_launcher.find_launcher(program, starts_now=not dry_run)
    return Launch(launcher.start([program, *options], ranks, bind=fills_machine, threads=threads), on_device)


class Training:
    """One run of the driver. From its creation on, a signal asks for a checkpoint and a stop."""

    def __init__(self) -> None:
        self.process: subprocess.Popen | None = None
        self.stop_requested = False
        self._hides_rank_states = False
        self._errors: deque[str] = deque(maxlen=KEPT_LINES)
        cleanup.catch_signals()
        signal.signal(signal.SIGUSR1, self._request_stop)

    def run(self, planned: Launch) -> int:
        """Trains, and returns the exit code as a shell would: 0, 1 after an error, or 42 after SIGUSR1."""
        self.process = launch.start_training(
            planned.command,
            launch.environment(planned.on_device),
            stdout=subprocess.PIPE if Path("/dev/stdout").is_fifo() else None,
            stderr=subprocess.PIPE,
            text=True,
            errors="replace",
        )
        output = threading.Thread(target=self._forward_output, daemon=True)
        output.start()
        try:
            signal.signal(signal.SIGTSTP, self._suspend)
            if self.stop_requested:
                signals.request_checkpoint(self.process)
            self._forward_errors()
            code = self.process.wait()
            output.join()
        except SystemExit as stop:
            self._stop(is_ctrl_c=stop.code == 128 + signal.SIGINT)
            output.join(5)
            raise
        finally:
            cleanup.catch_signals(signal.SIG_IGN)
            signals.end(self.process)
        if code != 0 and not self.stop_requested:
            self._print_cause()
        if code >= 0:
            return code
        who = "the driver" if Path(planned.command[0]).name == "train" else "the launcher"
        hint = ", possibly for lack of memory" if -code == signal.SIGKILL else ""
        print(f"train: {who} was killed by {signal.Signals(-code).name}{hint}", file=sys.stderr)
        return 128 - code

    def _stop(self, is_ctrl_c: bool) -> None:
        """Lets the ranks save a checkpoint. They also report their state, which is the diagnosis of a hung run."""
        assert self.process
        cleanup.catch_signals(signal.SIG_IGN)
        self.stop_requested = True
        self._hides_rank_states = is_ctrl_c
        forwarder = threading.Thread(target=self._forward_errors, daemon=True)
        forwarder.start()
        signals.stop_with_checkpoint(self.process)
        signals.end(self.process)
        forwarder.join(5)
        if is_ctrl_c:
            progress.write(f"\n{INTERRUPTED}\n", sys.stderr)

    def _print_cause(self) -> None:
        cause = first_cause(self._errors)
        if cause and not cause.startswith("train: "):  # the driver's own errors are already printed
            print(error_text(f"train: {cause}"), file=sys.stderr)

    def _suspend(self, *_: object) -> None:
        if self.process is not None:
            signals.suspend(self.process)

    def _request_stop(self, *_: object) -> None:
        self.stop_requested = True
        if self.process is not None:
            signals.request_checkpoint(self.process)

    def _forward_output(self) -> None:
        """Copies the run's stdout to a pipe, and stops the run with a checkpoint if the reader exits.

        Ctrl-C also ends a `tee`, and a launcher that writes to a closed pipe kills its ranks.
        """
        assert self.process
        for line in self.process.stdout or ():
            is_written = progress.write(line, sys.stdout)
            if not is_written and not self.stop_requested:
                self._request_stop()

    def _forward_errors(self) -> None:
        """Copies the run's stderr, without the launcher's report on the exit code after an error or a stop."""
        assert self.process and self.process.stderr
        hide_launcher = False
        for line in foreground.watch(self.process, self.process.stderr):
            self._errors.append(line)
            from_driver = line.startswith("train: ")
            if from_driver or (self.stop_requested and line.startswith("-----")):
                hide_launcher = True
            if self._hides_rank_states and not first_cause([line]):
                continue
            if from_driver or not hide_launcher:
                progress.write(error_text(line) if from_driver else line, sys.stderr)


def _resolve_example(word: str) -> str:
    """Lets python/examples/FILE.py be the task or the algorithm from any folder."""
    option, equals, value = word.partition("=")
    if option.startswith("--"):
        return option + equals + paths.resolve_example(value)
    return paths.resolve_example(word)


@click.command(cls=ProgramCommand, program="train")
@click.option(
    "--ranks",
    type=RANKS,
    metavar="N",
    help="MPI processes. Results do not depend on their number. [one per core or GPU, at most one per worker]",
)
@click.option("--dry-run", is_flag=True, help="Check the options and print the launch command.")
def command(ranks: int | None, dry_run: bool, options: Sequence[str]) -> None:
    """Train one case and write its result file.

    \b
        skewbench train --workers 8 --topology ring --skew dirichlet:0.1

    Defaults are in brackets, and `skewbench list` shows the names to choose from. Without --out, the result goes to
    ./results/runs/train/. Ctrl-C, SIGTERM and SIGUSR1 save a checkpoint and stop the run; the same command resumes it.
    """
    options = [_resolve_example(word) for word in options]
    if QUERIES.intersection(map(str.lower, options)):
        os.execv(driver(), [driver(), *options])

    training = None if dry_run else Training()
    case = resolve_case(options)
    sets_workers = option_value(options, "--workers") or option_value(options, "--case")
    if ranks and ranks > worker_count(case) and not sets_workers:
        click.echo(f"Chosen: --workers {ranks}, one for each rank.", err=True)
        options = [*options, "--workers", str(ranks)]
        case = resolve_case(options)
    folder = None
    if option_value(options, "--time-on"):
        ranks = ranks or 1
    elif not option_value(options, "--out"):
        folder = unused_folder(f"{case} {option_value(options, '--variant')}".strip())
        options = ["--out", f"{os.path.relpath(folder)}/", *options]
    planned = plan(case, options, ranks, dry_run)
    if training is None:
        click.echo(shlex.join(planned.command))
        return

    if folder:
        folder.mkdir(parents=True, exist_ok=True)
        if folder != DEFAULT_FOLDER:
            progress.say(f"Chosen: --out {os.path.relpath(folder)}/, because this case has run before.")
    out = option_value(options, "--out")
    if out.endswith("/") and not option_value(options, "--variant"):
        suggest_extending_runs(case, Path(out))
    sys.exit(training.run(planned))
