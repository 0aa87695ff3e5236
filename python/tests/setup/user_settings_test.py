"""The command starts, and writes the same files, whatever the user has set for Python, Matplotlib and the locale."""

import os
import re
import resource
import subprocess
import sys

import pytest

from skewbench import user_sources
from skewbench.cli import COMMANDS
from skewbench.launch import processors
from tests.fixture import write_file
from tests.results.example_results import write_example

ASCII_LOCALE = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"}


@pytest.fixture
def skewbench(tmp_path):
    """Runs the command in tmp_path, expects success without a warning, and returns the output as bytes."""

    def run(*arguments, **variables):
        environment = {**os.environ, **variables}
        command = [sys.executable, "-m", "skewbench", *arguments]
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, timeout=200)
        complaints = re.sub(r"(?m)^[A-Z][\w ]+: \d+ s\n", "", done.stderr.decode(errors="replace"))  # not progress
        assert (done.returncode, complaints) == (0, "")
        return done.stdout

    return run


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_starts_among_foreign_modules(skewbench, tmp_path, name):
    (tmp_path / "cluster").mkdir()
    for module in ("tools", "tests", "analysis", "click", "rich", "numpy", "h5py", "matplotlib", "argparse"):
        for folder in (tmp_path, tmp_path / "cluster"):
            (folder / f"{module}.py").write_text("raise ImportError('a foreign module')")
    path = f"{tmp_path}/cluster:{os.environ['PYTHONPATH']}"
    assert skewbench(name, "--help", PYTHONPATH=path, MPLBACKEND="unknown", **ASCII_LOCALE)


@pytest.mark.parametrize("layout", ["module", "package", "namespace package"])
def test_user_modules_may_have_the_names_of_our_folders(tmp_path, layout):
    modules = ["tools", "tests", "examples"] if layout == "module" else ["tools.docs", "tests.fixture", "examples.gpt"]
    files = [write_file(tmp_path / f"{module.replace('.', '/')}.py", "") for module in modules]
    if layout == "package":
        files += [write_file(file.with_name("__init__.py"), "") for file in files]
    script = f"""
from skewbench.user_sources import ImportedModules
import {", ".join(modules)}
print(*(source.word() for source in ImportedModules("task", "task.py").sources()))
"""
    recorded = subprocess.check_output([sys.executable, "-Bc", script], cwd=tmp_path, text=True)
    assert set(map(str, files)) <= {source.path for source in user_sources.parse(recorded)}


def test_a_report_does_not_depend_on_user_settings(skewbench, tmp_path):
    for skew in ("iid", "label:100"):
        options = {"workers": "2", "skew": skew, "topology": "star"}
        write_example(tmp_path / "my runs", options, accuracy=[[0.1, 0.1], [0.9, 0.9]])

    def report(folder, **variables):
        printed = skewbench("report", "my runs", "--out", folder, SKEWBENCH_BUILD="none", **variables)
        return printed, {path.name: hash(path.read_bytes()) for path in (tmp_path / folder).rglob("*.*")}

    _, expected = report("plain")
    (tmp_path / "matplotlibrc").write_text(
        "text.usetex: True\nfont.family: serif\nsvg.image_inline: False\nbackend: qtagg\nold: 1\n"
    )
    notebook = "module://matplotlib_inline.backend_inline"
    printed, files = report(
        "für mich", MPLBACKEND=notebook, PYTHONIOENCODING="latin-1", HOME=os.devnull, **ASCII_LOCALE
    )
    assert "report.html" in files
    assert files == expected
    assert b"^ a worker's bytes" in printed


def test_a_sweep_file_from_windows_gives_the_same_command_in_an_ascii_locale(skewbench, tmp_path):
    sweep = 'name = "trial"\r\nreason = "θ"\r\n[[grid]]\r\ndataset = "synthetic:8x8x1,4,400,50"\r\nmodel = "mlp"\r\n'
    (tmp_path / "trial.toml").write_bytes(f'{sweep}norm = "none"\r\ndata = "grün"\r\n'.encode("utf-8-sig"))
    (tmp_path / "trial.rates.toml").write_bytes("# none\r\n".encode("utf-8-sig"))
    arguments = ("sweep", "run", "trial.toml", "--dry-run")
    printed = skewbench(*arguments, **ASCII_LOCALE)
    assert "grün".encode() in printed
    assert printed == skewbench(*arguments, PYTHONUTF8="1")


@pytest.mark.parametrize(("stated", "expected"), [({}, "1 None"), ({"OPENBLAS_NUM_THREADS": "2"}, "2 2")])
def test_blas_has_one_thread_by_default_but_not_in_a_run(stated, expected):
    script = """
import ctypes
from skewbench import __main__, cli
from skewbench.launch import launch
cli.main = lambda: None
__main__.main()
getenv = ctypes.CDLL(None).getenv
getenv.restype = ctypes.c_char_p
own = getenv(b"OPENBLAS_NUM_THREADS")
print(own and own.decode(), launch.environment().get("OPENBLAS_NUM_THREADS"))
"""
    environment = {name: value for name, value in os.environ.items() if not name.endswith("_NUM_THREADS")} | stated
    assert subprocess.check_output([sys.executable, "-c", script], env=environment, text=True).strip() == expected


@pytest.mark.parametrize(("limit", "jobs"), [(10, 1), (50, 3), (4096, 128), (resource.RLIM_INFINITY, 128)])
def test_parallel_jobs_stay_within_the_process_limit(monkeypatch, limit, jobs):
    monkeypatch.setattr(processors, "cores", lambda: 128)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (limit, limit))
    assert processors.pool_size() == jobs
