"""Tests --task end to end. Every rank imports PyTorch, which takes seconds, so a run often checks several things."""

import os
import re
import subprocess
import zlib
from pathlib import Path

import h5py
import numpy as np
import pytest

from skewbench import Error
from skewbench.hdf5_file import read_attributes
from skewbench.launch import launch, signals
from skewbench.paths import BUILD
from skewbench.pytorch import rank, user_file
from tests.fixture import TIMEOUT, capture, wait_for, write_file
from tests.train.helpers import RunTest, contents

TRAIN = BUILD / "bin/train"
TASK = Path(__file__).with_name("serve_fixture.py")
OWN = {
    "task": str(TASK),
    "workers": "5",
    "batch": "4",
    "skew": "dirichlet:0.5",
    "epochs": "40steps",
    "eval-every": "20steps",
}
IMAGES = {
    "dataset": "synthetic:12x10x3,4,120,140",
    "workers": "4",
    "batch": "5",
    "lr": "0.002",
    "skew": "label:80",
    "epochs": "12steps",
}


class TaskTest(RunTest):
    def finish(self, options, ranks=1, out=None, train=TRAIN, **variables):
        """Returns the exit code and the output of a run, after all its processes have ended. It writes self.out."""
        self.out = out or self.folder / f"{os.urandom(4).hex()}.h5"
        process = self.start(options, ranks, self.out, [str(train)], env={**launch.environment(), **variables})
        self.addCleanup(signals.end, process, 1)
        output, _ = process.communicate(timeout=TIMEOUT)
        wait_for(lambda: not signals.session_members(process.pid))
        return process.returncode, output

    def passes(self, *arguments, **named):
        code, self.output = self.finish(*arguments, **named)
        self.assertEqual(code, 0, self.output)
        arrays, self.attributes = contents(self.out)
        return arrays

    def fails(self, message, *arguments, **named):
        """Returns what the run printed above its only message."""
        code, output = self.finish(*arguments, **named)
        self.assertNotEqual(code, 0, output)
        self.assertEqual(len(re.findall("^train: ", output, re.M)), 1, output)
        above, _, rest = output.partition("train: ")
        self.assertRegex(rest.splitlines()[0], message)
        return above


class WithoutPyTorch(TaskTest):
    def show(self, *words):
        return capture([TRAIN, *words, "--show-case"], env={**os.environ, "SKEWBENCH_PYTHON": "/missing"})[1].strip()

    def test_the_case_has_the_hash_and_one_spelling_of_the_arguments(self):
        file = write_file(self.folder / "x01.py", "first")
        case, arguments = self.show("--task", f"{file}:c=x/y,b=1.00,a=02"), ":a=2,b=1.0,c=x%2Fy"
        self.assertEqual(case, f"train:own/x01.py@{zlib.crc32(b'first'):08x}{arguments}/own/ring/n16/iid/d_psgd/seed1")
        self.assertEqual(repr(user_file.parse_arguments(arguments)), "{'a': 2, 'b': 1.0, 'c': 'x/y'}")
        self.assertEqual(
            list(user_file.parse_arguments(":a=False,b=true,c=None,d=none,e=1_2").values()),
            [False, True, None, "none", "1_2"],
        )
        self.assertEqual(self.show("--case", case), case)
        write_file(file, "second")
        self.fails("x01.py does not match", {"case": case, "task": str(file)})

    def test_options_that_do_not_apply_are_rejected(self):
        for option in (
            "--model lenet",
            "--norm group",
            "--init pytorch",
            "--kernels ref",
            "--running-stats frozen",
            "--pixels 0..1",
            "--dataset pca",
            "--augment mirror",
            "--skew rotation:90",
            "--skew similar:1",
            "--algorithm splitnn",
            "--algorithm data_quantization",
            "--algorithm scadles:sharers=0.5",
        ):
            self.assertRegex(self.show("--task", TASK, *option.split()), f"^train: {option} .*--task.*$")
        for value, message in (
            ("lenet", "FILE.py"),
            ("absent.py", "missing"),
            (f"{TASK}:a", "KEY=VALUE"),
            (f"{TASK}:a=1,a=2", "twice"),
        ):
            self.assertIn(message, self.show("--task", value))

    def test_an_interpreter_that_does_not_start(self):
        self.fails("cannot start the Python interpreter /missing", OWN, 2, SKEWBENCH_PYTHON="/missing")
        self.fails("exited with code 1", OWN, SKEWBENCH_PYTHON="false")

    def test_a_file_without_a_suitable_task(self):
        for text, message in (("", "must define"), ("def task(data): pass", "unexpected keyword argument 'width'")):
            with self.assertRaisesRegex(Error, message):
                user_file.load_function(write_file(self.folder / "unsuitable.py", text), "task", {"width": 1})

    def test_an_ipc_handle_is_passed_by_value(self):
        source = """struct Handle { unsigned char bytes[64]; };
            extern "C" int cuIpcOpenMemHandle_v2(unsigned long long* pointer, Handle handle, unsigned flags) {
              *pointer = (1ull << 40) * flags + handle.bytes[63];
              return handle.bytes[0];
            }"""
        library = str(self.folder / "cuda.so")
        subprocess.run(
            [os.environ.get("CXX", "c++"), "-shared", "-fPIC", "-xc++", "-", "-o", library],
            input=source.encode(),
            check=True,
        )
        self.assertEqual(rank.open_ipc_handle(bytes(range(64)).hex(), library), 2**40 + 63)
        with self.assertRaisesRegex(Error, "error 201"):
            rank.open_ipc_handle("c9" * 64, library)


