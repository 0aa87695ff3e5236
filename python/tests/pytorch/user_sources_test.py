"""Tests that a result knows the user's modules and task, and what follows when they are edited."""

import functools
import os
import re
import shutil
import sys
from unittest import mock

import pytest

import skewbench
from skewbench import paths, user_sources
from skewbench.launch import launch, mpi_launcher
from skewbench.pytorch import serve
from skewbench.report.result_table import Grid
from skewbench.results import outdated_tasks, results_file
from skewbench.sweep import sweep_cases, sweep_file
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
        return super().forward(x)
def task(data):
    samples = [(x, x[:1]) for x in torch.randn(64, net.WIDTH)]
    samples[-1] = samples[-1][0], torch.tensor([float(open("last.txt").read())])
    return skewbench.TorchTask(Net(net.WIDTH, 1), torch.nn.functional.mse_loss, samples, samples)
"""
OPTIONS = dict(workers=2, ranks=1, batch=4, progress=False)
IMPORTER = """
import os, pathlib, sys, tempfile, time
from skewbench import user_sources
modules = user_sources.ImportedModules("task", "project/mine.py")
scratch = tempfile.TemporaryDirectory()
pathlib.Path(scratch.name, "generated.py").touch()
sys.path += ["project", scratch.name]
import csv, h5py, mine, package.deep.net, installed, shared, generated, racy
for file in (generated.__file__, racy.__file__):
    os.utime(file, (time.time(), time.time()))
print(*(source.word() for source in modules.sources()))
"""


def test_what_is_recorded_and_where_it_is_found_again(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", "library/site-packages:library", prepend=os.pathsep)
    names = ["package/__init__.py", "package/deep/net.py", "racy.py"]
    for name in [*names, "mine.py", "unused.py", "../library/shared.py", "../library/site-packages/installed.py"]:
        write_file(tmp_path / "my: project" / name, "WIDTH = 1")
    sources = user_sources.parse(capture([sys.executable, "-c", IMPORTER.replace("project", "my: project")])[1])
    assert {source.name for source in sources} == {*names, "shared.py"}
    in_place = user_sources.search_folders({"task": "my: project/mine.py"})
    assert user_sources.changed(sources, in_place) == [str(tmp_path / "my: project/racy.py")]  # saved after its import

    sources = [source for source in sources if source.name != "racy.py"]
    shutil.copytree("my: project", "copy")
    edited = write_file(tmp_path / "copy/package/deep/net.py", "")
    assert user_sources.changed(sources, user_sources.search_folders({"task": "copy/mine.py:width=3"})) == [str(edited)]
    shutil.rmtree("my: project")
    assert user_sources.changed(sources) == []  # as on another machine


def test_the_former_kinds_of_sources_are_read_but_not_compared():
    words = "1:task:environ.GAIN:environ.GAIN 2:task:package.py:package.py 3:task:data:/absent/data"
    assert user_sources.changed(user_sources.parse(words), {"task": ["."]}) == []


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_file(tmp_path / "mine.py", TASK)
    write_file(tmp_path / "parts/net.py", "WIDTH = 3")
    write_file(tmp_path / "late.py", "")
    write_file(tmp_path / "last.txt", "0")
    return tmp_path


def test_a_job_rejects_another_version_of_the_package(project, monkeypatch):
    (case,) = expand(sweep_file.SweepFile({"name": "runs", "grid": [{"task": "mine.py", "workers": 2}]})).cases
    monkeypatch.setattr(paths, "package_checksum", lambda: "earlier")
    files = JobFiles([case], project / "slurm")
    files.write()
    code, output = capture(files.apply(case).program(project), cwd=paths.WORK, env=launch.environment())
    assert code == 1 and "has changed since this job was submitted" in " ".join(output.split())


@pytest.mark.parametrize(
    "file, text, message",
    [
        ("parts/net.py", "WIDTH = 3  # edited", r"different versions of \S*/net.py"),
        ("last.txt", "1", "modules or data"),
    ],
)
def test_ranks_compare_modules_and_all_samples(project, file, text, message):
    for rank in "01":
        shutil.copytree(project, project / rank, ignore=shutil.ignore_patterns("0", "1"))
    write_file(project / "1" / file, text)
    train = paths.program("train")
    in_own_folder = ["sh", "-c", 'cd ${OMPI_COMM_WORLD_RANK:-$PMI_RANK} && exec "$0" "$@"', str(train)]
    options = "--task mine.py --batch 4 --workers 2 --epochs 2steps --out x.h5".split()
    command = mpi_launcher.find_launcher(train).start(in_own_folder + options, 2, bind=False)
    code, output = capture(command, env=launch.environment())
    assert code != 0 and re.search(message, " ".join(output.split())), output


def test_an_edited_module_outdates_results_and_keeps_them_apart(project):
    first = skewbench.train("mine.py", out="runs", **OPTIONS)
    names = {source.name for source in results_file.read_run(first.file[0]).user_sources}
    assert names == {"parts/net.py", "late.py", "task()", "task(seed1)"}

    write_file(project / "late.py", "# edited")
    skewbench.train("mine.py", seed=2, out="runs", **OPTIONS)
    assert len(Grid(sweep_cases.load_runs(["runs"], "").cases).rows) == 2
    with pytest.warns(UserWarning, match="different versions of late.py"):
        rows = skewbench.read("runs")
    assert set(zip(rows.seed, rows.state)) == {(1, "OUTDATED"), (2, "PASSED")}


def test_only_a_sweep_that_trains_notices_edited_data(project, cli):
    def sweep(*arguments):
        done = cli("sweep", *arguments, "s.toml")
        return " ".join((done.stdout + done.stderr).split())

    write_file(project / "s.toml", 'name = "s"\nranks = 1\n[[grid]]\ntask = "mine.py"\nworkers = 2\nbatch = 4')
    sweep("run")
    assert "1 with a result, 0 to run" in sweep("run", "--again", "outdated")
    assert "--task" in sweep("run", "--again", "all", "--dry-run")
    write_file(project / "last.txt", "1")
    assert re.search("1 finished not checked.*mine.py", sweep("status"))
    assert re.search(r"1 outdated.*changed: task\(\)", sweep("run"))
    assert "1 finished" in sweep("run", "--again", "all")
    with pytest.warns(UserWarning, match=r"different versions of task\(\)"):
        skewbench.read(["results/runs/s", "results/runs/s/older-1"])


def test_seeds_share_a_row_only_if_their_task_is_the_same(project):
    for seed, last in ((1, "1"), (2, "1"), (3, "2")):
        write_file(project / "last.txt", last)
        skewbench.train("mine.py", seed=seed, out="runs", **OPTIONS)
    with pytest.warns(UserWarning, match=r"different versions of task\(\)"):
        rows = skewbench.read("runs")
    sources = dict(zip(rows.seed, rows.sources))
    assert sources[1] == sources[2] != sources[3]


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
    smoothing = float(os.environ["SMOOTHING"])
    samples = torch.utils.data.TensorDataset(torch.randn(20, 4), torch.arange(20) % 2)
    return skewbench.TorchTask(torch.nn.Linear(4, 2), lambda y, t: torch.nn.functional.cross_entropy(
        y, t, label_smoothing=smoothing), samples, samples)
"""
    server = serve.TaskServer(mock.Mock(), str(write_file(tmp_path / "mine.py", source)), "", "", "sample")
    monkeypatch.setattr(serve, "configure_pytorch", lambda *options: None)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "argv", [])

    def checksum(smoothing):
        monkeypatch.setenv("SMOOTHING", smoothing)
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


