"""Generates the reference pages from the code, as Markdown."""

from __future__ import annotations

import itertools
import re
import sys
import textwrap

import click

from skewbench import cli, paths
from skewbench.commands.list import Entry, read_entries
from skewbench.launch import launch

ALGORITHMS = "bench/train/algorithms"
PYTHON_API = {
    "train": "function",
    "read": "function",
    "load": "function",
    "TorchTask": "class",
    "worker.Worker": "class",
    "is_replica": "data",
    "Error": "exception",
}


def code_block(text: str, language: str = "text") -> str:
    """Returns a fenced block. The text may contain shorter fences."""
    return f"``````{language}\n{text.rstrip()}\n``````\n\n"


def _escape(text: str) -> str:
    """Escapes Markdown's special characters, except in backticks."""
    return re.sub(r"(`[^`]*`)|[\\*_<|$\[]", lambda match: match[1] or f"\\{match[0]}", text)


def _command_sections(context: click.Context, level: int) -> str:
    """Returns the help of a command and of its subcommands, without the hidden ones."""
    if context.command.add_help_option:
        help_text = context.get_help()
    else:  # the command passes --help on to a program
        help_text = launch.output(sys.executable, "-m", *context.command_path.split(), "--help")
    text = f"{'#' * max(level, 2)} {context.command_path}\n\n{code_block(help_text)}"
    if isinstance(context.command, click.Group):
        for name in context.command.list_commands(context):
            command = context.command.get_command(context, name)
            if command and not command.hidden:
                text += _command_sections(click.Context(command, context, name), level + 1)
    return text


def command_line() -> str:
    """Returns the help of every command, and all options of the driver."""
    context = click.Context(cli.skewbench, info_name="skewbench", terminal_width=80, **cli.skewbench.context_settings)
    text = _command_sections(context, level=1) + "## All training options\n\n"
    driver_help = launch.output(paths.program("train"), "--help-all")
    for title, options in re.findall(r"^(\S.*):\n((?: .*\n)+)", driver_help, re.MULTILINE):
        text += f"### {title}\n\n{code_block(options)}"
    return text


def python_api() -> str:
    """Returns autodoc directives for the package's public names, and for the worker of an algorithm."""
    text = ""
    for name, kind in PYTHON_API.items():
        directive = f".. auto{kind}:: skewbench.{name}"
        text += f"## {name.rpartition('.')[2]}\n\n{code_block(directive, '{eval-rst}')}"
    return text


def _header_comment(source: str) -> str:
    """Returns the comment that opens a C++ file. Its indented lines are formulas, and keep their layout."""
    lines = (paths.ROOT / source).read_text(encoding="utf-8").splitlines()
    comment = itertools.takewhile(lambda line: line.startswith("//"), lines)
    text = ""
    for is_formula, group in itertools.groupby(comment, key=lambda line: line.startswith("//  ")):
        block = textwrap.dedent("\n".join(line.removeprefix("//") for line in group))
        text += code_block(block) if is_formula else f"{_escape(block)}\n\n"
    return text


def _algorithm_section(entry: Entry) -> str:
    source = f"{ALGORITHMS}/{entry.name}.cc"
    text = f"## {entry.name}\n\n*{_escape(entry.description)}*\n\n"
    if entry.paper:
        text += f"[Paper]({entry.paper}) · "
    text += f"[Source](../../{source})\n\n{_header_comment(source)}"
    if entry.parameters:
        text += "**Parameters**\n\n"
    for name, parameter in entry.parameters.items():
        description = f"{parameter.description} (default: {parameter.default}, in {parameter.range})"
        text += f"- `{name}`: {_escape(description)}\n"
    return text


def algorithms() -> str:
    """Returns each algorithm's description and parameters, and the comment that opens its source file."""
    return "\n".join(_algorithm_section(entry) for entry in read_entries() if entry.key == "algorithm")
