"""Tests of the Makefile and the set-up. They plan builds with `make -n`, and compile only probes."""

import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from skewbench import __version__
from skewbench.results.results_file import read_run
from tests.fixture import BUILD, write_file

pytestmark = pytest.mark.usefixtures("clone")


@pytest.fixture
def plan(call):
    """Returns the commands that make would run. A dry run accepts any command as nvcc."""
    return lambda *words: call("make", "-n", "NVCC=true", *words)


def test_help_and_plans_write_nothing(clone, call, plan):
    before = set(clone.rglob("*"))
    assert max(map(len, call("make", "help").splitlines())) <= 80
    for words in (["run"], ["test", "ONLY=x"], ["install"], ["deps"], ["compile_commands.json"], ["docs"], ["site"]):
        plan(*words)
    assert set(clone.rglob("*")) == before


def test_run_leaves_cuda_out_and_build_compiles_the_same_objects(call, plan):
    if [*Path("/dev").glob("nvidia[0-9]*"), *Path("/dev").glob("dxg")]:
        pytest.skip("this machine has a GPU")
    run, build = plan("run"), plan("build")
    assert not re.search(r"\.cu\.o|-lcud|python_setup|\bsite\b", run)
    assert ".cu.o" in build
    compiles = re.compile(r".*(?: -c |>build/stamps/compile).*")
    assert len(compiles.findall(run)) > 20
    assert set(compiles.findall(run)) <= set(compiles.findall(build))
    call("make", "NVCC=true", "build/stamps/cuda")
    assert ".cu.o" in plan("run"), "a driver that has CUDA keeps it"


@pytest.mark.cuda
def test_cuda_arch_follows_the_gpu_and_keeps_the_emulators_ptx(clone, call, path_with_gpu):
    target, kept = "build/obj/bench/throughput/peaks_cuda.cu.o", clone / "build/cuda/bench/throughput/peaks_cuda"
    make = ["make", "NVCC=nvcc", target]
    assert "CUDA_ARCH 61 is left out" in call(*make, PATH=path_with_gpu("8.9\n7.5\n6.1"))
    assert set(re.findall(r"'sm_(\d+)'", (kept / "ptxas.txt").read_text())) == {"75", "80", "89", "90"}
    assert "mma.sync" in (kept / "peaks_cuda.ptx").read_text()
    assert (kept / "peaks_cuda.sm_80.cubin").exists()
    assert "NVCC" not in call(*make, PATH=path_with_gpu("No devices were found")), "a login node keeps them"
    commands = call(*make, "-n", "CUDA_ARCH=86", PATH=path_with_gpu("7.5"))
    assert "sm_86" in commands and "sm_75" not in commands


@pytest.mark.skipif(not Path("/usr/local/cuda/bin/nvcc").exists(), reason="there is no /usr/local/cuda")
def test_nvcc_need_not_be_on_the_path(call):
    make = [shutil.which("make"), "-n", "missing", "CXX=false"]  # without a compiler, the probe ends at once
    assert re.search(r"NVCC='/\S*/nvcc'", call("env", "-u", "NVCC", *make, PATH="/usr/bin:/bin"))


def test_a_bundle_without_cuda_ignores_the_toolkit_of_the_environment(call):
    assert "--toolkit ''" in call("make", "-n", "bundle", "CAN_BUNDLE=yes", "PARALLEL_MAKE=true", CUDA_HOME="/cuda")


def test_run_ends_with_commands_that_can_be_pasted(plan):
    ending = "printf '%s" + plan("run").rpartition("printf '%s")[2]
    printed = subprocess.run(ending, shell=True, capture_output=True, text=True).stdout.splitlines()
    assert printed[-2] == '  export PATH="$PWD/build/bin:$PATH"'
    assert printed[-1].startswith("  skewbench train ")


def test_only_the_compilers_dependency_files_are_read(clone, call):
    for folder, fails in (("venv", False), ("obj", True)):
        (clone / "build" / folder).mkdir(parents=True)
        (clone / "build" / folder / "train.d").write_text("$(error read)")
        call("make", "help", fails=fails)


def test_of_the_package_only_what_serves_a_task_identifies_the_driver(plan):
    hashed = set(re.findall(r"python/skewbench/(?:\w+/)*(\w+)\.py", plan("build/obj/driver_sources.o")))
    assert {"serve", "torch_task"} <= hashed
    assert not {"__init__", "__main__", "paths", "api"} & hashed


def test_changed_flags_trigger_a_rebuild(call):
    target = "build/obj/kernels/base/processor.o"
    assert "CXX" in call("make", target)
    assert "CXX" not in call("make", target, "NVCC=", "WERROR=1")
    assert "CXX" in call("make", target, "FLAGS_compute=-O1")