def test_a_checkpoint_knows_a_module_that_is_imported_later(project, monkeypatch):
    options = OPTIONS | dict(out="a.h5", epochs=20, eval_every=20)
    with monkeypatch.context() as patch, pytest.raises(skewbench.Error, match="asked to stop"):
        patch.setenv("SKEWBENCH_STOP", "yes")
        skewbench.train("mine.py", **options)
    write_file(project / "late.py", "# edited")
    with pytest.raises(skewbench.Error, match='late.py has changed since.*checkpoint.* if_changed="resume"'):
        skewbench.train("mine.py", **options)
    write_file(project / "late.py", "")
    assert "continued" in results_file.read_run(skewbench.train("mine.py", **options).file[0]).environment


def test_a_call_without_out_keeps_a_checkpoint_of_other_sources_and_starts_over(project, monkeypatch):
    options = OPTIONS | dict(epochs=20, eval_every=20)
    with monkeypatch.context() as patch, pytest.raises(skewbench.Error, match="asked to stop"):
        patch.setenv("SKEWBENCH_STOP", "yes")
        skewbench.train("mine.py", **options)
    saved = {file.name: file.read_bytes() for file in project.glob("default/*.checkpoint")}
    write_file(project / "late.py", "# edited")
    with pytest.raises(skewbench.Error, match="late.py has changed since"):
        skewbench.train("mine.py", if_changed="error", **options)
    with pytest.warns(UserWarning, match="late.py has changed since the checkpoint, which moves to .*/older-1"):
        rows = skewbench.train("mine.py", **options)
    run = results_file.read_run(rows.file[0])
    assert set(rows.state) == {"PASSED"} and "continued" not in run.environment
    assert saved and saved == {file.name: file.read_bytes() for file in project.glob("default/older-1/*.checkpoint")}
    assert list(project.glob("default/older-1/*.running.txt"))

    outdated_tasks.record(results_file.read_run(project / "default" / run.path.name), is_outdated=True)
    assert skewbench.read(rows.file[0]).state[0] == "OUTDATED"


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
