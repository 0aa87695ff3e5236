"""Tests --algorithm FILE.py: against the algorithms in C++, and on wrong input."""

import contextlib
import gzip
import linecache
import re
import sys
import types
import zlib
from pathlib import Path

import numpy as np
import pytest
import torch

from skewbench import Error
from skewbench.pytorch import algorithm_runner, replica, step_record
from skewbench.report import methods
from skewbench.results import results_file
from skewbench.sweep import sweep_file
from skewbench.sweep.expansion import expand
from skewbench.worker import Run, Worker
from tests.train.helpers import QUADRATICS, SECONDS, SMALL, RunTest, TrainTest, contents, small, words

FILE = Path(__file__).with_name("algorithms_fixture.py")
UNEVEN = {"sample-time": "uniform:0.001:0.01", "latency": "uniform:0.001:0.02", "bandwidth": "uniform:1e5:1e6"}
BATCH_NORM = {**SMALL, "dataset": "synthetic:16x16x1,4,84,40", "model": "lenet5", "norm": "batch", "lr": "0.01"}


class AgainstBuiltIn(RunTest):
    def assert_matches(self, rule, algorithm, options, ranks, tolerance, codec="none"):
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
        self.assert_matches("d_psgd", "d_psgd", {**BATCH_NORM, "topology": "exponential"}, 2, 1e-5)

    def test_gradient_tracking_of_updates(self):
        # With seed 1 and AVX-512, a few weights jump apart in step 5, as when rounding flips a ReLU.
        self.assert_matches(
            "gradient_tracking", "gradient_tracking", {**SMALL, "topology": "star", "seed": "2"}, 1, 1e-5
        )

    def test_gradient_tracking_of_gradients_in_double(self):
        options = {**QUADRATICS, "lr": "0.01", "weight-decay": "0.1"}
        self.assert_matches("tracking_of_gradients", "gradient_tracking:form=qg", options, 1, 1e-12)

    def test_fedavg_with_adam(self):
        options = {**SMALL, "topology": "complete", "optimizer": "adam", "lr": "0.01", "lr-schedule": "warmup:1"}
        self.assert_matches("fedavg_to_the_end", "fedavg:every=3", options, 1, 1e-5)

    def test_an_encoded_mean_has_the_values_bytes_and_times_of_the_option(self):
        for rule, codec, ranks in (("bf16_all_reduce", "bf16", 1), ("int8_all_reduce", "int8:group=3", 2)):
            options = {**SMALL, "topology": "complete", "weight-decay": "0"}
            self.assert_matches(rule, "all_reduce_sgd", options, ranks, 1e-6, codec)


class WithATask(RunTest):
    def test_bit_identical_results_from_the_case_on_other_ranks_after_a_checkpoint(self):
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
            process = self.start({**again, "replica-check": "all"}, 2, out)
        output, _ = process.communicate(timeout=SECONDS)
        self.assertEqual(process.returncode, 42, output)
        self.assertIn("resuming after step", self.run_train(again, 1, out))
        self.assert_bit_identical(contents(out)[0], contents(self.folder / "whole.h5")[0])


class Warnings(RunTest):
    def test_steps_without_a_gradient_have_no_loss_and_a_lost_state_is_named(self):
        options = {**SMALL, "dataset": "synthetic:4x4x1,4,84,40", "model": "logistic", "norm": "none"}
        self.run_train({**options, "algorithm": f"{FILE}:rule=idle_and_forgetful"}, 1, self.folder / "idle.h5")
        run = results_file.read_run(self.folder / "idle.h5")
        self.assertAlmostEqual(run.rows["train_loss"][-1], np.log(4), places=5)  # the model stays at zero
        self.assertIn("never changed w.state('momentum')", run.environment["warning"])

    def test_a_last_step_without_a_yield_is_named(self):
        options = {**QUADRATICS, "epochs": "4steps", "lr": "0.01", "topology": "complete", "trajectory": ""}
        for rule, is_named in (("fedavg", True), ("fedavg_to_the_end", False)):
            out = self.folder / f"{rule}.h5"
            self.run_train({**options, "algorithm": f"{FILE}:rule={rule}"}, 2, out)
            self.assertEqual("w.is_last_step" in results_file.read_run(out).environment.get("warning", ""), is_named)
            are_equal = [bool((models == models[0]).all()) for models in contents(out)[0]["trajectory"]]
            self.assertEqual(are_equal, [True, False, False, True, not is_named])

    def test_an_algorithm_that_cannot_yield_has_no_round_to_end(self):
        file, out = self.folder / "alone.py", self.folder / "alone.h5"
        file.write_text("def algorithm(w): w.x = w.local_step()")
        self.run_train({**QUADRATICS, "epochs": "2steps", "algorithm": str(file)}, 1, out)
        self.assertNotIn("warning", results_file.read_run(out).environment)


