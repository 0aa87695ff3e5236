"""Tests of `make python`, with an empty module in the place of PyTorch and packages from a local folder."""

import os
import sys
import zipfile

from skewbench.analysis.tests.fixture import ROOT, FolderTest, capture, write_file
from skewbench.jobs.setup import python_setup


class PythonSetup(FolderTest):
    prefix = "with a blank "

    def setUp(self):
        super().setUp()
        python_setup.output(sys.executable, "-m", "venv", "--without-pip", self.folder / "env")
        self.python, self.site = self.folder / "env/bin/python", python_setup.site_packages(self.folder / "env")
        self.wrapper = self.folder / "build/bin/python"
        write_file(self.site / "torch.py", "__version__ = '2.5.0'")

    def set_up(self, *options, **variables):
        return capture(
            [sys.executable, "-m", "skewbench.jobs.setup.python_setup", "--build", self.folder / "build", *options],
            cwd=ROOT,
            env={**os.environ, "PYTHONPATH": "", "PIP": "no", **variables},
        )

    def wheel(self, name, version, needs=""):
        path, info = self.folder / f"{name}-{version}-py3-none-any.whl", f"{name}-{version}.dist-info"
        with zipfile.ZipFile(path, "w") as wheel:
            wheel.writestr(f"{name}.py", f"print('{name} {version}')")
            wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{needs}")
            wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
            wheel.writestr(f"{info}/RECORD", "")
        return path

    def test_missing_packages_are_added_and_none_is_replaced(self):
        if "--python" not in capture([sys.executable, "-m", "pip", "--help"])[1]:
            self.skipTest("this pip cannot install for another interpreter")
        with zipfile.ZipFile(self.wheel("numpy", 1)) as wheel:
            wheel.extractall(self.site)
        for package in (("numpy", 2), ("pandas", 1), ("pandas", 2, "Requires-Dist: numpy>=2\n"), ("cloudpickle", 1)):
            self.wheel(*package)
        _, said = self.set_up("--python", self.python, PIP="", PIP_NO_INDEX="1", PIP_FIND_LINKS=self.folder.as_uri())
        self.set_up("--for-tests")  # keeps the choice
        for python in (self.python, self.wrapper):
            self.assertEqual(
                capture([python, "-c", "import skewbench, numpy, pandas"]), (0, "numpy 1\npandas 1\n"), said
            )

    def test_a_read_only_environment_stays_untouched_and_its_path_is_kept(self):
        write_file(self.site / "read_only.pth", "import os; os.access = lambda *_: False")  # root could write anywhere
        write_file(self.folder / "modules/of_cluster.py", "")
        self.set_up("--python", self.python, PYTHONPATH=str(self.folder / "modules"))
        self.assertFalse((self.site / "skewbench.pth").exists())
        moved = (self.folder / "build").rename(self.folder / "moved")
        self.assertEqual(capture([moved / "bin/python", "-c", "import skewbench, torch, of_cluster"]), (0, ""))

    def test_without_pytorch_only_the_tests_go_on(self):
        (self.site / "torch.py").unlink()
        for option, code, sentence in (
            (f"--python={self.python}", 1, "named 'torch'"),
            ("--python=absent", 1, "not a program"),
            ("--for-tests", 0, "skipped: PIP=no"),
        ):
            self.assertRegex("%d %s" % self.set_up(option), rf"\A{code} python: .*{sentence}.*\n\Z")
        self.assertFalse(self.wrapper.exists())
