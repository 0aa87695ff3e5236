"""Tests that the replica check finds hidden state in an algorithm, and allows harmless side effects."""

import gzip
import sys
import types
from pathlib import Path

import numpy as np
import pytest
import torch

from skewbench import Error
from skewbench.pytorch import algorithm_runner, step_record
from tests.pytorch.source_steps import take_steps

PACKAGE = """
residual = 0
def compress(x):
    global residual
    residual = 0.5 * residual + 0.1 * x
    return residual
def double(x): return 2 * x
"""
MISMATCH = "gives a different result in the replica"


@pytest.fixture
def installed(tmp_path, monkeypatch):
    """Works in an empty folder, with the package `installed` and an environment that is put back."""
    (tmp_path / "site-packages").mkdir()
    (tmp_path / "site-packages/installed.py").write_text(PACKAGE)
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KEPT", "")
    yield "import installed, io, os, sqlite3, tempfile\n"
    sys.modules.pop("installed", None)


@pytest.mark.parametrize("check_all", [False, True])
@pytest.mark.parametrize(
    "top, line",
    [
        ("e = torch.zeros(16)", "w.x += e.add_(0.1 * w.x)"),
        ("@functools.cache\ndef e(n): return torch.zeros(n)", "w.x += e(16).add_(0.1 * w.x)"),
        ("e = {}", "e[w.id] = 0.9 * e.get(w.id, 0) + 1; w.x += e[w.id]"),
        ("e = {}", "w.x += e.setdefault(w.id, w.x + 1)"),
        ("e = {}", "w.x += e.setdefault(0, w.x + 1)"),
        ("e = {}", "if w.step >= 20: e[w.id] = e.get(w.id, 0) + 1; w.x += e[w.id]"),
        ("g = torch.Generator().manual_seed(1)", "w.x += torch.rand(16, generator=g)"),
        ("class K: n = 0", "K.n += 1; w.x += K.n > 35"),
        ("e = torch.zeros(16)", "if w.step % 7 == 6: w.x += e.add_(w.x)"),
        ("e = torch.zeros(16)", "if w.id in (1, 2): w.x += e.add_(0.1 * w.x)"),
        ("e = torch.zeros(16)", "if w.id == 3: w.x += e.add_(0.1 * w.x)"),
        ("e = {}", "if w.step == 0: e[w.id] = w.x + 1\n if w.step > 20: w.x += e.get(w.id, 0)"),
        ("", "w.x += installed.compress(w.x)"),
        ("", "os.environ['KEPT'] += '1'; w.x += len(os.environ['KEPT'])"),
        ("torch.save(0, 'e.pt')", "w.x += 0.1 * torch.load('e.pt'); torch.save(w.x, 'e.pt')"),
        ("import h5py; f = h5py.File('e.h5', 'w'); f['e'] = [0]", "f['e'][0] += 1; w.x += f['e'][0]"),
        ("", "w.x += numpy.random.default_rng().random()"),
    ],
)
def test_hidden_state_is_an_error(installed, top, line, check_all):
    with pytest.raises(Error, match=MISMATCH):
        take_steps(f"{installed}{top}\ndef algorithm(w):\n {line}", 40, 4, check_all)


@pytest.mark.parametrize(
    "line",
    [
        "if w.step == 22 and w.id in (1, 2): e.append(1); w.x += len(e)",
        "if w.step == 39: e.append(1); w.x += len(e)",
        "w.x += os.path.exists('flag'); open('flag', 'w').close()",
    ],
)
def test_checking_all_finds_state_that_matters_in_one_step(installed, line):
    with pytest.raises(Error, match=MISMATCH):
        take_steps(f"e = []\ndef algorithm(w):\n {line}", 40, 4)


@pytest.mark.parametrize(
    "workers, line",
    [
        (4, "if w.step % 100 == 99: e[0] = 0.5 * e.get(0, w.x) + 0.5 * w.x; w.x = e[0]"),
        (4, "if w.step % 100 == 99: e[w.id] = e.get(w.id, 0) + 1; w.x += e[w.id]"),
        (1, "if w.step % 64 == 63: e[0] = e.get(0, 0) + 1; w.x += e[0]"),
        (4, "if w.step == 10: e[w.id] = 1\n if w.step == 250: w.x += e.get(w.id, 0)"),
        (4, "e[w.id] = w.x + w.step\n w.x += (w.step == 277 and w.id == 3) * e.get(2, 0)"),
    ],
)
def test_state_that_matters_rarely_is_an_error(workers, line):
    with pytest.raises(Error, match=MISMATCH):
        take_steps(f"e = {{}}\ndef algorithm(w):\n {line}", 300, workers)


