"""Determines the state of each case from file names, log marks and the Slurm queue, without opening result files.

COMPLETE     CASE.h5 exists and holds the verdict
RUNNING      its process is alive, or Slurm reports it as running
QUEUED       it is waiting in the Slurm queue
FAILED       the log gives the reason
INTERRUPTED  it started but did not finish: it was killed or reached its time limit
MISSING      it has never started
"""

import contextlib
import datetime
import functools
import os
import re
import statistics
import subprocess
import time
from pathlib import Path

from skewbench.analysis.sweeps import file_names

# A killed process may have left a partial line in front of a mark.
LOG_MARK = re.compile(
    r".*?# (?P<at>\S+) (?:start pid (?P<pid>\d+) on (?P<host>[^\s:,]+)(?: in (?P<pid_space>[\w-]*))?"
    r"(?:, job (?P<job>\w+))?: .*"
    r"|failed: (?P<failed>.*)|interrupted|exit (?P<exit>\d+)\b.*)$"
)
STATES = ("COMPLETE", "RUNNING", "QUEUED", "INTERRUPTED", "FAILED", "MISSING")
DUE = ("MISSING", "FAILED", "INTERRUPTED")  # a runner starts the cases in these states
SILENCE = (
    60.0  # seconds without a heartbeat after which a writer on another host or in another container counts as dead
)
CHECKPOINT = 42  # exit code of a program that was asked to save its state and end


def sentence(lines):
    """Extracts the reason for a failure from a program's output: the driver's first message, or else the last line of text."""
    own = (line for line in lines if line.startswith("train: "))
    return next(own, next((line for line in reversed(lines) if re.search(r"\w", line)), ""))


def slurm_queue(folder):
    """Returns {stem: (job, Slurm state)} for the queued and running cases of a results folder, or None if squeue fails."""
    if not (Path(folder) / "slurm").is_dir():
        return {}
    unfiltered = {
        name: value for name, value in os.environ.items() if not name.startswith("SQUEUE_")
    }  # they would hide jobs
    try:
        asked = subprocess.run(
            ["squeue", "--me", "--array", "--noheader", "--format=%F_%K|%T|%o"],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
            timeout=60,
            check=True,
            env=unfiltered,
        )
    except (OSError, subprocess.SubprocessError):
        return None
    found = {}
    for line in asked.stdout.splitlines():
        job, state, script = line.split("|", 2)
        script = Path(script)
        if script.parent == Path(folder).resolve() / "slurm":
            failed = _text(script.with_name(f"{job}.failed")).split()  # failed cases of a job that is still running
            cases = submitted(script).get(job.rpartition("_")[2], {})
            found.update({stem: (job, state) for number, stem in cases.items() if str(number) not in failed})
    return found


def _text(path):
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


