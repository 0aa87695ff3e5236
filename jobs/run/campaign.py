"""Runs the queue in jobs/campaign.toml on idle cores or through Slurm (make campaign). See results/campaign/README.md."""

import argparse
import collections
import concurrent.futures as futures
import contextlib
import fcntl
import math
import os
import re
import shutil
import sys
import textwrap
import time
import types
from pathlib import Path

from skewbench import Error
from skewbench.analysis.report import layout
from skewbench.analysis.runs import stored
from skewbench.analysis.runs.outcome import Outcome
from skewbench.analysis.sweeps import case_state, sweep_file
from skewbench.jobs.run import campaign_queue, campaign_report, idle, launch, slurm, tune
from skewbench.jobs.run import runner as sweep
from skewbench.jobs.run.campaign_programs import RESULTS, SOURCES, NoProgram, Programs, git
from skewbench.jobs.run.campaign_run import CampaignRun, missing_data
from skewbench.paths import ROOT


class Control:
    """The state that all threads share: the output, the count of failures, and the reasons to stop."""

    def __init__(self, hours):
        self.deadline, self.signal, self.failures, self.display = time.monotonic() + 3600 * hours, 0, 0, sweep.Display()
        self.paused = False

    def must_stop(self):
        return self.signal or time.monotonic() >= self.deadline

    def raise_if_stopped(self):
        if self.must_stop():
            raise tune.Interrupted

    def say(self, text):
        self.display.keep(
            *textwrap.wrap(
                sweep_file.relative(text),
                layout.WIDTH,
                subsequent_indent="  ",
                break_on_hyphens=False,
                break_long_words=False,
            )
        )

    def report_pause(self):
        """Prints a line when a pause begins or ends."""
        if self.paused != (paused := idle.is_paused()):
            self.paused = paused
            self.say("paused for a benchmark or tests" if paused else "resumed")

    def fail(self, text):
        self.failures += 1
        self.say(f"FAILED: {text}")

    @contextlib.contextmanager
    def task(self, name):
        """Keeps the failure or interruption of one task from ending the queue."""
        try:
            yield
        except tune.Interrupted:
            pass
        except NoProgram:
            raise
        except (Error, Error) as error:
            if not self.signal:  # Ctrl-C also ends the driver's short queries
                self.fail(f"{name}: {error}")


class QueueTuner(tune.Tuner):
    """The search of `make tune` with the campaign's program. Finished trials are kept until the rate is chosen."""

    def __init__(self, file, campaign):
        super().__init__(file, types.SimpleNamespace(display=types.SimpleNamespace(keep=lambda *_: None)))
        self.campaign, self.trials = campaign, []

    def _trial(self, case):
        return CampaignRun(*self.campaign.programs.pin(case), f"tune-{self.file.table['name']}")

    def run(self, case, label):
        self.trials.append(trial := self._trial(case))
        if self.campaign.cluster and not trial.result.exists():  # also submit neighbouring rates, to save rounds
            rates = [tune.rate_at(self.file.rates, place) for place in range(-5 * tune.FARTHEST, 5 * tune.FARTHEST)]
            place = rates.index(case.options["lr"])
            nearby = self.file.cases((case.options, {"lr": rate}) for rate in rates[place - 4 : place + 4])
            self.campaign.for_slurm += [(self._trial(other), False) for other in nearby if self.campaign.fits(case, 1)]
        self.campaign.complete(trial, case, 1)
        run = trial.read()
        return Outcome(run.config, run.case, run.verdict, run)

    def choose(self, owner, choice):
        super().choose(owner, choice)
        for trial in self.trials:
            trial.remove(trial.folder)
        (case,) = self.file.cases([(choice, self.file.tune)])
        self.campaign.control.say(campaign_report.status_line("tuned", case.config, f"lr {self.file.tuned()[owner]:g}"))


