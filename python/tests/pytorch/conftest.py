"""Skips this folder's tests if the interpreter has no PyTorch, and keeps their results out of the clone."""

import importlib.util

import pytest


class ModuleWithoutPyTorch(pytest.Module):
    def collect(self):
        pytest.skip(f"{self.path.name} needs PyTorch; `make python` installs it")


def pytest_pycollect_makemodule(module_path, parent):
    if importlib.util.find_spec("torch"):
        return None
    return ModuleWithoutPyTorch.from_parent(parent, path=module_path)


@pytest.fixture(autouse=True)
def default_out(tmp_path, monkeypatch):
    if importlib.util.find_spec("pandas"):
        monkeypatch.setattr("skewbench.api._DEFAULT_OUT", tmp_path / "default")
