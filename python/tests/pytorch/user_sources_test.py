"""Tests that a result knows the user's modules and data files, and what follows when they are edited."""

import functools
import os
import re
import shutil
import sys
from unittest import mock

import pytest

import skewbench
from skewbench import paths, user_sources
from skewbench.launch import launch
from skewbench.pytorch import serve
from skewbench.report.result_table import Grid
from skewbench.results import results_file
from skewbench.sweep import sweep_cases, sweep_file, sweeps
from skewbench.sweep.expansion import expand
from skewbench.sweep.job_files import JobFiles
from tests.fixture import capture, write_file

TASK = """
import os, signal, skewbench, torch
from parts import net
class Net(torch.nn.Linear):
    def __init__(self, *sizes):
        super().__init__(*sizes)
        self.calls = 0
    def forward(self, x):
        self.calls += self.training
        if self.calls == 7 and os.environ.get("SKEWBENCH_STOP"):
            os.kill(os.getppid(), signal.SIGUSR1)
        if self.calls >= 6:
            import late
            os.getenv("GAIN")
        return super().forward(x)
def task(data):
    samples = [(x, x[:1]) for x in torch.randn(64, net.WIDTH)]
    return skewbench.TorchTask(Net(net.WIDTH, 1), torch.nn.functional.mse_loss, samples, samples)
"""
OPTIONS = dict(workers=2, ranks=1, batch=4, progress=False)
READER = """
import importlib.util, json, os, pathlib, sys, tempfile
from skewbench import user_sources
user_sources.RECORDER.start("task", "project/mine.py")
pathlib.Path("project/mine.py").read_text()
sys.path += ["project", "common"]
import csv, package.deep.net, installed, shared
spec = importlib.util.spec_from_file_location("plugin", "project/plugin.py")
spec.loader.exec_module(importlib.util.module_from_spec(spec))
for name in os.listdir("project/data"):
    open(f"project/data/{name}").close()
import h5py
with user_sources.RECORDER.loading():
    exec(compile("h5py.is_hdf5(pathlib.Path('project/in_c.h5')), pathlib.Path('project/unused.py')", "/a.py", "exec"))
pathlib.Path("log.txt").write_text("output")
pathlib.Path("log.txt").read_text()
print(package.deep.net.WIDTH, *user_sources.RECORDER.words())
"""


