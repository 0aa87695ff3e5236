"""The command `skewbench`. Each subcommand is the function `command` of a module in commands/."""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
import os
import sys
from collections.abc import Iterator

import click

from skewbench import Error, __version__, names, paths
from skewbench.commands.shared import Group, error_text

# In the order of the help. A module is imported on use, because SciPy and Matplotlib are slow to load.
COMMANDS = {
    "train": "Train one case.",
    "race": "Show the leaderboard, on any network and with your entry.",
    "list": "List algorithms, topologies, skews, codecs and models.",
    "data": "Fetch, prepare or split a dataset.",
    "sweep": "Run a grid of cases, here or through Slurm.",
    "report": "Make the table, figures and HTML page of results.",
    "paper": "Reproduce published tables and test the papers' claims.",
    "rerun": "Train a stored run again, and compare the two.",
    "topology": "Describe and compare communication graphs.",
    "graph": "Choose a graph for a network or for a split.",
    "convert": "Convert a graph, latency matrix or partition from elsewhere.",
    "bench": "Measure communication, kernels and training speed.",
}
# {former name: current name}. The help does not list them.
ALIASES = {"race": "leaderboard"}


@contextlib.contextmanager
def _own_hints() -> Iterator[None]:
    """Replaces Click's guesses at an unknown option, which may be far off."""
    try:
        yield
    except click.NoSuchOption as error:
        parameters = error.ctx.command.get_params(error.ctx) if error.ctx else []
        options = [name for option in parameters for name in option.opts]
        hint = names.nearest(error.option_name, [name for name in options if name.startswith("--")])
        error.possibilities = [hint] if hint else None
        raise


class Commands(Group):
    """Loads the subcommands of COMMANDS on demand."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, name: str) -> click.Command | None:
        if name not in COMMANDS:
            name = ALIASES.get(name, name)
        if name not in COMMANDS:
            return None
        return importlib.import_module(f"skewbench.commands.{name}").command

    def spellings(self, ctx: click.Context) -> dict[str, str]:
        """Includes the commands of each group, which a user may type without the group."""
        spellings = super().spellings(ctx)
        for group in COMMANDS:
            for name in getattr(self.get_command(ctx, group), "commands", ()):
                spellings.setdefault(name, f"{group} {name}")
                spellings[f"{group}-{name}"] = f"{group} {name}"
        return spellings

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        with _own_hints():
            return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> object:
        with _own_hints():
            return super().invoke(ctx)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl(list(COMMANDS.items()))


@click.group(cls=Commands, context_settings={"help_option_names": ["-h", "--help"], "token_normalize_func": str.lower})
@click.version_option(__version__, message="%(prog)s %(version)s")
@click.version_option(
    str(paths.BUILD / "bin"),
    "--bin-dir",
    message="%(version)s",
    help="Show the folder of the MPI programs, for your own mpirun or srun.",
)
def skewbench() -> None:
    """Benchmarks for decentralized deep learning on skewed (non-IID) data."""


def main() -> None:
    """Runs the command. A fault that the user can mend ends it with one sentence and exit code 1."""
    if importlib.util.find_spec("torch"):
        os.environ.setdefault("SKEWBENCH_PYTHON", sys.executable)  # the driver runs PyTorch tasks with it
    try:
        skewbench(prog_name="skewbench")
    except Error as error:
        sys.exit(error_text(f"skewbench: {error}"))
    except OSError as error:
        sys.exit(f"skewbench: {error.filename or 'system error'}: {error.strerror or error}")
