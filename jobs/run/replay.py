"""Times finished runs on any network, by replaying their timetables (comm/topology/timetable.h)."""

from __future__ import annotations

import collections
import re
import tempfile
from pathlib import Path

from skewbench import Error
from skewbench.analysis.runs.results_file import Run
from skewbench.jobs.graphs import by_delay, programs

ROUTES = ("direct", "hub")  # of exact means; their times do not depend on the order of the workers
ALONG_A_TOUR = ("ring", "chain")
TOUR_BYTES = 407_080  # of the MLP; one size for all, so that all entries sit alike
SCALED = re.compile(r"(?P<network>.+):(?P<factor>\d+(\.\d+)?)x")


def seconds_to_averaged_model(runs: list[tuple[Run, int]], network: str, workers: int, route: str) -> list[float]:
    """Returns for each (run, step) the virtual seconds up to that step, plus those of one exact mean of the models.

    Args:
        network: a value of --network. With an ending such as ":100x", messages are that many times as large.
        route: one of ROUTES.

    A ring or a chain follows a short tour of the network. Other graphs take its sites in their order.
    Raises Error if the network is invalid for that many workers, even without any runs.
    """
    on_tour = [(run, step) for run, step in runs if run.config["topology"] in ALONG_A_TOUR]
    in_order = [(run, step) for run, step in runs if run.config["topology"] not in ALONG_A_TOUR]
    with tempfile.TemporaryDirectory() as folder:
        links = Path(folder) / "links.csv"
        links.write_bytes(_links(network, workers).encode(errors="surrogateescape"))
        seconds = _replay(in_order, links, workers, route)
        if on_tour:
            reseat(links, by_delay.tour(by_delay.delays(str(links), workers, TOUR_BYTES)))
            seconds |= _replay(on_tour, links, workers, route)
    return [seconds[run.name, step] for run, step in runs]


def _links(network: str, workers: int) -> str:
    """Returns the network as the text of a file in which each worker has a site of its own."""
    scaled = SCALED.fullmatch(network)
    name, factor = (scaled["network"], float(scaled["factor"])) if scaled else (network, 1.0)
    if factor == 0:
        raise Error(f"the factor of the network {network} must be positive")
    links = programs.output("topology", "--network", name, "--workers", workers, "--links")
    return re.sub(r"(?<=,)([\d.e+]+)B/s", lambda bandwidth: f"{float(bandwidth[1]) / factor}B/s", links)


def reseat(links: Path, order: list[int]) -> None:
    """Rewrites a file from `topology --links`, so that worker k has the site that worker order[k] had."""
    # A site is called NAME/WORKER.
    links.write_bytes(re.sub(rb"/(\d+),", lambda site: b"/%d," % order.index(int(site[1])), links.read_bytes()))


def _replay(runs: list[tuple[Run, int]], links: Path, workers: int, route: str) -> dict[tuple[str, int], float]:
    """Returns {(the run's name, step): seconds}. Runs with the same timetable share one replay."""
    steps_of = collections.defaultdict(set)
    for run, step in runs:
        steps_of[run.timetable].add(step)
    request = "".join(f"{timetable}{' '.join(map(str, sorted(steps)))}\n" for timetable, steps in steps_of.items())
    arguments = ["--replay", "--network", links, "--workers", workers, "--mean-route", route]
    lines = programs.output("topology", *arguments, given=request).splitlines()
    seconds = {}
    for (timetable, steps), line in zip(steps_of.items(), lines):
        of_mean, *of_steps = map(float, line.split())
        seconds[timetable] = {step: time + of_mean for step, time in zip(sorted(steps), of_steps)}
    return {(run.name, step): seconds[run.timetable][step] for run, step in runs}
