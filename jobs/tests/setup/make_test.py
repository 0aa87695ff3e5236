"""Tests of the Makefile, the set-up and the installed command. They plan builds with `make -n` and compile only probes."""

import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import h5py

from skewbench.analysis.tests.fixture import BUILD, ROOT, FolderTest, capture, write_file

PROGRAMS = [
    Path(path).name
    for path in ("bin/train", "bin/topology", "bin/partition", "bin/prepare", "bin/comm_bench", "bin/bench_kernels")
]
VERSION = re.search(r'kVersion = "(.*)"', (ROOT / "kernels/base/version.h").read_text())[1]
NOT_INHERITED = re.compile(r"MAKE|MFLAGS|SKEWBENCH_BUILD|(BUILD|ONLY|NVCC|DEPS|DATA|SANITIZE|UNITY|V|CI|PYTHONPATH)$")


class InAFolder(FolderTest):
    prefix = "with a blank "

    def call(self, *command, fails=False, cwd=None, **variables):
        environment = {name: value for name, value in os.environ.items() if not NOT_INHERITED.match(name)} | variables
        code, output = capture(command, cwd=cwd or self.folder, env=environment)
        self.assertEqual(code != 0, fails, output)
        return output


class Make(InAFolder):
    def setUp(self):
        super().setUp()
        shutil.copy(ROOT / "Makefile", self.folder)
        for name in ("analysis", "bench", "comm", "jobs", "kernels", "partitions"):
            shutil.copytree(ROOT / name, self.folder / name, ignore=shutil.ignore_patterns("__pycache__"))

    def plan(self, *words):
        return self.call("make", "-n", "NVCC=true", *words)  # a dry run accepts any command as nvcc

    def test_help_and_plans_write_nothing(self):
        before = set(self.folder.rglob("*"))
        self.assertLessEqual(max(map(len, self.call("make", "help").splitlines())), 80)
        for words in (["run"], ["test", "ONLY=x"], ["install"], ["deps"], ["compile_commands.json"], ["report"]):
            self.plan(*words)
        self.assertEqual(set(self.folder.rglob("*")), before)

    def test_run_leaves_cuda_out_and_build_compiles_the_same_objects(self):
        if [*Path("/dev").glob("nvidia[0-9]*"), *Path("/dev").glob("dxg")]:
            self.skipTest("this machine has a GPU")
        run, build = self.plan("run"), self.plan("build")
        self.assertNotRegex(run, r"\.cu\.o|-lcud")
        self.assertRegex(build, r"\.cu\.o")
        compiled = [set(re.findall(r".*(?: -c |>build/stamps/compile).*", plan)) for plan in (run, build)]
        self.assertGreater(len(compiled[0]), 20)
        self.assertEqual(compiled[0] - compiled[1], set())
        self.call("make", "NVCC=true", "build/stamps/cuda")
        self.assertRegex(self.plan("run"), r"\.cu\.o", "a driver that has CUDA keeps it")

    def test_benchmarks_and_tests_pause_the_campaign(self):
        for target in ["test", *re.findall(r"^  (bench-\S+)", self.call("make", "help"), re.MULTILINE)]:
            self.assertIn("jobs.idle ", self.plan(target, "PARALLEL_MAKE=:"), target)

    def test_dependencies_of_the_campaigns_worktrees_are_not_read(self):
        (self.folder / "build/campaign").mkdir(parents=True)
        (self.folder / "build/campaign/train.d").write_text("$(error read)")
        self.plan("help")

    def test_changed_flags_trigger_a_rebuild(self):
        target = "build/obj/kernels/base/processor.o"
        self.assertIn("CXX", self.call("make", target))
        self.assertNotIn("CXX", self.call("make", target, "NVCC=", "WERROR=1"))
        self.assertIn("CXX", self.call("make", target, "COMPUTE=-O1"))

    def test_a_changed_header_compiles_again_in_a_linked_build_folder(self):
        (self.folder / "scratch").mkdir()
        (self.folder / "build").symlink_to("scratch")
        target = "build/obj/kernels/device/cudnn_absent.o"
        self.call("make", target)
        self.assertIn("CXX", self.call("make", target, "--assume-new=kernels/device/device.h"))

    def test_an_environment_without_pip_is_kept(self):
        self.call("make", "venv", "PIP=no", f"PYTHON3={BUILD}/venv/bin/python")
        for words in ([], ["PIP=no", "PYTHON3=build/venv/bin/python"]):
            self.assertEqual(self.call("make", "venv", *words, PIP_NO_INDEX="1"), "")
            self.call("build/venv/bin/python", "-c", "import h5py")

    def test_comm_bench_needs_no_onednn(self):
        plan = self.plan("build/bin/comm_bench", "--assume-old=build/stamps/members")  # that stamp lists all sources
        self.assertNotIn("dnnl", plan)
        for source in set(re.findall(r"(?<=\s)(?:kernels|comm|bench)/\S+\.cc", plan)):
            self.assertNotRegex((ROOT / source).read_text(encoding="utf-8"), "#include.*dnnl", source)

    def test_a_switch_set_to_zero_is_off(self):
        slurm = ["slurm", "SWEEP=jobs/sweeps/first.toml", "CLUSTER=jobs/clusters/cpu.toml"]
        self.assertIn("--dry-run", self.plan(*slurm, "DRY_RUN=1"))
        self.assertNotRegex(self.plan(*slurm, "DRY_RUN=0", "SANITIZE=no"), "--dry-run|sanitize")

    def test_the_database_lists_every_source_and_quotes_paths(self):
        (self.folder / ".deps").mkdir()
        self.call("make", "compile_commands.json")
        commands = {
            entry["file"]: entry["command"] for entry in json.loads((self.folder / "compile_commands.json").read_text())
        }
        self.assertEqual(set(commands), {str(path.relative_to(self.folder)) for path in self.folder.rglob("*.cc")})
        self.assertIn(f"{self.folder}/.deps/include", shlex.split(commands["bench/train/algorithms/d_psgd.cc"]))

    def test_deps_with_a_prefix_names_the_variable(self):
        (self.folder / "jobs/setup/sources.txt").write_text("# nothing to build\n")
        self.assertRegex(self.call("make", "deps", "PREFIX=libraries"), r"DEPS=.*/libraries to every make\n$")

    def test_setup_explains_how_to_proceed_without_root(self):
        compiler = self.folder / "jobs/lacks_fmt"
        write_file(
            compiler,
            '#!/bin/sh\ncase "$*" in *-lfmt*) echo "cannot find -lfmt"; exit 1 ;; esac\nexec c++ "$@"\n',
            executable=True,
        )
        said = self.call("make", "run", "APT=no", "CXX=jobs/lacks_fmt", fails=True, CONDA_PREFIX="/conda/base")
        self.assertRegex(
            said, r"(?s)fmt: cannot find -lfmt.*/conda/base.*install.* libfmt-dev.*make deps ONLY='[^']*fmt"
        )

    def test_hdf5_is_found_beside_conda(self):
        if (
            not os.path.exists("/usr/bin/pkg-config")
            or subprocess.run(["/usr/bin/pkg-config", "hdf5"], env={}).returncode
        ):
            self.skipTest("the system has no HDF5 that pkg-config knows")
        flags = lambda **variables: self.call(
            "jobs/setup/hdf5_flags.sh", "--libs", PATH=os.defpath, PKG_CONFIG_PATH="", **variables
        )
        (self.folder / "hdf5.pc").write_text("Name: hdf5\nDescription: HDF5\nVersion: 1\nLibs: -L/conda/lib -lhdf5\n")
        self.assertEqual(flags(PKG_CONFIG_LIBDIR="/none"), flags())
        self.assertEqual(flags(PKG_CONFIG_LIBDIR=".", CONDA_PREFIX="/conda"), flags())
        self.assertIn("-Wl,-rpath,/conda/lib", flags(PKG_CONFIG_LIBDIR="."))


