"""Tests that only running and submitting a sweep start what its file names."""

import h5py

from skewbench.sweep import sweep_file
from skewbench.sweep.expansion import ask_defaults, expand
from skewbench.user_sources import TASK, Source
from tests.fixture import write_file
from tests.results.example_results import write_example

SWEEP = """
name = "s"
[mpi.a]
build = "other"
launcher = "./other/bin/mpirun"
[tune]
lr = [0.1, 0.2]
[[grid]]
task = "mine.py"
mpi = "a"
seed = [1, 2]
"""


def test_status_report_and_dry_runs_start_nothing_that_a_sweep_names(cli, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    started = tmp_path / "started"
    for program in ("other/bin/train", "other/bin/mpirun", "python"):
        write_file(tmp_path / program, f"#!/bin/sh\necho $0 >>{started}\n", executable=True)
    monkeypatch.setenv("SKEWBENCH_PYTHON", str(tmp_path / "python"))
    library = f"libmpi.so.40 => {tmp_path}/other/lib/libmpi.so.40 (0x0)"  # its mpirun would be asked for a version
    ldd = f'#!/bin/sh\ncase $1 in */other/*) echo "{library}" ;; *) exec /usr/bin/ldd "$1" ;; esac'
    monkeypatch.setenv("PATH", str(write_file(tmp_path / "bin/ldd", ldd, executable=True).parent), prepend=":")
    write_file(tmp_path / "mine.py", f"open('{started}', 'w')")
    write_file(tmp_path / "cluster.toml", 'time = "00:10:00"')
    file = sweep_file.load(write_file(tmp_path / "s.toml", SWEEP))
    task = Source("0000000a", "task", TASK, TASK)
    ask_defaults(file, file.rate_keys())
    for key in file.rate_keys():
        file.save_rate(key, 0.1, sources=[task])
    case = expand(file).cases[0]
    result = write_example(tmp_path / "results/runs/s", case.config, accuracy=[[0.1] * 16, [0.9] * 16])
    with h5py.File(result.rename(result.with_name(f"{case.stem}.h5")), "r+") as content:
        content.attrs["case"] = case.text
        content["environment"].attrs["user_sources"] = task.word()

    for command in ("sweep status", "sweep run --dry-run", "sweep submit --cluster cluster.toml --dry-run", "report"):
        done = cli(*command.split(), "s.toml")
        assert not started.exists(), command
        assert "whether mine.py still builds" in " ".join((done.stdout + done.stderr).split()), command
    cli("sweep", "run", "s.toml", code=1)
    assert started.exists()