class BatchOfOne(TaskTest):
    def test_batch_norm_gets_no_last_batch_of_one_sample(self):
        options = {**OWN, "workers": "4", "skew": "iid", "topology": "complete", "algorithm": "fedavg:epochs=1"}
        self.passes(
            options, ON_LOADING="model[1] = nn.BatchNorm1d(16, track_running_stats=False); test[:] *= 4; del test[129:]"
        )
        self.assertIn("NOTE: 4 of 4 workers merge a last batch of one sample", self.output)
        self.assertIn("NOTE: evaluation merges a last batch of one sample", self.output)


class Training(TaskTest):
    def assert_like_our_network(self, kind, options, ranks=1, **named):
        want = self.passes({**IMAGES, **options, "model": "logistic"}, **named)
        got = self.passes({**IMAGES, **options, "task": f"{TASK}:kind={kind}"}, ranks, **named)
        for name in (
            "train_loss",
            "loss",
            "accuracy",
            "accuracy_top5",
            "accuracy_by_class",
            "loss_of_average",
            "consensus_distance",
            "payload_bytes",
        ):
            np.testing.assert_allclose(got[name], want[name], rtol=1e-4, atol=1e-6, err_msg=name)

    def test_the_feed_and_a_model_from_another_ranks_memory(self):
        options = {
            "algorithm": "skewscout:over=fedavg,travel=3,probe=20",
            "topology": "complete",
            "augment": "mirror+crop:1",
        }
        self.assert_like_our_network("feed", {**options, "skew": "rotation:90", "eval-gossip": "1"}, ranks=2)

    def test_the_default_batch_runs_on_few_samples(self):
        options = {name: value for name, value in OWN.items() if name not in ("batch", "workers")}
        log = self.run_train(options | {"skew": "iid"}, 1, self.folder / "few.h5")
        self.assertIn("NOTE: one step draws 512 samples, which is 6.1 epochs", log)

    def test_indices_with_a_holdout(self):
        self.assert_like_our_network("indices", {"holdout": "20", "pixels": "0..255-mean", "lr": "1e-6"})

    def test_indices_into_the_test_set_on_two_threads(self):
        self.assert_like_our_network(
            "indices", {"threads": "2", "eval-samples": "30"}, SKEWBENCH_EVENT="assert torch.get_num_threads() == 2"
        )

    @pytest.mark.full
    def test_every_algorithm(self):
        for name in sorted(
            set(re.findall(r"^algorithm\t(\w+)", capture([TRAIN, "--list"])[1], re.M))
            - {"splitnn", "data_quantization"}
        ):
            topology = capture([TRAIN, "--algorithm", name, "--show-case"])[1].split("/")[3]
            with self.subTest(name):
                self.assert_like_our_network("feed", {"algorithm": name, "topology": topology})

    @pytest.mark.full
    @pytest.mark.cuda
    def test_the_emulated_device(self):
        self.assert_like_our_network("feed", {"device": "cuda"}, train=BUILD / "cuda_on_cpu/bin/train")

    def test_bit_identical_results_from_the_case_on_other_ranks_after_a_checkpoint(self):
        facts = "is_shared(weight), is_shared(weight.grad), len(set(addresses[-10:]))"
        facts += ", [n for n in os.environ if n[:3] == 'PMI']"
        want = self.passes(OWN, SKEWBENCH_EVENT=f"print('facts:', {facts})")
        self.assertIn("facts: True True 5 []\n", self.output)  # each worker's own vector, not a copy
        self.assertLess(want["loss_of_average"][-1], 0.7 * want["loss_of_average"][0])
        with h5py.File(self.out) as file:
            for name in ("python", "pytorch"):
                self.assertRegex(read_attributes(file["environment"])[name], r"^\d+\.\d+")
        again = {"case": self.attributes["case"], "task": str(TASK)}
        signal_both = (
            "import signal, time; [os.kill(p, signal.SIGUSR1) for p in (os.getpid(), os.getppid())]; "
            "os.kill(os.getpid(), signal.SIGTERM); time.sleep(RANK * 3)"
        )
        code, output = self.finish(
            {**again, "timeout": "2"}, 2, SKEWBENCH_EVENT=signal_both
        )  # the slow gradient is not a hang
        self.assertEqual(code, 42, output)
        self.fails(r"(task\(\)|ON_LOADING) has changed", again, out=self.out, ON_LOADING="train[0][0].add_(1)")
        self.assert_bit_identical(self.passes(again, out=self.out), want)
        self.assertIn("resuming after step", self.output)


