"""Says which findings of the papers hold: runs what the claim files in jobs/claims still lack, and prints a verdict for each finding.

    build/venv/bin/python jobs/claims.py [NAME ...] [--build build] [--again] [--set OPTION=VALUE]

Every run leaves a line with its numbers in results/summaries/claims.csv, from which the same command continues on any machine: a case
string that stands there does not run again, whichever claim asks for it. Learning rates that a file lacks are chosen first (jobs/tune.py).
Runs and searches go side by side, one rank each, as many as there are cores: no finding is about measured time.
"""

import argparse
import multiprocessing
import os
import resource
import runpy
import signal
import sys
import threading
import time
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
if not __package__:  # started by path
    runpy.run_path(str(ROOT / "jobs/bootstrap.py"))

from analysis import claims, claims_figure, sweep_cases, sweep_file
from jobs import launch, sweep, tune

USUAL = 11  # seconds of a core that a run takes, where the table of runs is empty
SEARCH = 4  # a learning rate costs as much as so many runs of its case


class Quiet(sweep.Display):
    """Shows nothing: several runs at once would write over each other."""

    def _write(self, text):
        pass


stopped = 0  # the signal that came, if one did


def end(number, _):
    """Ends what the pool runs."""
    global stopped
    stopped = number
    for process in multiprocessing.active_children():
        process.terminate()


def end_with_parent():
    """Ends this process of the pool, and so its ranks, when the parent is killed."""
    multiprocessing.parent_process().join()
    os._exit(1)


def begin_process(folder, again):
    """Each process of the pool has a runner of its own, and ends the run it is at when a signal comes."""
    global runner
    runner = sweep.Runner(sweep_file.Sweep("claims", ranks=1), folder, Quiet(), "" if again else None)
    runner.catch_signals()
    threading.Thread(target=end_with_parent, daemon=True).start()
    runner.stop = runner.stop or stopped  # it may have come since this process was forked


def run_case(case, names):
    """(claims.Row, None where there is no result; a sentence if that is a failure)"""
    found, seconds = sweep_cases.find_case(runner.folder, case), None
    if runner.is_due(found) and not runner.stop:
        before = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime
        found = runner.run_case(case, found, "", 1)
        seconds = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime - before
    if not found.finished:
        return None, "" if runner.stop else f"{found.state}: {case.text}\n  {sweep.relative(found.reason)}"
    numbers = {name: claims.number_of(found.run, name) for name in names}
    return claims.Row(case.text, found.run.environment["build"], found.run.verdict, seconds or found.run.rows["seconds_total"][-1],
                      numbers), ""


def choose_rate(file, owner, choice):
    """Writes a learning rate beside its file. (None, a sentence if there is none)"""
    try:
        if not runner.stop:
            tuner = tune.Tuner(file, runner)
            # Not where searches that have ended by now say: two claims must find the same rate.
            tuner.start = lambda _: len(file.rates) // 2
            tuner.choose(owner, choice)
    except tune.Interrupted:
        pass
    except sweep_file.SweepError as error:
        return None, f"{file.path}: {owner}: {error}"
    return None, ""


class Work:
    """Runs and searches in as many processes as there are cores. `left`: seconds of a core that they are expected to take."""

    def __init__(self, folder, again, display, left):
        folder.mkdir(parents=True, exist_ok=True)
        self.display, self.left, self.done, self.begin = display, left, 0, time.monotonic()
        self.failures = []
        self.processes = ProcessPoolExecutor(launch.cores(), multiprocessing.get_context("fork"), begin_process, (folder, again))
        launch.catch_signals(end)

    def results(self, function, tasks):
        """What the function gives for each task, as it comes. `tasks`: (seconds expected, label, arguments...)"""
        futures = {self.processes.submit(function, *task[2:]): task[:2] for task in tasks}
        for count, future in enumerate(as_completed(futures), 1):
            (seconds, label), (result, failure) = futures[future], future.result()
            self.left, self.done = self.left - seconds, self.done + seconds
            if stopped:
                continue
            if failure:
                self.failures.append(failure)
                self.display.keep(failure)
            if result:
                yield result
            ahead = f" {sweep.duration((time.monotonic() - self.begin) * self.left / self.done)} left" if self.done else ""
            show = self.display.change if self.display.terminal else self.display.keep
            show(f"[{count}/{len(futures)}]{ahead}  {label}")
        self.display.change("")