def test_what_is_recorded_and_where_it_is_found_again(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", "library/site-packages:library", prepend=os.pathsep)
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    names = ["package/__init__.py", "package/deep/net.py", "plugin.py", "in_c.h5", "data/a b:c.csv"]
    for name in [*names, "mine.py", "unused.py", "../library/shared.py", "../library/site-packages/installed.py"]:
        write_file(tmp_path / "project" / name, "WIDTH = 1")
    net = tmp_path / "project/package/deep/net.py"
    assert capture([sys.executable, "-m", "compileall", "-q", net])[0] == 0
    before = net.stat()
    net.write_text("WIDTH = 2")
    os.utime(net, ns=(before.st_atime_ns, before.st_mtime_ns))  # Python would trust its bytecode

    width, _, words = capture([sys.executable, "-c", READER])[1].partition(" ")
    sources = user_sources.parse(words)
    assert width == "2"
    assert {source.name for source in sources if "package." not in source.name} == {*names, "data", "shared.py"}
    assert user_sources.changed(sources, user_sources.search_folders({"task": "project/mine.py"})) == []

    shutil.copytree("project", "copy")
    in_copy = user_sources.search_folders({"task": "copy/mine.py:width=3"})
    added = write_file(tmp_path / "copy/data/more.csv", "")
    edited = write_file(tmp_path / "copy/plugin.py", "")
    assert user_sources.changed(sources, in_copy) == [str(edited), str(added.parent)]
    shutil.rmtree("project")
    assert user_sources.changed(sources) == []  # as on another machine


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_file(tmp_path / "mine.py", TASK)
    write_file(tmp_path / "parts/net.py", "WIDTH = 3")
    write_file(tmp_path / "late.py", "")
    return tmp_path


def test_a_job_rejects_only_a_changed_module_that_it_reads(project):
    sweep = 'name = "runs"\nreason = "a test"\n[[grid]]\ntask = "mine.py"\nworkers = 2\nbatch = 4'
    (case,) = expand(sweep_file.load(write_file(project / "sweep.toml", sweep))).cases
    write_file(project / "unused.py", "")
    files = JobFiles([case], project / "slurm")
    files.write()
    run = functools.partial(capture, files.apply(case).program(project), cwd=paths.WORK, env=launch.environment())

    write_file(project / "unused.py", "edited = True")
    write_file(project / "parts/net.py", "WIDTH = 5")
    code, output = run()
    assert code == 1 and "parts/net.py has changed since this job was submitted" in output
    write_file(project / "parts/net.py", "WIDTH = 3")
    code, output = run()
    assert code == 0, output


@pytest.mark.parametrize("edited", ["library/outside.py", "skewbench/pytorch/rank.py", "library/unused.py"])
def test_a_job_notices_changes_outside_the_folder_of_its_task(tmp_path, edited):
    shutil.copytree(os.path.dirname(user_sources.__file__), tmp_path / "skewbench")
    os.utime(write_file(tmp_path / "library/outside.py", ""), (0, 0))

    def run(script):
        command = [sys.executable, "-c", f"import json, sys; from skewbench.user_sources import *; {script}"]
        return capture(command, cwd=tmp_path, env=os.environ | {user_sources.SUBMITTED_FILE: "sources.json"})

    _, snapshot = run("print(json.dumps(snapshot([])))")
    os.utime(write_file(tmp_path / "sources.json", snapshot), (1, 1))
    write_file(tmp_path / edited, "edited = True")
    code, output = run("RECORDER.start('task', 'a.py'); sys.path.append('library'); import outside; RECORDER.words()")
    if "unused" in edited:
        assert code == 0, output
    else:
        assert f"{edited} has changed since this job was submitted" in output


def test_ranks_compare_the_files_of_an_algorithm(project):
    for rank in "01":
        write_file(project / rank / "rule.py", "LEVEL = int(open('level').read())\ndef algorithm(w): w.x.fill_(LEVEL)")
        write_file(project / rank / "level", rank)
    train = paths.program("train")
    in_own_folder = ["sh", "-c", 'cd ${OMPI_COMM_WORLD_RANK:-$PMI_RANK} && exec "$0" "$@"', str(train)]
    options = "--algorithm rule.py --dataset quadratics --workers 2 --epochs 2steps --out x.h5".split()
    command = launch.find_launcher(train).start(in_own_folder + options, 2, bind=False)
    code, output = capture(command, env=launch.environment())
    assert code != 0 and re.search(r"different versions of \S*/level", output)
    write_file(project / "1/level", "0")
    code, output = capture(command, env=launch.environment())
    assert code == 0, output


def test_an_edit_outdates_results_and_keeps_them_apart(project, monkeypatch, capsys):
    monkeypatch.setattr(sweeps, "RUNS", project)
    sweep = 'name = "runs"\nreason = "a test"\n[[grid]]\ntask = "mine.py"\nworkers = 2\nbatch = 4\nseed = [1, 2]'
    sweep = expand(sweep_file.load(write_file(project / "sweep.toml", sweep)))
    first = skewbench.train("mine.py", out="runs", **OPTIONS)
    names = {source.name for source in results_file.read_run(first.file[0]).user_sources}
    others = {name for name in names if not name.startswith("package.")}
    assert others == {"parts/net.py", "late.py", "environ.GAIN", "task()", "task(seed1)"}
    assert "package.torch" in names and "package.ruff" not in names
    assert skewbench.train("mine.py", out="runs", **OPTIONS).equals(first)

    write_file(project / "parts/net.py", "WIDTH = 5")
    skewbench.train("mine.py", seed=2, out="runs", **OPTIONS)
    sweeps.status(sweep)
    assert "1 finished, 1 outdated" in capsys.readouterr().out
    assert len(Grid(sweep_cases.load_runs(["runs"], "").cases).rows) == 2
    with pytest.warns(UserWarning, match="different versions of net.py"):
        rows = skewbench.read("runs")
    assert set(zip(rows.seed, rows.state)) == {(1, "OUTDATED"), (2, "PASSED")}
    assert rows.sources.nunique() == 2

    rows = skewbench.train("mine.py", seed=[1, 2], out="runs", **OPTIONS)
    assert set(rows.state) == {"PASSED"} and rows.loss[0] != first.loss[0]
    assert skewbench.read("runs/older-1").loss.equals(first.loss)


def test_samples_that_came_by_an_unseen_way_outdate_a_result(project):
    from_a_child = "torch.randn(64, net.WIDTH) * int(os.popen('cat scale').read())"
    write_file(project / "mine.py", TASK.replace("torch.randn(64, net.WIDTH)", from_a_child))
    losses = []
    for scale in "12":
        write_file(project / "scale", scale)
        losses.append(skewbench.train("mine.py", out="runs", **OPTIONS).loss[0])
    assert losses[0] != losses[1]
    with pytest.warns(UserWarning, match=r"different versions of task\(\)"):
        skewbench.read(["runs", "runs/older-1"])


def test_seeds_share_a_row_only_if_their_task_is_the_same(project):
    from_a_child = "torch.randn(64, net.WIDTH) * int(os.popen('cat scale').read()) + data.train[0][1]"
    write_file(project / "mine.py", TASK.replace("torch.randn(64, net.WIDTH)", from_a_child))
    for seed, scale in ((1, "1"), (2, "1"), (3, "2")):
        write_file(project / "scale", scale)
        skewbench.train("mine.py", seed=seed, out="runs", dataset="synthetic", **OPTIONS)
    with pytest.warns(UserWarning, match=r"different versions of task\(\)"):
        rows = skewbench.read("runs")
    sources = dict(zip(rows.seed, rows.sources))
    assert sources[1] == sources[2] != sources[3]


def test_a_task_that_cannot_be_built_has_no_current_result(project):
    write_file(project / "mine.py", TASK + "assert os.system('test -e here') == 0")
    write_file(project / "here", "")
    skewbench.train("mine.py", out="runs", **OPTIONS)
    os.remove("here")
    with pytest.raises(skewbench.Error, match="AssertionError"):
        skewbench.train("mine.py", out="runs", **OPTIONS)


def test_another_version_of_a_package_trains_again(project, monkeypatch):
    def loss():
        return skewbench.train(algorithm="rule.py", dataset="quadratics", workers=2, ranks=1, progress=False).loss

    library = project / "site-packages"
    monkeypatch.setenv("PYTHONPATH", str(library), prepend=os.pathsep)
    write_file(project / "rule.py", "import level\ndef algorithm(w): w.x.fill_(level.VALUE)")
    write_file(library / "level.py", "VALUE = 1")
    write_file(library / "py_level-1.0.dist-info/RECORD", "level.py,,")
    before = loss()
    write_file(library / "level.py", "VALUE = 20")
    (library / "py_level-1.0.dist-info").rename(library / "py_level-2.0.dist-info")
    assert not loss().equals(before)


def test_a_setting_in_memory_or_in_the_environment_trains_again(project, monkeypatch):
    def fill(w):
        w.x.fill_(knobs.Config.value + int(os.getenv("OFFSET", "0")))

    def loss():
        return skewbench.train(algorithm=fill, dataset="quadratics", workers=2, ranks=1, progress=False).loss.iloc[-1]

    write_file(project / "knobs.py", "class Config: value = 0")
    monkeypatch.syspath_prepend(project)
    import knobs

    knobs.Config.value = 1
    at_one = loss()
    monkeypatch.setenv("OFFSET", "1")
    assert loss() != at_one
    knobs.Config.value = 0
    assert loss() == at_one
    write_file(project / "knobs.py", "class Config: value = 7")
    with pytest.raises(skewbench.Error, match=r"reload\(knobs\)"):
        loss()


@pytest.mark.parametrize(
    "source",
    [
        "def read(config=CONFIG): return config['n']",
        "class A:\n @classmethod\n def f(cls, *, c=CONFIG): return c['n']\ndef read(): return A.f()",
        "AUTO = object()\ndef read(n=AUTO): return CONFIG['n'] if n is AUTO else 0",
        "import threading\nCONFIG['lock'] = threading.Lock()\ndef read(): return CONFIG['n']",
        "class A:\n def __getattr__(self, key): return self.d[key]\na = A()\na.d = CONFIG\ndef read(): return a.n",
        "import dataclasses as d\n@d.dataclass\nclass A: n: int = d.field(default_factory=int)\n"
        "def read(config=CONFIG): return A().n + config['n']",
    ],
)
def test_a_rank_sees_a_module_as_the_caller_does(project, monkeypatch, source):
    from skewbench.pytorch import pickled_task

    write_file(project / "dials.py", f"CONFIG = dict(n=1)\n{source}")
    monkeypatch.syspath_prepend(project)
    import dials

    try:
        dials.CONFIG["n"] = 2
        file = pickled_task.write(dials.read, project)
        del sys.modules["dials"]  # a rank imports it anew
        assert pickled_task.load(file)() == 2
    finally:
        sys.modules.pop("dials", None)


def test_the_checksum_sees_every_sample_but_not_the_clock():
    torch = pytest.importorskip("torch")
    from skewbench.pytorch.tasks import task_checksum

    def checksums(samples, began=1.8e9, samples_repeat=True):
        task = skewbench.TorchTask(torch.nn.Identity(), None, samples, [0])
        task.model.began = began
        return task_checksum.modules_checksum(task), task_checksum.samples_checksum(task, samples_repeat)

    def split(values):
        return torch.utils.data.Subset(torch.utils.data.TensorDataset(torch.tensor(values)), range(len(values)))

    assert checksums(split([0, 0])) == checksums(split([0, 0]), began=1.9e9)
    assert checksums(split([0, 0])) not in (checksums(split([1, 0])), checksums(split([0, 1])))
    zeros = [0] * 20_000
    assert len({checksums(zeros[:at] + [1] + zeros[at + 1 :]) for at in range(0, 20_000, 4000)}) == 5
    assert checksums([0], samples_repeat=False) != checksums([0], samples_repeat=False)


def test_the_checksum_sees_a_setting_that_only_the_loss_knows(tmp_path, monkeypatch):
    pytest.importorskip("torch")
    source = """
import os, skewbench, torch
def task(data):
    smoothing = float(os.environb[b"SKEWBENCH_UNRECORDED"])
    samples = torch.utils.data.TensorDataset(torch.randn(20, 4), torch.arange(20) % 2)
    return skewbench.TorchTask(torch.nn.Linear(4, 2), lambda y, t: torch.nn.functional.cross_entropy(
        y, t, label_smoothing=smoothing), samples, samples)
"""
    server = serve.TaskServer(mock.Mock(), str(write_file(tmp_path / "mine.py", source)), "", "", "sample")
    monkeypatch.setattr(serve, "configure_pytorch", lambda *options: None)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "argv", [])

    def checksum(smoothing):
        monkeypatch.setenv("SKEWBENCH_UNRECORDED", smoothing)
        return server._build(1, 1, "cpu", "fp32")

    assert checksum("0") == checksum("0") != checksum("0.1")