class Failures(TaskTest):
    def test_an_exception_on_all_ranks_is_printed_once(self):
        above = self.fails(
            r"rank \d: .*fixture.py raised ZeroDivisionError",
            {**OWN, "workers": "6", "exchange": "mpi"},
            2,
            SKEWBENCH_EVENT="1 / 0",
        )
        self.assertEqual(above.count("in count_batch"), 1, above)
        self.assertNotIn("serve.py", above)

    def test_a_crash_on_one_rank(self):
        above = self.fails(
            "rank 1: .* signal 11", OWN, 2, SKEWBENCH_EVENT="import ctypes; RANK and ctypes.string_at(0)"
        )
        self.assertEqual(above.count("in count_batch"), 1, above)

    def test_python_ends_with_a_killed_rank_even_while_it_holds_the_interpreter_lock(self):
        event = (
            "import ctypes; c = ctypes.PyDLL(None); print('process', os.getpid()); os.setpgid(0, 0); "
            "c.kill(os.getppid(), 9); c.pause()"
        )
        code, output = self.finish(OWN, SKEWBENCH_EVENT=event)
        self.assertNotEqual(code, 0)
        process = re.search(r"^process (\d+)$", output, re.M)[1]
        self.assertEqual(list(Path("/dev/shm").glob(f"*_{process}_*")), [])

    def test_state_from_the_first_batch_is_found_by_the_replica(self):
        hook = "model.register_forward_hook(lambda m, _, y: y / vars(m).setdefault('scale', y.std().item()))"
        above = self.fails("state outside state_dict", OWN, ON_LOADING=f"print('in task()'); {hook}")
        self.assertEqual(above.count("in task()"), 1)

    def test_a_worker_without_samples(self):
        self.assertNotIn("Traceback", self.fails("84 samples are too few for 85 workers", {**OWN, "workers": "85"}))

    @pytest.mark.full
    def test_errors_in_setting_up(self):
        self.assertEqual(
            self.fails("raised ZeroDivisionError", OWN, 2, ON_LOADING="1 / (1 - RANK)").count("in task"), 1
        )
        self.fails("different initial parameters", OWN, 2, ON_LOADING="model[0].bias.data += RANK")
        self.fails("different modules or data", OWN, 2, ON_LOADING="RANK and train.pop()")
        self.fails("pass labels=", {**OWN, "task": f"{TASK}:classes=1"})
        self.fails("needs a dataset", {**OWN, "task": f"{TASK}:kind=feed"})
        self.fails("--dataset cifar10 has no effect", {**OWN, "dataset": "cifar10"})
        self.fails("--augment mirror needs", {**IMAGES, "task": f"{TASK}:kind=indices", "augment": "mirror"})
