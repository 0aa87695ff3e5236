"""Tests `make install`, pip, and the installed library. Only the long tests compile the programs again."""

import os
import re
import shutil
import sys

import h5py
import pytest

from skewbench import __version__
from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch, mpi_launcher, repository
from skewbench.paths import BUILD, ROOT
from tests.fixture import write_file

TINY_SWEEP = """name = "tiny"
reason = "a test"
[[grid]]
dataset = "synthetic:8x8x1,4,400,50"
model = "mlp"
norm = "none"
workers = 2
epochs = 1
topology = "file:edges.txt"
"""
# Compiling without optimisation shortens the long tests.
QUICK_BUILD = ";".join(f"OPTIMIZE_{level}=-O0" for level in ("compute", "cold", "thin", "reference"))
PIP_INSTALL = "-m pip install --no-index --no-deps --no-build-isolation --no-compile".split()


@pytest.fixture
def revision(clone, call):
    """Makes the copy a repository, and returns its commit."""
    if not shutil.which("git"):
        pytest.skip("git is not installed")
    call("git", "init", "-q")
    call("git", "add", ".")
    call("git", "-c", "user.name=A", "-c", "user.email=a@example.org", "commit", "-qm", "Start")
    return call("git", "rev-parse", "HEAD").strip()


@pytest.fixture
def environment(clone, call, tmp_path):
    """The bin/ of a Python environment outside the copy. It borrows the packages of the one that runs the tests."""
    call("make", "venv", "PIP=no", f"PYTHON3={sys.executable}", f"BUILD={tmp_path}/outside")
    next(tmp_path.glob("outside/venv/lib/*/site-packages/skewbench.pth")).unlink()
    return tmp_path / "outside/venv/bin"


def use_elsewhere(call, command, work, revision, has_cuda=False):
    """Trains, reports and plans a Slurm job with an installed command, in the new folder `work`."""
    work.mkdir()
    (work / "edges.txt").write_text("0 1\n")
    (work / "tiny.toml").write_text(TINY_SWEEP)
    (work / "click.py").write_text("raise SystemExit('a foreign module')")

    def skewbench(arguments):
        return call(command, *arguments.split(), cwd=work, PYTHONPATH=str(work))

    assert skewbench("--version") == f"skewbench {__version__}\n"
    assert str(work) in skewbench("sweep submit tiny.toml --cluster jobs/clusters/cpu.toml --dry-run")
    on_gpus = skewbench("sweep submit tiny.toml --cluster jobs/clusters/gpu.toml --dry-run")
    assert bool(re.search("without CUDA.* install skewbench again", " ".join(on_gpus.split()))) != has_cuda
    skewbench("sweep run tiny.toml --ranks 1")
    (result,) = work.glob("results/runs/tiny/*.h5")
    with h5py.File(result) as file:
        assert read_attributes(file["environment"])["version"] == __version__
        assert read_attributes(file["environment"])["git_revision"] == revision
    assert "results/runs/tiny/report.html" in skewbench("report tiny.toml")
    assert "relaysum-table2" in skewbench("paper list")

    task_python = skewbench("--bin-dir").strip() + "/python"
    root = call(task_python, "-c", "import skewbench.paths as p; print(p.ROOT)", cwd=work)
    assert root.endswith("/site-packages/skewbench/share\n")
    assert task_python == root.strip() + "/build/bin/python"
    script = re.search(r"\S+/pytorch\.py", skewbench("bench gpu --phases pytorch --list"))[0]
    assert os.path.exists(os.path.join(root.strip(), script))


def test_make_installs_a_prefix_that_can_be_moved_and_removed(clone, call, python, tmp_path):
    shutil.copy(BUILD / "cmake_install.cmake", clone / "build")  # it installs the programs that are built already
    call("make", "--assume-old=build", "install", f"DESTDIR={clone}", "PREFIX=/staged")
    prefix = (clone / "staged").rename(clone / "prefix")
    has_cuda = bool((BUILD / "bin/.train.cuda").read_text())
    use_elsewhere(call, prefix / "bin/skewbench", tmp_path / "work", repository.state()[0], has_cuda)

    package = next(prefix.glob("libexec/skewbench/lib/*/site-packages/skewbench"))
    assert not [*package.rglob("*_test.*"), *package.rglob("tests"), *package.rglob("tools"), *package.rglob("*.cc")]
    added = prefix / "bin/another_program"
    added.touch()
    call("make", "uninstall", f"DESTDIR={clone}", "PREFIX=/prefix")
    assert [path for path in prefix.rglob("*") if not path.is_dir()] == [added]