def test_a_set_with_a_version_is_not_read():
    torch = pytest.importorskip("torch")
    from skewbench.pytorch.tasks import task_checksum

    class Huge(torch.utils.data.Dataset):  # reading a sample raises
        def __len__(self):
            return 10**9

    def checksum(version):
        samples = Huge()
        samples.skewbench_version = version
        return task_checksum.samples_checksum(skewbench.TorchTask(torch.nn.Identity(), None, samples, samples), False)

    assert checksum(1) == checksum(1) != checksum(2)


def test_a_checkpoint_knows_a_module_and_a_variable_that_are_read_later(project, monkeypatch):
    options = OPTIONS | dict(out="a.h5", epochs=20, eval_every=20)
    with monkeypatch.context() as patch, pytest.raises(skewbench.Error, match="asked to stop"):
        patch.setenv("SKEWBENCH_STOP", "yes")
        skewbench.train("mine.py", **options)
    write_file(project / "late.py", "# edited")
    with pytest.raises(skewbench.Error, match="late.py has changed since.*checkpoint"):
        skewbench.train("mine.py", **options)
    write_file(project / "late.py", "")
    with monkeypatch.context() as patch, pytest.raises(skewbench.Error, match="GAIN has changed since.*checkpoint"):
        patch.setenv("GAIN", "2")
        skewbench.train("mine.py", **options)
    assert "continued" in results_file.read_run(skewbench.train("mine.py", **options).file[0]).environment


def test_an_algorithm_of_the_interpreter_is_named_and_knows_its_imports(project, monkeypatch):
    def shrink(w, by, name):
        import late

        inbox = yield w.x
        w.x = late.SCALE * by * sum(weight * other for weight, other in inbox)

    monkeypatch.syspath_prepend(project)
    write_file(project / "late.py", "SCALE = 1")
    options = dict(dataset="quadratics", workers=2, ranks=1, out="runs", progress=False)
    rows = skewbench.train(algorithm=["d_psgd", functools.partial(shrink, by=0.5, name="a/b")], **options)
    assert re.fullmatch(r"shrink\.py@\w+:by=0\.5", rows.algorithm.iloc[-1])
    assert set(rows.state) == {"PASSED"}
    write_file(project / "late.py", "SCALE = 2")
    assert skewbench.read(rows.file.iloc[-1]).state[0] == "OUTDATED"
