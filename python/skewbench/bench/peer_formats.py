"""Parses what the OSU micro-benchmarks and nccl-tests print, amid the other lines of a job's log."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, field

OSU_TITLE = re.compile(r"#\s*(?P<title>(?:OSU|OMB) [\w ./()-]*?Test)\b(?:\s+v(?P<version>[\w.-]+))?")
OSU_HEADER = re.compile(r"#\s*(Size\s.*\((?:us|MB/s)\).*)")
OSU_COLUMN = re.compile(r"Size(?: \(B\))?|Iterations|Validation|Transmit Size|\S.*?\)|\S+")
OSU_PROGRAM = re.compile(
    r"OSU (?P<library>MPI|[NR]CCL)(?P<device>-\w+)? (?P<nonblocking>Non-blocking )?(?P<neighbour>Neighborhood )?"
    r"(?P<call>Allreduce|Allgatherv?|Alltoall[vw]?)(?P<persistent> Persistent)? Latency Test"
)
OSU_TIME = r"\d+\.\d\d+"  # fewer decimals mean that the line was cut off
OSU_CELLS = {"Size": r"\d+", "Iterations": r"\d+", "Transmit Size": r"\d+", "Validation": "Pass|Fail"}

NCCL_START = re.compile(r"nThread \d+ nGpus")
NCCL_HEADER = re.compile(r"#\s*((?:size\s+count|bytes\s+N)\s.*algbw\s+busbw.*)")
NCCL_RANK = re.compile(r"#\s*Rank\s+(\d+)\s+(?:Group\s+(\d+)\s+)?(?:Pid\s+\d+\s+)?on\s+(\S+)\s+device")
NCCL_ROW = r"\s*(\d+)\s+(\d+)\s+([a-z]\w*)\s+(sum|prod|max|min|avg|mulsum)"
NCCL_CELL = r"\s*(N/A|-?nan|inf|\d+(?:\.\d+)?(?:e[-+]\d+)?)(?![\d.])"
MAX_DIGITS = 18  # of a size


@dataclass
class Timing:
    """One size of a series."""

    series: str  # what tells it from the other series of its run, such as the datatype
    size: int  # bytes of the vector; in a neighbour collective, of the message to each neighbour
    seconds: float  # per call
    is_correct: bool | None  # None without validation
    busbw: float = math.nan  # in bytes per second
    is_in_place: bool = False  # as far as the output tells


@dataclass
class Run:
    """The output of one start of a program."""

    program: str
    operation: str = ""  # all_reduce or exchange; empty for a program that has no counterpart in `bench comm`
    version: str = ""
    memory: str = "host"
    ranks: int | None = None
    hosts: int | None = None
    timings: list[Timing] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    is_cut_off: bool = False


def runs(lines: list[str]) -> list[Run]:
    """Returns the runs of both suites, also those of other programs."""
    lines = [" ".join(line.split()) for line in lines]
    return [*_osu_runs(lines), *_nccl_runs(lines)]


def _sections(lines: list[str], start: re.Pattern) -> Iterator[tuple[re.Match, str, list[tuple[int, str]]]]:
    """Yields each match of `start`, the text since the previous one, and the numbered lines up to the next.

    Those lose what a launcher or a logger puts before every line, such as "0: " or "[1,0]<stdout>:".
    """
    found = [(index, match) for index, match in enumerate(map(start.search, lines)) if match]
    edges = [0, *(index for index, _ in found), len(lines)]
    for (index, match), previous, end in zip(found, edges, edges[2:]):
        parts = re.findall(r"\d+|\S", match.string[: match.start()])
        prefix = re.compile("".join(r"\s*" + (r"\d+" if part.isdigit() else re.escape(part)) for part in parts))
        body = []
        for number, line in enumerate(lines[index + 1 : end], index + 2):
            tag = prefix.match(line)
            body.append((number, line[tag.end() :] if tag else line))
        yield match, "\n".join(lines[previous:index]), body


def _osu_runs(lines: list[str]) -> Iterator[Run]:
    for title, before, body in _sections(lines, OSU_TITLE):
        run = _osu_program(title["title"], before)
        run.version = title["version"] or ""
        if run.operation:
            _read_osu_rows(run, body)
        yield run
    if not any(map(OSU_TITLE.search, lines)) and any(map(OSU_HEADER.search, lines)):
        yield Run("an OSU table without its title line, which alone names the program")


def _osu_program(title: str, before: str) -> Run:
    name = re.sub("All-to-All", "Alltoall", title)
    if "create topology graph" in before:  # osu_neighbor_alltoallw has the title of osu_alltoallw
        name = name.replace("Alltoallw Personalized Exchange", "Neighborhood Alltoallw")
    match = OSU_PROGRAM.fullmatch(name)
    if not match or (match["call"] == "Allreduce") == bool(match["neighbour"]):
        return Run(title)
    parts = {
        "xccl_": match["library"] != "MPI",
        "i": match["nonblocking"],
        "neighbor_": match["neighbour"],
        match["call"].lower(): True,
        "_persistent": match["persistent"],
    }
    run = Run("osu_" + "".join(part for part, applies in parts.items() if applies))
    run.operation = "exchange" if match["neighbour"] else "all_reduce"
    run.memory = "device" if match["device"] or match["library"] != "MPI" else "host"
    grids = re.findall(r"Dimensions size =((?: +\d{1,9})+)", before)
    if grids and match["neighbour"]:  # a Cartesian neighbourhood spans all ranks
        run.ranks = math.prod(map(int, grids[-1].split())) or None
    return run


def _read_osu_rows(run: Run, body: list[tuple[int, str]]) -> None:
    """A run has a table for each datatype. Within a table, the sizes grow."""
    columns: list[str] = []
    datatype = ""
    last_size, follows_table = -1, False
    for number, line in body:
        cells = line.split()
        header = OSU_HEADER.search(line)
        named_type = re.search(r"#\s*Datatype:\s*(?:MPI_)?(\w+)", line)
        failure = re.search(r"DATA VALIDATION ERROR.* message size (\d+)", line)
        if named_type:
            datatype, last_size = named_type[1].lower(), -1
        elif header and last_size >= 0:
            run.problems.append(f"the table from line {number} has no title, and was left out")
            return
        elif header:
            columns, follows_table = OSU_COLUMN.findall(header[1]), True
        elif failure and run.timings:  # it ends the run; the column Validation may show only rank 0's result
            run.timings[-1].is_correct = False
        elif columns and re.fullmatch(r"\s*\d+(\s+([-\d.,]+|nan|inf|Pa?s*|Fa?i?l?))*\s*", line):
            timing = _osu_timing(columns, cells, datatype)
            # After other lines, two numbers may belong to the log. OSU's sizes double.
            if timing and int(cells[0]) > last_size and (follows_table or int(cells[0]) % max(last_size, 1) == 0):
                run.timings.append(timing)
                last_size, follows_table = int(cells[0]), True
            elif follows_table or len(cells) > 1:
                run.problems.append(f"line {number} is cut off, damaged or out of order, and was left out")
                run.is_cut_off = True
        elif cells:
            follows_table = False


def _osu_timing(columns: list[str], cells: list[str], datatype: str) -> Timing | None:
    row = dict(zip(columns, cells))
    # The overall time of a nonblocking call includes a computation.
    time = row.get("Pure Comm.(us)") or row.get("Avg Latency(us)")
    is_whole = all(re.fullmatch(OSU_CELLS.get(name, OSU_TIME), cell) for name, cell in row.items())
    if not (time and is_whole and len(cells) == len(columns) and max(map(len, cells)) <= MAX_DIGITS):
        return None
    is_correct = row["Validation"] == "Pass" if "Validation" in row else None
    size = int(row.get("Transmit Size", cells[0]))  # a derived datatype sends a part of the buffer
    return Timing(datatype, size, float(time) * 1e-6, is_correct)


@dataclass
class _NcclRow:
    line: int
    size: int
    count: int
    datatype: str
    reduction: str
    results: list[dict[str, str]] = field(default_factory=list)  # by column: out of place, and then in place


def _nccl_runs(lines: list[str]) -> Iterator[Run]:
    for header, before, body in _sections(lines, NCCL_HEADER):
        preamble = re.split(r"Avg bus bandwidth|Collective test concluded", before)[-1]
        names = re.findall(r"Collective test starting:\s*(?:\S*/)?([\w.-]+)", preamble)
        run = Run(names[-1] if names else "all_reduce_perf", memory="device")
        columns = header[1].split()
        if "cputime" in columns:
            yield Run("nccl-tests with --report_cputime, which times only the launches")
            continue
        if not run.program.startswith("all_reduce_perf"):
            yield run
            continue
        run.version = "".join(re.findall(r"nccl-tests version ([\w.-]+)", preamble)[-1:])
        devices = NCCL_RANK.findall(NCCL_START.split(preamble)[-1])
        hosts = {rank: host for rank, group, host in devices if group == devices[0][1]}  # groups reduce separately
        run.ranks, run.hosts = len(hosts) or None, len(set(hosts.values())) or None
        rows = _nccl_rows(columns, body)
        if not _has_busbw_factor(rows, run.ranks):  # lines are missing, or it is another program
            run.ranks = run.hosts = None
        if not names and not _is_all_reduce(rows, run.ranks):
            yield Run("an unnamed program of nccl-tests whose rows are not those of an all-reduce")
            continue
        run.operation = "all_reduce"
        _add_nccl_timings(run, rows, 1e-3 if columns[0] == "bytes" else 1e-6)  # the first version printed ms
        _judge_nccl_run(run, "\n".join(line for _, line in body))
        if not names and run.ranks == 2 and all(timing.is_correct is None for timing in run.timings):
            run.problems.append("the program is not named, and sendrecv_perf would print the same on two ranks")
        yield run
    if not any(map(NCCL_HEADER.search, lines)) and any(map(NCCL_START.search, lines)):
        yield Run("a run of nccl-tests that ended before its table")


def _nccl_rows(columns: list[str], body: list[tuple[int, str]]) -> list[_NcclRow]:
    """A row is printed in three pieces, and lines of NCCL_DEBUG may come between them."""
    starts = [index for index, name in enumerate(columns) if name == "time"]
    if len(starts) != 2:
        return []
    names = columns[starts[0] : starts[1]]
    start = re.compile(NCCL_ROW + (r"\s+-1" if "root" in columns else ""))
    result = re.compile(NCCL_CELL * len(names))
    rows: list[_NcclRow] = []
    for number, line in body:
        if "Out of bounds values" in line:
            break
        match = start.match(line)
        if match and len(match[1]) <= MAX_DIGITS and len(match[2]) <= MAX_DIGITS:
            rows.append(_NcclRow(number, int(match[1]), int(match[2]), match[3], match[4]))
            line = line[match.end() :]
        while rows and len(rows[-1].results) < 2 and (match := result.match(line)) and "N/A" not in match.groups()[:3]:
            rows[-1].results.append(dict(zip(names, match.groups())))
            line = line[match.end() :]
    return rows


def _bandwidths(rows: list[_NcclRow]) -> list[tuple[float, float]]:
    """Returns the printed algbw and busbw, in GB/s with two decimals."""
    return [(float(result["algbw"]), float(result["busbw"])) for row in rows for result in row.results]


def _has_busbw_factor(rows: list[_NcclRow], ranks: int | None) -> bool:
    factor = 2 * (ranks - 1) / ranks if ranks else math.nan
    return all(math.isclose(bus, factor * alg, rel_tol=0.002, abs_tol=0.016) for alg, bus in _bandwidths(rows))


def _is_all_reduce(rows: list[_NcclRow], ranks: int | None) -> bool:
    """Other programs have no reduction, or a root, or a size that covers all ranks' elements, or a lower busbw."""
    for row in rows:
        bits = re.search(r"\d+", row.datatype)
        width = int(bits[0][:2]) // 8 if bits else {"char": 1, "half": 2, "double": 8}.get(row.datatype, 4)
        if row.size != row.count * width:
            return False
    checks = {tuple(_check(result) != "N/A" for result in row.results) for row in rows}
    if not rows or (True, False) in checks:  # sendrecv_perf cannot validate in place
        return False
    return bool(ranks) or (True, True) in checks or any(bus > 1.01 * alg + 0.011 for alg, bus in _bandwidths(rows))


