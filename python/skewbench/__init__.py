"""Trains PyTorch modules with skewbench's algorithms, and reads the results. See docs/own_model.md."""

import importlib
from typing import TYPE_CHECKING

# Names are imported on first use: a task needs no pandas, and reading results needs no PyTorch.
_MODULES = {"TorchTask": "pytorch.tasks.torch_task", "train": "api", "read": "api", "load": "pytorch.saved_model"}
__all__ = ["Error", "is_replica", *_MODULES]

is_replica = False  #: True wherever the user's code is repeated to detect hidden state


class Error(Exception):
    """An error caused by invalid input, reported without a traceback."""


def _read_version() -> str:
    """Returns the version from the header that the compiled programs take it from."""
    from skewbench.paths import ROOT

    header = (ROOT / "base/version.h").read_text(encoding="utf-8")
    return header.partition('kVersion = "')[2].partition('"')[0]


def _import_on_first_use(name):
    if name == "__version__":
        return _read_version()
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(f".{_MODULES[name]}", __name__), name)


# A type checker would take any misspelt name for granted if it saw __getattr__.
if TYPE_CHECKING:
    from skewbench.api import read as read
    from skewbench.api import train as train
    from skewbench.pytorch.saved_model import load as load
    from skewbench.pytorch.tasks.torch_task import TorchTask as TorchTask

    __version__: str
else:
    __getattr__ = _import_on_first_use


def __dir__():
    return __all__
