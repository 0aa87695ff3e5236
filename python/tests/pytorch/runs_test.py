"""Tests of skewbench.train and skewbench.read, and of the manual's example."""

import contextlib
import functools
import linecache
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import torch

import skewbench
from skewbench.paths import ROOT
from skewbench.pytorch import pickled_task
from skewbench.results import results_file
from skewbench.sweep import sweep_file
from skewbench.sweep.expansion import expand
from tests.fixture import capture, processes, wait_for, write_file

QUADRATICS = dict(dataset="quadratics", workers=2, ranks=1, progress=False)
CELL = """
import dataclasses, skewbench, torch
@dataclasses.dataclass
class Sizes:
    width: int = 3
class Net(torch.nn.Linear):
    def forward(self, x):
        return 2 * super().forward(x)
torch.manual_seed(1)
sizes, names = Sizes(), {"a", "b", "c", "d"}
net = Net(sizes.width, 1)
def task(data):
    samples = [(x, x[:1]) for x in torch.randn(16 * len(names), sizes.width)]
    return skewbench.TorchTask(net, torch.nn.functional.mse_loss, samples, samples)
"""


def task_of(source, file="cell"):
    names = {"__name__": "__main__", "__file__": file}
    linecache.cache[file] = (0, None, source.splitlines(True), file)  # as IPython does
    exec(compile(source, file, "exec"), names)
    return names["task"]


@pytest.fixture
def folder(tmp_path):
    path = tmp_path / "with a blank"
    path.mkdir()
    return path


def test_another_function_gets_another_file(folder):
    files = [pickled_task.write(task_of(f"task = lambda data: {number}"), folder) for number in (1, 2)]
    assert Path(files[0]).read_text() != Path(files[1]).read_text()
    assert [pickled_task.load(file)(None) for file in files] == [1, 2]


def test_only_the_content_of_a_function_decides_its_hash(folder):
    source = CELL.replace("samples = [", "{'x', 'y', 'z'} & names, names in {'p', 'q'}, net.weight[:]; samples = [")
    script = (
        "import pathlib, sys; from skewbench.pytorch import pickled_task as p; print(p.write(task, pathlib.Path()))"
    )
    first, second = (capture([sys.executable, "-c", top + source + script], cwd=folder) for top in ("", "# edited"))
    assert first == second and first[0] == 0
    edits = [("", ""), ("2 *", "3 *"), ("2 *", "2 +"), ("seed(1)", "seed(2)"), ('"d"', '"e"'), ("mse_loss", "l1_loss")]
    assert len({pickled_task.write(task_of(source.replace(*edit)), folder) for edit in edits}) == len(edits)


def test_the_example_of_the_manual(cli, tmp_path):
    page = (ROOT / "docs/own_model.md").read_text(encoding="utf-8").replace("\\\n", "")
    source = re.search(r"(?s)```python\n(# mine\.py\n.*?)```", page)[1]
    write_file(tmp_path / "mine.py", source)
    arguments = shlex.split(re.search(r"\nskewbench (train --task mine\.py.*)", page)[1], comments=True)
    cli(*arguments, "--ranks", 1, "--epochs", 0.5, "--eval-full", 0)
    last = skewbench.read(tmp_path / "mine.h5").iloc[-1]
    assert re.search(r"/mine\.py@\w+/", last.case)
    assert last.accuracy > 0.4


def test_a_script_without_a_guard_gives_the_same_bits(folder):
    options = dict(workers=2, ranks=1, batch=4, lr=0.01)
    write_file(folder / "analysis.py", "MINE = 1")
    script = f"{CELL}\nskewbench.train(task, out='a.h5', **{options})\nfrom analysis import MINE"
    code, output = capture([sys.executable, write_file(folder / "script.py", script)], cwd=folder)
    assert code == 0, output
    assert "100%       3.00" in output
    rows = skewbench.train(task_of(CELL), progress=False, **options)
    assert rows.loss.equals(skewbench.read(folder).loss)
    assert rows.loss.iloc[-1] < 0.1 * rows.loss[0]
    assert "mean over batches" in rows.attrs["notes"][0]