def _check(result: dict[str, str]) -> str:
    """Returns the number of wrong elements or, in older versions, the largest rounding error. It may be N/A."""
    return result.get("#wrong") or result.get("error") or result.get("res", "N/A")


def _add_nccl_timings(run: Run, rows: list[_NcclRow], unit: float) -> None:
    for row in rows:
        if len(row.results) < 2:
            run.problems.append(f"the row in line {row.line} is cut off or damaged, and was left out")
            run.is_cut_off = True
            continue
        series = row.datatype + ("" if row.reduction == "sum" else f" {row.reduction}")
        for result, is_in_place in zip(row.results, (False, True)):
            is_correct = None if _check(result) == "N/A" else float(result.get("#wrong", 0)) == 0
            timing = Timing(series, row.size, float(result["time"]) * unit, is_correct, is_in_place=is_in_place)
            if run.ranks and timing.seconds > 0:  # the printed one has too few digits for small sizes
                timing.busbw = 2 * (run.ranks - 1) / run.ranks * row.size / timing.seconds
            else:
                timing.busbw = float(result["busbw"]) * 1e9 or math.nan
            run.timings.append(timing)


def _judge_nccl_run(run: Run, text: str) -> None:
    """Older versions report a failed validation only in the last lines, without naming the rows."""
    errors = re.search(r"Out of bounds values\s*:\s*(\d+)", text)
    if not errors:
        run.problems.append("the run did not finish, so later sizes are missing")
        run.is_cut_off = True
    elif errors[1] != "0" and not any(timing.is_correct is False for timing in run.timings):
        for timing in run.timings:
            timing.is_correct = False
