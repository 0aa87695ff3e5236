"""Queries the compiled programs, which define the networks and the data partitions."""

from __future__ import annotations

import subprocess

from skewbench import Error, paths


def output(program: str, *arguments: object, given: str = "") -> str:
    """Returns what a program such as "topology" prints for the input `given`. Raises Error if it fails."""
    return _run(program, *arguments, given=given).stdout


def network_warnings(network: str, workers: int) -> list[str]:
    """Returns the warnings about a network, such as its unused sites. Raises Error if it does not fit the workers."""
    lines = _run("topology", "--network", network, "--workers", workers, "--links").stderr.splitlines()
    return [line.encode(errors="replace").decode() for line in lines if line.startswith("WARNING: ")]


def _run(program: str, *arguments: object, given: str = "") -> subprocess.CompletedProcess:
    command = [str(paths.program(program)), *map(str, arguments)]
    done = subprocess.run(command, input=given, capture_output=True, encoding="utf-8", errors="surrogateescape")
    if done.returncode:
        printable = done.stderr.encode(errors="replace").decode()
        lines = printable.strip().splitlines() or [f"{program} ended with exit code {done.returncode}"]
        raise Error(lines[-1].removeprefix(f"{program}: "))
    return done