@pytest.mark.full
def test_the_wheel_of_a_source_archive_works_without_the_clone(clone, call, environment, tmp_path):
    settings = f"{QUICK_BUILD};CMAKE_DISABLE_FIND_PACKAGE_benchmark=ON"
    build = [sys.executable, "-m", "build", "--no-isolation", "--skip-dependency-check", "--outdir", tmp_path]
    call(*build, timeout=None, SKBUILD_CMAKE_DEFINE=settings)
    shutil.rmtree(clone)
    (wheel,) = tmp_path.glob(f"skewbench-{__version__}-py3-none-linux_*.whl")
    call(environment / "python", *PIP_INSTALL, wheel, cwd=tmp_path)
    use_elsewhere(call, environment / "skewbench", tmp_path / "work", "unknown")
    said = call(environment / "skewbench", "bench", "kernels", cwd=tmp_path, fails=True)
    assert re.fullmatch(r"skewbench: Google Benchmark was missing.*\n", said)


@pytest.mark.full
def test_pip_installs_from_git(clone, call, environment, revision, tmp_path):
    call(environment / "python", *PIP_INSTALL, f"git+{clone.as_uri()}", timeout=None, SKBUILD_CMAKE_DEFINE=QUICK_BUILD)
    shutil.rmtree(clone)
    use_elsewhere(call, environment / "skewbench", tmp_path / "work", revision)


def test_pip_takes_the_compiler_of_mpi_and_names_a_missing_library(call, environment, tmp_path, monkeypatch):
    monkeypatch.delenv("CXX", raising=False)
    script = '#!/bin/sh\n[ "$1" != -dumpversion ] || exec echo 99\nexec mpicxx "$@"'
    wrapper = write_file(tmp_path / "site_mpicxx", script, executable=True)
    settings = {"SKBUILD_CMAKE_DEFINE": "CMAKE_DISABLE_FIND_PACKAGE_fmt=ON", "MPICXX": str(wrapper)}
    said = call(environment / "python", *PIP_INSTALL, ".", fails=True, **settings)
    assert f"CXX compiler: {wrapper}" in said
    assert "fmt 8 or later: sudo apt-get install libfmt-dev" in said


def test_an_editable_package_runs_from_the_clone(clone, call, environment):
    call(environment / "python", *PIP_INSTALL, "-e", ".")
    assert call(environment / "skewbench", "--bin-dir") == f"{clone}/build/bin\n"


def test_another_project_links_the_installed_library_without_hdf5(call, folder):
    call("cmake", "--install", BUILD, "--prefix", "staged")
    prefix = (folder / "staged").rename(folder / "prefix")
    assert not [path for path in prefix.rglob("*.cmake") if re.search(f"(?i)hdf5|{ROOT}/(?!.deps)", path.read_text())]

    page = (ROOT / "docs/comm_cpp.md").read_text(encoding="utf-8")
    public = re.findall(r"(?m)^\| `([\w/]+\.h)`", page)
    assert "comm/gossip/gossip.h" in public
    shutil.copy(ROOT / "comm/example/comm_example_main.cc", folder)
    write_file(folder / "headers.cc", "".join(f'#include "{name}"\n' for name in public))
    shared = "add_library(shared SHARED comm_example_main.cc headers.cc)\ntarget_link_libraries(shared skewbench::comm)"
    write_file(folder / "CMakeLists.txt", re.search(r"(?s)```cmake\n(.*?)```", page)[1] + shared)
    compiler = re.search(r"C\+\+\t.*?, (.*)", (BUILD / "stamps/found").read_text())
    call("cmake", "-B", "build", f"-DCMAKE_PREFIX_PATH={prefix}", CXX=compiler[1])
    call("cmake", "--build", "build")

    example = folder / "build/example"
    assert not re.search("hdf5|undefined symbol", call("ldd", "-r", example, "build/libshared.so"))
    output = call(*mpi_launcher.find_launcher(example).start([example], 2, bind=False), **launch.environment())
    assert "worker 1: gossip 0.500, RelaySum 0.500, QSGD 0.500" in output
