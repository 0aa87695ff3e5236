"""Tests that a run is refused if it would ignore an assignment to one of the user's modules, and only then."""

import contextlib
import os
import sys
import time
import types

import pytest

from skewbench import Error
from skewbench.pytorch import assignments, pickled_task, user_file
from tests.fixture import capture, write_file

CONFIG = """
import dataclasses, logging, os, pathlib, random, time, torch
WIDTH, EPOCHS, lr, _DEPTH, DROPOUT, DATA, calls = 2, 1, 0.1, 1, None, None, 0
SIZES, CACHE, LOG, MODELS = dict(width=1, epochs=1), {}, [], {}
FOLDER, ACTIVATION, TABLE, LAYER = pathlib.Path("a"), torch.nn.ReLU, torch.zeros(2), torch.nn.Linear(2, 2)
START = time.time()
NAME = f"run-{START}-{random.random()}"
logger = logging.getLogger("config")
@dataclasses.dataclass
class Options:
    width: int = 1
    epochs: int = 1
class Counter:
    def __init__(self): self.count = 0
    def tick(self): self.count += 1
OPTIONS, COUNTER = Options(), Counter()
def register(function):
    MODELS[function.__name__] = function
    return function
@register
def plain(): return _DEPTH
def width(): return WIDTH
def set_width(value):
    global WIDTH
    WIDTH = value
def load(key="a"):
    global DATA, calls
    calls += 1
    DATA = DATA or [calls]
    CACHE[key.upper()] = calls
    LOG.append(key)
    return DATA, CACHE[key.upper()], LOG, calls
def main(): return EPOCHS
if __name__ == "__main__":
    print(EPOCHS)
"""


def train(script, monkeypatch, folder, is_edited=False):
    """Runs a script in this process. Its train() then imports the modules anew and calls the task, like a rank."""

    def forget_modules():
        for name in ("config", "skewbench_task_task", "skewbench_task_mine"):
            sys.modules.pop(name, None)

    def start_rank(task):
        assignments.describe_caller(folder / "caller", runs_main_script=False)
        file = task if isinstance(task, str) else pickled_task.write(task, folder)
        forget_modules()
        check = assignments.Check("task", file)
        function = user_file.load_function(file, "task", {})
        check.update()
        function(None)
        check.update()

    main = types.ModuleType("__main__")
    main.train = start_rank
    modified = time.time() if is_edited else 0
    os.utime(write_file(folder / "config.py", CONFIG), (modified, modified))
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(folder)
    monkeypatch.setenv(assignments.CALLER_FILE, str(folder / "caller"))
    monkeypatch.setitem(sys.modules, "__main__", main)
    monkeypatch.setattr(sys, "argv", [])
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.setattr(assignments, "received", [])
    with contextlib.ExitStack() as stack:
        stack.callback(forget_modules)
        exec(f"import config, torch\n{script}", vars(main))


@pytest.mark.parametrize("is_edited", [False, True])
@pytest.mark.parametrize(
    "assignment, body, name",
    [
        ("config.WIDTH = 64", "config.WIDTH", "WIDTH"),
        ("config.WIDTH *= 2", "config.width()", "WIDTH"),
        ("config.set_width(64)", "from config import WIDTH", "WIDTH"),
        ("for key in ['WIDTH']: setattr(config, key, 64)", "import config as c; c.WIDTH", "WIDTH"),
        ("config.WIDTH = 64", "vars(config)", "WIDTH"),
        ("config.NEW = 1", "getattr(config, 'NEW', 0)", "NEW"),
        ("config._DEPTH = 2", "config.MODELS['plain']()", "_DEPTH"),
        ("config.DROPOUT = 0.5", "config.DROPOUT", "DROPOUT"),
        ("config.DATA = [7]", "config.load()", "DATA"),
        ("from config import SIZES; SIZES['width'] = 2", "dict(**config.SIZES)", "SIZES.width"),
        ("config.SIZES.update(new=2)", "config.SIZES.get('new')", "SIZES.new"),
        ("config.OPTIONS.width = 2", "config.OPTIONS.width", "OPTIONS.width"),
        ("config.Options.width = 2", "config.Options.width", "Options.width"),
        ("config.FOLDER = config.FOLDER / 'b'", "config.FOLDER.name", "FOLDER"),
        ("config.ACTIVATION = torch.nn.GELU", "config.ACTIVATION()", "ACTIVATION"),
        ("config.TABLE = torch.ones(2)", "config.TABLE.sum()", "TABLE"),
        ("config.width = lambda: 3", "config.width()", "width"),
        ("config.NAME = 'mine'", "config.NAME", "NAME"),
    ],
)
def test_an_ignored_assignment_is_an_error(monkeypatch, tmp_path, assignment, body, name, is_edited):
    with pytest.raises(Error, match=rf"ignore your value of config\.{name}\b"):
        train(f"{assignment}\ndef task(data): {body}\ntrain(task)", monkeypatch, tmp_path, is_edited)


def test_a_task_in_a_file_is_checked_too(monkeypatch, tmp_path):
    write_file(tmp_path / "mine.py", "from config import width\ndef task(data): width()")
    with pytest.raises(Error, match=r"config\.WIDTH"):
        train("config.WIDTH = 64; train('mine.py')", monkeypatch, tmp_path)


@pytest.mark.parametrize(
    "before, body",
    [
        ("print(config.START)", "config.START, config.NAME, config.TABLE, config.LAYER, config.logger.info('a')"),
        ("", "vars(config)"),
        ("config.EPOCHS = config.SIZES['epochs'] = 5", "config.WIDTH, config.SIZES['width']"),
        ("config.OPTIONS.epochs = 5", "config.OPTIONS.width"),
        ("config.lr = 1", "data and data.lr"),
        ("config.WIDTH = 2", "config.WIDTH"),
        ("config.WIDTH = 64; width = config.WIDTH", "width"),
        ("config.load('b'), config.load()", "config.load()"),
        ("config.COUNTER.tick()", "config.COUNTER.tick()"),
        ("config.register(print)", "config.MODELS.items()"),
        ("config.LOG.append(1)", "config.LOG.append(2)"),
        ("", "import config; config.WIDTH = 64; config.width()"),
        ("", "setattr(config, 'WIDTH', 64); config.width()"),
        ("open('config.py', 'a').write('WIDTH = 8')", "config.WIDTH"),
    ],
)
def test_an_ordinary_script_is_accepted(monkeypatch, tmp_path, before, body):
    train(f"{before}\ndef task(data): {body}\ntrain(task)", monkeypatch, tmp_path)
    assert assignments.received


def test_the_ranks_refuse_an_algorithm_that_imports_the_module_in_its_step(tmp_path):
    write_file(tmp_path / "config.py", "SCALE = 1")
    script = """
import config, skewbench
def algorithm(w):
    import config
    w.x[:] = config.SCALE * w.local_step()
config.SCALE = 2
skewbench.train(algorithm=algorithm, dataset="quadratics", workers=2, ranks=2, epochs=2)
"""
    code, output = capture([sys.executable, "-c", script], cwd=tmp_path)
    assert code == 1 and "Error: the algorithm would ignore your value of config.SCALE" in output, output
    assert not list(tmp_path.rglob("*.h5"))
