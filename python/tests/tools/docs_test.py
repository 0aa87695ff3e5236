"""Compares the generated blocks of the pages with the committed results, and tests docs.py."""

import re
import subprocess
import textwrap

import pytest
from click.testing import CliRunner

from skewbench.launch import repository
from skewbench.paths import ROOT, program
from tests.fixture import write_file
from tools import docs

pytestmark = pytest.mark.git


@pytest.fixture
def clone(tmp_path):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    write_file(tmp_path / ".gitignore", "results/runs/\n")
    return tmp_path


def write_page(clone, command):
    return write_file(clone / "README.md", f"Before\n\n<!-- output of: {command} -->\nold\n<!-- end -->\n\nAfter\n")


def test_every_page_follows_from_the_committed_results():
    result = CliRunner().invoke(docs.main, ["--check"], catch_exceptions=False)
    assert result.exit_code == 0, result.output


def test_a_changed_result_fails_until_the_page_is_rewritten(clone):
    page = write_page(clone, "python -m json.tool results/summaries/a.json | grep mean")
    for value in ("81.5", "81.6"):
        write_file(clone / "results/summaries/a.json", f'{{"mean": {value}, "worst": 7}}')
        before = page.read_text()
        (problem,) = docs.update_pages(clone, [page], check=True)
        assert re.search("README.md:3: .*make docs", problem)
        assert page.read_text() == before

        assert docs.update_pages(clone, [page], check=False) == []
        assert re.search(f"(?s)^Before.*{value},\n```\n\n<sub>From `build/venv/bin/python .*After\n$", page.read_text())
        assert docs.update_pages(clone, [page], check=True) == []


def test_markdown_is_not_fenced(clone):
    page = write_page(clone, r"printf '| a |\n|---|\n'")
    docs.update_pages(clone, [page], check=False)
    assert "-->\n| a |\n|---|\n\n<sub>" in page.read_text()


def test_a_quiet_block_does_not_show_its_command(clone):
    page = write_file(clone / "README.md", "<!-- output of: echo a -->\nold\n<!-- end quietly -->\n")
    assert docs.update_pages(clone, [page], check=False) == []
    assert page.read_text() == "<!-- output of: echo a -->\n```\na\n```\n\n<!-- end quietly -->\n"


def test_notes_can_be_folded_away(clone):
    page = write_file(clone / "README.md", "<!-- output of: printf '|--|\\n\\n- a\\n- b' -->\n<!-- end folded -->\n")
    assert docs.update_pages(clone, [page], check=False) == docs.update_pages(clone, [page], check=True) == []
    assert "|--|\n\n<details><summary>Notes</summary>\n\n- a\n- b\n\n</details>\n" in page.read_text()


def test_commands_do_not_see_the_runs_of_the_user(clone):
    write_file(clone / "results/runs/a.h5", "")
    write_file(clone / "results/stored/a.csv", "")
    listing = "from skewbench.paths import WORK; print(*(path.name for path in WORK.glob('results/*')))"
    page = write_page(clone, f'ls results; python -c "{listing}"')
    assert docs.update_pages(clone, [page], check=False) == []
    assert "```\nstored\nstored\n```" in page.read_text()


@pytest.mark.parametrize("command", ["skewbench no-such-command", "true", "(echo 1; false) | cat"])
def test_a_failed_command_leaves_its_block(clone, command):
    page = write_page(clone, command)
    (problem,) = docs.update_pages(clone, [page], check=False)
    assert f"`{command}` failed" in problem
    assert "\nold\n" in page.read_text()


@pytest.mark.parametrize("marker", ["<!-- output of: echo 1 -->", "<!-- numbers from: echo 1 -->", "<!-- end -->"])
def test_a_broken_marker_is_reported(clone, marker):
    page = write_file(clone / "README.md", f"Before\n{marker}\n1\n")
    (problem,) = docs.update_pages(clone, [page], check=True)
    assert problem.endswith("README.md:2: unknown or incomplete marker")


def test_the_topology_tool_prints_its_examples():
    pages = "".join((ROOT / path).read_text(encoding="utf-8") for path in repository.files(ROOT, ".md"))
    examples = re.findall(r"\$ (?:skewbench |build/bin/)topology (.*)\n((?:    .*\n)+)", pages)
    assert examples
    for arguments, shown in examples:
        assert subprocess.check_output([program("topology"), *arguments.split()], text=True) == textwrap.dedent(shown)
