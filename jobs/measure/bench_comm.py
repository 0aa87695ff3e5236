"""Starts build/bin/comm_bench under the matching MPI launcher: python -m skewbench.jobs.measure.bench_comm [--build build] [-np N] OPTIONS"""

import argparse
import re
import sys
from pathlib import Path

from skewbench import Error
from skewbench.jobs.run import launch


def main(arguments):
    parser = argparse.ArgumentParser(prog="bench_comm.py", add_help=False, allow_abbrev=False)
    parser.add_argument("--build", default="build")
    parser.add_argument("-np", type=int)
    own, options = parser.parse_known_args(arguments)
    on_device = bool(re.search(r"--memory[= ]\S*device", " ".join(options)))
    ranks = own.np or launch.default_ranks(on_device)
    program = Path(own.build).resolve() / "bin/comm_bench"
    launch.catch_signals()  # exits through run(), which ends the ranks
    try:
        return launch.run(launch.find_launcher(program).start([program, *options], ranks), on_device=on_device)
    except Error as error:
        sys.exit(f"bench_comm.py: {error}")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
