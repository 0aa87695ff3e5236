"""Checks that a change keeps results bit-identical: `make bit-identical REVISION=main`.

Runs ten cases with two drivers. Every dataset of their results must be bit-identical, except for measured times.
Simulated time is also ignored if the other revision predates the latency fix.
"""

from __future__ import annotations

import os
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

import click
import h5py

from skewbench import Error
from skewbench.launch import launch, mpi_launcher, processors
from skewbench.paths import BUILD, ROOT
from skewbench.results.run import CLOCK as RECORDED_CLOCK
from skewbench.results.run import has_old_clock

DRIVERS = {"host": "bin/train", "cuda": "cuda_on_cpu/bin/train"}  # below a build folder
CLOCK = f"recorded/{RECORDED_CLOCK}"
COMMON_OPTIONS = (
    "--dataset synthetic:12x12x3,4,96,8 --skew dirichlet:1 --batch 3 --lr 0.01 "
    "--epochs 3steps --eval-every 3steps --trajectory"
)


@dataclass(frozen=True)
class Example:
    """A short training run for both drivers."""

    ranks: int
    algorithm: str
    model: str
    options: str


EXAMPLES = [
    Example(1, "d_psgd", "lenet", "--norm none --workers 3 --augment mirror+crop:2"),
    Example(2, "relaysgd", "lenet5", "--norm group --workers 4 --topology binary_tree --drop 0.2"),
    Example(2, "qg_dsgdm_n", "resnet20", "--norm evo_norm_first --workers 2 --topology chain"),
    Example(3, "gradient_tracking", "lenet5", "--norm batch --workers 4 --running-stats mixed --pixels 0..1"),
    Example(1, "all_reduce_sgd", "alexnet", "--norm none --workers 2 --topology complete --optimizer adam"),
    Example(2, "sgp", "mlp", "--workers 4 --topology exponential_one_peer"),
    Example(2, "choco", "mlp", "--workers 4 --codec top_k"),
    Example(1, "fedavg:every=3", "lenet5", "--norm batch_renorm --workers 3 --topology complete"),
    Example(3, "dgc", "logistic", "--workers 3 --topology complete"),
    Example(2, "splitnn", "lenet5", "--norm batch --running-stats frozen --workers 3 --topology star"),
]


def run(*command: object) -> str:
    """Returns the output of a command. Ends the program with its message if the command fails."""
    try:
        return launch.output(*command, cwd=ROOT, env=launch.environment()).strip()
    except Error as error:
        raise click.ClickException(str(error)) from None


def build_revision(revision: str, devices: list[str]) -> Path:
    """Builds the drivers of a revision in a git worktree, and returns its build folder."""
    commit = run("git", "rev-parse", "--short=12", "--verify", f"{revision}^{{commit}}")
    worktree = BUILD / "bit_identical" / commit
    if not worktree.exists():
        run("git", "worktree", "add", "--force", "--detach", worktree, commit)
    click.echo(f"building {commit}")
    arguments = [f"build/{DRIVERS[device]}" for device in devices]
    if "cuda" not in devices:
        arguments.append("NVCC=")
    run("make", "-C", worktree, f"-j{processors.cores()}", "BUILD=build", *arguments)
    return worktree / "build"


def train(build: Path, device: str, example: Example) -> dict[str, bytes]:
    """Returns the bytes of each result dataset, except outdated simulated time. Any revision's driver will do."""
    driver = build / DRIVERS[device]
    options = f"--device {device} --algorithm {example.algorithm} --model {example.model} {example.options}"
    with tempfile.TemporaryDirectory() as folder:
        result = Path(folder, "run.h5")
        command = [driver, *COMMON_OPTIONS.split(), *options.split(), "--out", result]
        run(*mpi_launcher.find_launcher(driver).start(command, example.ranks, bind=False))
        with h5py.File(result) as file:
            names: list[str] = []
            file.visit(names.append)
            datasets = [name for name in names if isinstance(file[name], h5py.Dataset)]
            if has_old_clock(file["config"].attrs):
                datasets = [name for name in datasets if name != CLOCK]
            return {name: file[name][()].tobytes() for name in datasets if not name.startswith("seconds_")}


def compare(other_build: Path, device: str, example: Example) -> bool:
    """Prints and returns whether both drivers give bit-identical results."""
    before = train(other_build, device, example)
    after = train(BUILD, device, example)
    remark = ""
    if CLOCK not in before:
        del after[CLOCK]
        remark = ", ignoring simulated time"
    different = sorted(name for name in before | after if before.get(name) != after.get(name))
    verdict = f"DIFFERENT: {', '.join(different)}" if different else f"{len(before)} datasets bit-identical"
    click.echo(f"{device:<6}{example.algorithm:<19}{example.model:<10}ranks {example.ranks}  {verdict}{remark}")
    return not different


@click.command()
@click.argument("revision")
@click.option("--cuda", is_flag=True, help="Also compare the CUDA kernels, translated for the CPU.")
def main(revision: str, cuda: bool) -> None:
    """Compare ten runs with those of REVISION, which is a git revision or its build folder."""
    os.environ.setdefault("SKEWBENCH_CUDA_CHECKS", "0")  # the tests check memory accesses; here that only costs time
    devices = ["host", "cuda"] if cuda else ["host"]
    other_build = Path(revision).resolve()
    if not (other_build / DRIVERS["host"]).exists():
        other_build = build_revision(revision, devices)
    same = [compare(other_build, device, example) for device in devices for example in EXAMPLES]
    if not all(same):
        sys.exit(f"bit_identical: {same.count(False)} cases differ")


if __name__ == "__main__":
    main()
