"""The command `skewbench`. Each subcommand is the function `command` of a module in commands/."""

from __future__ import annotations

import importlib
import importlib.util
import os
import sys

import click

from skewbench import Error, __version__, paths
from skewbench.commands.shared import Group, error_text

# In the order of the help. A module is imported on use, because SciPy and Matplotlib are slow to load.
COMMANDS = {
    "train": "Train one case.",
    "leaderboard": "Rank the methods on any network, with your own entry.",
    "list": "List algorithms, topologies, skews, codecs and models.",
    "data": "Fetch, prepare or split a dataset.",
    "sweep": "Run a grid of cases, locally or on Slurm.",
    "report": "Create tables, figures and an HTML report from results.",
    "paper": "Reproduce published tables.",
    "rerun": "Reproduce a stored run and compare the results.",
    "topology": "Describe, compare and build communication topologies.",
    "convert": "Import a graph, latency matrix or data partition.",
    "bench": "Measure communication, kernels and training speed.",
}


class Commands(Group):
    """Loads the subcommands of COMMANDS on demand."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, name: str) -> click.Command | None:
        if name not in COMMANDS:
            return None
        return importlib.import_module(f"skewbench.commands.{name}").command

    def suggestions(self, ctx: click.Context) -> dict[str, str]:
        """Includes the commands of each group, which a user may type without the group."""
        suggestions = super().suggestions(ctx)
        for group in COMMANDS:
            for name in getattr(self.get_command(ctx, group), "commands", ()):
                suggestions.setdefault(name, f"{group} {name}")
                suggestions[f"{group}-{name}"] = f"{group} {name}"
        return suggestions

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
    """Runs the command. Invalid input ends it with an error message and exit code 1, without a traceback."""
    if importlib.util.find_spec("torch"):
        os.environ.setdefault("SKEWBENCH_PYTHON", sys.executable)  # the driver runs PyTorch tasks with it
    try:
        skewbench(prog_name="skewbench")
    except Error as error:
        sys.exit(error_text(f"skewbench: {error}"))
    except OSError as error:
        sys.exit(f"skewbench: {error.filename or 'system error'}: {error.strerror or error}")
