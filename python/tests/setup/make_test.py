"""Tests of the Makefile, the set-up and CMake. They compile only probes and single files."""

import os
import re
import shutil

import pytest

from skewbench import __version__
from skewbench.results.results_file import read_run
from tests.fixture import BUILD, write_file

pytestmark = pytest.mark.usefixtures("clone")
SMALL_TARGET = "build/processor_check"


@pytest.fixture
def commands(call):
    """Returns the commands that build a target of CMake."""
    return lambda target: call("ninja", "-C", "build", "-t", "commands", target)


def test_help_and_plans_write_nothing(clone, call):
    before = set(clone.rglob("*"))
    assert max(map(len, call("make", "help").splitlines())) <= 80
    call("make", "-n", "run", "test", "install", "deps", "bundle", "site")
    assert set(clone.rglob("*")) == before


def test_common_variables_of_the_environment_change_nothing(call):
    site = dict.fromkeys("BUILD CHECK CUDA DATA DEPS ONLY OPTIONS PREFIX REVISION SANITIZE UNITY V".split(), "/site")
    command = "make -n run test deps docs install bit-identical clean".split()
    assert call(*command, **site) == call(*command)


@pytest.mark.cuda
def test_cuda_follows_the_gpu_and_changes_no_other_object(clone, call, commands, path_with_gpu):
    call("make", SMALL_TARGET)
    without = {line for line in commands("train").splitlines() if " -c " in line}
    assert "dnnl" not in commands("comm_bench")

    make = ["make", "NVCC=nvcc", "build/throughput_device"]
    assert "61 is left out" in call(*make, PATH=path_with_gpu("8.9\n7.5\n6.1"))
    assert len(without) > 20 and without < set(commands("train").splitlines())
    kept = clone / "build/cuda/bench/throughput/peaks_cuda"
    assert set(re.findall(r"'sm_(\d+)'", (kept / "ptxas.txt").read_text())) == {"75", "80", "89", "90"}
    assert "mma.sync" in (kept / "peaks_cuda.ptx").read_text()
    call("make", "NVCC=nvcc", "MARCH=x86-64", SMALL_TARGET, PATH=path_with_gpu("No devices were found"))
    assert "sm_75" in commands("train"), "a login node keeps them"
    call("make", "NVCC=nvcc", "CUDA_ARCH=86", SMALL_TARGET, PATH=path_with_gpu("7.5"))
    assert "sm_86" in commands("train") and "sm_75" not in commands("train")

    write_file(clone / "cudnn/include/cudnn_version.h", "#define CUDNN_MAJOR 8\n#define CUDNN_MINOR 77\n")
    write_file(clone / "cudnn/lib/libcudnn.so", "")
    assert re.search(r"cuDNN +8\.77", call("make", "NVCC=nvcc", f"CUDNN_ROOT={clone}/cudnn", SMALL_TARGET))


@pytest.mark.cuda
def test_nvcc_gets_an_older_compiler_if_it_rejects_ours(call, commands, tmp_path):
    real = (BUILD / "stamps/cuda").read_text().strip()
    host = re.search(r"NVCC_HOST:\w+=(.*)", (BUILD / "CMakeCache.txt").read_text())[1]
    older = write_file(tmp_path / "old/g++-14", f'#!/bin/sh\nexec {host} "$@"', executable=True)
    script = (
        f'#!/bin/sh\ncase "$*" in *-ccbin*g++-14*) ;; *-ccbin*) echo error: too new; exit 1; esac\nexec {real} "$@"'
    )
    make = ["make", SMALL_TARGET, f"NVCC={write_file(tmp_path / 'nvcc', script, executable=True)}"]
    call(*make, PATH=f"{older.parent}:{os.environ['PATH']}")
    assert f"-ccbin={older}" in commands("train")
    assert "too new" in " ".join(call(*make, f"CUDAHOSTCXX={host}").split())


@pytest.mark.parametrize("release, reason", [("11.8", "12.0 or later is needed"), ("12.4", "unsupported GNU version")])
def test_an_unusable_nvcc_is_left_out_with_its_reason(call, commands, tmp_path, release, reason):
    script = (
        f'#!/bin/sh\n[ $1 != --version ] || exec echo release {release}\necho "error: unsupported GNU version"; exit 1'
    )
    nvcc = write_file(tmp_path / "nvcc", script, executable=True)
    assert reason in " ".join(call("make", SMALL_TARGET, f"NVCC={nvcc}").split())
    assert ".cu.o" not in commands("train")


