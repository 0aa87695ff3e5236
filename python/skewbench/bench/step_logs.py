"""Reads the tables that bench_train and pytorch.py print, which are the results of `bench train` and `bench gpu`."""

from __future__ import annotations

import math
import re

MAX_INTERVAL = 1.5  # upper / lower end of the median's interval, in a row that is not noisy
NUMBER = r"\d+(?:\.\d+)?"
MODEL = r"(?P<name>\w+/\S+ \d+x\d+x\d+)"
SPEED = rf" +(?P<samples>{NUMBER}) +(?P<gflops>{NUMBER}) +(?P<percent>{NUMBER})"
# By the part of a log: its heading, and a row that has passed. Its PHASES follow in the row or on the next line.
HEADINGS = {
    "model": r"# The (?:model|network) alone: .* batch (?P<batch>\d+)",
    "training": r"# Whole training steps: .* batch (?P<batch>\d+) per worker, (?P<ranks>\d+) ranks",
    "device": r"# d_psgd on a ring, batch (?P<batch>\d+), kernels (?P<kernels>\w+), (?P<precision>\w+), (?P<graph>.+)",
    "overhead": r"# Algorithm overhead .*",
    "memory": r"# Peak memory of .* over (?P<ranks>\d+) ranks.*",
    "start-up": r"# Start-up of train: .* on (?P<ranks>\d+) ranks.*",
    "pytorch": r"# (?P<processor>.+); PyTorch \S+.*",
}
ROWS = {
    "model": rf"{MODEL}{SPEED}(?P<phases>(?: +{NUMBER}){{3}})",
    "training": rf"{MODEL} *(?P<workers>\d+){SPEED}(?: +(?P<required>\S.*))?",
    "device": rf"{MODEL} +(?P<workers>\d+) +{NUMBER}{SPEED} % [cm]",
    "overhead": rf"(?P<name>\w+) +(?P<value>-?{NUMBER} of +(?P<ms>{NUMBER}) ms) +-?{NUMBER} % +(?P<required>.+)",
    "memory": rf"(?P<name>\d+ \w+ \S+) +(?P<value>{NUMBER})(?: +{NUMBER}){{3}} +(?P<required>.+)",
    "start-up": rf"(?P<value>(?P<s>{NUMBER}) s), .* from (?P<low>{NUMBER}) to (?P<high>{NUMBER}) s +(?P<required>.+)",
}
PHASES = {
    "model": ("forward", "backward", "update"),
    "training": ("all", "forward", "backward", "update", "exchange", "wait", "mix", "rest"),
}
STEP_PARTS = ("model", "training", "device")
FAILURE = r"(?P<verdict>INCORRECT|DIVERGED|INVALID) +(?P<name>[^:]+?)(?:, (?P<workers>\d+) workers)?: (?P<reason>.*)"


def is_log(text: str) -> bool:
    """Returns whether the text has the heading of such a table."""
    return any(re.search(f"^{heading}", text, re.MULTILINE) for heading in HEADINGS.values())


def read(text: str) -> list[dict]:
    """Returns the rows of all tables in the text. Other lines, such as those of a job, are ignored."""
    log = _Log()
    for line in text.splitlines():
        log.read_line(line.rstrip())
    log.end_table()
    for row in log.rows:
        row["case"] = ", ".join(filter(None, [row["part"], row["name"], setting_text(row)]))
    return log.rows


def setting_text(row: dict) -> str:
    """Says how a row ran: batch 32, 16 workers, hand, fp32, graph on, 4 streams."""
    words = [f"batch {row['batch']}"] if "batch" in row else []
    for name in ("workers", "ranks", "threads", "kernels", "precision", "graph", "streams"):
        if row.get(name):
            unit = name.removesuffix("s") if row[name] == "1" else name
            words.append(f"{row[name]} {unit}" if row[name].isdigit() else row[name])
    return ", ".join(words)


