"""Compares the documentation with the committed results, and tests that docs.py notices a wrong number."""

import re
import sys
import textwrap

from skewbench.analysis.tests.fixture import BUILD, ROOT, FolderTest, capture, write_file
from skewbench.jobs.dev import docs


def run_docs(*arguments):
    return capture([sys.executable, "-m", "skewbench.jobs.dev.docs", *arguments], cwd=ROOT)


class DocsTest(FolderTest):
    def assert_problem(self, text, message):
        self.assertRegex(" ".join(found for _, found in docs.problems(text)), message or "^$", text)

    def test_every_page_follows_from_the_committed_results(self):
        code, printed = run_docs("--check")
        self.assertEqual(code, 0, printed)

    def test_a_changed_result_fails_until_the_page_is_rewritten(self):
        command = "python -m json.tool results/summaries/a.json | grep mean"
        page = write_file(
            self.folder / "README.md", f"Before\n\n<!-- output of: {command} -->\n<!-- end -->\n\nAfter\n"
        )
        for value in ("81.5", "81.6"):
            write_file(self.folder / "results/summaries/a.json", f'{{"mean": {value}, "worst": 7}}')
            before = page.read_text()
            code, printed = run_docs("--root", self.folder, "--check")
            self.assertEqual((code, page.read_text()), (1, before))
            self.assertRegex(printed, "README.md:3: .*make docs")
            self.assertEqual(run_docs("--root", self.folder)[0], 0)
            self.assertRegex(
                page.read_text(), f"(?s)^Before.*{value},\n```\n\n<sub>From `build/venv/bin/python .*After\n$"
            )

    def test_commands_see_neither_own_runs_nor_the_build(self):
        for path in ("results/runs/a.json", "build/a.json"):
            write_file(self.folder / path, "1")
            text = f"<!-- output of: python -m json.tool {path} -->\nkept\n<!-- end -->\n"
            page = write_file(self.folder / "README.md", text)
            self.assertEqual((run_docs("--root", self.folder)[0], page.read_text()), (1, text))

    def test_quoted_numbers(self):
        marker = "<!-- numbers from: echo 81.5 1200; except 16 -->\n"
        self.assert_problem(
            marker + "LeNet-5 with 16 workers at `label:100`:\n81.5 % after 1,200 steps.\n\nUse 3 ranks.", None
        )
        for wrong in ("81.6", "1.5", "81", "200"):
            self.assert_problem(f"{marker}It reaches\n{wrong}.", f"does not print {wrong};")

    def test_typed_measurements_need_a_source(self):
        tables = [
            f"| a | b |\n|---|---|\n| ring | {cell} |\n"
            for cell in ("81", "**81.5**", "81.5 ± 0.2", "93 MB, 9 s", "-1e-6")
        ]
        for text in (*tables, "It loses 7.9\npoints.", "It reaches 81.5 %.", "    PASSED 4.04ms"):
            self.assert_problem(text, "without a source")
            self.assert_problem(f"<!-- constants: a paper -->\n{text}", None)
            self.assert_problem(f"<!-- constants: a paper -->\nOther text.\n\n{text}", "without a source")
        self.assert_problem("Python 3.9 suffices.\n\n| v2 | 16-byte loads |\n", None)

    def test_the_topology_tool_prints_its_examples(self):
        page = (ROOT / "comm/topology/tool.md").read_text(encoding="utf-8")
        examples = re.findall(r"\$ build/bin/topology (.*)\n((?:    .*\n)+)", page)
        self.assertTrue(examples)
        for arguments, shown in examples:
            self.assertEqual(capture([BUILD / "bin/topology", *arguments.split()]), (0, textwrap.dedent(shown)))

    def test_broken_markers(self):
        for text in ("<!-- output of: echo 1 -->\n1\n", "<!-- number from: echo 1 -->\n2\n", "<!-- end -->\n"):
            self.assert_problem(text, "marker")
