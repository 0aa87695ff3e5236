"""`skewbench bench`: the benchmarks."""

from __future__ import annotations

import functools
import re
import sys
from collections.abc import Callable
from pathlib import Path

import click

from skewbench import __version__, paths
from skewbench.bench import comm, compute, compute_report, result_kinds
from skewbench.bench.target import RESULTS, Target
from skewbench.commands.shared import POSITIVE, RANKS, Group, ProgramCommand
from skewbench.option_values import option_value

TRAIN_PARTS = ("models", "training", "memory", "start-up")
DEVICES = {"cpu": "host", "gpu": "cuda", "host": "host", "cuda": "cuda"}


def parse_counts(context: click.Context, option: click.Parameter, text: str | None) -> list[int]:
    """Returns the numbers of a list such as 2,4,8."""
    if text is None:
        return []
    if not re.fullmatch(r"[1-9]\d*(,[1-9]\d*)*", text):
        raise click.BadParameter(f"expected positive numbers, as in 2,4,8, not '{text}'")
    return [RANKS.convert(int(count), option, context) for count in text.split(",")]


def benchmark(function: Callable[..., int]) -> Callable[..., None]:
    """Adds --cluster and --dry-run. The function gets them as a Target, and returns the exit code."""

    @click.option("--cluster", metavar="FILE", help="Submit to Slurm; see jobs/clusters/cpu.toml.")
    @click.option("--dry-run", is_flag=True, help="Print the commands without running them.")
    @click.version_option(__version__, message="skewbench %(version)s", hidden=True)  # or a job would print it
    @functools.wraps(function)
    def with_target(cluster: str | None, dry_run: bool, **options: object) -> None:
        name = click.get_current_context().command.name
        assert name
        sys.exit(function(Target(name, cluster, dry_run), **options))

    return with_target


@click.group(cls=Group)
def command() -> None:
    """Measure communication, kernels and training speed.

    Each benchmark checks its results, and starts its own ranks. Results and reports go to ./results/bench/.
    """


@command.command("comm", cls=ProgramCommand, program="comm_bench")
@click.option("--quick", is_flag=True, help="Run a small subset, in a few seconds.")
@click.option(
    "--ranks", metavar="N[,N...]", callback=parse_counts, help="MPI processes. [one per core or GPU, at least 2]"
)
@click.option("--nodes", metavar="N[,N...]", callback=parse_counts, help="With --cluster. [from the cluster file]")
@benchmark
def bench_comm(target: Target, quick: bool, ranks: list[int], nodes: list[int], options: tuple[str, ...]) -> int:
    """Time gossip, RelaySum, all-reduce, codecs and links.

    \b
        skewbench bench comm --operations gossip,all_reduce --sizes 4:16M:4
        skewbench bench comm --cluster jobs/clusters/cpu.toml --nodes 1,2,4,8

    The default run times each of them over sizes, with one worker per rank unless a graph needs more. An option
    replaces one of its axes. Several rank or node counts measure scaling in one job. If the cluster file reserves GPUs,
    it times MPI and NCCL on them. `skewbench report` opens the result again.
    """
    if nodes and not target.cluster:
        raise click.UsageError("--nodes needs --cluster FILE.")
    return comm.run(target, list(options), ranks, nodes, quick)


@command.command("kernels", cls=ProgramCommand, program="bench_kernels")
@benchmark
def bench_kernels(target: Target, options: tuple[str, ...]) -> int:
    """Time each kernel on the shapes of real models.

    \b
        skewbench bench kernels --models resnet20 --batches 32 --only conv2d

    The kernels run on the host, or on a GPU that --cluster reserves. --place overrides that.
    """
    with compute_report.following(target, Path(f"{option_value(options, '--out') or target.stem}.h5")):
        return compute.kernels(target, list(options))


@command.command("train")
@click.option("--only", type=click.Choice(TRAIN_PARTS), multiple=True, help="Only this part; may be repeated.")
@click.option("--ranks", type=RANKS, default=2, metavar="N", help="MPI processes. [2]")
@click.option("--data", metavar="DIR", help="The folder of Fashion-MNIST, if not the default.")
@benchmark
def bench_train(target: Target, only: tuple[str, ...], ranks: int, data: str | None) -> int:
    """Time whole training steps, and measure memory and start-up.

    A Slurm job leaves out the start-up.
    """
    target.keeps_output = True
    with compute_report.following(target, target.output):
        return compute.training(target, list(only or TRAIN_PARTS), ranks, data)


@command.command("pytorch")
@click.argument("models", nargs=-1, metavar="[MODEL[/NORM]]...")
@click.option("--device", type=click.Choice(list(DEVICES)), help="[gpu if there is one]")
@click.option("--batch", type=POSITIVE, default=32, metavar="N", help="Samples per step. [32]")
@click.option("--repetitions", type=POSITIVE, default=15, metavar="N", help="Measurements per median. [15]")
@click.option("--no-compile", is_flag=True, help="Skip torch.compile, which needs a C++ compiler and minutes.")
@benchmark
def bench_pytorch(
    target: Target, models: tuple[str, ...], device: str | None, batch: int, repetitions: int, no_compile: bool
) -> int:
    """Compare the training step time with PyTorch's.

    \b
        skewbench bench pytorch lenet resnet20/evo_norm

    The measurements are interleaved. PyTorch is that of SKEWBENCH_PYTHON, of `make python`, or of this environment.
    """
    names = [model.lower() for model in models]
    chosen = DEVICES[device] if device else None
    target.keeps_output = True
    with compute_report.following(target, target.output):
        return compute.compare_with_pytorch(target, names, chosen, batch, repetitions, not no_compile)


@command.command("gpu", cls=ProgramCommand, program=paths.ROOT / "jobs/gpu/gpu_day")
@benchmark
def bench_gpu(target: Target, options: tuple[str, ...]) -> int:
    """Time kernels and steps on a GPU, against cuDNN and PyTorch.

    Starts gpu_day with --full --minutes 120 --phases kernels,steps,pytorch,ncu, and writes its logs and their
    report to results/bench/gpu/.
    """
    with compute_report.following(target, Path(option_value(options, "--out") or RESULTS / "gpu")):
        return compute.gpu_day(target, list(options))


@command.command("compare")
@click.argument("a", metavar="A", type=Path)
@click.argument("b", metavar="B", type=Path)
@click.option(
    "--tolerance",
    type=click.FloatRange(min=0),
    metavar="PERCENT",
    help="Fail if a row of B is slower by more than this, beyond its interval.",
)
def compare(a: Path, b: Path, tolerance: float | None) -> None:
    """Compare two results of a benchmark, row by row.

    \b
        skewbench bench compare january.h5 february.h5 --tolerance 10
        skewbench bench compare before/gpu results/bench/gpu

    It fails if no rows match. With --tolerance, it also fails if B is unfinished, if a row that A has timed was
    dropped or has no time in B, or if most of B's rows cannot be judged, for example because they are noisy.
    """
    kind, _ = result_kinds.identify([a, b]) or (result_kinds.COMM, [])  # its reader says what the files are instead
    kind.compare(a, b, tolerance)
