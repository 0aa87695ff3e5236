"""Runs the commands of the tutorial, and checks that the commands on all pages exist and parse."""

import re
import shlex
import subprocess
import textwrap

import click
import pytest

from skewbench import Error
from skewbench import cli as command_line
from skewbench.launch import repository
from skewbench.paths import ROOT, program
from tests.fixture import write_file
from tools import docs

PLACEHOLDER = re.compile(r"\b[A-Z]+\b|\.\.\.|\$")
SHELL_OPERATORS = ("|", ">", "&&", ";", "&")


def code_blocks(text):
    """Returns the fenced and the indented code blocks of a page, with continued lines joined."""
    pattern = r"^```\w*\n((?:.*\n)*?)```$|^\n((?:    .*\n|\n(?=    ))+)"
    blocks = re.findall(pattern, docs.BLOCK.sub("", text), re.MULTILINE)
    return [textwrap.dedent(fenced or indented).replace("\\\n", " ") for fenced, indented in blocks]


def commands_in(block, name):
    """Returns the arguments of each line that starts the program `name`."""
    commands = []
    for line in re.findall(rf"^(?:\$ )?(?:\w+=\S+ )*(?:build/bin/)?{name} (.*)", block, re.MULTILINE):
        words = shlex.split(line, comments=True)
        ends = [index for index, word in enumerate(words) if word in SHELL_OPERATORS]
        commands.append(words[: min(ends, default=None)])
    return commands


def parse(arguments):
    """Parses a command line as far as its last subcommand, and returns that one's context. Runs nothing."""
    command = command_line.skewbench
    context = click.Context(command, **command.context_settings)
    while isinstance(command, click.Group) and arguments and not arguments[0].startswith("-"):
        _, command, arguments = command.resolve_command(context, arguments)
    return command.make_context(command.name, list(arguments), parent=context)


def driver_error(options, folder):
    """Returns why the driver refuses its options, or ""."""
    for file in re.findall(r"--(?:task|algorithm)[ =]([\w/]+\.py)", " ".join(options)):
        write_file(folder / file, "")
    done = subprocess.run([program("train"), *options, "--show-case"], cwd=folder, capture_output=True, text=True)
    reads_own_file = any("file:" in option or option.endswith(".csv") for option in options)  # made earlier
    if done.returncode == 0 or (reads_own_file and re.search("missing|No such file|does not exist", done.stderr)):
        return ""
    return done.stderr.strip()


@pytest.fixture
def usage_error(tmp_path, monkeypatch):
    """Returns a function that says what is wrong with the arguments of `skewbench`, or ""."""
    monkeypatch.setattr(click.Path, "convert", lambda self, value, *_: self.coerce_path_result(value))

    def problem(arguments):
        has_placeholder = PLACEHOLDER.search(" ".join(arguments))
        try:
            context = parse(arguments)
        except click.exceptions.Exit:  # --help or --version
            return ""
        except click.BadParameter as error:
            return "" if has_placeholder else error.format_message()
        except (click.UsageError, Error) as error:
            return str(error)
        if arguments[0] == "train" and not has_placeholder:
            return driver_error(context.params["options"], tmp_path)
        return ""

    return problem


@pytest.fixture(scope="module")
def pages():
    return {path: (ROOT / path).read_text(encoding="utf-8") for path in repository.files(ROOT, ".md")}


@pytest.mark.git
def test_the_commands_of_all_pages_parse(pages, usage_error):
    problems = []
    checked_pages = set()
    for path, text in pages.items():
        for arguments in commands_in("".join(code_blocks(text)), "skewbench"):
            checked_pages.add(path)
            problem = usage_error(arguments)
            if problem:
                problems.append(f"{path}: skewbench {shlex.join(arguments)}: {problem}")
    assert not problems, "\n".join(problems)
    assert {"README.md", "docs/tutorial.md"} <= checked_pages


@pytest.mark.parametrize(
    "line, problem",
    [
        ("sweeps run a.toml", "No such command"),
        ("sweep walk FILE", "No such command"),
        ("sweep run FILE --job-count 2", "No such option"),
        ("sweep run a.toml --jobs many", "many"),
        ("train --topology rink", "rink"),
    ],
)
def test_a_wrong_command_is_noticed(usage_error, line, problem):
    (block,) = code_blocks(f"Text\n\n    skewbench \\\n        {line} | less  # a remark\n")
    (arguments,) = commands_in(block, "skewbench")
    assert problem in usage_error(arguments)


@pytest.mark.git
def test_the_make_targets_of_all_pages_exist(pages):
    targets = " ".join(re.findall(r"^([a-z][\w. -]*):", (ROOT / "Makefile").read_text(), re.MULTILINE)).split()
    named = set()
    for path, text in pages.items():
        code = "".join(code_blocks(text)) + "\n".join(re.findall(r"`(make [^`\n]*)`", text))
        for arguments in commands_in(code, "make"):
            named |= {(path, word) for word in arguments if re.fullmatch(r"[a-z][\w.-]*", word)}
    assert ("README.md", "run") in named
    missing = [f"{path}: make {target}" for path, target in sorted(named) if target not in targets]
    assert not missing, "\n".join(missing)


def test_the_code_of_the_first_pages_fits_a_terminal():
    for path in ("README.md", "docs/tutorial.md"):
        blocks = re.findall(r"(?ms)^```\w+\n(.*?)^```", (ROOT / path).read_text(encoding="utf-8"))
        assert max(map(len, "".join(blocks).splitlines())) <= 80, path


def test_the_tutorial_runs(cli, tmp_path):
    """A block that starts with "# NAME" is a file that the reader writes."""
    commands = 0
    for block in code_blocks((ROOT / "docs/tutorial.md").read_text(encoding="utf-8")):
        file = re.match(r"# (\S+\.(?:toml|py))\n", block)
        if file:
            write_file(tmp_path / file[1], block)
        for arguments in commands_in(block, "skewbench"):
            output = cli(*arguments).stdout
            assert "submit" not in arguments or "#SBATCH" in output
            commands += 1
    assert commands >= 10
