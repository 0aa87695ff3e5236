"""Tests the sweep runner against a fake driver and a fake mpirun (shell scripts): resume, failure, interruption, bad files."""

import json
import os
import re
import resource
import signal
import subprocess
import sys
import zlib
from pathlib import Path

from skewbench.analysis.tests.example_results import write_example
from skewbench.analysis.tests.fixture import FolderTest, capture, wait_for, write_file
from skewbench.paths import ROOT

JOBS = ROOT / "jobs"

# Options: lr, workers, skew, epochs, seed, trajectory. The skew selects the behaviour: fail, hang, crash, silent (no file), wait (for
# the file "go"). --show-configs names cases like the real driver and reads the build hash from "built". Starts are logged in "starts".
# --dataset is rejected. Every line of the committed campaign states it, so none gets the name of a case here.
TRAIN = r"""#!/bin/bash
here=$(dirname "$0")
read_options() {
  lr=0.05 workers=16 skew=iid seed=1 out= variant= dataset=
  while [ $# -gt 0 ]; do
    case $1 in
      --lr) lr=$2; shift 2 ;;
      --workers) workers=$2; shift 2 ;;
      --skew) skew=$2; shift 2 ;;
      --epochs) shift 2 ;;
      --dataset) dataset=$2; shift 2 ;;
      --seed) seed=$2; shift 2 ;;
      --out) out=$2; shift 2 ;;
      --variant) variant=$2; shift 2 ;;
      *) shift ;;
    esac
  done
  case_string="train:fashion_mnist/lenet/group/ring/n$workers/$skew/d_psgd/seed$seed"
  [ $lr = 0.05 ] || case_string+="/lr=$lr"
}
if [ "$1" = --list ]; then
  printf 'model\tlenet\ta network\n'
  for name in lr workers skew epochs seed trajectory; do printf 'option\t%s\tsomething\n' $name; done
  exit 0
fi
if [ "$1" = --show-configs ]; then
  while IFS=$'\t' read -ra words; do
    read_options "${words[@]}"
    if [ "$skew" = impossible ]; then printf "error\tthe skew 'impossible' is impossible\n\n"; continue; fi
    if [ "$dataset" ]; then printf "error\tthere is no option --dataset\n\n"; continue; fi
    printf 'case\t%s\nbuild\t%s\nlr\t%s\nskew\t%s\n' "$case_string" "$(<"$here/built")" $lr $skew
    printf 'workers\t%s\nalgorithm\td_psgd\nnorm\tgroup\ntopology\tring\nepochs\t3\nseed\t%s\n\n' $workers $seed
  done
  exit 0
fi
read_options "$@"
echo "$case_string" >>"$here/starts"
echo "epoch 1.00  loss 0.412 [0.398 0.455]  accuracy 85.3 % [83.9 86.0]  average 85.9 %  consensus 0.12  12.3 s"
case $skew in
  fail) echo "train: the data ran away" >&2; echo ------- >&2; exit 1 ;;
  crash) kill -SEGV $$ ;;
  silent) exit 0 ;;
  wait) : >"$here/waits"; until [ -e "$here/go" ]; do sleep 0.05; done ;;
  hang) trap 'echo saved >>"$here/stopped"; exit 42' USR1; : >"$here/hangs"; while :; do sleep 0.05; done ;;
esac
"$PYTHON" "$here/finish.py" "$out" $workers $skew $lr "$(cat "$here/built")" $seed "$variant"
"""

# The best learning rate is the default, each factor of 2 away from it costs 5 points, and above 0.3 a run diverges.
FINISH = """
import math, sys, tempfile, os
from skewbench.analysis.tests.example_results import write_example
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
  case $1 in -np) echo "$2" >>"$(dirname "$0")/ranks"; shift 2 ;; --bind-to | --map-by) shift 2 ;; --mca) shift 3 ;; *) shift ;; esac
done
exec "$@"
"""


def stem(skew):
    """Returns the name of a case's files in a sweep that varies only the skew."""
    return f"{skew}-{zlib.crc32(f'train:fashion_mnist/lenet/group/ring/n16/{skew}/d_psgd/seed1'.encode()):08x}"


