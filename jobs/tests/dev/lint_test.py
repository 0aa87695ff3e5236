"""Tests each rule of lint.py with a file that violates it and one that does not."""

import subprocess
import sys
from pathlib import Path

from skewbench.analysis.tests.fixture import FolderTest, capture, write_file
from skewbench.jobs.dev import lint

HOME = "/home/somebody/data"
UNFINISHED = "TODO"


class RuleTest(FolderTest):
    def violations(self, path, text):
        file = write_file(self.folder / path, text)
        readme = file.parent / "README.md"
        readme.write_text("A folder.\n")
        return lint.lint(self.folder, {path, str(readme.relative_to(self.folder))})

    def assert_broken(self, path, text, line, message):
        found, _ = self.violations(path, text)
        self.assertEqual(len(found), 1, found)
        self.assertRegex(found[0], f"^{path}:{line}: .*{message}")

    def assert_clean(self, path, text):
        self.assertEqual(self.violations(path, text)[0], [])

    def test_include_rules(self):
        allowed = [
            ("kernels/conv2d/conv2d_host.cc", "kernels/base/error.h"),
            ("kernels/conv2d/conv2d_host.cc", "kernels/conv2d/conv2d.h"),
            ("comm/gossip/gossip.cc", "comm/exchange/exchange.h"),
            ("comm/gossip/gossip.cc", "comm/topology/topology.h"),  # through the exchange
            ("comm/gossip/gossip.cc", "kernels/mix/mix.h"),
            ("comm/exchange/exchange.cc", "mpi.h"),
            ("bench/train/algorithms/d_psgd.cc", "comm/gossip/gossip.h"),
            ("bench/train/train_main.cc", "bench/train/settings/options.h"),
            ("bench/train/train_main.cc", "partitions/split.h"),
        ]
        forbidden = [
            ("kernels/base/error.cc", "kernels/mix/mix.h"),
            ("kernels/conv2d/conv2d_host.cc", "kernels/mix/mix.h"),
            ("kernels/conv2d/conv2d_host.cc", "mpi.h"),
            ("comm/topology/topology.cc", "comm/exchange/exchange.h"),
            ("comm/topology/topology.cc", "mpi.h"),
            ("comm/codec/codec.cc", "mpi.h"),
            ("comm/codec/codec.cc", "comm/exchange/exchange.h"),
            ("comm/gossip/gossip.cc", "comm/relaysum/relaysum.h"),
            ("comm/gossip/gossip.cc", "partitions/split.h"),
            ("comm/gossip/gossip_test.cc", "bench/train/context.h"),
            ("partitions/split.cc", "comm/topology/topology.h"),
            ("partitions/split.cc", "mpi.h"),
        ]
        for path, header in allowed:
            with self.subTest(path=path, header=header):
                self.assert_clean(path, f'#include "{header}"\n')
        for path, header in forbidden:
            with self.subTest(path=path, header=header):
                self.assert_broken(path, f"#include <vector>\n#include <{header}>\n", 2, "must not include")
        self.assert_broken("comm/gossip/gossip.cc", '#include "gossip.h"\n', 1, "relative to the top")

    def test_import_rules(self):
        self.assert_clean("jobs/a.py", "from analysis import b\n")
        for line in ("import jobs", "from jobs import a", "from jobs.a import f", "def f(): import jobs.a"):
            self.assert_broken("analysis/b_test.py", line, 1, "must not import jobs")
        self.assert_clean("bench/python/a_test.py", "import analysis, skewbench\n")
        self.assert_broken("bench/python/a.py", "import analysis\n", 1, "must not import analysis")
        self.assert_broken("jobs/c.py", "import skewbench\n", 1, "must not import skewbench")
        self.assert_broken("jobs/c.py", "sys.path.insert(0, '..')\n", 1, "import path")
        self.assert_clean("jobs/a.py", "from jobs import c\n")
        self.assert_clean("jobs/c.py", "def f():\n    from jobs.a import g\n")
        self.assertRegex(lint.lint(self.folder, {"jobs/a.py", "jobs/c.py"})[0][0], "import cycle: .*jobs.c")

    def test_names(self):
        self.assert_broken("kernels/mix/Mix.cc", "", 1, "snake_case")
        self.assert_broken("kernels/mix/mix_fast.cc", "", 1, "'fast'")
        self.assert_broken("kernels/mix/mix.cc", "int a;\nvoid mix_new(int);\n", 2, "mix_new")
        self.assert_broken("kernels/mix/mix.h", "struct FinalMix {};\n", 1, "FinalMix")
        self.assert_broken("jobs/run.py", "def opt_run():\n    pass\n", 1, "opt_run")
        self.assert_clean(
            "kernels/mix/mix.cc",
            "auto p = new (place) int;  // a new_thing(x)\nstruct Breakfast final {};\nfinalize(p);\n",
        )

    def test_places(self):
        self.assert_broken("kernels/mix/mix.py", "", 1, "Python belongs")
        self.assert_broken("tools/README.md", "words\n", 1, "tools does not belong")
        found, _ = lint.lint(Path("/nowhere"), set())
        self.assertEqual(found, [])
        (self.folder / "Makefile").write_text("")
        self.assertEqual(lint.lint(self.folder, {"Makefile"})[0], ["README.md:1: is missing; every folder needs one"])

    def test_text(self):
        self.assert_broken("jobs/run.py", f"a = 1\nb = '{HOME}'\n", 2, "machine-specific path")
        self.assert_broken("results/rows.csv", f"1,{HOME}\n", 1, "machine-specific path")
        self.assert_broken("comm/gossip/gossip.cc", "int a; \n", 1, "trailing whitespace")
        self.assert_broken("comm/gossip/gossip.cc", "\tint a;\n", 1, "a tab")
        self.assert_broken("jobs/run.py", f"# {UNFINISHED}: later\n", 1, "marks unfinished work")
        self.assert_clean("jobs/run.py", f"a = 'https://example.org/home'\nb = 'analysis{HOME}'\n")

    def test_lengths(self):
        self.assert_broken("jobs/run.py", "a = 1\n" * 501, 501, "501 lines")
        found, warnings = self.violations("jobs/run.py", "a = 1\n" * 301)
        self.assertEqual((found, len(warnings)), ([], 1))
        self.assertEqual(self.violations("jobs/run.py", "a = 1\n" * 300), ([], []))

    def test_an_mpi_test_names_its_ranks(self):
        self.assert_broken("comm/gossip/gossip_mpi_test.cc", "int a;\n", 1, "ranks")
        self.assert_clean("comm/gossip/gossip_mpi_test.cc", "// ranks: 1 2 3\nint a;\n")


class ProgramTest(FolderTest):
    def test_untracked_files_are_checked_unless_ignored(self):
        subprocess.run(["git", "init", "-q", self.folder], check=True)
        (self.folder / "README.md").write_text("A project.\n")
        (self.folder / ".gitignore").write_text("build/\n")
        (self.folder / "build").mkdir()
        (self.folder / "build/x.py").write_text("\t\n")
        command = [sys.executable, lint.__file__, "--root", self.folder]
        self.assertEqual(capture(command), (0, "2 files, 0 violations\n"))
        (self.folder / "notes.md").write_text("words \n")
        code, output = capture(command)
        self.assertEqual(code, 1)
        self.assertIn("notes.md:1: trailing whitespace", output)
