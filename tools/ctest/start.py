"""Starts a test for CTest, with a temporary folder of its own: start.py RANKS COMMAND...

With RANKS above 0, the launcher is the one that the command `skewbench` would use. Any Python 3.9 will do.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2] / "python"))

from skewbench import Error
from skewbench.launch import cleanup, launch, mpi_launcher

DEFAULTS = {
    "OMPI_MCA_mpi_yield_when_idle": "1",  # a spinning rank may keep the core from the rank that it waits for
    "OPENBLAS_NUM_THREADS": "1",  # NumPy's threads spin at each start of Python
    "UCX_MEM_EVENTS": "no",  # UCX's memory hooks would delay each start of the driver
    "ASAN_OPTIONS": "detect_leaks=0",  # Open MPI leaks at start-up
}


def run(ranks: int, command: list[str]) -> int:
    """Returns the test's exit code. Whatever it leaves running ends with this process."""
    if ranks:
        command = mpi_launcher.find_launcher(command[0]).start(command, ranks, bind=False)
    cleanup.catch_signals()
    folder = cleanup.process_folder()
    os.chmod(folder, 0o711)  # under root, tests of permissions switch to another user
    environment = DEFAULTS | launch.environment() | {"TMPDIR": str(folder)}
    code = subprocess.call(command, env=environment, stdin=subprocess.DEVNULL, start_new_session=True)
    if code < 0:
        raise Error(f"killed by {signal.Signals(-code).name}")
    return code


if __name__ == "__main__":
    try:
        sys.exit(run(int(sys.argv[1] or 0), sys.argv[2:]))
    except (Error, OSError) as error:
        sys.exit(str(error))
