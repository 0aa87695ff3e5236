"""Tests --algorithm FILE.py: against the algorithms in C++, and on wrong input."""

import gzip
import re
import sys
import types
import zlib
from pathlib import Path

import numpy as np
import pytest
import torch

from skewbench import Error, user_sources
from skewbench.cases.expansion import expand
from skewbench.pytorch import algorithm_runner
from skewbench.report import methods
from skewbench.results import results_file
from skewbench.sweeps import sweep_file
from skewbench.worker import Run, Worker
from tests.train.helpers import QUADRATICS, SECONDS, SMALL, RunTest, TrainTest, contents, small, words

FILE = Path(__file__).with_name("algorithms_fixture.py")
UNEVEN = {"sample-time": "uniform:0.001:0.01", "latency": "uniform:0.001:0.02", "bandwidth": "uniform:1e5:1e6"}
BATCH_NORM = {**SMALL, "dataset": "synthetic:16x16x1,4,84,40", "model": "lenet5", "norm": "batch", "lr": "0.01"}


class Twins(RunTest):
    def assert_twins(self, rule, algorithm, options, ranks, tolerance, codec="none"):
        runs = []
        for method in ({"algorithm": f"{FILE}:rule={rule}"}, {"algorithm": algorithm, "codec": codec}):
            out = self.folder / f"{rule}{len(runs)}.h5"
            self.run_train({**options, **UNEVEN, "trajectory": "", **method}, ranks, out)
            runs.append(contents(out)[0] | {"clock": results_file.read_run(out).recorded["virtual_seconds"]})
        got, want = runs
        self.assertGreater(np.abs(want["trajectory"][-1] - want["trajectory"][0]).max(), 1000 * tolerance)
        for name in ("trajectory", "loss", "train_loss"):
            np.testing.assert_allclose(got[name], want[name], rtol=tolerance, atol=tolerance, err_msg=name)
        for name in ("payload_bytes", "wire_bytes", "clock", "samples"):
            np.testing.assert_array_equal(got[name], want[name], err_msg=name)

    def test_d_psgd_on_a_graph_that_changes_with_batch_norm(self):
        self.assert_twins("d_psgd", "d_psgd", {**BATCH_NORM, "topology": "exponential"}, 2, 1e-5)

    def test_gradient_tracking_of_updates(self):
        # With seed 1 and AVX-512, a few weights jump apart in step 5, as when rounding flips a ReLU.
        self.assert_twins("gradient_tracking", "gradient_tracking", {**SMALL, "topology": "star", "seed": "2"}, 1, 1e-5)

    def test_gradient_tracking_of_gradients_in_double(self):
        options = {**QUADRATICS, "lr": "0.01", "weight-decay": "0.1"}
        self.assert_twins("tracking_of_gradients", "gradient_tracking:form=qg", options, 1, 1e-12)

    def test_fedavg_with_adam(self):
        options = {**SMALL, "topology": "complete", "optimizer": "adam", "lr": "0.01", "lr-schedule": "warmup:1"}
        self.assert_twins("fedavg", "fedavg:every=3", options, 1, 1e-5)

    def test_an_encoded_mean_has_the_values_bytes_and_times_of_the_option(self):
        for codec, ranks in (("bf16", 1), ("int8", 2)):
            options = {**SMALL, "topology": "complete", "weight-decay": "0"}
            self.assert_twins(f"{codec}_all_reduce", "all_reduce_sgd", options, ranks, 1e-6, codec)


