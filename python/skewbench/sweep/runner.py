"""Runs cases in parallel on this machine, for sweeps, tuning, published tables and the leaderboard.

A case that has a result is not started again, so the same command resumes. A failed case does not stop the others.
Runners that work on the same folder share its cases.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import os
import re
import shlex
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from skewbench import Error, paths
from skewbench.launch import cleanup, launch, mpi_launcher, processors, repository, signals
from skewbench.launch.progress import Bars, duration, say
from skewbench.names import first_few
from skewbench.results.outcome import Outcome, state_text
from skewbench.sweep import case_state, current_task, sweep_cases
from skewbench.sweep.attempt import Attempt
from skewbench.sweep.case import Case
from skewbench.sweep.task import RunningTask, Task

FAILURES = ("FAILED", "UNREADABLE")
LONG_CASE_SECONDS = 60  # a case that runs longer is announced in the log
LOG_INTERVAL_SECONDS = 10  # minimum time between progress lines in a log
LISTING_SECONDS_PER_FILE = 2e-4  # how long the listing of a folder is trusted; making it takes a small part of that


@dataclass
class Settings:
    """How the runner starts cases. `ranks` and `timeout` override those of a sweep file."""

    jobs: int | None = 1  # runs to execute in parallel; None: one on the CPU, or enough to use all GPUs
    ranks: int | None = None
    timeout: float | None = None  # seconds per case
    again: str | None = None  # outdated results are replaced if their case matches this pattern
    store: bool = False  # run a copy of the driver that knows its revision, and record CPU time


class Runner:
    """Runs tasks until they are done or a signal arrives. One runner can serve several lists."""

    def __init__(self, settings: Settings):
        self.settings = settings
        self.signal = 0
        self.failures = 0
        self._has_seen_ctrl_c = False
        self._jobs: dict[int, RunningTask] = {}  # by slot, from 0 to _parallel_jobs() - 1
        self._waiting: list[Task] = []
        self._outcomes: list[Outcome] = []
        self._cases_resumed = 0.0  # the work that the ended jobs found in their checkpoints
        self._began = 0.0
        self._last_line = 0.0
        self._driver_copy: Path | None = None
        self._revision: dict[str, str] = {}
        self._is_silent = False
        self._listings: dict[Path, tuple[float, case_state.Folder]] = {}  # each with the time when it expires

    @property
    def is_stopped(self) -> bool:
        """Whether a signal has arrived."""
        return bool(self.signal)

    def fail(self, message: str) -> None:
        """Reports a failure that sets the exit code, but stops nothing."""
        self.failures += 1
        say(message)

    def finish(self) -> int:
        """Prints why the runner stopped early, if it did, and returns the command's exit code."""
        if self.signal:
            say(f"interrupted by {signal.Signals(self.signal).name}; run the same command to resume")
            return case_state.CHECKPOINT if self.signal == signal.SIGUSR1 else 128 + self.signal
        return 1 if self.failures else 0

    def is_due(self, outcome: Outcome) -> bool:
        """Returns whether a case with this outcome has to run."""
        if outcome.complete:
            return outcome.outdated and self._may_replace(outcome.name)
        return outcome.state in case_state.DUE

    def print_commands(self, tasks: list[Task]) -> None:
        """Prints the launch command of each task, and starts nothing."""
        self._check_gpus(tasks)
        for number, task in enumerate(tasks):
            print(shlex.join(self._command(task, slot=number % self._parallel_jobs(task), dry_run=True)))
        note_named_builds([task.case for task in tasks])

    def run(self, tasks: list[Task]) -> list[Outcome]:
        """Runs the tasks, and those that follow from them. Returns the outcomes in completion order."""
        self._check_gpus(tasks)
        if self.settings.store and tasks and not self._driver_copy:
            self._driver_copy = copy_driver()
        self._revision = repository.state_for_drivers() if tasks else {}
        cleanup.catch_signals(self._note_signal)
        self._note_checkpoints(tasks)
        self._waiting, self._outcomes, self._began = list(tasks), [], time.monotonic()
        self._last_line = self._began
        self._cases_resumed = 0.0
        try:
            with Bars() as bars:
                self._work(bars)
        finally:
            self._stop_jobs()
        return self._outcomes

    def run_embedded(self, task: Task, poll: Callable[[], None]) -> Outcome:
        """Runs one task inside the user's program, without signal handlers or output. Calls `poll` while it waits.

        An exception, such as KeyboardInterrupt, stops the run with a checkpoint and is then passed on.
        """
        self._is_silent = True
        try:
            self._start(task)
            while not all(map(self._is_over, self._jobs.values())):
                poll()
                time.sleep(0.02)
        finally:
            self._stop_jobs()
        poll()
        return self._outcomes[-1]

    def _note_signal(self, number: int, _frame: object) -> None:
        self.signal = number
        if number == signal.SIGINT:
            self._has_seen_ctrl_c = True

    def _may_replace(self, name: str) -> bool:
        return self.settings.again is not None and re.search(self.settings.again, name) is not None

    def _check_gpus(self, tasks: list[Task]) -> None:
        jobs = self.settings.jobs or 1
        if jobs > 1 and any(task.case.on_device for task in tasks) and 0 < processors.gpus() < jobs:
            raise Error(f"--jobs {jobs} needs a GPU for each job, but only {processors.gpus()} can be seen")

    def _parallel_jobs(self, task: Task) -> int:
        """Returns the number of equal slots into which the machine is divided while this task runs."""
        if task.is_timed:
            return 1
        if self.settings.jobs:
            return self.settings.jobs
        if not task.case.on_device:
            return 1
        ranks = task.case.ranks or self.settings.ranks or task.ranks or 1
        return max(1, processors.gpus() // ranks)

    def _command(self, task: Task, slot: int, dry_run: bool = False) -> list[str]:
        """Returns the launch command. Only a case that has all cores to itself is pinned to them."""
        case = replace(task.case)
        paths.require_current(case.train)
        if case.build == paths.BUILD and self._driver_copy:
            case.build = self._driver_copy
        if self._may_replace(case.name) or (task.again and case.runs_user_code):
            case.options = {"if-changed": "restart"} | case.options
        parallel_jobs = self._parallel_jobs(task)
        threads = int(case.options.get("threads") or 1)
        available = processors.default_ranks(case.on_device, threads)
        ranks_per_job = max(1, available // parallel_jobs)
        default = task.ranks or (1 if case.on_device else ranks_per_job)
        if parallel_jobs > 1:
            default = min(default, ranks_per_job)
        ranks = case.ranks or min(self.settings.ranks or default, int(case.config["workers"]))
        bind = parallel_jobs == 1 and ranks * threads >= processors.cores()
        program = case.program(task.folder)
        if case.on_device and parallel_jobs > 1:
            visible = os.environ.get("CUDA_VISIBLE_DEVICES")
            devices = visible.split(",") if visible else list(map(str, range(available)))
            own_devices = ",".join(devices[slot * ranks_per_job : (slot + 1) * ranks_per_job])
            program = ["env", f"CUDA_VISIBLE_DEVICES={own_devices}", *program]  # srun would overwrite an outer value
        launcher = mpi_launcher.find_launcher(case.train_for_launcher(dry_run), starts_now=not dry_run)
        return launcher.start(program, ranks, bind, threads)

    def _work(self, bars: Bars) -> None:
        next_check = 0.0
        while (self._waiting or self._jobs) and not self.is_stopped:
            for slot, job in list(self._jobs.items()):
                if self._is_over(job):
                    self._save_costs()
                    self._collect(self._jobs.pop(slot))
            while self._waiting and self._has_room_for(self._waiting[0]) and not self.is_stopped:
                self._start(self._waiting.pop(0))
            if time.monotonic() >= next_check:
                next_check = time.monotonic() + 1
                self._save_costs()
                self._show_progress(bars)
            time.sleep(0.02)

    def _save_costs(self) -> None:
        if self.settings.store:
            for job in self._jobs.values():
                job.save_cost()  # so that a killed runner loses none of it

    def _stop_jobs(self) -> None:
        self._save_costs()
        saving = [job for job in self._jobs.values() if job.task.case.saves_checkpoints]
        with contextlib.suppress(KeyboardInterrupt):  # a second one in run_embedded() skips the checkpoint
            for job in saving:
                if not job.attempt.has_exited():
                    signals.request_checkpoint(job.attempt.process)
            self._wait_for_checkpoints(saving)
        self._save_costs()
        while self._jobs:
            self._collect(self._jobs.popitem()[1])

    def _wait_for_checkpoints(self, jobs: list[RunningTask]) -> None:
        """Waits until the jobs are over, but not beyond signals.CHECKPOINT_TIMEOUT or a Ctrl-C that follows the notice.

        An earlier Ctrl-C does not count, because a wrapper such as `timeout` may pass on the first one twice.
        """
        began = time.monotonic()
        is_announced = False
        while not all(map(self._is_over, jobs)):
            waited = time.monotonic() - began
            if waited > signals.CHECKPOINT_TIMEOUT or (is_announced and self._has_seen_ctrl_c):
                break
            if waited > signals.NOTICE_DELAY and not is_announced:
                is_announced = True
                self._has_seen_ctrl_c = False
                # Not to stdout: the first Ctrl-C has also ended a `tee` that reads it.
                say(signals.WAIT_NOTICE, sys.stderr)
                for job in jobs:
                    signals.terminate_ranks(job.attempt.process)  # this ends a hung run, with its diagnosis
            self._save_costs()
            time.sleep(0.2)
        for job in jobs:
            if not job.attempt.has_exited():
                say(f"stopping without a last checkpoint: {job.task.case.label}", sys.stderr)

    def _timeout(self, task: Task) -> float:
        return self.settings.timeout or task.timeout or math.inf

    def _is_over(self, job: RunningTask) -> bool:
        return job.attempt.has_exited() or job.attempt.seconds > self._timeout(job.task)

    def _has_room_for(self, task: Task) -> bool:
        """Tasks with slots of different sizes take turns. So do two of one case: the second then finds the result."""
        slots = self._parallel_jobs(task)
        running = [job.task for job in self._jobs.values()]
        for other in running:
            if self._parallel_jobs(other) != slots or other.case.name == task.case.name:
                return False
        return len(running) < slots

    def _listing(self, folder: Path) -> case_state.Folder:
        """Returns a recent snapshot. One for each case would take quadratic time in a sweep of short cases."""
        if folder not in self._listings or time.monotonic() > self._listings[folder][0]:
            snapshot = case_state.Folder(folder)
            self._listings[folder] = time.monotonic() + LISTING_SECONDS_PER_FILE * (1 + len(snapshot.names)), snapshot
        return self._listings[folder][1]

    def _note_checkpoints(self, tasks: list[Task]) -> None:
        """Sets each task's `fraction_saved`. Its case takes the name of the files that it already has."""
        self._listings.clear()
        for task in tasks:
            snapshot = self._listing(task.folder)
            task.fraction_saved = snapshot.fraction_saved(snapshot.find(task.case))

    def _start(self, task: Task) -> None:
        self._listing(task.folder).find(task.case)  # a runner with other axes gives the case's files other names
        outcome = current_task.checked(task.case, _current_outcome(task))
        is_replaced = task.again and outcome.complete and outcome.outdated
        if not is_replaced and not self.is_due(outcome):  # an earlier or a concurrent runner has taken it
            self._report(task, outcome, seconds=0)
            return
        slot = min(set(range(self._parallel_jobs(task))) - set(self._jobs))
        try:
            task.folder.mkdir(parents=True, exist_ok=True)
            if outcome.complete:
                archive(outcome.required_run.path)
            if not self.settings.store:
                task.file("cost").unlink(missing_ok=True)  # it would not count this attempt
            environment = launch.environment(task.case.on_device)
            if not (task.case.names_build or task.case.runs_user_code):  # the Python sources may change at any time
                environment |= self._revision
            attempt = Attempt(self._command(task, slot), task.log_file, environment, task.case.working_folder)
        except OSError as error:
            self._report(task, _without_run(task, "FAILED", f"{error.filename}: {error.strerror}"), seconds=0)
            return
        self._listing(task.folder).add_log(task.case)
        self._jobs[slot] = RunningTask(task, attempt, task.core_seconds() or 0.0)

    def _collect(self, job: RunningTask) -> None:
        """Ends a job, and reports its outcome."""
        task, attempt = job.task, job.attempt
        was_killed = not attempt.has_exited()
        attempt.end()
        self._cases_resumed += attempt.fraction_resumed
        outcome = _current_outcome(task)
        code = attempt.process.returncode
        if outcome.complete or outcome.state in ("RUNNING", "UNREADABLE"):  # possibly a concurrent runner's work
            attempt.close_log(f"exit {code} after {attempt.seconds:.1f} s")
        elif self.is_stopped or (code == case_state.CHECKPOINT and not was_killed):
            attempt.close_log("interrupted")
            outcome = _without_run(task, "INTERRUPTED")
        else:
            reason = f"still running after {self._timeout(task):g} s, killed" if was_killed else attempt.failure()
            attempt.close_log(f"failed: {reason}")
            outcome = _without_run(task, "FAILED", f"{reason}; log: {task.log_file}")
        self._report(task, outcome, attempt.seconds)

    def _report(self, task: Task, outcome: Outcome, seconds: float) -> None:
        self._outcomes.append(outcome)
        if self._is_silent:
            return
        self._last_line = time.monotonic()
        total = str(self._total())
        count = f"[{len(self._outcomes):{len(total)}}/{total}]"
        accuracy = _accuracy(outcome) if task.shows_accuracy else ""
        say(f"{count} {state_text(outcome.state)} {duration(seconds):>5} {accuracy:>7}  {task.case.label}")
        if outcome.state in FAILURES:
            self.fail(f"  {outcome.reason}")
        elif outcome.state == "RUNNING":
            say(f"  {outcome.reason}")
        if task.then:
            try:
                self._waiting[:0] = task.then(task, outcome) or []
            except Error as error:
                self.fail(f"  {error}")

    def _total(self) -> int:
        return len(self._outcomes) + len(self._jobs) + len(self._waiting)

    def _show_progress(self, bars: Bars) -> None:
        if bars.visible:
            bars.show(self._progress())
            return
        for job in self._jobs.values():
            if job.attempt.seconds > LONG_CASE_SECONDS and not job.is_announced:
                job.is_announced = True
                say(f"running: {job.task.case.label}; log: {job.task.log_file}")
        now = time.monotonic()
        interval = max(LOG_INTERVAL_SECONDS, (now - self._began) / 10)  # a run of hours must not flood its log
        if now - self._last_line > interval:
            self._last_line = now
            _, text = self._progress()[-1]
            with contextlib.suppress(OSError):
                print(f"after {text.strip().replace('  ', ': ')}", file=sys.stderr, flush=True)

    def _progress(self) -> list[tuple[float, str]]:
        """Returns a bar for each job, and one for the whole list with an estimate of the time left."""
        bars = []
        for job in self._jobs.values():
            bars.append((job.attempt.fraction_done, f"{duration(job.attempt.seconds):>11}  {job.task.case.label}"))
        done = len(self._outcomes) + sum(fraction for fraction, _ in bars)
        resumed = self._cases_resumed + sum(job.attempt.fraction_resumed for job in self._jobs.values())
        elapsed = time.monotonic() - self._began
        text = f"{duration(elapsed):>11}  {len(self._outcomes)} of {self._total()} cases"
        if done > resumed:
            seconds_per_case = elapsed / (done - resumed)
            starting = [job.task for job in self._jobs.values() if not job.attempt.has_trained]
            saved = sum(task.fraction_saved for task in starting + self._waiting)
            cases_left = self._total() - done - saved
            text += f", about {duration(seconds_per_case * cases_left)} left"
        return [*bars, (done / self._total(), text)]


def note_named_builds(cases: list[Case]) -> None:
    """Says that a dry run has not looked for the launcher of the builds that a sweep file names."""
    builds = sorted({str(case.build) for case in cases if case.names_build})
    if builds:
        say(f"not checked, because it would start a program: which launcher {first_few(builds)} needs", sys.stderr)


def _current_outcome(task: Task) -> Outcome:
    return sweep_cases.find_case(task.folder, task.case, case_state.Folder(task.folder, task.case.stem))


def _without_run(task: Task, state: str, reason: str = "") -> Outcome:
    return Outcome(task.case.config, task.case.text, state, reason=reason)


def _accuracy(outcome: Outcome) -> str:
    percent = outcome.required_run.accuracy_percent()[-1] if outcome.finished else math.nan
    return f"{percent:.1f} %" if math.isfinite(percent) else ""


def archive(result: Path) -> Path:
    """Moves a result file to the first folder older-N beside it that has no such file. Tables ignore these folders."""
    for number in itertools.count(1):
        target = result.parent / f"older-{number}" / result.name
        if not target.exists():
            break
    target.parent.mkdir(exist_ok=True)
    with contextlib.suppress(FileNotFoundError):  # a concurrent runner has moved it
        result.rename(target)
    return target


def copy_driver() -> Path:
    """Returns a build folder that lasts as long as this process, and that neither a rebuild nor a commit changes."""
    build = Path(tempfile.mkdtemp(dir=cleanup.process_folder()))
    revision = repository.driver_revision(repository.copy_build(paths.program("train"), build))
    (build / "bin/revision").write_text(f"{revision} no\n")  # the driver reads this instead of asking git
    return build