class Install(InAFolder):
    def test_a_moved_prefix_trains_and_reports_and_is_removed(self):
        self.call("jobs/setup/install_programs.sh", self.folder / "staged", BUILD, *PROGRAMS, cwd=ROOT)
        prefix = (self.folder / "staged").rename(self.folder / "prefix")
        command = prefix / "bin" / "skewbench"
        for words in ([], *([name] for name in PROGRAMS)):
            self.assertEqual(self.call(command, *words, "--version"), f"skewbench {VERSION}\n")

        (self.folder / "edges.txt").write_text("0 1\n")
        (self.folder / "tiny.toml").write_text(
            'name = "tiny"\nreason = "a test"\n[[grid]]\ndataset = "synthetic:8x8x1,4,400,50"\n'
            'model = "mlp"\nnorm = "none"\nworkers = 2\nepochs = 1\ntopology = "file:edges.txt"\n'
        )
        self.call(command, "sweep", "SWEEP=tiny.toml")
        (result,) = self.folder.glob("results/runs/tiny/*.h5")
        with h5py.File(result) as file:
            self.assertEqual(file["environment"].attrs["version"], VERSION)
        self.assertIn(
            "results/runs/tiny/report.html",
            self.call(command, "report", "METRIC=worst", "SWEEP=tiny.toml", PYTHONSAFEPATH="1"),
        )
        (self.folder / "argparse.py").write_text("raise SystemExit(1)")
        self.assertIn("relaysum-table2", self.call(command, "tables"))
        self.assertIn(
            f"--chdir='{self.folder}'",
            self.call(command, "slurm", "jobs/sweeps/first.toml", "jobs/clusters/cpu.toml", "--dry-run"),
        )

        added = prefix / "libexec/skewbench/build/share/datasets/added"
        added.touch()
        self.call("make", "uninstall", f"DESTDIR={self.folder}", "PREFIX=/prefix", cwd=ROOT)
        self.assertEqual([path for path in prefix.rglob("*") if not path.is_dir()], [added])