class Errors(TrainTest):
    def errors_on_two_ranks(self, rule, **more):
        options = words({**SMALL, "algorithm": f"{FILE}:rule={rule}", "out": str(self.out / "x.h5"), **more})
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

    def test_hidden_state_in_a_deferred_step_is_found_before_the_result_is_written(self):
        errors = self.errors_on_two_ranks("hidden_residual", **{"replica-check": "all", "epochs": "3steps"})
        self.assertRegex(errors, "step [01] of worker 0 gives a different result")
        self.assertFalse((self.out / "x.h5").exists())

    def test_what_it_cannot_honour(self):
        for option, value, message in (
            ("codec", "sign", "decides itself what is sent"),
            ("drop", "0.1", "no rule for lost messages"),
            ("topology", "double_binary_trees", "sends whole vectors"),
            ("running-stats", "mixed", "yield w.statistics"),
            ("eval-point", "before_mixing", "keeps no model"),
            ("all-reduce", "library", "--all-reduce library"),
            ("replica-check", "none", "sample or all"),
            ("device", "cuda", "on the host only"),
            ("algorithm", "absent.py", "absent.py is missing"),
            ("algorithm", f"{FILE}@00000000", "does not match"),
        ):
            self.assert_refused(message, *small(**{"algorithm": str(FILE), option: value}))


def test_a_sweep_pins_the_file_and_a_table_shows_its_name(tmp_path):
    (tmp_path / "s.toml").write_text(f'name = "s"\nreason = "r"\n[[grid]]\nalgorithm = ["{FILE}:rule=fedavg"]\n')
    (case,) = expand(sweep_file.load(tmp_path / "s.toml")).cases
    assert case.options["algorithm"] == f"{FILE}@{zlib.crc32(FILE.read_bytes()):08x}:rule=fedavg"
    assert methods.name(case.config["algorithm"]) == "algorithms_fixture (rule=fedavg)"


class SilentRank:
    def ask(self, *words):
        return []


class SourceServer:
    """Like serve.AlgorithmServer, for source text and vectors of 16 parameters."""

    def __init__(self, source, workers):
        self.source = f"import functools, os, random, numpy, skewbench, torch\n{source}"
        self.run = Run(SilentRank(), seed=1, workers=workers, size=16, argument=torch.zeros(16), result=torch.zeros(16))

    def build(self, check=None):
        module = {"__name__": "mine"}
        file = f"cell-{hash(self.source)}"
        linecache.cache[file] = (0, None, self.source.splitlines(True), file)
        exec(compile(self.source, file, "exec"), module)
        self.runner = algorithm_runner.AlgorithmRunner(module["algorithm"], {}, self.run, check)
        self.repeat = self.runner.repeat
        if check is None:
            torch.set_num_threads(1)  # the thread pool of earlier tests has not survived the fork
            replica.protect_files()


def take_steps(source, steps=1, workers=1, check_all=True):
    """Runs the source's algorithm(w) in this process and a replica. The workers have no neighbours."""
    server = SourceServer(source, workers)
    with contextlib.ExitStack() as stack:
        replicas = [
            replica.Replica(server) for _ in range(algorithm_runner.REPLICAS["auto" if check_all else "sample"])
        ]
        for process in replicas:
            stack.callback(process.close)
            process.call("build")
        check = algorithm_runner.ReplicaCheck(server.run, replicas, is_sampling=not check_all)
        server.build(check)
        runner = server.runner
        for number in range(workers):
            runner._workers[number] = Worker(server.run, number, 100, torch.zeros(16) + number, torch.zeros(1))
        for step in range(steps):
            reply = runner.step(step, 0.1)
            while reply[0] == algorithm_runner.TO_NEIGHBOURS:
                reply = runner.receive()
        check.flush()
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


@pytest.mark.parametrize(
    "body",
    ["m = m + 1; w.state('m').copy_(m)", "old = m; m = m + 1; old.copy_(m)", "m = 2 * m.add_(1)", "m = m[:]; m += 1"],
)
def test_a_state_may_be_updated_through_another_name(body):
    assert take_steps(f"def algorithm(w): m = w.state('m'); {body}", 2)._workers[0]._state["m"].tolist() == [2] * 16


def test_only_states_that_no_step_writes_count_as_unchanged():
    body = "w.state('lost', 1.0); w.state('reset').zero_(); w.state('raw').data += 1; w.state('mask', torch.rand(3))"
    assert take_steps(f"def algorithm(w): {body}").unchanged("0") == ["w.state('lost')"]


@pytest.mark.parametrize(
    "body, message",
    [
        ("w.x = torch.zeros(1)", r"w.x must be float32\[16\], not float32\[1\]"),
        ("w.gradient(torch.zeros(4, 4))", r"must be float32\[16\], not float32\[4, 4\]"),
        ("w.local_step(0.5)", "not a value of type float"),
        ("w.local_step(), w.local_step()", "a step has one batch"),
        ("w.gradient(), w.gradient()", "a step has one batch"),
        ("a, m = 1, w.state('m'); m = 0.9 * m + w.x", r"`m = 0.9 \* m \+ w.x` does not change w.state\('m'\)"),
        ("w.momentum = 0", r"w.state\('momentum'\)"),
        ("w.log('norm', 1)", r"algorithm.logs = \['norm'\]"),
        ("return w.local_step()", "assign the model to w.x"),
        ("yield", "must yield dense tensors"),
        ("yield w.x, 1.0", "not a value of type float"),
        ("yield w.x[:0]", "at least one value"),
        ("yield w.mean(torch.arange(3))", r"not int64\[3\]"),
    ],
)
def test_a_mistake_gets_an_error_message(body, message):
    with pytest.raises(Error, match=message):
        take_steps(f"def algorithm(w): {body}")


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