def test_set_up_notices_an_edit_with_an_old_timestamp(clone, call, python):
    target, source = "build/obj/kernels/base/processor.o", clone / "base/processor.cc"
    call("make", target)
    source.write_bytes(source.read_bytes() + b"// edited\n")
    os.utime(source, (0, 0))
    call("make", "venv")
    assert "CXX" in call("make", target)


def test_the_second_make_keeps_the_objects_of_a_named_compiler(call):
    target = "build/obj/kernels/base/processor.o"
    assert "CXX" in call("make", "CXX=c++", target)
    assert "CXX" not in call("make", "CXX=c++", "in-parallel", f"TARGETS={target}")


def test_a_changed_header_compiles_again_in_a_linked_build_folder(clone, call):
    (clone / "scratch").mkdir()
    (clone / "build").symlink_to("scratch")
    target = "build/obj/kernels/device/cudnn_absent.o"
    call("make", target)
    assert "CXX" in call("make", target, "--assume-new=kernels/device/device.h")


def test_an_environment_without_pip_is_kept_and_imports_its_own_clone(clone, call, python):
    for words in ([], ["PIP=no", "PYTHON3=build/venv/bin/python"]):
        assert call("make", "tools", *words, PIP_NO_INDEX="1") == ""
        assert call(python, "-c", "import h5py, skewbench.paths as p; print(p.ROOT)") == f"{clone}\n"


