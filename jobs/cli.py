"""The command `skewbench`. Each subcommand is the function `command` of a module in commands/."""

from __future__ import annotations

import difflib
import importlib
import importlib.util
import os
import sys

import click

from skewbench import Error, __version__, paths

# In the order of the help. A module is imported on use, because SciPy and Matplotlib are slow to load.
COMMANDS = {
    "train": "Train one case.",
    "race": "Rank the methods by their time to an accuracy on a network.",
    "list": "List algorithms, topologies, skews, codecs and models.",
    "data": "Fetch, prepare or split a dataset.",
    "sweep": "Run a grid of cases, here or through Slurm.",
    "report": "Make the table, figures and HTML page of results.",
    "paper": "Reproduce published tables and test the papers' claims.",
    "rerun": "Train a stored run again, and compare the two.",
    "topology": "Describe and compare communication graphs.",
    "graph": "Choose a graph for a network or for a split.",
    "bench": "Measure communication, kernels and training speed.",
}


class Commands(click.Group):
    """Loads the subcommands of COMMANDS on demand."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, name: str) -> click.Command | None:
        if name not in COMMANDS:
            return None
        return importlib.import_module(f"skewbench.jobs.commands.{name}").command

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple:
        if args[0] not in COMMANDS and not ctx.resilient_parsing:
            names = self._spellings(ctx)
            nearest = difflib.get_close_matches(args[0], names, n=1)
            if nearest:
                ctx.fail(f"No such command '{args[0]}'. Did you mean `skewbench {names[nearest[0]]}`?")
        return super().resolve_command(ctx, args)

    def _spellings(self, ctx: click.Context) -> dict[str, str]:
        """Returns the full name of every command and subcommand, by what a user might type for it."""
        names = {name: name for name in COMMANDS}
        for group in COMMANDS:
            for name in getattr(self.get_command(ctx, group), "commands", ()):
                names.setdefault(name, f"{group} {name}")
                names[f"{group}-{name}"] = f"{group} {name}"
        return names

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl(list(COMMANDS.items()))


@click.group(cls=Commands, context_settings={"help_option_names": ["-h", "--help"]})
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
        sys.exit(f"skewbench: {error}")
    except OSError as error:
        sys.exit(f"skewbench: {error.filename or 'system error'}: {error.strerror or error}")
