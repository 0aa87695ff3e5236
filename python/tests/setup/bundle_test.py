"""Unpacks the archive of `make bundle` into a root that has only glibc and sh, and uses it there."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import h5py
import pytest

from skewbench.hdf5_file import read_attributes
from skewbench.paths import BUILD, ROOT
from tests.fixture import capture, write_file
from tools.bundle import pack
from tools.testing import HAS_CUDA

ARCHIVE = BUILD / "skewbench.tar.xz"
UNSHARE = ["unshare", "--mount", *["--map-root-user"] * (os.geteuid() != 0)]
ENTER = """mount --rbind /proc "$0/proc" && mount --rbind /sys "$0/sys" || exit
for name in null zero urandom; do : >"$0/dev/$name"; mount --bind /dev/$name "$0/dev/$name"; done
exec env -i PATH=/bin "$(PATH=$PATH:/usr/sbin command -v chroot)" "$0" /bin/sh -ec "cd '/a folder/skewbench'; $1" """


@pytest.mark.full
@pytest.mark.skipif(not ARCHIVE.exists(), reason="`make test-full` packs the bundle, given Open MPI")
class BundleTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if not shutil.which("unshare") or capture([*UNSHARE, "true"])[0]:
            raise unittest.SkipTest("this user may not create a mount namespace")
        temporary = tempfile.TemporaryDirectory()
        cls.addClassCleanup(temporary.cleanup)
        cls.root = Path(temporary.name)
        for name in ("proc", "sys", "dev/shm", "tmp", "a folder"):
            (cls.root / name).mkdir(parents=True)
        subprocess.run(["tar", "-xf", ARCHIVE, "-C", cls.root / "a folder"], check=True)
        cls.bundle = cls.root / "a folder/skewbench"
        shell_libraries = pack.linked_libraries(["/bin/sh"])
        glibc = [shell_libraries["libc.so.6"].with_name(path.name) for path in (cls.bundle / "lib/glibc").iterdir()]
        for path in map(Path, ("/bin/sh", "/lib64/ld-linux-x86-64.so.2", *shell_libraries.values(), *glibc)):
            write_file(cls.root / path.relative_to("/"), path.read_bytes(), executable=True)
        cls.libm = cls.root / shell_libraries["libc.so.6"].with_name("libm.so.6").relative_to("/")

    def inside(self, script):
        code, text = capture([*UNSHARE, "sh", "-c", ENTER, self.root, script])
        self.assertEqual(code, 0, f"{script}\n{text}")
        return text

    def train_as_the_readme_says(self):
        self.assertIn("2 ranks", self.inside(re.search(r"bin/mpirun .*", (self.bundle / "README.md").read_text())[0]))
        with h5py.File(self.bundle / "first.h5") as file:
            self.assertLess(file["loss"][-1].mean(), file["loss"][0].mean())
            self.assertIn(
                (self.bundle / "libexec/bin/revision").read_text().split()[0], str(read_attributes(file["environment"]))
            )
        (self.bundle / "first.h5").unlink()

    def test_size(self):
        self.assertLessEqual(ARCHIVE.stat().st_size, 58e6)

    def test_every_program_starts(self):
        for name in pack.PROGRAMS:
            self.inside(f"LD_BIND_NOW=1 bin/{name} --help")
        for folder in ("base", "bench", "comm", "kernels", "partitions"):
            for source in (ROOT / folder).rglob("*_test.cc"):
                tests = "gpu/tests" if "_cuda_" in source.name else "tests"
                if HAS_CUDA or tests == "tests":
                    self.inside(f"LD_BIND_NOW=1 {tests}/{source.relative_to(ROOT).with_suffix('')} --gtest_list_tests")

    def test_two_ranks_train(self):
        self.train_as_the_readme_says()

    def test_gpu_day_says_that_there_is_no_device(self):
        text = self.inside("./gpu_day --minutes 9 --out day")
        self.assertIn("there is no CUDA device", text.splitlines()[-1])
        self.assertRegex(text, r"libraries: .*/lib/compiler\n")
        self.assertNotIn("not found", text)

    def test_gpu_day_runs_its_phases_with_the_tools_of_the_bundle(self):
        probe = self.bundle / "bin/bench_kernels"
        self.addCleanup(probe.write_text, probe.read_text())
        probe.write_text("#!/bin/sh\n")  # pretends that there is a device
        text = self.inside("! ./gpu_day --only 'sgd_cuda|bench_kernels' --out pretended")
        self.assertRegex(text, r"\ntests +FAILED .*\nkernels +PASSED")
        self.assertNotIn("not found", text)

    def test_an_old_glibc_is_replaced(self):
        self.addCleanup(self.libm.write_bytes, self.libm.read_bytes())
        self.libm.write_bytes(self.libm.read_bytes().replace(b"GLIBC_2.29", b"GLIBC_2.00"))
        self.assertRegex(self.inside("./gpu_day --out old"), r"libraries: .*/lib/glibc\n")
        self.assertIn("conv2d", self.inside("cd bin; ./bench_kernels --list --models lenet"))
        self.train_as_the_readme_says()

    def test_python_provides_cudnn_and_does_not_see_our_libraries(self):
        (self.root / "site/nvidia/cudnn/lib").mkdir(parents=True)
        script = "import os; print(os.environ['SKEWBENCH_LIBRARIES'], repr(os.environ['LD_LIBRARY_PATH']))"
        _, text = capture(
            [self.bundle / "bin" / "mpirun", "-np", "1", self.bundle / "bin" / "python", "-c", script],
            env={"PATH": os.environ["PATH"], "PYTHONPATH": str(self.root / "site")},
        )
        self.assertRegex(text, r"/site/nvidia/cudnn/lib.* ''\n")

    def test_the_comparison_with_pytorch_has_its_modules(self):
        self.assertTrue((self.bundle / "python/skewbench/bench/pytorch_steps.py").exists())
        _, text = capture(
            [
                sys.executable,
                "-S",
                "python/skewbench/bench/pytorch.py",
                "bin/bench_train",
                "cuda",
                "32",
                "1",
                "lenet",
            ],
            cwd=self.bundle,
            env={"PATH": os.environ["PATH"], "CUDA_VISIBLE_DEVICES": ""},
        )
        self.assertRegex(text, "no CUDA device|without CUDA")
