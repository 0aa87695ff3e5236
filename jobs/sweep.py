"""Runs a sweep file on this machine, one case after the other: one result file and one log a case.

    build/venv/bin/python jobs/sweep.py run FILE.toml [--build build] [--ranks N] [--only REGEX] [--again all|REGEX]
                                         [--set OPTION=VALUE] [--dry-run]
    build/venv/bin/python jobs/sweep.py status FILE.toml
    build/venv/bin/python jobs/sweep.py list FILE.toml

A case with a result file is skipped, so the same command continues after an interruption. A failed case keeps its log,
stands in the summary, runs again next time, and stops none of the others; the exit code is then 1. Several runs of one
sweep share its cases: none starts what another has begun.
"""

import argparse
import contextlib
import datetime
import itertools
import os
import re
import runpy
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

ROOT = Path(__file__).resolve().parent.parent
if not __package__:  # started by path
    runpy.run_path(str(ROOT / "jobs/bootstrap.py"))

from analysis import case_state, layout, result_table, sweep_cases, sweep_file, table
from analysis.sweep_file import relative
from jobs import launch


def duration(seconds):
    seconds = round(seconds)
    if seconds < 60:
        return f"{seconds} s"
    return f"{seconds // 60} min {seconds % 60:02} s" if seconds < 3600 else f"{seconds // 3600} h {seconds % 3600 // 60:02} min"


def utc():
    return datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")


def exit_code(number):
    """The exit code of a runner that the signal `number` stopped. After SIGUSR1 it is that of a single run."""
    return case_state.CHECKPOINT if number == signal.SIGUSR1 else 128 + number


def put_aside(path):
    """Moves a result to FOLDER/older-N/, the first N where there is none of its name: readers of FOLDER do not look there."""
    place = next(place for number in itertools.count(1) if not (place := path.parent / f"older-{number}" / path.name).exists())
    place.parent.mkdir(exist_ok=True)
    with contextlib.suppress(FileNotFoundError):  # another run of the sweep was a moment earlier
        path.rename(place)


class Display:
    """Lines that stay; on a terminal a table and one more line below them that change."""

    def __init__(self, stream=sys.stdout):
        self.stream, self.terminal = stream, stream.isatty()
        self.table, self.in_place, self.line = [], [], ""

    def _write(self, text):
        try:
            os.write(self.stream.fileno(), text.encode(self.stream.encoding, "to_ascii"))
        except OSError:  # a full disk behind a log, a reader that has left: the results count
            pass

    def _replace(self, lines, in_place):
        """Writes lines that stay over what is in place, and `in_place` below them."""
        if self.terminal:
            up = f"\x1b[{len(self.in_place)}A" if self.in_place else ""
            self._write(f"\r{up}\x1b[J" + "\n".join([*lines, *in_place, self.line]))
        elif lines:
            self._write("\n".join([*lines, ""]))
        self.in_place = in_place

    def keep(self, *lines):
        self._replace(lines, self.in_place)

    def show(self, table):
        """The lines of a table: in place on a terminal that is high enough, else those that were not in the one before."""
        columns, rows = shutil.get_terminal_size()
        if self.terminal and len(table) + 2 < rows:
            self._replace([], [line[:columns] for line in table])
        else:
            self._replace([line for line in table if line not in self.table], [])
        self.table = table

    def change(self, text):
        text = text[: shutil.get_terminal_size().columns - 3]  # a full last column would wrap, and Ctrl-C shows two letters
        if self.terminal and text != self.line:
            self._write("\r\x1b[K" + text)
            self.line = text


class Running:
    """One started case: its process, its last line, its log. A log that takes no more (a full disk) costs no result."""

    def __init__(self, command, log):
        self.started, self.line, self.sentence = time.monotonic(), "", ""
        self.log = open(log, "ab", buffering=0)
        self.process = subprocess.Popen(command, cwd=sweep_file.WORK, env=launch.environment(), stdin=subprocess.DEVNULL,
                                        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True)
        self.mark(f"start pid {self.process.pid} on {socket.gethostname()} in {case_state.pid_space()}: {shlex.join(command)}")
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def mark(self, text):
        self._note(f"# {utc()} {text}")

    def _note(self, text):
        try:
            self.log.write(f"{text}\n".encode(errors="surrogateescape"))
        except OSError:
            pass

    def _read(self):
        for raw in self.process.stdout:
            text = raw.decode(errors="replace").rstrip()
            self._note(text)
            if text.startswith("train: "):
                self.sentence = self.sentence or text  # after the first one's, the other ranks say what they were at
            elif re.search(r"\w", text):
                self.line = text

    @property
    def seconds(self):
        return time.monotonic() - self.started

    def end(self, saves, grace=10.0):
        """Ends it. `saves`: if it can within `grace` seconds, it writes a checkpoint first, from which the same command goes on."""
        if saves and self.process.poll() is None:
            launch.request_checkpoint(self.process, grace)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.process.wait(grace)
        launch.end(self.process, grace)
        self.reader.join(5)

    def failure(self):
        code = self.process.returncode
        how = f"killed by {signal.Signals(-code).name}" if code < 0 else f"exit code {code}"
        return self.sentence or f"{how}: {self.line}".rstrip(": ")


