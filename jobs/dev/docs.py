"""Regenerates the tables in the documentation from committed results, and checks the numbers in its prose: make docs

docs.md describes the markers. Prints "FILE:LINE: message" for each problem and exits with 1 if there is any.
"""

import argparse
import contextlib
import functools
import io
import os
import re
import runpy
import shlex
import signal
import subprocess
import sys
import tempfile
import warnings
from pathlib import Path

from skewbench.paths import ROOT

FOLDERS = (
    "analysis",
    "bench",
    "comm",
    "jobs",
    "kernels",
    "partitions",
    "results/campaign",
    "results/published",
    "results/summaries",
    "results/timings",
)
GENERATED = re.compile(r"^<!-- output of: (.+) -->\n(?:(?!<!--).*\n)*<!-- end -->$", re.M)
PARAGRAPH = r"((?:(?!<!--).+\n?)+)"
QUOTED = re.compile(r"^<!-- numbers from: (.+?)(?:; except (.+))? -->\n\n?" + PARAGRAPH, re.M)
CONSTANTS = re.compile(r"^<!-- constants: .+ -->\n\n?" + PARAGRAPH, re.M)
NUMBER = re.compile(r"(?<![\w.])(?<![A-Za-z]-)(?:\d{1,3}(?:,\d{3})+(?![\d.]\d)|\d+(?:\.\d+)?)")
NOT_PROSE = re.compile(r"`[^`]*`|\]\([^)]*\)|\b(?:Table|Fig\.|Figure)\s\d+|^ *\d\. ", re.M)
TABLE = re.compile(r"(?:^ *\|.*\n?)+", re.M)
UNIT = r"(?:%|(?:points?|times|x|steps|[kKMGT]?B|[mµun]?s|GFLOP|samples)\b)"
NUMERIC_CELL = re.compile(rf"\|[ *(+−-]*\d(?:[-+−±→\d.,e /*()\[\]]|to|{UNIT})*(?=\|)")
MEASUREMENT = re.compile(rf"(?<![\w.])\d+\.\d+\s?{UNIT}")


class CommandError(Exception):
    """The command of a marker failed or printed nothing."""


@contextlib.contextmanager
def committed_view(root):
    """Changes into a folder that looks like `root` without a build and without the user's own runs."""
    before = os.getcwd()
    with tempfile.TemporaryDirectory() as view:
        Path(view, "results").mkdir()
        for name in (*FOLDERS, *(path.relative_to(root) for path in root.glob("results/*.*"))):
            Path(view, name).symlink_to(root / name)
        os.chdir(view)
        try:
            yield
        finally:
            os.chdir(before)


@functools.lru_cache(maxsize=None)
def _run_module(command):
    """Runs `python -m ...` inside this process, so that all pages share the imports and the parsed CSVs."""
    sys.argv = shlex.split(command)[2:]
    printed = io.StringIO()
    printed.close = lambda: None  # a module may close its output
    with contextlib.redirect_stdout(printed), warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".*found in sys.modules")
        try:
            runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
        except (SystemExit, ImportError) as stop:
            if getattr(stop, "code", 1):
                raise CommandError(f"`{command}` failed: {stop}") from None
        finally:
            signal.signal(
                signal.SIGPIPE, signal.SIG_IGN
            )  # the module may have reset it, and `| head` must not end this process
    return printed.getvalue()


def output_of(command):
    """Returns the output of a shell command or pipeline. Raises CommandError."""
    text, rest = "", command
    if command.startswith("python -m "):
        first, _, rest = command.partition(" | ")
        text = _run_module(first)
    if rest:
        done = subprocess.run(
            rest, shell=True, input=text, stdout=subprocess.PIPE, encoding="utf-8", env={**os.environ, "LC_ALL": "C"}
        )
        text = "" if done.returncode else done.stdout
    if not text.strip():
        raise CommandError(f"`{command}` failed or printed nothing")
    return "\n".join(line.rstrip() for line in text.strip("\n").splitlines())


def generated(command):
    """Returns a whole generated block. Output that is not Markdown is fenced."""
    text = output_of(command)
    if "--markdown" not in command and not re.search(r"^\|[-:| ]+\|$", text, re.M):
        text = f"```\n{text}\n```"
    shown = re.sub("^python ", "build/venv/bin/python ", command)
    return f"<!-- output of: {command} -->\n{text}\n\n<sub>From `{shown}`</sub>\n<!-- end -->"


def numbers(text):
    """Returns the unsigned numbers of a text, without thousands separators. Digits in names such as LeNet-5 do not count."""
    return {number.replace(",", "") for number in NUMBER.findall(text)}


def problems(text):
    """Yields (offset, message) for each problem of a page. Raises CommandError."""
    for block in GENERATED.finditer(text):
        if block[0] != generated(block[1]):
            yield block.start(), f"differs from the output of `{block[1]}`; run `make docs`"
    for block in QUOTED.finditer(text):
        if absent := numbers(NOT_PROSE.sub(" ", block[3])) - numbers(output_of(block[1])) - numbers(block[2] or ""):
            yield block.start(), f"`{block[1]}` does not print {', '.join(sorted(absent))}; correct the paragraph"
    for pattern in (GENERATED, QUOTED, CONSTANTS):
        text = pattern.sub(lambda block: "\n" * len(block[0]), text)
    for found in re.finditer(r"^ {0,3}<!--", text, re.M):
        yield found.start(), "unknown or incomplete marker; see analysis/docs.md"
    typed = [found for table in TABLE.finditer(text) if (found := NUMERIC_CELL.search(text, *table.span()))]
    for found in typed or MEASUREMENT.finditer(text):
        yield (
            found.start(),
            f"'{' '.join(found[0].strip('|').split())}' looks like a measurement without a source; see analysis/docs.md",
        )


def process(page, check):
    """Rewrites a page, unless `check` is set. Returns (whether it changed, [(line, message)])."""
    before = text = page.read_text(encoding="utf-8")
    try:
        if not check and (text := GENERATED.sub(lambda block: generated(block[1]), before)) != before:
            page.write_text(text, encoding="utf-8")
        return text != before, [(text.count("\n", 0, offset) + 1, message) for offset, message in problems(text)]
    except CommandError as error:
        return text != before, [(1, str(error))]


def main(arguments=None):
    parser = argparse.ArgumentParser(prog="analysis.docs", description=__doc__.splitlines()[0])
    parser.add_argument("pages", nargs="*", type=Path, metavar="PAGE.md", help="pages to process [all]")
    parser.add_argument("--check", action="store_true", help="report stale text instead of rewriting it")
    parser.add_argument("--root", type=Path, default=ROOT, help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    if absent := [str(page) for page in options.pages if page.suffix != ".md" or not page.is_file()]:
        parser.error(f"there is no page {', '.join(absent)}")
    patterns = ("README.md", "results/*.md", *(f"{folder}/**/*.md" for folder in FOLDERS))
    pages = [page.resolve() for page in options.pages] or sorted(
        page for pattern in patterns for page in options.root.glob(pattern)
    )
    os.environ.pop("SKEWBENCH_BUILD", None)
    count = 0
    with committed_view(options.root):
        for page in pages:
            name, (changed, found) = os.path.relpath(page, options.root), process(page, options.check)
            count += len(found)
            for line in [f"{name}: rewritten"] * changed + [f"{name}:{number}: {message}" for number, message in found]:
                print(line)
    print(f"{len(pages)} pages, {count} problems")
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main())