@functools.lru_cache(maxsize=None)
def submitted(script):
    """The cases of a job script N.sh: {task of the array: {line number in N.txt: stem}}."""
    stated = re.search(r"^per_job=(\d+)", _text(script), re.MULTILINE)
    per_job, tasks = int(stated[1]) if stated else 1, {}
    for index, line in enumerate(_text(script.with_suffix(".txt")).splitlines()):
        tasks.setdefault(str(index // per_job + 1), {})[index + 1] = (
            line.rstrip("'").rpartition("/")[2].removesuffix(".h5")
        )
    return tasks


def pid_space():
    """The scope in which this process's pid is valid: "BOOT_ID-PID_NAMESPACE". Empty without /proc."""
    try:
        return f"{Path('/proc/sys/kernel/random/boot_id').read_text().strip()}-{os.stat('/proc/self/ns/pid').st_ino}"
    except OSError:
        return ""


def writer_may_live(running, space, pid, started):
    """True if process `pid` of the pid space `space`, started by `started` (ISO 8601, UTC), may still write the file `running`.

    The rule is that of kernels/base/liveness.h: the pid decides in our own pid space, the file's modification time elsewhere.
    """
    if not space or space != pid_space() or pid <= 0:
        try:
            return time.time() - Path(running).stat().st_mtime <= SILENCE
        except OSError:
            return False
    try:
        with contextlib.suppress(PermissionError):  # another user's process, which /proc may hide
            os.kill(pid, 0)
        if os.readlink("/proc/self") != str(os.getpid()):  # /proc of another namespace
            return True
        state, *fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        boot = float(re.search(r"^btime (\d+)", Path("/proc/stat").read_text(), re.MULTILINE)[1])
        claimed = datetime.datetime.fromisoformat(started.replace("Z", "+00:00")).timestamp()
    except (ProcessLookupError, OverflowError):
        return False
    except (OSError, ValueError, TypeError):
        return True
    if state in "ZX":  # a zombie
        return False
    began = boot + float(fields[18]) / os.sysconf("SC_CLK_TCK")
    return began <= claimed + 2  # a younger process has reused the pid; both clocks count whole seconds


class Folder:
    """A snapshot of a results folder. File names are read once, and logs only when needed."""

    def __init__(self, folder):
        self.folder = Path(folder)
        queue = slurm_queue(folder)  # first, so that a case that leaves the queue meanwhile is seen with its result
        self.queue, self.knows_jobs = queue or {}, queue is not None
        try:
            self.names = {entry.name: entry for entry in os.scandir(folder)}
        except OSError:  # nothing has run yet, or the path is a single file
            self.names = {}

    @functools.cached_property
    def _stems(self):
        """{a stem, or its digits: [(priority, stem)]}. A result comes first, then a job in the queue, an unfinished run, a log."""
        files = filter(None, map(file_names.FILE.fullmatch, self.names))
        known = [({"h5": 0, "log": 3}.get(file["kind"], 2), file["stem"]) for file in files] + [
            (1, stem) for stem in self.queue
        ]
        stems = {}
        for priority, stem in known:
            for key in (stem, stem.rpartition("-")[2]):
                stems.setdefault(key, []).append((priority, stem))
        return stems

    def find(self, case):
        """Returns the stem of a sweep_file.Case. A case that has files or a job under another name takes that name."""
        keys = case.stem if case.shares_digits else file_names.digits(case.name), file_names.long_stem(case.name)
        if found := [entry for key in keys for entry in self._stems.get(key, ())]:
            case.stem = min(found)[1]
        return case.stem

    def state(self, stem):
        """Returns (state, reason) for the case with this file stem."""
        if f"{stem}.h5" in self.names:
            return "COMPLETE", ""
        job, queued = self.queue.get(stem, ("", ""))
        if queued in ("RUNNING", "COMPLETING"):
            return "RUNNING", f"job {job}"
        if queued:
            return "QUEUED", f"job {job}"
        return self._from_log(self.folder / f"{stem}.log")

    def _from_log(self, path):
        lines = self._log(path)
        number, mark = next(
            ((number, found) for number, line in reversed([*enumerate(lines)]) if (found := LOG_MARK.match(line))),
            (0, None),
        )
        if mark is None:
            return "MISSING", "no result file"
        if mark["failed"]:
            return "FAILED", f"{mark['failed']}; log: {path}"
        if mark["exit"] == "0":
            return "FAILED", f"exit code 0, but no result file; log: {path}"
        if mark["exit"] and int(mark["exit"]) != CHECKPOINT:
            start = next(first for first in range(number, -1, -1) if " start pid " in lines[first] or first == 0)
            return "FAILED", f"{sentence(lines[start + 1 : number]) or 'exit code ' + mark['exit']}; log: {path}"
        left_queue = mark["job"] and self.knows_jobs
        locks = (
            path.with_suffix(suffix) for suffix in (".running.txt", ".running.h5")
        )  # older drivers write the latter
        if (
            mark["pid"]
            and not left_queue
            and any(writer_may_live(lock, mark["pid_space"], int(mark["pid"]), mark["at"]) for lock in locks)
        ):
            return "RUNNING", f"process {mark['pid']} on {mark['host']} since {mark['at']}"
        return "INTERRUPTED", self._slurm_message(mark["job"]) or f"log: {path}"

    def _log(self, path):
        return _text(path).splitlines() if path.name in self.names else []

    def _started(self, stem):
        """Returns the Unix time of a case's latest start, or None if it is not logged."""
        starts = [
            mark["at"]
            for line in self._log(self.folder / f"{stem}.log")
            if (mark := LOG_MARK.match(line)) and mark["pid"]
        ]
        return datetime.datetime.fromisoformat(starts[-1].replace("Z", "+00:00")).timestamp() if starts else None

    def seconds_left(self, found):
        """Estimates the remaining seconds for {stem: state} from the latest results and the current number of parallel runs.
        Returns None before the first result."""
        ended = sorted(
            (self.names[f"{stem}.h5"].stat().st_mtime, stem) for stem, state in found.items() if state == "COMPLETE"
        )[-20:]
        took = [end - start for end, stem in ended if (start := self._started(stem))]
        if not took:
            return None
        case, now = statistics.median(took), time.time()
        running = [stem for stem, state in found.items() if state == "RUNNING"]
        done = sum(min(now - (self._started(stem) or now), case) for stem in running)
        ahead = sum(state in ("RUNNING", "QUEUED", "MISSING", "INTERRUPTED") for state in found.values())
        return (case * ahead - done) / max(1, len(running))

    def _slurm_message(self, job):
        """Returns Slurm's last message about a job, such as an exceeded time or memory limit."""
        return _text(self.folder / "slurm" / f"{job}.out").strip().rpartition("\n")[2]
