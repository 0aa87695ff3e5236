"""Regenerates the generated blocks of the pages: `make docs`.

A block lies between the lines `<!-- output of: COMMAND -->` and `<!-- end -->`. COMMAND is a shell pipeline.
The page shows it below the output, unless the last line is `<!-- end quietly -->`.
With `<!-- end folded -->`, the notes below each table are folded away.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import click

from skewbench import Error
from skewbench.launch import processors, repository
from skewbench.paths import ROOT

BLOCK = re.compile(
    r"^<!-- output of: (?P<command>.+) -->\n(?:(?!<!--).*\n)*<!-- end(?P<style> quietly| folded|) -->$", re.MULTILINE
)
MARKDOWN_TABLE = re.compile(r"^\|[-:| ]+\|$", re.MULTILINE)
NOTES = re.compile(r"(?:^- .*\n)*^- .*", re.MULTILINE)
# Both names mean this interpreter, whatever PATH holds.
SHELL_PREAMBLE = f"""set -o pipefail
python() {{ command {shlex.quote(sys.executable)} "$@"; }}
skewbench() {{ python -m skewbench "$@"; }}
"""


def link_repository(root: Path, view: Path) -> None:
    """Fills the empty folder `view` with links to `root`. Leaves out what git ignores, such as results/runs."""
    (view / "results").mkdir()
    entries = set()
    for path in repository.files(root):
        depth = 2 if path.startswith("results/") else 1
        entries.add(Path(*Path(path).parts[:depth]))
    for entry in entries:
        (view / entry).symlink_to(root / entry)


def command_output(command: str, view: Path) -> str:
    """Runs a command in the folder `view`. Raises Error if it fails or prints nothing."""
    variables = {"COLUMNS": "120", "LC_ALL": "C", "PYTHONUTF8": "1", "FORCE_COLOR": ""}
    done = subprocess.run(
        ["bash", "-c", SHELL_PREAMBLE + command],
        cwd=view,
        env={**os.environ, **variables},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
    )
    if done.returncode != 0 or not done.stdout.strip():
        last_line = done.stderr.strip().rpartition("\n")[2]
        raise Error(f"`{command}` failed: {last_line or 'no output'}")
    return "\n".join(line.rstrip() for line in done.stdout.strip("\n").splitlines())


def generate_block(command: str, view: Path, style: str) -> str:
    """Returns a whole block with its markers. Output that is not Markdown is fenced."""
    text = command_output(command, view)
    if "markdown" not in command and not MARKDOWN_TABLE.search(text):
        text = f"```\n{text}\n```"
    if style == " folded":
        text = NOTES.sub(r"<details><summary>Notes</summary>\n\n\g<0>\n\n</details>", text)
    if style == " quietly":
        return f"<!-- output of: {command} -->\n{text}\n\n<!-- end quietly -->"
    shown = re.sub("^python ", "build/venv/bin/python ", command)
    return f"<!-- output of: {command} -->\n{text}\n\n<sub>From `{shown}`</sub>\n<!-- end{style} -->"


def update_page(page: Path, view: Path, check: bool) -> list[str]:
    """Rewrites the stale blocks of a page, or with `check` only reports them. Returns the problems."""
    name = os.path.relpath(page)
    text = page.read_text(encoding="utf-8")
    problems = []

    def report(offset: int, message: object) -> None:
        line = text.count("\n", 0, offset) + 1
        problems.append(f"{name}:{line}: {message}")

    def regenerate(block: re.Match) -> str:
        try:
            generated = generate_block(block["command"], view, block["style"])
        except Error as error:
            report(block.start(), error)
            return block[0]
        if check and generated != block[0]:
            report(block.start(), f"differs from the output of `{block['command']}`; run `make docs`")
        return generated

    updated = BLOCK.sub(regenerate, text)
    without_blocks = BLOCK.sub(lambda block: " " * len(block[0]), text)
    for marker in re.finditer(r"^<!--", without_blocks, re.MULTILINE):
        report(marker.start(), "unknown or incomplete marker")
    if updated != text and not check:
        page.write_text(updated, encoding="utf-8")
        click.echo(f"{name}: rewritten")
    return problems


def update_pages(root: Path, pages: list[Path], check: bool) -> list[str]:
    """Updates pages in parallel. Their commands see the files of `root`, but none of the user's own runs."""
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(processors.cores()) as pool:
        view = Path(folder).resolve()
        link_repository(root, view)
        problems_by_page = pool.map(lambda page: update_page(page, view, check), pages)
        return [problem for problems in problems_by_page for problem in problems]


@click.command()
@click.argument("pages", nargs=-1, type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option("--check", is_flag=True, help="Report stale blocks instead of rewriting them.")
def main(pages: tuple[Path, ...], check: bool) -> None:
    """Regenerate the generated blocks of PAGES, or of all pages."""
    chosen = list(pages) or [ROOT / path for path in repository.files(ROOT, ".md")]
    click.echo("docs: running the commands of the pages")
    problems = update_pages(ROOT, chosen, check)
    click.echo("\n".join([*problems, f"{len(chosen)} pages, {len(problems)} problems"]))
    sys.exit(1 if problems else 0)


if __name__ == "__main__":
    main()
