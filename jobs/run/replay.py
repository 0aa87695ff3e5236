"""Times finished runs on any network, by replaying their timetables (comm/topology/timetable.h)."""

from __future__ import annotations

import collections
import re
import tempfile
from pathlib import Path

from skewbench import Error
from skewbench.analysis.runs.results_file import Run
from skewbench.jobs.graphs import by_delay, programs

ALONG_A_TOUR = ("ring", "chain")
TOUR_BYTES = 407_080  # of the MLP; one size for all, so that all entries sit alike
SCALED = re.compile(r"(?P<network>.+):(?P<factor>\d+(\.\d+)?)x")


def seconds_to_averaged_model(runs: list[tuple[Run, int]], network: str, workers: int, route: str) -> list[float]:
    """Returns for each (run, step) the virtual seconds up to that step, plus those of one exact mean of the models.

    Args:
        network: a value of --network. With an ending such as ":100x", messages are that many times as large.
        route: a value of --mean-route.

    A ring or a chain follows a short tour of the network. Other graphs take its sites in their order.
    Raises Error if the network or the route is invalid, even without any runs.
    """
    steps_of: dict[bool, dict[str, set[int]]] = {
        False: collections.defaultdict(set),
        True: collections.defaultdict(set),
    }
    for run, step in runs:
        steps_of[_follows_a_tour(run)][run.timetable].add(step)
    with tempfile.TemporaryDirectory() as folder:
        links = Path(folder) / "links.csv"
        links.write_text(_links(network, workers), encoding="utf-8")
        seconds = {False: _replay(steps_of[False], links, workers, route)}
        if steps_of[True]:
            _reorder_along_a_tour(links, workers)
            seconds[True] = _replay(steps_of[True], links, workers, route)
    return [seconds[_follows_a_tour(run)][run.timetable, step] for run, step in runs]


def _follows_a_tour(run: Run) -> bool:
    """An algorithm that only takes means sits where all-reduce does, whatever its graph."""
    return run.config["topology"] in ALONG_A_TOUR and "\nsend " in run.timetable


def _links(network: str, workers: int) -> str:
    """Returns the network as the text of a file in which each worker has a site of its own."""
    scaled = SCALED.fullmatch(network)
    name, factor = (scaled["network"], float(scaled["factor"])) if scaled else (network, 1.0)
    if factor == 0:
        raise Error(f"the factor of the network {network} must be positive")
    links = programs.output("topology", "--network", name, "--workers", workers, "--links")
    return re.sub(r"(?<=,)([\d.e+]+)B/s", lambda bandwidth: f"{float(bandwidth[1]) / factor}B/s", links)


def _reorder_along_a_tour(links: Path, workers: int) -> None:
    order = by_delay.tour(by_delay.delays(str(links), workers, TOUR_BYTES))
    place = {str(worker): position for position, worker in enumerate(order)}
    text = links.read_text(encoding="utf-8")
    reordered = re.sub(r"/(\d+),", lambda site: f"/{place[site[1]]},", text)  # a site is called NAME/WORKER
    links.write_text(reordered, encoding="utf-8")


def _replay(steps_of: dict[str, set[int]], links: Path, workers: int, route: str) -> dict[tuple[str, int], float]:
    """Returns {(timetable, step): seconds} for {timetable: its steps}."""
    request = "".join(f"{timetable}{' '.join(map(str, sorted(steps)))}\n" for timetable, steps in steps_of.items())
    arguments = ["--replay", "--network", links, "--workers", workers, "--mean-route", route]
    lines = programs.output("topology", *arguments, given=request).splitlines()
    seconds = {}
    for (timetable, steps), line in zip(steps_of.items(), lines):
        of_mean, *of_steps = map(float, line.split())
        seconds |= {(timetable, step): time + of_mean for step, time in zip(sorted(steps), of_steps)}
    return seconds
