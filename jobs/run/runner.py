"""Runs the cases of a sweep file on this machine, one at a time: python jobs/run/runner.py run|status|list FILE.toml

Cases with a result file are skipped, so the same command resumes an interrupted sweep. A failed case sets the exit code to 1, does
not stop the others, and runs again next time. Concurrent runners of one sweep share its cases.
"""

import argparse
import contextlib
import itertools
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import textwrap
import threading
import time
from pathlib import Path

from skewbench import Error
from skewbench.analysis.report import layout, result_table, table
from skewbench.analysis.runs.outcome import Outcome
from skewbench.analysis.sweeps import case_state, sweep_cases, sweep_file
from skewbench.analysis.sweeps.sweep_file import relative
from skewbench.jobs.run import launch
from skewbench.paths import WORK


def duration(seconds):
    seconds = round(seconds)
    if seconds < 60:
        return f"{seconds} s"
    return (
        f"{seconds // 60} min {seconds % 60:02} s"
        if seconds < 3600
        else f"{seconds // 3600} h {seconds % 3600 // 60:02} min"
    )


def exit_code(number):
    """Returns the exit code of a runner stopped by a signal. SIGUSR1 gives the same code as for a single run."""
    return case_state.CHECKPOINT if number == signal.SIGUSR1 else 128 + number


def archive(path):
    """Moves a result file to the first FOLDER/older-N/ without a file of that name. Tables ignore these folders."""
    place = next(
        place for number in itertools.count(1) if not (place := path.parent / f"older-{number}" / path.name).exists()
    )
    place.parent.mkdir(exist_ok=True)
    with contextlib.suppress(FileNotFoundError):  # a concurrent runner has moved it
        path.rename(place)


class Display:
    """Progress output: permanent lines and, on a terminal, a table and a status line that are redrawn in place."""

    def __init__(self, stream=sys.stdout):
        self.stream, self.terminal = stream, stream.isatty()
        self.table, self.in_place, self.line = [], [], ""

    def _write(self, text):
        with contextlib.suppress(OSError):  # a full disk or a closed pipe must not stop the sweep
            os.write(self.stream.fileno(), text.encode(self.stream.encoding, "to_ascii"))

    def _replace(self, lines, in_place):
        """Overwrites the redrawn area with the permanent `lines`, then draws `in_place` below them."""
        if self.terminal:
            up = f"\x1b[{len(self.in_place)}A" if self.in_place else ""
            self._write(f"\r{up}\x1b[J" + "\n".join([*lines, *in_place, self.line]))
        elif lines:
            self._write("\n".join([*lines, ""]))
        self.in_place = in_place

    def keep(self, *lines):
        self._replace(lines, self.in_place)

    def interrupted(self, number):
        """Reports that a signal stopped the runner, and returns the exit code."""
        self.keep(f"interrupted by {signal.Signals(number).name}; run the same command to resume")
        return exit_code(number)

    def show(self, table):
        """Redraws a table in place if the terminal is tall enough. Otherwise prints the lines that changed."""
        columns, rows = shutil.get_terminal_size()
        if self.terminal and len(table) + 2 < rows:
            self._replace([], [line[:columns] for line in table])
        else:
            self._replace([line for line in table if line not in self.table], [])
        self.table = table

    def change(self, text):
        text = text[
            : shutil.get_terminal_size().columns - 3
        ]  # leave room for ^C, and avoid wrapping at the last column
        if self.terminal and text != self.line:
            self._write("\r\x1b[K" + text)
            self.line = text