def test_other_settings_compile_again_and_clean_keeps_foreign_files(clone, call):
    theirs = write_file(clone / "build_notes/venv/notes.txt", "")
    assert "is not a build folder" in call("make", "clean", "BUILD=build_notes", fails=True)
    assert theirs.exists()
    kept = {write_file(clone / "mine/notes.txt", "")}
    make = ["make", "BUILD=mine", "mine/processor_check"]
    assert "Building" in call(*make)
    assert "Building" not in call(*make, "SANITIZE=no")
    assert "Building" in call(*make, LIBRARY_PATH="/another/module/lib")
    kept |= {write_file(clone / "mine/bin/tool", ""), clone / "mine/bin"}
    kept_elsewhere = write_file(clone / "elsewhere/mine/tests", "")
    call("make", "clean", "BUILD=mine", CDPATH=f"{clone}/elsewhere")
    assert kept_elsewhere.exists()
    assert set((clone / "mine").rglob("*")) == kept


def test_every_build_checks_the_sources_whatever_their_timestamps(clone, call):
    def build(**options):
        output = call("cmake", "--build", "build", "--target", "checksums", **options)
        return output, (clone / "build/stamps/driver_sources.cc").read_text()

    def edit(name, comment):
        with open(clone / name, "a") as file:
            file.write(f"{comment} edited\n")

    call("make", SMALL_TARGET)
    versions = [build()[1]]
    assert "python/skewbench/pytorch/serve.py" in versions[0]
    assert not re.search(
        r"_test\.cc|paths\.py|bench/comm|emulator|version\.h\\", versions[0].replace("dnnl_version", "")
    )
    for name, comment in (("base/names.h", "//"), ("CMakeLists.txt", "#"), ("tools/cmake/flags.cmake", "#")):
        edit(name, comment)
        versions.append(build()[1])
    assert len(set(versions)) == 4

    edit("base/processor.cc", "//")
    os.utime(clone / "base/processor.cc", (0, 0))
    assert "Building" in call("make", SMALL_TARGET)
    edit("base/names.h", "//")
    os.utime(clone / "base/names.h", (0, 0))
    assert "Build again: base/names.h" in build(fails=True)[0]
    build()


def test_an_environment_without_pip_is_kept_and_imports_its_own_clone(clone, call, python):
    for words in ([], ["PIP=no", "PYTHON3=build/venv/bin/python"]):
        assert call("make", "tools", *words, PIP_NO_INDEX="1") == ""
        assert call(python, "-c", "import h5py, skewbench.paths as p; print(p.ROOT)") == f"{clone}\n"


