"""Compiles and starts switch.cc, which emulates a --network between the hosts of hosts.py."""

from __future__ import annotations

import csv
import os
import shlex
import subprocess
from pathlib import Path
from typing import NamedTuple

from skewbench import Error
from skewbench.data.graphs import programs

SOURCE = Path(__file__).with_suffix(".cc")
# A rank that waits calls sched_yield() in a loop. On long links, such ranks would take the cores from those that work.
SLEEPING_YIELD = """#include <unistd.h>
extern "C" int sched_yield() { return usleep(1000); }
"""


class Report(NamedTuple):
    """The switch's counts. A packet's lateness is the seconds from when it was due until it was delivered."""

    packets: int
    lost: int
    mean_lateness: float
    worst_lateness: float

    def __str__(self) -> str:
        late = f"{1e3 * self.mean_lateness:.2f} ms late on average, and {1e3 * self.worst_lateness:.1f} ms at worst"
        return f"the switch lost {self.lost} of {self.packets} packets. It was {late}"


def _compile(source: str, out: Path, *flags: str) -> Path:
    compiler = shlex.split(os.environ.get("CXX", "c++"))
    command = [*compiler, "-std=c++23", "-O1", *flags, "-x", "c++", "-", "-o", str(out)]
    try:
        subprocess.run(command, input=source, text=True, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise Error(f"{out.name} cannot be compiled: {error}") from error
    return out


def _read_links(network: str, workers: int) -> list[dict[str, str]]:
    links = programs.output("topology", "--network", network, "--workers", workers, "--links")
    return list(csv.DictReader(links.splitlines()))


def _describe(network: str, count: int) -> list[str]:
    """Returns the lines of the switch's input for the hosts and for their pairs.

    Host k is the network's node k, or without nodes its worker k. Raises Error if there are too few nodes.
    """
    workers = count
    while True:
        rows = _read_links(network, workers)
        uplinks = [row for row in rows if row["to"] == "*"]
        if len(uplinks) >= count:
            break
        ranks = sum(int(row["ranks"]) for row in uplinks)
        if ranks < workers:
            raise Error(f"{count} hosts need as many nodes, but the network {network} has {len(uplinks)}")
        workers = ranks + 1  # the first that needs another node
    sites = [row["from"] for row in uplinks]
    latency = {(row["from"], row["to"]): row["latency"].removesuffix("s") for row in rows}
    bandwidth = {(row["from"], row["to"]): row["bandwidth"].removesuffix("B/s") for row in rows}
    lines = [f"{bandwidth[site, '*']} {bandwidth['*', site]}" for site in sites]
    for sender in sites:
        for receiver in sites:
            if sender == receiver:  # loopback packets never reach the switch
                lines.append("0 inf")
            else:
                lines.append(f"{latency[sender, receiver]} {bandwidth[sender, receiver]}")
    return lines


class Switch:
    """The running switch, with a device for each host: host1, host2, ... It ends at the latest with this process.

    `enter` is the command prefix that runs a program in the switch's namespace. `loss` is the packet loss rate.
    `folder` gets the compiled files. Ranks should preload the library `sleeping_yield`. Raises Error.
    """

    def __init__(self, network: str, count: int, loss: float, enter: list[str], folder: Path):
        if not SOURCE.exists():
            raise Error("only a clone of skewbench can emulate a network; an installed package lacks the switch")
        lines = [f"{count} {loss}", *_describe(network, count)]
        self.sleeping_yield = _compile(SLEEPING_YIELD, folder / "sleeping_yield.so", "-shared", "-fPIC")
        self._process = subprocess.Popen(
            [*enter, str(_compile(SOURCE.read_text(), folder / "emulate_network"))],
            text=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        answer = self._ask("\n".join(lines))
        if answer != "ready":
            self.close()
            raise Error(f"the switch cannot start: {answer}")

    def report(self) -> Report:
        """Returns what the switch did since its last report."""
        packets, lost, mean_lateness, worst_lateness = self._ask("").split()
        return Report(int(packets), int(lost), float(mean_lateness), float(worst_lateness))

    def close(self) -> None:
        """Ends the switch."""
        self._process.communicate()

    def _ask(self, text: str) -> str:
        assert self._process.stdin and self._process.stdout
        self._process.stdin.write(f"{text}\n")
        self._process.stdin.flush()
        return self._process.stdout.readline().strip()
