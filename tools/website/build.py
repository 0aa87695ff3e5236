"""Builds the documentation site with Sphinx: `make site`.

Every Markdown file of the repository is a page, and docs/index.md defines the navigation. A linked source file or
folder becomes a page too. A broken link or anchor, or a page that the index lacks, fails the build.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import click

from skewbench import Error
from skewbench.launch import launch, repository
from skewbench.paths import BUILD, ROOT
from tools.website import reference

HOME = "README.md"
INDEX = "docs/index.md"
SAMPLES = "docs/explore.md"
REFERENCES = {
    "docs/reference/cli.md": reference.command_line,
    "docs/reference/python.md": reference.python_api,
    "docs/reference/algorithms.md": reference.algorithms,
}
LINK_TARGET = re.compile(r'(?:(?<=\]\()|(?<=<img src="))[^)#:"\s]+(?=[)#"])')
# Linked files with these suffixes are shown as pages. Others are images or downloads.
LANGUAGES = {
    "": "text",
    ".cc": "cpp",
    ".cu": "cuda",
    ".cuh": "cuda",
    ".h": "cpp",
    ".cmake": "cmake",
    ".py": "python",
    ".sh": "sh",
    ".toml": "toml",
    ".txt": "text",
    ".yml": "yaml",
}
UNLISTED = "---\norphan: true\nnosearch: true\n---\n"  # front matter: neither in the navigation nor in the search


def resolve(page: str, link: str) -> str:
    """Returns the target of a page's relative link, as a path from the top of the repository."""
    return os.path.normpath(os.path.join(os.path.dirname(page), link))


class SourceFolder:
    """Fills Sphinx's source folder with pages and with the files that they link to."""

    def __init__(self, root: Path, folder: Path) -> None:
        self.root = root
        self.folder = folder
        self.files = set(repository.files(root))

    def add_page(self, path: str, text: str, name: str) -> None:
        """Writes the page `name`. The links of `text` are relative to the repository's file `path`."""

        def relink(link: re.Match) -> str:
            target = self.add_target(resolve(path, link[0]))
            return os.path.relpath(target, os.path.dirname(name) or ".") if target else link[0]

        self._write(name, LINK_TARGET.sub(relink, text).encode())

    def add_target(self, path: str) -> str | None:
        """Returns the name under which a file or folder appears, or None if the repository does not have it."""
        for page in (path, os.path.normpath(f"{path}/README.md"), f"{path}/index.md"):
            if page.endswith(".md") and page in self.files:
                return page_name(page)
        name = f"source/{path.lstrip('.')}.md"  # GitHub Pages omits hidden files
        heading = f"{UNLISTED}# `{path}`\n\n"
        if path not in self.files:
            listing = self._folder_listing(path)
            if not listing:
                return None
            self.add_page(f"{path}/", heading + listing, name)
        elif Path(path).suffix in LANGUAGES:
            code = reference.code_block((self.root / path).read_text(encoding="utf-8"), LANGUAGES[Path(path).suffix])
            self._write(name, (heading + code).encode())
        else:
            name = path
            self._write(name, (self.root / path).read_bytes())
        return name

    def _folder_listing(self, folder: str) -> str:
        """Returns a Markdown list. Subfolders get no link, so that the site does not grow to the whole repository."""
        items = set()
        for path in self.files:
            if path.startswith(f"{folder}/"):
                name, slash, _ = path.removeprefix(f"{folder}/").partition("/")
                items.add(f"- `{name}/`\n" if slash else f"- [`{name}`]({name})\n")
        return "".join(sorted(items))

    def _write(self, name: str, content: bytes) -> None:
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_bytes(content)


def page_name(path: str) -> str:
    """Returns the name of a Markdown file in Sphinx's source folder."""
    return "index.md" if path == HOME else path


def navigation(index: str) -> str:
    """Returns one toctree per section of the index, with the pages that the section is the first to link to."""
    text = reference.code_block(f":hidden:\n\nOverview <self>\nAll pages <{INDEX}>", "{toctree}")
    listed = {HOME, INDEX}
    for section in re.split(r"^## ", index, flags=re.MULTILINE)[1:]:
        entries = ""
        for label, link in re.findall(r"\[([^\]]+)\]\(([^):]+\.md)\)", section):
            page = resolve(INDEX, link)
            if page not in listed:
                listed.add(page)
                entries += f"{' '.join(label.replace('`', '').split())} <{page}>\n"
        title = section.partition("\n")[0]
        text += reference.code_block(f':hidden:\n:caption: "{title}"\n\n{entries}', "{toctree}")
    return text


def add_samples(text: str, folder: Path) -> str:
    """Runs the commands of a page in `folder`, and returns the page with a link to each command's output."""

    def run(block: re.Match) -> str:
        click.echo(f"site: {block['command']}")
        words = shlex.split(block["command"])
        launch.output(sys.executable, "-m", *words, cwd=folder)
        page = words[-1] if words[-1].endswith(".html") else f"{words[-1]}/report.html"
        return f'<p><a class="button" href="../{folder.name}/{page}">Open the page</a></p>\n\n{block[0]}'

    folder.mkdir(parents=True)
    return re.sub(r"```sh\n(?P<command>skewbench .*)\n```", run, text)


def run_sphinx(source: Path, site: Path) -> None:
    """Raises Error with Sphinx's warnings, if there are any."""
    command = [sys.executable, "-m", "sphinx", "--quiet", "--no-color", "--fail-on-warning"]
    command += [f"--conf-dir={Path(__file__).parent}", f"--doctree-dir={source}/.doctrees", str(source), str(site)]
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        warnings = done.stderr.replace(f"{source}/index.md", HOME).replace(f"{source}/", "")
        raise Error("Sphinx failed:\n" + warnings.replace("any toctree", INDEX).rstrip())


def build_site(root: Path, site: Path) -> None:
    """Replaces the folder `site` with the site of the clone `root`. Raises Error."""
    shutil.rmtree(site, ignore_errors=True)
    with tempfile.TemporaryDirectory() as temporary:
        source = SourceFolder(root, Path(temporary).resolve())
        for path in repository.files(root, ".md"):
            text = (root / path).read_text(encoding="utf-8") + "\n"
            if path == HOME:
                text += navigation((root / INDEX).read_text(encoding="utf-8"))
            elif path == SAMPLES:
                text = add_samples(text, site / "samples")
            elif path in REFERENCES:
                text += REFERENCES[path]()
            source.add_page(path, text, page_name(path))
        click.echo("site: running Sphinx")
        run_sphinx(source.folder, site)


@click.command()
def main() -> None:
    """Build the documentation site into BUILD/site."""
    try:
        build_site(ROOT, BUILD / "site")
    except Error as error:
        sys.exit(f"site: {error}")
    click.echo(f"site: open {os.path.relpath(BUILD / 'site/index.html')}")


if __name__ == "__main__":
    main()
