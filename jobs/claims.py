"""Runs the missing cases of the files in jobs/claims and prints a verdict for each finding: python jobs/claims.py [NAME ...]

Each run adds a line to results/summaries/claims.csv, and a case listed there never runs again. Missing learning rates are tuned first.
Runs and searches use one rank each and run in parallel on all cores, since no finding depends on measured time.
"""

import argparse
import multiprocessing
import os
import resource
import runpy
import threading
import time
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
if not __package__:  # started by path
    runpy.run_path(str(ROOT / "jobs/bootstrap.py"))

from analysis import claims, claims_figure, sweep_cases, sweep_file
from jobs import launch, sweep, tune

DEFAULT_SECONDS = 11  # assumed core-seconds per run while claims.csv is empty
RUNS_PER_SEARCH = 4  # typical number of runs in a learning-rate search


class Quiet(sweep.Display):
    """Discards output, which parallel runs would garble."""

    def _write(self, text):
        pass


stopped = 0  # number of the signal received, if any


def stop_pool(number, _):
    """Signal handler that terminates the processes of the pool."""
    global stopped
    stopped = number
    for process in multiprocessing.active_children():
        process.terminate()


def end_with_parent():
    """Ends this process of the pool, and so its ranks, when the parent is killed."""
    multiprocessing.parent_process().join()
    os._exit(1)


def init_process(folder, again):
    """Initialises a pool process with its own runner, which stops its current run on a signal."""
    global runner
    runner = sweep.Runner(sweep_file.Sweep("claims", ranks=1), folder, Quiet(), "" if again else None)
    runner.catch_signals()
    threading.Thread(target=end_with_parent, daemon=True).start()
    runner.stop = runner.stop or stopped  # a signal may have arrived since the fork


def run_case(case, names):
    """Returns (claims.Row or None, error message or an empty string)."""
    found, seconds = sweep_cases.find_case(runner.folder, case), None
    if runner.is_due(found) and not runner.stop:
        before = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime
        found = runner.run_case(case, found)
        seconds = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime - before
    if not found.finished:
        return None, "" if runner.stop else f"{found.state}: {case.text}\n  {sweep.relative(found.reason)}"
    numbers = {name: claims.number_of(found.run, name) for name in names}
    return claims.Row(case.text, found.run.environment["build"], found.run.verdict, seconds or found.run.rows["seconds_total"][-1],
                      numbers), ""


def choose_rate(file, owner, choice):
    """Tunes one learning rate. Returns (None, error message or an empty string)."""
    try:
        if not runner.stop:
            tuner = tune.Tuner(file, runner)
            # Start at a fixed index, whichever searches have finished: two claims must find the same rate.
            tuner.start = lambda _: len(file.rates) // 2
            tuner.choose(owner, choice)
    except tune.Interrupted:
        pass
    except sweep_file.SweepError as error:
        return None, f"{file.path}: {owner}: {error}"
    return None, ""


class Pool:
    """A pool with one process per core. `left` is the estimated remaining work in core-seconds."""

    def __init__(self, folder, again, display, left):
        folder.mkdir(parents=True, exist_ok=True)
        self.display, self.left, self.done, self.begin = display, left, 0, time.monotonic()
        self.failures = []
        self.processes = ProcessPoolExecutor(launch.cores(), multiprocessing.get_context("fork"), init_process, (folder, again))
        launch.catch_signals(stop_pool)

    def results(self, function, tasks):
        """Yields the function's results in order of completion. A task is (estimated seconds, label, arguments...)."""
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


def estimate(case, rows):
    """Estimates the core-seconds of a case from the most similar recorded one."""
    parts = set(case.split("/"))
    return max(rows.values(), key=lambda row: len(parts & set(row.case.split("/")))).seconds if rows else DEFAULT_SECONDS


def read_claim(path, train, overrides, guess=False):
    return claims.Claim(path, sweep_file.load(path), sweep_file.read(path, train, overrides, guess).cases)


def missing_runs(found, rows, again):
    """Returns {case string: (sweep_file.Case, required metrics)} for the runs that claims.csv lacks."""
    missing = {}
    for claim in found:
        for text, names in claim.numbers_needed().items():
            case, row = claim.cases[text], rows.get(text)
            if row is None or not names <= set(row.numbers) or (again and row.build != case.build_hash):
                missing.setdefault(text, (case, set()))[1].update(names)
    return missing


def main():
    parser = argparse.ArgumentParser(prog="claims", description="Test the findings of the papers.")
    parser.add_argument("names", nargs="*", help="names of claim files [all]")
    parser.add_argument("--again", action="store_true", help="rerun outdated cases")
    parser.add_argument("--files", default=ROOT / "jobs/claims", help="folder of claim files [jobs/claims]")
    sweep.run_command(parser, run_claims, "results")


def run_claims(options, train):
    results, display = options.results.resolve(), sweep.Display()
    table, known = results / "summaries/claims.csv", claims.files(options.files)
    if unknown := set(options.names) - set(known):
        raise sweep_file.SweepError(f"unknown claim '{min(unknown)}'; known: {', '.join(known)}")
    paths = [known[name] for name in options.names or known]
    found = [read_claim(path, train, options.set, guess=True) for path in paths]
    files = [sweep_file.SweepFile(path, train, options.set) for path in paths]
    rows, searches = claims.read_rows(table), [file.untuned() for file in files]
    runs = missing_runs(found, rows, options.again)
    if runs:
        seconds = {text: estimate(text, rows) for text in runs}
        search = RUNS_PER_SEARCH * sum(seconds.values()) / len(seconds)
        left = sum(seconds.values()) + search * sum(map(len, searches))
        display.keep(f"{len(runs)} runs and {sum(map(len, searches))} learning-rate searches to go: "
                     f"about {sweep.duration(left / launch.cores())} on {launch.cores()} cores")
        work = Pool(results / "runs/claims", options.again, display, left)
        for file, missing in zip(files, searches):  # one file at a time, since they share runs
            list(work.results(choose_rate,
                              [(search, f"{Path(file.path).stem}: {owner}", file, owner, choice) for owner, choice in missing.items()]))
        if not stopped:
            found = [read_claim(path, train, options.set) for path, file in zip(paths, files) if not file.untuned()]
            runs = missing_runs(found, rows, options.again)
            tasks = [(seconds.get(text) or estimate(text, rows), text, case, names) for text, (case, names) in runs.items()]
            work.left = sum(task[0] for task in tasks)  # the tuned rates determine which runs are really missing
            for row in work.results(run_case, tasks):
                claims.append_row(table, row)
        work.processes.shutdown()
        if stopped:
            return display.interrupted(stopped)
        rows = claims.read_rows(table)
    for claim in found:
        display.keep("", *claim.block(rows))
    if not options.names:
        claims_figure.draw(found, rows, results / "summaries/claims.svg")
    if others := {text for claim in found
                  for text in claim.numbers_needed() if text in rows and rows[text].build != claim.cases[text].build_hash}:
        display.keep("", f"{len(others)} runs were produced by different sources; rerun with AGAIN=all")
    return 1 if runs and work.failures else 0


if __name__ == "__main__":
    main()