class Campaign:
    """Starts the missing runs in the order of the queue. `train` is the current driver, which only names the cases."""

    def __init__(self, options, train, control):
        self.control, self.queue, lines = control, campaign_queue.load(), stored.read()
        self.cluster = options.cluster and slurm.read_cluster(options.cluster)
        self.ledger = campaign_queue.Ledger(lines, train, self.queue["repeat-one-in"])
        self.programs = Programs(lines, train, options.build, control)
        self.checked = self.programs.head if options.check else None
        if options.check and (not self.checked or git("status", "--porcelain", "--", *SOURCES)):
            raise Error("CHECK=1 builds the current sources from git; commit them first")
        self.cores, self.running = launch.cores(), {}  # {task: its cores}
        self.seen, self.too_long, self.skipped, self.for_slurm = set(), set(), set(), []
        self.in_slurm = {stem for folder in RESULTS.glob("*") for stem in case_state.slurm_queue(folder) or ()}
        self.pool = futures.ThreadPoolExecutor(self.cores)
        self.parts = list(self.read_parts(options.items.replace(",", " ").split(), options.set))

    def read_parts(self, items, overrides):
        """Yields the Parts of these items, or of all. A part that cannot be read is reported and left out."""
        known = sorted({str(part["item"]) for part in self.queue["part"]})
        for item in set(items) - set(known):
            raise Error(f"the queue has no item '{item}', only {', '.join(known)}")
        for table in (table for table in self.queue["part"] if str(table["item"]) in (items or known)):
            file = None
            try:
                file = sweep_file.SweepFile(ROOT / table["sweep"], self.programs.train, ["device=host", *overrides])
                yield campaign_queue.Part(table, file)
            except (Error, re.error) as error:
                if not file or self.has_data(
                    table["item"], file.defaults | file.overrides
                ):  # naming a published split needs labels
                    self.control.fail(f"item {table['item']}, {table['sweep']}: {error}")

    def has_data(self, item, options):
        """Returns whether the dataset of these options is on this machine, and if not, prints how to get it once per item."""
        advice = missing_data(self.programs.train, options.get("dataset", False), options.get("data", False))
        if advice and item not in self.skipped:
            self.skipped.add(item)
            self.control.say(f"item {item} skipped: {advice}")
        return not advice

    def is_long(self, case):
        return self.ledger.estimate(case.config).seconds > 3600 * self.queue["long-hours"]

    def fits(self, case, cores):
        """Returns whether a whole run fits into the time that is left. A run without an estimate always fits."""
        workers = int(case.config["workers"])
        share = math.ceil(workers / cores) / workers / max(1, cores // workers)  # of the busiest core
        fits = not time.monotonic() + share * self.ledger.estimate(case.config).seconds > self.control.deadline
        (self.too_long.discard if fits else self.too_long.add)(case.text)
        return fits

    def complete(self, run, case, cores):
        """Runs a case here unless it has its result. Raises tune.Interrupted if it stays unfinished."""
        if run.result.exists():
            return
        self.control.raise_if_stopped()
        begun = run.checkpoint(run.folder)
        if self.cluster or run.case.stem in self.in_slurm or not (begun or self.fits(case, cores)):
            raise tune.Interrupted
        if (seconds := self.ledger.estimate(case.config).seconds) > 60 or begun:
            cost = "" if math.isnan(seconds) else f"~{math.ceil(seconds / 60)} core-min"
            self.control.say(campaign_report.status_line("resuming" if begun else "starting", case.config, cost))
        run.execute(
            cores, self.is_long(case) or run.checkpoint(run.tracked), self.queue["checkpoint-minutes"], self.control
        )

    def record(self, run, case, cores):
        """Completes a run and adds its line to the CSV."""
        self.complete(run, case, cores)
        stored.append(stored.PATH, line := run.line())
        run.remove(run.tracked)
        self.ledger.add(case.text, case.config, line)
        verdict = line["verdict"] if all(self.ledger.repeats(case.text)) else "DIFFERENT DIGITS"
        self.control.say(campaign_report.status_line(verdict, case.config, sweep.duration(float(line["core_seconds"]))))

    def wait(self, cores):
        """Waits until the requested cores are free."""
        while sum(self.running.values()) + cores > self.cores:
            for task in futures.wait(self.running, 1, futures.FIRST_COMPLETED).done:
                del self.running[task]
                task.result()
            if not self.cluster:
                self.control.report_pause()

    def start(self, cores, name, function, *arguments):
        """Calls a function in a thread once the requested cores are free."""
        self.wait(cores)
        self.running[self.pool.submit(self.control.task(name)(function), *arguments)] = cores

    def start_run(self, part, case, revision):
        """Starts one missing run, or sets it aside for Slurm."""
        done = len(self.ledger.of(case.text, revision))
        if revision not in self.ledger.missing(case.text, self.checked) or (case.text, revision, done) in self.seen:
            return
        self.seen.add((case.text, revision, done))
        if not self.has_data(part.item, case.options):
            return
        run = CampaignRun(*self.programs.pin(case, revision), f"run{done + 1}")
        self.wait(1)  # a line that arrives meanwhile improves the estimate
        cores = self.cores if self.is_long(case) else 1
        if run.result.exists() or run.checkpoint(run.folder) or self.fits(case, cores):
            if self.cluster and not run.result.exists():
                self.for_slurm.append((run, self.is_long(case)))
            else:
                self.start(cores, case.text, self.record, run, case, cores)

    def start_runs(self, parts):
        """Starts the runs that these parts lack. Returns whether there were any."""
        before = len(self.seen)
        for part in parts:
            for case in part.cases:
                for revision in self.ledger.missing(case.text, self.checked):
                    with self.control.task(case.text):
                        self.control.raise_if_stopped()
                        self.start_run(part, case, revision)
        return len(self.seen) > before

    def choose_rates(self, part):
        """Searches the missing learning rates of a part, one search on each core."""
        part.refresh()  # an earlier part may share the file
        for owner, (choice, trial) in part.searches().items():
            if not self.control.must_stop() and self.has_data(part.item, trial.options):
                self.start(1, owner, QueueTuner(part.file, self).choose, owner, choice)
        self.wait(self.cores)
        part.refresh()

    def work(self):
        """Goes through the queue. Earlier parts are visited again, since a new line may call for a repeat."""
        try:
            for count, part in enumerate(self.parts, 1):
                if part.untuned and not self.checked and not self.control.must_stop():
                    with self.control.task(part.table["sweep"]):
                        self.choose_rates(part)
                self.start_runs(self.parts[:count])
            while self.start_runs(self.parts) or self.running:
                self.wait(min(self.cores, self.cores - sum(self.running.values()) + 1))
        finally:
            if self.running:  # after an error, they write their checkpoints
                self.control.deadline = 0
            self.pool.shutdown()
        if self.cluster and not self.control.signal:
            self.submit()
        if self.too_long:
            self.control.say(f"runs that did not fit into the time left: {len(self.too_long)}")

    def submit(self):
        """Submits pending runs to Slurm. A long run gets the ranks of the cluster file, the others the fewest that fill a node."""
        groups = collections.defaultdict(dict)
        for run, is_long in self.for_slurm:
            groups[run.folder, is_long][run.case.stem] = run.case
            run.cost_file.unlink(missing_ok=True)  # the job would not update it
        for (folder, is_long), cases in groups.items():
            now = case_state.Folder(folder)
            for stem, (state, reason) in zip(cases, map(now.state, cases)):
                if state == "FAILED":
                    self.control.fail(f"{cases[stem].text}: {reason}")
            side_by_side = min(len(cases), *(slurm.capacity(case, self.cluster, 1, 1) for case in cases.values()))
            ranks = None if is_long else self.cluster["ranks-per-node"] // side_by_side
            slurm.submit_cases("campaign", list(cases.values()), self.cluster, folder, ranks)
        if groups:
            self.control.say("runs are waiting in Slurm; the same command collects them and submits the rest")


def run(options, control):
    """Runs the campaign, or only shows its state."""
    train = options.build / "bin/train"
    if options.dry_run:
        return campaign_report.show(Campaign(options, train, control))
    (RESULTS / "bin").mkdir(parents=True, exist_ok=True)
    with open(RESULTS / "lock", "a+") as lock:
        try:
            fcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except (BlockingIOError, PermissionError):
            raise Error(f"a campaign is already running in this clone ({Path(lock.name).read_text()})") from None
        lock.truncate(0)
        print(f"process {os.getpid()} on {os.uname().nodename}", end="", file=lock, flush=True)
        # A copy of the driver is safe from rebuilds. It looks for datasets in ../share.
        (RESULTS / "share").unlink(missing_ok=True)
        (RESULTS / "share").symlink_to((options.build / "share").resolve())
        campaign = Campaign(options, Path(shutil.copy(train, RESULTS / "bin")), control)
        launch.environment()  # starts the guard before there are threads
        launch.catch_signals(lambda number, _: setattr(control, "signal", number))
        idle.Process.lowest_priority = options.priority == "lowest"
        os.nice(19 if idle.Process.lowest_priority else 0)
        campaign.work()
        campaign_report.show(campaign)


def main(arguments):
    parser = argparse.ArgumentParser(prog="campaign", usage=argparse.SUPPRESS, description=__doc__)
    parser.add_argument(
        "--build", default="build", type=lambda text: Path(text).resolve(), help="the build folder [build]"
    )
    parser.add_argument("--hours", type=float, default=math.inf, help="stop after this time [no limit]")
    parser.add_argument("--items", default="", help="run only these items, as in 1,2 [all]")
    parser.add_argument("--cluster", help="submit to Slurm with this cluster file, and collect finished jobs")
    parser.add_argument("--check", action="store_true", help="rerun the sampled cases at HEAD and compare")
    parser.add_argument("--dry-run", action="store_true", help="show what is done and missing, and run nothing")
    parser.add_argument(
        "--priority", choices=("lowest", "normal"), default="lowest", help="scheduling priority [lowest]"
    )
    parser.add_argument(
        "--set", action="append", default=[], metavar="OPTION=VALUE", help="override an option of all sweeps"
    )
    options = parser.parse_args(arguments)
    if not options.hours > 0:
        parser.error(f"HOURS must be positive, not {options.hours:g}")
    control = Control(options.hours)
    launch.catch_signals()
    try:
        run(options, control)
    except (Error, Error, OSError) as error:
        print(f"campaign: {error}", file=sys.stderr)
        return 1
    return sweep.exit_code(control.signal) if control.signal else int(control.failures > 0)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