class FakeDriver(FolderTest):
    def setUp(self):
        super().setUp()
        self.root = self.folder
        self.bin = self.root / "build/bin"
        self.bin.mkdir(parents=True)
        for name, text in (("train", TRAIN), ("mpirun", MPIRUN), ("finish.py", FINISH), ("built", "first")):
            write_file(self.bin / name, text, executable=True)
        self.file = self.root / "sweep.toml"
        self.results = self.root / "results/runs"

    def write(self, body, head='name = "trial"\nreason = "a test"\n'):
        self.file.write_bytes((head + body).encode(errors="surrogateescape"))

    def command(self, verb, *more, program="sweep.py"):
        return [
            sys.executable,
            str(JOBS / program),
            *([verb] if verb else []),
            str(self.file),
            "--build",
            str(self.root / "build"),
            "--results",
            str(self.results),
            *more,
        ]

    @property
    def environment(self):
        return {
            **os.environ,
            "MPIRUN": str(self.bin / "mpirun"),
            "PYTHON": sys.executable,
            "PYTHONPATH": str(JOBS.parent),
        }

    def sweep(self, verb, *more, program="sweep.py", **how):
        return capture(self.command(verb, *more, program=program), env=self.environment, **how)

    def start(self, command, until):
        """Starts a command in the background and waits until the driver has created the file `until`."""
        process = subprocess.Popen(
            command,
            env=self.environment,
            text=True,
            start_new_session=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        wait_for((self.bin / until).exists)
        return process

    def interrupt(self, command, number):
        """Signals a command while its driver hangs, checks how it exits and returns its output. Later drivers do not hang."""
        process = self.start(command, "hangs")
        process.send_signal(number)
        output, _ = process.communicate(timeout=30)
        self.assertEqual(process.returncode, 42 if number == signal.SIGUSR1 else 128 + number, output)
        self.assertIn(f"interrupted by {number.name}; run the same command to resume", output)
        (self.bin / "train").write_text(TRAIN.replace("  hang) ", "  never) "))
        return output

    def starts(self):
        path = self.bin / "starts"
        return [re.search(r"/n16/(\w+)/", line)[1] for line in path.read_text().splitlines()] if path.exists() else []


class AxesTest(FakeDriver):
    """Ranks, nodes and MPI settings are not in the case string, but each combination has its own result."""

    FILE = """
        [mpi.shared]
        [mpi.tcp]
        OMPI_MCA_btl = "self,tcp"
        UCX_TLS = "tcp"
        build = "%s"
        [[grid]]
        ranks = [1, 2]
        mpi = ["shared", "tcp"]
        """

    def setUp(self):
        super().setUp()
        other = self.root / "build-other"
        other.mkdir()
        (other / "bin").symlink_to(self.bin)
        self.write(self.FILE % other)

    def test_each_combination_runs_once_and_has_its_file_and_its_row(self):
        code, output = self.sweep("run")
        self.assertEqual(code, 0, output)
        self.assertIn("4 PASSED", output)
        self.assertEqual(
            re.findall(r"(?m)^(mpi +ranks +iid|\w+ +[12] +85\.0)$", output),
            [
                "mpi    ranks    iid",
                "shared 1       85.0",
                "tcp    1       85.0",
                "shared 2       85.0",
                "tcp    2       85.0",
            ],
        )
        self.assertEqual(
            sorted(path.stem[:-9] for path in (self.results / "trial").glob("*.h5")),
            [f"ranks{ranks}-{mpi}" for ranks in (1, 2) for mpi in ("shared", "tcp")],
        )
        self.assertEqual((self.bin / "ranks").read_text().split(), ["1", "1", "2", "2"])
        self.assertIn("4 with a result, 0 to run", self.sweep("run")[1])
        self.write(self.FILE.replace("[1, 2]", "[1, 2, 3]") % (self.root / "build-other"))
        self.assertIn("trial: 4 COMPLETE, 2 MISSING", self.sweep("status")[1])

    def test_an_mpi_setting_selects_the_build_and_environment(self):
        lines = self.sweep("run", "--dry-run", "--only", "ranks=2")[1].splitlines()
        self.assertRegex(lines[0], r"^\S*mpirun -np 2 [-\w ]+ \S*build/bin/train --variant ranks=2,mpi=shared --out ")
        self.assertRegex(
            lines[1],
            r"^\S*mpirun -np 2 [-\w ]+ env OMPI_MCA_btl=self,tcp UCX_TLS=tcp \S*build-other/bin/train --variant "
            r"ranks=2,mpi=tcp --out ",
        )

    def test_several_nodes_are_left_to_slurm(self):
        self.write("[[grid]]\nranks = 2\nnodes = [1, 2]\n")
        code, output = self.sweep("run")
        self.assertEqual(code, 0, output)
        self.assertIn("1 cases need several nodes; run them with make slurm", output)
        self.assertIn("1 MISSING, 1 PASSED", output)

    def test_invalid_launch_settings_are_rejected(self):
        for text, sentence in [
            ("ranks = [1, 17]", "'ranks' must be from 1 to 16 for 16 workers, not 17"),
            ('ranks = "two"', "not two"),
            ("ranks = 2\nnodes = 3", "'nodes' must be from 1 to 2"),
            ('mpi = "tpc"', "'tpc'; did you mean 'tcp'"),
        ]:
            self.write(f"[mpi.tcp]\n[[grid]]\n{text}\n")
            code, output = self.sweep("run")
            self.assertEqual((code, len(output.splitlines())), (1, 1), output)
            self.assertIn(sentence, output)


class SweepTest(FakeDriver):
    def test_a_list_is_an_axis_and_equal_cases_are_merged(self):
        self.write(
            '[defaults]\nworkers = 8\n[[grid]]\nskew = ["iid", "label"]\nlr = [0.1, 0.2]\n[[grid]]\nskew = "iid"\nlr = 0.1\n'
        )
        code, output = self.sweep("list")
        self.assertEqual(code, 0)
        cases = [line for line in output.splitlines() if line.startswith("train:")]
        self.assertEqual(
            [re.sub(r".*/n8/(\w+)/.*lr=(.*)", r"\1 \2", case) for case in cases],
            ["iid 0.1", "iid 0.2", "label 0.1", "label 0.2"],
        )
        self.assertIn("merged 1 repeated", output)

    def test_finished_cases_are_skipped(self):
        self.write('[[grid]]\nskew = ["iid", "label"]\n')
        code, output = self.sweep("run")
        self.assertEqual(code, 0, output)
        self.assertIn("2 PASSED", output)
        self.assertEqual(
            re.findall("(?m)^(?:algo|d_psgd).*", output),
            [
                "algorithm    iid    label",
                "d_psgd      85.0  missing",
                "algorithm    iid  label",
                "d_psgd      85.0   85.0",
            ],
        )
        files = sorted(path.name for path in (self.results / "trial").iterdir())
        self.assertEqual(files[:2], [f"{stem('iid')}.h5", f"{stem('iid')}.log"])
        self.write('[[grid]]\nskew = ["iid", "label", "third"]\n')
        code, output = self.sweep("run")
        self.assertEqual(code, 0, output)
        self.assertEqual(self.starts(), ["iid", "label", "third"])
        self.assertIn("2 with a result, 1 to run", output)

    def test_a_brief_sweep_prints_rows_of_80_columns_and_no_table(self):
        self.write(f'brief = "a caption"\n[[grid]]\nskew = ["iid", "{"long" * 30}"]\n')
        output = self.sweep("run")[1]
        self.assertRegex(output, r"\[1/2\] PASSED .* 85\.0 %  iid\n\[2/2\] PASSED")
        self.assertLessEqual(max(map(len, output.splitlines())), 80)

    def test_a_failed_case_is_reported_and_the_others_run(self):
        self.write('[[grid]]\nskew = ["fail", "crash", "silent", "diverge", "iid"]\n')
        code, output = self.sweep("run")
        self.assertEqual(code, 1, output)
        self.assertEqual(self.starts(), ["fail", "crash", "silent", "diverge", "iid"])
        self.assertIn("1 DIVERGED, 3 FAILED, 1 PASSED", output)
        summary = output[output.index("3 FAILED") :]
        self.assertIn("train: the data ran away", summary)
        self.assertIn("SIGSEGV", summary)
        self.assertIn("exit code 0, but no result file", summary)
        log = re.search(r"log: (\S*fail\S*)", summary)[1]
        self.assertIn("train: the data ran away", Path(log).read_text())
        self.assertIn("trial: 2 COMPLETE, 3 FAILED\n", self.sweep("status")[1])
        self.sweep("run")
        self.assertEqual(self.starts()[5:], ["fail", "crash", "silent"], "failed cases run again, finished ones do not")

    def test_a_case_is_killed_at_the_time_limit(self):
        self.write('[[grid]]\nskew = ["hang", "iid"]\n')
        code, output = self.sweep("run", "--timeout", "4")
        self.assertEqual(code, 1, output)
        self.assertIn("still running after 4 s", output)
        self.assertIn("1 FAILED, 1 PASSED", output)

    def test_an_interrupted_sweep_stops_its_driver_and_resumes(self):
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGUSR1):
            with self.subTest(number=number):
                self.setUp()
                self.write('[[grid]]\nskew = ["iid", "hang", "label"]\n')
                output = self.interrupt(self.command("run"), number)
                self.assertIn("1 MISSING, 1 INTERRUPTED, 1 PASSED", output)
                self.assertEqual((self.bin / "stopped").read_text(), "saved\n", "the driver was asked for a checkpoint")
                self.assertIn("INTERRUPTED  train:", self.sweep("status")[1])
                code, output = self.sweep("run")
                self.assertEqual(code, 0, output)
                self.assertEqual(self.starts(), ["iid", "hang", "hang", "label"])

    def test_two_runs_of_a_sweep_share_its_cases(self):
        self.write('[[grid]]\nskew = ["wait", "iid"]\n')
        first = self.start(self.command("run"), "waits")
        code, output = self.sweep("run")
        self.assertEqual(code, 0, output)
        self.assertRegex(output, r"RUNNING: train:.*/wait/.*\n  process \d+ on ")
        self.assertIn("1 RUNNING, 1 PASSED", output)
        (self.bin / "go").touch()
        output, _ = first.communicate(timeout=30)
        self.assertEqual(first.returncode, 0, output)
        self.assertIn("2 PASSED", output)
        self.assertEqual(self.starts(), ["wait", "iid"])

    def test_outdated_results_are_marked_and_rerun_on_request(self):
        self.write('[[grid]]\nskew = ["iid", "label"]\n')
        self.sweep("run")
        (self.bin / "built").write_text("second")
        code, output = self.sweep("run")
        self.assertIn("2 with a result, 0 to run", output)
        self.assertRegex(output, r"d_psgd +85\.0‡ +85\.0‡\n")
        printed = subprocess.run(
            [sys.executable, "-m", "skewbench.analysis.report.table", "--sweep", str(self.file)],
            cwd=self.root,
            text=True,
            env={**self.environment, "SKEWBENCH_BUILD": str(self.root / "build")},
            stdout=subprocess.PIPE,
        ).stdout
        self.assertIn("2 cases: 2 OUTDATED", printed)
        code, output = self.sweep("run", "--again", "label")
        self.assertEqual(code, 0, output)
        self.assertIn("1 OUTDATED, 1 PASSED", output)
        self.assertEqual(self.starts(), ["iid", "label", "label"])
        self.assertEqual([path.name for path in self.results.glob("trial/older-1/*")], [f"{stem('label')}.h5"])
        self.assertIn("2 PASSED", self.sweep("run", "--again", "all")[1])
        self.assertEqual(self.starts(), ["iid", "label", "label", "iid"])

    def test_a_write_error_fails_only_its_own_case(self):
        self.write('[[grid]]\nskew = ["iid", "label", "third"]\n')
        logs = [self.results / f"trial/{stem(skew)}.log" for skew in ("iid", "label")]
        logs[0].mkdir(parents=True)
        logs[1].write_bytes(bytes(1 << 20))  # already at the file size limit set below
        code, output = self.sweep(
            "run", preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))
        )
        self.assertEqual(code, 1, output)
        self.assertRegex(
            output, r"1 FAILED, 2 PASSED in .*\nFAILED: train:.*/iid/.*\n  .*iid-\w{8}\.log: Is a directory\n$"
        )
        logs[0].rmdir()
        with open("/dev/full", "w") as full:  # the sweep's standard output
            self.assertEqual(
                subprocess.run(self.command("run"), env=self.environment, stdout=full, timeout=60).returncode, 0
            )
        self.assertIn("3 COMPLETE", self.sweep("status")[1])

    def test_invalid_sweep_files_are_rejected_before_anything_runs(self):
        grid = '[[grid]]\nskew = "iid"\n'
        head = 'name = "trial"\nreason = "r"\n'
        cases = [
            (head + '[[grid]]\nskw = "iid"\n', "unknown option in .* 'skw'; did you mean 'skew'"),
            (head + "[defaults]\nworker = 3\n" + grid, "'worker'; did you mean 'workers'"),
            (head + "rank = 2\n" + grid, "unknown key in .* 'rank'; did you mean 'ranks'"),
            (head + "ranks = 0\n" + grid, "'ranks' must be positive"),
            (head + 'ranks = "two"\n' + grid, "'ranks' has the wrong type"),
            (head + '[[grid]]\nout = "x"\n', "'out' cannot be set"),
            (head + "[[grid]]\nlr = []\n", "'lr' must be a string"),
            (head + "[defaults]\nlr = [0.1, 0.2]\n" + grid, "'lr' must be a string"),
            (
                head + '[[grid]]\nskew = ["iid", "impossible"]\n',
                "train: the skew 'impossible' is impossible .in --skew",
            ),
            (head, "needs 'grid'"),
            (head + '[grid]\nskew = "iid"\n', r"'grid' must be tables, \[\[grid\]\]"),
            ("", "needs 'name'"),
            ('name = "\udcff"\n' + grid, "not valid TOML: .*utf-8"),
            ('name = "trial"\n' + grid, "needs 'reason'"),
            ('name = "../x"\nreason = "r"\n' + grid, "is not a valid folder name"),
            ("name = trial\n", "not valid TOML"),
        ]
        for text, sentence in cases:
            with self.subTest(sentence=sentence):
                self.write(text, head="")
                code, output = self.sweep("run")
                self.assertEqual(code, 1, output)
                self.assertRegex(output, f"^sweep: .*{sentence}")
                self.assertEqual(len(output.splitlines()), 1, output)
        self.assertEqual(self.starts(), [])

    def test_a_foreign_file_is_reported_and_not_overwritten(self):
        self.write('[[grid]]\nskew = "iid"\n')
        self.sweep("run")
        result = next((self.results / "trial").glob("*.h5"))
        result.write_text("not HDF5")
        code, output = self.sweep("run")
        self.assertEqual(code, 1)
        self.assertIn("is not an HDF5 file", output)
        self.assertEqual(result.read_text(), "not HDF5")
        write_example(result.parent, {"skew": "other"}, accuracy=[[0.1]]).rename(result)
        self.assertIn("holds another case: train:fashion_mnist/lenet/group/ring/n16/other/", self.sweep("run")[1])

    def test_ranks_are_at_most_the_workers_and_a_dry_run_starts_nothing(self):
        self.write("ranks = 3\n[[grid]]\nworkers = [2, 16]\n")
        code, output = self.sweep("run", "--dry-run")
        self.assertEqual(code, 0)
        self.assertEqual(re.findall(r"-np (\d+)", output), ["2", "3"])
        self.assertEqual(re.findall(r"-np (\d+)", self.sweep("run", "--dry-run", "--ranks", "1")[1]), ["1", "1"])
        self.assertEqual(self.starts(), [])
        self.assertIn("--lr 0.5", self.sweep("run", "--dry-run", "--set", "lr=0.5")[1])
        self.assertRegex(self.sweep("run", "--only", "nothing")[1], "no case of .* matches 'nothing'")

    def test_a_launcher_that_is_missing_is_named(self):
        self.write('[[grid]]\nskew = "iid"\n')
        self.assertEqual(
            capture(self.command("run"), env={**self.environment, "MPIRUN": "no_such_mpirun"}),
            (1, "sweep: MPIRUN=no_such_mpirun is not a command\n"),
        )

    def test_terminal_output_is_redrawn_in_place_within_80_columns(self):
        self.write('[[grid]]\nskew = ["iid", "hang"]\n')
        code = (
            "import os, pty, sys\nos.environ.update(COLUMNS='80', LINES='24')\n"
            "sys.exit(os.waitstatus_to_exitcode(pty.spawn(%s)))" % json.dumps(self.command("run", "--timeout", "1"))
        )
        done = subprocess.run(
            [sys.executable, "-c", code],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            timeout=60,
            stdout=subprocess.PIPE,
        )
        changing = re.findall(r"\r\x1b\[K([^\r\n]+)", done.stdout.decode())
        self.assertTrue(
            any("[2/2]" in line and "epoch 1.00" in line and "left" in line for line in changing), done.stdout
        )
        self.assertLessEqual(max(map(len, [line for line in changing if "epoch" in line])), 79)
        self.assertEqual(done.returncode, 1)
        table = r"Accuracy[^\n]*\r\n\r\nalgorithm[^\n]*\r\nd_psgd +85\.0 +%s\r\n- only a sample[^\n]*2 of 16\r\n"
        self.assertRegex(done.stdout.decode(), table % "missing" + r"(.|\n)*\x1b\[5A\x1b\[J" + table % "failed")
