"""Options and click classes that several commands share."""

from __future__ import annotations

import functools
import re
import shutil
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from skewbench import Error, limits, names, paths
from skewbench.commands import option_checks
from skewbench.launch import launch

POSITIVE = click.IntRange(min=1)
JOBS = click.IntRange(1, limits.MAX_JOBS)
RANKS = click.IntRange(1, limits.MAX_RANKS)


class Group(click.Group):
    """Suggests the closest command for an unknown one, or else lists all commands. Checks a command's options."""

    def suggestions(self, ctx: click.Context) -> dict[str, str]:
        """Returns {possible input: the command to suggest for it}."""
        return {name: name for name in self.list_commands(ctx)}

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Takes no arguments as a request for help. To click, they are an error."""
        return super().parse_args(ctx, args or ["--help"])

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple:
        typed, known = args[0], self.list_commands(ctx)
        command = self.get_command(ctx, typed.lower())
        if command and not isinstance(command, click.Group) and not ctx.resilient_parsing:
            program_options = command.program_options if isinstance(command, ProgramCommand) else dict
            if mistake := option_checks.find_mistake(command, args[1:], functools.cache(program_options)):
                click.Context(command, ctx, typed.lower()).fail(mistake)
        if command or ctx.resilient_parsing:
            return super().resolve_command(ctx, args)
        suggestions = self.suggestions(ctx)
        hint = names.nearest(typed, suggestions)
        if hint:
            ctx.fail(f"No such command '{typed}'. Did you mean `{ctx.command_path} {suggestions[hint]}`?")
        ctx.fail(f"No such command '{typed}'. Choose from:\n  {', '.join(known)}")


class ProgramCommand(click.Command):
    """Passes unknown options to a program, and adds them to the help. `program` is a name in build/bin, or a path."""

    ignore_unknown_options = True

    def __init__(self, program: str | Path, **settings: Any) -> None:
        super().__init__(**settings)
        self.program = program
        self.params.append(click.Argument(["options"], nargs=-1, type=click.UNPROCESSED, metavar=""))

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        write_program_options(self.program, formatter)

    def program_options(self) -> dict[str, bool]:
        """Returns the options in the program's help, and whether it shows a value after each. Empty if it fails."""
        try:
            text = launch.output(_path(self.program), "--help")
        except Error:  # the command itself reports that
            return {}
        lines = re.findall(r"(?m)^  (-\S+)( [A-Z]+\b)?", text)
        return {name: bool(value) for spellings, value in lines for name in spellings.split(",")}


def _path(program: str | Path) -> Path:
    return program if isinstance(program, Path) else paths.program(program)


def write_program_options(program: str | Path, formatter: click.HelpFormatter) -> None:
    """Appends a program's options to a help text. `program` is a name in build/bin, or a path."""
    try:
        path = _path(program)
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
    """Rejects an invalid regular expression."""
    try:
        re.compile(pattern or "")
    except re.error as error:
        raise click.BadParameter(f"'{pattern}' is not a regular expression: {error}") from None
    return pattern


def check_figure(_context: click.Context, _option: click.Parameter, path: Path | None) -> Path | None:
    """Rejects an unsupported figure format before any work is done."""
    if path and path.suffix not in (".svg", ".pdf", ".png"):
        raise Error(f"--figure must end in .svg, .pdf or .png, not {path}")
    return path


def check_overrides(_context: click.Context, _option: click.Parameter, texts: tuple[str, ...]) -> list[str]:
    """Rejects an override without an equals sign. Returns the overrides with option names in lower case."""
    overrides = []
    for text in texts:
        option, equals, value = text.partition("=")
        if not equals:
            raise click.BadParameter(f"expected OPTION=VALUE, not '{text}'")
        overrides.append(f"{option.lower()}={value}")
    return overrides


def selection(what: str) -> Callable[[Callable], Callable]:
    """Returns a decorator that adds --only and --skip, the arguments of a names.Selection."""
    pattern: dict[str, Any] = {"default": "", "metavar": "REGEX", "callback": check_pattern}
    only = click.option("--only", help=f"Select the {what} matches.", **pattern)
    skip = click.option("--skip", help=f"Leave out the {what} matches.", **pattern)
    return lambda command: only(skip(command))


jobs = click.option(
    "--jobs", type=JOBS, metavar="N", help="Number of runs to execute in parallel. [1, or enough to use all GPUs]"
)
jobs_on_all_cores = click.option(
    "--jobs", type=JOBS, metavar="N", help="Number of runs to execute in parallel. [one per core]"
)
ranks = click.option(
    "--ranks",
    type=RANKS,
    metavar="N",
    help="MPI processes per case, at most one per worker. [from the file, else cores / jobs, or one GPU]",
)
cases = selection("cases whose case string")
columns = click.option(
    "--columns",
    default="",
    metavar="NAME,...",
    help="Print only these columns, or groups of columns, beside the labels of the rows.",
)
no_notes = click.option("--no-notes", is_flag=True, help="Leave out the notes below a table, except for warnings.")
overrides = click.option(
    "--set",
    "overrides",
    multiple=True,
    metavar="OPTION=VALUE",
    callback=check_overrides,
    help="Override an option of `skewbench train` in every case.",
)
store = click.option("--store", is_flag=True, help="Add finished runs to ./results/stored, and skip stored cases.")
dry_run = click.option("--dry-run", is_flag=True, help="Print the commands without running them.")
figure = click.option(
    "--figure",
    type=click.Path(dir_okay=False, path_type=Path),
    callback=check_figure,
    help="Write a figure to this SVG, PDF or PNG file.",
)