def test_the_result_says_that_a_loss_has_stopped_being_the_cross_entropy(folder):
    source = """
import skewbench, torch
def task(data):
    model = torch.nn.Linear(1, 2, bias=False)
    torch.nn.init.zeros_(model.weight)
    def loss(scores, target):
        return torch.nn.functional.cross_entropy(scores + model.weight.T, target)
    samples = [(torch.ones(1), int(i % 8 == 0)) for i in range(64)]
    return skewbench.TorchTask(model, loss, samples, samples)
"""
    rows = skewbench.train(write_file(folder / "late.py", source), workers=2, ranks=2, batch=8, progress=False)
    assert list(rows.accuracy.isna().iloc[[0, -1]]) == [False, True]
    assert "mean over batches" in rows.attrs["notes"][0]


def test_a_failing_torch_task_shows_its_traceback(capsys):
    samples = [(torch.ones(1), 0)] * 64
    task = skewbench.TorchTask(torch.nn.Linear(1, 2), task_of("task = lambda *_: 1 / 0"), samples, samples)
    with pytest.raises(skewbench.Error, match=r"\A.*division by zero.*\Z"):
        skewbench.train(task, workers=2, ranks=1, progress=False)
    assert "lambda *_: 1 / 0" in capsys.readouterr().err


def test_a_sweep_notices_an_edited_file(folder):
    file = write_file(folder / "mine.py", "before")
    sweep = write_file(folder / "sweep.toml", f'name = "s"\nreason = "a test"\n[[grid]]\ntask = "{file}:text=a/b"\n')
    (waiting,) = expand(sweep_file.load(sweep)).cases
    assert capture([*waiting.program(folder), "--show-case"], cwd=ROOT) == (0, f"{waiting.text}\n")

    write_file(file, "after")
    assert expand(sweep_file.load(sweep)).cases[0].stem != waiting.stem
    _, output = capture(waiting.program(folder), cwd=ROOT)
    old_hash = re.search(r"@(\w+)", waiting.text)[1]
    assert old_hash in output.partition("train: ")[2]


@pytest.mark.parametrize(
    "options, message",
    [
        (dict(algoritm="d2"), "algoritm"),
        (dict(task=torch.nn.ReLU()), "type ReLU"),
        (dict(task=functools.partial(print, threading.Lock())), "cannot be sent.*lock"),
        (dict(task="absent.py"), "absent.py"),
    ],
)
def test_a_mistake_gives_one_line(options, message):
    with pytest.raises(skewbench.Error, match=rf"\A.*{message}.*\Z"):
        skewbench.train(**options)


def test_runs_share_a_folder_and_are_read_back(folder):
    for rate, state in ((0.1, "PASSED"), (1e30, "DIVERGED")):
        rows = skewbench.train(lr=rate, epochs=20, eval_every=10, out=folder, **QUADRATICS)
        assert set(zip(rows.lr, rows.eval_every, rows.state)) == {(rate, 10, state)}
    assert skewbench.read(rows.file[0]).equals(rows)
    by_worker = skewbench.read(rows.file[0], by="worker")
    assert by_worker.groupby("step").virtual_seconds.max().tolist() == rows.virtual_seconds.tolist()
    assert by_worker.worker.tolist() == [*range(rows.workers[0])] * len(rows)
    with pytest.raises(skewbench.Error, match="has values by class"):
        skewbench.read(rows.file[0], by="class")

    write_file(folder / "torn.h5", "torn")
    with pytest.raises(skewbench.Error, match="not be overwritten"):
        skewbench.train(out=folder / "torn.h5", **QUADRATICS)
    with pytest.warns(UserWarning, match="torn.h5"):
        assert skewbench.read(f"{folder}/*.h5").query("lr == 0.1").step.tolist() == [0, 10, 20]
    for name, message in (("torn.h5", "not an HDF5 file"), ("*.absent", "no file")):
        with pytest.raises(skewbench.Error, match=message):
            skewbench.read(folder / name)


