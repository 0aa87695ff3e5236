"""Is a link slow? Finds the outliers among the links that comm_bench has measured."""

from __future__ import annotations

import collections
from pathlib import Path
from statistics import median_high, median_low
from typing import NamedTuple

from skewbench import Error
from skewbench.bench.comm_results import CommResult
from skewbench.names import first_few
from skewbench.report.layout import Block, bandwidth_text, time_text

# A link is slow if it is worse than the reference by more than one of these factors.
BANDWIDTH_FACTOR = 2
LATENCY_FACTOR = 3  # a few more switches on the path can double it
MAX_LISTED = 10  # in the table


class Link(NamedTuple):
    """The link between two hosts, or between two ranks that are named HOST:LOCAL_RANK."""

    hosts: tuple[str, ...]
    latency: float  # seconds, one way
    bandwidth: float  # bytes per second
    is_noisy: bool = False  # measured in a disturbed run

    @property
    def name(self) -> str:
        return " - ".join(self.hosts)

    @property
    def description(self) -> str:
        return f"{bandwidth_text(self.bandwidth)}, {time_text(self.latency)}"


def read(result: CommResult) -> list[Link]:
    """Returns the links between different hosts, or none if there is no network file. Raises Error."""
    return _read_file(result.network_file, result.is_noisy)


def _read_file(path: Path | None, is_noisy: bool) -> list[Link]:
    if path is None or not path.is_file():
        return []
    links = []
    for line in path.read_text(encoding="utf-8", errors="replace").splitlines()[1:]:
        if not line or line.startswith("#"):
            continue
        cells = line.split(",")
        if cells[1:2] == ["*"]:  # the ranks of a node
            continue
        try:
            first, second, latency, bandwidth = line.removesuffix(",").split(",")
            seconds = float(latency.removesuffix("us")) / 1e6
            bytes_per_second = float(bandwidth.removesuffix("Mbit/s")) * 1e6 / 8
        except ValueError:
            raise Error(f"{path} has a line that comm_bench did not write: {line}") from None
        if not (seconds > 0 and bytes_per_second > 0):
            raise Error(f"{path} has a latency or bandwidth that is not positive: {line}")
        if first != second:
            hosts = tuple(site.partition("/")[0] for site in (first, second))  # a site may be HOST/NUMBER
            links.append(Link(hosts, seconds, bytes_per_second, is_noisy))
    return links


def by_host(links: list[Link]) -> dict[str, list[Link]]:
    """Returns the links of each host."""
    found = collections.defaultdict(list)
    for link in links:
        for host in link.hosts:
            found[host].append(link)
    return dict(found)


def reference(links: list[Link]) -> Link:
    """Returns the typical link: the median over the hosts of their median links. Ties go to the better value.

    The median over all links would hide one slow host among three. The best links would blame all those between racks.
    """
    groups = by_host(links).values()
    latency = median_low(median_low(link.latency for link in group) for group in groups)
    bandwidth = median_high(median_high(link.bandwidth for link in group) for group in groups)
    return Link((), latency, bandwidth)


def slow_links(links: list[Link]) -> list[Link]:
    """Returns the outliers, the worst first."""
    if not links:
        return []
    typical = reference(links)

    def excess(link: Link) -> float:
        by_bandwidth = typical.bandwidth / link.bandwidth / BANDWIDTH_FACTOR
        if link.is_noisy:  # waiting for a core can multiply the latency of a healthy link by ten
            return by_bandwidth
        return max(by_bandwidth, link.latency / typical.latency / LATENCY_FACTOR)

    return sorted((link for link in links if excess(link) > 1), key=excess, reverse=True)


def finding(result: CommResult, links: list[Link]) -> str:
    """Names the slow links, and the hosts that have no others."""
    if result.network_file is None:
        return "This run measured no links between hosts."
    if not result.network_file.is_file():
        return f"The links are unknown: {result.network_file.name} is not beside the result."
    if not links:
        return "All ranks ran on one host, so there are no links to compare."
    if len(links) == 1:
        return f"The only link is {links[0].name} ({links[0].description})."
    slow = slow_links(links)
    typical = _describe_spread(links)
    if not slow:
        return f"None of the {len(links)} links between hosts is a clear outlier. {typical}"
    names = [f"{link.name} ({link.description})" for link in slow]
    text = f"{len(slow)} of {len(links)} links {'is' if len(slow) == 1 else 'are'} slow: {first_few(names)}. {typical}"
    other_hosts = len(by_host(links)) - 1
    slow_hosts = [host for host, own in by_host(slow).items() if len(own) == other_hosts]
    if slow_hosts:
        text += f" All links of {first_few(slow_hosts)} are slow."
    return text


def rank_finding(result: CommResult) -> str:
    """Names the ranks whose links to other hosts are all slow. Returns "" if the run measured none. Raises Error."""
    if result.rank_links_file is None:
        return ""
    links = _read_file(result.rank_links_file, result.is_noisy)
    if not links:
        return f"The links of each rank are unknown: {result.rank_links_file.name} is not beside the result."
    ranks, slow = by_host(links), slow_links(links)
    typical = f"A typical link between ranks has {reference(links).description}."
    if not slow:
        return f"None of the {len(ranks)} ranks has a slow link to another host. {typical}"
    names = first_few(f"{link.name} ({link.description})" for link in slow)
    text = f"Slow links between ranks, as HOST:LOCAL_RANK: {names}. {typical}"
    suspects = [rank for rank, own in by_host(slow).items() if len(own) == len(ranks[rank]) > 1]
    if suspects:
        text += f" Check the network adapter of {first_few(suspects)}, whose links are all slow."
    return text


def _describe_spread(links: list[Link]) -> str:
    """Describes the typical link, and the large differences from it that slow_links() leaves out."""
    typical = reference(links)
    text = f"A typical link here has {typical.description}."

    def advantage(link: Link) -> float:
        by_bandwidth = link.bandwidth / typical.bandwidth / BANDWIDTH_FACTOR
        return max(by_bandwidth, typical.latency / link.latency / LATENCY_FACTOR)

    best = max(links, key=advantage)
    if advantage(best) > 1:
        text += f" That is much slower than {best.name} ({best.description})."
    farthest = max(links, key=lambda link: link.latency)
    if farthest.is_noisy and farthest.latency > LATENCY_FACTOR * typical.latency:
        text += (
            f" {farthest.name} has a latency of {time_text(farthest.latency)}, but the run was disturbed: repeat it."
        )
    return text


def table(links: list[Link]) -> Block:
    """Returns the worst of the slow links beside the reference. Needs at least one link."""
    slow = slow_links(links)
    rows = []
    for link in [*slow[:MAX_LISTED], reference(links)]:
        rows.append([link.name or "a typical link", bandwidth_text(link.bandwidth), time_text(link.latency)])
    notes = [
        "a typical link: the median over the hosts of their median links",
        f"slow: under 1/{BANDWIDTH_FACTOR} of its bandwidth, or over {LATENCY_FACTOR} times its latency in a quiet run",
    ]
    if len(slow) > MAX_LISTED:
        notes.append(f"the worst {MAX_LISTED} of {len(slow)}; the network file has all links")
    return Block("Slow links", ["hosts", "bandwidth", "latency"], rows, notes=notes)
