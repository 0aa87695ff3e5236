"""The Python programs start, and write the same files, regardless of the user's settings for Python, matplotlib and the locale."""

import os
import subprocess
import sys

from skewbench.analysis.tests.example_results import write_example
from skewbench.jobs.tests.run.sweep_test import JOBS, FakeDriver

ASCII_LOCALE = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"}


class UserSettingsTest(FakeDriver):
    def python(self, *arguments, **variables):
        """Runs Python, expects success without a warning, and returns the output as bytes."""
        done = subprocess.run(
            [sys.executable, *arguments], cwd=self.root, env={**self.environment, **variables}, capture_output=True
        )
        self.assertEqual((done.returncode, done.stderr.decode(errors="replace")), (0, ""), arguments)
        return done.stdout

    def test_every_script_starts_with_a_safe_path_and_foreign_modules(self):
        for name in ("jobs", "analysis", "launch", "numpy", "h5py", "matplotlib"):
            (self.root / f"{name}.py").write_text("raise ImportError('a foreign module')")
        (self.root / "build/bin/comm_bench").symlink_to("/bin/true")  # bench_comm.py passes --help on
        scripts = [path for path in JOBS.glob("*.py") if b"\nif not __package__" in path.read_bytes()]
        for line in [[JOBS / "train", "--build", "build", "--list"], *([script, "--help"] for script in scripts)]:
            with self.subTest(line[0].name):
                self.python(*line, PYTHONSAFEPATH="1", PYTHONPATH=str(self.root), MPLBACKEND="unknown", **ASCII_LOCALE)

    def test_a_report_does_not_depend_on_user_settings(self):
        for skew in ("iid", "label:100"):
            write_example(
                self.root / "my runs",
                {"workers": "2", "skew": skew, "topology": "star"},
                accuracy=[[0.1, 0.1], [0.9, 0.9]],
            )

        def report(folder, **variables):
            printed = self.python(
                "-m",
                "skewbench.analysis.report.report",
                "--runs",
                "my runs",
                "--out",
                folder,
                SKEWBENCH_BUILD="none",
                **variables,
            )
            return printed, {path.name: hash(path.read_bytes()) for path in (self.root / folder).rglob("*.*")}

        _, expected = report("plain")
        (self.root / "matplotlibrc").write_text(
            "text.usetex: True\nfont.family: serif\nsvg.image_inline: False\nbackend: qtagg\nold: 1\n"
        )
        printed, files = report(
            "für mich",
            MPLBACKEND="module://matplotlib_inline.backend_inline",
            PYTHONIOENCODING="latin-1",
            HOME=os.devnull,
            **ASCII_LOCALE,
        )
        self.assertEqual(files, expected)
        self.assertIn(b"^ a worker's bytes", printed)

    def test_a_sweep_file_from_windows_gives_the_same_command_in_an_ascii_locale(self):
        self.file.write_bytes('name = "trial"\r\nreason = "θ"\r\n[[grid]]\r\nskew = "grün"\r\n'.encode("utf-8-sig"))
        self.file.with_suffix(".rates.toml").write_bytes("# none\r\n".encode("utf-8-sig"))
        line = self.command("run", "--dry-run")[1:]
        printed = self.python(*line, **ASCII_LOCALE)
        self.assertIn("grün".encode(), printed)
        self.assertEqual(printed, self.python(*line, PYTHONUTF8="1"))
