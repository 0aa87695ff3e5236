"""Does compression pay? Compares each row OPERATION:CODEC of comm_bench with the float32 row OPERATION."""

from __future__ import annotations

import dataclasses
import math

from skewbench.bench import comm_results, compare_comm
from skewbench.bench.comm_results import AXES, CommResult, axis_text, grouped, why_noisy
from skewbench.report.layout import Block, bandwidth_text, time_text

SETTINGS = [*(axis for axis in AXES if axis != "operation"), "hosts"]
PREFIXES = {"workers": "n", "ranks": "r", "hosts": "h"}  # as in the name of a case


@dataclasses.dataclass
class Cost:
    """A row beside its float32 row, which may be itself."""

    row: dict
    plain: dict
    codec_seconds: float  # the slowest rank's computation in a round beyond that of float32; NaN if unknown
    sources: list[dict]  # the rows from which its times come
    label: str = ""

    @property
    def has_codec(self) -> bool:
        return self.row is not self.plain

    @property
    def is_noisy(self) -> bool:
        return any(map(why_noisy, self.sources))

    @property
    def is_verified(self) -> bool:
        return self.row["verdict"] != "UNVERIFIED"

    @property
    def is_between_hosts(self) -> bool:
        """Whether the hosts' links count. Between ranks of a host, a codec may save much more than on those."""
        return self.plain["busiest_host_bytes"] > 0

    @property
    def bytes_fraction(self) -> float:
        """The payload, or what leaves the busiest host, over that of float32. NaN for a single worker."""
        column = "busiest_host_bytes" if self.is_between_hosts else "payload_bytes"
        return self.row[column] / (self.plain[column] or math.nan)

    @property
    def speed_up(self) -> float:
        return self.plain["t_p50_s"] / self.row["t_p50_s"]

    @property
    def break_even(self) -> float:
        """In bytes per second of a host's link, or else of a rank's. NaN for float32, on one rank, and if unknown."""
        if not self.has_codec or self.row["ranks"] == 1:
            return math.nan
        column = "busiest_host_bytes" if self.is_between_hosts else "busiest_link_bytes"
        bandwidth = break_even(self.plain[column] - self.row[column], self.codec_seconds)
        if bandwidth == math.inf and self.speed_up <= 1:  # the round contradicts it
            return math.nan
        return bandwidth


def break_even(saved_bytes: float, extra_seconds: float) -> float:
    """Returns the bytes per second below which a codec saves time: 0 if it saves no bytes, infinite if it is free."""
    if saved_bytes <= 0:
        return 0
    if extra_seconds <= 0:
        return math.inf
    return saved_bytes / extra_seconds


def compute_costs(result: CommResult) -> list[Cost]:
    """Returns each float32 row that has codec rows with the same settings, followed by those."""
    timed = [row for row in result.rows if comm_results.has_times(row) and "busiest_link_bytes" in row]
    costs = []
    for rows in grouped(timed, *SETTINGS):
        for plain in rows:
            encoded = [row for row in rows if plain["operation"] == _without_codec(row) != row["operation"]]
            if encoded:
                costs += [_cost(row, plain, timed) for row in [plain, *encoded]]
    return _labelled([cost for cost in costs if cost.row["ranks"] > 1] or costs)  # one rank sends nothing


def _without_codec(row: dict) -> str:
    """Returns a row's operation in float32. Gossip keeps its group, whereas that of an all-reduce is its codec's."""
    name = row["operation"].partition(":")[0]
    _, key, size = row["operation"].partition(":group=")
    return name + key + size if name == "gossip" else name


def largest(costs: list[Cost]) -> list[Cost]:
    """Returns the costs of each operation at its largest size, on its most hosts and ranks."""

    def scale(cost: Cost) -> tuple:
        return cost.row["hosts"] or 0, cost.row["ranks"], cost.row["bytes"]

    chosen = []
    for cost in costs:
        if scale(cost) == max(scale(other) for other in costs if other.plain["operation"] == cost.plain["operation"]):
            chosen.append(cost)
    return _labelled(chosen)


def _labelled(costs: list[Cost]) -> list[Cost]:
    """Names each cost by its operation, and by the settings that tell it from the others."""
    varied = _varied_settings(costs)
    labelled = []
    for cost in costs:
        settings = [PREFIXES.get(axis, "") + axis_text(axis, cost.row) for axis in varied]
        labelled.append(dataclasses.replace(cost, label=" ".join([cost.row["operation"], *settings])))
    return labelled


def _varied_settings(costs: list[Cost]) -> list[str]:
    """Returns the settings that differ between rows of one operation."""
    by_operation = grouped([cost.plain for cost in costs], "operation")
    return [axis for axis in SETTINGS if any(len(grouped(rows, axis)) > 1 for rows in by_operation)]


