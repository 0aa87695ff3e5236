"""Skips this folder's tests if the interpreter has no PyTorch."""

import importlib.util

import pytest


class ModuleWithoutPyTorch(pytest.Module):
    def collect(self):
        pytest.skip(f"{self.path.name} needs PyTorch; `make python` installs it")


def pytest_pycollect_makemodule(module_path, parent):
    if importlib.util.find_spec("torch"):
        return None
    return ModuleWithoutPyTorch.from_parent(parent, path=module_path)