class WithATask(RunTest):
    def test_same_bits_from_the_case_on_other_ranks_after_a_checkpoint(self):
        task = str(FILE.with_name("serve_fixture.py"))
        options = {"task": task, "workers": "5", "batch": "4", "epochs": "40steps", "eval-every": "20steps"}
        self.run_train({**options, "algorithm": f"{FILE}:rule=everything"}, 1, self.folder / "whole.h5")
        whole = results_file.read_run(self.folder / "whole.h5")
        self.assertIn(f"/algorithms_fixture.py@{zlib.crc32(FILE.read_bytes()):08x}:rule=everything/", whole.case)
        self.assertIn("--momentum 0.9 had no effect", whole.environment["warning"])
        self.assertNotIn("never changed", whole.environment["warning"])
        self.assertLess(whole.rows["loss_of_average"][-1], whole.rows["loss_of_average"][0])
        np.testing.assert_array_equal(whole.recorded["logged_count"][:, 4], [np.nan, 20, 40])
        self.assertFalse(whole.recorded["logged_gaps"][-1].any())  # although the algorithm adds noise there
        self.assertAlmostEqual(whole.recorded["logged_samples"][-1, 0], whole.class_histogram.sum(), places=3)
        self.assertEqual(whole.rows["samples"][-1], 40 * 5 * 4)  # two gradients, but one batch

        length = whole.recorded["logged_length"][-1, 0]
        to_neighbours = 2 * 5 * sum(1 + (8 + 2) * (1 + step % 3) for step in range(40))
        self.assertEqual(whole.rows["payload_bytes"][-1].sum(), to_neighbours + 40 * 2 * (5 - 1) * 4 * (1 + length))

        again, out = {"case": whole.case, "task": task, "algorithm": str(FILE)}, self.folder / "resumed.h5"
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("SKEWBENCH_STOP_AT", "3")
            process = self.start(again, 2, out)
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, 42, output)
        self.assertIn("resuming after step", self.run_train(again, 1, out))
        self.assert_same_bits(contents(out)[0], contents(self.folder / "whole.h5")[0])


class Slips(RunTest):
    def test_steps_without_a_gradient_have_no_loss_and_a_lost_state_is_named(self):
        options = {**SMALL, "dataset": "synthetic:4x4x1,4,84,40", "model": "logistic", "norm": "none"}
        self.run_train({**options, "algorithm": f"{FILE}:rule=idle_and_forgetful"}, 1, self.folder / "idle.h5")
        run = results_file.read_run(self.folder / "idle.h5")
        self.assertAlmostEqual(run.rows["train_loss"][-1], np.log(4), places=5)  # the model stays at zero
        self.assertIn("never changed w.state('momentum')", run.environment["warning"])


class Refusals(TrainTest):
    seconds = SECONDS

    def errors_on_two_ranks(self, rule):
        options = words({**SMALL, "algorithm": f"{FILE}:rule={rule}", "out": str(self.out / "x.h5")})
        codes, _, errors = self.run_train(*options, ranks=2)
        self.assertEqual(codes, [1, 1], errors)
        self.assertEqual(len(re.findall("^train: ", errors, re.M)), 1, errors)
        return errors

    def test_a_worker_on_another_rank_that_does_not_yield(self):
        errors = self.errors_on_two_ranks("one_ends_early")
        self.assertRegex(errors, r"in one_ends_early\n +yield w.x")
        self.assertRegex(errors, r"train: .* in step 3, worker 0 yields float32\[\d+\] and worker 6 ends its step")

    def test_an_exception_of_one_worker(self):
        errors = self.errors_on_two_ranks("one_raises")
        self.assertRegex(errors, r"(?s)in one_raises\n.*train: .*fixture.py raised ZeroDivisionError")

    def test_what_it_cannot_honour(self):
        for option, value, sentence in (
            ("codec", "sign", "decides itself what is sent"),
            ("drop", "0.1", "no rule for lost messages"),
            ("topology", "double_binary_trees", "sends whole vectors"),
            ("running-stats", "mixed", "yield w.statistics"),
            ("eval-point", "before_mixing", "keeps no model"),
            ("all-reduce", "library", "--all-reduce library"),
            ("device", "cuda", "on the host only"),
            ("algorithm", "absent.py", "absent.py is missing"),
            ("algorithm", f"{FILE}@00000000", "does not match"),
        ):
            self.assert_refused(sentence, *small(**{"algorithm": str(FILE), option: value}))


def test_a_sweep_pins_the_file_and_a_table_shows_its_name(tmp_path):
    (tmp_path / "s.toml").write_text(f'name = "s"\nreason = "r"\n[[grid]]\nalgorithm = ["{FILE}:rule=fedavg"]\n')
    (case,) = expand(sweep_file.load(tmp_path / "s.toml")).cases
    assert case.options["algorithm"] == f"{FILE}@{zlib.crc32(FILE.read_bytes()):08x}:rule=fedavg"
    assert methods.name(case.config["algorithm"]) == "algorithms_fixture (rule=fedavg)"


