"""A driver and an mpirun made of shell scripts, and a work folder in which tests run the command with them."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import zlib
from pathlib import Path

from tests.fixture import TIMEOUT, capture, wait_for, write_file

# The skew selects the behaviour: fail, crash, silent (no result), hang, or wait (for the file "go"). --show-configs
# names cases like the real driver, and reads the build hash from "built". Starts are listed in "starts".
TRAIN = r"""#!/bin/bash
here=$(dirname "$0")
[ -e "$here/built" ] || here=$SKEWBENCH_BUILD/bin  # a copy of this driver
read_options() {
  lr=0.05 workers=16 skew=iid seed=1 out= variant= device=
  while [ $# -gt 0 ]; do
    case $1 in
      --lr) lr=$2; shift 2 ;;
      --workers) workers=$2; shift 2 ;;
      --skew) skew=$2; shift 2 ;;
      --device) device=${2#cpu}; shift 2 ;;
      --epochs) shift 2 ;;
      --seed) seed=$2; shift 2 ;;
      --out) out=$2; shift 2 ;;
      --variant) variant=$2; shift 2 ;;
      *) shift ;;
    esac
  done
  case_string="train:fashion_mnist/lenet/group/ring/n$workers/$skew/d_psgd/seed$seed"
  [ $lr = 0.05 ] || case_string+="/lr=$lr"
  case_string+=${device:+/device=$device}
}
if [ "$1" = --list ]; then
  for name in lr workers skew epochs seed trajectory device holdout; do
    printf '{"kind": "option", "name": "%s", "description": "something"}\n' $name
  done
  exit 0
fi
if [ "$1" = --show-configs ]; then
  while IFS=$'\t' read -ra words; do
    read_options "${words[@]}"
    if [ "$skew" = impossible ]; then printf "error\tthe skew 'impossible' is impossible\n\n"; continue; fi
    printf 'case\t%s\nbuild\t%s\nlr\t%s\nskew\t%s\n' "$case_string" "$(<"$here/built")" $lr $skew
    [ -z "$device" ] || printf 'device\t%s\n' $device
    printf 'workers\t%s\nalgorithm\td_psgd\nnorm\tgroup\ntopology\tring\nepochs\t3\nseed\t%s\n\n' $workers $seed
  done
  exit 0
fi
read_options "$@"
echo "$case_string" >>"$here/starts"
echo ' 33%  1.00  85.3 # progress {"step": 1, "steps": 3, "first_step": 0, "evaluated_at": 12}'
case $skew in
  fail) echo "train: the data ran away" >&2; echo ------- >&2; exit 1 ;;
  crash) kill -SEGV $$ ;;
  silent) exit 0 ;;
  wait) : >"$here/waits"; until [ -e "$here/go" ]; do sleep 0.05; done ;;
  hang) trap 'echo saved >>"$here/stopped"; exit 42' USR1; echo $$ >>"$here/hangs"; while :; do sleep 0.05; done ;;
esac
"$PYTHON" "$here/finish.py" "$out" $workers $skew $lr "$(cat "$here/built")" $seed "$variant"
"""

# The best learning rate is the default, each factor of 2 away from it costs 5 points, and above 0.3 a run diverges.
FINISH = """
import math, sys, tempfile, os
from tests.results.example_results import write_example
out, workers, skew, lr, build, seed, variant = sys.argv[1:]
stated = dict(pair.split("=") for pair in variant.split(",") if pair)
lost = 0.05 * abs(math.log2(float(lr) / 0.05))
with tempfile.TemporaryDirectory(dir=os.path.dirname(out)) as folder:
    os.rename(write_example(folder, {"workers": workers, "skew": skew, "lr": lr, "seed": seed, **stated},
                            accuracy=[[0.1, 0.1], [0.9 - lost, 0.8 - lost]], build=build,
                            verdict="DIVERGED" if skew == "diverge" or float(lr) > 0.3 else "PASSED"), out)
"""

MPIRUN = """#!/bin/bash
[ "$1" = --version ] && { echo "mpirun (Open MPI) 4.1.4"; exit 0; }
while [ "${1#-}" != "$1" ]; do
  case $1 in
    -np) echo "$2" >>"$(dirname "$0")/ranks"; shift 2 ;;
    --bind-to | --map-by) shift 2 ;;
    --mca) shift 3 ;;
    *) shift ;;
  esac
done
exec "$@"
"""


def stem(skew):
    """Returns the name of a case's files in a sweep that varies only the skew."""
    return f"{skew}-{zlib.crc32(f'train:fashion_mnist/lenet/group/ring/n16/{skew}/d_psgd/seed1'.encode()):08x}"


class Workspace:
    """A folder with the fake driver in build/bin, the sweep file `file`, and the results of the sweep "trial"."""

    def __init__(self, root: Path):
        self.root = root
        self.bin = root / "build/bin"
        self.file = root / "sweep.toml"
        self.results = root / "results/runs/trial"
        for name, text in (("train", TRAIN), ("mpirun", MPIRUN), ("finish.py", FINISH), ("built", "first")):
            write_file(self.bin / name, text, executable=True)
        self.environment = os.environ | {
            "SKEWBENCH_BUILD": str(root / "build"),
            "MPIRUN": str(self.bin / "mpirun"),
            "PYTHON": sys.executable,
        }

    def write(self, body: str, head: str = 'name = "trial"\n') -> None:
        """Writes the sweep file."""
        self.file.write_bytes((head + body).encode(errors="surrogateescape"))

    def command(self, verb: str, *options: str) -> list[str]:
        """Returns the command line of `skewbench sweep VERB` for the sweep file."""
        return [sys.executable, "-m", "skewbench", "sweep", verb, str(self.file), *options]

    def sweep(self, verb: str, *options: str, code: int = 0, **how: object) -> str:
        """Runs `skewbench sweep VERB`, checks its exit code and returns its output."""
        actual, output = capture(self.command(verb, *options), cwd=self.root, env=self.environment, **how)
        assert actual == code, output
        return output

    def start(self, verb: str, *options: str) -> subprocess.Popen:
        """Starts `skewbench sweep VERB` in the background."""
        return subprocess.Popen(
            self.command(verb, *options),
            cwd=self.root,
            env=self.environment,
            text=True,
            start_new_session=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def hanging(self, count: int = 1) -> list[int]:
        """Waits until so many drivers hang, and returns their process IDs."""
        wait_for(lambda: len((self.bin / "hangs").read_text().split()) == count)
        return list(map(int, (self.bin / "hangs").read_text().split()))

    def interrupt(self, process: subprocess.Popen, number: signal.Signals) -> str:
        """Signals a command, checks how it exits and returns its output. Later drivers do not hang."""
        process.send_signal(number)
        output, _ = process.communicate(timeout=TIMEOUT)
        assert process.returncode == (42 if number == signal.SIGUSR1 else 128 + number), output
        assert f"interrupted by {number.name}; run the same command to resume" in output
        (self.bin / "train").write_text(TRAIN.replace("  hang) ", "  never) "))
        return output

    def starts(self) -> list[str]:
        """Returns the skew of each case that the driver was started for."""
        path = self.bin / "starts"
        return re.findall(r"/n16/(\w+)/", path.read_text()) if path.exists() else []