class Running:
    """The process, log and latest output of a started case. Errors in writing the log are ignored."""

    def __init__(self, command, log, on_device):
        self.started, self.line, self.message = time.monotonic(), "", ""
        self.log = open(log, "ab", buffering=0)
        self.process = subprocess.Popen(
            command,
            cwd=WORK,
            env=launch.environment(on_device),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        self.mark(
            f"start pid {self.process.pid} on {socket.gethostname()} in {case_state.pid_space()}: {shlex.join(command)}"
        )
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def mark(self, text):
        self._note(f"# {time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime())} {text}")

    def _note(self, text):
        with contextlib.suppress(OSError):
            self.log.write(f"{text}\n".encode(errors="surrogateescape"))

    def _read(self):
        lines = (raw.decode(errors="replace") for raw in self.process.stdout)
        for line in launch.watch(self.process, lines):
            text = line.rstrip()
            self._note(text)
            if text.startswith("train: "):
                self.message = self.message or text  # the first is the error; the rest are the other ranks' positions
            elif re.search(r"\w", text):
                self.line = text

    @property
    def seconds(self):
        return time.monotonic() - self.started

    def end(self, saves, grace=10.0):
        """Stops the process. With `saves`, it first gets `grace` seconds to write a checkpoint."""
        if saves and self.process.poll() is None:
            launch.request_checkpoint(self.process, grace)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(grace)
        launch.end(self.process, grace)
        self.reader.join(5)

    def failure(self):
        code = self.process.returncode
        how = f"killed by {signal.Signals(-code).name}" if code < 0 else f"exit code {code}"
        return self.message or f"{how}: {self.line}".rstrip(": ")


class Runner:
    """Runs cases and shows progress. Outdated results are rerun if their case matches the pattern `again`."""

    def __init__(self, sweep, folder, display, again=None):
        self.sweep, self.folder, self.display, self.again = sweep, folder, display, again
        self.stop, self.done, self.begin = 0, 0, time.monotonic()

    def command(self, case):
        program = case.program(self.folder) + (["--if-changed", "restart"] if self.may_rerun(case.name) else [])
        ranks = case.ranks or min(self.sweep.ranks or launch.default_ranks(case.on_device), int(case.config["workers"]))
        return launch.find_launcher(case.train).start(program, ranks, bind=ranks >= launch.cores())

    def is_due(self, found):
        """Returns whether a Outcome needs to run."""
        return found.outdated and self.may_rerun(found.name) if found.complete else found.state in case_state.DUE

    def may_rerun(self, name):
        return self.again is not None and re.search(self.again, name) is not None

    def left(self, running, case, to_run):
        """Estimates the seconds needed for `to_run` cases, including the running one. Returns None before any progress."""
        epoch = re.match(r"epoch ([\d.]+)", running.line)
        length = case.config["epochs"]  # the log counts epochs only, so a run measured in steps counts once it is done
        part = min(float(epoch[1]) / float(length), 1.0) if epoch and not length.endswith("steps") else 0.0
        spent = self.done + part
        return (time.monotonic() - self.begin) * (to_run - part) / spent if spent > 0 else None

    def run_case(self, case, found, head="", to_run=1):
        """Runs a case until it finishes, times out or is interrupted. `found` is its previous outcome; returns the new one."""
        log = self.folder / f"{case.stem}.log"
        try:
            if found.complete:
                archive(found.run.path)
            running = Running(self.command(case), log, case.on_device)
        except OSError as error:
            return Outcome(case.config, case.text, "FAILED", reason=f"{error.filename}: {error.strerror}")
        timed_out = False
        try:
            while running.process.poll() is None and not self.stop and not timed_out:
                left = self.left(running, case, to_run)
                ahead = f", {duration(left)} left" if left is not None else ""
                self.display.change(f"{head} {duration(running.seconds)}{ahead}  {case.label}  {running.line}")
                timed_out = self.sweep.timeout is not None and running.seconds > self.sweep.timeout
                time.sleep(0.1)
        finally:
            running.end(saves=self.stop)
            self.display.change("")
        found = sweep_cases.find_case(self.folder, case)
        if found.complete or found.state in ("RUNNING", "UNREADABLE"):  # possibly the work of a concurrent runner
            running.mark(f"exit {running.process.returncode} after {running.seconds:.1f} s")
            return found
        if self.stop or running.process.returncode == case_state.CHECKPOINT:
            running.mark("interrupted")
            return Outcome(case.config, case.text, "INTERRUPTED")
        if timed_out:
            message = f"still running after {self.sweep.timeout:g} s, killed"
        elif running.process.returncode == 0:
            message = "exit code 0, but no result file"
        else:
            message = running.failure()
        running.mark(f"failed: {message}")
        return Outcome(case.config, case.text, "FAILED", reason=f"{message}; log: {log}")

    def catch_signals(self):
        """Makes signals stop the running case, and records the signal number in `stop`."""
        launch.catch_signals(lambda got, _: setattr(self, "stop", got))

    def run(self, cases):
        """Runs the cases that have no result yet and returns the exit code."""
        self.catch_signals()
        now = case_state.Folder(self.folder)
        known = {case.name: sweep_cases.find_case(self.folder, case, now) for case in cases}
        due = [case for case in local(cases, self.display) if self.is_due(known[case.name])]
        kinds = {launch.find_launcher(case.train).kind or "mpirun": None for case in due}
        self.say(
            f"{self.sweep.name}: {len(cases)} cases, {sum(found.complete for found in known.values())} with a result, "
            f"{len(due)} to run{' with ' if kinds else ''}{' and '.join(kinds)}, in {relative(self.folder)}"
        )
        self.show(known.values())
        for place, case in enumerate(due):
            if self.stop:
                break
            head = f"[{cases.index(case) + 1:{len(str(len(cases)))}}/{len(cases)}]"
            start = time.monotonic()
            found = sweep_cases.find_case(self.folder, case)
            if self.is_due(found):  # a concurrent runner may have taken it
                if not self.display.terminal and not self.sweep.brief:
                    self.say(f"{head} started  {case.label}")
                found = self.run_case(case, found, head, len(due) - place)
                self.done += 1
            known[case.name] = found
            note = relative(found.reason).partition("; log: ")[0]  # the summary names the log
            accuracy = result_table.Cell([found]).accuracy_text("mean")
            accuracy = f"{accuracy} %" if result_table.number(accuracy) is not None else ""
            self.say(
                f"{head} {found.state:<8} {duration(time.monotonic() - start):>11} {accuracy:>7}  {case.label}  {note}"
            )
            for other in cases:
                if known[other.name].state == "RUNNING":
                    known[other.name] = sweep_cases.find_case(self.folder, other)
            self.show(known.values())
        return self.summary(known.values())

    def say(self, text):
        """Prints a line of progress, wrapped to 80 columns."""
        self.display.keep(*textwrap.wrap(text, layout.WIDTH, subsequent_indent="  ", break_on_hyphens=False))

    def show(self, known):
        """Shows the table of the results so far."""
        if not self.sweep.brief and any(found.run for found in known):
            self.display.show(layout.as_text(table.running_block(known)).splitlines())

    def summary(self, known):
        self.display.keep(
            f"{self.sweep.name}: {result_table.tally(known)} in {duration(time.monotonic() - self.begin)}"
        )
        if outdated := sum(found.outdated for found in known):
            self.display.keep(f"OUTDATED: {outdated} produced by different sources; rerun with AGAIN=all")
        for found in known:
            if found.state in ("FAILED", "UNREADABLE", "RUNNING"):
                self.display.keep(f"{found.state}: {found.name}", f"  {relative(found.reason)}")
        if self.stop:
            return self.display.interrupted(self.stop)
        return 1 if any(found.state in ("FAILED", "UNREADABLE") for found in known) else 0


def status(name, now, cases):
    """Yields a line for each running, failed or interrupted case, then the totals. `now` is a case_state.Folder."""
    found = {stem: now.state(stem) for stem in map(now.find, cases)}
    for case in cases:
        state, reason = found[case.stem]
        if state in ("RUNNING", "FAILED", "INTERRUPTED"):
            yield f"{state:<11}  {case.name}  {relative(reason)}"
    all_states = [state for state, _ in found.values()]
    left = now.seconds_left({stem: state for stem, (state, _) in found.items()})
    yield (
        f"{name}: "
        + ", ".join(f"{all_states.count(state)} {state}" for state in case_state.STATES if state in all_states)
        + (f"; about {duration(left)} left" if left is not None and left > 0 else "")
    )


def local(cases, display):
    """Returns the single-node cases, and prints a note if there are others."""
    found = [case for case in cases if (case.nodes or 1) == 1]
    if len(found) < len(cases):
        display.keep(f"{len(cases) - len(found)} cases need several nodes; run them with make slurm")
    return found


def positive(text):
    """Parses a positive integer for argparse."""
    if int(text) < 1:
        raise argparse.ArgumentTypeError(f"must be positive, not {text}")
    return int(text)


def run_command(parser, action, results):
    """Adds the options that sweep, tune and claims share, calls action(options, driver) and exits. Errors become one line."""
    parser.add_argument("--build", default="build", help="build folder [build]")
    parser.add_argument(
        "--set", action="append", default=[], metavar="OPTION=VALUE", help="override a driver option in every case"
    )
    parser.add_argument("--results", type=Path, default=WORK / results, help=f"output folder [{results}]")
    options = parser.parse_args()
    if bad := [text for text in options.set if "=" not in text]:
        parser.error(f"--set expects OPTION=VALUE, not {bad[0]}")
    try:
        sys.exit(action(options, Path(options.build, "bin/train").resolve()))
    except re.error as error:
        parser.error(f"'{error.pattern}' is not a regular expression: {error}")
    except (Error, Error) as error:
        sys.exit(f"{parser.prog}: {error}")
    except OSError as error:
        sys.exit(f"{parser.prog}: {error.filename or 'system error'}: {error.strerror}")


def main():
    parser = argparse.ArgumentParser(prog="sweep", description="Run a sweep, show its progress or list its cases.")
    parser.add_argument("verb", choices=["run", "status", "list"])
    parser.add_argument("file", help="sweep file, see jobs/sweeps.md")
    parser.add_argument(
        "--ranks", type=positive, help="default ranks per case, at most its workers [from the file, else cores or GPUs]"
    )
    parser.add_argument("--timeout", type=float, help="time limit per case in seconds [from the file, else none]")
    parser.add_argument("--only", default="", metavar="REGEX", help="select cases by their case string")
    parser.add_argument("--again", metavar="all|REGEX", help="rerun the matching cases if their results are outdated")
    parser.add_argument("--dry-run", action="store_true", help="print the commands without running them")
    run_command(parser, run_sweep, "results/runs")


def run_sweep(options, train):
    sweep = sweep_file.read(options.file, train, options.set)
    sweep.ranks = options.ranks or sweep.ranks
    sweep.timeout = options.timeout or sweep.timeout
    folder = options.results.resolve() / sweep.name
    cases = [case for case in sweep.cases if re.search(options.only, case.name)]
    if not cases:
        raise Error(f"no case of {options.file} matches '{options.only}'")
    display = Display()
    if sweep.merged:
        display.keep(f"{sweep.name}: merged {sweep.merged} repeated combinations")
    if options.verb == "list":
        display.keep(*(case.name for case in cases))
        return 0
    if options.verb == "status":
        display.keep(*status(sweep.name, case_state.Folder(folder), cases))
        return 0
    runner = Runner(sweep, folder, display, "" if options.again == "all" else options.again)
    if options.dry_run:
        now = case_state.Folder(folder)
        for case in cases:
            now.find(case)
        display.keep(*(shlex.join(runner.command(case)) for case in local(cases, display)))
        return 0
    folder.mkdir(parents=True, exist_ok=True)
    return runner.run(cases)


if __name__ == "__main__":
    main()