class SilentRank:
    def ask(self, *words):
        return []


def take_steps(source, steps=1):
    """Runs the source's algorithm(w) in this process, for one worker with 16 parameters and no neighbours."""
    module = {"__name__": "mine"}
    exec(f"import functools, random, numpy, torch\n{source}", module)
    run = Run(SilentRank(), seed=1, workers=1, size=16, argument=torch.zeros(16), result=torch.zeros(16))
    runner = algorithm_runner.AlgorithmRunner(module["algorithm"], {}, run)
    runner._workers[0] = Worker(run, 0, 100, torch.zeros(16), torch.zeros(1))
    for step in range(steps):
        reply = runner.step(step, 0.1)
        while reply[0] == algorithm_runner.TO_NEIGHBOURS:
            reply = runner.receive()
    return runner


@pytest.mark.parametrize(
    "body",
    [
        "old = w.x; w.x = old + 1; w.x += w.x - old",
        "w.x.data = w.x + 2",
        "x = w.x; w.x += 1; x += 1",
        "kept = w.x + 1; w.x = kept; w.x += kept; w.x *= kept",
    ],
)
def test_the_model_changes_as_any_tensor_would(body):
    worker = take_steps(f"def algorithm(w): {body}")._workers[0]
    assert worker._model.tolist() == [2] * 16


def test_a_state_that_starts_as_an_integer_holds_fractions():
    worker = take_steps("def algorithm(w): w.x.fill_(w.state('s', 0).fill_(0.5))")._workers[0]
    assert worker._model.tolist() == [0.5] * 16


def test_only_states_that_no_step_writes_count_as_unchanged():
    body = "w.state('lost', 1.0); w.state('reset').zero_(); w.state('raw').data += 1; w.state('mask', torch.rand(3))"
    assert take_steps(f"def algorithm(w): {body}").unchanged("0") == ["w.state('lost')"]


def test_a_global_of_an_imported_module_is_refused(tmp_path, monkeypatch):
    module = types.ModuleType("imported")
    module.__file__, module.calls = str(tmp_path / "imported.py"), 0
    monkeypatch.setitem(sys.modules, "imported", module)
    with pytest.raises(Error, match="changes `imported.calls`"):
        take_steps("import imported\ndef algorithm(w): imported.calls += 1")


@pytest.mark.parametrize(
    "body, sentence",
    [
        ("w.x = torch.zeros(1)", r"w.x must be float32\[16\], not float32\[1\]"),
        ("w.gradient(torch.zeros(4, 4))", r"must be float32\[16\], not float32\[4, 4\]"),
        ("w.local_step(0.5)", "not a value of type float"),
        ("w.local_step(), w.local_step()", "a step has one batch"),
        ("w.gradient(), w.gradient()", "a step has one batch"),
        ("w.momentum = 0", r"w.state\('momentum'\)"),
        ("w.log('norm', 1)", r"algorithm.logs = \['norm'\]"),
        ("return w.local_step()", "assign the model to w.x"),
        ("yield", "must yield dense tensors"),
        ("yield w.x, 1.0", "not a value of type float"),
        ("yield w.x[:0]", "at least one value"),
        ("yield w.mean(torch.arange(3))", r"not int64\[3\]"),
    ],
)
def test_a_slip_gets_a_sentence(body, sentence):
    with pytest.raises(Error, match=sentence):
        take_steps(f"def algorithm(w): {body}")