class Runner:
    """`again`: a pattern; results of another build whose case matches it run again. None: no result does."""

    def __init__(self, sweep, folder, display, again=None):
        self.sweep, self.folder, self.display, self.again = sweep, folder, display, again
        self.stop, self.done, self.begin = 0, 0, time.monotonic()

    def command(self, case):
        program = case.program(self.folder) + (["--if-changed", "begin-anew"] if self.is_again(case.name) else [])
        ranks = case.ranks or min(self.sweep.ranks or launch.cores(), int(case.config["workers"]))
        return launch.find_launcher(case.train).start(program, ranks, bind=ranks >= launch.cores())

    def is_due(self, found):
        """Whether a case of which `found` (a result_table.Case) is known is to run."""
        return found.outdated and self.is_again(found.name) if found.complete else found.state in case_state.DUE

    def is_again(self, name):
        return self.again is not None and re.search(self.again, name) is not None

    def left(self, running, case, to_run):
        """Estimated seconds until `to_run` cases, the running one first, are done, from what this run did; None before that."""
        epoch = re.match(r"epoch ([\d.]+)", running.line)
        length = case.config["epochs"]  # the log counts epochs only, so a run measured in steps counts once it is done
        part = min(float(epoch[1]) / float(length), 1.0) if epoch and not length.endswith("steps") else 0.0
        spent = self.done + part
        return (time.monotonic() - self.begin) * (to_run - part) / spent if spent > 0 else None

    def run_case(self, case, found, head, to_run):
        """Runs a case of which `found` is known to its end, the end of its time or an interruption. Returns its outcome."""
        log = self.folder / f"{case.stem}.log"
        try:
            if found.complete:
                put_aside(found.run.path)
            running = Running(self.command(case), log)
        except OSError as error:
            return result_table.Case(case.config, case.text, "FAILED", reason=f"{error.filename}: {error.strerror}")
        late = False
        try:
            while running.process.poll() is None and not self.stop and not late:
                left = self.left(running, case, to_run)
                ahead = f", {duration(left)} left" if left is not None else ""
                self.display.change(f"{head} {duration(running.seconds)}{ahead}  {case.label}  {running.line}")
                late = self.sweep.timeout is not None and running.seconds > self.sweep.timeout
                time.sleep(0.1)
        finally:
            running.end(saves=self.stop)
            self.display.change("")
        found = sweep_cases.find_case(self.folder, case)
        if found.complete or found.state in ("RUNNING", "UNREADABLE"):  # also where another run of the sweep was a moment earlier
            running.mark(f"exit {running.process.returncode} after {running.seconds:.1f} s")
            return found
        if self.stop or running.process.returncode == case_state.CHECKPOINT:
            running.mark("interrupted")
            return result_table.Case(case.config, case.text, "INTERRUPTED")
        if late:
            sentence = f"still running after {self.sweep.timeout:g} s, killed"
        elif running.process.returncode == 0:
            sentence = "exit code 0, but no result file"
        else:
            sentence = running.failure()
        running.mark(f"failed: {sentence}")
        return result_table.Case(case.config, case.text, "FAILED", reason=f"{sentence}; log: {log}")

    def catch_signals(self):
        """From now on they end the running case, and `stop` says which one came."""
        launch.catch_signals(lambda got, _: setattr(self, "stop", got))

    def run(self, cases):
        """Runs the cases that have no result yet. The exit code."""
        self.catch_signals()
        now = case_state.Folder(self.folder)
        known = {case.name: sweep_cases.find_case(self.folder, case, now) for case in cases}
        due = [case for case in local(cases, self.display) if self.is_due(known[case.name])]
        kinds = {launch.find_launcher(case.train).kind or "mpirun": None for case in due}
        self.say(f"{self.sweep.name}: {len(cases)} cases, {sum(found.complete for found in known.values())} with a result, "
                 f"{len(due)} to run{' with ' if kinds else ''}{' and '.join(kinds)}, in {relative(self.folder)}")
        self.show(known.values())
        for place, case in enumerate(due):
            if self.stop:
                break
            head = f"[{cases.index(case) + 1:{len(str(len(cases)))}}/{len(cases)}]"
            start = time.monotonic()
            found = sweep_cases.find_case(self.folder, case)
            if self.is_due(found):  # else another run of the sweep has it
                if not self.display.terminal and not self.sweep.brief:
                    self.say(f"{head} started  {case.label}")
                found = self.run_case(case, found, head, len(due) - place)
                self.done += 1
            known[case.name] = found
            note = relative(found.reason).partition("; log: ")[0]  # the summary says where that is
            accuracy = result_table.Cell([found]).accuracy_text("mean")
            accuracy = f"{accuracy} %" if result_table.number(accuracy) is not None else ""
            self.say(f"{head} {found.state:<8} {duration(time.monotonic() - start):>11} {accuracy:>7}  {case.label}  {note}")
            for other in cases:
                if known[other.name].state == "RUNNING":
                    known[other.name] = sweep_cases.find_case(self.folder, other)
            self.show(known.values())
        return self.summary(known.values())

    def say(self, text):
        """Prints a line of progress, wrapped to 80 columns."""
        self.display.keep(*textwrap.wrap(text, layout.WIDTH, subsequent_indent="  ", break_on_hyphens=False))

    def show(self, known):
        """The table as far as it is known."""
        if not self.sweep.brief and any(found.run for found in known):
            self.display.show(layout.as_text(table.running_block(known)).splitlines())

    def summary(self, known):
        self.display.keep(f"{self.sweep.name}: {result_table.tally(known)} in {duration(time.monotonic() - self.begin)}", *outdated(known))
        for found in known:
            if found.state in ("FAILED", "UNREADABLE", "RUNNING"):
                self.display.keep(f"{found.state}: {found.name}", f"  {relative(found.reason)}")
        if self.stop:
            self.display.keep(f"interrupted by {signal.Signals(self.stop).name}; the same command continues")
            return exit_code(self.stop)
        return 1 if any(found.state in ("FAILED", "UNREADABLE") for found in known) else 0