def test_the_command_of_a_clone_cannot_be_shadowed(clone, call, python, tmp_path):
    call("make", "build/bin/skewbench")
    for name in ("skewbench", "pathlib", "click"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('a foreign module')")
    link = tmp_path / "link"
    link.symlink_to(clone / "build/bin/skewbench")
    assert call(link, "--version", cwd=tmp_path, PYTHONPATH=str(tmp_path)) == f"skewbench {__version__}\n"
    assert call(link, "--bin-dir") == f"{clone}/build/bin\n"


def test_comm_bench_needs_no_onednn(clone, plan):
    commands = plan("build/bin/comm_bench", "--assume-old=build/stamps/members")  # that stamp lists all sources
    assert "dnnl" not in commands
    for source in set(re.findall(r"(?<=\s)(?:kernels|comm|bench)/\S+\.cc", commands)):
        assert not re.search("#include.*dnnl", (clone / source).read_text(encoding="utf-8")), source


def test_a_switch_set_to_zero_is_off(plan):
    assert "--check" in plan("docs", "CHECK=1")
    assert not re.search("--check|sanitize", plan("docs", "CHECK=0", "SANITIZE=no"))


def test_the_database_lists_every_source_and_quotes_paths(clone, call):
    (clone / ".deps").mkdir()
    call("make", "compile_commands.json")
    entries = json.loads((clone / "compile_commands.json").read_text())
    commands = {entry["file"]: entry["command"] for entry in entries}
    assert set(commands) == {str(path.relative_to(clone)) for path in clone.rglob("*.cc")}
    assert f"{clone}/.deps/include" in shlex.split(commands["bench/train/algorithms/d_psgd.cc"])


def test_common_variables_of_the_environment_change_nothing(call):
    site = dict.fromkeys("BUILD CHECK CUDA DATA DEPS ONLY OPTIONS PREFIX REVISION SANITIZE UNITY V".split(), "/site")
    command = "make -n PARALLEL_MAKE=true run test deps docs install bit-identical clean".split()
    assert call(*command, **site) == call(*command)


def test_clean_removes_only_what_make_has_built(clone, call):
    theirs = write_file(clone / "build_notes/venv/notes.txt", "")
    assert "is not a build folder" in call("make", "clean", "BUILD=build_notes", fails=True)
    assert theirs.exists()
    kept = {write_file(clone / "mine/notes.txt", "")}
    call("make", "BUILD=mine", "mine/bin/skewbench", "mine/obj/kernels/base/processor.o")
    kept |= {write_file(clone / "mine/bin/tool", ""), clone / "mine/bin"}
    call("make", "clean", "BUILD=mine")
    assert set((clone / "mine").rglob("*")) == kept


def test_a_moved_or_copied_clone_says_what_to_run(clone, call, python):
    call("make", "build/bin/skewbench")
    copy = shutil.copytree(clone, clone.with_name("copy"), symlinks=True)
    assert "run 'make build'" in call(copy / "build/bin/skewbench", "--version", fails=True)
    moved = clone.rename(clone.with_name("moved"))
    assert "run 'make build'" in call("build/bin/skewbench", "--version", cwd=moved, fails=True)
    call("make", "venv", cwd=moved)  # a part of `make build`
    call("build/bin/skewbench", "--version", cwd=moved)


@pytest.mark.skipif(not shutil.which("git"), reason="git is not installed")
def test_a_program_of_other_sources_is_refused_and_names_no_commit(clone, call, python):
    call("make", "build/bin/skewbench")
    for name in ("train", ".train.sources"):
        shutil.copy(BUILD / "bin" / name, clone / "build/bin")
    for words in ("init", "add bench", "-c user.name=a -c user.email=a@example.org commit -m first"):
        call("git", *words.split())

    def recorded_revision(out):
        call("build/bin/train", "--dataset=quadratics", "--epochs=1steps", f"--out={out}")
        return read_run(clone / out).environment["git_revision"]

    write_file(clone / "bench/another_test.cc", "")
    call("build/bin/skewbench", "list", "algorithms")
    assert recorded_revision("a.h5") == call("git", "rev-parse", "HEAD").strip()
    write_file(clone / "bench/train/algorithms/another.cc", "")
    assert "run `make build` first" in call("build/bin/skewbench", "train", fails=True)
    assert recorded_revision("b.h5") == "unknown"
    call("make", "build/stamps/compile", "MPICXX=mpicxx.other", "MARCH=nocona")
    assert "`make build MPICXX=mpicxx.other MARCH=nocona`" in call("build/bin/skewbench", "train", fails=True)


@pytest.mark.parametrize("release, reason", [("11.8", "12.0 or later is needed"), ("12.4", "unsupported GNU version")])
def test_an_unusable_nvcc_is_left_out_with_its_reason(call, tmp_path, release, reason):
    script = (
        f'#!/bin/sh\n[ $1 != --version ] || exec echo release {release}\necho "error: unsupported GNU version"; exit 1'
    )
    nvcc = str(write_file(tmp_path / "nvcc", script, executable=True))
    assert ".cu.o" not in call("make", "-n", "programs", f"NVCC={nvcc}")
    assert reason in call("tools/setup/find_cuda.sh", "build", "--report", NVCC=nvcc)


def test_cudnn_is_found_as_a_module_and_left_out_if_too_old(clone, call, tmp_path):
    (clone / "build").mkdir()  # keeps the result of the last probe
    declarations = "#define CUDNN_MINOR 77\nint cudnnGetVersion();\n"
    header = write_file(tmp_path / "include/cudnn.h", f"#define CUDNN_MAJOR 8\n{declarations}")
    source = write_file(tmp_path / "lib/cudnn.cc", "int cudnnGetVersion() { return 0; }")
    call("c++", "-shared", "-fPIC", source, "-o", tmp_path / "lib/libcudnn.so")
    find = ["env", "NVCC=true", "tools/setup/find_cuda.sh", "build"]
    paths = {"CPATH": header.parent, "LIBRARY_PATH": source.parent, "LD_LIBRARY_PATH": source.parent}
    assert "cuDNN    8.77" in call(*find, "--report", **paths)

    make = ["make", "-n", "programs", "NVCC=true", f"CUDNN_ROOT={tmp_path}"]
    commands = call(*make)
    assert f"-isystem {header.parent}" in commands and f"-rpath,{source.parent}" in commands and "-lcudnn" in commands
    header.write_text(f"#define CUDNN_MAJOR 7\n{declarations}")
    assert "left out: version 8 or later" in call(*find, "--report", CUDNN_ROOT=tmp_path)
    commands = call(*make)
    assert ".cu.o" in commands and "-lcudnn" not in commands


def test_deps_keeps_a_sites_mpi_and_removes_a_failed_environment(call, tmp_path):
    conda = write_file(tmp_path / "conda", '#!/bin/sh\nmkdir "$4"; echo "$@" >"$0.seen"; exit 1', executable=True)

    def requested(*words):
        assert "conda failed" in call("make", "deps", f"DEPS={tmp_path}/deps", *words, MAMBA_EXE=conda, fails=True)
        assert not (tmp_path / "deps").exists()
        return set(conda.with_suffix(".seen").read_text().split())

    everything = requested("MPICXX=none")
    assert everything - requested() == {"gxx=12", "binutils", "openmpi"}
    with_cuda = requested("MPICXX=none", "CUDA=12.8", "PACKAGES=gxx=13")
    assert with_cuda - everything >= {"cuda-version=12.8", "cuda-nvcc", "gxx=13"}
    assert everything - with_cuda == {"gxx=12"}


@pytest.fixture
def cray(tmp_path):
    """Returns the environment of a site with conda, without mpirun, and with a CC that claims to be clang."""
    tools = tmp_path / "bin"
    write_file(tools / "conda", '#!/bin/sh\necho "$@"; exit 1', executable=True)
    for path in [path for folder in os.get_exec_path() for path in Path(folder).glob("*")]:
        if not path.name.startswith(("mpirun", "mpiexec", "CC")) and not os.path.lexists(tools / path.name):
            (tools / path.name).symlink_to(path)

    def load(mpi="8.1", rejects="-show"):
        header = write_file(tmp_path / mpi / "mpi.h", "inline void MPI_Finalize() {}")
        answers = (
            f"case $1 in --version) exec echo Cray clang ;; -dumpversion) exec echo 99 ;; {rejects}) exit 1 ;; esac"
        )
        write_file(tools / "CC", f'#!/bin/sh\n{answers}\nexec g++ -I{header.parent} "$@"', executable=True)
        return {"PATH": str(tools), "MAMBA_EXE": str(tools / "conda")}

    return load


def test_a_crays_wrapper_compiles_everything_and_another_mpi_behind_it_is_noticed(clone, call, cray, monkeypatch):
    for name in ("CXX", "MPICXX"):
        monkeypatch.delenv(name, raising=False)
    stamp = "build/stamps/compile"
    call("make", stamp, **cray())
    assert (clone / stamp).read_text().startswith("CC CC ")
    call("make", "--question", stamp, **cray())
    call("make", "--question", stamp, fails=True, **cray(mpi="9.0"))
    assert " CXX='CC' MPICXX='CC' " in call("make", "-n", "missing", **cray()), "set-up must probe the same compiler"
    assert "pass CXX=CC" in call("make", "build", "CXX=g++", fails=True, **cray())


def test_conda_never_replaces_an_mpi_without_mpirun_or_with_an_old_compiler(call, cray, tmp_path):
    make = ["make", "deps", f"DEPS={tmp_path}/deps", "CXX=CC", "MPICXX=CC"]
    requested = call(*make, fails=True, **cray())
    assert "installing" in requested and "openmpi" not in requested
    said = call(*make, fails=True, **cray(rejects="-std=c++20"))
    assert "cannot build with" in said and "installing" not in said


def test_setup_explains_how_to_proceed_without_root(call, compiler_without):
    said = call("make", "run", "APT=no", f"CXX={compiler_without('fmt')}", fails=True, CONDA_PREFIX="/conda/base")
    assert re.search(r"(?s)fmt: cannot find -lfmt.*/conda/base.*install.* libfmt-dev.*make deps", said)


def test_setup_for_a_containers_image_makes_no_python_environment(clone, call):
    call("tools/setup/install.sh", "build", "--system", APT="no", OPTIONAL="all_but_python", PIP_NO_INDEX="1")
    assert not (clone / "build/venv").exists()


def test_hdf5_is_found_beside_conda(clone, call):
    if not os.path.exists("/usr/bin/pkg-config") or subprocess.run(["/usr/bin/pkg-config", "hdf5"], env={}).returncode:
        pytest.skip("the system has no HDF5 that pkg-config knows")

    def flags(**variables):
        return call("tools/setup/hdf5_flags.sh", "--libs", PATH=os.defpath, PKG_CONFIG_PATH="", **variables)

    (clone / "hdf5.pc").write_text("Name: hdf5\nDescription: HDF5\nVersion: 1\nLibs: -L/conda/lib -lhdf5\n")
    assert flags(PKG_CONFIG_LIBDIR="/none") == flags()
    assert flags(PKG_CONFIG_LIBDIR=".", CONDA_PREFIX="/conda") == flags()
    assert "-Wl,-rpath,/conda/lib" in flags(PKG_CONFIG_LIBDIR=".")


def test_a_silent_step_gets_a_heartbeat_and_keeps_its_output_and_exit_code(call):
    step = "echo first; printf half; until grep -q working log; do sleep 0.1; done; echo way; exit 3"
    lines = call("sh", "-c", f"tools/setup/heartbeat.sh sh -c '{step}' >log; echo $? >>log; cat log").splitlines()
    assert re.fullmatch(r"  still working, \d+ s", lines[1])
    assert [line for line in lines if "working" not in line] == ["first", "halfway", "3"]


def test_a_logged_make_shows_one_line_and_its_errors(clone, call):
    steps = "echo '  CXX      a.cc'; echo '  LINK     a'; echo 'a.cc:1: warning: unused' >&2; exit $0"
    run = 'tools/setup/heartbeat.sh --log log sh -c "$0" "$1" 2>&1; echo $?'
    for code, errors in (("0", []), ("3", ["a.cc:1: warning: unused"])):
        progress, *rest = call("sh", "-c", run, steps, code).splitlines()
        assert progress.startswith("compiling (log: log)")
        assert rest == [*errors, code]
        assert len((clone / "log").read_text().splitlines()) == 3