@pytest.mark.parametrize(
    "source",
    [
        "kept = {}\ndef algorithm(w): kept[w.id] = 1",
        "kept = 0\ndef algorithm(w):\n global kept\n kept += w.step > 2",
        "kept = torch.zeros(16)\ndef algorithm(w): kept.add_(w.x + 1)",
        "kept = torch.Generator()\ndef algorithm(w): torch.rand(1, generator=kept)",
        "kept = numpy.random.default_rng(1)\ndef algorithm(w): kept.random()",
        "kept = random.Random(1)\ndef algorithm(w): kept.random()",
        "import itertools\nkept = itertools.count()\ndef algorithm(w): next(kept)",
        "class Kept: calls = 0\ndef algorithm(w): Kept.calls += 1",
        "def algorithm(w, kept=[]): kept.append(1)",
        "def algorithm(w): algorithm.calls = w.step",
        "@functools.cache\ndef kept(n): return torch.zeros(n)\ndef algorithm(w): kept(16).add_(1)",
        "@functools.lru_cache(2)\ndef kept(n): return torch.rand(n)\ndef algorithm(w): kept(n=16)",
        "kept = torch.zeros(16)\ndef algorithm(w): kept.data += 1",
        "kept = bytearray(1)\ndef algorithm(w): kept[0] += 1",
        "kept = [[[[[[0]]]]]]\ndef algorithm(w): kept[0][0][0][0][0][0] += 1",
        "kept = (i for i in range(9))\ndef algorithm(w): next(kept)",
        "class Box: __slots__ = ['n']\nkept = Box()\ndef algorithm(w): kept.n = 1",
        "import threading\nkept = threading.local()\ndef algorithm(w): kept.n = 1",
        "def algorithm(w): functools.kept_by_a_test = w.step",
        "def algorithm(w): setattr(functools, 'set_by_a_test', w.step)",
    ],
)
def test_a_value_that_workers_would_share_is_refused(source):
    with pytest.raises(Error, match="changes `(kept|Kept|algorithm)`"):
        take_steps(source, 4)


PACKAGE = """
residuals, first = {}, None
def compress(w): residuals[w.id] = w.step
def once(w):
    global first
    first = first or w.id + 1
class Codec:
    calls = 0
    def encode(self): Codec.calls += 1
def double(x): return 2 * x
"""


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


@pytest.mark.parametrize(
    "source, name",
    [
        ("def algorithm(w): os.environ['KEPT'] = '1'", "os.environ"),
        ("def algorithm(w): installed.compress(w)", "installed.residuals"),
        ("from installed import once as algorithm", "first"),
        ("def algorithm(w): installed.residuals[0] = 1", "installed.residuals"),
        ("def algorithm(w): installed.Codec().encode()", "Codec"),
        ("def algorithm(w): torch.load('e.pt') if w.step else torch.save(w.x, 'e.pt')", "e.pt"),
        ("def algorithm(w): numpy.save('e', [1]), numpy.load('e.npy'), os.remove('e.npy')", "e.npy"),
        ("torch.save(0, 'e.pt')\ndef algorithm(w): torch.save(1, 'e.pt') if w.step else torch.load('e.pt')", "e.pt"),
        ("def algorithm(w): sqlite3.connect('e.db').execute(f'create table t{w.step} (a)')", "e.db"),
        ("kept = tempfile.TemporaryFile()\ndef algorithm(w): kept.write(b'1'), kept.seek(0)", "file"),
        ("kept = io.BytesIO()\ndef algorithm(w): kept.write(b'1')", "file"),
    ],
)
def test_state_in_a_file_the_environment_or_an_installed_package_is_refused(installed, source, name):
    with pytest.raises(Error, match=f"changes `[^`]*{name}"):
        take_steps(installed + source, 4)


@pytest.mark.parametrize(
    "top, value",
    [
        ("", "os.path.exists('flag'); open('flag', 'w').close()"),
        ("import h5py; file = h5py.File('e.h5', 'w'); file['e'] = [0]", "file['e'][0]; file['e'][0] += 1"),
        ("import tqdm; bar = tqdm.tqdm()", "bar.n; bar.update()"),
        ("", "numpy.random.default_rng().random()"),
    ],
)
@pytest.mark.parametrize("use", ["w.x += v", "w.state('s').add_(v)", "w.gradient(w.x + v)", "yield w.x + v"])
def test_a_step_that_differs_when_it_is_repeated_is_refused(installed, top, value, use):
    with pytest.raises(Error, match="step 0 of worker 0 gives another result"):
        take_steps(f"{installed}{top}\ndef algorithm(w):\n v = {value}\n {use}", 2)


def test_a_state_that_has_a_graph_can_be_repeated():
    take_steps("def algorithm(w): w.state('s').add_(torch.ones(16, requires_grad=True))", 2)


def test_a_rare_step_that_sends_is_repeated(installed):
    source = "def algorithm(w):\n if w.step == 4:\n  yield w.x\n  w.x += os.path.exists('flag'); open('flag', 'w')"
    with pytest.raises(Error, match="step 4 of worker 0 gives another result"):
        take_steps(installed + source, 6)


