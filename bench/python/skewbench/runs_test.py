"""Tests of skewbench.train and skewbench.read, and of the README's examples."""

import contextlib
import io
import linecache
import os
import re
import signal
import subprocess
import sys
import textwrap
import threading
from pathlib import Path

import torch

import skewbench
from skewbench import pickled_task
from skewbench.analysis.sweeps import sweep_file
from skewbench.analysis.tests.fixture import BUILD, ROOT, FolderTest, capture, wait_for, write_file
from skewbench.jobs.run import launch

TRAIN = BUILD / "bin/train"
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


class Digits(FolderTest):
    def test_the_place_of_the_code_does_not_matter(self):
        self.assertEqual(
            pickled_task.digest(task_of(CELL)), pickled_task.digest(task_of(f"# moved\n{CELL}", "another cell"))
        )

    def test_code_values_and_weights_matter(self):
        edits = [
            ("", ""),
            ("2 *", "3 *"),
            ("2 *", "2 +"),
            ("seed(1)", "seed(2)"),
            ('"d"', '"e"'),
            ("mse_", "l1_"),
            ("x[:1]", "x[2:]"),
        ]
        self.assertEqual(len({pickled_task.digest(task_of(CELL.replace(*edit))) for edit in edits}), len(edits))

    def test_the_file_of_an_imported_function_matters(self):
        module = sys.modules["imported"] = type(sys)("imported")
        self.addCleanup(sys.modules.pop, "imported")
        exec("def task(data): pass", vars(module))
        module.__file__ = str(write_file(self.folder / "imported.py", "before"))
        before = pickled_task.digest(module.task)
        write_file(self.folder / "imported.py", "after")
        self.assertNotEqual(pickled_task.digest(module.task), before)


class Runs(FolderTest):
    prefix = "with a blank "

    def test_the_readme(self):
        blocks = re.findall(r"(?:^    .*\n)+", (ROOT / "bench/python/README.md").read_text(), re.MULTILINE)
        file, command, _ = map(textwrap.dedent, blocks)
        write_file(self.folder / "mine.py", file)
        (self.folder / "jobs").symlink_to(ROOT / "jobs")
        code, said = capture(
            ["sh", "-c", f'{command.strip()} --build "$0" --ranks 1 --epochs 0.5 --eval-full 0', BUILD], cwd=self.folder
        )
        self.assertEqual(code, 0, said)
        last = skewbench.read(self.folder / "mine.h5").iloc[-1]
        self.assertRegex(last.case, r"/mine\.py@\w+/")
        self.assertGreater(last.accuracy, 0.4)

    def test_a_script_without_a_guard_gives_the_same_case_and_bits(self):
        options = dict(workers=2, ranks=1, batch=4, lr=0.01)
        write_file(self.folder / "analysis.py", "MINE = 1")
        script = f"{CELL}\nskewbench.train(task, out='a.h5', **{options})\nfrom analysis import MINE"
        code, said = capture([sys.executable, write_file(self.folder / "script.py", script)], cwd=self.folder)
        self.assertEqual(code, 0, said)
        self.assertIn("epoch 3.00", said)
        rows, columns = skewbench.train(task_of(CELL), progress=False, **options), ["case", "loss"]
        self.assertEqual(rows[columns].to_dict(), skewbench.read(self.folder)[columns].to_dict())
        self.assertLess(rows.loss.iloc[-1], 0.1 * rows.loss[0])

    def test_a_failing_torch_task_shows_its_traceback(self):
        samples = [(torch.ones(1), 0)] * 64
        task = skewbench.TorchTask(torch.nn.Linear(1, 2), task_of("task = lambda *_: 1 / 0"), samples, samples)
        with (
            contextlib.redirect_stderr(io.StringIO()) as said,
            self.assertRaisesRegex(skewbench.Error, r"\A.*division by zero.*\Z"),
        ):
            skewbench.train(task, workers=2, ranks=1, progress=False)
        self.assertIn("lambda *_: 1 / 0", said.getvalue())

    def test_a_sweep_notices_an_edited_file(self):
        file = write_file(self.folder / "mine.py", "before")
        sweep = write_file(
            self.folder / "sweep.toml", f'name = "s"\nreason = "a test"\n[[grid]]\ntask = "{file}:text=a/b"\n'
        )
        (waiting,) = sweep_file.load(sweep).sweep().cases
        self.assertEqual(capture([*waiting.program(self.folder), "--show-case"]), (0, f"{waiting.text}\n"))
        write_file(file, "after")
        self.assertNotEqual(sweep_file.load(sweep).sweep().cases[0].stem, waiting.stem)
        self.assertIn(
            re.search(r"@(\w+)", waiting.text)[1], capture(waiting.program(self.folder))[1].partition("train: ")[2]
        )

    def test_mistakes_are_one_sentence(self):
        lock = threading.Lock()
        for options, sentence in (
            (dict(algoritm="d2"), "algoritm"),
            (dict(task=torch.nn.ReLU()), "type ReLU"),
            (dict(task=lambda data: lock), "cannot be sent.*lock"),
            (dict(task="absent.py"), "absent.py"),
        ):
            with self.subTest(sentence), self.assertRaisesRegex(skewbench.Error, rf"\A.*{sentence}.*\Z"):
                skewbench.train(**options)

    def test_runs_share_a_folder_and_are_read_back(self):
        for rate, state in ((0.1, "PASSED"), (1e30, "DIVERGED")):
            rows = skewbench.train(lr=rate, epochs=20, eval_every=10, out=self.folder, **QUADRATICS)
            self.assertEqual(set(zip(rows.lr, rows.eval_every, rows.state)), {(rate, 10, state)})
        with self.assertRaisesRegex(skewbench.Error, "not be overwritten"):
            skewbench.train(out=rows.file[0], **QUADRATICS)
        write_file(self.folder / "torn.h5", "torn")
        with self.assertWarnsRegex(UserWarning, "torn.h5"):
            self.assertEqual(skewbench.read(f"{self.folder}/*.h5").query("lr == 0.1").step.tolist(), [0, 10, 20])
        for name, sentence in (("torn.h5", "not an HDF5 file"), ("*.absent", "no file")):
            self.assertRaisesRegex(skewbench.Error, sentence, skewbench.read, self.folder / name)

    def test_no_process_outlives_the_caller(self):
        def processes():
            for pid in launch.processes():
                with contextlib.suppress(OSError):
                    if Path(os.readlink(f"/proc/{pid}/cwd")) == self.folder:
                        yield pid

        options = dict(
            dataset="synthetic:8x8x1,4,4000,50", model="mlp", norm="none", workers=2, ranks=1, progress=False
        )
        for number in (signal.SIGINT, signal.SIGKILL):
            script = (
                "import signal, skewbench; signal.signal(signal.SIGINT, signal.default_int_handler);"
                f"skewbench.train(epochs=10**6, eval_every=10**6, out='{number.name}.h5', **{options})"
            )
            with subprocess.Popen([sys.executable, "-c", script], cwd=self.folder, stderr=subprocess.DEVNULL) as caller:
                wait_for(lambda: (self.folder / f"{number.name}.running.txt").exists() or caller.poll())
                self.assertGreater(len(list(processes())), 2)
                caller.send_signal(number)
            if number == signal.SIGKILL:
                wait_for(lambda: not list(processes()))
            self.assertEqual(list(processes()), [])