@pytest.mark.parametrize("mode, most_missed", [("auto", 0.3), ("all", 1 / 8)])
def test_a_value_that_only_the_next_step_reads_is_rarely_missed(monkeypatch, mode, most_missed):
    """The worst case: a model so large that no step waits. A replica that repeats both steps has the value too."""
    monkeypatch.setattr(algorithm_runner, "MAX_DEFERRED_BYTES", 0)
    repeated_by = []

    class Counting:
        def call_each(self, method, calls):
            repeated_by.extend([self] * len(calls))
            return [record.checksums for record, _ in calls]

    run = types.SimpleNamespace(buffer=types.SimpleNamespace(used=0), tensors={})
    check = algorithm_runner.ReplicaCheck(run, [Counting() for _ in range(algorithm_runner.REPLICAS[mode])], False)
    for step in range(2000):
        run.records = {0: types.SimpleNamespace(id=0, step=step, checksums=[])}
        check.end_step(has_communicated=True)
    assert len(repeated_by) == 2000
    assert np.mean([a is b for a, b in zip(repeated_by, repeated_by[1:])]) < most_missed


@pytest.mark.parametrize("dtype", [torch.float32, torch.float64, torch.uint8])
def test_the_checksum_of_a_long_tensor_sees_every_value_and_their_order(dtype):
    values = (torch.arange(40_001) % 251).to(dtype)[1:]
    variants = [values, values.roll(1), values.roll(1024), values.flip(0), -values, values.view(2, -1)]
    for index in (0, 20_000, -1):
        variants.append(values.clone())
        variants[-1][index] += 1
    assert len({step_record.checksum([tensor]) for tensor in variants}) == len(variants)
    assert step_record.checksum([values.repeat_interleave(2)[::2]]) == step_record.checksum([values])


@pytest.mark.parametrize(
    "line",
    [
        "s = w.state('s', torch.ones(0)); s.resize_(len(s) + 1)[-1] = w.step; w.x += s.sum()",
        "s = w.state('s', torch.rand(4, 4).T); w.x += s.add_(1).flatten() * s.stride(0)",
        "s = w.state('s', torch.ones(16).to_sparse()); w.x += s.mul_(2).to_dense()",
        "s = w.state('s').requires_grad_(); s.sum().backward(); w.x += s.grad",
    ],
)
def test_a_state_of_any_form_is_repeated(line):
    take_steps(f"def algorithm(w): {line}", 3, 2)


@pytest.mark.parametrize(
    "use", ["w.x += v", "w.state('s').add_(v)", "w.gradient(w.x + v)", "yield w.x + v", "if v: w.gradient()"]
)
def test_every_output_of_a_step_is_compared(use):
    with pytest.raises(Error, match=f"step 0 of worker 0 {MISMATCH}"):
        take_steps(f"def algorithm(w):\n v = int(skewbench.is_replica)\n {use}")


@pytest.mark.parametrize(
    "line, message",
    [
        ("os.kill(os.getpid(), 9)", "replica process.* was killed by signal 9"),
        ("os._exit(3)", "exited with code 3"),
        ("{}[0]", "only the replica process raised KeyError at cell-.*:3"),
    ],
)
def test_a_failure_of_the_replica_is_an_error(line, message):
    with pytest.raises(Error, match=message):
        take_steps(f"def algorithm(w):\n if skewbench.is_replica: {line}")


@pytest.mark.parametrize("dtype", ["float8_e4m3fn", "uint16"])
def test_types_that_pickle_cannot_load_reach_the_replica(dtype):
    if not hasattr(torch, dtype):
        pytest.skip(f"this PyTorch has no {dtype}")
    runner = take_steps(f"def algorithm(w): w.x += w.state('s', torch.ones(16).to(torch.{dtype})).float()", 2)
    assert runner._workers[0]._model.tolist() == [2] * 16


def test_a_state_can_be_declared_in_inference_mode():
    runner = take_steps("@torch.inference_mode()\ndef algorithm(w): w.x += w.state('s').add_(1)", 2)
    assert runner._workers[0]._model.tolist() == [3] * 16


def test_a_state_that_has_a_graph_can_be_repeated():
    take_steps("def algorithm(w): w.state('s').add_(torch.ones(16, requires_grad=True))", 2)


