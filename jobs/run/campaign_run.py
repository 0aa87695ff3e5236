"""One run of the campaign on this machine: its files, its cost, and the checkpoint that is shared through git."""

import contextlib
import functools
import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path

from skewbench import Error
from skewbench.analysis.runs import results_file, stored
from skewbench.analysis.sweeps import case_state, file_names, sweep_file
from skewbench.jobs.run import idle, launch
from skewbench.jobs.run.campaign_programs import CHECKPOINTS, RESULTS, SHORT
from skewbench.paths import ROOT

GRACE = 20  # seconds for a last checkpoint
LARGEST_SHARED = 50e6  # bytes of a checkpoint that is copied for git; GitHub warns about larger files
_reading = threading.Lock()  # read_run() forks


@contextlib.contextmanager
def single_rank_environment():
    """Yields the environment for a rank without a launcher, whose start would take longer than a run on quadratics."""
    environment = {name: value for name, value in launch.environment().items() if not name.startswith(("SLURM", "PMI"))}
    with tempfile.TemporaryDirectory(
        dir=launch.process_folder("/dev/shm")
    ) as folder:  # avoids name clashes between such ranks
        yield environment | dict.fromkeys(launch.PLACES, folder) | {"OMPI_MCA_ess_singleton_isolated": "1"}


@functools.lru_cache(maxsize=None)
def missing_data(train, dataset, data):
    """Returns instructions for getting a missing dataset, or None. An impossible hold-out stops the driver right after the lookup."""
    options = {"dataset": dataset, "data": data, "holdout": 2**31 - 1, "out": f"{launch.process_folder()}/"}
    with single_rank_environment() as environment:
        said = subprocess.run(
            [train, *sweep_file.arguments(options)], env=environment, capture_output=True, errors="replace"
        ).stderr
    advice = re.search(r"(\w+ is missing) in .* --data, or (.*?)(, which|$)", said, re.MULTILINE)
    return advice and f"{advice[1]}; {advice[2]}"


def _copy(source, folder):
    folder.mkdir(parents=True, exist_ok=True)
    os.replace(shutil.copy(source, folder / f"{source.name}.partial"), folder / source.name)


def _step(checkpoint):
    return int(checkpoint.stem.rpartition("-")[2]) if checkpoint else 0


class CampaignRun:
    """A pinned sweep_file.Case on its revision. `prefix` distinguishes it from other runs of the case."""

    def __init__(self, revision, case, prefix):
        self.revision, self.case = revision, case
        label = file_names.stem(case.text, case.config, ("model", "algorithm", "skew", "seed"))
        case.stem, case.shares_digits = f"{prefix}-{label}", True
        self.folder, self.tracked = RESULTS / revision[:SHORT], CHECKPOINTS / revision[:SHORT]
        self.result, self.log, self.cost_file = (
            self.folder / f"{case.stem}.{suffix}" for suffix in ("h5", "log", "cost")
        )
        self.folder.mkdir(parents=True, exist_ok=True)
        if not self.result.exists() and _step(self.checkpoint(self.tracked)) > _step(self.checkpoint(self.folder)):
            self.remove(self.folder)
            for path in self.tracked.glob(f"{case.stem}.*"):
                _copy(path, self.folder)

    def checkpoint(self, folder):
        """Returns the latest checkpoint in a folder, or None."""
        return max(folder.glob(f"{self.case.stem}.step-*.checkpoint"), key=_step, default=None)

    def remove(self, folder, keep=()):
        """Removes the run's files from a folder, except for the names in `keep`."""
        for path in folder.glob(f"{self.case.stem}.*"):
            if path.name not in keep:
                path.unlink()

    def cost(self):
        """Returns {processor: core-seconds} up to the latest checkpoint, or of the finished run."""
        try:
            return json.loads(self.cost_file.read_text())
        except (OSError, ValueError):
            return {}

    def _share(self, checkpoint):
        """Replaces the run's files in the tracked folder with this checkpoint and its cost, unless it is too large for git."""
        if checkpoint.stat().st_size > LARGEST_SHARED:
            return
        _copy(checkpoint, self.tracked)
        _copy(self.cost_file, self.tracked)
        self.remove(self.tracked, keep=(checkpoint.name, self.cost_file.name))

    def execute(self, cores, is_long, checkpoint_minutes, control):
        """Runs to the end. Raises tune.Interrupted after a stop, and Error after a failure."""
        ranks = min(cores, int(self.case.config["workers"]))
        # Without --patience 0, ranks would mistake a long pause for a hang.
        options = {"patience": 0, "checkpoint-every": checkpoint_minutes, "threads": cores // ranks}
        command = self.case.program(self.folder) + sweep_file.arguments(options)
        if ranks > 1:
            command = launch.find_launcher(self.case.train).start(command, ranks, bind=False, threads=cores // ranks)
        saved = self.checkpoint(self.folder)
        before = self.cost() if saved else {}
        processor = next(iter(re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())), "unknown")

        def save(seconds):
            nonlocal saved
            if (latest := self.checkpoint(self.folder)) != saved or self.result.exists():
                saved = latest
                self.cost_file.write_text(
                    json.dumps(before | {processor: round(before.get(processor, 0) + seconds, 2)}) + "\n"
                )
                if is_long and latest:
                    with contextlib.suppress(FileNotFoundError):  # the driver has just replaced it
                        self._share(latest)

        with single_rank_environment() if ranks == 1 else contextlib.nullcontext(launch.environment()) as environment:
            running = idle.Process(command, self.log, environment, ROOT, forks=ranks > 1)
            try:
                running.watch(control.must_stop, lambda: save(running.core_seconds()))
                seconds = running.core_seconds()
                launch.request_checkpoint(running.process)
                with contextlib.suppress(subprocess.TimeoutExpired):
                    running.process.wait(GRACE)
            finally:
                if running.process.returncode != 0:
                    launch.end(running.process)
        save(seconds)
        if not self.result.exists():
            control.raise_if_stopped()
            code, said = (
                running.process.returncode,
                case_state.sentence(self.log.read_text(errors="replace").splitlines()),
            )
            raise Error(f"{said if said and code > 0 else f'exit code {code}'}; log: {self.log}")

    def read(self):
        """Returns the results_file.Run. Raises Error."""
        try:
            with _reading:
                return results_file.read_run(self.result)
        except results_file.UnreadableResult as error:
            raise Error(f"{error}; remove it from {self.folder}") from None

    def line(self):
        """Returns the line for the CSV. A Slurm job leaves no cost file, so its wall time counts."""
        cost = self.cost()
        line = stored.line_of(self.read(), sum(cost.values()) or None) | {"revision": self.revision}
        if len(cost) > 1:  # no other run has changed processors at the same step
            line["cpu"] = " + ".join(f"{processor} ({seconds:.0f} s)" for processor, seconds in cost.items())
        return line