class _Log:
    """Follows a log line by line. Some lines describe the rows below them, and others those above."""

    def __init__(self) -> None:
        self.rows: list[dict] = []
        self.table: dict = {"part": ""}  # what the rows of the current table share
        self.unchecked: list[dict] = []  # rows whose line about the CPU utilisation, or the streams, is still to come
        self.host = "the host"
        self.threads = ""
        self.oversubscribed = ""  # like `busy`, a reason for NOISY
        self.busy = ""
        self.previous = ""

    def read_line(self, line: str) -> None:
        self._read_heading(line)
        self._read_machine(line)
        if self.table["part"] == "pytorch":
            self._read_pytorch(line)
        elif self.table["part"]:
            self._read_row(line)
            self._read_details(line)
        if line.startswith("# "):
            self.previous = line[2:]

    def end_table(self) -> None:
        if self.table["part"] in ("model", "training"):
            _mark_noisy(self.unchecked, "the run ended before it had checked the CPU utilisation")
        self.unchecked = []
        self.table = {"part": ""}

    def _read_heading(self, line: str) -> None:
        if line.startswith("$ "):  # the next command of gpu_day
            self.end_table()
        for part, heading in HEADINGS.items():
            if found := re.fullmatch(heading, line):
                self.end_table()
                processor = self.previous if part == "device" else self.host
                self.table = {"part": part, "processor": processor, **found.groupdict()}
                self.table["place"] = "device" if part == "device" else "host"
                if part == "model":
                    self.table["threads"] = self.threads

    def _read_machine(self, line: str) -> None:
        if found := re.fullmatch(r"# (.+), [^,]+, oneDNN \S+", line):
            self.host, self.busy = found[1], ""
        elif found := re.fullmatch(r"# ranks: \d+ of (?:one|(\d+)) threads?; cores: \d+; (not )?oversubscribed", line):
            self.threads = found[1] or ""
            self.oversubscribed = "" if found[2] else "more ranks or threads than cores"
        elif found := re.match(rf"# (?:CPU utilisation per rank:|Each rank had its core for) ({NUMBER}) %", line):
            self.busy = f"the CPU utilisation was {found[1]} %" if "NOISY" in line else ""
            _mark_noisy(self.unchecked, self.busy)
            self.unchecked = []

    def _add(self, **values: object) -> dict:
        row = {"name": "", "verdict": "PASSED", "reason": "", "phases": "", **self.table}
        row |= dict.fromkeys(("t_p50_s", "t_low_s", "t_high_s"), math.nan) | values
        self.rows.append(row)
        self.unchecked.append(row)
        return row

    def _read_row(self, line: str) -> None:
        part = self.table["part"]
        if found := re.fullmatch(FAILURE, line.replace("MISTRUSTED", "INVALID")):
            self._add(**found.groupdict())
        elif found := re.fullmatch(rf"PASSED {MODEL}: not timed", line):
            self._add(name=found["name"], verdict="EMULATED", reason="checked on the CUDA emulator, but not timed")
        elif found := re.fullmatch(rf"PASSED +{ROWS[part]}", line):
            row = self._add(**found.groupdict())
            if part in STEP_PARTS:  # a whole number of samples per second can be 0
                row["t_p50_s"] = int(row["batch"]) / (float(row["samples"]) or math.nan)
            if part == "model":
                row["phases"] = _phases_text(part, row["phases"])
            elif part == "overhead":
                row["t_p50_s"] = float(row["ms"]) / 1e3
            elif part == "start-up":
                row.update(t_p50_s=float(row["s"]), t_low_s=float(row["low"]), t_high_s=float(row["high"]))
            elif part == "memory":
                row["value"] += " GB"
            if part not in ("device", "memory"):
                _mark_noisy([row], self.oversubscribed or ("" if part in STEP_PARTS else self.busy))

    def _read_details(self, line: str) -> None:
        if not self.unchecked:
            return
        row = self.unchecked[-1]
        if re.fullmatch(rf"(?: +-?{NUMBER}){{8}}", line):
            row["phases"] = _phases_text("training", line)
        elif found := re.fullmatch(r" +device ms: (.*)", line):
            row["phases"] = found[1]
        elif found := re.fullmatch(rf"# +95 % interval of a step: ({NUMBER}) to ({NUMBER}) ms", line):
            row.update(t_low_s=float(found[1]) / 1e3, t_high_s=float(found[2]) / 1e3)
            if row["t_high_s"] > MAX_INTERVAL * row["t_low_s"]:
                _mark_noisy([row], f"a step took from {found[1]} to {found[2]} ms")
        elif found := re.fullmatch(r"# +(?:streams: (\d+);.*|not by cuDNN: (.*))", line):
            for same_model in (other for other in self.unchecked if other["name"] == row["name"]):
                if found[1]:
                    same_model["streams"] = found[1]
                else:
                    same_model.setdefault("fallbacks", []).append(found[2])

    def _read_pytorch(self, line: str) -> None:
        if found := re.match(r"# one thread each, batch (\d+)", line):
            self.table["batch"] = found[1]
        elif line.startswith("# samples/s"):
            self.table["columns"] = re.findall(r"CUDA graph|channels last|% (?:of )?peak|\S+", line)[2:]
        elif found := re.fullmatch(FAILURE, line):
            self._add(**found.groupdict() | {"name": found["name"].split()[0]})
        elif found := re.fullmatch(rf"(\w+/\S+) *(fp32|tf32)?((?: +(?:{NUMBER}|-))+)", line):
            cells = found[3].split()
            if "batch" in self.table and len(cells) == len(self.table.get("columns", ())) and cells[0] != "-":
                seconds = int(self.table["batch"]) / (float(cells[0]) or math.nan)
                self._add(name=found[1], precision=found[2], cells=cells, t_p50_s=seconds)


def _phases_text(part: str, numbers: str) -> str:
    return ", ".join(f"{phase} {ms}" for phase, ms in zip(PHASES[part], numbers.split()))


def _mark_noisy(rows: list[dict], reason: str) -> None:
    for row in rows:
        if reason and row["verdict"] == "PASSED":
            row.update(verdict="NOISY", reason=reason)