def test_a_grid_is_checked_before_it_is_trained(folder):
    pairs = [dict(algorithm="d_psgd", topology="ring"), dict(algorithm="relaysgd", topology="chain")]
    options = QUADRATICS | dict(workers=4, epochs=2, out=folder)
    with pytest.raises(skewbench.Error, match="--algorithm absent.*pairs values"):
        skewbench.train(algorithm=["d_psgd", "absent"], **options)
    with pytest.raises(skewbench.Error, match="combinations have the same case"):
        skewbench.train(**options | dict(ranks=[1, 2]))
    with pytest.raises(skewbench.Error, match="momentum= needs a value, not False"):
        skewbench.train(momentum=False, **options)
    with pytest.raises(skewbench.Error, match="out= holds for all cases"):
        skewbench.train(cases=[dict(out="elsewhere")], **options)
    assert list(folder.iterdir()) == []

    seen = []
    rows = skewbench.train(cases=pairs, lr=[0.05, 0.01, 0.010], callback=seen.append, **options)
    last = rows.query("step == 2")
    assert list(zip(last.algorithm, last.topology, last.lr)) == [
        (pair["algorithm"], pair["topology"], rate) for pair in pairs for rate in (0.05, 0.01)
    ]
    assert [(row["case"], row["loss"]) for row in seen] == list(zip(rows.case, rows.loss))
    assert seen[0].keys() == set(rows.columns)


@pytest.mark.parametrize("out", [None, "runs", "run.h5"])
def test_every_call_trains_and_its_rows_keep_their_file(folder, monkeypatch, out):
    monkeypatch.chdir(folder)
    rates = (0.1, 0.1, 0.01)
    calls = [skewbench.train(epochs=7, lr=rate, out=out, **QUADRATICS) for rate in rates]
    assert calls[1].loss.equals(calls[0].loss) and not calls[1].seconds_total.equals(calls[0].seconds_total)
    (first,) = folder.parent.rglob("older-1/*.h5")
    assert skewbench.read(first).seconds_total.equals(calls[0].seconds_total)
    assert skewbench.read(out or folder.parent / "default").lr.min() == 0.01
    monkeypatch.chdir(folder.parent)
    for rows in calls:
        assert skewbench.read(rows.file[0]).equals(rows)


def test_an_interrupted_call_keeps_its_finished_cases_and_resumes_the_next(folder, monkeypatch):
    def interrupt(row):
        if row["epochs"] > 1000 and row["step"] > 0:
            raise KeyboardInterrupt

    options = QUADRATICS | dict(cases=[dict(epochs=2), dict(epochs=300_000, eval_every=1000)])
    folder = folder.parent
    with pytest.raises(KeyboardInterrupt):
        skewbench.train(callback=interrupt, **options)
    assert list(folder.rglob("*.checkpoint"))
    rows = skewbench.train(**options)
    assert [("continued" in results_file.read_run(file).environment) for file in rows.file.unique()] == [False, True]
    assert not list(folder.rglob("older-*")) and not list(folder.rglob("*.unfinished"))


def test_training_from_a_thread_in_another_folder(folder, monkeypatch):
    monkeypatch.chdir(folder)
    with ThreadPoolExecutor() as pool:
        rows = pool.submit(skewbench.train, epochs=2, out="a.h5", trace="a.json", **QUADRATICS).result()
    assert sorted(os.listdir()) == [".calls", "a.h5", "a.json"]
    assert os.path.basename(rows.file[0]) == "a.h5"  # which init="file:..." puts into a case string
    assert skewbench.train(case=rows.case[0], ranks=1, progress=False).loss.equals(rows.loss)


def test_a_rejected_run_leaves_the_earlier_result_in_place(folder):
    options = QUADRATICS | dict(epochs=2, out=folder / "run.h5", trace=folder / "trace.json")
    skewbench.train(**options)
    with pytest.raises(skewbench.Error, match="trace.json exists"):
        skewbench.train(**options)
    assert (folder / "run.h5").exists()


