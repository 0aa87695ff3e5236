"""What several commands share: the options of the runner, and the passing of options to a program."""

from __future__ import annotations

import re
import shutil
import sys
import textwrap
from pathlib import Path
from typing import Any

import click

from skewbench import Error, names, paths
from skewbench.run import launch

POSITIVE = click.IntRange(min=1)


class Group(click.Group):
    """Answers an unknown command with the one that was probably meant, or else with all commands."""

    def spellings(self, ctx: click.Context) -> dict[str, str]:
        """Returns the name of each command, by what a user might type for it."""
        return {name: name for name in self.list_commands(ctx)}

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple:
        typed, known = args[0], self.list_commands(ctx)
        if self.get_command(ctx, typed.lower()) or ctx.resilient_parsing:
            return super().resolve_command(ctx, args)
        spellings = self.spellings(ctx)
        hint = names.nearest(typed, spellings)
        if hint:
            ctx.fail(f"No such command '{typed}'. Did you mean `{ctx.command_path} {spellings[hint]}`?")
        ctx.fail(f"No such command '{typed}'. Choose from:\n  {', '.join(known)}")


class ProgramCommand(click.Command):
    """Passes unknown options to a program, and adds them to the help. `program` is a name in build/bin, or a path."""

    ignore_unknown_options = True

    def __init__(self, program: str | Path, **settings: Any) -> None:
        super().__init__(**settings)
        self.program = program
        self.params.append(click.Argument(["options"], nargs=-1, type=click.UNPROCESSED, metavar=""))

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        try:
            path = self.program if isinstance(self.program, Path) else paths.program(self.program)
            _title, _, options = launch.output(path, "--help").partition("\n\n")
        except Error as error:
            formatter.write(f"\nThe other options are the program's, but {error}.\n")
            return
        options = re.sub(r"(?m)^(Options:|  (-h,--help|--version|--ranks) .*)\n", "", options)
        formatter.write(f"\nOptions of {path.name}:\n{options.rstrip()}\n")


def error_text(message: str) -> str:
    """Breaks the lines of an error between words, if stderr is a terminal. Programs get each error as one line."""
    if not sys.stderr.isatty():
        return message
    width = shutil.get_terminal_size().columns
    wrapper = textwrap.TextWrapper(width, subsequent_indent="  ", break_on_hyphens=False, break_long_words=False)
    return "\n".join(wrapper.fill(line) for line in message.split("\n"))


def check_pattern(_context: click.Context, _option: click.Parameter, pattern: str | None) -> str | None:
    """Rejects a text that is no regular expression."""
    try:
        re.compile(pattern or "")
    except re.error as error:
        raise click.BadParameter(f"'{pattern}' is not a regular expression: {error}") from None
    return pattern


def check_figure(_context: click.Context, _option: click.Parameter, path: Path | None) -> Path | None:
    """Rejects a file that is no figure, before the work that it would show."""
    if path and path.suffix not in (".svg", ".pdf", ".png"):
        raise Error(f"--figure must end in .svg, .pdf or .png, not {path}")
    return path


def check_overrides(_context: click.Context, _option: click.Parameter, texts: tuple[str, ...]) -> list[str]:
    """Rejects a text without an equals sign. Returns the texts with their options in lower case."""
    overrides = []
    for text in texts:
        option, equals, value = text.partition("=")
        if not equals:
            raise click.BadParameter(f"expected OPTION=VALUE, not '{text}'")
        overrides.append(f"{option.lower()}={value}")
    return overrides


jobs = click.option("--jobs", type=POSITIVE, default=1, metavar="N", help="Cases side by side. [1]")
jobs_on_all_cores = click.option("--jobs", type=POSITIVE, metavar="N", help="Cases side by side. [one per core]")
ranks = click.option(
    "--ranks",
    type=POSITIVE,
    metavar="N",
    help="MPI processes per case, at most its workers. [from the file, else cores / jobs, or one GPU]",
)
only = click.option(
    "--only", default="", metavar="REGEX", callback=check_pattern, help="Take the cases whose case string matches."
)
overrides = click.option(
    "--set",
    "overrides",
    multiple=True,
    metavar="OPTION=VALUE",
    callback=check_overrides,
    help="Override an option of `skewbench train` in every case.",
)
store = click.option("--store", is_flag=True, help="Add finished runs to results/stored, and skip stored cases.")
dry_run = click.option("--dry-run", is_flag=True, help="Print the launch lines, and start nothing.")
figure = click.option(
    "--figure",
    type=click.Path(dir_okay=False, path_type=Path),
    callback=check_figure,
    help="An SVG, PDF or PNG file to draw.",
)
