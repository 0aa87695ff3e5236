"""Tests job scripts, run directly against a fake driver, and the validation of cluster files."""

import os
import re
import signal
import subprocess
from unittest import mock

from skewbench.analysis.tests.fixture import wait_for, write_file
from skewbench.jobs.tests.run.sweep_test import FakeDriver


class ScriptTest(FakeDriver):
    def submit(self, cluster, *more):
        path = write_file(self.root / "cluster.toml", cluster)
        return self.sweep("", path, *more, program="slurm.py")

    def test_a_script_works_by_hand_and_leaves_out_what_is_done(self):
        self.write('[[grid]]\nskew = ["iid", "fail", "label"]\n')
        cluster = 'time = "00:10:00"\npartition = "cpu"\nranks-per-node = 32\nthreads-per-rank = 2\n'
        cluster += 'at-once = 8\nsbatch = ["--exclusive"]\n'
        code, output = self.submit(cluster, "--dry-run")
        self.assertEqual(code, 0, output)
        script = self.results / "trial/slurm/1.sh"
        self.assertEqual(output, f"# {script}\n{script.read_text()}\n")
        for line in (
            "#SBATCH --job-name=trial --array=1-2%4",
            "#SBATCH --partition=cpu",
            "#SBATCH --exclusive",
            "#SBATCH --nodes=1 --ntasks-per-node=32 --time=00:10:00",
            "#SBATCH --requeue --open-mode=append --signal=B:USR1@120",
            "#SBATCH --cpus-per-task=2",
        ):
            self.assertIn(f"\n{line}\n", output)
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
        self.assertRegex(
            script.with_name("2.txt").read_text(), "^mpirun -np 16 --bind-to core --map-by slot:PE=2 .* --threads 2 .*$"
        )

    def test_a_job_takes_as_many_cases_as_fit(self):
        for stated, cluster, jobs, wanted in (
            ("", "", "1-2", "-per-node=128 "),
            ("workers = 10", "", "1-2", "-per-node=80 "),  # 8 + 8 cases, not 12 + 4
            ("", "gb-per-case = 50\ngb-per-node = 240", "1-4", "--mem=200G"),
            ("", "at-once = 4", "1-4%1", "-per-node=64 "),
            ("", 'sbatch = ["--mem=0", "--mem-bind=local"]', "1-2", "-per-node=128 "),
            ("", 'sbatch = ["--mem=9G"]', "1-16", "--mem=9G limits each job to one case"),
            ("", 'sbatch = ["--mem=9G"]\ncases-per-node = 2', "1-8", "-per-node=32 "),
            ("ranks = 4", "", "1-16", "-per-node=4 "),
            ("workers = 130", "nodes = 2", "1-16", "--nodes=2 --ntasks-per-node=65 "),
        ):
            with self.subTest(stated=stated, cluster=cluster):
                self.write(f"[[grid]]\nseed = {list(range(16))}\n{stated}")
                output = self.submit(f'time = "1:00"\nranks-per-node = 128\n{cluster}', "--dry-run")[1]
                self.assertIn(f"--array={jobs}\n", output)
                self.assertIn(wanted, output)

    def test_cases_of_a_job_get_their_own_cores_and_gpus(self):
        # The node has 256 cores with two hardware threads each, numbered alternately by socket. The job owns half of the cores.
        node = "".join(f"{cpu % 2},{cpu % 2},{cpu % 256},{cpu}\n" for cpu in range(512))
        for name, text in (
            ("lscpu", f"echo '# Node,Socket,Core,CPU\n{node}'"),
            ("scontrol", ""),
            ("taskset", 'if [ $1 = -cp ]; then echo "list: 8,9-135,264-391"; else shift 2; exec "$@"; fi'),
        ):
            write_file(self.bin / name, f"#!/bin/sh\n{text}\n", executable=True)
        self.write(f'[[grid]]\nskew = "fail"\nworkers = 2\nseed = {list(range(8))}\n')
        self.submit('time = "1:00"\nranks-per-node = 16\nthreads-per-rank = 8\ngpus-per-rank = 1\n', "--dry-run")
        job = {
            **self.environment,
            "PATH": f"{self.bin}:{os.environ['PATH']}",
            "SLURM_ARRAY_JOB_ID": "7",
            "SLURM_ARRAY_TASK_ID": "1",
            "SLURM_CPUS_ON_NODE": "128",
            "SLURM_CPUS_PER_TASK": "8",
            "CUDA_VISIBLE_DEVICES": ",".join(map(str, range(4, 20))),
        }
        for restarts in ("", "1"):  # a requeued job leaves out the cases that failed
            done = subprocess.run(
                ["bash", self.results / "trial/slurm/1.sh"], env={**job, "SLURM_RESTART_COUNT": restarts}, timeout=60
            )
            self.assertEqual(done.returncode, 1)
        logs = "".join(path.read_text() for path in sorted(self.results.glob("trial/*.log")))
        cores = [f"{core},{core + 256}" for core in (*range(8, 136, 2), *range(9, 136, 2))]
        self.assertEqual(
            re.findall(r"taskset -c (\S+) env CUDA_VISIBLE_DEVICES=(\S+)", logs),
            [(",".join(cores[16 * slot :][:16]), f"{4 + 2 * slot},{5 + 2 * slot}") for slot in range(8)],
        )

    def test_a_stopped_case_is_not_over_where_the_launcher_forgets_its_exit_code(self):
        program = self.bin / "train"
        program.write_text(program.read_text().replace("exit 42", "exit 0"))
        self.write('[[grid]]\nskew = "hang"\n')
        self.submit('time = "00:10:00"\n', "--dry-run")
        by_hand = {**self.environment, "PATH": f"{self.bin}{os.pathsep}{os.environ['PATH']}"}
        with subprocess.Popen(["bash", self.results / "trial/slurm/1.sh"], env=by_hand) as script:
            wait_for(lambda: (self.bin / "hangs").exists() or self.assertIsNone(script.poll()))
            script.send_signal(signal.SIGUSR1)
        self.assertEqual(script.returncode, 42)
        self.assertTrue((self.bin / "stopped").exists())

    def test_each_kind_of_job_has_its_script_and_its_mpi_setting(self):
        for name in ("build-mpich", "build-x86-64-v3"):
            (self.root / name).symlink_to(self.root / "build")
        self.write(
            """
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
            """
            % self.root
        )
        code, output = self.submit(
            'time = "1:00"\nnodes = 2\nranks-per-node = 8\ngpus-per-rank = 1\nmarch = "x86-64-v3"\n', "--dry-run"
        )
        self.assertEqual(code, 0, output)
        jobs = {}
        for script in sorted((self.results / "trial/slurm").glob("*.sh")):
            asked = re.search(
                r"#SBATCH --nodes=(\d) --ntasks-per-node=(\d) .*\n#SBATCH --gres=gpu:(\d)", script.read_text()
            ).groups()
            for line in script.with_suffix(".txt").read_text().splitlines():
                name = re.search(r"([^/]*)-\w{8}\.h5", line)[1]
                jobs[name] = *asked, re.split(" --(variant|workers)", line)[0]
        here = f"{self.root}/build-x86-64-v3/bin/train"
        self.assertEqual(
            jobs,
            {
                "n16-ranks1-tcp": ("1", "1", "1", f"mpirun -np 1 --bind-to core env UCX_TLS=tcp,self {here}"),
                "n16-ranks8-tcp": ("1", "8", "8", f"mpirun -np 8 --bind-to core env UCX_TLS=tcp,self {here}"),
                "n16-ranks2-tcp": ("1", "2", "2", f"mpirun -np 2 --bind-to core env UCX_TLS=tcp,self {here}"),
                "n16-ranks16-tcp": ("2", "8", "8", f"mpirun -np 16 --bind-to core env UCX_TLS=tcp,self {here}"),
                "n16-nodes1-other": (
                    "1",
                    "8",
                    "8",
                    f"srun --mpi=pmi2 --ntasks=8 --cpu-bind=cores {self.root}/build-mpich/bin/train",
                ),
                "n16-nodes2-other": (
                    "2",
                    "8",
                    "8",
                    f"srun --mpi=pmi2 --ntasks=16 --cpu-bind=cores {self.root}/build-mpich/bin/train",
                ),
                "n4": ("1", "4", "4", f"mpirun -np 4 --bind-to core {here}"),
                "n32": ("2", "8", "8", f"mpirun -np 16 --bind-to core {here}"),
            },
        )
        self.assertEqual(output.count("#SBATCH --job-name"), 5, "cases that get the same share a job array")

    def test_variables_of_the_shell_do_not_override_the_cluster_file(self):
        for name in ("sbatch", "squeue"):
            write_file(
                self.bin / name, '#!/bin/sh\n{ printf "%s\\n" "$@"; env; } >>"$(dirname "$0")/seen"\n', executable=True
            )
        self.write('[[grid]]\nskew = "iid"\n')
        (self.results / "trial/slurm").mkdir(parents=True)
        shell = dict.fromkeys(
            ("SBATCH_TIMELIMIT", "SLURM_CPUS_PER_TASK", "SRUN_CPUS_PER_TASK", "SQUEUE_PARTITION", "SLURM_CONF"), "1"
        )
        with mock.patch.dict(os.environ, shell, PATH=f"{self.bin}:{os.environ['PATH']}"):
            code, output = self.submit('time = "04:00:00"\nsbatch = ["--comment=\'a b\'"]\n')
        self.assertEqual(code, 0, output)
        self.assertIn("SBATCH_TIMELIMIT", output)
        squeue, sbatch = (set(part.splitlines()) for part in (self.bin / "seen").read_text().split("--parsable"))
        self.assertLessEqual({"--time=04:00:00", "--comment=a b", "--threads-per-core=1", "SLURM_CONF=1"}, sbatch)
        self.assertFalse({"SLURM_CPUS_PER_TASK=1", "SRUN_CPUS_PER_TASK=1"} & sbatch)
        self.assertFalse({"SQUEUE_PARTITION=1"} & squeue)

        (self.bin / "squeue").write_text("#!/bin/sh\nexit 1\n")
        with mock.patch.dict(os.environ, PATH=f"{self.bin}:{os.environ['PATH']}"):
            self.assertIn("squeue does not answer", self.submit('time = "04:00:00"\n')[1])

    def test_a_bad_cluster_file_is_refused_by_name(self):
        self.write('[[grid]]\nskew = "iid"\n')
        for text, sentence in (
            ('tme = "1:00"', "unknown option in .* 'tme'; did you mean 'time'"),
            ("nodes = 1", "needs 'time'"),
            ('time = "1:00"\nnodes = "two"', "'nodes' must be a whole number, not 'two'"),
            ('time = "1:00"\ngb-per-case = 9\ngb-per-node = 8', r"'gb-per-case' \(9\) must be from 1 to"),
            ('time = "1:00"\nmarch = "x86-64-v9"', "build-x86-64-v9/bin/train is not there: make build BUILD="),
        ):
            with self.subTest(text=text):
                code, output = self.submit(text)
                self.assertEqual(code, 1, output)
                self.assertRegex(output, f"^slurm: .*{sentence}")
                self.assertEqual(len(output.splitlines()), 1, output)
