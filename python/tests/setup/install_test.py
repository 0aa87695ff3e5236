"""Tests of `make install` and `pip install .`, with the programs that are built already."""

import os
import re
import shlex
import shutil
from importlib import metadata

import h5py
import pytest

from skewbench import __version__
from skewbench.hdf5_file import read_attributes
from skewbench.paths import BUILD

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
# In the place of compiling, this make copies the driver and leaves the other programs empty.
MAKE = """#!/bin/sh
for last; do :; done
case $last in TARGETS=*) ;; *) exec {make} "$@" ;; esac
for program in ${{last#*=}}; do install -D /dev/null $program; done
cp {train} ${{program%/*}}
echo >${{program%/*}}/.train.cuda
"""


@pytest.fixture
def revision(clone, call):
    """Makes the copy a repository, and returns its commit."""
    if not shutil.which("git"):
        pytest.skip("git is not installed")
    call("git", "init", "-q")
    call("git", "-c", "user.name=A", "-c", "user.email=a@example.org", "commit", "-qm", "Start", "--allow-empty")
    return call("git", "rev-parse", "HEAD").strip()


@pytest.fixture
def path_for_pip(tmp_path):
    """A PATH whose make compiles nothing."""
    versions = [package.version for package in metadata.distributions(name="setuptools")]
    if not versions or int(versions[0].split(".")[0]) < 77 or not list(metadata.distributions(name="pip")):
        pytest.skip("this Python lacks pip or setuptools 77")
    make = tmp_path / "bin/make"
    make.parent.mkdir()
    make.write_text(MAKE.format(make=shlex.quote(shutil.which("make")), train=shlex.quote(str(BUILD / "bin/train"))))
    make.chmod(0o755)
    return f"{make.parent}:{os.environ['PATH']}"


@pytest.fixture
def pip_install(clone, call, python, path_for_pip):
    """Runs `pip install` without a network, into the environment of the fixture `python`."""
    next(clone.glob("build/venv/lib/*/site-packages/skewbench.pth")).unlink()
    command = [python, *"-m pip install --no-index --no-deps --no-build-isolation --no-compile".split()]
    return lambda *words, **options: call(*command, *words, PATH=path_for_pip, **options)


def use_elsewhere(call, command, work, revision):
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
    assert re.search("without CUDA.* install skewbench again", " ".join(on_gpus.split()))
    skewbench("sweep run tiny.toml --ranks 1")
    (result,) = work.glob("results/runs/tiny/*.h5")
    with h5py.File(result) as file:
        assert read_attributes(file["environment"])["version"] == __version__
        assert read_attributes(file["environment"])["git_revision"] == revision
    assert "results/runs/tiny/report.html" in skewbench("report tiny.toml")
    assert "relaysum-table2" in skewbench("paper list")

    task_python = skewbench("--bin-dir").strip() + "/python"
    root = call(task_python, "-c", "import skewbench.paths as p; print(p.ROOT)", cwd=work)
    assert task_python == root.strip() + "/build/bin/python"
    script = re.search(r"\S+/pytorch\.py", skewbench("bench gpu --phases pytorch --list"))[0]
    assert os.path.exists(os.path.join(root.strip(), script))


def test_make_installs_a_prefix_that_can_be_moved_and_removed(clone, call, python, path_for_pip, revision, tmp_path):
    call("tools/setup/install_programs.sh", clone / "staged", "build", PATH=path_for_pip)
    assert not (clone / "build-pip/bin").exists(), "the programs of build/ are reused"
    prefix = (clone / "staged").rename(clone / "prefix")
    shutil.rmtree(clone / "python")
    use_elsewhere(call, prefix / "bin/skewbench", tmp_path / "work", revision)

    added = prefix / "bin/another_program"
    added.touch()
    call("make", "uninstall", f"DESTDIR={clone}", "PREFIX=/prefix")
    assert [path for path in prefix.rglob("*") if not path.is_dir()] == [added]


def test_pip_installs_without_google_benchmark(clone, call, pip_install, revision, compiler_without, tmp_path):
    before = set((clone / "build").iterdir())
    pip_install(".", CXX=compiler_without("benchmark"))
    assert set((clone / "build").iterdir()) == before

    site = next(clone.glob("build/venv/lib/*/site-packages"))
    assert "Tag: py3-none-linux_" in next(site.glob("skewbench-*/WHEEL")).read_text()
    assert not [*site.rglob("*_test.*"), *site.rglob("tests"), *site.rglob("tools"), *site.rglob("*.cc")]
    for source in (clone / "python/skewbench").rglob("*"):
        if source.is_file() and source.suffix not in (".cc", ".md", ".pyc"):
            assert (site / source.relative_to(clone / "python")).exists(), "see package-data in pyproject.toml"
    shutil.rmtree(clone / "python")
    command = clone / "build/venv/bin/skewbench"
    use_elsewhere(call, command, tmp_path / "work", revision)
    assert re.fullmatch(r"skewbench: Google Benchmark was missing.*\n", call(command, "bench", "kernels", fails=True))


def test_pip_names_a_missing_library_in_one_line(pip_install, compiler_without):
    said = pip_install(".", CXX=compiler_without("fmt"), fails=True)
    assert re.search(r"\[1 lines? of output\]\s+skewbench: building needs fmt; .* libfmt-dev", said), said


def test_an_editable_package_runs_from_the_clone(clone, call, pip_install):
    pip_install("-e", ".")
    assert call(clone / "build/venv/bin/skewbench", "--bin-dir") == f"{clone}/build/bin\n"
    assert (clone / "build/bin/train").exists()