@pytest.mark.parametrize("check_all", [False, True])
def test_rare_steps_that_communicate_are_repeated(check_all):
    source = "e = []\ndef algorithm(w):\n if w.step % 100 == 99:\n  e.append(1)\n  yield w.x + len(e)"
    with pytest.raises(Error, match=f"step 199 of worker 0 {MISMATCH}"):
        take_steps(source, 200, check_all=check_all)


@pytest.mark.parametrize(
    "package, top, line",
    [
        ("tqdm", "bar = tqdm.tqdm()", "bar.update(), tqdm.tqdm.write('a')"),
        ("torch", "cache, norms = {}, []", "w.x += cache.setdefault(16, torch.ones(16)); norms.append(w.x.norm())"),
        ("torch", "shift = torch.compile(lambda x: x + 1, backend='eager')", "w.x = shift(w.x)"),
        ("torch.utils.tensorboard", "log = torch.utils.tensorboard.SummaryWriter()", "log.add_scalar('a', 1)"),
        ("h5py", "log = h5py.File('log.h5', 'w')", "log[str(w.step)] = 1"),
    ],
)
def test_a_package_that_feeds_nothing_back_is_allowed(installed, package, top, line):
    pytest.importorskip(package, exc_type=ImportError)
    take_steps(f"import {package}\n{top}\ndef algorithm(w): {line}", 4)


def test_logs_constant_files_and_libraries_are_allowed(installed, capfd):
    source = """
import logging, pandas, scipy.fft, scipy.linalg, scipy.stats, sys
numpy.save('table', numpy.ones(16))
log = open('open.log', 'w', buffering=1)
logger = logging.getLogger('steps')
logger.addHandler(logging.FileHandler('logger.log'))
def algorithm(w):
    w.x += installed.double(torch.tensor(numpy.load('table.npy')))
    scipy.linalg.svd(scipy.fft.dct(w.x.view(4, 4).numpy())), scipy.stats.trim_mean(w.x.numpy(), 0.1)
    torch.optim.SGD([w.x], lr=0.1)
    torch.save(w.step, 'step.pt')
    numpy.savez('step.npz', step=w.step)
    logger.warning(w.step)
    pandas.DataFrame({'step': [w.step]}).to_csv('log.csv', mode='a')
    with open('appended.log', 'a') as appended:
        for file in (log, appended, sys.stdout):
            print(w.step, file=file)
"""
    take_steps(installed + source, 4)
    for name in ("open.log", "appended.log", "logger.log"):  # the repetition of a step adds nothing
        assert Path(name).read_text() == "0\n1\n2\n3\n"
    assert torch.load("step.pt") == np.load("step.npz")["step"] == 3
    assert capfd.readouterr().out == "0\n1\n2\n3\n"


@pytest.mark.parametrize("check_all", [False, True])
def test_a_step_can_rewrite_and_reread_a_scratch_file(installed, check_all):
    source = """
def algorithm(w):
    for _ in range(2):
        torch.save(w.x + 1, 'scratch.pt')
        w.x = torch.load('scratch.pt')
"""
    assert take_steps(source, 4, 2, check_all)._workers[0]._model.tolist() == [8] * 16


@pytest.mark.parametrize("rename", ["replace", "rename"])
def test_a_repetition_does_not_undo_an_atomic_save(installed, rename):
    source = f"""
def algorithm(w):
    torch.save(w.step, 'step.partial')
    os.{rename}('step.partial', 'step.pt')
    w.x += torch.load('step.pt')
"""
    take_steps(source, 4)
    assert torch.load("step.pt") == 3
    assert not Path("step.partial").exists()


def test_a_repetition_does_not_empty_a_log_that_its_step_has_begun(installed):
    source = """
def algorithm(w):
    if w.step == 0:
        with open('log', 'w') as log:
            print('step', file=log)
    with open('log', 'a') as log:
        print(w.step, file=log)
"""
    take_steps(source, 3)
    assert Path("log").read_text().split() == ["step", "0", "1", "2"]


def test_a_repetition_does_not_damage_a_compressed_log(installed):
    source = """
import gzip
log = gzip.open('log.gz', 'wt')
def algorithm(w):
    print(w.step, file=log)
    if w.step == 2 and not skewbench.is_replica:
        log.close()
"""
    take_steps(source, 3)
    assert gzip.decompress(Path("log.gz").read_bytes()).split() == [b"0", b"1", b"2"]


def test_constants_and_the_global_generators_are_allowed():
    source = "from numpy.random import rand\nfrom random import gauss\nTABLE = {'a': torch.ones(16)}\n"
    take_steps(source + "def algorithm(w): w.x += TABLE['a'] * rand() * gauss(0, 1) * torch.rand(16)", 4)
