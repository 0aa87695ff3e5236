"""Job scripts: by hand against a fake driver, and what a cluster file may say."""

import os
import re
import signal
import subprocess
import sys
import time
from unittest import mock

from sweep_test import JOBS, FakeDriver


class ScriptTest(FakeDriver):
    def submit(self, cluster, *more):
        path = self.root / "cluster.toml"
        path.write_text(cluster)
        done = subprocess.run([sys.executable, str(JOBS / "slurm.py"), str(self.file), str(path), "--build", str(self.root / "build"),
                               "--results", str(self.results), *more], env=self.environment, text=True, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT)
        return done.returncode, done.stdout

    def test_a_script_works_by_hand_and_leaves_out_what_is_done(self):
        self.write('[[grid]]\nskew = ["iid", "fail", "label"]\n')
        cluster = 'time = "00:10:00"\npartition = "cpu"\nranks-per-node = 32\nthreads-per-rank = 2\n'
        cluster += 'at-once = 8\nsbatch = ["--exclusive"]\n'
        code, output = self.submit(cluster, "--dry-run")
        self.assertEqual(code, 0, output)
        script = self.results / "trial/slurm/1.sh"
        self.assertEqual(output, f"# {script}\n{script.read_text()}\n")
        for line in ("#SBATCH --job-name=trial --array=1-3%8", "#SBATCH --partition=cpu", "#SBATCH --exclusive",
                     "#SBATCH --nodes=1 --ntasks-per-node=16 --time=00:10:00", "#SBATCH --requeue --open-mode=append --signal=B:USR1@120",
                     "#SBATCH --cpus-per-task=2"):
            self.assertIn(f"\n{line}\n", output)
        self.assertRegex(script.with_suffix(".txt").read_text(), "mpirun -np 16 --bind-to core --map-by slot:PE=2 .* --threads 2 ")
        by_hand = {**self.environment, "PATH": f"{self.bin}{os.pathsep}{os.environ['PATH']}"}
        subprocess.run(["bash", script, "1", "2"], env=by_hand, timeout=60)
        self.assertEqual(self.starts(), ["iid", "fail"])
        self.assertEqual((self.bin / "ranks").read_text().split(), ["16", "16"], "at most the workers")
        output = self.sweep("status")[1]
        self.assertIn("trial: 1 COMPLETE, 1 FAILED, 1 MISSING; about ", output)
        self.assertRegex(output, r"FAILED +train:.*/fail/.*  train: the data ran away; log: ")

        subprocess.run(["bash", script], env=by_hand, timeout=60)
        self.assertEqual(self.starts(), ["iid", "fail", "fail", "label"])
        code, output = self.submit(cluster, "--dry-run")
        self.assertIn("--array=1-1%8", output)
        self.assertEqual(len((self.results / "trial/slurm/2.txt").read_text().splitlines()), 1)

    def test_a_stopped_case_is_not_over_where_the_launcher_forgets_its_exit_code(self):
        program = self.bin / "train"
        program.write_text(program.read_text().replace("exit 42", "exit 0"))
        self.write('[[grid]]\nskew = "hang"\n')
        self.submit('time = "00:10:00"\n', "--dry-run")
        by_hand = {**self.environment, "PATH": f"{self.bin}{os.pathsep}{os.environ['PATH']}"}
        with subprocess.Popen(["bash", self.results / "trial/slurm/1.sh"], env=by_hand) as script:
            while not (self.bin / "hangs").exists():
                self.assertIsNone(script.poll())
                time.sleep(0.01)
            script.send_signal(signal.SIGUSR1)
        self.assertEqual(script.returncode, 42)
        self.assertTrue((self.bin / "stopped").exists())

    def test_each_kind_of_job_has_its_script_and_its_mpi_setting(self):
        for name in ("build-mpich", "build-x86-64-v3"):
            (self.root / name).symlink_to(self.root / "build")
        self.write("""
            [mpi.tcp]
            UCX_TLS = "tcp,self"
            [mpi.other]
            build = "%s/build-mpich"
            launcher = "srun --mpi=pmi2"
            [[grid]]
            ranks = [1, 8, 2, 16]
            mpi = "tcp"
            [[grid]]
            nodes = [1, 2]
            mpi = "other"
            [[grid]]
            workers = [4, 32]
            """ % self.root)
        code, output = self.submit('time = "1:00"\nnodes = 2\nranks-per-node = 8\ngpus-per-rank = 1\nmarch = "x86-64-v3"\n', "--dry-run")
        self.assertEqual(code, 0, output)
        jobs = {}
        for script in sorted((self.results / "trial/slurm").glob("*.sh")):
            asked = re.search(r"#SBATCH --nodes=(\d) --ntasks-per-node=(\d) .*\n#SBATCH --gres=gpu:(\d)", script.read_text()).groups()
            for line in script.with_suffix(".txt").read_text().splitlines():
                name = re.search(r"([^/]*)-\w{8}\.h5", line)[1]
                jobs[name] = *asked, re.split(" --(variant|workers)", line)[0]
        here = f"{self.root}/build-x86-64-v3/bin/train"
        self.assertEqual(jobs, {
            "n16-ranks1-tcp": ("1", "1", "1", f"mpirun -np 1 --bind-to core env UCX_TLS=tcp,self {here}"),
            "n16-ranks8-tcp": ("1", "8", "8", f"mpirun -np 8 --bind-to core env UCX_TLS=tcp,self {here}"),
            "n16-ranks2-tcp": ("1", "2", "2", f"mpirun -np 2 --bind-to core env UCX_TLS=tcp,self {here}"),
            "n16-ranks16-tcp": ("2", "8", "8", f"mpirun -np 16 --bind-to core env UCX_TLS=tcp,self {here}"),
            "n16-nodes1-other": ("1", "8", "8", f"srun --mpi=pmi2 --ntasks=8 --cpu-bind=cores {self.root}/build-mpich/bin/train"),
            "n16-nodes2-other": ("2", "8", "8", f"srun --mpi=pmi2 --ntasks=16 --cpu-bind=cores {self.root}/build-mpich/bin/train"),
            "n4": ("1", "4", "4", f"mpirun -np 4 --bind-to core {here}"),
            "n32": ("2", "8", "8", f"mpirun -np 16 --bind-to core {here}")})
        self.assertEqual(output.count("#SBATCH --job-name"), 5, "cases that get the same share a job array")

    def test_variables_of_the_shell_do_not_override_the_cluster_file(self):
        for name in ("sbatch", "squeue"):
            (self.bin / name).write_text('#!/bin/sh\n{ printf "%s\\n" "$@"; env; } >>"$(dirname "$0")/seen"\n')
            (self.bin / name).chmod(0o755)
        self.write('[[grid]]\nskew = "iid"\n')
        (self.results / "trial/slurm").mkdir(parents=True)
        shell = dict.fromkeys(("SBATCH_TIMELIMIT", "SLURM_CPUS_PER_TASK", "SRUN_CPUS_PER_TASK", "SQUEUE_PARTITION", "SLURM_CONF"), "1")
        with mock.patch.dict(os.environ, shell, PATH=f"{self.bin}:{os.environ['PATH']}"):
            code, output = self.submit('time = "04:00:00"\nsbatch = ["--comment=\'a b\'"]\n')
        self.assertEqual(code, 0, output)
        self.assertIn("SBATCH_TIMELIMIT", output)
        squeue, sbatch = (set(part.splitlines()) for part in (self.bin / "seen").read_text().split("--parsable"))
        self.assertLessEqual({"--time=04:00:00", "--comment=a b", "--threads-per-core=1", "SLURM_CONF=1"}, sbatch)
        self.assertFalse({"SLURM_CPUS_PER_TASK=1", "SRUN_CPUS_PER_TASK=1"} & sbatch)
        self.assertFalse({"SQUEUE_PARTITION=1"} & squeue)

    def test_a_bad_cluster_file_is_refused_by_name(self):
        self.write('[[grid]]\nskew = "iid"\n')
        for text, sentence in (('tme = "1:00"', "unknown option in .* 'tme'; did you mean 'time'"), ("nodes = 1", "needs 'time'"),
                               ('time = "1:00"\nnodes = "two"', "'nodes' must be a whole number, not 'two'"),
                               ('time = "1:00"\nmarch = "x86-64-v9"', "build-x86-64-v9/bin/train is not there: make build BUILD=")):
            with self.subTest(text=text):
                code, output = self.submit(text)
                self.assertEqual(code, 1, output)
                self.assertRegex(output, f"^slurm: .*{sentence}")
                self.assertEqual(len(output.splitlines()), 1, output)
