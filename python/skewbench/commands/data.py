"""`skewbench data`: gets datasets, converts images, and splits a dataset over workers."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from pathlib import Path

import click

from skewbench import Error, paths
from skewbench.commands.shared import Group
from skewbench.data import fetch as fetching
from skewbench.launch import processors
from skewbench.launch.progress import spinner

PATH = click.Path(path_type=Path, readable=False)
MAX_OPTION_VALUE = 4095  # side of an image, or number of threads


def _spinner(text: str, has_own_bar: bool) -> contextlib.AbstractContextManager:
    """Returns a spinner, unless the work shows its own progress bar, which it does only on a terminal."""
    if has_own_bar and sys.stdout.isatty():
        return contextlib.nullcontext()
    return spinner(text)


@click.group(cls=Group)
def command() -> None:
    """Fetch, prepare or split a dataset."""


@command.command()
@click.argument("name", type=click.Choice(list(fetching.DATASETS)))
@click.option("--from", "source", type=PATH, help="Use this archive or folder instead of downloading.")
@click.option("--mirror", metavar="URL", help="Download from this Debian mirror, or this folder of CIFAR archives.")
@click.option("--into", type=PATH, help="The folder of your datasets.  [default: ~/.local/share/skewbench/datasets]")
def fetch(name: str, source: Path | None, mirror: str | None, into: Path | None) -> None:
    """Download a dataset and verify its checksums.

    --from takes any folder, tar or zip archive with the dataset's files, also those of torchvision and Keras.
    """
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # removes the unfinished folder
    dataset = fetching.DATASETS[name]
    target = (into or fetching.user_folder()) / dataset.folder
    if fetching.is_installed(dataset, target):
        click.echo(f"{name} is already in {target}")
    else:
        with _spinner(f"Fetching {name}", has_own_bar=source is None):
            fetching.install(dataset, target, source and source.expanduser(), mirror)
        click.echo(f"{name} is in {target}")
    data_option = f" --data {into}" if into else ""
    click.echo(f"Checksums verified. Train on it with --dataset {name}{data_option}")


@command.command()
@click.option("--from", "folder", type=PATH, required=True, help="The folder of the images.")
@click.option("--out", type=PATH, required=True, help="The file to write. It must not exist.")
@click.option("--size", type=int, metavar="N", required=True, help="Height and width of the model's input.")
@click.option("--resize", type=int, metavar="N", help="Height and width of the training images.  [default: --size]")
@click.option("--threads", type=int, metavar="N", help="Images to decode in parallel.  [default: all cores]")
@click.option("--grey", is_flag=True, help="Replace unreadable images with grey ones.")
def prepare(folder: Path, out: Path, size: int, resize: int | None, threads: int | None, grey: bool) -> None:
    """Convert a folder of images to one HDF5 file.

    The folder has a subfolder for each class, or the layout of ImageNet, Tiny ImageNet or ImageNet-32. Every image is
    scaled until its shorter side has --resize pixels, and its centre is kept. After an interruption, the same command
    resumes.
    """
    from skewbench.data import prepare as preparing  # loads Pillow and h5py

    resize = size if resize is None else resize
    threads = processors.pool_size() if threads is None else threads
    for name, value, minimum in (("size", size, 1), ("resize", resize, size), ("threads", threads, 1)):
        if not minimum <= value <= MAX_OPTION_VALUE:
            raise Error(f"--{name} must be between {minimum} and {MAX_OPTION_VALUE}, not {value}")
    try:
        with _spinner("Converting the images", has_own_bar=True):
            preparing.prepare(preparing.Conversion(folder, out, size, resize, threads, grey))
    except KeyboardInterrupt:
        click.echo("Interrupted. The same command resumes.", err=True)
        sys.exit(130)
    click.echo(f"Train on it with --dataset file:{out}")


@command.command(add_help_option=False, context_settings={"ignore_unknown_options": True})
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def split(arguments: tuple[str, ...]) -> None:
    """Split a dataset over workers, and show their classes."""
    if any(argument.startswith("--published") for argument in arguments):
        published_split(arguments, prog_name="skewbench data split")
    if {"-h", "--help"} & set(arguments):
        click.echo("With --published NAME, it writes a paper's split and has a --help of its own.\n")
    os.execv(paths.program("partition"), ["skewbench data split", *arguments])


@click.command(context_settings={"show_default": True})
@click.option(
    "--published",
    "name",
    metavar="NAME",
    required=True,
    help="dpa-ALPHA, relaysum-ALPHA, qgm-ALPHA, niid-dirichlet-ALPHA or niid-classes-K.",
)
@click.option("--out", type=PATH, required=True, help="The file to write. It must not exist.")
@click.option("--dataset", default="fashion_mnist", help="fashion_mnist or cifar10.")
@click.option("--data", type=PATH, help="The folder of the dataset.")
@click.option("--workers", default=16, help="The number of workers.")
@click.option("--seed", type=click.IntRange(0), metavar="N", default=0, help="DPA used 0 to 2, RelaySum 1 to 3.")
def published_split(name: str, out: Path, dataset: str, data: Path | None, workers: int, seed: int) -> None:
    """Write a paper's split as a file for --skew file:PATH."""
    from skewbench.data import published_splits  # loads NumPy and h5py

    if out.exists():
        raise Error(f"{out} already exists and will not be overwritten")
    name, dataset = name.lower(), dataset.lower()
    published_splits.write(out, name, dataset, workers, seed, data)
    click.echo(f"Train on it with --dataset {dataset} --workers {workers} --skew file:{out}")