def test_a_callback_observes_a_run_under_way_and_may_end_it(folder, monkeypatch):
    def callback(row):
        assert (row["step"], row["state"]) == (0, "RUNNING")
        raise KeyError("enough")

    monkeypatch.chdir(folder)
    with pytest.raises(KeyError, match="enough"):
        skewbench.train(epochs=10**6, eval_every=10**6, callback=callback, **QUADRATICS)
    assert processes_in(folder) == [os.getpid()]


def processes_in(folder):
    found = []
    for pid in processes():
        with contextlib.suppress(OSError):
            if Path(os.readlink(f"/proc/{pid}/cwd")) == folder:
                found.append(pid)
    return found


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_no_process_outlives_the_caller(folder, number):
    options = dict(dataset="synthetic:8x8x1,4,4000,50", model="mlp", norm="none", workers=2, ranks=1, progress=False)
    script = (
        "import signal, skewbench; signal.signal(signal.SIGINT, signal.default_int_handler);"
        f"skewbench.train(epochs=10**6, eval_every=10**6, out='a.h5', **{options})"
    )
    with subprocess.Popen([sys.executable, "-c", script], cwd=folder, stderr=subprocess.DEVNULL) as caller:
        try:
            wait_for(lambda: (folder / "a.running.txt").exists() or caller.poll())
            assert len(processes_in(folder)) == 2  # the caller and the driver, which needs no launcher
        finally:
            caller.send_signal(number)
    if number == signal.SIGKILL:
        wait_for(lambda: not processes_in(folder))
    assert processes_in(folder) == []


@pytest.mark.full
def test_labels_that_are_not_the_targets_give_no_accuracy_by_class(tmp_path):
    samples = [(torch.zeros(1), int(i % 8 == 0)) for i in range(16)]
    sites = {"labels": [0, 1] * 8, "test_labels": [0, 1] * 8}
    task = skewbench.TorchTask(torch.nn.Linear(1, 2), torch.nn.functional.cross_entropy, samples, samples, **sites)
    with pytest.warns(UserWarning, match="chance level"):
        rows = skewbench.train(task, workers=1, batch=8, epochs=1, out=tmp_path, progress=False)
    assert rows["accuracy"].notna().all() and skewbench.read(tmp_path, by="class")["accuracy"].isna().all()


def test_a_collapse_on_unequal_classes_is_a_warning(tmp_path):
    source = """
import skewbench, torch
def task(data):
    samples = [(torch.zeros(1), int(i % 8 == 0)) for i in range(64)]
    return skewbench.TorchTask(torch.nn.Linear(1, 2), torch.nn.functional.cross_entropy, samples, samples)
"""
    file = tmp_path / "blind.py"
    file.write_text(source)
    with pytest.warns(UserWarning, match="every evaluated worker ended at chance level"):
        rows = skewbench.train(file, workers=1, batch=8, lr=0.5, out=tmp_path / "runs", progress=False)
    assert rows["accuracy"].iloc[-1] == 0.875
    assert rows["accuracy_worst_class"].iloc[-1] == 0
    by_class = skewbench.read(rows.file[0], by="class")
    assert by_class[["class", "accuracy"]].tail(2).values.tolist() == [[0, 1], [1, 0]]


def test_read_opens_a_communication_result(tmp_path):
    options = "--ranks 1 --operations gossip --transports auto --sizes 4B,4KB --iterations 5 --out comm"
    code, output = capture([sys.executable, "-m", "skewbench", "bench", "comm", *options.split()], cwd=tmp_path)
    assert code == 0, output
    frame = skewbench.read(tmp_path)
    assert frame["bytes"].tolist() == [4, 4000]
    assert (frame["t_p50_s"] > 0).all()
    assert frame["t_p99_s"].isna().all()  # it needs 100 rounds
