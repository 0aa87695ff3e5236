"""Chooses the learning rates of a sweep file that has a [tune] table, and writes them beside it, into FILE.rates.toml.

    build/venv/bin/python jobs/tune.py jobs/sweeps/FILE.toml [--build build] [--ranks N] [--only REGEX] [--set OPTION=VALUE]

All cases share one grid of rates. Each search starts at the best rate of the case most like it and goes outwards until both
neighbours are worse, beyond the ends of the grid if it must: four or five short runs a case. The best is the highest accuracy of the
mean worker at the end or, for quadratics, the fewest steps to the target; a run that diverged is the worst, and the smaller of two
equal rates wins.

A rate that the file has already is kept: delete its line to have it chosen again. Runs are kept in results/tuning/NAME, so that the same
command continues after an interruption.
"""

import argparse
import math
import os
import re
import runpy
import signal
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
if not __package__:  # started by path
    runpy.run_path(str(ROOT / "jobs/bootstrap.py"))

from analysis import file_names, result_table, sweep_cases, sweep_file
from jobs import launch, sweep

FARTHEST = 30  # places that a search may go; what has found nothing by then learns at no rate


class Interrupted(Exception):
    pass


def rate_at(rates, place):
    """The grid goes on at both ends by its last ratio."""
    if 0 <= place < len(rates):
        return rates[place]
    end, inner, steps = (rates[0], rates[1], -place) if place < 0 else (rates[-1], rates[-2], place - len(rates) + 1)
    return float(f"{end * (end / inner) ** steps:.4g}")


def search(score, start):
    """The place whose score is above that of both neighbours, from `start` on; of equal ones the lower place. One far below all that were
    tried must be worse, too: where steps are too long to be stable, longer ones can be the better."""
    best = lowest = start
    for _ in range(FARTHEST):
        lowest = min(lowest, best - 1)
        better = next((place for place in (best - 1, best + 1, lowest - 3) if (score(place), -place) > (score(best), -best)), None)
        if better is None:
            return best
        best = better
    raise sweep_file.SweepError(f"no learning rate is better than its neighbours, {FARTHEST} places from where the search began")


def quality(found):
    """What a finished result_table.Case is worth: (number, tie-breaker), larger is better; and the number as text."""
    steps = found.run.steps_to_optimum(result_table.SUBOPTIMALITY)
    if found.state == "DIVERGED":
        return (-math.inf,), "diverged"
    if not math.isnan(steps):  # while no rate gets there, the one that comes closer leads to those that do
        return (-steps, 0 if math.isfinite(steps) else -found.run.rows["loss_of_average"][-1]), f"{steps:g} steps"
    accuracy = found.numbers("mean")
    return (-math.inf if math.isnan(accuracy) else accuracy,), f"{accuracy:.2f} %"


class Tuner:
    def __init__(self, file, runner):
        self.file, self.runner, self.display = file, runner, runner.display

    def start(self, owner):
        """The place of the rate whose case shares most options with this one, the latest of several; the middle of the grid without any."""
        tuned = self.file.tuned()
        if not tuned:
            return len(self.file.rates) // 2
        words = {word for word in owner.split() if not word.startswith("seed=")}  # another seed of the same cell is the best guess
        rate = tuned[max(reversed(tuned), key=lambda other: len(words.intersection(other.split())))]
        return min(range(-FARTHEST, len(self.file.rates) + FARTHEST),
                   key=lambda place: abs(math.log(rate_at(self.file.rates, place) / rate)))

    def choose(self, owner, choice):
        """Searches the rate of one case and writes it down."""
        tried, options = {}, {name: value for name, value in choice.items() if name not in sweep_file.LAUNCH}

        def score(place):
            if place not in tried:
                case, = self.file.cases([(options, self.file.tune, {"lr": rate_at(self.file.rates, place)})])
                case.stem = file_names.stem(case.name, case.config, [*options, "lr"])
                tried[place] = quality(self.run(case, f"{owner} lr={rate_at(self.file.rates, place)}"))
                self.display.keep(f"  lr {rate_at(self.file.rates, place):<8g} {tried[place][1]}")
            return tried[place][0]

        self.display.keep(owner)
        best = search(score, self.start(owner))
        found = ", ".join(f"{rate_at(self.file.rates, place):g}: {text}" for place, (_, text) in sorted(tried.items()))
        if owner not in self.file.tuned():  # another run of this program may have been quicker
            is_first = not self.file.tuned_path.exists()
            with open(self.file.tuned_path, "a", encoding="utf-8") as rates:
                if is_first:
                    rates.write("# Chosen by jobs/tune.py; behind each rate what was tried.\n")
                rates.write(f'"{owner}" = {rate_at(self.file.rates, best):g}  # {found}\n')

    def run(self, case, label):
        runner, case.label = self.runner, label
        found = sweep_cases.find_case(runner.folder, case)
        if runner.is_due(found):
            runner.begin = time.monotonic()
            found = runner.run_case(case, found, "", 1)
        if runner.stop:
            raise Interrupted
        if not found.finished:
            raise sweep_file.SweepError(f"{found.state}: {case.text}: {sweep.relative(found.reason)}")
        return found


def main(arguments):
    parser = argparse.ArgumentParser(description="choose the learning rates of a sweep file")
    parser.add_argument("file", help="sweep file (TOML) with a [tune] table, see analysis/sweep_file.py")
    parser.add_argument("--build", default="build", help="the build folder [build]")
    parser.add_argument("--ranks", type=int, help="ranks a case [the file's, else the cores], at most its workers")
    parser.add_argument("--only", default="", metavar="REGEX", help="only cases whose line in FILE.rates.toml would match")
    parser.add_argument("--set", action="append", default=[], metavar="OPTION=VALUE", help="above the file's options")
    parser.add_argument("--results", default=str(sweep_file.WORK / "results/tuning"), help="where the runs go [results/tuning]")
    options = parser.parse_args(arguments)
    try:
        return act(options)
    except (sweep_file.SweepError, launch.LaunchError) as error:
        print(f"tune: {error}", file=sys.stderr)
        return 1


def act(options):
    train = (Path(options.build) / "bin/train").resolve()
    file = sweep_file.SweepFile(options.file, train, options.set)
    owners = file.owners()
    if not owners:
        raise sweep_file.SweepError(f"{options.file} leaves no learning rate to choose: it needs a [tune] table, and cases without 'lr'")
    if not os.access(file.tuned_path if file.tuned_path.exists() else file.tuned_path.parent, os.W_OK):
        raise sweep_file.SweepError(f"{file.tuned_path} cannot be written: copy the sweep file to a folder of your own")
    folder = Path(options.results).resolve() / file.table["name"]
    folder.mkdir(parents=True, exist_ok=True)
    plan = sweep_file.Sweep(file.table["name"], options.ranks or file.table.get("ranks"), file.table.get("timeout"))
    runner = sweep.Runner(plan, folder, sweep.Display())
    runner.catch_signals()
    failed = 0
    for owner, choice in owners.items():
        if owner not in file.tuned() and re.search(options.only, owner):
            try:
                Tuner(file, runner).choose(owner, choice)
            except Interrupted:
                runner.display.keep(f"interrupted by {signal.Signals(runner.stop).name}; the same command continues")
                return sweep.exit_code(runner.stop)
            except sweep_file.SweepError as error:  # the other cases can still have their rates
                runner.display.keep(f"  {error}")
                failed += 1
    chosen = sum(owner in file.tuned() for owner in owners)
    runner.display.keep(f"{sweep.relative(file.tuned_path.resolve())}: {chosen} of {len(owners)} learning rates")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
