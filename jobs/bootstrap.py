"""The equivalent of `python -m` outside the top folder: python jobs/bootstrap.py MODULE [ARGUMENT ...]

Loads the suite's packages from their location, so modules of the same name in the current folder or in PYTHONPATH cannot shadow them.
Commands that users start by path, such as jobs/train, run this file before their imports.
"""

import runpy
import sys
from importlib.machinery import PathFinder
from importlib.util import module_from_spec
from pathlib import Path

for name in ("analysis", "jobs", "partitions"):
    if spec := PathFinder.find_spec(name, [str(Path(__file__).resolve().parent.parent)]):
        sys.modules[name] = module_from_spec(spec)
        spec.loader.exec_module(sys.modules[name])

if __name__ == "__main__":
    runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
