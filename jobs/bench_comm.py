"""Starts build/bin/comm_bench under the matching MPI launcher: python -m jobs.bench_comm [--build build] [-np N] OPTIONS"""

import argparse
import runpy
import sys
from pathlib import Path

if not __package__:  # started by path
    runpy.run_path(str(Path(__file__).resolve().with_name("bootstrap.py")))

from jobs import launch


def main(arguments):
    parser = argparse.ArgumentParser(prog="bench_comm.py", add_help=False, allow_abbrev=False)
    parser.add_argument("--build", default="build")
    parser.add_argument("-np", type=int, default=launch.cores())
    own, options = parser.parse_known_args(arguments)
    program = Path(own.build).resolve() / "bin/comm_bench"
    launch.catch_signals()  # exits through run(), which ends the ranks
    try:
        return launch.run(launch.find_launcher(program).start([program, *options], own.np))
    except launch.LaunchError as error:
        sys.exit(f"bench_comm.py: {error}")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