def expected(case, rows):
    """Seconds of a core that a case takes: those of the case most like it."""
    parts = set(case.split("/"))
    return max(rows.values(), key=lambda row: len(parts & set(row.case.split("/")))).seconds if rows else USUAL


def read_claim(path, train, overrides, guess=False):
    return claims.Claim(path, sweep_file.load(path), sweep_file.read(path, train, overrides, guess).cases)


def missing_runs(found, rows, again):
    """{case string: (its sweep_file.Case, names of the numbers that are wanted of it)} of what the table of runs lacks."""
    missing = {}
    for claim in found:
        for text, names in claim.numbers_needed().items():
            case, row = claim.cases[text], rows.get(text)
            if row is None or not names <= set(row.numbers) or (again and row.build != case.build_hash):
                missing.setdefault(text, (case, set()))[1].update(names)
    return missing


def main(arguments):
    parser = argparse.ArgumentParser(description="which findings of the papers hold")
    parser.add_argument("names", nargs="*", help="claims, the names of files in jobs/claims [all]")
    parser.add_argument("--build", default="build", help="the build folder [build]")
    parser.add_argument("--again", action="store_true", help="run again what a driver of other sources ran")
    parser.add_argument("--set", action="append", default=[], metavar="OPTION=VALUE", help="above the files' options")
    parser.add_argument("--files", default=str(ROOT / "jobs/claims"), help="where claim files are [jobs/claims]")
    parser.add_argument("--results", default=str(ROOT / "results"), help="where runs, table and figure go [results]")
    options = parser.parse_args(arguments)
    try:
        return act(options)
    except (sweep_file.SweepError, launch.LaunchError) as error:
        print(f"claims: {error}", file=sys.stderr)
        return 1


def act(options):
    train, results, display = (Path(options.build) / "bin/train").resolve(), Path(options.results).resolve(), sweep.Display()
    table, known = results / "summaries/claims.csv", claims.files(options.files)
    if unknown := set(options.names) - set(known):
        raise sweep_file.SweepError(f"there is no claim '{min(unknown)}'; there are {', '.join(known)}")
    paths = [known[name] for name in options.names or known]
    found = [read_claim(path, train, options.set, guess=True) for path in paths]
    files = [sweep_file.SweepFile(path, train, options.set) for path in paths]
    rows, searches = claims.read_rows(table), [file.untuned() for file in files]
    runs = missing_runs(found, rows, options.again)
    if runs:
        seconds = {text: expected(text, rows) for text in runs}
        search = SEARCH * sum(seconds.values()) / len(seconds)
        left = sum(seconds.values()) + search * sum(map(len, searches))
        display.keep(f"{len(runs)} runs and {sum(map(len, searches))} searches of learning rates to go: "
                     f"about {sweep.duration(left / launch.cores())} on {launch.cores()} cores")
        work = Work(results / "runs/claims", options.again, display, left)
        for file, missing in zip(files, searches):  # one after the other: they share runs
            list(work.results(choose_rate,
                              [(search, f"{Path(file.path).stem}: {owner}", file, owner, choice) for owner, choice in missing.items()]))
        if not stopped:
            found = [read_claim(path, train, options.set) for path, file in zip(paths, files) if not file.untuned()]
            runs = missing_runs(found, rows, options.again)
            tasks = [(seconds.get(text) or expected(text, rows), text, case, names) for text, (case, names) in runs.items()]
            work.left = sum(task[0] for task in tasks)  # rates are known now, and with them which runs there are already
            for row in work.results(run_case, tasks):
                claims.append_row(table, row)
        work.processes.shutdown()
        if stopped:
            display.keep(f"interrupted by {signal.Signals(stopped).name}; the same command continues")
            return sweep.exit_code(stopped)
        rows = claims.read_rows(table)
    for claim in found:
        display.keep("", *claim.block(rows))
    if not options.names:
        claims_figure.draw(found, rows, results / "summaries/claims.svg")
    if others := {text for claim in found
                  for text in claim.numbers_needed() if text in rows and rows[text].build != claim.cases[text].build_hash}:
        display.keep("", f"{len(others)} runs are of a driver of other sources; AGAIN=all runs them again")
    return 1 if runs and work.failures else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