def test_the_command_of_a_clone_cannot_be_shadowed(clone, call, python, tmp_path):
    for name in ("skewbench", "pathlib", "click"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('a foreign module')")
    link = tmp_path / "link"
    link.symlink_to(clone / "build/bin/skewbench")
    assert call(link, "--version", cwd=tmp_path, PYTHONPATH=str(tmp_path)) == f"skewbench {__version__}\n"
    assert call(link, "--bin-dir") == f"{clone}/build/bin\n"


def test_a_moved_or_copied_clone_says_what_to_run(clone, call, python):
    copy = shutil.copytree(clone, clone.with_name("copy"), symlinks=True)
    assert "run 'make build'" in call(copy / "build/bin/skewbench", "--version", fails=True)
    moved = clone.rename(clone.with_name("moved"))
    assert "run 'make build'" in call("build/bin/skewbench", "--version", cwd=moved, fails=True)
    call("make", "venv", cwd=moved)  # a part of `make build`
    call("build/bin/skewbench", "--version", cwd=moved)


@pytest.mark.skipif(not shutil.which("git"), reason="git is not installed")
def test_a_program_of_other_sources_is_refused_and_names_no_commit(clone, call, python):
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
    write_file(clone / "build/CMakeCache.txt", "MARCH:STRING=nocona\nMPICXX:STRING=mpicxx.other\n")
    assert "`make build MPICXX=mpicxx.other MARCH=nocona`" in call("build/bin/skewbench", "train", fails=True)


def test_deps_keeps_a_sites_mpi_and_removes_a_failed_environment(call, tmp_path):
    conda = write_file(tmp_path / "conda", '#!/bin/sh\nmkdir "$4"; echo "$@" >"$0.seen"; exit 1', executable=True)

    def requested(*words):
        assert "conda failed" in call("make", "deps", f"DEPS={tmp_path}/deps", *words, MAMBA_EXE=conda, fails=True)
        assert not (tmp_path / "deps").exists()
        return set(conda.with_suffix(".seen").read_text().split())

    everything = requested("MPICXX=none")
    assert everything - requested() == {"gxx=16", "binutils", "openmpi"}
    assert everything ^ requested("MPICXX=none", "PACKAGES=gxx=17") == {"gxx=16", "gxx=17"}


def test_deps_keeps_cuda_apart_from_the_compiler(call, tmp_path):
    conda = write_file(tmp_path / "conda", '#!/bin/sh\nmkdir -p "$4"; echo "$@" >"$4/seen"', executable=True)
    call("make", "deps", f"DEPS={tmp_path}/deps", "MPICXX=none", "CUDA=12.8", "PACKAGES=cudnn=8", MAMBA_EXE=conda)
    main, cuda = (set((tmp_path / folder / "seen").read_text().split()) for folder in ("deps", "deps/envs/cuda"))
    assert "gxx=16" in main - cuda
    assert cuda - main >= {"cuda-version=12.8", "cuda-nvcc", "cudnn=8", "nccl"}


@pytest.fixture
def old_compiler(tmp_path):
    """Returns a g++ with the <version> of g++ 15. Its folder also hides any g++-16."""
    write_file(tmp_path / "old/g++-16", "#!/bin/sh\nexit 127", executable=True)
    write_file(tmp_path / "old/version", "#define _GLIBCXX_RELEASE 15\n")
    script = f'#!/bin/sh\n[ "$1" != -dumpversion ] || exec echo 15\nexec {shutil.which("g++")} -I{tmp_path}/old "$@"'
    return write_file(tmp_path / "old/g++", script, executable=True)


def test_an_old_compiler_is_refused_or_replaced(clone, call, old_compiler, tmp_path):
    make = ["make", SMALL_TARGET, "APT=no"]
    assert "is not g++ 16" in call(*make, f"CXX={old_compiler}", fails=True)
    assert "there is no CXX=g++-61" in call(*make, "CXX=g++-61", fails=True)
    assert "needs g++ 16" in call("cmake", "-B", "plain", CXX=old_compiler, fails=True)
    (tmp_path / "deps/conda-meta").mkdir(parents=True)
    (tmp_path / "deps/bin").symlink_to(old_compiler.parent)
    assert "older than 16" in call(*make, f"DEPS={tmp_path}/deps", fails=True)

    conda = write_file(tmp_path / "conda", '#!/bin/sh\necho "$@" >"$0.seen"; exit 1', executable=True)
    old_system = {"PATH": f"{old_compiler.parent}:{os.environ['PATH']}", "MAMBA_EXE": conda, "CONDA": "yes"}
    call(*make, "MPICXX=none", cwd=clone.rename(tmp_path / "no_blank"), **old_system, fails=True)
    assert "gxx=16" in conda.with_suffix(".seen").read_text().split()


def test_gcc_16_is_found_beside_an_old_default(call, commands, old_compiler):
    later = write_file(old_compiler.with_name("g++-16"), f'#!/bin/sh\nexec {shutil.which("g++")} "$@"', executable=True)
    wrapper = write_file(
        later.with_name("mpicxx"), f'#!/bin/sh\nexec {shutil.which("mpicxx")} -I{later.parent} "$@"', executable=True
    )
    call("make", SMALL_TARGET, "APT=no", f"MPICXX={wrapper}", PATH=f"{later.parent}:{os.environ['PATH']}")
    assert f"{later} " in commands("train")


def test_setup_explains_how_to_proceed_without_root(call):
    said = call("make", "run", "APT=no", "CMAKE_OPTIONS=-DCMAKE_DISABLE_FIND_PACKAGE_fmt=ON", fails=True)
    assert re.search(r"(?s)Missing:\n  fmt 8 or later\n.*install.* libfmt-dev.*make deps", said)


def test_an_active_conda_environment_does_not_replace_the_systems_libraries(clone, call, commands, tmp_path):
    for name in ("bin/conda", "include/hdf5.h", "lib/libhdf5.so", "lib/cmake/fmt/fmt-config.cmake"):
        write_file(tmp_path / "conda" / name, "")
    write_file(tmp_path / "conda/lib/cmake/fmt/fmt-config-version.cmake", "set(PACKAGE_VERSION_COMPATIBLE ON)")
    path, for_pkg_config = f"{tmp_path}/conda/bin:{os.environ['PATH']}", f"{tmp_path}/conda/lib/pkgconfig"
    call("make", SMALL_TARGET, CONDA_PREFIX=f"{tmp_path}/conda", PATH=path, PKG_CONFIG_PATH=for_pkg_config)
    assert f"{tmp_path}/conda" not in commands("train")


@pytest.mark.full
def test_an_old_cmake_is_replaced_without_root(clone, call, tmp_path):
    write_file(tmp_path / "old/cmake", "#!/bin/sh\necho cmake version 3.22.1", executable=True)
    assert "Building" in call("make", SMALL_TARGET, "APT=no", PATH=f"{tmp_path}/old:{os.environ['PATH']}")
    assert f"CMAKE_COMMAND:INTERNAL={clone}/build/cmake/" in (clone / "build/CMakeCache.txt").read_text()
