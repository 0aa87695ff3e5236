"""Runs the missing cases of the files in jobs/claims and prints a verdict for each finding: python jobs/run/claims.py [NAME ...]

Each run adds a line to results/summaries/claims.csv, and a case listed there never runs again. Missing learning rates are tuned first.
Runs and searches use one rank each and run in parallel on all cores, since no finding depends on measured time.
"""

import argparse
import functools
import multiprocessing
import os
import resource
import threading
import time
from concurrent.futures import ProcessPoolExecutor, as_completed

from skewbench import Error
from skewbench.analysis.papers import claims
from skewbench.analysis.runs import stored
from skewbench.analysis.sweeps import sweep_cases, sweep_file
from skewbench.jobs.run import launch, tune
from skewbench.jobs.run import runner as sweep
from skewbench.paths import ROOT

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


def run_case(case):
    """Returns (a line for claims.csv or None, error message or an empty string)."""
    found, seconds = sweep_cases.find_case(runner.folder, case), None
    if runner.is_due(found) and not runner.stop:
        before = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime
        found = runner.run_case(case, found)
        seconds = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime - before
    if not found.finished:
        return None, "" if runner.stop else f"{found.state}: {case.text}\n  {sweep.relative(found.reason)}"
    return stored.line_of(found.run, seconds), ""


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
    except Error as error:
        return None, f"{file.path}: {owner}: {error}"
    return None, ""


class Pool:
    """A pool with one process per core. `left` is the estimated remaining work in core-seconds."""

    def __init__(self, folder, again, display, left):
        folder.mkdir(parents=True, exist_ok=True)
        self.display, self.left, self.done, self.begin = display, left, 0, time.monotonic()
        self.failures = []
        self.processes = ProcessPoolExecutor(
            launch.cores(), multiprocessing.get_context("fork"), init_process, (folder, again)
        )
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
            ahead = (
                f" {sweep.duration((time.monotonic() - self.begin) * self.left / self.done)} left" if self.done else ""
            )
            show = self.display.change if self.display.terminal else self.display.keep
            show(f"[{count}/{len(futures)}]{ahead}  {label}")
        self.display.change("")


def estimate(case, lines):
    """Estimates the core-seconds of a case from the most similar recorded one."""
    parts = set(case.split("/"))
    return (
        float(lines[max(lines, key=lambda other: len(parts & set(other.split("/"))))]["core_seconds"])
        if lines
        else DEFAULT_SECONDS
    )


def read_lines(table):
    """Returns {case string: its latest line}."""
    return {line["case"]: line for line in stored.read(table)}


def read_claims(paths, train, overrides):
    """Returns the claims.Claims. A case whose learning rate is not tuned yet has a placeholder."""
    return claims.load(
        paths, functools.lru_cache(lambda path: sweep_file.read(path, train, overrides, guess=True).cases)
    )


def missing_runs(found, lines, again):
    """Returns {case string: sweep_file.Case} for the runs that claims.csv lacks. With `again`, these include the outdated ones."""
    return {
        text: case
        for claim in found
        if not claim.in_campaign
        for text, case in claim.cases.items()
        if text not in lines or (again and lines[text]["build"] != case.build_hash)
    }


def run_missing(missing, paths, table, options, train):
    """Tunes the claim files in `paths`, then adds their missing runs to the CSV `table`. Returns the exit code."""
    files, lines, display = (
        [sweep_file.SweepFile(path, train, options.set) for path in paths],
        read_lines(table),
        sweep.Display(),
    )
    searches, left = [file.untuned() for file in files], sum(estimate(text, lines) for text in missing)
    search = RUNS_PER_SEARCH * left / len(missing)
    left += search * sum(map(len, searches))
    display.keep(
        f"{len(missing)} runs and {sum(map(len, searches))} learning-rate searches to go: "
        f"about {sweep.duration(left / launch.cores())} on {launch.cores()} cores"
    )
    work = Pool(options.results.resolve() / "runs/claims", options.again, display, left)
    for file, owners in zip(files, searches):  # one file at a time, since they share runs
        list(
            work.results(
                choose_rate,
                [(search, f"{file.path.stem}: {owner}", file, owner, choice) for owner, choice in owners.items()],
            )
        )
    if not stopped:
        tuned = read_claims([file.path for file in files if not file.untuned()], train, options.set)
        tasks = [
            (estimate(text, lines), text, case) for text, case in missing_runs(tuned, lines, options.again).items()
        ]
        work.left = sum(task[0] for task in tasks)  # the tuned rates determine which runs are really missing
        for line in work.results(run_case, tasks):
            stored.append(table, line)
    work.processes.shutdown()
    return display.interrupted(stopped) if stopped else int(bool(work.failures))


def main():
    parser = argparse.ArgumentParser(prog="claims", description="Test the findings of the papers.")
    parser.add_argument("names", nargs="*", help="names of claim files [all]")
    parser.add_argument("--again", action="store_true", help="rerun outdated cases")
    parser.add_argument("--files", default=ROOT / "jobs/claims", help="folder of claim files [jobs/claims]")
    sweep.run_command(parser, run_claims, "results")


def run_claims(options, train):
    results, display = options.results.resolve(), sweep.Display()
    table, paths = results / claims.CSV, claims.files(options.files, options.names)
    code, found, lines = 0, read_claims(paths, train, options.set), read_lines(table)
    if missing := missing_runs(found, lines, options.again):
        code = run_missing(missing, [claim.path for claim in found if not claim.in_campaign], table, options, train)
        if stopped:
            return code
        found, lines = read_claims(paths, train, options.set), read_lines(table)
    runs = {name: case.run for name, case in claims.recorded(results, train).items()}
    for claim in found:
        display.keep("", *claim.as_text(runs))
    display.keep(
        "", claims.tally(found, runs), "These verdicts describe our small runs, not the experiments of the papers."
    )
    if outdated := missing_runs(found, lines, again=True).keys() & lines.keys():
        display.keep(f"{len(outdated)} runs were produced by different sources; rerun with AGAIN=all")
    if not options.names:
        from skewbench.analysis.papers import claims_figure  # Matplotlib is slow to load

        claims_figure.draw(found, runs, table.with_suffix(".svg"))
    return code


if __name__ == "__main__":
    main()