def status(name, now, cases):
    """Lines about each case that runs or did not end well, then one with the numbers of all. `now`: the results folder."""
    found = {stem: now.state(stem) for stem in map(now.find, cases)}
    for case in cases:
        state, reason = found[case.stem]
        if state in ("RUNNING", "FAILED", "INTERRUPTED"):
            yield f"{state:<11}  {case.name}  {relative(reason)}"
    all_states = [state for state, _ in found.values()]
    left = now.seconds_left({stem: state for stem, (state, _) in found.items()})
    yield (f"{name}: " + ", ".join(f"{all_states.count(state)} {state}" for state in case_state.STATES if state in all_states)
           + (f"; about {duration(left)} left" if left is not None and left > 0 else ""))


def local(cases, display):
    """Those that one host can run; of the others it is said who does."""
    found = [case for case in cases if (case.nodes or 1) == 1]
    if len(found) < len(cases):
        display.keep(f"{len(cases) - len(found)} cases are for several nodes, which this host is not: make slurm runs them")
    return found


def outdated(known):
    """A line about results of another build, if there are any."""
    count = sum(found.outdated for found in known)
    return [f"OUTDATED: {count} of a driver built from other sources; AGAIN=all runs them again"] if count else []


def main(arguments):
    parser = argparse.ArgumentParser(description="run a sweep file")
    parser.add_argument("verb", choices=["run", "status", "list"])
    parser.add_argument("file", help="sweep file (TOML), see jobs/sweeps/")
    parser.add_argument("--build", default="build", help="the build folder [build]")
    parser.add_argument("--ranks", type=int, help="ranks of a case that states none [the file's, else the cores], at most its workers")
    parser.add_argument("--timeout", type=float, help="seconds a case may take [the file's, else no limit]")
    parser.add_argument("--only", default="", metavar="REGEX", help="only cases whose case string matches")
    parser.add_argument("--again", metavar="all|REGEX", help="run these cases again where their result is of another build")
    parser.add_argument("--set", action="append", default=[], metavar="OPTION=VALUE", help="above the file's options")
    parser.add_argument("--results", default=str(sweep_file.WORK / "results/runs"), help="where sweeps go [results/runs]")
    parser.add_argument("--dry-run", action="store_true", help="print the commands only")
    options = parser.parse_args(arguments)
    if options.ranks is not None and options.ranks < 1:
        parser.error(f"--ranks must be positive, not {options.ranks}")
    if bad := [text for text in options.set if "=" not in text]:
        parser.error(f"--set wants OPTION=VALUE, not {bad[0]}")
    try:
        return act(options)
    except re.error as error:
        parser.error(f"'{error.pattern}' is no regular expression: {error}")
    except (sweep_file.SweepError, launch.LaunchError) as error:
        print(f"sweep: {error}", file=sys.stderr)
        return 1


def act(options):
    train = (Path(options.build) / "bin/train").resolve()
    sweep = sweep_file.read(options.file, train, options.set)
    sweep.ranks = options.ranks or sweep.ranks
    sweep.timeout = options.timeout or sweep.timeout
    folder = Path(options.results).resolve() / sweep.name
    cases = [case for case in sweep.cases if re.search(options.only, case.name)]
    if not cases:
        raise sweep_file.SweepError(f"no case of {options.file} matches '{options.only}'")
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
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise sweep_file.SweepError(f"{error.filename}: {error.strerror}") from None
    return runner.run(cases)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
