"""The campaign's plan: the cases of jobs/campaign.toml, the runs that the CSV still lacks, and their cost."""

import collections
import hashlib
import itertools
import math
import re
import statistics

from skewbench import Error
from skewbench.analysis.papers import costs
from skewbench.analysis.runs import stored
from skewbench.analysis.sweeps import sweep_file
from skewbench.paths import ROOT

PATH = ROOT / "jobs/campaign.toml"
SETTINGS = {"repeat-one-in": int, "long-hours": (int, float), "checkpoint-minutes": (int, float), "part": list}
PART = {"item": int, "sweep": str, "only": str, "tune": bool}
PLATFORM = ("cpu", "instruction_set", "compiler", "onednn")  # one revision may round differently when these differ


def load():
    """Returns the checked queue file. Raises Error."""

    def check(table, kinds):
        for name in table.keys() - kinds:
            raise sweep_file.unknown(f"key in {sweep_file.relative(PATH)}", name, list(kinds))
        for name, kind in kinds.items():
            if not isinstance(value := table.get(name), kind) or (type(value) in (int, float) and value <= 0):
                raise Error(
                    f"{sweep_file.relative(PATH)}: '{name}' "
                    + ("is missing" if value is None else f"cannot be {value!r}")
                )
        return table

    queue = check(sweep_file.read_toml(PATH), SETTINGS)
    return queue | {"part": [check({"only": "", "tune": True, **part}, PART) for part in queue["part"]]}


class Part:
    """One [[part]] of the queue. `cases` have a learning rate; `untuned` holds (owner of the rate, choice, case) of the others."""

    def __init__(self, table, file):
        self.item, self.table, self.file = table["item"], table, file
        self.refresh()
        if not self.cases and not self.untuned:
            raise Error(f"no case matches '{table['only']}'")

    def refresh(self):
        """Reads the learning rates again."""
        file, tuned = self.file, self.file.tuned()
        owners = list(map(file.owner, file.choices))
        rates = [{} if owner is None else {"lr": tuned.get(owner, file.rates[0])} for owner in owners]
        chosen = [
            (owner, choice, case)
            for owner, choice, case in zip(owners, file.choices, file.cases(zip(file.choices, rates)))
            if re.search(self.table["only"], case.text) and (self.table["tune"] or owner is None)
        ]
        self.cases = [case for owner, _, case in chosen if owner is None or owner in tuned]
        self.untuned = [entry for entry in chosen if entry[0] is not None and entry[0] not in tuned]

    def searches(self):
        """Returns {owner: (choice, a trial case)} for the missing learning rates."""
        choices = {owner: choice for owner, choice, _ in self.untuned}
        trials = self.file.cases((choice, self.file.tune) for choice in choices.values())
        return dict(zip(choices, zip(choices.values(), trials)))


class Ledger:
    """The lines of the CSV, by the case string that the current driver `train` gives them."""

    def __init__(self, lines, train, repeat_one_in):
        self.repeat_one_in, self.costs = repeat_one_in, costs.Costs()
        self.lines, self.paces, self.main_revisions = {}, collections.defaultdict(list), []
        configs = [stored.run_of(line).config for line in lines]
        for number, (line, config, name) in enumerate(zip(lines, configs, stored.present_names(train, configs)), 2):
            if isinstance(name, Error):
                raise Error(
                    f"the driver rejects line {number} of {sweep_file.relative(stored.PATH)} ({name}); "
                    f"renamed options belong in {sweep_file.relative(stored.RENAMED)}"
                )
            self.add(name, config, line)

    def add(self, name, config, line):
        """Records a line."""
        if name not in self.lines and line["revision"] not in self.main_revisions:
            self.main_revisions.append(line["revision"])
        self.lines[name] = [*self.of(name), line]
        if line["verdict"] == "PASSED":  # a diverged run ends early
            processor = f"{line['cpu']} with {line['instruction_set']}"
            pace = costs.Estimate(
                float(line["core_seconds"]) / self._size(config), frozenset([processor])
            )  # of one unit of size
            for kind in self._kinds(config):
                self.paces[kind].append(pace)

    def of(self, name, revision=None):
        """Returns the lines of a case: all, or those of one revision."""
        return [line for line in self.lines.get(name, []) if revision in (None, line["revision"])]

    def is_drawn(self, name):
        """Returns whether a case runs twice. The first line's spelling decides, so renaming an option does not change the sample."""
        text = self.lines[name][0]["case"] if name in self.lines else name
        return int(hashlib.sha256(text.encode()).hexdigest(), 16) % self.repeat_one_in == 0

    def repeats(self, name):
        """Returns whether each pair of lines from one program agrees exactly. Mismatches between different platforms are ignored."""
        pairs = [
            pair for pair in itertools.combinations(self.of(name), 2) if pair[0]["revision"] == pair[1]["revision"]
        ]
        return [
            same
            for one, other in pairs
            if (same := stored.same_digits(one, other)) or all(one[key] == other[key] for key in PLATFORM)
        ]

    def missing(self, name, checked=None):
        """Returns the revisions on which a case must run next; None means any. `checked` is the revision that CHECK=1 tests."""
        lines = self.of(name)
        if not lines or not self.is_drawn(name):
            return [] if lines or checked else [None]
        first = lines[0]["revision"]
        wanted = [checked] if checked else self.main_revisions[self.main_revisions.index(first) :]
        return [
            revision
            for revision in wanted
            if not (self.repeats(name) if revision == first else self.of(name, revision))
        ]

    @staticmethod
    def _kinds(config):
        """Returns the groups of similar cases, the closest first."""
        values = tuple(config[key] for key in ("dataset", "model", "norm", "algorithm", "workers"))
        return [values[:length] for length in (5, 4, 3, 2)]

    def _size(self, config):
        """Returns a number that is proportional to the time, among similar cases."""
        work = self.costs.work(config)
        if math.isnan(work):
            return float(config["epochs"].removesuffix("steps")) * int(config["workers"])
        return work

    def estimate(self, config):
        """Returns the costs.Estimate of a case: from the latest similar lines, else from analysis/papers/training_costs.toml."""
        for kind in self._kinds(config):
            paces = self.paces[kind][-20:]
            if paces:
                seconds = statistics.median(pace.seconds for pace in paces) * self._size(config)
                return costs.Estimate(seconds, costs.total(paces).processors)
        return self.costs.estimate([config])