def _cost(row: dict, plain: dict, timed: list[dict]) -> Cost:
    seconds, source = _processing_seconds(row, timed)
    plain_seconds, plain_source = _processing_seconds(plain, timed)
    return Cost(row, plain, seconds - plain_seconds, [row, plain, source, plain_source])


def _processing_seconds(row: dict, timed: list[dict]) -> tuple[float, dict]:
    """Also returns the row that measured them. A device has no phase times, and needs the same round on one rank."""
    if row["memory"] == "host":
        return row["processing_s"], row
    share_of_workers = math.ceil(row["workers"] / row["ranks"]) / row["workers"]
    for other in timed:
        if other["ranks"] == 1 and all(other[axis] == row[axis] for axis in AXES if axis not in ("ranks", "transport")):
            return share_of_workers * other["t_p50_s"], other
    return math.nan, row


def finding(costs: list[Cost]) -> str:
    """Says whether a verified codec was faster than float32, by the confidence intervals of rows that are not noisy."""
    encoded = [cost for cost in costs if cost.has_codec and cost.is_verified]
    if not encoded:
        return "This result has no verified codec beside float32. `--operations gossip,gossip:sign` measures some."
    if all(cost.row["ranks"] == 1 for cost in encoded):
        return "One rank sends nothing, so it cannot show whether compression pays."
    reliable = [cost for cost in encoded if not cost.is_noisy]
    words = [compare_comm.classify_ratio(*compare_comm.ratio_interval(cost.plain, cost.row)) for cost in reliable]
    faster = [cost for cost, word in zip(reliable, words) if word == "FASTER"]
    unclear = len(encoded) - len(reliable) + words.count("UNCLEAR")
    if unclear == len(encoded):
        return "The times are too uncertain to tell whether compression pays here."
    caveat = f" Too uncertain to tell: {unclear} of {len(encoded)} codec rows." if unclear else ""
    if not faster:
        return f"No codec was faster than float32 here.{caveat}"
    best = max(faster, key=lambda cost: cost.speed_up)
    return (
        f"Compression pays here in {len(faster)} of {len(encoded)} codec rows. "
        f"The best, {best.label}, is {best.speed_up:.2f}x faster than float32.{caveat}"
    )


def table(costs: list[Cost]) -> Block:
    """Returns bytes, error, codec time, round time and break-even bandwidth. Needs at least one cost."""
    rows = []
    for cost in costs:
        star = "*" if cost.is_noisy else ""
        codec = speed_up = bandwidth = "-"
        if cost.has_codec:
            speed_up = f"{cost.speed_up:.2f}x{star}"
        if cost.has_codec and not math.isnan(cost.codec_seconds):
            codec = time_text(max(cost.codec_seconds, 0)) + star
        if not math.isnan(cost.break_even):
            bandwidth = break_even_text(cost.break_even) + star
        label = cost.label + ("" if cost.is_verified else "?")
        sent = "-" if math.isnan(cost.bytes_fraction) else f"{100 * cost.bytes_fraction:.3g} %"
        error = comm_results.error_text(cost.row["codec_error"])
        rows.append([label, sent, error, codec, comm_results.median_text(cost.row), speed_up, bandwidth])

    settings = []
    for axis in SETTINGS:
        values = dict.fromkeys(axis_text(axis, cost.row) for cost in costs if cost.row[axis])
        if values:
            settings.append(f"{'size' if axis == 'bytes' else axis} {' or '.join(values)}")
    notes = [
        ", ".join(settings),
        "bytes: relative to float32; error: relative, on normally distributed values; "
        "codec: the slowest rank's computation beyond that of float32; round: median time",
        "break-even = bytes saved / codec time: the codec saves time on slower links. "
        "It holds for these workers per rank, and ignores latency and accuracy.",
    ]
    if any(cost.is_between_hosts for cost in costs):
        notes.append("on several hosts, both count only the bytes that leave the busiest host")
    if any(cost.row["memory"] == "device" for cost in costs):
        notes.append(
            "on a GPU, codec times need the same rows on one rank (--ranks 1,N). "
            "That decodes each message only once, so the break-even is optimistic."
        )
    if not all(cost.is_verified for cost in costs):
        notes.append("?: unverified, because the codec has no reference")
    notes += comm_results.noise_notes([row for cost in costs for row in cost.sources])
    header = ["operation", "bytes", "error", "codec", "round", "speed-up", "break-even"]
    return Block("Codecs beside float32, per round", header, rows, notes=notes)


def break_even_text(bytes_per_second: float) -> str:
    """Formats a result of break_even()."""
    if bytes_per_second == 0:
        return "no saving"
    if bytes_per_second == math.inf:
        return "always pays"
    return bandwidth_text(bytes_per_second)
