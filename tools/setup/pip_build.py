"""The build step of `pip install .`: setuptools, after make has compiled the programs.

Make reads CXX, MPICXX, DEPS, NVCC and MARCH from the environment. Nothing is installed or downloaded here.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

from setuptools import build_meta
from setuptools.command.bdist_wheel import bdist_wheel
from setuptools.command.build_py import build_py

from skewbench.paths import ROOT
from tools.setup import layout

# Folders for make, relative to ROOT. An editable package runs from the clone, and so uses the clone's programs.
EDITABLE_BUILD = "build"
WHEEL_BUILD = os.environ.get("SKEWBENCH_WHEEL_BUILD", "build-pip")  # `make install` passes its own

# The other hooks that pip calls.
get_requires_for_build_wheel = build_meta.get_requires_for_build_wheel
get_requires_for_build_editable = build_meta.get_requires_for_build_editable
prepare_metadata_for_build_wheel = build_meta.prepare_metadata_for_build_wheel
prepare_metadata_for_build_editable = build_meta.prepare_metadata_for_build_editable


def build_wheel(
    wheel_directory: str, config_settings: dict | None = None, metadata_directory: str | None = None
) -> str:
    """The hook of `pip install .`. Returns the wheel's file name."""
    compile_programs(WHEEL_BUILD)
    return build_meta.build_wheel(wheel_directory, config_settings, metadata_directory)


def build_editable(
    wheel_directory: str, config_settings: dict | None = None, metadata_directory: str | None = None
) -> str:
    """The hook of `pip install -e .`. Returns the wheel's file name."""
    compile_programs(EDITABLE_BUILD)
    return build_meta.build_editable(wheel_directory, config_settings, metadata_directory)


def compile_programs(build: str) -> None:
    """Compiles the programs into the folder `build`, or exits with an error message."""
    if not shutil.which("make"):
        sys.exit("skewbench: building needs GNU make, which is not on the PATH")
    make = ["make", "--no-print-directory", f"BUILD={build}"]
    if os.environ.get("DEPS"):  # make takes it from its command line only
        make.append(f"DEPS={os.environ['DEPS']}")
    probes = subprocess.run([*make, "missing", "V="], cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if probes.returncode:
        sys.exit(probes.returncode)  # make has printed the error

    missing = {}
    for line in probes.stdout.splitlines():
        part, label, packages = line.split("\t")
        missing[part] = (label, packages)
    programs = list(layout.PROGRAMS)
    if missing.pop("benchmark", None):
        print("skewbench: Google Benchmark is missing, so `skewbench bench kernels` is left out", file=sys.stderr)
        programs.remove("bench_kernels")
        (ROOT / build / "bin/bench_kernels").unlink(missing_ok=True)
    if missing:
        labels, all_packages = zip(*missing.values())
        sys.exit(
            f"skewbench: building needs {', '.join(labels)}; on Debian or Ubuntu run "
            f"`sudo apt-get install {' '.join(all_packages)}`, or see 'Without root' in docs/install.md"
        )

    targets = " ".join(os.path.join(build, "bin", name) for name in programs)
    if subprocess.run([*make, "in-parallel", f"TARGETS={targets}"], cwd=ROOT).returncode:
        sys.exit("skewbench: the programs do not compile; the compiler's messages are above")


class BuildPackage(build_py):
    """Adds skewbench/share/ to the modules that setuptools finds."""

    def run(self) -> None:
        if self.editable_mode:
            return
        package = Path(self.build_lib, "skewbench")
        shutil.rmtree(package, ignore_errors=True)  # an earlier build may have modules that no longer exist
        super().run()
        layout.copy_share(package / "share", ROOT / WHEEL_BUILD)


class PlatformWheel(bdist_wheel):
    """A wheel for this platform and any Python 3: it holds programs, but no extension modules."""

    def finalize_options(self) -> None:
        self.distribution.has_ext_modules = lambda: True  # setuptools has no other word for "not pure"
        super().finalize_options()

    def get_tag(self) -> tuple[str, str, str]:
        _, _, platform = super().get_tag()
        return "py3", "none", platform
