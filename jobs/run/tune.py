"""Tunes the learning rates of a sweep with a [tune] table and writes FILE.rates.toml: python jobs/run/tune.py FILE.toml

The best rate gives the highest final accuracy of the mean worker or, on quadratics, the fewest steps to the target. Other tasks without
an accuracy compare the averaged model's loss. A diverged run ranks last, and ties go to the smaller rate.
jobs/sweeps.md describes the search.
"""

import argparse
import math
import os
import re
import time

from skewbench import Error
from skewbench.analysis.report import result_table
from skewbench.analysis.runs.outcome import SUBOPTIMALITY
from skewbench.analysis.sweeps import file_names, sweep_cases, sweep_file
from skewbench.jobs.run import runner as sweep

FARTHEST = 30  # moves along the grid after which a search gives up


class Interrupted(Exception):
    """A signal stopped the search."""


def rate_at(rates, place):
    """Returns the rate at a grid index. The grid extends beyond both ends by its outermost ratio."""
    if 0 <= place < len(rates):
        return rates[place]
    end, inner, steps = (rates[0], rates[1], -place) if place < 0 else (rates[-1], rates[-2], place - len(rates) + 1)
    return float(f"{end * (end / inner) ** steps:.4g}")


def search(score, start):
    """Climbs from `start` to an index that scores better than both neighbours; ties go to the lower index. A much lower index must
    score worse too, because unstable learning rates can form a second peak."""
    best = lowest = start
    for _ in range(FARTHEST):
        lowest = min(lowest, best - 1)
        better = next(
            (place for place in (best - 1, best + 1, lowest - 3) if (score(place), -place) > (score(best), -best)), None
        )
        if better is None:
            return best
        best = better
    raise Error(f"no learning rate is better than its neighbours after {FARTHEST} moves along the grid")


def quality(found):
    """Returns the score of a finished Outcome as a sort key (larger is better) and as text."""
    steps = found.run.steps_to_optimum(SUBOPTIMALITY)
    if found.state == "DIVERGED":
        return (-math.inf,), "diverged"
    if not math.isnan(steps):  # runs that miss the target rank by their final loss
        return (-steps, 0 if math.isfinite(steps) else -found.run.rows["loss_of_average"][-1]), f"{steps:g} steps"
    if result_table.Grid([found]).without_classes():
        loss = found.run.rows["loss_of_average"][-1]
        return (-math.inf if math.isnan(loss) else -loss,), f"loss {loss:.4g}"
    accuracy = found.numbers("mean")
    return (-math.inf if math.isnan(accuracy) else accuracy,), f"{accuracy:.2f} %"


class Tuner:
    def __init__(self, file, runner):
        self.file, self.runner, self.display = file, runner, runner.display

    def start(self, owner):
        """Returns the grid index of the most similar tuned case (the latest on a tie), or else the middle of the grid."""
        tuned = self.file.tuned()
        if not tuned:
            return len(self.file.rates) // 2
        words = {
            word for word in owner.split() if not word.startswith("seed=")
        }  # another seed of the same cell is the best guess
        rate = tuned[max(reversed(tuned), key=lambda other: len(words.intersection(other.split())))]
        return min(
            range(-FARTHEST, len(self.file.rates) + FARTHEST),
            key=lambda place: abs(math.log(rate_at(self.file.rates, place) / rate)),
        )

    def choose(self, owner, choice):
        """Searches for the best rate of one case and appends it to the rates file."""
        tried, options = {}, {name: value for name, value in choice.items() if name not in sweep_file.LAUNCH}

        def score(place):
            if place not in tried:
                (case,) = self.file.cases([(options, self.file.tune, {"lr": rate_at(self.file.rates, place)})])
                case.stem = file_names.stem(case.name, case.config, [*options, "lr"])
                tried[place] = quality(self.run(case, f"{owner} lr={rate_at(self.file.rates, place)}"))
                self.display.keep(f"  lr {rate_at(self.file.rates, place):<8g} {tried[place][1]}")
            return tried[place][0]

        self.display.keep(owner)
        best = search(score, self.start(owner))
        found = ", ".join(f"{rate_at(self.file.rates, place):g}: {text}" for place, (_, text) in sorted(tried.items()))
        if owner not in self.file.tuned():  # a concurrent tuner may have finished first
            is_first = not self.file.tuned_path.exists()
            with open(self.file.tuned_path, "a", encoding="utf-8") as rates:
                if is_first:
                    rates.write("# Chosen by jobs/run/tune.py. Each comment lists the rates that were tried.\n")
                rates.write(f'"{owner}" = {rate_at(self.file.rates, best):g}  # {found}\n')

    def run(self, case, label):
        runner, case.label = self.runner, label
        found = sweep_cases.find_case(runner.folder, case)
        if runner.is_due(found):
            runner.begin = time.monotonic()
            found = runner.run_case(case, found)
        if runner.stop:
            raise Interrupted
        if not found.finished:
            raise Error(f"{found.state}: {case.text}: {sweep.relative(found.reason)}")
        return found


def main():
    parser = argparse.ArgumentParser(prog="tune", description="Tune the learning rates of a sweep.")
    parser.add_argument("file", help="sweep file with a [tune] table, see jobs/sweeps.md")
    parser.add_argument(
        "--ranks", type=sweep.positive, help="ranks per case, at most its workers [from the file, else all cores]"
    )
    parser.add_argument("--only", default="", metavar="REGEX", help="select cases by their key in FILE.rates.toml")
    sweep.run_command(parser, tune_sweep, "results/tuning")


def tune_sweep(options, train):
    file = sweep_file.SweepFile(options.file, train, options.set)
    owners = file.owners()
    if not owners:
        raise Error(f"{options.file} has no learning rate to tune: it needs a [tune] table, and cases without 'lr'")
    if not os.access(file.tuned_path if file.tuned_path.exists() else file.tuned_path.parent, os.W_OK):
        raise Error(f"{file.tuned_path} cannot be written: copy the sweep file to a folder of your own")
    folder = options.results.resolve() / file.table["name"]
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
                return runner.display.interrupted(runner.stop)
            except Error as error:  # continue with the other cases
                runner.display.keep(f"  {error}")
                failed += 1
    chosen = sum(owner in file.tuned() for owner in owners)
    runner.display.keep(f"{sweep.relative(file.tuned_path.resolve())}: {chosen} of {len(owners)} learning rates")
    return 1 if failed else 0


if __name__ == "__main__":
    main()