@pytest.mark.parametrize("question", ["os.path.exists('flag')", "pathlib.Path('flag').is_file()"])
def test_a_file_that_appears_in_a_step_that_is_not_repeated_is_refused_unless_it_is_a_log(installed, question):
    source = f"{installed}import pathlib\ndef algorithm(w):\n if w.step > 4 and not {question}: open('flag', 'w')"
    with pytest.raises(Error, match="asks whether .*flag exists"):
        take_steps(source, 7).require_nothing_shared()
    Path("flag").unlink()
    take_steps(source + "\n if w.step == 9: open('flag', 'a')", 10).require_nothing_shared()


def test_an_algorithms_files_count_among_the_caches_too(installed, tmp_path, monkeypatch):
    monkeypatch.setattr(user_sources, "_CACHES", f"{tmp_path}/")
    with pytest.raises(Error, match="changes `.*e.pt"):
        take_steps("def algorithm(w): torch.load('e.pt') if w.step else torch.save(w.x, 'e.pt')", 2)
    recorder = user_sources.Recorder()
    recorder._role = "algorithm"
    recorder._hear_open("e.pt", 0)
    assert any(word.endswith("/e.pt") for word in recorder.words())


@pytest.mark.parametrize(
    "package, top, line",
    [
        ("tqdm", "bar = tqdm.tqdm()", "bar.update(), tqdm.tqdm.write('a')"),
        ("einops", "", "einops.rearrange(w.x, '(a b) -> a b', a=4)"),
        ("torch.utils.tensorboard", "log = torch.utils.tensorboard.SummaryWriter()", "log.add_scalar('a', 1)"),
        ("h5py", "log = h5py.File('log.h5', 'w')", "log[str(w.step)] = 1"),
    ],
)
def test_a_package_that_feeds_nothing_back_is_allowed(installed, package, top, line):
    pytest.importorskip(package, exc_type=ImportError)
    take_steps(f"import {package}\n{top}\ndef algorithm(w): {line}", 4)


def test_logs_constant_files_and_libraries_are_allowed(installed):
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
    torch.save(w.x, 'model.pt')
    logger.warning(w.step)
    pandas.DataFrame({'step': [w.step]}).to_csv('log.csv', mode='a')
    with open('appended.log', 'a') as appended:
        for file in (log, appended, sys.stdout):
            print(w.step, file=file)
"""
    take_steps(installed + source, 4)
    for name in ("open.log", "appended.log", "logger.log"):  # the repetition of a step adds nothing
        assert Path(name).read_text() == "0\n1\n2\n3\n"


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
    if w.step == 2:
        log.close()
"""
    take_steps(source, 3)
    assert set(gzip.decompress(Path("log.gz").read_bytes()).split()) == {b"0", b"1", b"2"}


def test_a_change_in_the_last_step_is_refused():
    with pytest.raises(Error, match="changes `kept`"):
        take_steps("kept = [0] * 9999\ndef algorithm(w): kept[0] = int(w.step == 6)", 7).require_nothing_shared()


def test_a_module_that_a_step_imports_may_be_read_but_not_changed(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    for name in ("only_read", "set_once"):
        (tmp_path / f"{name}.py").write_text("first = None\nclass A:\n def f(self): return first\na = A()")
    take_steps("def algorithm(w):\n import only_read\n only_read.a.f()", 2)
    with pytest.raises(Error, match="changes `set_once.first`"):
        take_steps("def algorithm(w):\n import set_once\n set_once.first = 1")


def test_a_cache_of_constants_and_a_logger_are_allowed():
    source = "import logging\nlog = logging.getLogger('a')\n"
    source += "@functools.lru_cache(typed=True)\ndef ones(n, by=1): return {'a': torch.ones(n) * by}\n"
    take_steps(source + "@torch.no_grad()\ndef algorithm(w): log.debug(ones(16)['a'] + ones(16, by=2)['a'])", 4)


def test_constants_and_the_global_generators_are_allowed():
    source = "from numpy.random import rand\nfrom random import gauss\nTABLE = {'a': torch.ones(16)}\n"
    take_steps(source + "def algorithm(w): w.x += TABLE['a'] * rand() * gauss(0, 1) * torch.rand(16)", 4)
